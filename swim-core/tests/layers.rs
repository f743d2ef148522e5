//! Checks that every source file of this crate imports only from its own layer and from lower ones. From the bottom up,
//! the layers are leaves (basic modules such as `time`), wire, tunnel, swim, serf, election and node. Also checks that
//! only tests use `std`, whatever features are enabled.
//!
//! The checks read the source files as text and do not parse them. They look for paths that begin with `crate::`,
//! `super::` or `std::`. Paths in macros count, but paths in comments and strings do not.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The layers from the bottom up, each with its modules. A file may import from its own layer and from the layers that
/// precede it in this list.
const LAYERS: &[(&str, &[&str])] = &[
    (
        "leaves",
        &[
            "time",
            "ids",
            "rng",
            "rate",
            "versions",
            "stats",
            "journal",
            "log",
            "timers",
            "path",
            "outbox",
            "roster",
            "cx",
            "fingerprint",
        ],
    ),
    ("wire", &["wire"]),
    ("tunnel", &["tunnel", "segments"]),
    ("swim", &["swim"]),
    ("serf", &["serf"]),
    ("election", &["election", "ring"]),
    ("node", &["node"]),
];

/// Files that may import from all layers: those that only re-export, and modules that exist only for tests and fuzzing.
const EXEMPT: &[&str] = &["lib.rs", "internal.rs", "testing.rs", "fuzzing"];

#[test]
fn imports_point_downward() {
    let root = read(&src().join("lib.rs"));
    let mut complaints = Vec::new();
    for (path, text) in sources() {
        complaints.extend(upward_imports(&path, &text, &root));
    }
    assert!(complaints.is_empty(), "upward imports:\n{}", complaints.join("\n"));
}

/// Within `node/`, the files for commands and streams can be read in an order in which each imports only from earlier
/// ones.
#[test]
fn commands_and_streams_import_in_no_circle() {
    let mut files = sources();
    files.retain(|(path, _)| path.starts_with("node/commands") || path.starts_with("node/stream"));
    assert!(files.len() > 5, "the files have moved");
    assert_eq!(in_a_circle(&files), [""; 0]);

    let mut made_up = [
        ("node/stream/mod.rs", "use crate::node::stream::role::Role;"),
        ("node/stream/dial.rs", "use crate::node::stream::{Stream, Streams};"),
        ("node/stream/role.rs", "use crate::node::Core;"),
    ]
    .map(|(path, text)| (PathBuf::from(path), text.to_owned()));
    assert_eq!(in_a_circle(&made_up), [""; 0]);
    made_up[2].1 = "use crate::node::stream::dial::Dials;".to_owned();
    assert_eq!(in_a_circle(&made_up), ["node::stream", "node::stream::dial", "node::stream::role"]);
}

