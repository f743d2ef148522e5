//! The errors of rustls in plain words: which side has refused what.

use core::time::Duration;
use std::io;
use std::time::UNIX_EPOCH;

use rustls::pki_types::ServerName;
use rustls::{AlertDescription as Alert, CertificateError as Fault, Error};

use crate::net::refusal::Refusal;

/// Replaces an error of rustls with a [`Refusal`]. Other errors stay as they are.
pub(crate) fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|error| error.downcast_ref::<Error>()) {
        Some(error) => refusal(error).into(),
        None => error,
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "few of the errors are about members")]
pub(crate) fn refusal(error: &Error) -> Refusal {
    Refusal::new(match error {
        Error::InvalidCertificate(_) | Error::InvalidCertRevocationList(_) => {
            format!("this member refused the peer's certificate: it {}", fault(error))
        }
        Error::NoCertificatesPresented => "this member refused the peer: it has no certificate".into(),
        Error::AlertReceived(Alert::CertificateRequired) => {
            "the peer refused this member, which sent no certificate".into()
        }
        Error::AlertReceived(alert) => match alerted_fault(*alert) {
            Some(fault) => format!("the peer refused this member's certificate: it {fault}"),
            None => format!("the peer refused the connection with the alert {alert:?}"),
        },
        Error::PeerIncompatible(why) => {
            format!("the peer and this member share no TLS version or cipher ({why:?})")
        }
        Error::InvalidMessage(_) => "the peer sent something other than TLS; it may be running without TLS".into(),
        _ => format!("this member refused the connection: {error}"),
    })
}

/// What is wrong with a certificate, as the end of a sentence about it.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others are rare")]
pub(crate) fn fault(error: &Error) -> String {
    let fault = match error {
        Error::InvalidCertificate(fault) => fault,
        Error::InvalidCertRevocationList(why) => return format!("cannot be checked against its CA's CRL ({why:?})"),
        _ => return format!("cannot be used: {error}"),
    };
    match fault {
        Fault::UnknownIssuer => "is from an unknown CA, or lacks an intermediate certificate".into(),
        Fault::BadSignature => "is from an unknown CA with the same name as a trusted CA".into(),
        Fault::ExpiredContext { not_after, .. } => format!("expired at {}", date(not_after.as_secs())),
        Fault::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}; check the clocks", date(not_before.as_secs()))
        }
        Fault::Revoked => "is revoked".into(),
        Fault::NotValidForNameContext { expected, presented } => {
            let names = presented.iter().take(NAMES_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
            let names = names.escape_debug().to_string().replace("\\\"", "'");
            let expected =
                if let ServerName::DnsName(name) = expected { format!(" '{}'", name.as_ref()) } else { String::new() };
            format!("lacks the cluster name{expected}; its subject alternative names are [{names}]")
        }
        Fault::InvalidPurpose | Fault::InvalidPurposeContext { .. } => {
            "needs both extended key usages, serverAuth and clientAuth".into()
        }
        Fault::UnsupportedSignatureAlgorithmContext { .. }
        | Fault::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is signed with an unsupported algorithm, such as SHA-1, P-521, or ECDSA with SHA-512".into()
        }
        Fault::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::CaUsedAsEndEntity) => "is a CA certificate, not a member certificate".into(),
            Some(webpki::Error::UnsupportedCertVersion) => "has version 1, without subject alternative names".into(),
            _ => format!("is invalid ({other})"),
        },
        _ => format!("is invalid ({fault})"),
    }
}

/// The same for the alerts that rustls sends for these faults.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others are not about certificates")]
const fn alerted_fault(alert: Alert) -> Option<&'static str> {
    Some(match alert {
        Alert::UnknownCA | Alert::DecryptError => "is from a CA that the peer does not know",
        Alert::CertificateExpired => "has expired, or is not valid yet by the peer's clock",
        Alert::CertificateRevoked => "is revoked",
        Alert::BadCertificate => "lacks the peer's cluster name, or is malformed",
        Alert::UnsupportedCertificate => "lacks an extended key usage",
        Alert::CertificateUnknown | Alert::AccessDenied => "is invalid; the peer's log says why",
        _ => return None,
    })
}

/// A date of a certificate, whose year has four digits.
pub(crate) fn date(seconds: u64) -> impl core::fmt::Display {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds.min(YEAR_9999)))
}

const YEAR_9999: u64 = 253_402_300_799;
const NAMES_MAX: usize = 4;
