//! Finds the parts of the settings that have no effect. They are errors, because they may have been meant to protect the
//! agent.

use core::fmt;
use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::config::table::{SETTINGS, Setting};
use crate::config::{Settings, tls};
use crate::printable::printable;
use crate::program::Conventions;

/// Ignored text may contain keys, so only `names_secret` is kept of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Oddity {
    /// A setting that would turn on a protection is empty, as an unset variable leaves it. Contains its flag or key.
    Empty(Protection, String),
    /// This key appears more than once in an object of a file.
    Repeated(String, PathBuf),
    /// A file continues after its first JSON value.
    Trailing { path: PathBuf, names_secret: bool },
    /// The command line continues after the flags.
    Arguments { names_secret: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    Encryption,
    Revocation,
    Token,
}

impl Oddity {
    /// The oddity of the `words` that follow the flags, if there are any.
    pub(crate) fn of_arguments(words: &[String]) -> Option<Self> {
        (!words.is_empty()).then(|| Self::Arguments { names_secret: words.iter().any(|word| names_secret(word)) })
    }

    fn names_secret(&self) -> bool {
        match self {
            Self::Empty(..) => true,
            Self::Repeated(key, _) => names_secret(key),
            Self::Trailing { names_secret, .. } | Self::Arguments { names_secret } => *names_secret,
        }
    }

    fn text(&self) -> String {
        printable(&match self {
            Self::Empty(protection, setting) => {
                let (effect, case) = match protection {
                    Protection::Encryption => ("nothing would be encrypted", "this cluster runs without encryption"),
                    Protection::Revocation => ("revoked members would be admitted", "you use no revocation list"),
                    Protection::Token => ("RPC would need no token", "you want no token"),
                };
                format!("{setting} is empty, so {effect}. Is a variable unset? If {case}, remove the setting")
            }
            Self::Repeated(key, path) => {
                format!(
                    "'{key}' appears more than once in {}, and only one value counts. Remove the others",
                    path.display()
                )
            }
            Self::Trailing { path, .. } => format!(
                "The text after the first JSON value in {} has no effect. Remove it, or move its settings into the \
                 first object",
                path.display()
            ),
            Self::Arguments { .. } => "The first argument that is not a flag ends the flags, so it and all later \
                arguments have no effect. Write booleans as -flag=true, repeat a flag for each value, and give paths \
                to -config-dir"
                .to_owned(),
        })
    }
}

impl Setting {
    /// What this setting turns on, unless it is empty.
    pub(crate) fn protection(&self) -> Option<Protection> {
        match self.key {
            "encrypt_key" | "encrypt_file" | "keyring_file" | "tls_ca" | "tls_cert" | "tls_key" => {
                Some(Protection::Encryption)
            }
            "tls_crl" => Some(Protection::Revocation),
            "rpc_auth" => Some(Protection::Token),
            _ => None,
        }
    }
}

impl Settings {
    /// Checks the merged sources. Returns the warnings about the oddities that the `conventions` tolerate.
    pub(crate) fn check_oddities(&self, conventions: Conventions) -> Result<Vec<String>, String> {
        let matters = |oddity: &&Oddity| !matches!(oddity, Oddity::Empty(protection, _) if !self.lacks(*protection));
        let judge = |oddity: &Oddity| match conventions.tolerates_ignored_settings && !oddity.names_secret() {
            true => Ok(oddity.text()),
            false => Err(oddity.text()),
        };
        self.oddities.iter().filter(matters).map(judge).collect()
    }

    /// Whether a protection could apply, and no source has turned it on.
    fn lacks(&self, protection: Protection) -> bool {
        let keys = [&*self.encrypt_key, &self.encrypt_file, &self.keyring_file, &self.environment_keys];
        match protection {
            Protection::Encryption => keys.iter().all(|key| key.is_empty()) && !tls::is_on(self),
            Protection::Revocation => tls::is_on(self) && self.tls_crl.is_empty(),
            Protection::Token => self.rpc_auth.is_empty(),
        }
    }
}

/// Whether a text contains the key or the flag of a setting that turns on a protection.
pub(super) fn names_secret(text: &str) -> bool {
    let text = zeroize::Zeroizing::new(text.to_ascii_lowercase());
    let mut settings = SETTINGS.iter().filter(|setting| setting.protection().is_some());
    settings.any(|it| text.contains(it.key) || it.flag.is_some_and(|flag| text.contains(&format!("-{flag}"))))
}

