//! A certificate authority in a directory. Its memory is the [`Index`].

use core::fmt::Display;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber,
    date_time_ymd,
};
use swim_driver::internal::files::NewVersion;
use swim_tokio::rustls::pki_types::pem::PemObject as _;
use swim_tokio::rustls::pki_types::{CertificateDer, DnsName};
use zeroize::Zeroizing;

use super::index::Index;
use crate::io_text::io_text;
use crate::whole_file;

pub(super) struct Authority {
    directory: PathBuf,
    key: KeyPair,
    pub(super) cluster: String,
    /// The member of each serial number.
    issued: BTreeMap<u128, String>,
    /// The time of each revocation.
    revoked: BTreeMap<u128, u64>,
    pub(super) written: Vec<PathBuf>,
    _lock: Lock,
}

/// Keeps other runs waiting.
struct Lock(NewVersion);

impl Drop for Lock {
    fn drop(&mut self) {
        let _ = self.0.remove();
    }
}

impl Authority {
    /// Opens the CA. If none of its files exists, creates it if that is allowed. `cluster` replaces its cluster name.
    pub(super) fn open(directory: &Path, cluster: Option<&str>, may_create: bool) -> Result<Self, String> {
        if let Some(name) = cluster.filter(|name| DnsName::try_from(*name).is_err()) {
            return Err(format!("the cluster name {name:?} is not a valid DNS name"));
        }
        let is_new = || ![CA, CA_KEY, CRL, INDEX].iter().any(|name| exists(&directory.join(name)));
        if !may_create && is_new() {
            return Err(format!("there is no CA in {}", directory.display()));
        }
        fs::create_dir_all(directory).map_err(|error| about(directory, io_text(&error)))?;
        let lock = NewVersion::create(&directory.join(".swim-tls.lock"));
        let _lock = Lock(lock.map_err(|error| about(directory, io_text(&error)))?);
        let is_new = is_new();
        let key = if is_new { new_key()? } else { read_key(directory)? };
        let (issued, revoked, written) = Default::default();
        let name = cluster.unwrap_or(CLUSTER).to_owned();
        let mut authority = Self { directory: directory.into(), key, cluster: name, issued, revoked, written, _lock };
        if is_new {
            authority.create()?;
        } else {
            authority.read_index(cluster)?;
        }
        Ok(authority)
    }

    fn create(&mut self) -> Result<(), String> {
        let certificate = parameters_of_ca(&self.key)?.self_signed(&self.key).map_err(|error| error.to_string())?;
        self.write(CA_KEY, &Zeroizing::new(self.key.serialize_pem()))?;
        self.write(CA, &certificate.pem())?;
        self.write(INDEX, &Index::first_line(&self.cluster))?;
        self.write_list()
    }

    fn read_index(&mut self, cluster: Option<&str>) -> Result<(), String> {
        let path = self.directory.join(INDEX);
        let index = Index::parse(&read(&path)?).map_err(|line| about(&path, format!("line {line} is damaged")))?;
        self.cluster = cluster.map_or(index.cluster, String::from);
        self.issued = index.issued;
        self.revoked = index.revoked;
        Ok(())
    }

    /// Writes a key and a certificate for each member. Changes nothing if one of them cannot have one.
    pub(super) fn issue(&mut self, members: &[String], days: u64, renew: bool) -> Result<(), String> {
        let files = |member| [format!("{member}-key.pem"), format!("{member}.pem")];
        for member in members {
            let taken = files(member).map(|name| self.directory.join(name)).into_iter().find(|path| exists(path));
            match (taken, self.serials(member).next().is_some()) {
                (_, false) if renew => return Err(format!("{member} has no certificate from this CA")),
                (Some(path), true) if !renew => {
                    return Err(about(&path, "the file already exists. Use -renew to replace it"));
                }
                (Some(path), false) => return Err(about(&path, "the file already exists, and is not from this CA")),
                _ => {}
            }
        }

        let ca = parameters_of_ca(&self.key)?;
        for member in members.iter().collect::<BTreeSet<_>>() {
            let (mut parameters, serial) = parameters(member, days)?;
            let cluster = self.cluster.as_str().try_into().map_err(|error: rcgen::Error| error.to_string())?;
            parameters.subject_alt_names = vec![rcgen::SanType::DnsName(cluster)];
            parameters.is_ca = IsCa::ExplicitNoCa;
            parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            parameters.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            parameters.use_authority_key_identifier_extension = true;
            let key = new_key()?;
            let certificate = parameters.signed_by(&key, &Issuer::from_params(&ca, &self.key));
            let certificate = certificate.map_err(|error| error.to_string())?;
            // The index comes first: a certificate that it lacks could not be revoked.
            self.append(&Index::issued_line(serial, member))?;
            let [key_file, certificate_file] = files(member);
            self.write(&key_file, &Zeroizing::new(key.serialize_pem()))?;
            self.write(&certificate_file, &certificate.pem())?;
        }
        Ok(())
    }

    /// Revokes all certificates that were ever issued to the members.
    pub(super) fn revoke(&mut self, members: &[String]) -> Result<(), String> {
        if let Some(member) = members.iter().find(|member| self.serials(member).next().is_none()) {
            return Err(format!("{member} has no certificate from this CA"));
        }
        let serials = members.iter().flat_map(|member| self.serials(member));
        let serials: BTreeSet<_> = serials.filter(|serial| !self.revoked.contains_key(serial)).collect();
        let now = now().as_secs();
        self.append(&serials.iter().map(|serial| Index::revoked_line(*serial, now)).collect::<String>())?;
        self.revoked.extend(serials.into_iter().map(|serial| (serial, now)));
        self.write_list()
    }

