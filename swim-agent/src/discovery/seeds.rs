//! The seeds in the agent's configuration: the members in `start_join` and `retry_join`, and in the lists of
//! `seeds_file` and `seeds_command`.
//!
//! The cluster member resolves host names again and again by itself, but cannot look up SRV records. So it gets the
//! targets of each service name instead, whenever the agent has looked them up, and likewise what each list has.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::config::Settings;
use crate::discovery::list::List;
use crate::discovery::srv::is_service;

/// Each seed as it is configured, and as the cluster member gets it.
#[derive(Debug, Default)]
pub(crate) struct Seeds(Mutex<Vec<(Seed, String)>>);

#[derive(Debug, PartialEq, Eq)]
enum Seed {
    Named(String),
    Listed(List),
}

impl Seeds {
    pub(crate) fn of(settings: &Settings) -> Self {
        let seeds = Self::default();
        seeds.replace(settings);
        seeds
    }

    /// Takes over a new configuration. A service name or a list stands for an empty seed until it has been looked up.
    pub(crate) fn replace(&self, settings: &Settings) {
        let mut seeds = self.lock();
        let with_current = |seed: Seed| {
            let current = match (seeds.iter().find(|(known, _)| *known == seed), &seed) {
                (Some((_, current)), _) => current.clone(),
                (None, Seed::Named(name)) if !is_service(name) => name.clone(),
                (None, Seed::Named(_) | Seed::Listed(_)) => String::new(),
            };
            (seed, current)
        };
        let named = settings.start_join.iter().chain(&settings.retry_join).cloned().map(Seed::Named);
        *seeds = named.chain(List::all(settings).into_iter().map(Seed::Listed)).map(with_current).collect();
    }

    /// Stores the `targets` of some service names, and returns all seeds for the cluster member. A name that could not
    /// be looked up keeps its last targets.
    pub(crate) fn with(&self, targets: &[(String, String)]) -> Vec<String> {
        targets.iter().for_each(|(name, found)| self.store(&Seed::Named(name.clone()), found));
        self.lock().iter().map(|(_, current)| current.clone()).collect()
    }

    /// Reads a list, and stores its addresses. If that fails, the list keeps its last ones.
    pub(crate) async fn read(&self, list: &List) -> Result<String, String> {
        list.read().await.inspect(|found| self.store(&Seed::Listed(list.clone()), found))
    }

    /// The service names among the seeds.
    pub(crate) fn services(&self) -> Vec<String> {
        let name = |(seed, _): &(Seed, _)| if let Seed::Named(name) = seed { Some(name.clone()) } else { None };
        self.lock().iter().filter_map(name).filter(|name| is_service(name)).collect()
    }

    pub(crate) fn lists(&self) -> Vec<List> {
        let list = |(seed, _): &(Seed, _)| if let Seed::Listed(list) = seed { Some(list.clone()) } else { None };
        self.lock().iter().filter_map(list).collect()
    }

    fn store(&self, seed: &Seed, found: &str) {
        self.lock().iter_mut().filter(|(known, _)| known == seed).for_each(|(_, current)| found.clone_into(current));
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(Seed, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_stands_for_its_last_targets() {
        let service = "_serf._tcp.example.org".to_owned();
        let settings =
            Settings { start_join: vec!["a".into()], retry_join: vec![service.clone()], ..Settings::default() };
        let seeds = Seeds::of(&settings);
        assert_eq!((seeds.with(&[]), seeds.services()), (vec!["a".to_owned(), String::new()], vec![service.clone()]));
        assert_eq!(seeds.with(&[(service, "10.0.0.1:7946".into())]), ["a", "10.0.0.1:7946"]);
        assert_eq!(seeds.with(&[]), ["a", "10.0.0.1:7946"]);
    }
}
