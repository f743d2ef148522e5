//! Fuzzes the loading of certificates, keys and revocation lists.

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};

use super::credentials::Credentials;
use super::files::{File, Files};
use super::names::Names;
use super::options::{Tls, TlsError};

/// Loads the files of the CAs, the certificate, the key and the revocation lists. The last may be empty. Returns
/// whether they are accepted.
///
/// # Panics
///
/// If an error names no file, or quotes the key; if the result changes with the ends and the indentation of lines; if
/// the files are accepted, but two members that have them cannot complete a handshake.
pub fn credentials(files: [&[u8]; 4]) -> bool {
    let name = Names::parse("swim").expect("it is a name");
    let loaded = load(&name, files.map(<[u8]>::to_vec));
    // DER has no lines.
    let reformat = |file: &[u8]| match file {
        [] | [0x30, ..] => file.to_vec(),
        _ => file.split(|byte| *byte == b'\n').collect::<Vec<_>>().join(&b"\r\n  "[..]),
    };
    assert_eq!(load(&name, files.map(reformat)).is_ok(), loaded.is_ok(), "with other ends of lines");
    match &loaded {
        Ok(credentials) => shake_hands(credentials, name.indicated),
        Err(TlsError(text)) => {
            assert!(text.contains(" file in memory: "), "{text}");
            let secret = files[2].split(|byte| *byte == b'\n').filter(|line| line.len() >= 40 && !line.contains(&b' '));
            assert!(
                secret.filter_map(|line| core::str::from_utf8(line).ok()).all(|line| !text.contains(line)),
                "{text}"
            );
        }
    }
    loaded.is_ok()
}

fn load(name: &Names, [ca, cert, key, crl]: [Vec<u8>; 4]) -> Result<Credentials, TlsError> {
    let files = Files {
        ca: File::in_memory("CA", ca),
        cert: File::in_memory("certificate", cert),
        key: File::in_memory("key", key),
        crl: (!crl.is_empty()).then(|| File::in_memory("revocation", crl)),
    };
    Credentials::build(&Tls::new("", "", ""), name, files, None)
}

fn shake_hands(credentials: &Credentials, name: ServerName<'static>) {
    assert!(credentials.expires().is_some(), "a certificate without an end");
    let client = ClientConnection::new(credentials.client.clone(), name).expect("a client");
    let server = ServerConnection::new(credentials.server.clone()).expect("a server");
    let mut sides = [Connection::from(client), Connection::from(server)];
    for _ in 0..FLIGHTS {
        let mut flight = Vec::new();
        while sides[0].wants_write() {
            sides[0].write_tls(&mut flight).expect("a vector takes everything");
        }
        let mut rest = &flight[..];
        while !rest.is_empty() {
            sides[1].read_tls(&mut rest).expect("the files were accepted");
            sides[1].process_new_packets().expect("the files were accepted");
        }
        sides.reverse();
    }
    assert!(sides.iter().all(|side| !side.is_handshaking() && side.peer_certificates().is_some()));
}

const FLIGHTS: usize = 3;
