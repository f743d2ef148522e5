//! Builds the next request for missing events (docs/protocol/repair.md 5).
//!
//! One request runs at a time, and goes to one member. The gaps take turns in the order in which they are due. The
//! first that finds a member to ask begins the request, and each later one joins it if that member suits it too. A gap
//! that does not join stays due, and so comes before the others next time.
//!
//! [`Choose`] draws random numbers, so a change in the order or the number of its calls changes the simulations.

use alloc::vec::Vec;
use core::time::Duration;

use super::Logs;
use super::gaps::{Gap, TICK};
use super::log::Log;
use super::loss::{Extent, GAP_WAIT_MAX, LossVerdict};
use super::search::{Choose, Source};
use crate::ids::MemberId;
use crate::rate::Backoff;
use crate::serf::user_event::Cursor;
use crate::time::Instant;
use crate::wire::serf::event_log::{LogId, Request, Wanted};

/// A request for events.
#[derive(Debug)]
pub(crate) struct FetchRequest {
    pub(crate) member: MemberId,
    pub(crate) wanted: Vec<Wanted>,
    /// Whether the member is a zone fetcher, which is to fetch the events if it lacks them.
    pub(crate) is_to_zone_fetcher: bool,
}

impl FetchRequest {
    /// The number of wanted events.
    pub(crate) fn count(&self) -> u64 {
        self.wanted.iter().fold(0, |count, wanted| count.saturating_add(wanted.last - wanted.first + 1))
    }
}

/// To whom a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recipient {
    /// A member that answers with the events that it has.
    Direct(MemberId),
    /// A member of our zone that also fetches the others for us.
    ZoneFetcher(MemberId),
}

/// A request that a gap has begun, and that others can join.
#[derive(Debug)]
struct RequestBuilder {
    request: FetchRequest,
    ranges_max: usize,
}

impl RequestBuilder {
    const fn new(recipient: Recipient, ranges_max: usize) -> Self {
        let (Recipient::Direct(member) | Recipient::ZoneFetcher(member)) = recipient;
        let is_to_zone_fetcher = matches!(recipient, Recipient::ZoneFetcher(_));
        Self { request: FetchRequest { member, wanted: Vec::new(), is_to_zone_fetcher }, ranges_max }
    }

    /// Whether the request has room for a gap, and its recipient may be able to help with it.
    fn accepts(&self, gap: &Gap) -> bool {
        let FetchRequest { member, ref wanted, is_to_zone_fetcher } = self.request;
        // A zone fetcher that lacks the event can still fetch it.
        let lacks_event = !is_to_zone_fetcher && gap.search.lacks(member);
        !lacks_event && !gap.search.has_declined(member) && wanted.len() < self.ranges_max
    }

    /// Adds the first holes of a log, as far as there is room.
    fn add(&mut self, id: LogId, log: &Log, holes_max: usize) {
        let wanted = &mut self.request.wanted;
        let holes = log.holes().take((self.ranges_max - wanted.len()).min(holes_max));
        wanted.extend(holes.map(|(first, last)| Wanted { log: id, first, last }));
    }
}

/// What a gap does when it has its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// It stays out of the request. This does not count as a try.
    Wait,
    GiveUp(Extent),
    /// It begins the request.
    Begin(Recipient),
    /// It joins the request that an earlier gap has begun.
    Join,
    /// There is no member to ask. This counts as a try.
    BackOff,
}

impl Gap {
    /// The step of a gap while no request has been begun.
    fn first_step(&self, sender: &[u8], choose: &mut impl Choose, verdict: impl FnOnce() -> LossVerdict) -> Step {
        let best = self.search.next_member(sender, choose);
        if self.is_search_over(best)
            && let LossVerdict::GiveUp(extent) = verdict()
        {
            return Step::GiveUp(extent);
        }

        // If it is too early to give up, ask any member, even one that has said that it lacks the event.
        match best.or_else(|| choose(Source::Any, &[])) {
            Some(member) => Step::Begin(self.recipient_for(member, choose)),
            None => Step::BackOff,
        }
    }

