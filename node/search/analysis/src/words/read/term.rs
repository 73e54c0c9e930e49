//! Reads a single term of a search: a word, a phrase or a test of a field.

mod value;

use std::net::Ipv6Addr;

use logmesh_logql::{CompareOp, Phrase, parse_quantity};

use super::super::{KEYS_MAX, Node, Term, Test, Value, WordsError};

/// The sign after the name of a field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    Like,
    Exact,
    /// `=`, which pasted lines have, too.
    Equal,
    Unequal,
    Compare(CompareOp),
}

/// Reads a word or a phrase. Also returns the text after it.
pub(super) fn text(text: &str) -> (Node, &str) {
    if let Some((phrase, rest)) = quoted(text).filter(|(phrase, _)| !phrase.is_empty()) {
        if is_end(rest) {
            return (Node::of(vec![Test::Text(Phrase::escape(&phrase))]), rest);
        }
        if let Some(rest) = rest.strip_prefix('*').filter(|rest| is_end(rest)) {
            let star = if phrase.ends_with('*') { "" } else { "*" };
            return (Node::of(vec![Test::Text(Phrase::escape(&phrase) + star)]), rest);
        }
    }
    let (word, rest) = bare(text);
    let word = word.strip_prefix("*:").filter(|word| word.starts_with(char::is_alphabetic)).unwrap_or(word);
    (Node::of(vec![wildcard(word).unwrap_or_else(|| text_of(word))]), rest)
}

/// Returns the test for a word, a name or a path with stars in it. Other stars, as in `count(*)` and `41****11`, are text.
fn wildcard(word: &str) -> Option<Test> {
    let word = word.trim_end_matches([',', ';', ':', '.']);
    let parts = Vec::from_iter(word.trim_matches('*').split('*'));
    let is_word = |part: &&str| !part.is_empty() && part.chars().all(|it| it.is_alphanumeric() || "_-./@".contains(it));
    (parts.len() > 1 && parts.iter().all(is_word) && word.contains(char::is_alphanumeric))
        .then(|| Test::Wildcard(word.to_owned()))
}

/// Returns the test for text without quotes. Punctuation around it seldom matters, and JSON has it elsewhere.
fn text_of(word: &str) -> Test {
    let inner = word.trim_start_matches(['"', '\'', '“']).trim_end_matches(['"', '\'', '”', ',', ';', ':', '.']);
    let is_word = inner.contains(char::is_alphanumeric);
    Test::Text(if is_word { inner.to_owned() } else { Phrase::escape(word) })
}

/// Reads a test of a field, such as `status:502`. With `is_loose`, a space may follow any colon.
pub(super) fn field(text: &str, is_loose: bool) -> Result<Option<(Node, &str)>, WordsError> {
    let Some((key, sign, rest)) = head(text, is_loose).or_else(|| spaced_head(text)) else { return Ok(None) };
    if let Some((limits, after)) = value::range(rest).filter(|(_, after)| sign == Sign::Like && is_end(after)) {
        let limit = |(op, limit): (CompareOp, &str)| {
            comparison(&key, op, limit).map(Node::of).ok_or_else(|| WordsError::NoQuantity(limit.to_owned()))
        };
        let nodes: Vec<Node> = limits.into_iter().map(limit).collect::<Result<_, _>>()?;
        let node = if nodes.is_empty() { Node::of(tests(&key, &Value::Present)) } else { Node::All(nodes) };
        return Ok(Some((node, after)));
    }
    let in_quotes = quoted(rest).filter(|(_, after)| is_end(after) || *after == "," || after.starts_with(", "));
    let is_quoted = in_quotes.is_some();
    let (written, after) =
        in_quotes.map_or_else(|| unescaped(rest, char::is_whitespace), |(value, after)| (value, bare(after).1));
    let typed = &text[..text.len() - after.len()];
    let is_address = rest.starts_with("//") || written.starts_with([':', '\\']) || typed.parse::<Ipv6Addr>().is_ok();
    if !is_quoted && (written.is_empty() || is_address) {
        return Ok(None);
    }
    let as_text = if is_quoted { Test::Text(typed.to_owned()) } else { text_of(typed) };
    let node = match sign {
        Sign::Like if key == "_exists_" => Some(Node::of(tests(&written, &Value::Present))),
        Sign::Like if key == "_missing_" => Some(Node::of(tests(&written, &Value::Present)).negated()),
        Sign::Compare(op) => match comparison(&key, op, &written) {
            None if typed.contains(":>") || (typed.contains(":<") && written.starts_with(char::is_numeric)) => {
                return Err(WordsError::NoQuantity(written));
            }
            tests => tests.map(|tests| Node::Term(Term { tests, others: vec![as_text] })),
        },
        Sign::Unequal if written.is_empty() => Some(Node::of(tests(&key, &Value::Present))),
        Sign::Like | Sign::Exact | Sign::Equal if written.is_empty() => {
            let absent = Node::of(tests(&key, &Value::Present)).negated();
            Some(if sign == Sign::Equal { Node::of(vec![as_text]) } else { absent })
        }
        Sign::Exact => Some(Node::of(tests(&key, &Value::Exact(written)))),
        Sign::Like | Sign::Equal | Sign::Unequal => {
            // Pasted JSON has its keys in quotes.
            let sign = if sign == Sign::Like && text.starts_with('"') { Sign::Equal } else { sign };
            Some(likeness(&key, sign, &value::like(&written, is_quoted), as_text))
        }
    };
    Ok(node.map(|node| (node, after)))
}

