//! What applications can see of a member, including its status according to Serf and its state according to SWIM. SWIM
//! forgets a failed member much earlier than Serf, which remembers it for a day. So a member may have a status but no
//! state.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Serialize, Serializer};

use crate::ids::{Generation, Incarnation, LamportTime, MemberId, Name};
use crate::roster::Roster;
use crate::serf::status::records::Records;
use crate::serf::tags::{self, Tags};
use crate::serf::values::Values;
use crate::serf::values::store::starts_with_values;
use crate::swim::Swim;
use crate::swim::detector::witness::degraded::is_degraded;
use crate::versions::Versions;
use crate::wire::message::State;
use crate::wire::zone;

/// A member's status according to Serf (Serf: `serf/serf.go`, MemberStatus).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Status {
    /// The member is running.
    Alive = 1,
    /// The member has announced that it will leave.
    Leaving = 2,
    /// The member has left, or was forced to leave.
    Left = 3,
    /// The member has stopped answering.
    Failed = 4,
}

impl Status {
    /// Whether the member is alive or leaving.
    pub(crate) fn is_there(self) -> bool {
        match self {
            Self::Alive | Self::Leaving => true,
            Self::Left | Self::Failed => false,
        }
    }

    /// Serf's name for the status.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Status;
    ///
    /// assert_eq!(Status::Leaving.as_str(), "leaving");
    /// assert_eq!(format!("{:>8}", Status::Left.as_str()), "    left");
    /// ```
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Leaving => "leaving",
            Self::Left => "left",
            Self::Failed => "failed",
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A copy of a member's data at one moment. See [`Member::to_info`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberInfo {
    /// The member's name; not necessarily UTF-8.
    pub name: Name,
    /// The member's address for datagrams and streams.
    pub address: SocketAddr,
    /// The member's status according to Serf.
    pub status: Status,
    /// The member's state according to SWIM, or `None` once SWIM has forgotten the member.
    pub state: Option<State>,
    /// The member's incarnation, or [`Incarnation::NONE`] once SWIM has forgotten the member.
    pub incarnation: Incarnation,
    /// Lamport time of the last intent about the member. An intent is an announcement that a member joins or leaves.
    /// Intents have a Lamport clock of their own.
    pub status_time: LamportTime,
    /// The member's encoded tags.
    pub meta: Box<[u8]>,
    /// The protocol versions that the member speaks.
    pub versions: Versions,
    /// How long the member had been silent when it was declared failed. `None` if it has not failed, or if the time is
    /// unknown. With Serf's wire format, it is always unknown.
    pub silence: Option<Duration>,
    /// Whether the member has not answered our pings for some time. See [`Member::is_silent`].
    pub is_silent: bool,
    /// Whether most of the member's packets get lost or arrive late. See [`Member::is_degraded`].
    pub is_degraded: bool,
    /// The values that the member has published. They are kept as long as the member is in the member list, even if it
    /// has failed.
    pub values: Values,
    /// Which process of the member this is. See [`Member::generation`].
    pub generation: Option<Generation>,
}

/// Serializes only the member's name, address, status and tags, for example as JSON for other programs. Later versions
/// may add fields.
///
/// ```
/// use swim_core::{Config, Instant, Node};
///
/// let mut config = Config::lan("web-1", "127.0.0.1:7946".parse()?);
/// config.tags.insert("role", "web");
/// let node = Node::new(config, [7; 32], Instant::ZERO)?;
/// assert_eq!(
///     serde_json::to_string(&node.local().to_info())?,
///     r#"{"name":"web-1","address":"127.0.0.1:7946","status":"alive","tags":{"role":"web"}}"#
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
impl Serialize for MemberInfo {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let tags = self.tags();
        let mut fields = serializer.serialize_struct("MemberInfo", 4)?;
        fields.serialize_field("name", &String::from_utf8_lossy(self.name.as_bytes()))?;
        fields.serialize_field("address", &self.address)?;
        fields.serialize_field("status", self.status.as_str())?;
        fields.serialize_field("tags", &tags.iter().collect::<BTreeMap<_, _>>())?;
        fields.end()
    }
}

impl MemberInfo {
    /// For the driver: a member that has gone, of which a snapshot knows no more than this.
    #[doc(hidden)]
    pub fn departed(name: Name, address: SocketAddr, meta: Box<[u8]>, status: Status) -> Self {
        Self {
            name,
            address,
            status,
            state: None,
            incarnation: Incarnation::NONE,
            status_time: LamportTime(0),
            meta,
            versions: Versions::default(),
            silence: None,
            is_silent: false,
            is_degraded: false,
            values: Values::default(),
            generation: None,
        }
    }

    /// The member's decoded tags.
    pub fn tags(&self) -> Tags {
        Tags::decode(&self.meta)
    }

    /// The value that the member has published under this key; `None` if there is none.
    pub fn value(&self, key: &str) -> Option<&[u8]> {
        self.values.get(key)
    }

    /// The value of the tag `key`, without decoding the other tags. `None` if the tag is not set.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (now, a, b) = two_with(|config| config.tags.insert("role", "web"));
    /// let info = a.member(b"b").expect("they have met").to_info();
    /// assert_eq!(info.tag("role").as_deref(), Some("web"));
    /// assert_eq!(info.tag("dc"), None);
    /// ```
    pub fn tag(&self, key: &str) -> Option<alloc::borrow::Cow<'_, str>> {
        tags::tag(&self.meta, key)
    }

    /// The member's [zone](crate::Config::zone), if it has one.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (now, a, b) = two_with(|config| config.zone = Some("eu-west-1a".into()));
    /// let info = a.member(b"b").expect("they have met").to_info();
    /// assert_eq!(info.zone(), Some("eu-west-1a"));
    /// assert!(info.tags().is_empty());
    /// ```
    pub fn zone(&self) -> Option<&str> {
        zone::read(&self.meta)
    }
}

