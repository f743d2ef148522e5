//! The format of the values file (docs/agent.md).

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::json;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    /// The member's name, if the file applies only under that name.
    pub(super) member: Option<String>,
    pub(super) values: BTreeMap<String, Value>,
    pub(crate) tags: StoredTags,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Value {
    pub(super) bytes: Vec<u8>,
    pub(super) expires: Option<Timestamp>,
}

impl Value {
    pub(super) fn lives_at(&self, now: Timestamp) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }
}

/// The member's tags, and those of the configuration from which they were changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredTags {
    pub(crate) configured: BTreeMap<String, String>,
    pub(crate) current: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct Document {
    swim_values: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    member: Option<String>,
    values: BTreeMap<String, Entry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tags: Option<StoredTags>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    base64: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
}

pub(crate) fn encode(Contents { member, values, tags }: &Contents) -> Vec<u8> {
    let entry = |Value { bytes, expires }: &Value| Entry {
        base64: STANDARD.encode(bytes),
        expires: expires.map(|time| time.to_string()),
    };
    let document = Document {
        swim_values: VERSION,
        member: member.clone(),
        values: values.iter().map(|(key, value)| (key.clone(), entry(value))).collect(),
        tags: (tags.configured != tags.current).then(|| tags.clone()),
    };
    serde_json::to_vec_pretty(&document).expect("all keys are text")
}

/// An empty file has no values: it may have been created to be mounted.
pub(crate) fn decode(bytes: &[u8]) -> Result<Contents, String> {
    let text = json::decode(bytes)?;
    if text.trim().is_empty() {
        return Ok(Contents::default());
    }
    // Check the version first: later ones may have another form, and errors about other files might quote secrets.
    let document: serde_json::Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    match document.get("swim_values").and_then(serde_json::Value::as_u64) {
        Some(VERSION) => {}
        Some(version) => {
            return Err(format!("the file has version {version}, but this agent supports only version {VERSION}"));
        }
        None => return Err("not a values file".to_owned()),
    }
    let Document { values, member, tags, .. } = Document::deserialize(document).map_err(|error| error.to_string())?;
    let value = |(key, Entry { base64, expires }): (String, Entry)| {
        let bytes = STANDARD.decode(base64).map_err(|error| format!("value {key:?}: {error}"))?;
        let expires =
            expires.map(|time| time.parse()).transpose().map_err(|error| format!("value {key:?}: {error}"))?;
        Ok((key, Value { bytes, expires }))
    };
    let values = values.into_iter().map(value).collect::<Result<_, String>>()?;
    let tags = tags.filter(|tags| tags.configured != tags.current).unwrap_or_default();
    Ok(Contents { member, values, tags })
}

/// The version of the file's format.
const VERSION: u64 = 1;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The example in the manual is what the agent writes.
    #[test]
    fn the_documented_format() {
        let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/agent.md")).unwrap();
        let example = manual.split("```json\n").nth(1).unwrap().split("\n```").next().unwrap();
        let contents = decode(example.as_bytes()).unwrap();
        assert_eq!(contents.values["shards"], Value { bytes: b"1-9".to_vec(), expires: None });
        assert_eq!(contents.values["maintenance"].expires, Some("2027-01-31T12:00:00Z".parse().unwrap()));
        assert_eq!(contents.tags.current["state"], "draining");
        assert_eq!(encode(&contents), example.as_bytes());
    }

    #[test]
    fn other_files_are_refused() {
        assert_eq!(decode(b"\n"), Ok(Contents::default()));
        for (text, expected) in [
            (r#"{"role": "web"}"#, "not a values file"),
            (r#"["a key"]"#, "not a values file"),
            (r#"{"swim_values": 2, "values": []}"#, "the file has version 2"),
            (r#"{"swim_values": 1, "val"#, "EOF while parsing"),
            (r#"{"swim_values": 1, "values": {"k": {"base64": "!"}}}"#, "value \"k\": "),
            (r#"{"swim_values": 1, "values": {"k": {"base64": "", "expires": "soon"}}}"#, "value \"k\": "),
        ] {
            let error = decode(text.as_bytes()).unwrap_err();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
    }
}
