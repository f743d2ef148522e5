//! The life of an agent, from its start to its exit code.
#![cfg(unix)]

use std::process::Command;

use crate::support::{Agent, Directory, NO_LEAVE, STARTING, name_serf};

#[test]
fn the_banner_comes_before_the_log() {
    let mut agent = Agent::start("bb", &["-log-level=debug"]);
    agent.wait_for("[INFO] serf: EventMemberJoin: bb 127.0.0.1");
    let (bind, rpc) = (agent.bind, &agent.rpc);
    let banner = format!(
        "{STARTING}\
         ==> Serf agent running!\n\
         \x20                     Node name: 'bb'\n\
         \x20                     Bind addr: '{bind}'\n\
         \x20                      RPC addr: '{rpc}'\n\
         \x20                     Encrypted: false\n\
         \x20                      Snapshot: false\n\
         \x20                       Profile: local\n\
         \x20   Message Compression Enabled: true\n\
         \x20                      Protocol: native, unless it joins a Serf cluster\n\
         \x20                        Web UI: off (needs -metrics-addr)\n\
         \n\
         ==> Log data will now stream in as it occurs:\n\
         \n\
         \x20   20"
    );
    assert!(agent.output.starts_with(&banner), "{}", agent.output);
    assert!(agent.output.contains("[INFO] agent: Serf agent starting\n"), "{}", agent.output);
}

#[test]
fn the_banner_shows_the_protocol_and_the_web_ui() {
    for wire in ["native", "serf"] {
        let agent = Agent::start("a", &["-wire", wire, "-metrics-addr=127.0.0.1:0"]);
        for line in [format!(" Protocol: {wire}\n"), format!(" Web UI: 'http://{}/'\n", agent.banner("Metrics"))] {
            assert!(agent.output.contains(&line), "{}", agent.output);
        }
    }
}

#[test]
fn the_banner_is_serfs_under_its_name() {
    let agent = Agent::start_with(name_serf, "127.0.0.1", "bb", &["-metrics-addr=127.0.0.1:0"]);
    let start = "==> Starting Serf agent...\n==> Starting Serf agent RPC...\n==> Serf agent running!\n";
    let (banner, _) = agent.output.split_once("==> Log data").unwrap();
    assert!(banner.starts_with(start) && banner.contains(" Wire format: serf\n"), "{banner}");
    assert!(!banner.contains("Protocol") && !banner.contains("Web UI"), "{banner}");
}

#[test]
fn dev_says_what_to_type_next() {
    let agent = Agent::start("first", &["-dev"]);
    let bind = agent.bind;
    assert!(agent.output.contains(&format!(" -join={bind}\n")), "{}", agent.output);
    assert!(agent.output.contains(&format!(" members -rpc-addr={}\n", agent.rpc)), "{}", agent.output);
}

/// With `-dev`, the agent prints a command that starts a second member. This command contains the label of the first
/// member, because members with different labels cannot join each other.
#[test]
fn dev_repeats_the_label() {
    for (label, typed) in [("blue", " -label=blue "), ("it's $blue", r" -label='it'\''s $blue' ")] {
        let agent = Agent::start("first", &["-dev", "-label", label]);
        assert!(agent.output.contains(typed), "{}", agent.output);
    }
}

#[test]
fn dev_on_a_socket() {
    let agent = Agent::start_on_socket("first", &["-dev"]);
    let rpc = &agent.rpc;
    assert!(agent.output.contains(&format!(" -rpc-addr={rpc}-second -join={}\n", agent.bind)), "{}", agent.output);
    assert!(agent.output.contains(&format!(" members -rpc-addr={rpc}\n")), "{}", agent.output);
}

#[test]
fn interrupt_leaves_and_ends_well() {
    let mut agent = Agent::start("a", &[]);
    agent.signal("INT");
    assert_eq!(agent.ended(), Some(0), "{}", agent.output);
    assert!(agent.output.contains("==> Caught signal: interrupt\n==> Gracefully shutting down agent...\n"));
    assert!(agent.output.contains("[INFO] agent: requesting graceful leave from Serf"));
    assert!(agent.output.contains("[INFO] agent: shutdown complete"));
}

