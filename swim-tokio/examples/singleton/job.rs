//! A job that exactly one member runs. It does not depend on a runtime, so that it also runs in the simulator.

use core::error::Error;
use core::time::Duration;

use futures_lite::future::zip;
use swim_driver::{Cluster, Options, Runtime};

/// Runs a member of a cluster with `size` members, until `stop` completes. While this member leads, calls `work` once a
/// second, with the member's name.
pub(crate) async fn serve<R: Runtime>(
    options: Options,
    size: usize,
    mut work: impl FnMut(&str),
    stop: impl Future,
) -> Result<(), Box<dyn Error>> {
    let name = options.config.name.to_string();
    let cluster = Cluster::<R>::start(options).await?;
    println!("members at {}", cluster.bound_address());
    // A job that writes to a store needs `options.snapshot` and `elect`, so that its token never decreases.
    let leader = cluster.elect_without_snapshot("job", size);
    let job = async {
        // This loop ends when the member leaves or stops.
        while leader.elected().await {
            // Such a job sends this token along. It changes if the lead is lost and regained.
            let Some(token) = leader.token() else { continue };
            while leader.token() == Some(token) {
                work(&name);
                let next = cluster.runtime().now() + Duration::from_secs(1);
                cluster.runtime().sleep_until(next).await;
            }
        }
    };
    let ((), outcome) = zip(job, cluster.run_until(stop)).await;
    Ok(outcome?)
}
