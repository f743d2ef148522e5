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

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::ids::{Incarnation, MemberId};
use crate::log::log;
use crate::node::Core;
use crate::node::datagram::receive::is_for_all;
use crate::node::event_fetch::importers;
use crate::node::strays::Ignored;
use crate::serf::values::store::AllValues;
use crate::swim::anti_entropy::Repair;
use crate::swim::anti_entropy::members::{Generations, Members};
use crate::swim::anti_entropy::ranges::{self, Differences, Listed, RANGES_MAX, ReconciledSet, ranges_for};
use crate::swim::dissemination::{Outcome, Path};
use crate::swim::members::cluster_id::hash_of;
use crate::swim::members::generation::Succession;
use crate::time::Instant;
use crate::wire::codec::Codec;
use crate::wire::message::anti_entropy::{self, Compare, Digest, FINGERPRINT_LEN, ITEM_OVERHEAD, Set, Step};
use crate::wire::message::tree::ring_hash;
use crate::wire::message::{State, kind};
use crate::wire::serf::event_log::Reading;

impl Core {
    /// Must be called after we have heard another member's identity, with the one that we had `before`.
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

    /// The digest at the end of our acks. It consists of our incarnation, our Lamport clocks, and checksums of the
    /// members, user events and values that we know. `None` if this node does not take part in comparisons, as with
    /// Serf's wire format.
    pub(super) fn digest(&mut self, now: Instant, with_generations: bool, with_logs: bool) -> Option<Digest> {
        let members = self.members_sum()?;
        Some(Digest {
            members,
            incarnation: self.swim.incarnation(self.swim.local()),
            clocks: self.serf.clocks(),
            events: self.serf.user_events.event_digest(now, self.swim.dissemination.settling_time(), with_logs),
            values: self.serf.values_sum(&self.roster),
            generations: with_generations
                .then(|| (self.swim.generations_sum(), self.roster.generation(self.swim.local()))),
        })
    }

    /// The checksum of our member list. It is the sum of the hashes of all live members, plus a hash of our cluster's
    /// identity. For each leaving member, a second hash is added, so that the checksums of two nodes also differ if
    /// only one of them believes that the member is leaving. `None` with Serf's wire format.
    fn members_sum(&self) -> Option<u32> {
        let leaving = self.serf.records().leaving().iter().map(|id| ring_hash(self.roster.slot(*id).name.as_bytes()));
        let living = self.swim.fingerprint_sum()?.wrapping_add(self.swim.cluster_id.hash());
        Some(leaving.fold(living, u32::wrapping_add))
    }

    /// Compares the digest at the end of a member's ack with ours.
    pub(super) fn read_digest(&mut self, now: Instant, member: MemberId, digest: &[u8]) {
        let Some(members) = self.members_sum() else { return };
        let digest = Digest::read(digest);
        let (mut cx, swim, _) = self.parts(now);
        swim.set_gossip_only(&mut cx, member, digest.is_none());
        let Some(digest) = digest else { return };
        if self.is_other_process(member, &digest) {
            // Any member can repair other differences, but only this one can show who it is.
            self.swim.reconciler.prefer(member, digest);
        } else {
            let (mut cx, _, serf) = self.parts(now);
            serf.witness_clocks(&mut cx, digest.clocks);
            self.check_incarnation(now, member, digest.incarnation);
        }
        let sums = self.event_sums(now, member, &digest);
        let events = sums.map(|(_, own, theirs)| own != theirs);
        if let (Some((Set::Logs(cut), ..)), Some(false)) = (sums, events) {
            self.serf.user_events.note_agreement(now, cut);
            self.serf.end_event_gossip(&self.roster, &self.swim);
        }
        let values = self.serf.values_sum(&self.roster) != digest.values;
        self.catch_up_by_digest(now, member, digest.members == members, !values);
        if digest.members != members || events == Some(true) || values || digest.generations.is_some() {
            let (mut cx, swim, _) = self.parts(now);
            swim.reconciler.on_difference(&mut cx, member, digest, swim.dissemination.settling_time());
        }
    }

