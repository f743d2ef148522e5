//! Configuration, tags and keyring files as editors, PowerShell, generators and people save them: in different
//! encodings, and with mistakes. The agent reads them, or says what is wrong.

use std::fs;

use crate::support::{Agent, Directory, swim};

const KEY: &str = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8=";

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// `text` in UTF-8 and in UTF-16, each with a byte-order mark and Windows line endings. The agent reads both.
fn encoded(text: &str) -> [Vec<u8>; 2] {
    let text = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
    [text.clone().into_bytes(), utf16(&text)]
}

fn tags(agent: &Agent) -> String {
    let members = agent.swim("members", &[]).stdout;
    members.split_whitespace().nth(3).unwrap_or_default().to_owned()
}

#[test]
fn files_of_other_systems() {
    let directory = Directory::new("encodings");
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let files = ["a.json", "tags", "keys"].map(path);
    let texts = ["{\n\"log_level\": \"debug\"\n}", "{\n\"dc\": \"é\"\n}", &format!("[\n\"{KEY}\"\n]")].map(encoded);
    for way in 0..2 {
        for (file, text) in files.iter().zip(&texts) {
            fs::write(file, &text[way]).unwrap();
        }
        let [config, tags_file, keys] = &files;
        let mut agent = Agent::start("a", &["-config-file", config, "-tags-file", tags_file, "-keyring-file", keys]);
        assert!(agent.output.contains("Encrypted: true"), "{}", agent.output);
        assert_eq!(tags(&agent), "dc=é");
        assert_eq!(agent.swim("event", &["shown-at-debug"]).code, Some(0));
        agent.wait_for("[DEBUG] agent: Requesting user event send: shown-at-debug");
    }
}

/// As in Serf, the agent reads only the first JSON value in a configuration file, and ignores what follows. This value
/// may be `null`.
#[test]
fn odd_configurations_of_serf() {
    let directory = Directory::new("odd");
    for (text, expected) in [
        ("{\"tags\": {\"a\": \"x\"}}\n\n", "a=x"),
        ("{\"tags\": {\"a\": \"x\"}, \"protocol\": 4.0, \"query_size_limit\": 2e3}", "a=x"),
        ("{\"tags\": {\"a\": null}, \"MsgpackUseNewTimeFormat\": true}", "a="),
        ("null\n", ""),
    ] {
        let file = directory.write("a.json", text);
        assert_eq!(tags(&Agent::start("a", &["-config-file", &file])), expected, "{text}");
    }
}

/// As in Serf, `-config-file` and `-config-dir` both accept a file or a directory.
#[test]
fn files_and_directories() {
    let directory = Directory::new("paths");
    let file = directory.write("one.json", "{\"tags\": {\"dc\": \"one\"}}");
    // Emacs and macOS create such files beside the real one. The agent must ignore them.
    directory.write(".#one.json", "me@host.1234");
    directory.write("._one.json", "\0\u{5}\u{16}\u{7}");
    let directory = directory.path().to_str().unwrap();
    for (flag, path) in [("-config-file", directory), ("-config-dir", &file), ("-config-dir", directory)] {
        assert_eq!(tags(&Agent::start("a", &[flag, path])), "dc=one", "{flag} {path}");
    }
}

#[test]
fn mistakes_are_named() {
    let directory = Directory::new("mistakes");
    let path = directory.path().join("a.json");
    let latin = b"{\"node_name\": \"caf\xe9\"}".as_slice();
    #[rustfmt::skip]
    let table = [
        ("-config-file",  latin,                               "line 1 is not valid UTF-8: save the file as UTF-8"),
        ("-config-file",  b"{\0\0\0}\0\0\0",                   "it is damaged, or must be saved as UTF-8"),
        ("-config-file",  b"// here\n{}",                      "at line 1 column 1: JSON has no comments"),
        ("-config-file",  b"{\"bind\": \"127.0.0.1\",\n}",      "at line 2 column 1: there is a comma after the last item"),
        ("-config-file",  b"",                                 "EOF: the file is empty"),
        ("-tags-file",    b"",                                 "the file is empty"),
        ("-tags-file",    latin,                               "line 1 is not valid UTF-8: save the file as UTF-8"),
        ("-tags-file",    b"{'dc': 1}",                        "strings need straight double quotes (\")"),
        ("-keyring-file", b"\r\n",                             "the file is empty"),
        ("-keyring-file", b"[\"a\", # old\n]",                 "at line 1 column 7: JSON has no comments"),
    ];
    for (flag, text, expected) in table {
        fs::write(&path, text).unwrap();
        let found = swim(&["agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0", flag, path.to_str().unwrap()]);
        assert_eq!(found.code, Some(1), "{flag} {expected}");
        assert!(found.stdout.contains(expected), "{expected}: {}", found.stdout);
        assert_eq!(fs::read(&path).unwrap(), text, "the file stays");
    }
}
