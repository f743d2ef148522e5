//! The rules by which members elect a leader.
//!
//! Each member has one vote, which it gives to one candidate for the length of a *lease*. The candidate that holds the
//! votes of a majority leads, and renews them several times during each lease. Any two majorities have a member in
//! common, and that member does not vote for a second candidate before the lease of the first is over. So there are
//! never two leaders at the same time, even if messages are lost or delayed or members are cut off, as long as the
//! members' clocks run at about the same speed.
//!
//! - For the candidate, a lease begins when it asks for the vote; for the voter, when the request arrives. So the
//!   candidate stops leading before the voter can vote for another one.
//! - A member that has just started may have voted before a crash. So it does not vote until a full lease has passed.
//! - Members stand in the order of their names, a moment apart. So the first usually has all votes before the next
//!   asks.
//! - The votes may be split between several candidates. A candidate without a majority gives its votes back when it
//!   learns of one whose name sorts before its own or that has a majority, or after a whole lease. It then rests for a
//!   time that differs from member to member, so that the same candidates do not split the votes again.
//! - A member probably cannot hear the leader if it gives up again and again, if its candidate has lost, or if its vote
//!   for a live member expires. Among many participants, it then rests longer, and asks only a few until it gets votes.
//! - A candidate that has gained a majority chooses its *fencing token*: higher than any that it or its voters know,
//!   and at least the time of day, which helps if they have all forgotten. It then asks again, and leads only when a
//!   majority has answered a request with the token. So the majority of the next leader includes a member that knows
//!   it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use crate::election::participants::Participants;
use crate::ids::Name;
use crate::time::Instant;
use crate::wire::election::{Message, RUN_MARK, SIZE_MAX, Terms, round_lease};

/// One member's part in an election. In all methods, `peers` are the other live members, in the order of their names.
#[derive(Debug)]
pub(crate) struct Election {
    own: Name,
    /// A random number that distinguishes this `Election` from earlier ones of the same member, such as one before a
    /// restart.
    run: u64,
    /// The `number` in a message is the time since this moment, in nanoseconds.
    origin: Instant,
    lease: Duration,
    /// The number of members that may vote.
    size: usize,
    vote: Option<Vote>,
    abstains_until: Instant,
    candidacy: Option<Candidacy>,
    /// This member does not become a candidate before this time, because another member may hold its vote until then.
    stands_at: Instant,
    /// After giving up a candidacy, this member does not become a candidate again before this time.
    rests_until: Instant,
    /// When this member has last given up without a majority, and when before that. Other signs of a rival set both.
    defeats: [Option<Instant>; 2],
    pub(super) participants: Participants,
    /// How many other members have to vote for this one. Changed only by [`review`](Self::review).
    votes_needed: usize,
    /// The highest fencing token that this member knows.
    token: u64,
}

/// To whom this member has given its vote.
#[derive(Clone, Debug)]
struct Vote {
    holder: Name,
    run: u64,
    /// The highest `number` of the requests that this member has answered with this vote.
    number: u64,
    until: Instant,
}

impl Vote {
    fn is_for(&self, holder: &Name, run: u64) -> bool {
        self.holder == *holder && self.run == run
    }
}

/// The state of this member as a candidate or as the leader.
#[derive(Debug)]
struct Candidacy {
    began: Instant,
    /// When this member last led, or when the candidacy began if it has not led yet.
    last_led: Instant,
    /// When to ask for votes again.
    next: Instant,
    /// When to repeat the request to the members that have not answered, unless this member leads by then.
    retry: Instant,
    /// How many times this member has asked for votes, without the repetitions.
    rounds: u32,
    votes: BTreeMap<Name, Granted>,
    asked: BTreeSet<Name>,
    /// The fencing token, and when it was chosen. `None` unless this member has had a majority ever since.
    token: Option<(u64, Instant)>,
}

