//! The commands and views of members: the list, our own tags and address, and pings.

use core::net::SocketAddr;

use crate::ids::CommandId;
use crate::node::Node;
use crate::node::config::{ConfigError, check_advertise};
use crate::node::input::{CommandError, Input};
use crate::node::trace::recorder::Recorder;
use crate::serf::config::Life;
use crate::serf::member::Member;
use crate::serf::tags::{Tags, TagsTooLarge};
use crate::time::Instant;
use crate::timers::Timer;

/// # Members and tags
impl Node {
    /// Returns all members that the node remembers, in any status, including the local member. The relative order of
    /// two members stays the same for as long as both are remembered.
    ///
    /// Each member is first in its own list, so the order differs from member to member. To make all members pick the
    /// same member, use a [`Ring`](crate::Ring) or [`elect`](Self::elect).
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Status;
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// let others = a.members().filter(|member| *member.name() != "a" && member.status() == Status::Alive);
    /// assert_eq!(others.map(|member| member.address()).collect::<Vec<_>>(), [b.local().address()]);
    /// ```
    pub fn members(&self) -> impl Iterator<Item = Member<'_>> {
        self.core.serf.records().iter().map(|(id, _)| self.view(id))
    }

    /// Returns the member called `name`, in any status, or `None` if the node remembers no such member.
    pub fn member(&self, name: &[u8]) -> Option<Member<'_>> {
        let id = self.core.roster.find(name)?;
        let is_remembered = self.core.serf.records().get(id).status.is_some();
        is_remembered.then(|| self.view(id))
    }

    /// The local member.
    pub fn local(&self) -> Member<'_> {
        self.view(self.core.swim.local())
    }

    /// The current tags of this node.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (now, mut config) = (swim_core::Instant::ZERO, config("a", 7946));
    /// config.tags.insert("role", "web");
    /// let mut node = node(config, now);
    /// let mut tags = node.tags().clone();
    /// tags.insert("dc", "east");
    /// node.set_tags(now, &tags)?;
    /// assert_eq!(node.tags().iter().collect::<Vec<_>>(), [("dc", "east"), ("role", "web")]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn tags(&self) -> &Tags {
        self.core.serf.tags()
    }

    /// Replaces this node's tags and announces them.
    ///
    /// The reply is [`Reply::Done`](crate::Reply::Done). It arrives when the announcement has had time to spread, or
    /// immediately if there are no other members. With the native protocol, that takes about 60 ms on a LAN. A member
    /// that is paused or unusually distant may get the tags later. The reply contains an error in two cases:
    ///
    /// - [`NotAlive`](CommandError::NotAlive): the node is leaving. The tags have not changed.
    /// - [`TimedOut`](CommandError::TimedOut): the tags have changed, but the announcement was not sent within
    ///   `broadcast_timeout`.
    ///
    /// # Errors
    ///
    /// Returns an error if the tags are too long. In this case, nothing changes.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{Reply, Tags};
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// let tags = Tags::from_iter([("role", "web")]);
    /// let id = a.set_tags(now, &tags)?;
    /// # run(&mut now, [&mut a, &mut b], 5);
    /// assert_eq!(a.poll_reply(), Some((id, Reply::Done(Ok(())))));
    /// assert_eq!(b.member(b"a").expect("they have met").tags(), tags);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn set_tags(&mut self, now: Instant, tags: &Tags) -> Result<CommandId, TagsTooLarge> {
        let protocol = self.config.serf.protocol;
        let input = || Input::SetTags { tags: tags.clone() };
        self.enter(now, input, |core| {
            tags.check_with(protocol, core.roster.zone(core.swim.local()))?;
            let id = core.commands.start();
            if core.serf.life() != Life::Alive {
                core.commands.done(id, Err(CommandError::NotAlive));
                return Ok(id);
            }

            let timeout = core.serf.config().broadcast_timeout;
            let (mut cx, swim, serf) = core.parts(now);
            if serf.set_tags(&mut cx, swim, tags.clone(), id) {
                cx.timers.arm(Timer::Update, now + timeout);
                core.commands.updates.push_back(id);
                core.await_spread(now);
            } else {
                core.commands.done(id, Ok(()));
            }
            Ok(id)
        })
    }

    /// Changes the address that this node advertises. Call this method when the host's address changes. It does nothing
    /// if the address is unchanged, or if the node has announced its leave.
    ///
    /// With the native protocol, the other members switch to the new address immediately, and report
    /// [`MemberEvent::Update`](crate::MemberEvent::Update). Members that use Serf's protocol treat the change like a
    /// restart: the member fails at its old address, and then joins at the new address.
    ///
    /// # Errors
    ///
    /// Returns [`ConfigError::Advertise`] if the IP address is unspecified or the port is 0. In this case, nothing
    /// changes.
    ///
    /// # Examples
    ///
    /// ```
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    /// let address = "127.0.0.9:7946".parse()?;
    /// a.set_advertise(now, address)?;
    /// # run(&mut now, [&mut a, &mut b], 1);
    /// assert_eq!(b.member(b"a").expect("they have met").address(), address);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn set_advertise(&mut self, now: Instant, address: SocketAddr) -> Result<(), ConfigError> {
        let record =
            |recorder: &mut Recorder, &address: &SocketAddr| recorder.input(now, &Input::SetAdvertise { address });
        self.enter_with(now, address, record, |node, address| {
            check_advertise(address)?;
            if !node.was_reached() && address != node.core.swim.advertise() {
                // No member has reached us at our old address, and those that the members advertise may be as useless.
                // So exchange states again at the addresses at which we have reached them.
                for peer in node.core.dials.reached.drain(..) {
                    node.core.swim.exchange_as_joiner(peer);
                }
            }

            let (mut cx, swim, serf) = node.core.parts(now);
            if swim.active() == 0 && address != swim.advertise() {
                serf.healer.retry_seeds(&mut cx);
            }
            swim.move_to(&mut cx, address);
            node.config.advertise = swim.advertise();
            Ok(())
        })
    }

    /// Pings a member. If the member answers within the probe timeout, the replies are
    /// [`Reply::Pong`](crate::Reply::Pong) and then [`Reply::Done`](crate::Reply::Done). The result does not affect the
    /// member's status.
    ///
    /// The command fails in three cases:
    ///
    /// - If there is no such member, it fails immediately with [`NoMember`](CommandError::NoMember).
    /// - If the member does not answer, it fails with [`TimedOut`](CommandError::TimedOut) after the probe timeout.
    /// - If too many datagrams are waiting to be sent, it fails immediately with [`TimedOut`](CommandError::TimedOut).
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::{CommandError, Reply};
    /// # mod pair { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/doc/pair.rs")); }
    /// # use pair::*;
    /// # let (mut now, mut a, mut b) = two();
    ///
    /// let id = a.ping(now, b"b");
    /// # run(&mut now, [&mut a, &mut b], 1);
    /// let Some((of, Reply::Pong(round_trip))) = a.poll_reply() else { panic!("no answer") };
    /// assert!(of == id && round_trip < a.config().swim.probe_timeout);
    /// assert_eq!(a.poll_reply(), Some((id, Reply::Done(Ok(())))));
    ///
    /// let id = a.ping(now, b"nobody");
    /// assert_eq!(a.poll_reply(), Some((id, Reply::Done(Err(CommandError::NoMember)))));
    /// ```
    pub fn ping(&mut self, now: Instant, name: &[u8]) -> CommandId {
        let input = || Input::Ping { name };
        self.enter(now, input, |core| {
            let id = core.commands.start();
            let member = core.roster.find(name).filter(|member| core.serf.records().get(*member).status.is_some());
            match member {
                Some(member) => {
                    let (mut cx, swim, _) = core.parts(now);
                    if !swim.ping(&mut cx, id, member) {
                        core.commands.done(id, Err(CommandError::TimedOut));
                    }
                }
                None => core.commands.done(id, Err(CommandError::NoMember)),
            }
            id
        })
    }
}
