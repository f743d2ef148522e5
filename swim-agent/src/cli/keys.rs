//! The command `keys`.

mod lockout;

use std::process::ExitCode;

use crate::cli::columns::columns;
use crate::cli::connection::{RPC_ADDR, RPC_AUTH, connect};
use crate::cli::format::{FORMAT, report, wants_json};
use crate::cli::{Arguments, Command, Failure, listed, say, warn};
use crate::config::flags::{Flag, Kind, Parsed};
use crate::printable::shown;
use crate::program::Conventions;
use crate::rpc::client::{Client, Stream};
use crate::rpc::messages::replies::KeyReply;

const fn key(name: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Text, hint: "=key", help }
}

pub(crate) const COMMAND: Command = Command {
    name: "keys",
    synopsis: "Lists or changes the encryption keys",
    usage: "[options]...",
    about: "\
Lists or changes the encryption keys of all members. To rotate a key,
install the new key, use it, and then remove the old key. Continue only
after each step has succeeded on all members.

-use first checks that no member is failed, lacks the new key, or would
forget it at a restart.

Example:  keys -install=T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=",
    flags: &[
        key("install", "Install this key on all members, so that they can decrypt with it."),
        key("use", "Make all members encrypt with this key, which must be installed."),
        Flag {
            name: "force",
            kind: Kind::Bool,
            hint: "",
            help: "With -use, change the key even if that locks members out.",
        },
        key("remove", "Remove this key from all members. A key in use cannot be removed."),
        Flag { name: "list", kind: Kind::Bool, hint: "", help: "List the keys, and how many members hold each key." },
        Flag {
            name: "primary",
            kind: Kind::Bool,
            hint: "",
            help: "With -list, also show how many members encrypt with each key.",
        },
        FORMAT,
        RPC_ADDR,
        RPC_AUTH,
    ],
    arguments: Arguments::None,
    prefix: "",
    run,
};

/// A way to change the keys: the flag that selects it, the name of the RPC command, and the texts printed before the
/// change, after it, and if it fails.
struct Change {
    flag: &'static str,
    command: &'static str,
    doing: &'static str,
    done: &'static str,
    failed: &'static str,
}

const USE_FAILED: &str = "Error changing primary key";

const CHANGES: [Change; 3] = [
    Change {
        flag: "install",
        command: "install-key",
        doing: "==> Installing key on all members...",
        done: "==> Successfully installed key!",
        failed: "Error installing key",
    },
    Change {
        flag: "use",
        command: "use-key",
        doing: "==> Changing primary key on all members...",
        done: "==> Successfully changed primary key!",
        failed: USE_FAILED,
    },
    Change {
        flag: "remove",
        command: "remove-key",
        doing: "==> Removing key on all members...",
        done: "==> Successfully removed key!",
        failed: "Error removing key",
    },
];

fn run(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let given = |change: &Change| parsed.text(change.flag).filter(|key| !key.is_empty());
    let mut wanted = CHANGES.iter().filter_map(|change| Some((change, given(change)?)));
    let first = wanted.next();
    match (first, wanted.next(), parsed.is_on("list")) {
        (None, _, false) => Err(Failure::Usage("")),
        (None, _, true) => list(parsed),
        (Some((change, key)), None, false) => apply(parsed, change, key),
        (Some(_), _, _) => Err(Failure::Message("Only one of -install, -use, -remove, or -list allowed".to_owned())),
    }
}

fn apply(parsed: &Parsed, change: &Change, key: &str) -> Result<ExitCode, Failure> {
    let json = wants_json(parsed)?;
    let checks = change.flag == "use" && !parsed.is_on("force") && !Conventions::current().uses_keys_unchecked;
    if checks {
        // Serf's agent closes the connection when it is asked who stores keys, so the check has its own.
        lockout::check(&mut connect(parsed)?, key)?;
    }
    let mut client = connect(parsed)?;
    if !json {
        say(change.doing);
    }
    let failed = |reply: &KeyReply, error: &str| Err(failure(reply, change.failed, error));
    match client.keys(change.command, Some(key)) {
        Ok((reply, error)) if error.is_empty() => {
            let result = serde_json::json!({ "messages": reply.messages, "nodes": reply.nodes });
            report(json, &result, change.done)?;
            if !checks {
                warn_of_unstored_keys(&mut client);
            }
            Ok(ExitCode::SUCCESS)
        }
        Ok((reply, error)) => failed(&reply, &error),
        Err(error) => failed(&KeyReply::default(), &format!("{error}{}", error.advice())),
    }
}

