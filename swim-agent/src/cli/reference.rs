//! Generates `docs/reference/commands.md` from the help texts.

use crate::cli::connection::{RPC_ADDR, RPC_AUTH};
use crate::cli::format::FORMAT;
use crate::cli::{COMMANDS, Command};
use crate::config::flags::Flag;

/// These commands take the agent's flags, which have their own page.
const WITH_SETTINGS: [&str; 2] = ["agent", "validate"];

/// Most commands take these flags, so the page lists them once.
const COMMON: [Flag; 3] = [FORMAT, RPC_ADDR, RPC_AUTH];

const INTRODUCTION: &str = "\
# Commands

This page contains the same text as `swim COMMAND -help`. Flags go between the command and its arguments. Write them as
`-x=value` or `-x value`, and boolean flags as `-x` or `-x=false`. The specification describes each command's
[exact output](../protocol/cli.md).

| Command | Purpose |
|---|---|
";

#[cfg_attr(not(all(feature = "tls", feature = "top")), expect(dead_code, reason = "the page needs all commands"))]
pub(crate) fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for Command { name, synopsis, .. } in COMMANDS {
        page += &format!("| [`{name}`](#swim-{name}) | {} |\n", markdown(synopsis));
    }
    page += "\n## Common flags\n\n`agent` and `validate` take [the agent's settings](settings.md). \
        The other commands take these flags:\n\n";
    for common in &COMMON {
        let others = COMMANDS.iter().filter(|command| !WITH_SETTINGS.contains(&command.name));
        let without = others.filter(|command| !command.flags.iter().any(|flag| is_same(flag, common)));
        let names = Vec::from_iter(without.map(|command| format!("`{}`", command.name)));
        page += &format!("{} Not for {}.\n", item(common), names.join(", "));
    }
    page.extend(COMMANDS.iter().copied().map(section));
    page
}

fn section(command: &Command) -> String {
    let Command { name, usage, about, flags, .. } = command;
    let mut text = format!("\n## `swim {name}`\n\n```text\n{}\n```\n", format!("swim {name} {usage}").trim_end());
    for paragraph in about.split("\n\n") {
        text += &match paragraph.split_once(':') {
            Some((title @ ("Example" | "Examples"), examples)) => {
                let lines: Vec<_> = examples.lines().map(|line| format!("swim {}", line.trim())).collect();
                format!("\n{title}:\n\n```sh\n{}\n```\n", lines.join("\n"))
            }
            _ => format!("\n{}\n", markdown(paragraph)),
        };
    }
    if WITH_SETTINGS.contains(name) {
        return text + "\n[Settings of the agent](settings.md) lists the flags.\n";
    }
    let own = flags.iter().filter(|flag| !COMMON.iter().any(|common| is_same(flag, common)));
    let items = String::from_iter(own.map(|flag| item(flag) + "\n"));
    if items.is_empty() { text } else { format!("{text}\n{items}") }
}

fn item(flag: &Flag) -> String {
    format!("- `-{}{}`: {}", flag.name, flag.hint, markdown(flag.help))
}

fn is_same(flag: &Flag, other: &Flag) -> bool {
    (flag.name, flag.hint, flag.help) == (other.name, other.hint, other.help)
}

/// Turns a help text into one line of Markdown. Flags become code, and other punctuation stays text.
pub(crate) fn markdown(help: &str) -> String {
    let mut is_code = false;
    let words = help.split_whitespace().map(|word| {
        let has_code = is_code || word.contains('`');
        is_code ^= word.matches('`').count() % 2 == 1;
        if has_code { word.to_owned() } else { plain_word(word) }
    });
    Vec::from_iter(words).join(" ")
}

fn plain_word(word: &str) -> String {
    if word.strip_prefix('-').is_some_and(|name| name.starts_with(char::is_alphabetic)) {
        let (flag, punctuation) = word.split_at(word.trim_end_matches(['.', ',', ';', ':', ')']).len());
        return format!("`{flag}`{punctuation}");
    }
    word.chars().flat_map(|c| "\\*_<[|".contains(c).then_some('\\').into_iter().chain([c])).collect()
}

#[test]
fn help_texts_stay_text() {
    assert_eq!(markdown("Reads *.json like\n-config-dir."), "Reads \\*.json like `-config-dir`.");
    assert_eq!(markdown("<regexp> or [::1], - `a -b_c` -1"), "\\<regexp> or \\[::1], - `a -b_c` -1");
}
