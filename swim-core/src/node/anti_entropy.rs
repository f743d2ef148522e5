//! Compares what two members know about members, user events and values, and repairs the differences
//! (`docs/protocol/repair.md`).
//!
//! ```text
//! asker                                      other member
//!                                            <- ack with a digest that differs from the asker's
//! sums of ranges ->
//!                                            <- all fingerprints in the ranges whose sums differ
//! what the other lacks, and a request ->
//!                                            <- what was requested
//! ```
//!
//! This file gathers the facts and sends the messages. `decision.rs` decides which sets are compared and which sender
//! may take which step, and `turn.rs` computes our next step.

mod decision;
mod turn;

use alloc::vec::Vec;
use core::net::SocketAddr;

use self::decision::{ComparisonFacts, Handling, SetDigests, StepSender, count_fitting};
use self::turn::{Turn, TurnInput, encode_all};
use crate::ids::{Incarnation, MemberId};
use crate::log::log;
use crate::node::Core;
use crate::node::catch_up::Agreement;
use crate::node::datagram::receive::is_for_all;
use crate::node::event_fetch::zone_fetchers;
use crate::node::strays::Ignored;
use crate::serf::values::store::AllValues;
use crate::swim::anti_entropy::Repair;
use crate::swim::anti_entropy::members::{Generations, Members};
use crate::swim::anti_entropy::ranges::{RANGES_MAX, ReconciledSet};
use crate::swim::dissemination::{Outcome, Path};
use crate::swim::members::cluster_id::hash_of;
use crate::swim::members::generation::Succession;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::message::anti_entropy::{self, Compare, Digest, FINGERPRINT_LEN, ITEM_OVERHEAD, Items, Set, Step};
use crate::wire::message::tree::ring_hash;
use crate::wire::message::{State, kind};
use crate::wire::serf::event_log::ClockSample;

impl Core {
    /// Must be called after we have heard another member's cluster identity, with the one that we had `before`. If ours
    /// has changed, tells some members, and handles the tree packets that were held because they named the new one.
    pub(super) fn spread_identity(&mut self, now: Instant, before: u64) {
        if before == 0 || before == self.swim.cluster_id.get() {
            return;
        }
        let (mut cx, swim, _) = self.parts(now);
        for member in swim.choose_for_flood(&mut cx) {
            // Each step of a comparison names the identity. This one asks for nothing.
            self.send_step(member, Set::Members, |out| anti_entropy::wanted(&[], out));
        }
        for (from, body) in self.held.take(now, self.swim.cluster_id.hash()) {
            self.handle_tree_packet(Codec::Native, now, from, &body);
        }
    }

    /// The digest at the end of our acks. It consists of our incarnation, our Lamport clocks, and digests of the
    /// members, user events and values that we know. `None` if this node does not take part in comparisons, as with
    /// Serf's wire format.
    pub(super) fn digest(&mut self, now: Instant, with_generations: bool, with_logs: bool) -> Option<Digest> {
        let members = self.members_digest()?;
        Some(Digest {
            members,
            incarnation: self.swim.incarnation(self.swim.local()),
            clocks: self.serf.clocks(),
            events: self.serf.user_events.event_digest(now, self.swim.dissemination.settling_time(), with_logs),
            values: self.serf.values_digest(&self.roster),
            generations: with_generations
                .then(|| (self.swim.generations_digest(), self.roster.generation(self.swim.local()))),
        })
    }

    /// The digest of our member list. It is the sum of the hashes of all live members, plus a hash of our cluster's
    /// identity. For each leaving member, a second hash is added, so that the digests of two nodes also differ if
    /// only one of them believes that the member is leaving. `None` with Serf's wire format.
    fn members_digest(&self) -> Option<u32> {
        let leaving = self.serf.records().leaving().iter().map(|id| ring_hash(self.roster.slot(*id).name.as_bytes()));
        let living = self.swim.live_members_digest()?.wrapping_add(self.swim.cluster_id.hash());
        Some(leaving.fold(living, u32::wrapping_add))
    }

