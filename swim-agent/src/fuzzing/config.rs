use core::net::{IpAddr, Ipv4Addr};
use core::str;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use swim_tokio::Options;
use swim_tokio::swim_core::{Instant, Network, Node};

use crate::agent::plan::{configure, correct};
use crate::config::duration::parse_duration;
use crate::config::{Settings, file, key, parse_tag};
use crate::events::filter::Filter;
use crate::events::handlers::Handler;
use crate::log::{Format, Level};
use crate::program::Conventions;

/// Parses the input as a configuration file, and as each kind of text that such a file may contain: a duration, a key,
/// a tag, an event filter, a handler and a network.
///
/// # Panics
///
/// If merging the same settings a second time changes the result; if upper-case keys change the result; if the agent
/// accepts settings that the node rejects; if a duration, a key or a tag changes when it is encoded and decoded again.
pub fn config(bytes: &[u8]) {
    if let Ok(text) = str::from_utf8(bytes) {
        texts(text);
    }
    let settings = match decode(bytes) {
        Ok(settings) => settings,
        Err(error) => return assert!(!error.is_empty(), "the error has a text"),
    };

    let mut once = Settings::defaults();
    once.merge(settings.clone());
    let mut twice = once.clone();
    twice.merge(settings.clone());

    // Merging appends lists, so merging the same settings twice doubles them. Exclude the lists from the comparison.
    for merged in [&mut once, &mut twice] {
        merged.event_handlers.clear();
        merged.start_join.clear();
        merged.retry_join.clear();
        merged.dns_servers.clear();
        merged.allowed_networks.clear();
    }
    assert_eq!(once, twice, "merged twice");
    if let Some(louder) = in_capitals(bytes) {
        assert_eq!(decode(&louder), Ok(settings.clone()), "with keys in capitals");
    }
    correct(&mut once, |_| ());
    start(&once);
}

/// Leaves out the oddities, which depend on how the settings are written.
fn decode(bytes: &[u8]) -> Result<Settings, String> {
    let settings = file::decode(bytes, "fuzzed.json".as_ref(), file::Values::Shown)?;
    let texts = settings.check_oddities(Conventions::SERF).unwrap_or_else(|error| vec![error]);
    assert!(!texts.concat().contains(char::is_control), "the messages are plain text");
    Ok(Settings { oddities: Vec::new(), ..settings })
}

/// Checks that a node accepts the settings if they pass the agent's checks.
fn start(settings: &Settings) {
    let _ = (Level::from_name(&settings.log_level), Format::from_name(&settings.log_format));
    let _ = Handler::parse_all(&settings.event_handlers);
    let mut options = Options::lan("fuzzed", (Ipv4Addr::LOCALHOST, 7946).into());
    if configure(&mut options, settings).is_err() || options.config.validate().is_err() {
        return;
    }
    let node = Node::new(options.config, [7; 32], Instant::ZERO);
    let node = node.expect("a node accepts valid settings");
    assert!(node.poll_timeout().is_some(), "a member always has a timer");
}

/// The input with all keys in upper case, or `None` if two keys are then equal.
fn in_capitals(bytes: &[u8]) -> Option<Vec<u8>> {
    let Value::Object(entries) = serde_json::from_slice(bytes).ok()? else { return None };
    let len = entries.len();
    let louder: serde_json::Map<_, _> =
        entries.into_iter().map(|(key, value)| (key.to_ascii_uppercase(), value)).collect();
    (louder.len() == len).then(|| serde_json::to_vec(&louder).expect("it was JSON"))
}

fn texts(text: &str) {
    if let Ok(duration) = parse_duration(text) {
        let nanos = duration.as_nanos();
        assert_eq!(parse_duration(&format!("{nanos}ns")), Ok(duration), "{text:?}");
    }
    if let Ok(key) = key::decode(text) {
        assert_eq!(key::decode(&STANDARD.encode(&key)), Ok(key), "{text:?}");
    }
    if let Ok((key, value)) = parse_tag(text) {
        assert!(!key.is_empty() && format!("{key}={value}") == text, "{text:?}");
    }
    let _ = Filter::parse_list(text);
    for Handler { script, .. } in Handler::parse(text).unwrap_or_default() {
        assert!(text == script || text.ends_with(&format!("={script}")), "{script:?} of {text:?}");
    }
    if let Ok(network) = text.parse::<Network>() {
        let address: IpAddr = text.split('/').next().and_then(|ip| ip.parse().ok()).expect("it begins with an address");
        assert!(network.contains(address) || address != address.to_canonical(), "{text:?}");
    }
}
