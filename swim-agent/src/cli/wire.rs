//! The command `wire`.

use std::process::ExitCode;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::keys::warn_of_unstored_keys;
use crate::cli::{Arguments, Command, Failure};
use crate::config::flags::Parsed;
use crate::printable::shown;

pub(crate) const COMMAND: Command = Command {
    name: "wire",
    synopsis: "Shows the protocol, or switches to the native protocol",
    usage: "[options] [native]",
    about: "\
Shows which protocol the cluster uses. For Serf's protocol, also lists what
prevents a switch to the native protocol.

With the argument 'native', switches the whole running cluster if every
member agrees, and otherwise changes nothing. The only way back is to
restart all members with -wire=serf, which partitions the cluster until the
last member has restarted.

Example:  wire native",
    flags: &[FORMAT, RPC_ADDR, RPC_AUTH],
    arguments: Arguments::Words,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let changes = match parsed.rest.as_slice() {
        [] => false,
        [wire] if wire == "native" => true,
        _ => {
            return Err(Failure::Usage("A running cluster can switch only to the native protocol: use 'wire native'."));
        }
    };
    let json = wants_json(parsed)?;
    let mut client = connect(parsed)?;
    let (wire, obstacles) = client.wire(changes).map_err(Failure::of_request("asking the members"))?;
    let mut text = format!("Wire format: {}", shown(&wire));
    if !obstacles.is_empty() {
        text += "\nThese members prevent a switch to the native protocol:";
        text.extend(obstacles.iter().map(|(member, reason)| format!("\n  {}: {}", shown(member), shown(reason))));
    } else if wire == "serf" {
        text += "\nAll members can switch to the native protocol";
    }
    report(json, &serde_json::json!({ "wire": wire, "obstacles": obstacles }), &text)?;
    warn_of_unstored_keys(&mut client);
    Ok(if changes && wire != "native" { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
