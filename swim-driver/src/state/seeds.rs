//! The names and sources of the seeds, and the addresses that were last found for each.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};

use swim_core::Instant;

use crate::net::seed::{literal_addresses, parts};
use crate::state::seed_source::SeedSource;
use crate::sync::lock::lock;

/// The seeds that the node keeps trying to reach.
#[derive(Debug)]
pub(crate) struct Names {
    /// The port of seeds that do not specify one.
    pub(crate) default_port: u16,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Each source with its last answer. `None` until some have been set.
    sources: Option<Vec<(SeedSource, Named)>>,
    /// The configured seeds, in the order of the configuration.
    given: Vec<Named>,
    /// Seeds that a join has reached, at most [`KEPT_MAX`], oldest first.
    kept: VecDeque<Named>,
    /// Whether names have been added since the last resolution began.
    has_new_names: bool,
}

#[derive(Debug, Default)]
struct Named {
    text: String,
    addresses: Vec<SocketAddr>,
    /// When the name was last resolved, or the source has last answered.
    found: Option<Instant>,
    /// Lives as long as a [`Lookup`] of this seed.
    lookup: Weak<()>,
}

/// A source to ask, or else a name to resolve. No other lookup of it begins until this one is dropped.
#[derive(Debug)]
pub(crate) struct Lookup {
    pub(crate) source: Option<SeedSource>,
    pub(crate) text: String,
    _running: Arc<()>,
}

impl Named {
    fn is_literal(&self) -> bool {
        literal_addresses(&self.text, 1).len() == parts(&self.text).count()
    }
}

impl Names {
    pub(crate) fn new(given: Vec<String>, default_port: u16) -> Self {
        let names = Self { default_port, state: Mutex::default() };
        names.replace(given);
        names
    }

    /// Replaces the configured seeds. Those that stay keep their addresses.
    pub(crate) fn replace(&self, given: Vec<String>) {
        let mut state = lock(&self.state);
        let mut known: BTreeMap<_, _> = state.given.drain(..).map(|named| (named.text.clone(), named)).collect();
        let mut has_new_names = false;
        let named = |text: String| {
            known.remove(&text).unwrap_or_else(|| {
                let addresses = literal_addresses(&text, self.default_port);
                has_new_names |= addresses.is_empty() && !text.is_empty();
                Named { text, addresses, ..Named::default() }
            })
        };
        state.given = given.into_iter().map(named).collect();
        state.has_new_names |= has_new_names;
    }

    /// Replaces the sources. Those that stay keep their addresses. Returns whether these are the first.
    pub(crate) fn replace_sources(&self, sources: &[SeedSource]) -> bool {
        let mut state = lock(&self.state);
        let mut known = state.sources.take();
        let with_answer = |source: &SeedSource| {
            let known = known.iter_mut().flatten().find(|(known, _)| known.is(source));
            (source.clone(), known.map(|(_, named)| core::mem::take(named)).unwrap_or_default())
        };
        state.sources = Some(sources.iter().map(with_answer).collect());
        state.has_new_names |= !sources.iter().all(SeedSource::is_asked);
        known.is_none()
    }

    pub(crate) fn has_sources(&self) -> bool {
        lock(&self.state).sources.iter().flatten().next().is_some()
    }

    /// Whether some configured names have never been looked up.
    pub(crate) fn has_new_names(&self) -> bool {
        lock(&self.state).has_new_names
    }

