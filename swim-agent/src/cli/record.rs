//! The command `record`.

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use swim_driver::files::create_private;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Command, Failure};
use crate::config::flags::Parsed;

pub(crate) const COMMAND: Command = Command {
    name: "record",
    synopsis: "Saves the agent's journal, which explains failures",
    usage: "[options] file",
    about: "\
Saves what the agent has observed lately, and around the last failures, in a
new file. It has names, addresses and tags, but no payloads or keys.
`swim-sim replay *.journal --why NAME` tells from the journals of several
members why one was declared failed.

Example:  record web-1.journal",
    flags: Some(&[FORMAT, RPC_ADDR, RPC_AUTH]),
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let [file] = parsed.rest.as_slice() else {
        return Err(Failure::Usage("Exactly one file must be specified."));
    };
    let json = wants_json(parsed)?;
    let journal = connect(parsed)?.journal();
    let journal = journal.map_err(|error| Failure::Message(format!("Error fetching the journal: {error}")))?;
    // An existing file may be the only evidence of an earlier incident.
    create_private(Path::new(file))
        .and_then(|mut new| new.write_all(&journal))
        .map_err(|error| Failure::Message(format!("Error writing {file}: {error}")))?;
    let result = serde_json::json!({ "file": file, "bytes": journal.len() });
    report(json, &result, &format!("Saved {} bytes in {file}", journal.len()))?;
    Ok(ExitCode::SUCCESS)
}
