//! Serf's agent joins ours, and ours joins Serf's, with and without compression. Both then list the same members.

use crate::harness::{Agent, Kind, secs, wait_until, wait_whole};

/// Starts one agent of each kind. Makes the agent of kind `joiner` join the other one, and waits until both list the
/// same members.
pub(crate) fn joins(joiner: Kind, serf_args: &[&str], swim_args: &[&str]) -> [Agent; 2] {
    let serf = Agent::start(Kind::Serf, "one", &[&["-profile=local"], serf_args].concat());
    let swim = Agent::start(Kind::Swim, "two", &[&["-profile=local"], swim_args].concat());
    match joiner {
        Kind::Serf => serf.join(&swim),
        Kind::Swim => swim.join(&serf),
    }
    wait_whole(&[&serf, &swim], secs(15));
    [serf, swim]
}

/// Changes a tag of Serf's agent, and waits until our agent knows it. This checks that our agent understands Serf's
/// datagrams: a join uses a stream, but a tag change is sent in datagrams.
fn tag_change_arrives([serf, swim]: &[Agent; 2]) {
    let output = serf.ask(Kind::Serf, "tags", &["-set", "colour=green"]);
    assert!(output.success, "{}", output.stdout);
    wait_until("the changed tag is known", secs(15), || {
        let members = swim.members()?;
        let row = members.0.get(&serf.name).ok_or("the member is gone")?;
        match row.tags.get("colour") {
            Some(colour) if colour == "green" => Ok(()),
            other => Err(format!("colour is {other:?}")),
        }
    });
}

#[test]
fn swim_joins_serf() {
    tag_change_arrives(&joins(Kind::Swim, &[], &[]));
}

#[test]
fn serf_joins_swim() {
    tag_change_arrives(&joins(Kind::Serf, &[], &[]));
}

#[test]
fn without_compression_on_the_serf_side() {
    tag_change_arrives(&joins(Kind::Swim, &["-disable-compression"], &[]));
}

#[test]
fn without_compression_on_the_swim_side() {
    tag_change_arrives(&joins(Kind::Serf, &[], &["-disable-compression"]));
}

#[test]
fn without_compression_on_both_sides() {
    tag_change_arrives(&joins(Kind::Swim, &["-disable-compression"], &["-disable-compression"]));
}

/// An agent can also join when it starts, with the flag `-join` instead of the command `join`.
#[test]
fn start_up_join() {
    for (first, second) in [(Kind::Serf, Kind::Swim), (Kind::Swim, Kind::Serf)] {
        let first = Agent::start(first, "one", &["-profile=local"]);
        let second = Agent::start(second, "two", &["-profile=local", &format!("-join={}", first.bind)]);
        wait_whole(&[&first, &second], secs(15));
    }
}

/// With `-wire=auto`, which is the default, our agent uses the wire format of the agent that it joins.
#[test]
fn the_wire_format_is_taken_over() {
    // The harness starts our agent with `--wire serf`. The later flag `-wire=auto` overrides that. If
    // `SWIM_INTEROP_BINARY` names another program to test instead of ours, that program has no such flag.
    let wire: &[&str] = if Kind::Swim.is_ours() { &["-wire=auto"] } else { &[] };
    for join in ["-join", "-retry-join"] {
        let serf = Agent::start(Kind::Serf, "one", &["-profile=local"]);
        let join = format!("{join}={}", serf.bind);
        let swim = Agent::start(Kind::Swim, "two", &[&["-profile=local", &join], wire].concat());
        wait_whole(&[&serf, &swim], secs(15));
    }
}

/// Serf answers the first attempt, in the native format, with an encrypted error. That is no reason for a warning.
#[test]
fn an_encrypted_cluster_is_joined_without_a_warning() {
    if !Kind::Swim.is_ours() {
        return; // Only our agent has two wire formats.
    }
    let key = "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";
    let serf = Agent::start(Kind::Serf, "one", &["-profile=local", key]);
    let swim = Agent::start(Kind::Swim, "two", &["-profile=local", key, "-wire=auto", &format!("-join={}", serf.bind)]);
    wait_whole(&[&serf, &swim], secs(15));
    std::thread::sleep(secs(3));
    assert_eq!(swim.log_lines(&["--wire"]), Vec::<String>::new());
}

/// The acks of both agents contain coordinates that the other agent understands, so that Serf's agent can estimate the
/// round-trip time.
#[test]
fn round_trips_are_estimated() {
    let [serf, swim] = joins(Kind::Swim, &[], &[]);
    wait_until("a round trip is known", secs(15), || {
        let output = serf.ask(Kind::Serf, "rtt", &[&swim.name, &serf.name]);
        if output.success && output.stdout.starts_with("Estimated") { Ok(()) } else { Err(output.stdout) }
    });
    assert_eq!(swim.info("serf", "coordinate_resets"), "0");
    assert_eq!(
        serf.log_lines(&["oordinate", "ping version"]),
        Vec::<String>::new(),
        "what our acks carry is understood"
    );
}

/// If an address is unreachable, our agent reports the same error as Serf's, and both clients print it.
#[test]
fn nobody_there() {
    let swim = Agent::start(Kind::Swim, "two", &["-profile=local"]);
    // Nothing listens on this port.
    let nobody = format!("{}:1", swim.bind.ip());
    for program in [Kind::Serf, Kind::Swim] {
        let output = swim.ask(program, "join", &[&nobody]);
        assert!(!output.success, "{program:?} join of an unused port succeeded");
        for part in ["Error joining the cluster: 1 error occurred:", "Failed to join", "connection refused"] {
            assert!(output.stdout.contains(part), "{program:?} join: no {part:?} in {:?}", output.stdout);
        }
    }
}
