//! Decodes the text of JSON files, which may have been saved in UTF-16, and explains common mistakes in them.

use core::str;

use zeroize::Zeroizing;

/// Decodes the text of a configuration, tags or keyring file: UTF-8 or UTF-16, with or without a byte-order mark. If
/// the text has another encoding, the error names the one that is most likely. The file may contain keys, so the text
/// is wiped from memory after use.
pub(crate) fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, String> {
    // If there is no byte-order mark, the positions of zero bytes at the start show the encoding, because JSON begins
    // with ASCII characters (RFC 4627, section 3).
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] | [1..=255, 0, 0, 0, ..] | [0, 0, 0, 1..=255, ..] => {
            Err(format!("the file is in UTF-32: {SAVE_AS}"))
        }
        [0xff, 0xfe, text @ ..] => decode_utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => decode_utf16(text, u16::from_be_bytes),
        [1..=255, 0, ..] => decode_utf16(bytes, u16::from_le_bytes),
        [0, 1..=255, ..] => decode_utf16(bytes, u16::from_be_bytes),
        _ => decode_utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)),
    }
}

fn decode_utf8(bytes: &[u8]) -> Result<Zeroizing<String>, String> {
    let error = match str::from_utf8(bytes) {
        Ok(text) => return Ok(Zeroizing::new(text.to_owned())),
        Err(error) => error,
    };
    let (valid, rest) = bytes.split_at(error.valid_up_to());
    let line = valid.iter().filter(|byte| **byte == b'\n').count() + 1;
    let byte = rest.first().copied().unwrap_or_default();
    Err(format!(
        "the file is not in UTF-8 (byte 0x{byte:02x} in line {line}), but in another encoding, such as Windows-1252: {SAVE_AS}"
    ))
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Zeroizing<String>, String> {
    let (units, rest) = bytes.as_chunks();
    // Reserve enough for any text: a string that grows leaves copies of its contents in memory.
    let mut text = Zeroizing::new(String::with_capacity(units.len() * 3));
    for c in char::decode_utf16(units.iter().copied().map(unit)) {
        text.push(c.map_err(|_| DAMAGED_UTF16)?);
    }
    if rest.is_empty() { Ok(text) } else { Err(DAMAGED_UTF16.to_owned()) }
}

/// Says what is wrong at the position of `error`, if `text` has a common mistake there. Never quotes `text`, which may
/// contain keys.
pub(crate) fn mistake(text: &str, error: &serde_json::Error) -> Option<String> {
    if text.trim().is_empty() {
        return Some("the file is empty".to_owned());
    }
    let lines = text.split_inclusive('\n').take(error.line().saturating_sub(1));
    let at = lines.map(str::len).sum::<usize>() + error.column().saturating_sub(1);
    if !error.is_syntax() {
        return None;
    }
    let (before, rest) = text.split_at_checked(at)?;
    let mistake = match rest.chars().next()? {
        '/' | '#' => "JSON has no comments",
        '}' | ']' if before.trim_end().ends_with(',') => "there is a comma after the last item",
        '\'' | '“' | '”' | '„' | '‘' | '’' | '«' | '»' | '＂' => "texts need straight double quotes (\")",
        '`' => "the lines with ``` are not part of the file",
        '\0' => "the file contains zeros, as after a power failure",
        _ if ["True", "TRUE", "False", "FALSE", "None", "Null", "NULL"].iter().any(|word| rest.starts_with(word)) => {
            "JSON has only true, false and null, in lower case"
        }
        c if !c.is_ascii() && (c.is_whitespace() || !c.is_alphanumeric()) => {
            return Some(format!("the character U+{:04X} has no place there", u32::from(c)));
        }
        _ => return None,
    };
    Some(mistake.to_owned())
}

/// Like [`mistake`], for a file that must contain an object. Also recognises files in other formats.
pub(crate) fn mistake_in_object(text: &str, error: &serde_json::Error) -> Option<String> {
    let is_other_format = !text.trim_start().starts_with('{');
    mistake(text, error).or_else(|| is_other_format.then(|| NO_OBJECT.to_owned()))
}

const NO_OBJECT: &str = r#"the file must be a JSON object, as in {"name": "value"}, and not YAML, TOML or HCL"#;
const SAVE_AS: &str = "save it as UTF-8";
const DAMAGED_UTF16: &str = "the file is in UTF-16, but damaged: save it as UTF-8";

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn encodings() {
        let text = "{\"a\": \"é日😀\"}\r\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(text, u16::to_le_bytes),
            utf16(&marked, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref().map(String::as_str), Ok(text), "{bytes:x?}");
        }
        assert_eq!(decode(b"").as_deref().map(String::as_str), Ok(""));
        assert_eq!(decode(b"\xff\xfe").as_deref().map(String::as_str), Ok(""));
    }

    #[test]
    fn encodings_that_are_refused_are_named() {
        let utf32 = |text: &str| text.chars().flat_map(|c| u32::from(c).to_le_bytes()).collect::<Vec<_>>();
        let mut odd = utf16("{}", u16::to_le_bytes);
        odd.push(b' ');
        for (bytes, expected) in [
            (utf32("{}"), "the file is in UTF-32: "),
            (utf32("\u{feff}{}"), "the file is in UTF-32: "),
            (odd, "the file is in UTF-16, but damaged: "),
            (b"\xff\xfe{\0\0\xd8".to_vec(), "the file is in UTF-16, but damaged: "),
            (b"{\n\"a\": \"caf\xe9\"}".to_vec(), "the file is not in UTF-8 (byte 0xe9 in line 2), "),
        ] {
            let error = decode(&bytes).unwrap_err();
            assert!(error.starts_with(expected) && error.ends_with(SAVE_AS), "{error}");
        }
    }

    #[test]
    fn usual_mistakes() {
        #[rustfmt::skip]
        let table = [
            ("// a\n{}",                    Some("JSON has no comments")),
            ("{\"a\": 1, /* b */ \"b\": 2}", Some("JSON has no comments")),
            ("{\"a\": 1 # b\n}",            Some("JSON has no comments")),
            ("{\"a\": [1, 2,]}",            Some("there is a comma after the last item")),
            ("{\"a\": 1,\r\n}",             Some("there is a comma after the last item")),
            ("{'a': 1}",                    Some("texts need straight double quotes (\")")),
            ("{\n  “a”: 1}",                Some("texts need straight double quotes (\")")),
            ("```json\n{}\n```",            Some("the lines with ``` are not part of the file")),
            ("{\"a\": True}",               Some("JSON has only true, false and null, in lower case")),
            ("{Name: 1}",                   None),
            ("\0\0\0\0",                    Some("the file contains zeros, as after a power failure")),
            ("{\"é\":\u{a0}1}",             Some("the character U+00A0 has no place there")),
            ("{\"a\": b}",                  None),
            ("{\"a\"",                      None),
            ("\r\n",                        Some("the file is empty")),
        ];
        for (text, expected) in table {
            let error = serde_json::from_str::<Value>(text).unwrap_err();
            assert_eq!(mistake(text, &error).as_deref(), expected, "{text:?}: {error}");
        }
    }
}
