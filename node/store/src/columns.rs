//! Columns: compressed sequences of similar values. Each column begins with its length, so a reader can skip the
//! columns that it does not need.
//!
//! Numbers are always compressed with zstd, and text with the compression that the block specifies. A column that
//! claims to be longer than the reader allows is rejected before any memory is allocated.

use bytes::{Bytes, BytesMut};
use logmesh_blocks::BlockError;
use logmesh_protocol::varint::{VarintError, put_u64, take_bytes, take_u64};
use lz4::block::{compress_bound, compress_to_buffer, decompress_to_buffer};
use thiserror::Error;
use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::CParameter;

use crate::db::ReadError;
use crate::settings::Compression;

/// Compresses columns. Reuses zstd's working memory.
pub(crate) struct Encoder {
    zstd: Compressor<'static>,
    text: Compression,
    buffer: Vec<u8>,
}

impl Encoder {
    /// Returns an encoder that compresses text with `text`.
    pub(crate) fn new(text: Compression) -> Result<Self, ColumnError> {
        let mut zstd = Compressor::new(ZSTD_LEVEL).map_err(|_| ColumnError::Zstd)?;
        zstd.set_parameter(CParameter::WindowLog(WINDOW_LOG)).map_err(|_| ColumnError::Zstd)?;
        Ok(Self { zstd, text, buffer: Vec::new() })
    }

    /// Returns the compression that [`Encoder::put_text`] uses.
    pub(crate) fn text(&self) -> Compression {
        self.text
    }

    /// Appends `raw` to `out` as a column of numbers.
    pub(crate) fn put_column(&mut self, out: &mut Vec<u8>, raw: &[u8]) -> Result<(), ColumnError> {
        self.put(out, raw, Compression::Zstd)
    }

    /// Appends `raw` to `out` as a column of text.
    pub(crate) fn put_text(&mut self, out: &mut Vec<u8>, raw: &[u8]) -> Result<(), ColumnError> {
        self.put(out, raw, self.text)
    }

    fn put(&mut self, out: &mut Vec<u8>, raw: &[u8], compression: Compression) -> Result<(), ColumnError> {
        put_u64(out, raw.len() as u64);
        if raw.is_empty() {
            put_u64(out, 0);
            return Ok(());
        }
        let stored = match compression {
            Compression::Zstd => {
                self.buffer.resize(zstd::zstd_safe::compress_bound(raw.len()), 0);
                self.zstd.compress_to_buffer(raw, &mut self.buffer[..]).map_err(|_| ColumnError::Zstd)?
            }
            Compression::Lz4 => {
                self.buffer.resize(compress_bound(raw.len()).map_err(|_| ColumnError::TooLarge)?, 0);
                compress_to_buffer(raw, None, false, &mut self.buffer).map_err(|_| ColumnError::Lz4)?
            }
        };
        put_u64(out, stored as u64);
        out.extend_from_slice(&self.buffer[..stored]);
        Ok(())
    }
}

/// Decompresses columns. Reuses its buffers, because allocating new memory pages would slow down scans.
pub(crate) struct Decoder {
    zstd: Decompressor<'static>,
    numbers: Vec<u8>,
    /// The lines returned last. Their memory is reused for the next block if the caller has dropped them.
    lines: Bytes,
}

impl Decoder {
    /// Returns a decoder for columns.
    pub(crate) fn new() -> Result<Self, ColumnError> {
        let zstd = Decompressor::new().map_err(|_| ColumnError::Zstd)?;
        Ok(Self { zstd, numbers: Vec::new(), lines: Bytes::new() })
    }

    /// Decompresses a column of at most `raw_bytes_max` bytes with zstd.
    pub(crate) fn expand(&mut self, column: &Column<'_>, raw_bytes_max: usize) -> Result<Vec<u8>, ColumnError> {
        self.expand_text(column, raw_bytes_max, Compression::Zstd)
    }

    /// Decompresses a column of at most `raw_bytes_max` bytes with `compression`.
    pub(crate) fn expand_text(
        &mut self,
        column: &Column<'_>,
        raw_bytes_max: usize,
        compression: Compression,
    ) -> Result<Vec<u8>, ColumnError> {
        let mut raw = vec![0; column.claim(raw_bytes_max, compression)?];
        self.fill(column, compression, &mut raw)?;
        Ok(raw)
    }

    /// Decompresses a column of numbers of at most `raw_bytes_max` bytes. The next call overwrites the result.
    pub(crate) fn expand_numbers(&mut self, column: &Column<'_>, raw_bytes_max: usize) -> Result<&[u8], ColumnError> {
        let mut raw = std::mem::take(&mut self.numbers);
        raw.resize(column.claim(raw_bytes_max, Compression::Zstd)?, 0);
        self.fill(column, Compression::Zstd, &mut raw)?;
        self.numbers = raw;
        Ok(&self.numbers)
    }