    /// The step of a gap after an earlier one has `begun` the request.
    fn joining_step(
        &self,
        begun: &RequestBuilder,
        sender: &[u8],
        choose: &mut impl Choose,
        verdict: impl FnOnce() -> LossVerdict,
    ) -> Step {
        let FetchRequest { member, is_to_zone_fetcher, .. } = begun.request;

        // The recipient is settled, so only a gap whose event may be lost needs to know its own best source.
        if self.loss.passed.is_some() || self.is_overdue() {
            let best = self.search.next_member(sender, choose);
            if self.is_search_over(best) {
                if let LossVerdict::GiveUp(extent) = verdict() {
                    return Step::GiveUp(extent);
                }
            } else if self.search.has_enough_negative_replies() && !is_to_zone_fetcher && best != Some(member) {
                // Enough members have said that they lack this event. Keep it out of a request to yet another one: that
                // would count as a try, and delay the request to its best source.
                return Step::Wait;
            }
        }

        if !begun.accepts(self) {
            return Step::Wait;
        }
        match self.recipient_for(member, choose) {
            // The recipient is settled, so a stand-in that has been drawn for this gap is ignored.
            Recipient::Direct(_) => Step::Join,
            // The request goes to another zone, but this gap has to go through a zone fetcher.
            Recipient::ZoneFetcher(_) => Step::Wait,
        }
    }

    /// Whether further requests are unlikely to bring the event. `best` is the next member that the search names.
    fn is_search_over(&self, best: Option<MemberId>) -> bool {
        best.is_none() || self.loss.is_stuck && self.is_overdue()
    }

    fn is_overdue(&self) -> bool {
        self.waited >= GAP_WAIT_MAX
    }

    /// Who gets a request that is meant for `member`. If that is in another zone, a member of ours may take its place.
    fn recipient_for(&self, member: MemberId, choose: &mut impl Choose) -> Recipient {
        if self.needs_zone_fetcher()
            && let Some(fetcher) = self.search.zone_fetcher_for(member, choose)
        {
            return Recipient::ZoneFetcher(fetcher);
        }
        // Without a source, we expect only negative replies, and our own zone can give those.
        if !self.has_source
            && let Some(stand_in) = self.search.stand_in_for(member, choose)
        {
            return Recipient::Direct(stand_in);
        }
        Recipient::Direct(member)
    }

    /// Whether requests to another zone are left to a zone fetcher.
    fn needs_zone_fetcher(&self) -> bool {
        // A zone fetcher that has gone past the event never asks its sender. So we do that ourselves, once enough other
        // members have said that they lack it.
        let must_ask_sender = self.loss.has_zone_fetcher_passed
            && !self.loss.has_sender_passed
            && self.search.has_enough_negative_replies();
        self.is_hopeful() && !must_ask_sender
    }

    /// Notes whether the sender or the known holder can still be asked.
    fn check_sources(&mut self, sender: &[u8], choose: &mut impl Choose) {
        let has_sender = self.search.has_sender(sender, choose);
        if has_sender {
            self.sender_seen = self.waited;
        }
        self.has_source = has_sender || self.search.has_holder(choose);
    }

    /// Whether the log has missing events for which a request is of use now. `is_full` says that the held events of
    /// all logs have reached their limit.
    fn wants_events(&self, log: &Log, is_full: bool) -> bool {
        let is_given_up = self.given_up_at(log.next()).is_some();
        // Without room, we accept only the next event of a log.
        let would_refuse_them = is_full && log.has_next();
        log.lacking() > 0 && !is_given_up && !would_refuse_them
    }
}

