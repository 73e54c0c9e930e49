//! Finds the text in values that a decoder has encoded before rules and deletions see them: bytes in Base64, and the parts of MessagePack that
//! JSON cannot express in hexadecimal. No mark tells these from other values, so each value of such a form is read.

use std::ops::Range;

use data_encoding::{BASE64_NOPAD, HEXLOWER};

use crate::CUT_MARK;

/// The bytes that a part of a value stands for.
struct Decoded {
    bytes: Vec<u8>,
    /// The place of the first digit in the value.
    start: usize,
    /// Number of bytes in a group.
    group_bytes: usize,
    /// Number of digits in a group.
    group_digits: usize,
}

/// Passes each text in `value` to `find`, and returns the parts of `value` that have what it has found.
pub fn secrets(value: &str, mut find: impl FnMut(&str) -> Vec<Range<usize>>) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    for Decoded { bytes, start, group_bytes, group_digits } in decodings(value) {
        for text in texts(&bytes) {
            let offset = bytes.subslice_range(text.as_bytes()).expect("the text is a part of the bytes").start;
            secrets.extend(find(text).into_iter().map(|secret| {
                // A secret may continue after a byte that is no text.
                let last = if secret.end == text.len() { bytes.len() } else { offset + secret.end };
                let end =
                    if last == bytes.len() { value.len() } else { start + last.div_ceil(group_bytes) * group_digits };
                start + (offset + secret.start) / group_bytes * group_digits..value.floor_char_boundary(end)
            }));
        }
    }
    secrets
}

/// Tells whether the bytes that a text or one of its strings stands for pass a test. Stored deletions rely on this, so its
/// result must not change.
pub fn any_bytes(text: &str, test: impl Fn(&[u8]) -> bool) -> bool {
    text.split(['"', '\\']).flat_map(decodings).any(|decoded| test(&decoded.bytes))
}

fn decodings(value: &str) -> impl Iterator<Item = Decoded> {
    let digits = value.trim_end_matches('=');
    let length = digits.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(byte)).count();
    let parts = match digits[length..].strip_prefix(CUT_MARK) {
        // The digits after a cut can begin anywhere in a group.
        Some(rest) => {
            Vec::from_iter((0..4).map(|at| (digits.len() - rest.len() + at, digits.len())).chain([(0, length)]))
        }
        None if length == digits.len() && value.len() >= DIGITS_MIN && value.len().is_multiple_of(2) => {
            vec![(0, length)]
        }
        None => Vec::new(),
    };
    parts.into_iter().filter_map(move |(start, end)| {
        let (bytes, [group_bytes, group_digits]) = decode(value.get(start..end)?)?;
        Some(Decoded { bytes, start, group_bytes, group_digits })
    })
}

/// Returns the bytes, and how many of them take how many digits. Hexadecimal ids are neither Base64 nor a map, a list or an extension.
fn decode(digits: &str) -> Option<(Vec<u8>, [usize; 2])> {
    let digits = digits.as_bytes();
    match HEXLOWER.decode(digits) {
        Ok(bytes) => {
            matches!(bytes.first()?, 0x80..=0x9f | 0xc7..=0xc9 | 0xd4..=0xd8 | 0xdc..=0xdf).then_some((bytes, [1, 2]))
        }
        Err(_) => {
            let bytes = BASE64_NOPAD.decode(digits).or_else(|_| BASE64_NOPAD.decode(&digits[..digits.len() / 4 * 4]));
            Some((bytes.ok()?, [3, 4]))
        }
    }
}

/// Returns the runs of text, without those that random bytes can have by chance.
fn texts(bytes: &[u8]) -> impl Iterator<Item = &str> {
    let is_binary = |letter: char| letter.is_control() && !"\t\n\r\x1b".contains(letter);
    let runs = bytes.utf8_chunks().flat_map(move |chunk| chunk.valid().split(is_binary));
    runs.filter(|run| run.len() >= RUN_BYTES_MIN || (run.len() == bytes.len() && !run.is_empty()))
}

/// Minimum length of an encoded value. Many words would decode to a text of three bytes.
const DIGITS_MIN: usize = 8;
/// Minimum length of a text between other bytes.
const RUN_BYTES_MIN: usize = 8;
