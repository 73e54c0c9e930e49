//! Tells LogQL, even with mistakes, from words.

use std::sync::LazyLock;

use regex::Regex;

use crate::editing::function_names;

/// Returns whether a text has the marks of LogQL: a selector, a filter or a function. Numbers and sums are valid LogQL, but
/// have none.
pub fn is_meant_as_logql(text: &str) -> bool {
    static MARKS: LazyLock<Regex> = LazyLock::new(|| {
        let functions = Vec::from_iter(function_names()).join("|");
        let marks = [
            r#"^(?:\s|\(|#.*\n)*\{\s*(?:$|\}|["']?\w+["']?\s*(?:[=!]|\}?\s*$|\}\s*\|)|\w+\s*:\s*")"#.to_owned(),
            r#"\(\s*\{\s*\w+\s*(?:=~?|![=~])\s*["'`]"#.to_owned(),
            r#"(?:^|\s)\|[=~*]\s*["`]"#.to_owned(),
            format!(r#"^[\s(]*(?i:{functions})\s*(?:(?i:by|without)\s*\(|\([^)]*[({{\[="])"#),
            r"^[\s(]*(?i:vector)\s*\(".to_owned(),
        ];
        Regex::new(&marks.join("|")).expect("the expression is a constant")
    });
    MARKS.is_match(text)
}

/// Returns whether a text begins like a selector without its braces.
pub fn is_bare_matcher(text: &str) -> bool {
    static MATCHER: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"^\s*\w+\s*(?:=~?|![=~])\s*["`]"#).expect("the expression is a constant"));
    MATCHER.is_match(text)
}

/// Returns whether valid LogQL without its marks is meant as arithmetic. `502`, `2026-0042` and `+4930123` are not.
pub fn is_calculation(text: &str) -> bool {
    let has_operator = |word: &str| {
        word.strip_prefix('+').unwrap_or(word).contains(['+', '*', '^', '%', '<', '>', '='])
            || matches!(word, "+" | "-" | "/")
    };
    text.matches(char::is_alphanumeric).count() < ID_LETTERS_MIN || text.split_whitespace().any(has_operator)
}

/// Minimum letters and digits of a number that is searched for. Scripts test a node with `1`.
const ID_LETTERS_MIN: usize = 3;