    /// The set of user events that a member's digest is about, our sum, and the member's. `None` if we cannot compare.
    fn event_sums(&mut self, now: Instant, member: MemberId, digest: &Digest) -> Option<(Set, u32, u32)> {
        let (span, theirs) = digest.events?;
        if span.from.0 == 0 && self.roster.capabilities(member).generations {
            return Some((Set::Logs(span.to), self.serf.user_events.log_sum(now, span.to)?, theirs));
        }
        Some((Set::Events(span), self.serf.user_events.event_sum(now, span)?, theirs))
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
        let Some((member, digest)) = self
            .swim
            .reconciler
            .take_difference()
            .filter(|(id, _)| self.swim.state(*id).is_some() && self.swim.protocol.is_native())
        else {
            return;
        };
        // The sum of the members includes the identity of the cluster.
        let is_later = digest.generations.is_some_and(|(_, own)| own.count() > self.roster.generation(member).count());
        if self.is_other_process(member, &digest) && !(is_later && self.members_sum() == Some(digest.members)) {
            // The member has restarted without telling us. It may belong to another cluster now.
            self.swim.exchange_as_joiner(self.roster.address(member));
            return;
        }
        let members = self.members_sum().map(|own| match digest.generations {
            Some((theirs, _)) if own == digest.members => (Set::Generations, self.swim.generations_sum(), theirs),
            Some(_) | None => (Set::Members, own, digest.members),
        });
        let events = self.event_sums(now, member, &digest);
        let values = (Set::Values, self.serf.values_sum(&self.roster), digest.values);
        let zone = self.zone_of(member);
        let (rank, comparers) = self.swim.dissemination.borders().comparers(now, zone, &mut self.jitter);
        let is_ours = rank < comparers;
        if let Some((set, ..)) =
            events.filter(|(_, own, theirs)| own != theirs && !is_ours && rank < COMPARING_WITH_IMPORTER)
            && let Some(&importer) = importers(&self.roster, &self.swim).first()
        {
            self.stats.compares_started += 1;
            self.send_sums(now, importer, set);
        }
        for (set, own, theirs) in members.into_iter().chain(events.into_iter().chain([values]).filter(|_| is_ours)) {
            if own == theirs {
                continue;
            }
            let (mut cx, swim, _) = self.parts(now);
            match swim.reconciler.repair(now, (own, theirs)) {
                // Differences in values always need a comparison, because full states contain no values.
                Some(repair) if repair == Repair::Compare || set == Set::Values => {
                    self.stats.compares_started += 1;
                    log!(DEBUG, "compare_started", member = self.roster.slot(member).name, what = name_of(set));
                    self.send_sums(now, member, set);
                }
                Some(_) => swim.exchange_instead(&mut cx, member),
                None => {}
            }
        }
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
        if cluster != 0
            && cluster != self.swim.cluster_id.get()
            && known.is_none_or(|id| self.roster.address(id) != from)
        {
            // The message comes from another cluster, and not from the address of our own member with this name.
            // Another cluster may use the same names, so the message was probably meant for a node that had our address
            // before. But the sender may also be our own member, with a translated address: if two clusters have just
            // been joined, only one of us may know this yet. A full exchange with our own member settles this.
            self.note_stray(now, from, Ignored::Datagram(hash_of(cluster)));
            if let Some(member) = known.filter(|id| self.swim.state(*id) == Some(State::Alive)) {
                let (mut cx, swim, _) = self.parts(now);
                swim.exchange_instead(&mut cx, member);
            }
            return;
        }
        let with_logs = known.filter(|id| self.roster.capabilities(*id).generations);
        let (reading, step) = if set.has_ages() { split_reading(step) } else { (None, step) };
        if let Some(member) = with_logs {
            self.compare_clocks(now, member, reading);
        }
        if let (Set::Logs(_), Step::Items(items), Some(member)) = (set, step, with_logs) {
            let (mut cx, _, serf) = self.parts(now);
            let (events, serf) = &mut serf.lend();
            events.handle_heads(&mut cx, serf, member, items, reading);
            return;
        }
        if let (Step::Found(answer), Some(member)) = (step, with_logs) {
            self.handle_event_packet(now, member, answer);
            return;
        }
        if let (Step::Items(items), false) = (step, matches!(set, Set::Logs(_))) {
            let count = |core: &Self| (core.swim.active(), core.serf.records().values.owners());
            let (mut outdated, before) = (Vec::new(), count(self));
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
            if count(self) > before {
                self.catch_up.on_discovery();
            }
            // Tombstones are not compared, so the sender learns only in this way that these members are gone.
            if let Some(member) = known.filter(|id| self.swim.protocol.is_native_with(self.roster.capabilities(*id))) {
                let members = self.members();
                let corrections = encode_all(outdated, |id, out| members.encode(id, out));
                self.send_items(now, member, Set::Members, &corrections);
            }
            return;
        }
        // Send the answer to the address that we know for the member, because the source address of the request may be
        // forged.
        let Some(member) = known.filter(|id| self.swim.protocol.is_native_with(self.roster.capabilities(*id))) else {
            self.stats.messages_unknown += 1;
            return;
        };
        let (mut cx, swim, serf) = self.parts(now);
        if !swim.reconciler.may_answer(&mut cx) {
            return;
        }
        let before = swim.cluster_id.get();
        let is_behind = swim.cluster_id.note(cluster);
        serf.follow_cluster(&mut cx, swim);
        self.spread_identity(now, before);
        if is_behind {
            // The other member does not know the identity of our cluster yet. Send our sums: this message contains the
            // identity, and starts the comparison anew.
            self.send_sums(now, member, Set::Members);
            return;
        }
        if let Step::Fetch(request) = step {
            self.answer_event_packet(now, member, request);
            return;
        }
        // A failed member must learn of that first, or it may take the events of its absence for old ones.
        if matches!(set, Set::Logs(_)) && !self.swim.is_active(member) {
            return;
        }
        let Turn { items, step, wanted } = self.turn(now, member, set, Some(step));
        if let (Set::Values, Some(wanted)) = (set, wanted) {
            self.catch_up.on_list(wanted);
        }
        self.send_items(now, member, set, &items);
        if !step.is_empty() {
            self.send_step(member, set, |out| out.extend_from_slice(&step));
        }
    }

