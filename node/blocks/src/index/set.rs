//! Sets of keys for several blocks, as Golomb-coded sequences (Putze, Sanders and Singler, "Cache-, Hash- and Space-Efficient
//! Bloom Filters", 2007). With false positives of 2⁻ⁿ, a key takes about n + 1.7 bits.
//!
//! The high bits of a key choose a page. Each block has a range of positions in every page, and the other bits choose one of
//! them. A page is a checksum and the Rice codes of the gaps between its occupied positions.

use std::ops::Range;

use logmesh_protocol::varint::put_u64;
use twox_hash::XxHash3_64;

use super::take_u32;
use crate::error::BlockError;

/// The layout of a set.
#[derive(Debug)]
pub(super) struct Set {
    /// The number of low bits of a gap that are stored as they are.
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
        let widths: Vec<u32> =
            keys.iter().map(|keys| (keys.len() << precision).div_ceil(pages.max(1)) as u32).collect();
        put_u64(head, u64::from(precision));
        widths.iter().for_each(|width| put_u64(head, u64::from(*width)));
        put_u64(head, pages as u64);
        let mut rests: Vec<&[u32]> = keys.iter().map(Vec::as_slice).collect();
        for page in 0..pages {
            let start = out.len();
            out.extend([0; CHECKSUM_BYTES]);
            let (mut writer, mut base, mut next) = (BitWriter { out, bits: 0, len: 0 }, 0, 0);
            for (rest, width) in rests.iter_mut().zip(&widths) {
                while let Some((key, others)) = rest.split_first()
                    && let (found, fraction) = place(*key, pages)
                    && found == page
                {
                    let position = base + scale(fraction, *width);
                    if let Some(gap) = position.checked_sub(next) {
                        writer.put_gap(gap, precision);
                        next = position + 1;
                    }
                    *rest = others;
                }
                base += u64::from(*width);
            }
            writer.finish();
            let (stored, codes) = out[start..].split_at_mut(CHECKSUM_BYTES);
            stored.copy_from_slice(&checksum(page, codes));
            put_u64(head, (out.len() - start) as u64);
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
        let (stored, codes) = bytes.split_first_chunk().ok_or(BlockError::Damaged)?;
        if *stored != checksum(page, codes) {
            return Err(BlockError::Damaged);
        }
        let (mut reader, mut base, mut next) = (BitReader { rest: codes, bits: 0, len: 0 }, 0, 0);
        let has_key = |width: &u32| {
            let position = base + scale(fraction, *width);
            base += u64::from(*width);
            while *width > 0 && next <= position {
                next = reader.take_gap(self.precision).map_or(u64::MAX, |gap| next + gap + 1);
            }
            *width > 0 && next == position + 1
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

fn checksum(page: usize, codes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (XxHash3_64::oneshot(codes) as u32 ^ page as u32).to_le_bytes()
}

/// Writes bits, the lowest of each byte first.
struct BitWriter<'a> {
    out: &'a mut Vec<u8>,
    bits: u64,
    /// The number of bits that are not written yet. Less than 32.
    len: u32,
}

impl BitWriter<'_> {
    /// Writes the high bits of a gap as that many zeros and a one, and then its low bits.
    #[inline]
    fn put_gap(&mut self, gap: u64, precision: u32) {
        let mut zeros = gap >> precision;
        while zeros > 8 {
            self.put(0, 8);
            zeros -= 8;
        }
        self.put(((gap & !(!0 << precision)) << 1 | 1) << zeros, zeros as u32 + 1 + precision);
    }

    #[inline]
    fn put(&mut self, bits: u64, len: u32) {
        self.bits |= bits << self.len;
        self.len += len;
        if self.len >= 32 {
            self.out.extend_from_slice(&(self.bits as u32).to_le_bytes());
            (self.bits, self.len) = (self.bits >> 32, self.len - 32);
        }
    }

    /// Fills the last byte with zeros, which are not a code.
    fn finish(self) {
        self.out.extend_from_slice(&self.bits.to_le_bytes()[..self.len.div_ceil(8) as usize]);
    }
}

/// Reads what [`BitWriter`] has written.
struct BitReader<'a> {
    rest: &'a [u8],
    bits: u64,
    /// The number of valid bits. All higher bits are zero.
    len: u32,
}

impl BitReader<'_> {
    /// Returns the next gap, or `None` at the end.
    #[inline]
    fn take_gap(&mut self, precision: u32) -> Option<u64> {
        let mut zeros = 0;
        loop {
            let more = self.bits.trailing_zeros();
            if more + precision < self.len {
                let low = self.bits >> (more + 1) & !(!0 << precision);
                (self.bits, self.len) = (self.bits >> (more + 1 + precision), self.len - (more + 1 + precision));
                return Some((zeros + u64::from(more)) << precision | low);
            }
            let more = more.min(self.len);
            (zeros, self.bits, self.len) = (zeros + u64::from(more), self.bits >> more, self.len - more);
            self.refill()?;
        }
    }

    /// Adds up to five bytes. At most [`PRECISION_MAX`] bits may be left.
    #[inline]
    fn refill(&mut self) -> Option<()> {
        let (word, len) = match self.rest.first_chunk() {
            Some(word) => (u64::from_le_bytes(*word) & !(!0 << 40), 5),
            None => (u64::from(*self.rest.first()?), 1),
        };
        (self.bits, self.len, self.rest) = (self.bits | word << self.len, self.len + 8 * len as u32, &self.rest[len..]);
        Some(())
    }
}

/// Average number of keys in a page. A search decodes one page, and each page costs six bytes.
const PAGE_KEYS: usize = 256;
const CHECKSUM_BYTES: usize = 4;
/// Maximum of [`Set::precision`].
const PRECISION_MAX: u32 = 16;
