//! What a member shows and whom it trusts: checks the files, and builds the configurations of rustls from them.

use core::time::Duration;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{CertRevocationListError, CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};
use tracing::warn;
use webpki::EndEntityCert;

use super::explain::fault;
use super::files::Files;
use super::names::Names;
use super::options::{Source, Tls, TlsError};
use super::revocation::{List, Lists, key_of};
use super::verifier::Verifier;

pub(crate) struct Credentials {
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) server: Arc<ServerConfig>,
    /// `None` if the program has built the configurations.
    pub(crate) loaded: Option<Loaded>,
}

pub(crate) struct Loaded {
    pub(crate) files: Files,
    pub(crate) verifier: Arc<Verifier>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    /// Of the certificate in `chain` that expires first.
    pub(crate) validity: Validity,
    has_foreign_list: bool,
    /// The keys of the CAs in the CA file.
    ca_keys: Vec<Vec<u8>>,
    /// The keys of the CAs that a reload has removed from that file.
    removed_keys: Vec<Vec<u8>>,
}

impl Credentials {
    /// The credentials with which a member starts.
    pub(crate) fn first(settings: &Tls, names: &Names) -> Result<Self, TlsError> {
        if let Source::Rustls(client, server) = &settings.source {
            if settings.crl.is_some() || settings.provider.is_some() {
                return Err(TlsError(
                    "`crl` and `provider` cannot be combined with rustls configurations; set them in \
                    those configurations"
                        .into(),
                ));
            }
            if server.ticketer.enabled() {
                return Err(TlsError(
                    "the server configuration must not have a ticketer, because a revoked member could \
                    resume its session"
                        .into(),
                ));
            }
            return Ok(Self::new(ClientConfig::clone(client), ServerConfig::clone(server), None));
        }
        let files = Files::read(settings).ok_or_else(|| TlsError("no files are set".into()))?;
        Self::build(settings, names, files, None).inspect(Self::warn_of_lists)
    }

    fn new(mut client: ClientConfig, mut server: ServerConfig, loaded: Option<Loaded>) -> Self {
        // A resumed session would skip the check of a certificate that has been revoked since.
        client.resumption = Resumption::disabled();
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Self { client: Arc::new(client), server: Arc::new(server), loaded }
    }

    /// Fails if members with the same files would refuse us. If the certificate is that of the `old` files, it may have
    /// expired or been revoked since: the other files must still be able to change.
    pub(crate) fn build(settings: &Tls, names: &Names, files: Files, old: Option<&Files>) -> Result<Self, TlsError> {
        let provider = provider(settings)?;
        let mut roots = RootCertStore::empty();
        let cas = files.ca.certificates()?;
        for (number, ca) in (1..).zip(&cas) {
            roots.add(ca.clone()).map_err(|error| files.ca.error(format!("certificate {number} {}", fault(&error))))?;
        }

        let algorithms = provider.signature_verification_algorithms.all;
        let chain = files.cert.certificates()?;
        let above_us = chain.iter().skip(1).filter_map(|cert| Some(key_of(&*EndEntityCert::try_from(cert).ok()?)));
        let keys: Vec<_> =
            roots.roots.iter().map(|root| root.subject_public_key_info.to_vec()).chain(above_us).collect();
        let lists =
            files.crl.as_ref().map(|file| Lists::read(file, algorithms, &keys)).transpose()?.unwrap_or_default();

        // A bundle may contain intermediate CAs. As anchors, they would be trusted although they are revoked.
        let anchors = roots.roots.into_iter().zip(lists.spare(&cas, &keys, algorithms));
        let roots =
            Arc::new(anchors.filter_map(|(anchor, is_spared)| is_spared.then_some(anchor)).collect::<RootCertStore>());
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let clients = clients.map_err(|error| files.ca.error(error))?;
        let verifier = Arc::new(Verifier { roots, clients, algorithms, lists, names: names.clone() });

        let key = provider.key_provider.load_private_key(files.key.key()?).map_err(|_| files.key.error(KEY_KINDS))?;
        let identity = CertifiedKey::new(chain.clone(), key);
        if identity.keys_match() == Err(Error::InconsistentKeys(rustls::InconsistentKeys::KeyMismatch)) {
            return Err(files.key.error("the key does not belong to the first certificate of the certificate file"));
        }
        let is_old = old.is_some_and(|old| old.cert == files.cert);
        match verifier.verify(&chain, true).and_then(|()| verifier.verify(&chain, false)) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext { .. } | CertificateError::Revoked))
                if is_old => {}
            result => result.map_err(|error| files.cert.error(format!("the certificate {}", fault(&error))))?,
        }
        let validity = Validity::of_chain(&chain).ok_or_else(|| files.cert.error("the certificate has no dates"))?;

        let identity = Arc::new(SingleCertAndKey::from(identity));
        let unfit = |error| TlsError(format!("the crypto provider cannot be used for TLS 1.3: {error}"));
        let client = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[&TLS13]);
        let client = client.map_err(unfit)?.dangerous().with_custom_certificate_verifier(verifier.clone());
        let server = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS13]);
        let server = server.map_err(unfit)?.with_client_cert_verifier(verifier.clone());
        let has_foreign_list = check_lists(&verifier, &chain).map_err(|error| {
            files.crl.as_ref().unwrap_or(&files.cert).error(format!("the certificate {}", fault(&error)))
        })?;
        let ca_keys = keys[..cas.len()].to_vec();
        let loaded = Loaded { files, verifier, chain, validity, has_foreign_list, ca_keys, removed_keys: Vec::new() };
        let client = client.with_client_cert_resolver(identity.clone());
        Ok(Self::new(client, server.with_cert_resolver(identity), Some(loaded)))
    }

    /// Logs a revocation list that may have no effect.
    pub(crate) fn warn_of_lists(&self) {
        if let Some(Loaded { files: Files { crl: Some(file), .. }, has_foreign_list: true, .. }) = &self.loaded {
            let text = file.error("a CRL is not signed by any trusted CA, and may have no effect");
            warn!(name: "tls_list_foreign", target: TARGET, path = %file.path.display(), "TLS {text}");
        }
    }

    /// Fails if replacing the `old` credentials with these would readmit a revoked certificate.
    pub(crate) fn following(mut self, old: &Loaded) -> Result<Self, TlsError> {
        let Some(new) = &mut self.loaded else { return Ok(self) };
        let earlier_keys = old.removed_keys.iter().chain(&old.ca_keys);
        new.removed_keys = earlier_keys.filter(|key| !new.ca_keys.contains(key)).cloned().collect();
        let Some(file) = &new.files.crl else { return Ok(self) };
        let lists = &new.verifier.lists;
        // A list may go together with its CA, or after it. That of an unknown CA may go when any CA does, because the
        // unknown one may be an intermediate below it.
        let keeps_all_cas = old.ca_keys.iter().all(|key| new.ca_keys.contains(key));
        let stays = |list: &&List| {
            let is_from = |keys: &[Vec<u8>]| keys.iter().any(|key| list.is_signed_by(key));
            let may_count = keeps_all_cas || lists.of(&list.issuer).next().is_some();
            is_from(&new.ca_keys) || (may_count && !is_from(&new.removed_keys))
        };
        match old.verifier.lists.0.iter().filter(stays).map(|list| lists.readmitted(list)).sum::<usize>() {
            0 => Ok(self),
            count => Err(file.error(format!(
                "a CRL is missing, or older than the one in use (revoked certificates that it lacks: {count}). Install \
                 the newest CRL, or restart this member to readmit them"
            ))),
        }
    }

    pub(crate) fn expires(&self) -> Option<SystemTime> {
        UNIX_EPOCH.checked_add(Duration::from_secs(self.loaded.as_ref()?.validity.not_after))
    }
}

