//! How Serf's messages enter the tree. A lone one leaves at once. Events that follow each other closely become a
//! *batch*, which is one message for the tree.

use alloc::vec::Vec;
use core::time::Duration;

use super::Tree;
use crate::cx::Cx;
use crate::swim::dissemination::Urgency;
use crate::swim::members::table::Table;
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::tree::Range;
use crate::wire::message::{batch, kind};

#[derive(Debug, Default)]
pub(super) struct OpenBatch {
    bytes: Vec<u8>,
    /// When we last had a message that may be part of a batch.
    last: Instant,
}

impl Tree {
    /// Sends a message to all members. It must fit into a packet.
    pub(in crate::swim::dissemination) fn originate(
        &mut self,
        cx: &mut Cx<'_>,
        table: &Table,
        body: &[u8],
        urgency: Urgency,
    ) {
        let mut is_close = false;
        if urgency == Urgency::Event {
            self.hurry_changes(cx, table);
            // An event that follows another so closely would wait anyway, because there is a minimum time between two
            // packets that are not full.
            is_close = cx.now - self.batch.last < BATCH_FOR;
            self.batch.last = cx.now;
        }

        let len = batch::OVERHEAD + body.len();
        let len_max = self.message_len_max();
        let is_batched = is_close && self.load.is_busy() && 2 * len < len_max;
        // If this message does not join the open batch, the batch leaves first, so that the messages keep their order.
        if !is_batched || self.batch.bytes.len() + len > len_max {
            self.send_batch(cx, table);
        }
        if is_batched {
            if cx.timers.deadline(Timer::Batch).is_none() {
                cx.timers.arm(Timer::Batch, cx.now + BATCH_FOR);
            }
            batch::push(&mut self.batch.bytes, body);
            return;
        }

        let message = [&[kind::USER], body].concat();
        if urgency == Urgency::Value {
            self.originate_change(cx, table, message.into());
        } else {
            self.cover_range(cx, table, &message, urgency, Range::ALL);
        }
    }

    pub(in crate::swim::dissemination) const fn has_batch(&self) -> bool {
        !self.batch.bytes.is_empty()
    }

    pub(in crate::swim::dissemination) fn send_batch(&mut self, cx: &mut Cx<'_>, table: &Table) {
        if self.has_batch() {
            let mut bytes = core::mem::take(&mut self.batch.bytes);
            self.cover_range(cx, table, &bytes, Urgency::Event, Range::ALL);
            bytes.clear();
            self.batch.bytes = bytes;
        }
    }
}

/// A batch that is not full leaves after at most this time.
const BATCH_FOR: Duration = Duration::from_millis(2);
