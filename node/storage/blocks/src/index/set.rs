//! Sets of keys for several blocks, as sorted hashes in the encoding of Elias and Fano (S. Vigna, "Quasi-Succinct Indices",
//! 2013). With false positives of 2⁻ⁿ, a key takes about n + 2 bits.
//!
//! The high bits of a key choose a page. Each block has a range of positions in every page, and the other bits choose one of
//! them. The positions that differ only in their low bits form a bucket. A page is a checksum, the number of occupied
//! positions, for each bucket a 1 for each of these and then a 0, and the low bits of each.

use std::ops::Range;

use logmesh_base::varint::put_u64;
use twox_hash::XxHash3_64;

use super::take_u32;
use crate::error::BlockError;

/// The layout of a set.
#[derive(Debug)]
pub(super) struct Set {
    /// The number of low bits of a position that are stored as they are.
    precision: u32,
    /// The number of positions of each block in a page.
    widths: Vec<u32>,
    /// The offset of the first page, and the end of each page.
    bounds: Vec<u32>,
}

impl Set {
    /// Writes the layout to `head` and the pages to `out`. The keys of each block must be sorted. A key that a block lacks
    /// is found in it with a probability of 2 to the power of `-precision`.
    pub(super) fn put(keys: &[Vec<u32>], precision: u32, head: &mut Vec<u8>, out: &mut Vec<u8>) {
        let pages = keys.iter().map(Vec::len).sum::<usize>().div_ceil(PAGE_KEYS);
        let pages = if pages >= ALIGNED_PAGES_MIN { pages.next_power_of_two() } else { pages };
        let widths: Vec<u32> =
            keys.iter().map(|keys| (keys.len() << precision).div_ceil(pages.max(1)) as u32).collect();
        put_u64(head, u64::from(precision));
        widths.iter().for_each(|width| put_u64(head, u64::from(*width)));
        put_u64(head, pages as u64);
        let mut rests: Vec<&[u32]> = keys.iter().map(Vec::as_slice).collect();
        let mut positions = Vec::new();
        for page in 0..pages {
            let mut base = 0u64;
            for (rest, width) in rests.iter_mut().zip(&widths) {
                let count = rest.iter().take_while(|key| place(**key, pages).0 == page).count();
                positions.extend(rest[..count].iter().map(|key| base + scale(place(*key, pages).1, *width)));
                (*rest, base) = (&rest[count..], base + u64::from(*width));
            }
            positions.dedup();
            let bytes = encode_page(&positions, base.div_ceil(1 << precision), precision);
            out.extend(checksum(page, &bytes));
            out.extend_from_slice(&bytes);
            put_u64(head, (CHECKSUM_BYTES + bytes.len()) as u64);
            positions.clear();
        }
    }

    /// Reads the layout of a set whose pages begin at `start`.
    pub(super) fn take(input: &mut &[u8], block_count: usize, start: usize) -> Result<Self, BlockError> {
        let precision = take_u32(input)?;
        let widths = (0..block_count).map(|_| take_u32(input)).collect::<Result<_, _>>()?;
        let pages = take_u32(input)? as usize;
        if precision > PRECISION_MAX || pages > input.len() {
            return Err(BlockError::Damaged);
        }
        let mut bounds = Vec::with_capacity(pages + 1);
        bounds.push(u32::try_from(start).map_err(|_| BlockError::Damaged)?);
        for page in 0..pages {
            bounds.push(u32::checked_add(bounds[page], take_u32(input)?).ok_or(BlockError::Damaged)?);
        }
        Ok(Self { precision, widths, bounds })
    }

    /// Returns the position of all pages.
    pub(super) fn range(&self) -> Range<usize> {
        self.bounds[0] as usize..self.bounds[self.bounds.len() - 1] as usize
    }

    /// Returns the position of the page for a key, or `None` if the set is empty.
    pub(super) fn page_of(&self, key: u32) -> Option<Range<usize>> {
        let (page, _) = place(key, self.bounds.len() - 1);
        Some(self.bounds[page] as usize..*self.bounds.get(page + 1)? as usize)
    }

