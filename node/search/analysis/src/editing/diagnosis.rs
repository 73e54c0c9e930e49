//! Locates the error in a query and suggests a correction. It tries the corrections of common mistakes, and suggests
//! only a query that the parser accepts.

use std::ops::Range;

use logmesh_logql::{ParseError, RegexAllowance, parse_request};
use strsim::osa_distance;

use super::{STAGE_NAMES, function_names, is_word, spans};

/// An error in a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    /// The error, without its position.
    pub message: String,
    /// The wrong token, or the whole query. Empty if something is missing at the end.
    pub span: Range<usize>,
    /// A similar query that is valid.
    pub suggestion: Option<String>,
}

/// Returns the first error in a query, or `None` if the query is valid.
pub fn diagnose(text: &str) -> Option<Diagnosis> {
    let error = parse_request(text).err()?;
    let suggestion = (text.len() <= CORRECTED_BYTES_MAX).then(|| correct(text, &error)).flatten();
    Some(Diagnosis { message: in_plain_words(&error.message), span: span_of(text, &error), suggestion })
}

/// Rewrites a message of the parser, which uses the terms of Loki's grammar.
pub fn in_plain_words(message: &str) -> String {
    let Some(message) = message.strip_prefix("syntax error: ") else { return message.to_owned() };
    let found = message.strip_prefix("unexpected ").map(|rest| match rest.split_once(", expecting ") {
        Some((found, wanted)) => format!("expected {wanted}, but found {found}"),
        None => format!("did not expect {rest}"),
    });
    let plain = found.map(|text| NAMES.iter().fold(text, |text, (token, name)| text.replace(token, name)));
    plain.unwrap_or_else(|| message.to_owned())
}

fn span_of(text: &str, error: &ParseError) -> Range<usize> {
    if error.line == 0 {
        return 0..text.len();
    }
    let line: usize = text.split_inclusive('\n').take(error.line - 1).map(str::len).sum();
    let at = line + text[line..].chars().take(error.column - 1).map(char::len_utf8).sum::<usize>();
    spans(text).into_iter().find(|span| span.contains(&at)).unwrap_or(at..at)
}

/// Corrects one mistake after the other. Each correction must move the error towards the end.
fn correct(text: &str, error: &ParseError) -> Option<String> {
    let (mut text, mut span, mut regexes) = (text.to_owned(), span_of(text, error), RegexAllowance::default());
    for _ in 0..MISTAKES_MAX {
        let mut improved = None;
        for candidate in candidates(&text, &span).into_iter().filter(|candidate| *candidate != text) {
            let Err(error) = regexes.parse(&candidate) else { return Some(candidate) };
            if regexes.is_used_up() {
                return None;
            }
            let next = span_of(&candidate, &error);
            if candidate.len() - next.start < text.len() - span.start {
                improved.get_or_insert((candidate, next));
            }
        }
        (text, span) = improved?;
    }
    None
}

/// Returns possible corrections of the token at `span`, the most likely first.
fn candidates(text: &str, span: &Range<usize>) -> Vec<String> {
    let with = |span: &Range<usize>, new: &str| format!("{}{new}{}", &text[..span.start], &text[span.end..]);
    let (wrong, rest) = (&text[span.clone()], &text[span.start..]);
    let previous = spans(&text[..span.start]).pop().unwrap_or(0..0);
    let mut all = Vec::new();
    for place in [&(previous.start..span.end), span, &previous] {
        let written = &text[place.clone()];
        all.extend(OPERATORS.iter().filter(|(mistake, _)| *mistake == written).map(|(_, right)| with(place, right)));
        all.extend(nearest_keyword(written).map(|keyword| with(place, keyword)));
    }
    if wrong.starts_with(['\'', '"']) {
        let inner = wrong.trim_matches(['\'', '"']);
        let value = if wrong.ends_with(['\'', '"']) { inner } else { inner.trim_end_matches(['}', ')']) };
        let quote = if value.contains(['\\', '"']) { '`' } else { '"' };
        all.push(with(span, &format!("{quote}{value}{quote}{}", &inner[value.len()..])));
    } else if let len @ 1.. = rest.find(|c: char| c.is_whitespace() || ",}|)\"".contains(c)).unwrap_or(rest.len()) {
        all.push(with(&(span.start..span.start + len), &format!("\"{}\"", &rest[..len])));
    }
    all.extend(["[5m]", "| ", "|= "].map(|missing| with(&(span.start..span.start), missing)));
    all.extend([",", "}", ")", "))", "[5m])"].map(|missing| with(&(previous.end..previous.end), missing)));
    let matchers = rest.split(" |").next().unwrap_or(rest);
    all.push(with(&(span.start..span.start + matchers.len()), &format!("{{{matchers}}}")));
    all.push(text.trim_end_matches([' ', '|']).to_owned());
    all.push(text.replacen("\".*\"", "\".+\"", 1));
    all
}

