//! Tests with several agents in one cluster.

use crate::support::{Agent, UNHURRIED, reserved, swim};

/// Makes agents send each update four times. With the local profile, they send it only twice, and in a cluster of three
/// members, both copies may go to the same member.
const LAN: &str = "-profile=lan";

/// The number of members with the given status. `members` is the output of the command `members`.
fn count(members: &str, status: &str) -> usize {
    members.lines().filter(|line| line.split_whitespace().nth(2) == Some(status)).count()
}

/// One agent joins with the flag `-join`, another with the command `join`, and all three list each other. When one of
/// them leaves, the others list it as left.
fn three_join_and_one_leaves(wire: &str) {
    let mut a = Agent::start("node-a", &["-wire", wire, LAN, "-tag", "role=web", "-tag", "dc=east"]);
    let b = Agent::start("node-b", &["-wire", wire, LAN, "-tag", "role=db", "-join", &a.bind.to_string()]);
    assert!(
        b.output.contains("==> Joining cluster...(replay: false)\n    Join completed. Synced with 1 initial agents\n")
    );
    let mut c = Agent::start("c", &["-wire", wire, LAN]);
    let joined = c.swim("join", &[&b.bind.to_string()]);
    assert_eq!((joined.code, &*joined.stdout), (Some(0), "Successfully joined cluster by contacting 1 nodes.\n"));
    for agent in [&a, &b, &c] {
        let members = agent.members_until(|members| count(members, "alive") == 3);
        assert!(members.contains("dc=east,role=web"), "{members}");
    }
    a.wait_for("[INFO] serf: EventMemberJoin: c 127.0.0.1");

    let web = a.swim("members", &["-tag", "role=web", "-name=node-.*"]).stdout;
    assert_eq!(web, format!("node-a  {}  alive  dc=east,role=web\n", a.bind));
    let detailed = a.swim("members", &["-detailed", "-role=db"]).stdout;
    let row = format!("node-b  {}  alive  role=db  Protocol Version: 5  Available Protocol Range: [2, 5]", b.bind);
    assert_eq!(detailed, format!("Deprecation warning: 'Role' has been replaced with 'Tags'\n{row}\n"));

    assert_eq!(c.swim("leave", &[]).code, Some(0));
    assert_eq!(c.ended(), Some(0));
    a.members_until(|members| count(members, "left") == 1);
    a.wait_for("[INFO] serf: EventMemberLeave: c 127.0.0.1");
}

#[test]
fn three_on_the_native_wire() {
    three_join_and_one_leaves("native");
}

#[test]
fn three_on_serfs_wire() {
    three_join_and_one_leaves("serf");
}

#[test]
fn the_killed_are_failed_and_may_return() {
    let mut a = Agent::start("a", &[]);
    let b = Agent::start_reserved("b", &["-join", &a.bind.to_string()]);
    let address = format!("-bind={}", b.bind);
    a.members_until(|members| count(members, "alive") == 2);
    drop(b);
    a.members_until(|members| count(members, "failed") == 1);
    a.wait_for("[INFO] serf: EventMemberFailed: b 127.0.0.1");
    let b = Agent::start("b", &[&address, "-join", &a.bind.to_string()]);
    a.members_until(|members| count(members, "alive") == 2);
    drop(b);
}

#[test]
fn encrypted_agents_find_each_other() {
    for wire in ["native", "serf"] {
        let key = swim(&["keygen"]).stdout;
        let arguments = ["-wire", wire, "-encrypt", key.trim()];
        let a = Agent::start("a", &arguments);
        assert!(a.output.contains("Encrypted: true\n"), "{}", a.output);
        let b = Agent::start("b", &[&arguments[..], &["-join", &a.bind.to_string()]].concat());
        a.members_until(|members| count(members, "alive") == 2);
        drop(b);
    }
}

/// The first row of `rounds` is the cluster without encryption. The other three rows are the steps in which
/// docs/security.md turns encryption on. In each step, the agents restart one after the other with new settings, and
/// still understand those that have not restarted yet.
#[test]
fn a_running_cluster_gets_a_key() {
    let key = swim(&["keygen"]).stdout;
    let encrypt = format!("-encrypt={}", key.trim());
    let (incoming, outgoing) = ("-encrypt-verify-incoming=false", "-encrypt-verify-outgoing=false");
    let rounds: [(&[&str], &str, &str); 4] = [
        (&[], "Encrypted: false\n", ""),
        (&[&encrypt, incoming, outgoing], "Encrypted: NOT YET: plain packets are sent and accepted", "sends plain"),
        (&[&encrypt, incoming], "Encrypted: true, BUT PLAIN PACKETS ARE ACCEPTED", "sends sealed"),
        (&[&encrypt], "Encrypted: true\n", ""),
    ];
    for wire in ["-wire=native", "-wire=serf"] {
        let mut agents = ["a", "b"].map(|name| Agent::start_reserved(name, &[wire, UNHURRIED]));
        for (arguments, banner, warning) in rounds {
            for turn in [0, 1] {
                let address = agents[turn].bind;
                let (bind, join) = (format!("-bind={address}"), format!("-join={}", agents[1 - turn].bind));
                agents[turn].signal("KILL");
                agents[turn].ended();
                let name = ["a", "b"][turn];
                agents[turn] = Agent::start(name, &[arguments, &[wire, UNHURRIED, &bind, &join]].concat());
                assert!(agents[turn].output.contains(banner), "{}", agents[turn].output);
                if !warning.is_empty() {
                    agents[turn].wait_for("ENCRYPTION IS NOT ENFORCED YET");
                    agents[turn].wait_for(warning);
                }
                for agent in &agents {
                    agent.members_until(|members| count(members, "alive") == 2);
                }
            }
        }
        let stranger = Agent::start("stranger", &[wire, UNHURRIED]);
        assert_eq!(stranger.swim("join", &[&agents[0].bind.to_string()]).code, Some(1));
        agents[0].wait_for("The sender is not encrypting");
        assert!(!agents[0].output.contains("NOT ENFORCED"), "{}", agents[0].output);
    }
}

