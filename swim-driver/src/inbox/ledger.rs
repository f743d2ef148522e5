//! The user events and departures that wait for each consumer, and their lines in the snapshot.
//!
//! ```text
//! # waits: ACCOUNT COUNT GENERATION FIRST MEMBER   these events of one process wait; the name is hexadecimal
//! # taken: ACCOUNT COUNT GENERATION FIRST MEMBER   these wait no longer
//! # waits: ACCOUNT COUNT                           in all, so many wait that cannot be fetched
//! # taken: ACCOUNT 0                               the consumer is gone
//! # tries: ACCOUNT COUNT GENERATION FIRST MEMBER   this event has been handed out so often
//! # tries: ACCOUNT COUNT                           likewise the report of those that cannot be fetched
//! # gone: ACCOUNT KIND ADDRESS TAGS MEMBER         this departure waits; KIND is `failed` or `left`
//! # told: ACCOUNT KIND ADDRESS TAGS MEMBER         it waits no longer; the tags and the name are hexadecimal
//! ```
//!
//! As with the node's records, repeating the latest lines changes nothing. The lines count only after the last one that
//! lists the member as alive, because each process writes that, also if its version keeps no ledger.
//!
//! Releases before 0.3 have also written format 1, which counts only at the very end of the file. `# unread:` is like
//! `# waits:`, and `# read: ACCOUNT COUNT` takes the first events of those.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::Write as _;

use swim_core::serf::snapshot::Record;
use swim_core::{EventOrigin, Name};

use super::departure::Departure;

/// A number by which the next process knows the same reader or handler.
pub(crate) type Account = u64;

/// Stands for all consumers.
pub(crate) const ALL: Account = 1 << 16;

/// A member's name, and the part of its generation that never changes.
pub(super) type Sender = (Name, u32);

/// Consecutive events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    /// The sender, its generation, and the first number.
    pub(super) from: Option<(Name, u64, u64)>,
    pub(super) count: u64,
}

impl Run {
    /// `count` events, beginning with that of `origin`.
    pub(crate) fn new(origin: Option<&EventOrigin>, count: u64) -> Self {
        Self { from: origin.map(|it| (it.member.clone(), it.generation.0, it.number)), count }
    }

    pub(super) fn sender(&self) -> Option<Sender> {
        self.from.as_ref().map(|(member, generation, _)| (member.clone(), *generation as u32))
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.from.as_ref().map(|(_, _, first)| *first)
    }
}

/// A change of the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    Waits(Account, Run),
    Taken(Account, Run),
    /// The count says how often the first event has been handed out.
    Tried(Account, Run),
    /// Removes the count of the events without a number, and with it the consumer.
    Gone(Account),
    /// A departure waits once more, or once less.
    Departure {
        account: Account,
        departure: Departure,
        waits: bool,
    },
}

impl Note {
    pub(super) const fn new(waits: bool, account: Account, run: Run) -> Self {
        if waits { Self::Waits(account, run) } else { Self::Taken(account, run) }
    }
}

/// The events that wait, for all consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    pub(super) senders: BTreeMap<Sender, Numbers>,
    /// The events without a number. A count of 0 tells the next process to expect the consumer.
    pub(super) counts: BTreeMap<Account, u64>,
    /// The last [`Note::Tried`] for each sender.
    pub(super) tries: BTreeMap<(Account, Option<Sender>), Run>,
    /// How often each departure waits. The file only says whether it does.
    pub(super) departures: BTreeMap<(Account, Departure), u32>,
}

/// The changes of a ledger that the file does not say yet.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    lines: Vec<(Kind, Account, Run)>,
    counts: BTreeSet<Account>,
    departures: BTreeSet<(Account, Departure)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Waits,
    Taken,
    Tries,
}

/// The waiting events of one process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Numbers {
    pub(super) generation: u64,
    /// The end of each range, by its account and its start.
    ends: BTreeMap<(Account, u64), u64>,
}

impl Numbers {
    pub(super) fn ranges(&self) -> impl Iterator<Item = (Account, Range<u64>)> {
        self.ends.iter().map(|(&(account, start), &end)| (account, start..end))
    }

    /// The parts of the ranges that lie `within` these numbers.
    pub(super) fn parts(&self, within: Range<u64>) -> Vec<(Account, Range<u64>)> {
        let mut parts = Vec::new();
        let mut next = self.ends.keys().next();
        while let Some(&(account, _)) = next.filter(|_| !within.is_empty()) {
            let ranges = self.ends.range((account, 0)..(account, within.end)).rev();
            for (&(_, start), &end) in ranges.take_while(|(_, end)| **end > within.start) {
                parts.push((account, start.max(within.start)..end.min(within.end)));
            }
            next = account.checked_add(1).and_then(|it| self.ends.range((it, 0)..).next()).map(|(key, _)| key);
        }
        parts.sort_by_key(|(_, part)| part.start);
        parts
    }

