//! Handles claims about the local member: refutes those that are false or outdated, and takes a higher generation than
//! our predecessor (SWIM §4.2; docs/protocol/swim.md 3.5; docs/protocol/membership.md 5). Also announces a change of
//! our own address.

use core::net::{IpAddr, SocketAddr};

use crate::cx::Cx;
use crate::ids::{Generation, Incarnation};
use crate::log::{Escaped, log, log_some};
use crate::swim::members::generation::{after, is_plausible};
use crate::swim::members::updates::Announcement;
use crate::swim::{Change, Swim};
use crate::time::Instant;
use crate::wire::codec::Codec;

impl Swim {
    /// Announces that we have another address from now on (docs/protocol/failures.md 8). Does nothing after our leave.
    pub(crate) fn move_to(&mut self, cx: &mut Cx<'_>, address: SocketAddr) {
        let former = self.advertise_canonical();
        let incarnation = self.incarnation(self.local).next();
        if self.left || former == SocketAddr::new(address.ip().to_canonical(), address.port()) {
            return;
        }

        log!(cx, INFO, "address_changed", former = former, address = address);
        self.address_changes.on_move(self.local, former, incarnation);
        self.advertise = address;
        let slot = cx.roster.slot_mut(self.local);
        slot.ip = Some(address.ip().to_canonical());
        slot.port = address.port();

        self.announce(cx, incarnation, None);
        self.changes.push_back(Change::Moved(self.local));
    }

    pub(crate) const fn advertise(&self) -> SocketAddr {
        self.advertise
    }

    /// Handles an `alive` message with our name. If it has an address that is not known to have been ours, starts a
    /// name check (`address_change.rs`). Otherwise refutes the message if it would replace our own announcement.
    pub(super) fn handle_own_alive(
        &mut self,
        cx: &mut Cx<'_>,
        ip: IpAddr,
        Announcement { alive, generation }: Announcement<'_>,
    ) {
        if self.left {
            return;
        }

        let claimed = SocketAddr::new(ip.to_canonical(), alive.port);
        if claimed != self.advertise_canonical() {
            let was_ours = self.is_former_address(cx.now, claimed)
                || self.address_changes.is_before_move(self.local, claimed, alive.incarnation);
            if !was_ours {
                self.seek_name_holder(cx, claimed, alive.incarnation);
            } else if !self.succeed(cx, generation, alive.incarnation) {
                self.refute_address(cx, alive.incarnation);
            }
            return;
        }
        if self.succeed(cx, generation, alive.incarnation) {
            return;
        }

        let own = self.incarnation(self.local);
        let is_new_form = self.match_ip_encoding(cx, ip);
        let has_same_meta = *cx.roster.slot(self.local).meta == *alive.meta.as_deref().unwrap_or_default();
        // This also compares the feature bits. Members of older versions pass on unknown bits unchanged. So if our own
        // `alive` message comes back to us, it still equals our current state.
        let has_same_versions = alive.versions == Some(cx.roster.versions(self.local));
        let is_what_we_announce = !is_new_form && has_same_meta && has_same_versions;
        if alive.incarnation > own || (alive.incarnation == own && !is_what_we_announce) {
            self.refute(cx, "alive", alive.node, alive.incarnation);
        }
    }

    /// Handles a claim that a process with our name had this `generation` and `incarnation`. If the others would not
    /// take us for a later one, announces a higher generation, and returns true. This is no refutation, because the
    /// claim is right about our predecessor.
    pub(super) fn succeed(&mut self, cx: &mut Cx<'_>, generation: Generation, incarnation: Incarnation) -> bool {
        let own = cx.roster.generation(self.local);
        if generation == own || generation.count() < own.count() {
            return false;
        }
        self.raise_generation(cx, generation, incarnation)
    }

    /// Announces a generation above `other`, and an incarnation above `known`. Returns false if that is impossible.
    pub(crate) fn raise_generation(&mut self, cx: &mut Cx<'_>, other: Generation, known: Incarnation) -> bool {
        self.take_generation(cx, after(cx.roster.generation(self.local), other), other, known)
    }

    /// Announces a generation with another random part, as after a restart.
    pub(crate) fn become_new_process(&mut self, cx: &mut Cx<'_>) {
        let own = cx.roster.generation(self.local);
        // Mix in the time, because a process draws the same random numbers each time that it is restored from one
        // snapshot of its memory.
        let process = (cx.jitter.next_u64() ^ cx.now.as_nanos()) as u32 ^ own.count();
        self.take_generation(cx, Generation::new(own.count().saturating_add(1), process), own, Incarnation::NONE);
    }

