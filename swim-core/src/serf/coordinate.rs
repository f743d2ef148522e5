//! Network coordinates, which estimate the round-trip time between two nodes without measuring it.
//!
//! Every node places itself in a space in which distances are round-trip times.
//!
//! The basic algorithm is Vivaldi (Dabek et al., SIGCOMM 2004), which moves nodes as if springs connected them. The
//! adjustment term is from Lee et al., "On Suitability of Euclidean Embedding for Host-Based Network Coordinate
//! Systems". The latency filter and gravity are from Ledlie et al., "Network Coordinates in the Wild", NSDI 2007. The
//! constants and the order of operations match HashiCorp's Serf (`coordinate/client.go`), so the same pings produce the
//! same floating-point values.

mod relay;

use alloc::vec::Vec;
use core::array;
use core::fmt;
use core::time::Duration;

use crate::cx::Cx;
use crate::ids::MemberId;
use crate::log::log_some;
use crate::outbox::AckForm;
use crate::rng::Rng;
use crate::roster::push_tight;
use crate::serf::Serf;
use crate::wire::serf::{self as wire, WireCoordinate};

/// The position of a node in the space of round-trip times. All of its numbers are finite. See
/// [`Node::coordinate`](crate::Node::coordinate).
///
/// The vector is the node's position in the core of the network. The height is the time that packets need to reach the
/// core through the node's access link, which all of its paths share. The adjustment corrects the error that remains
/// because round-trip times do not fit exactly into a Euclidean space.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Coordinate {
    vec: [f64; DIMENSIONS],
    error: f64,
    adjustment: f64,
    height: f64,
}

impl Coordinate {
    /// The initial coordinate: at the origin, with the maximum error.
    pub(crate) const ORIGIN: Self =
        Self { vec: [0.0; DIMENSIONS], error: ERROR_MAX, adjustment: 0.0, height: HEIGHT_MIN };

