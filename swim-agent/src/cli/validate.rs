//! The command `validate`.

use crate::agent::validate::validate;
use crate::cli::Command;
use crate::cli::agent::launch;
use crate::config::table::FLAGS;

pub(crate) const COMMAND: Command = Command {
    name: "validate",
    synopsis: "Checks the settings of an agent",
    usage: "[options]",
    about: "\
Takes the flags of the command agent, and checks the settings, keys and
certificates as a start would. It opens no port, takes no lock and writes no
file, so it can run beside the agent.

Example:  validate -config-dir=/etc/swim",
    flags: Some(FLAGS),
    prefix: "==> ",
    run: |parsed| Ok(validate(&launch(parsed)?)),
};
