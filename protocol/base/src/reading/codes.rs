//! Recognises single escapes and colour codes.

use memchr::{memchr, memchr2_iter};

use crate::escapes::byte;

/// Returns the character and the length of the escape of JSON or logfmt at the start of `text`. A lone surrogate is U+FFFD.
#[inline]
pub fn json_escape(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)?))
    };
    let simple = match *text.get(1)? {
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        byte @ (b'"' | b'\\' | b'/' | b'\'') => char::from(byte),
        _ => {
            let (code, len) = match (unit(0)?, unit(6)) {
                (high @ 0xd800..=0xdbff, Some(low @ 0xdc00..=0xdfff)) => {
                    (0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00), 12)
                }
                (code, _) => (code, 6),
            };
            return Some((char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER), len));
        }
    };
    Some((simple, 2))
}

/// Appends the content of a string with its [escapes](json_escape) decoded. Invalid escapes stay as they are.
#[inline]
pub fn push_unescaped(mut rest: &str, out: &mut String) {
    while let Some(at) = memchr(b'\\', rest.as_bytes()) {
        let (letter, len) = json_escape(&rest.as_bytes()[at..]).unwrap_or(('\\', 1));
        out.push_str(&rest[..at]);
        out.push(letter);
        rest = &rest[at + len..];
    }
    out.push_str(rest);
}

/// Returns whether a text may have a colour code in any spelling, or has one of [`TURKISH_I`].
pub fn has_codes(text: &[u8]) -> bool {
    memchr2_iter(b'[', 0xc4, text).any(|at| match text[at..] {
        [b'[', ..] => matches!(text[..at], [.., ESCAPE] | [.., b'1', b'b' | b'B'] | [.., b'0', b'3', b'3']),
        _ => TURKISH_I.iter().any(|letter| text[at..].starts_with(letter.as_bytes())),
    })
}

/// Returns whether a byte belongs to a word, an id or an address. For a search, a colour code between two such bytes is a
/// space, because an index has no key across it.
pub fn is_joined(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_' | 0x80..)
}

/// Returns the length of the adjacent control sequences (ECMA-48, section 5.4) at the start of a text, in any spelling.
pub(super) fn colours_len(text: &[u8]) -> Option<usize> {
    let mut rest = text;
    while let Some(after) = after_colour(rest) {
        rest = after;
    }
    Some(text.len() - rest.len()).filter(|len| *len > 0)
}

fn after_colour(text: &[u8]) -> Option<&[u8]> {
    // `tput sgr0` writes `ESC ( B` before `ESC [ m`.
    let rest = after_escape(text)?;
    let rest = rest.strip_prefix(b"(B").map_or(Some(rest), after_escape)?.strip_prefix(b"[")?;
    let parameters = rest.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b';' | b':' | b'?')).count();
    rest.get(parameters)?.is_ascii_alphabetic().then(|| &rest[parameters + 1..])
}

fn after_escape(text: &[u8]) -> Option<&[u8]> {
    let backslashes = text.iter().take(BACKSLASHES_MAX).take_while(|byte| **byte == b'\\').count();
    match (backslashes, &text[backslashes..]) {
        (0, [ESCAPE, rest @ ..] | [b'#', b'0', b'3', b'3', rest @ ..]) | (1.., [b'0', b'3', b'3', rest @ ..]) => {
            Some(rest)
        }
        (1.., [b'u', b'0', b'0', b'1', b'b' | b'B', rest @ ..] | [b'x', b'1', b'b' | b'B', rest @ ..]) => Some(rest),
        _ => None,
    }
}

/// Reads a tab or a line break at `at` as rsyslog writes it. `order #0123` and `colour=#012abc` have none.
pub(super) fn syslog_escape(text: &[u8], at: usize) -> Option<(char, usize)> {
    match (&text[..at], &text[at..]) {
        ([.., b'='], _) | ([] | [.., b' '], [_, _, _, _, b'0'..=b'9', ..]) => None,
        (_, [b'#', b'0', b'1', digit @ (b'1' | b'2' | b'5'), ..]) => Some((char::from(8 + digit - b'0'), 4)),
        _ => None,
    }
}

/// Reads a character whose bytes each have a `sign` and two hexadecimal digits. A byte that is not UTF-8 is Latin-1.
pub(super) fn escaped_bytes(text: &[u8], sign: &[u8]) -> Option<(char, usize)> {
    let step = sign.len() + 2;
    let nth = |at: usize| byte(text.get(at * step..)?.strip_prefix(sign)?);
    let first = nth(0)?;
    let bytes = if first.is_ascii() { [first; 4] } else { std::array::from_fn(|at| nth(at).unwrap_or(0)) };
    let letter = bytes.utf8_chunks().next()?.valid().chars().next();
    Some(letter.map_or((char::from(first), step), |letter| (letter, step * letter.len_utf8())))
}

/// The further cases of `i` and `I`, which the simple case folding of Unicode lacks.
pub const TURKISH_I: [&str; 2] = ["İ", "ı"];
pub(super) const ESCAPE: u8 = 0x1b;
/// Maximum backslashes of an escape. Each level of strings doubles them.
pub(super) const BACKSLASHES_MAX: usize = 4;