    fn set(&mut self, account: Account, part: Range<u64>, waits: bool) {
        let mut whole = part.clone();
        while let Some((&key, &end)) = self.ends.range((account, 0)..=(account, part.end)).next_back()
            && end >= part.start
        {
            self.ends.remove(&key);
            whole = whole.start.min(key.1)..whole.end.max(end);
        }
        let kept = if waits { [whole, 0..0] } else { [whole.start..part.start, part.end..whole.end] };
        self.ends.extend(kept.into_iter().filter(|it| !it.is_empty()).map(|it| ((account, it.start), it.end)));
    }
}

impl Ledger {
    pub(crate) fn apply(&mut self, note: &Note) {
        match note {
            Note::Waits(account, run) => self.set(true, *account, run),
            Note::Taken(account, run) => self.set(false, *account, run),
            Note::Tried(account, run) if run.count == 0 => _ = self.tries.remove(&(*account, run.sender())),
            Note::Tried(account, run) => _ = self.tries.insert((*account, run.sender()), run.clone()),
            Note::Gone(account) => _ = self.counts.remove(account),
            Note::Departure { account, departure, waits } => {
                let key = (*account, departure.clone());
                let count =
                    self.departures.remove(&key).unwrap_or(0).saturating_add_signed(if *waits { 1 } else { -1 });
                self.departures.extend((count > 0).then_some((key, count)));
            }
        }
    }

    /// Notes that remove the tries of what no longer waits.
    pub(super) fn outdated_tries(&self) -> Vec<Note> {
        let waits = |account: Account, run: &Run| match run.sender().zip(run.first()) {
            Some((sender, first)) => self.senders.get(&sender).is_some_and(|numbers| {
                numbers.parts(first..first.saturating_add(1)).iter().any(|(whose, _)| *whose == account)
            }),
            None => self.counts.get(&account).is_some_and(|count| *count > 0),
        };
        let outdated = self.tries.iter().filter(|((account, _), run)| !waits(*account, run));
        outdated.map(|((account, _), run)| Note::Tried(*account, Run { count: 0, ..run.clone() })).collect()
    }

    /// Appends the lines for all that waits.
    pub(crate) fn write_all(&self, out: &mut Vec<u8>) {
        for ((member, _), numbers) in &self.senders {
            for (account, Range { start, end }) in numbers.ranges() {
                let run = Run { from: Some((member.clone(), numbers.generation, start)), count: end - start };
                write_line(out, Kind::Waits, account, &run);
            }
        }
        for (account, count) in &self.counts {
            write_line(out, Kind::Waits, *account, &Run::new(None, *count));
        }
        for ((account, _), run) in &self.tries {
            write_line(out, Kind::Tries, *account, run);
        }
        self.departures.keys().for_each(|key| write_departure(out, true, key));
    }

    fn set(&mut self, waits: bool, account: Account, run: &Run) {
        let Some((member, generation, first)) = &run.from else {
            let count = self.counts.entry(account).or_default();
            *count = if waits { count.saturating_add(run.count) } else { count.saturating_sub(run.count) };
            if *count == 0 && account == ALL {
                self.counts.remove(&ALL);
            }
            return;
        };
        let sender = (member.clone(), *generation as u32);
        let numbers = self.senders.entry(sender.clone()).or_default();
        numbers.generation = *generation;
        numbers.set(account, *first..first.saturating_add(run.count), waits);
        if numbers.ends.is_empty() {
            self.senders.remove(&sender);
        }
    }
}

