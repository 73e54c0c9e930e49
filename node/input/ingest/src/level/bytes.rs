//! Finds the end of a word, a field or a string. These are so short that eight bytes in a register beat a call of
//! `memchr`.

/// Splits `text` after its leading ASCII letters.
#[inline(always)]
pub(super) fn split_word(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(position(text, |bytes| {
        let lower = (bytes | each(0x20)) & !HIGH;
        let from_a = lower + each(0x80 - b'a');
        let after_z = lower + each(0x7f - b'z');
        (!from_a | after_z | bytes) & HIGH
    }))
}

/// Splits `text` at its first space, control character, square bracket or bar.
#[inline(always)]
pub(super) fn split_field(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(position(text, |bytes| {
        below(bytes, b'!') | equal(bytes, b'[') | equal(bytes, b']') | equal(bytes, b'|')
    }))
}

/// Splits `text` at its first space or control character.
#[inline(always)]
pub(super) fn split_at_space(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(position(text, |bytes| below(bytes, b'!')))
}

/// Splits `text` at its first colon or full stop.
#[inline(always)]
pub(super) fn split_at_colon_or_stop(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(position(text, |bytes| equal(bytes, b':') | equal(bytes, b'.')))
}

/// Returns the length of a string. `text` begins after the opening quote.
#[inline(always)]
pub(super) fn quoted_len(text: &[u8]) -> Option<usize> {
    let len = position(text, |bytes| equal(bytes, b'"') | equal(bytes, b'\\'));
    if *text.get(len)? == b'"' { Some(len) } else { escaped_len(text, len) }
}

/// Splits `text` after its leading bytes of one kind.
#[inline(always)]
pub(super) fn split_while(text: &[u8], is_kind: impl Fn(&u8) -> bool) -> (&[u8], &[u8]) {
    text.split_at(text.iter().position(|byte| !is_kind(byte)).unwrap_or(text.len()))
}

/// Returns the first eight bytes of `text`, with zeros after its end.
#[inline(always)]
pub(super) const fn first_eight(text: &[u8]) -> u64 {
    if let Some(bytes) = text.first_chunk() { u64::from_le_bytes(*bytes) } else { last_bytes(text) }
}

/// Repeats a byte eight times.
pub(super) const fn each(byte: u8) -> u64 {
    u64::from_le_bytes([byte; 8])
}

/// Continues [`quoted_len`] at a backslash.
fn escaped_len(text: &[u8], mut at: usize) -> Option<usize> {
    while text[at] != b'"' {
        at += 2 + memchr::memchr2(b'"', b'\\', text.get(at + 2..)?)?;
    }
    Some(at)
}

/// Returns the position of the first byte whose highest bit `mark` sets, or else the length of the text.
#[inline(always)]
fn position(text: &[u8], mark: impl Fn(u64) -> u64) -> usize {
    let mut at = 0;
    while let Some(bytes) = text.get(at..at + 8) {
        let marks = mark(first_eight(bytes));
        if marks != 0 {
            // The remainder tells the compiler that the position is within the text.
            return at + marks.trailing_zeros() as usize / 8 % 8;
        }
        at += 8;
    }
    text.len().min(at + mark(last_bytes(&text[at..])).trailing_zeros() as usize / 8)
}

#[inline(never)]
const fn last_bytes(text: &[u8]) -> u64 {
    let (mut bytes, mut at) = (0, text.len());
    while at > 0 {
        at -= 1;
        bytes = bytes << 8 | text[at] as u64;
    }
    bytes
}

/// Marks the first byte below `limit`. Later marks can be wrong.
#[inline(always)]
fn below(bytes: u64, limit: u8) -> u64 {
    bytes.wrapping_sub(each(limit)) & !bytes & HIGH
}

#[inline(always)]
fn equal(bytes: u64, byte: u8) -> u64 {
    below(bytes ^ each(byte), 1)
}

const HIGH: u64 = each(0x80);

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, prop_oneof, proptest};

    use super::*;

    proptest! {
        #[test]
        fn eight_bytes_at_a_time_end_where_single_bytes_do(text in vec(prop_oneof![9 => b'Y'..=b'}', 1 => any::<u8>()], 0..40)) {
            prop_assert_eq!(split_word(&text), split_while(&text, u8::is_ascii_alphabetic));
            prop_assert_eq!(split_field(&text), split_while(&text, |byte| !matches!(byte, 0..=b' ' | b'[' | b']' | b'|')));
            prop_assert_eq!(split_at_space(&text), split_while(&text, |byte| *byte > b' '));
        }
    }
}
