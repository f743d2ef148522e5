//! One member as JSON, for the commands and for `GET /members`. Scripts depend on the names of the fields.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Serialize;

/// The fields up to `protocol` are Serf's. The others are left out unless they are set.
#[derive(Default, Serialize)]
pub(crate) struct Row<'a> {
    pub(crate) name: Cow<'a, str>,
    pub(crate) addr: String,
    pub(crate) port: u16,
    pub(crate) tags: Cow<'a, BTreeMap<String, String>>,
    pub(crate) status: &'a str,
    pub(crate) protocol: Protocol,
    /// The estimated round-trip time from the agent to the member, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rtt_ms: Option<f64>,
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub(crate) silent: bool,
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub(crate) degraded: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) generation: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) zone: Option<&'a str>,
    /// The value that is being watched. It is null if the member has not published it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<Option<Cow<'a, str>>>,
}

#[derive(Default, Serialize)]
pub(crate) struct Protocol {
    pub(crate) max: u64,
    pub(crate) min: u64,
    pub(crate) version: u64,
}