/// The vote of another member for this one.
#[derive(Clone, Copy, Debug)]
struct Granted {
    asked: Instant,
    /// Until when this member may rely on the vote.
    until: Instant,
}

/// Sends a message to the member with this name.
pub(crate) type Send<'a> = dyn FnMut(&Name, Message<'_>) + 'a;

impl Election {
    pub(crate) fn new(own: Name, random: u32, lease: Duration, size: usize, now: Instant) -> Self {
        let (lease, size) = (round_lease(lease), size.min(SIZE_MAX));
        Self {
            own,
            run: RUN_MARK << 32 | u64::from(random),
            origin: now,
            lease,
            size,
            vote: None,
            abstains_until: now + lease,
            candidacy: None,
            stands_at: now + lease,
            rests_until: now,
            defeats: [None; 2],
            participants: Participants::new(size, lease, now),
            votes_needed: size / 2,
            token: 0,
        }
    }

    /// Goes on with other settings. The votes and the token stay, and so does what we know of the others' settings.
    pub(super) fn resize(&mut self, now: Instant, lease: Duration, size: usize) {
        (self.lease, self.size) = (round_lease(lease), size.min(SIZE_MAX));
        self.abstains_until = self.abstains_until.max(self.origin + self.lease);
        self.participants.resize(now, self.lease, self.size);
    }

    /// The voters' clocks may have gone on for this long while ours stood still. Our own vote is left alone.
    pub(super) fn shorten_lease(&mut self, now: Instant, slept: Duration) {
        let Some(candidacy) = self.candidacy.as_mut().filter(|_| !slept.is_zero()) else { return };
        for vote in candidacy.votes.values_mut() {
            vote.until = now + (vote.until - now).saturating_sub(slept);
        }
        // Answers that are on their way are just as old, so ask anew.
        (candidacy.began, candidacy.next) = (now + TICK, now + TICK);
    }

    /// This member's fencing token, and the time until which it leads. `None` if it does not lead.
    pub(crate) fn leads(&self, now: Instant) -> Option<(u64, Instant)> {
        let (token, chosen) = self.candidacy.as_ref()?.token?;
        Some((token, self.majority_until(now, chosen)?))
    }

    /// The member that has this member's vote, which may be this member itself, and until when.
    pub(super) fn choice(&self, now: Instant) -> Option<(&Name, Instant)> {
        self.vote.as_ref().filter(|vote| now < vote.until).map(|vote| (&vote.holder, vote.until))
    }

    /// The member that leads, as far as this one can tell. A member of 0.1.1 does not say whether it has a majority.
    pub(super) fn leader(&self, now: Instant) -> Option<&Name> {
        self.choice(now).map(|(holder, _)| holder).filter(|holder| match self.participants.known.get(*holder) {
            Some(other) => other.terms.is_none_or(|terms| terms.has_majority),
            None => self.leads(now).is_some(),
        })
    }

    /// Asks for votes, and searches for participants, if either is due. `time_of_day` is the lowest fencing token that
    /// this member may choose. Returns when to call again.
    pub(crate) fn tick(&mut self, now: Instant, time_of_day: u64, peers: &[Name], send: &mut Send<'_>) -> Instant {
        self.review(now);
        let next = self.stand(now, time_of_day, peers, send);
        let (sought, seeks_at) = self.participants.seek(now, peers);
        let terms = self.terms(now);
        sought.iter().for_each(|peer| send(peer, Message::Seek(terms)));
        next.min(seeks_at)
    }