/// The keys that appear more than once in some object of a JSON value. A parsed value has lost all but the last.
#[derive(Default)]
pub(super) struct RepeatedKeys(pub(super) BTreeSet<String>);

impl<'de> Deserialize<'de> for RepeatedKeys {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::default())
    }
}

impl<'de> Visitor<'de> for RepeatedKeys {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        let mut seen = BTreeSet::new();
        while let Some((key, Self(within))) = map.next_entry::<String, Self>()? {
            self.0.extend(within);
            self.0.extend(seen.replace(key));
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::file::{Values, decode};

    #[test]
    fn what_is_refused() {
        #[rustfmt::skip]
        let table = [
            // file                                          error                                 also as serf
            (r#"{"retry_join": ["a"], "tags": {"a": "1", "A": "2"}, "protocol": -4.5, "syslog_facility": null} "#, "", false),
            (r#"{"retry_join": ["a"], "retry_join": []}"#,   "'retry_join' appears more than once in f.json", false),
            (r#"{"Role": "a", "role": "b"}"#,                "'role' appears more than once",      false),
            (r#"{"tags": {"a\u001b": "1", "a\u001b": ""}}"#, r"'a\u{1b}' appears more than once",  false),
            (r#"{"rpc_auth": "a", "rpc_auth": "b"}"#,        "'rpc_auth' appears more than once",  true),
            (r#"{"role": "a"} {"label": "b"}"#,              "after the first JSON value in f.json", false),
            (r#"{"encrypt_key": "k"} {"label": "b"}"#,       "after the first JSON value",         false),
            (r#"{"role": "a"} {"Encrypt_Key": "k"}"#,        "after the first JSON value",         true),
            (r#"{"encrypt_key": ""}"#,                       "encrypt_key is empty",               true),
            (r#"{"Encrypt_Key": null}"#,                     "encrypt_key is empty",               true),
            (r#"{"encrypt_file": ""}"#,                      "encrypt_file is empty",              true),
            (r#"{"keyring_file": ""}"#,                      "keyring_file is empty",              true),
            (r#"{"tls_ca": ""}"#,                            "tls_ca is empty",                    true),
            (r#"{"tls_cert": ""}"#,                          "tls_cert is empty",                  true),
            (r#"{"tls_key": ""}"#,                           "tls_key is empty",                   true),
            (r#"{"tls_cert": "c", "tls_crl": ""}"#,          "tls_crl is empty",                   true),
            (r#"{"encrypt_key": "k", "rpc_auth": ""}"#,      "rpc_auth is empty",                  true),
            (r#"{"encrypt_key": "", "keyring_file": "k"}"#,  "",                                   false),
            (r#"{"encrypt_key": "", "encrypt_file": "k"}"#,  "",                                   false),
            (r#"{"encrypt_key": "k", "tls_cert": "", "tls_crl": ""}"#, "",                         false),
            (r#"{"encrypt_key": "", "tls_cert": "c"}"#,      "",                                   false),
        ];
        for (text, expected, also_as_serf) in table {
            let settings = decode(text.as_bytes(), "f.json".as_ref(), Values::Shown).unwrap();
            let error = settings.check_oddities(Conventions::OWN).err();
            assert_eq!(error.is_some(), !expected.is_empty(), "{text}: {error:?}");
            assert!(error.iter().all(|error| error.contains(expected)), "{text}: {error:?}");
            let as_serf = if also_as_serf { Err(error.unwrap()) } else { Ok(Vec::from_iter(error)) };
            assert_eq!(settings.check_oddities(Conventions::SERF), as_serf, "{text}");
        }
    }

    #[test]
    fn serfs_scripts_may_have_stray_arguments_unless_they_hide_a_key() {
        for (words, starts_as_serf) in [(["true", "-node=a"], true), (["true", "--encrypt=k"], false)] {
            let oddities = Vec::from_iter(Oddity::of_arguments(&words.map(String::from)));
            let settings = Settings { oddities, ..Settings::default() };
            assert!(settings.check_oddities(Conventions::OWN).is_err());
            assert_eq!(settings.check_oddities(Conventions::SERF).is_ok(), starts_as_serf);
        }
    }
}
