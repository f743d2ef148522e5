//! Escapes text from the network in the agent's outputs: single values, lines and JSON.

use core::fmt::Write as _;
use std::borrow::Cow;
use std::io::{IsTerminal, stdout};

use swim_driver::internal::explain::printable::escaped;
pub(crate) use swim_driver::internal::explain::printable::{is_printable, printable};

/// `text` as it is printed to standard output. On a terminal, it is escaped by [`printable`]. In a pipe or a file it is
/// unchanged, because programs that read the output need the exact names.
pub(crate) fn shown(text: &str) -> Cow<'_, str> {
    if stdout().is_terminal() { printable(text).into() } else { text.into() }
}

/// Like [`shown`], for text with line feeds and tabs.
pub(crate) fn shown_lines(text: &str) -> Cow<'_, str> {
    if stdout().is_terminal() { printable_lines(text) } else { text.into() }
}

/// Like [`shown`], for JSON. The escapes are those of JSON, so the document means the same.
pub(crate) fn shown_json(json: String) -> String {
    if stdout().is_terminal() { printable_json(&json) } else { json }
}

/// Like [`printable`], but does not escape line feeds and tabs.
pub(crate) fn printable_lines(text: &str) -> Cow<'_, str> {
    escaped(text, &['\n', '\t'], |shown, c| shown.extend(c.escape_default()))
}

fn printable_json(json: &str) -> String {
    let escape = |shown: &mut String, c: char| {
        // Writing to a string cannot fail.
        c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| _ = write!(shown, "\\u{unit:04x}"));
    };
    escaped(json, &['\n'], escape).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_stays_json() {
        let text = "é\u{9b}\u{202e}\u{e0041}";
        let shown = printable_json(&serde_json::to_string_pretty(&[text]).unwrap());
        assert_eq!(shown, "[\n  \"é\\u009b\\u202e\\udb40\\udc41\"\n]");
        assert_eq!(serde_json::from_str::<[String; 1]>(&shown).unwrap(), [text]);
    }

    #[test]
    fn lines_stay_lines() {
        for (text, shown) in [("", ""), ("a\tb\n\nc\x1b\n", "a\tb\n\nc\\u{1b}\n"), ("\r\n\x07", "\\r\n\\u{7}")] {
            assert_eq!(printable_lines(text), shown, "{text:?}");
        }
    }
}
