use regex::{Regex, RegexBuilder};

use super::*;

fn compile(expression: &str) -> Option<Regex> {
    RegexBuilder::new(Expression::read(expression)?.as_str()).size_limit(256 << 10).build().ok()
}

#[test]
fn expressions_mean_what_they_mean_in_re2() {
    #[rustfmt::skip]
    let table = [
        // Each row: an expression, a value, and whether the expression matches the value. `None` means that the
        // expression is rejected.
        ("web",             "my-web-1",   Some(true)),   // not anchored
        ("^web$",           "my-web-1",   Some(false)),
        ("d.*",             "db",         Some(true)),
        ("",                "",           Some(true)),
        (".",               "",           Some(false)),
        (r"^\d+$",          "17",         Some(true)),
        (r"^\d+$",          "١٧",         Some(false)),  // ASCII only
        (r"^\w$",           "é",          Some(false)),
        (r"^\W$",           "é",          Some(true)),
        (r"^.$",            "é",          Some(true)),
        (r"^[^\W]$",        "a",          Some(true)),
        (r"^[\w-]+$",       "a-b",        Some(true)),
        (r"\bdb\b",         "a db b",     Some(true)),
        (r"a\Bb",           "ab",         Some(true)),
        (r"^\s$",           "\u{b}",      Some(false)),  // no vertical tab
        (r"\Qa.b\E$",       "a.b",        Some(true)),
        (r"\Qa.b\E$",       "axb",        Some(false)),
        (r"^a{2}$",         "aa",         Some(true)),
        (r"^a{,2}$",        "a{,2}",      Some(true)),   // not a repetition
        (r"^{$",            "{",          Some(true)),
        (r"^[[]$",          "[",          Some(true)),
        (r"^[a&&b]+$",      "a&b",        Some(true)),
        (r"^[]a]+$",        "]a",         Some(true)),
        (r"^[^]a]$",        "]",          Some(false)),
        (r"^[[:alpha:]]$",  "x",          Some(true)),
        (r"^[\d]$",         "١",          Some(false)),
        (r"[\b]",           "b",          None),         // a boundary is not a character
        (r"[\Qb\E]",        "b",          None),
        (r"^a\.b$",         "a.b",        Some(true)),
        (r"^a\.b$",         "axb",        Some(false)),
        (r"(?i)WEB",        "web",        Some(true)),
        (r"(?P<n>web)",     "web",        Some(true)),
        (r"^\x41\x{41}\101$", "AAA",      Some(true)),
        (r"^\p{Greek}[\pL]$", "αβ",       Some(true)),
        (r"\<a\>",          "<a>",        Some(true)),
        (r"(a)\1",          "aa",         None),         // no back-references
        (r"(?x)a b",        "ab",         None),         // not a flag of RE2
        (r"a(?=b)",         "ab",         None),
        ("[",               "",           None),
        ("(",               "",           None),
        ("*",               "",           None),
        ("\\",              "",           None),
        (r"\é",             "é",          None),
        (r"\u0041",         "A",          None),         // an escape of other dialects
        ("(((a{100}){100}){100})", "a",   None),         // too large
        ("[[:foo:]]",       "f",          None),         // no such class
        (r"[[:x\D:]]",      "x",          None),
        ("[[:^digit:]]",    "x",          Some(true)),
        (r"(\Q\E?x)a b",    "ab",         None),         // nothing to repeat
        (r"^a\Q\E?$",       "",           Some(true)),
        ("(?P<a[>(?x)]b)",  "b",          None),         // not a valid name
        ("(?P<>b)",         "b",          None),
        ("^(?P<1a>b)(c)$",  "bc",         Some(true)),
        (r"^[\w-.]+$",      "a-b.c_",     Some(true)),   // after a class, a dash is literal
        (r"^[\w-z]+$",      "`",          Some(false)),
        (r"^[\s-x]+$",      "- x",        Some(true)),
        (r"^[\s-x]+$",      "a",          Some(false)),
        (r"^[\pL-.]+$",     "é-.",        Some(true)),
        (r"^[\d--/]+$",     "1./-",       Some(true)),   // a second dash starts a range
        (r"^[\W-]$",        "-",          Some(true)),
        ("(?<n_1>b)",       "b",          Some(true)),
        ("(?ix:b)",         "b",          None),
        ("(?i",             "",           None),
        ("(?:b)(?s-i)c",    "bc",         Some(true)),
        ("(?)(?ii)B(?i-i)b", "bb",        Some(true)),
        ("(?i-i)b",         "B",          Some(false)),
        ("(?i-)b",          "b",          None),
        ("(?-)b",           "b",          None),
        ("^[--9]$",         "5",          Some(true)),   // a range that starts with a dash
        ("^[a-c--/]$",      ".",          Some(true)),
        ("^[[:alpha:]--/]$", ".",         Some(true)),
        (r"^[\x41-\103]$",  "B",          Some(true)),
        (r"^[\t- ]$",       "\n",         Some(true)),
        (r"[+-\d]",         "0",          None),         // a class cannot end a range
        ("[b-a]",           "b",          None),
        ("[a-",             "a",          None),
        (r"^\p{^Greek}$",   "a",          Some(true)),
        (r"^\P{^Greek}$",   "α",          Some(true)),
        (r"\p{Script=Greek}", "α",        None),         // a property with a value
        (r"\p",             "p",          None),
        (r"^a{01}$",        "a{01}",      Some(true)),   // a number cannot start with zero
        (r"^a{1,02}$",      "a{1,02}",    Some(true)),
        (r"^a{0}$",         "",           Some(true)),
        ("a**",             "a",          None),
        ("a{1001}",         "a",          None),
        (r"^\%\-\_$",       "%-_",        Some(true)),
        (r"^\0\12\1012$",   "\0\nA2",    Some(true)),   // at most three digits
        (r"^\x{0000041}\n$", "A\n",      Some(true)),
        (r"^\a\f\r\t\v$",   "\x07\x0c\r\t\x0b", Some(true)),
        (r"\x{}",           "",           None),
        (r"\x{110000}",     "",           None),
        (r"\x4",            "",           None),
        (r"\x+1",           "",           None),
    ];
    for (expression, value, matches) in table {
        assert_eq!(compile(expression).map(|regex| regex.is_match(value)), matches, "{expression:?} on {value:?}");
    }
    let nested = |depth: usize| "(".repeat(depth) + &")".repeat(depth);
    assert!(compile(&nested(NESTING_MAX as usize)).is_some());
    assert!(compile(&nested(NESTING_MAX as usize + 1)).is_none());
}

proptest::proptest! {
    /// No expression causes a panic. Each is either accepted or rejected.
    #[test]
    fn nothing_panics(expression in r"([\\\[\]{}()?^$&~a-e\-QEdwWsb0-9,:<>é]|\\Q|\(\?|\(\?[ix]\)|\[:(x|word):\]){0,24}") {
        if let Some(regex) = compile(&expression) {
            regex.is_match("some value");
        }
    }
}