    /// Compares the digest at the end of a member's ack with ours. A difference starts no comparison yet, because what
    /// is missing may be on its way: see [`start_comparison`](Self::start_comparison).
    pub(super) fn read_digest(&mut self, now: Instant, member: MemberId, digest: &[u8]) {
        let Some(members) = self.members_digest() else { return };
        let digest = Digest::read(digest);
        let (mut cx, swim, _) = self.parts(now);
        swim.set_gossip_only(&mut cx, member, digest.is_none());
        let Some(digest) = digest else { return };

        if self.is_other_process(member, &digest) {
            // Any member can repair other differences, but only this one can show which process has its name now. So
            // it replaces the member that waits for a comparison.
            self.swim.reconciler.prefer(member, digest);
        } else {
            let (mut cx, _, serf) = self.parts(now);
            serf.witness_clocks(&mut cx, digest.clocks);
            self.check_incarnation(now, member, digest.incarnation);
        }

        let events = self.event_digests(now, member, &digest);
        if let Some(events) = events
            && let Set::Logs(cut) = events.set
            && !events.differ()
        {
            self.serf.user_events.note_agreement(now, cut);
            self.serf.end_event_gossip(&self.roster, &self.swim);
        }

        let members_differ = digest.members != members;
        let events_differ = events.is_some_and(|events| events.differ());
        let values_differ = self.serf.values_digest(&self.roster) != digest.values;
        // An ack has generations only if their digest in our ping differed from the member's.
        let generations_differed = digest.generations.is_some();
        let (known, catch_up) = self.catch_up_parts();
        catch_up.on_digest(now, known, member, Agreement { has_members: !members_differ, has_values: !values_differ });
        if members_differ || events_differ || values_differ || generations_differed {
            let (mut cx, swim, _) = self.parts(now);
            swim.reconciler.on_difference(&mut cx, member, digest, swim.dissemination.settling_time());
        }
    }

    /// The member's digest of user events, and ours of the same set. `None` if we cannot compare.
    fn event_digests(&mut self, now: Instant, member: MemberId, digest: &Digest) -> Option<SetDigests> {
        let (span, theirs) = digest.events?;
        // A span that begins with 0 stands for the logs.
        // Compat(<0.1.2): such a member has no logs, so its span always selects events.
        if span.from.0 == 0 && self.roster.capabilities(member).event_logs() {
            let own = self.serf.user_events.log_digest(now, span.to)?;
            return Some(SetDigests { set: Set::Logs(span.to), own, theirs });
        }
        let own = self.serf.user_events.span_digest(now, span)?;
        Some(SetDigests { set: Set::Events(span), own, theirs })
    }

    /// Whether a digest comes from another process than the one that we know under the member's name.
    fn is_other_process(&self, member: MemberId, digest: &Digest) -> bool {
        let succession = digest.generations.map(|(_, own)| Succession::of(self.roster.generation(member), own));
        matches!(succession, Some(Succession::Later | Succession::NotLater))
    }

    /// Tells a member which of the members that it lists as `failed` have left.
    pub(super) fn correct_failures(&mut self, now: Instant, member: MemberId, failed: [Option<&[u8]>; 2]) {
        let leaves: Vec<_> =
            failed.iter().flatten().filter_map(|name| self.serf.encode_leave_of(&self.roster, name)).collect();
        self.send_items(now, member, Set::Members, &leaves);
    }

    /// Compares the incarnation in a member's digest, `own`, with the one that we know for this member. If we know a
    /// higher one, the member has restarted with an incarnation that is too low, and others ignore its announcements.
    /// So we send the member what we know about it, and it then announces itself with an even higher incarnation. If we
    /// know a lower one, we ask the member for its latest announcement.
    fn check_incarnation(&mut self, now: Instant, member: MemberId, own: Incarnation) {
        let known = self.swim.incarnation(member);
        if own == known || self.swim.state(member) != Some(State::Alive) {
            return;
        }
        let members = self.members();
        if own < known {
            let found = encode_all(alloc::vec![member], |id, out| members.encode(id, out));
            self.send_items(now, member, Set::Members, &found);
        } else if let Some(fingerprint) = members.fingerprint(member) {
            self.send_step(member, Set::Members, |out| anti_entropy::wanted(&[fingerprint], out));
        }
    }

