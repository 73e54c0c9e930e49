//! Decodes the blocks of format 2, which nothing searches: their batches are rebuilt first. Never encodes one.
//!
//! Format: version, unit of the timestamps, compression of text, then five columns: timestamps (as differences), line
//! lengths, lines, distinct metadata, and for each row the index of its metadata. Lines and metadata are columns of
//! text. The other three are columns of numbers, which are always compressed with zstd.

use bytes::Bytes;
use logmesh_base::varint::{take_bytes, take_i64};
use lz4::block::decompress_to_buffer;

use crate::block::BlockRows;
use crate::columns::{Column, ColumnError, Decoder, take_u32};

/// Decodes a block, which has `row_count` rows according to the header of its extent.
pub(crate) fn decode(block: &[u8], row_count: usize) -> Result<BlockRows, ColumnError> {
    let [VERSION, exponent @ (0 | 3 | 6 | 9), compression, columns @ ..] = block else {
        return Err(ColumnError::Version);
    };
    let (input, decoder) = (&mut &*columns, &mut Decoder::new()?);
    let mut take = |(compression, bytes_max)| expand(decoder, &Column::take(input)?, compression, bytes_max);
    let (numbers, text) = ((ZSTD, row_count.saturating_mul(VARINT_BYTES_MAX)), (*compression, TEXT_BYTES_MAX));
    let [times, lengths, lines, distinct, places] =
        [take(numbers)?, take(numbers)?, take(text)?, take(text)?, take(numbers)?].map(Bytes::from);
    let (unit, mut time, mut end) = (10_i64.pow(u32::from(*exponent)), 0_i64, 0_u32);
    let timestamps = values(&times, |input| {
        time = time.wrapping_add(take_i64(input)?);
        Ok(time.wrapping_mul(unit))
    })?;
    let line_ends = values(&lengths, |input| {
        end = end.checked_add(take_u32(input)?).ok_or(ColumnError::Length)?;
        Ok(end)
    })?;
    let metadata = values(&distinct, |input| Ok(distinct.slice_ref(take_bytes(input)?)))?;
    let metadata_at = values(&places, take_u32)?;
    if metadata_at.iter().any(|at| *at as usize >= metadata.len()) {
        return Err(ColumnError::Index);
    }
    let lens = [input.len(), timestamps.len(), line_ends.len(), lines.len(), metadata_at.len()];
    if lens != [0, row_count, row_count, end as usize, if metadata.is_empty() { 0 } else { row_count }] {
        return Err(ColumnError::Length);
    }
    Ok(BlockRows { timestamps, line_ends, lines, metadata, metadata_at })
}

/// Decompresses a column of at most `bytes_max` bytes.
fn expand(
    decoder: &mut Decoder,
    column: &Column<'_>,
    compression: u8,
    bytes_max: usize,
) -> Result<Vec<u8>, ColumnError> {
    match compression {
        LZ4 if column.raw_bytes > 0 => {
            let mut raw = vec![0; column.claim(bytes_max.min(column.stored.len().saturating_mul(LZ4_RATIO_MAX)))?];
            let written = decompress_to_buffer(column.stored, Some(raw.len() as i32), &mut raw);
            if written.is_ok_and(|written| written == raw.len()) { Ok(raw) } else { Err(ColumnError::Lz4) }
        }
        ZSTD | LZ4 => decoder.expand(column, bytes_max),
        _ => Err(ColumnError::Compression),
    }
}

/// Takes all values of a column.
fn values<T>(
    mut input: &[u8],
    mut take: impl FnMut(&mut &[u8]) -> Result<T, ColumnError>,
) -> Result<Vec<T>, ColumnError> {
    std::iter::from_fn(|| (!input.is_empty()).then(|| take(&mut input))).collect()
}

const VERSION: u8 = 2;
/// The compressions of text.
const ZSTD: u8 = 0;
const LZ4: u8 = 1;
/// Maximum decompressed size of a column of text.
const TEXT_BYTES_MAX: usize = 16 << 20;
/// Maximum bytes of a 64-bit number in LEB128.
const VARINT_BYTES_MAX: usize = 10;
/// Maximum bytes that one byte of an LZ4 block can expand to (LZ4 block format, "Notes": each further byte adds at most
/// 255 to the length of a match).
const LZ4_RATIO_MAX: usize = 255;