    /// Ends this member's candidacy and gives all votes back. After a pause, the member may become a candidate again.
    pub(crate) fn give_up(&mut self, now: Instant, send: &mut Send<'_>) {
        let Some(Candidacy { votes, asked, token, .. }) = self.candidacy.take() else { return };
        let tells_all = token.is_some() || !self.keeps_losing(now);
        self.defeats = if token.is_some() { [None; 2] } else { [Some(now), self.defeats[0]] };
        self.vote.take_if(|vote| vote.holder == self.own);
        let rest = self.lease / 3 + self.lease / 96 * (self.run % 64) as u32;
        self.rests_until = now + rest * if tells_all { 1 } else { self.crowd() };
        // A request may have left at this very moment, and a `Release` gives back only earlier ones.
        let (run, number) = (self.run, self.number(now + TICK * 2));
        // Notify the voters first, because there may not be room for all messages. Also notify the other participants,
        // because they may have voted without our knowledge: their answers may be lost or late.
        let others = self.participants.known.keys().filter(|name| !votes.contains_key(*name));
        let others = others.filter(|name| tells_all || asked.contains(*name));
        let copies = (1..RELEASES).flat_map(|_| votes.keys().take(token.map_or(SPARE, |_| usize::MAX)));
        votes.keys().chain(others).chain(copies).for_each(|peer| send(peer, Message::Release { run, number }));
    }

    pub(crate) fn handle(
        &mut self,
        now: Instant,
        from: &Name,
        message: Message<'_>,
        peers: &[Name],
        send: &mut Send<'_>,
    ) {
        self.review(now);
        let sender = self.participants.hear(now, from, peers);
        match message {
            // The candidate does not know yet that we understand terms. Without them, its request may be unsafe.
            Message::Ask { run, terms: None, .. } if run >> 32 == RUN_MARK => {
                return send(from, Message::Here(self.terms(now)));
            }
            // The request has been overtaken by the `Release` that follows it.
            Message::Ask { run, number, .. }
                if sender.released.is_some_and(|last| last.0 == run && number < last.1) =>
            {
                return;
            }
            Message::Ask { terms, .. } => (sender.terms, sender.released) = (terms, None),
            Message::Vote { terms, .. } | Message::Seek(terms) | Message::Here(terms) => sender.terms = terms,
            Message::Release { run, number } => sender.released = Some((run, number)),
            Message::Refuse { .. } => {}
        }
        let terms = sender.terms;
        self.token = self.token.max(terms.map_or(0, |terms| terms.token));
        // If the sender has a longer lease, we may have had the same before a restart, and have voted with it.
        let abstains = now < self.abstains_until
            || terms.is_some_and(|terms| terms.lease > self.lease && now < self.origin + terms.lease);
        match message {
            // Do not vote for a candidate that this member believes to be dead, because the vote could not be sent.
            Message::Ask { run, number, terms } if !abstains && peers.binary_search(from).is_ok() => {
                // A member of 0.1.1 does not say whether it has a majority, so it may have one.
                if !self.has_majority(now) && (*from < self.own || terms.is_none_or(|terms| terms.has_majority)) {
                    self.give_up(now, send);
                }
                let has_lost = terms.is_some_and(|terms| !terms.has_majority) && self.leads(now).is_some();
                let terms = terms.and_then(|_| self.terms(now));
                match self.vote.as_ref().filter(|vote| now < vote.until) {
                    Some(vote) if !vote.is_for(from, run) => {
                        let holder = vote.holder.clone();
                        send(from, Message::Refuse { holder: holder.as_bytes() });
                        // The holder may have given up, and its `Release` may be lost. Then it answers with another.
                        if self.participants.known.get(&holder).is_some_and(|holder| holder.terms.is_some()) {
                            let (run, number) = (vote.run, vote.number);
                            send(&holder, Message::Vote { run, number, terms: self.terms(now) });
                        }
                        if has_lost {
                            send(from, Message::Ask { run: self.run, number: self.number(now), terms });
                        }
                    }
                    vote => {
                        // Keep the highest number. If a delayed request lowered it, an old `Release` that arrives even
                        // later would take back a vote on which the candidate still relies.
                        let latest = vote.map_or(number, |vote| vote.number.max(number));
                        self.vote = Some(Vote { holder: from.clone(), run, number: latest, until: now + self.lease });
                        send(from, Message::Vote { run, number, terms });
                    }
                }
            }
            Message::Vote { run, number, .. } if run == self.run && !abstains => self.count(now, from, number, send),
            Message::Refuse { holder } => {
                // The holder takes part, too, even if its own messages have been lost.
                let known = peers.iter().find(|peer| peer.as_bytes() == holder);
                let known = known.map(|name| self.participants.known.entry(name.clone()).or_default());
                // If it has given up, the voter is about to learn that as well. But if that was long ago, it has stood
                // again, and its requests do not reach us.
                let is_recent = |heard: Instant| now - heard < self.lease;
                let is_rival = known.is_none_or(|it| it.released.is_none() || !it.heard.is_some_and(is_recent));
                if is_rival && !self.has_majority(now) && holder < self.own.as_bytes() {
                    self.give_up(now, send);
                }
            }
            Message::Release { run, number } => {
                let is_meant = |vote: &mut Vote| vote.is_for(from, run) && vote.number < number;
                if self.vote.take_if(is_meant).is_some() {
                    self.stands_at = now + TICK * 2;
                    // A candidate that has lost has met a rival, and so would we.
                    self.defeats = [terms.is_some_and(|terms| !terms.has_majority).then_some(now); 2];
                    if !self.keeps_losing(now) {
                        self.rests_until = now;
                    }
                }
            }
            Message::Seek(_) => send(from, Message::Here(self.terms(now))),
            Message::Ask { .. } | Message::Vote { .. } | Message::Here(_) => {}
        }
    }

