//! The command `tls`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::{authority, tls};
use crate::support::{Directory, at_once};

fn content(directory: &Directory) -> BTreeMap<String, String> {
    let paths = fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.file_name().unwrap().display().to_string(), fs::read_to_string(path).unwrap())).collect()
}

#[test]
fn runs_at_the_same_time_share_one_ca() {
    let directory = Directory::new("tls");
    assert_eq!(at_once(["a", "b", "c"], |name| tls(directory.path(), &[name]).code), [Some(0); 3]);
    let files = content(&directory);
    let names = files.keys().map(String::as_str).collect::<Vec<_>>().join(" ");
    assert_eq!(names, "a-key.pem a.pem b-key.pem b.pem c-key.pem c.pem ca-key.pem ca.pem crl.pem index.txt");
    assert_eq!(files["index.txt"].matches("issued").count(), 3);
    for key in ["ca-key.pem", "a-key.pem"] {
        assert_eq!(fs::metadata(directory.path().join(key)).unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn a_revocation_covers_all_certificates_of_a_member() {
    let ca = authority(&["-name=gossip.example", "a", "b"]);
    assert!(tls(ca.path(), &["-renew", "a"]).stdout.contains("-tls-name=gossip.example"));
    for _ in 0..2 {
        assert_eq!(tls(ca.path(), &["-revoke", "a"]).code, Some(0));
        assert_eq!(content(&ca)["index.txt"].matches("revoked").count(), 2);
    }
    let renewed = tls(ca.path(), &["-renew", "a", "b"]).stderr;
    assert!(renewed.starts_with("Warning: a was revoked") && renewed.lines().count() == 1, "{renewed}");
    assert_eq!(tls(ca.path(), &["-renew", "a"]).stderr, "");
}

#[test]
fn a_refusal_changes_no_file() {
    let refuses = |directory: &Directory, arguments: &[&str], expected: &str| {
        let (before, finished) = (content(directory), tls(directory.path(), arguments));
        assert!(finished.code == Some(1) && finished.stdout.contains(expected), "{arguments:?}: {finished:?}");
        assert_eq!(content(directory), before, "{arguments:?}");
    };
    let ca = authority(&["a"]);
    ca.write("web.pem", "somebody else's");
    refuses(&ca, &["b", "a"], "the file already exists. Use -renew to replace it");
    refuses(&ca, &["web"], "the file already exists, and is not from this CA");
    refuses(&ca, &["-renew", "web"], "web has no certificate from this CA");
    refuses(&ca, &["-revoke", "a", "b"], "b has no certificate from this CA");
    refuses(&ca, &["../b"], "must have 1 to 64 letters");
    refuses(&ca, &["b", "-renew"], "must come before the arguments");
    refuses(&ca, &["CA"], "is reserved");
    refuses(&ca, &["-days=0", "b"], "from 1 to 3650");
    refuses(&ca, &["-name=a b", "b"], "is not a valid DNS name");
    ca.write("index.txt", "swim-tls 1 swim\nissued\n");
    refuses(&ca, &["b"], "line 2 is damaged");
    ca.write("ca.pem", &content(&authority(&["a"]))["ca.pem"]);
    refuses(&ca, &["b"], "another tool created this CA");

    let other = Directory::new("other");
    refuses(&other, &["-revoke", "a"], "there is no CA in");
    other.write("ca.pem", "somebody else's");
    refuses(&other, &["a"], "ca-key.pem");
}
