//! What a program can see of its TLS, and how it reloads the files.

use crate::handle::cluster::Cluster;
use crate::net::tls_stats::TlsStats;
use crate::runtime::Runtime;

/// # TLS
impl<R: Runtime> Cluster<R> {
    /// Returns the TLS counters and the expiry time of this member's certificate, or `None` if TLS is not configured.
    pub fn tls_stats(&self) -> Option<TlsStats> {
        self.shared().tls_stats()
    }

    /// Reloads the files of [`Tls`] immediately, instead of within five seconds. Does nothing if TLS is not configured.
    ///
    /// Open connections are closed if their certificates are not valid under the new files. With [`Tls::from_rustls`],
    /// all connections are closed, so that the program's verifiers check each peer again.
    ///
    /// # Errors
    ///
    /// Returns an error if a file cannot be used. That file's previous content stays in effect, and the other files are
    /// still applied.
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
