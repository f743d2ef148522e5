//! What an agent keeps across a stop, and what it claims before it has rejoined (`docs/agent.md`).

use std::fs;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::support::{Agent, Directory, Running, TOKEN, UNHURRIED, at_once, name_serf, reserved};

fn snapshot(files: &Directory) -> String {
    format!("-snapshot={}", files.path().join("snapshot").display())
}

fn lists(agent: &Agent, name: &str, status: &str) {
    agent.swim_until("members", &["-name", name, "-status", status], |found| found.stdout.starts_with(name));
}

#[test]
fn a_signal_leaves_and_only_the_command_forgets_the_members() {
    at_once(["TERM", "INT"], |signal| {
        let (files, other) = (Directory::new("signal"), Agent::start("other", &[]));
        let (bind, snapshot) = (format!("-bind={}", reserved()), snapshot(&files));
        let mut web = Agent::start("web", &[&bind, &snapshot, &format!("-join={}", other.bind)]);
        web.signal(signal);
        assert_eq!(web.ended(), Some(0), "{}", web.output);
        lists(&other, "web", "left");

        let mut web = Agent::start("web", &[&bind, &snapshot]);
        lists(&web, "other", "alive");
        assert!(!fs::read_to_string(files.path().join("snapshot")).unwrap().contains("\nleave\n"));
        web.swim("leave", &[]);
        web.ended();
        assert!(fs::read_to_string(files.path().join("snapshot")).unwrap().contains("\nleave\n"));
    });
}

#[test]
fn under_the_name_serf_the_signals_are_serfs() {
    for (signal, code, has_left) in [("TERM", 1, false), ("INT", 0, true)] {
        let files = Directory::new("serf-signal");
        let mut agent = Agent::start_with(name_serf, "127.0.0.1", "a", &[&snapshot(&files)]);
        agent.signal(signal);
        assert_eq!(agent.ended(), Some(code), "{}", agent.output);
        assert_eq!(fs::read_to_string(files.path().join("snapshot")).unwrap().contains("\nleave\n"), has_left);
    }
}

#[test]
fn a_restarted_agent_does_not_lock_a_failed_member_out() {
    let files = Directory::new("failed-member");
    let [old, new] = [1, 2].map(|byte| STANDARD.encode([byte; 32]));
    let keyring = |name| format!("-keyring-file={}", files.write(name, &format!("[{old:?}]")));
    let seed = Agent::start("seed", &[&keyring("seed")]);
    let join = format!("-join={}", seed.bind);
    let flags = [TOKEN, &keyring("admin"), &snapshot(&files), &join, &format!("-bind={}", reserved())];
    let mut admin = Agent::start("admin", &flags);
    let web = Agent::start("web", &[&keyring("web"), &join, "-tag=role=web"]);
    lists(&admin, "web", "alive");
    drop(web);
    lists(&admin, "web", "failed");
    admin.signal("TERM");
    admin.ended();

    let admin = Agent::start("admin", &flags);
    assert!(admin.swim("members", &["-status=failed", "-tag=role=web"]).stdout.starts_with("web "));
    admin.swim_until("keys", &["-install", &new], |installed| installed.code == Some(0));
    let refused = admin.swim("keys", &["-use", &new]);
    assert!(refused.code == Some(1) && refused.stdout.contains("with the old key: web"), "{refused:?}");
}

#[test]
fn an_agent_that_has_not_joined_does_not_speak_for_all() {
    let files = Directory::new("unjoined");
    let [old, new] = [1, 2].map(|byte| STANDARD.encode([byte; 32]));
    let keyring = files.write("keyring", &format!("[{old:?}]"));
    let seed = format!("-retry-join={}", reserved());
    let agent = Agent::start("a", &[TOKEN, "-keyring-file", &keyring, &seed, "-event-handler=query=echo done"]);
    #[rustfmt::skip]
    let table: [(&str, &[&str]); 5] = [
        ("query", &["-until-answered", "restart"]),
        ("keys",  &["-rotate"]),
        ("keys",  &["-install", &new]),
        ("keys",  &["-use", &old]),
        ("keys",  &["-remove", &new]),
    ];
    for (name, arguments) in table {
        let said = agent.swim(name, arguments);
        assert!(said.code == Some(1) && said.stdout.contains("might not reach all members"), "{said:?}");
    }
    assert_eq!(agent.serf("keys", &["-rpc-auth=token", "-rotate"]).code, Some(1));
    assert_eq!(fs::read_to_string(&keyring).unwrap(), format!("[{old:?}]"));
    assert_eq!(agent.swim("keys", &["-force", "-install", &new]).code, Some(0));
    assert_eq!(agent.serf("keys", &["-rpc-auth=token", "-use", &new]).code, Some(0));
    assert_eq!(
        agent
            .serf("query", &["-rpc-auth=token", "-until-answered", "-timeout=2s", "restart"])
            .stdout
            .matches("done")
            .count(),
        1
    );
    assert_eq!(agent.swim("keys", &["-force", "-rotate"]).code, Some(0));
}

#[test]
fn a_query_does_not_end_before_the_agent_has_joined() {
    let (address, handler) = (reserved(), "-event-handler=query=echo done");
    let asker = Agent::start("asker", &[UNHURRIED, handler, &format!("-retry-join={address}")]);
    let mut query = Running::start(&["query", &format!("-rpc-addr={}", asker.rpc), "-timeout=10m", "version"]);
    query.wait_for("Response from 'asker'");
    let _seed = Agent::start("seed", &[UNHURRIED, handler, &format!("-bind={address}")]);
    query.wait_for("Response from 'seed'");
}

#[test]
fn a_restart_treats_the_tags_as_a_reload_does() {
    let files = Directory::new("stored-tags");
    let start = |how: fn(&mut Command), tags: &[&str]| {
        let flags = Vec::from_iter(tags.iter().map(|tag| format!("-tag={tag}")).chain([snapshot(&files)]));
        Agent::start_with(how, "127.0.0.1", "a", &Vec::from_iter(flags.iter().map(String::as_str)))
    };
    let tags = |agent: &Agent| agent.swim("members", &[]).stdout.split_whitespace().last().unwrap().to_owned();

    let agent = start(|_| {}, &["state=serving", "role=web", "old=1"]);
    assert_eq!(agent.swim("tags", &["-set=state=draining", "-set=note=x", "-delete=old"]).code, Some(0));
    drop(agent);
    assert_eq!(tags(&start(name_serf, &["state=serving"])), "state=serving");
    #[rustfmt::skip]
    let table = [
        (["state=serving", "role=db", "old=1"], "note=x,role=db,state=draining"),
        (["state=spare",   "role=db", "old=1"], "note=x,role=db,state=spare"),
        (["state=serving", "role=db", "old=1"], "note=x,role=db,state=serving"),
    ];
    for (configured, expected) in table {
        let agent = start(|_| {}, &configured);
        assert_eq!(tags(&agent), expected);
        let stored = || fs::read_to_string(files.path().join("snapshot.values")).unwrap();
        let (_, state) = configured[0].split_once('=').unwrap();
        agent.members_until(|_| stored().contains(state) && stored().contains("db"));
    }

    assert_eq!(start(|_| {}, &[]).swim("tags", &[&format!("-set=note={}", "x".repeat(300))]).code, Some(0));
    let long = format!("long={}", "x".repeat(300));
    let agent = start(|_| {}, &[&long]);
    assert!(tags(&agent) == long, "{}", agent.output);
}
