//! Reads the keys with which a member has recorded.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swim_core::wire::keyring::Key;

use crate::cli::{Failure, at};

pub(super) fn read_keyring(path: &Path) -> Result<Vec<Key>, Failure> {
    let bytes = at(path, std::fs::read(path))?;
    parse_keyring(&bytes).map_err(|error| format!("{}: {error}", path.display()))
}

/// Decodes the contents of a keyring file. As in an agent's keyring file, there may be a byte-order mark at the start,
/// and whitespace in the keys.
fn parse_keyring(bytes: &[u8]) -> Result<Vec<Key>, Failure> {
    let json = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let texts: Vec<String> = serde_json::from_slice(json).map_err(|error| {
        // Do not use serde_json's error message, because it may quote a key.
        format!("not a keyring: expected a JSON list of keys at line {} column {}", error.line(), error.column())
    })?;
    let decode = |text: &String| {
        let text: String = text.split_whitespace().collect();
        let key = STANDARD.decode(text).ok().and_then(|bytes| Key::new(&bytes).ok());
        key.ok_or_else(|| "a key must be 16, 24 or 32 bytes in base64".to_owned())
    };
    texts.iter().map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";

    #[test]
    fn keyrings_of_agents_are_accepted() {
        for text in ["[\"KEY\"]", "\u{feff}[\"KEY\"]\r\n", "[\" KEY\\n\"]"] {
            let keys = parse_keyring(text.replace("KEY", KEY).as_bytes());
            assert_eq!(keys.map(|keys| keys.len()), Ok(1), "{text}");
        }
    }

    /// Error messages never contain a key, even if the file has a key where none is expected.
    #[test]
    fn errors_do_not_show_keys() {
        for text in ["\"KEY\"", "{\"KEY\": \"KEY\"}", "[[\"KEY\"]]", "[\"KEY", "[\"KEY!\"]", "KEY"] {
            let error = parse_keyring(text.replace("KEY", KEY).as_bytes()).unwrap_err();
            assert!(!error.contains("HvY"), "{error}");
        }
        let error = parse_keyring(format!("\n\"{KEY}\"").as_bytes()).unwrap_err();
        assert_eq!(error, "not a keyring: expected a JSON list of keys at line 2 column 46");
    }
}
