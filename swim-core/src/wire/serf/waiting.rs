//! The payloads of the internal query that asks the sender of a request how long it still waits.

use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::LamportTime;
use crate::wire::native;
use crate::wire::reader::Reader;

pub(crate) fn encode_question(ltime: LamportTime, id: u32) -> Vec<u8> {
    let mut out = Vec::new();
    native::write(&(ltime, id), &mut out);
    out
}

pub(crate) fn decode_question(payload: &[u8]) -> Option<(LamportTime, u32)> {
    native::read(&mut Reader::new(payload)).ok()
}

pub(crate) fn encode_answer(left: Duration) -> Vec<u8> {
    let mut out = Vec::new();
    write_micros(left, &mut out);
    out
}

pub(crate) fn decode_answer(payload: &[u8]) -> Option<Duration> {
    read_micros(&mut Reader::new(payload))
}

pub(crate) fn write_micros(time: Duration, out: &mut Vec<u8>) {
    native::write(&u64::try_from(time.as_micros()).unwrap_or(u64::MAX), out);
}

pub(super) fn read_micros(reader: &mut Reader<'_>) -> Option<Duration> {
    native::read(reader).ok().map(Duration::from_micros)
}

/// Maximum length of a time, in bytes.
pub(crate) const MICROS_LEN_MAX: usize = 9;