/// Returns the condition that a field has one of these values, or with [`Sign::Unequal`] another one.
fn likeness(key: &str, sign: Sign, values: &[Value], as_text: Test) -> Node {
    let mut fields = Vec::from_iter(values.iter().flat_map(|value| tests(key, value)));
    let path = key.trim_start_matches('@');
    if path == "service" {
        fields.extend(values.iter().map(|value| Test::Field("service_name".to_owned(), value.clone())));
    }
    let level =
        value::level(&values[0]).filter(|_| path == "level").map(|level| value::levels(CompareOp::Equal, level));
    if sign == Sign::Equal {
        return Node::Term(Term { tests: [vec![as_text], fields].concat(), others: Vec::from_iter(level) });
    }
    let is_path = |key: &str| !key.is_empty() && key.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it));
    let has_path = path.split('.').all(is_path) && path.split('.').count() <= KEYS_MAX;
    let item = match (&values[0], &fields[0]) {
        (Value::Like(parts), Test::Field(..)) if has_path && level.is_none() => {
            Some(Test::Item(path.to_owned(), parts.clone()))
        }
        _ => None,
    };
    if let Some(level) = level {
        fields.retain(|test| matches!(test, Test::Field(name, _) if name != "level"));
        fields.insert(0, level);
    }
    if sign == Sign::Unequal {
        let term = Term { tests: fields, others: Vec::new() };
        let present = Term { tests: term.presence(), others: vec![as_text] };
        return Node::All(vec![Node::Term(present), Node::Term(term).negated()]);
    }
    Node::Term(Term { tests: fields, others: [as_text].into_iter().chain(item).collect() })
}

/// Returns the tests of a comparison, or `None` if its limit is neither a quantity nor a level.
fn comparison(key: &str, op: CompareOp, limit: &str) -> Option<Vec<Test>> {
    let is_level = matches!(key.trim_start_matches('@'), "level" | "severity");
    if let Some(level) = value::level(&Value::Like(vec![limit.to_owned()])).filter(|_| is_level) {
        return Some(vec![value::levels(op, level)]);
    }
    Some(value::comparisons(key, op, limit)?.iter().flat_map(|value| tests(key, value)).collect())
}

/// Returns a test for each field that a key can mean. Datadog writes `@` before each key, and a dot can be part of a key.
fn tests(key: &str, value: &Value) -> Vec<Test> {
    let mut tests = Vec::new();
    for key in key.strip_prefix('@').filter(|key| !key.is_empty()).into_iter().chain([key]) {
        let test = Test::of_key(key, value.clone());
        let is_nested = matches!(&test, Test::Key(keys, _) if keys.len() > 1);
        tests.push(test);
        tests.extend(is_nested.then(|| Test::Key(vec![key.to_owned()], value.clone())));
    }
    // After a retry, nginx lists the values of all attempts.
    match (key, value) {
        ("upstream" | "upstream_addr" | "upstream_status", Value::Like(parts)) if parts.len() == 1 => {
            let list = format!("(.*[,:] )?{}(,? .*)?", super::super::escape(&parts[0]));
            tests.push(Test::Field(key.to_owned(), Value::Pattern(list)));
        }
        ("upstream_status" | "upstream_time", Value::Like(_) | Value::Pattern(_) | Value::Compare(..)) => {
            tests.extend((1..=ATTEMPTS).map(|attempt| Test::Field(format!("{key}_{attempt}"), value.clone())));
        }
        _ => {}
    }
    tests
}

/// Returns the text after a name and a sign that a group can follow.
pub(super) fn after_name(text: &str) -> Option<&str> {
    let (_, sign, rest) = head(text, true)?;
    let is_spaced = text[..text.len() - rest.len()].ends_with(": ");
    let has_operator = || rest.split(')').next().is_some_and(|it| it.contains(" OR ") || it.contains(" or "));
    (matches!(sign, Sign::Like | Sign::Exact | Sign::Equal) && (!is_spaced || has_operator())).then_some(rest)
}