    /// Returns for each block whether it may have a key. `bytes` are those of [`Set::page_of`].
    pub(super) fn find(&self, key: u32, bytes: &[u8]) -> Result<Vec<bool>, BlockError> {
        let (page, fraction) = place(key, self.bounds.len() - 1);
        let (stored, mut bits) = bytes.split_first_chunk().ok_or(BlockError::Damaged)?;
        if *stored != checksum(page, bits) {
            return Err(BlockError::Damaged);
        }
        let (count, precision) = (u64::from(take_u32(&mut bits)?), u64::from(self.precision));
        let lows = count + self.widths.iter().map(|width| u64::from(*width)).sum::<u64>().div_ceil(1 << precision);
        if (lows + count * precision).div_ceil(8) != bits.len() as u64 {
            return Err(BlockError::Damaged);
        }
        // The bucket that begins at the bit `start`, and the first position of the next block.
        let (mut start, mut bucket, mut base) = (0u64, 0u64, 0u64);
        let has_key = |width: &u32| {
            let position = base + scale(fraction, *width);
            base += u64::from(*width);
            (start, bucket) = (after_zeros(bits, start, (position >> precision) - bucket), position >> precision);
            let mut members = (start..).take_while(|at| word_at(bits, *at) & 1 == 1).map(|at| at - bucket);
            *width > 0
                && members.any(|nth| (word_at(bits, lows + nth * precision) ^ position) & !(!0 << precision) == 0)
        };
        Ok(self.widths.iter().map(has_key).collect())
    }

    /// Returns the size of the layout in memory.
    pub(super) fn size_bytes(&self) -> usize {
        size_of_val(&self.widths[..]) + size_of_val(&self.bounds[..])
    }
}

/// Returns the page of a key, and its place in the page as a fraction of 2³².
#[inline]
fn place(key: u32, pages: usize) -> (usize, u32) {
    let product = u64::from(key) * pages as u64;
    ((product >> 32) as usize, product as u32)
}

#[inline]
fn scale(fraction: u32, width: u32) -> u64 {
    (u64::from(fraction) * u64::from(width)) >> 32
}

fn checksum(page: usize, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    ((XxHash3_64::oneshot(bytes) >> 32) as u32 ^ page as u32).to_le_bytes()
}

/// Returns a page with these ascending positions, without its checksum.
fn encode_page(positions: &[u64], buckets: u64, precision: u32) -> Vec<u8> {
    let (count, precision) = (positions.len() as u64, u64::from(precision));
    let len = count + buckets + count * precision;
    let mut words = vec![0u64; len as usize / 64 + 2];
    for (nth, position) in (0u64..).zip(positions.iter().copied()) {
        let (one, at) = ((position >> precision) + nth, count + buckets + nth * precision);
        words[one as usize / 64] |= 1 << (one % 64);
        let low = u128::from(position & !(!0 << precision)) << (at % 64);
        words[at as usize / 64] |= low as u64;
        words[at as usize / 64 + 1] |= (low >> 64) as u64;
    }
    let mut out = Vec::with_capacity(8 * words.len() + 8);
    put_u64(&mut out, count);
    let end = out.len() + len.div_ceil(8) as usize;
    words.iter().for_each(|word| out.extend_from_slice(&word.to_le_bytes()));
    out.truncate(end);
    out
}

/// Returns the position after the next `zeros` zeros from the bit `at` on.
#[inline]
fn after_zeros(bits: &[u8], mut at: u64, mut zeros: u64) -> u64 {
    while zeros > 0 {
        let word = !word_at(bits, at) & !(!0 << WORD_BITS);
        let found = u64::from(word.count_ones());
        if found >= zeros {
            return at + u64::from((1..zeros).fold(word, |word, _| word & (word - 1)).trailing_zeros()) + 1;
        }
        (at, zeros) = (at + WORD_BITS, zeros - found);
    }
    at
}

/// Returns at least [`WORD_BITS`] bits from `at` on. The lowest bit of a byte comes first, and zeros follow the last byte.
#[inline]
fn word_at(bits: &[u8], at: u64) -> u64 {
    let rest = bits.get((at / 8) as usize..).unwrap_or_default();
    let padded = || std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
    u64::from_le_bytes(rest.first_chunk().copied().unwrap_or_else(padded)) >> (at % 8)
}

const WORD_BITS: u64 = 56;
/// Average number of keys in a page. A search verifies one page, and each page costs eight bytes.
const PAGE_KEYS: usize = 512;
/// From this many pages on, their number is a power of two. Pages of different sets then begin at the same keys.
const ALIGNED_PAGES_MIN: usize = 48;
const CHECKSUM_BYTES: usize = 4;
/// Maximum of [`Set::precision`].
const PRECISION_MAX: u32 = 16;
