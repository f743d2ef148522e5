//! The operator's repertoire, and the script that each seed stands for.

use core::ops::Range;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Traffic;
use crate::rng::Rng;
use crate::{ms, secs};

/// A cluster, and what is done to it. Steps name members by their place, `0..members`. After each step all places are
/// filled again, so any list of steps can be run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    /// The seed of the simulation.
    pub seed: u64,
    /// The number of places; at least 4.
    pub members: usize,
    /// How many of the first places are seeds. All members are configured with all seeds.
    pub seeds: usize,
    /// Whether members keep snapshots.
    pub snapshots: bool,
    /// Whether member events are coalesced.
    pub coalescing: bool,
    /// Whether the members elect a leader.
    pub election: bool,
    /// The user events that are sent during each step.
    pub traffic: Option<Traffic>,
    /// What is done, in this order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
}

/// Something that an operator does, or that happens to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// These members stop, and are back together after this time.
    Restart(Range<usize>, Stop, Duration, Back),
    /// The same, but a newcomer starts as well: this long before they are back.
    RestartWithNewcomer(Range<usize>, Stop, Duration, Back, Duration),
    /// All members restart, one after the other.
    Roll(Stop, Duration, Back),
    /// A member that is no seed stops, and starts after this time with the seeds of another cluster.
    Move(usize, Stop, Duration),
    /// The last of several seeds crashes, and a member of another cluster gets its address. Then this member, which is
    /// no seed, restarts.
    Stranger(usize, Back),
    /// A member has a fault for this time. Another one may stop in the meantime.
    Outage(usize, Fault, Duration, Option<(usize, Stop)>),
    /// A member calls `join` again and again.
    Join(usize),
    /// A member changes its tags and its value, and sends a user event and a query.
    Talk(usize),
    /// The leader, or else this member, sends a user event and shuts down, while packets are lost. Then it is back.
    Retire(usize),
}

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stop {
    /// It is killed.
    Crash,
    /// Its machine loses power.
    PowerOff,
    /// It calls `shutdown`.
    Shutdown,
    /// It calls `leave` first.
    Leave,
}

/// How a member comes back. Seeds always keep their address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Back {
    /// As it was, with its snapshot if it has one.
    Same,
    /// With an empty disk, as in all the following cases.
    Empty,
    /// Under another name.
    NewName,
    /// At another address.
    NewAddress,
    /// Under another name, at another address.
    Replaced,
}

/// What keeps a member from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// Its process stands still.
    Pause,
    /// It is cut off in both directions.
    Cut,
    /// It receives nothing.
    Deaf,
    /// What it sends is lost.
    Mute,
    /// The half of the members that begins with it is cut off from the rest.
    Halves,
}

impl Script {
    /// The script of this seed.
    pub fn generate(seed: u64) -> Self {
        let rng = &mut Rng::new(seed);
        let (members, seeds) = (pick(rng, &[4, 4, 5, 5, 6, 8]), pick(rng, &[1, 2, 2, 3]));
        let (snapshots, coalescing, election) = (rng.chance(0.5), rng.chance(0.3), rng.chance(0.2));
        let mut steps: Vec<_> = (0..2 + rng.below(3)).map(|_| step(rng, members, seeds)).collect();
        steps.extend((election || rng.chance(0.2)).then(|| Step::Retire(place(rng, 0..members))));
        let every =
            pick(rng, &[secs(10), secs(10), secs(1), secs(1), secs(1), ms(100), ms(100), ms(100), ms(10), ms(1)]);
        let count = if every < ms(100) { 2500 } else { 500 };
        let traffic = Traffic { every, count, is_forgetful: rng.chance(0.3) };
        let traffic = rng.chance(0.6).then_some(traffic);
        Self { seed, members, seeds, snapshots, coalescing, election, traffic, steps }
    }
}

pub(super) fn step(rng: &mut Rng, members: usize, seeds: usize) -> Step {
    let (any, plain) = (place(rng, 0..members), place(rng, seeds..members));
    let stop = pick(rng, &[Stop::Crash, Stop::Crash, Stop::PowerOff, Stop::Shutdown, Stop::Leave, Stop::Leave]);
    let back = pick(rng, &[Back::Same, Back::Same, Back::Empty, Back::NewName, Back::NewAddress, Back::Replaced]);
    let down = pick(rng, &[ms(0), ms(300), secs(1), secs(4), secs(10), secs(45)]);
    let some = if rng.chance(0.6) { 0..seeds } else { any..any + 1 };
    match rng.below(14) {
        0..=2 => Step::Restart(some, stop, down, back),
        3 | 4 => Step::RestartWithNewcomer(some, stop, down, back, pick(rng, &[ms(0), secs(3)]).min(down)),
        5 => Step::Roll(stop, down.min(secs(4)), back),
        6 => Step::Move(plain, stop, down),
        7 if seeds > 1 => Step::Stranger(plain, pick(rng, &[Back::Same, Back::Empty])),
        7..=11 => {
            let fault = pick(rng, &[Fault::Pause, Fault::Pause, Fault::Cut, Fault::Cut, Fault::Deaf, Fault::Mute]);
            let fault = if rng.chance(0.2) { Fault::Halves } else { fault };
            let longest = if rng.chance(0.05) { 600 } else { pick(rng, &[4, 10, 30, 60, 90]) };
            let other = (any + place(rng, 1..members)) % members;
            let time = rng.duration_between(secs(longest / 4), secs(longest));
            Step::Outage(any, fault, time, rng.chance(0.6).then_some((other, stop)))
        }
        12 => Step::Join(any),
        _ => Step::Talk(any),
    }
}

pub(super) fn place(rng: &mut Rng, among: Range<usize>) -> usize {
    among.start + rng.below(among.len() as u64) as usize
}

pub(super) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[place(rng, 0..choices.len())]
}