    /// Discards the token if the majority is lost, because another member may lead before this one regains it. Then
    /// adapts the majority to the participants.
    fn review(&mut self, now: Instant) {
        let needed = self.participants.votes_needed(now);
        self.votes_needed = self.votes_needed.max(needed);
        // A higher token shows that another member has had a majority, perhaps while our clock stood still.
        let is_outdated = self.candidacy.as_ref().and_then(|it| it.token).is_some_and(|(token, _)| token < self.token);
        if (is_outdated || !self.has_majority(now))
            && let Some(candidacy) = &mut self.candidacy
        {
            candidacy.token = None;
        }
        self.votes_needed = needed;
    }

    /// Becomes a candidate or remains one, unless another member has this member's vote. Returns when to call again.
    fn stand(&mut self, now: Instant, time_of_day: u64, peers: &[Name], send: &mut Send<'_>) -> Instant {
        if let Some(vote) = self.vote.as_ref().filter(|vote| vote.holder != self.own && now < vote.until) {
            // Wait until the vote expires. If the candidate still wants the vote, it asks again before that, which
            // extends the vote.
            self.stands_at = vote.until;
            self.give_up(now, send);
            return self.stands_at;
        }
        if self.candidacy.is_none() {
            let rank = self.participants.live(peers).take_while(|(name, _)| **name < self.own).count() as u32;
            // The first has often been the leader, and is leaving. So the second need not wait for it.
            let rank = rank.saturating_sub(1);
            let stands_at =
                self.stands_at.max(self.abstains_until).max(self.rests_until) + self.lease / TURNS * rank.min(TURNS);
            if now < stands_at {
                return stands_at;
            }
            // The last holder of our vote may still lead, and only we do not hear it.
            if self.vote.as_ref().is_some_and(|vote| peers.binary_search(&vote.holder).is_ok()) {
                self.defeats = [Some(now); 2];
            }
        }
        let (run, number) = (self.run, self.number(now));
        self.vote = Some(Vote { holder: self.own.clone(), run, number, until: now + self.lease });
        let has_majority = self.has_majority(now);
        let candidacy = self.candidacy.get_or_insert_with(|| Candidacy::new(now));
        if has_majority && candidacy.token.is_none() {
            self.token = self.token.saturating_add(1).max(time_of_day);
            // Only answers to later requests show that the voter knows the token.
            (candidacy.token, candidacy.retry) = (Some((self.token, now + TICK)), now);
            candidacy.last_led = now;
        }
        self.ask(now, peers, send)
    }

