//! Whom to ask for the next event of a log (docs/protocol/repair.md 5). `gaps.rs` decides when.
//! `node/event_fetch/sources.rs` finds a member for each [`Source`].

use alloc::vec::Vec;

use crate::ids::MemberId;

/// Whom we would like to ask.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source<'a> {
    /// A member that has shown that it has the event, by its head or by an answer that was cut short.
    KnownHolder(MemberId),
    /// A member near us, because the longest links are the most likely to be congested.
    Near,
    /// The member with this name.
    Sender(&'a [u8]),
    /// A random member.
    Any,
    /// A member of another zone, or else any.
    Far,
    /// The member of our zone that fetches from this one in our place, if that is in another zone.
    ZoneFetcher(MemberId),
    /// A member of our zone in place of this one, if that is behind a strained border that many of us would ask across.
    StandIn(MemberId),
}

/// How far a search has come. The sender is the surest source, but would be flooded if all began with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A member has just shown that it has the event.
    AskingHolder,
    AskingNear,
    /// The sender, or a member of another zone, because ours may lack the event as a whole.
    AskingFar,
    /// The sender and random members in turn.
    AskingAround,
    /// Enough members lack the event. Only the sender and the known holder are left to confirm the loss.
    ConfirmingLoss,
}

/// Whom we have asked for one event, and what they have said.
#[derive(Debug, Default)]
pub(super) struct SourceSearch {
    tries: u32,
    /// The member that we have asked last, until it answers. It may have stopped, so another one is next.
    unanswered: Option<MemberId>,
    /// The known holder, which probably has the event, and whether it is the next to be asked.
    holder: Option<MemberId>,
    is_holder_next: bool,
    /// The members that have given a negative reply: they have answered without the event.
    lacking: Vec<MemberId>,
    /// The zone fetchers that have declined to fetch it for us.
    declined: Vec<MemberId>,
}

impl SourceSearch {
    /// The search for the event after this one. `was_requested` says whether our last request has included it.
    pub(super) fn for_next_event(&self, was_requested: bool) -> Self {
        Self {
            unanswered: if was_requested { self.unanswered } else { None },
            holder: self.holder,
            is_holder_next: self.is_holder_next,
            ..Self::default()
        }
    }

    /// Makes this member the next to be asked, whatever it has said before.
    pub(super) fn note_holder(&mut self, member: MemberId) {
        self.lacking.retain(|it| *it != member);
        self.declined.retain(|it| *it != member);
        self.holder = Some(member);
        self.is_holder_next = true;
    }

    /// Counts a try, in which there may have been no member to ask.
    pub(super) fn note_asked(&mut self, member: Option<MemberId>) {
        self.tries += 1;
        self.unanswered = member;
        self.is_holder_next = false;
    }

    pub(super) const fn note_answered(&mut self) {
        self.unanswered = None;
    }

    /// Notes a negative reply. Returns whether it is the member's first, and one of the [`NEGATIVE_REPLIES`] needed.
    pub(super) fn note_lacking(&mut self, member: MemberId) -> bool {
        if self.lacks(member) {
            return false;
        }
        self.lacking.push(member);
        self.lacking.len() <= NEGATIVE_REPLIES
    }

    /// Notes that a zone fetcher has declined, and returns whether that is news. If so, the try does not count. It is
    /// repeated without this zone fetcher, and begins with the known holder if there is one.
    pub(super) fn note_declined(&mut self, fetcher: MemberId) -> bool {
        if self.has_declined(fetcher) {
            return false;
        }
        self.declined.push(fetcher);
        self.tries = self.tries.saturating_sub(1);
        self.is_holder_next = self.holder.is_some();
        true
    }

    pub(super) fn forget_declined(&mut self) {
        self.declined.clear();
    }

    /// The best member to ask that has not said that it lacks the event. A member that has not answered our last
    /// request is chosen again only if there is no other, or if a known holder is next.
    pub(super) fn next_member(&self, sender: &[u8], choose: &mut impl Choose) -> Option<MemberId> {
        let mut best = |except: &[_]| self.sources(sender).into_iter().flatten().find_map(|it| choose(it, except));
        if let Some(silent) = self.unanswered
            && !self.is_holder_next
            && let Some(other) = best(&[&self.lacking[..], &[silent]].concat())
        {
            return Some(other);
        }
        best(&self.lacking)
    }

