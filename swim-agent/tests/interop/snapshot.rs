//! Serf's agent can rejoin a cluster with a snapshot that our agent has written, and the other way round.

use crate::harness::{Agent, Kind, secs, wait_status, wait_until, wait_whole};

const PATH: &str = "snapshot";

/// Starts two agents of kind `writer` in one cluster. The second agent writes a snapshot file, which contains both
/// agents when this function returns.
fn written(writer: Kind, args: &[&str]) -> [Agent; 2] {
    let stays = Agent::start(writer, "stays", &["-profile=local"]);
    let snapshot = format!("-snapshot={PATH}");
    let moves = Agent::start(writer, "moves", &[&["-profile=local", &snapshot], args].concat());
    moves.join(&stays);
    wait_whole(&[&stays, &moves], secs(15));
    wait_until("the snapshot names both", secs(10), || {
        if writer == Kind::Serf {
            // Send an event, because Serf writes the snapshot to the file only when it adds a record, and at most every
            // half second.
            moves.ask(Kind::Serf, "event", &["news"]);
        }
        let text = moves.file(PATH);
        let lines = [&stays, &moves].map(|agent| format!("alive: {} {}\n", agent.name, agent.bind));
        if lines.iter().all(|line| text.contains(line)) { Ok(()) } else { Err(text) }
    });
    [stays, moves]
}

/// Kills an agent of kind `writer`, and starts an agent of the other kind in its place. The new agent rejoins the
/// cluster with nothing but the snapshot, without a seed.
fn taken_over(writer: Kind) {
    let [stays, mut moves] = written(writer, &[]);
    moves.kill();
    wait_status(&stays, "moves", "failed", secs(30));
    moves.restart_as(writer.other());
    wait_whole(&[&stays, &moves], secs(20));
    // Then an agent of kind `writer` takes over again. It can read what the other agent has appended to the snapshot.
    moves.kill();
    wait_status(&stays, "moves", "failed", secs(30));
    moves.restart_as(writer);
    wait_whole(&[&stays, &moves], secs(20));
}

#[test]
fn swim_reads_what_serf_wrote() {
    taken_over(Kind::Serf);
}

#[test]
fn serf_reads_what_swim_wrote() {
    taken_over(Kind::Swim);
}

/// An agent of kind `writer` leaves the cluster, and an agent of the other kind takes its place. The new agent rejoins
/// from the snapshot only if `-rejoin` is set.
fn after_a_leave(writer: Kind, rejoin: bool) {
    let args: &[&str] = if rejoin { &["-rejoin"] } else { &[] };
    let [stays, mut moves] = written(writer, args);
    moves.ask(writer, "leave", &[]);
    moves.wait_exit(secs(20));
    wait_status(&stays, "moves", "left", secs(20));
    let text = moves.file(PATH);
    assert!(text.lines().any(|line| line == "leave"), "{text}");
    moves.restart_as(writer.other());
    if rejoin {
        wait_whole(&[&stays, &moves], secs(20));
        return;
    }
    std::thread::sleep(secs(3));
    let members = moves.members().expect("the agent answers");
    assert_eq!(members.status("stays"), "none", "{members:?}");
    assert_eq!(stays.members().expect("the agent answers").status("moves"), "left");
}

#[test]
fn a_leave_of_serf_is_respected() {
    after_a_leave(Kind::Serf, false);
}

#[test]
fn a_leave_of_swim_is_respected() {
    after_a_leave(Kind::Swim, false);
}

#[test]
fn back_after_a_leave_of_serf() {
    after_a_leave(Kind::Serf, true);
}

#[test]
fn back_after_a_leave_of_swim() {
    after_a_leave(Kind::Swim, true);
}
