//! Takes a running cluster from Serf's wire format to the native one (docs/protocol/membership.md 4).
//!
//! The change cannot be undone, so members need not agree on a moment. A member that has changed sends a notice to each
//! one that seems not to have. A member that was away for long finds out by itself, in `stream/negotiation.rs`.

use crate::log::log;
use crate::node::input::Input;
use crate::node::stream::negotiation::WireChoice;
use crate::node::{Core, Node, fit};
use crate::outbox::Outgoing;
use crate::serf::wire_change::Consent;
use crate::swim::members::cluster_id::of_changed_wire;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::envelope::Envelope;
use crate::wire::message::anti_entropy::fingerprint;

impl Node {
    /// Changes to the native wire format, and tells all members to follow. For the driver, which calls it once all
    /// members have given their [`Consent`].
    #[doc(hidden)]
    pub fn leave_serfs_wire(&mut self, now: Instant) {
        self.enter_with(
            now,
            (),
            |recorder, ()| recorder.input(now, &Input::LeaveSerfsWire),
            |node, ()| {
                // Derive the identity from the member with the first name, so that two members that begin at once
                // choose the same one.
                let Core { swim, roster, .. } = &node.core;
                let members = swim.others().chain([swim.local()]);
                let first = members.map(|id| (&roster.slot(id).name, roster.address(id))).min();
                let identity = of_changed_wire(fingerprint(&[alloc::format!("{first:?}").as_bytes()]));
                node.change_wire(now, identity, usize::MAX);
            },
        );
    }

    /// Decides whether this node agrees to leave Serf's wire. Must be called at the start, and when the keys have
    /// changed.
    pub(super) fn review_consent(&mut self) {
        let may_change = self.config.adopt_wire || self.config.allow_wire_change;
        self.core.serf.wire_change.consent = if !may_change || self.config.swim.baseline.gossip_only {
            Consent::FixedWire
        } else if self.envelope_in(Codec::Native).is_err() {
            Consent::ShortKey
        } else {
            Consent::Given
        };
    }

    /// Changes to the native format if we may, and sends a notice to up to `notices` members.
    #[cold]
    pub(super) fn change_wire(&mut self, now: Instant, identity: u64, notices: usize) {
        let Ok(envelope) = self.envelope_in(Codec::Native) else { return };
        if !self.core.may_leave_serfs_wire() {
            return;
        }

        self.core.settle(now);
        log!(self.core, INFO, "wire_changed", members = self.core.swim.active() + 1);
        self.core.wire_choice = WireChoice::Settled;

        let (mut cx, swim, serf) = self.core.parts(now);
        let told =
            if notices < swim.active() { swim.choose(cx.targets, notices, |_| true) } else { swim.others().collect() };
        for member in told {
            cx.outbox.push(Outgoing::WireNotice { member });
        }

        swim.prepare_native_wire(&mut cx);
        let waiting = serf.waiting_user_events();
        self.set_codec(now, envelope);

        let (mut cx, swim, serf) = self.core.parts(now);
        swim.resume_on_native_wire(&mut cx, identity, serf.records().iter().map(|(id, _)| id));
        serf.resume_on_native_wire(&mut cx, swim, waiting);
        self.core.commands.end_updates(Ok(()));
    }

    /// Makes all layers use the codec of `envelope`. Nothing else changes the codec of a running node.
    pub(super) fn set_codec(&mut self, now: Instant, envelope: Envelope) {
        let codec = envelope.config().codec;
        self.envelope = envelope;
        self.config.wire.codec = codec;
        let (mut cx, swim, serf) = self.core.parts(now);
        swim.switch_wire(&mut cx, codec);
        serf.switch_wire(&cx, codec);
        fit(&mut self.envelope, swim, serf);
    }
}

/// How many notices a member sends when it follows another one, in case the notices of the first member were lost.
pub(super) const NOTICES: usize = 4;