    /// Asks for votes if that is due, or gives up. Returns when to call again.
    fn ask(&mut self, now: Instant, peers: &[Name], send: &mut Send<'_>) -> Instant {
        let (leads, terms, run) = (self.leads(now).is_some(), self.terms(now), self.run);
        let keeps_losing = self.keeps_losing(now);
        let Some(candidacy) = &mut self.candidacy else { return now };
        if leads {
            candidacy.last_led = now;
        } else if now - candidacy.last_led > self.lease {
            self.give_up(now, send);
            return self.rests_until;
        }
        let lease = self.participants.lease_min();
        let is_hopeful = !keeps_losing || !candidacy.votes.is_empty();
        let is_hurried = !leads && is_hopeful && now - candidacy.last_led < lease / 3;
        let is_round = now >= candidacy.next;
        if is_round || is_hurried && now >= candidacy.retry {
            if is_round {
                (candidacy.next, candidacy.rounds) = (now + lease / ROUNDS, candidacy.rounds + 1);
            }
            let since = candidacy.token.map_or(candidacy.began, |(_, chosen)| chosen);
            let number = (now.max(since) - self.origin).as_nanos() as u64;
            // A leader rarely asks members that have never voted for it, because they may no longer take part.
            let asks_all = !leads || candidacy.rounds.is_multiple_of(ROUNDS / 2);
            let has_voted =
                |name: &Name| candidacy.votes.get(name).is_some_and(|vote| vote.asked >= since && now < vote.until);
            // The others probably vote for a rival, or are behind a link that more requests would only congest.
            let missing = self.votes_needed.saturating_sub(candidacy.votes.keys().filter(|it| has_voted(it)).count());
            let hoped_for = if keeps_losing { missing.min(candidacy.votes.len() * 2) } else { missing };
            let mut quota = if leads { usize::MAX } else { hoped_for * 2 + SPARE };
            let sought = if keeps_losing { 1 } else { SPARE * 2 };
            let (mut all, mut asked) = (Vec::from_iter(self.participants.live(peers)), 0);
            let first = candidacy.rounds.saturating_sub(1) as usize * SPARE * 2 % all.len().max(1);
            all.rotate_left(first);
            // Many voters take turns, unless an answer is missing. That cuts the traffic, and its bursts.
            let shifts = if leads { (1 + all.len() / SPARE / 3).min(ROUNDS as usize / 2) } else { 1 };
            let mut resting = all.len() - all.len() / shifts;
            let rest = lease / ROUNDS * (shifts as u32 * 2 - 1) / 2;
            if shifts > 1 {
                all.sort_by_cached_key(|(name, _)| Reverse(candidacy.votes.get(*name).map(|vote| vote.asked)));
            }
            for (name, participant) in all {
                let is_fresh = |vote: &Granted| vote.asked >= since && now - vote.asked < rest;
                if resting > 0 && candidacy.votes.get(name).is_some_and(is_fresh) {
                    resting -= 1;
                    continue;
                }
                let is_courted = asks_all && !has_voted(name) && quota > 0;
                quota -= usize::from(is_courted);
                let is_voter = if shifts > 1 { has_voted(name) } else { candidacy.votes.contains_key(name) };
                if is_round && is_voter || is_courted {
                    send(name, Message::Ask { run, number, terms: participant.terms.and(terms) });
                    candidacy.asked.extend((!leads).then(|| name.clone()));
                    asked += 1;
                }
                if is_round && is_courted && !is_hurried && participant.terms.is_some() && asked <= sought {
                    send(name, Message::Seek(terms)); // It may have restarted as 0.1.1, which ignores our requests.
                }
            }
            candidacy.retry = now + (RETRY * (1 + asked / SPARE / 2) as u32).max((now - candidacy.last_led) / 4);
            // A participant that the leader does not ask becomes a candidate, and finds the leader in this way.
            if is_round && !leads {
                self.participants.strangers(peers).iter().for_each(|name| send(name, Message::Seek(terms)));
            }
        }
        if is_hurried { candidacy.next.min(candidacy.retry) } else { candidacy.next }
    }

