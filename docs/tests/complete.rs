//! Checks that the tables in the guides name every counter, log event, event and configuration field in the code.

use std::fs;
use std::path::Path;

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The names of the public fields of the struct `name` in the text of a source file.
fn fields(source: &str, name: &str) -> Vec<String> {
    let (_, body) = source.split_once(&format!("pub struct {name} {{")).expect("the struct is in this file");
    let (body, _) = body.split_once("\n}").expect("it ends");
    let fields = body.lines().filter_map(|line| line.trim().strip_prefix("pub ")?.split_once(':'));
    fields.map(|(field, _)| field.to_owned()).collect()
}

/// Asserts that a guide contains each of `names`, in backquotes. Also fails if there are fewer than `least` names,
/// because that means that they were not read correctly from the source.
fn assert_named(guide: &str, names: &[String], least: usize) {
    assert!(names.len() >= least, "only {} names were found: {names:?}", names.len());
    let text = read(guide);
    let missing: Vec<_> = names.iter().filter(|name| !text.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "{guide} does not name {missing:?}");
}

#[test]
fn every_counter_is_explained() {
    assert_named("metrics.md", &fields(&read("../swim-core/src/stats.rs"), "Stats"), 60);
    assert_named("metrics.md", &fields(&read("../swim-core/src/node/views.rs"), "Summary"), 10);
    assert_named("metrics.md", &fields(&read("../swim-driver/src/state/shared.rs"), "IoStats"), 4);
}

#[test]
fn every_counted_limit_is_listed() {
    let mut names = fields(&read("../swim-core/src/stats.rs"), "Stats");
    names.retain(|name| name.ends_with("_over_limit"));
    assert_named("limits.md", &names, 15);
}

#[test]
fn every_log_event_is_listed() {
    let source = read("../swim-core/src/log.rs");
    let rows = source.lines().filter_map(|line| line.strip_prefix("//! | `"));
    let names: Vec<_> = rows
        .filter_map(|row| row.split_once(" | "))
        .flat_map(|(names, _)| names.split('`').filter(|name| name.contains('_') || name.len() > 4))
        .map(str::to_owned)
        .collect();
    assert_named("metrics.md", &names, 30);
}

#[test]
fn every_field_of_the_configuration_is_in_a_table() {
    assert_named("configuration.md", &fields(&read("../swim-driver/src/options/mod.rs"), "Options"), 8);
    assert_named("configuration.md", &fields(&read("../swim-core/src/node/config.rs"), "Config"), 10);
    assert_named("configuration.md", &fields(&read("../swim-core/src/wire/mod.rs"), "Config"), 9);
    assert_named("configuration.md", &fields(&read("../swim-core/src/swim/config.rs"), "Config"), 15);
    assert_named("configuration.md", &fields(&read("../swim-core/src/serf/config.rs"), "Config"), 25);
}

#[test]
fn every_event_is_explained() {
    let source = read("../swim-core/src/serf/event.rs");
    let (_, body) = source.split_once("pub enum Event {").expect("the enum is in this file");
    let (body, _) = body.split_once("\n}").expect("it ends");
    let variants =
        body.lines().filter_map(|line| line.strip_prefix("    ")).filter(|line| line.starts_with(char::is_uppercase));
    let names: Vec<_> = variants.map(|line| line.trim_end_matches([' ', '{', ',']).to_owned()).collect();
    // The guide's table lists some variants with their fields, such as `Member { kind: Join, .. }`. Accept such names
    // as well.
    let text = read("embedding.md");
    assert!(names.len() >= 8, "{names:?}");
    for name in names {
        assert!(text.contains(&format!("| `{name}` |")) || text.contains(&format!("| `{name} {{ ")), "{name}");
    }
}

/// Checks that the README of each adapter shows the same example as its crate documentation, where the example is
/// compiled.
#[test]
fn readmes_of_adapters_have_the_tested_example() {
    fn example(text: &str) -> Option<&str> {
        let (_, from) = text.split_once("\n```")?;
        let (_, code) = from.split_once('\n')?;
        code.split_once("\n```").map(|(code, _)| code)
    }
    for adapter in ["swim-tokio", "swim-smol", "swim-asyncstd"] {
        let source = read(&format!("../{adapter}/src/lib.rs"));
        let comment = source.lines().map_while(|line| line.strip_prefix("//!"));
        let documentation: Vec<_> = comment.map(|line| line.strip_prefix(' ').unwrap_or(line)).collect();
        let tested = documentation.join("\n");
        assert!(example(&tested).is_some(), "{adapter} has no example");
        assert_eq!(example(&read(&format!("../{adapter}/README.md"))), example(&tested), "{adapter}");
    }
}
