//! Mutual TLS around every connection (docs/tls.md). The node knows nothing of it.
//!
//! ```text
//! options      the settings
//! files        reads the PEM files
//! credentials  checks them, and builds the configurations of rustls
//! reload       follows changes of the files, and the time
//! handshakes   bounds the handshakes of peers that have proved nothing yet
//! stream       accepts and dials; ends a connection whose certificate has lost its validity
//! explain      the errors of rustls in plain words
//! ```

mod credentials;
mod explain;
mod files;
#[cfg(all(feature = "fuzzing", feature = "tls"))]
pub(crate) mod fuzzing;
mod handshakes;
mod options;
pub(crate) mod reload;
pub(crate) mod stream;

use core::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use event_listener::Event as Signal;
use rustls::pki_types::ServerName;
use swim_core::{Codec, Config, Transport};
use tracing::warn;

use self::credentials::Credentials;
use self::handshakes::Handshakes;
pub use self::options::{Tls, TlsError};
use crate::cluster::Cluster;
use crate::lock::lock;
use crate::runtime::Runtime;
use crate::shared::Shared;
use crate::tls_stats::{TlsMode, TlsStats};

/// The TLS state of one member.
pub(crate) struct Endpoint {
    settings: Tls,
    name: ServerName<'static>,
    credentials: Mutex<Arc<Credentials>>,
    /// Held while the files are read.
    reloading: async_lock::Mutex<()>,
    /// Makes all open connections check their peer's certificate.
    recheck: Signal,
    /// The first expiry that an open connection waits for, in seconds since 1970.
    first_expiry: AtomicU64,
    pending: Handshakes,
    handshakes: AtomicU64,
    handshakes_dropped: AtomicU64,
    plain_connections: AtomicU64,
    reload_errors: AtomicU64,
}

impl Endpoint {
    /// Reads and checks the files, and fits the node's `config` to the mode.
    pub(crate) fn new(settings: Tls, config: &mut Config) -> Result<Self, TlsError> {
        if config.wire.codec != Codec::Native {
            return Err(TlsError("it needs the native wire format".into()));
        }
        config.adopt_wire = false;
        if settings.mode != TlsMode::Accept {
            config.transport = Transport::Tcp;
        }
        if settings.mode != TlsMode::Only {
            warn!("TLS is not enforced yet: this member also accepts traffic without it");
        }
        let name = settings.server_name()?;
        Ok(Self {
            credentials: Mutex::new(Arc::new(Credentials::first(&settings, &name)?)),
            settings,
            name,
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

    fn credentials(&self) -> Arc<Credentials> {
        lock(&self.credentials).clone()
    }
}

impl<R: Runtime> Cluster<R> {
    /// Reads the files of [`Tls`] now, instead of within five seconds. Open connections whose certificates are not
    /// valid under the new files are closed. With [`Tls::from_rustls`], all connections are closed, so that the
    /// program's verifiers see each peer again. Does nothing if the member has no TLS.
    ///
    /// # Errors
    ///
    /// If a file cannot be used. Its earlier content then stays in force, and the other files still apply.
    pub async fn reload_tls(&self) -> Result<(), TlsError> {
        let shared = self.shared();
        let Some(endpoint) = &shared.tls else { return Ok(()) };
        reload::reload(&shared.runtime, endpoint).await
    }
}

impl<R> Shared<R> {
    pub(crate) fn with_tls(mut self, endpoint: Option<Endpoint>) -> Self {
        self.tls = endpoint.map(Arc::new);
        self
    }

    pub(crate) fn tls_stats(&self) -> Option<TlsStats> {
        let endpoint = self.tls.as_ref()?;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Some(TlsStats {
            mode: endpoint.settings.mode,
            expires: endpoint.credentials().expires(),
            handshakes: read(&endpoint.handshakes),
            handshakes_dropped: read(&endpoint.handshakes_dropped),
            refusals: self.refusals.count(),
            plain_connections: read(&endpoint.plain_connections),
            reload_errors: read(&endpoint.reload_errors),
        })
    }
}
