//! The settings of TLS.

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
/// In a configuration file, this is the `tls` section. It requires `ca`, `cert` and `key`, and also accepts `crl`,
/// `name` and `mode`.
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
    /// Configures TLS from PEM files, which are reloaded when they change. `ca` contains the certificates of all
    /// trusted CAs. `cert` contains this member's certificate, followed by any intermediate certificates. `key`
    /// contains its private key.
    pub fn new(ca: impl Into<PathBuf>, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self::of(Source::Files { ca: ca.into(), cert: cert.into(), key: key.into() })
    }

    /// Configures TLS from your own rustls configurations.
    ///
    /// Their verifiers alone decide who is a member, except that a peer without a certificate is always refused.
    /// Sessions are never resumed, and a connection closes when the peer's certificate expires. Call
    /// [`reload_tls`](crate::Cluster::reload_tls) after you revoke a certificate.
    pub fn from_rustls(client: ClientConfig, server: ServerConfig) -> Self {
        Self::of(Source::Rustls(Arc::new(client), Arc::new(server)))
    }

    fn of(source: Source) -> Self {
        Self { source, crl: None, provider: None, name: CLUSTER_NAME.into(), mode: TlsMode::Only }
    }

    /// Refuses certificates that are revoked by the CRLs in this file. The file is reloaded when it changes.
    ///
    /// - A PEM file may hold any number of CRLs, and all apply. A CA without a CRL has revoked nothing.
    /// - A running member rejects a file that lacks a revoked certificate, unless the issuer's list in it is newer. It
    ///   keeps the lists in use, and warns. A member that starts cannot know that its file is old.
    /// - A CRL applies if it names a certificate's issuer or is signed by it, so a CA's new key can revoke what its old
    ///   key issued.
    /// - Revoking a CA in the bundle also distrusts every CA below it.
    #[must_use]
    pub fn crl(self, path: impl Into<PathBuf>) -> Self {
        Self { crl: Some(path.into()), ..self }
    }

    /// Sets the cluster name, which every member's certificate must include as a subject alternative name. The default
    /// is `swim`. The name is never resolved, and addresses are not verified.
    ///
    /// The name can be a DNS name, a wildcard for one label (`*.db.example`), or a URI (`spiffe://example/db`). If you
    /// give several comma-separated names, a certificate must match one of them.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Sets the mode. Use this to migrate a running cluster to TLS.
    #[must_use]
    pub fn mode(self, mode: TlsMode) -> Self {
        Self { mode, ..self }
    }

    /// Sets the cryptography provider to use with the PEM files. The default is the provider that the process has
    /// installed, or otherwise *ring*, which the `tls` feature includes.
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

/// Why the settings or files of [`Tls`] cannot be used. The message names the file and the problem.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(pub(crate) String);
