//! The command `event`.

use std::process::ExitCode;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, Failure};
use crate::config::flags::{Flag, Kind, Parsed};
use crate::printable::shown;
use crate::program::Conventions;

pub(crate) const COMMAND: Command = Command {
    name: "event",
    synopsis: "Sends a user event to the cluster",
    usage: "[options] name payload",
    about: "\
Sends a user event to all members, where it can trigger event handlers. The
payload is optional. By default, the encoded event, including its name and
payload, is limited to 512 bytes.

Example:  event deploy 1.2.3",
    flags: &[
        Flag {
            name: "coalesce",
            kind: Kind::Bool,
            hint: "",
            help: "If several events with the same name arrive in quick succession, handle\n\
                   only the last one. The default if the program is named serf.",
        },
        FORMAT,
        RPC_ADDR,
        RPC_AUTH,
    ],
    arguments: Arguments::Words,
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
    let coalesce = parsed.choice("coalesce").unwrap_or(Conventions::current().coalesces_events);
    let sent = connect(parsed)?.event(name, payload, coalesce);
    sent.map_err(Failure::of_request("sending event"))?;
    let result = serde_json::json!({ "name": name, "coalesce": coalesce });
    report(json, &result, &format!("Event '{}' dispatched! Coalescing enabled: {coalesce}", shown(name)))?;
    Ok(ExitCode::SUCCESS)
}