    /// Starts a comparison with the member whose digest differed from ours, if it still differs.
    pub(super) fn start_comparison(&mut self, now: Instant) {
        let Some((member, digest)) = self.swim.reconciler.take_difference() else { return };
        if self.swim.state(member).is_none() || !self.swim.protocol.is_native() {
            return;
        }
        if self.may_have_changed_cluster(member, &digest) {
            // This dial begins with an identity check.
            self.swim.exchange_as_joiner(self.roster.address(member));
            return;
        }

        let facts = self.comparison_facts(now, member, &digest);
        if let Some(set) = facts.set_for_zone_fetcher()
            && let Some(&zone_fetcher) = zone_fetchers(&self.roster, &self.swim).first()
        {
            self.stats.compares_started += 1;
            self.send_sums(now, zone_fetcher, set);
        }
        for digests in facts.differing_sets() {
            self.repair_difference(now, member, digests);
        }
    }

    /// Whether the member has restarted without telling us, so that it may belong to another cluster now. A later
    /// process with our digest of the members does not, because that digest includes the identity of the cluster.
    fn may_have_changed_cluster(&self, member: MemberId, digest: &Digest) -> bool {
        if !self.is_other_process(member, digest) {
            return false;
        }
        let known = self.roster.generation(member);
        let is_later = digest.generations.is_some_and(|(_, generation)| generation.count() > known.count());
        !is_later || self.members_digest() != Some(digest.members)
    }

    /// Pairs the member's `digest` with our current digests. Draws our rank if a bottleneck leads to the member's zone.
    fn comparison_facts(&mut self, now: Instant, member: MemberId, digest: &Digest) -> ComparisonFacts {
        let members = self.members_digest().map(|own| SetDigests { set: Set::Members, own, theirs: digest.members });
        let generations = digest.generations.map(|(theirs, _)| {
            let own = self.swim.generations_digest();
            SetDigests { set: Set::Generations, own, theirs }
        });
        let events = self.event_digests(now, member, digest);
        let values = SetDigests { set: Set::Values, own: self.serf.values_digest(&self.roster), theirs: digest.values };

        let zone = self.zone_of(member);
        let (rank, comparers) = self.swim.dissemination.borders().comparers(now, zone, &mut self.jitter);
        ComparisonFacts { members, generations, events, values, rank, comparers }
    }

    /// Starts a comparison of a set that differs, or a full state exchange if comparisons have not helped.
    fn repair_difference(&mut self, now: Instant, member: MemberId, SetDigests { set, own, theirs }: SetDigests) {
        let (mut cx, swim, _) = self.parts(now);
        let Some(repair) = swim.reconciler.repair(now, (own, theirs)) else { return };
        // Differences in values always need a comparison, because full states contain no values.
        if repair == Repair::Exchange && set != Set::Values {
            swim.exchange_instead(&mut cx, member);
            return;
        }

        self.stats.compares_started += 1;
        log!(DEBUG, "compare_started", member = self.roster.slot(member).name, what = name_of(set));
        self.send_sums(now, member, set);
    }

    /// After a join, compares what we know with what another member knows, because we may not know all members and
    /// their values yet.
    pub(super) fn bootstrap_round(&mut self, now: Instant) {
        let (mut cx, swim, _) = self.parts(now);
        if let Some(round) = swim.bootstrap.next_round(&mut cx, swim.active())
            && let Some(member) = swim.choose_native(&mut cx, round.except)
        {
            self.send_sums(now, member, Set::Members);
            if round.with_values {
                self.send_sums(now, member, Set::Values);
            }
        }
    }

