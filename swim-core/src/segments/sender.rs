//! The sending direction of a connection: cuts bytes into segments, and repeats each until it is acknowledged.
//!
//! A segment counts as lost when its timeout is over. The window halves at a loss, and grows with each ack, as TCP's
//! congestion window does (RFC 5681).

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use crate::path::rtt::RttEstimator;
use crate::rate::Backoff;
use crate::time::Instant;
use crate::wire::segment::{Ack, DATA_MAX, SPAN};

#[derive(Debug)]
pub(super) struct Sender {
    /// The bytes that have not been put into a segment yet.
    unsent: VecDeque<u8>,
    /// The segments that are not acknowledged, by their numbers.
    flights: BTreeMap<u32, Flight>,
    next_number: u32,
    window: Window,
    rtt: RttEstimator,
    /// When the window was last halved. Losses among the segments that were sent before have the same cause.
    last_loss: Instant,
    /// The number of such losses since the round trip was last measured.
    losses: u32,
    /// The shortest timeout, if the peer's answers wait in long queues. A new connection cannot measure that itself,
    /// because it repeats each segment long before the ack arrives.
    pub(super) queue_timeout: Duration,
}

#[derive(Debug, Default)]
struct Flight {
    data: Vec<u8>,
    /// How often the segment has been sent, and when last.
    copies: u32,
    sent: Instant,
    /// When to send it next.
    due: Instant,
}

/// How many segments may be on their way.
#[derive(Debug)]
struct Window {
    len: usize,
    /// After congestion, the acks since the window last grew. `None` during slow start.
    acks: Option<usize>,
}

impl Sender {
    pub(super) fn new() -> Self {
        Self {
            unsent: VecDeque::new(),
            flights: BTreeMap::new(),
            next_number: 1,
            window: Window { len: WINDOW_INITIAL, acks: None },
            rtt: RttEstimator::new(),
            last_loss: Instant::ZERO,
            losses: 0,
            queue_timeout: Duration::ZERO,
        }
    }

    /// A sender that begins with the empty segment 0, which asks for a token.
    pub(super) fn dialling() -> Self {
        Self { flights: [(0, Flight::default())].into(), ..Self::new() }
    }

    pub(super) fn push(&mut self, data: Vec<u8>) {
        if self.unsent.is_empty() {
            self.unsent = data.into();
        } else {
            self.unsent.extend(data);
        }
    }

    /// The number and the data of the next segment to send, which then counts as sent.
    pub(super) fn poll(&mut self, now: Instant) -> Option<(u32, &[u8])> {
        self.note_loss(now);
        let due = self.in_window().find(|(_, flight)| flight.due <= now).map(|(number, _)| *number);
        let number = due.or_else(|| self.cut_segment())?;

        let timeout = self.timeout();
        let flight = self.flights.get_mut(&number)?;
        flight.copies = flight.copies.saturating_add(1);
        flight.sent = now;
        flight.due = now + timeout;
        Some((number, &flight.data))
    }

    /// Returns the number of bytes that were not acknowledged before.
    pub(super) fn on_ack(&mut self, now: Instant, ack: Ack) -> usize {
        let mut len = 0;
        // The time and the number of copies of the acknowledged segment that was sent last.
        let mut latest = None;
        let mut highest = None;
        self.flights.retain(|number, flight| {
            let has_arrived = ack.covers(*number);
            if has_arrived {
                latest = latest.max(Some((flight.sent, flight.copies)));
                highest = Some(*number);
                len += flight.data.len();
                self.window.grow();
            }
            !has_arrived
        });

        // An ack does not say which of several copies has arrived, so only a single copy gives a round trip (Karn).
        if let Some((sent, 1)) = latest {
            self.rtt.note(now - sent);
            self.losses = 0;
        }
        // Later segments probably wait in the same queue, so their timeouts begin anew (RFC 6298, 5.3).
        if let Some(highest) = highest {
            let due = now + self.timeout();
            self.flights.range_mut(highest..).for_each(|(_, flight)| flight.due = flight.due.max(due));
        }
        len
    }

