//! Takes over the wire format of the first member that we meet, if [`Config::adopt_wire`](crate::Config::adopt_wire) is
//! set (docs/protocol/membership.md 4).
//!
//! If we join a seed, we first ask for its state in our own format. If the seed does not answer, we ask again in the
//! other format. If another node joins us, we take over the format in which it sends its state.
//!
//! Nodes that all take over formats have only guessed the native one. So if a seed then answers in Serf's format, they
//! follow it, although they know each other already. A cluster that has left Serf's format on purpose does not go back.
//! A member that has missed that change leaves Serf's format as soon as it dials another member.

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::ids::StreamId;
use crate::log::log;
use crate::node::input::{ExchangeError, StreamFailure, StreamInput};
use crate::node::stream::Stream;
use crate::node::stream::role::{Dial, DialRetries, Initiator, Purpose, Role};
use crate::node::{Core, Node};
use crate::serf::config::Life;
use crate::serf::evidence::{Peer, TheirSeeds};
use crate::serf::wire_change::Consent;
use crate::swim::members::cluster_id::is_of_changed_wire;
use crate::time::Instant;
use crate::wire;
use crate::wire::codec::Codec;
use crate::wire::envelope::Envelope;
use crate::wire::frames::StreamError;
use crate::wire::message::{FromCluster, StreamMessage};

/// Whether our wire format can still change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WireChoice {
    /// We know no other member. The first one that we meet decides which format we use.
    Open,
    /// We are joining this seed for this initiator. The seed has answered in our current format, so we keep
    /// this format until the exchange with the seed has ended.
    Trying(Initiator, SocketAddr),
    Settled,
}

/// A node that we have met. It uses the wire format `codec`.
#[derive(Debug)]
pub(crate) struct FirstContact {
    codec: Codec,
    peer: SocketAddr,
    kind: ContactKind,
}

#[derive(Debug)]
enum ContactKind {
    /// The node is a seed that this initiator has dialled, and has answered us.
    Answered(Initiator),
    /// The same, but we have members, and change to the seed's format nevertheless.
    Leads(Dial),
    /// The node is joining us. It has opened this stream and sent this message.
    Joins(StreamId, Vec<u8>),
}

impl Node {
    /// Handles input from a stream, in the wire format that the stream uses. If the input shows which format we have to
    /// take over, the node switches to that format.
    pub(crate) fn handle_any_stream(&mut self, now: Instant, id: StreamId, input: StreamInput<'_>) {
        if self.core.tunnels.contains(id) {
            return self.handle_tunnel(now, id, input);
        }
        if (self.core.wire_choice == WireChoice::Open || self.core.may_leave_serfs_wire())
            && let StreamInput::Data(data) = input
            && let Some(stream) = self.core.streams.open.get_mut(&id)
            && stream.becomes_foreign(&self.envelope, data)
        {
            stream.foreign = Some(other(self.config.wire.codec));
        }

        let mut records = None;
        self.in_wire_of(now, id, |core, envelope| records = core.handle_stream(envelope, now, id, input));
        if let Some(records) = records {
            self.read_tunnel(now, id, records);
        }
    }

    /// Lets `act` work on a stream in the wire format that the stream uses, and then takes that format over if we must.
    pub(super) fn in_wire_of(&mut self, now: Instant, id: StreamId, act: impl FnOnce(&mut Core, &Envelope)) {
        match self.core.codec_of(id).filter(|codec| *codec != self.config.wire.codec) {
            Some(codec) => match self.envelope_in(codec) {
                Ok(envelope) => act(&mut self.core, &envelope),
                Err(_) => self.core.abort(now, id, ExchangeError::Frame(StreamError::ForeignWire)),
            },
            None => act(&mut self.core, &self.envelope),
        }

        let Some(FirstContact { codec, peer, kind }) = self.core.first_contact.take() else { return };
        if codec != self.config.wire.codec {
            if self.core.wire_choice == WireChoice::Open && self.core.swim.has_met_others() {
                self.core.wire_choice = WireChoice::Settled; // We have learned of other members by gossip.
            }
            if self.core.wire_choice == WireChoice::Open || matches!(kind, ContactKind::Leads(_)) {
                self.switch_wire(now, codec);
            }
        }

        // The formats still differ if we may not switch, or if the other format does not allow our keys.
        let is_foreign = codec != self.config.wire.codec;
        let error = ExchangeError::Frame(StreamError::ForeignWire);
        match kind {
            ContactKind::Answered(initiator) if is_foreign => {
                self.core.on_seed_result(now, Dial::new(initiator, peer), Err(error))
            }
            ContactKind::Answered(initiator) => {
                if self.core.wire_choice == WireChoice::Open {
                    self.core.wire_choice = WireChoice::Trying(initiator, peer);
                }
                self.core.dial(now, Dial::new(initiator, peer));
            }
            ContactKind::Leads(dial) if is_foreign => self.core.on_seed_result(now, dial, Err(error)),
            ContactKind::Leads(dial) => self.core.dial_for(now, dial, Purpose::MergeClusters),
            ContactKind::Joins(id, _) if is_foreign => self.core.abort(now, id, error),
            ContactKind::Joins(id, message) => {
                self.core.stream_message(&self.envelope, now, id, (peer, Role::Accepted), &message, usize::MAX);
            }
        }
    }

