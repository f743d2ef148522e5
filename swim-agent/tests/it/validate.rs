//! `swim validate`.

use std::fs;

use crate::support::{Agent, Directory, command, run, swim};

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
        assert!(said.code == Some(0) && said.stdout.contains("valid") && said.stderr.is_empty(), "{said:?}");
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

#[test]
fn arguments_are_read_as_settings() {
    let directory = Directory::new("validate");
    let path = directory.path().to_str().unwrap();
    let passes_with = |arguments: &[&str], warning: &str| {
        let said = swim(&[&["validate", "-bind=127.0.0.1"], arguments].concat());
        assert!(said.code == Some(0) && said.stderr.contains(warning), "{said:?}");
    };
    passes_with(&[path], "contains no *.json file");
    assert_eq!(swim(&["validate", "-bind=127.0.0.1", &directory.write("good.json", "{}")]).stderr, "");
    let strays: [&[&str]; 4] = [
        &[path, "-node=a"],
        &["-replay", "true"],
        &["-tag", "a=b", "c=/d"],
        &["-retry-join", "127.0.0.1", "127.0.0.2"],
    ];
    for arguments in strays {
        let said = swim(&[&["validate", "-bind=127.0.0.1"], arguments].concat());
        assert!(said.code == Some(1) && said.stdout.contains("that is not a flag"), "{said:?}");
    }
    assert_eq!(swim(&["validate", &format!("{path}/typo")]).code, Some(1));
    directory.write("bad.json", "{");
    assert_eq!(swim(&["validate", path]).code, Some(1));
}

#[cfg(unix)]
#[test]
fn it_warns_of_what_would_not_work_on_this_host() {
    let directory = Directory::new("validate");
    directory.write("text", "something else");
    let long = format!("-rpc-addr=unix:{}", "x".repeat(200));
    #[rustfmt::skip]
    let table = [
        ("-snapshot=typo/snapshot",     "typo: no such file"),
        ("-snapshot=new/",              "names a directory"),
        ("-record=typo/trace",          "typo: no such file"),
        ("-record=text/trace",          "not a directory"),
        ("-record=text",                "is not a recording"),
        ("-rpc-addr=unix:typo/rpc",     "typo: no such file"),
        ("-rpc-addr=unix:text",         "not a socket"),
        (&long,                         "too long"),
        ("-bind=203.0.113.9",           "203.0.113.9:7946: no interface"),
        ("-bind=[fe80::1]",             "link-local"),
        ("-rpc-addr=203.0.113.9",       "203.0.113.9:7373: no interface"),
        ("-metrics-addr=0.0.0.0:7373",  "-rpc-addr uses the same port"),
        ("-rpc-addr=127.0.0.1:7946",    "-bind uses the same port"),
        ("-advertise=203.0.113.0/24",   "203.0.113.0/24"),
        ("-join=127.0.0.1:x",           "port is not a number"),
        ("-retry-join=a b",             "not a host name"),
        ("-join=a..b",                  "a..b"),
        ("-seeds-file=typo",            "typo"),
    ];
    for (flag, warning) in table {
        let mut validate = command(&["validate", "-bind=127.0.0.1", "-allow=0.0.0.0/0", "-allow=::/0", flag]);
        validate.current_dir(directory.path());
        let said = run(validate);
        assert!(said.code == Some(0) && said.stderr.contains(warning), "{flag}: {said:?}");
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn allowed_networks_are_compared_with_the_address_of_a_start() {
    let directory = Directory::new("validate");
    let file = directory.write("a.json", r#"{"allowed_networks": ["203.0.113.0/24"]}"#);
    for (flag, warns) in [("-bind=203.0.113.9", false), ("-advertise=203.0.113.0/24", false), ("-bind=127.0.0.1", true)]
    {
        let said = swim(&["validate", "-config-file", &file, flag]);
        assert_eq!(said.stdout.contains("allowed_networks"), warns, "{flag}: {said:?}");
    }
}
