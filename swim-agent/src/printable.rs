//! Makes text from the network safe for terminals.

use core::fmt::Write as _;
use std::borrow::Cow;
use std::io::{IsTerminal, stdout};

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

/// Escapes the characters that are not [printable](is_printable).
pub(crate) fn printable(text: &str) -> String {
    escaped(text, is_printable).into_owned()
}

/// Like [`printable`], but does not escape line feeds and tabs.
pub(crate) fn printable_lines(text: &str) -> Cow<'_, str> {
    escaped(text, |c| matches!(c, '\n' | '\t') || is_printable(c))
}

/// False for characters that could control the terminal or mislead a reader: control characters, invisible characters,
/// and those that change the direction of the text.
pub(crate) fn is_printable(c: char) -> bool {
    !c.is_control() && (c.is_ascii() || !INVISIBLE.iter().any(|(first, last)| (*first..=*last).contains(&c)))
}

fn escaped(text: &str, stays: impl Fn(char) -> bool) -> Cow<'_, str> {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) || text.chars().all(&stays) {
        return text.into();
    }
    let mut shown = String::with_capacity(text.len());
    text.chars().for_each(|c| if stays(c) { shown.push(c) } else { shown.extend(c.escape_default()) });
    shown.into()
}

fn printable_json(json: &str) -> String {
    let mut shown = String::with_capacity(json.len());
    for c in json.chars() {
        if c == '\n' || is_printable(c) {
            shown.push(c);
        } else {
            // Writing to a string cannot fail.
            c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| _ = write!(shown, "\\u{unit:04x}"));
        }
    }
    shown
}

/// Ranges of invisible characters: direction marks, joiners, fillers, line separators and Unicode's tag characters.
const INVISIBLE: [(char, char); 11] = [
    ('\u{ad}', '\u{ad}'),
    ('\u{61c}', '\u{61c}'),
    ('\u{115f}', '\u{1160}'),
    ('\u{180e}', '\u{180e}'),
    ('\u{200b}', '\u{200f}'),
    ('\u{2028}', '\u{202e}'),
    ('\u{2060}', '\u{206f}'),
    ('\u{3164}', '\u{3164}'),
    ('\u{feff}', '\u{feff}'),
    ('\u{fff9}', '\u{fffb}'),
    ('\u{e0000}', '\u{e0fff}'),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_reaches_the_terminal_that_it_would_obey() {
        #[rustfmt::skip]
        let table = [
            ("web-1",                   "web-1"),
            ("naïve 日本 \\",            "naïve 日本 \\"),
            ("a\x1b[2J\x07b",           r"a\u{1b}[2J\u{7}b"),
            ("a\tb\r\nc\x7f",           r"a\tb\r\nc\u{7f}"),
            ("\u{9b}31m",               r"\u{9b}31m"),
            ("user\u{202e}gnp.exe",     r"user\u{202e}gnp.exe"),
            ("a\u{200b}b\u{e0041}",     r"a\u{200b}b\u{e0041}"),
        ];
        for (text, shown) in table {
            assert_eq!(printable(text), shown, "{text:?}");
        }
    }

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
