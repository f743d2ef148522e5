//! All settings of the Serf layer.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// Settings of the Serf layer. Settings that also exist in HashiCorp's Serf have the same defaults there (Serf:
/// `serf/config.go`), except for `protocol`: Serf's default is 4. Later versions may add fields, so end struct
/// expressions with `..Config::default()`.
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
/// assert_eq!(config.reconnect_timeout, Duration::from_secs(24 * 60 * 60));
/// assert_eq!(config.protocol, 5);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// The version of the Serf protocol that this node uses, from 2 to 5. Below version 3, a member's metadata contains
    /// only the `role` tag. Below version 4, this node cannot send queries.
    pub protocol: u8,
    /// Maximum time that this node waits until a message has been spread. This limit applies separately to the node's
    /// leave intent, to SWIM's announcement that the node leaves, and to a change of the node's tags. If another member
    /// is pruned (forgotten on request) while it is leaving, it is forgotten after this time plus
    /// `leave_propagate_delay`.
    pub broadcast_timeout: Duration,
    /// How long a node continues to run after it has announced its leave, so that other members can pass the
    /// announcement on.
    pub leave_propagate_delay: Duration,
    /// Interval at which the node looks for members that it can forget. If this is zero, members are never forgotten.
    pub reap_interval: Duration,
    /// How long a failed member is remembered.
    pub reconnect_timeout: Duration,
    /// How long a member that has left the cluster is remembered.
    pub tombstone_timeout: Duration,
    /// If a failed member returns within this time, it is counted as flapping.
    pub flap_timeout: Duration,
    /// How long a join or leave intent about an unknown member is remembered. An intent is a member's announcement that
    /// it joins or leaves.
    pub recent_intent_timeout: Duration,
    /// Maximum number of remembered intents about unknown members. Further intents are refused and counted.
    pub recent_intents_max: usize,
    /// Interval between attempts to reach a failed member. If this is zero, no attempts are made.
    pub reconnect_interval: Duration,
    /// Initial interval between attempts to merge a split cluster. An attempt contacts a seed that is not a member,
    /// or a former member that had failed and was then forgotten. Until an attempt finds a member, the interval doubles
    /// each time, except while a seed is listed as left and no other seed is a member. If `heal_interval` is zero, no
    /// attempts are made, and seeds are not used at all.
    pub heal_interval: Duration,
    /// Maximum interval between attempts to merge a split cluster. The interval starts at `heal_interval` and doubles
    /// until it reaches this value, which must be at least `heal_interval`.
    pub heal_interval_max: Duration,
    /// Maximum number of former members that the node keeps trying to reach (see `heal_interval`). These are members
    /// that failed and were then forgotten, or that were not found again after a restart. If there are more, the oldest
    /// are dropped and counted.
    pub remembered_max: usize,
    /// Maximum length in bytes of a user event that this node sends. The limit applies to the event both before and
    /// after encoding. It can be at most [`USER_EVENT_LEN_MAX`](crate::serf::user_event::USER_EVENT_LEN_MAX).
    pub user_event_size_limit: usize,
    /// With the native protocol, how long user events are retained for members that have missed them. At most a day.
    pub event_retention: Duration,
    /// Maximum memory for retained user events, in bytes. If they need more, the oldest are dropped early. An event
    /// needs 112 bytes more than its name and payload. A quarter as much again, at least 1 MiB, may be taken by events
    /// that wait for an earlier one. Memory is taken only as events come.
    pub event_retention_bytes: usize,
    /// How far back user events are remembered for full state exchanges, measured as a difference between Lamport
    /// times. On Serf's wire, and with members before 0.1.2, only these events can be repaired. At least 1, at most
    /// [`BUFFER_MAX`](crate::node::config::BUFFER_MAX). HashiCorp's Serf uses 512.
    pub event_buffer: usize,
    /// Maximum number of remembered user events with the same Lamport time. Further events with this time are refused
    /// and counted.
    pub events_per_time_max: usize,
    /// Maximum memory for the user events of `event_buffer`, in bytes. If they need more, the oldest are forgotten.
    pub event_bytes_max: usize,
    /// Maximum delay of member events. Of several delayed events about the same member, only the last one is reported.
    /// If this or `quiescent_period` is zero, events are reported immediately.
    pub coalesce_period: Duration,
    /// If no new member event arrives for this time, the delayed events are reported before `coalesce_period` is over.
    pub quiescent_period: Duration,
    /// Like `coalesce_period`, but for user events that may be coalesced. Of several delayed events with the same name,
    /// only the last one is reported.
    pub user_coalesce_period: Duration,
    /// Like `quiescent_period`, for user events.
    pub user_quiescent_period: Duration,
    /// Maximum number of messages in each broadcast queue of the Serf layer. If a queue has more, the messages that
    /// were already sent most often are dropped.
    pub queue_depth_max: usize,
    /// If this is not zero, `queue_depth_max` does not apply. Each queue can then hold twice as many messages as there
    /// are members, but always at least `queue_depth_min`.
    pub queue_depth_min: usize,
    /// If a queue has at least this number of messages, a warning is logged.
    pub queue_depth_warning: usize,
    /// Interval between warnings about long queues. If this is zero, no warnings are logged.
    pub queue_check_interval: Duration,
    /// Whether acks carry network coordinates. With them, a node can estimate the round-trip time between any two
    /// members.
    pub coordinates: bool,
    /// How far back received queries are remembered to recognise duplicates, measured as a difference between Lamport
    /// times. Queries with an earlier Lamport time are ignored. Up to 1024 queries with the same Lamport time are
    /// remembered. 0 counts as 1, and the maximum is [`BUFFER_MAX`](crate::node::config::BUFFER_MAX).
    pub query_buffer: usize,
    /// The default timeout of a query, as a number of gossip intervals for each decimal digit of the cluster size. With
    /// 250 members, for example, the timeout is three times this number of gossip intervals.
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
    /// Maximum total payload, in bytes, of the received application messages (`Event::Message`) that wait for
    /// `poll_event`. Further messages are dropped and counted like other events. If no message is waiting, the next one
    /// is accepted whatever its length.
    pub message_bytes_max: usize,
    /// Maximum length of a value that this node publishes ([`Node::set_value`](crate::Node::set_value)), in bytes.
    pub value_size_limit: usize,
    /// Raises the maximum length of a value's key above 128 bytes. All versions accept longer keys from other members.
    pub value_key_size_limit: usize,
    /// Maximum total size of the values that this node publishes, in bytes: the lengths of all keys and values, plus 64
    /// bytes of overhead for each key. `value_size_limit` and `values_size_limit` can each be at most
    /// [`VALUES_LEN_MAX`](crate::serf::values::VALUES_LEN_MAX). Large values cost memory on every node, because each
    /// member keeps the values of all others.
    pub values_size_limit: usize,
    /// Whether to ask the other members which node owns our name if another node claims it.
    pub resolve_name_conflicts: bool,
    /// Whether a request to change this node's keys is answered only after the application has stored the new keys. If
    /// a change were lost in a restart, the node would be locked out of the cluster. The application reports with
    /// [`Node::keyring_stored`](crate::Node::keyring_stored) whether it has stored the keys, and this result becomes
    /// the answer. If it does not report in time, there is no answer. HashiCorp's Serf also stores the keys first if it
    /// has a `KeyringFile` (Serf: `serf.go`, writeKeyringFile).
    pub keyring_stored: bool,
    /// Whether the node emits records for a snapshot file. With this file, it finds its cluster again after a restart.
    /// The application must fetch the records with `poll_record`.
    pub snapshot: bool,
    /// Whether a node restored from a snapshot rejoins the cluster even if it had left.
    pub rejoin_after_leave: bool,
    /// Maximum number of events that wait for `poll_event`. Further events are dropped and counted.
    ///
    /// A join brings events for all members at once. So the limit counts once for each 1024 members, up to 16 times.
    pub event_queue_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            protocol: 5,
            broadcast_timeout: Duration::from_secs(5),
            leave_propagate_delay: Duration::from_secs(1),
            reap_interval: Duration::from_secs(15),
            reconnect_timeout: Duration::from_secs(24 * 3600),
            tombstone_timeout: Duration::from_secs(24 * 3600),
            flap_timeout: Duration::from_secs(60),
            recent_intent_timeout: Duration::from_secs(300),
            recent_intents_max: 4096,
            reconnect_interval: Duration::from_secs(30),
            heal_interval: Duration::from_secs(30),
            heal_interval_max: Duration::from_secs(8 * 60),
            remembered_max: 128,
            user_event_size_limit: 512,
            event_retention: Duration::from_secs(3600),
            event_retention_bytes: 32 << 20,
            event_buffer: 512,
            events_per_time_max: 1024,
            event_bytes_max: 4 << 20,
            coalesce_period: Duration::ZERO,
            quiescent_period: Duration::ZERO,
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
pub(crate) const EVENT_RETENTION_MAX: Duration = Duration::from_secs(24 * 3600);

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
