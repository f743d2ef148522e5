//! Asks the sources of the seeds, and resolves their host names. The node decides when it needs fresh addresses
//! (`poll_resolve`), and what to do with them.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use futures_lite::future::or;
use swim_core::{Instant, Node, Status};
use tracing::{debug, warn};

use crate::runtime::{FOREVER, Runtime};
use crate::state::seed_source::SeedSource;
use crate::state::seeds::Lookup;
use crate::state::shared::Shared;
use crate::sync::cancel::unless;
use crate::sync::lock::lock;
use crate::tasks::address;
use crate::tasks::join::{LOOKUPS_MAX, Seeds, all};

/// Looks up all seeds in parallel, in the background, and passes the addresses to the node. Leaves out those whose last
/// lookup is still running.
pub(crate) fn resolve<R: Runtime>(shared: &Arc<Shared<R>>) {
    let lookups = shared.names.begin();
    if !lookups.is_empty() {
        shared.spawn(|shared| async move { or(shared.stopping.wait(), resolve_now(&shared, lookups)).await });
    }
}

/// Like [`resolve`], but only if there are new names.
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
            let sleep = || shared.runtime.sleep_until(shared.after(interval.clamp(INTERVAL_MIN, FOREVER)));
            while unless(shared.stopping.wait(), sleep()).await.is_some() {
                if shared.names.has_sources() {
                    resolve(&shared);
                }
            }
        });
    }

    for source in sources {
        shared.names.take_answer(shared.now(), source);
    }
    publish(shared, None);
    resolve_new(shared);
}

/// The node gets the quick answers together, and each slow one as it comes.
async fn resolve_now<R: Runtime>(shared: &Shared<R>, lookups: Vec<Lookup>) {
    let quick = &Mutex::new(Some(Vec::new()));
    let publish_quick = || {
        let news = lock(quick).take();
        if let Some(news) = news {
            publish_as_of(shared, shared.now(), news);
        }
    };

    let run = |lookup: Lookup| async move {
        let mut text = lookup.text.clone();
        if let Some(source) = &lookup.source {
            or(source.ask(), shared.runtime.sleep_until(shared.after(SOURCE_LIMIT))).await;
            text = shared.names.take_answer(shared.now(), source).unwrap_or(text);
        }

        let asked = shared.now();
        let mut news = news(&Seeds::look_up(shared, &[text], |_| false).await);
        let is_late = match &mut *lock(quick) {
            Some(quick) => {
                quick.append(&mut news);
                false
            }
            None => true,
        };
        drop(lookup);
        if is_late {
            publish_as_of(shared, asked, news);
        }
    };

    let slow = async {
        shared.runtime.sleep_until(shared.after(SLOW)).await;
        publish_quick();
        core::future::pending().await
    };
    or(all(lookups.into_iter().map(run), LOOKUPS_MAX), slow).await;
    publish_quick();
}

/// Passes the addresses of all seeds to the node, including those that have just been `found`.
pub(crate) fn publish<R: Runtime>(shared: &Shared<R>, found: Option<&Seeds>) {
    publish_as_of(shared, shared.now(), found.map(news).unwrap_or_default());
}

fn news(found: &Seeds) -> Vec<(String, Vec<SocketAddr>)> {
    let mut news = Vec::new();
    for (seed, addresses) in found.addresses() {
        match addresses {
            Ok(addresses) => news.push((seed.to_owned(), addresses)),
            Err(error) => debug!(target: "swim_driver::seeds::refresh", %seed, %error, "no new addresses"),
        }
    }
    news
}

fn publish_as_of<R: Runtime>(shared: &Shared<R>, asked: Instant, news: Vec<(String, Vec<SocketAddr>)>) {
    address::prepare_for(shared, &shared.names.enter(asked, news));
    // The node recognises only its advertised address, which may differ from those on which the member listens.
    let own = shared.own_addresses();
    let advertised = |address| if own.contains(address) { shared.advertised() } else { address };
    if shared.names.has_seeds_on_hold() {
        let members = shared.read(live_addresses);
        for seed in shared.names.review_hold(|address| members.contains(&advertised(address))) {
            warn!(
                target: "swim_driver::seeds", %seed,
                "a new seed is not a member, so it is not tried while a former seed is still a member. To merge with \
                 its cluster, run 'swim join {seed}'"
            );
        }
    }
    // Read the addresses under the lock of the node, so that an older list cannot replace a newer one.
    shared.call(|node, now| {
        node.set_seeds(now, &Vec::from_iter(shared.names.enter(asked, Vec::new()).into_iter().map(advertised)))
    });
}

/// The addresses of the live members, or none if this one is alone.
fn live_addresses(node: &Node) -> BTreeSet<SocketAddr> {
    let live = node.members().filter(|member| member.status() == Status::Alive);
    let addresses = BTreeSet::from_iter(live.map(|member| member.address()));
    if addresses.len() > 1 { addresses } else { BTreeSet::new() }
}

/// The node waits a second for fresh addresses. After this time, it is told to wait longer.
const SLOW: Duration = Duration::from_millis(500);
const SOURCE_LIMIT: Duration = Duration::from_secs(31);
const INTERVAL_MIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use futures_lite::future::block_on;

    use super::*;
    use crate::testing::{OWN, shared};

    fn at(port: u16) -> SocketAddr {
        ([10, 0, 0, 9], port).into()
    }

    #[test]
    fn one_lookup_of_each_name_at_a_time() {
        let shared = shared();
        shared.names.keep([("a", vec![at(1)]), ("b", vec![at(2)])].into_iter());
        let running = shared.names.begin().pop();
        assert_eq!(shared.names.begin().len(), 1);
        drop(running);
        // The test runtime drops the task without running it.
        resolve(&shared);
        assert_eq!(shared.names.begin().len(), 2, "a task that is dropped has ended");
    }

    /// Checks that the node gets the resolved addresses, except its own, as seeds, and opens streams to them.
    #[test]
    fn the_node_hears_of_the_addresses() {
        let shared = shared();
        let texts = ["10.0.0.9:7", "no.such.name", "not an address"].map(String::from);
        shared.names.keep(texts.iter().map(|text| (text.as_str(), vec![OWN, at(8)])));
        block_on(resolve_now(&shared, shared.names.begin()));
        let tried = shared.with(|node, now| {
            // There are no other members, so nothing but the seeds makes the node open a stream this early.
            node.handle_timeout(now + Duration::from_secs(2));
            core::iter::from_fn(|| node.poll_stream()).count()
        });
        assert_eq!(tried, 2, "one address, and the old ones of the names");
    }
}
