//! What a source of settings may contain by mistake, although the agent starts with it.

use core::fmt;
use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::config::table::Setting;
use crate::config::{Settings, tls};
use crate::printable::printable;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Oddity {
    /// A setting that would turn on encryption is empty, as an unset variable leaves it. Has its flag or key.
    Unsecured(String),
    /// This key stands more than once in an object of a file.
    Repeated(String, PathBuf),
    /// A file goes on after its first JSON value.
    Trailing(PathBuf),
    /// The command line goes on after the flags. The words may be keys, so they are not shown.
    Arguments,
}

impl Setting {
    pub(crate) fn turns_on_encryption(&self) -> bool {
        matches!(self.key, "encrypt_key" | "encrypt_file" | "keyring_file" | "tls_cert")
    }
}

impl Settings {
    /// The warnings about the merged sources.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let has_key = !(self.encrypt_key.is_empty() && self.encrypt_file.is_empty() && self.keyring_file.is_empty());
        let is_secured = has_key || tls::is_on(self);
        self.oddities.iter().filter_map(move |oddity| {
            let text = match oddity {
                Oddity::Unsecured(_) if is_secured => return None,
                Oddity::Unsecured(setting) => format!(
                    "{setting} is empty, so nothing is encrypted, and anyone who reaches this agent can join it. Is a \
                     variable unset? If you want no encryption, remove the setting"
                ),
                Oddity::Repeated(key, path) => {
                    format!("'{key}' stands more than once in {}, so a value may be lost. Keep one", path.display())
                }
                Oddity::Trailing(path) => format!(
                    "All that follows the first JSON value in {} is ignored. Put the settings into one object",
                    path.display()
                ),
                Oddity::Arguments => "The first word that is no flag, and all that follows it, is ignored. Give a \
                    path to -config-dir, and write booleans as -flag=true"
                    .to_owned(),
            };
            Some(printable(&text))
        })
    }
}

/// The keys that stand more than once in some object of a JSON value. A parsed value has lost all but the last.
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
    use crate::config::file::decode;

    #[test]
    fn what_is_warned_of() {
        #[rustfmt::skip]
        let table = [
            (r#"{"retry_join": ["a"], "tags": {"a": "1", "A": "2"}, "protocol": -4.5, "syslog_facility": null} "#, None),
            (r#"{"retry_join": ["a"], "retry_join": []}"#,   Some("'retry_join' stands more than once in f.json")),
            (r#"{"Role": "a", "role": "b"}"#,                Some("'role' stands more than once")),
            (r#"{"tags": {"a\u001b": "1", "a\u001b": ""}}"#, Some(r"'a\u{1b}' stands more than once")),
            (r#"{"role": "a"} {"label": "b"}"#,              Some("follows the first JSON value in f.json")),
            (r#"{"encrypt_key": ""}"#,                       Some("encrypt_key is empty")),
            (r#"{"Encrypt_Key": null}"#,                     Some("encrypt_key is empty")),
            (r#"{"encrypt_file": ""}"#,                      Some("encrypt_file is empty")),
            (r#"{"keyring_file": ""}"#,                      Some("keyring_file is empty")),
            (r#"{"tls_ca": "", "tls_cert": ""}"#,            Some("tls_cert is empty")),
            (r#"{"encrypt_key": "", "keyring_file": "k"}"#,  None),
            (r#"{"encrypt_key": "", "encrypt_file": "k"}"#,  None),
            (r#"{"encrypt_key": "k", "tls_cert": ""}"#,      None),
            (r#"{"encrypt_key": "", "tls_cert": "c"}"#,      None),
        ];
        for (text, expected) in table {
            let warnings = Vec::from_iter(decode(text.as_bytes(), "f.json".as_ref()).unwrap().warnings());
            assert_eq!(warnings.len(), expected.iter().len(), "{text}: {warnings:?}");
            assert!(expected.is_none_or(|expected| warnings[0].contains(expected)), "{text}: {warnings:?}");
        }
    }
}
