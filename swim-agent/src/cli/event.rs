//! The command `event`.

use std::process::ExitCode;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Command, Failure, warn_of_late_flag};
use crate::config::flags::{Flag, Kind, Parsed};
use crate::printable::shown;

pub(crate) const COMMAND: Command = Command {
    name: "event",
    synopsis: "Sends a user event to the cluster",
    usage: "[options] name payload",
    about: "\
Sends a user event to all members, whose event handlers can react to it. The
payload is optional. Name and payload together have at most 512 bytes,
unless the agent is configured otherwise.

Example:  event deploy 1.2.3",
    flags: Some(&[
        Flag {
            name: "coalesce",
            kind: Kind::Bool,
            hint: "=true",
            help: "If several events of one name follow each other closely, handle only\nthe last one.",
        },
        FORMAT,
        RPC_ADDR,
        RPC_AUTH,
    ]),
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let (name, payload) = match parsed.rest.as_slice() {
        [] => return Err(Failure::Usage("An event name must be specified.")),
        [name] => (name, None),
        [name, payload] => (name, Some(payload.as_str())),
        _ => {
            return Err(Failure::Usage("Too many command line arguments. Only a name and payload must be specified."));
        }
    };
    let json = wants_json(parsed)?;
    warn_of_late_flag(&COMMAND, payload);
    let coalesce = parsed.text("coalesce").is_none() || parsed.is_on("coalesce");
    let sent = connect(parsed)?.event(name, payload, coalesce);
    sent.map_err(|error| Failure::Message(format!("Error sending event: {error}")))?;
    let result = serde_json::json!({ "name": name, "coalesce": coalesce });
    report(json, &result, &format!("Event '{}' dispatched! Coalescing enabled: {coalesce}", shown(name)))?;
    Ok(ExitCode::SUCCESS)
}
