//! A bounded search through all orders of events in an election of a few members (docs/protocol/elections.md 6).
//!
//! It runs the real rules. Each message that was ever sent may arrive at any later step, any number of times, or never.
//! A member's timer may fire at any step, or never, and so may its disk finish a sync. After each step:
//!
//! 1. At most one member leads.
//! 2. A new leader's token is above all earlier ones.
//! 3. A majority is bound to the leader until its lease ends.
//! 4. A majority remembers the leader's token.
//!
//! The last two are the reasons for the first two, and break several steps sooner.
//!
//! `member.rs` drives one member, `model.rs` combines them into a cluster, and `explore.rs` chooses the steps.

mod explore;
mod member;
mod model;

use self::member::Time;
use self::model::Faults;

/// A cluster, and what can go wrong in it besides the network.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    /// The number of members.
    size: usize,
    /// By how many they exceed the size that they are given. Less than ten leases then pass, because after that time, a
    /// member that takes another for failed lowers its peak.
    surplus: usize,
    /// The most faults of each kind on one path.
    faults: Faults,
    /// The lengths of time that can pass in one step.
    waits: &'static [Time],
    clocks: Clocks,
    /// The members whose monotonic clocks gain a tenth.
    fast: &'static [usize],
    has_disks: bool,
    /// The members whose syncs hang or fail. On the other disks, a sync may take any time.
    bad_disks: &'static [usize],
    /// Whether `Seek` and `Here` are sent too. That multiplies the states.
    has_greetings: bool,
}

impl Scenario {
    const fn given_size(&self) -> usize {
        self.size - self.surplus
    }
}

/// The time of day that the members see.
#[derive(Clone, Copy, Debug)]
enum Clocks {
    Unknown,
    Right,
    /// They are hours apart, the first name is furthest ahead, and each restart sets a clock back.
    Wrong,
}

const NONE: Faults = Faults { restarts: 0, resignations: 0, views: 0, suspends: 0 };

const PLAIN: Scenario = Scenario {
    size: 3,
    surplus: 0,
    faults: NONE,
    waits: &[520, 1040],
    clocks: Clocks::Unknown,
    fast: &[],
    has_disks: false,
    bad_disks: &[],
    has_greetings: false,
};

const RESTARTS: Faults = Faults { restarts: 2, ..NONE };
const RESIGNATIONS: Faults = Faults { resignations: 2, ..NONE };

/// Each scenario, with the depth of its short search. One more step takes ten to thirty times as long.
const SCENARIOS: [(Scenario, u8); 14] = [
    (PLAIN, 4),
    (Scenario { size: 2, faults: RESIGNATIONS, ..PLAIN }, 6),
    (Scenario { size: 4, has_greetings: true, ..PLAIN }, 3),
    (Scenario { faults: RESIGNATIONS, ..PLAIN }, 4),
    (Scenario { faults: RESTARTS, clocks: Clocks::Right, ..PLAIN }, 4),
    (Scenario { faults: Faults { views: 2, ..NONE }, has_greetings: true, ..PLAIN }, 3),
    (Scenario { faults: Faults { suspends: 1, restarts: 1, ..NONE }, clocks: Clocks::Right, ..PLAIN }, 4),
    (Scenario { fast: &[1, 2], waits: &[460, 920], ..PLAIN }, 4),
    (Scenario { faults: Faults { restarts: 3, ..NONE }, has_disks: true, clocks: Clocks::Wrong, ..PLAIN }, 4),
    (Scenario { faults: RESTARTS, has_disks: true, bad_disks: &[0], clocks: Clocks::Wrong, ..PLAIN }, 3),
    (Scenario { faults: RESTARTS, has_disks: true, bad_disks: &[1], clocks: Clocks::Wrong, ..PLAIN }, 3),
    (Scenario { size: 5, faults: Faults { restarts: 1, resignations: 1, ..NONE }, has_disks: true, ..PLAIN }, 3),
    (Scenario { size: 2, surplus: 1, faults: Faults { views: 2, resignations: 1, ..NONE }, ..PLAIN }, 5),
    (Scenario { size: 4, surplus: 1, faults: Faults { views: 4, ..NONE }, ..PLAIN }, 3),
];

fn search(further: u8, walks: usize) {
    for (scenario, depth) in &SCENARIOS {
        explore::at_random(scenario, walks);
        explore::exhaustively(scenario, depth + further);
    }
}

#[test]
#[ignore = "heavy"]
fn the_invariants_hold_on_short_paths() {
    search(0, 1000);
}

#[test]
#[ignore = "slow"]
fn the_invariants_hold_on_long_paths() {
    search(1, 50_000);
}