impl Changes {
    pub(crate) fn add(&mut self, note: Note) {
        match note {
            Note::Waits(account, Run { from: None, .. })
            | Note::Taken(account, Run { from: None, .. })
            | Note::Gone(account) => _ = self.counts.insert(account),
            Note::Waits(account, run) => self.merge(Kind::Waits, account, run),
            Note::Taken(account, run) => self.merge(Kind::Taken, account, run),
            Note::Tried(account, run) => self.lines.push((Kind::Tries, account, run)),
            Note::Departure { account, departure, .. } => _ = self.departures.insert((account, departure)),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.lines.len() + self.counts.len() + self.departures.len()
    }

    /// Appends their lines, and forgets them. The `ledger` has them applied.
    pub(crate) fn write(&mut self, ledger: &Ledger, out: &mut Vec<u8>) {
        for (kind, account, run) in self.lines.drain(..).filter(|(kind, _, run)| run.count > 0 || *kind == Kind::Tries)
        {
            write_line(out, kind, account, &run);
        }
        for account in core::mem::take(&mut self.counts) {
            let count = ledger.counts.get(&account).copied();
            let kind = if count.is_some() { Kind::Waits } else { Kind::Taken };
            write_line(out, kind, account, &Run::new(None, count.unwrap_or(0)));
        }
        for key in core::mem::take(&mut self.departures) {
            write_departure(out, ledger.departures.contains_key(&key), &key);
        }
    }

    /// In a burst, one line stands for many events, and those that are taken at once need none.
    fn merge(&mut self, kind: Kind, account: Account, run: Run) {
        let Some((member, generation, first)) = &run.from else { return };
        let recent = self.lines.iter_mut().rev().take(MERGED_MAX);
        let mut recent = recent.filter(|(kind, whose, _)| *whose == account && *kind != Kind::Tries);
        let earlier = recent.find_map(|(earlier, _, Run { from, count })| {
            let (name, its_generation, start) = from.as_mut()?;
            (*name == *member && *its_generation as u32 == *generation as u32).then_some((*earlier, start, count))
        });
        match earlier {
            Some((earlier, start, count)) if earlier == kind && start.checked_add(*count) == Some(*first) => {
                *count = count.saturating_add(run.count);
            }
            Some((Kind::Waits, start, count)) if kind == Kind::Taken && *start == *first && *count >= run.count => {
                *start = start.saturating_add(run.count);
                *count -= run.count;
            }
            Some(_) | None => self.lines.push((kind, account, run)),
        }
    }
}

fn write_line(out: &mut Vec<u8>, kind: Kind, account: Account, Run { from, count }: &Run) {
    let kind = match kind {
        Kind::Waits => "waits",
        Kind::Taken => "taken",
        Kind::Tries => "tries",
    };
    _ = write!(out, "# {kind}: {account} {count}");
    if let Some((member, generation, first)) = from {
        _ = write!(out, " {generation} {first}");
        write_hex(out, member.as_bytes());
    }
    out.push(b'\n');
}

fn write_departure(out: &mut Vec<u8>, waits: bool, (account, departure): &(Account, Departure)) {
    let Departure { name, address, has_left, meta } = departure;
    let (kind, how) = (if waits { "gone" } else { "told" }, if *has_left { "left" } else { "failed" });
    _ = write!(out, "# {kind}: {account} {how} {address}");
    write_hex(out, meta);
    write_hex(out, name.as_bytes());
    out.push(b'\n');
}

/// Appends a space and one word.
fn write_hex(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b' ');
    for byte in bytes {
        _ = write!(out, "{byte:02x}");
    }
}

/// Finds in the lines of a snapshot what the last process of a member has left.
#[derive(Debug, Default)]
pub(crate) struct LedgerReader {
    ledger: Ledger,
    /// What the `# unread:` and `# read:` lines say that no other line has followed.
    unread: BTreeMap<Account, VecDeque<Run>>,
}

impl LedgerReader {
    /// `own` is the member's name.
    pub(crate) fn note_record(&mut self, record: &Record<'_>, own: &[u8]) {
        self.unread.clear();
        if matches!(record, Record::Alive { name, .. } if **name == *own) {
            self.ledger = Ledger::default();
        }
    }

    pub(crate) fn note_comment(&mut self, line: &[u8]) {
        match parse_departure(line) {
            Some((true, key)) => _ = self.ledger.departures.insert(key, 1),
            Some((false, key)) => _ = self.ledger.departures.remove(&key),
            None => {}
        }
        let Some((kind, account, run)) = parse_line(line) else { return };
        match (kind, &run.from) {
            ("unread:", _) => return self.unread.entry(account).or_default().push_back(run),
            ("read:", _) => return take_first(self.unread.entry(account).or_default(), run.count),
            ("waits:", None) => _ = self.ledger.counts.insert(account, run.count),
            ("taken:", None) => _ = self.ledger.counts.remove(&account),
            ("waits:" | "taken:", Some(_)) => self.ledger.set(kind == "waits:", account, &run),
            ("tries:", _) => self.ledger.apply(&Note::Tried(account, run)),
            _ => return,
        }
        self.unread.clear();
    }

    pub(crate) fn finish(self) -> Ledger {
        if self.unread.is_empty() {
            return self.ledger;
        }
        let mut ledger = Ledger::default();
        for (account, runs) in self.unread {
            runs.iter().for_each(|run| ledger.set(true, account, run));
        }
        ledger
    }
}

/// Removes the first `count` events.
fn take_first(runs: &mut VecDeque<Run>, mut count: u64) {
    while count > 0
        && let Some(front) = runs.front_mut()
    {
        let taken = count.min(front.count);
        count -= taken;
        front.count -= taken;
        if let Some((_, _, first)) = &mut front.from {
            *first = first.saturating_add(taken);
        }
        if front.count == 0 {
            runs.pop_front();
        }
    }
}

