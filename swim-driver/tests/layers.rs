//! Checks that each folder of this crate uses only the folders below it, so that there is no circle between them.

use std::fs;
use std::path::Path;

/// From the bottom up.
const LAYERS: [&str; 9] = ["sync", "runtime", "inbox", "files", "net", "options", "state", "tasks", "handle"];
const OTHERS: [&str; 6] = ["conformance", "explain", "fuzzing", "fuzzing.rs", "lib.rs", "testing.rs"];

#[test]
fn imports_point_downward() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for entry in fs::read_dir(&src).unwrap() {
        let name = entry.unwrap().file_name();
        assert!(LAYERS.iter().chain(&OTHERS).any(|known| name == *known), "{name:?} is in no layer");
    }
    // The top layer may use everything.
    for count in 1..LAYERS.len() {
        let mut paths = vec![(src.join(LAYERS[count - 1]), 1)];
        while let Some((path, depth)) = paths.pop() {
            if path.is_dir() {
                paths.extend(fs::read_dir(path).unwrap().map(|entry| (entry.unwrap().path(), depth + 1)));
            } else if !path.ends_with("tests.rs") {
                let (text, depth) = (fs::read_to_string(&path).unwrap(), depth - usize::from(path.ends_with("mod.rs")));
                assert_eq!(upward(&text, depth, &LAYERS[..count]), None, "{}", path.display());
            }
        }
    }
}

#[test]
fn made_up_sources() {
    for (text, is_upward) in [
        ("use crate::sync::lock;", false),
        ("use super::lock;", false),
        ("/// See [`crate::Cluster`].", false),
        ("use crate::state::shared;", true),
        ("use crate::{Cluster, sync};", true),
        ("use super::super::state;", true),
    ] {
        assert_eq!(upward(text, 2, &["sync"]).is_some(), is_upward, "{text}");
    }
}

/// The first line outside comments and tests with a path that leads to none of the `allowed` folders. The text is that
/// of a module `depth` levels below the root.
fn upward<'a>(text: &'a str, depth: usize, allowed: &[&str]) -> Option<&'a str> {
    let is_allowed = |path: &str| allowed.iter().any(|layer| path.split([':', ';']).next() == Some(layer));
    let mut code = text.lines().take_while(|line| *line != "mod tests {").filter(|line| !line.trim().starts_with("//"));
    code.find(|line| !line.replace(&"super::".repeat(depth), "crate::").split("crate::").skip(1).all(is_allowed))
}
