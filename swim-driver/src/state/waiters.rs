//! Stores the node's replies to commands until the waiting calls take them.

use core::task::{Context, Poll, Waker};
use std::collections::{BTreeMap, VecDeque};

use swim_core::ids::CommandId;
use swim_core::node::input::{CommandError, Reply};

/// Stores the replies to each command until they are taken or no longer wanted.
///
/// Methods return wakers instead of waking or dropping them, because the caller must release the lock first. Dropping a
/// waker may drop a task and, with it, a handle of the member, whose destructor takes the lock again.
#[derive(Debug, Default)]
pub(crate) struct Waiters(BTreeMap<CommandId, Waiter>);

#[derive(Debug)]
struct Waiter {
    wanted: Wanted,
    replies: VecDeque<Reply>,
    done: Option<Result<(), CommandError>>,
    waker: Option<Waker>,
}

/// When to wake the task that waits for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// Wake the task after the last reply. Used with [`Waiters::poll_outcome`].
    Outcome,
    /// Wake the task at each reply. Used with [`Waiters::poll_reply`].
    EachReply,
}

/// All replies to one command.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// All replies except the last one, which is in `done`.
    pub(crate) replies: Vec<Reply>,
    pub(crate) done: Result<(), CommandError>,
}

impl Waiters {
    pub(crate) fn add(&mut self, id: CommandId, wanted: Wanted) {
        self.0.insert(id, Waiter { wanted, replies: VecDeque::new(), done: None, waker: None });
    }

    /// Keeps a reply if it is still wanted. Returns the waker of the task to wake, if there is one.
    #[must_use]
    pub(crate) fn receive(&mut self, id: CommandId, reply: Reply) -> Option<Waker> {
        let waiter = self.0.get_mut(&id)?;
        match reply {
            Reply::Done(result) => {
                waiter.done = Some(result);
                waiter.waker.take()
            }
            reply @ (Reply::SeedReached(_) | Reply::SeedFailed(..) | Reply::Pong(_) | _) => {
                waiter.replies.push_back(reply);
                if waiter.wanted == Wanted::EachReply { waiter.waker.take() } else { None }
            }
        }
    }

    /// Returns all replies once the last one has arrived, or `None` if the command has been removed. Also returns the
    /// waker that was replaced, which the caller must drop after releasing the lock.
    pub(crate) fn poll_outcome(&mut self, id: CommandId, cx: &Context<'_>) -> (Poll<Option<Outcome>>, Option<Waker>) {
        let Some(waiter) = self.0.get_mut(&id) else { return (Poll::Ready(None), None) };
        match waiter.done {
            Some(done) => {
                let replies = core::mem::take(&mut waiter.replies).into();
                (Poll::Ready(Some(Outcome { replies, done })), None)
            }
            None => (Poll::Pending, waiter.waker.replace(cx.waker().clone())),
        }
    }

    /// Returns the next reply, or `None` after the last one or if the command has been removed. Also returns the waker
    /// that was replaced, which the caller must drop after releasing the lock.
    pub(crate) fn poll_reply(&mut self, id: CommandId, cx: &Context<'_>) -> (Poll<Option<Reply>>, Option<Waker>) {
        let Some(waiter) = self.0.get_mut(&id) else { return (Poll::Ready(None), None) };
        if let Some(reply) = waiter.replies.pop_front() {
            return (Poll::Ready(Some(reply)), None);
        }
        if waiter.done.is_some() {
            return (Poll::Ready(None), None);
        }
        (Poll::Pending, waiter.waker.replace(cx.waker().clone()))
    }

    #[must_use]
    pub(crate) fn remove(&mut self, id: CommandId) -> Option<Waker> {
        self.0.remove(&id)?.waker
    }

    /// Removes all commands. Returns the wakers of the tasks that wait for them, which the caller must wake.
    #[must_use]
    pub(crate) fn remove_all(&mut self) -> Vec<Waker> {
        core::mem::take(&mut self.0).into_values().filter_map(|waiter| waiter.waker).collect()
    }
}
