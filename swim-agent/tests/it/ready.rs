//! `swim ready`.

use crate::support::{Agent, reserved};

#[test]
fn ready_means_joined() {
    let seed = reserved();
    let (join, key) = (format!("-retry-join={seed}"), "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=");
    let first = Agent::start("first", &[&format!("-bind={seed}"), &join, key]);
    assert_eq!(first.swim("ready", &["-timeout=1m"]).code, Some(0), "it is its own only seed");
    let (joined, mut apart) = (Agent::start("joined", &[&join, key]), Agent::start("apart", &[&join]));
    assert_eq!(joined.swim("ready", &["-timeout=1m", "-members=2"]).code, Some(0));
    apart.wait_for("Join failed");
    for (agent, members, reason) in [(&joined, "-members=3", "2 of 3"), (&apart, "-members=1", "key")] {
        let said = agent.swim("ready", &["-timeout=0s", members]);
        assert!(said.code == Some(1) && said.stdout.contains(reason), "{said:?}");
    }
    drop(first);
    joined.members_until(|members| members.contains("failed"));
    assert_eq!(joined.swim("ready", &["-timeout=0s"]).code, Some(0), "it stays ready");
}