/// Reads the key of a field and its sign. Also returns the text from the value on.
fn head(text: &str, is_loose: bool) -> Option<(String, Sign, &str)> {
    let (key, rest) = quoted(text).filter(|(key, _)| !key.trim().is_empty()).or_else(|| key(text))?;
    let spaced = rest.trim_start();
    let (written, sign) = SIGNS.into_iter().find(|(written, _)| spaced.starts_with(written))?;
    let (after, value) = (&spaced[written.len()..], spaced[written.len()..].trim_start());
    let (has_space_before, has_space_after) = (spaced.len() < rest.len(), value.len() < after.len());
    if sign == Sign::Like && has_space_after {
        let compare =
            SIGNS.into_iter().find(|(written, _)| value.starts_with(written) && written.starts_with(['<', '>']));
        if let Some((written, sign)) = compare {
            return Some((key, sign, value[written.len()..].trim_start()));
        }
    }
    let is_field = match sign {
        Sign::Like if has_space_after => has_space_before || is_loose || value::is_syntax(value),
        Sign::Like | Sign::Exact | Sign::Equal => has_space_before == has_space_after,
        Sign::Unequal | Sign::Compare(_) => true,
    };
    let is_operator = has_space_after && matches!(bare(value).0, "AND" | "OR" | "NOT");
    (is_field && !is_operator).then_some((key, sign, value))
}

/// Reads `status: 500` and `user: ann` like `=`, because they may be pasted. A sentence after a colon is text.
fn spaced_head(text: &str) -> Option<(String, Sign, &str)> {
    let (key, _, rest) = head(text, true)?;
    let (value, after) = bare(rest);
    let next = bare(after.trim_start()).0;
    let is_alone = next.is_empty() || next.starts_with('-') || next.contains([':', '=']);
    let is_name =
        key.starts_with(char::is_lowercase) && value.starts_with(|it: char| it.is_alphanumeric() || it == '/');
    let is_field = parse_quantity(value.trim_end_matches(',')).is_some() || (is_alone && is_name);
    let sign = if key == "level" && value::level(&Value::Like(vec![value.to_owned()])).is_some() {
        Sign::Like
    } else {
        Sign::Equal
    };
    let is_sentence = BEFORE_SENTENCES.iter().any(|word| word.eq_ignore_ascii_case(&key)) || value.ends_with(':');
    (sign == Sign::Like || (is_field && !is_sentence)).then_some((key, sign, rest))
}

/// Reads a key without quotes. Times and addresses are none.
fn key(text: &str) -> Option<(String, &str)> {
    let is_in_key = |letter: char| match letter.is_ascii() {
        true => letter.is_ascii_alphanumeric() || "_.-@$#/".contains(letter),
        false => !letter.is_whitespace() && !"“”".contains(letter),
    };
    let (key, rest) = unescaped(text, |letter| !is_in_key(letter));
    let is_valid = match key.chars().next()? {
        '0'..='9' => key.matches(char::is_alphabetic).count() > 1 && !key.contains(['-', '.', '/']),
        first => !"-./".contains(first) && key.contains(char::is_alphabetic),
    };
    is_valid.then_some((key, rest))
}

/// Reads text up to a character that `ends` it. As in Lucene, a backslash makes a sign a part of the text.
fn unescaped(text: &str, ends: impl Fn(char) -> bool) -> (String, &str) {
    let (mut value, mut letters) = (String::new(), text.chars());
    loop {
        let rest = letters.as_str();
        match letters.next() {
            Some('\\') if letters.as_str().starts_with(ESCAPED) => value.extend(letters.next()),
            Some(letter) if !ends(letter) => value.push(letter),
            Some(_) | None => return (value, rest),
        }
    }
}

/// Reads text in quotes. A backslash escapes only a quote and itself, so that paths of Windows stay as they are.
pub(crate) fn quoted(text: &str) -> Option<(String, &str)> {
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

pub(super) fn is_end(rest: &str) -> bool {
    rest.chars().next().is_none_or(char::is_whitespace)
}

/// The signs after the name of a field. Longer ones come before their beginnings.
const SIGNS: [(&str, Sign); 14] = [
    (":>=", Sign::Compare(CompareOp::GreaterOrEqual)),
    (":<=", Sign::Compare(CompareOp::LessOrEqual)),
    (":>", Sign::Compare(CompareOp::Greater)),
    (":<", Sign::Compare(CompareOp::Less)),
    (">=", Sign::Compare(CompareOp::GreaterOrEqual)),
    ("<=", Sign::Compare(CompareOp::LessOrEqual)),
    (">", Sign::Compare(CompareOp::Greater)),
    ("<", Sign::Compare(CompareOp::Less)),
    (":!=", Sign::Unequal),
    ("!=", Sign::Unequal),
    (":=", Sign::Exact),
    (":", Sign::Like),
    ("==", Sign::Equal),
    ("=", Sign::Equal),
];
/// The characters that a backslash escapes outside quotes.
const ESCAPED: [char; 11] = [' ', '/', ':', '-', '(', ')', '[', ']', '=', '+', '@'];
/// The words whose colon begins a message.
const BEFORE_SENTENCES: [&str; 14] = [
    "cause",
    "debug",
    "err",
    "error",
    "exception",
    "failed",
    "fatal",
    "info",
    "message",
    "msg",
    "panic",
    "reason",
    "warn",
    "warning",
];
/// Number of attempts of nginx that have fields of their own.
const ATTEMPTS: u8 = 3;
