//! Finds the members of JSON objects, logfmt lines and metadata. Accepts only text that the parsers of queries read in the
//! same way.

use logmesh_base::rows::Syntax;
use logmesh_base::varint::take_bytes;

use super::Form;
use crate::bytes::within;
use crate::limits::DEPTH_MAX;
use crate::structure::{key_end, number_end, skip_space, string_end, value_end};

/// A key and its value. The members of an object follow it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    pub(crate) start: u32,
    /// The end of the lead.
    pub(crate) value: u32,
    /// The position after the value, including its closing quote or brace.
    pub(crate) end: u32,
    pub(crate) form: Form,
    /// The number of nested objects around it.
    pub(crate) depth: u8,
}

impl Member {
    #[inline]
    fn new([start, value, end]: [usize; 3], form: Form, depth: u8) -> Self {
        Self { start: start as u32, value: value as u32, end: end as u32, form, depth }
    }

    /// Returns the text from the start of the key to the start of the value.
    #[inline]
    pub(crate) fn lead<'t>(&self, text: &'t [u8]) -> &'t [u8] {
        &text[self.start as usize..self.value as usize]
    }
}

/// Returns the syntax of the line from `start` to the end of `text`, and replaces `members` by those of the line. Returns
/// `None` if the line is not a JSON object, and does not consist mostly of logfmt pairs.
#[inline]
pub(crate) fn line(text: &[u8], start: usize, members: &mut Vec<Member>) -> Option<Syntax> {
    members.clear();
    let at = skip_space(text, start);
    if *text.get(at)? == b'{' {
        let at = skip_space(text, at + 1);
        let close = if *text.get(at)? == b'}' { at } else { object(text, at, 0, members)? };
        return (skip_space(text, close + 1) == text.len()).then_some(Syntax::Json);
    }
    memchr::memchr(b'=', &text[at..])?;
    let (pairs, keys) = logfmt(text, at, members, LEADING_KEYS_MAX)?;
    let pairs_min = if members.first()?.form == Form::Key { 2 * keys } else { keys };
    (pairs >= pairs_min).then_some(Syntax::Logfmt)
}

/// Replaces `members` by those of the metadata from `at` to the end of `text`.
pub(crate) fn metadata(text: &[u8], mut at: usize, members: &mut Vec<Member>) -> Option<()> {
    members.clear();
    let rest = &mut &text[at..];
    while !rest.is_empty() {
        take_bytes(rest).ok()?;
        let value = text.len() - rest.len();
        take_bytes(rest).ok()?;
        let end = text.len() - rest.len();
        members.push(Member::new([std::mem::replace(&mut at, end), value, end], Form::Prefixed, 0));
    }
    Some(())
}

/// Replaces `members` by those in a value of [`Form::Rest`]. Appends a brace to a JSON value.
pub(crate) fn rest(syntax: Syntax, value: &mut Vec<u8>, members: &mut Vec<Member>) -> Option<()> {
    members.clear();
    match syntax {
        Syntax::Json => {
            value.push(b'}');
            object(value, 0, 0, members).map(drop)
        }
        Syntax::Logfmt => logfmt(value, 0, members, usize::MAX).map(drop),
        Syntax::Metadata => metadata(value, 0, members),
    }
}

/// Returns the key in a lead, as it is written but without quotes.
pub(crate) fn key(syntax: Syntax, lead: &[u8]) -> &[u8] {
    match syntax {
        Syntax::Json => string_end(lead, 1).map_or(&[], |end| &lead[1..end]),
        Syntax::Logfmt => &lead[..word_end(lead, 0)],
        Syntax::Metadata => take_bytes(&mut &lead[..]).unwrap_or_default(),
    }
}

/// Adds the members of an object, of which the first begins at `at`. Returns the position of the closing brace.
fn object(text: &[u8], mut at: usize, depth: u8, members: &mut Vec<Member>) -> Option<usize> {
    loop {
        let value = key_end(text, at)?;
        let mut add = |value, end, form| {
            members.push(Member::new([at, value, end], form, depth));
            end
        };
        let end = match *text.get(value)? {
            b'"' => add(value + 1, string_end(text, value + 1)? + 1, Form::Quoted),
            b'-' | b'0'..=b'9' => add(value, number_end(text, value)?, Form::Number),
            b'{' if text.get(skip_space(text, value + 1)) != Some(&b'}') && usize::from(depth) + 1 < DEPTH_MAX => {
                let first = skip_space(text, value + 1);
                add(first, first, Form::Object);
                let place = members.len() - 1;
                let end = object(text, first, depth + 1, members)? + 1;
                members[place].end = end as u32;
                end
            }
            b'{' if text.get(skip_space(text, value + 1)) != Some(&b'}') => return None,
            b'{' | b'[' => add(value, value_end(text, value, 1)?, Form::Nested),
            _ => add(value, value_end(text, value, 1)?, Form::Literal),
        };
        at = skip_space(text, end);
        match *text.get(at)? {
            b',' => at = skip_space(text, at + 1),
            b'}' => return Some(at),
            _ => return None,
        }
    }
}

/// Adds the members of a logfmt line. Returns the numbers of pairs and of keys without `=`. Fails if more than
/// `leading_max` keys precede the first pair.
fn logfmt(text: &[u8], mut at: usize, members: &mut Vec<Member>, leading_max: usize) -> Option<(usize, usize)> {
    let (mut pairs, mut keys) = (0, 0);
    while at < text.len() {
        let after = word_end(text, at);
        // A JSON parser treats a line that begins with a bracket or a brace differently, and an excerpt can begin with any key.
        if after == at || matches!(text[at], b'[' | b'{') || pairs == 0 && keys > leading_max {
            return None;
        }
        let (value, end, form) = match text[after..] {
            [b'=', b'"', ..] => (after + 2, string_end(text, after + 2)? + 1, Form::Quoted),
            [b'=', ..] => match word_end(text, after + 1) {
                end if matches!(text.get(end), Some(b'=' | b'"')) => {
                    let len = text[end..].iter().position(|byte| *byte <= b' ').unwrap_or(text.len() - end);
                    (after + 1, end + len, Form::Malformed)
                }
                end => (after + 1, end, Form::Word),
            },
            _ => (after, after, Form::Key),
        };
        *(if form == Form::Key { &mut keys } else { &mut pairs }) += 1;
        members.push(Member::new([at, value, end], form, 0));
        at = skip_space(text, end);
        if at == end && at < text.len() {
            return None;
        }
    }
    Some((pairs, keys))
}

/// Returns the end of the logfmt key or unquoted value that begins at `at`.
#[inline]
fn word_end(text: &[u8], mut at: usize) -> usize {
    while let Some(word) = text[at..].first_chunk().copied().map(u64::from_le_bytes) {
        let ends = within(word, 0, b' ') | within(word, b'"', b'"') | within(word, b'=', b'=');
        at += ends.trailing_zeros() as usize / 8;
        if ends != 0 {
            return at;
        }
    }
    at + text[at..].iter().take_while(|byte| !matches!(byte, 0..=b' ' | b'"' | b'=')).count()
}

/// Maximum words before the first pair of a logfmt line. They are usually a time, a level and a source.
const LEADING_KEYS_MAX: usize = 6;
