//! Spawns those tasks and threads of a starting member that need more than one call.

use std::io;
use std::sync::Arc;

use crate::files::snapshot::Writer;
use crate::files::trace::Files;
use crate::runtime::Runtime;
use crate::state::shared::Shared;
use crate::tasks::StopGuard;
use crate::tasks::drive::drive;
use crate::tasks::streams::accept;

/// Writes the recording to `files`. Fails if the runtime has threads, but the system refuses another one.
pub(super) fn trace_writer<R: Runtime>(shared: &Arc<Shared<R>>, files: Files) -> io::Result<()> {
    let Some(trace) = shared.trace.clone() else { return Ok(()) };
    if shared.runtime.has_threads() {
        shared.spawn_thread("swim-trace", move || trace.write_to(files))
    } else {
        shared.spawn(|shared| async move { trace.write_as_task(&shared.runtime, files).await });
        Ok(())
    }
}

/// Writes the snapshot. Fails like [`trace_writer`].
pub(super) fn snapshot_writer<R: Runtime>(shared: &Arc<Shared<R>>, writer: Writer) -> io::Result<()> {
    if shared.runtime.has_threads() {
        shared.spawn_thread("swim-snapshot", move || writer.run())
    } else {
        shared.spawn(|_| writer.run_as_task());
        Ok(())
    }
}

/// Runs the main loop. Its task owns `guard`, so the member stops when the task ends or is dropped.
pub(super) fn main_loop<R: Runtime>(shared: &Arc<Shared<R>>, guard: StopGuard<R>, socket: Option<R::Udp>) {
    shared.spawn(|shared| async move {
        let _guard = guard;
        drive(shared, socket).await;
    });
}

/// Accepts connections. The member stops when this task ends or is dropped.
pub(super) fn acceptor<R: Runtime>(shared: &Arc<Shared<R>>, listener: R::Listener) {
    shared.spawn(|shared| {
        // Created outside the future, so that it also acts if the task is dropped before its first poll.
        let guard = StopGuard(shared.clone());
        async move {
            let _guard = guard;
            accept(shared, listener).await;
        }
    });
}
