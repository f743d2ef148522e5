//! The command `keygen`.

use std::process::ExitCode;

use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, Failure};
use crate::config::key;

pub(crate) const COMMAND: Command = Command {
    name: "keygen",
    synopsis: "Generates a new encryption key",
    usage: "",
    about: "\
Generates a new encryption key for a cluster, in the format that the
agent's -encrypt flag expects.",
    flags: &[FORMAT],
    arguments: Arguments::None,
    prefix: "",
    run: |parsed| {
        let json = wants_json(parsed)?;
        let key = key::generate().map_err(|error| Failure::Message(format!("Error reading random data: {error}")))?;
        report(json, &serde_json::json!({ "key": key }), &key)?;
        Ok(ExitCode::SUCCESS)
    },
};
