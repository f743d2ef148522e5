//! The command `force-leave`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, render, wants_json};
use crate::cli::{Arguments, Command, Failure, complain, say};
use crate::config::flags::{Flag, Kind, Parsed};

pub(crate) const COMMAND: Command = Command {
    name: "force-leave",
    synopsis: "Marks a failed member as left",
    usage: "[options] name",
    about: "\
Marks a failed member as left, so that the other members stop trying to
reach it. A live member refutes this and stays in the cluster.

Example:  force-leave -prune web-7",
    flags: &[
        FORMAT,
        Flag {
            name: "prune",
            kind: Kind::Bool,
            hint: "",
            help: "Also remove the member from all member lists. With Serf's protocol, this\n\
                   hides even a live member, until it has left or failed and come back.",
        },
        RPC_ADDR,
        RPC_AUTH,
    ],
    arguments: Arguments::Words,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let [name] = parsed.rest.as_slice() else {
        return Err(Failure::Usage("A node name must be specified to force leave."));
    };
    let json = wants_json(parsed)?;
    let prune = parsed.is_on("prune");
    let mut client = connect(parsed)?;
    let failed = Failure::of_request("force leaving");
    // Get the list of members before the change, to see whether `name` is in it: afterwards, a pruned member is no
    // longer listed.
    let members = client.members_filtered(&BTreeMap::new(), "", "").map_err(failed)?;
    client.force_leave(name, prune).map_err(failed)?;
    if members.iter().all(|member| member.name != *name) {
        // Do not return an error code, because scripts use this command to clean up, and may run it again for a member
        // that is no longer listed.
        complain(&format!("Node '{name}' not found in cluster"));
    }

    // As in Serf, the command prints nothing on success, except with `-format=json`.
    if json {
        let result = serde_json::json!({ "name": name, "prune": prune });
        say(&render(Some("json"), &result, String::new)?);
    }
    Ok(ExitCode::SUCCESS)
}