    /// Decompresses a column of lines of at most `raw_bytes_max` bytes with `compression`.
    pub(crate) fn expand_lines(
        &mut self,
        column: &Column<'_>,
        raw_bytes_max: usize,
        compression: Compression,
    ) -> Result<Bytes, ColumnError> {
        let raw_bytes = column.claim(raw_bytes_max, compression)?;
        let last = std::mem::take(&mut self.lines);
        let mut raw = last.try_into_mut().unwrap_or_else(|_| BytesMut::zeroed(raw_bytes));
        raw.resize(raw_bytes, 0);
        self.fill(column, compression, &mut raw)?;
        self.lines = raw.freeze();
        Ok(self.lines.clone())
    }

    /// Decompresses a column into `raw`. Fails if the result does not fill `raw` exactly.
    fn fill(&mut self, column: &Column<'_>, compression: Compression, raw: &mut [u8]) -> Result<(), ColumnError> {
        if raw.is_empty() {
            return if column.stored.is_empty() { Ok(()) } else { Err(ColumnError::Length) };
        }
        let written = match compression {
            Compression::Zstd => self.zstd.decompress_to_buffer(column.stored, raw).map_err(|_| ColumnError::Zstd)?,
            Compression::Lz4 => {
                let raw_bytes = i32::try_from(raw.len()).map_err(|_| ColumnError::TooLarge)?;
                decompress_to_buffer(column.stored, Some(raw_bytes), raw).map_err(|_| ColumnError::Lz4)?
            }
        };
        if written == raw.len() { Ok(()) } else { Err(ColumnError::Length) }
    }
}

/// A compressed column.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Column<'a> {
    raw_bytes: u64,
    stored: &'a [u8],
}

impl<'a> Column<'a> {
    /// Takes a column from the front of `input` without decompressing it.
    pub(crate) fn take(input: &mut &'a [u8]) -> Result<Self, ColumnError> {
        let raw_bytes = take_u64(input)?;
        Ok(Self { raw_bytes, stored: take_bytes(input)? })
    }

    /// Returns the decompressed length that the column claims to have.
    pub(crate) fn raw_bytes(&self) -> u64 {
        self.raw_bytes
    }

    /// Returns the decompressed length that the column claims to have. Fails if it exceeds `raw_bytes_max`, or if LZ4
    /// cannot compress so much data into the stored bytes.
    fn claim(&self, raw_bytes_max: usize, compression: Compression) -> Result<usize, ColumnError> {
        let raw_bytes = usize::try_from(self.raw_bytes).map_err(|_| ColumnError::TooLarge)?;
        let beyond_lz4 = compression == Compression::Lz4 && raw_bytes > self.stored.len().saturating_mul(LZ4_RATIO_MAX);
        if raw_bytes > raw_bytes_max || beyond_lz4 { Err(ColumnError::TooLarge) } else { Ok(raw_bytes) }
    }
}

/// Takes an integer that must fit into 32 bits.
#[inline]
pub(crate) fn take_u32(input: &mut &[u8]) -> Result<u32, ColumnError> {
    u32::try_from(take_u64(input)?).map_err(|_| ColumnError::TooLarge)
}

/// Takes the number of items that follow in `input`. Each item has at least one byte, so a count above the remaining
/// length is rejected. This prevents a wrong count from causing a large allocation.
pub(crate) fn take_count(input: &mut &[u8]) -> Result<usize, ColumnError> {
    let count = take_u32(input)? as usize;
    if count > input.len() { Err(ColumnError::Length) } else { Ok(count) }
}

/// Why columns could not be encoded or decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum ColumnError {
    /// A number is malformed.
    #[error("malformed number")]
    Bytes(#[from] VarintError),
    /// A length or count exceeds its limit.
    #[error("length or count exceeds its limit")]
    TooLarge,
    /// A length does not match the data.
    #[error("length does not match the data")]
    Length,
    /// An index is out of range, or the contents are inconsistent.
    #[error("index out of range")]
    Index,
    /// The version is unknown.
    #[error("unknown version")]
    Version,
    /// The bytes do not match their hash.
    #[error("hash mismatch")]
    Hash,
    /// The compression is unknown.
    #[error("unknown compression")]
    Compression,
    /// A searchable block cannot be encoded or read.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// zstd failed.
    #[error("zstd failed")]
    Zstd,
    /// LZ4 failed.
    #[error("lz4 failed")]
    Lz4,
}

impl From<ColumnError> for ReadError {
    /// The column was read but cannot be decoded, so it is damaged.
    fn from(_: ColumnError) -> Self {
        Self::Damaged
    }
}

/// Chosen by measurement. Level 3 took twice the CPU time and did not compress sorted columns better. Settings that
/// made decompression at least 10 % faster took five times the CPU time to compress, or produced output that was a
/// third larger.
const ZSTD_LEVEL: i32 = 1;

