//! What a member shows and whom it trusts: checks the files, and builds the configurations of rustls from them.

use core::time::Duration;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tracing::warn;
use webpki::{CertRevocationList, EndEntityCert};

use super::explain::fault;
use super::files::{File, Files};
use super::options::{Source, Tls, TlsError};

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
}

impl Credentials {
    /// The credentials with which a member starts.
    pub(crate) fn first(settings: &Tls, name: &ServerName<'static>) -> Result<Self, TlsError> {
        if let Source::Rustls(client, server) = &settings.source {
            if settings.crl.is_some() || settings.provider.is_some() {
                return Err(TlsError("configurations of rustls bring their own revocation lists and provider".into()));
            }
            if server.ticketer.enabled() {
                return Err(TlsError("with a ticketer, a revoked member could resume its session".into()));
            }
            return Ok(Self::new(ClientConfig::clone(client), ServerConfig::clone(server), None));
        }
        let files = Files::read(settings).ok_or_else(|| TlsError("no files are set".into()))?;
        Self::build(settings, name, files, None).inspect(Self::warn_of_foreign_list)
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
    pub(crate) fn build(
        settings: &Tls,
        name: &ServerName<'static>,
        files: Files,
        old: Option<&Files>,
    ) -> Result<Self, TlsError> {
        let provider = provider(settings)?;
        let (mut roots, mut issuers, cas) = (RootCertStore::empty(), Vec::new(), files.ca.certificates()?);
        for (number, ca) in (1..).zip(&cas) {
            roots.add(ca.clone()).map_err(|error| files.ca.error(format!("certificate {number} {}", fault(&error))))?;
        }
        let lists = files.crl.as_ref().map(|file| revocation_lists(file, &roots, &mut issuers)).transpose()?;
        let lists = lists.unwrap_or_default();
        // A bundle may contain intermediate CAs. As anchors, they would be trusted although they are revoked.
        let anchors = roots.roots.into_iter().zip(&cas).filter(|(_, ca)| !is_revoked(ca, &lists));
        let roots = Arc::new(anchors.map(|(anchor, _)| anchor).collect::<RootCertStore>());
        let chain = files.cert.certificates()?;
        let for_client = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let for_client = for_client.with_crls(lists.clone()).allow_unknown_revocation_status().build();
        let for_server = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let for_server = for_server.with_crls(lists).allow_unknown_revocation_status().build();
        let verifier = Arc::new(Verifier {
            servers: for_client.map_err(|error| files.ca.error(error))?,
            clients: for_server.map_err(|error| files.ca.error(error))?,
            name: name.clone(),
        });

        let key = provider.key_provider.load_private_key(files.key.key()?).map_err(|_| files.key.error(KEY_KINDS))?;
        let identity = CertifiedKey::new(chain.clone(), key);
        if identity.keys_match() == Err(Error::InconsistentKeys(rustls::InconsistentKeys::KeyMismatch)) {
            return Err(files.key.error("the key does not belong to the first certificate of the certificate file"));
        }
        let is_old = old.is_some_and(|old| old.cert == files.cert);
        match verifier.verify(&chain, true).and_then(|()| verifier.verify(&chain, false)) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext { .. } | CertificateError::Revoked))
                if is_old => {}
            Err(error @ Error::InvalidCertRevocationList(_)) => {
                return Err(files
                    .crl
                    .as_ref()
                    .unwrap_or(&files.cert)
                    .error(format!("the certificate {}", fault(&error))));
            }
            result => result.map_err(|error| files.cert.error(format!("the certificate {}", fault(&error))))?,
        }
        let validity = Validity::of_chain(&chain).ok_or_else(|| files.cert.error("the certificate has no dates"))?;

        let identity = Arc::new(SingleCertAndKey::from(identity));
        let unfit = |error| TlsError(format!("the provider of cryptography cannot be used for TLS 1.3: {error}"));
        let client = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[&TLS13]);
        let client = client.map_err(unfit)?.with_webpki_verifier(verifier.servers.clone());
        let server = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS13]);
        let server = server.map_err(unfit)?.with_client_cert_verifier(verifier.clone());
        let is_known = |issuer: &Vec<u8>| {
            roots.roots.iter().any(|root| *root.subject == **issuer)
                || chain.iter().any(|cert| EndEntityCert::try_from(cert).is_ok_and(|cert| cert.issuer() == issuer))
        };
        let has_foreign_list = !issuers.iter().all(is_known);
        let loaded = Loaded { files, verifier, chain, validity, has_foreign_list };
        let client = client.with_client_cert_resolver(identity.clone());
        Ok(Self::new(client, server.with_cert_resolver(identity), Some(loaded)))
    }

    pub(crate) fn warn_of_foreign_list(&self) {
        let loaded = self.loaded.as_ref().filter(|loaded| loaded.has_foreign_list);
        if let Some(file) = loaded.and_then(|loaded| loaded.files.crl.as_ref()) {
            warn!(target: "swim_driver::tls::credentials", "TLS {}", file.error("a list is from none of our CAs, and may have no effect"));
        }
    }

    pub(crate) fn expires(&self) -> Option<SystemTime> {
        UNIX_EPOCH.checked_add(Duration::from_secs(self.loaded.as_ref()?.validity.not_after))
    }
}

