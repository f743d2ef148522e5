//! Compiles the adapters' conformance test suite of an earlier release against today's driver. In the release, the
//! suite was a module of the driver, so the modules below recreate the paths that it imports.
#![allow(dead_code, unused_imports, reason = "each release imports some of these paths")]

pub use ::driver::*;

pub mod conformance;

mod bind {
    use std::net::{SocketAddr, TcpListener};

    pub(crate) fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    }
}
mod cancel {
    /// The output of `work`, or `None` if `end` completes first.
    pub(crate) async fn unless<W: Future>(end: impl Future<Output = ()>, work: W) -> Option<W::Output> {
        let ended = async {
            end.await;
            None
        };
        futures_lite::future::or(ended, async { Some(work.await) }).await
    }
}
mod change {
    pub(crate) use ::driver::{Change, MemberValue};
}
mod cluster {
    pub(crate) use ::driver::Cluster;
}
mod errors {
    pub(crate) use ::driver::{AnswerError, AskError, LeaveError, MessageError, PingError, SetTagsError, UserEventError};
}
mod events {
    pub(crate) use ::driver::{EVENTS_MAX, Events};
}
pub mod files {
    pub use ::driver::files::*;
    pub(crate) use ::driver as trace;
}
mod handle {
    pub(crate) use crate::{change, cluster, errors, keys, query, run_until, watch};
}
mod state {
    pub(crate) use crate::events;
}
mod sync {
    pub(crate) use crate::{cancel, latch, lock};
}
mod tasks {
    pub(crate) use crate::join;
}
mod flag {
    pub(crate) use crate::shared::Flag;
}
mod join {
    pub(crate) use ::driver::{JoinErrorKind, SeedError};
}
mod keys {
    pub(crate) use ::driver::{KeyReport, KeysError};
}
mod latch {
    pub(crate) use crate::shared::Flag as Latch;
}
mod lock {
    pub(crate) use crate::shared::lock;
}
mod options {
    pub(crate) use ::driver::{Options, StartError};
}
mod query {
    pub(crate) use ::driver::QueryAnswer;
}
mod run_until {
    pub(crate) use ::driver::RunError;
}
mod runtime {
    pub(crate) use ::driver::{Listener, Runtime, Udp};

    pub(crate) use crate::bind as sockets;
}
mod serve {
    pub(crate) use ::driver::RunError;
}
mod trace {
    pub(crate) use ::driver::TraceOptions;
}
mod watch {
    pub(crate) use ::driver::Watch;
}
mod shared {
    use core::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Mutex, MutexGuard, PoisonError};

    use event_listener::{Event, listener};

    pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An event that happens once and that many tasks may wait for.
    #[derive(Default)]
    pub(crate) struct Flag {
        raised: AtomicBool,
        changed: Event,
    }

    impl Flag {
        pub(crate) fn raise(&self) {
            self.raised.store(true, Ordering::Release);
            self.changed.notify(usize::MAX);
        }

        pub(crate) fn is_raised(&self) -> bool {
            self.raised.load(Ordering::Acquire)
        }

        pub(crate) async fn wait(&self) {
            loop {
                listener!(self.changed => changed);
                if self.is_raised() {
                    return;
                }
                changed.await;
            }
        }
    }
}
