//! Parses paths into a JSON document, as in `| json label="path"`: `request.headers["User-Agent"]`, `servers[0]`.

use crate::error::PlanError;

const STEPS_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PathStep {
    /// A field of an object.
    Key(String),
    /// An element of an array, counted from 0.
    Index(usize),
}

/// Parses a path with at least one step.
pub(crate) fn parse_path(text: &str) -> Result<Vec<PathStep>, PlanError> {
    let invalid = |reason: &str| PlanError::Path { path: text.to_owned(), reason: reason.to_owned() };
    let mut steps = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        if steps.len() == STEPS_MAX {
            return Err(invalid(&format!("it has more than {STEPS_MAX} steps")));
        }
        if let Some(inner) = rest.strip_prefix('[') {
            let (step, behind) = bracket(inner).ok_or_else(|| invalid("expected [0] or [\"field\"]"))?;
            steps.push(step);
            rest = behind;
            continue;
        }
        let name = match (rest.strip_prefix('.'), steps.is_empty()) {
            (Some(name), false) => name,
            (None, true) => rest,
            (Some(_), true) => return Err(invalid("a path must not begin with a dot")),
            (None, false) => return Err(invalid("expected . or [ after ]")),
        };
        let end = name.find(['.', '[', ']', '"', ' ', '\t', '\n']).unwrap_or(name.len());
        if end == 0 {
            return Err(invalid("expected the name of a field"));
        }
        steps.push(PathStep::Key(name[..end].to_owned()));
        rest = &name[end..];
        if rest.starts_with([']', '"', ' ', '\t', '\n']) {
            return Err(invalid("write this field name as [\"…\"]"));
        }
    }
    if steps.is_empty() { Err(invalid("the path is empty")) } else { Ok(steps) }
}

/// Parses the rest of a step in brackets, after the opening bracket. Returns the step and the text after the closing
/// bracket.
fn bracket(text: &str) -> Option<(PathStep, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (digits, behind) = text.split_once(']')?;
        let plain = digits.bytes().all(|byte| byte.is_ascii_digit());
        return Some((PathStep::Index(digits.parse().ok().filter(|_| plain)?), behind));
    };
    let mut name = String::new();
    let mut chars = quoted.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Some((PathStep::Key(name), quoted[at + 1..].strip_prefix(']')?)),
            '\\' => name.push(chars.next()?.1),
            c => name.push(c),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_parsed() {
        let key = |name: &str| PathStep::Key(name.to_owned());
        let cases = [
            ("a", vec![key("a")]),
            (" a ", vec![key("a")]),
            ("servers[0]", vec![key("servers"), PathStep::Index(0)]),
            ("my.list[10][\"a field\"].x", vec![key("my"), key("list"), PathStep::Index(10), key("a field"), key("x")]),
            ("[\"a\\\"b\\\\\"]", vec![key("a\"b\\")]),
            ("[0][1]", vec![PathStep::Index(0), PathStep::Index(1)]),
            ("user-agent", vec![key("user-agent")]),
            ("é.☃", vec![key("é"), key("☃")]),
            ("[\"\"]", vec![key("")]),
        ];
        for (text, steps) in cases {
            assert_eq!(parse_path(text), Ok(steps), "{text}");
        }
    }

    #[test]
    fn invalid_paths_are_rejected() {
        let bad = [
            "",
            " ",
            ".a",
            "a.",
            "a..b",
            "a[",
            "a[]",
            "a[-1]",
            "a[x]",
            "a[\"x]",
            "a[\"x\"",
            "a]",
            "a b",
            "a[0]b",
            "[99999999999999999999999]",
        ];
        for text in bad {
            assert!(matches!(parse_path(text), Err(PlanError::Path { .. })), "{text}");
        }
        assert!(parse_path(&"a.".repeat(200)).is_err());
    }
}
