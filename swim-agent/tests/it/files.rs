//! The tags file and the keyring file store changes that are made while the agent runs. The agent restores them when it
//! starts again, even after a crash.
#![cfg(unix)]

use core::time::Duration;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::thread::sleep;
use std::time::Instant;

use crate::support::{Agent, Directory, PATIENCE, TOKEN, UNHURRIED, swim};

const OLD: &str = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
const NEW: &str = "T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s=";

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn tags_are_written_and_restored() {
    let directory = Directory::new("tags-file");
    let path = directory.path().join("tags.json");
    let arguments = ["-tags-file", path.to_str().unwrap()];
    let mut agent = Agent::start("a", &arguments);
    assert!(!path.exists(), "nothing has changed");
    assert_eq!(agent.swim("tags", &["-set", "role=web", "-set", "dc=east"]).code, Some(0));
    // The file has the same format as Serf's.
    assert_eq!(fs::read_to_string(&path).unwrap(), "{\n  \"dc\": \"east\",\n  \"role\": \"web\"\n}");
    assert_eq!(mode(&path), 0o600);
    // Tags that are too large are refused, and are not written to the file.
    assert_eq!(agent.swim("tags", &["-set", &format!("k={}", "x".repeat(600))]).code, Some(1));
    assert_eq!(agent.swim("tags", &["-delete", "dc", "-set", "x=1"]).code, Some(0));
    assert_eq!(fs::read_to_string(&path).unwrap(), "{\n  \"role\": \"web\",\n  \"x\": \"1\"\n}");

    // At this reload, Serf would delete the tags, because the configuration contains none. Our agent keeps them.
    agent.signal("HUP");
    agent.wait_for("Reloading configuration...");
    assert!(agent.swim("members", &[]).stdout.ends_with("role=web,x=1\n"));
    assert_eq!(fs::read_to_string(&path).unwrap(), "{\n  \"role\": \"web\",\n  \"x\": \"1\"\n}");

    agent.signal("KILL");
    agent.ended();
    let mut agent = Agent::start("a", &arguments);
    agent.wait_for(&format!("[INFO] agent: Restored 2 tag(s) from {}\n", path.display()));
    assert!(agent.swim("members", &[]).stdout.ends_with("role=web,x=1\n"));
}

/// If a file is damaged, the agent does not start, and does not change the file.
#[test]
fn torn_files_end_the_start_and_stay() {
    let directory = Directory::new("torn");
    for (flag, text, message) in [
        ("-tags-file", "{\"role\": \"we", "Failed to decode tags file"),
        ("-tags-file", "{\"role\": 1}", "Failed to decode tags file"),
        ("-keyring-file", "[\"HvY8ubRZMgaf", "Failed to decode keyring file"),
        ("-keyring-file", "[\"HvY8ubRZMgaf\"]", "Failed to restore keyring: key size must be 16, 24 or 32 bytes"),
    ] {
        let file = directory.write("torn.json", text);
        let ended = swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", flag, &file]);
        assert_eq!(ended.code, Some(1), "{text}");
        assert!(ended.stdout.contains(&format!("==> Failed to setup the Serf agent: {message}")), "{}", ended.stdout);
        assert_eq!(fs::read_to_string(&file).unwrap(), text);
    }
}

