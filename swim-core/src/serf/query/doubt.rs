//! Keeps a request from starting after its sender has given up (docs/protocol/serf.md 10.9).
//!
//! A timeout is relative, so it says nothing about the time that a request has spent in queues, repeats, connections or
//! the socket of a paused process. The time of day in the stamp does, but only if both clocks agree. So the receiver
//! trusts it only as far as it shows a short way. Otherwise it asks the sender how long that still waits.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::order::HeldQuery;
use super::{PENDING_MAX, Queries, Return};
use crate::cx::Cx;
use crate::ids::Name;
use crate::time::Instant;
use crate::wire::serf::{Stamp, waiting};

/// The internal query that asks a sender how long it still waits.
pub(super) const QUERY: &[u8] = b"_serf_waiting";

/// The received requests whose senders we have asked.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    /// By the number in [`Asker::Doubt`](super::Asker::Doubt).
    pub(super) requests: BTreeMap<u64, Doubted>,
    last: u64,
}

#[derive(Debug)]
pub(super) struct Doubted {
    asked: Instant,
    stamp: Option<Stamp>,
    query: HeldQuery,
}

/// What to ask the sender of a request, as a [`QUERY`].
pub(super) struct Question {
    pub(super) number: u64,
    pub(super) to: Name,
    pub(super) payload: Vec<u8>,
    pub(super) timeout: Duration,
}

/// How long a request with this `timeout` has been on its way, by the time of day here and when it was `sent`. `None`
/// if it is late, or if the clocks differ.
pub(super) fn short_delay(now: Duration, sent: Duration, timeout: Duration) -> Option<Duration> {
    (now.abs_diff(sent) <= DELAY_MAX.min(timeout / DELAY_SHARE)).then(|| now.saturating_sub(sent))
}

impl Queries {
    /// Our answer to [`QUERY`]: how long we still wait for the answers to one of our queries.
    pub(super) fn waiting_answer(&self, now: Instant, question: &[u8]) -> Vec<u8> {
        let running = waiting::decode_question(question).and_then(|key| self.running.get(&key));
        let left = running.filter(|running| !running.is_settled()).map(|running| running.deadline - now);
        waiting::encode_answer(left.unwrap_or_default())
    }
}

impl Doubts {
    /// Keeps a request until its sender has answered the question that this returns. `None` if there is no room.
    pub(super) fn keep(&mut self, cx: &mut Cx<'_>, stamp: Option<Stamp>, query: HeldQuery) -> Option<Question> {
        if self.requests.len() >= PENDING_MAX {
            cx.stats.queries_over_limit += 1;
            return None;
        }
        self.last += 1;
        let Return { ltime, id, deadline, ref name, .. } = query.to;
        let (payload, timeout) = (waiting::encode_question(ltime, id), ASKED_FOR_MAX.min(deadline - cx.now));
        let question = Question { number: self.last, to: name.clone(), payload, timeout };
        self.requests.insert(self.last, Doubted { asked: cx.now, stamp, query });
        Some(question)
    }

    /// Ends a doubt. Returns the request if the `answer` of its sender, which may be empty, leaves it any time.
    pub(super) fn end(&mut self, cx: &mut Cx<'_>, number: u64, answer: &[u8]) -> Option<(Option<Stamp>, HeldQuery)> {
        let Doubted { asked, stamp, mut query } = self.requests.remove(&number)?;
        // The sender has answered after we asked, so this is never later than its own deadline.
        query.to.deadline = query.to.deadline.min(asked + waiting::decode_answer(answer).unwrap_or_default());
        let is_wanted = query.to.deadline > cx.now;
        cx.stats.queries_old += u64::from(!is_wanted);
        is_wanted.then_some((stamp, query))
    }
}

/// A delay is short up to this time, and up to one part in `DELAY_SHARE` of the timeout.
const DELAY_MAX: Duration = Duration::from_millis(500);
const DELAY_SHARE: u32 = 8;
/// So that the requests of a sender that is gone do not take the room of others for their whole timeout.
const ASKED_FOR_MAX: Duration = Duration::from_mins(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_delay_is_trusted() {
        let ms = Duration::from_millis;
        for (now, timeout, delay) in [
            (10_000, 2000, Some(0)),
            (10_250, 2000, Some(250)),
            (10_251, 2000, None),
            (9750, 2000, Some(0)),
            (9749, 2000, None),
            (10_500, 60_000, Some(500)),
            (10_501, 60_000, None),
        ] {
            assert_eq!(short_delay(ms(now), ms(10_000), ms(timeout)), delay.map(ms), "{now} {timeout}");
        }
    }
}
