//! The state of the display. It is plain data, changed by input from the agent and by key presses.

use core::cmp::Ordering;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use crate::printable::printable;
use crate::rpc::messages::{Event, Member};

/// The agent's settings and gauges, in named groups, as the RPC command `stats` returns them.
pub(super) type Stats = BTreeMap<String, BTreeMap<String, String>>;

/// Data and events from the agent, and the news that the connection to it was established or lost.
#[derive(Debug)]
pub(super) enum News {
    /// The agent is connected, for the first time or again.
    Connected,
    /// The connection to the agent was lost. The text says why.
    Lost(String),
    Stats(Stats),
    /// The complete list of members.
    Members(Vec<Member>),
    /// An event, and the time of day at which it arrived.
    Event {
        time: String,
        event: Event,
    },
    /// The estimated round-trip time to a member, if known.
    RoundTrip {
        name: String,
        time: Option<Duration>,
    },
}

/// A row of the table of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) member: Member,
    pub(super) round_trip: Option<Duration>,
}

/// A line in the pane of events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Happening {
    pub(super) time: String,
    /// The kind of the event: `member-failed`, `user`, `query` and so on.
    pub(super) kind: String,
    pub(super) text: String,
}

/// What is known about the cluster. This is separate from the other fields of [`State`], so that a copy of it can be
/// shown while the display is paused.
#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    pub(super) stats: Stats,
    members: BTreeMap<String, Row>,
    /// The latest events, oldest first.
    events: VecDeque<Happening>,
}

/// Whether the agent is connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Link {
    Up,
    Lost { why: String, since: Instant },
}

/// The column by which members are sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sort {
    Name,
    Status,
    RoundTrip,
    Address,
}

/// The pane that the scroll keys act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pane {
    Members,
    Events,
}

/// Whether the program continues after a key press.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    Continue,
    Quit,
}

/// Everything that appears on the screen.
#[derive(Debug)]
pub(super) struct State {
    /// The agent's address.
    pub(super) address: String,
    pub(super) link: Link,
    /// When the agent last sent anything.
    heard: Option<Instant>,
    known: Known,
    /// While the display is paused, what was known when the pause began. This is shown instead of `known`.
    paused: Option<Known>,
    pub(super) sort: Sort,
    pub(super) reversed: bool,
    pub(super) filter: String,
    /// The filter that applied before the user began to type a new one. `None` if the user is not typing a filter.
    filter_before: Option<String>,
    pub(super) help: bool,
    pub(super) pane: Pane,
    /// Number of members scrolled out of sight above the first visible member.
    members_above: usize,
    /// Number of events scrolled out of sight below the last visible event.
    events_below: usize,
    /// Number of lines for members and for events in the last frame.
    room: (usize, usize),
    changed: bool,
}

impl State {
    pub(super) fn new(address: &str) -> Self {
        Self {
            address: printable(address),
            link: Link::Up,
            heard: None,
            known: Known::default(),
            paused: None,
            sort: Sort::Name,
            reversed: false,
            filter: String::new(),
            filter_before: None,
            help: false,
            pane: Pane::Members,
            members_above: 0,
            events_below: 0,
            room: (0, 0),
            changed: true,
        }
    }

