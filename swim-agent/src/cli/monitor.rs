//! The command `monitor`.

use std::process::ExitCode;

use rmpv::ValueRef;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, wants_json};
use crate::cli::interrupt::exit_on_interrupt;
use crate::cli::{Arguments, Command, Failure, say};
use crate::config::flags::{Flag, Kind, Parsed};
use crate::printable::{shown_json, shown_lines};
use crate::rpc::messages::ip;
use crate::rpc::messages::replies::LogRecord;
use crate::rpc::msgpack::{decode, parse};

pub(crate) const COMMAND: Command = Command {
    name: "monitor",
    synopsis: "Streams the agent's log and events",
    usage: "[options]",
    about: "\
Prints the recent log lines of a running agent, and then streams new lines
and events until the agent exits or the command is interrupted.

Example:  monitor -log-level=debug",
    flags: &[
        FORMAT,
        Flag {
            name: "log-level",
            kind: Kind::Text,
            hint: "=info",
            help: "Minimum log level: trace, debug, info, warn or err.",
        },
        RPC_ADDR,
        RPC_AUTH,
    ],
    arguments: Arguments::None,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let as_text = !wants_json(parsed)?;
    let mut client = connect(parsed)?;
    exit_on_interrupt(0, None);
    client.stream("*").map_err(Failure::of_request("starting stream"))?;
    let log =
        client.monitor(parsed.text("log-level").unwrap_or("INFO")).map_err(Failure::of_request("starting monitor"))?;
    let ended = || Failure::Message(ENDED.to_owned());
    loop {
        let (seq, record) = client.record().map_err(|_| ended())?;
        let body = parse(&record).map_err(|_| ended())?;
        let shown = match (seq == log, as_text) {
            (true, true) => decode(&record).map_or(true, |LogRecord { log }| say(&shown_lines(&log))),
            (false, true) => say(&shown_lines(&event_text(&body))),
            // Print each JSON document on a line of its own.
            (_, false) => say(&shown_json(json(&body).to_string())),
        };
        if !shown {
            // The program that reads the output has exited. Rust programs ignore SIGPIPE, so exit here.
            return Ok(ExitCode::FAILURE);
        }
    }
}

fn event_text(event: &ValueRef<'_>) -> String {
    let mut text = "Event Info:".to_owned();
    if let ValueRef::Map(entries) = event {
        for (key, value) in entries {
            text += &format!("\n\t{}: {}", plain(key), go_value(value));
        }
    }
    text
}

/// Formats a value approximately as Go's `%#v` does.
fn go_value(value: &ValueRef<'_>) -> String {
    let list = |open: &str, items: Vec<String>| format!("{open}{{{}}}", items.join(", "));
    match value {
        ValueRef::Nil => "<nil>".to_owned(),
        ValueRef::Boolean(value) => value.to_string(),
        ValueRef::Integer(value) => value.to_string(),
        ValueRef::F32(value) => value.to_string(),
        ValueRef::F64(value) => value.to_string(),
        ValueRef::String(_) => format!("{:?}", plain(value)),
        ValueRef::Binary(bytes) | ValueRef::Ext(_, bytes) => {
            list("[]byte", bytes.iter().map(|byte| format!("0x{byte:x}")).collect())
        }
        ValueRef::Array(items) => list("[]interface {}", items.iter().map(go_value).collect()),
        ValueRef::Map(entries) => list(
            "map[interface {}]interface {}",
            entries.iter().map(|(key, value)| format!("{}:{}", go_value(key), go_value(value))).collect(),
        ),
    }
}

/// Converts a msgpack value to JSON. Byte strings become text, except the addresses of members, which are formatted as
/// IP addresses.
fn json(value: &ValueRef<'_>) -> serde_json::Value {
    match value {
        ValueRef::Nil => serde_json::Value::Null,
        ValueRef::Boolean(value) => (*value).into(),
        ValueRef::Integer(value) => value.as_u64().map_or_else(|| value.as_i64().into(), Into::into),
        ValueRef::F32(value) => (*value).into(),
        ValueRef::F64(value) => (*value).into(),
        ValueRef::String(_) | ValueRef::Binary(_) | ValueRef::Ext(..) => plain(value).into(),
        ValueRef::Array(items) => items.iter().map(json).collect(),
        ValueRef::Map(entries) => entries.iter().map(|(key, value)| field(plain(key), value)).collect(),
    }
}

fn field(name: String, value: &ValueRef<'_>) -> (String, serde_json::Value) {
    // A tag can have the name `Addr`, too, but its value is a string.
    let address = if let ("Addr", ValueRef::Binary(octets)) = (&*name, value) { ip(octets) } else { None };
    (name, address.map_or_else(|| json(value), |ip| ip.to_string().into()))
}

fn plain(value: &ValueRef<'_>) -> String {
    match value {
        ValueRef::String(text) => String::from_utf8_lossy(text.as_bytes()).into_owned(),
        ValueRef::Binary(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        ValueRef::Nil
        | ValueRef::Boolean(_)
        | ValueRef::Integer(_)
        | ValueRef::F32(_)
        | ValueRef::F64(_)
        | ValueRef::Array(_)
        | ValueRef::Map(_)
        | ValueRef::Ext(..) => go_value(value),
    }
}

const ENDED: &str = "
Remote side ended the monitor! This usually means that the
remote side has exited or crashed.";

#[cfg(test)]
mod tests {
    use super::*;

    fn event() -> ValueRef<'static> {
        ValueRef::Map(vec![
            ("Coalesce".into(), ValueRef::Boolean(false)),
            ("Event".into(), "user".into()),
            ("LTime".into(), 4.into()),
            ("Name".into(), "mon".into()),
            ("Payload".into(), ValueRef::Binary(b"pl")),
        ])
    }

    #[test]
    fn an_event_as_captured() {
        let expected = "Event Info:\n\tCoalesce: false\n\tEvent: \"user\"\n\tLTime: 4\n\tName: \"mon\"\n\tPayload: []byte{0x70, 0x6c}";
        assert_eq!(event_text(&event()), expected);
    }

    #[test]
    fn json_in_one_line() {
        let expected = r#"{"Coalesce":false,"Event":"user","LTime":4,"Name":"mon","Payload":"pl"}"#;
        assert_eq!(json(&event()).to_string(), expected);
    }

    #[test]
    fn addresses_in_json() {
        let mapped = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 10, 0, 0, 200];
        #[rustfmt::skip]
        let table = [
            (ValueRef::Binary(&[127, 101, 4, 200]), "127.101.4.200"),
            (ValueRef::Binary(&mapped),             "10.0.0.200"),
            (ValueRef::Binary(&[0x20; 16]),         "2020:2020:2020:2020:2020:2020:2020:2020"),
            (ValueRef::Binary(&[]),                 ""),
            (ValueRef::from("east"),                "east"), // a tag
        ];
        for (address, expected) in table {
            let member = ValueRef::Map(vec![("Addr".into(), address)]);
            let event = ValueRef::Map(vec![("Members".into(), ValueRef::Array(vec![member]))]);
            assert_eq!(json(&event).to_string(), format!(r#"{{"Members":[{{"Addr":"{expected}"}}]}}"#));
        }
    }
}
