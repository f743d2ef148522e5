//! Bounds the accepted connections that have not finished their handshake, in number and in processor time.
//!
//! A *stranger* is a source with which no handshake has succeeded lately. Strangers lose their places first, and have a
//! budget of their own, so that they cannot keep members from each other.

use core::future::poll_fn;
use core::net::{IpAddr, Ipv6Addr};
use core::pin::pin;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use crate::runtime::Runtime;
use crate::sync::latch::Latch;
use crate::sync::lock::lock;

#[derive(Default)]
pub(crate) struct Handshakes {
    pool: Mutex<Pool>,
    members: Budget,
    strangers: Budget,
}

#[derive(Default)]
struct Pool {
    /// By age.
    places: BTreeMap<u64, Place>,
    last: u64,
    per_source: BTreeMap<IpAddr, usize>,
    /// The addresses of members. When the first set is full, it replaces the second.
    proven: [BTreeSet<IpAddr>; 2],
}

struct Place {
    source: IpAddr,
    is_stranger: bool,
    is_silent: bool,
    evicted: Arc<Latch>,
}

/// A share of processor time for handshakes that do not succeed.
#[derive(Default)]
struct Budget {
    queue: async_lock::Mutex<()>,
    /// When the work so far will have been paid for.
    paid: Mutex<Option<Instant>>,
}

/// The place of one connection. Must be given to [`Handshakes::leave`].
pub(crate) struct Ticket {
    number: u64,
    is_stranger: bool,
    pub(crate) evicted: Arc<Latch>,
}

impl Handshakes {
    /// Gives a place to a new connection. If all are taken, evicts another one.
    pub(crate) fn enter(&self, ip: IpAddr) -> Ticket {
        let pool = &mut *lock(&self.pool);
        if pool.places.len() >= PENDING_MAX {
            let rank = |(number, place): &(&u64, &Place)| {
                (place.is_stranger, pool.per_source[&place.source], place.is_silent, core::cmp::Reverse(**number))
            };
            let worst = pool.places.iter().max_by_key(rank).map(|(number, _)| *number);
            worst.and_then(|number| pool.remove(number)).inspect(|place| place.evicted.raise());
        }

        let is_stranger = !pool.proven.iter().any(|proven| proven.contains(&ip));
        let source = source(ip);
        let evicted = Arc::<Latch>::default();
        pool.last += 1;
        *pool.per_source.entry(source).or_default() += 1;
        pool.places.insert(pool.last, Place { source, is_stranger, is_silent: true, evicted: evicted.clone() });
        Ticket { number: pool.last, is_stranger, evicted }
    }

    pub(crate) fn leave(&self, ticket: &Ticket) {
        lock(&self.pool).remove(ticket.number);
    }

    /// Notes that a member has shown its certificate at `ip`.
    pub(crate) fn prove(&self, ip: IpAddr) {
        let [new, old] = &mut lock(&self.pool).proven;
        if new.insert(ip) && new.len() >= PROVEN_MAX {
            *old = core::mem::take(new);
        }
    }

    /// Runs the expensive part of a handshake, once the budget allows. Its time is given back if it succeeds.
    pub(crate) async fn run<T, E>(
        &self,
        runtime: &impl Runtime,
        ticket: &Ticket,
        handshake: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        lock(&self.pool).places.entry(ticket.number).and_modify(|place| place.is_silent = false);
        let budget = if ticket.is_stranger { &self.strangers } else { &self.members };
        let mut turn = Some(budget.queue.lock().await);
        if let Some(free) = budget.free_at(runtime.now()) {
            runtime.sleep_until(free).await;
        }

        let mut handshake = pin!(handshake);
        let mut charged = Duration::ZERO;
        let result = poll_fn(|cx| {
            let began = runtime.now();
            let poll = handshake.as_mut().poll(cx);
            charged += budget.charge(began, runtime.now() - began);
            turn = None;
            poll
        });
        result.await.inspect(|_| budget.refund(charged))
    }
}

impl Pool {
    fn remove(&mut self, number: u64) -> Option<Place> {
        let place = self.places.remove(&number)?;
        if let Some(count) = self.per_source.remove(&place.source)
            && count > 1
        {
            self.per_source.insert(place.source, count - 1);
        }
        Some(place)
    }
}

impl Budget {
    /// When the next handshake may begin, if not now.
    fn free_at(&self, now: Instant) -> Option<Instant> {
        lock(&self.paid).and_then(|paid| paid.checked_sub(BURST)).filter(|free| *free > now)
    }

    fn charge(&self, now: Instant, busy: Duration) -> Duration {
        // The process may have been paused meanwhile.
        let price = busy.min(STEP_MAX) * SHARE;
        let mut paid = lock(&self.paid);
        *paid = Some(paid.map_or(now, |paid| paid.max(now)) + price);
        price
    }

    fn refund(&self, price: Duration) {
        let mut paid = lock(&self.paid);
        *paid = paid.and_then(|paid| paid.checked_sub(price));
    }
}

/// With IPv6, one host usually has all addresses of a /64.
fn source(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}

const PENDING_MAX: usize = 256;
const PROVEN_MAX: usize = 16 << 10;
/// Each budget is one part in so many of the time, with a burst that takes `BURST` to earn.
const SHARE: u32 = 4;
const BURST: Duration = Duration::from_millis(400);
const STEP_MAX: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    fn stays(tickets: &[Ticket]) -> usize {
        tickets.iter().filter(|ticket| !ticket.evicted.is_raised()).count()
    }

    #[test]
    fn no_number_of_strangers_evicts_a_member() {
        let (handshakes, member) = (Handshakes::default(), IpAddr::from([10, 0, 0, 1]));
        handshakes.prove(member);
        let members: Vec<_> = (0..100).map(|_| handshakes.enter(member)).collect();
        let strangers: Vec<_> = (0..2000_u32).map(|n| handshakes.enter(n.to_be_bytes().into())).collect();
        assert_eq!((stays(&members), stays(&strangers)), (100, PENDING_MAX - 100));
        members.iter().chain(&strangers).for_each(|ticket| handshakes.leave(ticket));
        assert!(lock(&handshakes.pool).per_source.is_empty());
    }

    #[test]
    fn one_network_evicts_only_its_own() {
        let handshakes = Handshakes::default();
        let joiner = handshakes.enter("fd00:1::1".parse().unwrap());
        let flood: Vec<_> = (0..2000).map(|n| handshakes.enter([0xfd00, 2, 0, 0, 0, 0, 0, n].into())).collect();
        assert_eq!((stays(&[joiner]), stays(&flood)), (1, PENDING_MAX - 1));
    }

    #[test]
    fn failed_handshakes_get_a_quarter_of_the_time() {
        let (budget, start, step) = (Budget::default(), Instant::now(), Duration::from_millis(1));
        let (mut now, mut done) = (start, 0);
        while now < start + Duration::from_secs(10) {
            now = budget.free_at(now).unwrap_or(now);
            budget.charge(now, step);
            (now, done) = (now + step, done + 1);
        }
        assert!((2500..=2605).contains(&done), "{done}");

        let budget = Budget::default();
        (0..10_000).for_each(|_| budget.refund(budget.charge(start, step)));
        assert_eq!(budget.free_at(start), None, "successful ones are free");
    }
}
