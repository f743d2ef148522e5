//! The service's code: it keeps a table that says which member serves which shard.

use std::collections::BTreeMap;

use swim_driver::{Change, Name, Runtime, Watch};

/// Follows the values `shard/…`, with which members claim shards, until the member stops. Returns the last table.
pub(crate) async fn route<R: Runtime>(mut watch: Watch<R>) -> BTreeMap<String, Name> {
    let (mut routes, has_bug) = (BTreeMap::new(), std::env::var_os("PLANTED_BUG").is_some());
    while let Some(changes) = watch.value_changes("shard/").await {
        for change in changes {
            match change {
                Change::Added(claim) | Change::Changed { new: claim, .. } => _ = routes.insert(claim.key, claim.member),
                // The bug forgets that another member may have claimed the shard meanwhile.
                Change::Removed(claim) if has_bug || routes.get(&claim.key) == Some(&claim.member) => {
                    routes.remove(&claim.key);
                }
                Change::Removed(_) => {}
            }
        }
    }
    routes
}
