//! The command `info`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, render};
use crate::cli::{Arguments, Command, Failure, say};
use crate::config::flags::Parsed;
use crate::printable::shown;

pub(crate) const COMMAND: Command = Command {
    name: "info",
    synopsis: "Shows the agent's settings and statistics",
    usage: "[options]",
    about: "\
Prints the agent's name, tags and event handlers, the number of members, the
agent's health score (0 is healthy) and the lengths of its queues.",
    flags: &[FORMAT, RPC_ADDR, RPC_AUTH],
    arguments: Arguments::None,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let stats = connect(parsed)?.stats();
    let stats = stats.map_err(Failure::of_request("querying agent"))?;
    say(&render(parsed.text("format"), &stats, || text(&stats))?);
    Ok(ExitCode::SUCCESS)
}

fn text(stats: &BTreeMap<String, BTreeMap<String, String>>) -> String {
    let mut text = String::new();
    for (group, entries) in stats {
        text += &format!("{}:\n", shown(group));
        for (key, value) in entries {
            text += &format!("\t{} = {}\n", shown(key), shown(value));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_levels() {
        let group = |entries: &[(&str, &str)]| {
            entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let stats = BTreeMap::from([
            ("tags".to_owned(), group(&[("role", "web"), ("dc", "east")])),
            ("agent".to_owned(), group(&[("name", "node-a")])),
        ]);
        assert_eq!(text(&stats), "agent:\n\tname = node-a\ntags:\n\tdc = east\n\trole = web\n");
    }
}
