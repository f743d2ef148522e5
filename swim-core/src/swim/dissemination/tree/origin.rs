//! How Serf's messages enter the tree. A lone one leaves at once. While there are many, they share packets in two ways.
//!
//! Messages of one sender that follow each other closely become a *batch*, which is one message for the tree.
//!
//! Each sender has a tree of its own, so messages of different senders hardly meet. Therefore changes of values go to a
//! *collector*, the first member of the sender's zone. They linger there, and then take its tree together. As all
//! members get them within moments, their digests seldom differ.

use alloc::vec::Vec;
use core::time::Duration;

use super::Tree;
use crate::cx::Cx;
use crate::swim::dissemination::reliable::peer::{Attempts, Delivery};
use crate::swim::dissemination::{RingPosition, Urgency};
use crate::swim::members::table::Table;
use crate::time::Instant;
use crate::timers::Timer;
use crate::wire::message::tree::Range;
use crate::wire::message::{State, batch, kind};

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
        let (len, len_max) = (batch::OVERHEAD + body.len(), self.message_len_max());
        // Such a message would wait anyway, because packets that are not full keep a distance.
        let is_close =
            urgency == Urgency::Immediate && cx.now - core::mem::replace(&mut self.batch.last, cx.now) < BATCH_FOR;
        let is_batched = is_close && self.load.is_busy() && 2 * len < len_max;
        if !is_batched || self.batch.bytes.len() + len > len_max {
            self.send_batch(cx, table);
        }
        if is_batched {
            if cx.timers.deadline(Timer::Batch).is_none() {
                cx.timers.arm(Timer::Batch, cx.now + BATCH_FOR);
            }
            return batch::push(&mut self.batch.bytes, body);
        }
        let (message, range) = ([&[kind::USER], body].concat(), Range::ALL);
        let Some(collector) = self.collector(cx, table, urgency).filter(|it| *it != self.ours) else {
            return self.cover_range(cx, table, &message, urgency, range);
        };
        let (message, batch_delay, attempts) = (message.into(), Duration::ZERO, Attempts::default());
        self.enqueue(
            cx,
            collector,
            Delivery { message, urgency, range, since: cx.now, batch_delay, may_relay: true, attempts },
        );
    }

    pub(in crate::swim::dissemination) const fn has_batch(&self) -> bool {
        !self.batch.bytes.is_empty()
    }

    pub(in crate::swim::dissemination) fn send_batch(&mut self, cx: &mut Cx<'_>, table: &Table) {
        if self.has_batch() {
            let mut bytes = core::mem::take(&mut self.batch.bytes);
            self.cover_range(cx, table, &bytes, Urgency::Immediate, Range::ALL);
            bytes.clear();
            self.batch.bytes = bytes;
        }
    }

    /// Whether messages of this urgency are collected now. That makes the tree deep, so it needs a good network. Over
    /// streams, all members would dial the collector.
    pub(super) fn collects(&self, cx: &Cx<'_>, urgency: Urgency) -> bool {
        urgency == Urgency::Collected
            && self.collected.is_worth_collecting(cx.now)
            && self.ring.len() >= COLLECTING_MEMBERS_MIN
            && cx.paths.has_datagrams()
            && self.reliable.is_smooth(self.zones.of(self.ours.member))
    }

    fn collector(&mut self, cx: &Cx<'_>, table: &Table, urgency: Urgency) -> Option<RingPosition> {
        self.collects(cx, urgency).then_some(())?;
        self.ring.sorted().iter().copied().find(|&RingPosition { member, .. }| {
            let address = cx.roster.address(member);
            self.zones.of(member) == self.zones.of(self.ours.member)
                && table.state(member) == Some(State::Alive)
                && cx.roster.capabilities(member).batches
                && !cx.paths.is_streams_only(address)
                && !self.reliable.is_unresponsive(address)
        })
    }
}

/// A batch that is not full leaves after at most this time.
const BATCH_FOR: Duration = Duration::from_millis(2);
/// How long the collector waits for more messages, at most.
pub(super) const LINGER_MAX: Duration = Duration::from_millis(80);
/// In a smaller cluster, the collector would wait too briefly for messages to meet.
const COLLECTING_MEMBERS_MIN: usize = 50;
