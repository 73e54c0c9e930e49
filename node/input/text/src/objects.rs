//! Finds the objects of a JSON export: an array, or objects that follow each other, on any number of lines.
//!
//! Brackets and commas between objects are skipped without counting them, so reading can continue after any object.

use std::io::{self, Read};

use serde::de::IgnoredAny;
use serde_json::Deserializer;

/// The next part of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// An object at `start..end`. With the punctuation after it, the part has `length` bytes.
    Object { start: usize, end: usize, length: usize },
    /// This number of bytes with only punctuation and white space.
    Gap(usize),
    /// Text that is not JSON: at least one line, and all lines that begin within this number of bytes.
    Text(usize),
    /// More bytes are needed.
    Unfinished,
}

/// Returns whether a source that begins with `head` is an export. Returns `None` if more bytes are needed.
pub(super) fn is_export(head: &[u8]) -> Option<bool> {
    let mut head = head.trim_ascii_start();
    while COMMENTS.iter().any(|comment| head.starts_with(comment)) {
        let Some(end) = memchr::memchr2(b'\n', b'\r', head) else { return Some(false) };
        head = head[end..].trim_ascii_start();
    }
    let in_array = head.strip_prefix(b"[").map(<[u8]>::trim_ascii_start);
    let members = match in_array.unwrap_or(head) {
        [] if in_array.is_some() => return None,
        [b'{', members @ ..] => members.trim_ascii_start(),
        _ => return Some(false),
    };
    let line_end = memchr::memchr2(b'\n', b'\r', head);
    let line = head[..line_end.unwrap_or(head.len())].trim_ascii_end();
    let is_one_for_each_line =
        (line_end.is_none() || line.ends_with(b"}")) && memchr::memmem::find(line, b"}{\"").is_none();
    Some(*members.first()? == b'"' && (in_array.is_some() || !is_one_for_each_line))
}

/// Returns the first part of `bytes`. `is_all` says that no more bytes can be expected.
pub(super) fn next(bytes: &[u8], is_all: bool) -> Next {
    let start = bytes.iter().take_while(|byte| b" \t\r\n,[]".contains(byte)).count();
    match (after_last_line(&bytes[..start]), bytes.get(start)) {
        (0, Some(b'{')) => object(bytes, start, is_all),
        (0, Some(_)) => Next::Text(0),
        (0, None) if is_all => Next::Gap(start),
        (0, None) => Next::Unfinished,
        (length, _) => Next::Gap(length),
    }
}

fn object(bytes: &[u8], start: usize, is_all: bool) -> Next {
    let mut values = Deserializer::from_slice(&bytes[start..]).into_iter::<IgnoredAny>();
    let (mut value, mut end) = (values.next(), start + values.byte_offset());
    if matches!(&value, Some(Err(error)) if !error.is_eof()) {
        let mut lenient = Lenient { rest: &bytes[start..], digits: 0 };
        let mut values = Deserializer::from_reader(&mut lenient).into_iter::<IgnoredAny>();
        (value, end) = (values.next(), start + values.byte_offset());
        // The parser calls a number invalid if the bytes end within it.
        value.take_if(|_| lenient.rest.is_empty() && matches!(bytes.last(), Some(b'-' | b'+' | b'.' | b'e' | b'E')));
    }
    match value {
        Some(Ok(_)) => {}
        Some(Err(error)) if !error.is_eof() => {
            let lines = bytes[start..].split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
            let at = start + lines.map(<[u8]>::len).sum::<usize>() + error.column().saturating_sub(1);
            // The line with the error may begin the next object.
            return Next::Text(after_last_line(&bytes[..at.min(bytes.len())]));
        }
        _ => return if is_all { Next::Text(bytes.len()) } else { Next::Unfinished },
    }
    let length = end + bytes[end..].iter().take_while(|byte| b" \t,]".contains(byte)).count();
    match bytes.get(length) {
        None if !is_all && bytes[end..].trim_ascii().is_empty() => Next::Unfinished,
        None | Some(b'\r' | b'\n' | b'{' | b'[') => Next::Object { start, end, length },
        Some(_) => Next::Text(length),
    }
}

/// Presents Python's `NaN` and `Infinity` as digits, and a trailing comma as a space, so that a parser finds the end of their
/// object. Strings stay valid, so they need no exception.
struct Lenient<'a> {
    rest: &'a [u8],
    /// Number of bytes of a constant that are still to come.
    digits: usize,
}

impl Read for Lenient<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (Some(out), [byte, rest @ ..]) = (buffer.first_mut(), self.rest) else { return Ok(0) };
        if self.digits == 0 {
            let constant = CONSTANTS.iter().find(|word| self.rest.starts_with(word) || word.starts_with(self.rest));
            self.digits = constant.map_or(0, |word| word.len());
        }
        *out = match byte {
            _ if self.digits > 0 => b'1',
            b',' if matches!(rest.trim_ascii_start(), [b'}' | b']', ..]) => b' ',
            _ => *byte,
        };
        (self.rest, self.digits) = (rest, self.digits.saturating_sub(1));
        Ok(1)
    }
}

fn after_last_line(bytes: &[u8]) -> usize {
    memchr::memrchr2(b'\n', b'\r', bytes).map_or(0, |at| at + 1)
}

/// Returns JSON without the white space between its values.
pub(super) fn compact(json: &str) -> String {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let is_kept = |character: &char| {
        is_in_string ^= *character == '"' && !is_escaped;
        is_escaped = *character == '\\' && !is_escaped;
        is_in_string || !character.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

const CONSTANTS: [&[u8]; 2] = [b"NaN", b"Infinity"];
/// The beginnings of lines that people put above an export.
const COMMENTS: [&[u8]; 3] = [b"//", b"#", b"```"];
