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
    /// The seeds from before a reload that are live members. While there are some, the added seeds are on hold.
    former: Vec<SocketAddr>,
}

#[derive(Debug, Default)]
struct Named {
    text: String,
    addresses: Vec<SocketAddr>,
    /// When the name was last resolved, or the source has last answered.
    found: Option<Instant>,
    /// Lives as long as a [`Lookup`] of this seed.
    lookup: Weak<()>,
    standing: Standing,
}

/// Whether a seed is known to belong to our cluster. That matters only while [`State::former`] has addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    Added,
    /// The operator has been warned that it is on hold.
    Reported,
    Ours,
}

impl State {
    fn all(&mut self) -> impl Iterator<Item = &mut Named> {
        let answers = self.sources.iter_mut().flatten().map(|(_, named)| named);
        self.given.iter_mut().chain(&mut self.kept).chain(answers)
    }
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

    /// Whether the member has seeds, or sources of seeds.
    pub(crate) fn are_configured(&self) -> bool {
        let state = lock(&self.state);
        !state.given.is_empty() || state.sources.is_some()
    }

    /// Whether a seed stands for just this host. The addresses behind a name for many pods change hands.
    pub(crate) fn has_fixed_seed_at(&self, address: SocketAddr) -> bool {
        let is_single =
            |named: &Named| named.addresses.iter().filter(|it| it.is_ipv4() == address.is_ipv4()).count() == 1;
        lock(&self.state)
            .all()
            .any(|named| named.addresses.contains(&address) && (named.is_literal() || is_single(named)))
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

    /// Puts the seeds that are added from now on on hold, while a present one is a live member. They may be those of
    /// another cluster, to which the member is to move at its next start. A member without seeds is its `own`.
    pub(crate) fn hold_added(&self, own: SocketAddr) {
        let state = &mut *lock(&self.state);
        let mut former = core::mem::take(&mut state.former);
        let is_holding = !former.is_empty();
        for named in state.all().filter(|named| !is_holding || named.standing == Standing::Ours) {
            named.standing = Standing::Ours;
            former.extend_from_slice(&named.addresses);
        }
        former.sort_unstable();
        former.dedup();
        state.former = if former.is_empty() { vec![own] } else { former };
    }

    pub(crate) fn has_seeds_on_hold(&self) -> bool {
        !lock(&self.state).former.is_empty()
    }

    /// Ends the hold of the seeds that are live members, and of all if no former seed is one. Returns the addresses
    /// of the seeds that stay on hold, each seed only once.
    pub(crate) fn review_hold(&self, is_member: impl Fn(SocketAddr) -> bool) -> Vec<SocketAddr> {
        let state = &mut *lock(&self.state);
        state.former.retain(|address| is_member(*address));
        let mut held = Vec::new();
        if state.former.is_empty() {
            return held;
        }
        for named in state.all() {
            if named.addresses.iter().any(|address| is_member(*address)) {
                named.standing = Standing::Ours;
            } else if let (Standing::Added, Some(address)) = (named.standing, named.addresses.first()) {
                named.standing = Standing::Reported;
                held.push(*address);
            }
        }
        held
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
        let State { sources, given, kept, has_new_names, .. } = &mut *lock(&self.state);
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
        named.text = text.clone();
        named.found = Some(now);
        Some(text)
    }

    /// Stores the new addresses of some names, and returns the known addresses of all, as `Node::set_seeds` wants them.
    /// A name without new addresses keeps its old ones, which are outdated unless they were found just before `now`.
    pub(crate) fn enter(&self, now: Instant, news: Vec<(String, Vec<SocketAddr>)>) -> Vec<SocketAddr> {
        let news = BTreeMap::from_iter(news);
        let State { sources, given, kept, former, .. } = &mut *lock(&self.state);
        let answers = sources.iter_mut().flatten().map(|(_, named)| (named, true));

        let mut current = former.clone();
        let mut outdated = vec![OUTDATED];
        let mut is_unresolved = false;
        for (named, is_answer) in given.iter_mut().chain(kept).map(|named| (named, false)).chain(answers) {
            if let Some(addresses) = news.get(&named.text) {
                named.addresses.clone_from(addresses);
                if !is_answer {
                    named.found = Some(now);
                }
            }
            if !former.is_empty() && named.standing != Standing::Ours {
                continue;
            }

            let is_current = named.found.is_some_and(|at| now < at + CURRENT_FOR) || (!is_answer && named.is_literal());
            if is_current {
                current.extend_from_slice(&named.addresses);
            } else {
                outdated.extend_from_slice(&named.addresses);
            }
            is_unresolved |= named.addresses.is_empty();
        }

        if outdated.len() > 1 {
            current.extend(outdated);
        }
        if is_unresolved {
            current.push(UNRESOLVED);
        }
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
    fn added_seeds_are_on_hold_while_a_former_one_is_a_member() {
        let names = Names::new(vec!["10.0.0.9:1".into()], 7946);
        names.hold_added(at(9));
        assert_eq!(names.review_hold(|_| true), [], "nothing has been added yet");
        names.replace(vec!["10.0.0.9:2".into(), "10.0.0.9:3".into()]);
        #[rustfmt::skip]
        let steps: [(&[u16], &[u16], &[u16]); 4] = [
            // members  warned of  seeds
            (&[1],      &[2, 3],   &[1]),
            (&[1],      &[],       &[1]),
            (&[1, 2],   &[],       &[1, 2]),
            (&[2],      &[],       &[2, 3]),
        ];
        let ports = |addresses: Vec<SocketAddr>| Vec::from_iter(addresses.iter().map(SocketAddr::port));
        for (members, warned, seeds) in steps {
            assert_eq!(ports(names.review_hold(|address| members.contains(&address.port()))), warned);
            assert_eq!(ports(names.enter(Instant::ZERO, Vec::new())), seeds);
        }
    }

    #[test]
    fn a_name_for_many_hosts_is_no_fixed_seed() {
        let names = Names::new(vec!["one".into(), "pods".into(), format!("{},{}", at(4), at(5))], 7);
        names.enter(Instant::ZERO, vec![("one".into(), vec![at(1)]), ("pods".into(), vec![at(2), at(3)])]);
        assert_eq!([1, 2, 4, 6].map(|port| names.has_fixed_seed_at(at(port))), [true, false, true, false]);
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
