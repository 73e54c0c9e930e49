//! Columns: compressed sequences of similar values. Each column begins with its length, so a reader can skip the
//! columns that it does not need.
//!
//! Columns are compressed with zstd. A column that claims to be longer than the reader allows is rejected before any
//! memory is allocated.

use logmesh_base::varint::{VarintError, put_bytes, put_u64, take_bytes, take_u64};
use logmesh_blocks::BlockError;
use thiserror::Error;
use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::CParameter;

use crate::error::ReadError;

/// Compresses columns. Reuses zstd's working memory.
pub(crate) struct Encoder {
    zstd: Compressor<'static>,
    buffer: Vec<u8>,
}

impl Encoder {
    /// Returns an encoder for columns.
    pub(crate) fn new() -> Result<Self, ColumnError> {
        let mut zstd = Compressor::new(ZSTD_LEVEL).map_err(|_| ColumnError::Zstd)?;
        zstd.set_parameter(CParameter::WindowLog(WINDOW_LOG)).map_err(|_| ColumnError::Zstd)?;
        Ok(Self { zstd, buffer: Vec::new() })
    }

    /// Appends `raw` to `out` as a column.
    pub(crate) fn put_column(&mut self, out: &mut Vec<u8>, raw: &[u8]) -> Result<(), ColumnError> {
        let mut stored = 0;
        if !raw.is_empty() {
            self.buffer.resize(zstd::zstd_safe::compress_bound(raw.len()), 0);
            stored = self.zstd.compress_to_buffer(raw, &mut self.buffer[..]).map_err(|_| ColumnError::Zstd)?;
        }
        Column { raw_bytes: raw.len() as u64, stored: &self.buffer[..stored] }.put(out);
        Ok(())
    }
}

/// Decompresses columns. Reuses zstd's working memory.
pub(crate) struct Decoder {
    zstd: Decompressor<'static>,
}

impl Decoder {
    /// Returns a decoder for columns.
    pub(crate) fn new() -> Result<Self, ColumnError> {
        Ok(Self { zstd: Decompressor::new().map_err(|_| ColumnError::Zstd)? })
    }

    /// Decompresses a column of at most `raw_bytes_max` bytes.
    pub(crate) fn expand(&mut self, column: &Column<'_>, raw_bytes_max: usize) -> Result<Vec<u8>, ColumnError> {
        let mut raw = vec![0; column.claim(raw_bytes_max)?];
        self.fill(column, &mut raw)?;
        Ok(raw)
    }

    /// Decompresses a column into `raw`. Fails if the result does not fill `raw` exactly.
    pub(crate) fn fill(&mut self, column: &Column<'_>, raw: &mut [u8]) -> Result<(), ColumnError> {
        if raw.is_empty() {
            return if column.stored.is_empty() { Ok(()) } else { Err(ColumnError::Length) };
        }
        let written = self.zstd.decompress_to_buffer(column.stored, raw).map_err(|_| ColumnError::Zstd)?;
        if written == raw.len() { Ok(()) } else { Err(ColumnError::Length) }
    }
}

/// A compressed column.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Column<'a> {
    /// The decompressed length that the column claims to have.
    pub(crate) raw_bytes: u64,
    pub(crate) stored: &'a [u8],
}

impl<'a> Column<'a> {
    /// Takes a column from the front of `input` without decompressing it.
    pub(crate) fn take(input: &mut &'a [u8]) -> Result<Self, ColumnError> {
        let raw_bytes = take_u64(input)?;
        Ok(Self { raw_bytes, stored: take_bytes(input)? })
    }

    /// Appends the column to `out`.
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.raw_bytes);
        put_bytes(out, self.stored);
    }

    /// Returns the decompressed length that the column claims to have. Fails if it exceeds `raw_bytes_max`.
    pub(crate) fn claim(&self, raw_bytes_max: usize) -> Result<usize, ColumnError> {
        usize::try_from(self.raw_bytes).ok().filter(|claimed| *claimed <= raw_bytes_max).ok_or(ColumnError::TooLarge)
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