    /// Applies input from the agent.
    pub(super) fn hear(&mut self, news: News, now: Instant) {
        self.changed = true;
        if let News::Lost(why) = news {
            let since = match self.link {
                Link::Lost { since, .. } => since,
                Link::Up => now,
            };
            self.link = Link::Lost { why: printable(&why), since };
            return;
        }
        self.heard = Some(now);
        self.link = Link::Up;
        match news {
            News::Connected | News::Lost(_) => {}
            News::Stats(stats) => self.known.stats = stats,
            News::Members(members) => self.known.list(members),
            News::Event { time, event } => {
                if self.paused.is_none() && self.events_below > 0 {
                    // The user has scrolled back, so keep the same events visible.
                    self.events_below += 1;
                }
                self.known.happen(time, event);
            }
            News::RoundTrip { name, time } => {
                if let Some(row) = self.known.members.get_mut(&name) {
                    row.round_trip = time;
                }
            }
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most keys mean nothing")]
    pub(super) fn press(&mut self, key: KeyEvent) -> Flow {
        if key.kind == KeyEventKind::Release {
            return Flow::Continue;
        }
        self.changed = true;
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return if key.code == KeyCode::Char('c') { Flow::Quit } else { Flow::Continue };
        }
        if self.filter_before.is_some() {
            self.edit(key.code);
            return Flow::Continue;
        }
        if self.help {
            self.help = false;
            // Keys without Ctrl only close the help, even `q` and Esc, which otherwise quit the program.
            return Flow::Continue;
        }

        match key.code {
            KeyCode::Char('q') | KeyCode::Esc => return Flow::Quit,
            KeyCode::Char('/') => self.filter_before = Some(self.filter.clone()),
            KeyCode::Char('s') => self.sort = self.sort.next(),
            KeyCode::Char('r') => self.reversed = !self.reversed,
            KeyCode::Char('p' | ' ') => {
                self.paused = if self.paused.is_some() { None } else { Some(self.known.clone()) };
            }
            KeyCode::Char('?' | 'h') | KeyCode::F(1) => self.help = true,
            KeyCode::Tab | KeyCode::BackTab => {
                self.pane = if self.pane == Pane::Members { Pane::Events } else { Pane::Members };
            }
            KeyCode::Up | KeyCode::Char('k') => self.scroll(-1),
            KeyCode::Down | KeyCode::Char('j') => self.scroll(1),
            KeyCode::PageUp => self.scroll(-self.page()),
            KeyCode::PageDown => self.scroll(self.page()),
            KeyCode::Home | KeyCode::Char('g') => self.scroll(isize::MIN),
            KeyCode::End | KeyCode::Char('G') => self.scroll(isize::MAX),
            _ => {}
        }
        Flow::Continue
    }

    /// Requests that the screen is drawn again, for example after a resize.
    pub(super) fn change(&mut self) {
        self.changed = true;
    }

    /// Sets the number of lines for members and for events, and limits scrolling accordingly. Also marks the state as
    /// drawn, so this must be called before each frame.
    pub(super) fn fit(&mut self, members: usize, events: usize) {
        self.changed = false;
        self.room = (members, events);
        let rows = self.rows().len();
        self.members_above = self.members_above.min(rows.saturating_sub(members));
        self.events_below = self.events_below.min(self.shown().events.len().saturating_sub(events));
    }

    /// Whether the state has changed since the last frame was drawn.
    pub(super) fn is_changed(&self) -> bool {
        self.changed
    }

    /// All members that match the filter, in the chosen sort order.
    pub(super) fn rows(&self) -> Vec<&Row> {
        let words: Vec<_> = self.filter.split_whitespace().map(str::to_lowercase).collect();
        let all = self.shown().members.values();
        let mut rows: Vec<_> = all.filter(|row| words.iter().all(|word| row.contains(word))).collect();
        rows.sort_by(|a, b| {
            let order = self.sort.compare(a, b, self.reversed);
            order.then_with(|| a.member.name.cmp(&b.member.name))
        });
        rows
    }

    /// The part of `rows` that is visible.
    pub(super) fn visible<'a>(&self, rows: &[&'a Row]) -> Vec<&'a Row> {
        rows.iter().skip(self.members_above).take(self.room.0).copied().collect()
    }

    /// The visible events, oldest first.
    pub(super) fn events(&self) -> impl Iterator<Item = &Happening> {
        let events = &self.shown().events;
        let end = events.len().saturating_sub(self.events_below);
        events.range(end.saturating_sub(self.room.1)..end)
    }

    pub(super) fn members_above(&self) -> usize {
        self.members_above
    }

    pub(super) fn events_below(&self) -> usize {
        self.events_below
    }

    /// The number of members in each status. The most serious status comes first.
    pub(super) fn counts(&self) -> Vec<(String, usize)> {
        let mut counts = BTreeMap::new();
        for row in self.shown().members.values() {
            *counts.entry((alarm(&row.member.status), row.member.status.as_str())).or_default() += 1;
        }
        counts.into_iter().map(|((_, status), count)| (printable(status), count)).collect()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    pub(super) fn is_editing(&self) -> bool {
        self.filter_before.is_some()
    }

    /// The value of `key` in a group of the agent's `stats`.
    pub(super) fn stat(&self, group: &str, key: &str) -> Option<&str> {
        self.shown().stats.get(group)?.get(key).map(String::as_str)
    }

    /// The agent's elections, each with its leader or an empty text.
    pub(super) fn leaders(&self) -> impl Iterator<Item = (&String, &String)> {
        self.shown().stats.get("leaders").into_iter().flatten()
    }

    /// The elections that are set up wrongly, each with its problem.
    pub(super) fn election_problems(&self) -> impl Iterator<Item = (&String, &String)> {
        self.shown().stats.get("election_problems").into_iter().flatten()
    }

    /// Whether the agent's `stats` list this member under `key`, for example under `degraded`.
    pub(super) fn is_listed(&self, key: &str, row: &Row) -> bool {
        self.stat("serf", key).is_some_and(|names| names.split(", ").any(|name| name == row.member.name))
    }

    /// Whether `row` is the agent's own member.
    pub(super) fn is_own(&self, row: &Row) -> bool {
        self.stat("agent", "name") == Some(&row.member.name)
    }

    /// The time since the agent last sent anything, if it is at least [`SILENCE`].
    pub(super) fn silence(&self, now: Instant) -> Option<Duration> {
        let silence = now.saturating_duration_since(self.heard?);
        (silence >= SILENCE).then_some(silence)
    }

    fn shown(&self) -> &Known {
        self.paused.as_ref().unwrap_or(&self.known)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "most keys mean nothing")]
    fn edit(&mut self, key: KeyCode) {
        match key {
            KeyCode::Enter => self.filter_before = None,
            KeyCode::Esc => self.filter = self.filter_before.take().unwrap_or_default(),
            KeyCode::Backspace => {
                self.filter.pop();
            }
            KeyCode::Char(c) if !c.is_control() && self.filter.chars().count() < FILTER_MAX => self.filter.push(c),
            _ => {}
        }
    }

    /// Scrolls the active pane down by `by` lines, or up if `by` is negative.
    fn scroll(&mut self, by: isize) {
        match self.pane {
            Pane::Members => {
                // Stop at the end of the list. If the position went beyond it, the first key presses in the other
                // direction would have no visible effect.
                let last = self.rows().len().saturating_sub(self.room.0);
                self.members_above = self.members_above.saturating_add_signed(by).min(last);
            }
            Pane::Events => {
                let first = self.shown().events.len().saturating_sub(self.room.1);
                let by = by.checked_neg().unwrap_or(isize::MAX);
                self.events_below = self.events_below.saturating_add_signed(by).min(first);
            }
        }
    }

    fn page(&self) -> isize {
        let room = if self.pane == Pane::Members { self.room.0 } else { self.room.1 };
        isize::try_from(room).unwrap_or(isize::MAX).max(1)
    }
}