/// A mechanism is a type of its own. Only these files have methods of the types that route between the mechanisms. The
/// lists may shrink, but not grow.
#[rustfmt::skip]
const ROUTERS: [(&str, &str, &str); 3] = [
    ("Swim", "swim", "
        members/accusations members/local members/updates mod probing"),
    ("Serf", "serf", "
        coalesce coordinate direct mod partition/reconnect query/dispatch query/keys
        query/keys/stored queues status/changes status/intent status/leave
        status/name_conflict status/push_pull status/reap user_event/send values/mod values/store"),
    ("Core", "node", "
        anti_entropy commands/direct commands/join commands/mod datagram/receive datagram/transmit mod paths
        stream/dial stream/dispatch stream/mod stream/negotiation stream/push_pull stream/tunnel stream/verify
        trace/tap"),
];

#[test]
fn only_routers_have_methods_of_the_layers() {
    for (name, folder, files) in ROUTERS {
        let found = sources().into_iter().filter(|(path, text)| !is_test_file(path) && implements(name, text));
        let mut expected: Vec<PathBuf> =
            files.split_whitespace().map(|it| format!("{folder}/{it}.rs").into()).collect();
        expected.sort();
        assert_eq!(found.map(|(path, _)| path).collect::<Vec<_>>(), expected);
    }
    for (text, is_found) in [
        ("impl Swim {}", true),
        ("impl<'a> crate::swim::Swim {}", true),
        ("impl Swimmer {}", false),
        ("// impl Swim {}", false),
        ("fn f(swim: &Swim) {}", false),
    ] {
        assert_eq!(implements("Swim", text), is_found, "{text}");
    }
}

/// The SWIM layer carries the messages of the Serf layer without reading them.
#[test]
fn swim_does_not_import_the_messages_of_serf() {
    for (path, text) in sources().iter().filter(|(path, _)| path.starts_with("swim") && !is_test_file(path)) {
        assert!(!names_serf(text), "{} names the module `serf`", path.display());
    }
    for (text, is_found) in [
        ("use crate::wire::serf;", true),
        ("use crate::wire::{codec, serf::kind};", true),
        ("Codec::Serf // serf", false),
    ] {
        assert_eq!(names_serf(text), is_found, "{text}");
    }
}

fn implements(name: &str, text: &str) -> bool {
    let text = without_comments_and_strings(text);
    let mut headers = text.lines().filter(|line| occurrences(line, "impl").any(|(before, _)| before.trim().is_empty()));
    headers.any(|header| occurrences(header, name).any(|(_, after)| after.trim_start().starts_with('{')))
}

fn names_serf(text: &str) -> bool {
    occurrences(&without_tests(&without_comments_and_strings(text)), "serf").next().is_some()
}

#[test]
fn std_is_named_by_tests_only() {
    let mut complaints = Vec::new();
    for (path, text) in sources() {
        complaints.extend(std_paths(&path, &text));
    }
    assert!(complaints.is_empty(), "std outside tests:\n{}", complaints.join("\n"));
    let root = without_comments_and_strings(&read(&src().join("lib.rs")));
    assert!(root.lines().any(|line| line.trim() == "#![no_std]"), "lib.rs must say #![no_std], without conditions");
}

#[test]
fn made_up_sources() {
    const ROOT: &str = "pub use crate::node::{Member, Node};\npub use crate::time::Instant;\npub use crate::serf::event::Event as News;";
    #[rustfmt::skip]
    let table: &[(&str, &str, usize)] = &[
        // file                 source                                                        complaints
        ("wire/reader.rs",      "use crate::wire::message::Ping;",                            0),
        ("wire/reader.rs",      "use crate::ids::Name;",                                      0),
        ("wire/reader.rs",      "use crate::swim::config::Config;",                           1),
        ("wire/mod.rs",         "use crate::{ids::Name, serf::tags::Tags, node};",            2),
        ("wire/mod.rs",         "use crate::{\n    ids::{Name, node},\n    swim,\n};",        1),
        ("swim/probe.rs",       "use crate::wire::serf::Ack;",                                0), // wire's own `serf`
        ("swim/probe.rs",       "use crate::wire::{serf, message};",                          0),
        ("swim/probe.rs",       "fn f() { crate::serf::query::ask() }",                       1),
        ("swim/probe.rs",       "use super::super::serf::query;",                             1),
        ("swim/probe.rs",       "use super::relay;",                                          0),
        ("swim/mod.rs",         "use super::serf::query;",                                    1),
        ("swim/mod.rs",         "pub(in crate::swim) fn f() {}",                              0),
        ("serf/event.rs",       "use crate::wire::envelope::DatagramError;",                  0),
        ("serf/event.rs",       "use crate::node::Node;",                                     1),
        ("serf/event.rs",       "use crate::Node;",                                           1), // through lib.rs
        ("serf/event.rs",       "use crate::{Instant, News};",                                0),
        ("swim/updates.rs",     "use crate::News;",                                           1),
        ("node/mod.rs",         "use crate::{serf, swim, wire, time};",                       0),
        ("time.rs",             "use crate::ids::Name;",                                      0),
        ("roster.rs",           "use crate::wire::message::State;",                           1),
        ("roster.rs",           "use super::wire;",                                           1),
        ("helpers.rs",          "",                                                           1), // file in no layer
        ("wire/reader.rs",      "use crate::helpers::x;",                                     1), // module in no layer
        ("lib.rs",              "use crate::node::Node;",                                     0),
        ("testing.rs",          "use crate::node::Node;",                                     0),
        ("swim/probe/tests.rs", "use crate::node::Node;",                                     0),
        ("swim/probe.rs",       "/// See [`Node`](crate::node::Node).\nfn f() {}",            0),
        ("swim/probe.rs",       "/* crate::node */ fn f() { g(\"crate::node\", '\"') }",      0),
        ("swim/probe.rs",       "#[cfg(test)]\nmod tests { fn f() { crate::node::x() } }",    0),
        ("swim/probe.rs",       "#[cfg(test)]\nmod tests {}\nuse crate::node;",               1),
        ("swim/probe.rs",       "#[cfg(test)]\nuse crate::testing::cx;\nuse crate::node;",    1),
        ("swim/probe.rs",       "#[cfg(any(test, feature = \"fuzzing\"))]\nuse crate::node;", 1),
    ];
    for (path, text, expected) in table {
        let found = upward_imports(Path::new(path), text, ROOT);
        assert_eq!(found.len(), *expected, "{path}: {text}\nfound {found:?}");
    }
    #[rustfmt::skip]
    let table: &[(&str, &str, usize)] = &[
        ("swim/probe.rs", "use std::vec::Vec;",                                   1),
        ("swim/probe.rs", "extern crate std;",                                    1),
        ("swim/probe.rs", "fn f() { ::std::process::abort() }",                   1),
        ("swim/probe.rs", "use core::fmt; // not std::fmt",                       0),
        ("swim/probe.rs", "use my_std::x;",                                       0),
        ("swim/probe.rs", "#[cfg(test)]\nmod tests { extern crate std; }",        0),
        ("fuzzing/node.rs", "use std::fs;",                                       1),
    ];
    for (path, text, expected) in table {
        let found = std_paths(Path::new(path), text);
        assert_eq!(found.len(), *expected, "{path}: {text}\nfound {found:?}");
    }
}

/// Returns a complaint for each import from a layer above that of the file. `path` is the file's path relative to
/// `src`, `text` its source, and `root` the text of `lib.rs`.
fn upward_imports(path: &Path, text: &str, root: &str) -> Vec<String> {
    let modules = module_path(path);
    if EXEMPT.iter().any(|exempt| path.starts_with(exempt)) || is_test_file(path) {
        return Vec::new();
    }
    let Some(own) = layer_of(&modules[0], &BTreeMap::new()) else {
        return vec![format!("{}: in no layer; add it to LAYERS", path.display())];
    };
    let exports = root_exports(root);
    let text = without_tests(&without_comments_and_strings(text));
    let mut complaints = Vec::new();
    for name in names_from_root(&text, modules.len()) {
        match layer_of(&name, &exports) {
            Some(layer) if layer <= own => {}
            Some(layer) => {
                let [from, to] = [own, layer].map(|layer| LAYERS[layer].0);
                complaints.push(format!("{}: `{name}` leads from {from} up to {to}", path.display()));
            }
            None => complaints.push(format!("{}: `{name}` is in no layer", path.display())),
        }
    }
    complaints
}

/// The modules among `files` whose imports lead into a circle. Looks at the paths that begin with `crate::`, up to
/// their first brace.
fn in_a_circle(files: &[(PathBuf, String)]) -> Vec<String> {
    let modules: Vec<_> = files.iter().map(|(path, _)| module_path(path).join("::")).collect();
    let mut imports = BTreeMap::new();
    for (module, (_, text)) in modules.iter().zip(files) {
        let text = without_tests(&without_comments_and_strings(text));
        let imported = occurrences(&text, "crate").filter_map(|(_, after)| {
            let path = after.strip_prefix("::")?;
            let leads_to = |other: &&String| path.strip_prefix(*other).is_some_and(|rest| !rest.starts_with(is_word));
            modules.iter().filter(leads_to).max_by_key(|other| other.len())
        });
        imports.insert(module, imported.filter(|other| *other != module).collect::<Vec<_>>());
    }
    // Take away modules that import from none of the remaining ones, until there is no such module.
    while let Some((&free, _)) = imports.iter().find(|(_, from)| !from.iter().any(|other| imports.contains_key(other)))
    {
        imports.remove(free);
    }
    imports.into_keys().cloned().collect()
}

fn std_paths(path: &Path, text: &str) -> Vec<String> {
    if is_test_file(path) {
        return Vec::new();
    }
    let text = without_tests(&without_comments_and_strings(text));
    let mut complaints = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let named = occurrences(line, "std")
            .any(|(before, after)| after.trim_start().starts_with("::") || before.trim_end().ends_with("extern crate"));
        if named {
            complaints.push(format!("{}:{}: {}", path.display(), number + 1, line.trim()));
        }
    }
    complaints
}

/// The module path of a file: `["wire"]` for `wire/mod.rs`, `["wire", "reader"]` for `wire/reader.rs`.
fn module_path(path: &Path) -> Vec<String> {
    let mut modules: Vec<_> = path.with_extension("").iter().map(|part| part.to_string_lossy().into_owned()).collect();
    if modules.last().is_some_and(|last| last == "mod") {
        modules.pop();
    }
    modules
}

fn is_test_file(path: &Path) -> bool {
    path.iter().any(|part| part == "tests.rs" || part == "tests")
}

fn layer_of(name: &str, exports: &BTreeMap<String, String>) -> Option<usize> {
    let module = exports.get(name).map_or(name, String::as_str);
    LAYERS.iter().position(|(_, modules)| modules.contains(&module))
}

/// The items that `lib.rs` re-exports, each with the top-level module that it comes from.
fn root_exports(root: &str) -> BTreeMap<String, String> {
    let root = without_comments_and_strings(root);
    let mut exports = BTreeMap::new();
    for statement in root.split(';') {
        let Some((_, path)) = statement.split_once("pub use crate::") else { continue };
        let (module, rest) = path.split_once("::").unwrap_or((path, ""));
        for item in rest.split(['{', '}', ',']) {
            let item = item.trim().rsplit(" as ").next().unwrap_or_default();
            let name = item.rsplit("::").next().unwrap_or_default().trim();
            if !name.is_empty() {
                exports.insert(name.to_owned(), module.trim().to_owned());
            }
        }
    }
    exports
}

/// Returns the first name in every path that starts at the root of the crate. Such a path begins with `crate::`, or
/// with `super::` repeated `depth` times, where `depth` is the number of modules that contain the code.
fn names_from_root(text: &str, depth: usize) -> Vec<String> {
    let mut names = Vec::new();
    for (_, after) in occurrences(text, "crate") {
        if let Some(rest) = after.trim_start().strip_prefix("::") {
            first_segments(rest, &mut names);
        }
    }
    for (before, mut after) in occurrences(text, "super") {
        if before.trim_end().ends_with("::") {
            continue; // Counted already with the first `super` of this path.
        }
        let mut climbed = 1;
        while let Some(rest) = after.trim_start().strip_prefix("::") {
            match rest.trim_start().strip_prefix("super") {
                Some(further) => {
                    climbed += 1;
                    after = further;
                }
                None if climbed >= depth => {
                    first_segments(rest, &mut names);
                    break;
                }
                None => break,
            }
        }
    }
    names
}

/// Adds the first segment of each path in `rest` to `names`: `a` for `a::b`, and `a` and `c` for `{a::b, c::{d, e}}`.
fn first_segments(rest: &str, names: &mut Vec<String>) {
    let rest = rest.trim_start();
    let Some(group) = rest.strip_prefix('{') else {
        let name: String = rest.chars().take_while(|c| is_word(*c)).collect();
        if !name.is_empty() && name != "self" {
            names.push(name);
        }
        return;
    };
    let mut depth = 1;
    let mut item = String::new();
    for c in group.chars() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 1 => first_segments(&core::mem::take(&mut item), names),
            _ if depth == 1 => item.push(c),
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    first_segments(&item, names);
}

/// Finds `word` as a whole word. Returns the text before and after each occurrence.
fn occurrences<'a>(text: &'a str, word: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    text.match_indices(word).filter_map(move |(at, _)| {
        let (before, after) = (&text[..at], &text[at + word.len()..]);
        let whole = !before.ends_with(is_word) && !after.starts_with(is_word);
        whole.then_some((before, after))
    })
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Replaces each comment, string and character literal with a space. Keeps line breaks, so that line numbers stay
/// valid.
fn without_comments_and_strings(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let skipped = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |end| end + 2)
        } else if c == '"' {
            string_len(rest)
        } else if rest.starts_with("r\"") || rest.starts_with("r#\"") {
            let close = if rest.starts_with("r\"") { "\"" } else { "\"#" };
            rest[3..].find(close).map_or(rest.len(), |end| 3 + end + close.len())
        } else if c == '\'' {
            char_len(rest)
        } else {
            0
        };
        if skipped == 0 {
            kept.push(c);
            rest = &rest[c.len_utf8()..];
        } else {
            kept.push(' ');
            kept.extend(rest[..skipped].chars().filter(|c| *c == '\n'));
            rest = &rest[skipped..];
        }
    }
    kept
}

