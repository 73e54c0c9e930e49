//! Finds the terms of a text, from which the keys of an index are made. The rules and the hashes are part of the format.
//!
//! A *token* is a run of letters and digits; characters outside ASCII count as letters. A *word* is a run of anything but
//! white space, quotes, backslashes, `=`, commas, brackets and braces. Each rule looks only at nearby bytes, so a text has
//! the terms of all its parts, except those that touch an end of the part.

use std::ops::Range;

use super::Kind;
use crate::bytes::is_token;

/// Receives terms. `text` continues after each term for at least 16 bytes.
pub(super) trait Terms {
    /// Receives four consecutive letters, or a run of exactly three, with five bits for each letter.
    fn gram(&mut self, gram: u32);

    /// Receives the start of seven letters and spaces, in whose middle one space separates two letters.
    fn junction(&mut self, text: &[u8], start: usize);

    /// Receives a token of at least [`ID_BYTES`] bytes with a digit.
    fn id(&mut self, text: &[u8], token: Range<usize>);

    /// Receives a run of at least five letters and digits of ASCII that has a digit within 16 bytes.
    fn run(&mut self, text: &[u8], run: Range<usize>);

    /// Receives a shorter token of at least six digits that is not a fraction.
    fn number(&mut self, text: &[u8], token: Range<usize>);

    /// Receives the part of an IPv4 address from its first dot to its end.
    fn address(&mut self, text: &[u8], part: Range<usize>);

    /// Receives a word that follows a quote or `=`, after any colons and white space. `has_id` says that it contains an id
    /// which tells it from most other words.
    fn value(&mut self, text: &[u8], word: Range<usize>, has_id: bool);
}

/// Collects text, and finds its terms.
#[derive(Default)]
pub(super) struct Scanner {
    pub(super) text: Vec<u8>,
    classes: Vec<Classes>,
    wanted: Wanted,
}

/// The terms that a [`Scanner`] finds.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Wanted {
    #[default]
    All,
    Grams,
    AllButGrams,
}

/// The classes of 64 bytes, with one bit for each byte.
#[derive(Clone, Copy, Default)]
struct Classes {
    letters: u64,
    digits: u64,
    dots: u64,
    /// Quotes and `=`.
    openers: u64,
    /// Colons and white space.
    gaps: u64,
    /// The bytes that are not part of words.
    delimiters: u64,
    spaces: u64,
    /// The letters and digits of ASCII.
    ascii: u64,
}

impl Scanner {
    pub(super) fn new(wanted: Wanted) -> Self {
        Self { wanted, ..Self::default() }
    }

    /// Passes the terms of the text to `terms`, and removes the text.
    pub(super) fn drain(&mut self, terms: &mut impl Terms) {
        self.text.resize(self.text.len().next_multiple_of(64) + 64, 0);
        self.classes.clear();
        self.classes.extend(self.text.as_chunks().0.iter().map(Classes::of));
        let (mut before, mut in_gap) = (Classes::default(), false);
        for (at, [here, next]) in self.classes.array_windows().enumerate() {
            let chunk = Chunk { start: at * 64, before: &before, here, next };
            if self.wanted != Wanted::AllButGrams {
                self.find_grams(&chunk, terms);
            }
            if self.wanted == Wanted::Grams {
                before = *here;
                continue;
            }
            let long = self.find_tokens(&chunk, terms);
            self.find_runs(&chunk, terms);
            self.find_addresses(&chunk, terms);
            self.find_junctions(&chunk, terms);
            // The sum carries the bit after each opener to the end of the gap that follows it.
            let opened = chunk.behind(|classes| classes.openers) | u64::from(in_gap);
            let sum;
            (sum, in_gap) = here.gaps.overflowing_add(opened & here.gaps);
            for bit in bits((sum | opened) & !here.gaps & !here.delimiters) {
                let word = chunk.start + bit..self.end_of(chunk.start + bit, |classes| classes.delimiters);
                let id = word.start + ((long >> bit) as u64 | 1 << ID_OFFSET_MAX).trailing_zeros() as usize;
                let has_id = id < word.end.min(word.start + ID_OFFSET_MAX) && is_distinctive(&self.text[id..]);
                terms.value(&self.text, word, has_id);
            }
            before = *here;
        }
        self.text.clear();
    }

