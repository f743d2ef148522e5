//! Shows each packet as it sets out, so that the manual's playground can draw it.
//!
//! For the playground only, and not covered by semantic versioning.

use core::net::SocketAddr;

use swim_core::Instant;

use super::World;

/// A datagram or a segment of a stream, as it sets out.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Flight<'a> {
    pub sent: Instant,
    /// `None` for a lost datagram. A lost segment is due when its retransmission is.
    pub due: Option<Instant>,
    pub from: SocketAddr,
    pub to: SocketAddr,
    /// `None` for a segment.
    pub datagram: Option<&'a [u8]>,
}

pub(super) type Observer = dyn FnMut(Flight<'_>);

impl World {
    /// Sets a function that sees all that is sent. It has no influence on the run.
    #[doc(hidden)]
    pub fn observe_flights(&mut self, observer: impl FnMut(Flight<'_>) + 'static) {
        self.observer = Some(Box::new(observer));
    }

    pub(super) fn show_flight(
        &mut self,
        due: Option<Instant>,
        from: SocketAddr,
        to: SocketAddr,
        datagram: Option<&[u8]>,
    ) {
        if let Some(observer) = &mut self.observer {
            observer(Flight { sent: self.now, due, from, to, datagram });
        }
    }
}
