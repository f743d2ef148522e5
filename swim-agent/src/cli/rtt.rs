//! The command `rtt`.

use std::process::ExitCode;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, Failure};
use crate::config::flags::Parsed;
use crate::printable::shown;

pub(crate) const COMMAND: Command = Command {
    name: "rtt",
    synopsis: "Estimates the round-trip time between two members",
    usage: "[options] node1 [node2]",
    about: "\
Estimates the round-trip time between two members from their network
coordinates. The agent first pings a member whose coordinate it lacks. The
second member defaults to the agent itself.

Example:  rtt web-1 db-1",
    flags: &[FORMAT, RPC_ADDR, RPC_AUTH],
    arguments: Arguments::Words,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let json = wants_json(parsed)?;
    let mut client = connect(parsed)?;
    let (first, second) = match parsed.rest.as_slice() {
        [first] => {
            let stats = client.stats();
            let mut stats = stats.map_err(Failure::of_request("querying agent"))?;
            let own = stats.get_mut("agent").and_then(|agent| agent.remove("name")).unwrap_or_default();
            (first.clone(), own)
        }
        [first, second] => (first.clone(), second.clone()),
        _ => return Err(Failure::Usage("One or two node names must be specified")),
    };

    let mut coordinate = |node: &str| {
        let found = client.coordinate(node);
        let found = found.map_err(Failure::of_request("getting coordinates"))?;
        found.ok_or_else(|| Failure::Message(format!("Could not find a coordinate for node {node:?}")))
    };

    let rtt = coordinate(&first)?.distance_to(&coordinate(&second)?);
    let millis = rtt.as_secs_f64() * 1000.0;
    let result = serde_json::json!({ "nodes": [first, second], "rtt_ms": millis });
    let first = shown(&first);
    let second = shown(&second);
    report(json, &result, &format!("Estimated {first} <-> {second} rtt: {millis:.3} ms"))?;
    Ok(ExitCode::SUCCESS)
}
