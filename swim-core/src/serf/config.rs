//! All settings of the Serf layer.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// Settings of the Serf layer.
///
/// Settings that also exist in HashiCorp's Serf have the same defaults (Serf: `serf/config.go`), except for `protocol`,
/// which defaults to 4 in Serf. Later versions may add fields, so end struct expressions with `..Config::default()`.
///
/// ```
/// use std::time::Duration;
/// use swim_core::serf::config::Config;
///
/// // If a member flaps, only its last change within three seconds is reported.
/// let config = Config {
///     coalesce_period: Duration::from_secs(3),
///     quiescent_period: Duration::from_secs(1),
///     ..Config::default()
/// };
/// assert_eq!(config.reconnect_timeout, Duration::from_hours(24));
/// assert_eq!(config.protocol, 5);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// The protocol version that this node's Serf layer uses, from 2 to 5. Below version 3, a member's metadata
    /// contains only the `role` tag. Below version 4, this node cannot send queries.
    pub protocol: u8,
    /// Maximum time that this node waits for a broadcast to spread. The limit applies separately to the node's leave
    /// intent, to the SWIM announcement of its leave, and to a change of its tags.
    ///
    /// If another member is pruned (forgotten on request) while it is leaving, this node forgets it after
    /// `broadcast_timeout` plus `leave_propagate_delay`. With the native protocol, it also waits until the member is gone.
    pub broadcast_timeout: Duration,
    /// How long a node keeps running after it announces its leave, so that other members can pass the announcement on.
    /// A node that is alone does not wait.
    pub leave_propagate_delay: Duration,
    /// How often the node checks for members that it can forget. If this is zero, members are never forgotten.
    pub reap_interval: Duration,
    /// How long a failed member is remembered.
    pub reconnect_timeout: Duration,
    /// How long a member that has left the cluster is remembered.
    pub tombstone_timeout: Duration,
    /// A failed member that returns within this time is counted as flapping.
    pub flap_timeout: Duration,
    /// How long the node remembers a join or leave intent for an unknown member. An intent is a member's announcement
    /// that it is joining or leaving.
    pub recent_intent_timeout: Duration,
    /// Maximum number of intents for unknown members that the node remembers. Further intents are refused and counted.
    pub recent_intents_max: usize,
    /// Interval between attempts to reach a failed member. If this is zero, no attempts are made.
    pub reconnect_interval: Duration,
    /// Initial interval between attempts to heal a partition. Each attempt contacts either a seed that is not currently
    /// a member, or a former member that failed and was then forgotten. If this is zero, the node makes no attempts and
    /// does not use its seeds at all.
    ///
    /// The interval doubles each time until an attempt finds a member. It does not grow while a seed is listed as left
    /// and no other seed is a member.
    pub heal_interval: Duration,
    /// Maximum interval between attempts to heal a partition. The interval starts at `heal_interval` and doubles until
    /// it reaches this value. Must be at least `heal_interval`.
    pub heal_interval_max: Duration,
    /// Maximum number of former members that the node keeps trying to reach (see `heal_interval`). A former member is a
    /// member that failed and was then forgotten, or that was not found again after a restart. Beyond this limit, the
    /// oldest entries are dropped and counted.
    pub remembered_max: usize,
    /// Maximum length in bytes of a user event that this node sends. The limit applies to the event both before and
    /// after encoding. It can be at most [`USER_EVENT_LEN_MAX`](crate::serf::user_event::USER_EVENT_LEN_MAX).
    pub user_event_size_limit: usize,
    /// How long user events are retained for members that missed them. Must be at most one day. Applies only to the
    /// native protocol.
    pub event_retention: Duration,
    /// Maximum memory for retained user events, in bytes. Beyond this limit, the oldest events are dropped early. Each
    /// event uses 112 bytes in addition to its name and payload. Memory is allocated only as events arrive.
    ///
    /// Events that are waiting for an earlier event have a separate budget: a quarter of this limit, but at least
    /// 1 MiB.
    pub event_retention_bytes: usize,
    /// How far back user events are remembered for full state exchanges, measured in Lamport time. With Serf's
    /// protocol, a missed event can be recovered only while it is in this buffer.
    /// Must be between 1 and [`BUFFER_MAX`](crate::node::config::BUFFER_MAX). HashiCorp's Serf uses 512.
    pub event_buffer: usize,
    /// Maximum number of remembered user events with the same Lamport time. Further events with this time are refused
    /// and counted.
    pub events_per_time_max: usize,
    /// Maximum memory for the user events in `event_buffer`, in bytes. Beyond this limit, the oldest events are
    /// forgotten.
    pub event_bytes_max: usize,
    /// Maximum time that member events are delayed for coalescing. If several delayed events concern the same member,
    /// only the last is reported. If `coalesce_period` or `quiescent_period` is zero, events are reported immediately.
    /// If the process is paused while a failure is delayed, the period begins again when it wakes, but only once.
    pub coalesce_period: Duration,
    /// If no new member event arrives for this long, the delayed member events are reported without waiting for the end
    /// of `coalesce_period`.
    pub quiescent_period: Duration,
    /// If set, replaces `coalesce_period` while the node uses the native protocol, where changes spread much faster.
    pub native_coalesce_period: Option<Duration>,
    /// If set, replaces `quiescent_period` while the node uses the native protocol.
    pub native_quiescent_period: Option<Duration>,
    /// Maximum time that user events are delayed if they allow coalescing. If several delayed events have the same
    /// name, only the last is reported. If `user_coalesce_period` or `user_quiescent_period` is zero, events are
    /// reported immediately.
    pub user_coalesce_period: Duration,
    /// If no new user event that allows coalescing arrives for this long, the delayed user events are reported without
    /// waiting for the end of `user_coalesce_period`.
    pub user_quiescent_period: Duration,
    /// Maximum number of messages in each broadcast queue of the Serf layer. When a queue exceeds this limit, it drops
    /// the messages that have been sent most often.
    pub queue_depth_max: usize,
    /// If this is not zero, the limit of each broadcast queue grows with the cluster, and `queue_depth_max` is ignored.
    /// The limit is then twice the number of members, but at least `queue_depth_min`.
    pub queue_depth_min: usize,
    /// The node logs a warning if a broadcast queue contains at least this many messages.
    pub queue_depth_warning: usize,
    /// Interval between warnings about long broadcast queues. If this is zero, no warnings are logged.
    pub queue_check_interval: Duration,
    /// Whether acks carry network coordinates. Coordinates let a node estimate the round-trip time between any two
    /// members.
    pub coordinates: bool,
    /// How far back received queries are remembered in order to recognise duplicates, measured in Lamport time. Older
    /// queries are ignored. Up to 1024 queries with the same Lamport time are remembered. A value of 0 is treated as 1.
    /// The maximum is [`BUFFER_MAX`](crate::node::config::BUFFER_MAX).
    pub query_buffer: usize,
    /// Determines the default timeout of a query, which is `query_timeout_mult` gossip intervals for each decimal digit
    /// of the cluster size. With 250 members, for example, the timeout is 3 × `query_timeout_mult` gossip intervals.
    pub query_timeout_mult: u32,
    /// Maximum length in bytes of an encoded query that this node sends.
    pub query_size_limit: usize,
    /// Maximum length in bytes of an encoded answer that this node sends to a query.
    pub query_response_size_limit: usize,
    /// Maximum payload, in bytes, of an application message from one member to another
    /// ([`Node::send`](crate::Node::send)). This node neither sends nor accepts longer messages. The value can be at
    /// most [`MESSAGE_LEN_MAX`](crate::serf::direct::MESSAGE_LEN_MAX). A message that is sent as a datagram must also
    /// fit into a packet.
    pub message_size_limit: usize,
    /// Maximum total payload, in bytes, of the received application messages (`Event::Message`) that are waiting for
    /// `poll_event`. Further messages are dropped and counted like other events. If no message is waiting, the next
    /// message is accepted even if it exceeds this limit.
    pub message_bytes_max: usize,
    /// Maximum length of a value that this node publishes ([`Node::set_value`](crate::Node::set_value)), in bytes.
    pub value_size_limit: usize,
    /// Maximum length of the key of a value that this node publishes, in bytes. Settings below 128 are treated as 128.
    /// All versions accept longer keys from other members.
    pub value_key_size_limit: usize,
    /// Maximum total size of the values that this node publishes, in bytes: the lengths of all keys and values, plus 64
    /// bytes of overhead for each key. `value_size_limit` and `values_size_limit` can each be at most
    /// [`VALUES_LEN_MAX`](crate::serf::values::VALUES_LEN_MAX). Large values cost memory on every node, because each
    /// member keeps the values of all others.
    pub values_size_limit: usize,
    /// Whether to resolve a name conflict by asking the cluster. If another node claims this node's name, this node
    /// asks the other members which node owns the name.
    pub resolve_name_conflicts: bool,
    /// Whether the node waits for the application to store the new keys before it answers a request to change its keys.
    /// A node that lost a key change in a restart would be locked out of the cluster.
    ///
    /// The application calls [`Node::keyring_stored`](crate::Node::keyring_stored) to report whether it stored the
    /// keys. That result becomes the answer. If the application does not report in time, the node sends no answer.
    /// HashiCorp's Serf also stores the keys first if its `KeyringFile` is set (Serf: `serf.go`, writeKeyringFile).
    pub keyring_stored: bool,
    /// Whether the node emits records for a snapshot file, which lets it find its cluster again after a restart. The
    /// application must fetch the records with `poll_record`.
    pub snapshot: bool,
    /// Whether a node restored from a snapshot rejoins the cluster even if it had left.
    pub rejoin_after_leave: bool,
    /// Maximum number of events that can wait for `poll_event`. Further events are dropped and counted.
    ///
    /// Joining a cluster produces events for all members at once, so the limit grows with the cluster. It is multiplied
    /// by the number of members divided by 1024, rounded up. The factor is at most 16.
    pub event_queue_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            protocol: 5,
            broadcast_timeout: Duration::from_secs(5),
            leave_propagate_delay: Duration::from_secs(1),
            reap_interval: Duration::from_secs(15),
            reconnect_timeout: Duration::from_hours(24),
            tombstone_timeout: Duration::from_hours(24),
            flap_timeout: Duration::from_mins(1),
            recent_intent_timeout: Duration::from_mins(5),
            recent_intents_max: 4096,
            reconnect_interval: Duration::from_secs(30),
            heal_interval: Duration::from_secs(30),
            heal_interval_max: Duration::from_mins(8),
            remembered_max: 128,
            user_event_size_limit: 512,
            event_retention: Duration::from_hours(1),
            event_retention_bytes: 32 << 20,
            event_buffer: 512,
            events_per_time_max: 1024,
            event_bytes_max: 4 << 20,
            coalesce_period: Duration::ZERO,
            quiescent_period: Duration::ZERO,
            native_coalesce_period: None,
            native_quiescent_period: None,
            user_coalesce_period: Duration::ZERO,
            user_quiescent_period: Duration::ZERO,
            queue_depth_max: 4096,
            queue_depth_min: 0,
            queue_depth_warning: 128,
            queue_check_interval: Duration::from_secs(30),
            coordinates: true,
            query_buffer: 512,
            query_timeout_mult: 16,
            query_size_limit: 1024,
            query_response_size_limit: 1024,
            message_size_limit: 1 << 20,
            message_bytes_max: 16 << 20,
            value_size_limit: 1 << 10,
            value_key_size_limit: 128,
            values_size_limit: 64 << 10,
            resolve_name_conflicts: true,
            keyring_stored: false,
            snapshot: false,
            rejoin_after_leave: false,
            event_queue_max: 4096,
        }
    }
}

/// The highest value of [`Config::event_retention`].
pub(crate) const EVENT_RETENTION_MAX: Duration = Duration::from_hours(24);

/// The stages of the local node's life (Serf: `serf/serf.go`, SerfState). See [`Node::life`](crate::Node::life).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    /// The node is running, with or without other members.
    Alive,
    /// The node is announcing its leave.
    Leaving,
    /// The node has left. It still answers probes until the application drops the `Node`.
    Left,
}