    /// Starts a comparison of `set` with a member.
    pub(super) fn send_sums(&mut self, now: Instant, member: MemberId, set: Set) {
        let Turn { step, .. } = self.turn(now, member, set, None);
        self.send_step(member, set, |out| out.extend_from_slice(&step));
    }

    /// Handles a message from another member that is one step of a comparison.
    pub(super) fn handle_compare(&mut self, codec: Codec, now: Instant, from: SocketAddr, body: &[u8]) {
        let Ok(Compare { sender, cluster, set, step }) = Compare::read(body) else {
            self.stats.messages_malformed += 1;
            return;
        };
        let known = self.roster.find(sender).filter(|id| *id != self.swim.local());

        // Our own members may have another identity for a moment after two clusters have merged.
        let has_other_identity = cluster != 0 && cluster != self.swim.cluster_id.get();
        if has_other_identity && known.is_none_or(|id| self.roster.address(id) != from) {
            self.on_foreign_step(now, from, cluster, known);
            return;
        }

        // Compat(<0.1.2): such a member has neither event logs nor clock samples.
        let with_logs = known.filter(|id| self.roster.capabilities(*id).event_logs());
        let (clock_sample, step) = if set.has_ages() { split_clock_sample(step) } else { (None, step) };
        // The clocks must be compared before the ages of events in the step are judged.
        if let Some(member) = with_logs {
            self.compare_clocks(now, member, clock_sample);
        }

        let native = known.filter(|id| self.is_native_member(*id));
        match Handling::of(set, step, StepSender { native, with_logs }) {
            Handling::MergeHeads(member, heads) => {
                let (mut cx, _, serf) = self.parts(now);
                let (events, serf) = &mut serf.lend();
                events.handle_heads(&mut cx, serf, member, heads, clock_sample);
            }
            Handling::MergeFound(member, answer) => self.handle_event_packet(now, member, answer),
            Handling::MergeItems(items) => self.merge_items(codec, now, from, known, items),
            Handling::Answer(member) => {
                if self.admit_request(now, member, cluster) {
                    self.answer_step(now, member, set, step);
                }
            }
            Handling::Ignore => self.stats.messages_unknown += 1,
        }
    }

    /// Handles a step that names another `cluster`, and does not come from the address of the `known` member with the
    /// sender's name.
    ///
    /// Another cluster may use the same names, so the step was probably meant for a node that had our address before.
    /// But the sender may also be our own member, with a translated address: if two clusters have just been merged,
    /// only one of us may know this yet. A full exchange with our own member settles this.
    fn on_foreign_step(&mut self, now: Instant, from: SocketAddr, cluster: u64, known: Option<MemberId>) {
        self.note_stray(now, from, Ignored::Datagram(hash_of(cluster)));
        if let Some(member) = known
            && self.swim.state(member) == Some(State::Alive)
        {
            let (mut cx, swim, _) = self.parts(now);
            swim.exchange_instead(&mut cx, member);
        }
    }

    /// Handles the messages that another node has sent because we lack them. Only suspicions and messages for all
    /// members count, so that an item cannot make us answer a ping, for example.
    fn merge_items(
        &mut self,
        codec: Codec,
        now: Instant,
        from: SocketAddr,
        sender: Option<MemberId>,
        items: Items<'_>,
    ) {
        let members_and_owners = |core: &Self| (core.swim.active(), core.serf.records().values.owners());
        let before = members_and_owners(self);
        let mut outdated = Vec::new();
        for message in items {
            match message {
                [kind, body @ ..] if *kind == kind::SUSPECT || is_for_all(*kind, body) => {
                    if let Outcome::Outdated(id) = self.decode(codec, now, from, *kind, body, Path::Repair) {
                        outdated.push(id);
                    }
                }
                _ => self.stats.messages_unknown += 1,
            }
        }
        if members_and_owners(self) > before {
            self.catch_up.on_discovery();
        }

        // Tombstones are not compared, so the sender learns only in this way that these members are gone.
        if let Some(member) = sender
            && self.is_native_member(member)
        {
            let members = self.members();
            let corrections = encode_all(outdated, |id, out| members.encode(id, out));
            self.send_items(now, member, Set::Members, &corrections);
        }
    }

