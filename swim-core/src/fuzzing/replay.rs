//! Fuzzes the replay of traces. Whatever the file contains, its replay must end, and a second replay must have the same
//! result.

use alloc::vec::Vec;

use super::bytes::Bytes;
use super::node;
use crate::node::trace::describe::Describer;
use crate::node::trace::{Replay, ReplayError, Step};
use crate::wire::keyring::Keyring;

/// Replays a trace, which may be damaged.
///
/// If the first byte is even, the rest is the trace file. If it is odd, the file is made by recording a run, so that
/// the corpus stays valid when the format changes. In that case the second byte, modulo 8, is the number of bytes to
/// damage. Three bytes follow for each: its offset in the file (`u16`, little-endian), and a value to XOR it with. The
/// rest is the input of [`node`](super::node::run) for the run, which uses no encryption.
///
/// # Panics
///
/// If an undamaged recording does not replay to its end; if a step moves backwards in the file or past its end; if a
/// second replay differs from the first; if the same file, cut off after a record, replays differently up to that
/// point; if the node's state becomes inconsistent; if the description of a packet has a control character.
pub fn run(bytes: &[u8]) {
    let mut input = Bytes(bytes);
    if !input.flag() {
        look(input.0);
        return;
    }
    let damages: Vec<_> = (0..input.u8() % 8).map(|_| (input.u16(), input.u8())).collect();
    let mut trace = node::record(input.0);
    for (at, change) in &damages {
        if let Some(byte) = trace.get_mut(usize::from(*at)) {
            *byte ^= change;
        }
    }
    let seen = look(&trace);
    if damages.is_empty() {
        assert_eq!(seen.map(|seen| seen.end), Some(Ok(())), "of what has just been recorded");
    }
}

fn look(trace: &[u8]) -> Option<Seen> {
    let first = replay(trace, true)?;
    let second = replay(trace, false);
    assert!(second.as_ref() == Some(&first), "the same trace, and not the same replay: {first:?} {second:?}");
    if let Some((end, _)) = first.steps.get(first.steps.len() / 2) {
        let cut = replay(&trace[..*end], false).expect("its header is the same");
        let steps = first.steps.len() / 2 + 1;
        assert!(cut.steps[..] == first.steps[..steps], "cut off after a record: {cut:?} {first:?}");
        assert_eq!(cut.end, Ok(()), "cut off after a record, there is nothing to complain of");
    }
    Some(first)
}

/// The observable behaviour of a replay.
#[derive(Debug, PartialEq)]
struct Seen {
    /// After each step: the position in the file, and the hash of all outputs so far.
    steps: Vec<(usize, u64)>,
    end: Result<(), ReplayError>,
}

/// Replays a trace. Returns `None` if its header is invalid. Whether it `describes` the traffic must make no
/// difference.
fn replay(trace: &[u8], describes: bool) -> Option<Seen> {
    let mut replay = Replay::new(trace, Keyring::new(), None).ok()?.with_keys(node::keys());
    let mut steps = Vec::new();
    let mut last = replay.position();
    for _ in 0..STEPS_MAX {
        if describes {
            describe(&mut replay);
        }
        let announced = replay.peek().map(|(at, _)| at);
        match replay.step(|_| ()) {
            Ok(Step::End) => break,
            Ok(Step::Checkpoint) => {}
            Ok(Step::Input(at)) => assert_eq!(Some(at), announced, "what was announced is what happens"),
            Err(error) => return Some(Seen { steps, end: Err(error) }),
        }
        let position = replay.position();
        assert!(last < position && position <= trace.len(), "from {last} to {position} of {}", trace.len());
        last = position;
        steps.push((position, replay.digest()));
        replay.node().check();
    }
    assert_eq!(replay.position() + replay.rest(), trace.len(), "all of the file is read, or left");
    Some(Seen { steps, end: Ok(()) })
}

fn describe(replay: &mut Replay<'_>) {
    for traffic in replay.tap() {
        let mut describer = Describer::of(replay.node()).expect("the node has the same settings");
        for (_, value) in describer.describe(&traffic).iter().flat_map(|message| &message.fields) {
            assert!(!value.as_str().is_some_and(|text| text.contains(char::is_control)), "{value}");
        }
    }
}

const STEPS_MAX: usize = 2_000;