    /// When [`poll`](Self::poll) next has a segment to repeat.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.in_window().map(|(_, flight)| flight.due).min()
    }

    /// Whether all that was pushed has been acknowledged.
    pub(super) fn is_done(&self) -> bool {
        self.flights.is_empty() && self.unsent.is_empty()
    }

    /// What the receiver expects next if it has all bytes. If some were never sent, that is a number that it cannot
    /// expect.
    pub(super) fn end_number(&self) -> u32 {
        if self.unsent.is_empty() { self.next_number } else { 0 }
    }

    pub(super) fn check(&self) {
        assert!(self.flights.keys().all(|number| self.next_number - number <= SPAN), "an ack can cover each segment");
        assert!((WINDOW_MIN..=WINDOW_MAX).contains(&self.window.len));
    }

    /// After the window has shrunk, the later segments wait with their repetition.
    fn in_window(&self) -> impl Iterator<Item = (&u32, &Flight)> {
        self.flights.iter().take(self.window.len)
    }

    fn note_loss(&mut self, now: Instant) {
        let is_new_loss = |flight: &Flight| flight.copies > 0 && flight.due <= now && flight.sent >= self.last_loss;
        if self.in_window().any(|(_, flight)| is_new_loss(flight)) {
            // Before the first measurement, the path may only be long.
            self.window.halve(self.rtt.rto().is_some());
            self.last_loss = now;
            self.losses = self.losses.saturating_add(1);
        }
    }

    /// Puts the next bytes into a new segment, if there is room for one. Returns its number.
    fn cut_segment(&mut self) -> Option<u32> {
        let number = self.next_number;
        let oldest = self.flights.keys().next().copied().unwrap_or(number);
        if self.unsent.is_empty() || self.flights.len() >= self.window.len || number - oldest >= SPAN {
            return None;
        }
        // A tunnel that has used up the numbers stalls, and the node replaces it.
        self.next_number = number.checked_add(1)?;

        let data = self.unsent.drain(..DATA_MAX.min(self.unsent.len())).collect();
        if self.unsent.is_empty() {
            self.unsent = VecDeque::new(); // An idle tunnel must not keep the memory of a long message.
        }
        self.flights.insert(number, Flight { data, ..Flight::default() });
        Some(number)
    }

    /// The timeout doubles only at every second loss. On a lossy link, several losses in a row are common, and the
    /// stream has a deadline.
    fn timeout(&self) -> Duration {
        let first = self.rtt.rto().map_or(TIMEOUT_UNMEASURED, |rto| rto + HANDLING_TIME);
        Backoff::doubling(first, first.max(BACKOFF_MAX)).pause(self.losses / 2).max(self.queue_timeout)
    }
}

impl Window {
    /// Must be called for each acknowledged segment. The window doubles with each round trip at first, and after
    /// congestion grows by one.
    fn grow(&mut self) {
        if let Some(acks) = &mut self.acks {
            *acks += 1;
            if *acks < self.len {
                return;
            }
            *acks = 0;
        }
        self.len = WINDOW_MAX.min(self.len + 1);
    }

    fn halve(&mut self, is_congestion: bool) {
        self.len = WINDOW_MIN.max(self.len / 2);
        self.acks = is_congestion.then_some(0);
    }
}

