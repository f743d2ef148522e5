//! Copies of where the node stands in its elections. The handles read these and never lock the node, so they also work
//! in a `tracing` subscriber, and while the node is busy.

use core::sync::atomic::{AtomicBool, Ordering};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use event_listener::Event as Signal;
use swim_core::{Leadership, Node};

use crate::sync::lock::lock;

#[derive(Debug, Default)]
pub(crate) struct Leaderships {
    by_name: Mutex<BTreeMap<Arc<str>, Held>>,
    has_abandoned: AtomicBool,
}

#[derive(Debug, Default)]
struct Held {
    handles: usize,
    /// Whether the last handle has been dropped, and the node has yet to resign.
    is_abandoned: bool,
    leadership: Option<Leadership>,
    changed: Arc<Signal>,
}

impl Leaderships {
    /// Returns the signal of the election's changes.
    pub(crate) fn hold(&self, name: &Arc<str>) -> Arc<Signal> {
        let mut by_name = lock(&self.by_name);
        let held = by_name.entry(name.clone()).or_default();
        held.handles += 1;
        held.changed.clone()
    }

    pub(crate) fn release(&self, name: &str) {
        if let Some(held) = lock(&self.by_name).get_mut(name) {
            held.handles -= 1;
            held.is_abandoned |= held.handles == 0;
            self.has_abandoned.fetch_or(held.is_abandoned, Ordering::AcqRel);
        }
    }

    /// The elections from which the node has to resign.
    pub(crate) fn take_abandoned(&self) -> Vec<Arc<str>> {
        let mut names = Vec::new();
        if self.has_abandoned.load(Ordering::Acquire) && self.has_abandoned.swap(false, Ordering::AcqRel) {
            lock(&self.by_name).retain(|name, held| {
                if held.is_abandoned {
                    held.is_abandoned = false;
                    names.push(name.clone());
                }
                held.handles > 0
            });
        }
        names
    }

    /// Must be called before the node is unlocked: after that, a vote for another member may leave.
    /// Returns the signals to give afterwards.
    pub(crate) fn copy(&self, node: &Node) -> Vec<Arc<Signal>> {
        let mut by_name = lock(&self.by_name);
        let copy = |name: &str, held: &mut Held| {
            held.leadership = node.leadership(name).cloned();
            held.changed.clone()
        };
        match node.changed_elections() {
            Some(names) => names.filter_map(|name| Some(copy(name, by_name.get_mut(name)?))).collect(),
            None => by_name.iter_mut().map(|(name, held)| copy(name, held)).collect(),
        }
    }

    pub(crate) fn read<T>(&self, name: &str, read: impl FnOnce(&Leadership) -> T) -> Option<T> {
        lock(&self.by_name).get(name)?.leadership.as_ref().map(read)
    }
}
