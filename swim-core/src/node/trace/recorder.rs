//! Records a node's inputs and a hash of its outputs, in the format of [`trace`](crate::node::trace).

use alloc::vec::Vec;

use crate::node::Node;
use crate::node::config::Config;
use crate::node::input::{Input, StreamAction, Transmit};
use crate::node::trace::events::Encoded;
use crate::node::trace::format::{CHECKPOINT_EVERY, Header, Outputs, encode, write_header};
use crate::node::trace::lists::{Change, Recorded};
use crate::serf::event::{Event, EventOrigin};
use crate::time::Instant;
use crate::versions::COMMIT;

#[derive(Debug)]
pub(crate) struct Recorder {
    /// The time of the last input.
    last: Instant,
    outputs: Outputs,
    since_checkpoint: u32,
    list: Recorded,
    /// The changes of the `list` that go into the record of the next input.
    changes: Vec<Change>,
    /// Encoded records that have not been passed to the trace's sink yet.
    pub(crate) written: Vec<u8>,
}

impl Recorder {
    /// Starts the recording with a header, which contains what a replay needs to create the same node.
    pub(crate) fn new(config: &Config, seed: [u8; 32], run: u64, now: Instant) -> Self {
        let header = Header {
            build: env!("CARGO_PKG_VERSION").into(),
            commit: COMMIT.map(Into::into),
            key_ids: config.wire.keyring.keys().map(|key| key.id().0).collect(),
            admission: config.admission.map(|admission| admission.name.into()),
            config: config.clone(),
            seed,
            start: now,
            run: Some(run),
        };
        let mut written = Vec::new();
        write_header(&header, &mut written);
        Self {
            last: now,
            outputs: Outputs::default(),
            since_checkpoint: 0,
            list: Recorded::default(),
            changes: Vec::new(),
            written,
        }
    }

    /// Notes how the list of members has changed since the last input. Must be called before each input.
    pub(crate) fn follow(&mut self, node: &mut Node) {
        self.changes = self.list.update(node);
    }

    pub(crate) fn input(&mut self, now: Instant, input: &Input<'_>) {
        let since = (now - self.last).as_nanos() as u64;
        self.last = self.last.max(now);
        if self.changes.is_empty() {
            encode(&(since, input), &mut self.written);
        } else {
            encode(&(since, input, core::mem::take(&mut self.changes)), &mut self.written);
        }
    }

    /// Records that the application has fetched an event. `Node::poll_event` gets no time, so this method uses the time
    /// of the last input.
    pub(crate) fn event_taken(&mut self, event: &Event, origin: Option<&EventOrigin>) {
        let origin = origin.map(|it| (&it.member, it.generation, it.number));
        encode(&(0_u64, Input::PollEvent, Encoded(event), origin), &mut self.written);
    }

    /// Adds the result of `Node::poll_transmit` to the hash of all datagrams, and writes a checkpoint of the outputs if
    /// one is due.
    pub(crate) fn transmitted(&mut self, transmit: Option<Transmit>, datagram: &[u8]) {
        if let Some(Transmit { destination }) = transmit {
            self.outputs.datagram(destination, datagram);
        }
        self.since_checkpoint += 1;
        if self.since_checkpoint >= CHECKPOINT_EVERY {
            self.checkpoint();
        }
    }

    pub(crate) fn action(&mut self, action: &StreamAction) {
        self.outputs.action(action);
    }

    /// Writes a checkpoint: the hash of all outputs so far, which a replay compares with the hash of its own outputs.
    pub(crate) fn checkpoint(&mut self) {
        self.since_checkpoint = 0;
        let Outputs { datagrams, actions } = &self.outputs;
        self.written.extend_from_slice(&0u32.to_le_bytes());
        for number in [datagrams.count, datagrams.hash, actions.count, actions.hash] {
            self.written.extend_from_slice(&number.to_le_bytes());
        }
    }
}
