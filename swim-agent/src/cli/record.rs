//! The command `record`.

use std::io::{IsTerminal as _, Write as _, stdout};
use std::path::Path;
use std::process::ExitCode;

use swim_driver::internal::files::create_private;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, Failure, complain};
use crate::config::flags::Parsed;

pub(crate) const COMMAND: Command = Command {
    name: "record",
    synopsis: "Saves the agent's journal, which explains failures",
    usage: "[options] file",
    about: "\
Saves the agent's journal to a new file, or to standard output if the file
name is '-'. The journal holds what the agent has observed recently and
around the latest failures. It contains names, addresses and tags, but no
payloads or keys.

'swim-sim replay' shows a journal as a timeline. To learn why a member was
marked as failed, use the 'why' command.

Example:  record web-1.journal",
    flags: &[FORMAT, RPC_ADDR, RPC_AUTH],
    arguments: Arguments::Words,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let [file] = parsed.rest.as_slice() else {
        return Err(Failure::Usage("Exactly one file must be specified."));
    };
    let json = wants_json(parsed)?;
    let fetch = || connect(parsed)?.journal().map_err(Failure::of_request("fetching the journal"));
    if ["-", "/dev/stdout"].contains(&file.as_str()) {
        // An error must not end up in the file to which the output goes.
        return match fetch().and_then(|journal| print(&journal)) {
            Err(Failure::Message(text)) => {
                complain(&text);
                Ok(ExitCode::FAILURE)
            }
            result => result.map(|()| ExitCode::SUCCESS),
        };
    }

    let journal = fetch()?;
    // An existing file may be the only evidence of an earlier incident.
    create_private(Path::new(file))
        .and_then(|mut new| new.write_all(&journal))
        .map_err(|error| Failure::Message(format!("Error writing {file}: {error}")))?;
    let result = serde_json::json!({ "file": file, "bytes": journal.len() });
    report(json, &result, &format!("Saved {} bytes in {file}", journal.len()))?;
    Ok(ExitCode::SUCCESS)
}

fn print(journal: &[u8]) -> Result<(), Failure> {
    let mut out = stdout().lock();
    if out.is_terminal() {
        return Err(Failure::Message("A journal is not text: redirect the output to a file".into()));
    }
    (out.write_all(journal).and_then(|()| out.flush()))
        .map_err(|error| Failure::Message(format!("Error writing the output: {error}")))
}
