//! Revocation lists. Webpki parses them, but does not apply them: it would take only one list of each CA, skip one that
//! is published at another URL than the certificate names, and verify its signature in each handshake.

use core::mem::take;
use std::collections::BTreeMap;
use std::sync::Mutex;

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, SignatureVerificationAlgorithm};
use webpki::{BorrowedCertRevocationList, Cert, CertRevocationList, EndEntityCert, VerifiedPath};

use super::files::File;
use super::options::TlsError;
use crate::sync::lock::lock;

pub(super) type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

#[derive(Debug, Default)]
pub(super) struct Lists(pub(super) Vec<List>);

#[derive(Debug)]
pub(super) struct List {
    der: CertificateRevocationListDer<'static>,
    pub(super) issuer: Vec<u8>,
    /// The issuing distribution point, which tells the parts of a list apart.
    part: Option<Vec<u8>>,
    /// Sorted.
    serials: Vec<Box<[u8]>>,
    algorithms: Algorithms,
    /// Whether a CA in our own files has signed the list.
    pub(super) is_verified: bool,
    /// For the key of each trusted CA that has been tried, whether it has signed the list.
    signers: Mutex<BTreeMap<Vec<u8>, bool>>,
}

impl Lists {
    /// `keys` are those of the CAs in our own files.
    pub(super) fn read(file: &File, algorithms: Algorithms, keys: &[Vec<u8>]) -> Result<Self, TlsError> {
        let lists = file.revocation_lists()?.into_iter().map(|der| List::parse(der, algorithms, keys));
        lists.collect::<Result<_, _>>().map(Self).map_err(|error| file.error(format!("{LIST_KINDS} ({error})")))
    }

    pub(super) fn of<'a>(&'a self, issuer: &'a [u8]) -> impl Iterator<Item = &'a List> + Clone {
        self.0.iter().filter(move |list| list.issuer == issuer)
    }

    /// Whether any list has the certificate's serial number.
    pub(super) fn mention(&self, cert: &Cert<'_>) -> bool {
        self.0.iter().any(|list| list.has(cert.serial()))
    }

    /// Whether a certificate is revoked. `key` is that of its issuer, or empty if we do not know it.
    ///
    /// A list applies if its signature fits, because a name has several encodings (RFC 5280, 7.1). It also applies if
    /// its name fits, because a CA's new key may revoke what its old one has issued (5.1.1.3). But some CAs count from
    /// 1 again with a new key. So if two keys demonstrably have a list each, their short serial numbers count apart.
    fn revoke(&self, cert: &Cert<'_>, key: &[u8]) -> bool {
        let counts_apart =
            || cert.serial().len() < RANDOM_SERIAL_LEN && self.of(cert.issuer()).any(|list| list.is_signed_by(key));
        let mut lists = self.0.iter().filter(|list| list.has(cert.serial()));
        lists
            .any(|list| list.is_signed_by(key) || list.issuer == cert.issuer() && !(list.is_verified && counts_apart()))
    }

    /// Whether a certificate of the path is revoked.
    pub(super) fn break_path(&self, path: &VerifiedPath<'_>) -> bool {
        let certs = [&**path.end_entity()].into_iter().chain(path.intermediate_certificates());
        let keys = path.intermediate_certificates().map(key_of).chain([path.anchor().subject_public_key_info.to_vec()]);
        certs.zip(keys).any(|(cert, key)| self.revoke(cert, &key))
    }

    /// For each CA of a bundle, whether it may be a trust anchor: neither it nor a CA above it is revoked. `keys` has
    /// the key of each.
    pub(super) fn spare(&self, cas: &[CertificateDer<'_>], keys: &[Vec<u8>], algorithms: Algorithms) -> Vec<bool> {
        let has_signed = |key: &[u8], ca: &[u8]| verify(ca, key, algorithms) == Some(true);
        let is_revoked = |ca: &CertificateDer<'_>| {
            let key = || keys.iter().find(|key| has_signed(key, ca)).map_or(&[][..], Vec::as_slice);
            EndEntityCert::try_from(ca).is_ok_and(|cert| self.mention(&cert) && self.revoke(&cert, key()))
        };
        let mut spared: Vec<_> = cas.iter().map(|ca| !is_revoked(ca)).collect();
        let mut fallen: Vec<_> = (0..cas.len()).filter(|at| !spared[*at]).collect();
        while let Some(key) = fallen.pop().map(|at| &keys[at]) {
            // The same key may have been certified again.
            if (0..cas.len()).all(|at| !spared[at] || keys[at] != *key) {
                fallen.extend((0..cas.len()).filter(|at| has_signed(key, &cas[*at]) && take(&mut spared[*at])));
            }
        }
        spared
    }

