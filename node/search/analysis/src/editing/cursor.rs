//! Determines what can be written at a position in a query.

use std::ops::Range;

use super::{closed_len, is_word, spans};

/// A position in a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor<'t> {
    /// The kind of text that is valid at this position.
    pub expected: Expected<'t>,
    /// The word or string that a completion replaces, including quotes.
    pub replaced: Range<usize>,
    /// The part of that word or string before the cursor, without the quote.
    pub typed: &'t str,
    /// The finished part of the surrounding log query, which selects the data for completions. Empty if there is none.
    /// It is not necessarily valid.
    pub scope: String,
}

/// The kinds of text that can be completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected<'t> {
    /// The name of a function.
    Function,
    /// The name of a stream label in a selector.
    Label,
    /// A value of this stream label.
    LabelValue(&'t str),
    /// The name of a stage, or a field to filter by.
    Stage,
    /// The name of a field or label.
    Field,
    /// A value of this field or label.
    FieldValue(&'t str),
    /// Text for which there are no completions.
    Other,
}

impl<'t> Cursor<'t> {
    /// Examines the position `at`, which must be a character boundary of `text`.
    pub fn at(text: &'t str, at: usize) -> Self {
        let mut before = spans(&text[..at]);
        let current = before.pop_if(|last| last.end == at && is_unfinished(&text[last.clone()]));
        let start = current.map_or(at, |span| span.start);
        let tokens: Vec<&str> = before.iter().map(|span| &text[span.clone()]).collect();
        let last = |wanted: &[&str]| tokens.iter().rposition(|token| wanted.contains(token));
        let is_in_selector = last(&["{"]) > last(&["}"]);
        let typed = text[start..at].strip_prefix(['"', '`']);
        let expected = match expected(&tokens, is_in_selector) {
            value @ (Expected::LabelValue(_) | Expected::FieldValue(_)) => value,
            _ if typed.is_some() => Expected::Other,
            other => other,
        };
        let between = |from: usize, to: usize| &text[before[from].start..before[to].start];
        let scope = match (last(&["{"]), last(if is_in_selector { &[","] } else { &["|", "["] })) {
            (Some(open), Some(end)) if open < end && is_in_selector => format!("{}}}", between(open, end)),
            (Some(open), Some(end)) if open < end => between(open, end).to_owned(),
            _ if is_in_selector => String::new(),
            _ => first_log_query(&text[at..]).unwrap_or_default().to_owned(),
        };
        let replaced = start..at + remaining_len(&text[at..], typed.is_some());
        Self { expected, replaced, typed: typed.unwrap_or(&text[start..at]), scope }
    }
}

fn expected<'t>(before: &[&'t str], is_in_selector: bool) -> Expected<'t> {
    let lower = Vec::from_iter(before.iter().map(|token| token.to_ascii_lowercase()));
    let operand = || before[before.len() - 2];
    match (&Vec::from_iter(lower.iter().map(String::as_str))[..], is_in_selector) {
        ([.., "{" | ","], true) => Expected::Label,
        ([.., _, "=" | "!=" | "=~" | "!~"], true) => Expected::LabelValue(operand()),
        (_, true) | ([.., "|", "json" | "logfmt" | "unpack" | "decolorize", _], _) if before.last() != Some(&"|") => {
            Expected::Other
        }
        ([.., "|"], _) => Expected::Stage,
        ([.., name, "=" | "!=" | "=~" | "!~"], _) if is_word(name) => Expected::FieldValue(operand()),
        ([.., ")", "and" | "or" | "unless"], _) => Expected::Function,
        ([.., "unwrap" | "drop" | "keep" | "and" | "or"], _) => Expected::Field,
        ([.., "by" | "without" | "on" | "ignoring" | "duration" | "bytes", "("], _) => Expected::Field,
        ([.., name, ","], _) if is_word(name) => Expected::Field,
        ([] | [.., "(" | "," | "+" | "-" | "*" | "/"], _) => Expected::Function,
        _ => Expected::Other,
    }
}

fn is_unfinished(token: &str) -> bool {
    is_word(token) || ['"', '`'].into_iter().any(|quote| token.starts_with(quote) && closed_len(token, quote).is_none())
}

/// Returns the length of the rest of a word or string after the cursor.
fn remaining_len(after: &str, is_string: bool) -> usize {
    if !is_string {
        return after.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(after.len());
    }
    // A quote after an operator probably opens the next string.
    let end = after.find(['"', '`', '=', '~', '}']);
    end.filter(|end| after[*end..].starts_with(['"', '`'])).map_or(0, |end| end + 1)
}

/// Returns the first log query within a metric query.
fn first_log_query(text: &str) -> Option<&str> {
    let mut spans = spans(text).into_iter();
    let open = spans.find(|span| &text[span.clone()] == "{")?;
    let end = spans.find(|span| matches!(&text[span.clone()], "[" | "unwrap"))?;
    Some(text[open.start..end.start].trim_end_matches([' ', '|']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_around_the_cursor_decides_what_is_expected() {
        for (marked, expected, replaced, scope) in [
            ("su§", Expected::Function, "su", ""),
            ("topk(3, §", Expected::Function, "", ""),
            ("{a§pp}", Expected::Label, "app", ""),
            (r#"{a="{,|", §"#, Expected::Label, "", r#"{a="{,|"}"#),
            (r#"{a="é", b=~"w§eb"}"#, Expected::LabelValue("b"), r#""web""#, r#"{a="é"}"#),
            (r#"{a="w§, b="c"}"#, Expected::LabelValue("a"), r#""w"#, ""),
            (r#"{a="b"§"#, Expected::Other, "", ""),
            (r#"{a="b"} | json | st§"#, Expected::Stage, "st", r#"{a="b"} | json "#),
            (r#"{a="b"} | json | c="§"#, Expected::FieldValue("c"), "\"", r#"{a="b"} | json "#),
            (r#"{a="b"} | json != "§"#, Expected::Other, "\"", r#"{a="b"} "#),
            (r#"{a="b"} |= "x | j§"#, Expected::Other, "\"x | j", ""),
            (r#"sum by (x, §) (rate({a="b"} | json [1m]))"#, Expected::Field, "", r#"{a="b"} | json"#),
            (r#"sum(rate({a="b"}[1m])) by (§"#, Expected::Field, "", r#"{a="b"}"#),
        ] {
            let text = marked.replace('§', "");
            let cursor = Cursor::at(&text, marked.find('§').unwrap());
            assert_eq!(
                (cursor.expected, &text[cursor.replaced], &*cursor.scope),
                (expected, replaced, scope),
                "{marked}"
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn any_position_in_any_text_can_be_examined(text in r#"[a1é"`'\\{}\[(|=,#.\n ]{0,20}"#) {
            for (at, _) in text.char_indices() {
                assert!(text.get(Cursor::at(&text, at).replaced).is_some());
            }
        }
    }
}
