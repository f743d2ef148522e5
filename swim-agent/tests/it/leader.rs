//! `swim leader`, and the page and the metrics of an election.

use core::time::Duration;
use std::thread;
use std::time::Instant;

use crate::metrics::ask;
use crate::support::{Agent, PATIENCE};

const FLAGS: [&str; 2] = ["-election=cron:3", "-metrics-addr=127.0.0.1:0"];

fn get(agent: &Agent, path: &str) -> String {
    ask(agent.banner("Metrics"), &format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n"))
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
    let a = Agent::start("a", &FLAGS);
    let said = a.swim("leader", &["cron"]);
    assert!(said.code == Some(3) && said.stdout.contains("1 of 3"), "{said:?}");
    assert!(get(&a, "/leader/cron").starts_with("HTTP/1.1 503"));
    assert!(get(&a, "/metrics").contains("swim_elections_without_leader 1\n"));
    assert_eq!(a.swim("leader", &["other"]).code, Some(1));
    assert!(get(&a, "/leader/other").starts_with("HTTP/1.1 404"));

    let join = format!("-join={}", a.bind);
    let mut agents = vec![a];
    agents.extend(["b", "c"].map(|name| Agent::start(name, &[FLAGS[0], FLAGS[1], &join])));
    let (place, token) = settled(&agents);
    agents.remove(place);
    assert!(settled(&agents).1 > token);
}

#[test]
fn serfs_wire_is_named_as_the_reason() {
    let said = Agent::start("a", &["-election=cron:1", "-wire=serf"]).swim("leader", &["-format=json", "cron"]);
    let document: serde_json::Value = serde_json::from_str(&said.stdout).unwrap();
    assert!(said.code == Some(3) && document["reason"].as_str().unwrap().contains("Serf's wire"), "{said:?}");
}
