//! The command `version`.

use std::process::ExitCode;

use swim_tokio::swim_core::node::config::SERF_PROTOCOLS;
use swim_tokio::swim_core::versions::COMMIT;

use crate::VERSION;
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, complain, say};

pub(crate) const COMMAND: Command = Command {
    name: "version",
    synopsis: "Prints the version",
    usage: "",
    about: "\
Prints the program's version, and the versions of Serf's protocol that it
supports. If the build's commit is known, prints it to standard error.",
    flags: &[FORMAT],
    arguments: Arguments::None,
    prefix: "",
    run: |parsed| {
        let (oldest, newest) = SERF_PROTOCOLS;
        let result = serde_json::json!({
            "version": VERSION,
            "protocol": { "max": newest, "min": oldest, "version": newest },
        });
        if wants_json(parsed)? {
            report(true, &result, "")?;
        } else {
            print();
        }
        Ok(ExitCode::SUCCESS)
    },
};

/// Prints the text of `version` and `--version`.
pub(crate) fn print() {
    let (oldest, newest) = SERF_PROTOCOLS;
    say(&format!("{VERSION}\nAgent Protocol: {newest} (Understands back to: {oldest})"));
    // Scripts read the two lines of standard output, which are Serf's, so the commit cannot go there.
    if let Some(commit) = COMMIT {
        complain(&format!("Commit: {commit}"));
    }
}