#[test]
fn terminate_can_end_at_once() {
    let mut agent = Agent::start("a", &[NO_LEAVE]);
    agent.signal("TERM");
    assert_eq!(agent.ended(), Some(1), "{}", agent.output);
    assert!(agent.output.contains("==> Caught signal: terminated\n"));
    assert!(!agent.output.contains("Gracefully"));
}

/// The agent ignores these signals, which end most programs. Serf's agent ignores them too, like every Go program.
#[test]
fn other_signals_are_ignored() {
    let agent = Agent::start("a", &[]);
    for signal in ["USR2", "ALRM", "VTALRM", "PROF", "IO", "XCPU", "XFSZ"] {
        agent.signal(signal);
        assert_eq!(agent.swim("members", &[]).code, Some(0), "{signal}");
    }
}

#[test]
fn settings_turn_the_signals_round() {
    let directory = Directory::new("signals");
    let file = directory.write("a.json", r#"{"leave_on_terminate": true, "skip_leave_on_interrupt": true}"#);
    let mut terminated = Agent::start("a", &["-config-file", &file]);
    terminated.signal("TERM");
    assert_eq!(terminated.ended(), Some(0), "{}", terminated.output);
    let mut interrupted = Agent::start("a", &["-config-file", &file]);
    interrupted.signal("INT");
    assert_eq!(interrupted.ended(), Some(1), "{}", interrupted.output);
}

#[test]
fn a_second_signal_stops_waiting() {
    let ends_early = || {
        // An agent that is alone would not wait.
        let other = Agent::start("b", &[]);
        let mut agent = Agent::start("a", &[&format!("-join={}", other.bind)]);
        agent.signal("INT");
        agent.wait_for("Gracefully shutting down agent...");
        agent.signal("INT");
        agent.ended() == Some(1)
    };
    // If the machine stalls, the agent may have left before it receives the second signal. So try several times.
    assert!((0..5).any(|_| ends_early()));
}

#[test]
fn leave_command_ends_the_agent_well() {
    let mut agent = Agent::start("a", &[]);
    let left = agent.swim("leave", &[]);
    assert_eq!((left.code, &*left.stdout), (Some(0), "Graceful leave complete\n"));
    assert_eq!(agent.ended(), Some(0), "{}", agent.output);
}

#[test]
fn hangup_reloads_level_and_tags() {
    let directory = Directory::new("reload");
    let file = directory.write("a.json", r#"{"tags": {"role": "web"}}"#);
    let mut agent = Agent::start("a", &["-config-file", &file, "-tag", "dc=east"]);
    agent.members_until(|members| members.ends_with("dc=east,role=web\n"));
    directory.write("a.json", r#"{"tags": {"role": "db"}, "log_level": "err"}"#);
    agent.signal("HUP");
    agent.wait_for("==> Caught signal: hangup\n==> Reloading configuration...\n");
    agent.members_until(|members| members.ends_with("dc=east,role=db\n"));
    // If the configuration file is damaged, a reload changes nothing, so the log level is still `err`. Forget the
    // output so far, because it may contain INFO lines from before the level was changed to `err`.
    directory.write("a.json", "{");
    agent.signal("HUP");
    agent.wait_for("==> Failed to reload configs\n");
    agent.forget();
    assert_eq!(agent.swim("members", &[]).code, Some(0));
    agent.signal("HUP");
    agent.wait_for("==> Failed to reload configs\n");
    assert!(agent.output.contains("unexpected EOF"), "{}", agent.output);
    assert!(!agent.output.contains("Accepted client"), "still logs INFO:\n{}", agent.output);
    assert!(agent.swim("members", &[]).stdout.ends_with("dc=east,role=db\n"));
}

/// If the new tags are too long, a reload reports this at every log level, and the current tags stay.
#[test]
fn hangup_reports_tags_that_are_too_long() {
    let directory = Directory::new("reload-long-tags");
    let file = directory.write("a.json", r#"{"tags": {"role": "web"}}"#);
    let mut agent = Agent::start("a", &["-config-file", &file, "-log-level=err"]);
    directory.write("a.json", &format!(r#"{{"tags": {{"role": "{}"}}}}"#, "x".repeat(600)));
    agent.signal("HUP");
    agent.wait_for("==> Failed to update tags: Encoded length of tags exceeds limit of 512 bytes\n");
    assert!(agent.swim("members", &[]).stdout.ends_with("role=web\n"));
}

/// While a configuration file cannot be read, for example because its disk does not respond, the agent remains a
/// member, and handles requests and signals. A second reload waits for the first one.
#[test]
fn hangup_does_not_stop_the_agent() {
    let directory = Directory::new("reload-slow");
    let file = directory.write("a.json", "{}");
    let mut agent = Agent::start("a", &["-config-file", &file]);
    // Reading a named pipe blocks until another process writes to it.
    std::fs::remove_file(&file).unwrap();
    assert!(Command::new("mkfifo").arg(&file).status().unwrap().success());
    agent.signal("HUP");
    agent.wait_for("==> Reloading configuration...\n");
    agent.signal("HUP");
    agent.wait_for_several(2, "==> Caught signal: hangup\n");
    for (reloads, role) in [(1, "web"), (2, "db")] {
        agent.wait_for_several(reloads, "==> Reloading configuration...\n");
        assert_eq!(agent.swim("members", &[]).code, Some(0));
        directory.write("a.json", &format!(r#"{{"tags": {{"role": "{role}"}}}}"#));
        agent.members_until(|members| members.ends_with(&format!("role={role}\n")));
    }
    agent.signal("HUP");
    agent.wait_for_several(3, "==> Reloading configuration...\n");
    agent.signal("TERM");
    assert_eq!(agent.ended(), Some(0), "{}", agent.output);
}

/// If there is a tags file, the configuration must not contain tags. A reload reports such tags as an error, in the
/// same way as a start does, and ignores them.
#[test]
fn hangup_says_that_tags_are_not_taken_over() {
    let directory = Directory::new("reload-tags");
    let file = directory.write("a.json", "{}");
    let tags = directory.write("tags", r#"{"role": "web"}"#);
    let mut agent = Agent::start("a", &["-config-file", &file, "-tags-file", &tags]);
    directory.write("a.json", r#"{"tags": {"role": "db"}}"#);
    agent.signal("HUP");
    agent.wait_for("==> Tags config not allowed while using tag files\n");
    assert!(agent.swim("members", &[]).stdout.ends_with("role=web\n"));
}

/// If a reload finds a newly configured tags file, the agent uses the file only from the next start on. Until then, the
/// tags do not change.
#[test]
fn hangup_leaves_tags_to_a_new_file() {
    let directory = Directory::new("reload-tags-file");
    let file = directory.write("a.json", r#"{"tags": {"role": "web"}}"#);
    let mut agent = Agent::start("a", &["-config-file", &file]);
    let tags = directory.write("tags", r#"{"role": "db"}"#);
    directory.write("a.json", &format!(r#"{{"tags": {{"role": "db"}}, "tags_file": "{tags}"}}"#));
    agent.signal("HUP");
    agent.wait_for("==> Tags config not allowed while using tag files\n");
    assert!(agent.swim("members", &[]).stdout.ends_with("role=web\n"));
}

#[test]
fn retry_join_gives_up_in_the_end() {
    let mut agent = Agent::start("a", &["-retry-join=127.0.0.1:1", "-retry-interval=1s", "-retry-max=1"]);
    assert_eq!(agent.ended(), Some(1), "{}", agent.output);
    assert_eq!(agent.output.matches("agent: joining: [127.0.0.1:1] replay: false").count(), 2, "{}", agent.output);
    assert!(agent.output.contains(", retrying in 1s"), "{}", agent.output);
    assert!(agent.output.contains("[ERR] agent: maximum retry join attempts made, exiting"), "{}", agent.output);
}