    /// Counts the answer to our request with this `number`.
    fn count(&mut self, now: Instant, voter: &Name, number: u64, send: &mut Send<'_>) {
        let Some(candidacy) = &mut self.candidacy else {
            // Give the vote back once more. A later request has a higher number, so this cannot affect it.
            return send(voter, Message::Release { run: self.run, number: self.number(now) });
        };
        // Ignore a vote that was requested in an earlier candidacy, because this member has already given it back.
        let asked = self.origin + Duration::from_nanos(number);
        if !(candidacy.began..=now + TICK).contains(&asked) {
            return;
        }
        // A tenth of the lease is a safety margin for clocks that run at different speeds.
        let until = asked + self.participants.lease_min() * 9 / 10;
        let last = candidacy.votes.entry(voter.clone()).or_insert(Granted { asked, until });
        if asked > last.asked {
            *last = Granted { asked, until };
        }
    }

    fn keeps_losing(&self, now: Instant) -> bool {
        self.participants.known.len() > SPARE
            && self.defeats[1].is_some_and(|at| now - at < self.lease * 3 * self.crowd())
    }

    /// How much longer a member rests if it keeps losing. Among many, another one is soon ready.
    fn crowd(&self) -> u32 {
        (self.participants.known.len() / SPARE / 2).clamp(1, 8) as u32
    }

    fn has_majority(&self, now: Instant) -> bool {
        self.majority_until(now, self.origin).is_some()
    }

    /// Until when this member has a majority, counting only the votes that it has requested `since` then.
    fn majority_until(&self, now: Instant, since: Instant) -> Option<Instant> {
        let own = self.vote.as_ref().filter(|vote| vote.holder == self.own)?.until;
        let votes = self.candidacy.iter().flat_map(|candidacy| candidacy.votes.values());
        let mut ends: Vec<_> = votes.filter(|vote| vote.asked >= since).map(|vote| vote.until).collect();
        ends.sort_unstable_by(|a, b| b.cmp(a));
        let until = match self.votes_needed {
            0 => own,
            others => *ends.get(others - 1)?,
        };
        (now < until).then_some(until)
    }

    fn terms(&self, now: Instant) -> Option<Terms> {
        Some(Terms { size: self.size, lease: self.lease, token: self.token, has_majority: self.has_majority(now) })
    }

    fn number(&self, now: Instant) -> u64 {
        (now - self.origin).as_nanos() as u64
    }
}

impl Candidacy {
    fn new(now: Instant) -> Self {
        let (votes, asked) = (BTreeMap::new(), BTreeSet::new());
        Self { began: now, last_led: now, next: now, retry: now, rounds: 0, votes, asked, token: None }
    }
}

/// How many times a candidate or leader asks for votes during one lease. It asks more than once because messages may be
/// lost.
const ROUNDS: u32 = 6;

/// How many members get their turn to stand during one lease.
const TURNS: u32 = 100;

/// How soon a new candidate repeats a request that was not granted. It does so for a third of a lease, less and less
/// often, and less often if it has asked many.
const RETRY: Duration = Duration::from_millis(40);

/// A candidate asks this many members, and two for each vote that it lacks.
const SPARE: usize = 8;

/// Orders two things that happen at the same reading of the clock.
const TICK: Duration = Duration::from_nanos(1);

/// How many copies of a `Release` each voter of a leader gets. A member that leaves cannot repeat it later.
const RELEASES: u32 = 4;

#[cfg(test)]
mod tests;
