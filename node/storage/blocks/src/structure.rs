//! Recognises JSON objects and logfmt lines, and separates their values from the constant text.

use crate::bytes::{HIGH_BITS, Span, append, within};
use crate::column::Kind;

/// The constant text and the holes (variable parts) of a line that is being split.
#[derive(Default)]
pub(crate) struct Outline {
    /// The constant text, with a NUL for each hole.
    pub(crate) skeleton: Vec<u8>,
    /// The holes of all lines so far. Those of the current line are the last.
    pub(crate) holes: Vec<Span>,
}

impl Outline {
    /// Adds the constant text `text[from..start]`, then the hole `text[start..end]`.
    #[inline(always)]
    pub(crate) fn push(&mut self, text: &[u8], from: usize, start: usize, end: usize) {
        append(&mut self.skeleton, text, from, start - from);
        self.skeleton.push(0);
        self.holes.push(Span::new(start, end));
    }
}

/// Splits the line from `start` to the end of `text`, if it is a valid JSON object that is not nested too deeply.
pub(crate) fn split_json(text: &[u8], start: usize, outline: &mut Outline) -> Option<()> {
    let (mut at, mut constant, mut depth) = (start, start, 0);
    loop {
        // `at` is at an opening brace.
        depth += 1;
        if depth > DEPTH_MAX {
            return None;
        }
        at = skip_space(text, at + 1);
        let mut after_value = *text.get(at)? == b'}';
        loop {
            if after_value {
                match *text.get(at)? {
                    b',' => at = skip_space(text, at + 1),
                    b'}' if depth == 1 => {
                        let end = skip_space(text, at + 1) == text.len();
                        append(&mut outline.skeleton, text, constant, text.len() - constant);
                        return end.then_some(());
                    }
                    b'}' => {
                        depth -= 1;
                        at = skip_space(text, at + 1);
                        continue;
                    }
                    _ => return None,
                }
            }
            at = key_end(text, at)?;
            if *text.get(at)? == b'{' {
                break;
            }
            let quoted = usize::from(text[at] == b'"');
            let end = value_end(text, at, depth)?;
            outline.push(text, constant, at + quoted, end - quoted);
            constant = end - quoted;
            at = skip_space(text, end);
            after_value = true;
        }
    }
}

/// Returns the position of the value whose key begins at `at`.
#[inline]
pub(crate) fn key_end(text: &[u8], at: usize) -> Option<usize> {
    if *text.get(at)? != b'"' {
        return None;
    }
    let colon = skip_space(text, string_end(text, at + 1)? + 1);
    (*text.get(colon)? == b':').then(|| skip_space(text, colon + 1))
}

/// Returns the end of the hole that begins at `at`, after the constant text `before`. Returns `None` if the text at
/// `at` is not a valid value for this kind of line.
#[inline]
pub(crate) fn hole_end(text: &[u8], at: usize, before: &[u8], kind: Kind) -> Option<usize> {
    if before.last() == Some(&b'"') {
        string_end(text, at)
    } else if kind == Kind::Json && text.get(at).is_some_and(u8::is_ascii_digit) {
        number_end(text, at)
    } else if kind == Kind::Json {
        value_end(text, at, 1).filter(|_| !matches!(text[at], b'"' | b'{'))
    } else {
        bare_end(text, at)
    }
}

/// Returns the end of the JSON value at `at`.
pub(crate) fn value_end(text: &[u8], at: usize, depth: u32) -> Option<usize> {
    match *text.get(at)? {
        b'"' => Some(string_end(text, at + 1)? + 1),
        b'-' | b'0'..=b'9' => number_end(text, at),
        b't' => text[at..].starts_with(b"true").then_some(at + 4),
        b'f' => text[at..].starts_with(b"false").then_some(at + 5),
        b'n' => text[at..].starts_with(b"null").then_some(at + 4),
        open @ (b'[' | b'{') if depth <= DEPTH_MAX => items_end(text, at, open, depth + 1),
        _ => None,
    }
}

/// Returns the end of the array or object at `at`.
fn items_end(text: &[u8], at: usize, open: u8, depth: u32) -> Option<usize> {
    let close = open + 2;
    let mut at = skip_space(text, at + 1);
    if *text.get(at)? == close {
        return Some(at + 1);
    }
    loop {
        let value = if open == b'{' { key_end(text, at)? } else { at };
        at = skip_space(text, value_end(text, value, depth)?);
        match *text.get(at)? {
            b',' => at = skip_space(text, at + 1),
            byte if byte == close => return Some(at + 1),
            _ => return None,
        }
    }
}

