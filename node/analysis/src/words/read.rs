//! Reads the text of a search. Whatever is not clearly syntax is text to find, because people paste parts of lines.

use std::net::Ipv6Addr;

use logmesh_logql::{CompareOp, Phrase, parse_quantity};

use super::{Clause, Term, Test, Value, WordsError};

/// Returns the clauses of a text.
pub(super) fn clauses(text: &str) -> Result<Vec<Clause>, WordsError> {
    let (mut clauses, mut rest) = (Vec::<Clause>::new(), text.trim());
    while !rest.is_empty() {
        let (mut next, after) = clause(rest);
        rest = after;
        let is_operator = matches!(next.typed.as_str(), "OR" | "AND") && !rest.is_empty();
        match clauses.last_mut() {
            Some(_) if is_operator && next.typed == "AND" => {}
            Some(last) if is_operator => {
                (next, rest) = clause(rest);
                if last.is_negative || next.is_negative {
                    return Err(WordsError::NegativeAlternative);
                }
                last.typed = format!("{} OR {}", last.typed, next.typed);
                last.terms.append(&mut next.terms);
            }
            _ if next.typed.chars().all(|letter| letter == '*') && next.typed.len() < 3 => {}
            Some(_) | None => clauses.push(next),
        }
    }
    Ok(clauses)
}

/// Reads the term or the group with which `text` begins. Also returns the text after it.
fn clause(text: &str) -> (Clause, &str) {
    let can_follow = |letter: char| letter.is_alphanumeric() || "\"“*/_@(".contains(letter);
    let negated = text.strip_prefix('-').filter(|rest| rest.starts_with(can_follow));
    let body = negated.unwrap_or(text);
    let (terms, rest) = group(body).unwrap_or_else(|| {
        let (term, rest) = term(body);
        (vec![term], rest)
    });
    let typed = text[..text.len() - rest.len()].to_owned();
    (Clause { typed, is_negative: negated.is_some(), terms }, rest.trim_start())
}

/// Reads `(a OR b)` or `name:(a OR b)`. Other parentheses are text.
fn group(text: &str) -> Option<(Vec<Term>, &str)> {
    let (field, inside) = text.split_once('(')?;
    if !field.is_empty() && name(field).is_none_or(|(_, rest)| rest != ":") {
        return None;
    }
    let (inside, after) = inside.split_once(')').filter(|(_, after)| is_end(after))?;
    let (mut terms, mut rest) = (Vec::new(), inside.trim());
    while !rest.is_empty() {
        let after = term(rest).1;
        terms.push(term(&format!("{field}{}", &rest[..rest.len() - after.len()])).0);
        rest = if after.is_empty() { after } else { after.trim_start().strip_prefix("OR ")?.trim_start() };
    }
    (terms.len() > 1).then_some((terms, after))
}

fn term(text: &str) -> (Term, &str) {
    let only = |test| Term { test, others: Vec::new() };
    if let Some((phrase, rest)) = quoted(text).filter(|(phrase, _)| !phrase.is_empty()) {
        if is_end(rest) {
            return (only(Test::Text(Phrase::escape(&phrase))), rest);
        }
        if let Some(rest) = rest.strip_prefix('*').filter(|rest| is_end(rest)) {
            let star = if phrase.ends_with('*') { "" } else { "*" };
            return (only(Test::Text(Phrase::escape(&phrase) + star)), rest);
        }
    }
    field(text).unwrap_or_else(|| {
        let (word, rest) = bare(text);
        (only(text_of(word)), rest)
    })
}

/// Returns the test for text without quotes. Punctuation around it seldom matters, and JSON has it elsewhere.
fn text_of(word: &str) -> Test {
    let inner = word.trim_start_matches(['"', '\'', '“']).trim_end_matches(['"', '\'', '”', ',', ';', ':', '.']);
    let is_word = inner.contains(char::is_alphanumeric);
    Test::Text(if is_word { inner.to_owned() } else { Phrase::escape(word) })
}

