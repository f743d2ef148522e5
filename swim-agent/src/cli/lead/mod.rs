//! The command `lead`. `machine.rs` decides when the user's command runs, and `supervise.rs` carries that out.
//! `leases.rs` follows the agent, and `guard.rs` is the process that kills the command if this one cannot.

#[cfg(unix)]
pub(super) mod guard;
#[cfg(unix)]
mod leases;
#[cfg(unix)]
mod machine;
#[cfg(unix)]
mod supervise;

use core::time::Duration;
use std::process::ExitCode;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH};
use crate::cli::{Arguments, Command, Failure, complain};
use crate::config::duration::parse_setting;
use crate::config::flags::{Flag, Kind, Parsed};
use crate::handle::elections::{self, GRACE_MAX};
use crate::rpc::messages::requests::Lead;

pub(crate) const COMMAND: Command = Command {
    name: "lead",
    synopsis: "Runs a command on one host at a time",
    usage: "[options] name:size [-- command [args]]",
    about: "\
Takes part in an election, and runs the command while this member leads.
The size is the number of members that take part. Without a command, the
member only votes. The command gets SWIM_ELECTION and SWIM_TOKEN.

If the member ceases to lead, the command's process group gets SIGTERM, and
SIGKILL after the grace. No other host starts its command before that.

SIGTERM and SIGINT stop the command and hand the lead over. If the command
exits by itself, so does 'lead', with the same status. The agent needs a
snapshot and the native protocol.

Example:  lead scheduler:3 -- /usr/local/bin/scheduler",
    flags: &[
        Flag {
            name: "grace",
            kind: Kind::Text,
            hint: "=2s",
            help: "Time between SIGTERM and SIGKILL when the lead is lost. A failover\nwaits this much longer.",
        },
        RPC_ADDR,
        RPC_AUTH,
    ],
    arguments: Arguments::Any,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let (election, command) = match parsed.rest.as_slice() {
        [election] => (election, &[][..]),
        [election, dashes, command @ ..] if dashes == "--" && !command.is_empty() => (election, command),
        [] => return Err(Failure::Usage("An election must be specified, such as cron:3.")),
        _ => return Err(Failure::Usage("Flags must come before the election, and the command after --.")),
    };
    let (name, size) = elections::parse_one(election, complain).map_err(Failure::Message)?;
    let grace = parsed.text("grace").map_or(Ok(GRACE), |text| parse_setting("-grace", text));
    let grace = grace.map_err(Failure::Message)?;
    if grace > GRACE_MAX {
        return Err(Failure::Message("The grace must not exceed 1h".to_owned()));
    }
    let request = Lead { name, size: size as u64, grace: grace.as_nanos() as u64, only_votes: command.is_empty() };
    cfg_select! {
        unix => supervise::run(parsed, request, command),
        _ => {
            drop(request);
            Err(Failure::Message("'lead' needs Unix, where a command can be made to end with it".to_owned()))
        }
    }
}

const GRACE: Duration = Duration::from_secs(2);
