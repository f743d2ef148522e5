//! Tokens, which let a dialler prove that it receives datagrams at its address before the acceptor keeps anything.
//!
//! A token is a keyed hash of the dialler's address and the stream's key, like a SYN cookie (RFC 4987). Each token
//! opens only one stream, so that a late or recorded copy of a request is not handled again. To keep the list of used
//! tokens short, the secret behind them is replaced from time to time.

use alloc::collections::BTreeSet;
use core::hash::Hasher as _;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::rng::Rng;
use crate::time::Instant;
use crate::wire::segment::Key;

pub(super) struct Tokens {
    current: Secret,
    /// The tokens of this secret still count, because they may have been offered a moment ago.
    previous: Secret,
    renew_at: Instant,
    rng: Rng,
}

struct Secret {
    words: [u64; 2],
    /// Its tokens that have opened a stream.
    used: BTreeSet<u64>,
}

impl Tokens {
    pub(super) fn new(mut rng: Rng, now: Instant) -> Self {
        Self { current: Secret::new(&mut rng), previous: Secret::new(&mut rng), renew_at: now + SECRET_LIFETIME, rng }
    }

    /// The token with which this dialler can open the stream whose end here has this `key`.
    pub(super) fn offer(&mut self, now: Instant, dialler: SocketAddr, key: Key) -> u64 {
        self.renew(now);
        self.current.token(dialler, key)
    }

    /// Whether we have offered this token, and it is still unused. It then counts as used.
    pub(super) fn redeem(&mut self, now: Instant, dialler: SocketAddr, key: Key, token: u64) -> bool {
        self.renew(now);
        self.current.redeem(dialler, key, token) || self.previous.redeem(dialler, key, token)
    }

    pub(super) fn check(&self) {
        assert!(self.current.used.len() <= USES_UNTIL_RENEWAL && self.previous.used.len() <= USES_MAX);
    }

    fn renew(&mut self, now: Instant) {
        if now >= self.renew_at || self.current.used.len() >= USES_UNTIL_RENEWAL {
            self.previous = core::mem::replace(&mut self.current, Secret::new(&mut self.rng));
            self.renew_at = now + SECRET_LIFETIME;
        }
    }
}

impl Secret {
    fn new(rng: &mut Rng) -> Self {
        Self { words: [rng.next_u64(), rng.next_u64()], used: BTreeSet::new() }
    }

    fn redeem(&mut self, dialler: SocketAddr, key: Key, token: u64) -> bool {
        token == self.token(dialler, key) && self.used.len() < USES_MAX && self.used.insert(token)
    }

    /// SipHash-2-4, as for the SYN cookies of Linux.
    #[expect(deprecated, reason = "its successor takes no key, and needs std")]
    fn token(&self, dialler: SocketAddr, key: Key) -> u64 {
        let mut hasher = core::hash::SipHasher::new_with_keys(self.words[0], self.words[1]);
        match dialler.ip() {
            IpAddr::V4(ip) => hasher.write(&ip.octets()),
            IpAddr::V6(ip) => hasher.write(&ip.octets()),
        }
        hasher.write(&dialler.port().to_be_bytes());
        hasher.write(&key.0.to_be_bytes());
        hasher.finish()
    }
}

/// A secret makes new tokens for this long, or until [`USES_UNTIL_RENEWAL`] of them have been used.
const SECRET_LIFETIME: Duration = Duration::from_secs(30);
const USES_UNTIL_RENEWAL: usize = 4096;
/// A dialler can collect any number of offers before it uses them, so the previous secret needs a limit too.
const USES_MAX: usize = 2 * USES_UNTIL_RENEWAL;

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::rng::Stream;
    use crate::testing::address;

    const NOW: Instant = Instant::ZERO;

    fn tokens() -> Tokens {
        Tokens::new(Rng::new([1; 32], Stream::SegmentTokens), NOW)
    }

    #[test]
    fn a_token_opens_one_stream_for_one_address() {
        let mut tokens = tokens();
        let token = tokens.offer(NOW, address(2), Key(1));
        let other_port = SocketAddr::new(address(2).ip(), 1);
        #[rustfmt::skip]
        let table = [
            (address(3), Key(1), token,     false),
            (other_port, Key(1), token,     false),
            (address(2), Key(3), token,     false),
            (address(2), Key(1), token ^ 1, false),
            (address(2), Key(1), token,     true),
            (address(2), Key(1), token,     false),
        ];
        for row @ (dialler, key, token, opens) in table {
            assert_eq!(tokens.redeem(NOW, dialler, key, token), opens, "{row:?}");
        }
    }

    #[test]
    fn a_token_outlasts_one_renewal_and_stays_used() {
        let mut tokens = tokens();
        let [used, late, too_late] = [1, 3, 5].map(|key| (Key(key), tokens.offer(NOW, address(2), Key(key))));
        let mut redeem =
            |lifetimes, (key, token)| tokens.redeem(NOW + SECRET_LIFETIME * lifetimes, address(2), key, token);
        assert!(redeem(0, used));
        assert!(!redeem(1, used) && redeem(1, late));
        assert!(!redeem(2, used) && !redeem(2, late) && !redeem(2, too_late));
    }

    #[test]
    fn the_used_tokens_are_bounded() {
        let mut tokens = tokens();
        let hoard = Vec::from_iter((0..3 * USES_MAX as u64).map(|key| (key, tokens.offer(NOW, address(2), Key(key)))));
        let opened = hoard.into_iter().filter(|(key, token)| tokens.redeem(NOW, address(2), Key(*key), *token)).count();
        assert_eq!(opened, USES_MAX);
        tokens.check();

        let token = tokens.offer(NOW, address(3), Key(1));
        assert!(tokens.redeem(NOW, address(3), Key(1), token), "other diallers still get in");
    }
}
