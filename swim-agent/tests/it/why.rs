//! `swim why`.

use std::fs;

use serde_json::Value;
use swim_tokio::swim_core::node::trace::Replay;
use swim_tokio::swim_core::wire::keyring::Keyring;

use crate::support::{Agent, Directory};

fn why(agent: &Agent, arguments: &[&str]) -> Value {
    let said = agent.swim("why", &[&["-format=json"], arguments].concat());
    serde_json::from_str(&said.stdout).unwrap_or_else(|_| panic!("{said:?}"))
}

#[test]
fn any_agent_explains_a_pause() {
    let directory = Directory::new("why");
    let (saved, recording) = (directory.path().join("saved"), directory.path().join("recording"));
    let mut a = Agent::start("a", &[&format!("-record={}", recording.display())]);
    let join = format!("-join={}", a.bind);
    let (b, c) = (Agent::start("b", &[&join]), Agent::start("../c", &[&join]));
    let all_see = |agents: &[&Agent]| {
        agents.iter().for_each(|it| _ = it.members_until(|list| list.matches("alive").count() == agents.len()))
    };
    all_see(&[&a, &b, &c]);
    let misspelt = a.swim("why", &["nobody"]);
    assert!(misspelt.code == Some(1) && misspelt.stdout.contains("No member is called"), "{misspelt:?}");
    c.signal("STOP");
    all_see(&[&a, &b]);
    let meanwhile = why(&a, &["../c"]);
    assert!(meanwhile["cause"] == "hung" && meanwhile["unasked"]["../c"] == "it is not alive", "{meanwhile}");
    c.signal("CONT");

    let config = directory.write("d.json", r#"{"disable_journal_sharing": true}"#);
    let d = Agent::start("d", &[&join, &format!("-config-file={config}")]);
    all_see(&[&a, &b, &c, &d]);
    for agent in [&a, &b, &c, &d] {
        let said = why(agent, &["../c"]);
        assert_eq!(said["cause"], "paused", "{said}");
    }
    let list = why(&a, &[&format!("-save={}", saved.display())]);
    assert!(list["failures"].as_array().unwrap().iter().any(|it| it["cause"] == "paused"), "{list}");
    assert_eq!(list["unasked"]["d"], "it keeps no journal, or does not share it");
    assert!(saved.join("___c-1.journal").exists());

    a.swim("leave", &[]);
    a.ended();
    Replay::new(&fs::read(recording).unwrap(), Keyring::new(), None)
        .unwrap()
        .run()
        .expect("requests and answers replay");
}

#[test]
fn on_serfs_wire_nobody_is_asked() {
    let a = Agent::start("a", &["-wire=serf"]);
    let b = Agent::start("b", &["-wire=serf", &format!("-join={}", a.bind)]);
    b.members_until(|list| list.matches("alive").count() == 2);
    assert_eq!(why(&b, &[])["unasked"]["a"], "Serf's wire format carries no journals");
}
