//! The configuration of a node, and its validation.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::{self, Name};
use crate::path::Transport;
use crate::serf::direct::MESSAGE_LEN_MAX;
use crate::serf::tags::{FIRST_WITH_TAGS, Tags, TagsTooLarge};
use crate::serf::user_event::USER_EVENT_LEN_MAX;
use crate::serf::values::{VALUES_LEN_MAX, ValueError, check_value};
use crate::swim::admission::Admission;
use crate::swim::protocol::Protocol;
use crate::wire::zone::{self, ZONE_LEN_MAX};
use crate::{serf, swim, wire};

// Traces (`node/trace.rs`) contain this struct, so a new field needs `#[serde(default)]`. New fields of the nested
// structs do not need it, because there the whole struct has this attribute.
/// All settings of a node.
///
/// Start from a preset and change individual fields. Do not list every field in a struct literal: later versions will
/// add fields, both here and in the nested structs.
///
/// ```
/// let mut config = swim_core::Config::lan("web-1", "10.0.0.7:7946".parse()?);
/// config.tags.insert("role", "web");
/// config.swim.gossip_nodes = 4;
/// assert_eq!(config.validate(), Ok(()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    /// The name of this node: 1 to 128 bytes of UTF-8. It must be unique in the cluster.
    pub name: Name,
    /// The address at which other members reach this node, for both datagrams and streams. The IP address must not be
    /// `0.0.0.0` or `::`.
    pub advertise: SocketAddr,
    /// The initial tags of this node.
    pub tags: Tags,
    /// The initial [values](crate::Node::set_value) of this node, by key. Values require the native protocol. Other
    /// members receive all initial values at once, and [can tell](crate::Member::awaits_values) whether they are still
    /// in transit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, Vec<u8>>,
    /// Where this node runs, such as a region or an availability zone: 1 to 64 visible ASCII characters. With the
    /// native protocol, a broadcast enters each zone only once. The zone is not a tag, but it counts towards the size
    /// limit for tags.
    #[serde(default)]
    pub zone: Option<String>,
    /// The protocol and the settings of its wire format: label, keys and compression.
    pub wire: wire::Config,
    /// Whether to adopt the protocol of the first member that this node meets, regardless of which node joins the
    /// other. Until then, the node uses the protocol set in [`wire`](Self::wire). A new cluster therefore keeps the
    /// protocol of its first nodes, if they are all configured with the same protocol. This setting has no effect with
    /// 16-byte or 24-byte keys, which only Serf's protocol allows.
    #[serde(default)]
    pub adopt_wire: bool,
    /// Whether to take part when the running cluster switches from Serf's protocol to the native protocol.
    /// [`adopt_wire`](Self::adopt_wire) implies this setting.
    #[serde(default)]
    pub allow_wire_change: bool,
    /// Whether the node uses UDP and TCP, only TCP, or only UDP. [`Transport::Tcp`] requires the native protocol, so
    /// [`adopt_wire`](Self::adopt_wire) has no effect with it. A cluster can mix `Transport::Tcp` with the default
    /// transport. [`Transport::UdpOnly`] must be used by all members of a cluster or by none.
    #[serde(default)]
    pub transport: Transport,
    /// The membership protocol: probes, suspicion, gossip.
    pub swim: swim::config::Config,
    /// The Serf layer: events, queries, reconnecting to failed members.
    pub serf: serf::config::Config,
    /// The function that decides whether a new member is admitted. A recording contains only the function's name.
    #[serde(skip)]
    pub admission: Option<Admission>,
    /// Whether only members can reach the node, because the driver requires certificates or the network is simulated.
    ///
    /// Otherwise a node that does not require a key hears only loopback and `swim.allowed_networks`. It needs that list
    /// unless it advertises a loopback address.
    #[serde(skip)]
    pub trusts_all_hosts: bool,
    /// For the driver: the node needs no list, whichever address it advertises. It still hears no other hosts, which a
    /// forwarded port could bring.
    #[serde(skip)]
    #[doc(hidden)]
    pub listens_on_loopback: bool,
    /// Maximum number of incoming streams that can be open at the same time. At the limit, a new stream replaces an
    /// idle stream, or a stream from the address with the most streams. In addition, up to the same number of streams
    /// can wait with a complete request.
    pub streams_max: usize,
    /// Maximum number of bytes buffered across all streams. This covers data that was received but not yet decoded, and
    /// data that is waiting to be sent. Incomplete messages on incoming streams can use only half of this amount.
    pub stream_bytes_max: usize,
}

