//! Starts agents with configuration files like those on real servers.

use std::fs;
use std::path::Path;

use crate::support::{Agent, Directory, TOKEN};

/// Copies the configuration directories `name` and `swim` from `tests/deployment` into one new directory. Agents need a
/// copy, because they write files into the directory.
fn copy(name: &str) -> Directory {
    let directory = Directory::new(&format!("deployment-{name}"));
    for name in [name, "swim"] {
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/deployment").join(name);
        for entry in fs::read_dir(from).unwrap() {
            let path = entry.unwrap().path();
            fs::copy(&path, directory.path().join(path.file_name().unwrap())).unwrap();
        }
    }
    directory
}

/// The agent starts with a directory of files that use every configuration key of Serf's agent. Serf's agent accepts
/// these files as well, except for the key `wire`.
#[test]
#[cfg(target_os = "linux")] // The configuration contains the name of the loopback interface, `lo`.
fn a_directory_of_serfs() {
    let directory = copy("serf");
    fs::remove_file(directory.path().join("50-swim.json")).unwrap();
    directory.write("99-wire.json", r#"{"wire": "serf"}"#);
    let mut agent = Agent::start_in(directory.path(), &["-config-dir=."]);
    for said in [
        "Deprecation warning: 'Role' has been replaced with 'Tags'",
        "Node name: 'web-1'",
        "Advertise addr: '127.0.0.1:7946'",
        "Encrypted: true",
        "Snapshot: true",
        "[INFO] agent: Restored keyring with 2 keys from keyring",
        "[WARN] agent: Join failed: ",
    ] {
        agent.wait_for(said);
    }
    let members = agent.swim("members", &["-rpc-auth=sekret"]);
    assert_eq!(members.stdout, "web-1  127.0.0.1:7946  alive  dc=east,role=web,version=7\n");
    // The agent sends no event until it has joined.
    let keyring = directory.path().join("other-keyring");
    fs::copy(directory.path().join("keyring"), &keyring).unwrap();
    let other = Agent::start("other", &["-wire=serf", "-keyring-file", keyring.to_str().unwrap()]);
    assert_eq!(agent.swim("join", &["-rpc-auth=sekret", &other.bind.to_string()]).code, Some(0));
    let payload = "x".repeat(550);
    assert_eq!(agent.swim("event", &["-rpc-auth=sekret", "-coalesce=false", "deploy", &payload]).code, Some(0));
    agent.wait_for("[DEBUG] agent: Event 'user' script output: ");
    assert_eq!(fs::read_to_string(directory.path().join("user")).unwrap(), payload + "\n");
    let too_long = agent.swim("event", &["-rpc-auth=sekret", "deploy", &"x".repeat(600)]);
    assert!(too_long.stdout.contains("user event exceeds configured limit of 600 bytes"), "{}", too_long.stdout);
    agent.signal("TERM");
    assert_eq!(agent.ended(), Some(0), "{}", agent.output);
    assert!(fs::read_to_string(directory.path().join("snapshot")).unwrap().contains("alive: web-1 "));
}

/// The agent starts with a directory of files that use every configuration key of Serf's agent, and every key that only
/// our agent has.
#[test]
#[cfg(target_os = "linux")]
fn a_directory_of_ours() {
    let directory = copy("serf");
    let agent = Agent::start_in(directory.path(), &["-config-dir=."]);
    assert!(agent.output.contains("Metrics: 'http://127.0.0.1:"), "{}", agent.output);
    assert_eq!(agent.swim("members", &["-rpc-auth=sekret"]).code, Some(0));
}

#[test]
fn a_directory_with_the_key_in_a_file_of_its_own() {
    let directory = copy("secret");
    let agent = Agent::start_in(directory.path(), &["-config-dir=."]);
    assert!(agent.swim("info", &[]).stdout.contains("encrypted = true"));
}

/// The agent starts with a configuration directory that has the keys `tags_file` and `encrypt_key`. They cannot be
/// combined with `tags` and `keyring_file`, which the other directories have.
#[test]
fn a_directory_that_keeps_its_tags() {
    let directory = copy("kept");
    let mut agent = Agent::start_in(directory.path(), &["-config-dir=."]);
    agent.wait_for("[INFO] agent: Restored 1 tag(s) from tags");
    assert!(agent.output.contains("Encrypted: true"), "{}", agent.output);
    assert_eq!(agent.swim("tags", &["-set", "role=web"]).code, Some(0));
    assert_eq!(
        fs::read_to_string(directory.path().join("tags")).unwrap(),
        "{\n  \"dc\": \"west\",\n  \"role\": \"web\"\n}"
    );
    // Agents of other tests have the same key, and may reconnect to this port.
    let listed = agent.swim("members", &["-name=kept"]);
    assert!(listed.stdout.ends_with("dc=west,role=web\n"), "{}{}", listed.stdout, listed.stderr);
}

/// The limits and switches in a configuration file take effect.
#[test]
fn limits_hold() {
    let directory = Directory::new("limits");
    let file = directory.write(
        "a.json",
        r#"{"query_size_limit": 100, "query_response_size_limit": 100, "disable_coordinates": true,
            "event_handlers": ["query:big=printf %0200d 1", "query:small=echo yes"]}"#,
    );
    let mut agent = Agent::start("a", &["-config-file", &file]);
    let asked = agent.swim("query", &["load", &"x".repeat(200)]);
    assert_eq!(asked.code, Some(1));
    assert!(asked.stdout.contains("query exceeds limit of 100 bytes"), "{}", asked.stdout);
    let big = agent.swim("query", &["-timeout=2s", "big"]);
    assert!(big.stdout.contains("Total Responses: 0"), "{}", big.stdout);
    agent.wait_for("response exceeds limit of 100 bytes");
    let small = agent.swim("query", &["-until-answered", "-timeout=1h", "small"]);
    assert!(small.stdout.contains("Response from 'a': yes"), "{}", small.stdout);
    assert!(!agent.swim("info", &[]).stdout.contains("coordinate_resets"));
    assert_eq!(agent.swim("rtt", &["a"]).code, Some(1));
}

