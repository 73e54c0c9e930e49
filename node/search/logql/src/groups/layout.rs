//! Packs keys into few bytes. Equal keys have equal packed forms, and different keys have different ones.
//!
//! Each value begins with a tag for its form and length. Hexadecimal ids and UUIDs take half a byte for each digit. A
//! grouping with `by` has a value or the tag 0 for each of its names, in ascending order. Otherwise, each value follows its
//! name, which is packed like a value. Zeros may follow a packed key.

use std::sync::Arc;

use logmesh_base::varint::{put_bytes, put_u64, take_bytes};

use super::key;
use crate::ast::Grouping;

/// How the keys of one aggregation are packed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    /// The names that keys can have, in ascending order. `None` if they can have any.
    names: Option<Arc<[String]>>,
}

/// A packed value that fits into registers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Short {
    pub(super) tag: u8,
    /// The `len` bytes after the tag, from the lowest one on, and zeros.
    pub(super) bytes: u128,
    pub(super) len: usize,
}

impl Layout {
    pub(crate) fn new(grouping: &Grouping) -> Self {
        let Grouping::By(names) = grouping else { return Self { names: None } };
        let mut names = names.clone();
        names.sort_unstable();
        names.dedup();
        Self { names: Some(names.into()) }
    }

    /// Appends the packed form of a key.
    pub(crate) fn pack(&self, key: &[u8], out: &mut Vec<u8>) {
        self.pack_with(key::pairs(key), out, |out, value| pack_value(out, value, value.len()));
    }

    /// Appends the packed key of labels whose names ascend. `put` appends a value.
    pub(crate) fn pack_with<'a, V>(
        &self,
        labels: impl Iterator<Item = (&'a [u8], V)>,
        out: &mut Vec<u8>,
        mut put: impl FnMut(&mut Vec<u8>, V),
    ) {
        let Some(names) = &self.names else {
            return labels.for_each(|(name, value)| {
                put_text(out, name, name.len());
                put(out, value);
            });
        };
        let mut labels = labels.peekable();
        for name in names.iter() {
            match labels.next_if(|(other, _)| *other == name.as_bytes()) {
                Some((_, value)) => put(out, value),
                None => out.push(ABSENT),
            }
        }
    }

    /// Appends the key with this packed form. Returns `None` if the bytes are not packed keys.
    #[inline]
    pub(crate) fn unpack(&self, mut packed: &[u8], key: &mut Vec<u8>) -> Option<()> {
        let Some(names) = &self.names else {
            while packed.first().is_some_and(|tag| *tag != ABSENT) {
                unpack_value(&mut packed, key)?;
                unpack_value(&mut packed, key)?;
            }
            return Some(());
        };
        for name in names.iter() {
            if let [ABSENT, rest @ ..] = packed {
                packed = rest;
            } else {
                put_bytes(key, name.as_bytes());
                unpack_value(&mut packed, key)?;
            }
        }
        Some(())
    }
}

/// Appends the packed form of the first `len` bytes of `text`. Is faster if more bytes follow them.
#[inline(always)]
pub(crate) fn pack_value(out: &mut Vec<u8>, text: &[u8], len: usize) {
    let is_packed = match len {
        DIGITS_MIN => put_digits(out, HEXADECIMAL, &text[..DIGITS_MIN]),
        ..DIGITS_MIN => false,
        _ => put_id(out, &text[..len]),
    };
    if !is_packed {
        put_text(out, text, len);
    }
}

/// Returns the packed form of the first `len` bytes of `text`, if they are at most 16 and `text` has at least 16.
#[inline(always)]
pub(super) fn pack_short(text: &[u8], len: usize) -> Option<Short> {
    let (chunk, mask) = (text.first_chunk()?, LOW_BYTES.get(len)?);
    Some(match if len == DIGITS_MIN { pack_digits(chunk) } else { None } {
        Some(word) => Short { tag: HEXADECIMAL, bytes: word.into(), len: 8 },
        None => Short { tag: TEXT + len as u8, bytes: u128::from_le_bytes(*chunk) & mask, len },
    })
}

