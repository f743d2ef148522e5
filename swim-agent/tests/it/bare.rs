//! The core's example `bare`, and agents beside members with other settings.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::support::{Agent, Directory, reserved};

/// An example of the core.
pub(crate) fn example(name: &str) -> Command {
    let built = Path::new(env!("CARGO_BIN_EXE_swim")).with_file_name("examples").join(name);
    if built.exists() {
        return Command::new(built);
    }
    // Only `cargo test --workspace` builds the examples of other packages.
    let cargo = |verb| {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args([verb, "--quiet", "--offline", "--package=swim-core", "--example", name]);
        cargo
    };
    assert!(cargo("build").status().unwrap().success());
    cargo("run")
}

/// Is killed when it is dropped.
struct Bare(Child);

impl Bare {
    fn start(state: &Directory, arguments: &[&str]) -> Self {
        let mut bare = example("bare");
        bare.arg("bare").args(arguments).env("STATE", state.path());
        Self(bare.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Bare {
    fn drop(&mut self) {
        let _may_have_ended = self.0.kill();
        let _status = self.0.wait();
    }
}

fn wait_until_bare_is(agent: &Agent, status: &str) {
    agent.members_until(|members| members.lines().any(|line| line.starts_with("bare ") && line.contains(status)));
}

#[test]
fn the_example_survives_a_key_rotation_and_a_kill_and_then_leaves() {
    const OLD: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
    const NEW: &str = "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";
    let state = Directory::new("bare");
    let agents_keys = state.write("agent.json", &format!(r#"["{OLD}"]"#));
    let agent = Agent::start("a", &["-profile=lan", &format!("-keyring-file={agents_keys}")]);
    let keys = state.write("keys", &format!("{OLD}\n"));
    let bare = Bare::start(&state, &[&reserved().to_string(), &agent.bind.to_string()]);
    wait_until_bare_is(&agent, "alive");

    for step in [format!("-install={NEW}"), format!("-use={NEW}"), format!("-remove={OLD}")] {
        let done = agent.swim("keys", &[&step]);
        assert_eq!(done.code, Some(0), "{}{}", done.stdout, done.stderr);
    }
    assert_eq!(std::fs::read_to_string(keys).unwrap(), format!("{NEW}\n"));
    drop(bare);
    wait_until_bare_is(&agent, "failed");

    // At another address and without seeds, only the snapshot leads back to the cluster.
    let mut bare = Bare::start(&state, &[&reserved().to_string()]);
    wait_until_bare_is(&agent, "alive");
    drop(bare.0.stdin.take());
    wait_until_bare_is(&agent, "left");
    assert!(bare.0.wait().unwrap().success());
}

#[test]
fn members_with_different_tolerances_both_say_so_once() {
    let mut lan = Agent::start("lan", &["-profile=lan"]);
    let join = format!("-join={}", lan.bind);
    let mut local = Agent::start("local", &[&join]);
    lan.wait_for("local has a stall tolerance of 500 ms, but this agent has 3000 ms");
    local.wait_for("lan has a stall tolerance of 3000 ms, but this agent has 500 ms");

    assert_eq!(local.swim("join", &[&lan.bind.to_string()]).code, Some(0));
    for mut agent in [lan, local] {
        agent.signal("TERM");
        agent.ended();
        assert_eq!(agent.output.matches("has a stall tolerance").count(), 1, "{}", agent.output);
    }
}