    #[inline(always)]
    fn find_grams(&self, chunk: &Chunk<'_>, terms: &mut impl Terms) {
        let letters = chunk.ahead(|classes| classes.letters);
        let three = letters & letters >> 1 & letters >> 2;
        let four = (three & letters >> 3) as u64;
        let text: &[u8; 68] = self.text[chunk.start..].first_chunk().expect("the text is padded");
        let gram = |bit: usize| {
            let symbols = u32::from_le_bytes(std::array::from_fn(|at| text[bit % 64 + at])) & 0x1f1f_1f1f;
            let pairs = symbols & 0x001f_001f | (symbols & 0x1f00_1f00) >> 3;
            pairs & 0x03ff | pairs >> 16 << 10
        };
        bits(four).for_each(|bit| terms.gram(gram(bit)));
        let alone = three as u64 & !four & !chunk.behind(|classes| classes.letters);
        bits(alone).for_each(|bit| terms.gram(gram(bit) & TRIGRAM));
    }

    #[inline(always)]
    fn find_junctions(&self, chunk: &Chunk<'_>, terms: &mut impl Terms) {
        let (letters, spaces) = (chunk.ahead(|it| it.letters), chunk.ahead(|it| it.spaces));
        let two = (letters | spaces) & (letters | spaces) >> 1;
        let starts = two & letters >> 2 & spaces >> 3 & letters >> 4 & two >> 5;
        bits(starts as u64).for_each(|bit| terms.junction(&self.text, chunk.start + bit));
    }

    /// Finds ids and numbers. Returns the starts of long tokens in the chunk and in the 52 bytes after it.
    #[inline(always)]
    fn find_tokens(&self, chunk: &Chunk<'_>, terms: &mut impl Terms) -> u128 {
        let in_token = |classes: &Classes| classes.letters | classes.digits;
        let tokens = chunk.ahead(in_token);
        let starts = tokens & !(tokens << 1 | u128::from(in_token(chunk.before) >> 63));
        let six = |bits: u128| {
            let three = bits & bits >> 1 & bits >> 2;
            three & three >> 3
        };
        let long = starts & six(tokens) & six(tokens) >> 6;
        for start in bits(long as u64).map(|bit| chunk.start + bit) {
            let end = self.end_of(start, |classes| !in_token(classes));
            if self.text[start..end].iter().any(u8::is_ascii_digit) {
                terms.id(&self.text, start..end);
            }
        }
        let numbers = (starts & !long & six(chunk.ahead(|classes| classes.digits))) as u64;
        for start in bits(numbers & !chunk.behind(|classes| classes.dots)).map(|bit| chunk.start + bit) {
            let end = self.end_of(start, |classes| !classes.digits);
            if !is_token(self.text[end]) {
                terms.number(&self.text, start..end);
            }
        }
        long
    }

    #[inline(always)]
    fn find_runs(&self, chunk: &Chunk<'_>, terms: &mut impl Terms) {
        let ascii = chunk.ahead(|classes| classes.ascii);
        // Each step carries the digits twice as far back within their runs.
        let (mut before_digit, mut joined) = (chunk.ahead(|classes| classes.digits), ascii);
        for distance in [1, 2, 4, 8] {
            before_digit |= joined & before_digit >> distance;
            joined &= joined >> distance;
        }
        let two = ascii & ascii >> 1;
        let starts = (two & two >> 2 & ascii >> 4 & before_digit) as u64 & !chunk.behind(|classes| classes.ascii);
        for start in bits(starts).map(|bit| chunk.start + bit) {
            terms.run(&self.text, start..self.end_of(start, |classes| !classes.ascii));
        }
    }

    #[inline(always)]
    fn find_addresses(&self, chunk: &Chunk<'_>, terms: &mut impl Terms) {
        let digits = chunk.ahead(|classes| classes.digits);
        let dots = chunk.ahead(|classes| classes.dots) & digits >> 1;
        let before = |later: u128| dots & (later >> 2 | digits >> 2 & (later >> 3 | digits >> 3 & later >> 4));
        let starts = before(before(dots)) as u64 & chunk.behind(|classes| classes.digits);
        for start in bits(starts).map(|bit| chunk.start + bit) {
            let end = (0..3).fold(start, |dot, _| self.end_of(dot + 1, |classes| !classes.digits));
            terms.address(&self.text, start..end);
        }
    }