    /// Whether to answer a member's request, which names this identity of its `cluster`. Counts the request towards the
    /// limit on answers, and within that limit merges the two identities.
    fn admit_request(&mut self, now: Instant, member: MemberId, cluster: u64) -> bool {
        let (mut cx, swim, serf) = self.parts(now);
        if !swim.reconciler.may_answer(&mut cx) {
            return false;
        }

        let before = swim.cluster_id.get();
        let is_behind = swim.cluster_id.note(cluster);
        serf.follow_cluster(&mut cx, swim);
        self.spread_identity(now, before);
        if is_behind {
            // The other member does not know the identity of our cluster yet. Send our sums: this message contains the
            // identity, and starts the comparison anew.
            self.send_sums(now, member, Set::Members);
            return false;
        }
        true
    }

    /// Answers an admitted request. The answer goes to the address that we know for the member, because the source
    /// address of the request may be forged.
    fn answer_step(&mut self, now: Instant, member: MemberId, set: Set, received: Step<'_>) {
        if let Step::Fetch(request) = received {
            self.answer_event_packet(now, member, request);
            return;
        }
        // A member that we list as failed must learn this before it gets our log heads. Otherwise it may take the
        // events of its absence for old ones.
        if matches!(set, Set::Logs(_)) && !self.swim.is_active(member) {
            return;
        }

        let Turn { items, step, wanted } = self.turn(now, member, set, Some(received));
        if set == Set::Values
            && let Some(wanted) = wanted
        {
            self.catch_up.on_list(wanted);
        }
        self.send_items(now, member, set, &items);
        if !step.is_empty() {
            self.send_step(member, set, |out| out.extend_from_slice(&step));
        }
    }

    fn is_native_member(&self, member: MemberId) -> bool {
        self.swim.protocol.is_native_with(self.roster.capabilities(member))
    }

    /// Handles the clock sample with which a member's items begin, and answers with ours if the member needs that.
    fn compare_clocks(&mut self, now: Instant, member: MemberId, clock_sample: Option<ClockSample>) {
        let (mut cx, swim, serf) = self.parts(now);
        serf.user_events.compare_clocks(&mut cx, member, clock_sample);
        if serf.user_events.needs_our_time(now, clock_sample)
            && let Some(ours) = serf.user_events.clock_sample(now)
            && swim.reconciler.may_answer(&mut cx)
        {
            self.send_step(member, Set::NO_LOGS, |out| {
                anti_entropy::items(out);
                anti_entropy::item(&ours.to_item(), out);
            });
        }
    }

    /// What we send in answer to the step that we have `received`, or at the start of a comparison.
    fn turn(&mut self, now: Instant, member: MemberId, set: Set, received: Option<Step<'_>>) -> Turn {
        // A list may not have room for all ranges that differ, so each one begins with a random range.
        let first_range = if let Some(Step::Sums(_)) = received { self.jitter.below(RANGES_MAX) } else { 0 };
        let input = TurnInput { received, room: self.room_for_fingerprints(), first_range };

        match set {
            Set::Members => {
                let members = self.members();
                Turn::new(&members, || self.swim.active(), |id, out| members.encode(id, out), input)
            }
            Set::Generations => {
                let members = self.members();
                let encode = |id, out: &mut _| members.encode(id, out);
                Turn::new(&Generations(&members), || self.swim.active(), encode, input)
            }
            Set::Events(span) => {
                let events = self.serf.user_events.events_in(now, span);
                Turn::new(&events, || events.present().count(), |key, out| events.encode(key, out), input)
            }
            Set::Logs(cut) => self.serf.user_events.log_heads(now, cut).map_or_else(Turn::default, |heads| {
                Turn::new(&heads, || heads.present().count(), |id, out| heads.encode(id, out), input)
            }),
            Set::Values => {
                let values = self.values();
                // Of the two versions of an owner's values that differ, one is outdated. So over a congested link, send
                // only short values, and announce the others. The member then fetches those that it needs.
                let throttle_factor =
                    self.swim.dissemination.borders().throttle_under_strain(now, self.zone_of(member));
                let len_max = if throttle_factor > 1 { self.room_for_item() / 8 } else { self.room_for_item() };
                let encode = |id, out: &mut _| values.encode(id, len_max, out);
                Turn::new(&values, || values.present().count(), encode, input)
            }
        }
    }

