//! Settings and keys from environment variables. No error in reading them quotes a value, because that may be a secret.

use std::ffi::OsString;

use swim_tokio::swim_core::wire::keyring::Key;

use crate::config::secret::Secret;
use crate::config::{Settings, file, key};
use crate::platform::{CONFIG, KEYS};

/// The settings in the two variables, whose values `variable` returns. The error text is ready to print.
pub(super) fn read(variable: impl Fn(&str) -> Option<OsString>) -> Result<Settings, String> {
    let text = |name| variable(name).map(|value| text_of(name, value)).transpose();
    let mut settings = match text(CONFIG)? {
        Some(json) if !json.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}').starts_with('{') => {
            return Err(format!("Error decoding {CONFIG}: it must hold a JSON object. For a path, use -config-file"));
        }
        Some(json) => file::decode(json.as_bytes(), CONFIG.as_ref(), file::Values::Hidden)
            .map_err(|error| format!("Error decoding {CONFIG}: {error}"))?,
        None => Settings::default(),
    };
    settings.environment_keys = text(KEYS)?.unwrap_or_default();
    Ok(settings)
}

fn text_of(name: &str, value: OsString) -> Result<Secret, String> {
    let text = Secret::from(value.into_string().map_err(|_| format!("{name} is not valid UTF-8"))?);
    if text.trim().is_empty() {
        return Err(format!("{name} is set, but empty. Is another variable unset? If you do not need it, unset it"));
    }
    Ok(text)
}

/// The keys in the value of [`KEYS`], the primary first.
pub(crate) fn keys(text: &str) -> Result<Vec<Key>, String> {
    let parse = |(index, text)| {
        let fault = |why| format!("Invalid encryption key {} in {KEYS}: {why}", index + 1);
        let bytes =
            key::decode(text).map_err(|_| fault("write keys in base64, separated by commas, without quotes"))?;
        Key::new(&bytes).map_err(|_| fault("key size must be 16, 24 or 32 bytes"))
    };
    (0_usize..).zip(text.split(',')).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";

    fn with(name: &str, value: &str) -> Result<Settings, String> {
        read(|asked| (asked == name).then(|| value.into()))
    }

    #[test]
    fn an_empty_variable_is_an_error() {
        for (name, value) in [(KEYS, ""), (KEYS, " \n"), (CONFIG, "")] {
            assert!(with(name, value).unwrap_err().starts_with(&format!("{name} is set, but empty")));
        }
    }

    #[test]
    fn keys_are_a_list() {
        assert_eq!(keys(&format!("{KEY}, AQAAAAAAAAAAAAAAAAAAAA==\n")).unwrap().len(), 2);
        for (text, part) in [(format!("{KEY},"), "key 2"), (format!("'{KEY}'"), "quotes"), ("AAAA".to_owned(), "size")]
        {
            let error = keys(&text).unwrap_err();
            assert!(error.contains(part) && !error.contains("AAAA"), "{error}");
        }
    }

    #[test]
    fn no_error_quotes_a_value() {
        assert_eq!(with(CONFIG, r#"{"node_name": "a"}"#).unwrap().node_name, "a");
        for json in
            ["hush", "null", r#""hush""#, r#"{"tags": "hush"}"#, r#"{"retry_interval": "hush"}"#, r#"{"role": hush}"#]
        {
            let error = with(CONFIG, json).unwrap_err();
            assert!(error.starts_with("Error decoding SWIM_CONFIG") && !error.contains("hush"), "{error}");
        }
    }
}