impl Config {
    /// The preset for members in one data centre. It uses the native protocol, and combines
    /// [`swim::config::Config::lan`], [`serf::config::Config::default`] and [`wire::Config::native`].
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Config, wire};
    ///
    /// let mut config = Config::lan("web-1", "10.0.0.7:7946".parse()?);
    /// // In a cluster of Serf agents:
    /// config.wire = wire::Config::serf();
    /// assert_eq!(config.validate(), Ok(()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn lan(name: impl Into<Name>, advertise: SocketAddr) -> Self {
        Self {
            name: name.into(),
            advertise,
            tags: Tags::default(),
            values: BTreeMap::new(),
            zone: None,
            wire: wire::Config::native(),
            adopt_wire: false,
            allow_wire_change: false,
            transport: Transport::Udp,
            swim: swim::config::Config::lan(),
            serf: serf::config::Config::default(),
            admission: None,
            trusts_all_hosts: false,
            listens_on_loopback: false,
            streams_max: 128,
            stream_bytes_max: 64 << 20,
        }
    }

    /// The preset for members that are connected over the internet: like [`lan`](Self::lan), but with
    /// [`swim::config::Config::wan`].
    pub fn wan(name: impl Into<Name>, advertise: SocketAddr) -> Self {
        Self { swim: swim::config::Config::wan(), ..Self::lan(name, advertise) }
    }

    /// The preset for members on one machine: like [`lan`](Self::lan), but with [`swim::config::Config::local`].
    pub fn local(name: impl Into<Name>, advertise: SocketAddr) -> Self {
        Self { swim: swim::config::Config::local(), ..Self::lan(name, advertise) }
    }

    /// Checks the configuration.
    ///
    /// # Errors
    ///
    /// Returns the first problem found.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Config, ConfigError};
    ///
    /// let mut config = Config::lan("web-1", "10.0.0.7:7946".parse()?);
    /// assert_eq!(config.validate(), Ok(()));
    /// config.swim.retransmit_mult = 0;
    /// assert_eq!(config.validate(), Err(ConfigError::Zero("swim.retransmit_mult")));
    /// config.advertise.set_ip([0, 0, 0, 0].into());
    /// assert_eq!(config.validate(), Err(ConfigError::Advertise("0.0.0.0:7946".parse()?)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn validate(&self) -> Result<(), ConfigError> {
        let len = self.name.as_bytes().len();
        if len == 0 || len > NAME_LEN_MAX || self.name.as_str().is_none() {
            return Err(ConfigError::Name { len });
        }
        check_advertise(self.advertise)?;
        match &self.zone {
            Some(name) if !zone::is_valid(name.as_bytes()) => return Err(ConfigError::Zone(name.clone())),
            Some(_) if self.serf.protocol < FIRST_WITH_TAGS => return Err(ConfigError::ZoneProtocol),
            Some(_) | None => {}
        }
        self.tags.check_with(self.serf.protocol, self.zone.as_deref()).map_err(ConfigError::Tags)?;

        self.wire.validate().map_err(ConfigError::Wire)?;
        if self.transport == Transport::Tcp && !Protocol::of(self.wire.codec, &self.swim).is_native() {
            return Err(ConfigError::Transport);
        }
        let (low, high) = SERF_PROTOCOLS;
        if !(low..=high).contains(&self.serf.protocol) {
            return Err(ConfigError::Protocol(self.serf.protocol));
        }

        if self.serf.user_event_size_limit > USER_EVENT_LEN_MAX {
            return Err(ConfigError::UserEventSizeLimit(self.serf.user_event_size_limit));
        }
        if self.serf.message_size_limit > MESSAGE_LEN_MAX {
            return Err(ConfigError::MessageSizeLimit(self.serf.message_size_limit));
        }
        let limits = [
            ("serf.value_size_limit", self.serf.value_size_limit),
            ("serf.values_size_limit", self.serf.values_size_limit),
        ];
        if let Some((field, limit)) = limits.into_iter().find(|(_, limit)| *limit > VALUES_LEN_MAX) {
            return Err(ConfigError::ValueSizeLimit { field, limit });
        }

        let is_native = Protocol::of(self.wire.codec, &self.swim).is_native();
        self.values.iter().try_fold(0, |others, (key, value)| {
            let total = if is_native { check_value(&self.serf, key, value, others) } else { Err(ValueError::SerfWire) };
            total.map_err(|error| ConfigError::Value { key: key.clone(), error })
        })?;

        let interval = self.serf.heal_interval;
        let max = self.serf.heal_interval_max;
        if !interval.is_zero() && max < interval {
            return Err(ConfigError::HealIntervals { interval, max });
        }

        let at_least_one = [
            ("swim.suspicion_mult", self.swim.suspicion_mult as usize),
            ("swim.suspicion_max_timeout_mult", self.swim.suspicion_max_timeout_mult as usize),
            ("swim.awareness_max_multiplier", self.swim.awareness_max_multiplier as usize),
            ("swim.retransmit_mult", self.swim.retransmit_mult as usize),
            ("swim.members_max", self.swim.members_max),
            ("streams_max", self.streams_max),
            ("stream_bytes_max", self.stream_bytes_max),
            ("serf.event_queue_max", self.serf.event_queue_max),
            ("serf.event_buffer", self.serf.event_buffer),
            ("serf.events_per_time_max", self.serf.events_per_time_max),
        ];
        if let Some((field, _)) = at_least_one.into_iter().find(|(_, value)| *value == 0) {
            return Err(ConfigError::Zero(field));
        }
        if self.swim.stream_timeout.is_zero() {
            return Err(ConfigError::Unusable {
                field: "swim.stream_timeout",
                reason: "with zero, every join times out",
            });
        }

        if self.serf.event_retention > serf::config::EVENT_RETENTION_MAX {
            return Err(ConfigError::EventRetention(self.serf.event_retention));
        }
        let rings = [("serf.event_buffer", self.serf.event_buffer), ("serf.query_buffer", self.serf.query_buffer)];
        match rings.into_iter().find(|(_, value)| *value > BUFFER_MAX) {
            Some((field, _)) => Err(ConfigError::Buffer(field)),
            None => Ok(()),
        }
    }
}

