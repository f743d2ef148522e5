//! The command `validate`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::agent::validate::validate;
use crate::cli::agent::launch;
use crate::cli::{Arguments, Command, Failure, warn};
use crate::config::flags::Parsed;
use crate::config::oddity::Oddity;
use crate::config::table::FLAGS;

pub(crate) const COMMAND: Command = Command {
    name: "validate",
    synopsis: "Checks an agent's settings",
    usage: "[options] [path...]",
    about: "\
Checks the settings, keys and certificates as the agent would at startup.
Takes the same flags as the 'agent' command, and reads each path argument
like -config-dir. Warns about paths, addresses and seeds that would not work
on this host. It does not check whether a port is free or a seed answers.

The command opens no port, takes no lock and writes no file, so it can run
alongside the agent. As the ExecReload of a systemd unit, it also fails if a
setting that protects the running agent has changed and needs a restart.

Example:  validate /etc/swim",
    flags: FLAGS,
    arguments: Arguments::Any,
    prefix: "==> ",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let mut launch = launch(parsed)?;
    let paths = Vec::from_iter(parsed.rest.iter().take_while(|word| is_path(word)).map(PathBuf::from));
    launch.flags.oddities.extend(Oddity::of_arguments(&parsed.rest[paths.len()..]));
    launch.sources.extend(paths);
    Ok(validate(&launch, warn))
}

/// Whether an argument is meant as a file or a directory, and is no stray word, as in `-tag a=b c=d`.
fn is_path(word: &str) -> bool {
    let looks_like_one = word.contains(std::path::is_separator) || word.ends_with(".json");
    Path::new(word).exists() || looks_like_one && !word.contains('=')
}