    /// Returns the first position from `start` on that is in `class`. The padding must be in it.
    #[inline(always)]
    fn end_of(&self, start: usize, class: impl Fn(&Classes) -> u64) -> usize {
        let mut at = start / 64;
        let mut found = class(&self.classes[at]) & !0 << (start % 64);
        while found == 0 {
            at += 1;
            found = class(&self.classes[at]);
        }
        at * 64 + found.trailing_zeros() as usize
    }
}

/// The classes of 64 bytes, and of their neighbours.
struct Chunk<'a> {
    start: usize,
    before: &'a Classes,
    here: &'a Classes,
    next: &'a Classes,
}

impl Chunk<'_> {
    /// Returns the bits of a class for this chunk and the next.
    #[inline(always)]
    fn ahead(&self, class: impl Fn(&Classes) -> u64) -> u128 {
        u128::from(class(self.here)) | u128::from(class(self.next)) << 64
    }

    /// Returns for each byte whether the one before it is in a class.
    #[inline(always)]
    fn behind(&self, class: impl Fn(&Classes) -> u64) -> u64 {
        class(self.here) << 1 | class(self.before) >> 63
    }
}

impl Classes {
    /// Classifies bytes. The compiler vectorises these loops.
    #[inline]
    fn of(chunk: &[u8; 64]) -> Self {
        let mut flags = [0; 64];
        for (flags, byte) in flags.iter_mut().zip(*chunk) {
            let bit = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
            let (is_space, is_opener) = (byte <= b' ', (byte == b'"') | (byte == b'='));
            let is_bracket = (byte.wrapping_sub(b'[') < 3) | (byte == b'{') | (byte == b'}');
            let (is_letter, is_digit) = ((byte | 0x20).wrapping_sub(b'a') < 26, byte.wrapping_sub(b'0') < 10);
            *flags = bit(is_letter | (byte >= 0x80), 1)
                | bit(is_digit, 2)
                | bit(byte == b'.', 4)
                | bit(is_opener, 8)
                | bit(is_space | (byte == b':'), 16)
                | bit(is_space | is_opener | is_bracket | (byte == b','), 32)
                | bit(byte == b' ', 64)
                | bit(is_letter | is_digit, 128);
        }
        // Transposes the bits of each word, and then the bytes of all words (H. S. Warren, Hacker's Delight, section 7-3).
        let mut words: [u64; 8] = std::array::from_fn(|at| u64::from_le_bytes(flags.as_chunks().0[at]));
        for (shift, mask) in [(7, 0x00aa_00aa_00aa_00aa), (14, 0x0000_cccc_0000_cccc), (28, 0x0000_0000_f0f0_f0f0)] {
            for word in &mut words {
                let swapped = (*word ^ *word >> shift) & mask;
                *word ^= swapped ^ swapped << shift;
            }
        }
        for (step, mask) in [(4, 0x0000_0000_ffff_ffff), (2, 0x0000_ffff_0000_ffff), (1, 0x00ff_00ff_00ff_00ff)] {
            for pair in 0..4 {
                let at = pair / step * 2 * step + pair % step;
                let swapped = (words[at] >> (8 * step) ^ words[at + step]) & mask;
                words[at] ^= swapped << (8 * step);
                words[at + step] ^= swapped;
            }
        }
        let [letters, digits, dots, openers, gaps, delimiters, spaces, ascii] = words;
        Self { letters, digits, dots, openers, gaps, delimiters, spaces, ascii }
    }
}

/// Returns the positions of the set bits.
#[inline(always)]
fn bits(mut mask: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let bit = (mask != 0).then(|| mask.trailing_zeros() as usize)?;
        mask &= mask - 1;
        Some(bit)
    })
}

/// Whether the key of the id at the start of `text` tells it from most others, unlike those of `customer00001234`.
#[inline]
fn is_distinctive(text: &[u8]) -> bool {
    let start = &text[..ID_BYTES];
    start[..6].iter().any(u8::is_ascii_digit) && start.array_windows().all(|zeros| zeros != b"0000")
}