/// Returns whether a list is from none of the CAs that we know. Fails if that holds for all lists with the name of one
/// of our own issuers: such a list may be damaged.
fn check_lists(Verifier { roots, lists, .. }: &Verifier, chain: &[CertificateDer<'_>]) -> Result<bool, Error> {
    let chain: Vec<_> = chain.iter().filter_map(|cert| EndEntityCert::try_from(cert).ok()).collect();
    let cas: Vec<_> =
        roots.roots.iter().map(|root| &*root.subject).chain(chain.iter().map(|it| it.subject())).collect();
    let mut issuers = chain.iter().map(|cert| cert.issuer()).filter(|issuer| cas.contains(issuer));
    if issuers.any(|issuer| lists.of(issuer).map(|list| list.is_verified).max() == Some(false)) {
        return Err(CertRevocationListError::BadSignature.into());
    }
    Ok(lists.0.iter().any(|list| !list.is_verified))
}

fn provider(settings: &Tls) -> Result<Arc<CryptoProvider>, TlsError> {
    let chosen = settings.provider.clone().or_else(|| CryptoProvider::get_default().cloned());
    #[cfg(feature = "tls")]
    let chosen = chosen.or_else(|| Some(Arc::new(ring())));
    chosen
        .ok_or_else(|| TlsError("no crypto provider is set or installed: set one, or enable the feature `tls`".into()))
}

/// Leaves out the key exchange with P-384. Rustls chooses it whenever it is offered, and ring takes several times as
/// long.
#[cfg(feature = "tls")]
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but is small and builds quickly")]
fn ring() -> CryptoProvider {
    use rustls::crypto::ring::{default_provider, kx_group};
    CryptoProvider { kx_groups: vec![kx_group::X25519, kx_group::SECP256R1], ..default_provider() }
}

/// When a certificate is valid, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) not_before: u64,
    pub(crate) not_after: u64,
}

impl Validity {
    /// That of the certificate that expires first. Later ones in the chain count only if they have not expired yet,
    /// because a chain may carry old ones that no path needs.
    pub(crate) fn of_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let (first, rest) = chain.split_first()?;
        let now = UnixTime::now().as_secs();
        let rest = rest.iter().filter_map(Self::of).filter(|validity| validity.not_after >= now);
        rest.chain([Self::of(first)?]).min_by_key(|validity| validity.not_after)
    }

    /// Rustls reveals the dates only in its errors, so this verifies at the beginning and at the end of time.
    fn of(cert: &CertificateDer<'_>) -> Option<Self> {
        let cert = ParsedCertificate::try_from(cert).ok()?;
        let roots = RootCertStore::empty();
        let date = |seconds| {
            let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            match verify_server_cert_signed_by_trust_anchor(&cert, &roots, &[], time, &[]) {
                Err(Error::InvalidCertificate(
                    CertificateError::NotValidYetContext { not_before: date, .. }
                    | CertificateError::ExpiredContext { not_after: date, .. },
                )) => Some(date.as_secs()),
                _ => None,
            }
        };
        Some(Self { not_before: date(0).unwrap_or(0), not_after: date(u64::MAX)? })
    }
}

const TARGET: &str = "swim_driver::tls::credentials";
const KEY_KINDS: &str =
    "the key is damaged or unsupported; use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519";