impl Logs {
    /// Returns the request that is due, with at most `ranges_max` ranges. Gives up the events that no member has.
    pub(crate) fn next_request(
        &mut self,
        now: Instant,
        cursor: &Cursor,
        ranges_max: usize,
        mut choose: impl FnMut(Source<'_>, &[MemberId]) -> Option<MemberId>,
    ) -> Option<FetchRequest> {
        let is_full = self.held_bytes >= self.held_bytes_max();
        let holes_max = if is_full { 1 } else { HOLES_MAX };
        let mut turns: Vec<_> = self.gaps.iter().map(|(id, gap)| (gap.due, *id)).collect();
        turns.sort_unstable();

        let mut begun: Option<RequestBuilder> = None;
        for (due, id) in turns {
            // A request to another zone takes long, so a gap that our whole zone has may join one before it is due.
            let may_join_early = || begun.is_some() && self.gaps.get(&id).is_some_and(|gap| gap.is_zone_wide);
            if now < due && !may_join_early() {
                self.wake_at(due);
                continue;
            }

            match self.next_step(now, cursor, id, is_full, begun.as_ref(), &mut choose) {
                Step::Wait => {}
                Step::GiveUp(extent) => self.give_up(now, cursor, id, extent),
                Step::Begin(recipient) => {
                    begun = Some(RequestBuilder::new(recipient, ranges_max));
                    self.make_try(now, id, begun.as_mut(), holes_max);
                }
                Step::Join => self.make_try(now, id, begun.as_mut(), holes_max),
                Step::BackOff => self.make_try(now, id, None, holes_max),
            }
        }
        begun.map(|builder| builder.request)
    }

    /// Decides what the gap of a log does in its turn. Changes only what the gap knows about its sources.
    fn next_step(
        &mut self,
        now: Instant,
        cursor: &Cursor,
        id: LogId,
        is_full: bool,
        begun: Option<&RequestBuilder>,
        choose: &mut impl Choose,
    ) -> Step {
        let Some(gap) = self.gaps.get_mut(&id) else { return Step::Wait };
        let Some(log) = self.logs.get(&id) else { return Step::Wait };
        let is_tree_delivering = now < gap.flows_until && log.held.is_empty();
        if is_tree_delivering {
            return Step::Wait;
        }

        let sender = log.name.as_bytes();
        gap.check_sources(sender, choose);
        if !gap.wants_events(log, is_full) {
            return Step::Wait;
        }

        let gap = &self.gaps[&id];
        let verdict = || self.loss_verdict(now, cursor, gap, log);
        match begun {
            None => gap.first_step(sender, choose, verdict),
            Some(begun) => gap.joining_step(begun, sender, choose, verdict),
        }
    }

    /// Adds the holes of a log to the request, if there is one. In any case, its gap counts a try and backs off.
    fn make_try(&mut self, now: Instant, id: LogId, builder: Option<&mut RequestBuilder>, holes_max: usize) {
        let Some(gap) = self.gaps.get_mut(&id) else { return };
        let due = now + Backoff::doubling(self.settling, TICK).pause(gap.search.tries());
        gap.due = due;

        match builder {
            Some(builder) => {
                builder.add(id, &self.logs[&id], holes_max);
                gap.search.note_asked(Some(builder.request.member));
                gap.requested_up_to = builder.request.wanted.last().map_or(0, |wanted| wanted.last);
            }
            None => {
                gap.search.note_asked(None);
                gap.requested_up_to = 0;
            }
        }
        self.wake_at(due);
    }

    /// The beginning of a request for the `wanted` events, whose answer may have `room` bytes.
    pub(crate) fn request(&self, now: Instant, cursor: &Cursor, wanted: &[Wanted], room: usize) -> Request {
        // A log that has begun may go on with events from before our join, if our seed was behind. So the limit is a
        // sixteenth and a margin more than our time in the cluster.
        let since_join = cursor.since_join(now);
        let age_max = since_join + since_join / 16 + AGE_MARGIN.as_micros() as u64;

        let room = room.min(self.held_bytes_max().saturating_sub(self.held_bytes).max(ROOM_MIN));

        // Older events are wanted if the cursor says so, or if they follow an event that we have had.
        let owed_from = cursor.past_from().min(cursor.later_from());
        let had = wanted.iter().filter_map(|it| self.logs.get(&it.log)).filter(|log| log.has_had);
        let replay_from = had.map(|log| log.done.ltime).fold(owed_from, Ord::min);

        Request { room: room as u32, age_max, replay_from }
    }

    /// Makes the gaps in a `request` due no later than `at`.
    pub(crate) fn ask_again_by(&mut self, at: Instant, request: &FetchRequest) {
        for wanted in &request.wanted {
            if let Some(gap) = self.gaps.get_mut(&wanted.log) {
                gap.due = gap.due.min(at);
            }
        }
    }
}

/// Maximum number of ranges of one log in a request.
const HOLES_MAX: usize = 256;
/// A request also asks for events that were sent this long before our join.
const AGE_MARGIN: Duration = Duration::from_secs(1);
/// We make this much room for an answer even if we hold too much, so that the longest event fits.
const ROOM_MIN: usize = 10 << 10;

#[cfg(test)]
mod tests {
    use super::Recipient::{Direct, ZoneFetcher};
    use super::Step::{BackOff, Begin, Join, Wait};
    use super::*;
    use crate::serf::user_event::logs::log::Position;

    /// The sender and `REMOTE` are in another zone, and the others in ours.
    const SENDER: MemberId = MemberId(1);
    const REMOTE: MemberId = MemberId(2);
    const NEAR: MemberId = MemberId(3);
    const FETCHER: MemberId = MemberId(4);
    const STAND_IN: MemberId = MemberId(5);
    const GIVE_UP: Step = Step::GiveUp(Extent::Passed);

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Fact {
        /// No member is in reach.
        Alone,
        /// The verdict is to give up, if it is asked for.
        Lost,
        Lacks(MemberId),
        Declined(MemberId),
        EnoughReplies,
        Passed,
        SenderPassed,
        FetcherPassed,
        Stuck,
        Overdue,
        NoSource,
        RequestFull,
    }
    use Fact::*;

