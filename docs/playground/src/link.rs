//! A run as the fragment of a link, such as `members=30&seed=1&do=500000-loss-20_2000000-event-3`.
//!
//! `do` lists the actions, each after its time in microseconds. A shared link begins with two more fields: `check`, the
//! CRC-32 of the text after it, and `version`, the build that made the link. The checksum comes first so that it
//! survives when a chat program cuts off the end.

use core::fmt;
use core::ops::RangeInclusive;
use core::str::FromStr;

use serde::Serialize;

use crate::Micros;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) version: Option<String>,
    pub(crate) members: usize,
    pub(crate) seed: u64,
    /// In the order of their times.
    pub(crate) steps: Vec<(Micros, Action)>,
}

/// What a visitor does to both clusters. Members are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Event(usize),
    /// The process is killed, and its host closes its connections.
    Kill(usize),
    /// The host falls silent.
    Unplug(usize),
    /// The process stands still for two seconds.
    Stall(usize),
    /// The process stands still for ten seconds.
    Pause(usize),
    /// The last third of the members is cut off.
    Cut,
    /// The cut ends, and all stopped members start again.
    Heal,
    /// From now on, this percentage of the packets is lost.
    Loss(u8),
}

/// What the page needs to know of a link.
#[derive(Debug, Serialize)]
pub(crate) struct Summary<'a> {
    /// The link without its checksum and version.
    link: String,
    version: Option<&'a str>,
    members: usize,
    seed: u64,
}

impl Link {
    pub(crate) fn summary(&self) -> Summary<'_> {
        Summary { link: self.to_string(), version: self.version.as_deref(), members: self.members, seed: self.seed }
    }

    pub(crate) fn to_shared(&self, version: &str) -> String {
        let text = format!("version={version}&{self}");
        format!("check={}&{text}", checksum(&text))
    }
}

impl FromStr for Link {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.len() > LINK_LEN_MAX {
            return Err(format!("it has more than {LINK_LEN_MAX} characters"));
        }
        let mut link = Self { version: None, members: 30, seed: 1, steps: Vec::new() };
        // Without actions, the first thing that a visitor sees is an event.
        let mut steps = "500000-event-0";
        for pair in verified(text)?.split('&').filter(|pair| !pair.is_empty()) {
            match pair.split_once('=') {
                Some(("version", version)) => link.version = Some(parse_version(version)?),
                Some(("members", members)) => link.members = parse_size(members)?,
                Some(("seed", seed)) => link.seed = number("the seed", seed, 0..=SEED_MAX)?,
                Some(("do", text)) => steps = text,
                _ => return Err(format!("{} is not one of version=, members=, seed= and do=", quoted(pair))),
            }
        }

        for step in steps.split('_').filter(|step| !step.is_empty()) {
            let (at, action) =
                step.split_once('-').ok_or_else(|| format!("{} is not a time and an action", quoted(step)))?;
            let earliest = link.steps.last().map_or(0, |(at, _)| *at);
            link.steps.push((number("the time", at, earliest..=RUN_MAX)?, Action::parse(action, link.members)?));
        }
        if link.steps.len() > STEPS_MAX {
            return Err(format!("it has more than {STEPS_MAX} actions"));
        }
        Ok(link)
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = Vec::from_iter(self.steps.iter().map(|(at, action)| format!("{at}-{action}")));
        write!(f, "members={}&seed={}&do={}", self.members, self.seed, steps.join("_"))
    }
}

impl Action {
    /// Reads an action in a cluster with this many `members`.
    pub(crate) fn parse(text: &str, members: usize) -> Result<Self, String> {
        let member = |text| number("the member", text, 0..=members - 1);
        Ok(match text.split_once('-').unwrap_or((text, "")) {
            ("event", who) => Self::Event(member(who)?),
            ("kill", who) => Self::Kill(member(who)?),
            ("unplug", who) => Self::Unplug(member(who)?),
            ("stall", who) => Self::Stall(member(who)?),
            ("pause", who) => Self::Pause(member(who)?),
            ("cut", "") => Self::Cut,
            ("heal", "") => Self::Heal,
            ("loss", percent) => Self::Loss(number("the loss", percent, 0..=LOSS_MAX)?),
            _ => return Err(format!("{} is not an action", quoted(text))),
        })
    }

    /// The member that must be running for this action.
    pub(crate) const fn member(self) -> Option<usize> {
        match self {
            Self::Event(who) | Self::Kill(who) | Self::Unplug(who) | Self::Stall(who) | Self::Pause(who) => Some(who),
            Self::Cut | Self::Heal | Self::Loss(_) => None,
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Event(who) => write!(f, "event-{who}"),
            Self::Kill(who) => write!(f, "kill-{who}"),
            Self::Unplug(who) => write!(f, "unplug-{who}"),
            Self::Stall(who) => write!(f, "stall-{who}"),
            Self::Pause(who) => write!(f, "pause-{who}"),
            Self::Cut => write!(f, "cut"),
            Self::Heal => write!(f, "heal"),
            Self::Loss(percent) => write!(f, "loss-{percent}"),
        }
    }
}

