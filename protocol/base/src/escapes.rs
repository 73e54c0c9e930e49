//! Decodes the escapes of JSON and of URLs anywhere in a text. An index and a search for words must do this alike.

use memchr::{memchr, memchr_iter, memchr2, memmem};

/// Returns the text without any escapes, if it [has escaped letters](has_escaped_letters).
pub fn with_plain_letters(text: &[u8]) -> Option<Vec<u8>> {
    has_escaped_letters(text).then(|| without_percents(&without_backslashes(text, |_| false), b'+', |_| false))
}

/// Returns whether a text has the escape of a URL for a letter or a digit of ASCII, or for one of the [`JOINERS`]. Few texts
/// do, because encoders should leave these as they are (RFC 3986, section 2.3).
pub fn has_escaped_letters(text: &[u8]) -> bool {
    let Some(first) = memchr2(b'%', b'\\', text) else { return false };
    let text = &text[first..];
    let is_letter = |rest: &[u8]| {
        let byte = rest.strip_prefix(b"25").and_then(byte).or_else(|| byte(rest)).map(char::from);
        byte.is_some_and(|letter| letter.is_ascii_alphanumeric() || JOINERS.contains(&letter))
    };
    let has_letter = |text: &[u8]| memchr_iter(b'%', text).any(|at| is_letter(&text[at + 1..]));
    // JSON can escape the sign and the digits of such an escape.
    let is_cut = |at: usize| text[at..].iter().take("%2572".len()).any(|byte| *byte == b'\\');
    let may_hide = || memchr_iter(b'%', text).any(is_cut) || memmem::find(text, br"\u0025").is_some();
    has_letter(text) || (may_hide() && has_letter(&without_backslashes(text, |_| false)))
}

/// Decodes the escapes `\u` and `\x`. In a string within a string, they have several backslashes. Before the first quote, the
/// escape of a character that `is_fixed` stays.
pub fn without_backslashes(line: &[u8], is_fixed: impl Fn(char) -> bool) -> Vec<u8> {
    let (mut out, mut rest) = (Vec::with_capacity(line.len()), line);
    let quote = memchr(b'"', line).unwrap_or(line.len());
    while let Some(at) = memchr(b'\\', rest) {
        let count = rest[at..].iter().take_while(|byte| **byte == b'\\').count();
        let (before, after) = rest.split_at(at + count);
        let is_quoted = quote < line.len() - after.len();
        let character = character(after).filter(|(letter, _)| is_quoted || !is_fixed(*letter));
        let byte = after.strip_prefix(b"x").and_then(byte).filter(|byte| !is_plain(char::from(*byte)));
        let (decoded, len) = match (character, byte) {
            (Some((letter, len)), _) => (letter.to_string().into_bytes(), len),
            (None, Some(byte)) => (vec![byte], 3),
            (None, None) => (Vec::new(), 0),
        };
        // Each level of strings doubles the backslashes. Further ones are text.
        let own = if len == 0 { 0 } else { 1 << count.trailing_zeros() };
        out.extend_from_slice(&before[..before.len() - own]);
        out.extend(decoded);
        rest = &after[len..];
    }
    out.extend_from_slice(rest);
    out
}

/// Decodes the escapes of a URL, and of a URL within it, except that of a character that `is_fixed`. `plus` replaces each plus
/// that is not escaped.
pub fn without_percents(mut rest: &[u8], plus: u8, is_fixed: impl Fn(char) -> bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(rest.len());
    while let Some(first) = rest.first() {
        let escape = |sign: &[u8]| {
            let byte = byte(rest.strip_prefix(sign)?).filter(|byte| !is_fixed(char::from(*byte)))?;
            Some((byte, sign.len() + 2))
        };
        let (decoded, len) = match first {
            b'%' => escape(b"%25").or_else(|| escape(b"%")).unwrap_or((b'%', 1)),
            b'+' => (plus, 1),
            other => (*other, 1),
        };
        out.push(decoded);
        rest = &rest[len..];
    }
    out
}

/// Returns whether most loggers write a character as it is, and the index knows its cases.
pub fn is_plain(letter: char) -> bool {
    matches!(letter, ' '..='~') && !matches!(letter, '"' | '\\' | '/' | '<' | '>' | '&' | '\'')
}

/// Reads the rest of an escape `\u` after its backslash. Returns the character and the number of bytes.
fn character(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..)?.strip_prefix(b"u")?;
        Some(u16::from_be_bytes([byte(digits)?, byte(digits.get(2..)?)?]))
    };
    let first = unit(0)?;
    let next = UNIT_BYTES + text[UNIT_BYTES..].iter().take_while(|byte| **byte == b'\\').count();
    let letter = char::decode_utf16([first].into_iter().chain(unit(next))).next()?.ok()?;
    Some((letter, if letter.len_utf16() == 1 { UNIT_BYTES } else { next + UNIT_BYTES }))
}

/// Reads the two hexadecimal digits at the start of a text.
pub(crate) fn byte(text: &[u8]) -> Option<u8> {
    let [high, low] = text.first_chunk()?.map(|digit| char::from(digit).to_digit(16));
    u8::try_from(high? << 4 | low?).ok()
}

/// The signs within ids and addresses. Few encoders of URLs escape them.
pub const JOINERS: [char; 3] = ['-', '.', '_'];
/// Length of an escape `\u` without its backslash.
const UNIT_BYTES: usize = 5;
