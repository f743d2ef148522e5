//! Whom to ask for the next event of a log (docs/protocol/repair.md 5). `gaps.rs` decides when.

use alloc::vec::Vec;

use crate::ids::MemberId;

/// Whom we would like to ask.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source<'a> {
    Informant(MemberId),
    /// A member near us, because the longest links are the most likely to be congested.
    Near,
    /// The member with this name.
    Sender(&'a [u8]),
    Any,
    /// A member of another zone, or else any.
    Far,
    /// The member of our zone that fetches from this one in our place, if that is in another zone.
    Importer(MemberId),
    /// A member of our zone, if this one is behind a strained border that many of us would ask across.
    Instead(MemberId),
}

/// How far a search has come. The sender is the surest source, but would be flooded if all began with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A member has just shown that it has the event.
    AskingInformant,
    AskingNear,
    /// The sender, or a member of another zone, because ours may lack the event as a whole.
    AskingFar,
    /// The sender and random members in turn.
    AskingAround,
    /// Enough members lack the event. Only the sender and the informant are left to confirm the loss.
    ConfirmingLoss,
}

#[derive(Debug, Default)]
pub(super) struct Search {
    tries: u32,
    /// The member that we have asked last, until it answers. It may have stopped, so another one is next.
    unanswered: Option<MemberId>,
    /// A member that probably has the event, and whether it is the next to be asked.
    informant: Option<MemberId>,
    is_informant_next: bool,
    /// The members that have answered without it.
    lacking: Vec<MemberId>,
    /// The members of our zone that do not fetch it for us.
    declined: Vec<MemberId>,
}

impl Search {
    /// The search for the event after this one. `was_asked` says whether our last request has included it.
    pub(super) fn for_next_event(&self, was_asked: bool) -> Self {
        Self {
            unanswered: if was_asked { self.unanswered } else { None },
            informant: self.informant,
            is_informant_next: self.is_informant_next,
            ..Self::default()
        }
    }

    /// Has this member asked next, whatever it has said before.
    pub(super) fn note_informant(&mut self, member: MemberId) {
        self.lacking.retain(|it| *it != member);
        self.declined.retain(|it| *it != member);
        self.informant = Some(member);
        self.is_informant_next = true;
    }

    /// Counts a try, in which there may have been nobody to ask.
    pub(super) fn note_asked(&mut self, member: Option<MemberId>) {
        self.tries += 1;
        self.unanswered = member;
        self.is_informant_next = false;
    }

    pub(super) const fn note_answered(&mut self) {
        self.unanswered = None;
    }

    /// Returns whether the member is a new witness of the loss, and a further one may be needed.
    pub(super) fn note_lacking(&mut self, member: MemberId) -> bool {
        if self.lacks(member) {
            return false;
        }
        self.lacking.push(member);
        self.lacking.len() <= WITNESSES
    }

    /// Returns whether that is news. If so, the try is repeated without this importer.
    pub(super) fn note_declined(&mut self, importer: MemberId) -> bool {
        if self.has_declined(importer) {
            return false;
        }
        self.declined.push(importer);
        self.tries = self.tries.saturating_sub(1);
        self.is_informant_next = self.informant.is_some();
        true
    }

    pub(super) fn forget_declined(&mut self) {
        self.declined.clear();
    }

    /// The best member to ask that has not said that it lacks the event. `choose` returns a live member of a source
    /// that is not among the given ones.
    pub(super) fn next_member(&self, sender: &[u8], choose: &mut impl Choose) -> Option<MemberId> {
        let mut best = |except: &[_]| self.sources(sender).into_iter().flatten().find_map(|it| choose(it, except));
        if let Some(silent) = self.unanswered
            && !self.is_informant_next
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

    /// The same for the informant.
    pub(super) fn has_informant(&self, choose: &mut impl Choose) -> bool {
        self.informant.is_some_and(|it| choose(Source::Informant(it), &self.lacking).is_some())
    }

    /// The member of our zone that is to fetch the event from `member` for us.
    pub(super) fn importer_from(&self, member: MemberId, choose: &mut impl Choose) -> Option<MemberId> {
        choose(Source::Importer(member), &self.declined)
    }

    /// A witness at home, if the border to `member` is better spared.
    pub(super) fn witness_instead_of(&self, member: MemberId, choose: &mut impl Choose) -> Option<MemberId> {
        choose(Source::Instead(member), &self.lacking)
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

    pub(super) fn has_enough_witnesses(&self) -> bool {
        self.phase() == Phase::ConfirmingLoss
    }

    const fn phase(&self) -> Phase {
        match self.tries {
            _ if self.lacking.len() >= WITNESSES => Phase::ConfirmingLoss,
            _ if self.is_informant_next => Phase::AskingInformant,
            ..NEAR_TRIES => Phase::AskingNear,
            NEAR_TRIES => Phase::AskingFar,
            _ => Phase::AskingAround,
        }
    }

    /// Whom to ask, the best first.
    fn sources<'a>(&self, sender: &'a [u8]) -> [Option<Source<'a>>; 2] {
        let informant = self.informant.map(Source::Informant);
        let sender = Some(Source::Sender(sender));
        let is_senders_turn = self.tries.is_multiple_of(2);
        match (self.phase(), is_senders_turn) {
            (Phase::AskingInformant, _) => [informant, Some(Source::Any)],
            (Phase::AskingNear, _) => [Some(Source::Near), Some(Source::Any)],
            (Phase::AskingFar, _) => [sender, Some(Source::Far)],
            (Phase::AskingAround, true) => [sender, Some(Source::Any)],
            (Phase::AskingAround, false) => [Some(Source::Any), None],
            (Phase::ConfirmingLoss, true) => [sender, informant],
            (Phase::ConfirmingLoss, false) => [informant, sender],
        }
    }
}

/// Returns a live member of a source that can be asked, and is not among the given ones.
pub(crate) trait Choose: FnMut(Source<'_>, &[MemberId]) -> Option<MemberId> {}

impl<F: FnMut(Source<'_>, &[MemberId]) -> Option<MemberId>> Choose for F {}

const NEAR_TRIES: u32 = 2;
/// If this many members lack an event, and so do its sender and our informant, nobody has it.
const WITNESSES: usize = 16;

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    #[test]
    fn the_order_of_the_sources() {
        let mut search = Search::default();
        let next = |search: &mut Search| {
            let best = search.sources(b"").into_iter().flatten().next();
            search.note_asked(None);
            format!("{:?}", best.unwrap())
        };
        assert_eq!([(); 5].map(|()| next(&mut search)), ["Near", "Near", "Sender([])", "Any", "Sender([])"]);
        search.note_informant(MemberId(99));
        assert!(next(&mut search).starts_with("Informant"));
        (0..WITNESSES as u32).for_each(|member| assert!(search.note_lacking(MemberId(member))));
        assert!(next(&mut search).starts_with("Sender") && next(&mut search).starts_with("Informant"));
    }
}