    /// Builds a coordinate from the parts returned by [`vec`](Self::vec), [`error`](Self::error),
    /// [`adjustment`](Self::adjustment) and [`height`](Self::height).
    ///
    /// # Errors
    ///
    /// Returns [`CoordinateError::Dimensions`] if `vec` does not have 8 components, and
    /// [`CoordinateError::InvalidValue`] if any part is infinite or NaN.
    ///
    /// # Examples
    ///
    /// ```
    /// use swim_core::Coordinate;
    /// use swim_core::serf::coordinate::CoordinateError;
    ///
    /// let here = Coordinate::from_parts(&[0.0; 8], 1.5, 0.0, 1e-5)?;
    /// assert_eq!(here.vec(), &[0.0; 8]);
    /// assert_eq!(Coordinate::from_parts(&[0.0; 3], 1.5, 0.0, 1e-5), Err(CoordinateError::Dimensions));
    /// assert_eq!(Coordinate::from_parts(&[f64::NAN; 8], 1.5, 0.0, 1e-5), Err(CoordinateError::InvalidValue));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn from_parts(vec: &[f64], error: f64, adjustment: f64, height: f64) -> Result<Self, CoordinateError> {
        let vec = vec.try_into().map_err(|_| CoordinateError::Dimensions)?;
        let coordinate = Self { vec, error, adjustment, height };
        if coordinate.is_finite() { Ok(coordinate) } else { Err(CoordinateError::InvalidValue) }
    }

    /// The estimated round-trip time between the nodes with these two coordinates, truncated to whole nanoseconds.
    ///
    /// The result is never negative, whatever the coordinates contain. It is the same in both directions, except for
    /// floating-point rounding.
    ///
    /// # Examples
    ///
    /// ```
    /// # use std::time::Duration;
    /// use swim_core::Coordinate;
    ///
    /// let here = Coordinate::from_parts(&[0.0; 8], 0.1, 0.0, 0.001)?;
    /// let there = Coordinate::from_parts(&[0.25, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0], 0.1, 0.0, 0.001)?;
    /// // Across the core, and through both access links.
    /// let estimate = here.distance_to(&there);
    /// assert!(estimate.abs_diff(Duration::from_millis(252)) < Duration::from_micros(1), "{estimate:?}");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn distance_to(&self, other: &Self) -> Duration {
        Duration::from_nanos(self.nanos_to(other).try_into().unwrap_or(0))
    }

    /// The node's position in an abstract space of eight dimensions, in seconds. The distance between two positions
    /// estimates the latency between the nodes, excluding the delay of each node's access link
    /// ([`height`](Self::height)).
    pub fn vec(&self) -> &[f64; 8] {
        &self.vec
    }

    /// The node's estimate of the relative error of its coordinate; 0 means exact. The local node's error is at most
    /// 1.5, but other nodes may claim any value.
    pub fn error(&self) -> f64 {
        self.error
    }

    /// Half of the average difference between this node's measured and predicted round-trip times, in seconds. It is
    /// negative if the measured times were shorter. The other nodes correct the other half with their own adjustments.
    pub fn adjustment(&self) -> f64 {
        self.adjustment
    }

    /// The part of each round trip that is spent on the node's own access link, in seconds. The local node's height is
    /// at least 10 µs, but other nodes may claim any value.
    pub fn height(&self) -> f64 {
        self.height
    }

    /// The distance in nanoseconds, as HashiCorp's Serf computes it. It is negative only if a peer claims a negative
    /// height.
    fn nanos_to(&self, other: &Self) -> i64 {
        let raw = self.raw_distance_to(other);
        let adjusted = raw + self.adjustment + other.adjustment;
        let seconds = if adjusted > 0.0 { adjusted } else { raw };
        (seconds * 1e9) as i64 // truncates, saturates
    }

    /// The distance in seconds, truncated to whole nanoseconds. Updates of a coordinate use this value, as in
    /// HashiCorp's Serf.
    fn seconds_to(&self, other: &Self) -> f64 {
        let nanos = self.nanos_to(other);
        (nanos / 1_000_000_000) as f64 + (nanos % 1_000_000_000) as f64 / 1e9
    }

    fn raw_distance_to(&self, other: &Self) -> f64 {
        magnitude(&difference(&self.vec, &other.vec)) + self.height + other.height
    }

    /// Moves this coordinate away from `other` by `force` seconds, or towards it if `force` is negative.
    fn apply(&mut self, rng: &mut Rng, force: f64, other: &Self) {
        let between = difference(&self.vec, &other.vec);
        let distance = magnitude(&between);
        if distance > ZERO_THRESHOLD {
            self.shift(&between, 1.0 / distance, force);
            let height = (self.height + other.height) * force / distance + self.height;
            // Do not use `max` here, because it would replace NaN with `HEIGHT_MIN`. NaN must be kept, because it
            // causes a reset of the coordinate.
            self.height = if height < HEIGHT_MIN { HEIGHT_MIN } else { height };
            return;
        }

        // Both nodes have the same coordinate, as all nodes do at first. Move in a random direction, so that the two
        // nodes choose different directions.
        let random: [f64; DIMENSIONS] = array::from_fn(|_| rng.f64_unit() - 0.5);
        let length = magnitude(&random);
        if length > ZERO_THRESHOLD {
            self.shift(&random, 1.0 / length, force);
        } else {
            self.vec[0] += force;
        }
    }

    fn shift(&mut self, direction: &[f64; DIMENSIONS], scale: f64, force: f64) {
        for (own, component) in self.vec.iter_mut().zip(direction) {
            *own += component * scale * force;
        }
    }

    fn is_finite(&self) -> bool {
        self.vec.iter().chain([&self.error, &self.adjustment, &self.height]).all(|part| part.is_finite())
    }

    /// Whether measurements with honest peers can still correct this coordinate.
    ///
    /// If a coordinate is farther than [`GRAVITY_REACH`] from the origin, gravity moves it past the origin. Beyond
    /// twice that distance, it even ends up farther away than before. If the error is negative, each update makes it
    /// more negative. Our coordinate can get into one of these states only if a peer sends false coordinates.
    fn is_recoverable(&self) -> bool {
        self.is_finite() && self.error >= 0.0 && Self::ORIGIN.seconds_to(self) <= GRAVITY_REACH
    }
}

/// Why a coordinate was rejected. The error messages are the same as in HashiCorp's Serf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CoordinateError {
    /// A number in the coordinate is infinite or NaN.
    #[error("coordinate is invalid")]
    InvalidValue,
    /// The position does not have 8 dimensions.
    #[error("dimensions aren't compatible")]
    Dimensions,
    /// The ping took more than 10 s.
    #[error(fmt = fmt_rtt)]
    RttOutOfRange {
        /// The measured round-trip time.
        rtt: Duration,
    },
}

fn fmt_rtt(rtt: &Duration, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str("round trip time not in valid range, duration ")?;
    fmt_as_go(*rtt, f)?;
    f.write_str(" is not a positive value less than 10s ")
}

