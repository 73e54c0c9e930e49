//! Filters: small summaries of blocks. They allow a search to skip most blocks that do not contain the needle.
//! Blocks of version 3 have none, but share an [`Index`](crate::Index).
//!
//! A filter has two parts. The first is a set of grams: the groups of three consecutive letters or digits that occur in
//! the block, where all digits are equivalent. The second is for long tokens with a digit, such as trace ids. It
//! contains their first bytes in a split-block Bloom filter (Apache Parquet, "Bloom Filter").

use crate::bytes::{is_token, lower_case};
use crate::error::BlockError;
use crate::needle::Needle;

/// A summary of the lines of a block.
#[derive(Clone, Copy, Debug)]
pub struct Filter<'a> {
    /// The length of the longest token with a digit.
    longest: usize,
    grams: &'a [u8],
    tokens: &'a [[u8; 32]],
}

impl<'a> Filter<'a> {
    /// Opens a filter that the encoder returned.
    pub fn open(bytes: &'a [u8]) -> Result<Self, BlockError> {
        let ([version, shift, longest @ ..], rest) = bytes.split_first_chunk::<6>().ok_or(BlockError::Damaged)?;
        if *version != VERSION || *shift > SHIFT_MAX {
            return Err(BlockError::Damaged);
        }
        let (grams, tokens) = rest.split_at_checked((GRAMS / 8) >> shift).ok_or(BlockError::Damaged)?;
        let (tokens, rest) = tokens.as_chunks();
        let longest = u32::from_le_bytes(*longest) as usize;
        if rest.is_empty() { Ok(Self { longest, grams, tokens }) } else { Err(BlockError::Damaged) }
    }

    /// Whether a line of the block may contain the needle. If this is false, no line does.
    pub fn may_contain(&self, needle: &Needle) -> bool {
        let shift = (GRAMS / 8 / self.grams.len()).trailing_zeros();
        let has_gram = |gram: &u16| {
            let at = place(*gram) >> shift;
            self.grams[at / 8] >> (at % 8) & 1 == 1
        };
        let has_token = |token: &crate::needle::LongToken| {
            let begins = token.begins || token.len == self.longest;
            token.len <= self.longest && (!begins || self.has_token(token.key))
        };
        needle.grams.iter().all(has_gram) && needle.tokens.iter().all(has_token)
    }

    fn has_token(&self, key: u64) -> bool {
        let Some(block) = self.tokens.get(block_of(key, self.tokens.len())) else { return false };
        bits_of(key).zip(block.as_chunks::<4>().0).all(|(bit, word)| u32::from_le_bytes(*word) & bit != 0)
    }
}

/// Collects what a filter must contain.
pub(crate) struct FilterBuilder {
    grams: Vec<u64>,
    keys: Vec<u64>,
    longest: usize,
    /// Whether the block needs no filter, so that its texts can be ignored.
    pub(crate) is_unused: bool,
}

impl Default for FilterBuilder {
    fn default() -> Self {
        Self { grams: vec![0; GRAMS / 64], keys: Vec::new(), longest: 0, is_unused: false }
    }
}

impl FilterBuilder {
    /// Removes everything, and keeps the buffers.
    pub(crate) fn clear(&mut self) {
        self.grams.fill(0);
        self.keys.clear();
        self.longest = 0;
    }

    /// Adds the grams of `text`.
    #[inline]
    pub(crate) fn add_grams(&mut self, text: &[u8]) {
        if self.is_unused {
            return;
        }
        let mut gram = GRAMS - 1;
        for byte in text {
            // This also adds grams with other characters than letters and digits. They have no effect, because searches
            // ignore them.
            gram = (gram << 5 | usize::from(SYMBOLS[*byte as usize])) % GRAMS;
            self.grams[gram / 64] |= 1 << (gram % 64);
        }
    }

    /// Adds the grams of all numbers with this prefix and suffix.
    pub(crate) fn add_number_grams(&mut self, prefix: &[u8], suffix: &[u8]) {
        for digits in [&b"0"[..], b"00", b"000"] {
            self.add_grams(&[prefix, digits, suffix].concat());
        }
    }

    /// Adds the grams of all hexadecimal numbers.
    pub(crate) fn add_hexadecimal_grams(&mut self) {
        for at in 0..7usize.pow(3) {
            let digit = |place: usize| b"abcdef0"[at / 7usize.pow(place as u32) % 7];
            self.add_grams(&[digit(0), digit(1), digit(2)]);
        }
    }

    /// Adds the long tokens of `text` that contain a digit. The text must not begin or end in the middle of a token.
    #[inline(always)]
    pub(crate) fn add_tokens(&mut self, text: &[u8]) {
        if !self.is_unused && text.len() >= TOKEN_BYTES_MIN {
            self.add_tokens_of_long(text);
        }
    }

    fn add_tokens_of_long(&mut self, text: &[u8]) {
        for token in text.split(|byte| !is_token(*byte)).filter(|token| token.len() >= TOKEN_BYTES_MIN) {
            if token.iter().any(u8::is_ascii_digit) {
                self.add_token(token);
            }
        }
    }

