//! Fuzzes the messages and the rules of an election.

use alloc::vec::Vec;
use core::time::Duration;

use crate::election::rules::{Election, Send};
use crate::ids::Name;
use crate::time::Instant;
use crate::wire::election::{MARK, decode, encode};

/// Runs an election of three members, with a lease of 1 s, on a network that does what the input says.
///
/// The low three bits of a step's first byte select what happens, and the high five are its argument, n.
///
/// ```text
/// 0     n² milliseconds pass
/// 1     the same, in steps of 20 ms; after each, all messages arrive
/// 2     the nth message that is under way arrives
/// 3     it arrives, and remains under way
/// 4     it is lost
/// 5     the member n mod 3 gives up its candidacy if n is 16 or more. Otherwise it restarts, as n / 3 says: as usual,
///       without a disk, with its time of day an hour ahead or behind, or with it a second ahead or behind
/// 6     only members whose bits in n are equal reach each other from now on. With the bit 8, their disks hang
/// 7     a length (u8) and that many bytes follow, which n mod 3 gets from n / 3 mod 3 after the mark of elections
/// ```
///
/// # Panics
///
/// If a message changes when it is encoded and decoded again, or a member's next deadline is not in the future. Unless
/// the input has made up a message: if two members lead at once, or a leader's token is not above all earlier ones.
/// The token may fall only if some member has had no disk, and some clock has been wrong.
pub fn run(bytes: &[u8]) {
    let mut run = Run::new();
    let mut input = bytes.iter().copied();
    for _ in 0..STEPS_MAX {
        let Some(step) = input.next() else { return };
        let n = usize::from(step >> 3);
        match step & 7 {
            0 => run.elapse(n * n),
            1 => {
                for _ in 0..=n * n / 20 {
                    run.elapse(20);
                    run.deliver_all();
                }
            }
            what @ 2..=4 => {
                let Some(at) = n.checked_rem(run.letters.len()) else { continue };
                let letter = if what == 3 { run.letters[at].clone() } else { run.letters.remove(at) };
                if what != 4 {
                    run.deliver(&letter);
                }
            }
            5 if n < 16 => run.restart(n % 3, n / 3),
            5 => run.call(n % 3, |election, now, _, send| election.give_up(now, send)),
            6 => run.sides = n,
            _ => {
                let len = input.next().unwrap_or(0);
                let payload = MARK.into_iter().chain(input.by_ref().take(len.into())).collect();
                run.has_forged = true;
                run.deliver(&Letter { from: n / 3 % 3, to: n % 3, payload });
            }
        }
    }
}

struct Run {
    names: [Name; 3],
    members: [Election; 3],
    now: Instant,
    letters: Vec<Letter>,
    sides: usize,
    restarts: u32,
    /// For each member: the token on its disk, and its time of day at the start of the run, in microseconds.
    disks: [u64; 3],
    clocks: [u64; 3],
    has_lacked_disk: bool,
    has_had_wrong_clock: bool,
    has_forged: bool,
    /// The highest token so far, and the member that has led with it.
    latest: (u64, usize),
}

#[derive(Clone)]
struct Letter {
    from: usize,
    to: usize,
    payload: Vec<u8>,
}

impl Run {
    fn new() -> Self {
        let names = ["a", "b", "c"].map(Name::from);
        let now = Instant::ZERO;
        let member = |index: usize| Election::new(names[index].clone(), index as u32, LEASE, 3, now).with_disk(0);
        Self {
            members: [0, 1, 2].map(member),
            names,
            now,
            letters: Vec::new(),
            sides: 0,
            restarts: 0,
            disks: [0; 3],
            clocks: [DAY; 3],
            has_lacked_disk: false,
            has_had_wrong_clock: false,
            has_forged: false,
            latest: (0, 0),
        }
    }

    fn restart(&mut self, index: usize, how: usize) {
        self.restarts += 1;
        self.clocks[index] = [DAY, DAY, DAY + HOUR, DAY - HOUR, DAY + SECOND, DAY - SECOND][how];
        self.has_had_wrong_clock |= self.clocks[index] != DAY;
        let has_disk = how != 1;
        self.has_lacked_disk |= !has_disk;

        let election = Election::new(self.names[index].clone(), 3 + self.restarts, LEASE, 3, self.now);
        self.members[index] = if has_disk { election.with_disk(self.disks[index]) } else { election };
    }

    fn elapse(&mut self, millis: usize) {
        self.now += Duration::from_millis(millis as u64);
        (0..3).for_each(|index| self.tick(index));
    }

    fn tick(&mut self, index: usize) {
        let time_of_day = self.clocks[index] + self.now.as_nanos() / 1000;
        self.call(index, |election, now, peers, send| {
            assert!(election.tick(now, time_of_day, peers, send) > now, "the node would never sleep");
        });

        if self.sides & HANGING_DISKS == 0 {
            let token = self.members[index].token();
            self.disks[index] = self.disks[index].max(token);
            self.call(index, |election, now, _, send| election.note_stored(now, token, send));
        }
    }

    /// Delivers the messages that are under way, but not their answers.
    fn deliver_all(&mut self) {
        core::mem::take(&mut self.letters).iter().for_each(|letter| self.deliver(letter));
    }

    fn deliver(&mut self, Letter { from, to, payload }: &Letter) {
        let Some((name, message)) = decode(payload) else { return };
        assert_eq!(decode(&encode(name, message)), Some((name, message)));
        if from != to && (self.sides >> from ^ self.sides >> to) & 1 == 0 {
            let from = self.names[*from].clone();
            self.call(*to, |election, now, peers, send| election.handle(now, &from, message, peers, send));
            self.tick(*to);
        }
    }

    fn call(&mut self, from: usize, act: impl FnOnce(&mut Election, Instant, &[Name], &mut Send<'_>)) {
        let Self { names, members, now, letters, .. } = self;
        let peers: Vec<_> = names.iter().filter(|name| **name != names[from]).cloned().collect();
        act(&mut members[from], *now, &peers, &mut |to, message| {
            let payload = encode(b"job", message);
            assert_eq!(decode(&payload), Some((&b"job"[..], message)));
            let to = names.iter().position(|name| name == to).expect("it writes only to members");
            if letters.len() < LETTERS_MAX {
                letters.push(Letter { from, to, payload });
            }
        });

        let leaders = members.iter().enumerate().filter_map(|(index, member)| Some((member.leads(*now)?.0, index)));
        match leaders.collect::<Vec<_>>()[..] {
            _ if self.has_forged => {}
            [] => {}
            [leader] => {
                let may_fall = self.has_lacked_disk && self.has_had_wrong_clock;
                assert!(
                    leader == self.latest || leader.0 > self.latest.0 || may_fall,
                    "{leader:?} after {:?}",
                    self.latest
                );
                self.latest = leader;
            }
            ref leaders => panic!("several leaders: {leaders:?}"),
        }
    }
}

const LEASE: Duration = Duration::from_secs(1);
const STEPS_MAX: usize = 256;
const LETTERS_MAX: usize = 64;
const HANGING_DISKS: usize = 8;
/// In the unit of tokens.
const SECOND: u64 = 1_000_000;
const HOUR: u64 = 3600 * SECOND;
const DAY: u64 = 24 * HOUR;