#[test]
fn a_missing_directory_is_reported_at_the_start() {
    for flag in ["-tags-file=/nowhere/file", "-values-file=/nowhere/file"] {
        Agent::start("a", &[flag]).wait_for("The directory of /nowhere/file does not exist");
    }
}

/// Errors that come from the library do not name its settings, which the agent does not have.
#[test]
fn errors_name_settings_of_the_agent() {
    let directory = Directory::new("setting-names");
    for (text, expected) in
        [(r#"{"event_retention": "25h"}"#, ": event_retention is "), (r#"{"members_max": 1}"#, ": members_max cannot")]
    {
        let file = directory.write("a.json", text);
        let refused =
            crate::support::swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", "-config-file", &file]);
        assert!(refused.stdout.contains(expected), "{refused:?}");
    }
    let file = directory.write("a.json", r#"{"allowed_networks": ["10.0.0.0/8"]}"#);
    Agent::start("a", &["-config-file", &file]).wait_for("setting=allowed_networks");

    let key = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
    let file = directory.write("a.json", r#"{"record_path": "recording", "record_size_limit": 1}"#);
    let flags = [TOKEN, "-encrypt", key, "-encrypt-verify-incoming=false", "-config-file", &file];
    let mut agent = Agent::start_in(directory.path(), &flags);
    let refused = agent.swim("keys", &["-install", key]);
    assert!(refused.stdout.contains("(encrypt_verify_incoming, encrypt_verify_outgoing)"), "{refused:?}");
    let half = format!("@{}", directory.write("half", &"x".repeat(40_000)));
    assert_eq!(agent.swim("set", &["one", &half]).code, Some(0));
    let refused = agent.swim("set", &["two", &half]);
    assert!(refused.stdout.ends_with("at most 65536 are allowed\n"), "{refused:?}");
    assert_eq!(agent.swim("leave", &[]).code, Some(0));
    agent.ended();
    assert!(!agent.output.contains("bytes_max"), "{}", agent.output);
}

/// An agent with the setting `validate_node_names` does not accept a member with an invalid name.
#[test]
fn names_can_be_demanded_to_be_plain() {
    let directory = Directory::new("strict");
    let file = directory.write("a.json", r#"{"validate_node_names": true}"#);
    let mut strict = Agent::start("strict-1.example", &["-config-file", &file]);
    let good = Agent::start("good-1", &["-join", &strict.bind.to_string()]);
    let bad = Agent::start("bad_1", &[]);
    // `strict` answers a join before it checks the name of the joining node. So this command may succeed, although
    // `strict` does not accept the node as a member.
    bad.swim("join", &[&strict.bind.to_string()]);
    strict.wait_for("Node name contains characters other than letters, digits, dashes and dots");
    let members = strict.members_until(|members| members.contains("good-1 "));
    assert!(!members.contains("bad_1"), "{members}");
    drop(good);
}

#[test]
fn a_full_list_says_that_departed_members_count() {
    let directory = Directory::new("full");
    let mut a = Agent::start("a", &["-config-file", &directory.write("a.json", r#"{"members_max": 2}"#)]);
    Agent::start("b", &[&format!("-join={}", a.bind)]).swim("leave", &[]);
    let _c = Agent::start("c", &[&format!("-retry-join={}", a.bind)]);
    a.wait_for("Members that have left or failed count too");
}
