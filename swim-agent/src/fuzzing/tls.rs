use core::str;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::cli::tls::index::Index;

/// Loads the files of TLS.
///
/// If bit 7 of the first byte is set, the rest is the `index.txt` of `swim tls`. Otherwise it is the files of the CAs,
/// the certificate, the key and the revocation lists, with `<next>` between them. If one of the bits 0 to 3 is set,
/// that file is given in DER, and is converted to PEM first, so that the fuzzer can change its fields.
///
/// # Panics
///
/// If the index changes when it is written and read again; and as `swim_driver::fuzzing::credentials`.
pub fn tls(bytes: &[u8]) {
    load(bytes);
}

/// Like [`tls`]. Returns whether the input is accepted.
pub(super) fn load(bytes: &[u8]) -> bool {
    let Some((first, mut rest)) = bytes.split_first() else { return false };
    if first & 0x80 != 0 {
        return index(rest);
    }
    let files = [(0, "CERTIFICATE"), (1, "CERTIFICATE"), (2, "PRIVATE KEY"), (3, "X509 CRL")].map(|(bit, label)| {
        let file;
        (file, rest) = rest.split_at(rest.windows(NEXT.len()).position(|word| word == NEXT).unwrap_or(rest.len()));
        rest = rest.get(NEXT.len()..).unwrap_or_default();
        let pem = || format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(file));
        if first >> bit & 1 == 0 { file.to_vec() } else { pem().into_bytes() }
    });
    swim_driver::fuzzing::credentials(files.each_ref().map(Vec::as_slice))
}

fn index(bytes: &[u8]) -> bool {
    let Some(index) = str::from_utf8(bytes).ok().and_then(|text| Index::parse(text).ok()) else { return false };
    let issued = index.issued.iter().map(|(serial, member)| Index::issued_line(*serial, member));
    let revoked = index.revoked.iter().map(|(serial, time)| Index::revoked_line(*serial, *time));
    let text: String = [Index::first_line(&index.cluster)].into_iter().chain(issued).chain(revoked).collect();
    assert_eq!(Index::parse(&text), Ok(index));
    true
}

const NEXT: &[u8] = b"<next>";
