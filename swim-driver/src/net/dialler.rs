//! Chooses the address from which connections leave.
//!
//! A member dials from the address that it is bound to or advertises, so that its peers can tell its crash from that of
//! a proxy. But that address may not be routed, or a firewall may not admit it. So the address that the system would
//! choose is tried a moment later, and the first connection wins, as in Happy Eyeballs (RFC 8305).
//!
//! If the host has lost the member's address, nothing is dialled. Tunnels would keep the member alive at an address at
//! which programs cannot reach it.

use core::future::pending;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::io;
use std::sync::Mutex;

use futures_lite::future::or;

use crate::runtime::Runtime;
use crate::runtime::dial::{Dial, Source};
use crate::sync::latch::Latch;
use crate::sync::lock::lock;

#[derive(Debug)]
pub(crate) struct Dialler {
    bound: IpAddr,
    /// The source of the last connection. [`Source::Any`] before the first.
    last: Mutex<Source>,
}

impl Dialler {
    pub(crate) const fn new(bound: IpAddr) -> Self {
        Self { bound, last: Mutex::new(Source::Any) }
    }

    /// `anchor` is that of the member's [`Choice`](crate::net::address::Choice::anchor). Also returns the source
    /// that has won.
    pub(crate) async fn dial<R: Runtime>(
        &self,
        runtime: &R,
        peer: SocketAddr,
        segment_len_max: Option<usize>,
        anchor: Option<IpAddr>,
    ) -> io::Result<(R::Stream, Source)> {
        let own = anchor.unwrap_or(self.bound);
        // A member behind a proxy listens on a loopback address, from which no other host can be reached.
        let is_usable = !own.is_unspecified() && !own.is_loopback() && own.is_ipv4() == peer.is_ipv4();
        if !is_usable || peer.ip().is_loopback() {
            return Ok((runtime.dial(Dial { peer, segment_len_max, source: Source::Any }).await?, Source::Any));
        }

        let dial = |source| async move {
            let stream = runtime.dial(Dial { peer, segment_len_max, source }).await?;
            *lock(&self.last) = source;
            io::Result::Ok((stream, source))
        };

        let began = runtime.now();
        let last = *lock(&self.last);
        let needs_other = matches!(last, Source::OtherThan(_));
        let bound_failed = Latch::default();
        let other_failed = Latch::default();

        let from_bound = async {
            let result = dial(Source::Bound(own)).await;
            // If the host has lost the address, the result stands at once.
            if result.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::AddrNotAvailable) {
                bound_failed.raise();
                // If this address is known to work, a refusal is probably a crash, which must be reported soon.
                let now = runtime.now();
                let grace = if let Source::Bound(_) = last { (now - began) * 2 + MOMENT } else { GRACE_MAX };
                or(other_failed.wait(), runtime.sleep_until(now + grace.min(GRACE_MAX))).await;
            }
            result
        };

        let from_other = async {
            or(bound_failed.wait(), runtime.sleep_until(began + if needs_other { MOMENT } else { HEAD_START })).await;
            match dial(Source::OtherThan(own)).await {
                Err(error) if !needs_other || error.kind() != io::ErrorKind::ConnectionRefused => {}
                result => return result,
            }
            other_failed.raise();
            pending().await
        };

        Box::pin(or(from_bound, from_other)).await
    }
}

/// The connection attempt delay of RFC 8305, and its minimum.
const HEAD_START: Duration = Duration::from_millis(250);
const MOMENT: Duration = Duration::from_millis(10);
/// How long the second attempt may go on after the first has failed.
const GRACE_MAX: Duration = Duration::from_secs(1);
