//! Seeds from a file or a command.

use crate::support::{Agent, Directory, at_once};

fn wait_for_alive(agent: &Agent, count: usize) {
    agent.members_until(|members| members.matches(" alive").count() == count);
}

/// The list is read again for each attempt, and after the join, so that it can unite the parts of a cluster.
#[test]
fn lists_are_followed() {
    at_once(["-seeds-file=seeds", "-seeds-command=echo noise >&2; cat seeds"], |flag| {
        let directory = Directory::new("seeds");
        let others = ["b", "c"].map(|name| Agent::start(name, &["-label=one"]));
        let flags = [flag, "-node=a", "-label=one", "-retry-interval=1s", "-heal-interval=1s"];
        let mut agent = Agent::start_in(directory.path(), &flags);
        agent.wait_for("[WARN] agent: Failed to get seeds from -seeds-");
        directory.write("seeds", &format!("# all of us\n<none>\n{}\n{}\n", agent.bind, others[0].bind));
        agent.wait_for("line 2 contains a word that is not an address");
        agent.wait_for("Join completed. Synced with 1 initial agents");
        directory.write("seeds", &format!("localhost:{}", others[1].bind.port()));
        wait_for_alive(&others[1], 3);
    });
}

#[test]
fn failures_are_explained() {
    let table = [
        ("echo 127.0.0.1:1; echo no token >&2; exit 3", "-seeds-command: exit status 3: no token"),
        ("yes", "-seeds-command: more than 16 MiB of output"),
        ("echo '{\"error\": 1}'", "-seeds-command: line 1 contains a word that is not an address"),
        ("echo 127.0.0.1:1; sleep 40 &", "Failed to join 127.0.0.1"),
        ("cat", "No address in -seeds-command"),
    ];
    at_once(table, |(script, expected)| {
        let mut agent = Agent::start("a", &["-seeds-command", script, "-retry-interval=1s", "-retry-max=1"]);
        assert_eq!(agent.ended(), Some(1), "{}", agent.output);
        assert!(agent.output.contains(expected), "{}", agent.output);
    });
}

/// A command that hangs holds nothing up, and does not outlive the agent.
#[test]
fn a_command_ends_with_the_agent() {
    let directory = Directory::new("seeds-hang");
    let pipe = directory.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let mut agent = Agent::start_in(directory.path(), &["-seeds-command=(sleep 20; echo survived) > pipe"]);
    let pipe = std::fs::File::open(pipe).unwrap();
    wait_for_alive(&agent, 1);
    agent.signal("TERM");
    agent.ended();
    assert_eq!(std::io::read_to_string(pipe).unwrap(), "");
}
