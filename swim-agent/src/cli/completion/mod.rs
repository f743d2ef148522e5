//! `completion`: scripts that complete command lines in a shell. They are generated from the tables of commands and
//! flags that the program itself uses.
//!
//! Each shell has its own submodule. This module adds what the tables lack: the possible values of flags, and which
//! arguments are names of members.

mod bash;
mod fish;
mod zsh;

use core::time::Duration;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::mpsc::channel;
use std::thread;

use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::{Arguments, Command, Failure, say};
use crate::config::flags::{Flag, Kind, Parsed};
use crate::config::table::{LOG_LEVELS, Meaning, SETTINGS};
use crate::printable::printable;
use crate::program;

pub(crate) const COMMAND: Command = Command {
    name: "completion",
    synopsis: "Prints a shell completion script",
    usage: "[options] bash|zsh|fish|members",
    about: "\
Prints a script that lets bash, zsh or fish complete commands, flags, flag
values and member names. The script gets the names from 'completion
members', which prints nothing if no agent answers within a second.

Example:  completion bash > /etc/bash_completion.d/swim",
    flags: &[RPC_ADDR, RPC_AUTH],
    arguments: Arguments::Words,
    prefix: "",
    run,
};

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let program = program::name();
    let text = match parsed.rest.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["bash"] => bash::script(&program),
        ["zsh"] => zsh::script(&program),
        ["fish"] => fish::script(&program),
        ["members"] => member_names(parsed.clone()).join("\n"),
        [] => return Err(Failure::Usage("A shell must be specified: bash, zsh or fish.")),
        [other] => return Err(Failure::Message(format!("Unsupported shell {other:?}. Use bash, zsh or fish."))),
        [_, _, ..] => return Err(Failure::Usage("Too many command line arguments. Only a shell must be specified.")),
    };
    if !text.is_empty() {
        say(text.trim_end());
    }
    Ok(ExitCode::SUCCESS)
}

/// The names of the members, for completing arguments. The list is empty if the agent does not answer within
/// [`MEMBERS_LIMIT`], because a user at a prompt should not wait longer.
fn member_names(parsed: Parsed) -> Vec<String> {
    let (found, names) = channel();
    thread::spawn(move || {
        let members =
            connect(&parsed).ok().and_then(|mut client| client.members_filtered(&BTreeMap::new(), "", "").ok());
        let names = members.unwrap_or_default().into_iter().map(|member| member.name);
        // The shell shows the names as they are, so leave out those that would have to be escaped.
        let names: Vec<_> = names.filter(|name| printable(name) == *name).collect();
        // Sending fails only if the time limit has passed, so that nothing waits for the names any more.
        let _ = found.send(names);
    });
    names.recv_timeout(MEMBERS_LIMIT).unwrap_or_default()
}

const MEMBERS_LIMIT: Duration = Duration::from_secs(1);

/// The possible values of a flag or an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Values {
    /// One of these fixed values.
    Of(&'static [&'static str]),
    Files,
    Directories,
    Members,
    /// Any text. There is nothing to complete.
    Any,
}

/// The possible values of a flag, or `None` if it takes no value.
fn flag_values(command: &str, flag: &Flag) -> Option<Values> {
    if flag.kind == Kind::Bool {
        return None;
    }
    Some(match (command, flag.name) {
        (_, "format") => Values::Of(&["text", "json"]),
        ("monitor", "log-level") => Values::Of(LOG_LEVELS),
        ("members", "status") => Values::Of(&["alive", "leaving", "left", "failed"]),
        (_, "config-file") => Values::Files,
        (_, "config-dir") | ("tls", "dir") => Values::Directories,
        ("agent", name) => match SETTINGS.iter().find(|it| it.flag == Some(name)).and_then(|it| it.meaning) {
            Some(Meaning::OneOf(values)) => Values::Of(values),
            Some(Meaning::Read | Meaning::Written(_)) => Values::Files,
            Some(Meaning::Socket) | None => Values::Any,
        },
        ("query", "node") | ("get", "member") => Values::Members,
        _ => Values::Any,
    })
}

/// The possible values of the arguments that follow a command's flags.
fn argument_values(command: &str) -> Values {
    match command {
        "force-leave" | "rtt" => Values::Members,
        "completion" => Values::Of(&["bash", "zsh", "fish"]),
        _ => Values::Any,
    }
}

/// Converts the program's name to a valid name for a shell function.
fn function_name(program: &str) -> String {
    program.chars().map(|char| if char.is_ascii_alphanumeric() { char } else { '_' }).collect()
}

/// Quotes `text` as one word for bash and zsh.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::COMMANDS;

    /// Every value that completion offers for a flag is named in the flag's help text.
    #[test]
    fn values_are_those_of_the_help() {
        let mut with_values = 0;
        for command in COMMANDS {
            for flag in command.flags {
                if let Some(Values::Of(values)) = flag_values(command.name, flag) {
                    with_values += 1;
                    for value in values {
                        assert!(flag.help.contains(value), "{} -{}: no {value}", command.name, flag.name);
                    }
                }
            }
        }
        assert!(with_values >= 8, "{with_values}");
    }

    #[test]
    fn every_command_and_flag_is_in_every_script() {
        for (shell, script) in
            [("bash", bash::script("swim")), ("zsh", zsh::script("swim")), ("fish", fish::script("swim"))]
        {
            for command in COMMANDS {
                assert!(script.contains(command.name), "{shell}: {}", command.name);
                // The part of the completion script that concerns this command.
                let about: String = match shell {
                    "fish" => script.lines().filter(|line| line.contains(&format!(" {} (", command.name))).collect(),
                    _ => {
                        let (_, body) = script.split_once(&format!("\n    {})\n", command.name)).unwrap();
                        body.split_once(";;").unwrap().0.to_owned()
                    }
                };
                for flag in command.flags {
                    let form = if shell == "fish" { format!("-o {} ", flag.name) } else { format!("-{}", flag.name) };
                    let found = about.split(&form).skip(1).any(|rest| !rest.starts_with(|c: char| c.is_alphanumeric()));
                    assert!(found, "{shell}: {} -{}", command.name, flag.name);
                }
            }
        }
    }

    #[test]
    fn by_whatever_name_it_is_installed() {
        assert_eq!(function_name("swim-2.0"), "swim_2_0");
        assert!(bash::script("serf").contains("complete -F _serf serf\n"));
        assert!(zsh::script("serf").starts_with("#compdef serf\n"));
        assert!(fish::script("serf").contains("\ncomplete -c serf "));
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }
}