/// Returns the kind of key for the word at the start of a value. Returns `None` for times and for numbers with a fraction,
/// which are many and rarely searched, and for addresses, which have a key anyway.
#[inline]
pub(super) fn kind_of_value(word: &[u8]) -> Option<Kind> {
    let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let unsigned = word.strip_prefix(b"-").unwrap_or(word);
    match (digits(unsigned), &unsigned[digits(unsigned)..]) {
        (1.., []) => Some(Kind::Number),
        (4, [b'-' | b'/', _, _, b'-' | b'/', ..]) | (2, [b':', _, _, b':', ..]) => None,
        (1.., [b'.', rest @ ..]) if digits(rest) > 0 && rest.iter().filter(|byte| **byte == b'.').count() != 1 => None,
        _ => Some(Kind::Word),
    }
}

/// Returns a hash of `text[range]` that ignores the case. The text must continue for 16 bytes.
#[inline(always)]
pub(super) fn hash(text: &[u8], mut range: Range<usize>) -> u64 {
    let mut hash = (range.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    loop {
        let bytes = u128::from_le_bytes(*text[range.start..].first_chunk().expect("the text is padded"));
        let bytes = (bytes | u128::from_le_bytes([0x20; 16])) & MASKS[range.len().min(16)];
        hash = mix(mix(hash ^ bytes as u64) ^ (bytes >> 64) as u64);
        range.start += 16;
        if range.start >= range.end {
            return hash;
        }
    }
}

#[inline(always)]
fn mix(word: u64) -> u64 {
    let product = u128::from(word ^ 0xe703_7ed1_a0b4_28db).wrapping_mul(0xa076_1d64_78bd_642f);
    product as u64 ^ (product >> 64) as u64
}

/// Returns the key of a hash.
#[inline(always)]
pub(super) fn key(hash: u64) -> u32 {
    (hash >> 32) as u32
}

/// Returns the key of a gram.
pub(super) fn gram_key(gram: u32) -> u32 {
    key(mix(mix(u64::from(gram))))
}

/// Returns the key that stands for all fractions of this length. Times have too many to give each its own.
pub(super) fn fraction_key(len: usize) -> u32 {
    gram_key(len as u32)
}

/// Returns the junction at `start` as a gram that no letters have. Ignores the case.
#[inline(always)]
pub(super) fn junction_gram(text: &[u8], start: usize) -> u32 {
    let bytes = u64::from_le_bytes(*text[start..].first_chunk().expect("the text is padded"));
    let mixed = ((bytes | 0x2020_2020_2020_2020) << 8).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    1 << GRAM_BITS | (mixed >> (64 - GRAM_BITS)) as u32
}

/// Returns the key of the part of an id that begins at `start`.
#[inline]
pub(super) fn id_key(text: &[u8], start: usize) -> u32 {
    key(hash(text, start..start + ID_BYTES))
}

/// Returns the hash of an address without the digits that take its last number beyond three digits or 255.
#[inline]
pub(super) fn address_hash(text: &[u8], part: Range<usize>) -> u64 {
    let last = part.end - text[part.clone()].iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    let digits = if text[last..last + 3] > b"255"[..] { 2 } else { 3 };
    hash(text, part.start..part.end.min(last + digits))
}

/// Minimum length of an id, and the length of its parts that have keys.
pub(super) const ID_BYTES: usize = 12;
/// Distance between the parts of an id that have keys. An id of 32 bytes has one key, and any 32 bytes of a longer one
/// contain a whole part.
pub(super) const ID_STRIDE: usize = 21;
/// An id stands for its word only if it begins within this many bytes of the word's start.
const ID_OFFSET_MAX: usize = 48;
/// Number of bits of a gram.
pub(super) const GRAM_BITS: u32 = 20;
/// The bits of the first three letters of a gram.
pub(super) const TRIGRAM: u32 = !(!0 << 15);
/// The characters outside ASCII that equal an ASCII letter if the case is ignored. Every such search for a word with
/// `s` or `k` asks for them, so the index knows for certain whether a block has them.
pub(super) const FOLDED: [&str; 2] = ["\u{17f}", "\u{212a}"];

/// For each length, the bits of that many bytes.
static MASKS: [u128; 17] = {
    let (mut masks, mut len) = ([!0; 17], 0);
    while len < 16 {
        masks[len] = !(!0 << (8 * len));
        len += 1;
    }
    masks
};