/// Window size as a power of two: 2 MiB, which covers a whole block. The default of level 1 is 512 KiB (zstd 1.5.7,
/// `clevels.h`).
const WINDOW_LOG: u32 = 21;

/// Maximum bytes that one byte of an LZ4 block can expand to (LZ4 block format, "Notes": each further byte adds at most
/// 255 to the length of a match).
const LZ4_RATIO_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};
    use proptest::sample::select;

    use super::*;

    /// Random bytes, which no codec can compress, and repeated bytes, which every codec can.
    fn raw() -> impl Strategy<Value = Vec<u8>> {
        let repeats = (vec(any::<u8>(), 0..5), 0usize..2000).prop_map(|(part, count)| part.repeat(count));
        prop_oneof![vec(any::<u8>(), 0..300), repeats]
    }

    fn any_compression() -> impl Strategy<Value = Compression> {
        select(&Compression::ALL[..])
    }

    fn put(raw: &[u8], compression: Compression) -> Vec<u8> {
        let mut out = Vec::new();
        Encoder::new(compression).unwrap().put_text(&mut out, raw).unwrap();
        out
    }

    proptest! {
        #[test]
        fn what_is_put_is_taken(raw in raw(), rest: Vec<u8>, compression in any_compression()) {
            let mut out = put(&raw, compression);
            out.extend_from_slice(&rest);
            let input = &mut out.as_slice();
            let column = Column::take(input).unwrap();
            prop_assert_eq!(*input, &rest[..]);
            let decoder = &mut Decoder::new().unwrap();
            prop_assert_eq!(decoder.expand_text(&column, raw.len(), compression), Ok(raw.clone()));
            prop_assert_eq!(decoder.expand_lines(&column, raw.len(), compression), Ok(Bytes::from(raw.clone())));
            if compression == Compression::Zstd {
                prop_assert_eq!(decoder.expand_numbers(&column, raw.len()), Ok(&raw[..]));
            }
            if let Some(less) = raw.len().checked_sub(1) {
                prop_assert_eq!(decoder.expand_text(&column, less, compression), Err(ColumnError::TooLarge));
                prop_assert_eq!(decoder.expand_lines(&column, less, compression), Err(ColumnError::TooLarge));
            }
        }

        #[test]
        fn lines_change_for_nobody_who_still_has_them(
            columns in vec((raw(), any_compression(), any::<bool>()), 1..6),
        ) {
            let (decoder, mut kept) = (&mut Decoder::new().unwrap(), Vec::new());
            for (raw, compression, keeps) in &columns {
                let out = put(raw, *compression);
                let lines = decoder.expand_lines(&Column::take(&mut &out[..]).unwrap(), raw.len(), *compression);
                prop_assert_eq!(lines.as_deref(), Ok(&raw[..]));
                kept.extend(Some((raw, lines.unwrap())).filter(|_| *keeps));
            }
            for (raw, lines) in kept {
                prop_assert_eq!(&lines[..], &raw[..]);
            }
        }

        #[test]
        fn noise_is_bounded(bytes: Vec<u8>, compression in any_compression()) {
            if let Ok(column) = Column::take(&mut bytes.as_slice())
                && let Ok(raw) = Decoder::new().unwrap().expand_text(&column, 1 << 16, compression) {
                prop_assert!(raw.len() <= 1 << 16);
            }
        }

        #[test]
        fn a_changed_column_never_panics(raw in raw(), compression in any_compression(), at: usize, byte: u8) {
            let mut bytes = put(&raw, compression);
            let at = at % bytes.len();
            bytes[at] = byte;
            if let Ok(column) = Column::take(&mut bytes.as_slice()) {
                let _ = Decoder::new().unwrap().expand_lines(&column, 1 << 16, compression);
            }
        }
    }

    #[test]
    fn dropped_lines_free_their_memory_for_the_next_block() {
        let decoder = &mut Decoder::new().unwrap();
        for compression in Compression::ALL {
            let out = put(&[7; 9000], compression);
            let column = Column::take(&mut &out[..]).unwrap();
            let first = decoder.expand_lines(&column, 9000, compression).unwrap().as_ptr();
            // If the decoder had freed the memory of the lines, this allocation would take it, and the pointers below
            // would differ.
            let _other = std::hint::black_box(vec![1; 9000]);
            assert_eq!(decoder.expand_lines(&column, 9000, compression).unwrap().as_ptr(), first);
        }
    }

    #[test]
    fn impossible_lengths_of_lz4_are_rejected() {
        let stored = vec![0; 100];
        let column = |raw_bytes| Column { raw_bytes, stored: &stored };
        let decoder = &mut Decoder::new().unwrap();
        let mut expand = |raw_bytes| decoder.expand_text(&column(raw_bytes), 1 << 30, Compression::Lz4);
        assert_eq!(expand(25_501), Err(ColumnError::TooLarge));
        assert_eq!(expand(25_500), Err(ColumnError::Lz4));
    }
}