/// A view of one member in its current state. Creating a view costs nothing, and tags are decoded only on request. See
/// [`Node::members`](crate::Node::members).
#[derive(Clone, Copy)]
pub struct Member<'a> {
    pub(crate) id: MemberId,
    pub(crate) roster: &'a Roster,
    pub(crate) swim: &'a Swim,
    pub(crate) records: &'a Records,
}

impl<'a> Member<'a> {
    /// The member's name; not necessarily UTF-8.
    pub fn name(self) -> &'a Name {
        &self.roster.slot(self.id).name
    }

    /// The member's address for datagrams and streams.
    pub fn address(self) -> SocketAddr {
        self.roster.address(self.id)
    }

    /// The member's status according to Serf.
    pub fn status(self) -> Status {
        self.records.get(self.id).status.unwrap_or(Status::Failed)
    }

    /// The member's state according to SWIM, or `None` once SWIM has forgotten the member. SWIM forgets dead members
    /// long before Serf does.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::wire::message::State;
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// assert_eq!(a.member(b"b").and_then(|member| member.state()), Some(State::Alive));
    /// # run(&mut now, [&mut a], 600);
    /// // b has been dead for almost ten minutes.
    /// let member = a.member(b"b").expect("Serf remembers it for a day");
    /// assert_eq!(member.state(), None);
    /// ```
    pub fn state(self) -> Option<State> {
        self.swim.state(self.id)
    }

    /// The member's incarnation, or [`Incarnation::NONE`] once SWIM has forgotten the member.
    pub fn incarnation(self) -> Incarnation {
        self.swim.incarnation(self.id)
    }

    /// Which process of the member this is, or was last. `None` with Serf's wire format.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (now, a, b) = two();
    /// let generation = b.local().generation().expect("it runs the native protocol");
    /// assert_eq!(a.member(b"b").expect("they have met").generation(), Some(generation));
    /// ```
    pub fn generation(self) -> Option<Generation> {
        let generation = self.roster.generation(self.id);
        (generation != Generation::NONE).then_some(generation)
    }

    /// Lamport time of the last intent about the member. An intent is an announcement that a member joins or leaves.
    /// Intents have a Lamport clock of their own.
    pub fn status_time(self) -> LamportTime {
        self.records.get(self.id).status_time
    }

    /// The member's encoded tags.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Tags;
    /// use swim_core::serf::tags;
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// a.set_tags(now, &Tags::from_iter([("role", "web")]))?;
    /// // Without an allocation, for any number of members.
    /// assert_eq!(tags::tag(a.local().meta(), "role").as_deref(), Some("web"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn meta(self) -> &'a [u8] {
        &self.roster.slot(self.id).meta
    }

    /// The member's decoded tags. Each call decodes them and allocates memory for them.
    pub fn tags(self) -> Tags {
        Tags::decode(self.meta())
    }

    /// The member's [zone](crate::Config::zone), if it has one.
    pub fn zone(self) -> Option<&'a str> {
        self.roster.zone(self.id)
    }

    /// The protocol versions that the member speaks; all zero if it did not announce any.
    pub fn versions(self) -> Versions {
        self.roster.versions(self.id)
    }

    /// Whether the member is alive, but most of its packets get lost or arrive late. See
    /// [`Event::Condition`](crate::Event::Condition).
    pub fn is_degraded(self) -> bool {
        self.status() == Status::Alive && is_degraded(self.roster, self.id)
    }

    /// Whether the member has not answered our pings for a quarter of the stall tolerance
    /// ([`stall_tolerance`](crate::swim::config::Config::stall_tolerance)). Such a member may have failed, or may only
    /// be busy.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    /// # run(&mut now, [&mut a], 3);
    /// // b has not answered for two seconds.
    /// assert!(a.member(b"b").expect("they have met").is_silent());
    /// ```
    pub fn is_silent(self) -> bool {
        self.swim.detector.is_silent(self.id)
    }

    /// The values that the member has published. They are kept as long as the member is in the member list, even if it
    /// has failed.
    pub fn values(self) -> Values {
        self.records.values(self.id)
    }

    /// Whether the member has started with [values](crate::Config::values) that have not arrived yet. After a restart,
    /// [`values`](Self::values) are those of the earlier process until then.
    pub fn awaits_values(self) -> bool {
        self.swim.protocol.is_native()
            && starts_with_values(self.roster, self.id)
            && !self.records.has_values(self.roster, self.id)
    }

    /// A copy of all data about the member, in newly allocated memory.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Status;
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// let info = a.member(b"b").expect("they have met").to_info();
    /// // A copy, to keep or to send to another thread.
    /// a.force_leave(now, b"b", false);
    /// assert_eq!(info.status, Status::Alive);
    /// ```
    pub fn to_info(self) -> MemberInfo {
        MemberInfo {
            name: self.name().clone(),
            address: self.address(),
            status: self.status(),
            state: self.state(),
            incarnation: self.incarnation(),
            status_time: self.status_time(),
            meta: self.meta().into(),
            versions: self.versions(),
            silence: self.swim.silence(self.id),
            is_silent: self.is_silent(),
            is_degraded: self.is_degraded(),
            values: self.values(),
            generation: self.generation(),
        }
    }
}

impl fmt::Debug for Member<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.name(), self.address(), self.status())
    }
}
