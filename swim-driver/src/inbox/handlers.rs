//! The policy for the agent's event handlers.
//!
//! A command must not run twice, and may be what ends the agent. So its event ceases to wait before the command starts.
//! Until it has started, the event is counted for [`ALL`], so that a kill in between has it reported as missed.

use std::sync::Arc;

use swim_core::Instant;

use super::consumer::{Consumer, Id, Interest, Loss, Policy};
use super::entry::Entry;
use super::ledger::{ALL, Account, Note, Run};
use super::owed::Owed;
use super::queue::Limits;
use super::streams::STREAMS;
use super::{Care, Inbox, is_starting};

/// A handler for the inbox.
#[derive(Debug)]
pub struct Handler {
    /// A hash by which the next process knows the same handler.
    pub account: u64,
    /// The handler whose waiting events it keeps, if it replaces one.
    pub continues: Option<Id>,
    /// Which events it gets.
    pub interest: Box<dyn Interest>,
    /// Maximum number of waiting events.
    pub count_max: usize,
}

impl Inbox {
    /// Replaces all handlers. The events of one that is not continued go to the new ones that want them.
    pub(crate) fn set_handlers(&mut self, handlers: Vec<Handler>) -> Vec<Id> {
        // All accounts are emptied first, because handlers may exchange them.
        let mut gone = Vec::new();
        for (id, consumer) in self.consumers.iter_mut().filter(|(_, it)| it.is_handler()) {
            consumer.queue.set_account(None, &mut self.out.notes);
            self.out.wakers.extend(consumer.waker.take());
            gone.extend(handlers.iter().all(|it| it.continues != Some(*id)).then_some(*id));
        }

        let (mut ids, mut new) = (Vec::new(), Vec::new());
        for Handler { account, continues, interest, count_max } in handlers {
            let mut consumer = Consumer::new(Policy::Handler { count_max }, interest);
            if let Some(former) = continues.and_then(|id| self.consumers.remove(&id)) {
                consumer.queue = former.queue;
            }
            consumer.queue.set_account(self.owed.as_ref().map(|_| account), &mut self.out.notes);
            let id = self.add(consumer);
            ids.push(id);
            new.extend(continues.is_none().then_some(id));
        }

        let gone = Vec::from_iter(gone.iter().filter_map(|id| self.consumers.remove(id)));
        let mut orphans = Vec::from_iter(gone.iter().flat_map(|it| it.queue.entries().map(move |entry| (entry, it))));
        orphans.sort_by_key(|(entry, _)| entry.order);
        for owners in orphans.chunk_by(|(one, _), (other, _)| one == other) {
            let entry = owners[0].0;
            let heirs = self.consumers.iter_mut().filter(|(id, it)| new.contains(id) && it.interest.wants(entry));
            if heirs.map(|(_, heir)| heir.queue.push(entry.clone(), &mut self.out.notes)).count() == 0 {
                owners.iter().for_each(|(_, owner)| owner.interest.on_loss(entry, Loss::Gone));
            }
        }
        ids
    }

    /// Tells the handlers and the streams of the events of the earlier process that cannot come again. Returns how
    /// many a handler has lost.
    pub(crate) fn report_lost(&mut self) -> u64 {
        let Some(owed) = &mut self.owed else { return 0 };
        let mut lost = owed.take_counts(&mut self.out.notes);
        let of_all = lost.remove(&ALL).unwrap_or(0);
        if let count @ 1.. = lost.remove(&STREAMS).unwrap_or(0).saturating_add(of_all) {
            self.keep_early(&Arc::new(Entry::report(0, count, None)));
        }
        // Several handlers may have waited for the same events, but not for those in a report.
        let report = Entry::report(0, 1, None);
        let mut most = [0, 0];
        for (account, count) in lost {
            let mut handlers = self.consumers.values().filter(|it| it.queue.account() == Some(account));
            let most = &mut most[usize::from(handlers.any(|it| it.interest.wants(&report)))];
            *most = count.max(*most);
        }
        let count = most.into_iter().fold(of_all, u64::saturating_add);
        if count > 0 {
            self.report_to_handlers(Entry::report(0, count, None));
        }
        count
    }

    /// Must be called when the command for a handler's entry has started, or has failed to.
    pub(crate) fn started(&mut self, entry: &Entry) {
        if self.owed.is_some() && entry.user_events() > 0 {
            self.out.notes.push(Note::Taken(ALL, Run::new(None, entry.user_events())));
        }
    }

    /// Queues an event for the one handler that has not taken it in the earlier process. If the event or that handler
    /// is gone, it is reported, but only once if several lack it: those before the number `reported` have been.
    pub(super) fn repeat_to_handler(&mut self, account: Account, entry: &Arc<Entry>, reported: &mut u64) {
        let is_meant = |it: &Consumer| it.queue.account() == Some(account) && it.interest.wants(entry);
        if !entry.is_report() && self.consumers.values().any(is_meant) {
            return self.offer(entry, true, is_meant);
        }

        let Some(mut first) = entry.origin.clone() else { return };
        let end = first.number.saturating_add(entry.user_events());
        first.number = first.number.max(*reported);
        if let count @ 1.. = end.saturating_sub(first.number) {
            *reported = end;
            self.report_to_handlers(Entry::report(entry.order, count, Some(first)));
        }
    }

    pub(super) fn report_to_handlers(&mut self, report: Entry) {
        self.offer(&Arc::new(report), false, Consumer::is_handler);
    }
}

impl Consumer {
    const fn is_handler(&self) -> bool {
        matches!(self.policy, Policy::Handler { .. })
    }
}

/// [`Inbox::started`] must follow. A departure stays marked until the agent removes the mark.
pub(super) fn take(
    consumer: &mut Consumer,
    owed: Option<&mut Owed>,
    now: Instant,
    notes: &mut Vec<Note>,
) -> Option<(Arc<Entry>, Care)> {
    let entry = consumer.queue.pop()?;
    let (Some(owed), Some(account), Some(run)) = (owed, consumer.queue.account(), entry.run()) else {
        return Some((entry, Care::None));
    };

    // A command that resets the host must not do so forever. With a sync before the first, second, fourth and so on of
    // a sender's earlier events, each start gets at least halfway to that command.
    let nth = if entry.is_report() && !is_starting(now) { None } else { owed.count_suspect(account, &entry, &run) };
    notes.push(Note::Waits(ALL, Run::new(None, run.count)));
    consumer.queue.hold(run, None, notes);
    consumer.queue.settle(notes);
    Some((entry, if nth.is_some_and(u64::is_power_of_two) { Care::Synced } else { Care::Written }))
}

/// A command takes milliseconds, so a handler may fall further behind than a reader.
pub(super) fn limits(reader: Limits, count_max: usize) -> Limits {
    Limits { bytes: reader.bytes.max(BYTES_MIN), count_max, ..reader }
}

const BYTES_MIN: usize = 32 << 20;
