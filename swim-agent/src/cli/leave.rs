//! The command `leave`.

use std::process::ExitCode;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, Failure};
use crate::config::flags::Parsed;

pub(crate) const COMMAND: Command = Command {
    name: "leave",
    synopsis: "Makes the agent leave its cluster and exit",
    usage: "",
    about: "\
Makes the agent leave its cluster gracefully and exit. The other members do
not report a failure.",
    flags: &[FORMAT, RPC_ADDR, RPC_AUTH],
    arguments: Arguments::None,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let json = wants_json(parsed)?;
    connect(parsed)?.leave().map_err(Failure::of_request("leaving"))?;
    report(json, &serde_json::json!({ "left": true }), "Graceful leave complete")?;
    Ok(ExitCode::SUCCESS)
}
