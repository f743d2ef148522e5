//! Reads certificates, keys and revocation lists, as people and their tools save them.

use core::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use zeroize::Zeroizing;

use super::options::{Source, Tls, TlsError};
use crate::files::whole_file;

/// The files at one moment.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Files {
    pub(crate) ca: File,
    pub(crate) cert: File,
    pub(crate) key: File,
    pub(crate) crl: Option<File>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct File {
    what: &'static str,
    pub(super) path: PathBuf,
    content: Result<Arc<Zeroizing<Vec<u8>>>, String>,
}

impl Files {
    /// `None` if the settings name no files. Symbolic links are followed anew each time.
    pub(crate) fn read(settings: &Tls) -> Option<Self> {
        let Source::Files { ca, cert, key } = &settings.source else { return None };
        Some(Self {
            ca: File::read("CA", ca),
            cert: File::read("certificate", cert),
            key: File::read("key", key),
            crl: settings.crl.as_ref().map(|crl| File::read("revocation", crl)),
        })
    }
}

impl File {
    #[cfg(all(feature = "fuzzing", feature = "tls"))]
    pub(crate) fn in_memory(what: &'static str, content: Vec<u8>) -> Self {
        Self { what, path: "in memory".into(), content: Ok(Arc::new(content.into())) }
    }

    fn read(what: &'static str, path: &Path) -> Self {
        let content = whole_file::read(path, LEN_MAX).map(|bytes| Arc::new(Zeroizing::new(bytes)));
        Self { what, path: path.into(), content: content.map_err(|error| error.to_string()) }
    }

    pub(crate) fn error(&self, fault: impl Display) -> TlsError {
        TlsError(format!("{} file {}: {fault}", self.what, self.path.display()))
    }

    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        self.objects("certificate")
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        // PKCS #8 says so in the label, and the older formats in a header.
        if self.has(b"BEGIN ENCRYPTED ")? || self.has(b"4,ENCRYPTED")? {
            return Err(self.error("the key is encrypted; decrypt it with 'openssl pkey'"));
        }
        Ok(self.objects("private key")?.swap_remove(0))
    }

    pub(crate) fn revocation_lists(&self) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
        // CAs publish their lists in DER: a SEQUENCE whose length has the long form.
        match self.content()? {
            der @ [0x30, 0x81..=0x84, ..] => Ok(vec![der.to_vec().into()]),
            _ => self.objects("revocation list"),
        }
    }

    fn content(&self) -> Result<&[u8], TlsError> {
        self.content.as_ref().map(|content| content.as_slice()).map_err(|error| self.error(error))
    }

    fn has(&self, mark: &[u8]) -> Result<bool, TlsError> {
        Ok(self.content()?.windows(mark.len()).any(|window| window == mark))
    }

    /// All PEM blocks of one kind; at least one.
    fn objects<T: PemObject>(&self, kind: &str) -> Result<Vec<T>, TlsError> {
        // Neither may pass for text around the blocks.
        if self.content()?.contains(&0) {
            return Err(self.error("it is DER or UTF-16, at least in part; convert it to PEM in UTF-8"));
        }
        if self.has(b"-BEGIN TRUSTED ")? {
            return Err(self.error("it contains a TRUSTED CERTIFICATE; convert it with 'openssl x509'"));
        }
        match T::pem_slice_iter(&tidy(self.content()?)).collect::<Result<Vec<_>, _>>() {
            Ok(objects) if objects.is_empty() => Err(self.error(format!("it has no {kind} in PEM format"))),
            Ok(objects) => Ok(objects),
            // The error may quote the file, which may be a key.
            Err(_) => Err(self.error("a PEM block is damaged or incomplete")),
        }
    }
}

/// Makes each boundary of a PEM block begin a line. The parser would silently skip a block that is indented, or follows
/// a byte order mark or a file without a last line break.
fn tidy(text: &[u8]) -> Zeroizing<Vec<u8>> {
    let mut tidy = Zeroizing::new(Vec::with_capacity(text.len() * 2 + 1));
    for line in text.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii) {
        let begin = line.windows(BEGIN.len()).position(|window| window == BEGIN);
        let begin = begin.filter(|at| line[..*at].ends_with(b"-----") || line[..*at].ends_with("\u{feff}".as_bytes()));
        let (before, after) = line.split_at(begin.unwrap_or(0));
        for part in [before, after].into_iter().filter(|part| !part.is_empty()) {
            tidy.extend_from_slice(part);
            tidy.push(b'\n');
        }
    }
    tidy
}

const BEGIN: &[u8] = b"-----BEGIN ";
const LEN_MAX: usize = 16 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----";

    fn file(text: &str) -> File {
        File { what: "CA", path: "ca.pem".into(), content: Ok(Arc::new(Zeroizing::new(text.into()))) }
    }

    #[test]
    fn no_block_is_lost_however_it_was_saved() {
        let both = format!("{BLOCK}\n{BLOCK}\n");
        for text in [
            both.replace('\n', "\r\n"),
            both.replace('\n', "\r"),
            both.replace('\n', " \n\t  "),
            format!("{BLOCK}{BLOCK}"),
            format!("\u{feff}{BLOCK}\n\u{feff}{BLOCK}"),
            format!("\u{feff}{BLOCK}\u{feff}{BLOCK}"),
            format!("# Starts with -----BEGIN CERTIFICATE-----.\nBag Attributes\n{BLOCK}\nsubject=é\n{BLOCK}\nend"),
        ] {
            assert_eq!(file(&text).certificates(), Ok(vec![vec![1, 2, 3, 4, 5, 6].into(); 2]), "{text:?}");
        }
    }

    #[test]
    fn what_is_wrong_is_named() {
        let error = |text: &str| file(text).certificates().unwrap_err().0;
        assert_eq!(error(""), "CA file ca.pem: it has no certificate in PEM format");
        assert!(error(&format!("{BLOCK}\n{}", &BLOCK[..35])).ends_with("damaged or incomplete"));
        assert!(error(&BLOCK.replace("AQID", "A?ID")).ends_with("damaged or incomplete"));
        assert!(file(&BLOCK.replace("CERTIFICATE", "ENCRYPTED PRIVATE KEY")).key().unwrap_err().0.contains("decrypt"));
        assert!(error(&format!("{BLOCK}\n0\x03\0")).contains("DER or UTF-16"));
        assert!(error(&format!("{BLOCK}\n{}", BLOCK.replace("CERT", "TRUSTED CERT"))).contains("openssl x509"));
        assert!(File::read("CA", &std::env::temp_dir()).certificates().unwrap_err().0.ends_with("is a directory"));
    }
}
