//! The encodings of values and levels in Parquet's pages (the specification's "Encodings").
//!
//! The column writer of the crate `parquet` takes each string as a counted reference, which costs more than all other work for
//! the many short values of a row, and it cannot take finished pages. All widths are whole bytes, because zstd finds repetitions
//! only in those.

use logmesh_base::varint::{put_i64, put_u64, take_i64, take_u64};
use zstd::bulk::Compressor;
use zstd::zstd_safe::CParameter;

use crate::ExportError;
use crate::page::take_array;

/// Bits, the first one in the lowest place of the first byte.
#[derive(Debug, Default)]
pub(crate) struct Bits {
    pub(crate) bytes: Vec<u8>,
    pub(crate) len: usize,
}

/// Compresses pages.
pub(crate) struct PageEncoder {
    compressor: Compressor<'static>,
    compressed: Vec<u8>,
}

impl Bits {
    #[inline]
    pub(crate) fn push(&mut self, bit: bool) {
        match (self.len % 8, self.bytes.last_mut()) {
            (0, _) | (_, None) => self.bytes.push(u8::from(bit)),
            (place, Some(last)) => *last |= u8::from(bit) << place,
        }
        self.len += 1;
    }

    /// Adds `count` times the `len` bits of a pattern.
    pub(crate) fn push_pattern(&mut self, len: usize, count: usize, bit: impl Fn(usize) -> bool) {
        // Eight patterns fill `len` bytes, so the bytes repeat from then on.
        let (first, end) = (self.len.div_ceil(8), self.len + len * count);
        (0..count.min(16)).for_each(|_| (0..len).for_each(|at| self.push(bit(at))));
        if self.len < end {
            self.bytes.truncate(first + len);
            repeat_end(&mut self.bytes, len, count.div_ceil(8));
            self.bytes.truncate(end.div_ceil(8));
            self.bytes[(end - 1) / 8] &= u8::MAX >> (end.next_multiple_of(8) - end);
            self.len = end;
        }
    }

    /// Adds zeros up to this length.
    #[inline]
    pub(crate) fn pad(&mut self, len: usize) {
        if len > self.len {
            self.bytes.resize(len.div_ceil(8), 0);
            self.len = len;
        }
    }

    /// Returns a bit. Those beyond the end are zeros.
    #[inline]
    pub(crate) fn get(&self, at: usize) -> bool {
        self.bytes.get(at / 8).is_some_and(|byte| byte >> (at % 8) & 1 == 1)
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.len = 0;
    }

    /// Appends the bits as levels: their size, and one run.
    pub(crate) fn put_levels(&self, out: &mut Vec<u8>) {
        let ones: usize = self.bytes.iter().map(|byte| byte.count_ones() as usize).sum();
        let mut run = Vec::new();
        if ones == 0 || ones == self.len {
            put_u64(&mut run, 2 * self.len as u64);
            run.push(u8::from(ones > 0));
        } else {
            put_u64(&mut run, 2 * self.bytes.len() as u64 + 1);
            run.extend_from_slice(&self.bytes);
        }
        put_plain(out, &run);
    }

    /// Takes the `len` levels that [`Bits::put_levels`] has written.
    pub(crate) fn take_levels(input: &mut &[u8], len: usize) -> Result<Self, ExportError> {
        let mut run = take_plain(input)?;
        let is_repeated = take_u64(&mut run)?.is_multiple_of(2);
        let bytes =
            if is_repeated { vec![if run == [0] { 0 } else { u8::MAX }; len.div_ceil(8)] } else { run.to_vec() };
        Ok(Self { bytes, len })
    }
}

impl PageEncoder {
    pub(crate) fn new() -> Self {
        let mut compressor = Compressor::default();
        ZSTD.into_iter().try_for_each(|parameter| compressor.set_parameter(parameter)).expect("the values are valid");
        Self { compressor, compressed: Vec::new() }
    }

    pub(crate) fn compress(&mut self, raw: &[u8]) -> &[u8] {
        self.compressed.clear();
        self.compressed.reserve(zstd::zstd_safe::compress_bound(raw.len()));
        self.compressor.compress_to_buffer(raw, &mut self.compressed).expect("the buffer has room for any result");
        &self.compressed
    }
}

/// Lets the last `len` items occur `count` times. `count` must not be 0.
pub(crate) fn repeat_end<T: Copy>(items: &mut Vec<T>, len: usize, count: usize) {
    let start = items.len() - len;
    let end = start + len * count;
    while items.len() < end {
        items.extend_from_within(start..start + (end - items.len()).min(items.len() - start));
    }
}

/// Appends a text in the encoding `PLAIN`.
#[inline]
pub(crate) fn put_plain(out: &mut Vec<u8>, value: &[u8]) {
    out.extend_from_slice(&(value.len() as u32).to_le_bytes());
    out.extend_from_slice(value);
}

