//! Resolves the host names of the seeds. The node decides when to do this (`poll_resolve`), and what to do with the
//! addresses.

use std::sync::Arc;

use futures_lite::future::or;
use tracing::debug;

use crate::runtime::Runtime;
use crate::state::shared::Shared;
use crate::tasks::join::Seeds;

/// Resolves the names of all seeds in parallel, in the background, and passes the addresses to the node. Does nothing
/// if there are no seeds, or if their names are already being resolved.
pub(crate) fn resolve<R: Runtime>(shared: &Arc<Shared<R>>) {
    let Some(texts) = shared.names.begin() else { return };
    // Create the guard before the task. A runtime that is shutting down may drop the task without ever polling it, and
    // the resolution must count as ended in that case too.
    let under_way = UnderWay(shared.clone());
    shared.spawn(|shared| async move {
        or(shared.stopping.wait(), resolve_now(&shared, &texts)).await;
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

async fn resolve_now<R: Runtime>(shared: &Shared<R>, texts: &[String]) {
    let seeds = Seeds::resolve(shared, texts).await;
    publish(shared, Some(&seeds));
}

/// Passes the addresses of all seeds to the node, including those that have just been `found`.
pub(crate) fn publish<R: Runtime>(shared: &Shared<R>, found: Option<&Seeds>) {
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
    shared.call(|node, now| node.set_seeds(now, &Vec::from_iter(shared.names.enter(news).into_iter().map(advertised))));
}

/// Records, when it is dropped, that the names are no longer being resolved.
struct UnderWay<R>(Arc<Shared<R>>);

impl<R> Drop for UnderWay<R> {
    fn drop(&mut self) {
        self.0.names.end();
    }
}

#[cfg(test)]
mod tests {
    use core::net::SocketAddr;
    use core::time::Duration;

    use futures_lite::future::block_on;

    use super::*;
    use crate::state::seeds::Names;
    use crate::testing::{OWN, shared};

    fn at(port: u16) -> SocketAddr {
        ([10, 0, 0, 9], port).into()
    }

    #[test]
    fn one_resolution_at_a_time() {
        assert_eq!(Names::new(Vec::new(), 7946).begin(), None);
        let shared = shared();
        shared.names.keep([("a", vec![at(1)])].into_iter());
        assert_eq!(shared.names.begin(), Some(vec!["a".into()]));
        assert_eq!(shared.names.begin(), None);
        drop(UnderWay(shared.clone()));
        assert_eq!(shared.names.begin(), Some(vec!["a".into()]));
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
        block_on(resolve_now(&shared, &texts));
        let tried = shared.with(|node, now| {
            // There are no other members, so nothing but the seeds makes the node open a stream this early.
            node.handle_timeout(now + Duration::from_secs(2));
            core::iter::from_fn(|| node.poll_stream()).count()
        });
        assert_eq!(tried, 2, "one address, and the old ones of the names");
    }
}