    /// Takes the reading with which a member's items begin, and answers with ours if the member needs that.
    fn compare_clocks(&mut self, now: Instant, member: MemberId, reading: Option<Reading>) {
        let (mut cx, swim, serf) = self.parts(now);
        serf.user_events.compare_clocks(&mut cx, member, reading);
        if serf.user_events.needs_our_time(now, reading)
            && let Some(ours) = serf.user_events.reading(now)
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
        let start = if let Some(Step::Sums(_)) = received { self.jitter.below(RANGES_MAX) } else { 0 };
        let room = (self.room_for_fingerprints(), start);
        match set {
            Set::Members => {
                let members = self.members();
                Turn::new(&members, || self.swim.active(), |id, out| members.encode(id, out), received, room)
            }
            Set::Generations => {
                let members = self.members();
                let encode = |id, out: &mut _| members.encode(id, out);
                Turn::new(&Generations(&members), || self.swim.active(), encode, received, room)
            }
            Set::Events(span) => {
                let events = self.serf.user_events.events_in(now, span);
                Turn::new(&events, || events.present().count(), |key, out| events.encode(key, out), received, room)
            }
            Set::Logs(cut) => self.serf.user_events.log_heads(now, cut).map_or_else(Turn::default, |heads| {
                Turn::new(&heads, || heads.present().count(), |id, out| heads.encode(id, out), received, room)
            }),
            Set::Values => {
                let values = self.values();
                // Half of those that differ are outdated. If they are only announced, the member fetches the others.
                let is_scarce = self.swim.dissemination.borders().restraint_under_strain(now, self.zone_of(member)) > 1;
                let len_max = self.room_for_item() / if is_scarce { 8 } else { 1 };
                let encode = |id, out: &mut _| values.encode(id, len_max, out);
                Turn::new(&values, || values.present().count(), encode, received, room)
            }
        }
    }

