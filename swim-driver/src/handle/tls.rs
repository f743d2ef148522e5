//! What a program can see of its TLS, and how it reloads the files.

use crate::handle::cluster::Cluster;
use crate::net::tls_stats::TlsStats;
use crate::runtime::Runtime;

/// # TLS
impl<R: Runtime> Cluster<R> {
    /// The counters of TLS, and the expiry of this member's certificate. `None` if the member has no TLS.
    pub fn tls_stats(&self) -> Option<TlsStats> {
        self.shared().tls_stats()
    }

    /// Reads the files of [`Tls`] now, instead of within five seconds. Open connections whose certificates are not
    /// valid under the new files are closed. With [`Tls::from_rustls`], all connections are closed, so that the
    /// program's verifiers see each peer again. Does nothing if the member has no TLS.
    ///
    /// # Errors
    ///
    /// If a file cannot be used. Its earlier content then stays in force, and the other files still apply.
    #[cfg(feature = "tls-no-provider")]
    ///
    /// [`Tls`]: crate::Tls
    /// [`Tls::from_rustls`]: crate::Tls::from_rustls
    pub async fn reload_tls(&self) -> Result<(), crate::TlsError> {
        let shared = self.shared();
        let Some(endpoint) = &shared.tls else { return Ok(()) };
        crate::tasks::tls_reload::reload(&shared.runtime, endpoint).await
    }
}
