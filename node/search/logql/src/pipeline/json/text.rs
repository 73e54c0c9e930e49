//! JSON strings: finding their end, decoding escapes, and converting keys to label names.

use logmesh_base::reading::push_unescaped;
use memchr::memchr2;

use crate::pipeline::labels::as_text;

/// Returns the position of the first quote or backslash. Most strings are so short that comparing eight bytes at a time
/// is faster than a call of `memchr`.
#[inline(always)]
pub(in super::super) fn quote_or_backslash(bytes: &[u8]) -> Option<usize> {
    let mut at = 0;
    while let Some((chunk, _)) = bytes[at..].split_first_chunk::<8>() {
        if at == 32 {
            return memchr2(b'"', b'\\', &bytes[at..]).map(|found| at + found);
        }
        let word = u64::from_le_bytes(*chunk);
        let found = zero_bytes(word ^ (ONES * b'"' as u64)) | zero_bytes(word ^ (ONES * b'\\' as u64));
        if found != 0 {
            return Some(at + found.trailing_zeros() as usize / 8);
        }
        at += 8;
    }
    bytes[at..].iter().position(|byte| matches!(byte, b'"' | b'\\')).map(|found| at + found)
}

/// Sets the high bit of each zero byte. The bits above the lowest zero byte are not reliable (H. S. Warren, Hacker's
/// Delight, section 6-1).
fn zero_bytes(word: u64) -> u64 {
    word.wrapping_sub(ONES) & !word & (ONES << 7)
}

const ONES: u64 = 0x0101_0101_0101_0101;

/// Returns the length of the label name that [`push_sanitized`] makes from a key. Returns `None` if the name may be
/// longer or shorter than the key.
pub(in super::super) fn sanitized_len(key: &[u8]) -> Option<usize> {
    let blank = key.trim_ascii().len() < key.len();
    (key.is_ascii() && !blank && !key.first().is_some_and(u8::is_ascii_digit)).then_some(key.len())
}

/// Appends a key to a label name. Surrounding white space is removed, every character except ASCII letters, digits and
/// underscores becomes an underscore, and a name that would begin with a digit gets an underscore before it.
pub fn push_sanitized(name: &mut String, key: &[u8]) {
    let key = key.trim_ascii();
    if name.is_empty() && key.first().is_some_and(u8::is_ascii_digit) {
        name.push('_');
    }
    let plain = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    if key.iter().all(plain)
        && let Ok(key) = std::str::from_utf8(key)
    {
        name.push_str(key);
        return;
    }
    for byte in key {
        if byte.is_ascii_alphanumeric() || *byte == b'_' {
            name.push(char::from(*byte));
        } else if !matches!(byte, 0x80..=0xBF) {
            // Add one underscore per character. The condition above skips the continuation bytes of UTF-8.
            name.push('_');
        }
    }
}

/// Returns the length of the escape sequence at the start of `rest`, or `None` if it is invalid.
pub(super) fn escape_len(rest: &[u8]) -> Option<usize> {
    match rest.get(1)? {
        b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Some(2),
        b'u' => rest.get(2..6)?.iter().all(u8::is_ascii_hexdigit).then_some(6),
        _ => None,
    }
}

/// Appends `raw` with its escapes decoded. A lone surrogate becomes U+FFFD.
pub(crate) fn unescape(raw: &[u8], out: &mut String) {
    push_unescaped(&as_text(raw), out);
}