/// Returns the text after the checksum. A link need not contain a checksum, so that it can be written by hand.
fn verified(text: &str) -> Result<&str, &'static str> {
    let Some(checked) = text.strip_prefix("check=") else { return Ok(text) };
    match checked.split_once('&') {
        Some((check, rest)) if check == checksum(rest) => Ok(rest),
        _ => Err("it was cut short or changed. Copy the whole link again"),
    }
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32fast::hash(text.as_bytes()))
}

/// The page shows the version, so a link must not be able to put a sentence there.
fn parse_version(text: &str) -> Result<String, String> {
    let is_version = text.len() <= 24 && text.bytes().all(|byte| byte.is_ascii_hexdigit() || b".-".contains(&byte));
    if is_version { Ok(text.to_owned()) } else { Err(format!("{} is not a version", quoted(text))) }
}

fn parse_size(text: &str) -> Result<usize, String> {
    let size = text.parse().ok().filter(|size| [10, 30, 100].contains(size));
    size.ok_or_else(|| format!("the number of members is {}, but must be 10, 30 or 100", quoted(text)))
}

fn number<T: FromStr + PartialOrd + fmt::Display>(
    what: &str,
    text: &str,
    range: RangeInclusive<T>,
) -> Result<T, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("{what} is {}, but must be from {} to {}", quoted(text), range.start(), range.end()))
}

/// The beginning of a text from a link, for a message.
fn quoted(text: &str) -> String {
    let beginning = String::from_iter(text.chars().take(24));
    format!("{beginning:?}")
}

/// A run ends after an hour.
pub(crate) const RUN_MAX: Micros = 3_600_000_000;
pub(crate) const STEPS_MAX: usize = 100;
/// The longest valid link fits.
const LINK_LEN_MAX: usize = 2500;
const LOSS_MAX: u8 = 60;
const SEED_MAX: u64 = 999_999_999;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_action_comes_back_from_its_text() {
        let text = "members=10&seed=7&do=0-event-9_1-kill-1_1-unplug-2_5-stall-3_6-pause-4_7-cut_8-heal_9-loss-60";
        assert_eq!(text.parse::<Link>().unwrap().to_string(), text);
    }

    #[test]
    fn the_longest_run_can_be_opened() {
        let steps = vec![(RUN_MAX, Action::Unplug(99)); STEPS_MAX];
        let longest = Link { version: Some("0".repeat(24)), members: 100, seed: SEED_MAX, steps };
        assert_eq!(longest.to_shared(&"0".repeat(24)).parse(), Ok(longest));
    }

    #[test]
    fn a_shared_link_is_refused_wherever_it_is_cut() {
        let shared = "members=10&seed=75&do=5-kill-1_70-loss-20".parse::<Link>().unwrap().to_shared("0.2.0-ab");
        for len in 1..shared.len() {
            let error = shared[..len].parse::<Link>().unwrap_err();
            assert!(len < "check=".len() || error.contains("cut short"), "{len}: {error}");
        }
    }

    #[test]
    fn a_link_without_a_checksum_is_played() {
        let link = "version=0.1.8-0123abcd&members=10&seed=7&do=5-kill-1".parse::<Link>().unwrap();
        assert_eq!(link.to_string(), "members=10&seed=7&do=5-kill-1");
    }

    #[test]
    fn a_bad_link_is_refused_with_its_reason() {
        for (text, reason) in [
            ("members=31", "must be 10, 30 or 100"),
            ("seed=-1", "the seed is \"-1\", but must be from 0 to 999999999"),
            ("do=0-kill-30", "the member is \"30\", but must be from 0 to 29"),
            ("do=0-kill-10&members=10", "from 0 to 9"),
            ("do=0-kill", "the member is \"\""),
            ("do=0-loss-61", "from 0 to 60"),
            ("do=0-cut-1", "is not an action"),
            ("do=5-cut_4-heal", "the time is \"4\", but must be from 5"),
            ("do=3600000001-cut", "to 3600000000"),
            ("do=cut", "is not a time and an action"),
            ("version=call-this-number", "is not a version"),
            ("colour=red", "is not one of"),
            (&format!("do={}", "0-cut_".repeat(STEPS_MAX + 1)), "more than 100 actions"),
            (&"ä".repeat(1_000_000), "more than 2500 characters"),
        ] {
            let error = text.parse::<Link>().unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
