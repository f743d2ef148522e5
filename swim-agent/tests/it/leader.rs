//! `swim leader`, and the page and the metrics of an election.

use core::time::Duration;
use std::thread;
use std::time::Instant;

use crate::metrics::ask;
use crate::support::{Agent, Directory, PATIENCE, Running, swim};

const FLAGS: [&str; 2] = ["-election=cron:3", "-metrics-addr=127.0.0.1:0"];

fn get(agent: &Agent, path: &str) -> String {
    ask(agent.banner("Metrics"), &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"))
}

/// Waits until one agent leads, and all others name it. Returns its place and its token.
fn settled(agents: &[Agent]) -> (usize, u64) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let answers = Vec::from_iter(agents.iter().map(|agent| agent.swim("leader", &["cron"])));
        if let Some(place) = answers.iter().position(|said| said.code == Some(0)) {
            let followers = answers.iter().filter(|it| it.code == Some(2) && it.stdout.trim() == agents[place].name);
            let is_served = get(&agents[place], "/leader/cron").starts_with("HTTP/1.1 200")
                && get(&agents[place], "/metrics").contains("swim_leader{election=\"cron\"} 1");
            if followers.count() == agents.len() - 1 && is_served {
                return (place, answers[place].stdout.trim().parse().unwrap());
            }
        }
        assert!(Instant::now() < deadline, "{answers:?}");
        thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn one_agent_leads_and_another_takes_over_with_a_higher_token() {
    let a = Agent::start_with_snapshot("a", &FLAGS);
    let said = a.swim("leader", &["cron"]);
    assert!(said.code == Some(3) && said.stdout.contains("1 of 3"), "{said:?}");
    assert!(get(&a, "/leader/cron").starts_with("HTTP/1.1 503"));
    assert!(get(&a, "/metrics").contains("swim_elections_without_leader 1\n"));
    assert_eq!(a.swim("leader", &["other"]).code, Some(1));
    assert!(get(&a, "/leader/other").starts_with("HTTP/1.1 404"));

    let join = format!("-join={}", a.bind);
    let mut agents = vec![a];
    agents.extend(["b", "c"].map(|name| Agent::start_with_snapshot(name, &[FLAGS[0], FLAGS[1], &join])));
    let (place, token) = settled(&agents);
    agents.remove(place);
    assert!(settled(&agents).1 > token);
}

#[test]
#[cfg(unix)]
fn a_paused_agent_is_not_waited_for() {
    let a = Agent::start_with_snapshot("a", &FLAGS);
    a.signal("STOP");
    let mut check = Running::start(&["leader", &format!("-rpc-addr={}", a.rpc), "cron"]);
    // With the usual limit of 10 s, the command would get its answer.
    thread::sleep(Duration::from_secs(8));
    a.signal("CONT");
    assert!(check.ended() == Some(1) && check.output.contains("i/o timeout"), "{}", check.output);
}

#[test]
fn serfs_wire_is_named_as_the_reason() {
    let said =
        Agent::start_with_snapshot("a", &["-election=cron:1", "-wire=serf"]).swim("leader", &["-format=json", "cron"]);
    let document: serde_json::Value = serde_json::from_str(&said.stdout).unwrap();
    assert!(said.code == Some(3) && document["reason"].as_str().unwrap().contains("Serf's wire"), "{said:?}");
}

#[test]
fn why_the_job_does_not_run_is_said_once_on_each_output() {
    let a = Agent::start_with_snapshot("a", &FLAGS);
    for (election, code) in [("cron", 3), ("other", 1)] {
        let said = a.swim("leader", &[election]);
        assert!(said.code == Some(code) && said.stderr == said.stdout, "{said:?}");
        assert_eq!(a.swim("leader", &["-format=json", election]).stderr, said.stdout);
        let mut on_one_pipe = Running::start(&["leader", &format!("-rpc-addr={}", a.rpc), election]);
        on_one_pipe.ended();
        assert_eq!(on_one_pipe.output, said.stdout);
    }
}

#[test]
fn too_many_participants_are_reported_and_still_elect() {
    let a = Agent::start_with_snapshot("a", &["-election=cron:1", FLAGS[1]]);
    assert_eq!(a.swim_until("leader", &["cron"], |said| said.code == Some(0)).stderr, "");
    assert!(get(&a, "/metrics").contains("swim_elections_with_problem 0\n"));
    let b = Agent::start_with_snapshot("b", &["-election=cron:1", &format!("-join={}", a.bind)]);
    let problem = "2 members take part, but the size is 1";
    a.swim_until("leader", &["cron"], |said| {
        let is_served =
            get(&a, "/metrics").contains("swim_elections_with_problem 1\n") && get(&a, "/status").contains(problem);
        matches!(said.code, Some(0 | 2)) && said.stderr.contains(problem) && is_served
    });
    for agent in [&a, &b] {
        let mut on_one_pipe = Running::start(&["leader", &format!("-rpc-addr={}", agent.rpc), "cron"]);
        let leads = on_one_pipe.ended() == Some(0);
        assert_eq!(on_one_pipe.output.trim().parse::<u64>().is_ok(), leads, "{}", on_one_pipe.output);

        let mut as_json = Running::start(&["leader", &format!("-rpc-addr={}", agent.rpc), "-format=json", "cron"]);
        as_json.ended();
        assert!(serde_json::from_str::<serde_json::Value>(&as_json.output).is_ok(), "{}", as_json.output);
    }
}

#[test]
fn a_failed_member_with_a_larger_size_is_named_until_it_is_removed() {
    let a = Agent::start_with_snapshot("a", &FLAGS);
    let join = format!("-join={}", a.bind);
    let spare = Agent::start_with_snapshot("spare", &["-election=cron:5", &join]);
    let agents = [a, Agent::start_with_snapshot("b", &[FLAGS[0], FLAGS[1], &join])];
    for agent in &agents {
        agent.swim_until("leader", &["cron"], |said| said.stderr.contains("spare uses different settings"));
    }
    drop(spare);
    for agent in &agents {
        // An agent also counts two if it has heard of the spare, but not yet of the other agent.
        let is_failed = |text: &str| text.contains("2 of 5") && text.contains(r#""alive": false"#);
        let said = agent.swim_until("leader", &["-format=json", "cron"], |said| is_failed(&said.stdout));
        let document: serde_json::Value = serde_json::from_str(&said.stdout).unwrap();
        assert!(document["reason"].as_str().unwrap().contains("spare. Run 'swim force-leave'"), "{said:?}");
        assert_eq!(document["voters"][2], serde_json::json!({"name": "spare", "alive": false, "size": 5}));
    }
    agents[0].swim("force-leave", &["spare"]);
    settled(&agents);
}

#[test]
fn failed_surplus_participants_are_named_until_they_are_removed() {
    let a = Agent::start_with_snapshot("a", &["-election=cron:1"]);
    let b = Agent::start_with_snapshot("b", &["-election=cron:1", &format!("-join={}", a.bind)]);
    a.swim_until("leader", &["cron"], |said| matches!(said.code, Some(0 | 2)) && said.stderr.contains("2 members"));
    drop(b);
    let said = a.swim_until("leader", &["cron"], |said| said.stdout.contains("1 of 2"));
    assert!(said.stdout.contains("than the size allows: b. Run 'swim force-leave'"), "{said:?}");
    a.swim("force-leave", &["b"]);
    a.swim_until("leader", &["cron"], |said| said.code == Some(0));
}

#[test]
fn an_election_needs_a_snapshot() {
    let said = swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", FLAGS[0]]);
    assert!(said.code == Some(1) && said.stdout.contains("'cron' needs a snapshot"), "{said:?}");
}

#[test]
fn the_default_check_of_haproxy_is_answered() {
    let a = Agent::start("a", &["-dev", "-election=own:1", FLAGS[0], FLAGS[1]]);
    let check = |path: &str| ask(a.banner("Metrics"), &format!("OPTIONS {path} HTTP/1.0\r\n\r\n"));
    assert!(check("/leader/cron").starts_with("HTTP/1.0 503"));
    assert!(check("/ready").starts_with("HTTP/1.0 200"));
    a.swim_until("leader", &["own"], |_| check("/leader/own").starts_with("HTTP/1.0 200"));
}

#[test]
fn a_reload_names_what_needs_a_restart() {
    let directory = Directory::new("reload");
    let mut a = Agent::start_with_snapshot(
        "a",
        &["-config-file", &directory.write("a.json", r#"{"broadcast_timeout": "1ms"}"#)],
    );
    let changed = r#"{"broadcast_timeout": "1ms", "elections": ["cron:3"], "label": "secret", "tags": {"a": "b"}}"#;
    directory.write("a.json", changed);
    a.signal("HUP");
    a.wait_for("setting elections applies only after a restart");
    a.wait_for("setting label applies only after a restart");
    assert!(a.output.matches("after a restart").count() == 2 && !a.output.contains("secret"), "{}", a.output);
}
