//! Remembers the sources of unreadable or refused datagrams, so that each source is reported only once a minute and not
//! for every packet.

use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use core::time::Duration;

use crate::stats::Refusals;
use crate::time::Instant;
use crate::wire::envelope::DatagramError;
use crate::wire::frames::StreamError;

/// The senders that have been reported within the last minute because their datagrams were unreadable or refused.
/// Nothing is reported while the list contains `sources_max` senders.
#[derive(Debug)]
pub(crate) struct Reported {
    sources: Vec<(IpAddr, Instant)>,
    sources_max: usize,
}

impl Reported {
    pub(crate) fn new(sources_max: usize) -> Self {
        Self { sources: Vec::new(), sources_max }
    }

    /// Returns whether to report `source` now, and remembers it if so. Returns false if it was already reported within
    /// the last minute, or if too many others were.
    pub(crate) fn should_report(&mut self, now: Instant, source: IpAddr) -> bool {
        self.sources.retain(|(_, at)| now - *at < QUIET);
        if self.sources.len() >= self.sources_max || self.sources.iter().any(|(known, _)| *known == source) {
            return false;
        }
        self.sources.push((source, now));
        true
    }
}

/// Displays the names of the counters that have grown between `before` and `after`.
pub(crate) struct Grown {
    pub(crate) before: Refusals,
    pub(crate) after: Refusals,
}

impl fmt::Display for Grown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, name) in self.after.grown_since(self.before).enumerate() {
            if n > 0 {
                f.write_str(", ")?;
            }
            f.write_str(name)?;
        }
        Ok(())
    }
}

/// Whether the cause of the error may be that the configurations of the two nodes do not match.
pub(crate) fn may_be_misconfiguration(error: DatagramError) -> bool {
    match error {
        DatagramError::LabelMissing
        | DatagramError::LabelWrong
        | DatagramError::ForeignWire
        | DatagramError::NotSealed
        | DatagramError::NotOpened
        | DatagramError::SealedWithoutKeys => true,
        DatagramError::Empty
        | DatagramError::LabelMalformed
        | DatagramError::Garbage
        | DatagramError::Checksum
        | DatagramError::Decompression
        | DatagramError::TooLarge
        | DatagramError::Unsupported
        | DatagramError::NotAllowed => false,
    }
}

const QUIET: Duration = Duration::from_mins(1);
/// Maximum number of senders per minute that are reported because their datagrams are unreadable. Without this limit,
/// packets from many spoofed addresses would flood the application with reports.
pub(crate) const REJECTED_MAX: usize = 64;
/// Maximum number of senders per minute that are logged because something in their messages was refused by a rule or a
/// limit. These senders are only logged, not reported to the application.
pub(crate) const REFUSED_MAX: usize = 8;

/// If the cause of `error` may be that the configurations of the two nodes do not match, returns the corresponding
/// [`DatagramError`], which can be reported to the application. Otherwise returns `None`.
pub(crate) fn as_datagram_error(error: StreamError) -> Option<DatagramError> {
    match error {
        StreamError::LabelMissing => Some(DatagramError::LabelMissing),
        StreamError::LabelWrong => Some(DatagramError::LabelWrong),
        StreamError::ForeignWire => Some(DatagramError::ForeignWire),
        StreamError::NotSealed => Some(DatagramError::NotSealed),
        StreamError::NotOpened => Some(DatagramError::NotOpened),
        StreamError::SealedWithoutKeys => Some(DatagramError::SealedWithoutKeys),
        StreamError::LabelMalformed
        | StreamError::Checksum
        | StreamError::Decompression
        | StreamError::TooLarge
        | StreamError::Unsupported
        | StreamError::Malformed
        | StreamError::Message(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;
    use crate::stats::Stats;

    #[test]
    fn once_per_source_and_minute_and_not_too_many() {
        let second = |n| Instant::after_origin(Duration::from_secs(n));
        let source = |n: u8| IpAddr::from([127, 0, 0, n]);
        for (max, bound) in [(64, REJECTED_MAX), (8, REFUSED_MAX)] {
            let mut reported = Reported::new(bound);
            assert!(reported.should_report(second(0), source(1)));
            assert!(!reported.should_report(second(59), source(1)));
            assert!(reported.should_report(second(60), source(1)));
            for n in 2..=max {
                assert!(reported.should_report(second(61), source(n)), "{n}");
            }
            assert!(!reported.should_report(second(61), source(max + 1)), "the table is full");
            assert!(reported.should_report(second(122), source(max + 1)));
        }
    }

    #[test]
    fn counters_that_have_grown() {
        let mut stats = Stats { refused_names: 1, ..Stats::default() };
        let before = stats.refusals();
        assert_eq!(Grown { before, after: before }.to_string(), "");
        (stats.refused_names, stats.members_over_limit, stats.queries) = (2, 1, 5);
        let grown = Grown { before, after: stats.refusals() };
        assert_eq!(grown.to_string(), "refused_names, members_over_limit");
    }
}
