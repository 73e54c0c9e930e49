//! Stencils: texts in which a `1` stands for each number and each id. Many lines have the same stencil, so a store can count
//! them in advance.
//!
//! A search for a text without digits treats a stencil like its lines, unless the text may begin or end within an id. That
//! is ruled out by [`open_ends`]. Stored counts rely on this, so a stencil keeps every escape that a search decodes.

use serde::{Deserialize, Serialize};

/// A set of the letters of ASCII, whatever their case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Letters(u32);

impl Letters {
    /// Whether this set has all letters of the other.
    pub fn has_all(self, other: Self) -> bool {
        other.0 & !self.0 == 0
    }

    /// Returns the letters of both sets.
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// Appends the stencil of a text. Adds the letters of its ids to `lost`.
#[inline]
pub fn push_stencil(text: &[u8], out: &mut Vec<u8>, lost: &mut Letters) {
    let mut copied = 0;
    out.reserve(text.len());
    while let Some(digit) = first_digit(text, copied) {
        let (mut start, mut end, mut classes) = (digit, digit, 0);
        while let Some(class @ 1..) = start.checked_sub(1).map(|before| class_of(text[before])) {
            (start, classes) = (start - 1, classes | class);
        }
        while let Some(class @ 1..) = text.get(end).copied().map(class_of) {
            (end, classes) = (end + 1, classes | class);
        }
        let (before, token, letters) = (&text[..start], &text[start..end], classes & !DIGIT);
        out.extend_from_slice(&text[copied..start]);
        if continues_escape(before, token) || (letters != 0 && continues_colour(before)) {
            out.extend_from_slice(token);
        } else if letters == 0 || (is_id(token, letters) && !may_join(before, &text[end..])) {
            lost.0 |= letters;
            out.push(b'1');
        } else {
            for run in token.chunk_by(|one, other| one.is_ascii_digit() == other.is_ascii_digit()) {
                out.extend_from_slice(if run[0].is_ascii_digit() { b"1" } else { run });
            }
        }
        copied = end;
    }
    out.extend_from_slice(&text[copied..]);
}

/// Returns the letters with which a searched text begins and ends, as far as a word may continue there. The search treats a
/// stencil like its lines if their ids lack a letter of each set. Returns `None` if the text has a digit.
pub fn open_ends(text: &[u8], [is_open_before, is_open_after]: [bool; 2]) -> Option<Vec<Letters>> {
    let runs = || text.split(|byte| !byte.is_ascii_alphabetic());
    let ends = [runs().next().filter(|_| is_open_before), runs().next_back().filter(|_| is_open_after)];
    let letters = ends.into_iter().flatten().map(|run| run.iter().fold(0, |all, byte| all | class_of(*byte)));
    (!text.iter().any(u8::is_ascii_digit)).then(|| letters.filter(|bits| *bits != 0).map(Letters).collect())
}

/// Returns the position of the first digit from `at` on. Tests eight bytes at a time.
#[inline(always)]
fn first_digit(text: &[u8], mut at: usize) -> Option<usize> {
    let each = |byte: u8| u64::from_le_bytes([byte; 8]);
    while let Some(bytes) = text[at..].first_chunk() {
        let word = u64::from_le_bytes(*bytes) ^ each(b'0');
        let digits = !((word & each(0x7f)).wrapping_add(each(0x80 - 10)) | word) & each(0x80);
        if digits != 0 {
            return Some(at + digits.trailing_zeros() as usize / 8);
        }
        at += 8;
    }
    text[at..].iter().position(u8::is_ascii_digit).map(|len| at + len)
}

/// Whether the letters of a token with a digit are probably random.
#[inline(always)]
fn is_id(token: &[u8], letters: u32) -> bool {
    let has_two_numbers = || token.split(u8::is_ascii_alphabetic).filter(|run| !run.is_empty()).nth(1).is_some();
    letters & !HEXADECIMAL == 0 || token.len() >= LONG_ID_BYTES || (token.len() >= ID_BYTES_MIN && has_two_numbers())
}

/// Whether a token may begin with the digits of an escape, as in `%20`, `\u003d` and `#012`.
#[inline(always)]
fn continues_escape(before: &[u8], token: &[u8]) -> bool {
    matches!((before, token), ([.., b'%' | b'\\' | ESCAPE], _) | ([.., b'#'], [b'0', ..]))
}

/// Whether a token may end a colour code, whose last letter can precede a word.
#[inline(always)]
fn continues_colour(before: &[u8]) -> bool {
    let is_parameter = |byte: &u8| b"[;:?".contains(byte);
    let mut rest = before.iter().rev().enumerate();
    before.last().is_some_and(is_parameter)
        && rest
            .find(|(len, byte)| *len == COLOUR_BYTES_MAX || !(byte.is_ascii_alphanumeric() || is_parameter(byte)))
            .is_some_and(|(len, byte)| len == COLOUR_BYTES_MAX || matches!(*byte, b'%' | b'\\' | b'#' | ESCAPE))
}

/// Whether a token may grow when a search decodes an escape, takes off a colour, or reads a Turkish `i`.
#[inline(always)]
fn may_join(before: &[u8], after: &[u8]) -> bool {
    let is_escape = || matches!(after.iter().find(|byte| **byte != b'\\'), Some(b'u' | b'x' | b'0'));
    matches!(before, [.., 0xc4, _])
        || matches!(after, [b'%' | b'#' | ESCAPE | 0xc4, ..])
        || (after.first() == Some(&b'\\') && is_escape())
}

#[inline(always)]
fn class_of(byte: u8) -> u32 {
    CLASSES[usize::from(byte)]
}

/// The bit of each letter, [`DIGIT`] for digits, and 0 for all other bytes.
static CLASSES: [u32; 256] = {
    let (mut classes, mut byte) = ([0; 256], 0_u8);
    while byte <= b'z' {
        classes[byte as usize] = match byte {
            b'0'..=b'9' => DIGIT,
            b'a'..=b'z' | b'A'..=b'Z' => 1 << (byte.to_ascii_lowercase() - b'a'),
            _ => 0,
        };
        byte += 1;
    }
    classes
};
const DIGIT: u32 = 1 << 26;
/// The letters from `a` to `f`.
const HEXADECIMAL: u32 = 0b11_1111;
const ESCAPE: u8 = 0x1b;
/// Length from which a token with several numbers is an id.
const ID_BYTES_MIN: usize = 8;
/// Length from which any token with a digit is an id.
const LONG_ID_BYTES: usize = 16;
/// Maximum bytes before a token in which the start of a colour code is sought. Beyond them, the token may end one.
const COLOUR_BYTES_MAX: usize = 96;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_ids_become_ones_but_escapes_stay() {
        for (text, expected, letters) in [
            ("2027-01-09T19:45:09.123Z took=12ms", "1-1-1T1:1:1.1Z took=1ms", ""),
            (r#"{"trace":"4bf92f3577b34da6","user":"user-77"}"#, r#"{"trace":"1","user":"user-1"}"#, "abdf"),
            ("pod web-x7k2pq9z sha256sum utf8", "pod web-1 sha1sum utf1", "kpqxz"),
            ("q=%20redis%2C7 a#012b #77", "q=%20redis%2C7 a#012b #1", ""),
            ("\x1b[1;31mdead 12ab%63 12ab\\\"", "\x1b[1;31mdead 1ab%63 1\\\"", "ab"),
        ] {
            let (mut stencil, mut lost) = (Vec::new(), Letters::default());
            push_stencil(text.as_bytes(), &mut stencil, &mut lost);
            let lost = Vec::from_iter(Some(lost).filter(|lost| lost.0 != 0));
            assert_eq!(str::from_utf8(&stencil).unwrap(), expected);
            assert_eq!(Some(lost), open_ends(letters.as_bytes(), [true, false]), "{text}");
        }
    }
}