/// A crash while a file is written may leave a partial new file beside the real one. This affects neither the next
/// start nor the next write, which removes it.
#[test]
fn what_a_crash_left_beside_a_file_does_not_matter() {
    let directory = Directory::new("left");
    let file = directory.write("tags.json", "{\"role\": \"web\"}");
    directory.write("tags.json.new", "{\"ro");
    let agent = Agent::start("a", &["-tags-file", &file]);
    assert!(agent.swim("members", &[]).stdout.ends_with("role=web\n"));
    assert_eq!(agent.swim("tags", &["-set", "x=1"]).code, Some(0));
    assert_eq!(fs::read_to_string(&file).unwrap(), "{\n  \"role\": \"web\",\n  \"x\": \"1\"\n}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "nothing else is left");
}

/// If the agent cannot store changed tags, it refuses the change. Otherwise, the next start would read the old tags
/// from the file.
#[test]
fn tags_that_cannot_be_kept_are_refused() {
    let directory = Directory::new("unwritable");
    let file = directory.path().join("gone/tags.json");
    let agent = Agent::start("a", &["-tags-file", file.to_str().unwrap()]);
    let refused = agent.swim("tags", &["-set", "x=1"]);
    assert_eq!(refused.code, Some(1));
    assert!(refused.stdout.contains("no such file or directory"), "{}", refused.stdout);
    assert!(!agent.swim("members", &[]).stdout.contains("x=1"));
}

#[test]
fn keys_are_written_and_restored() {
    let directory = Directory::new("keyring-file");
    let file = directory.write("keys.json", &format!("[\"{OLD}\"]"));
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    let arguments = [TOKEN, "-keyring-file", &*file];
    let mut agent = Agent::start("a", &arguments);
    assert!(agent.output.contains("Encrypted: true\n"), "{}", agent.output);
    let file_is = |keys: &[&str]| {
        let keys: Vec<_> = keys.iter().map(|key| format!("  \"{key}\"")).collect();
        let expected = format!("[\n{}\n]", keys.join(",\n"));
        let deadline = Instant::now() + PATIENCE;
        while fs::read_to_string(&file).unwrap() != expected {
            assert!(Instant::now() < deadline, "the file stays {:?}", fs::read_to_string(&file));
            sleep(Duration::from_millis(20));
        }
    };
    assert_eq!(agent.swim("keys", &[&format!("-install={NEW}")]).code, Some(0));
    file_is(&[OLD, NEW]);
    // The file keeps its permissions, so that a group that could read it still can.
    assert_eq!(mode(file.as_ref()), 0o640);
    assert_eq!(agent.swim("keys", &[&format!("-use={NEW}")]).code, Some(0));
    file_is(&[NEW, OLD]);
    agent.signal("KILL");
    agent.ended();

    let mut agent = Agent::start("a", &arguments);
    agent.wait_for("[INFO] agent: Restored keyring with 2 keys from ");
    assert_eq!(agent.swim("keys", &[&format!("-remove={NEW}")]).code, Some(1), "the primary key is the new one");
    assert_eq!(agent.swim("keys", &[&format!("-remove={OLD}")]).code, Some(0));
    file_is(&[NEW]);
}

/// As in Serf, a client that changes keys gets an error if the agent cannot store them: after its next start, the agent
/// would have only the old keys, and could not rejoin the cluster. If the file cannot be written when the agent starts,
/// the agent logs a warning. Once the file can be written, a change succeeds.
#[test]
fn keys_that_cannot_be_kept_are_reported() {
    let directory = Directory::new("unkept-keys");
    let file = directory.write("keys.json", &format!("[\"{OLD}\"]"));
    // Create a directory at the path of the agent's temporary file, so that the agent cannot write it. The directory is
    // not empty, so that even root cannot replace it.
    let obstacle = directory.path().join("keys.json.new");
    fs::create_dir_all(obstacle.join("in-the-way")).unwrap();
    let mut agent = Agent::start("a", &[TOKEN, UNHURRIED, "-keyring-file", &file]);
    agent.wait_for(&format!(
        "[WARN] agent: Cannot replace keyring file {file}: open {file}.new: file exists. Key changes will be reported \
         as failed, because they would not survive a restart\n"
    ));
    let install = format!("-install={NEW}");
    for _ in 0..2 {
        let refused = agent.swim("keys", &[&install]);
        assert_eq!(refused.code, Some(1));
        let said = refused.stdout + &refused.stderr;
        assert!(said.contains(&format!("failed:  a  Failed to write keyring file {file}: file exists\n")), "{said}");
        assert!(said.contains("key: 1/1 nodes reported failure"), "{said}");
    }
    let refused = agent.swim("keys", &["-force", "-use", NEW]);
    assert!(refused.stdout.contains("The last key change has not been stored"), "{refused:?}");
    agent.wait_for(&format!("[ERR] agent: Failed to write keyring file {file}: file exists\n"));
    assert_eq!(fs::read_to_string(&file).unwrap(), format!("[\"{OLD}\"]"));
    assert_eq!(agent.swim("keys", &["-list"]).code, Some(0), "a listing needs no file");

    fs::remove_dir_all(&obstacle).unwrap();
    assert_eq!(agent.swim("keys", &[&install]).code, Some(0));
    // The file is written before the reply is sent. It contains the earlier change that could not be stored.
    assert_eq!(fs::read_to_string(&file).unwrap(), format!("[\n  \"{OLD}\",\n  \"{NEW}\"\n]"));
    agent.wait_for(&format!("[INFO] agent: Wrote keyring file {file}, which could not be written before\n"));
}

/// If one of two members cannot store its keys, the error names only that member.
#[test]
fn one_of_two_that_cannot_keep_its_keys_is_named() {
    let directory = Directory::new("half-kept-keys");
    let files = ["a", "b"].map(|name| directory.write(&format!("{name}.json"), &format!("[\"{OLD}\"]")));
    let obstacle = directory.path().join("b.json.new");
    let a = Agent::start("a", &[TOKEN, UNHURRIED, "-keyring-file", &files[0]]);
    let join = format!("-join={}", a.bind);
    let b = Agent::start("b", &[TOKEN, UNHURRIED, "-keyring-file", &files[1], &join]);
    a.members_until(|members| members.matches(" alive").count() == 2);
    // Block the file of `b` only now, as if the disk had become full while the agent was running.
    fs::create_dir_all(obstacle.join("in-the-way")).unwrap();
    for asked in [&a, &b] {
        let refused = asked.swim("keys", &[&format!("-install={NEW}")]);
        assert_eq!(refused.code, Some(1));
        let said = refused.stdout + &refused.stderr;
        assert!(
            said.contains(&format!("failed:  b  Failed to write keyring file {}: file exists\n", files[1])),
            "{said}"
        );
        assert!(said.contains("Error installing key: 1/2 nodes reported failure"), "{said}");
        assert!(!said.contains("failed:  a"), "{said}");
        assert_eq!(fs::read_to_string(&files[0]).unwrap(), format!("[\n  \"{OLD}\",\n  \"{NEW}\"\n]"));
    }
    fs::remove_dir_all(&obstacle).unwrap();
    assert_eq!(a.swim("keys", &[&format!("-install={NEW}")]).code, Some(0));
    assert_eq!(fs::read_to_string(&files[1]).unwrap(), format!("[\n  \"{OLD}\",\n  \"{NEW}\"\n]"));
}

/// The snapshot notes an event before its handler starts.
#[test]
fn an_event_whose_handler_kills_the_agent_does_not_return() {
    let (directory, seed) = (Directory::new("crash-loop"), Agent::start("seed", &[]));
    let join = format!("-join={}", seed.bind);
    let handler = "-event-handler=user=echo $SERF_USER_EVENT >> got; kill -9 $PPID";
    for event in ["first", "second"] {
        let mut agent = Agent::start_in(directory.path(), &["-node=a", "-snapshot=snap", &join, handler]);
        agent.wait_for("Join completed");
        seed.swim("event", &["-coalesce=false", event]);
        agent.ended();
    }
    assert_eq!(fs::read_to_string(directory.path().join("got")).unwrap(), "first\nsecond\n");
}
