//! A protection that was meant takes effect, or the start fails (docs/security.md).

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::metrics::ask;
use crate::support::{Agent, Directory, TOKEN, after, command, run, swim};

const KEY: &str = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";

#[test]
fn an_agent_does_not_start_without_the_protection_that_was_meant() {
    let directory = Directory::new("meant");
    let file = |name, text: &str| format!("-config-file={}", directory.write(name, &text.replace("KEY", KEY)));
    let table = [
        ("-encrypt=".to_owned(), "-encrypt is empty"),
        ("-encrypt-file=".to_owned(), "-encrypt-file is empty"),
        ("-keyring-file=".to_owned(), "-keyring-file is empty"),
        ("-tls-ca= -tls-cert= -tls-key=".to_owned(), "-tls-ca is empty"),
        (format!("-replay true -encrypt={KEY}"), "that is not a flag"),
        (format!("-tag keys={KEY}"), "tags.keys"),
        (file("empty", r#"{"encrypt_key": ""}"#), "encrypt_key is empty"),
        (file("second", r#"{} {"encrypt_key": "KEY"}"#), "after the first JSON value"),
        (file("twice", r#"{"encrypt_key": "KEY", "encrypt_key": ""}"#), "encrypt_key"),
        (file("token", r#"{"encrypt_key": "KEY", "rpc_auth": ""}"#), "rpc_auth is empty"),
    ];
    for (flags, expected) in &table {
        for name in ["agent", "validate"] {
            let mut arguments = vec![name, "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0"];
            if flags.starts_with("-config-file") {
                arguments.push(flags);
            } else {
                arguments.extend(flags.split(' '));
            }
            let said = swim(&arguments);
            let all = format!("{}{}", said.stdout, said.stderr);
            assert!(said.code == Some(1) && all.contains(expected) && !all.contains(&KEY[..8]), "{flags}: {said:?}");
        }
    }
}

#[test]
fn a_reload_applies_the_token_to_new_connections() {
    let directory = Directory::new("token");
    let mut a = Agent::start("a", &["-config-file", &directory.write("a.json", "{}")]);
    directory.write("a.json", r#"{"rpc_auth": "token"}"#);
    a.signal("HUP");
    a.swim_until("members", &[], |said| said.code == Some(1));
    assert_eq!(a.swim("members", &["-rpc-auth=token"]).code, Some(0));

    directory.write("a.json", r#"{"rpc_auth": ""}"#);
    a.signal("HUP");
    a.wait_for("Failed to reload configs");
    assert_eq!(a.swim("members", &[]).code, Some(1));
    assert!(!a.output.contains("after a restart"), "{}", a.output);

    directory.write("a.json", "{}");
    a.signal("HUP");
    a.wait_for("RPC no longer needs a token");
}

#[test]
fn an_invalid_reload_changes_nothing() {
    let directory = Directory::new("invalid-reload");
    let mut a = Agent::start("a", &["-config-file", &directory.write("a.json", r#"{"tags": {"role": "web"}}"#)]);
    let faults = [
        r#""log_level": "loud""#,
        r#""wire": "morse""#,
        r#""encrypt_key": "AAAA""#,
        r#""members_max": 1"#,
        r#""tags_file": "tags""#,
        r#""retry_join": [], "retry_join": []"#,
    ];
    let faults = faults.map(|fault| format!(r#""tags": {{"new": "yes"}}, {fault}"#));
    let too_long = format!(r#""tags": {{"role": "{}"}}"#, "x".repeat(600));
    for (count, fault) in (1..).zip(faults.into_iter().chain([too_long])) {
        directory.write("a.json", &format!(r#"{{"rpc_auth": "token", {fault}}}"#));
        a.signal("HUP");
        a.wait_for_several(count, "Failed to reload configs");
        assert!(a.swim("members", &[]).stdout.ends_with(" role=web\n"), "{fault}");
    }
}

#[test]
fn the_reload_of_a_unit_fails_if_a_protection_needs_a_restart() {
    let directory = Directory::new("unit");
    let file = directory.write("a.json", "{}");
    let in_unit = |command: &mut std::process::Command| _ = command.env("RUNTIME_DIRECTORY", directory.path());
    let a = Agent::start_with(in_unit, "127.0.0.1", "a", &["-config-file", &file]);
    let key = format!(r#""encrypt_key": "{KEY}""#);
    let table = [
        (r#""rpc_auth": "token", "zone": "a""#, true, "valid"),
        (&key, true, "the change of encrypt_key. Restart"),
        (r#""allowed_networks": ["127.0.0.0/8"]"#, true, "the change of allowed_networks. Restart"),
        (&key, false, "valid"),
    ];
    for (settings, is_reload, expected) in table {
        directory.write("a.json", &format!("{{{settings}}}"));
        let mut validate = command(&["validate", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &file]);
        in_unit(&mut validate);
        validate.envs(is_reload.then(|| ("MAINPID", a.pid().to_string())));
        let said = run(validate);
        assert!(said.stdout.contains(expected) && (said.code == Some(0)) == (expected == "valid"), "{said:?}");
    }
}

/// After a package upgrade, the agent of the earlier build is still running. Here it has the process ID 1.
#[test]
fn the_reload_of_a_unit_compares_the_settings_of_another_build() {
    let directory = Directory::new("unit-upgraded");
    let reload = |flag: &str| {
        let mut validate = command(&["validate", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", flag]);
        validate.env("RUNTIME_DIRECTORY", directory.path()).env("MAINPID", "1");
        run(validate)
    };
    directory.write("swim-settings.1", "label 0123456789abcdef\n");
    let said = reload("-label=blue");
    assert!(said.code == Some(0) && said.stderr.contains("cannot compare"), "{said:?}");

    directory.write("swim-protections.1", r#"{"label": "blue", "unknown_today": true}"#);
    assert_eq!([reload("-label=blue").code, reload("-label=green").code], [Some(0), Some(1)]);
}

#[test]
fn the_reload_of_a_unit_fails_if_its_keys_were_replaced_but_not_after_a_rotation() {
    let directory = Directory::new("unit-keys");
    let keyring = format!("-keyring-file={}", directory.write("keyring", &format!(r#"["{KEY}"]"#)));
    let in_unit = |command: &mut std::process::Command| _ = command.env("RUNTIME_DIRECTORY", directory.path());
    let a = Agent::start_with(in_unit, "127.0.0.1", "a", &[TOKEN, &keyring]);
    let reload = || {
        let mut validate = command(&["validate", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &keyring]);
        in_unit(validate.env("MAINPID", a.pid().to_string()));
        run(validate)
    };
    let new = swim(&["keygen"]).stdout;
    assert_eq!(reload().code, Some(0));
    assert_eq!(a.swim("keys", &["-install", new.trim()]).code, Some(0));
    assert_eq!(reload().code, Some(0));
    let third = swim(&["keygen"]).stdout;
    assert_eq!(a.swim("keys", &["-install", third.trim()]).code, Some(0));
    directory.write("keyring", &format!(r#"["{KEY}", "{}", "{}"]"#, third.trim(), new.trim()));
    assert_eq!(reload().code, Some(0));
    directory.write("keyring", &format!(r#"["{}"]"#, new.trim()));
    let said = reload();
    assert!(said.code == Some(1) && said.stdout.contains("the change of the encryption keys"), "{said:?}");
}

#[test]
fn the_members_are_served_only_to_known_host_names() {
    let mut a = Agent::start("a", &["-metrics-addr=127.0.0.1:0", "-web-host=web-1"]);
    let address = a.banner("Metrics");
    let get = |path, host| ask(address, &format!("GET {path} HTTP/1.1\r\nhost: {host}:80\r\n\r\n"));
    for path in ["/", "/members", "/status", "/targets?port=1"] {
        let refusal = get(path, "other.example");
        assert!(refusal.starts_with("HTTP/1.1 403 ") && refusal.contains("web_hosts"), "{refusal}");
        for host in ["localhost", "127.0.0.1", "web-1"] {
            assert!(!get(path, host).starts_with("HTTP/1.1 403 "), "{path} at {host}");
        }
    }
    for path in ["/metrics", "/ready", "/leader/cron"] {
        assert!(!get(path, "other.example").starts_with("HTTP/1.1 403 "), "{path}");
    }
    // Prometheus shows only the status.
    a.wait_for(r#"Refused a request: the members are not served to the host name "other.example""#);
}

#[test]
fn only_its_owner_can_read_a_new_snapshot() {
    let directory = Directory::new("mode");
    let path = directory.path().join("snapshot");
    let _a = Agent::start_with(after("umask 022"), "127.0.0.1", "a", &["-snapshot", path.to_str().unwrap()]);
    assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
}
