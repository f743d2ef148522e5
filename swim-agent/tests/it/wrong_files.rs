//! A wrong path in a setting destroys no file, and gets a clear error instead of a hang.

use std::fs::{self, File};
use std::process::Command;

use crate::support::{Agent, Directory, Finished, TOKEN, after, at_once, command, run, swim};

const KEYRING: &str = "[\"HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=\"]";

/// The output of an agent that must refuse to start.
fn refusal(directory: &Directory, arguments: &[&str]) -> String {
    let mut agent = command(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0"]);
    agent.current_dir(directory.path()).args(arguments);
    let Finished { code, stdout, .. } = run(agent);
    assert_eq!(code, Some(1), "{arguments:?}: {stdout}");
    stdout
}

#[test]
fn files_of_another_kind_stay_as_they_are() {
    let directory = Directory::new("other-kind");
    let table: String = (0..50_000).map(|n| format!("{n},row\n")).collect();
    for (name, text) in [("keyring", KEYRING), ("table", &table), ("defaults", "# OPTIONS=-v\n")] {
        let path = directory.write(name, text);
        for (flag, expected) in [
            ("-snapshot=", "not a snapshot, so it was not overwritten"),
            ("-record=", "exists, and is not a recording"),
            ("-tags-file=", "Failed to decode tags file"),
            ("-values-file=", "Failed to decode values file"),
            ("-rpc-addr=unix:", "the path exists and is not a socket"),
        ] {
            let said = refusal(&directory, &[&format!("{flag}{name}")]);
            assert!(said.contains(expected), "{said}");
            assert!(fs::read_to_string(&path).unwrap() == text, "{flag}{name}");
        }
    }
}

/// An operator may have prepared the next keyring under the name that the agent uses for its temporary file.
#[test]
fn files_beside_ours_stay_as_they_are() {
    let directory = Directory::new("beside");
    let keyring = directory.write("keyring", KEYRING);
    let others = [("keyring.new", KEYRING), ("tags.new", "notes")];
    let others = others.map(|(name, text)| (directory.write(name, text), text));
    let agent = Agent::start_in(directory.path(), &[TOKEN, "-keyring-file=keyring", "-tags-file=tags"]);
    assert_eq!(agent.swim("keys", &["-install=T9jncgl9mbLus+baTTa7q7nPSUrXwbDi2dhbtqir37s="]).code, Some(0));
    assert_eq!(agent.swim("tags", &["-set", "a=1"]).code, Some(0));
    assert!(fs::read_to_string(keyring).unwrap().contains("T9jn"));
    for (path, text) in others {
        assert_eq!(fs::read_to_string(path).unwrap(), text);
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 4, "nothing else is left");
}

#[test]
fn two_settings_cannot_name_one_file() {
    let directory = Directory::new("same-file");
    directory.write("a.json", r#"{"node_name": "a"}"#);
    std::os::unix::fs::symlink("state", directory.path().join("link")).unwrap();
    for (arguments, expected) in [
        (["-snapshot=state", "-tags-file=./state"], "-snapshot and -tags-file would both use "),
        (["-snapshot=link", "-record=state"], "-record and -snapshot would both use "),
        (["-snapshot=state.old", "-record=state"], "-record and -snapshot would both use "),
        (["-tags-file=state", "-rpc-addr=unix:state"], "-rpc-addr and -tags-file would both use "),
        (["-tags-file=state", "-values-file=state"], "-tags-file and -values-file would both use "),
        (["-snapshot=state", "-seeds-file=state"], "-snapshot and -seeds-file would both use "),
        (["-tags-file=a.json", "-config-dir=."], "-tags-file and the configuration would both use "),
    ] {
        let said = refusal(&directory, &arguments);
        assert!(said.contains(expected), "{said}");
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2, "nothing is created");
}

#[test]
fn what_is_no_ordinary_file_is_refused() {
    let directory = Directory::new("no-file");
    let at = |name: &str| directory.path().join(name);
    fs::create_dir(at("directory")).unwrap();
    assert!(Command::new("mkfifo").args([at("pipe"), at("directory/a.json")]).status().unwrap().success());
    // The file is sparse, so it takes no room.
    File::create(at("huge")).unwrap().set_len(1 << 30).unwrap();
    // Use a link, so that no device is replaced if the test fails.
    std::os::unix::fs::symlink("/dev/zero", at("device")).unwrap();
    let (no_writer, not_regular) = ("a named pipe that no program writes to", "not a regular file");
    #[rustfmt::skip]
    let table = [
        // flag             pipe         device       directory         huge
        ("-config-file=",  [no_writer,   not_regular, no_writer,        "larger than 16 MiB"]),
        ("-keyring-file=", [no_writer,   not_regular, "is a directory", "larger than 16 MiB"]),
        ("-tags-file=",    [not_regular, not_regular, "is a directory", "larger than 16 MiB"]),
        ("-values-file=",  [not_regular, not_regular, "is a directory", "larger than 16 MiB"]),
        ("-snapshot=",     [not_regular, not_regular, "is a directory", "larger than 512 MiB"]),
        ("@",              [no_writer,   not_regular, "is a directory", "larger than 16 MiB"]),
    ];
    at_once(table, |(flag, errors)| {
        for (name, expected) in ["pipe", "device", "directory", "huge"].into_iter().zip(errors) {
            let argument = format!("{flag}{}", at(name).display());
            let said = match flag {
                "@" => run(command(&["set", "-rpc-addr=127.0.0.1:0", "key", &argument])).stdout,
                _ => refusal(&directory, &[&argument]),
            };
            assert!(said.contains(expected), "{argument}: {said}");
        }
    });
}

/// Secrets and generated settings often come through a pipe.
#[test]
fn pipes_with_a_writer_are_read() {
    let directory = Directory::new("pipes");
    let (config, keyring) = (directory.path().join("config"), directory.path().join("keyring"));
    assert!(Command::new("mkfifo").args([&config, &keyring]).status().unwrap().success());
    let (config, keyring) = (config.display(), keyring.display());
    let writers = format!(r#"echo '{{"tags": {{"a": "1"}}}}' > {config} & echo '{KEYRING}' > {keyring} & :"#);
    let flags = [format!("-config-file={config}"), format!("-keyring-file={keyring}")];
    let mut agent = Agent::start_with(after(&writers), "127.0.0.1", "a", &[&flags[0], &flags[1]]);
    agent.wait_for(&format!("Cannot replace keyring file {keyring}: not a regular file"));
    assert!(agent.swim("members", &[]).stdout.ends_with("a=1\n"));
    for (writer, expected) in [("printf abc", "abc\n"), ("true", "\n")] {
        let mut shell = Command::new("/bin/sh");
        let set = format!("{writer} | \"$0\" set -rpc-addr={} key @/dev/stdin", agent.rpc);
        shell.args(["-c", &set, env!("CARGO_BIN_EXE_swim")]);
        assert_eq!(run(shell).code, Some(0));
        assert_eq!(agent.swim("get", &["key"]).stdout, expected);
    }
}

#[test]
fn the_files_of_a_running_agent_are_refused() {
    at_once(["-snapshot", "-values-file", "-record"], |flag| {
        let directory = Directory::new("claimed");
        let flag = format!("{flag}={}", directory.path().join("file").display());
        let first = Agent::start("a", &[&flag]);
        // The first agent stores its values beside its snapshot.
        let count =
            || directory.path().read_dir().unwrap().flatten().filter(|it| it.file_name() != "file.values").count();
        let files = count();
        for value in ["before any change", "after one"] {
            let second = swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", &flag]);
            assert!(second.code == Some(1) && second.stdout.contains("another running member writes"), "{second:?}");
            assert_eq!(first.swim("set", &["key", value]).code, Some(0));
        }
        assert_eq!(count(), files, "nothing is moved or added");
        drop(first);
        Agent::start("b", &[&flag]);
    });
}
