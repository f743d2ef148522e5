//! Decides who is a member: a valid chain, no revocation, and a cluster name. Clients need the name as well, or every
//! certificate of a company's CA would make a member.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

use super::names::Names;
use super::revocation::{Algorithms, Lists};

#[derive(Debug)]
pub(crate) struct Verifier {
    pub(super) roots: Arc<RootCertStore>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
    pub(super) algorithms: Algorithms,
    pub(super) lists: Lists,
    pub(super) names: Names,
}

impl Verifier {
    /// Checks a chain as a handshake would now.
    pub(crate) fn verify(&self, chain: &[CertificateDer<'_>], is_server: bool) -> Result<(), Error> {
        let (first, rest) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.check(first, rest, UnixTime::now(), is_server)
    }

    fn check(
        &self,
        first: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
        is_server: bool,
    ) -> Result<(), Error> {
        let usage = if is_server {
            verify_server_cert_signed_by_trust_anchor(&first.try_into()?, &self.roots, rest, now, self.algorithms)?;
            KeyUsage::server_auth()
        } else {
            self.clients.verify_client_cert(first, rest, now)?;
            KeyUsage::client_auth()
        };

        let is_suspect = |cert| EndEntityCert::try_from(cert).map_or(true, |cert| self.lists.mention(&cert));
        // A chain may carry certificates that no path needs, so look for a path without a revoked one.
        if is_suspect(first) || rest.iter().any(is_suspect) {
            let intact = |path: &VerifiedPath<'_>| {
                if self.lists.break_path(path) { Err(webpki::Error::CertRevoked) } else { Ok(()) }
            };
            let cert = EndEntityCert::try_from(first).map_err(|_| CertificateError::BadEncoding)?;
            cert.verify_for_usage(self.algorithms, &self.roots.roots, rest, now, usage, None, Some(&intact))
                .map_err(|_| CertificateError::Revoked)?;
        }
        self.names.verify(first)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        first: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(first, rest, now, true).map(|()| ServerCertVerified::assertion())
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

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        first: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(first, rest, now, false).map(|()| ClientCertVerified::assertion())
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