#[inline(always)]
fn put_text(out: &mut Vec<u8>, text: &[u8], len: usize) {
    if len > TEXT_BYTES_MAX {
        out.push(LONG_TEXT);
        return put_bytes(out, &text[..len]);
    }
    out.push(TEXT + len as u8);
    match text.first_chunk::<WIDE>() {
        // A copy of a constant length needs no call.
        Some(wide) if len <= WIDE => {
            let end = out.len() + len;
            out.extend_from_slice(wide);
            out.truncate(end);
        }
        Some(_) | None => out.extend_from_slice(&text[..len]),
    }
}

/// Appends a value with more than [`DIGITS_MIN`] bytes if it is an id. Returns whether it is.
#[inline]
fn put_id(out: &mut Vec<u8>, value: &[u8]) -> bool {
    match <&[u8; UUID_BYTES]>::try_from(value) {
        Ok(uuid) if UUID_DASHES.iter().all(|at| uuid[*at] == b'-') => {
            let mut digits = [0; 32];
            digits[..8].copy_from_slice(&uuid[..8]);
            digits[8..12].copy_from_slice(&uuid[9..13]);
            digits[12..16].copy_from_slice(&uuid[14..18]);
            digits[16..20].copy_from_slice(&uuid[19..23]);
            digits[20..].copy_from_slice(&uuid[24..]);
            put_digits(out, UUID, &digits)
        }
        _ => value.len() <= DIGITS_MAX && put_digits(out, HEXADECIMAL + (value.len() - DIGITS_MIN) as u8, value),
    }
}

/// Appends a tag, and a word for each 16 digits, if all bytes are hexadecimal digits in lower case. Returns whether they are.
/// The last word can repeat digits of the previous one.
#[inline(always)]
fn put_digits(out: &mut Vec<u8>, tag: u8, digits: &[u8]) -> bool {
    let start = out.len();
    out.push(tag);
    let (chunks, rest) = digits.as_chunks::<16>();
    for chunk in chunks.iter().chain(digits.last_chunk().filter(|_| !rest.is_empty())) {
        let Some(word) = pack_digits(chunk) else {
            out.truncate(start);
            return false;
        };
        out.extend_from_slice(&word.to_le_bytes());
    }
    true
}

/// Returns a word with the first eight digits in the low halves of its bytes, and the others in the high halves.
#[inline(always)]
fn pack_digits(digits: &[u8; 16]) -> Option<u64> {
    let both = u128::from_le_bytes(*digits);
    let (first, second) = (both as u64, (both >> 64) as u64);
    let halves = |word: u64| ((word & (15 * ONES)) + 9 * (word >> 6 & ONES)) & (15 * ONES);
    let (low, high) = (halves(first), halves(second));
    ((printed(low) ^ first) | (printed(high) ^ second) == 0).then_some(low | high << 4)
}

/// Returns the digits for the low halves of eight bytes.
#[inline(always)]
fn printed(halves: u64) -> u64 {
    let halves = halves & (15 * ONES);
    halves + u64::from(b'0') * ONES + u64::from(b'a' - b'9' - 1) * ((halves + 6 * ONES) >> 4 & ONES)
}

/// Takes a packed value from the front of `packed`, and appends it with its length.
#[inline]
fn unpack_value(packed: &mut &[u8], key: &mut Vec<u8>) -> Option<()> {
    match *packed.split_off_first()? {
        tag @ TEXT..LONG_TEXT => put_bytes(key, packed.split_off(..usize::from(tag - TEXT))?),
        LONG_TEXT => put_bytes(key, take_bytes(packed).ok()?),
        UUID => {
            let [first, second] = [take_digits(packed)?, take_digits(packed)?];
            let parts = [&first[..8], b"-", &first[8..12], b"-", &first[12..], b"-", &second[..4], b"-", &second[4..]];
            put_u64(key, UUID_BYTES as u64);
            parts.into_iter().for_each(|part| key.extend_from_slice(part));
        }
        tag @ HEXADECIMAL.. => {
            let len = DIGITS_MIN + usize::from(tag - HEXADECIMAL);
            put_u64(key, len as u64);
            let last = key.len() + len - 16;
            for _ in 0..len.div_ceil(16) {
                key.truncate(last);
                key.extend_from_slice(&take_digits(packed)?);
            }
        }
        _ => return None,
    }
    Some(())
}