pub(super) fn check_advertise(address: SocketAddr) -> Result<(), ConfigError> {
    if address.ip().is_unspecified() || address.port() == 0 { Err(ConfigError::Advertise(address)) } else { Ok(()) }
}

/// Maximum length of a node's own name, in bytes.
pub const NAME_LEN_MAX: usize = ids::NAME_LEN_MAX;

/// Maximum value of `serf.event_buffer` and `serf.query_buffer`, which set for how many Lamport times the node
/// remembers events and queries.
///
/// Higher values would use too much memory, because the first query allocates space for all `serf.query_buffer` times.
pub const BUFFER_MAX: usize = 1 << 20;

/// The lowest and highest version that `serf.protocol` can be set to.
pub const SERF_PROTOCOLS: (u8, u8) = (2, 5);

/// Why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The name is empty, longer than [`NAME_LEN_MAX`] bytes, or not UTF-8.
    #[error("node name must be 1 to {NAME_LEN_MAX} bytes of UTF-8 (its length is {len})")]
    Name {
        /// The length of the name in bytes.
        len: usize,
    },
    /// Other members would be unable to reach this address: it is unspecified (`0.0.0.0` or `::`), or its port is 0.
    #[error("cannot advertise {0}: other members need a specific IP address and port")]
    Advertise(SocketAddr),
    /// The tags are too long when encoded.
    #[error(transparent)]
    Tags(TagsTooLarge),
    /// The settings of the wire format are invalid.
    #[error(transparent)]
    Wire(wire::ConfigError),
    /// `serf.protocol` is not a supported version. See [`SERF_PROTOCOLS`].
    #[error(fmt = fmt_protocol)]
    Protocol(u8),
    /// A limit for published values exceeds [`VALUES_LEN_MAX`].
    #[error("{field} is {limit}, but the maximum is {VALUES_LEN_MAX}")]
    ValueSizeLimit {
        /// The name of the field that contains the limit.
        field: &'static str,
        /// The configured limit, in bytes.
        limit: usize,
    },
    /// The limit for user events exceeds [`USER_EVENT_LEN_MAX`].
    #[error("user event size limit exceeds limit of {USER_EVENT_LEN_MAX} bytes")]
    UserEventSizeLimit(usize),
    /// The limit for messages to one member exceeds [`MESSAGE_LEN_MAX`].
    #[error("serf.message_size_limit is {0}, but the maximum is {MESSAGE_LEN_MAX}")]
    MessageSizeLimit(usize),
    /// `serf.heal_interval_max` is less than `serf.heal_interval`.
    #[error("serf.heal_interval_max ({max:?}) must not be less than serf.heal_interval ({interval:?})")]
    HealIntervals {
        /// The configured `heal_interval`.
        interval: Duration,
        /// The configured `heal_interval_max`.
        max: Duration,
    },
    /// The field with this name must be at least 1.
    #[error("{0} must be at least 1")]
    Zero(&'static str),
    /// The field with this name must be at most [`BUFFER_MAX`].
    #[error("{0} must be at most {BUFFER_MAX}")]
    Buffer(&'static str),
    /// [`Transport::Tcp`] is set, but the node does not run the native protocol.
    #[error("the transport tcp needs the native wire format, because Serf's needs UDP")]
    Transport,
    /// `serf.event_retention` is longer than a day.
    #[error("serf.event_retention is {0:?}, but the maximum is one day")]
    EventRetention(Duration),
    /// The `zone` is empty, is too long, or contains characters other than visible ASCII.
    #[error("zone must be 1 to {ZONE_LEN_MAX} ASCII characters without spaces, not {0:?}")]
    Zone(String),
    /// A `zone` is set, but `serf.protocol` is too low to announce it.
    #[error("a zone needs protocol version {FIRST_WITH_TAGS} or higher")]
    ZoneProtocol,
    /// One of the initial `values` cannot be published.
    #[error("cannot publish the value {key:?}: {error}")]
    Value {
        /// The key of the value.
        key: String,
        /// The reason.
        error: ValueError,
    },
    /// A setting would prevent the node from being part of any cluster.
    #[error("{field} cannot work: {reason}")]
    Unusable {
        /// The name of the field.
        field: &'static str,
        /// What would go wrong.
        reason: &'static str,
    },
    /// Other hosts can reach the node, and it has neither a key nor `swim.allowed_networks`.
    #[error(
        "without a required key, every host that reaches this node could control the cluster. Give all members a key, \
         or list the networks that you trust in swim.allowed_networks. In a test network, set trusts_all_hosts"
    )]
    Open,
}

fn fmt_protocol(version: &u8, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let (low, high) = SERF_PROTOCOLS;
    let side = if *version < low { "low" } else { "high" };
    write!(f, "Protocol version '{version}' too {side}. Must be in range: [{low}, {high}]")
}
