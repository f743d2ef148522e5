//! Random numbers that depend only on the seed. Each purpose has its own stream, so that, for example, turning
//! encryption on does not change which members a simulated node probes.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};

/// One deterministic stream of random numbers.
#[derive(Clone, Debug)]
pub(crate) struct Rng(ChaCha8Rng);

/// The purposes that have their own stream of random numbers. All streams come from one seed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    /// Choice of members to probe, to gossip to and to use as relays.
    Targets = 1,
    /// Start times of periodic tasks.
    Jitter = 2,
    /// Nonces of datagrams.
    PacketNonces = 3,
    /// Nonces of stream frames.
    FrameNonces = 4,
    /// Seeds of the hash functions in hash tables. They affect only how long a lookup takes, never an output of the
    /// node.
    Hashing = 5,
    /// The direction in which we move our network coordinate if it is equal to that of another node.
    Coordinates = 6,
    /// Addresses and times of attempts to reunite a split cluster (`serf/partition/heal.rs`).
    Healing = 7,
    /// The identity that we choose for a cluster if we are its first member (`swim/members/cluster_id.rs`), and the
    /// random part of our generation.
    Identity = 8,
    /// The numbers that tell the candidacies of a member apart.
    Elections = 9,
    /// The keys of the streams that we dial without TCP. Peers see them.
    SegmentKeys = 10,
    /// The secrets behind the tokens that we offer to diallers.
    SegmentTokens = 11,
}

impl Rng {
    pub(crate) fn new(seed: [u8; 32], stream: Stream) -> Self {
        let mut rng = ChaCha8Rng::from_seed(seed);
        rng.set_stream(stream as u64);
        Self(rng)
    }

    pub(crate) fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    pub(crate) fn fill(&mut self, bytes: &mut [u8]) {
        self.0.fill_bytes(bytes);
    }

    /// A random number, uniform in `0..bound`; 0 if `bound` is 0.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.below_u64(bound as u64) as usize
    }

    /// Like [`below`](Self::below), but with 64 bits on every machine. Lemire's method, which multiplies and rejects
    /// some numbers, makes all results equally likely.
    fn below_u64(&mut self, bound: u64) -> u64 {
        if bound == 0 {
            return 0;
        }
        let mut product = u128::from(self.next_u64()) * u128::from(bound);
        if (product as u64) < bound {
            let threshold = bound.wrapping_neg() % bound;
            while (product as u64) < threshold {
                product = u128::from(self.next_u64()) * u128::from(bound);
            }
        }
        (product >> 64) as u64
    }

    /// A random multiple of 2^-53, uniform in `[0, 1)`.
    pub(crate) fn f64_unit(&mut self) -> f64 {
        const STEP: f64 = 1.0 / (1_u64 << 53) as f64;
        (self.next_u64() >> 11) as f64 * STEP
    }

    /// A random duration, uniform in `0..bound`.
    pub(crate) fn duration_below(&mut self, bound: core::time::Duration) -> core::time::Duration {
        let nanos = u64::try_from(bound.as_nanos()).unwrap_or(u64::MAX);
        core::time::Duration::from_nanos(self.below_u64(nanos))
    }
}