/// The coordinates that a node knows: its own, and the last one received from each member that it has pinged.
///
/// For each member that has been pinged, this struct takes about 110 bytes, of which the coordinate takes 88. For each
/// other member, it takes four bytes. There are never more entries than members, because [`forget`](Self::forget) is
/// called for each forgotten member.
#[derive(Debug)]
pub(crate) struct Coordinates {
    local: MemberId,
    own: Coordinate,
    /// Ring buffer with the latest differences between measured and estimated round-trip times, in seconds. A
    /// difference is positive if the measured time was longer.
    excesses: [f64; ADJUSTMENT_WINDOW],
    excess_next: u8,
    resets: u64,
    peers: Vec<Peer>,
    /// Indexed by `MemberId`: the index of the member's entry in `peers`, or `NOWHERE` if it has none.
    by_member: Vec<u32>,
    /// The index in `peers` of the last coordinate that we have relayed.
    relayed: usize,
}

impl Coordinates {
    /// The coordinates of a node that has not measured anything yet. `local` is the node itself.
    pub(crate) fn new(local: MemberId) -> Self {
        Self {
            local,
            own: Coordinate::ORIGIN,
            excesses: [0.0; ADJUSTMENT_WINDOW],
            excess_next: 0,
            resets: 0,
            peers: Vec::new(),
            by_member: Vec::new(),
            relayed: 0,
        }
    }

    /// Updates our coordinate after an ack from `member`, whose coordinate is `other` and whose answer took `rtt`.
    /// Returns how far our coordinate has moved.
    ///
    /// # Errors
    ///
    /// [`CoordinateError::RttOutOfRange`] if `rtt` is more than 10 s. In this case, nothing changes. An `rtt` of zero
    /// is allowed.
    pub(crate) fn update(
        &mut self,
        rng: &mut Rng,
        member: MemberId,
        other: &Coordinate,
        rtt: Duration,
    ) -> Result<Duration, CoordinateError> {
        if rtt > RTT_MAX {
            return Err(CoordinateError::RttOutOfRange { rtt });
        }

        let before = self.own;
        let peer = self.peer_mut(member);
        peer.coordinate = *other;
        let rtt = peer.filter(rtt).as_secs_f64();

        self.stretch(rng, other, rtt);
        self.adjust(other, rtt);
        self.gravitate(rng);
        if !self.own.is_recoverable() {
            self.reset();
        }
        Ok(before.distance_to(&self.own))
    }

    /// Forgets the coordinate of `member` and the round-trip times measured to it.
    pub(crate) fn forget(&mut self, member: MemberId) {
        let Some(at) = self.find(member) else { return };
        self.by_member[member.index()] = NOWHERE;
        self.peers.swap_remove(at);
        // `swap_remove` has moved the last peer to the index `at`.
        if let Some(moved) = self.peers.get(at) {
            self.by_member[moved.member.index()] = at as u32;
        }
    }

    /// The coordinate of `member`, if it is the node itself, has been pinged, or another member has relayed it.
    pub(crate) fn get(&self, member: MemberId) -> Option<Coordinate> {
        if member == self.local { Some(self.own) } else { self.find(member).map(|at| self.peers[at].coordinate) }
    }

    /// The node's own coordinate. Every ack contains it, except those of the form [`AckForm::Bare`].
    pub(crate) fn own(&self) -> Coordinate {
        self.own
    }

    /// How often our own coordinate became unusable and was reset.
    pub(crate) fn resets(&self) -> u64 {
        self.resets
    }

    /// Moves our coordinate as if a spring connected it with `other`. The length of the spring at rest is the measured
    /// round-trip time (Vivaldi). The node with the larger error moves more.
    fn stretch(&mut self, rng: &mut Rng, other: &Coordinate, rtt: f64) {
        let distance = self.own.seconds_to(other);
        let rtt = at_least(rtt, ZERO_THRESHOLD);
        let wrongness = (distance - rtt).abs() / rtt;
        let weight = self.own.error / at_least(self.own.error + other.error, ZERO_THRESHOLD);
        let error = CE * weight * wrongness + self.own.error * (1.0 - CE * weight);
        self.own.error = if error > ERROR_MAX { ERROR_MAX } else { error };
        self.own.apply(rng, CC * weight * (rtt - distance), other);
    }

    /// Sets our adjustment from the last [`ADJUSTMENT_WINDOW`] differences between measured and estimated times.
    fn adjust(&mut self, other: &Coordinate, rtt: f64) {
        self.excesses[usize::from(self.excess_next)] = rtt - self.own.raw_distance_to(other);
        self.excess_next = (self.excess_next + 1) % ADJUSTMENT_WINDOW as u8;
        let sum = self.excesses.iter().fold(0.0, |sum, excess| sum + excess);
        // Use only half of the average difference, because the other node corrects the other half with its own
        // adjustment.
        self.own.adjustment = sum / (2.0 * ADJUSTMENT_WINDOW as f64);
    }