fn parse_line(line: &[u8]) -> Option<(&str, Account, Run)> {
    let words: Vec<_> = str::from_utf8(line).ok()?.splitn(7, ' ').collect();
    let ["#", kind, account, count, ref rest @ ..] = words[..] else { return None };
    let from = match rest {
        [] => None,
        [generation, first, hex] => {
            Some((Name::from(&*parse_hex(hex)?), generation.parse().ok()?, first.parse().ok()?))
        }
        _ => return None,
    };
    Some((kind, account.parse().ok()?, Run { from, count: count.parse().ok()? }))
}

/// Also returns whether the departure waits.
fn parse_departure(line: &[u8]) -> Option<(bool, (Account, Departure))> {
    let words: Vec<_> = str::from_utf8(line).ok()?.splitn(8, ' ').collect();
    let ["#", kind @ ("gone:" | "told:"), account, how @ ("failed" | "left"), address, meta, name] = words[..] else {
        return None;
    };
    let departure = Departure {
        name: Name::from(&*parse_hex(name)?),
        address: address.parse().ok()?,
        has_left: how == "left",
        meta: parse_hex(meta)?.into(),
    };
    Some((kind == "gone:", (account.parse().ok()?, departure)))
}

fn parse_hex(hex: &str) -> Option<Vec<u8>> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
}

/// How many of the latest changes are searched for one that a new change continues.
const MERGED_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::snapshot::read::Contents;

    fn parsed(text: &str) -> String {
        let mut lines = Vec::new();
        Contents::read(text.as_bytes(), b"own", false).unwrap().ledger.write_all(&mut lines);
        String::from_utf8(lines).unwrap()
    }

    #[test]
    fn what_a_file_says() {
        const GONE: &str = "# gone: 1 left [::1]:7946  62\n";
        let lines = "# waits: 1 5 9 3 61\nclock: 1\n# taken: 1 1 9 4 61\n# waits: 2 7\n";
        let state = "# waits: 1 1 9 3 61\n# waits: 1 3 9 5 61\n# waits: 2 7\n";
        for (rest, expected) in [
            ("", state),
            (lines, state),
            ("alive: other 10.0.0.1:1\n", state),
            ("alive: own 10.0.0.1:1\n", ""),
            ("# tries: 2 1\n# tries: 2 0\n", state),
            ("# tries: 1 1 9 3 61\n# tries: 1 2 9 5 61\n", &format!("{state}# tries: 1 2 9 5 61\n")),
            (GONE, &format!("{state}{GONE}")),
            (&format!("{GONE}{GONE}{}", GONE.replace("gone", "told")), state),
            (&format!("{GONE}{}", GONE.replace("gone: 1", "told: 2")), &format!("{state}{GONE}")),
            (&GONE.replace("left", "lost"), state),
            ("# unread: 1 3 9 3 61\nclock: 2\n", state),
            ("# unread: 1 3 9 3 61\n# read: 1 1\n", "# waits: 1 2 9 4 61\n"),
            ("# unread: 1 3 9 3 61\n# read: 1 18446744073709551615\n", ""),
            ("# waits: 1 1 9 8 6\n# waits: 1 1 9 8 6\u{e9}1\n", state),
        ] {
            assert_eq!(parsed(&format!("{lines}{rest}")), expected, "{rest}");
        }
    }

    /// Changes are merged before they are written, whatever their order.
    #[test]
    fn the_changes_add_up_to_the_ledger() {
        const STEPS: u32 = 4;
        for mut choices in 0..12_u64.pow(STEPS) {
            let (mut ledger, mut changes, mut file) = (Ledger::default(), Changes::default(), Vec::new());
            let run = |first, count| Run { from: Some(("a".into(), 9, first)), count };
            ledger.apply(&Note::Waits(1, run(1, 2)));
            ledger.write_all(&mut file);
            let mut model = BTreeSet::from([1, 2]);
            for _ in 0..STEPS {
                let (first, count) = (1 + choices % 6, 1 + choices / 6 % 2);
                choices /= 12;
                let waits = !model.contains(&first);
                let numbers = (first..first + count).take_while(|number| model.contains(number) != waits);
                let numbers = BTreeSet::from_iter(numbers);
                let note = Note::new(waits, 1, run(first, numbers.len() as u64));
                ledger.apply(&note);
                changes.add(note);
                model = &model ^ &numbers;
            }
            let waiting = ledger.senders.values().flat_map(|numbers| numbers.ranges()).flat_map(|(_, range)| range);
            assert_eq!(BTreeSet::from_iter(waiting), model);

            let mut whole = Vec::new();
            changes.write(&ledger, &mut file);
            ledger.write_all(&mut whole);
            assert_eq!(parsed(str::from_utf8(&file).unwrap()).as_bytes(), whole);
        }
    }
}
