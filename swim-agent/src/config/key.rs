//! Encryption keys as text, encoded in base64.

use std::path::Path;

use base64::DecodeError;
use base64::Engine;
use base64::alphabet;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
use swim_tokio::swim_core::wire::keyring::Key;
use zeroize::Zeroizing;

use crate::config::json;
use crate::io_text::io_text;
use crate::whole_file;

/// A new random key of 32 bytes, in base64.
pub(crate) fn generate() -> Result<String, getrandom::Error> {
    let mut key = [0; 32];
    getrandom::fill(&mut key)?;
    Ok(STANDARD.encode(key))
}

/// A base64 decoder that ignores the unused bits of the last symbol, like Go's decoder.
const LENIENT: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

/// Decodes a key. As in Go, line breaks are ignored, and the error texts are those of Go's decoder. Whitespace around
/// the key is ignored as well, because it is easily copied along with the key.
pub(crate) fn decode(text: &str) -> Result<Zeroizing<Vec<u8>>, String> {
    let text = text.trim();
    // Allocate the full capacity at once. If the string had to grow, copies of the key would remain on the heap.
    let mut line = Zeroizing::new(String::with_capacity(text.len()));
    line.extend(text.chars().filter(|c| !matches!(c, '\r' | '\n')));
    LENIENT.decode(&*line).map(Zeroizing::new).map_err(|error| {
        let at = match error {
            DecodeError::InvalidByte(at, _) | DecodeError::InvalidLastSymbol { offset: at, .. } => at,
            // For these errors, Go reports the position at which the incomplete group of four characters starts.
            DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => text.len() / 4 * 4,
        };
        format!("illegal base64 data at input byte {at}")
    })
}

/// Reads a file that has nothing but a key. The error text is ready to print, and shows nothing of the content.
pub(crate) fn read(path: &str) -> Result<Key, String> {
    let bytes = whole_file::read_or_pipe(Path::new(path)).map(Zeroizing::new);
    let bytes = bytes.map_err(|error| format!("Error reading the key from {path}: {}", io_text(&error)))?;
    parse(&bytes).map_err(|fault| format!("Invalid encryption key in {path}: {fault}"))
}

fn parse(bytes: &[u8]) -> Result<Key, &'static str> {
    let mut text =
        json::decode(bytes).map_err(|_| "the file is not UTF-8 text. It must contain the output of 'swim keygen'")?;
    text.retain(|c| !c.is_whitespace());
    if text.is_empty() {
        return Err("the file is empty");
    }
    if text.contains('\0') {
        return Err(json::ZEROS);
    }
    if text.starts_with('[') {
        return Err("the file looks like a keyring. Pass it to -keyring-file instead");
    }
    let key = decode(&text).map_err(|_| "the file must contain one key in base64, without quotes or comments")?;
    Key::new(&key).map_err(|_| "key size must be 16, 24 or 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_there_and_back() {
        let key = generate().unwrap();
        assert_eq!(key.len(), 44);
        assert_eq!(decode(&key).map(|bytes| bytes.len()), Ok(32));
        assert_ne!(key, generate().unwrap());
    }

    /// Keys that contain line breaks, or that have unused bits set in the last base64 symbol, are accepted. Serf
    /// accepts them too, so a cluster may be using such a key.
    #[test]
    fn keys_of_careless_writers() {
        let (key, padded) = (decode("AAAAAAAAAAAAAAAAAAAAAA==").unwrap(), "AAAAAAAAAAAAAAAAAAAAAB==");
        assert_eq!(decode(padded), Ok(key.clone()));
        assert_eq!(decode("AAAAAAAAAAA\r\nAAAAAAAAAAA==\n"), Ok(key.clone()));
        assert_eq!(decode(" \tAAAAAAAAAAAAAAAAAAAAAA==\u{a0}"), Ok(key));
    }

    #[test]
    fn a_file_may_have_white_space_and_a_byte_order_mark() {
        let expected = Key::new(&[0; 16]).unwrap();
        let utf16 = Vec::from_iter("\u{feff}AAAAAAAAAAAAAAAAAAAAAA==\r\n".encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in ["\u{feff} AAAAAAAAAAA \r\n\tAAAAAAAAAAA==\n\n".as_bytes(), &utf16] {
            assert_eq!(parse(bytes), Ok(expected.clone()));
        }
    }

    #[test]
    fn any_other_file_is_refused() {
        #[rustfmt::skip]
        let table: [(&[u8], &str); 8] = [
            (b"",                                                   "empty"),
            (b"\xef\xbb\xbf \n",                                    "empty"),
            (&[0x99; 32],                                           "not UTF-8"),
            (b"A\0A\0A\0A\0",                                       "saved as UTF-8"),
            (b"[\"AAAAAAAAAAAAAAAAAAAAAA==\"]",                     "-keyring-file"),
            (b"\"AAAAAAAAAAAAAAAAAAAAAA==\"",                       "without quotes"),
            (b"AAAAAAAAAAAAAAAAAAAAAA==\nAAAAAAAAAAAAAAAAAAAAAA==", "one key"),
            (b"AAAA",                                               "key size"),
        ];
        for (bytes, expected) in table {
            assert!(parse(bytes).is_err_and(|fault| fault.contains(expected)), "{bytes:?}");
        }
    }

    #[test]
    fn where_base64_ends() {
        for (text, at) in [("zz", 0), ("AAAA*AAA", 4), ("AAAAAA", 4), ("not base64 at all!!!", 3)] {
            let expected = format!("illegal base64 data at input byte {at}");
            assert_eq!(decode(text), Err(expected), "{text}");
        }
    }
}