/// About half of TCP's initial window, in bytes (RFC 6928).
const WINDOW_INITIAL: usize = 16;
/// Random loss must not stop a transfer, so the window never gets smaller.
const WINDOW_MIN: usize = 4;
const WINDOW_MAX: usize = SPAN as usize;
/// The timeout until a round trip has been measured.
const TIMEOUT_UNMEASURED: Duration = Duration::from_millis(100);
/// The time that the peer may take to handle a segment, beyond the measured round trips.
const HANDLING_TIME: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    fn with_segments(count: usize) -> Sender {
        let mut sender = Sender::new();
        sender.push(alloc::vec![0; count * DATA_MAX]);
        sender
    }

    fn polled(sender: &mut Sender, millis: u64) -> Vec<u32> {
        core::iter::from_fn(|| Some(sender.poll(at(millis))?.0)).collect()
    }

    fn up_to(expected: u32) -> Ack {
        Ack { expected, held: 0 }
    }

    #[test]
    fn the_window_doubles_until_a_loss_and_then_grows_by_one() {
        let mut sender = with_segments(1000);
        let mut now = 0;
        let mut round = |is_lost: bool| {
            let sent = polled(&mut sender, now);
            if is_lost {
                now += 1000;
            } else {
                now += 10;
                sender.on_ack(at(now), up_to(sender.next_number));
            }
            sent.len()
        };
        let lens = [false, false, false, false, true, true, true, true, true, true].map(&mut round);
        assert_eq!(lens, [16, 32, 64, 64, 64, 32, 16, 8, 4, 4]);

        let mut sender = with_segments(1000);
        sender.window.halve(true);
        let lens = [0, 10, 20].map(|now| {
            let sent = polled(&mut sender, now);
            sender.on_ack(at(now + 10), up_to(sender.next_number));
            sent.len()
        });
        assert_eq!(lens, [8, 9, 10]);
    }

    #[test]
    fn only_the_segments_that_are_missing_are_repeated() {
        let mut sender = with_segments(5);
        assert_eq!(polled(&mut sender, 0), [1, 2, 3, 4, 5]);
        sender.on_ack(at(1), Ack { expected: 2, held: 0b0110 });
        assert_eq!((polled(&mut sender, 99), sender.deadline()), (Vec::new(), Some(at(100))));
        assert_eq!(polled(&mut sender, 100), [2, 5]);
        assert!(!sender.is_done());
        sender.on_ack(at(101), up_to(6));
        assert!(sender.is_done() && sender.deadline().is_none());
    }

    #[test]
    fn segments_that_wait_in_a_growing_queue_are_not_repeated() {
        let mut sender = with_segments(10);
        assert_eq!(polled(&mut sender, 0).len(), 10);
        for number in 1..=10 {
            let now = u64::from(number) * 60;
            assert!(polled(&mut sender, now).is_empty(), "at {now} ms");
            sender.on_ack(at(now), up_to(number + 1));
        }
    }

    #[test]
    fn a_missing_segment_holds_the_sender_within_the_span_of_an_ack() {
        let mut sender = with_segments(1000);
        for _ in 0..10 {
            polled(&mut sender, 0);
            sender.on_ack(at(0), Ack { expected: 1, held: !1 });
        }
        assert_eq!(sender.next_number, 1 + SPAN);
    }

    #[test]
    fn a_silent_peer_gets_fewer_and_fewer_copies() {
        let mut sender = Sender::dialling();
        let times = [(); 13].map(|()| {
            let due = sender.deadline().unwrap();
            assert_eq!(sender.poll(due), Some((0, &[][..])));
            due
        });
        assert_eq!(times, [0, 100, 200, 400, 600, 1000, 1400, 2200, 3000, 4600, 6200, 8200, 10_200].map(at));
    }

    #[test]
    fn no_segment_is_repeated_while_it_may_wait_in_long_queues() {
        let mut sender = Sender { queue_timeout: Duration::from_secs(8), ..with_segments(2) };
        assert_eq!(polled(&mut sender, 0), [1, 2]);
        assert_eq!(sender.deadline(), Some(at(8000)));
    }

    #[test]
    fn a_repeated_segment_gives_no_round_trip() {
        for (copies, is_measured) in [(1, true), (2, false)] {
            let mut sender = with_segments(1);
            (0..copies).for_each(|copy| assert_eq!(polled(&mut sender, copy * 100), [1]));
            sender.on_ack(at(101), up_to(2));
            assert_eq!(sender.rtt.rto().is_some(), is_measured);
        }
    }

    #[test]
    fn the_numbers_do_not_wrap_around() {
        let mut sender = Sender { next_number: u32::MAX - 2, ..with_segments(5) };
        assert_eq!(polled(&mut sender, 0), [u32::MAX - 2, u32::MAX - 1]);
        sender.on_ack(at(1), up_to(u32::MAX));
        assert!(polled(&mut sender, 1).is_empty() && !sender.is_done());
    }
}