    /// Pulls our coordinate a little towards the origin. Without this, all coordinates of the cluster could drift away
    /// from the origin together.
    fn gravitate(&mut self, rng: &mut Rng) {
        let pull = Coordinate::ORIGIN.seconds_to(&self.own) / GRAVITY_RHO;
        self.own.apply(rng, -(pull * pull), &Coordinate::ORIGIN);
    }

    /// Starts again from the initial coordinate, and clears `excesses`, the latest differences between measured and
    /// estimated round-trip times. HashiCorp's Serf keeps these differences, and resets only on NaN and infinity. But
    /// one infinite difference would cause a reset in each of the next 19 updates, and a finite coordinate can be so
    /// bad that updates do not improve it.
    fn reset(&mut self) {
        self.own = Coordinate::ORIGIN;
        self.excesses = [0.0; ADJUSTMENT_WINDOW];
        self.resets += 1;
    }

    fn find(&self, member: MemberId) -> Option<usize> {
        self.by_member.get(member.index()).filter(|at| **at != NOWHERE).map(|at| *at as usize)
    }

    fn peer_mut(&mut self, member: MemberId) -> &mut Peer {
        let at = self.find(member).unwrap_or_else(|| {
            while self.by_member.len() <= member.index() {
                push_tight(&mut self.by_member, NOWHERE);
            }
            self.by_member[member.index()] = self.peers.len() as u32;
            push_tight(&mut self.peers, Peer::new(member));
            self.peers.len() - 1
        });
        &mut self.peers[at]
    }
}

/// What we know about a member that we have pinged. There may be one such entry for each member, so keep it small.
#[derive(Debug)]
struct Peer {
    coordinate: Coordinate,
    member: MemberId,
    // The last two round-trip times, the older one first. The filter returns the median of these two and the newest
    // one. The times are stored as separate seconds and nanoseconds, which takes 10 bytes. Two `Duration`s would take
    // 32.
    secs: [u8; 2],
    nanos: [u32; 2],
    /// When the member has sent the coordinate, in the ticks of `relay.rs`.
    sent: u16,
}

impl Peer {
    fn new(member: MemberId) -> Self {
        Self { coordinate: Coordinate::ORIGIN, member, secs: [NO_SAMPLE; 2], nanos: [0; 2], sent: 0 }
    }

    /// Adds the newest round-trip time, which must be at most [`RTT_MAX`]. Returns the median of the last three times
    /// or, if there are only two, the longer one.
    fn filter(&mut self, rtt: Duration) -> Duration {
        let [older, last] = array::from_fn(|at| {
            let known = self.secs[at] != NO_SAMPLE;
            known.then(|| Duration::new(self.secs[at].into(), self.nanos[at]))
        });
        self.secs = [self.secs[1], rtt.as_secs() as u8];
        self.nanos = [self.nanos[1], rtt.subsec_nanos()];
        match (older, last) {
            (_, None) => rtt,
            (None, Some(last)) => rtt.max(last),
            (Some(older), Some(last)) => rtt.clamp(older.min(last), older.max(last)),
        }
    }
}

fn difference(a: &[f64; DIMENSIONS], b: &[f64; DIMENSIONS]) -> [f64; DIMENSIONS] {
    array::from_fn(|at| a[at] - b[at])
}

fn magnitude(vec: &[f64; DIMENSIONS]) -> f64 {
    libm::sqrt(vec.iter().fold(0.0, |sum, component| sum + component * component))
}

/// The larger of `value` and `min`. If `value` is NaN, the result is NaN.
fn at_least(value: f64, min: f64) -> f64 {
    if value < min { min } else { value }
}

/// Formats a duration of at least one second as Go does: `10.5s`, `1m0s`, `1h0m0.25s`.
fn fmt_as_go(duration: Duration, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let minutes = duration.as_secs() / 60;
    let seconds = duration.as_secs() % 60;
    if minutes >= 60 {
        write!(f, "{}h", minutes / 60)?;
    }
    if minutes > 0 {
        write!(f, "{}m", minutes % 60)?;
    }
    write!(f, "{seconds}")?;

    let mut fraction = duration.subsec_nanos();
    let mut digits = 9;
    if fraction > 0 {
        while fraction.is_multiple_of(10) {
            fraction /= 10;
            digits -= 1;
        }
        write!(f, ".{fraction:0digits$}")?;
    }
    f.write_str("s")
}

