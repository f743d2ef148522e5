//! Changes the keys and the label of running agents, as docs/security.md says.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use crate::support::{Agent, Directory, TOKEN, UNHURRIED, run, swim};

const OLD: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
const NEW: &str = "ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=";

#[test]
fn the_documented_rotation() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/security.md");
    let text = std::fs::read_to_string(page).unwrap();
    let (_, section) = text.split_once("\n### Rotating the key\n").unwrap();
    let (_, block) = section.split_once("```console\n").unwrap();
    let (block, _) = block.split_once("```").unwrap();
    let (commands, prints): (Vec<_>, Vec<_>) = block.lines().partition(|line| line.starts_with("$ "));

    let directory = Directory::new("rotation");
    let files = ["a.json", "b.json"].map(|name| directory.write(name, &format!("[\"{OLD}\"]")));
    let a = Agent::start("a", &[UNHURRIED, "-keyring-file", &files[0]]);
    let b = Agent::start("b", &[UNHURRIED, "-keyring-file", &files[1], "-join", &a.bind.to_string()]);
    for agent in [&a, &b] {
        agent.members_until(|members| members.matches("alive").count() == 2);
    }

    let script: Vec<_> = commands.iter().map(|command| &command[2..]).collect();
    let program = Path::new(env!("CARGO_BIN_EXE_swim")).parent().unwrap();
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("bash");
    shell.args(["-ec", &script.join("\n")]).env("PATH", path).env("SERF_RPC_ADDR", &a.rpc).env_remove("SERF_RPC_AUTH");
    let finished = run(shell);
    assert_eq!((finished.stdout.trim_end(), &*finished.stderr), (&*prints.join("\n"), ""));
    for file in files {
        let keys = std::fs::read_to_string(file).unwrap();
        assert!(!keys.contains(OLD) && keys.matches("=\"").count() == 1, "only the new key is left: {keys}");
    }
}

#[test]
fn a_rotation_that_has_failed_can_be_run_again() {
    let directory = Directory::new("again");
    let keyring = directory.write("a", &format!("[\"{OLD}\"]"));
    let stored = || serde_json::from_slice::<Vec<String>>(&std::fs::read(&keyring).unwrap()).unwrap();
    let a = Agent::start("a", &[TOKEN, UNHURRIED, "-keyring-file", &keyring]);
    let b = Agent::start("b", &[UNHURRIED, "-encrypt", OLD, "-join", &a.bind.to_string()]);
    a.members_until(|members| members.matches("alive").count() == 2);
    let said = a.swim("keys", &["-rotate"]);
    assert!(said.code == Some(1) && said.stdout.contains("would restart with the old key: b."), "{said:?}");
    assert_eq!(stored(), [OLD]);

    assert_eq!(a.swim("keys", &["-install", &format!("@{}", directory.write("new", NEW))]).code, Some(0));
    assert_eq!(stored(), [OLD, NEW]);
    b.swim("leave", &[]);
    a.members_until(|members| members.contains("left"));
    let said = a.swim("keys", &["-rotate"]);
    assert!(said.code == Some(1) && said.stdout.contains("would come back with the old key: b."), "{said:?}");
    assert_eq!(stored(), [OLD, NEW]);
    let said = a.swim("keys", &["-rotate", "-ignore-down"]);
    assert!(said.stderr.contains("need the new keyring to return: b"), "{said:?}");
    let [key] = &stored()[..] else { panic!("{said:?}") };
    assert!(said.code == Some(0) && ![OLD, NEW].contains(&key.as_str()) && !said.stdout.contains(key), "{said:?}");
}

#[test]
fn rotations_that_cannot_be_stored_leave_no_key() {
    let directory = Directory::new("unwritable");
    let keyring = directory.write("keys", &format!("[\"{OLD}\"]"));
    let obstacle = directory.path().join("keys.new");
    std::fs::create_dir_all(obstacle.join("in-the-way")).unwrap();
    let a = Agent::start("a", &[TOKEN, UNHURRIED, "-keyring-file", &keyring]);
    for _ in 0..2 {
        assert!(a.swim("keys", &["-rotate"]).stdout.contains("Failed to write keyring file"));
    }
    assert_eq!(a.swim("keys", &["-list"]).stdout.matches("[1/1]").count(), 1);
    std::fs::remove_dir_all(obstacle).unwrap();
    assert_eq!(a.swim("keys", &["-rotate"]).code, Some(0));
}

/// Forwards RPC to `agent`. Calls `interfere` before the first listing of the keys that follows the request `after`.
fn proxy(agent: &str, after: &'static str, interfere: impl FnOnce() + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, agent) = (listener.local_addr().unwrap(), agent.to_owned());
    let state = Arc::new(Mutex::new((false, Some(interfere))));
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (mut server, state) = (TcpStream::connect(&agent).unwrap(), Arc::clone(&state));
            let (mut replies, mut back) = (server.try_clone().unwrap(), client.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut replies, &mut back));
            thread::spawn(move || {
                let mut request = [0; 1024];
                while let Ok(len @ 1..) = client.read(&mut request) {
                    let (is_due, interfere) = &mut *state.lock().unwrap();
                    let text = String::from_utf8_lossy(&request[..len]);
                    *is_due |= text.contains(after);
                    if let Some(interfere) = interfere.take_if(|_| *is_due && text.contains("list-keys")) {
                        interfere();
                    }
                    server.write_all(&request[..len]).unwrap();
                }
            });
        }
    });
    format!("-rpc-addr={address}")
}