fn provider(settings: &Tls) -> Result<Arc<CryptoProvider>, TlsError> {
    let chosen = settings.provider.clone().or_else(|| CryptoProvider::get_default().cloned());
    #[cfg(feature = "tls")]
    let chosen = chosen.or_else(|| Some(Arc::new(ring())));
    chosen.ok_or_else(|| TlsError("no provider of cryptography is set or installed, and the feature tls is off".into()))
}

/// Leaves out the key exchange with P-384. Rustls chooses it whenever it is offered, and ring takes several times as
/// long.
#[cfg(feature = "tls")]
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but is small and builds quickly")]
fn ring() -> CryptoProvider {
    use rustls::crypto::ring::{default_provider, kx_group};
    CryptoProvider { kx_groups: vec![kx_group::X25519, kx_group::SECP256R1], ..default_provider() }
}

/// Reads the lists, and adds their `issuers`. A list is found by its issuer's name alone, and only the first counts.
/// So this refuses what would be silently ignored, or would be held against the certificates of another CA.
fn revocation_lists(
    file: &File,
    roots: &RootCertStore,
    issuers: &mut Vec<Vec<u8>>,
) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    let lists = file.revocation_lists()?;
    for list in &lists {
        let list = webpki::BorrowedCertRevocationList::from_der(list).map(CertRevocationList::from);
        let list = list.map_err(|error| file.error(format!("{LIST_KINDS} ({error})")))?;
        if issuers.iter().any(|issuer| issuer == list.issuer()) {
            return Err(file.error("it has two lists of one CA; keep only the newer one"));
        }
        let mut keys = roots.roots.iter().filter(|root| *root.subject == *list.issuer());
        if keys
            .next()
            .is_some_and(|first| keys.any(|other| other.subject_public_key_info != first.subject_public_key_info))
        {
            return Err(file.error("two CAs have the name of a list's issuer; give the new CA a name of its own"));
        }
        issuers.push(list.issuer().to_vec());
    }
    Ok(lists)
}

fn is_revoked(ca: &CertificateDer<'_>, lists: &[CertificateRevocationListDer<'_>]) -> bool {
    let Ok(ca) = EndEntityCert::try_from(ca) else { return false };
    let lists = lists.iter().filter_map(|list| webpki::BorrowedCertRevocationList::from_der(list).ok());
    let mut lists = lists.map(CertRevocationList::from).filter(|list| list.issuer() == ca.issuer());
    lists.any(|list| matches!(list.find_serial(ca.serial()), Ok(Some(_))))
}

/// Decides who is a member.
#[derive(Debug)]
pub(crate) struct Verifier {
    servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
    name: ServerName<'static>,
}

impl Verifier {
    /// Checks a chain as a handshake would now.
    pub(crate) fn verify(&self, chain: &[CertificateDer<'_>], is_server: bool) -> Result<(), Error> {
        use rustls::client::danger::ServerCertVerifier as _;
        let (first, rest) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        if is_server {
            self.servers.verify_server_cert(first, rest, &self.name, &[], UnixTime::now()).map(drop)
        } else {
            self.verify_client_cert(first, rest, UnixTime::now()).map(drop)
        }
    }
}

/// A client needs the cluster name as well. Otherwise, every certificate of a company's CA would make a member.
impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.clients.verify_client_cert(end_entity, intermediates, now)?;
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, &self.name)?;
        Ok(verified)
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[] // A member has only one certificate to choose from.
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.clients.supported_verify_schemes()
    }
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
        let (cert, roots) = (ParsedCertificate::try_from(cert).ok()?, RootCertStore::empty());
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

const KEY_KINDS: &str = "the key is damaged, or none of RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, Ed25519";
const LIST_KINDS: &str = "a list is damaged, or follows one in DER, or lacks version 2 (openssl: set crlnumber)";
