//! Tests the command `swim top` on a pseudo-terminal.

use crate::support::{Agent, NO_AGENT, command, reserved};
use crate::terminal::OnTerminal;

fn top(rpc: &str) -> OnTerminal {
    OnTerminal::start(command(&["top", &format!("-rpc-addr={rpc}")]), 120, 36)
}

#[test]
fn elsewhere_it_says_what_to_use_instead() {
    let agent = Agent::start("a", &[]);
    let found = agent.swim("top", &[]);
    assert_eq!(found.code, Some(1));
    assert!(found.stdout.starts_with("Error: top needs a terminal"), "{found:?}");
    assert!(found.stdout.contains("`members -watch`"), "{found:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn another_user_sees_the_members() {
    use std::os::fd::AsRawFd as _;
    use std::os::unix::process::CommandExt as _;

    if !rustix::process::geteuid().is_root() {
        return;
    }
    let a = Agent::start("alpha", &[]);
    // The other user may be unable to reach the program by its path.
    let program = std::fs::File::open(env!("CARGO_BIN_EXE_swim")).unwrap();
    let mut command = std::process::Command::new(format!("/proc/self/fd/{}", program.as_raw_fd()));
    command.args(["top", "-rpc-addr", &a.rpc]).uid(65_534).current_dir("/");
    let top = OnTerminal::start(command, 120, 36);
    top.wait_for("alpha");
    let _b = Agent::start("bravo", &[&format!("-join={}", a.bind)]);
    top.wait_for("member-join");
}

#[test]
fn without_an_agent_it_fails_like_any_command() {
    let ended = OnTerminal::start(command(&["top", "-rpc-addr=127.0.0.1:1"]), 80, 24).ended();
    assert_eq!(ended.code, Some(1));
    let said = "Error connecting to Serf agent: dial tcp 127.0.0.1:1: connect: connection refused";
    assert_eq!(ended.output, format!("{said}\r\n{NO_AGENT}\r\n"));
}

/// `top` shows new members and events, notices when the agent stops and returns, and restores the terminal at the end.
#[test]
fn what_happens_is_seen() {
    let mut a = Agent::start("alpha", &["-tag=role=web", &format!("-rpc-addr={}", reserved())]);
    let mut top = top(&a.rpc);
    for word in ["alpha", "role=web", "alive", "self"] {
        top.wait_for(word);
    }
    let b = Agent::start("bravo", &[&format!("-join={}", a.bind)]);
    top.wait_for("bravo");
    top.wait_for("member-join");
    // The round-trip time appears once it is known.
    a.rtt_known("bravo");
    top.wait_for("ms");
    // `top` shows the escape sequence in the payload as text, so that the terminal does not execute it.
    assert_eq!(b.swim("event", &["deploy", "\x1b]0;mine\x07"]).code, Some(0));
    top.wait_for("deploy");
    top.wait_for("\\u{1b}]0;mine\\u{7}");
    assert!(!top.output().contains("\x1b]0;"), "{:?}", top.output());
    // The filter `alpha` hides `bravo`, and clearing the filter shows it again.
    top.forget();
    top.press("/alpha\r");
    top.wait_for("/alpha");
    top.forget();
    top.press("/\x7f\x7f\x7f\x7f\x7f\r");
    top.wait_for("bravo");

    let rpc = a.rpc.clone();
    a.signal("KILL");
    a.ended();
    top.wait_for("LOST");
    top.forget();
    let again = Agent::start("charlie", &[&format!("-rpc-addr={rpc}")]);
    assert_eq!(again.rpc, rpc);
    top.wait_for("charlie");

    top.press("q");
    let ended = top.ended();
    assert_eq!(ended.code, Some(0));
    assert!(ended.is_as_before && ended.output.ends_with("\x1b[?1049l"), "{:?}", ended.output);
}

/// However `top` ends, it restores the terminal.
#[test]
fn every_end_gives_the_terminal_back() {
    let agent = Agent::start("alpha", &[]);
    #[rustfmt::skip]
    let table = [
        // keys or signal       is a signal     exit code
        ("q",                   false,          0),
        ("\x1b",                false,          0),
        ("\x03",                false,          0),
        ("INT",                 true,           0),
        ("TERM",                true,           1),
        ("HUP",                 true,           1),
    ];
    for (what, is_signal, code) in table {
        let mut top = top(&agent.rpc);
        top.wait_for("self");
        if is_signal {
            top.signal(what);
        } else {
            top.press(what);
        }
        let ended = top.ended();
        assert_eq!(ended.code, Some(code), "{what:?}");
        assert!(ended.is_as_before && ended.output.contains("\x1b[?1049l"), "{what:?}: {:?}", ended.output);
    }
}

/// `top` shows that the agent has stopped answering. When the agent continues, `top` shows events again.
#[test]
fn silence_is_seen() {
    let agent = Agent::start("alpha", &[]);
    let top = top(&agent.rpc);
    top.wait_for("self");
    agent.signal("STOP");
    top.wait_for("ANSWER");
    agent.signal("CONT");
    assert_eq!(agent.swim("event", &["awake"]).code, Some(0));
    top.wait_for("awake");
}

#[test]
fn the_problem_of_an_election_is_seen() {
    let a = Agent::start_with_snapshot("a", &["-election=cron:1"]);
    let _b = Agent::start_with_snapshot("b", &["-election=cron:1", &format!("-join={}", a.bind)]);
    a.swim_until("leader", &["cron"], |said| said.stderr.contains("a partition may have two leaders"));
    top(&a.rpc).wait_for("partition");
}
