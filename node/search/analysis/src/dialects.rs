//! Recognises the regular expressions and pipes of other tools in a search with words, and names the search that does the
//! same. It never changes a search, because the text may be pasted from a line.

use std::sync::LazyLock;

use logmesh_logql::{Dimension, LineFilter, LineOp, LinePattern, LogExpr, Quantity, Stage, unit_of_name};
use regex::Regex;

use crate::question;
use crate::words::{Test, Value, Words};

/// Returns a note for a search within the lines of a query, if it has the syntax of another tool or lacks a unit.
pub fn hint(text: &str, within: &LogExpr) -> Option<String> {
    question::note(text).or_else(|| of_regex(text, within)).or_else(|| of_plain_limit(text))
}

/// Returns a note for a plain limit, if the name of its field tells a duration or a size, but no unit.
fn of_plain_limit(text: &str) -> Option<String> {
    Words::read(text).ok()?.terms_mut().into_iter().find_map(|term| {
        let Some(Test::Field(key, Value::Compare(_, Quantity::Number(_)))) = term.tests.last() else { return None };
        let example = match Dimension::of_name(key)? {
            Dimension::Duration if unit_of_name(key).is_none() => "100ms",
            Dimension::Size if !key.to_lowercase().contains("bytes") => "100KB",
            Dimension::Duration | Dimension::Size | Dimension::Cores => return None,
        };
        Some(format!("a plain limit skips any values of {key} that have a unit; for those, write one like {example}"))
    })
}

fn of_regex(text: &str, within: &LogExpr) -> Option<String> {
    // A path has further slashes, or none of the marks.
    static TERM: LazyLock<Regex> = LazyLock::new(|| {
        compile(
            r"(?:^| )(?<not>-|NOT )?(?:(?<key>[\w.@]+):)?(?:/(?<slashed>(?:\\[!-~]|(?u:[^/\\]))+)/i?|(?<bare>\w+\.[*+?]\w[\w.*+?]*))",
        )
    });
    static MARK: LazyLock<Regex> =
        LazyLock::new(|| compile(r"[.)\]][*+?]|\w[+?]|\\[dwsb.]|\||^\^|\$$|\{\d|\[\w-\w|\]\w|\d\.\."));
    if !text.contains(['/', '*', '+', '?']) {
        return None;
    }
    TERM.captures_iter(text).find_map(|found| {
        let (term, regex) = (found.get(0)?, found.name("slashed").or(found.name("bare"))?.as_str());
        let (before, after) = (&text[..term.start()], &text[term.end()..]);
        if is_in_quotes(before) || after.starts_with(|next| next != ' ') || !MARK.is_match(regex) {
            return None;
        }
        let regex = format!("(?i){}", regex.replace(r"\/", "/"));
        let mut query = Words::read(&[before, after].concat()).ok()?.query(within, |_| false).ok()?;
        match (found.name("key"), found.name("not")) {
            (Some(key), None) => {
                let test = Test::Field(key.as_str().to_owned(), Value::Pattern(regex));
                query = Words::of(vec![test]).query(&query, |_| false).ok()?;
            }
            (Some(_), Some(_)) => return None,
            (None, not) => {
                let op = if not.is_some() { LineOp::NotMatch } else { LineOp::Match };
                query.stages.push(Stage::LineFilter(LineFilter { op, alternatives: vec![LinePattern::Text(regex)] }));
            }
        }
        Some(format!("words do not read {} as a regular expression; for that, write {query}", term.as_str().trim()))
    })
}

/// Returns whether a text ends within a phrase.
fn is_in_quotes(text: &str) -> bool {
    (text.matches('"').count() - text.matches("\\\"").count()) % 2 == 1
}

fn compile(pattern: &str) -> Regex {
    Regex::new(&format!("(?-u){pattern}")).expect("the expression is a constant")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words::all_streams;

    #[test]
    fn the_syntax_of_other_tools_gets_a_valid_query() {
        for (text, part) in [
            ("/time.?out/", r#"|~ "(?i)time.?out""#),
            ("db -/timed out|refused/i", r#"!~ "(?i)timed out|refused""#),
            ("conn.*refused", "(?i)conn.*refused"),
            ("status:/5[0-9]+/", "| fields"),
        ] {
            let hint = hint(text, &all_streams()).expect(text);
            let query = hint.split_once(", write ").expect(text).1;
            assert!(query.contains(part) && logmesh_logql::parse(query).is_ok(), "{hint}");
        }
    }

    #[test]
    fn pasted_text_gets_no_hint() {
        let paths = ["/var/log/", "/api/", "GET /users/[id]/", "path:/api/*/", "/search?q=a/b", "java.lang.*"];
        let others = ["INFO|count mismatch", "a || count", "\"a | stats count\"", "\"a /b.*c/ d\""];
        for text in paths.into_iter().chain(others) {
            assert_eq!(hint(text, &all_streams()), None, "{text}");
        }
    }
}
