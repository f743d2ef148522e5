//! Counters of a node. Reading them costs nothing, and nothing in the protocol depends on them.

/// Defines a struct of counters that can be iterated over.
macro_rules! counters {
    ($(#[$attribute:meta])* pub struct $name:ident { $($(#[$doc:meta])* pub $field:ident: u64,)* }) => {
        $(#[$attribute])*
        pub struct $name {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl $name {
            /// All counters with their names, in the order of declaration. Later versions may add some.
            ///
            /// # Examples
            ///
            /// ```
            /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
            /// # let (now, a, b) = pair::two();
            /// let grown: Vec<_> = a.stats().iter().filter(|(_, count)| *count > 0).collect();
            /// assert!(grown.contains(&("member_joins", 2)), "itself and b: {grown:?}");
            /// ```
            pub fn iter(&self) -> impl ExactSizeIterator<Item = (&'static str, u64)> + use<> {
                [$((stringify!($field), self.$field)),*].into_iter()
            }
        }
    };
}

/// Defines `Refusals`, which holds the values of the selected counters at one moment.
macro_rules! refusals {
    ($($field:ident),* $(,)?) => {
        /// How often messages, or parts of them, were refused because of rules and limits, by reason. If all members
        /// have the same configuration, these numbers normally grow only if a member breaks the protocol.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub(crate) struct Refusals([u64; [$(stringify!($field)),*].len()]);

        impl Refusals {
            /// The names of the counters that are higher than in `before`.
            pub(crate) fn grown_since(self, before: Self) -> impl Iterator<Item = &'static str> {
                let counts = self.0.into_iter().zip(before.0);
                [$(stringify!($field)),*].into_iter().zip(counts).filter(|(_, (now, before))| now > before).map(|(name, _)| name)
            }
        }

        impl Stats {
            pub(crate) fn refusals(&self) -> Refusals {
                Refusals([$(self.$field),*])
            }
        }
    };
}
refusals! {
    refused_addresses, refused_versions, refused_names, refused_incarnations, members_over_limit, requests_over_limit,
    lamport_times_refused, query_responses_over_limit, user_events_over_limit,
}

counters! {
/// Counters that start at 0 when the node is created, and never decrease. See [`Node::stats`](crate::Node::stats).
///
/// [`iter`](Self::iter) returns all of them with their names, for programs that export metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    // Traffic.
    /// Datagrams received, valid or not.
    pub datagrams_received: u64,
    /// Datagrams that `poll_transmit` has returned for sending.
    pub datagrams_sent: u64,
    /// Total size of the datagrams received, in bytes, before decryption and decompression.
    pub bytes_received: u64,
    /// Total size of the datagrams sent, in bytes, after compression and encryption.
    pub bytes_sent: u64,
    /// Bytes received on streams, before decryption and decompression.
    pub stream_bytes_received: u64,
    /// Bytes sent on streams, after compression and encryption.
    pub stream_bytes_sent: u64,

    // Datagrams dropped as a whole, by reason.
    /// Datagrams dropped because they were damaged, were too large after decompression, or belonged to an unrelated
    /// protocol or a later protocol version.
    pub datagrams_malformed: u64,
    /// Datagrams dropped because they carried another cluster's label, or no label.
    pub datagrams_wrong_label: u64,
    /// Datagrams dropped because they used Serf's protocol while this node uses the native protocol, or vice versa.
    pub datagrams_foreign_wire: u64,
    /// Datagrams dropped because they were encrypted with an unknown key, or were unencrypted although this node has
    /// keys.
    pub datagrams_not_opened: u64,
    /// Datagrams dropped because their checksum was wrong, or a required checksum was missing.
    pub datagrams_bad_checksum: u64,

    // Datagrams accepted although they are not encrypted.
    /// Unencrypted datagrams accepted although this node has keys, because
    /// [`verify_incoming`](crate::wire::Config::verify_incoming) is off. While this counter grows, some member is not
    /// encrypting yet. With Serf's protocol, it also counts datagrams encrypted with an unknown key, because they
    /// cannot be distinguished from unencrypted datagrams.
    pub datagrams_unsealed: u64,

    // Messages ignored or refused although their datagram was valid, by reason.
    /// Messages with a malformed body, received in datagrams or by stream.
    pub messages_malformed: u64,
    /// Messages ignored because this build does not know their kind or their compression algorithm.
    pub messages_unknown: u64,
    /// Pings meant for another member, which probably used this node's address earlier.
    pub misaddressed_pings: u64,
    /// Acks and nacks that matched no pending ping or arrived too late.
    pub unknown_acks: u64,
    /// Messages refused, and answers not sent, because an address was invalid or outside `allowed_networks`.
    pub refused_addresses: u64,
    /// Member announcements refused because their protocol versions were invalid or incompatible, or because a new
    /// member announced no versions.
    pub refused_versions: u64,
    /// Member announcements refused because the name was missing, or because the name or the metadata was too long.
    /// Also counts accusations (claims that a member is suspected or dead) refused because the accuser's name was too
    /// long, and ping requests refused because the target's name was too long.
    pub refused_names: u64,
    /// New members refused by the application.
    pub refused_admissions: u64,
    /// Messages refused because of their incarnation or generation: announcements of new members with incarnation 0,
    /// announcements with an implausibly high generation, and accusations (claims that a member is suspected or dead)
    /// with the highest incarnation, which nobody could refute.
    pub refused_incarnations: u64,

    // Messages and requests refused or dropped because of a limit.
    /// New members, and members listed in a snapshot, that were refused because this node already knew `members_max`
    /// members.
    pub members_over_limit: u64,
    /// Requests to ping another member that were refused, because too many such pings were running or too many
    /// datagrams were queued.
    pub relays_over_limit: u64,
    /// Requests ignored because one datagram contained too many. A datagram may contain only one of the following: a
    /// ping, a request to ping another member, or an answer to relay. It may also contain up to 16 new queries.
    pub requests_over_limit: u64,
    /// Acks and nacks not sent because too many datagrams were already queued.
    pub acks_over_limit: u64,
    /// Incoming streams closed or refused because `streams_max` streams were already open.
    pub streams_over_limit: u64,
    /// Streams aborted because the data buffered for all streams would have exceeded `stream_bytes_max`, or because the
    /// incomplete messages on incoming streams would have exceeded half of that limit.
    pub stream_bytes_over_limit: u64,
    /// Requests on incoming streams that were delayed because requests had used up their share of CPU time.
    pub stream_requests_delayed: u64,
    /// Requests on incoming streams that were dropped because `streams_max` requests were already waiting for CPU time.
    pub stream_requests_over_limit: u64,
    /// Encrypted requests and tunnel greetings that were refused because they were replays of earlier messages.
    pub stream_replays: u64,
    /// Full states refused because they listed more items than a genuine state of that length can contain.
    pub state_items_over_limit: u64,
    /// Members and user events omitted from a full state that this node sent, because receivers would refuse a longer
    /// state.
    pub state_over_limit: u64,
    /// Joins refused because too many were already running.
    pub joins_over_limit: u64,
    /// Intents about unknown members that were dropped, because `recent_intents_max` intents were already stored or the
    /// name was too long. An intent announces that a member is joining or leaving.
    pub intents_over_limit: u64,
    /// Intents, queries and user events dropped because the gossip queue was full.
    pub broadcasts_over_limit: u64,
    /// Intents, queries and user events that were not gossiped because they did not fit into a packet. Such user events
    /// still spread by full state exchange.
    pub broadcasts_too_long: u64,
    /// User events not reported because they were too long, or because the node could not remember any more user
    /// events.
    pub user_events_over_limit: u64,
    /// Updates of published values that were refused because they would have used too much memory.
    pub values_over_limit: u64,
    /// Events dropped because the application did not take them in time.
    pub events_dropped: u64,
    /// Replies to commands that were dropped because the application did not take them in time.
    pub replies_over_limit: u64,
    /// Snapshot records replaced by a rewrite of the whole snapshot, because the application did not take them in time.
    pub snapshot_records_over_limit: u64,
    /// Acks and answers to queries that were not sent because too many were already queued. Includes acks and answers
    /// that this node relays for other members.
    pub user_messages_over_limit: u64,
    /// Queries ignored or ended early, because they were too long or because there were too many queries or filter
    /// expressions. Includes this node's own queries.
    pub queries_over_limit: u64,
    /// Acks and answers to this node's queries that were ignored, because they were too long or because more arrived
    /// than the members could have sent.
    pub query_responses_over_limit: u64,
    /// Seeds ignored because more than 256 were set at once.
    pub seeds_over_limit: u64,
    /// Former members forgotten because there were more than `remembered_max`.
    pub remembered_over_limit: u64,

    // Failure detection.
    /// Probes started.
    pub probes: u64,
    /// Probes whose first ping was answered in time. With the native protocol, this means before the ping was repeated.
    /// With Serf's protocol, it means within the probe timeout.
    pub probes_acked_directly: u64,
    /// Probes answered too late to count in `probes_acked_directly`, either by the target itself or through another
    /// member.
    pub probes_acked_late: u64,
    /// Probes answered only over a stream, because datagrams did not get through or the transport is `tcp`.
    pub probes_acked_by_stream: u64,
    /// Probes without an answer.
    pub probes_failed: u64,
    /// Suspicions started on this node, after one of its own probes failed or another member made an accusation. With
    /// the native protocol, also counts members that were silent for longer than the [stall
    /// tolerance](crate::swim::config::Config::stall_tolerance).
    pub suspicions: u64,
    /// Suspicions refuted by the accused member.
    pub suspicions_refuted: u64,
    /// Accusations by additional members against a member that was already suspected. With Serf's protocol, each such
    /// accusation shortens the suspicion.
    pub suspicions_confirmed: u64,
    /// Members that this node marked as failed, because they did not refute a suspicion in time or because other
    /// members also found them silent.
    pub deaths_declared: u64,
    /// Members counted in `deaths_declared` whose process had closed its connection and its port. See
    /// [`crash_detection`](crate::swim::config::Config::crash_detection).
    pub crashes_detected: u64,
    /// Members that did not answer for a quarter of the [stall
    /// tolerance](crate::swim::config::Config::stall_tolerance), after which this node asked other members to ping
    /// them.
    pub members_silent: u64,
    /// Members that announced that they are degraded: most packets to or from them are lost or arrive late.
    pub members_degraded: u64,
    /// Number of times that no other member answered this node for longer than the [stall
    /// tolerance](crate::swim::config::Config::stall_tolerance).
    pub isolations: u64,
    /// Number of times that a member became the leader of an election in which this node takes part.
    pub leader_changes: u64,
    /// Accusations against this node that it refuted.
    pub refutations: u64,
    /// Announcements in which a node at another address claimed the name of a known member or of this node.
    pub conflicts: u64,

    // Full state exchanges with other members.
    /// Full state exchanges that this node started. Excludes requests that only ask for another node's state.
    pub push_pulls_started: u64,
    /// Full state exchanges that other members started.
    pub push_pulls_accepted: u64,
    /// Full states received from other members and merged into this node's state.
    pub push_pulls_merged: u64,
    /// Failed full state exchanges that this node started. Includes requests that only ask for another node's state.
    pub push_pulls_failed: u64,
    /// Full states received from other members that could not be merged into this node's state.
    pub push_pulls_refused: u64,

    // Ticks of the periodic timers that were skipped.
    /// Ticks that started no probe, because packets of the previous probe were still waiting to be sent. With the
    /// native protocol, also counts ticks skipped because too many members had not answered their pings yet.
    pub probe_ticks_skipped: u64,
    /// Ticks that started no round of gossip, because packets of the previous round were still waiting to be sent.
    pub gossip_ticks_skipped: u64,

    // Messages and events of the Serf layer.
    /// Messages received for the Serf layer, such as user events and queries, valid or not. Excludes messages in full
    /// state exchanges.
    pub serf_messages_received: u64,
    /// Copies of intents, queries and user events that were sent by gossip.
    pub serf_messages_sent: u64,
    /// Messages for the Serf layer that were ignored, because this build does not know their kind, or because they are
    /// valid only in full state exchanges.
    pub serf_messages_unknown: u64,
    /// Members that joined or came back.
    pub member_joins: u64,
    /// Members that left the cluster on purpose.
    pub member_leaves: u64,
    /// Members that failed.
    pub member_failures: u64,
    /// Changes to a member's tags or address.
    pub member_updates: u64,
    /// Members that were found to have restarted as a new process.
    pub member_restarts: u64,
    /// Members that came back within `flap_timeout` after they had failed.
    pub member_flaps: u64,
    /// Attempts to reach a failed member again.
    pub reconnects: u64,
    /// Attempts to reach a seed or a former member, in order to heal a partition.
    pub heals_tried: u64,
    /// Attempts counted in `heals_tried` after which at least one member joined or came back.
    pub heals_met: u64,
    /// Datagrams, and requests for values, ignored because they came from another cluster.
    pub strays: u64,
    /// State exchanges that merged nothing, because the other node belonged to another cluster.
    pub foreign_clusters: u64,
    /// Exchanges counted in `foreign_clusters` that this node started with one of its seeds.
    pub foreign_clusters_at_seeds: u64,
    /// User events reported for the first time, including this node's own events.
    pub user_events: u64,
    /// User events too old to tell whether they were reported before.
    pub user_events_old: u64,
    /// Missing user events that this node fetched from another member.
    pub user_events_fetched: u64,
    /// User events that no member could supply. They are reported as [`Event::Missed`](crate::Event::Missed).
    pub user_events_missed: u64,
    /// Lamport times refused because they were implausibly far ahead of this node's clocks.
    pub lamport_times_refused: u64,

    // News.
    /// Packets that carried news, excluding retransmissions. "News" means messages to all members, such as user events
    /// and queries, that are forwarded immediately instead of by gossip. Only the native protocol uses news.
    pub news_packets: u64,
    /// Packets with news (see `news_packets`) that were retransmitted, either because no ack had arrived or as a
    /// precaution during heavy packet loss.
    pub news_repeats: u64,
    /// Packets that carried only acks of news (see `news_packets`), and no news.
    pub news_acks: u64,
    /// Duplicate news (see `news_packets`) received. Normally, a member receives each message only once.
    pub news_known: u64,
    /// News (see `news_packets`) rerouted through other members, because the member that should have forwarded it did
    /// not respond.
    pub news_taken_over: u64,
    /// News (see `news_packets`) not sent to a member, because too much was queued, or because the message had waited
    /// too long.
    pub news_dropped: u64,
    /// Number of times that this node began to send news more slowly, because news was delayed and many of its packets
    /// were lost.
    pub news_congestions: u64,

    // Paths to other members, and the TCP connections (tunnels) that carry packets where datagrams do not pass. Only
    // with the native wire format.
    /// Network paths found to carry TCP, but no datagrams.
    pub paths_blocked: u64,
    /// Network paths found to carry only short datagrams.
    pub paths_narrow: u64,
    /// Network paths found to carry datagrams, but not TCP.
    pub paths_without_streams: u64,
    /// Network paths found to carry nothing, although the member had not been marked as failed.
    pub paths_cut: u64,
    /// Network paths on which the other member's datagrams were found not to reach this node's advertised address.
    pub paths_advertise_unreachable: u64,
    /// Tunnels that this node dialled and used for at least one packet. A tunnel is a TCP connection that carries
    /// packets.
    pub tunnels_opened: u64,
    /// Packets sent in tunnels.
    pub tunnel_packets_sent: u64,
    /// Packets received in tunnels.
    pub tunnel_packets_received: u64,
    /// Packets dropped because too much data was queued in their tunnel.
    pub tunnel_packets_dropped: u64,

    // Comparisons with other members, which find missing members, user events and values. Only with the native wire
    // format.
    /// Comparisons that this node started, because another member's digest (a summary of its state) did not match this
    /// node's digest.
    pub compares_started: u64,
    /// Member announcements, user events and value updates that this node sent to a member that was missing them.
    pub compares_mended: u64,
    /// Comparison messages not sent because other members requested too many at once, or because too many were already
    /// queued.
    pub compares_over_limit: u64,

    // Values that members publish. Only with the native wire format.
    /// Updates of other members' values that contained something new to this node.
    pub values_received: u64,
    /// Requests that this node sent for other members' values, because the values had not arrived in any other way.
    pub values_requests: u64,

    // Messages from one member to another.
    /// Direct messages sent, whether or not they were confirmed later.
    pub messages_direct_sent: u64,
    /// Direct messages sent by stream and confirmed, which means that the receiver has put the message into its event
    /// queue.
    pub messages_direct_confirmed: u64,
    /// Direct messages sent by stream that the receiver refused, or whose outcome is unknown.
    pub messages_direct_failed: u64,
    /// Direct messages received and reported to the application.
    pub messages_direct_received: u64,
    /// Direct messages received, but addressed to a member with another name, or to an earlier process.
    pub messages_direct_misaddressed: u64,
    /// Direct messages received and refused, because the sender is unknown or the message is too long. If the event
    /// queue is full, the message is counted in `events_dropped` instead.
    pub messages_direct_refused: u64,

    // Queries received, and the results of our own queries.
    /// Queries seen for the first time, including this node's own queries.
    pub queries: u64,
    /// Queries too old to tell whether they were seen before, or from before the join.
    pub queries_old: u64,
    /// Internal Serf queries that this build does not support.
    pub queries_unhandled: u64,
    /// Malformed filters in queries, and filters with an invalid expression. They match no member.
    pub query_filters_invalid: u64,
    /// Acks accepted for this node's queries.
    pub query_acks: u64,
    /// Answers accepted for this node's queries.
    pub query_responses: u64,
    /// Duplicate acks from the same member, for example one direct copy and one relayed copy.
    pub query_duplicate_acks: u64,
    /// Duplicate answers from the same member, for example one direct copy and one relayed copy.
    pub query_duplicate_responses: u64,
    /// Acks and answers that matched none of this node's running queries, and acks to queries that did not request
    /// acks.
    pub query_responses_unmatched: u64,
    /// Acks and answers forwarded for other members.
    pub query_responses_relayed: u64,
    /// Acks and answers that this node resent, because the querying member had not confirmed an earlier copy.
    pub query_responses_repeated: u64,
    /// Acks and answers that this node stopped resending without a confirmation. They may still have arrived.
    pub query_responses_unconfirmed: u64,

    // Network coordinates.
    /// Network coordinates that were received in acks and could not be used.
    pub coordinates_rejected: u64,
    /// Updates of this node's network coordinate for which the round trip was too short for the clock to measure.
    pub coordinates_zero_rtt: u64,
}
}
