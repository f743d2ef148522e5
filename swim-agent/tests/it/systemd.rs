//! Tests the systemd unit and the configuration in `dist/`, and what the agent reports to systemd.
#![cfg(target_os = "linux")]

use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::{Agent, Directory, PATIENCE, Running, run};

fn dist(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("dist").join(name)
}

#[test]
fn systemd_hears_of_start_reload_and_stop() {
    let directory = Directory::new("notify");
    let path = directory.path().join("socket");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let heard = || {
        let mut datagram = [0; 100];
        let len = socket.recv(&mut datagram).unwrap();
        String::from_utf8(datagram[..len].to_vec()).unwrap()
    };
    let mut agent = Agent::start_with(|command| _ = command.env("NOTIFY_SOCKET", &path), "127.0.0.1", "a", &[]);
    assert_eq!(heard(), "READY=1");
    assert_eq!(agent.swim("members", &[]).code, Some(0));
    agent.signal("HUP");
    let reloading = heard();
    assert!(reloading.starts_with("RELOADING=1\nMONOTONIC_USEC="), "{reloading}");
    assert_eq!(heard(), "READY=1");
    agent.signal("INT");
    assert_eq!(heard(), "STOPPING=1");
    assert_eq!(agent.ended(), Some(0), "{}", agent.output);
}

/// An agent whose first join fails never tells systemd that it is ready.
#[test]
fn systemd_hears_nothing_of_a_start_that_fails() {
    let directory = Directory::new("notify-failed");
    let path = directory.path().join("socket");
    let socket = UnixDatagram::bind(&path).unwrap();
    let mut command =
        crate::support::command(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", "-join=127.0.0.1:1"]);
    command.env("NOTIFY_SOCKET", &path);
    assert_eq!(run(command).code, Some(1));
    socket.set_nonblocking(true).unwrap();
    let mut datagram = [0; 100];
    let mut heard = Vec::new();
    while let Ok(len) = socket.recv(&mut datagram) {
        heard.push(String::from_utf8(datagram[..len].to_vec()).unwrap());
    }
    assert!(!heard.contains(&"READY=1".to_owned()), "{heard:?}");
}

/// The agent can reload its configuration during the first join, but tells systemd that it is ready only after that
/// join.
#[test]
fn a_reload_does_not_make_it_ready() {
    let directory = Directory::new("notify-early");
    let path = directory.path().join("socket");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    // This seed accepts connections but never answers, so the join does not end.
    let seed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let join = format!("-join={}", seed.local_addr().unwrap());
    let mut command = crate::support::command(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &join]);
    command.env("NOTIFY_SOCKET", &path);
    let mut agent = Running::spawn(command);
    agent.wait_for("==> Joining cluster...");
    agent.signal("HUP");
    agent.wait_for("==> Reloading configuration...");
    agent.signal("TERM");
    assert_eq!(agent.ended(), Some(0), "{}", agent.output);
    let mut datagram = [0; 100];
    let len = socket.recv(&mut datagram).unwrap();
    assert_eq!(datagram[..len].escape_ascii().to_string(), "STOPPING=1");
}

/// A program that a handler starts must not report its own state to the agent's supervisor.
#[test]
fn handlers_do_not_inherit_the_socket() {
    let handler = "-event-handler=member-join=echo \"[$NOTIFY_SOCKET$WATCHDOG_USEC$KEPT]\"";
    let variables = [("NOTIFY_SOCKET", "/nonexistent/socket"), ("WATCHDOG_USEC", "1"), ("KEPT", "kept")];
    let supervised = |command: &mut Command| _ = command.envs(variables);
    Agent::start_with(supervised, "127.0.0.1", "a", &["-log-level=debug", handler]).wait_for("script output: [kept]");
}

/// An agent starts with the configuration in `dist/`. The test changes only the file paths in it, and adds tags.
#[test]
fn the_first_configuration_works() {
    let directory = Directory::new("dist");
    let text = std::fs::read_to_string(dist("swim.json")).unwrap();
    assert!(text.contains("\"/var/lib/swim/"), "{text}");
    directory.write("swim.json", &text.replace("/var/lib/swim/", ""));
    directory.write("tags.json", r#"{"tags": {"role": "web"}}"#);
    let agent = Agent::start_in(directory.path(), &["-config-dir=."]);
    assert!(agent.output.contains("Snapshot: true"), "{}", agent.output);
    assert!(agent.swim("members", &[]).stdout.ends_with("role=web\n"));
    assert!(directory.path().join("snapshot").exists());
}

/// The unit has the settings on which the promises in its comments and in docs/install.md depend (systemd.kill(5),
/// systemd.exec(5)).
#[test]
fn the_unit_keeps_its_promises() {
    let unit = std::fs::read_to_string(dist("swim.service")).unwrap();
    let value = |setting: &str| {
        let values: Vec<_> = unit.lines().filter_map(|line| line.strip_prefix(setting)?.strip_prefix('=')).collect();
        assert_eq!(values.len(), 1, "{setting}");
        values[0]
    };
    // With `mixed` or `control-group` instead, systemd would kill the event handlers as soon as the agent has ended.
    assert_eq!(value("KillMode"), "process");
    assert_eq!(value("OOMPolicy"), "continue");
    // With these settings, systemd creates /run/swim and /var/lib/swim. The files that swim.json names are in
    // /var/lib/swim.
    assert_eq!((value("RuntimeDirectory"), value("StateDirectory")), ("swim", "swim"));
    assert_eq!((value("Type"), value("KillSignal")), ("notify", "SIGTERM"));
}

/// Checks the unit with `systemd-analyze`, if that is installed.
#[test]
fn the_unit_is_valid() {
    let directory = Directory::new("unit");
    let unit = std::fs::read_to_string(dist("swim.service")).unwrap();
    assert!(unit.contains("ExecStart=swim agent "), "{unit}");
    // systemd looks for the programs, and this host may have neither.
    let program = concat!("=", env!("CARGO_BIN_EXE_swim"), " ");
    let unit = unit.replace("=swim agent ", &format!("{program}agent ")).replace("=/bin/kill ", program);
    let path = directory.write("swim.service", &unit);
    if Command::new("systemd-analyze").arg("--version").output().is_err() {
        eprintln!("not checked: there is no systemd-analyze");
        return;
    }
    let mut command = Command::new("systemd-analyze");
    command.args(["verify", &path]);
    // systemd would also warn of the host's own units. So it gets only the targets on which every service depends.
    for target in ["sysinit.target", "basic.target"] {
        directory.write(target, "[Unit]\nDefaultDependencies=no\n");
    }
    command.env("SYSTEMD_UNIT_PATH", directory.path());
    // The system's manager needs this folder, which only root can create. A user's manager reads units in the same way.
    if !Path::new("/run/systemd").exists() {
        command.arg("--user").env("XDG_RUNTIME_DIR", directory.path());
    }
    let verified = run(command);
    assert_eq!((verified.code, &*verified.stderr), (Some(0), ""), "{verified:?}");
}
