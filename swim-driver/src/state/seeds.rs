//! The names of the seeds, and the addresses that were last found for each name.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use crate::net::seed::literal_addresses;
use crate::sync::lock::lock;

/// The seeds that the node keeps trying to reach.
#[derive(Debug)]
pub(crate) struct Names {
    /// The port of seeds that do not specify one.
    pub(crate) default_port: u16,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The configured seeds, in the order of the configuration.
    given: Vec<Named>,
    /// Seeds that a join has reached, at most [`KEPT_MAX`], oldest first.
    kept: VecDeque<Named>,
    /// Whether the names are being resolved at the moment.
    resolving: bool,
    /// Whether names have been added since the last resolution began.
    has_new_names: bool,
}

#[derive(Debug)]
struct Named {
    text: String,
    addresses: Vec<SocketAddr>,
}

impl Names {
    pub(crate) fn new(given: Vec<String>, default_port: u16) -> Self {
        let state = State { given: Vec::new(), kept: VecDeque::new(), resolving: false, has_new_names: false };
        let names = Self { default_port, state: Mutex::new(state) };
        names.replace(given);
        names
    }

    /// Replaces the configured seeds. Those that stay keep their addresses.
    pub(crate) fn replace(&self, given: Vec<String>) {
        let mut state = lock(&self.state);
        let mut known: BTreeMap<_, _> = state.given.drain(..).map(|named| (named.text, named.addresses)).collect();
        let mut has_new_names = false;
        let named = |text: String| {
            let addresses = known.remove(&text).unwrap_or_else(|| {
                let addresses = literal_addresses(&text, self.default_port);
                has_new_names |= addresses.is_empty() && !text.is_empty();
                addresses
            });
            Named { text, addresses }
        };
        state.given = given.into_iter().map(named).collect();
        state.has_new_names |= has_new_names;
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
            state.kept.push_back(Named { text: text.into(), addresses });
        }
    }

    /// Returns the names to resolve and marks them as being resolved, until [`end`](Self::end) is called. `None` if
    /// there are no names or they are being resolved already.
    pub(crate) fn begin(&self) -> Option<Vec<String>> {
        let mut state = lock(&self.state);
        let texts: Vec<_> = state.given.iter().chain(&state.kept).map(|named| named.text.clone()).collect();
        if texts.is_empty() || core::mem::replace(&mut state.resolving, true) {
            return None;
        }
        state.has_new_names = false;
        Some(texts)
    }

    /// Stores the new addresses of some names, and returns the known addresses of all names. A name without new
    /// addresses keeps its old ones. If it has none, [`UNRESOLVED`] stands for it.
    pub(crate) fn enter(&self, news: Vec<(String, Vec<SocketAddr>)>) -> Vec<SocketAddr> {
        let mut state = lock(&self.state);
        for (text, addresses) in news {
            let State { given, kept, .. } = &mut *state;
            for named in given.iter_mut().chain(kept).filter(|named| named.text == text) {
                named.addresses.clone_from(&addresses);
            }
        }
        let unresolved = state.given.iter().any(|named| named.addresses.is_empty()).then_some(UNRESOLVED);
        state.given.iter().chain(&state.kept).flat_map(|named| &named.addresses).copied().chain(unresolved).collect()
    }

    /// Must be called when the names are no longer being resolved, even if resolving them failed or was cancelled.
    pub(crate) fn end(&self) {
        lock(&self.state).resolving = false;
    }
}

/// Tells the node that it has a seed without an address. See `Node::set_seeds`.
pub(crate) const UNRESOLVED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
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
        assert_eq!(names.enter(Vec::new()), [UNRESOLVED]);
        assert_eq!(
            names.enter(vec![("a".into(), vec![at(1), at(2)]), ("b".into(), vec![at(3)])]),
            [at(1), at(2), at(3)]
        );
        assert_eq!(names.enter(vec![("a".into(), vec![at(5)])]), [at(5), at(3)]);
        assert_eq!(names.enter(Vec::new()), [at(5), at(3)]);
        names.replace(vec!["b".into(), "10.0.0.9:7, 10.0.0.9".into()]);
        assert_eq!(names.enter(Vec::new()), [at(3), at(7), at(7946)]);
    }
}