    /// Adds a long token.
    #[inline]
    pub(crate) fn add_token(&mut self, token: &[u8]) {
        if self.is_unused {
            return;
        }
        self.keys.push(key(token));
        self.longest = self.longest.max(token.len());
    }

    /// Returns the filter of a block whose lines have `text_len` bytes in total.
    pub(crate) fn finish(&mut self, text_len: usize) -> Vec<u8> {
        if self.is_unused {
            return Vec::new();
        }
        // A short text gets fewer bits for grams: about one for each of its bytes.
        let shift = (0..SHIFT_MAX).find(|shift| GRAMS >> shift <= text_len).unwrap_or(SHIFT_MAX);
        let mut out = vec![VERSION, shift];
        out.extend_from_slice(&(self.longest as u32).to_le_bytes());
        let mut grams = vec![0; (GRAMS / 8) >> shift];
        for (word_at, word) in self.grams.iter().enumerate() {
            for bit in (0..64).filter(|bit| (word >> bit) & 1 == 1) {
                let at = place((word_at * 64 + bit) as u16) >> shift;
                grams[at / 8] |= 1 << (at % 8);
            }
        }
        out.extend_from_slice(&grams);
        self.keys.sort_unstable();
        self.keys.dedup();
        let mut blocks = vec![[0u32; 8]; (self.keys.len() * BITS_PER_KEY).div_ceil(256)];
        let count = blocks.len();
        for key in &self.keys {
            bits_of(*key).zip(&mut blocks[block_of(*key, count)]).for_each(|(bit, word)| *word |= bit);
        }
        out.extend(blocks.iter().flatten().flat_map(|word| word.to_le_bytes()));
        out
    }
}

/// Returns the grams that every text with this needle contains.
pub(crate) fn grams(needle: &[u8]) -> Vec<u16> {
    let symbols = |window: &[u8]| [0, 1, 2].map(|at| u16::from(SYMBOLS[window[at] as usize]));
    let known = |symbols: &[u16; 3]| symbols.iter().all(|symbol| *symbol <= DIGIT) && *symbols != [DIGIT; 3];
    needle.windows(3).map(symbols).filter(known).map(|[a, b, c]| a << 10 | b << 5 | c).collect()
}

/// Returns the position of a gram's bit in a filter of maximum size. Each gram has a different position. Smaller
/// filters use only the high bits of the position.
fn place(gram: u16) -> usize {
    usize::from(gram) * 0x4e35 % GRAMS
}

/// Returns the key of a token: a hash of its first bytes, regardless of case. The hash function is part of the format.
#[inline]
pub(crate) fn key(token: &[u8]) -> u64 {
    let first = &token[..TOKEN_BYTES_MIN];
    let word = |from: usize| lower_case(u64::from_le_bytes(std::array::from_fn(|at| first[from + at])));
    let mix = |a: u64, b: u64| {
        let product = u128::from(a).wrapping_mul(u128::from(b));
        (product as u64) ^ (product >> 64) as u64
    };
    mix(mix(word(0) ^ 0x9e37_79b9_7f4a_7c15, 0xa076_1d64_78bd_642f) ^ word(4), 0xe703_7ed1_a0b4_28db)
}

/// Returns which of the `count` blocks of the Bloom filter contains the bits of a key.
fn block_of(key: u64, count: usize) -> usize {
    (((key >> 32) * count as u64) >> 32) as usize
}

/// Returns the bits of a key in the eight words of its block.
fn bits_of(key: u64) -> impl Iterator<Item = u32> {
    SALTS.iter().map(move |salt| 1 << ((key as u32).wrapping_mul(*salt) >> 27))
}

/// Minimum length of the tokens in a filter. Longer tokens are cut to this length before they are hashed.
pub(crate) const TOKEN_BYTES_MIN: usize = 12;

/// Version of the format.
const VERSION: u8 = 1;

/// Number of grams: three symbols of five bits.
const GRAMS: usize = 1 << 15;

/// The smallest filter has `GRAMS >> SHIFT_MAX` bits for grams.
const SHIFT_MAX: u8 = 6;

/// A false positive rate of about 0.5 %.
const BITS_PER_KEY: usize = 12;

/// From the specification of Parquet's filters.
const SALTS: [u32; 8] =
    [0x47b6_137b, 0x4497_4d91, 0x8824_ad5b, 0xa2b7_289d, 0x7054_95c7, 0x2df1_424b, 0x9efc_4947, 0x5c6b_fb31];

const DIGIT: u16 = 26;

/// The symbol of each byte. Each letter has its own, regardless of case. All digits share one, and all other bytes
/// another.
static SYMBOLS: [u8; 256] = {
    let mut symbols = [31; 256];
    let mut at = 0;
    while at < 256 {
        let byte = at as u8;
        symbols[at] = match byte {
            b'a'..=b'z' => byte - b'a',
            b'A'..=b'Z' => byte - b'A',
            b'0'..=b'9' => DIGIT as u8,
            _ => 31,
        };
        at += 1;
    }
    symbols
};
