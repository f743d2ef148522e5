//! Connections that have failed because of TLS, and why. A member without TLS meets them as well.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Mutex;
use std::time::Instant;

use tracing::warn;

use crate::sync::lock::lock;

/// Which side has refused what. It travels in an [`io::Error`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Refusal {
    pub(crate) text: String,
    /// Whether a peer that stops at the wrong moment looks the same. Such a refusal is logged only if it repeats.
    pub(crate) is_doubtful: bool,
}

impl Refusal {
    pub(crate) fn within(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_doubtful: false }
    }

    /// Checks that the first bytes of a stream are no TLS record. No message of either wire begins like one.
    pub(crate) fn check_plain(first: &[u8]) -> io::Result<()> {
        match first {
            [ALERT, 3, ..] => Err(Self::new("the peer accepts only TLS, but this member connected without it").into()),
            [HANDSHAKE, 3, ..] => Err(Self::new("the peer uses TLS, but this member does not").into()),
            _ => Ok(()),
        }
    }
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> Self {
        // A reset makes the node dial again, which is right if the peer was only busy.
        Self::new(
            if refusal.is_doubtful { io::ErrorKind::ConnectionReset } else { io::ErrorKind::InvalidData },
            refusal,
        )
    }
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    Dialled(SocketAddr),
    Accepted(SocketAddr),
}

/// The recent refusals of one member.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<Recent>);

#[derive(Debug, Default)]
struct Recent {
    count: u64,
    count_at_seeds: u64,
    /// The last refusal of each address that we have dialled.
    last: BTreeMap<SocketAddr, (Instant, Refusal)>,
    /// What was logged in the last minute. Strangers can fill only the list of accepted connections.
    dialled: VecDeque<(Instant, SocketAddr, String)>,
    accepted: VecDeque<(Instant, SocketAddr, String)>,
}

impl Refusals {
    /// Counts and logs `error`, if it is a refusal.
    pub(crate) fn note(&self, now: Instant, peer: Peer, is_seed: bool, error: &io::Error) {
        let Some(refusal) = Refusal::within(error) else { return };
        if lock(&self.0).is_news(now, peer, is_seed, refusal) {
            let (direction, peer) = match peer {
                Peer::Dialled(peer) => ("to", peer),
                Peer::Accepted(peer) => ("from", peer),
            };
            warn!(name: "tls_refused", target: "swim_driver::refusal", direction = %direction, %peer,
                reason = %refusal, "TLS connection {direction} {peer} failed: {refusal}");
        }
    }

    /// Remembers why a dial has failed. Returns whether that should be logged.
    pub(crate) fn keep(&self, now: Instant, peer: SocketAddr, text: &str) -> bool {
        lock(&self.0).is_news(now, Peer::Dialled(peer), false, &Refusal::new(text))
    }

    /// Why a dial of `peer` was last refused, if that was at `since` or later.
    pub(crate) fn of(&self, peer: SocketAddr, since: Instant) -> Option<String> {
        lock(&self.0).last.get(&peer).filter(|(at, _)| *at >= since).map(|(_, refusal)| refusal.text.clone())
    }

    #[cfg(feature = "tls-no-provider")]
    pub(crate) fn count(&self) -> u64 {
        lock(&self.0).count
    }

    #[cfg(feature = "tls-no-provider")]
    pub(crate) fn count_at_seeds(&self) -> u64 {
        lock(&self.0).count_at_seeds
    }
}

impl Recent {
    fn is_news(&mut self, now: Instant, peer: Peer, is_seed: bool, refusal: &Refusal) -> bool {
        let (logged, key, is_repeated) = match peer {
            Peer::Accepted(peer) => (&mut self.accepted, SocketAddr::new(peer.ip(), 0), false),
            Peer::Dialled(peer) => {
                if self.last.len() >= LAST_MAX {
                    self.last.clear();
                }
                let earlier = self.last.insert(peer, (now, refusal.clone()));
                (&mut self.dialled, peer, earlier.is_some_and(|(at, earlier)| now - at < QUIET && earlier == *refusal))
            }
        };
        if refusal.is_doubtful && !is_repeated {
            return false;
        }

        self.count += 1;
        if is_seed {
            self.count_at_seeds += 1;
        }

        logged.retain(|(at, ..)| now - *at < QUIET);
        let is_news =
            logged.len() < LINES_MAX && !logged.iter().any(|(_, at, text)| (*at, text) == (key, &refusal.text));
        if is_news {
            logged.push_back((now, key, refusal.text.clone()));
        }
        is_news
    }
}

/// The content types of TLS records (RFC 8446, section 5.1).
const ALERT: u8 = 21;
pub(crate) const HANDSHAKE: u8 = 22;
/// In this time, each refusal of a peer is logged once, and at most `LINES_MAX` in each direction.
const QUIET: Duration = Duration::from_mins(1);
const LINES_MAX: usize = 10;
const LAST_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn host(n: u16) -> SocketAddr {
        ([10, 0, (n >> 8) as u8, n as u8], 7946).into()
    }

    #[test]
    fn strangers_neither_flood_the_log_nor_hide_our_own_failures() {
        let (mut recent, now, refusal) = (Recent::default(), Instant::now(), Refusal::new("no"));
        let lines = (0..5000).filter(|n| recent.is_news(now, Peer::Accepted(host(n / 2)), false, &refusal));
        assert_eq!(lines.collect::<Vec<_>>(), [0, 2, 4, 6, 8, 10, 12, 14, 16, 18]);
        assert!(recent.is_news(now, Peer::Dialled(host(1)), false, &refusal));
        assert!(recent.is_news(now + QUIET, Peer::Accepted(host(0)), false, &refusal));
        (0..5000).for_each(|n| _ = recent.is_news(now + QUIET, Peer::Dialled(host(n)), false, &refusal));
        assert_eq!((recent.count, recent.last.len() <= LAST_MAX), (10_002, true));
    }

    #[test]
    fn a_doubtful_refusal_has_to_repeat() {
        let (mut recent, now) = (Recent::default(), Instant::now());
        let refusal = Refusal { is_doubtful: true, ..Refusal::new("closed") };
        let news =
            [now, now + QUIET, now + QUIET].map(|at| recent.is_news(at, Peer::Dialled(host(1)), false, &refusal));
        assert_eq!((news, recent.count), ([false, false, true], 1));
    }
}
