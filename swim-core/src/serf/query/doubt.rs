//! Keeps a request from starting after its sender has given up (docs/protocol/serf.md 10.9).
//!
//! A timeout is relative, so it says nothing about the time that a request has spent in queues, repeats, connections or
//! the socket of a paused process. The time of day in the stamp does, but only if both clocks agree. So the receiver
//! trusts it only as far as it shows a short way. Otherwise it asks the sender how long that still waits.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::order::HeldQuery;
use super::{Asker, PENDING_MAX, Queries, Query, QueryKey, Return};
use crate::cx::Cx;
use crate::serf::Serf;
use crate::swim::Swim;
use crate::time::Instant;
use crate::wire::serf::{Stamp, waiting};

/// The internal query that asks a sender how long it still waits.
pub(super) const QUERY: &[u8] = b"_serf_waiting";

/// The received requests whose senders we have asked.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    /// By the number in [`Asker::Doubt`].
    pub(super) requests: BTreeMap<u64, Doubted>,
    last: u64,
}

#[derive(Debug)]
pub(super) struct Doubted {
    asked: Instant,
    stamp: Option<Stamp>,
    query: HeldQuery,
}

/// How long a request with this `timeout` has been on its way, by the time of day here and when it was `sent`. `None`
/// if it is late, or if the clocks differ.
pub(super) fn short_delay(now: Duration, sent: Duration, timeout: Duration) -> Option<Duration> {
    (now.abs_diff(sent) <= DELAY_MAX.min(timeout / DELAY_SHARE)).then(|| now.saturating_sub(sent))
}

impl Queries {
    /// How long we still wait for the answers to one of our queries.
    fn time_left(&self, now: Instant, key: QueryKey) -> Duration {
        let running = self.running.get(&key).filter(|running| !running.is_settled());
        running.map_or(Duration::ZERO, |running| running.deadline - now)
    }
}

impl Serf {
    /// Keeps a request until its sender has said that it still waits.
    pub(super) fn doubt(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, stamp: Option<Stamp>, query: HeldQuery) {
        let doubts = &mut self.queries.doubts;
        if doubts.requests.len() >= PENDING_MAX {
            cx.stats.queries_over_limit += 1;
            return;
        }
        let Return { ltime, id, deadline, .. } = query.to;
        let sender = query.to.name.clone();
        doubts.last += 1;
        let number = doubts.last;
        doubts.requests.insert(number, Doubted { asked: cx.now, stamp, query });

        let question = Query {
            name: QUERY,
            payload: Some(&waiting::encode_question(ltime, id)),
            filter_nodes: &[sender.as_bytes()],
            timeout: Some(ASKED_FOR_MAX.min(deadline - cx.now)),
            ..Query::default()
        };
        if self.ask(cx, swim, &question, Asker::Doubt(number)).is_err() {
            self.drop_doubted(cx, number);
        }
    }

    /// Our answer to [`QUERY`].
    pub(super) fn waiting_answer(&self, now: Instant, question: &[u8]) -> Vec<u8> {
        let left = waiting::decode_question(question).map(|key| self.queries.time_left(now, key));
        waiting::encode_answer(left.unwrap_or_default())
    }

    /// Goes on with a request if the `answer` of its sender leaves it any time.
    pub(super) fn end_doubt(&mut self, cx: &mut Cx<'_>, swim: &mut Swim, number: u64, answer: &[u8]) {
        let Some(Doubted { asked, stamp, mut query }) = self.queries.doubts.requests.remove(&number) else { return };
        // The sender has answered after we asked, so this is never later than its own deadline.
        let left = waiting::decode_answer(answer).unwrap_or_default();
        query.to.deadline = query.to.deadline.min(asked + left);
        if query.to.deadline > cx.now {
            self.pass_on(cx, swim, stamp, query);
        } else {
            cx.stats.queries_old += 1;
        }
    }

    /// Gives a request up if its sender has not answered.
    pub(super) fn drop_doubted(&mut self, cx: &mut Cx<'_>, number: u64) {
        cx.stats.queries_old += u64::from(self.queries.doubts.requests.remove(&number).is_some());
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
