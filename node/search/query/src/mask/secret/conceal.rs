//! Replaces the texts of a query by tokens with their hashes.

use data_encoding::HEXLOWER;
use logmesh_logql::{LabelFilter, LabelPick, LineOp, LinePattern, LogExpr, MatchOp, Matcher, Stage};
use logmesh_protocol::deletion::SECRET;

use super::{Hashed, Salt, Secret};

/// Where a query has a text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    /// Whether the text is in a stage instead of the selector.
    pub(super) is_stage: bool,
    pub(super) is_regex: bool,
    /// The number of earlier stages that decode escapes.
    pub(super) parsers: usize,
}

type Visitor<'a> = dyn FnMut(&mut String, Place) -> Result<(), String> + 'a;

/// Returns the stored form of a secret query, or why it has none.
pub fn conceal(mut log: LogExpr) -> Result<String, String> {
    let salt: Salt = rand::random();
    visit(&mut log, &mut |text, place| {
        *text = if place.is_regex { conceal_regex(&salt, text)? } else { Hashed::of(&salt, text, false).token() };
        Ok(())
    })?;
    let query = format!("{SECRET}{} {log}", HEXLOWER.encode(&salt));
    Secret::read(&query).map(|_| query)
}

/// Passes all texts and regular expressions of a query to `visitor`. Fails for the parts whose text a node could not recover
/// from the records.
pub(super) fn visit(log: &mut LogExpr, visitor: &mut Visitor<'_>) -> Result<(), String> {
    let mut place = Place { is_stage: false, is_regex: false, parsers: 0 };
    log.selector.matchers.iter_mut().try_for_each(|matcher| visit_matcher(matcher, place, visitor))?;
    place.is_stage = true;
    for stage in &mut log.stages {
        match stage {
            Stage::LineFilter(filter) => {
                let is_regex = matches!(filter.op, LineOp::Match | LineOp::NotMatch);
                let is_known = is_regex || matches!(filter.op, LineOp::Contains | LineOp::NotContains);
                for pattern in &mut filter.alternatives {
                    match pattern {
                        LinePattern::Text(text) if text.is_empty() => {}
                        LinePattern::Text(text) if is_known => visitor(text, Place { is_regex, ..place })?,
                        LinePattern::Text(_) | LinePattern::Ip(_) | LinePattern::Wildcard(_) => {
                            return Err(UNSUPPORTED.to_owned());
                        }
                    }
                }
            }
            Stage::Json(_) | Stage::Logfmt { .. } | Stage::Unpack => place.parsers += 1,
            Stage::Regexp(text) => visitor(text, Place { is_regex: true, ..place })?,
            Stage::LabelFilter(filter) => visit_filter(filter, place, visitor)?,
            Stage::Drop(picks) | Stage::Keep(picks) => picks.iter_mut().try_for_each(|pick| match pick {
                LabelPick::Matcher(matcher) => visit_matcher(matcher, place, visitor),
                LabelPick::Name(_) => Ok(()),
            })?,
            Stage::Fields(_)
            | Stage::Pattern(_)
            | Stage::Decolorize
            | Stage::LabelsOrWords(..)
            | Stage::LineFormat(_)
            | Stage::LabelFormat(_) => return Err(UNSUPPORTED.to_owned()),
        }
    }
    Ok(())
}

fn visit_filter(filter: &mut LabelFilter, place: Place, visitor: &mut Visitor<'_>) -> Result<(), String> {
    match filter {
        LabelFilter::Text(matcher) => visit_matcher(matcher, place, visitor),
        LabelFilter::Compare { .. } => Ok(()),
        LabelFilter::Ip { .. } => Err(UNSUPPORTED.to_owned()),
        LabelFilter::And(left, right) | LabelFilter::Or(left, right) => {
            visit_filter(left, place, visitor).and_then(|()| visit_filter(right, place, visitor))
        }
    }
}

fn visit_matcher(matcher: &mut Matcher, place: Place, visitor: &mut Visitor<'_>) -> Result<(), String> {
    // The errors of parsers are in no record.
    if matcher.value.is_empty() || matcher.name.starts_with("__error") {
        return Ok(());
    }
    visitor(&mut matcher.value, Place { is_regex: matches!(matcher.op, MatchOp::Match | MatchOp::NotMatch), ..place })
}