    /// Announces the generation `raised`, which is to outdo `other`, with an incarnation above `known` and our own.
    /// Returns false if we have no generation, if its count would not rise, if we have left, or if `other` is not
    /// plausible.
    fn take_generation(&mut self, cx: &mut Cx<'_>, raised: Generation, other: Generation, known: Incarnation) -> bool {
        let own = cx.roster.generation(self.local);
        if own == Generation::NONE || raised.count() == own.count() || self.left || !is_plausible(own, other) {
            return false;
        }

        self.fingerprints.set_generation(cx.roster, self.local, raised);
        log_some!(cx, INFO, "generation_raised", generation = raised, earlier = other);

        // A later generation wins with any incarnation. So do not follow the highest incarnation, which may be forged:
        // we could then refute nothing any more.
        let known = if known == Incarnation::MAX { Incarnation::NONE } else { known };
        self.announce(cx, self.incarnation(self.local).max(known).next(), None);
        self.changes.push_back(Change::GenerationRaised);
        true
    }

    /// Adopts the form (4 or 16 bytes) in which other members store our IPv4 address, and returns whether we used the
    /// other form until now. HashiCorp's memberlist announces 16 bytes if it is bound to all interfaces, and 4
    /// otherwise, and compares addresses byte by byte. So if we replaced such a member, but announced our address in
    /// the other form, the others would ignore us.
    pub(super) fn match_ip_encoding(&mut self, cx: &mut Cx<'_>, ip: IpAddr) -> bool {
        let slot = cx.roster.slot_mut(self.local);
        let is_new = self.codec == Codec::Serf
            && slot.ip != Some(ip)
            && slot.ip.map(|own| own.to_canonical()) == Some(ip.to_canonical());
        if is_new {
            slot.ip = Some(ip);
        }
        is_new
    }

    /// Refutes a claim about ourselves with a higher incarnation (SWIM §4.2; docs/protocol/swim.md 3.5). `accused` is
    /// the incarnation in the claim. `claim`, the kind of the received message, and `from`, the name of the member that
    /// makes the claim, are only for the log.
    pub(crate) fn refute(&mut self, cx: &mut Cx<'_>, claim: &str, from: &[u8], accused: Incarnation) {
        if accused == Incarnation::MAX {
            cx.stats.refused_incarnations += 1;
            return;
        }
        // The new incarnation must exceed the one in the accusation, not just our own. After a restart, a member begins
        // at incarnation 1 again. If others then accuse it at incarnation 7, they would ignore refutations with 2, 3
        // and so on.
        let incarnation = self.incarnation(self.local).max(accused).next();
        cx.stats.refutations += 1;
        log_some!(
            cx,
            WARN,
            "refuted",
            claim = claim,
            from = Escaped(from),
            accused = accused,
            incarnation = incarnation
        );
        self.observer.awareness.apply(1);
        self.announce(cx, incarnation, None);
    }

    /// Handles an `alive` message with our name and an address that we had earlier, or in an earlier run. Refutes it
    /// or, if we have already done so, repeats the refutation.
    fn refute_address(&mut self, cx: &mut Cx<'_>, accused: Incarnation) {
        if accused >= self.incarnation(self.local) {
            let name = cx.roster.slot(self.local).name.clone();
            self.refute(cx, "alive", name.as_bytes(), accused);
        } else {
            self.refute_again(cx);
        }
    }

    /// Answers an old accusation, which we have already refuted. Its sender has missed the refutation and would declare
    /// us dead. So repeat the refutation, unless it is still being gossiped. memberlist ignores such accusations.
    pub(super) fn refute_again(&mut self, cx: &mut Cx<'_>) {
        if !self.left && !self.dissemination.queue.has(self.local) && !self.config.baseline.ignore_stale {
            self.announce(cx, self.incarnation(self.local), None);
        }
    }

    /// Whether a recent name check has shown that no node at this address has our name.
    pub(crate) fn is_former_address(&self, now: Instant, address: SocketAddr) -> bool {
        self.address_changes.is_former(now, address, self.stall_tolerance())
    }

    fn advertise_canonical(&self) -> SocketAddr {
        SocketAddr::new(self.advertise.ip().to_canonical(), self.advertise.port())
    }
}
