//! Finds the tokens of a text that contain a digit.

use std::ops::Range;

/// Which bytes of a text belong to tokens, and which are digits: one bit each.
#[derive(Default)]
pub(crate) struct Tokens {
    tokens: Vec<u64>,
    digits: Vec<u64>,
}

impl Tokens {
    /// Begins a new text.
    pub(crate) fn clear(&mut self) {
        self.tokens.clear();
        self.digits.clear();
    }

    /// Classifies the bytes of `text` in `range`. The range must not begin before the previous one.
    #[inline]
    pub(crate) fn read(&mut self, text: &[u8], range: Range<usize>) {
        let first = self.tokens.len().max(range.start / 64);
        self.tokens.resize(first, 0);
        self.digits.resize(first, 0);
        let (chunks, rest) = text.as_chunks::<64>();
        for at in first..=range.end / 64 {
            match chunks.get(at) {
                Some(chunk) => self.push(chunk),
                None => self.push(&std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0))),
            }
        }
    }

    #[inline]
    fn push(&mut self, chunk: &[u8; 64]) {
        // The compiler vectorises this loop.
        let (mut tokens, mut digits) = ([0; 64], [0; 64]);
        for ((token, digit), byte) in tokens.iter_mut().zip(&mut digits).zip(chunk) {
            *digit = u8::from(byte.wrapping_sub(b'0') < 10);
            *token = *digit | u8::from((byte | 0x20).wrapping_sub(b'a') < 26) | byte >> 7;
        }
        self.tokens.push(pack(&tokens));
        self.digits.push(pack(&digits));
    }

    /// Returns the start and end of the first token with a digit in `from..end`. A token that extends beyond this range
    /// is cut off.
    #[inline(always)]
    pub(crate) fn next_with_digit(&self, from: usize, end: usize) -> Option<(usize, usize)> {
        let digit = next(&self.digits, 0, from, end)?;
        let start = start_of(&self.tokens, digit, from);
        Some((start, next(&self.tokens, !0, digit, end).unwrap_or(end)))
    }

    /// Returns the start and end of the first token in `from..end`, with or without a digit.
    #[inline(always)]
    pub(crate) fn next(&self, from: usize, end: usize) -> Option<(usize, usize)> {
        let start = next(&self.tokens, 0, from, end)?;
        Some((start, next(&self.tokens, !0, start, end).unwrap_or(end)))
    }
}

/// Returns the position of the first 1 in `from..end`. If `flip` is `!0` instead of 0, returns that of the first 0.
#[inline]
fn next(bits: &[u64], flip: u64, from: usize, end: usize) -> Option<usize> {
    if from >= end {
        return None;
    }
    let mut at = from / 64;
    let mut word = (bits[at] ^ flip) & (!0 << (from % 64));
    while word == 0 {
        at += 1;
        if at * 64 >= end {
            return None;
        }
        word = bits[at] ^ flip;
    }
    Some(at * 64 + word.trailing_zeros() as usize).filter(|position| *position < end)
}

/// Returns the start of the run of set bits before `at`, or `low` if the run starts earlier.
#[inline]
fn start_of(bits: &[u64], at: usize, low: usize) -> usize {
    let mut word_at = at / 64;
    let mut clear = !bits[word_at] & !(!0 << (at % 64));
    while clear == 0 {
        if word_at * 64 <= low {
            return low;
        }
        word_at -= 1;
        clear = !bits[word_at];
    }
    (word_at * 64 + 64 - clear.leading_zeros() as usize).max(low)
}

/// Packs bytes that are 0 or 1 into bits.
#[inline]
fn pack(flags: &[u8; 64]) -> u64 {
    let eight = |word: &[u8; 8]| u64::from_le_bytes(*word).wrapping_mul(0x0102_0408_1020_4080) >> 56;
    flags.as_chunks().0.iter().rev().fold(0, |bits, word| bits << 8 | eight(word))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, prop_oneof, proptest};
    use proptest::sample::select;

    use super::*;
    use crate::bytes::is_token;

    proptest! {
        #[test]
        fn tokens_are_found_as_by_a_plain_search(
            text in vec(prop_oneof![any::<u8>(), select(&b"aaaaazZ0195- "[..])], 0..300),
            from in 0usize..300,
            end in 0usize..300,
        ) {
            let end = end.min(text.len());
            let mut tokens = Tokens::default();
            tokens.read(&text, from..end);
            let expected = (from..end).find(|at| text[*at].is_ascii_digit()).map(|digit| {
                let start = (from..digit).rfind(|at| !is_token(text[*at])).map_or(from, |at| at + 1);
                (start, (digit..end).find(|at| !is_token(text[*at])).unwrap_or(end))
            });
            prop_assert_eq!(tokens.next_with_digit(from, end), expected);
        }
    }
}
