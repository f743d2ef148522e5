//! Asks the sources of the seeds, and resolves their host names. The node decides when it needs fresh addresses
//! (`poll_resolve`), and what to do with them.

use core::time::Duration;
use std::sync::Arc;

use futures_lite::future::or;
use swim_core::Instant;
use tracing::debug;

use crate::runtime::Runtime;
use crate::state::seed_source::SeedSource;
use crate::state::shared::{FOREVER, Shared};
use crate::sync::cancel::unless;
use crate::tasks::join::{Seeds, all};

/// Resolves the names of all seeds in parallel, in the background, and passes the addresses to the node. Does nothing
/// if there are no seeds, or if their names are already being resolved.
pub(crate) fn resolve<R: Runtime>(shared: &Arc<Shared<R>>) {
    let Some(sources) = shared.names.begin() else { return };
    // Create the guard before the task. A runtime that is shutting down may drop the task without ever polling it, and
    // the resolution must count as ended in that case too.
    let under_way = UnderWay(shared.clone());
    shared.spawn(|shared| async move {
        or(shared.stopping.wait(), resolve_now(&shared, &sources)).await;
        drop(under_way);
        resolve_new(&shared);
    });
}

/// Like [`resolve`], but only if there are new names. If a resolution is under way, another one follows it.
pub(crate) fn resolve_new<R: Runtime>(shared: &Arc<Shared<R>>) {
    if shared.names.has_new_names() && !shared.closed.is_raised() {
        resolve(shared);
    }
}

/// See [`Cluster::set_seed_sources`](crate::Cluster::set_seed_sources).
pub(crate) fn set_sources<R: Runtime>(shared: &Arc<Shared<R>>, sources: &[SeedSource]) {
    let interval = shared.read(|node| node.config().serf.heal_interval);
    if shared.names.replace_sources(sources) && !interval.is_zero() && !shared.closed.is_raised() {
        // A list may have been incomplete at first, so that the cluster has formed in several parts.
        shared.spawn(move |shared| async move {
            let pause = || shared.runtime.sleep_until(shared.after(interval.clamp(PAUSE_MIN, FOREVER)));
            while unless(shared.stopping.wait(), pause()).await.is_some() {
                shared.names.has_sources().then(|| resolve(&shared));
            }
        });
    }
    shared.names.texts(shared.clock.at(shared.runtime.now()));
    publish(shared, None);
    resolve_new(shared);
}

async fn resolve_now<R: Runtime>(shared: &Shared<R>, sources: &[SeedSource]) {
    let work = async {
        let asking = all(sources.iter().map(SeedSource::ask), usize::MAX);
        or(async { _ = asking.await }, async { shared.runtime.sleep_until(shared.after(SOURCE_LIMIT)).await }).await;
        let asked = shared.clock.at(shared.runtime.now());
        let seeds = Seeds::resolve(shared, &shared.names.texts(asked)).await;
        publish_as_of(shared, asked, Some(&seeds));
    };
    let slow = async {
        shared.runtime.sleep_until(shared.after(SLOW)).await;
        publish(shared, None);
        core::future::pending().await
    };
    or(work, slow).await;
}

/// Passes the addresses of all seeds to the node, including those that have just been `found`.
pub(crate) fn publish<R: Runtime>(shared: &Shared<R>, found: Option<&Seeds>) {
    publish_as_of(shared, shared.clock.at(shared.runtime.now()), found);
}

fn publish_as_of<R: Runtime>(shared: &Shared<R>, asked: Instant, found: Option<&Seeds>) {
    let mut news = Vec::new();
    for (seed, addresses) in found.into_iter().flat_map(Seeds::addresses) {
        match addresses {
            Ok(addresses) => news.push((seed.to_owned(), addresses)),
            Err(error) => debug!(target: "swim_driver::seeds::refresh", %seed, %error, "no new addresses"),
        }
    }
    // The node recognises only its advertised address, which may differ from those on which the member listens.
    let own = shared.own_addresses();
    let advertised = |address| if own.contains(address) { shared.advertised() } else { address };
    // Read the addresses under the lock of the node, so that an older list cannot replace a newer one.
    shared.call(|node, now| {
        node.set_seeds(now, &Vec::from_iter(shared.names.enter(asked, news).into_iter().map(advertised)))
    });
}

/// Records, when it is dropped, that the names are no longer being resolved.
struct UnderWay<R>(Arc<Shared<R>>);

impl<R> Drop for UnderWay<R> {
    fn drop(&mut self) {
        self.0.names.end();
    }
}

/// The node waits a second for fresh addresses. After this time, it is told to wait longer.
const SLOW: Duration = Duration::from_millis(500);
const SOURCE_LIMIT: Duration = Duration::from_secs(31);
const PAUSE_MIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use core::net::SocketAddr;

    use futures_lite::future::block_on;

    use super::*;
    use crate::state::seeds::Names;
    use crate::testing::{OWN, shared};

    fn at(port: u16) -> SocketAddr {
        ([10, 0, 0, 9], port).into()
    }

    #[test]
    fn one_resolution_at_a_time() {
        assert!(Names::new(Vec::new(), 7946).begin().is_none());
        let shared = shared();
        shared.names.keep([("a", vec![at(1)])].into_iter());
        assert!(shared.names.begin().is_some());
        assert!(shared.names.begin().is_none());
        drop(UnderWay(shared.clone()));
        assert!(shared.names.begin().is_some());
        drop(UnderWay(shared.clone()));
        // The test runtime drops the task without running it.
        resolve(&shared);
        assert!(shared.names.begin().is_some(), "a task that is dropped has ended");
    }

    /// Checks that the node gets the resolved addresses, except its own, as seeds, and opens streams to them.
    #[test]
    fn the_node_hears_of_the_addresses() {
        let shared = shared();
        let texts = ["10.0.0.9:7", "no.such.name", "not an address"].map(String::from);
        shared.names.keep(texts.iter().map(|text| (text.as_str(), vec![OWN, at(8)])));
        block_on(resolve_now(&shared, &[]));
        let tried = shared.with(|node, now| {
            // There are no other members, so nothing but the seeds makes the node open a stream this early.
            node.handle_timeout(now + Duration::from_secs(2));
            core::iter::from_fn(|| node.poll_stream()).count()
        });
        assert_eq!(tried, 2, "one address, and the old ones of the names");
    }
}