    /// Sends a member the messages that it lacks, as far as the limit on packets per second allows.
    fn send_items(&mut self, now: Instant, member: MemberId, set: Set, messages: &[Vec<u8>]) {
        let room = self.room_for_step();
        let reading = self.serf.user_events.reading(now).filter(|_| set.has_ages()).map(Reading::to_item);
        let mut rest = messages;
        while !rest.is_empty() {
            let mut left = room;
            let fits = |message: &&Vec<u8>| {
                let fitting = left.checked_sub(ITEM_OVERHEAD + message.len());
                left = fitting.unwrap_or(0);
                fitting.is_some()
            };
            let count = rest.iter().take_while(fits).count();
            let Some((packet, later)) = rest.split_at_checked(count.max(1)) else { return };
            rest = later;
            let (mut cx, swim, _) = self.parts(now);
            if count == 0 {
                swim.exchange_instead(&mut cx, member); // The next message is too long for a packet.
                continue;
            }
            if !swim.reconciler.may_answer(&mut cx) {
                return;
            }
            self.stats.compares_mended += packet.len() as u64;
            self.send_step(member, set, |out| {
                anti_entropy::items(out);
                reading.iter().chain(packet).for_each(|message| anti_entropy::item(message, out));
            });
        }
    }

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

/// Our next contribution to a comparison.
#[derive(Default)]
struct Turn {
    /// The messages that the other member lacks.
    items: Vec<Vec<u8>>,
    /// The encoded step that the other member has to answer. Empty if the comparison ends here.
    step: Vec<u8>,
    /// If we answer a list, the fingerprints that we ask for.
    wanted: Option<Vec<u32>>,
}

impl Turn {
    /// `len` counts the elements of `set`, `encode` appends the message for one of them, `room` is the number of
    /// fingerprints that fit into a packet, and `start` the range with which a list begins.
    fn new<S: ReconciledSet>(
        set: &S,
        len: impl FnOnce() -> usize,
        encode: impl Fn(S::Key, &mut Vec<u8>),
        received: Option<Step<'_>>,
        (room, start): (usize, usize),
    ) -> Self {
        let mut turn = Self::default();
        match received {
            None => anti_entropy::sums(&ranges::sums(set, ranges_for(len())), &mut turn.step),
            Some(Step::Sums(theirs)) => {
                if let Some(Listed { ranges, present, gone }) = ranges::list(set, theirs, room, start) {
                    anti_entropy::list(&ranges, &present, &gone, &mut turn.step);
                }
            }
            Some(Step::List(list)) => {
                let Differences { missing_at_peer, mut wanted } = ranges::differences(set, &list);
                turn.items = encode_all(missing_at_peer, encode);
                wanted.truncate(room);
                if !wanted.is_empty() {
                    anti_entropy::wanted(&wanted, &mut turn.step);
                }
                turn.wanted = Some(wanted);
            }
            Some(Step::Wanted(fingerprints)) => turn.items = encode_all(ranges::find(set, fingerprints), encode),
            Some(Step::Items(_) | Step::Fetch(_) | Step::Found(_)) => {}
        }
        turn
    }
}

/// Takes out the reading of the time of day with which items may begin.
fn split_reading(step: Step<'_>) -> (Option<Reading>, Step<'_>) {
    let Step::Items(mut items) = step else { return (None, step) };
    items.next().and_then(Reading::from_item).map_or((None, step), |reading| (Some(reading), Step::Items(items)))
}

fn encode_all<K>(keys: Vec<K>, encode: impl Fn(K, &mut Vec<u8>)) -> Vec<Vec<u8>> {
    let encoded = keys.into_iter().take(ITEMS_MAX).map(|key| {
        let mut message = Vec::new();
        encode(key, &mut message);
        message
    });
    encoded.filter(|message| !message.is_empty()).collect()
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
/// and the list of ranges, or for a reading of the time of day.
const OVERHEAD_MAX: usize = 200;
/// Maximum number of members, events or value updates that we send in response to one message. The next comparison
/// finds the remaining ones.
const ITEMS_MAX: usize = 1024;
/// How many compare their events instead with the member that fetches them for the zone.
const COMPARING_WITH_IMPORTER: usize = 48;