    /// How many entries of the `old` list are gone, although no later list has replaced it.
    pub(super) fn readmitted(&self, old: &List) -> usize {
        let lists = self.of(&old.issuer);
        // A CA drops the entries of certificates that have expired.
        if lists.clone().any(|list| list.part == old.part && list.issued() > old.issued() && list.may_follow(old)) {
            return 0;
        }
        old.serials.iter().filter(|serial| !lists.clone().any(|list| list.has(serial))).count()
    }
}

impl List {
    fn parse(
        der: CertificateRevocationListDer<'static>,
        algorithms: Algorithms,
        keys: &[Vec<u8>],
    ) -> Result<Self, webpki::Error> {
        let list = BorrowedCertRevocationList::from_der(&der)?;
        let serials = list.into_iter().map(|entry| entry.map(|entry| entry.serial_number.into()));
        let mut serials: Vec<Box<[u8]>> = serials.collect::<Result<_, _>>()?;
        serials.sort_unstable();

        let list = CertRevocationList::from(list);
        let issuer = list.issuer().to_vec();
        let part = list.issuing_distribution_point().map(<[u8]>::to_vec);
        let list = Self { der, issuer, part, serials, algorithms, is_verified: false, signers: Mutex::default() };
        Ok(Self { is_verified: keys.iter().any(|key| list.is_signed_by(key)), ..list })
    }

    fn has(&self, serial: &[u8]) -> bool {
        self.serials.binary_search_by(|listed| (**listed).cmp(serial)).is_ok()
    }

    /// Whether this list is not known to be from another key than the `old` one.
    fn may_follow(&self, old: &Self) -> bool {
        let signers = lock(&old.signers).clone();
        signers.iter().all(|(key, has_signed)| !has_signed || self.is_signed_by(key))
    }

    /// `key` is the content of a `SubjectPublicKeyInfo`.
    pub(super) fn is_signed_by(&self, key: &[u8]) -> bool {
        *lock(&self.signers)
            .entry(key.to_vec())
            .or_insert_with(|| verify(&self.der, key, self.algorithms) == Some(true))
    }

    /// `thisUpdate`, in a form that sorts by time: years have two digits until 2049, and then four.
    fn issued(&self) -> Option<(usize, &[u8])> {
        let [list] = fields(&self.der)?;
        let [signed] = fields(list.content)?;
        let [_version, _algorithm, _issuer, time] = fields(signed.content)?;
        Some((time.content.len(), time.content))
    }
}

/// Whether `key` has signed a list or a certificate.
fn verify(der: &[u8], key: &[u8], algorithms: Algorithms) -> Option<bool> {
    let [whole] = fields(der)?;
    let [signed, kind, signature] = fields(whole.content)?;
    let [key_kind, key] = fields(key)?;
    // A bit string begins with the number of unused bits.
    let key = key.content.strip_prefix(&[0])?;
    let signature = signature.content.strip_prefix(&[0])?;
    Some(algorithms.iter().any(|algorithm| {
        (&*algorithm.signature_alg_id(), &*algorithm.public_key_alg_id()) == (kind.content, key_kind.content)
            && algorithm.verify_signature(key, signed.whole, signature).is_ok()
    }))
}

/// A certificate's key, in the form that a trust anchor has.
pub(super) fn key_of(cert: &Cert<'_>) -> Vec<u8> {
    fields(&cert.subject_public_key_info()).map_or_else(Vec::new, |[key]| key.content.to_vec())
}

#[derive(Clone, Copy, Default)]
struct Field<'a> {
    whole: &'a [u8],
    content: &'a [u8],
}

/// The first values in DER that webpki has accepted, but does not reveal.
fn fields<const N: usize>(mut der: &[u8]) -> Option<[Field<'_>; N]> {
    let mut fields = [Field::default(); N];
    for field in &mut fields {
        let first = usize::from(*der.get(1)?);
        let head = 2 + first.saturating_sub(0x80);
        let long = der.get(2..head)?.iter().fold(0, |len, byte| len << 8 | usize::from(*byte));
        (field.whole, der) = der.split_at_checked(head.checked_add(if first < 0x80 { first } else { long })?)?;
        field.content = &field.whole[head..];
    }
    Some(fields)
}

const RANDOM_SERIAL_LEN: usize = 8;
const LIST_KINDS: &str =
    "a CRL is damaged, follows another CRL in a DER file, or is not version 2 (openssl: set crlnumber)";