/// Agents with different wire formats cannot join each other, and both report which setting must be changed.
#[test]
fn the_other_wire_format_is_named_in_the_log() {
    let mut a = Agent::start("a", &["-wire=native"]);
    let b = Agent::start("b", &["-wire=serf"]);
    let joined = b.swim("join", &[&a.bind.to_string()]);
    assert_eq!(joined.code, Some(1));
    assert!(joined.stdout.starts_with("Error joining the cluster: 1 error occurred:\n\t* "), "{}", joined.stdout);
    assert!(joined.stdout.contains("Check that -label and -wire match"), "{}", joined.stdout);
    a.wait_for("The sender uses the other wire format. Run 'swim wire'");
}

#[test]
fn a_join_under_a_name_in_use_names_its_owner() {
    let (owner, namesake) = (Agent::start("b", &[]), Agent::start("b", &[]));
    let joined = namesake.swim("join", &[&owner.bind.to_string()]);
    let expected = format!("the name \"b\" is already used by the member at {}\n", owner.bind);
    assert!(joined.code == Some(1) && joined.stdout.contains(&expected), "{joined:?}");
}

/// Finding the wire format takes an attempt in the wrong one. Neither side warns of that.
#[test]
fn a_join_that_finds_the_wire_format_causes_no_warning() {
    let key = "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
    let seed = Agent::start("seed", &[UNHURRIED, "-wire=serf", key]);
    let joiner = Agent::start("joiner", &[UNHURRIED, key, &format!("-join={}", seed.bind)]);
    std::thread::sleep(core::time::Duration::from_millis(2500));
    for mut agent in [seed, joiner] {
        agent.signal("TERM");
        agent.ended();
        assert!(!agent.output.contains("other wire format"), "{}", agent.output);
    }
}

/// Without `-wire`, an agent uses the wire format of the member that it joins.
#[test]
fn the_wire_format_is_taken_over() {
    let a = Agent::start("a", &["-wire=serf"]);
    for (name, join) in [("b", "-join"), ("c", "-retry-join")] {
        let agent = Agent::start(name, &[&format!("{join}={}", a.bind)]);
        for agent in [&a, &agent] {
            agent.members_until(|members| count(members, "alive") == 2);
        }
        assert_eq!(agent.swim("leave", &[]).code, Some(0));
        a.members_until(|members| count(members, "alive") == 1);
    }
}

/// With `-wire=auto`, the agent chooses Serf's wire format if the encryption key has only 16 bytes, because the native
/// format needs 32. `swim info` shows the wire format only if the agent has chosen Serf's format on its own.
#[test]
fn a_chosen_wire_format_is_shown() {
    let (short, long) = ("-encrypt=T9jncgl9mbLus+baTTa7qw==", "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=");
    for (flags, is_shown) in
        [(["-wire=auto", short], true), (["-wire=serf", short], false), (["-wire=auto", long], false)]
    {
        let info = Agent::start("a", &flags).swim("info", &[]).stdout;
        assert_eq!(info.contains("\twire = serf\n"), is_shown, "{flags:?}: {info}");
    }
}

/// If the program is installed under the name `serf`, the agent expects a cluster with Serf's wire format, but can
/// still join a native one. It finds the cluster with `-join`, or with a snapshot like those of Serf,
/// which do not name the wire format.
#[cfg(unix)]
#[test]
fn an_agent_called_serf_joins_a_native_cluster() {
    use std::os::unix::fs::symlink;
    use std::process::Command;

    use crate::support::Directory;

    let a = Agent::start("a", &["-wire=native"]);
    let directory = Directory::new("called-serf");
    let link = directory.path().join("serf");
    symlink(env!("CARGO_BIN_EXE_swim"), &link).unwrap();
    let called_serf = |command: &mut Command| {
        let mut linked = Command::new(&link);
        linked.args(command.get_args());
        *command = linked;
    };
    let snapshot = format!("-snapshot={}", directory.write("snapshot", &format!("alive: a {}\n", a.bind)));
    for (name, flag) in [("b", format!("-join={}", a.bind)), ("c", snapshot)] {
        let agent = Agent::start_with(called_serf, "127.0.0.1", name, &[&flag]);
        for agent in [&a, &agent] {
            agent.members_until(|members| count(members, "alive") == 2);
        }
        assert_eq!(agent.swim("leave", &[]).code, Some(0));
        a.members_until(|members| count(members, "alive") == 1);
    }
}

#[test]
fn joining_in_the_background_works_once_somebody_is_there() {
    let address = reserved();
    let mut a = Agent::start("a", &["-retry-join", &address.to_string(), "-retry-interval=1s"]);
    a.wait_for("[WARN] agent: Join failed: ");
    let _seed = Agent::start("seed", &[&format!("-bind={address}")]);
    a.wait_for("[INFO] agent: Join completed. Synced with 1 initial agents");
}
