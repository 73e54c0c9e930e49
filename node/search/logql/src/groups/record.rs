//! Records: the amount of one group for one span, with its packed key, in whole words. A count for an id takes two words.
//!
//! The first seven bytes have the code of the amount, the span and the number of words. The key and zeros follow. A record
//! with more than seven words has their number in its second word instead, and its key begins after that.

use std::hash::BuildHasher;
use std::sync::LazyLock;

use foldhash::quality::RandomState;

use super::cells::Span;
use super::layout::Short;

/// Eight bytes of a record.
pub(super) type Word = [u8; 8];

/// The words of one record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a>(&'a [Word]);

/// The parts of records that are hashed and compared.
#[derive(Clone, Copy, Debug)]
pub(super) struct Identity {
    /// Selects the parts in the first word.
    mask: u64,
    /// Keeps clients from choosing keys whose hashes collide.
    seed: u64,
}

impl<'a> Record<'a> {
    /// Returns the record with which these words begin.
    #[inline(always)]
    pub(super) fn first(words: &'a [Word]) -> Self {
        match short_len(words[0]) {
            0 => Self(&words[..u64::from_le_bytes(words[1]) as usize]),
            len => Self(&words[..len]),
        }
    }

    #[inline(always)]
    pub(super) fn words(self) -> &'a [Word] {
        self.0
    }

    /// Returns the code of the amount (see [`super::amounts::Amounts`]).
    #[inline(always)]
    pub(super) fn code(self) -> u32 {
        code(self.0[0])
    }

    #[inline(always)]
    pub(super) fn span(self) -> Span {
        let bits = (u64::from_le_bytes(self.0[0]) & SPAN) >> CODE_BITS;
        Span { from: (bits & ((1 << FROM_BITS) - 1)) as u16, to: (bits >> FROM_BITS) as u16 }
    }

    /// Returns the packed key, with the zeros after it.
    #[inline(always)]
    pub(crate) fn key(self) -> &'a [u8] {
        &self.0.as_flattened()[if self.0.len() > SHORT_WORDS_MAX { LONG_HEADER_BYTES } else { HEADER_BYTES }..]
    }
}

impl Identity {
    /// Identifies records by their keys.
    pub(super) fn of_groups() -> Self {
        Self { mask: !CODE & !SPAN, seed: *SEED }
    }

    /// Identifies records by their keys and spans.
    pub(super) fn of_cells() -> Self {
        Self { mask: !CODE, seed: *SEED }
    }

    #[inline(always)]
    pub(super) fn hash(self, Record(words): Record<'_>) -> u64 {
        let first = mix(self.seed ^ (u64::from_le_bytes(words[0]) & self.mask));
        mix(words[1..].iter().fold(first, |hash, word| mix(hash ^ u64::from_le_bytes(*word))))
    }

    /// Returns whether `other` begins with the same record.
    #[inline(always)]
    pub(super) fn is_same(self, Record(words): Record<'_>, other: &[Word]) -> bool {
        let differ = |one: &Word, other: &Word| u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other);
        other.get(..words.len()).is_some_and(|other| {
            let rest = words[1..].iter().zip(&other[1..]).fold(0, |bits, (one, other)| bits | differ(one, other));
            differ(&words[0], &other[0]) & self.mask | rest == 0
        })
    }
}

/// Appends a record. `put_key` appends its packed key.
#[inline(always)]
pub(super) fn put(out: &mut Vec<u8>, span: Span, code: u32, put_key: impl FnOnce(&mut Vec<u8>)) {
    let (start, header) = (out.len(), header(span, code));
    out.extend_from_slice(&header.to_le_bytes());
    out.truncate(start + HEADER_BYTES);
    put_key(out);
    let len = (out.len() - start).div_ceil(8);
    if len > SHORT_WORDS_MAX {
        return end_long(out, start);
    }
    out.extend_from_slice(&[0; 8]);
    out.truncate(start + 8 * len);
    out[start + HEADER_BYTES - 1] = (header | (len as u64) << LEN_SHIFT).to_le_bytes()[HEADER_BYTES - 1];
}

