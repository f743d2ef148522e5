//! `swim validate`.

use std::fs;

use crate::support::{Agent, Directory, swim};

#[test]
fn it_runs_beside_the_agent_and_writes_nothing() {
    let (used, unused) = (Directory::new("validate"), Directory::new("validate"));
    let files = |directory: &Directory| {
        ["snapshot", "tags-file", "values-file", "record"]
            .map(|flag| format!("-{flag}={}", directory.path().join(flag).display()))
    };
    let agent = Agent::start("a", &files(&used).each_ref().map(String::as_str));
    let ports = [format!("-bind={}", agent.bind), format!("-rpc-addr={}", agent.rpc)];
    for directory in [&used, &unused] {
        let flags = files(directory);
        let mut arguments = vec!["validate"];
        arguments.extend(ports.iter().chain(&flags).map(String::as_str));
        let said = swim(&arguments);
        assert!(said.code == Some(0) && said.stdout.contains("valid"), "{said:?}");
    }
    assert_eq!(fs::read_dir(unused.path()).unwrap().count(), 0);
}

#[test]
fn it_refuses_what_a_start_refuses() {
    let directory = Directory::new("validate");
    let flags = [
        "-encrypt=short".to_owned(),
        "-election=cron".to_owned(),
        "-profile=none".to_owned(),
        format!("-config-file={}", directory.write("typo.json", r#"{"retry_joins": []}"#)),
        format!("-keyring-file={}", directory.write("keyring", "[1]")),
        format!("-values-file={}", directory.write("values", "something else")),
    ];
    for flag in flags {
        for command in ["validate", "agent"] {
            let said = swim(&[command, "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &flag]);
            assert_eq!(said.code, Some(1), "{command} {flag}: {said:?}");
        }
    }
}
