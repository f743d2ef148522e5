//! What a member tells about its TLS. This exists without the feature `tls` too, so that code that only reports needs
//! no feature.

use std::time::SystemTime;

use serde::Deserialize;

/// How far a member relies on TLS. A running cluster moves to TLS in three rounds of restarts, one for each mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum TlsMode {
    /// Accepts connections with and without TLS. Dials without it, and sends datagrams.
    Accept,
    /// Accepts connections with and without TLS. Dials with it, and has no UDP socket.
    Dial,
    /// Neither sends nor accepts anything outside TLS.
    #[default]
    Only,
}

/// The state of a member's TLS, and counters since its start. See [`Cluster::tls_stats`](crate::Cluster::tls_stats).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsStats {
    /// The mode with which the member has started.
    pub mode: TlsMode,
    /// When this member's certificate expires, or another one of its chain if that is earlier. `None` if the
    /// program has passed its own configurations of rustls.
    pub expires: Option<SystemTime>,
    /// Completed handshakes, in both directions.
    pub handshakes: u64,
    /// Accepted connections that were closed because their handshake took too long, or to make room for another.
    pub handshakes_dropped: u64,
    /// Connections that one side has refused or ended because of a certificate, or for lack of TLS.
    pub refusals: u64,
    /// Connections counted in `refusals` that went to a seed: from this member, or to it if it is listed as one.
    pub refusals_at_seeds: u64,
    /// Connections without TLS, in both directions. Always 0 with [`TlsMode::Only`].
    pub plain_connections: u64,
    /// Attempts to reload the files in which one of them could not be used. It grows as long as the fault lasts.
    pub reload_errors: u64,
}