/// Returns the stage or function that differs from `word` by at most one letter in four.
fn nearest_keyword(word: &str) -> Option<&'static str> {
    let keywords = STAGE_NAMES.into_iter().chain(function_names());
    let (distance, keyword) = keywords.map(|keyword| (osa_distance(&word.to_lowercase(), keyword), keyword)).min()?;
    (is_word(word) && distance <= keyword.len().div_ceil(4)).then_some(keyword)
}

/// Wrong operators and their corrections.
const OPERATORS: [(&str, &str); 7] =
    [("=>", ">="), ("=<", "<="), ("<>", "!="), ("==", "="), (":", "="), ("|", "|="), ("and", ",")];
/// The parser's names of tokens, and the words that replace them in messages.
const NAMES: [(&str, &str); 6] = [
    ("IDENTIFIER", "a name"),
    ("STRING", "text in quotes"),
    ("NUMBER", "a number"),
    ("BYTES", "a size"),
    ("DURATION", "a duration"),
    ("$end", "the end of the query"),
];
/// Maximum mistakes to correct. A query with more gets no suggestion.
const MISTAKES_MAX: usize = 3;
/// Maximum size of a query that gets a suggestion, because each attempt parses it again.
const CORRECTED_BYTES_MAX: usize = 2 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_mistakes_are_located_and_corrected() {
        for (text, wrong, suggestion) in [
            ("{app=web-1, env=prod}", "web", r#"{app="web-1", env="prod"}"#),
            ("{app='wéb'}", "'wéb'", r#"{app="wéb"}"#),
            (r#"{app="web}"#, r#""web}"#, r#"{app="web"}"#),
            (r#"{app="web""#, "", r#"{app="web"}"#),
            (r#"{a="é" b="c"}"#, "b", r#"{a="é", b="c"}"#),
            (r#"app="web" |= "x""#, "app", r#"{app="web"} |= "x""#),
            ("{a=\"b\"}\n| status => 500", ">", "{a=\"b\"}\n| status >= 500"),
            (r#"{a="b"} | jsno"#, "", r#"{a="b"} | json"#),
            (r#"{a="b"} | "x""#, r#""x""#, r#"{a="b"} |= "x""#),
            (r#"{a="b"} |~ "\d+""#, r#""\d+""#, r#"{a="b"} |~ `\d+`"#),
            (r#"{a="b"} |"#, "", r#"{a="b"}"#),
            (r#"rtae({a="b"})"#, "rtae", r#"rate({a="b"}[5m])"#),
            (r#"{a=~".*"}"#, r#"{a=~".*"}"#, r#"{a=~".+"}"#),
        ] {
            let found = diagnose(text).unwrap();
            assert_eq!((&text[found.span], found.suggestion.as_deref()), (wrong, Some(suggestion)), "{text}");
        }
        assert_eq!(diagnose("1 +").unwrap().suggestion, None);
        assert_eq!(diagnose(r#"{a="b"}"#), None);
    }

    proptest::proptest! {
        #[test]
        fn any_text_can_be_diagnosed(text in r#"[a1é"`'\\{}\[(|=,#.\n ]{0,20}"#) {
            assert!(diagnose(&text).is_none_or(|found| text.get(found.span).is_some()));
        }
    }
}
