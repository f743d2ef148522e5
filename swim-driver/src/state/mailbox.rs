//! The node's instructions to the tasks of its streams.

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use event_listener::{Event as Signal, listener};
use swim_core::ids::StreamId;
use swim_core::node::input::StreamAction;

use crate::net::connection::Connection;
use crate::sync::lock::lock;

/// The mailboxes of all streams that the node knows.
#[derive(Debug)]
pub(crate) struct Mailboxes {
    known: BTreeMap<StreamId, Arc<Mailbox>>,
    /// Number of streams that the node has finished, but whose tasks are still closing the connection.
    closing: usize,
    closing_max: usize,
}

/// A connection that the node wants to open. It is opened after the node's lock has been released.
pub(crate) struct Dial {
    pub(crate) id: StreamId,
    pub(crate) peer: SocketAddr,
    pub(crate) mailbox: Arc<Mailbox>,
}

impl Mailboxes {
    pub(crate) fn new(closing_max: usize) -> Self {
        Self { known: BTreeMap::new(), closing: 0, closing_max }
    }

    /// Creates the mailbox of a stream that the node has just accepted or wants to open.
    pub(crate) fn add(&mut self, id: StreamId) -> Arc<Mailbox> {
        let mailbox = Arc::new(Mailbox::default());
        self.known.insert(id, mailbox.clone());
        mailbox
    }

    /// Passes an instruction of the node to the task of the stream. An instruction to open a connection is returned
    /// instead, for the caller to carry out.
    pub(crate) fn dispatch(&mut self, action: StreamAction) -> Option<Dial> {
        match action {
            StreamAction::Open { id, peer } => return Some(Dial { id, peer, mailbox: self.add(id) }),
            // If there is no mailbox, the stream has failed, and its task has already reported this to the node.
            StreamAction::Send { id, data } => {
                if let Some(mailbox) = self.known.get(&id) {
                    mailbox.post(|mail| mail.data = Some(data));
                }
            }
            StreamAction::Finish { id } => {
                if let Some(mailbox) = self.known.remove(&id) {
                    // The node does not count finished streams towards its limit, so the number of closing streams is
                    // limited here.
                    if self.closing < self.closing_max {
                        self.closing += 1;
                        mailbox.post(|mail| mail.end = Some(End::Finish));
                    } else {
                        mailbox.post(|mail| mail.end = Some(End::Abort));
                    }
                }
            }
            StreamAction::Abort { id } => {
                if let Some(mailbox) = self.known.remove(&id) {
                    mailbox.post(|mail| mail.end = Some(End::Abort));
                }
            }
        }
        None
    }

    /// Whether the node still knows this stream.
    pub(crate) fn knows(&self, id: StreamId) -> bool {
        self.known.contains_key(&id)
    }

    /// Removes a stream. Must be called when the stream's task has ended.
    pub(crate) fn forget(&mut self, id: StreamId, mailbox: &Mailbox) {
        if self.known.remove(&id).is_none() && mailbox.peek(|mail| matches!(mail.end, Some(End::Finish))) {
            self.closing = self.closing.saturating_sub(1);
        }
    }

    /// Forgets all streams. Returns their connections, each with its unwritten data, which may be in the `last`
    /// actions.
    pub(crate) fn clear(&mut self, last: impl Iterator<Item = StreamAction>) -> Vec<(Connection, Option<Vec<u8>>)> {
        for action in last {
            if let StreamAction::Send { id, data } = action
                && let Some(mailbox) = self.known.get(&id)
            {
                mailbox.peek(|mail| mail.data = Some(data));
            }
        }
        let take = |mail: &mut Mail| Some((mail.connection.take()?, mail.data.take()));
        core::mem::take(&mut self.known).into_values().filter_map(|mailbox| mailbox.peek(take)).collect()
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.known.len()
    }
}

/// The instructions that the task of a stream has not carried out yet.
#[derive(Debug, Default)]
pub(crate) struct Mailbox {
    mail: Mutex<Mail>,
    changed: Signal,
}

#[derive(Debug, Default)]
struct Mail {
    /// Data to write to the stream. The node supplies more data only after this data has been written.
    data: Option<Vec<u8>>,
    end: Option<End>,
    /// For the last words of a member that stops, whose tasks may not run again.
    connection: Option<Connection>,
}

#[derive(Debug)]
enum End {
    Finish,
    Abort,
}

impl Mail {
    /// The next data to write to the stream: `None` if there is none yet, `Some(None)` if there will be no more.
    fn next_write(&mut self) -> Option<Option<Vec<u8>>> {
        match self.data.take() {
            Some(data) => Some(Some(data)),
            None => self.end.as_ref().map(|_| None),
        }
    }
}

impl Mailbox {
    fn post(&self, change: impl FnOnce(&mut Mail)) {
        self.peek(change);
        self.changed.notify(usize::MAX);
    }

    fn peek<T>(&self, inspect: impl FnOnce(&mut Mail) -> T) -> T {
        inspect(&mut lock(&self.mail))
    }

    pub(crate) fn set_connection(&self, connection: Connection) {
        self.peek(|mail| mail.connection = Some(connection));
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.peek(|mail| mail.end.is_some())
    }

    /// Waits for the next data to write to the stream. Resolves to `None` if there will be no more.
    pub(crate) fn next_write(&self) -> impl Future<Output = Option<Vec<u8>>> {
        self.wait_for(Mail::next_write)
    }

    /// Resolves when the node has finished or aborted the stream.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> {
        self.wait_for(|mail| mail.end.as_ref().map(|_| ()))
    }

    /// Resolves when the node has aborted the stream.
    pub(crate) fn aborted(&self) -> impl Future<Output = ()> {
        self.wait_for(|mail| matches!(mail.end, Some(End::Abort)).then_some(()))
    }

    async fn wait_for<T>(&self, mut inspect: impl FnMut(&mut Mail) -> Option<T>) -> T {
        loop {
            listener!(self.changed => changed);
            if let Some(found) = self.peek(&mut inspect) {
                return found;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn finish_comes_after_what_is_to_be_written() {
        let mailbox = Mailbox::default();
        mailbox.post(|mail| mail.data = Some(vec![1]));
        mailbox.post(|mail| mail.end = Some(End::Finish));
        assert_eq!(block_on(mailbox.wait_for(Mail::next_write)), Some(vec![1]));
        assert_eq!(block_on(mailbox.wait_for(Mail::next_write)), None);
    }

    #[test]
    fn mail_wakes_every_waiter() {
        let mailbox = Mailbox::default();
        let mut first = Box::pin(mailbox.wait_for(Mail::next_write));
        let mut second = Box::pin(mailbox.wait_for(|mail| mail.end.as_ref().map(|_| ())));
        assert!(block_on(poll_once(&mut first)).is_none());
        assert!(block_on(poll_once(&mut second)).is_none());
        mailbox.post(|mail| mail.end = Some(End::Abort));
        assert_eq!(block_on(first), None);
        block_on(second);
    }

    #[test]
    fn goodbyes_are_bounded() {
        let max = 2;
        let mut mailboxes = Mailboxes::new(max);
        for id in (0..3).map(StreamId) {
            mailboxes.add(id);
            mailboxes.dispatch(StreamAction::Finish { id });
        }
        assert_eq!((mailboxes.closing, mailboxes.len()), (max, 0));
    }
}