    /// Remembers the seeds that a join has reached, with the addresses at which it has reached them.
    pub(crate) fn keep<'a>(&self, reached: impl Iterator<Item = (&'a str, Vec<SocketAddr>)>) {
        let mut state = lock(&self.state);
        for (text, addresses) in reached {
            if state.given.iter().any(|named| named.text == text) {
                continue;
            }
            state.kept.retain(|named| named.text != text);
            if state.kept.len() >= KEPT_MAX {
                state.kept.pop_front();
            }
            state.kept.push_back(Named { text: text.into(), addresses, ..Named::default() });
        }
    }

    /// Begins a lookup of each source and each name that has none running.
    pub(crate) fn begin(&self) -> Vec<Lookup> {
        let State { sources, given, kept, has_new_names } = &mut *lock(&self.state);
        *has_new_names = false;
        let sources = sources.iter_mut().flatten().map(|(source, named)| (Some(source.clone()), named));
        let all = sources.chain(given.iter_mut().chain(kept).map(|named| (None, named)));
        let begin = |(source, named): (_, &mut Named)| {
            let running = Arc::new(());
            named.lookup = Arc::downgrade(&running);
            Lookup { source, text: named.text.clone(), _running: running }
        };
        all.filter(|(_, named)| named.lookup.strong_count() == 0).map(begin).collect()
    }

    /// Takes the answer of a source, if it has a new one.
    pub(crate) fn take_answer(&self, now: Instant, source: &SeedSource) -> Option<String> {
        let mut state = lock(&self.state);
        let (_, named) = state.sources.iter_mut().flatten().find(|(known, _)| known.is(source))?;
        let text = source.take()?;
        if text != named.text {
            named.addresses = literal_addresses(&text, self.default_port);
        }
        (named.text, named.found) = (text.clone(), Some(now));
        Some(text)
    }

    /// Stores the new addresses of some names, and returns the known addresses of all, as `Node::set_seeds` wants them.
    /// A name without new addresses keeps its old ones, which are outdated unless they were found just before `now`.
    pub(crate) fn enter(&self, now: Instant, news: Vec<(String, Vec<SocketAddr>)>) -> Vec<SocketAddr> {
        let news = BTreeMap::from_iter(news);
        let State { sources, given, kept, .. } = &mut *lock(&self.state);
        let answers = sources.iter_mut().flatten().map(|(_, named)| (named, true));
        let (mut current, mut outdated, mut is_unresolved) = (Vec::new(), vec![OUTDATED], false);
        for (named, is_answer) in given.iter_mut().chain(kept).map(|named| (named, false)).chain(answers) {
            if let Some(addresses) = news.get(&named.text) {
                named.addresses.clone_from(addresses);
                named.found = if is_answer { named.found } else { Some(now) };
            }
            let is_current = named.found.is_some_and(|at| now < at + CURRENT_FOR) || !is_answer && named.is_literal();
            if is_current { &mut current } else { &mut outdated }.extend_from_slice(&named.addresses);
            is_unresolved |= named.addresses.is_empty();
        }
        current.extend(Some(outdated).filter(|outdated| outdated.len() > 1).into_iter().flatten());
        current.extend(is_unresolved.then_some(UNRESOLVED));
        current
    }
}

/// Tells the node that it has a seed without an address. See `Node::set_seeds`.
pub(crate) const UNRESOLVED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
/// Tells it that the seeds after this one are outdated.
const OUTDATED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::BROADCAST), 0);
const CURRENT_FOR: Duration = Duration::from_secs(2);
/// Maximum number of seeds that are remembered because a join has reached them. Configured seeds do not count.
const KEPT_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> SocketAddr {
        ([10, 0, 0, 9], port).into()
    }

    fn kept(names: &Names) -> Vec<String> {
        lock(&names.state).kept.iter().map(|named| named.text.clone()).collect()
    }

    #[test]
    fn the_last_names_reached_are_kept() {
        let names = Names::new(vec!["given".into()], 7946);
        names.keep([("given", vec![at(1)]), ("a", vec![at(1)]), ("b", vec![at(2)]), ("a", vec![at(3)])].into_iter());
        assert_eq!(kept(&names), ["b", "a"]);
        let many: Vec<_> = (0..KEPT_MAX).map(|n| n.to_string()).collect();
        names.keep(many[1..].iter().map(|text| (text.as_str(), vec![at(4)])));
        assert_eq!(kept(&names)[..2], ["a", "1"]);
        names.keep(many[..1].iter().map(|text| (text.as_str(), vec![at(4)])));
        assert_eq!(kept(&names).len(), KEPT_MAX);
        assert_eq!(kept(&names)[0], "1");
    }

    #[test]
    fn a_name_without_news_keeps_its_addresses() {
        let names = Names::new(vec!["a".into(), "b".into()], 7946);
        assert_eq!(names.enter(Instant::ZERO, Vec::new()), [UNRESOLVED]);
        assert_eq!(
            names.enter(Instant::ZERO, vec![("a".into(), vec![at(1), at(2)]), ("b".into(), vec![at(3)])]),
            [at(1), at(2), at(3)]
        );
        assert_eq!(names.enter(Instant::ZERO, vec![("a".into(), vec![at(5)])]), [at(5), at(3)]);
        assert_eq!(names.enter(Instant::ZERO, Vec::new()), [at(5), at(3)]);
        names.replace(vec!["b".into(), "10.0.0.9:7, 10.0.0.9".into()]);
        assert_eq!(names.enter(Instant::ZERO, Vec::new()), [at(3), at(7), at(7946)]);
        assert_eq!(names.enter(Instant::ZERO + CURRENT_FOR, Vec::new()), [at(7), at(7946), OUTDATED, at(3)]);
    }
}