impl Known {
    /// Replaces the list of members, but keeps the round-trip times of members that are in both lists.
    fn list(&mut self, members: Vec<Member>) {
        let mut before = core::mem::take(&mut self.members);
        self.members = members
            .into_iter()
            .map(|member| {
                let round_trip = before.remove(&member.name).and_then(|row| row.round_trip);
                (member.name.clone(), Row { member, round_trip })
            })
            .collect();
    }

    fn happen(&mut self, time: String, event: Event) {
        let happening = Happening::new(time, &event);
        if let Event::Members { kind, members } = event {
            for member in members {
                if kind == "member-reap" {
                    self.members.remove(&member.name);
                } else if let Some(row) = self.members.get_mut(&member.name) {
                    row.member = member;
                } else {
                    self.members.insert(member.name.clone(), Row { member, round_trip: None });
                }
            }
        }
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(happening);
    }
}

impl Row {
    /// Whether the member's visible text contains `word`. `word` must be in lower case.
    fn contains(&self, word: &str) -> bool {
        let Member { name, address, status, tags, .. } = &self.member;
        let holds = |text: &str| text.to_lowercase().contains(word);
        holds(name)
            || holds(status)
            || address.is_some_and(|address| holds(&address.to_string()))
            || tags.iter().any(|(key, value)| holds(&format!("{key}={value}")))
    }
}

impl Happening {
    fn new(time: String, event: &Event) -> Self {
        let with_payload = |name: &str, payload: &[u8]| match payload {
            [] => name.to_owned(),
            payload => format!("{name}  {}", String::from_utf8_lossy(payload)),
        };
        let (kind, text) = match event {
            Event::Members { kind, members } => {
                let names: Vec<_> = members.iter().take(TEXT_MAX).map(|member| member.name.as_str()).collect();
                (kind.as_str(), names.join(", "))
            }
            Event::User { name, payload, .. } => ("user", with_payload(name, payload)),
            Event::Query { name, payload, .. } => ("query", with_payload(name, payload)),
            Event::Other { kind } => (kind.as_str(), String::new()),
        };
        let bounded = |text: &str| printable(&text.chars().take(TEXT_MAX).collect::<String>());
        Self { time, kind: bounded(kind), text: bounded(&text) }
    }
}

impl Sort {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Status => "status",
            Self::RoundTrip => "rtt",
            Self::Address => "address",
        }
    }

    fn next(self) -> Self {
        match self {
            Self::Name => Self::Status,
            Self::Status => Self::RoundTrip,
            Self::RoundTrip => Self::Address,
            Self::Address => Self::Name,
        }
    }

    fn compare(self, a: &Row, b: &Row, reversed: bool) -> Ordering {
        let turned = |order: Ordering| if reversed { order.reverse() } else { order };
        match self {
            Self::Name => turned(a.member.name.cmp(&b.member.name)),
            Self::Status => turned(alarm(&a.member.status).cmp(&alarm(&b.member.status))),
            // Members without a round-trip time come last, even if the order is reversed.
            Self::RoundTrip => match (a.round_trip, b.round_trip) {
                (Some(a), Some(b)) => turned(a.cmp(&b)),
                (a, b) => b.is_some().cmp(&a.is_some()),
            },
            Self::Address => turned(a.member.address.cmp(&b.member.address)),
        }
    }
}

/// Sort key of a status. The most serious status has the lowest key.
fn alarm(status: &str) -> u8 {
    match status {
        "failed" => 0,
        "leaving" => 1,
        "alive" => 2,
        "left" => 3,
        _ => 4,
    }
}

/// Maximum number of events that are kept.
const EVENTS_MAX: usize = 1000;
/// Maximum number of characters that are kept of an event's text.
const TEXT_MAX: usize = 300;
/// Maximum length of a filter, in characters.
const FILTER_MAX: usize = 100;
/// After the agent has sent nothing for this long, the screen says so. The agent is queried every second.
const SILENCE: Duration = Duration::from_secs(4);

#[cfg(test)]
pub(in crate::cli::top) mod tests;
