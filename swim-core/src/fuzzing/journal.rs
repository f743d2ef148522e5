//! Fuzzes the readers of journals and of recorded events.

use crate::node::trace::journal::{Dropped, Entry, MAGIC, circumstances_of, compact, events_of, segments};

/// Reads the bytes as they are, and as the body of a segment with the right checksum. Texts of messages must be
/// printable, times must lie in their segment, and compaction must leave whole segments, among them the last.
///
/// # Panics
///
/// Panics if a check fails.
pub fn run(bytes: &[u8]) {
    let _any = (events_of(bytes), circumstances_of(bytes));
    let framed =
        [&MAGIC[..], &(bytes.len() as u32).to_le_bytes(), &crc32fast::hash(bytes).to_le_bytes(), bytes].concat();
    for journal in [bytes, &framed] {
        for segment in segments(journal) {
            for (time, entry) in segment.entries() {
                assert!((segment.head.span.0..=segment.head.span.1).contains(&time));
                let Entry::Packet(packet) = entry else { continue };
                for (_, value) in packet.messages.iter().flat_map(|message| &message.fields) {
                    assert!(!value.as_str().is_some_and(|text| text.contains(char::is_control)), "{value}");
                }
            }
        }
        let _any = Dropped::of(journal);
        let shorter = compact(journal, journal.len() / 2);
        assert_eq!(segments(&shorter).map(|segment| segment.bytes.len()).sum::<usize>(), shorter.len());
        assert_eq!(segments(&shorter).last(), segments(journal).last());
    }
}
