//! Keeps keys and tokens out of debug output and errors, and wipes them from memory after use.

use core::fmt;
use core::ops::{Deref, DerefMut};

use serde::de::IgnoredAny;
use zeroize::Zeroizing;

use crate::config::key;

/// A key or a password. `Debug` does not print it, and its memory is wiped when it is dropped.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Secret(Zeroizing<String>);

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl Deref for Secret {
    type Target = String;

    fn deref(&self) -> &String {
        &self.0
    }
}

impl DerefMut for Secret {
    fn deref_mut(&mut self) -> &mut String {
        &mut self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_empty() { "none" } else { "secret" })
    }
}

/// Whether a value is a key, or the contents of a PEM or JSON file, which may contain keys.
pub(crate) fn looks_secret(value: &str) -> bool {
    let value = value.trim();
    // A path such as /run/secrets/gossipclusterkeys01 is valid base64 too, but has no padding.
    let is_key = value.ends_with('=') && key::decode(value).is_ok_and(|key| matches!(key.len(), 16 | 32));
    let is_json = value.starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(value).is_ok();
    is_key || value.starts_with("-----BEGIN") || is_json && value.contains('"')
}

/// The part of an unknown flag or setting that an error may quote. The value may have become part of the name, as in
/// the single argument `"-encrypt KEY"`.
pub(crate) fn quotable_name(text: &str) -> String {
    let (name, rest) = text.split_at(text.find(|c: char| c.is_whitespace() || "=:".contains(c)).unwrap_or(text.len()));
    let may_be_key = |word: &str| word.len() >= KEY_LEN_MIN && !word.bytes().all(|byte| byte.is_ascii_alphabetic());
    if name.split(['-', '_', '.']).any(may_be_key) {
        return NOT_SHOWN.to_owned();
    }
    rest.chars().next().map_or_else(|| name.to_owned(), |separator| format!("{name}{separator}..."))
}

/// What an error contains in place of a possible secret.
pub(crate) const NOT_SHOWN: &str = "(not shown)";
/// The length of the shortest encryption key in base64, without padding.
pub(crate) const KEY_LEN_MIN: usize = 22;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::flags::Parsed;
    use crate::config::table::FLAGS;
    use crate::config::{Settings, file, load};

    const KEY: &str = "T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=";

    #[test]
    fn errors_of_flags_show_no_secret() {
        #[rustfmt::skip]
        let table: [(&[&str], &str); 10] = [
            (&["---encrypt=KEY"],            "bad flag syntax: ---encrypt=..."),
            (&["-encrypt KEY"],              "flag provided but not defined: -encrypt ..."),
            (&["-rpc-auth:hush"],            "flag provided but not defined: -rpc-auth:..."),
            (&["-encryptKEY"],               "flag provided but not defined: -(not shown)"),
            (&["-protocol", "-encrypt=KEY"], "flag needs an argument: -protocol"),
            (&["-node", "--encrypt", "KEY"], "flag needs an argument: -node"),
            (&["-node", "-keyring-file=k"],  "flag needs an argument: -node"),
            (&["-node", "-rpc-auth=hush"],   "flag needs an argument: -node"),
            (&["-protocol=KEY"],             "invalid value \"(not shown)\" for flag -protocol: parse error"),
            (&["-rejoin=KEY"],               "invalid boolean value \"(not shown)\" for -rejoin: parse error"),
        ];
        for (arguments, expected) in table {
            let arguments = Vec::from_iter(arguments.iter().map(|argument| argument.replace("KEY", KEY)));
            assert_eq!(Parsed::new(FLAGS, &arguments).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn errors_of_settings_show_no_secret() {
        for text in [
            r#"{"$": 1}"#,
            r#"{"rpc_auth=T9jn": 1}"#,
            r#"{"protocol": {"rpc_auth": "T9jn"}}"#,
            r#"{"retry_interval": "$"}"#,
            r#"{"profile": "$"}"#,
            r#"{"retry_join": ["a", "$"]}"#,
            r#"{"encrypt_file": "$"}"#,
            r#"{"keyring_file": "[\"$\"]"}"#,
            r#"{"tls_key": "-----BEGIN PRIVATE KEY-----\nT9jn"}"#,
        ] {
            let settings = file::decode(text.replace('$', KEY).as_bytes(), "a.json".as_ref(), file::Values::Shown);
            let error = settings.and_then(|settings| load(Settings::defaults(), &[], &settings)).unwrap_err();
            assert!(!error.contains("T9jn"), "{error}");
        }
        let error = load(Settings::defaults(), &[r#"{"rpc_auth": "T9jn"}"#.into()], &Settings::default()).unwrap_err();
        assert!(!error.contains("T9jn"), "{error}");
    }

    #[test]
    fn other_values_are_accepted() {
        for value in ["/run/secrets/gossipclusterkeys01", "[::1]:7946", r#"[ "$A" = b ] && c"#, "[]", "user="] {
            assert!(!looks_secret(value), "{value}");
        }
        let names = Settings { node_name: KEY.into(), label: KEY.into(), ..Settings::default() };
        assert!(load(Settings::defaults(), &[], &names).is_ok());
    }

    #[test]
    fn secrets_are_not_shown() {
        let mut settings = Settings { encrypt_key: "T9jncgl9".to_owned().into(), ..Settings::default() };
        settings.rpc_auth = "hush-hush".to_owned().into();
        let shown = format!("{settings:?}");
        assert!(shown.contains("encrypt_key: secret") && shown.contains("rpc_auth: secret"), "{shown}");
        assert!(!shown.contains("T9jn") && !shown.contains("hush"), "{shown}");
    }
}
