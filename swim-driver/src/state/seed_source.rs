//! A function that finds seeds.

use core::fmt;
use core::panic::AssertUnwindSafe;
use core::pin::Pin;
use std::sync::{Arc, Mutex};

use futures_lite::FutureExt as _;

use crate::sync::lock::lock;

/// A function that a member calls when it needs fresh seeds, for example to query an inventory service. See
/// [`Cluster::set_seed_sources`](crate::Cluster::set_seed_sources).
#[derive(Clone)]
pub struct SeedSource {
    find: Arc<dyn Fn() -> Finding + Send + Sync>,
    answer: Arc<Mutex<Answer>>,
}

type Finding = Pin<Box<dyn Future<Output = Option<Vec<String>>> + Send>>;

#[derive(Debug, Default)]
struct Answer {
    is_asked: bool,
    /// The seeds, separated by commas, until the member has taken them.
    unread: Option<String>,
}

impl SeedSource {
    /// Creates a source from `find`, which returns names or addresses as in [`Options::seeds`](crate::Options::seeds),
    /// or `None` on failure.
    ///
    /// After a failure, the member still tries the previous seeds, but does not merge clusters through them. A panic
    /// counts as a failure. A slow source does not delay other sources.
    pub fn new<F>(find: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Option<Vec<String>>> + Send + 'static,
    {
        Self { find: Arc::new(move || Box::pin(find())), answer: Arc::default() }
    }

    /// For the agent, which asks its sources itself when it joins: takes what it has found.
    #[doc(hidden)]
    pub fn enter(&self, found: Option<String>) {
        *lock(&self.answer) = Answer { is_asked: true, unread: found };
    }

    pub(crate) async fn ask(&self) {
        let found = AssertUnwindSafe(async { (self.find)().await }).catch_unwind().await;
        self.enter(found.ok().flatten().map(|seeds| seeds.join(",")));
    }

    pub(super) fn is_asked(&self) -> bool {
        lock(&self.answer).is_asked
    }

    pub(super) fn take(&self) -> Option<String> {
        lock(&self.answer).unread.take()
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.answer, &other.answer)
    }
}

impl fmt::Debug for SeedSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SeedSource").finish_non_exhaustive()
    }
}
