//! The limits of accepted streams, and the sources among which they are shared.

use alloc::collections::BTreeMap;
use core::net::{IpAddr, SocketAddr};

/// Where a stream comes from: an IPv4 address, or the 64-bit prefix of an IPv6 address, all of which one host can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    V4(u32),
    V6(u64),
}

/// Why a stream is closed, or has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    /// Too many accepted streams are open.
    Streams,
    /// The streams hold too many bytes.
    Bytes,
    /// The budget of processor time is spent, so the request waits.
    Time,
    /// Too many requests wait for the budget.
    Requests,
    /// A full state has too many items for its length.
    Items,
    /// An encrypted request has come before, or a greeting does not repeat our challenge.
    Replay,
}

impl Source {
    pub(super) const fn of(peer: SocketAddr) -> Self {
        match peer.ip().to_canonical() {
            IpAddr::V4(ip) => Self::V4(ip.to_bits()),
            IpAddr::V6(ip) => Self::V6((ip.to_bits() >> 64) as u64),
        }
    }

    /// Adds up the amounts of each source.
    pub(super) fn totals(amounts: impl Iterator<Item = (Self, usize)>) -> BTreeMap<Self, usize> {
        let mut totals = BTreeMap::new();
        for (source, amount) in amounts {
            let total: &mut usize = totals.entry(source).or_default();
            *total = total.saturating_add(amount);
        }
        totals
    }
}