    fn step(facts: &[Fact], begun: Option<Recipient>) -> Step {
        let mut gap = Gap::new(Instant::ZERO, Instant::ZERO);
        for fact in facts {
            match *fact {
                Lacks(member) => _ = gap.search.note_lacking(member),
                Declined(member) => _ = gap.search.note_declined(member),
                EnoughReplies => (100..116).for_each(|member| _ = gap.search.note_lacking(MemberId(member))),
                Passed => gap.loss.passed = Some(Position::START),
                SenderPassed => gap.loss.has_sender_passed = true,
                FetcherPassed => gap.loss.has_zone_fetcher_passed = true,
                Stuck => gap.loss.is_stuck = true,
                Overdue => gap.waited = GAP_WAIT_MAX,
                NoSource => gap.has_source = false,
                Alone | Lost | RequestFull => {}
            }
        }
        let choose = &mut |source: Source<'_>, except: &[MemberId]| {
            let member = match source {
                Source::Sender(_) => Some(SENDER),
                Source::Near | Source::Any => Some(NEAR),
                Source::ZoneFetcher(SENDER | REMOTE) => Some(FETCHER),
                Source::StandIn(SENDER | REMOTE) => Some(STAND_IN),
                Source::KnownHolder(_) | Source::Far | Source::ZoneFetcher(_) | Source::StandIn(_) => None,
            };
            member.filter(|it| !facts.contains(&Alone) && !except.contains(it))
        };
        let verdict =
            || if facts.contains(&Lost) { LossVerdict::GiveUp(Extent::Passed) } else { LossVerdict::KeepWaiting };
        let ranges_max = usize::from(!facts.contains(&RequestFull));
        match begun {
            None => gap.first_step(b"", choose, verdict),
            Some(recipient) => gap.joining_step(&RequestBuilder::new(recipient, ranges_max), b"", choose, verdict),
        }
    }

    #[test]
    fn the_step_of_the_first_gap() {
        #[rustfmt::skip]
        let table: [(&[Fact], Step); 14] = [
            (&[],                                           Begin(Direct(NEAR))),
            (&[Lost],                                       Begin(Direct(NEAR))),
            (&[Lost, Lacks(NEAR)],                          GIVE_UP),
            (&[Lacks(NEAR)],                                Begin(Direct(NEAR))),
            (&[Alone],                                      BackOff),
            (&[Lost, Stuck],                                Begin(Direct(NEAR))),
            (&[Lost, Overdue],                              Begin(Direct(NEAR))),
            (&[Lost, Stuck, Overdue],                       GIVE_UP),
            // From here on, the best source is the sender.
            (&[EnoughReplies],                              Begin(ZoneFetcher(FETCHER))),
            (&[EnoughReplies, Declined(FETCHER)],           Begin(Direct(SENDER))),
            (&[EnoughReplies, FetcherPassed],               Begin(Direct(SENDER))),
            (&[EnoughReplies, FetcherPassed, SenderPassed], Begin(ZoneFetcher(FETCHER))),
            (&[EnoughReplies, NoSource],                    Begin(ZoneFetcher(FETCHER))),
            (&[EnoughReplies, NoSource, SenderPassed],      Begin(Direct(STAND_IN))),
        ];
        for (facts, expected) in table {
            assert_eq!(step(facts, None), expected, "{facts:?}");
        }
    }

    #[test]
    fn the_step_of_a_later_gap() {
        #[rustfmt::skip]
        let table: [(&[Fact], Recipient, Step); 17] = [
            (&[],                                     Direct(NEAR),         Join),
            (&[RequestFull],                          Direct(NEAR),         Wait),
            (&[Lacks(NEAR)],                          Direct(NEAR),         Wait),
            (&[Lacks(FETCHER)],                       ZoneFetcher(FETCHER), Join),
            (&[Declined(FETCHER)],                    ZoneFetcher(FETCHER), Wait),
            (&[],                                     Direct(REMOTE),       Wait),
            (&[FetcherPassed],                        Direct(REMOTE),       Wait),
            (&[Declined(FETCHER)],                    Direct(REMOTE),       Join),
            (&[NoSource, Overdue],                    Direct(REMOTE),       Join),

            (&[Lost, Alone],                          Direct(NEAR),         Join),
            (&[Lost, Alone, Overdue],                 Direct(NEAR),         GIVE_UP),
            (&[Lost, Alone, Passed, RequestFull],     Direct(NEAR),         GIVE_UP),

            (&[EnoughReplies],                        Direct(NEAR),         Join),
            (&[EnoughReplies, Passed],                Direct(NEAR),         Wait),
            (&[EnoughReplies, Passed, Lacks(SENDER)], Direct(NEAR),         Join),
            (&[EnoughReplies, Passed],                ZoneFetcher(FETCHER), Join),
            (&[EnoughReplies, Passed, FetcherPassed], Direct(SENDER),       Join),
        ];
        for (facts, recipient, expected) in table {
            assert_eq!(step(facts, Some(recipient)), expected, "{facts:?} {recipient:?}");
        }
    }
}