/// Replaces the runs of plain characters in a regular expression.
fn conceal_regex(salt: &Salt, regex: &str) -> Result<String, String> {
    let ignores_case = regex.starts_with(ANY_CASE);
    let (mut out, mut rest) = match ignores_case {
        true => (ANY_CASE.to_owned(), &regex[ANY_CASE.len()..]),
        false => (String::new(), regex),
    };
    while !rest.is_empty() {
        let mut run = String::new();
        // A repetition applies to the last character alone.
        while let Some((letter, after)) = take_plain(rest).filter(|(_, after)| !after.starts_with(['*', '+', '?', '{']))
        {
            run.push(letter);
            rest = after;
        }
        out += &if run.len() < RUN_BYTES_MIN { escaped(&run) } else { Hashed::of(salt, &run, ignores_case).token() };
        let (syntax, after) = rest.split_at(syntax_len(rest).ok_or(UNSUPPORTED_REGEX)?);
        out += syntax;
        rest = after;
    }
    Ok(out)
}

/// Takes a character that stands for itself.
fn take_plain(regex: &str) -> Option<(char, &str)> {
    let mut letters = regex.chars();
    let letter = match letters.next()? {
        '\\' => letters.next().filter(|letter| letter.is_ascii_punctuation() && !"<>".contains(*letter))?,
        letter => Some(letter).filter(|letter| !SPECIAL.contains(*letter))?,
    };
    Some((letter, letters.as_str()))
}

/// Returns the length of the first element of a regular expression, or `None` if it changes how the rest is read.
fn syntax_len(regex: &str) -> Option<usize> {
    match regex.as_bytes() {
        [b'\\', b'Q' | b'x' | b'p' | b'P' | b'u' | b'U' | b'0'..=b'9' | 0x80.., ..] => None,
        [b'\\', _, ..] => Some(2),
        [b'[', ..] => class_len(regex.as_bytes()),
        [b'{', rest @ ..] => {
            let length = rest.iter().take_while(|byte| byte.is_ascii_digit() || **byte == b',').count();
            (length > 0 && rest.get(length) == Some(&b'}')).then_some(length + 2)
        }
        [b'(', b'?', b'P' | b'<', ..] => Some(regex.find('>')? + 1),
        [b'(', b'?', ..] => regex.find([':', ')']).filter(|end| !regex[..*end].contains(['i', 'x'])).map(|end| end + 1),
        _ => Some(regex.chars().next().map_or(0, char::len_utf8)),
    }
}

fn class_len(regex: &[u8]) -> Option<usize> {
    let first = 1 + usize::from(regex.get(1) == Some(&b'^'));
    let mut at = first;
    loop {
        at += match regex.get(at..)? {
            [] => return None,
            [b']', ..] if at > first => return Some(at + 1),
            [b'[', b':', rest @ ..] => rest.windows(2).position(|end| end == b":]").map_or(1, |length| length + 4),
            [b'\\', ..] => 2,
            _ => 1,
        };
    }
}

/// Returns the regular expression that matches `text`.
pub(super) fn escaped(text: &str) -> String {
    text.chars().flat_map(|letter| SPECIAL.contains(letter).then_some('\\').into_iter().chain([letter])).collect()
}

/// Begins a token.
pub(super) const OPEN: char = '‹';
/// Ends a token.
pub(super) const CLOSE: char = '›';
const ANY_CASE: &str = "(?i)";
const SPECIAL: &str = r"\.+*?()|[]{}^$";
/// A shorter run in a regular expression stays readable. Its hash would not hide it.
const RUN_BYTES_MIN: usize = 3;
const UNSUPPORTED: &str = "a secret query cannot use ip(), |>, pattern, decolorize, line_format or label_format, because their \
    text would stay on the disks; use |=, |~, or a parser such as json with a label filter, or `logmesh delete --plain`";
const UNSUPPORTED_REGEX: &str = "a regular expression in a secret query cannot use \\Q, \\x, \\p, octal codes, a plain { without \
    a backslash, or (?i) other than at its start; change it, or use `logmesh delete --plain`";
