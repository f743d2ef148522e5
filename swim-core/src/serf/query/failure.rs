//! The payload of a failure: the reason in the first line, and then any details.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

/// Keeps the beginning of the reason, and as much of the end of the details as fits into `len_max` bytes.
pub(super) fn encode(reason: &str, details: &[u8], len_max: usize) -> Vec<u8> {
    let reason = reason[..reason.floor_char_boundary(len_max.saturating_sub(1))].replace('\n', " ");
    let room = len_max.saturating_sub(reason.len() + 1);
    [reason.as_bytes(), b"\n", &details[details.len().saturating_sub(room)..]].concat()
}

pub(super) fn decode(payload: &[u8]) -> (String, Box<[u8]>) {
    let mut parts = payload.splitn(2, |byte| *byte == b'\n');
    let [reason, details] = [parts.next(), parts.next()].map(Option::unwrap_or_default);
    (String::from_utf8_lossy(reason).into(), details.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_and_the_end_of_the_details_are_kept() {
        for (len_max, reason, details) in
            [(99, "é b", "1\n2"), (6, "é b", "2"), (3, "é", ""), (2, "", "2"), (0, "", "")]
        {
            assert_eq!(decode(&encode("é\nb", b"1\n2", len_max)), (reason.into(), details.as_bytes().into()));
        }
    }
}