fn string_len(rest: &str) -> usize {
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(1) {
        match c {
            '"' if !escaped => return at + 1,
            '\\' => escaped = !escaped,
            _ => escaped = false,
        }
    }
    rest.len()
}

/// The length of the character literal at the start of `rest`; 0 if `rest` starts with a lifetime instead.
fn char_len(rest: &str) -> usize {
    let mut chars = rest.char_indices().skip(1);
    match (chars.next(), chars.next()) {
        (Some((_, '\\')), Some((at, escaped))) => {
            let from = at + escaped.len_utf8();
            rest[from..].find('\'').map_or(0, |end| from + end + 1)
        }
        (Some(_), Some((at, '\''))) => at + 1,
        _ => 0,
    }
}

/// Removes every item under `#[cfg(test)]`, up to its `;` or its closing brace, but keeps line breaks.
fn without_tests(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("#[cfg(test)]") {
        kept.push_str(&rest[..at]);
        let item = &rest[at..];
        let mut depth = 0;
        let end = item.char_indices().find_map(|(at, c)| {
            match c {
                '{' => depth += 1,
                '}' => depth -= 1,
                _ => {}
            }
            (depth == 0 && (c == ';' || c == '}')).then_some(at + 1)
        });
        let end = end.unwrap_or(item.len());
        kept.extend(item[..end].chars().filter(|c| *c == '\n'));
        rest = &item[end..];
    }
    kept.push_str(rest);
    kept
}

fn sources() -> Vec<(PathBuf, String)> {
    let mut sources = Vec::new();
    let mut folders = vec![src()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a folder can be listed") {
            let path = entry.expect("a folder can be listed").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = read(&path);
                sources.push((path.strip_prefix(src()).expect("it was found there").to_owned(), text));
            }
        }
    }
    sources.sort();
    assert!(sources.len() > 5, "the sources are not where they should be");
    sources
}

fn src() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
