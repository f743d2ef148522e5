//! What a member tells about its TLS. This exists without the feature `tls` too, so that code that only reports needs
//! no feature.

use std::time::SystemTime;

use serde::Deserialize;

/// How strictly a member uses TLS. A running cluster migrates to TLS in three rolling restarts, one for each mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum TlsMode {
    /// Accepts connections with and without TLS. Dials without TLS, and sends datagrams.
    Accept,
    /// Accepts connections with and without TLS. Dials with TLS, and opens no UDP socket.
    Dial,
    /// Sends and accepts only TLS traffic.
    #[default]
    Only,
}

/// A member's TLS state, and counters since its start. See [`Cluster::tls_stats`](crate::Cluster::tls_stats).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsStats {
    /// The TLS mode that the member was started with.
    pub mode: TlsMode,
    /// The earliest expiry time in this member's certificate chain. `None` if the program supplied its own rustls
    /// configurations.
    pub expires: Option<SystemTime>,
    /// Completed TLS handshakes, incoming and outgoing.
    pub handshakes: u64,
    /// Incoming connections that were closed because their TLS handshake took too long, or to make room for another
    /// connection.
    pub handshakes_dropped: u64,
    /// Connections that either side refused or closed because of a certificate, or because TLS was not used.
    pub refusals: u64,
    /// TLS refusals of connections to a seed: outgoing connections to a seed, and incoming connections if this member
    /// is itself listed as a seed. Also counted in `refusals`.
    pub refusals_at_seeds: u64,
    /// Connections without TLS, incoming and outgoing. Always 0 with [`TlsMode::Only`].
    pub plain_connections: u64,
    /// Attempts to reload the TLS files that found an unusable file. Keeps growing until the file is fixed.
    pub reload_errors: u64,
}
