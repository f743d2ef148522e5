//! Changes messages on their way to the node, inside their checksum or seal. So the node gets messages that are almost
//! right: they have the cluster's identity, and the numbers that it waits for.

use alloc::vec::Vec;

use crate::fuzzing::bytes::Bytes;
use crate::fuzzing::wrapping::NONCE;
use crate::wire::envelope::Envelope;
use crate::wire::frames::{FrameReader, Side, frame_with_nonce};
use crate::wire::tunnel::Record;

/// The changes that wait for their message.
#[derive(Default)]
pub(super) struct Damages(Vec<Damage>);

struct Damage {
    kind: u8,
    skip: u8,
    at: u8,
    bytes: Vec<u8>,
}

impl Damages {
    pub(super) fn add(&mut self, input: &mut Bytes<'_>) {
        self.0.push(Damage {
            kind: input.u8() % 17,
            skip: input.u8() % 16,
            at: input.u8(),
            bytes: input.short().into(),
        });
    }

    pub(super) fn datagram(&mut self, envelope: &mut Envelope, datagram: &mut Vec<u8>) {
        let mut messages = Vec::new();
        let mut keep =
            |part: Result<(u8, &[u8]), _>| messages.extend(part.map(|(kind, body)| [&[kind], body].concat()));
        if self.0.is_empty() || envelope.open(&mut datagram.clone(), &mut keep).is_err() {
            return;
        }
        if messages.iter_mut().fold(false, |is_changed, message| self.message(message) | is_changed) {
            let mut packet = envelope.begin(datagram, false);
            messages.iter().for_each(|message| packet.push_bytes(message));
            packet.finish_with_nonce(&NONCE);
        }
    }

    /// `data` is one write to a stream: a frame, records of a tunnel, or a frame and then records.
    pub(super) fn stream(&mut self, envelope: &mut Envelope, side: Side, data: &mut Vec<u8>) {
        if self.0.is_empty() {
            return;
        }
        let mut reader = FrameReader::new(side);
        let mut out = Vec::new();
        let mut records = &mut data[..];
        if let Ok(Some(mut message)) = reader.push(envelope, records) {
            self.message(&mut message);
            out = frame_with_nonce(envelope, side, message, &NONCE);
            let frame_len = records.len() - reader.surplus();
            records = &mut records[frame_len..];
        }
        while let Ok(Some((record, packet))) = Record::read(&mut records) {
            let mut packet = packet.to_vec();
            self.datagram(envelope, &mut packet);
            record.write(&packet, &mut out);
        }
        out.extend_from_slice(records);
        *data = out;
    }

    /// Returns whether the message has changed.
    fn message(&mut self, message: &mut Vec<u8>) -> bool {
        let kind = message.first().copied();
        let waiting = self.0.len();
        self.0.retain_mut(|damage| {
            if Some(damage.kind) != kind {
                return true;
            }
            if damage.skip > 0 {
                damage.skip -= 1;
                return true;
            }
            let start = message.len().min(damage.at.into());
            let end =
                if damage.bytes.is_empty() { message.len() } else { message.len().min(start + damage.bytes.len()) };
            message.splice(start..end, damage.bytes.drain(..));
            false
        });
        self.0.len() < waiting
    }
}