/// Like [`put`] for a key with one short value, but faster.
#[inline(always)]
pub(super) fn put_short(out: &mut Vec<u8>, span: Span, code: u32, Short { tag, bytes, len }: Short) {
    let len = 1 + len.div_ceil(8);
    let first = header(span, code) | (len as u64) << LEN_SHIFT | u64::from(tag) << (8 * HEADER_BYTES);
    let end = out.len() + 8 * len;
    out.extend_from_slice([first, bytes as u64, (bytes >> 64) as u64].map(u64::to_le_bytes).as_flattened());
    out.truncate(end);
}

#[inline(always)]
fn header(span: Span, code: u32) -> u64 {
    (u64::from(span.from) | u64::from(span.to) << FROM_BITS) << CODE_BITS | u64::from(code)
}

#[inline(never)]
fn end_long(out: &mut Vec<u8>, start: usize) {
    let key = start + HEADER_BYTES..out.len();
    let len = (LONG_HEADER_BYTES + key.len()).div_ceil(8);
    out.resize(start + 8 * len, 0);
    out.copy_within(key, start + LONG_HEADER_BYTES);
    out[start + HEADER_BYTES] = 0;
    out[start + 8..start + LONG_HEADER_BYTES].copy_from_slice(&(len as u64).to_le_bytes());
}

/// Returns the number of words of a record whose packed key has this size, or of one more than the short ones have.
pub(super) fn words_for(key_bytes: usize) -> usize {
    (HEADER_BYTES + key_bytes).div_ceil(8).min(SHORT_WORDS_MAX + 1)
}

/// Calls `visit` for each record. If `visit` is inlined, its loops over the words of the usual records are unrolled.
#[inline(always)]
pub(super) fn for_each<'a>(mut words: &'a [Word], mut visit: impl FnMut(Record<'a>)) {
    while let Some(first) = words.first() {
        let len = match short_len(*first) {
            2 => {
                visit(Record(&words[..2]));
                2
            }
            3 => {
                visit(Record(&words[..3]));
                3
            }
            _ => {
                let record = Record::first(words);
                visit(record);
                record.0.len()
            }
        };
        words = &words[len..];
    }
}

/// Returns all records.
#[inline]
pub(super) fn all(mut words: &[Word]) -> impl Iterator<Item = Record<'_>> {
    std::iter::from_fn(move || {
        let record = (!words.is_empty()).then(|| Record::first(words))?;
        words = &words[record.0.len()..];
        Some(record)
    })
}

/// Returns the code in the first word of a record.
#[inline(always)]
pub(super) fn code(first: Word) -> u32 {
    (u64::from_le_bytes(first) & CODE) as u32
}

/// Returns the first word of a record with another code.
#[inline(always)]
pub(super) fn with_code(first: Word, code: u32) -> Word {
    (u64::from_le_bytes(first) & !CODE | u64::from(code)).to_le_bytes()
}

#[inline(always)]
fn short_len(first: Word) -> usize {
    (u64::from_le_bytes(first) >> LEN_SHIFT) as usize & SHORT_WORDS_MAX
}

/// Multiplies to 128 bits and returns the XOR of both halves, as wyhash does.
#[inline(always)]
fn mix(word: u64) -> u64 {
    let product = u128::from(word) * 0xa076_1d64_78bd_642f;
    product as u64 ^ (product >> 64) as u64
}

/// The same for all threads, so that they put equal keys into shards with the same number.
static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::default().hash_one(0));

/// Number of bits for the code of an amount.
pub(super) const CODE_BITS: u32 = 24;
/// Number of bits for the first step of a span. Its end has one more.
const FROM_BITS: u32 = 14;
const LEN_SHIFT: u32 = CODE_BITS + 2 * FROM_BITS + 1;
const CODE: u64 = (1 << CODE_BITS) - 1;
const SPAN: u64 = ((1 << LEN_SHIFT) - 1) & !CODE;
const SHORT_WORDS_MAX: usize = 7;
const HEADER_BYTES: usize = 7;
const LONG_HEADER_BYTES: usize = 16;

const _: () = assert!(crate::plan::POINTS_MAX < 1 << FROM_BITS, "the number of a pane must fit into a record");
