//! Makes text from the network safe for terminals.

use std::borrow::Cow;

/// Escapes the characters that are not [printable](is_printable), except joiners inside words and emoji.
pub fn printable(text: &str) -> String {
    escaped(text, &[], |shown, c| shown.extend(c.escape_default())).into_owned()
}

/// Like [`printable`], but leaves the characters in `kept` unchanged, and writes the others with `escape`.
pub fn escaped<'a>(text: &'a str, kept: &[char], escape: impl Fn(&mut String, char)) -> Cow<'a, str> {
    let stays = |(at, c): (usize, char)| is_printable(c) || kept.contains(&c) || joins(text, at, c);
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) || text.char_indices().all(stays) {
        return text.into();
    }
    let mut shown = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if stays((at, c)) { shown.push(c) } else { escape(&mut shown, c) }
    }
    shown.into()
}

/// False for characters that could control the terminal or mislead a reader: control characters, invisible characters,
/// and those that change the direction of the text.
pub fn is_printable(c: char) -> bool {
    !c.is_control() && (c.is_ascii() || !INVISIBLE.iter().any(|(first, last)| (*first..=*last).contains(&c)))
}

/// Whether `c`, at the offset `at` of `text`, is a joiner in a word or an emoji. Persian, the Indic scripts and
/// emoji need joiners. Between two ASCII characters, a joiner would only make different names look the same.
fn joins(text: &str, at: usize, c: char) -> bool {
    if !matches!(c, '\u{200c}' | '\u{200d}') {
        return false;
    }
    let is_joinable = |c: char| !c.is_ascii() && !c.is_whitespace() && is_printable(c);
    let neighbours = [text[..at].chars().next_back(), text[at..].chars().nth(1)];
    neighbours.into_iter().flatten().any(is_joinable)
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
    fn joiners_stay_only_inside_words_and_emoji() {
        for text in
            ["می\u{200c}خواهم", "PDF\u{200c}ها", "അവന്\u{200d}", "ශ්\u{200d}රී", "👩\u{200d}💻", "❤\u{fe0f}\u{200d}🔥"]
        {
            assert_eq!(printable(text), text);
            assert_eq!(printable(&format!("{text}\n")), format!("{text}\\n"));
        }
        for text in ["we\u{200d}b", "web\u{200c}", "\u{200c} é", "a\u{200d}\u{200d}b"] {
            assert!(!printable(text).contains(['\u{200c}', '\u{200d}']), "{text:?}");
        }
    }
}