#[inline]
fn take_digits(packed: &mut &[u8]) -> Option<[u8; 16]> {
    let (word, rest) = packed.split_first_chunk()?;
    let word = u64::from_le_bytes(*word);
    *packed = rest;
    Some((u128::from(printed(word)) | u128::from(printed(word >> 4)) << 64).to_le_bytes())
}

/// The tag of a label that a key lacks.
const ABSENT: u8 = 0;
/// The tag of an empty text. Those of longer ones follow.
const TEXT: u8 = 1;
/// The tag of a text whose length follows as a varint.
const LONG_TEXT: u8 = 190;
const UUID: u8 = 191;
/// The tag of an id with [`DIGITS_MIN`] digits. Those of longer ones follow.
const HEXADECIMAL: u8 = 192;

/// Maximum length of a text that its tag can express.
const TEXT_BYTES_MAX: usize = (LONG_TEXT - TEXT - 1) as usize;
const DIGITS_MIN: usize = 16;
const DIGITS_MAX: usize = 64;
const UUID_BYTES: usize = 36;
const UUID_DASHES: [usize; 4] = [8, 13, 18, 23];
/// Number of bytes that are copied at once.
const WIDE: usize = 32;
/// Masks for the lowest 0 to 16 bytes.
static LOW_BYTES: [u128; 17] = {
    let (mut masks, mut len) = ([0; 17], 1);
    while len < masks.len() {
        masks[len] = masks[len - 1] << 8 | 0xff;
        len += 1;
    }
    masks
};
/// A word with 1 in each byte.
const ONES: u64 = u64::from_le_bytes([1; 8]);

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;
    use crate::series_labels::SeriesLabels;

    const VALUE: &str = "[a\0é]{0,3}|b{185,192}|[0-9a-f]{15,17}|[0-9a-f]{30,66}|[0-9a-f]{7,33}[/:`gAo é-][0-9a-f]{8}|\
        [0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{11}[0-9a-fF]";

    proptest! {
        #[test]
        fn unpacking_inverts_packing(labels in vec(("[abc]", VALUE), 0..4), by: bool, zeros in 0usize..8) {
            let names = ["c", "a", "b", "a"].map(str::to_owned).to_vec();
            let layout = Layout::new(&if by { Grouping::By(names) } else { Grouping::Without(Vec::new()) });
            let (key, mut packed, mut unpacked) = (key::of(&SeriesLabels::new(labels)), Vec::new(), Vec::new());
            layout.pack(&key, &mut packed);
            packed.resize(packed.len() + zeros, 0);
            prop_assert_eq!((layout.unpack(&packed, &mut unpacked), unpacked), (Some(()), key));
        }

        #[test]
        fn following_bytes_do_not_change_a_packed_value(value in VALUE, rest in "[0-9a-f]{0,40}") {
            let (mut alone, mut followed) = (Vec::new(), Vec::new());
            pack_value(&mut alone, value.as_bytes(), value.len());
            pack_value(&mut followed, format!("{value}{rest}").as_bytes(), value.len());
            prop_assert_eq!(&alone, &followed);
            if let Some(Short { tag, bytes, len }) = pack_short(format!("{value}{rest}").as_bytes(), value.len()) {
                prop_assert_eq!(alone.len(), 1 + len);
                alone.resize(17, 0);
                prop_assert_eq!(alone, [&[tag][..], &bytes.to_le_bytes()].concat());
            }
        }
    }

    #[test]
    fn ids_take_half_a_byte_for_each_digit() {
        let ids = ["c17c9963ace07fd2", "76f37d3c754482e0370764b307f2bfeb", "6d59fce7-4cc1-4933-a593-3e1f5c4e9af9"];
        let lengths = ids.map(|id| {
            let mut packed = Vec::new();
            pack_value(&mut packed, id.as_bytes(), id.len());
            packed.len()
        });
        assert_eq!(lengths, [9, 17, 17]);
    }
}