    pub(in crate::node) fn envelope_in(&self, codec: Codec) -> Result<Envelope, wire::ConfigError> {
        Envelope::new(wire::Config { codec, ..self.envelope.config().clone() })
    }

    /// Changes our wire format. Has no effect if the new format does not allow our keys.
    fn switch_wire(&mut self, now: Instant, codec: Codec) {
        let Ok(envelope) = self.envelope_in(codec) else { return };
        log!(self.core, INFO, "wire_adopted", wire = if codec == Codec::Serf { "serf" } else { "native" });
        self.set_codec(now, envelope);
    }
}

impl Stream {
    /// Whether this stream was opened by a peer, and `data`, the next bytes from it, show that it uses the other wire
    /// format. The formats differ only after the label header. memberlist writes this header separately, so it may have
    /// arrived before `data`.
    fn becomes_foreign(&self, envelope: &Envelope, data: &[u8]) -> bool {
        if self.role != Role::Accepted {
            return false;
        }
        let config = envelope.config();
        let mut labels = config.second_label.iter().chain([&config.label]);
        let has_only_label = labels.any(|label| self.reader.buffered() <= label.header_len());
        has_only_label && self.reader.clone().push_frame(envelope, data) == Err(StreamError::ForeignWire)
    }
}

impl Core {
    /// The wire format of a stream if it may differ from ours. `None` for streams that always use our format.
    fn codec_of(&self, id: StreamId) -> Option<Codec> {
        let stream = self.streams.open.get(&id)?;
        match stream.role {
            Role::PushPull { purpose: Purpose::DetectWire(codec), .. } => Some(codec),
            Role::Accepted => stream.foreign,
            Role::Probe(_)
            | Role::PortCheck(_)
            | Role::Trial { .. }
            | Role::PushPull { .. }
            | Role::Message(_)
            | Role::Fetch(_)
            | Role::Events
            | Role::Journal(_) => None,
        }
    }

    /// Handles the answer to an exchange with the purpose [`Purpose::DetectWire`], with which we find out a seed's wire
    /// format before we join it. If the answer contains the seed's state, the seed uses the format `codec`, and the
    /// join can start.
    pub(crate) fn handle_detect_reply(
        &mut self,
        now: Instant,
        id: StreamId,
        dial: Dial,
        codec: Codec,
        message: &StreamMessage<'_>,
        from: &FromCluster,
    ) {
        match message {
            // We have reached ourselves, for example through a load balancer. So this answer does not say which wire
            // format the cluster uses.
            StreamMessage::PushPull(state) if self.is_own_state(state) => {
                self.finish(id);
                self.on_seed_result(now, dial, Ok(()));
            }
            // Our cluster has left Serf's format without us. Request the same change, and dial again after it.
            StreamMessage::PushPull(state)
                if self.wire_choice != WireChoice::Open
                    && self.may_leave_serfs_wire()
                    && has_changed_wire(from)
                    && self.would_merge(now, id, dial, state, from) =>
            {
                self.finish(id);
                self.serf.wire_change.due = from.ids.first().copied();
                self.dial_at(now, Dial::new(dial.initiator, dial.peer));
            }
            // One of our members has restarted without a snapshot, and has guessed the native format. It follows us
            // if we join it, as an agent of Serf would.
            StreamMessage::PushPull(state)
                if codec == Codec::Native
                    && self.wire_choice == WireChoice::Settled
                    && state.entries.len() == 1
                    && self.facts(now, Peer { address: dial.peer, state, from }).is_known =>
            {
                self.finish(id);
                self.dial_for(now, dial, Purpose::Rejoin);
            }
            StreamMessage::PushPull(state) => {
                self.finish(id);
                let name = state.entries.first().map_or(&b""[..], |entry| entry.name);
                let leads = codec == Codec::Serf && self.follows_wire_of(dial.peer, Some(name));
                let kind = if leads { ContactKind::Leads(dial) } else { ContactKind::Answered(dial.initiator) };
                self.first_contact = Some(FirstContact { codec, peer: dial.peer, kind });
            }
            StreamMessage::Error(_) => self.abort(now, id, ExchangeError::Rejected),
            StreamMessage::Ping(_) | StreamMessage::Ack(_) | StreamMessage::User(_) => {
                self.abort(now, id, ExchangeError::Unexpected);
            }
        }
    }

