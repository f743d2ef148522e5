//! Passes the seeds of the agent's configuration to its cluster member: host names as they are, and a source for each
//! service name and each list.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swim_tokio::{Cluster, SeedSource};
use tracing::warn;

use crate::config::Settings;
use crate::discovery::list::List;
use crate::discovery::srv::{Services, is_service};

/// The host names, and the sources.
#[derive(Debug, Default)]
pub(crate) struct Seeds(Mutex<Configured>);

type Configured = (Vec<String>, Vec<(Origin, SeedSource)>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Service(String),
    List(List),
}

impl Seeds {
    /// The seeds until the agent joins. An empty one stands for those that have not been found yet.
    pub(crate) fn initial(settings: &Settings) -> Vec<String> {
        let (names, origins) = split(settings);
        names.into_iter().chain(origins.first().map(|_| String::new())).collect()
    }

    /// Takes over a configuration. Sources that stay keep their addresses.
    pub(crate) fn replace(&self, settings: &Settings, services: &Services, cluster: &Cluster) {
        let mut seeds = self.lock();
        let (names, origins) = split(settings);
        let with_source = |origin: Origin| {
            let known = seeds.1.iter().find(|(known, _)| *known == origin).cloned();
            known.unwrap_or_else(|| (origin.clone(), source(origin, services.clone(), cluster)))
        };
        *seeds = (names, origins.into_iter().map(with_source).collect());
    }

    /// Passes all seeds on, with what a join has just `found`. The member asks a new source at once, unless that
    /// `is_asked` by a join.
    pub(crate) fn publish(&self, cluster: &Cluster, found: &[(Origin, String)], is_asked: impl Fn(&Origin) -> bool) {
        let (names, sources) = &*self.lock();
        for (origin, source) in sources.iter().filter(|(origin, _)| is_asked(origin)) {
            source.enter(found.iter().find(|(of, _)| of == origin).map(|(_, seeds)| seeds.clone()));
        }
        cluster.set_seed_sources(&Vec::from_iter(sources.iter().map(|(_, source)| source.clone())));
        cluster.set_seeds(names);
    }

    fn lock(&self) -> MutexGuard<'_, Configured> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn split(settings: &Settings) -> (Vec<String>, Vec<Origin>) {
    let all = settings.start_join.iter().chain(&settings.retry_join).cloned();
    let (services, names): (Vec<_>, _) = all.partition(|name| is_service(name));
    (
        names,
        services.into_iter().map(Origin::Service).chain(List::all(settings).into_iter().map(Origin::List)).collect(),
    )
}

fn source(origin: Origin, services: Services, cluster: &Cluster) -> SeedSource {
    let bound = cluster.bound_address().ip();
    let logged = Arc::new(Mutex::new(None));
    SeedSource::new(move || {
        let origin = origin.clone();
        let services = services.clone();
        let logged = Arc::clone(&logged);
        async move {
            let (found, warning) = match origin {
                Origin::Service(name) => {
                    (services.expand(&[name], bound, |_| {}).await.targets.pop().map(|it| it.1), None)
                }
                Origin::List(list) => list.read().await,
            };
            let last = core::mem::replace(&mut *logged.lock().unwrap_or_else(PoisonError::into_inner), warning.clone());
            if let Some(line) = warning.filter(|line| Some(line) != last.as_ref()) {
                warn!(target: "agent", "{line}");
            }
            found.map(|found| vec![found])
        }
    })
}
