//! Mutual TLS around every connection (docs/security.md). The node knows nothing of it.
//!
//! ```text
//! options      the settings
//! files        reads the PEM files
//! credentials  checks them, and builds the configurations of rustls
//! verifier     decides who is a member, with `names` and `revocation`
//! handshakes   bounds the handshakes of peers that have proved nothing yet
//! explain      the errors of rustls in plain words
//! ```
//!
//! | name | level | fields | meaning |
//! |---|---|---|---|
//! | `tls_refused` | WARN | `direction`, `peer`, `reason` | a TLS connection `to` or `from` the peer was refused |
//! | `tls_not_enforced` | WARN | `mode` | this member also accepts traffic without TLS |
//! | `tls_reloaded` | INFO | `expires` | changed TLS files were loaded |
//! | `tls_reload_failed`, `tls_reload_restored` | WARN, INFO | `error` | a TLS file is unusable; all are usable again |
//! | `tls_certificate_expiring` | WARN | `expires` | this member's certificate is in the last tenth of its lifetime |
//! | `tls_certificate_invalid` | ERROR | `reason` | other members refuse this member's certificate |
//! | `tls_list_foreign` | WARN | `path` | a CRL is not signed by any known CA |

pub(crate) mod credentials;
pub(crate) mod explain;
pub(crate) mod files;
#[cfg(all(feature = "fuzzing", feature = "tls"))]
pub(crate) mod fuzzing;
pub(crate) mod handshakes;
mod names;
pub(crate) mod options;
mod revocation;
mod verifier;

use core::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use event_listener::Event as Signal;
use swim_core::{Codec, Config, Transport};
use tracing::warn;

use self::credentials::Credentials;
use self::handshakes::Handshakes;
use self::names::Names;
pub use self::options::{Tls, TlsError};
use crate::net::tls_stats::{TlsMode, TlsStats};
use crate::sync::lock::lock;

/// The TLS state of one member.
pub(crate) struct Endpoint {
    pub(crate) settings: Tls,
    pub(crate) names: Names,
    pub(crate) credentials: Mutex<Arc<Credentials>>,
    /// Held while the files are read.
    pub(crate) reloading: async_lock::Mutex<()>,
    /// Makes all open connections check their peer's certificate.
    pub(crate) recheck: Signal,
    /// The first expiry that an open connection waits for, in seconds since 1970.
    pub(crate) first_expiry: AtomicU64,
    pub(crate) pending: Handshakes,
    pub(crate) handshakes: AtomicU64,
    pub(crate) handshakes_dropped: AtomicU64,
    pub(crate) plain_connections: AtomicU64,
    pub(crate) reload_errors: AtomicU64,
}

impl Endpoint {
    /// Reads and checks the files, and fits the node's `config` to the mode.
    pub(crate) fn new(settings: Tls, config: &mut Config) -> Result<Self, TlsError> {
        if config.wire.codec != Codec::Native {
            return Err(TlsError("it needs the native wire format".into()));
        }

        if config.transport == Transport::UdpOnly {
            return Err(TlsError("it needs TCP, so it cannot be used with the transport udp-only; use a key".into()));
        }

        config.adopt_wire = false;
        if settings.mode != TlsMode::Accept {
            config.transport = Transport::Tcp;
        }
        if settings.mode != TlsMode::Only {
            let mode = if settings.mode == TlsMode::Accept { "accept" } else { "dial" };
            warn!(name: "tls_not_enforced", target: "swim_driver::tls", mode = %mode,
                "TLS is not enforced yet: this member also accepts traffic without it");
        }

        let names = Names::parse(&settings.name)?;
        Ok(Self {
            credentials: Mutex::new(Arc::new(Credentials::first(&settings, &names)?)),
            settings,
            names,
            reloading: async_lock::Mutex::new(()),
            recheck: Signal::new(),
            first_expiry: AtomicU64::new(u64::MAX),
            pending: Handshakes::default(),
            handshakes: AtomicU64::new(0),
            handshakes_dropped: AtomicU64::new(0),
            plain_connections: AtomicU64::new(0),
            reload_errors: AtomicU64::new(0),
        })
    }

    pub(crate) fn stats(&self, refusals: &crate::net::refusal::Refusals) -> TlsStats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        TlsStats {
            mode: self.settings.mode,
            expires: self.credentials().expires(),
            handshakes: read(&self.handshakes),
            handshakes_dropped: read(&self.handshakes_dropped),
            refusals: refusals.count(),
            refusals_at_seeds: refusals.count_at_seeds(),
            plain_connections: read(&self.plain_connections),
            reload_errors: read(&self.reload_errors),
        }
    }

    pub(crate) fn credentials(&self) -> Arc<Credentials> {
        lock(&self.credentials).clone()
    }
}