#[test]
fn a_rotation_removes_nothing_while_somebody_else_changes_the_keys() {
    for (earlier, after, step) in [(&[OLD][..], "install-key", "-install"), (&[OLD, NEW], "use-key", "-use")] {
        let directory = Directory::new("two-rotations");
        let keyring = directory.write("keys", &serde_json::to_string(earlier).unwrap());
        let a = Agent::start("a", &[TOKEN, UNHURRIED, "-keyring-file", &keyring]);
        let direct = format!("-rpc-addr={}", a.rpc);
        let rpc = proxy(&a.rpc, after, move || _ = swim(&["keys", "-rpc-auth=token", &direct, step, NEW]));
        let said = swim(&["keys", "-rpc-auth=token", &rpc, "-rotate"]);
        assert!(said.code == Some(1) && said.stdout.contains("Somebody else is changing"), "{said:?}");
        let stored = std::fs::read_to_string(&keyring).unwrap();
        assert!(stored.contains(OLD) && stored.contains(NEW), "{stored}");
    }
}

#[test]
fn a_rotation_keeps_the_old_key_if_a_member_stops_meanwhile() {
    let directory = Directory::new("stop-in-rotation");
    let files = ["a", "b"].map(|name| directory.write(name, &format!("[\"{OLD}\"]")));
    let a = Agent::start("a", &[TOKEN, UNHURRIED, "-keyring-file", &files[0]]);
    let b = Agent::start("b", &[UNHURRIED, "-keyring-file", &files[1], "-join", &a.bind.to_string()]);
    a.members_until(|members| members.matches("alive").count() == 2);
    let rpc = proxy(&a.rpc, "use-key", move || _ = b.swim("leave", &[]));
    let said = swim(&["keys", "-rpc-auth=token", &rpc, "-rotate"]);
    assert!(said.code == Some(1) && said.stdout.contains("The key has not been removed"), "{said:?}");
    assert!(std::fs::read_to_string(&files[0]).unwrap().contains(OLD));
}

#[test]
fn a_seed_that_has_just_started_changes_no_key() {
    let directory = Directory::new("fresh-seed");
    let keyring = directory.write("keys", &format!("[\"{OLD}\"]"));
    let a = Agent::start_reserved("a", &[TOKEN, "-keyring-file", &keyring]);
    for said in [a.swim("keys", &["-rotate"]), a.swim("query", &["-until-answered", "-timeout=1s", "q"])] {
        assert!(said.code == Some(1) && (said.stdout + &said.stderr).contains("less than a minute"));
    }
    assert!(std::fs::read_to_string(&keyring).unwrap().contains(OLD));
}

#[test]
fn members_that_would_lose_a_new_key_are_named() {
    let directory = Directory::new("unstored");
    let a = Agent::start("a", &[TOKEN, UNHURRIED, "-keyring-file", &directory.write("keys", &format!("[\"{OLD}\"]"))]);
    let _b = Agent::start("b", &[UNHURRIED, "-encrypt", OLD, "-join", &a.bind.to_string()]);
    a.members_until(|members| members.matches("alive").count() == 2);
    assert_eq!(a.swim("wire", &[]).stderr, "");
    for finished in [a.swim("keys", &["-install", NEW]), a.swim("wire", &[])] {
        assert!(finished.code == Some(0) && finished.stderr.contains("locks them out: b. "), "{finished:?}");
    }
}

#[test]
fn a_key_is_not_used_if_that_would_lock_a_member_out() {
    let directory = Directory::new("lockout");
    let keyring = directory.write("a", &format!("[\"{OLD}\", \"{NEW}\"]"));
    let a = Agent::start("a", &[TOKEN, UNHURRIED, "-keyring-file", &keyring]);
    let b = Agent::start("b", &[UNHURRIED, "-encrypt", OLD, "-join", &a.bind.to_string()]);
    a.members_until(|members| members.matches("alive").count() == 2);
    let is_refused = |reason: &str, flag: Option<&str>| {
        let said = a.swim("keys", &["-use", NEW]);
        assert!(said.code == Some(1) && said.stdout.contains(reason), "{said:?}");
        assert_eq!(["-force", "-ignore-down"].into_iter().find(|flag| said.stdout.contains(flag)), flag);
        assert!(std::fs::read_to_string(&keyring).unwrap().split('"').nth(1) == Some(OLD));
    };
    is_refused("Only 1 of 2 members have this key", Some("-force"));
    assert_eq!(a.swim("keys", &["-install", NEW]).code, Some(0));
    is_refused("would restart with the old key: b.", None);
    drop(b);
    a.members_until(|members| members.contains("failed"));
    is_refused("would come back with the old key: b.", Some("-ignore-down"));
    assert_eq!(a.swim("keys", &["-force", "-use", NEW]).code, Some(0));
}

#[test]
fn info_shows_the_round_of_a_label() {
    for mode in ["accept", "send", "only"] {
        let info = Agent::start("a", &["-label=blue", "-label-mode", mode]).swim("info", &[]).stdout;
        assert!(info.contains(&format!("\tlabel = blue\n\tlabel_mode = {mode}\n")), "{info}");
    }
    assert!(!Agent::start("a", &[]).swim("info", &[]).stdout.contains("label"));
}