/// Reads a test of a field, such as `status:502`.
fn field(text: &str) -> Option<(Term, &str)> {
    let (name, rest) = name(text)?;
    let (operator, compare) = OPERATORS.into_iter().find(|(operator, _)| rest.starts_with(operator))?;
    let rest = &rest[operator.len()..];
    let in_quotes = quoted(rest).filter(|(_, after)| is_end(after));
    let (written, after) = in_quotes.as_ref().map_or(bare(rest), |(value, after)| (value, after));
    let typed = &text[..text.len() - after.len()];
    let is_address = written.starts_with("//") || written.starts_with([':', '\\']) || typed.parse::<Ipv6Addr>().is_ok();
    let value = match (compare, in_quotes.is_some()) {
        (Some(op), _) => Value::Compare(op, parse_quantity(written)?),
        (None, true) if operator == ":=" || written.is_empty() => Value::Exact(written.to_owned()),
        (None, true) => Value::Like(vec![written.to_owned()]),
        (None, false) if written.is_empty() || is_address => return None,
        (None, false) if operator == ":=" => Value::Exact(written.to_owned()),
        (None, false) if written == "*" => Value::Present,
        (None, false) => Value::Like(written.split('*').map(str::to_owned).collect()),
    };
    let path = text[..text.len() - rest.len() - operator.len()].trim_start_matches('@');
    let item = match &value {
        Value::Like(parts) if level(&value).is_none() || name != "level" => {
            Some(Test::Item(path.to_owned(), parts.clone()))
        }
        Value::Like(_) | Value::Exact(_) | Value::Present | Value::Compare(..) => None,
    };
    let mut readings = match (name.as_str(), level(&value)) {
        ("level", Some(level)) => vec![Test::Field(LEVEL.to_owned(), Value::Exact(level.to_owned()))],
        ("service", _) => [&name, "service_name"].map(|name| Test::Field(name.to_owned(), value.clone())).into(),
        _ => vec![Test::Field(name, value)],
    };
    let as_text = if in_quotes.is_some() { Test::Text(typed.to_owned()) } else { text_of(typed) };
    match operator {
        ":=" => readings.truncate(1),
        "=" => readings.insert(0, as_text),
        _ => readings.extend([as_text].into_iter().chain(item.filter(|_| is_path(path)))),
    }
    Some((Term { test: readings.remove(0), others: readings }, after))
}

/// Reads the name of a field, and returns it as the parsers write it: `http.status` becomes `http_status`.
fn name(text: &str) -> Option<(String, &str)> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let end = text.find(|letter: char| !letter.is_ascii_alphanumeric() && !"_.-".contains(letter));
    let (name, rest) = text.split_at(end?);
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
    let name = name.replace(['.', '-'], "_");
    (is_valid && !name.starts_with("__") && !RESERVED.contains(&name.as_str())).then_some((name, rest))
}

fn is_path(text: &str) -> bool {
    text.split('.').enumerate().all(|(at, key)| at < KEYS_MAX && !key.is_empty())
}

/// Returns the detected level that a value names.
fn level(value: &Value) -> Option<&'static str> {
    let Value::Like(parts) = value else { return None };
    let [typed] = &parts[..] else { return None };
    match typed.to_ascii_lowercase().as_str() {
        "warning" => Some("warn"),
        "err" => Some("error"),
        other => LEVELS.into_iter().find(|level| *level == other),
    }
}

/// Reads text in quotes. A backslash escapes only a quote and itself, so that paths of Windows stay as they are.
fn quoted(text: &str) -> Option<(String, &str)> {
    let close = if text.starts_with('“') { '”' } else { '"' };
    let (mut value, mut letters) = (String::new(), text.strip_prefix(['"', '“'])?.chars());
    loop {
        match letters.next()? {
            letter if letter == close => return Some((value, letters.as_str())),
            '\\' if letters.as_str().starts_with(['"', '\\']) => value.extend(letters.next()),
            letter => value.push(letter),
        }
    }
}

/// Splits a text at its first white space.
fn bare(text: &str) -> (&str, &str) {
    text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()))
}

fn is_end(rest: &str) -> bool {
    rest.chars().next().is_none_or(char::is_whitespace)
}

/// The signs after the name of a field. Longer ones come before their beginnings.
const OPERATORS: [(&str, Option<CompareOp>); 11] = [
    (":>=", Some(CompareOp::GreaterOrEqual)),
    (":<=", Some(CompareOp::LessOrEqual)),
    (":>", Some(CompareOp::Greater)),
    (":<", Some(CompareOp::Less)),
    (">=", Some(CompareOp::GreaterOrEqual)),
    ("<=", Some(CompareOp::LessOrEqual)),
    (">", Some(CompareOp::Greater)),
    ("<", Some(CompareOp::Less)),
    (":=", None),
    (":", None),
    ("=", None),
];
/// Maximum keys in the path of a list.
const KEYS_MAX: usize = 16;
/// The names with which a label filter cannot begin.
const RESERVED: [&str; 4] = ["json", "logfmt", "unpack", "decolorize"];
const LEVEL: &str = logmesh_base::record::DETECTED_LEVEL;
const LEVELS: [&str; 8] = ["trace", "debug", "info", "warn", "error", "critical", "fatal", "unknown"];