/// Takes a text in the encoding `PLAIN`.
#[inline]
pub(crate) fn take_plain<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], ExportError> {
    let len = u32::from_le_bytes(take_array(input)?);
    input.split_off(..len as usize).ok_or(ExportError::Malformed)
}

/// Appends numbers of a dictionary with `count` values in the encoding `RLE_DICTIONARY`: their width, and one run.
pub(crate) fn put_numbers(out: &mut Vec<u8>, numbers: &[u32], count: u32) {
    let width = (u32::BITS - count.leading_zeros()).div_ceil(8).max(1) as usize;
    out.push(8 * width as u8);
    let Some(first) = numbers.first() else { return };
    if numbers[1..] == numbers[..numbers.len() - 1] {
        put_u64(out, 2 * numbers.len() as u64);
        return out.extend_from_slice(&first.to_le_bytes()[..width]);
    }
    let groups = numbers.len().div_ceil(8);
    put_u64(out, 2 * groups as u64 + 1);
    let end = out.len() + 8 * groups * width;
    match width {
        1 => out.extend(numbers.iter().map(|number| *number as u8)),
        2 => out.extend(numbers.iter().flat_map(|number| (*number as u16).to_le_bytes())),
        _ => numbers.iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()[..width])),
    }
    out.resize(end, 0);
}

/// Appends one or more integers in the encoding `DELTA_BINARY_PACKED`. They must differ by at most [`DELTA_MAX`].
pub(crate) fn put_deltas(out: &mut Vec<u8>, numbers: &[i64]) {
    [BLOCK, MINIBLOCKS, numbers.len()].into_iter().for_each(|count| put_u64(out, count as u64));
    put_i64(out, numbers[0]);
    for (before, block) in numbers.chunks(BLOCK).zip(numbers[1..].chunks(BLOCK)) {
        let mut deltas = [0; BLOCK];
        let used = &mut deltas[..block.len()];
        used.iter_mut().zip(before.iter().zip(block)).for_each(|(delta, (one, next))| *delta = next.wrapping_sub(*one));
        let least = used.iter().copied().fold(i64::MAX, i64::min);
        used.iter_mut().for_each(|delta| *delta = delta.wrapping_sub(least));
        let miniblocks = deltas.as_chunks::<MINIBLOCK>().0;
        let width = |at: usize| {
            (i64::BITS - miniblocks[at].iter().fold(0i64, |all, one| all | one).leading_zeros()).div_ceil(8)
        };
        let widths: [u32; MINIBLOCKS] = std::array::from_fn(width);
        put_i64(out, least);
        out.extend(widths.map(|width| 8 * width as u8));
        for (miniblock, width) in miniblocks.iter().zip(widths.map(|width| width as usize)) {
            // Each delta overwrites the zeros after the previous one.
            let mut bytes = [0; 8 * MINIBLOCK];
            for (at, delta) in miniblock.iter().enumerate() {
                bytes[at * width..at * width + 8].copy_from_slice(&delta.to_le_bytes());
            }
            out.extend_from_slice(&bytes[..MINIBLOCK * width]);
        }
    }
}

/// Takes the `count` integers that [`put_deltas`] has written.
pub(crate) fn take_deltas(input: &mut &[u8], count: usize) -> Result<Vec<i64>, ExportError> {
    if [take_u64(input)?, take_u64(input)?, take_u64(input)?] != [BLOCK, MINIBLOCKS, count].map(|count| count as u64) {
        return Err(ExportError::Malformed);
    }
    let mut last = take_i64(input)?;
    let mut numbers = vec![last];
    while numbers.len() < count {
        let least = take_i64(input)?;
        for width in take_array::<MINIBLOCKS>(input)?.map(|bits| usize::from(bits / 8)) {
            let bytes = input.split_off(..MINIBLOCK * width).ok_or(ExportError::Malformed)?;
            numbers.extend((0..MINIBLOCK).map(|at| {
                let delta = bytes[at * width..][..width].iter().rfold(0, |delta, byte| delta << 8 | i64::from(*byte));
                last = last.wrapping_add(least).wrapping_add(delta);
                last
            }));
        }
    }
    numbers.truncate(count);
    Ok(numbers)
}

/// Maximum difference of the integers that are written as deltas. These then take at most seven bytes and never overflow, which
/// not all readers would allow.
pub(crate) const DELTA_MAX: u64 = 1 << 54;
/// The usual sizes: the deltas of a block, and its parts, each of which has its own width.
const BLOCK: usize = 128;
const MINIBLOCKS: usize = 4;
const MINIBLOCK: usize = BLOCK / MINIBLOCKS;
/// The fastest ordinary level; lower ones make files larger by half. With a small table and long matches, it spends less time on
/// the chance repetitions in ids, which save little.
const ZSTD: [CParameter; 3] = [CParameter::CompressionLevel(1), CParameter::HashLog(11), CParameter::MinMatch(7)];
