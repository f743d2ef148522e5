//! Prints the results of commands as text or JSON.

use serde::Serialize;

use crate::cli::{Failure, say};
use crate::config::flags::{Flag, Kind, Parsed};
use crate::printable::shown_json;

pub(crate) const FORMAT: Flag =
    Flag { name: "format", kind: Kind::Text, hint: "=text", help: "Output format: 'text' or 'json'." };

/// Whether to print JSON. Commands call this before they do anything else, so that an unknown format is refused before
/// anything changes.
pub(crate) fn wants_json(parsed: &Parsed) -> Result<bool, Failure> {
    match parsed.text("format") {
        None | Some("text") => Ok(false),
        Some("json") => Ok(true),
        Some(other) => Err(unknown(other)),
    }
}

/// Prints the result of a command: `result` as JSON if `json` is set, otherwise `text`.
pub(crate) fn report(json: bool, result: &impl Serialize, text: &str) -> Result<(), Failure> {
    match json {
        true => say(&render(Some("json"), result, String::new)?),
        false => say(text),
    };
    Ok(())
}

/// Formats a result as JSON or text. `text` creates the text form.
pub(crate) fn render(
    format: Option<&str>,
    result: &impl Serialize,
    text: impl FnOnce() -> String,
) -> Result<String, Failure> {
    let rendered = match format {
        None | Some("text") => text(),
        Some("json") => escaped(&serde_json::to_string_pretty(result).map_err(encoding_error)?),
        Some(other) => return Err(unknown(other)),
    };
    Ok(rendered.trim().to_owned())
}

/// Formats a result as JSON on a single line, for output with one document per line.
pub(crate) fn json_line(result: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string(result).map(|json| escaped(&json)).map_err(encoding_error)
}

/// Escapes `<`, `>` and `&` as Go's encoder does, to make the output safe for HTML. In JSON, these characters occur
/// only inside strings.
fn escaped(json: &str) -> String {
    shown_json(json.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026"))
}

fn unknown(format: &str) -> Failure {
    encoding_error(format!("Invalid output format {format:?}"))
}

fn encoding_error(cause: impl core::fmt::Display) -> Failure {
    Failure::Message(format!("Encoding error: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats() {
        let text = || " a \n".to_owned();
        assert_eq!(render(None, &"x", text), Ok("a".into()));
        assert_eq!(render(Some("json"), &"<&>", text), Ok(r#""\u003c\u0026\u003e""#.into()));
        let error = Failure::Message("Encoding error: Invalid output format \"xml\"".into());
        assert_eq!(render(Some("xml"), &"x", text), Err(error));
    }
}
