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
Sends a user event to all members, where it can trigger event handlers. The
payload is optional. By default, the encoded event, including its name and
payload, is limited to 512 bytes.

Example:  event deploy 1.2.3",
    flags: Some(&[
        Flag {
            name: "coalesce",
            kind: Kind::Bool,
            hint: "=true",
            help: "If several events with the same name arrive in quick succession, handle\nonly the last one.",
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
