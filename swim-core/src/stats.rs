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
    /// Datagrams dropped because they are damaged, are too large after decompression, or belong to another protocol or
    /// to a later version of this one.
    pub datagrams_malformed: u64,
    /// Datagrams dropped because they have the label of another cluster, or no label.
    pub datagrams_wrong_label: u64,
    /// Datagrams dropped because they are in Serf's wire format and we use the native one, or vice versa.
    pub datagrams_foreign_wire: u64,
    /// Datagrams dropped because they are encrypted with a key that we do not have, or unencrypted although we have
    /// keys.
    pub datagrams_not_opened: u64,
    /// Datagrams dropped because their checksum is wrong, or missing although it is required.
    pub datagrams_bad_checksum: u64,

    // Datagrams accepted although they are not encrypted.
    /// Unencrypted datagrams accepted although we have keys, because
    /// [`verify_incoming`](crate::wire::Config::verify_incoming) is off. As long as this number grows, some member does
    /// not encrypt yet. With Serf's wire format, datagrams encrypted with an unknown key count as well, because they
    /// cannot be distinguished from unencrypted ones.
    pub datagrams_unsealed: u64,

    // Messages ignored or refused although their datagram was valid, by reason.
    /// Messages with a malformed body, received in datagrams or by stream.
    pub messages_malformed: u64,
    /// Messages ignored because this build does not know their kind or their compression algorithm.
    pub messages_unknown: u64,
    /// Pings meant for another member, which probably had our address before us.
    pub misaddressed_pings: u64,
    /// Acks and nacks that match no pending ping or arrive too late.
    pub unknown_acks: u64,
    /// Messages refused, and answers not sent, because an address is invalid or outside the `allowed_networks`.
    pub refused_addresses: u64,
    /// Member announcements refused because the protocol versions are invalid or incompatible, or because a new member
    /// announces none.
    pub refused_versions: u64,
    /// Member announcements refused because the name is missing, or because the name or the metadata is too long. Also
    /// counts accusations (claims that a member is suspected or dead) that were refused because the accuser's name is
    /// too long, and requests to ping a member that were refused because the member's name is too long.
    pub refused_names: u64,
    /// New members refused by the application.
    pub refused_admissions: u64,
    /// Refused announcements of new members with incarnation 0, and refused accusations (claims that a member is
    /// suspected or dead) with the highest incarnation, which nobody could refute. Also announcements with an
    /// implausibly high generation.
    pub refused_incarnations: u64,

    // Messages and requests refused or dropped because of a limit.
    /// New members, and members listed in a snapshot, that were refused because we already knew `members_max` members.
    pub members_over_limit: u64,
    /// Requests to ping another member, refused because too many such pings were already running, or because too many
    /// datagrams were already queued.
    pub relays_over_limit: u64,
    /// Requests ignored because there were too many in one datagram. A datagram may contain only one of the following:
    /// a ping, a request to ping another member, or an answer to relay. It may also contain up to 16 new queries.
    pub requests_over_limit: u64,
    /// Acks and nacks not sent because too many datagrams were already queued.
    pub acks_over_limit: u64,
    /// Incoming streams closed or refused because `streams_max` were already open.
    pub streams_over_limit: u64,
    /// Streams aborted because the data held for all streams would have exceeded `stream_bytes_max`, or because the
    /// incomplete messages on incoming streams would have exceeded half of it.
    pub stream_bytes_over_limit: u64,
    /// Requests on incoming streams that had to wait, because requests had used up their share of processor time.
    pub stream_requests_delayed: u64,
    /// Such requests that were dropped, because `streams_max` of them were already waiting.
    pub stream_requests_over_limit: u64,
    /// Encrypted requests and greetings of tunnels that were refused, because they are recordings of earlier ones.
    pub stream_replays: u64,
    /// Full states refused because they list more items than a real state of their length can.
    pub state_items_over_limit: u64,
    /// Members and user events left out of a full state that we sent, because receivers would refuse a longer state.
    pub state_over_limit: u64,
    /// Joins refused because too many were already running.
    pub joins_over_limit: u64,
    /// Intents about unknown members, dropped because `recent_intents_max` were already stored, or because the name was
    /// too long. An intent announces that a member joins or leaves.
    pub intents_over_limit: u64,
    /// Intents, queries and user events dropped because the queue for gossip was full.
    pub broadcasts_over_limit: u64,
    /// Intents, queries and user events that were not gossiped because they do not fit into a packet. The user events
    /// still spread by full state exchange.
    pub broadcasts_too_long: u64,
    /// User events not reported because they are too long, or because no more user events can be remembered.
    pub user_events_over_limit: u64,
    /// Updates of published values that were refused because they would have taken up too much memory.
    pub values_over_limit: u64,
    /// Events dropped because the application did not take them in time.
    pub events_dropped: u64,
    /// Snapshot records replaced by a rewrite of the whole snapshot, because the application did not take them in time.
    pub snapshot_records_over_limit: u64,
    /// Acks and answers to queries that were not sent because too many were already queued. Includes those that we
    /// relay for other members.
    pub user_messages_over_limit: u64,
    /// Queries ignored, or ended early, because they were too long, or because there were too many queries or filter
    /// expressions. Includes our own queries.
    pub queries_over_limit: u64,
    /// Acks and answers ignored because one of our queries got more of them than the members can have sent, or because
    /// they were too long.
    pub query_responses_over_limit: u64,
    /// Seeds ignored because more than 256 were set at once.
    pub seeds_over_limit: u64,
    /// Former members forgotten because there were more than `remembered_max`.
    pub remembered_over_limit: u64,

    // Failure detection.
    /// Probes started.
    pub probes: u64,
    /// Probes whose first ping was answered in time: with the native wire format, before the ping was repeated, and
    /// with Serf's wire format, within the probe timeout.
    pub probes_acked_directly: u64,
    /// Probes answered later than those in `probes_acked_directly`, either by the target or through another member.
    pub probes_acked_late: u64,
    /// Probes answered only over a stream, because datagrams do not get through, or the transport is `tcp`.
    pub probes_acked_by_stream: u64,
    /// Probes without an answer.
    pub probes_failed: u64,
    /// Suspicions that began on this node, after a failed probe of its own or after an accusation by another member.
    /// With the native wire format, members that were silent for longer than the
    /// [stall tolerance](crate::swim::config::Config::stall_tolerance) are also counted.
    pub suspicions: u64,
    /// Suspicions refuted by the accused member.
    pub suspicions_refuted: u64,
    /// Accusations by further members against a member that was already suspected. With Serf's wire format, each of
    /// them shortened the suspicion.
    pub suspicions_confirmed: u64,
    /// Members that this node declared dead, because they did not refute a suspicion in time, or because other members
    /// found them silent as well.
    pub deaths_declared: u64,
    /// Those of `deaths_declared` whose process had closed its connection and its port: see
    /// [`crash_detection`](crate::swim::config::Config::crash_detection).
    pub crashes_detected: u64,
    /// Members that had not answered for a quarter of the
    /// [stall tolerance](crate::swim::config::Config::stall_tolerance), so that we asked other members to ping them.
    pub members_silent: u64,
    /// Members that announced that they are degraded: most packets from or to them are lost or arrive late.
    pub members_degraded: u64,
    /// Number of times that no other member answered us for longer than the
    /// [stall tolerance](crate::swim::config::Config::stall_tolerance).
    pub isolations: u64,
    /// Number of times that a member began to lead in an election in which we take part.
    pub leader_changes: u64,
    /// Accusations against us that we refuted.
    pub refutations: u64,
    /// Announcements in which a node at another address claims the name of a known member, or our own name.
    pub conflicts: u64,

    // Full state exchanges with other members.
    /// Full state exchanges that we started. Requests in which we only ask for another node's state are not counted.
    pub push_pulls_started: u64,
    /// Full state exchanges that other members started.
    pub push_pulls_accepted: u64,
    /// Full states of other members that were received and merged into ours.
    pub push_pulls_merged: u64,
    /// Full state exchanges that we started and that failed, including requests in which we only asked for another
    /// node's state.
    pub push_pulls_failed: u64,
    /// Full states of other members that were received but could not be merged into ours.
    pub push_pulls_refused: u64,

    // Ticks of the periodic timers that were skipped.
    /// Ticks that started no probe, because packets of the previous probe were still waiting to be sent or, with the
    /// native wire format, because too many members had not answered their pings yet.
    pub probe_ticks_skipped: u64,
    /// Ticks that started no round of gossip, because packets of the previous round were still waiting to be sent.
    pub gossip_ticks_skipped: u64,

    // Messages and events of the Serf layer.
    /// Messages received for the Serf layer, such as user events and queries, valid or not. Those in full state
    /// exchanges do not count.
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
    /// Changes of a member's tags.
    pub member_updates: u64,
    /// Members that have turned out to be a new process.
    pub member_restarts: u64,
    /// Members that came back within `flap_timeout` after they had failed.
    pub member_flaps: u64,
    /// Attempts to reach a failed member again.
    pub reconnects: u64,
    /// Attempts to reach a seed or a former member, so that a separated part of the cluster can rejoin.
    pub heals_tried: u64,
    /// Attempts counted in `heals_tried` after which at least one member joined or came back.
    pub heals_met: u64,
    /// Datagrams, and requests for values, ignored because they came from another cluster.
    pub strays: u64,
    /// State exchanges that merged nothing, because the other node belongs to another cluster.
    pub foreign_clusters: u64,
    /// Exchanges counted in `foreign_clusters` that we have begun with one of our seeds.
    pub foreign_clusters_at_seeds: u64,
    /// User events reported for the first time, including our own.
    pub user_events: u64,
    /// User events too old to tell whether they were reported before.
    pub user_events_old: u64,
    /// User events that did not arrive by themselves, and that we have fetched from another member.
    pub user_events_fetched: u64,
    /// User events that no member could supply. They are reported as [`Event::Missed`](crate::Event::Missed).
    pub user_events_missed: u64,
    /// Lamport times refused because they are implausibly far ahead of our clocks.
    pub lamport_times_refused: u64,

    // News.
    /// Packets with news, not counting repetitions. "News" stands for messages to all members, such as user events and
    /// queries, that are passed on immediately instead of by gossip. Only used with the native wire format.
    pub news_packets: u64,
    /// Packets with news (see `news_packets`) that were sent again, because no ack had arrived, or as a precaution
    /// while many packets were being lost.
    pub news_repeats: u64,
    /// Packets that contain no news (see `news_packets`), only acks of news.
    pub news_acks: u64,
    /// News (see `news_packets`) received although we already had it. Normally, a member gets each message only once.
    pub news_known: u64,
    /// News (see `news_packets`) passed on through other members, because the member that should have passed it on did
    /// not respond.
    pub news_taken_over: u64,
    /// News (see `news_packets`) not sent to a member, because too much was queued, or because the message had waited
    /// too long.
    pub news_dropped: u64,
    /// Times that we began to send news more slowly, because it was delayed and many of its packets were lost.
    pub news_congestions: u64,

    // Paths to other members, and the TCP connections (tunnels) that carry packets where datagrams do not pass. Only
    // with the native wire format.
    /// Paths that were found to pass TCP, but no datagrams.
    pub paths_blocked: u64,
    /// Paths that were found to pass only short datagrams.
    pub paths_narrow: u64,
    /// Paths that were found to pass datagrams, but not TCP.
    pub paths_without_streams: u64,
    /// Paths that were found to pass nothing, although the member has not been declared failed.
    pub paths_cut: u64,
    /// Paths on which the member's datagrams were found not to reach the address that we advertise.
    pub paths_advertise_unreachable: u64,
    /// Tunnels that we have dialled and used for a packet.
    pub tunnels_opened: u64,
    /// Packets sent in tunnels.
    pub tunnel_packets_sent: u64,
    /// Packets received in tunnels.
    pub tunnel_packets_received: u64,
    /// Packets dropped, because too much was waiting in their tunnel.
    pub tunnel_packets_dropped: u64,

    // Comparisons with other members, which find missing members, user events and values. Only with the native wire
    // format.
    /// Comparisons that we started, because another member's digest, a summary of what it knows, did not match ours.
    pub compares_started: u64,
    /// Member announcements, user events and value updates that we sent to a member that lacked them.
    pub compares_mended: u64,
    /// Comparison messages not sent because other members requested too many at once, or because too many were already
    /// queued.
    pub compares_over_limit: u64,

    // Values that members publish. Only with the native wire format.
    /// Updates of other members' values that contained something new to us.
    pub values_received: u64,
    /// Requests that we sent for other members' values, because we had not received these values otherwise.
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
    /// Direct messages received, but addressed to a member with another name.
    pub messages_direct_misaddressed: u64,
    /// Direct messages received and refused, because the sender is unknown or the message is too long. If the event
    /// queue is full, the message is counted in `events_dropped` instead.
    pub messages_direct_refused: u64,

    // Queries received, and the results of our own queries.
    /// Queries seen for the first time, including our own.
    pub queries: u64,
    /// Queries too old to tell whether they were seen before.
    pub queries_old: u64,
    /// Internal Serf queries that this build does not support.
    pub queries_unhandled: u64,
    /// Malformed filters in queries, and filters with an invalid expression. They match no member.
    pub query_filters_invalid: u64,
    /// Acks accepted for our queries.
    pub query_acks: u64,
    /// Answers accepted for our queries.
    pub query_responses: u64,
    /// Repeated acks from the same member, for example if one came directly and one through another member.
    pub query_duplicate_acks: u64,
    /// Repeated answers from the same member, for example if one came directly and one through another member.
    pub query_duplicate_responses: u64,
    /// Acks and answers that match no running query of ours, and acks to queries that did not request acks.
    pub query_responses_unmatched: u64,
    /// Acks and answers forwarded for other members.
    pub query_responses_relayed: u64,
    /// Copies of our acks and answers that were sent because the asker had not confirmed an earlier one.
    pub query_responses_repeated: u64,
    /// Our acks and answers that were given up without a confirmation. They may have arrived nevertheless.
    pub query_responses_unconfirmed: u64,

    // Network coordinates.
    /// Network coordinates that were received in acks and could not be used.
    pub coordinates_rejected: u64,
    /// Updates of our network coordinates for which the round trip was too short for the clock to measure.
    pub coordinates_zero_rtt: u64,
}
}