    /// Whether the sender is in reach, and has not said that it lacks the event.
    pub(super) fn has_sender(&self, sender: &[u8], choose: &mut impl Choose) -> bool {
        choose(Source::Sender(sender), &self.lacking).is_some()
    }

    /// Whether the known holder is in reach, and has not said that it lacks the event.
    pub(super) fn has_holder(&self, choose: &mut impl Choose) -> bool {
        self.holder.is_some_and(|it| choose(Source::KnownHolder(it), &self.lacking).is_some())
    }

    /// The member of our zone that is to fetch the event from `member` for us.
    pub(super) fn zone_fetcher_for(&self, member: MemberId, choose: &mut impl Choose) -> Option<MemberId> {
        choose(Source::ZoneFetcher(member), &self.declined)
    }

    /// A member of our zone to ask instead of `member`, if the border to that one should be spared.
    pub(super) fn stand_in_for(&self, member: MemberId, choose: &mut impl Choose) -> Option<MemberId> {
        choose(Source::StandIn(member), &self.lacking)
    }

    pub(super) const fn tries(&self) -> u32 {
        self.tries
    }

    pub(super) fn lacks(&self, member: MemberId) -> bool {
        self.lacking.contains(&member)
    }

    pub(super) fn has_declined(&self, member: MemberId) -> bool {
        self.declined.contains(&member)
    }

    pub(super) fn has_enough_negative_replies(&self) -> bool {
        self.phase() == Phase::ConfirmingLoss
    }

    const fn phase(&self) -> Phase {
        match self.tries {
            _ if self.lacking.len() >= NEGATIVE_REPLIES => Phase::ConfirmingLoss,
            _ if self.is_holder_next => Phase::AskingHolder,
            ..NEAR_TRIES => Phase::AskingNear,
            NEAR_TRIES => Phase::AskingFar,
            _ => Phase::AskingAround,
        }
    }

    /// Whom to ask, the best first.
    fn sources<'a>(&self, sender: &'a [u8]) -> [Option<Source<'a>>; 2] {
        let holder = self.holder.map(Source::KnownHolder);
        let sender = Some(Source::Sender(sender));
        let is_senders_turn = self.tries.is_multiple_of(2);
        match (self.phase(), is_senders_turn) {
            (Phase::AskingHolder, _) => [holder, Some(Source::Any)],
            (Phase::AskingNear, _) => [Some(Source::Near), Some(Source::Any)],
            (Phase::AskingFar, _) => [sender, Some(Source::Far)],
            (Phase::AskingAround, true) => [sender, Some(Source::Any)],
            (Phase::AskingAround, false) => [Some(Source::Any), None],
            (Phase::ConfirmingLoss, true) => [sender, holder],
            (Phase::ConfirmingLoss, false) => [holder, sender],
        }
    }
}

/// Returns a live member of a source that can be asked, and is not among the given ones. Only a zone fetcher may be
/// among them, while the border is strained.
pub(crate) trait Choose: FnMut(Source<'_>, &[MemberId]) -> Option<MemberId> {}

impl<F: FnMut(Source<'_>, &[MemberId]) -> Option<MemberId>> Choose for F {}

/// This many tries go to near members, before the first to the sender.
const NEAR_TRIES: u32 = 2;
/// If this many members lack an event, and so do its sender and the known holder, we take it that no member has it.
const NEGATIVE_REPLIES: usize = 16;

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    #[test]
    fn the_order_of_the_sources() {
        let mut search = SourceSearch::default();
        let next = |search: &mut SourceSearch| {
            let best = search.sources(b"").into_iter().flatten().next();
            search.note_asked(None);
            format!("{:?}", best.unwrap())
        };
        assert_eq!([(); 5].map(|()| next(&mut search)), ["Near", "Near", "Sender([])", "Any", "Sender([])"]);
        search.note_holder(MemberId(99));
        assert!(next(&mut search).starts_with("KnownHolder"));
        (0..NEGATIVE_REPLIES as u32).for_each(|member| assert!(search.note_lacking(MemberId(member))));
        assert!(next(&mut search).starts_with("Sender") && next(&mut search).starts_with("KnownHolder"));
    }
}
