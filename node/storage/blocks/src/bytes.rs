//! Fast operations on short byte strings. They copy, compare and hash whole words, and fall back to exact lengths at
//! the end of a buffer.

/// A part of a buffer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: u32,
    pub(crate) len: u32,
}

impl Span {
    /// Returns the span from `start` to `end`.
    pub(crate) fn new(start: usize, end: usize) -> Self {
        Self { start: start as u32, len: (end - start) as u32 }
    }

    /// Returns the bytes of this span of `buffer`.
    #[inline]
    pub(crate) fn of(self, buffer: &[u8]) -> &[u8] {
        &buffer[self.start as usize..self.start as usize + self.len as usize]
    }
}

/// Strings in a common buffer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Values<'a> {
    pub(crate) buffer: &'a [u8],
    pub(crate) spans: &'a [Span],
}

impl<'a> Values<'a> {
    /// Returns the number of strings.
    pub(crate) fn len(&self) -> usize {
        self.spans.len()
    }

    /// Returns the string with the index `at`.
    #[inline]
    pub(crate) fn get(&self, at: usize) -> &'a [u8] {
        self.spans[at].of(self.buffer)
    }

    /// Returns all strings as one. Each must begin where the previous one ends.
    pub(crate) fn joined(&self) -> &'a [u8] {
        let ends = self.spans.first().zip(self.spans.last());
        ends.map_or(&[], |(first, last)| &self.buffer[first.start as usize..(last.start + last.len) as usize])
    }

    /// Whether all strings are equal. There must be at least one, and each must begin where the previous one ends.
    pub(crate) fn are_equal(&self) -> bool {
        let (all, len) = (self.joined(), self.get(0).len());
        all.len() == len * self.len() && all[len..] == all[..all.len() - len] && self.longest() == len
    }

    /// Returns the length of the longest string.
    pub(crate) fn longest(&self) -> usize {
        self.spans.iter().fold(0, |longest, span| span.len.max(longest)) as usize
    }

    /// Returns all strings.
    #[inline]
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let buffer = self.buffer;
        self.spans.iter().map(move |span| span.of(buffer))
    }
}

/// Appends `buffer[start..start + len]` to `out`. If possible, copies [`WIDE`] bytes and then removes the surplus,
/// because copies of a constant length are faster.
#[inline(always)]
pub(crate) fn append(out: &mut Vec<u8>, buffer: &[u8], start: usize, len: usize) {
    if len <= WIDE
        && let Some(wide) = buffer[start..].first_chunk::<WIDE>()
    {
        let end = out.len() + len;
        out.extend_from_slice(wide);
        out.truncate(end);
    } else {
        out.extend_from_slice(&buffer[start..start + len]);
    }
}

/// Number of bytes that [`append`] copies at once.
pub(crate) const WIDE: usize = 32;

/// Whether two strings are equal. Faster than `==` for short ones.
#[inline(always)]
pub(crate) fn equal(a: &[u8], b: &[u8]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    if let (Some(a_first), Some(b_first)) = (a.first_chunk::<8>(), b.first_chunk::<8>()) {
        let last = a.last_chunk::<8>() == b.last_chunk::<8>();
        a_first == b_first && last && (a.len() <= 16 || a == b)
    } else {
        short_word(a) == short_word(b)
    }
}

/// Returns a word with all bytes of a string that has fewer than eight. Some bytes may be in it twice.
#[inline]
fn short_word(bytes: &[u8]) -> u64 {
    match (bytes.first_chunk(), bytes.last_chunk(), bytes.len()) {
        (Some(first), Some(last), _) => {
            u64::from(u32::from_le_bytes(*first)) << 32 | u64::from(u32::from_le_bytes(*last))
        }
        (_, _, 0) => 0,
        (_, _, len) => u64::from_le_bytes([bytes[0], bytes[len / 2], bytes[len - 1], 0, 0, 0, 0, 0]),
    }
}

/// Hashes a string. `seed` keeps clients from choosing lines whose hashes collide.
#[inline]
pub(crate) fn hash(bytes: &[u8], seed: u64) -> u64 {
    let mut hash = seed ^ bytes.len() as u64;
    let (words, _) = bytes.as_chunks();
    for word in words {
        hash = mix(hash, u64::from_le_bytes(*word));
    }
    let last = match bytes.last_chunk::<8>() {
        Some(last) => u64::from_le_bytes(*last),
        None => short_word(bytes),
    };
    mix(hash, last)
}

/// Mixes a word into a hash as wyhash does: multiplies to 128 bits and returns the XOR of both halves.
#[inline]
fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ word).wrapping_mul(0xa076_1d64_78bd_642f);
    (product as u64) ^ (product >> 64) as u64
}

/// Returns the highest bit of each byte of `word` that is between two ASCII characters, both included.
#[inline]
pub(crate) fn within(word: u64, first: u8, last: u8) -> u64 {
    let from = |limit: u8| (word & !HIGH_BITS).wrapping_add(u64::from_le_bytes([0x80 - limit; 8]));
    from(first) & !from(last + 1) & !word & HIGH_BITS
}

/// The highest bit of each byte.
pub(crate) const HIGH_BITS: u64 = 0x8080_8080_8080_8080;

/// Whether the byte belongs to a token. Tokens consist of ASCII letters, digits and non-ASCII characters.
#[inline]
pub(crate) fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte >= 0x80
}

/// Returns the groups of characters that occur in `bytes`, as a bit mask. Each letter is a group of its own, regardless
/// of case.
#[inline]
pub(crate) fn groups(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0, |mask, byte| mask | GROUPS[*byte as usize])
}

/// The group of all digits.
pub(crate) const DIGITS: u32 = 1 << 26;

/// The groups of the letters A to F.
pub(crate) const HEXADECIMAL_LETTERS: u32 = 0x3f;

static GROUPS: [u32; 256] = {
    let mut groups = [0; 256];
    let mut at = 0;
    while at < 256 {
        let byte = at as u8;
        groups[at] = match byte {
            b'a'..=b'z' => 1 << (byte - b'a'),
            b'A'..=b'Z' => 1 << (byte - b'A'),
            b'0'..=b'9' => DIGITS,
            b' ' => 1 << 27,
            b'-' | b'_' | b'.' => 1 << 28,
            b'/' | b':' | b'=' | b'&' | b'?' => 1 << 29,
            0x80.. => 1 << 31,
            _ => 1 << 30,
        };
        at += 1;
    }
    groups
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_of_a_word_is_classified_regardless_of_its_neighbours() {
        for pair in 0..=u16::MAX {
            let word = u64::from(pair) * 0x0001_0001_0001_0001;
            let bytes = word.to_le_bytes();
            assert_eq!(within(word, 0, b'"').to_le_bytes(), bytes.map(|byte| u8::from(byte <= b'"') << 7));
        }
    }

    #[test]
    fn strings_of_one_letter_differ_if_their_lengths_differ() {
        let spans = [Span::new(0, 2), Span::new(2, 3), Span::new(3, 6)];
        assert!(!Values { buffer: b"aaaaaa", spans: &spans }.are_equal());
    }
}