/// Returns the end of the JSON number at `at`.
#[inline]
pub(crate) fn number_end(text: &[u8], at: usize) -> Option<usize> {
    let digits = |mut at: usize| {
        let from = at;
        // Tests eight bytes at once, because the processor cannot predict where a number ends.
        if let Some(word) = text.get(at..).and_then(|rest| rest.first_chunk()) {
            at += (within(u64::from_le_bytes(*word), b'0', b'9') ^ HIGH_BITS).trailing_zeros() as usize / 8;
        }
        while text.get(at).is_some_and(u8::is_ascii_digit) {
            at += 1;
        }
        (at > from).then_some(at)
    };
    let first = at + usize::from(text[at] == b'-');
    let mut end = digits(first)?;
    if text[first] == b'0' && end > first + 1 {
        return None;
    }
    if text.get(end) == Some(&b'.') {
        end = digits(end + 1)?;
    }
    if matches!(text.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(text.get(end + 1), Some(b'+' | b'-')));
        end = digits(end + 1 + sign)?;
    }
    Some(end)
}

/// Returns the closing quote of the string whose characters begin at `at`. Fails if the string is not valid JSON.
#[inline(always)]
pub(crate) fn string_end(text: &[u8], mut at: usize) -> Option<usize> {
    loop {
        while let Some(word) = text.get(at..).and_then(|rest| rest.first_chunk()) {
            let special = special(u64::from_le_bytes(*word));
            if special != 0 {
                at += special.trailing_zeros() as usize / 8;
                break;
            }
            at += 8;
        }
        match *text.get(at)? {
            b'"' => return Some(at),
            b'\\' => at = escape_end(text, at)?,
            0..0x20 => return None,
            _ => at += 1,
        }
    }
}

/// Returns a word whose lowest set bit is in the first byte that is a quote, a backslash or a control character. Bits
/// above it may be wrong ("Bit Twiddling Hacks", "Determine if a word has a byte less than n").
#[inline]
fn special(word: u64) -> u64 {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let zero = |word: u64| word.wrapping_sub(ONES) & !word;
    let quote = zero(word ^ (ONES * b'"' as u64));
    let backslash = zero(word ^ (ONES * b'\\' as u64));
    let control = word.wrapping_sub(ONES * 0x20) & !word;
    (quote | backslash | control) & (ONES * 0x80)
}

/// Returns the end of the escape sequence at `at`.
fn escape_end(text: &[u8], at: usize) -> Option<usize> {
    match *text.get(at + 1)? {
        b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Some(at + 2),
        b'u' => text.get(at + 2..at + 6)?.iter().all(u8::is_ascii_hexdigit).then_some(at + 6),
        _ => None,
    }
}

/// Returns the position of the first byte from `at` on that is not white space.
#[inline]
pub(crate) fn skip_space(text: &[u8], mut at: usize) -> usize {
    while matches!(text.get(at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
        at += 1;
    }
    at
}

/// Splits the line from `start` to the end of `text`, if it consists only of `key=value` and `key="value"`.
pub(crate) fn split_logfmt(text: &[u8], start: usize, outline: &mut Outline) -> Option<()> {
    let (mut at, mut constant) = (start, start);
    loop {
        let key = at;
        while text.get(at).is_some_and(|byte| byte.is_ascii_alphanumeric() || b"_.-/".contains(byte)) {
            at += 1;
        }
        if at == key || *text.get(at)? != b'=' {
            return None;
        }
        let quoted = usize::from(text.get(at + 1) == Some(&b'"'));
        at += 1 + quoted;
        let end = if quoted == 1 { string_end(text, at)? } else { bare_end(text, at)? };
        outline.push(text, constant, at, end);
        (constant, at) = (end, end + quoted);
        if at == text.len() {
            append(&mut outline.skeleton, text, constant, at - constant);
            return Some(());
        }
        if text[at] != b' ' {
            return None;
        }
        while text.get(at) == Some(&b' ') {
            at += 1;
        }
    }
}

/// Returns the end of the unquoted logfmt value that begins at `at`.
fn bare_end(text: &[u8], mut at: usize) -> Option<usize> {
    while let Some(word) = text[at..].first_chunk().copied().map(u64::from_le_bytes) {
        let ends = within(word, 0, b'"') | within(word, b'=', b'=');
        at += ends.trailing_zeros() as usize / 8;
        if ends != 0 {
            break;
        }
    }
    let len = text[at..].iter().position(|byte| *byte <= b' ' || *byte == b'"' || *byte == b'=');
    let end = len.map_or(text.len(), |len| at + len);
    (end == text.len() || text[end] == b' ').then_some(end)
}

/// Maximum depth to which objects and arrays are entered.
const DEPTH_MAX: u32 = 16;
