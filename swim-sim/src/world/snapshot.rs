//! Snapshot files, which outlive their nodes. Tests can restore the latest version or an older copy.

use swim_core::node::trace::Traced;
use swim_core::serf::snapshot::{Record, Step};

use super::{HostId, World};

/// The lines of a host's snapshot file.
#[derive(Clone, Debug, Default)]
pub(super) struct File(Vec<Record<'static>>);

impl File {
    pub(super) fn follow(&mut self, node: &mut Traced<Option<Vec<u8>>>) {
        while let Some(step) = node.poll_record() {
            match step {
                Step::Append(record) => self.0.push(record),
                Step::Rewrite => self.0 = node.records().map(Record::into_owned).collect(),
            }
        }
    }
}

impl World {
    /// The snapshot of a running or stopped host, for [`World::restore`]. It is empty unless `serf.snapshot` was set in
    /// the node's configuration.
    pub fn snapshot(&self, id: HostId) -> &[Record<'static>] {
        &self.host(id).snapshot.0
    }
}