/// Names the members that a restart would lock out. An agent that cannot tell, such as Serf's, causes no warning.
pub(super) fn warn_of_unstored_keys(client: &mut Client<Box<dyn Stream>>) {
    let names = client.unstored_keys().unwrap_or_default();
    if !names.is_empty() {
        warn(&format!(
            "These members do not store their keys, so a restart after a key change locks them out: {}. \
             Give each of them a -keyring-file with the keys that are in use.",
            listed(&names)
        ));
    }
}

fn list(parsed: &Parsed) -> Result<ExitCode, Failure> {
    let json = wants_json(parsed)?;
    let mut client = connect(parsed)?;
    if !json {
        say("==> Asking all members for installed keys...");
    }

    let failed = |reply: &KeyReply, error: &str| Err(failure(reply, "Failed to gather member keys", error));
    let reply = match client.keys("list-keys", None) {
        Ok((reply, error)) if error.is_empty() => reply,
        Ok((reply, error)) => return failed(&reply, &error),
        Err(error) => return failed(&KeyReply::default(), &format!("{error}{}", error.advice())),
    };
    if !json {
        say("==> Keys gathered, listing cluster keys...\n");
    }

    let result = serde_json::json!({
        "keys": reply.keys.clone().unwrap_or_default(),
        "messages": reply.messages,
        "nodes": reply.nodes,
        "primary_keys": reply.primary_keys,
    });
    report(json, &result, table(&reply, parsed.is_on("primary")).trim())?;
    // A member that succeeds adds a message only if its keys do not fit into one answer.
    if reply.messages.is_empty() {
        Ok(ExitCode::SUCCESS)
    } else {
        Err(failure(&reply, "The list is incomplete", TOO_MANY_KEYS))
    }
}

/// One row for each key, which shows how many members have the key. With `primary`, the row also shows how many members
/// encrypt with the key, if the agent reports this. Serf's command does not print the second number.
fn table(reply: &KeyReply, primary: bool) -> String {
    let rows = reply.keys.iter().flatten().map(|(key, count)| {
        let users = if primary { reply.primary_keys.get(key) } else { None };
        let users = users.map(|count| format!("|primary on [{count}/{}]", reply.nodes)).unwrap_or_default();
        format!("{}|[{count}/{}]{users}", shown(key), reply.nodes)
    });
    columns(&rows.collect::<Vec<_>>())
}

/// One row for each member that reports an error or a warning, followed by the error of the whole operation.
fn failure(reply: &KeyReply, what: &str, error: &str) -> Failure {
    let rows = reply.messages.iter().map(|(name, message)| format!("failed:|{}|{}", shown(name), shown(message)));
    let rows: Vec<_> = rows.collect();
    let table = if rows.is_empty() { String::new() } else { columns(&rows) + "\n" };
    // The protocol has no error codes.
    let lacks_keys = reply.messages.values().any(|message| message.ends_with("(encryption not enabled)"));
    let advice = Conventions::current().advice(if lacks_keys { NO_KEYS } else { "" });
    Failure::Message(format!("{table}\n{what}: {error}{advice}"))
}

const NO_KEYS: &str = "\nThese agents have no key, and need none if they use TLS. To add one without splitting the \
    cluster, follow 'Turning on encryption' in docs/security.md";

const TOO_MANY_KEYS: &str =
    "the keys do not fit into one answer. Remove unused keys, which you can find in a member's keyring file";

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn failures_as_captured() {
        let messages = ["k1", "k2"].map(|name| (name.to_owned(), "Removing the primary key is not allowed".to_owned()));
        let reply = KeyReply { messages: BTreeMap::from(messages), ..KeyReply::default() };
        assert_eq!(
            failure(&reply, "Error removing key", "2/2 nodes reported failure"),
            Failure::Message(
                "failed:  k1  Removing the primary key is not allowed\n\
                 failed:  k2  Removing the primary key is not allowed\n\n\
                 Error removing key: 2/2 nodes reported failure"
                    .into()
            )
        );
        assert_eq!(
            failure(&KeyReply::default(), "Error installing key", "illegal base64 data at input byte 0"),
            Failure::Message("\nError installing key: illegal base64 data at input byte 0".into())
        );
    }

    #[test]
    fn lists() {
        let keys = BTreeMap::from([("aaaa".to_owned(), 2), ("bbbb".to_owned(), 1)]);
        let mut reply = KeyReply { keys: Some(keys), nodes: 2, ..KeyReply::default() };
        assert_eq!(table(&reply, true), "aaaa  [2/2]\nbbbb  [1/2]");
        reply.primary_keys.insert("aaaa".to_owned(), 2);
        assert_eq!(table(&reply, false), "aaaa  [2/2]\nbbbb  [1/2]");
        assert_eq!(table(&reply, true), "aaaa  [2/2]  primary on [2/2]\nbbbb  [1/2]");
    }
}