    /// Handles a whole message in the other wire format, on a stream that a peer has opened. We take over that format
    /// only if the peer is joining us at the request of its application, and not if it is automatically looking for
    /// members of its own cluster, unless that has left Serf's format: we may have restarted with an old guess. This
    /// method is not called for messages that we cannot decrypt or read.
    pub(crate) fn on_foreign_wire(
        &mut self,
        now: Instant,
        id: StreamId,
        (codec, peer, bytes): (Codec, SocketAddr, &[u8]),
        message: &StreamMessage<'_>,
        from: &FromCluster,
    ) {
        let state = if let StreamMessage::PushPull(state) = message { Some(state) } else { None };
        let joins = state.is_some_and(|state| !state.entries.is_empty() && !from.automatic);
        let has_left_serfs_wire = state.is_some() && has_changed_wire(from);
        if (joins || has_left_serfs_wire) && self.wire_choice == WireChoice::Open {
            self.first_contact = Some(FirstContact { codec, peer, kind: ContactKind::Joins(id, bytes.to_vec()) });
        } else {
            // After a restart, we may have met a forgotten Serf agent before our own cluster.
            let shares_seed = |state| self.facts(now, Peer { address: peer, state, from }).seeds == TheirSeeds::Overlap;
            if has_changed_wire(from) && state.is_some_and(shares_seed) {
                self.serf.wire_change.due = from.ids.first().copied();
            }
            self.abort(now, id, ExchangeError::Frame(StreamError::ForeignWire));
        }
    }

    /// Handles the end of an exchange with a seed. If we kept our wire format only for this exchange, and still know no
    /// other member, the format can change again: the next member that we meet decides.
    pub(crate) fn reopen_wire_choice(&mut self, dial: Dial) {
        if self.wire_choice == WireChoice::Trying(dial.initiator, dial.peer) {
            self.wire_choice = if self.swim.active() == 0 { WireChoice::Open } else { WireChoice::Settled };
        }
    }

    /// If we have reached a seed, but it has not answered in our own format, asks it again in the other format. Returns
    /// whether it was asked again.
    pub(crate) fn try_other_wire(&mut self, now: Instant, dial: Dial, purpose: Purpose, error: ExchangeError) -> bool {
        let is_silent = matches!(error, ExchangeError::TimedOut | ExchangeError::NoOffer);
        let is_reached = !is_silent
            && !matches!(error, ExchangeError::Busy | ExchangeError::Foreign)
            && !matches!(error, ExchangeError::Stream(failure) if failure != StreamFailure::Reset);
        if !is_reached {
            return false;
        }

        let asked = self.swim.codec();
        let is_open = purpose == Purpose::DetectWire(asked) && self.wire_choice == WireChoice::Open;
        // Our cluster may have left Serf's format without us.
        let may_be_behind =
            self.may_leave_serfs_wire() && dial.retries.is_none() && !matches!(purpose, Purpose::DetectWire(_));
        let may_have_guessed_wrong = || purpose == Purpose::VerifyCluster && self.follows_wire_of(dial.peer, None);
        if !is_open && !may_be_behind && !may_have_guessed_wrong() {
            return false;
        }

        let retries = dial.retries.or(Some(DialRetries::first(error)));
        self.dial_for(now, Dial { retries, ..dial }, Purpose::DetectWire(other(asked)));
        true
    }

    /// Whether we have members, and would still change to Serf's format if this seed used it.
    fn follows_wire_of(&self, seed: SocketAddr, name: Option<&[u8]>) -> bool {
        let is_guess = self.wire_choice == WireChoice::Settled && self.swim.is_wire_guessed(&self.roster);
        is_guess && self.serf.life() == Life::Alive && self.serf.healer.follows_wire_of(&self.serf.records, seed, name)
    }

    /// Whether we use Serf's format, and would follow our cluster to the native one.
    pub(in crate::node) fn may_leave_serfs_wire(&self) -> bool {
        self.swim.codec() == Codec::Serf
            && self.serf.wire_change.consent == Consent::Given
            && self.serf.life() == Life::Alive
    }

    /// Whether bytes in the other format are from a member that changes its wire a moment before or after us.
    pub(in crate::node) fn is_changing_wire(&self, from: SocketAddr) -> bool {
        if self.may_leave_serfs_wire() {
            return self.swim.member_at(&self.roster, from).is_some();
        }
        // The port of an incoming connection is not that of the member.
        let has_same_ip = |member| self.roster.address(member).ip().to_canonical() == from.ip().to_canonical();
        // Our own answer to the query about the change may still be on its way to us.
        let mut members = self.swim.others().chain([self.swim.local()]);
        self.swim.cluster_id.ids().first().copied().is_some_and(is_of_changed_wire) && members.any(has_same_ip)
    }
}

/// Whether the identity of a node's cluster shows that the cluster has left Serf's format on purpose.
fn has_changed_wire(from: &FromCluster) -> bool {
    from.ids.first().copied().is_some_and(is_of_changed_wire)
}

pub(crate) const fn other(codec: Codec) -> Codec {
    match codec {
        Codec::Native => Codec::Serf,
        Codec::Serf => Codec::Native,
    }
}