/// Sending and receiving coordinates in acks (docs/protocol/serf.md 14).
impl Serf {
    /// Appends our coordinate as the payload of an ack. Appends nothing if coordinates are off, or if `form` is an ack
    /// without a payload.
    pub(crate) fn encode_ack_payload(&self, form: AckForm, out: &mut Vec<u8>) {
        let Some(coordinates) = &self.coordinates else { return };
        let Coordinate { vec, error, adjustment, height } = coordinates.own();
        let coordinate = WireCoordinate { vec, error, adjustment, height };
        match form {
            AckForm::Bare => (),
            AckForm::Rounded | AckForm::Relaying => coordinate.write_rounded(out),
            AckForm::Exact => self.codec.encode_coordinate(&coordinate, out),
        }
    }

    /// Reads the data that an ack of this member will change, so that it is in the processor's caches when the ack is
    /// handled. The returned value has no meaning. It only keeps the compiler from removing the reads.
    pub(crate) fn touch(&self, member: MemberId) -> u64 {
        let peer = self.coordinates.as_ref().and_then(|coordinates| coordinates.peers.get(coordinates.find(member)?));
        let known = peer.map_or(0, |peer| peer.coordinate.error.to_bits() ^ u64::from(peer.nanos[0]));
        self.records.get(member).status_time.0 ^ known
    }

    /// Handles the payload of an ack from `member` that answered a direct ping in time.
    pub(crate) fn handle_ack_payload(&mut self, cx: &mut Cx<'_>, member: MemberId, rtt: Duration, payload: &[u8]) {
        // If the Serf layer has forgotten the member, do not store its coordinate. Otherwise a new member that gets the
        // same `MemberId` would seem to have this coordinate.
        if self.records.get(member).status.is_none() {
            return;
        }
        let Some(coordinates) = &mut self.coordinates else { return };

        let other = match self.codec.decode_coordinate(payload) {
            Ok(None) => return,
            Ok(Some(WireCoordinate { vec, error, adjustment, height })) => {
                Coordinate::from_parts(&vec, error, adjustment, height)
            }
            Err(wire::CoordinateError::Dimensions(_)) => Err(CoordinateError::Dimensions),
            Err(wire::CoordinateError::Version(_) | wire::CoordinateError::Malformed(_)) => {
                Err(CoordinateError::InvalidValue)
            }
        };

        match other.and_then(|other| coordinates.update(&mut self.coordinate_rng, member, &other, rtt)) {
            Ok(_moved) => {
                cx.stats.coordinates_zero_rtt += u64::from(rtt.is_zero());
                coordinates.take_relayed(cx, &self.records, member, payload);
            }
            Err(error) => {
                cx.stats.coordinates_rejected += 1;
                log_some!(cx, DEBUG, "coordinate_rejected", member = cx.roster.slot(member).name, error = error);
            }
        }
    }
}

/// Value in `by_member` for a member without an entry in `peers`.
const NOWHERE: u32 = u32::MAX;
const DIMENSIONS: usize = 8;
/// Initial value and upper limit of a coordinate's relative error.
const ERROR_MAX: f64 = 1.5;
/// Maximum weight of a single measurement when the relative error is updated.
const CE: f64 = 0.25;
/// One measurement moves our coordinate by at most this fraction of the difference between the measured and the
/// estimated round trip. The larger our error is compared with that of the other node, the closer the move is to this
/// maximum.
const CC: f64 = 0.25;
const ADJUSTMENT_WINDOW: usize = 20;
/// Smallest height, in seconds. A node's height changes in proportion to the sum of its own height and that of the
/// other node. So if all heights were zero, they could never grow again.
const HEIGHT_MIN: f64 = 1.0e-5;
/// Scale of gravity, in seconds. At a distance of d seconds from the origin, gravity pulls a coordinate towards the
/// origin by (d / `GRAVITY_RHO`)² seconds.
const GRAVITY_RHO: f64 = 150.0;
/// Distance from the origin, in seconds, at which gravity moves a coordinate exactly to the origin. From a greater
/// distance, gravity moves it past the origin.
const GRAVITY_REACH: f64 = GRAVITY_RHO * GRAVITY_RHO;
/// Smallest number that is used as a divisor. Divisors are distances and round-trip times, in seconds, and sums of two
/// errors.
const ZERO_THRESHOLD: f64 = 1.0e-6;
const RTT_MAX: Duration = Duration::from_secs(10);
/// Value in `Peer::secs` for a missing round-trip time. A real one is at most 10 seconds.
const NO_SAMPLE: u8 = u8::MAX;

#[cfg(test)]
mod tests;