    /// Sends a member the messages that it lacks, as far as the limit on packets per second allows. If they tell the
    /// ages of events, each packet begins with our clock sample, which counts towards [`OVERHEAD_MAX`].
    fn send_items(&mut self, now: Instant, member: MemberId, set: Set, messages: &[Vec<u8>]) {
        let room = self.room_for_step();
        let clock_sample =
            if set.has_ages() { self.serf.user_events.clock_sample(now).map(ClockSample::to_item) } else { None };

        let mut rest = messages;
        while !rest.is_empty() {
            let count = count_fitting(rest, room);
            let (mut cx, swim, _) = self.parts(now);
            if count == 0 {
                // The next message is too long for a packet.
                swim.exchange_instead(&mut cx, member);
                rest = &rest[1..];
                continue;
            }
            if !swim.reconciler.may_answer(&mut cx) {
                return;
            }

            let (packet, later) = rest.split_at(count);
            rest = later;
            self.stats.compares_mended += packet.len() as u64;
            self.send_step(member, set, |out| {
                anti_entropy::items(out);
                for message in clock_sample.iter().chain(packet) {
                    anti_entropy::item(message, out);
                }
            });
        }
    }

    /// Sends a member one step of a comparison, whose content `write` appends.
    pub(super) fn send_step(&mut self, member: MemberId, set: Set, write: impl FnOnce(&mut Vec<u8>)) {
        let mut message = Vec::new();
        let name = self.roster.slot(self.swim.local()).name.as_bytes();
        anti_entropy::begin(name, self.swim.cluster_id.get(), set, &mut message);
        write(&mut message);
        if !self.outbox.push_compare(self.roster.address(member), message) {
            self.stats.compares_over_limit += 1;
        }
    }

    fn members(&self) -> Members<'_> {
        self.swim.member_set(&self.roster)
    }

    fn values(&self) -> AllValues<'_> {
        AllValues { records: self.serf.records(), roster: &self.roster }
    }

    /// Maximum length of a single message that we can send to a member that lacks it ([`Step::Items`]).
    fn room_for_item(&self) -> usize {
        self.room_for_step().saturating_sub(ITEM_OVERHEAD)
    }

    /// How many fingerprints fit into a packet.
    fn room_for_fingerprints(&self) -> usize {
        self.room_for_step() / FINGERPRINT_LEN
    }

    /// Maximum length of the content of a step.
    pub(super) fn room_for_step(&self) -> usize {
        self.swim.dissemination.packet_len_max().saturating_sub(OVERHEAD_MAX)
    }
}

/// Takes out the clock sample with which items may begin.
fn split_clock_sample(step: Step<'_>) -> (Option<ClockSample>, Step<'_>) {
    if let Step::Items(mut items) = step
        && let Some(sample) = items.next().and_then(ClockSample::from_item)
    {
        return (Some(sample), Step::Items(items));
    }
    (None, step)
}

const fn name_of(set: Set) -> &'static str {
    match set {
        Set::Members => "members",
        Set::Events(_) | Set::Logs(_) => "events",
        Set::Values => "values",
        Set::Generations => "generations",
    }
}

/// Number of bytes in a packet that are reserved for what precedes the hashes or messages, such as the sender's name
/// and the list of ranges, or for a clock sample.
const OVERHEAD_MAX: usize = 200;
