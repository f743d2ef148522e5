//! The rule that a query's filter must match the whole tag. The library and `swim query` both apply it.

use swim_core::internal::Expression;

/// The expression to send for `pattern`, because members look for a match anywhere in the tag. A pattern with an anchor
/// stays as it is. `None` if the pattern is invalid, or empty, which usually comes from a variable that was not set.
pub fn whole_tag(pattern: &str) -> Option<String> {
    let expression = Expression::read(pattern).filter(|_| !pattern.is_empty())?;
    let text = if has_anchor(&expression) { pattern.to_owned() } else { format!("^(?:{pattern})$") };
    Expression::read(&text).map(|_| text)
}

/// Whether an expression refers to the start or the end of the text.
pub fn has_anchor(expression: &Expression) -> bool {
    let mut chars = expression.as_str().chars();
    let mut open_classes = 0_usize;
    while let Some(c) = chars.next() {
        match c {
            '\\' if matches!(chars.next(), Some('A' | 'z')) => return true,
            '^' | '$' if open_classes == 0 => return true,
            '[' => open_classes += 1,
            ']' => open_classes = open_classes.saturating_sub(1),
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_the_whole_tag_unless_they_have_anchors() {
        for text in ["prod", "a|b", "[^x]+", r"5\$", r"[\d$]", r"\Q^\E", r"\p{^Greek}", "[]^]"] {
            assert_eq!(whole_tag(text), Some(format!("^(?:{text})$")));
        }
        for text in ["^prod", "prod$", "(?i)^a", "(^a|[b]$)", r"a\\$", r"\Aa", "^$"] {
            assert_eq!(whole_tag(text).as_deref(), Some(text));
        }
        for text in ["", "(", "a)|(b", r"\Qa"] {
            assert_eq!(whole_tag(text), None, "{text}");
        }
    }
}
