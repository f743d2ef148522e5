//! The settings of TLS.

use core::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, ServerConfig};
use serde::{Deserialize, Deserializer};

use crate::net::tls_stats::TlsMode;

/// The default of [`Tls::name`].
pub(super) const CLUSTER_NAME: &str = "swim";

/// Mutual TLS for all traffic of a member. See [`Options::tls`](crate::Options::tls).
///
/// ```no_run
/// use swim_driver::{Options, Tls};
///
/// let mut options = Options::lan("web-1", "10.0.0.7:7946".parse()?);
/// options.tls = Some(Tls::new("ca.pem", "web-1.pem", "web-1-key.pem").crl("crl.pem"));
/// # Ok::<(), std::net::AddrParseError>(())
/// ```
///
/// In a configuration file, this is the section `tls`, with `ca`, `cert` and `key`, and optionally `crl`, `name` and
/// `mode`.
#[derive(Clone, Debug)]
pub struct Tls {
    pub(crate) source: Source,
    pub(crate) crl: Option<PathBuf>,
    pub(crate) provider: Option<Arc<CryptoProvider>>,
    pub(super) name: String,
    pub(crate) mode: TlsMode,
}

#[derive(Clone, Debug)]
pub(crate) enum Source {
    Files { ca: PathBuf, cert: PathBuf, key: PathBuf },
    Rustls(Arc<ClientConfig>, Arc<ServerConfig>),
}

impl Tls {
    /// TLS with PEM files, which are read again when they change. `ca` has the certificates of all CAs to trust, `cert`
    /// this member's certificate followed by any intermediate ones, and `key` its private key.
    pub fn new(ca: impl Into<PathBuf>, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self::of(Source::Files { ca: ca.into(), cert: cert.into(), key: key.into() })
    }

    /// TLS with the program's own configurations. Their verifiers alone decide who is a member, except that a peer
    /// without a certificate is always refused. Sessions are never resumed, and a connection ends when the peer's
    /// certificate expires. Call [`reload_tls`](crate::Cluster::reload_tls) after revoking one.
    pub fn from_rustls(client: ClientConfig, server: ServerConfig) -> Self {
        Self::of(Source::Rustls(Arc::new(client), Arc::new(server)))
    }

    fn of(source: Source) -> Self {
        Self { source, crl: None, provider: None, name: CLUSTER_NAME.into(), mode: TlsMode::Only }
    }

    /// Refuses the certificates in this file of revocation lists, which is read again when it changes.
    #[must_use]
    pub fn crl(self, path: impl Into<PathBuf>) -> Self {
        Self { crl: Some(path.into()), ..self }
    }

    /// Sets the cluster name, which every member's certificate must have among its subject alternative names; by
    /// default `swim`. It is never resolved, and addresses are not verified.
    ///
    /// This is a DNS name, a pattern for one label (`*.db.example`), or a URI (`spiffe://example/db`). Of several names
    /// that are separated by commas, a certificate needs one.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Sets the mode, while a running cluster moves to TLS.
    #[must_use]
    pub fn mode(self, mode: TlsMode) -> Self {
        Self { mode, ..self }
    }

    /// Sets the cryptography to use with the files. The default is the provider that the process has installed, or
    /// else *ring*, which the feature `tls` brings.
    #[must_use]
    pub fn provider(self, provider: Arc<CryptoProvider>) -> Self {
        Self { provider: Some(provider), ..self }
    }
}

impl<'de> Deserialize<'de> for Tls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Section {
            ca: PathBuf,
            cert: PathBuf,
            key: PathBuf,
            crl: Option<PathBuf>,
            name: Option<String>,
            #[serde(default)]
            mode: TlsMode,
        }
        let Section { ca, cert, key, crl, name, mode } = Section::deserialize(deserializer)?;
        Ok(Self { crl, mode, ..Self::new(ca, cert, key).name(name.as_deref().unwrap_or(CLUSTER_NAME)) })
    }
}

/// Why the settings or the files of [`Tls`] cannot be used. The text names the file, and what is wrong with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsError(pub(crate) String);

impl fmt::Display for TlsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for TlsError {}