    /// Whether a member has had certificates, and all are revoked.
    pub(super) fn is_revoked(&self, member: &str) -> bool {
        self.serials(member).map(|serial| self.revoked.contains_key(&serial)).min() == Some(true)
    }

    fn serials(&self, member: &str) -> impl Iterator<Item = u128> {
        self.issued.iter().filter(move |(_, owner)| *owner == member).map(|(serial, _)| *serial)
    }

    fn write_list(&mut self) -> Result<(), String> {
        let epoch = date_time_ymd(1970, 1, 1);
        let revoked = self.revoked.iter().map(|(serial, time)| RevokedCertParams {
            serial_number: SerialNumber::from_slice(&serial.to_be_bytes()),
            revocation_time: epoch + Duration::from_secs(*time),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: epoch + now() - CLOCK_SKEW,
            next_update: epoch + now() + DAY * CA_DAYS,
            crl_number: SerialNumber::from(self.revoked.len() as u64 + 1),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&Issuer::new(parameters_of_ca(&self.key)?, &self.key)).and_then(|list| list.pem());
        self.write(CRL, &list.map_err(|error| error.to_string())?)
    }

    /// Writes a file atomically, for its owner alone.
    fn write(&mut self, name: &str, text: &str) -> Result<(), String> {
        let path = self.directory.join(name);
        let written = NewVersion::create(&self.directory.join(".swim-tls.new")).and_then(|mut new| {
            new.write(text.as_bytes()).and_then(|()| new.rename(&path)).inspect_err(|_| _ = new.remove())
        });
        written.map_err(|error| about(&path, io_text(&error)))?;
        self.written.push(path);
        Ok(())
    }

    fn append(&self, lines: &str) -> Result<(), String> {
        let path = self.directory.join(INDEX);
        // An editor may have removed the last line break.
        let gap = if read(&path)?.ends_with('\n') { "" } else { "\n" };
        let file = OpenOptions::new().append(true).open(&path);
        let written = file.and_then(|mut file| write!(file, "{gap}{lines}").and_then(|()| file.sync_all()));
        written.map_err(|error| about(&path, io_text(&error)))
    }
}

/// A member's name becomes part of file names, and the common name of its certificate.
pub(super) fn check_name(member: &str) -> Result<(), String> {
    let lower = member.to_ascii_lowercase();
    let is_plain = member.starts_with(|first: char| first.is_ascii_alphanumeric())
        && member.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if !is_plain || member.len() > 64 {
        Err(format!("{member:?} must have 1 to 64 letters, digits, dashes, dots or underscores"))
    } else if lower == "ca" || lower == "crl" || lower.ends_with("-key") {
        Err(format!("the name {member:?} is reserved: a member cannot be named ca or crl, or end in -key"))
    } else {
        Ok(())
    }
}

/// The default of rcgen is P-384, which takes ring many times as long in each handshake.
fn new_key() -> Result<KeyPair, String> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(|error| error.to_string())
}

/// Reads the key of a CA that this command has made.
fn read_key(directory: &Path) -> Result<KeyPair, String> {
    let ca = read(&directory.join(CA))?;
    let key = read(&directory.join(CA_KEY))?;
    let is_ours = |key: &KeyPair| {
        let name = name_of_ca(key);
        let mut certificates = CertificateDer::pem_slice_iter(ca.as_bytes()).flatten();
        certificates.any(|der| der.windows(name.len()).any(|window| window == name.as_bytes()))
    };
    let foreign = "another tool created this CA, or ca-key.pem does not match ca.pem. Use that tool, or another -dir";
    KeyPair::from_pem(&key).ok().filter(is_ours).ok_or_else(|| about(directory, foreign))
}

/// Each CA has a name of its own, because revocation lists are matched by name. It follows from the key, so that
/// signing needs no parser for certificates.
fn name_of_ca(key: &KeyPair) -> String {
    let end = key.public_key_raw().iter().rev().take(8);
    format!("swim CA {}", end.map(|byte| format!("{byte:02x}")).collect::<String>())
}

fn parameters_of_ca(key: &KeyPair) -> Result<CertificateParams, String> {
    let (mut parameters, _) = parameters(&name_of_ca(key), CA_DAYS.into())?;
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(parameters)
}

/// What all certificates have, and the serial number in it.
fn parameters(name: &str, days: u64) -> Result<(CertificateParams, u128), String> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| format!("cannot get random numbers: {error}"))?;
    // Positive, and without a leading zero.
    let serial = u128::from_be_bytes(random) >> 2 | 1 << 126;
    let mut parameters = CertificateParams::default();
    parameters.serial_number = Some(SerialNumber::from_slice(&serial.to_be_bytes()));
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    let now = date_time_ymd(1970, 1, 1) + now();
    parameters.not_before = now - CLOCK_SKEW;
    parameters.not_after = now + Duration::from_secs(days * DAY.as_secs());
    Ok((parameters, serial))
}

fn now() -> Duration {
    Duration::from_secs(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())
}

fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

fn read(path: &Path) -> Result<Zeroizing<String>, String> {
    let bytes = whole_file::read(path).map_err(|error| about(path, io_text(&error)))?;
    String::from_utf8(bytes).map(Zeroizing::new).map_err(|_| about(path, "the file is not UTF-8"))
}

fn about(path: &Path, what: impl Display) -> String {
    format!("{}: {what}", path.display())
}

/// The default cluster name, which is that of the library.
pub(super) const CLUSTER: &str = "swim";
const CA: &str = "ca.pem";
const CA_KEY: &str = "ca-key.pem";
const CRL: &str = "crl.pem";
const INDEX: &str = "index.txt";
const CA_DAYS: u32 = 7300;
const DAY: Duration = Duration::from_hours(24);
/// Certificates are valid from this long ago, for members whose clocks are behind.
const CLOCK_SKEW: Duration = Duration::from_hours(1);
