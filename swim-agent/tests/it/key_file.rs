//! Tests of `-encrypt-file`.

use std::fs;

use crate::support::{Agent, Directory, TOKEN, swim};

const KEY: &str = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";

#[test]
fn a_key_in_a_file_acts_as_one_in_the_flag_and_is_never_written() {
    let directory = Directory::new("key-file");
    let text = format!("\u{feff}{KEY}\r\n");
    let path = directory.write("key", &text);
    let mut a = Agent::start("a", &["-encrypt-file", &path]);
    let b = Agent::start("b", &[TOKEN, "-encrypt", KEY, "-join", &a.bind.to_string()]);
    b.members_until(|members| members.matches("alive").count() == 2);

    let new = swim(&["keygen"]).stdout;
    assert_eq!(b.swim("keys", &["-install", new.trim()]).code, Some(0));
    assert_eq!(fs::read_to_string(&path).unwrap(), text);
    a.signal("HUP");
    a.wait_for("Reloading configuration");
    a.swim("leave", &[]);
    a.ended();
    assert!(!a.output.contains("after a restart") && !a.output.contains(KEY), "{}", a.output);
}

#[test]
fn a_wrong_file_is_an_error_that_shows_no_key() {
    let directory = Directory::new("wrong-key-file");
    let good = format!("-encrypt-file={}", directory.write("good", KEY));
    let file = |name, text: &str| format!("-encrypt-file={}", directory.write(name, text));
    let keyring = format!("-keyring-file={}", directory.write("keyring", &format!("[\"{KEY}\"]")));
    let table = [
        (vec![format!("{good}.missing")], "Error reading the key"),
        (vec![file("empty", "\n")], "the file is empty"),
        (vec![file("quoted", &format!("KEY={KEY}"))], "one key in base64"),
        (vec![format!("-encrypt-file={KEY}")], "and not the key"),
        (vec![good.clone(), format!("-encrypt={KEY}")], "cannot be combined with -encrypt"),
        (vec![good.clone(), keyring], "cannot be combined with -encrypt or -keyring-file"),
        (vec![good.clone(), good.replace("encrypt-file", "snapshot")], "would both use"),
    ];
    for (flags, expected) in &table {
        for command in ["agent", "validate"] {
            let mut arguments = vec![command, "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0"];
            arguments.extend(flags.iter().map(String::as_str));
            let said = swim(&arguments);
            let all = format!("{}{}", said.stdout, said.stderr);
            assert!(said.code == Some(1) && all.contains(expected) && !all.contains(&KEY[..8]), "{said:?}");
        }
    }
    let beside_an_empty_flag = swim(&["validate", "-bind=127.0.0.1", "-encrypt=", &good]);
    assert!(beside_an_empty_flag.code == Some(0) && !beside_an_empty_flag.stdout.contains("empty"));
}
