//! The cluster names, one of which a member's certificate must have among its subject alternative names.

use core::net::Ipv4Addr;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, DnsName, ServerName};
use rustls::{CertificateError, Error};
use webpki::EndEntityCert;

use super::options::{CLUSTER_NAME, TlsError};

#[derive(Clone, Debug)]
pub(crate) struct Names {
    names: Arc<[Name]>,
    /// What we ask a server for. Only a program's own verifier depends on it.
    pub(crate) indicated: ServerName<'static>,
}

#[derive(Debug)]
enum Name {
    Dns(ServerName<'static>),
    /// One label, followed by this domain.
    Below(String),
    Uri(String),
}

impl Names {
    /// Parses names that are separated by commas.
    pub(crate) fn parse(text: &str) -> Result<Self, TlsError> {
        let invalid = |name: &str| {
            let others =
                if name.contains(['*', ':']) { ", a pattern such as *.db.example, or a literal URI" } else { "" };
            TlsError(format!("the cluster name {name:?} is not a DNS name{others}"))
        };
        let names = text.split(',').map(|name| Name::parse(name.trim()).ok_or_else(|| invalid(name)));
        let names: Arc<[_]> = names.collect::<Result<_, _>>()?;
        let first = names.iter().find_map(|name| if let Name::Dns(name) = name { Some(name.clone()) } else { None });
        Ok(Self { indicated: first.or_else(|| dns(CLUSTER_NAME)).ok_or_else(|| invalid(text))?, names })
    }

    /// Checks the names of a certificate whose chain has been verified.
    pub(super) fn verify(&self, cert: &CertificateDer<'_>) -> Result<(), Error> {
        let cert = EndEntityCert::try_from(cert).map_err(|_| CertificateError::BadEncoding)?;
        if self.names.iter().any(|name| name.is_in(&cert)) {
            return Ok(());
        }
        let dns_names = cert.valid_dns_names().map(|name| format!("DnsName(\"{name}\")"));
        let uris = cert.valid_uri_names().map(|name| format!("UniformResourceIdentifier(\"{name}\")"));
        let presented = dns_names.chain(uris).collect();
        // The error has room only for one DNS name.
        let expected = if let [Name::Dns(name)] = &*self.names { name.clone() } else { Ipv4Addr::UNSPECIFIED.into() };
        Err(CertificateError::NotValidForNameContext { expected, presented }.into())
    }
}

impl Name {
    fn parse(text: &str) -> Option<Self> {
        if let Some(domain) = text.strip_prefix("*.") {
            dns(domain).map(|_| Self::Below(domain.trim_end_matches('.').into()))
        } else if let Some((scheme, rest)) =
            text.split_once("://").or_else(|| text.strip_prefix("urn:").map(|rest| ("urn", rest)))
        {
            let is_scheme = scheme.starts_with(|first: char| first.is_ascii_alphabetic())
                && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
            let is_literal = !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'*');
            (is_scheme && is_literal).then(|| Self::Uri(text.into()))
        } else {
            dns(text).map(Self::Dns)
        }
    }

    fn is_in(&self, cert: &EndEntityCert<'_>) -> bool {
        match self {
            Self::Dns(name) => cert.verify_is_valid_for_subject_name(name).is_ok(),
            Self::Below(domain) => cert
                .valid_dns_names()
                .filter_map(|name| name.split_once('.'))
                .any(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
            // SPIFFE allows only one URI in a certificate (X509-SVID, section 2).
            Self::Uri(uri) => {
                cert.valid_uri_names().any(|name| name == uri)
                    && (!uri.starts_with("spiffe:") || cert.valid_uri_names().count() == 1)
            }
        }
    }
}

fn dns(name: &str) -> Option<ServerName<'static>> {
    DnsName::try_from(name.to_owned()).ok().map(ServerName::DnsName)
}
