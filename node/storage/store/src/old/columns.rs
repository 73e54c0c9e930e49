//! The columns of old blocks. Numbers are always compressed with zstd, and text with the compression that the block
//! specifies.

use bytes::{Bytes, BytesMut};
use lz4::block::{compress, decompress_to_buffer};

use crate::columns::{Column, ColumnError, Decoder, Encoder};
use crate::settings::Compression;

/// Appends `raw` to `out` as a column of text.
pub(super) fn put_text(
    encoder: &mut Encoder,
    out: &mut Vec<u8>,
    raw: &[u8],
    compression: Compression,
) -> Result<(), ColumnError> {
    if compression == Compression::Zstd || raw.is_empty() {
        return encoder.put_column(out, raw);
    }
    let stored = compress(raw, None, false).map_err(|_| ColumnError::Lz4)?;
    Column { raw_bytes: raw.len() as u64, stored: &stored }.put(out);
    Ok(())
}

/// Decompresses the columns of blocks. Reuses its buffers, because allocating new memory pages would slow down scans.
pub(crate) struct BlockDecoder {
    zstd: Decoder,
    numbers: Vec<u8>,
    /// The lines returned last. Their memory is reused for the next block if the caller has dropped them.
    lines: Bytes,
}

impl BlockDecoder {
    /// Returns a decoder. Fails only if zstd cannot allocate memory.
    pub(crate) fn new() -> Result<Self, ColumnError> {
        Ok(Self { zstd: Decoder::new()?, numbers: Vec::new(), lines: Bytes::new() })
    }

    /// Decompresses a column of at most `raw_bytes_max` bytes with `compression`.
    pub(super) fn expand_text(
        &mut self,
        column: &Column<'_>,
        raw_bytes_max: usize,
        compression: Compression,
    ) -> Result<Vec<u8>, ColumnError> {
        let mut raw = vec![0; claim(column, raw_bytes_max, compression)?];
        self.fill(column, compression, &mut raw)?;
        Ok(raw)
    }

    /// Decompresses a column of numbers of at most `raw_bytes_max` bytes. The next call overwrites the result.
    pub(super) fn expand_numbers(&mut self, column: &Column<'_>, raw_bytes_max: usize) -> Result<&[u8], ColumnError> {
        self.numbers.resize(column.claim(raw_bytes_max)?, 0);
        self.zstd.fill(column, &mut self.numbers)?;
        Ok(&self.numbers)
    }

    /// Decompresses a column of lines of at most `raw_bytes_max` bytes with `compression`.
    pub(super) fn expand_lines(
        &mut self,
        column: &Column<'_>,
        raw_bytes_max: usize,
        compression: Compression,
    ) -> Result<Bytes, ColumnError> {
        let raw_bytes = claim(column, raw_bytes_max, compression)?;
        let last = std::mem::take(&mut self.lines);
        let mut raw = last.try_into_mut().unwrap_or_else(|_| BytesMut::zeroed(raw_bytes));
        raw.resize(raw_bytes, 0);
        self.fill(column, compression, &mut raw)?;
        self.lines = raw.freeze();
        Ok(self.lines.clone())
    }

    /// Decompresses a column into `raw`. Fails if the result does not fill `raw` exactly.
    fn fill(&mut self, column: &Column<'_>, compression: Compression, raw: &mut [u8]) -> Result<(), ColumnError> {
        if compression == Compression::Zstd || raw.is_empty() {
            return self.zstd.fill(column, raw);
        }
        let raw_bytes = i32::try_from(raw.len()).map_err(|_| ColumnError::TooLarge)?;
        let written = decompress_to_buffer(column.stored, Some(raw_bytes), raw).map_err(|_| ColumnError::Lz4)?;
        if written == raw.len() { Ok(()) } else { Err(ColumnError::Length) }
    }
}

/// Like [`Column::claim`], but also fails if LZ4 cannot compress the claimed length into the stored bytes.
fn claim(column: &Column<'_>, raw_bytes_max: usize, compression: Compression) -> Result<usize, ColumnError> {
    column.claim(match compression {
        Compression::Zstd => raw_bytes_max,
        Compression::Lz4 => raw_bytes_max.min(column.stored.len().saturating_mul(LZ4_RATIO_MAX)),
    })
}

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
        put_text(&mut Encoder::new().unwrap(), &mut out, raw, compression).unwrap();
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
            let decoder = &mut BlockDecoder::new().unwrap();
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
            let (decoder, mut kept) = (&mut BlockDecoder::new().unwrap(), Vec::new());
            for (raw, compression, keeps) in &columns {
                let out = put(raw, *compression);
                let lines = decoder.expand_lines(&Column::take(&mut &out[..]).unwrap(), raw.len(), *compression);
                prop_assert_eq!(lines.as_deref(), Ok(&raw[..]));
                kept.extend(keeps.then_some((raw, lines.unwrap())));
            }
            for (raw, lines) in kept {
                prop_assert_eq!(&lines[..], &raw[..]);
            }
        }

        #[test]
        fn noise_is_bounded(bytes: Vec<u8>, compression in any_compression()) {
            if let Ok(column) = Column::take(&mut bytes.as_slice())
                && let Ok(raw) = BlockDecoder::new().unwrap().expand_text(&column, 1 << 16, compression) {
                prop_assert!(raw.len() <= 1 << 16);
            }
        }

        #[test]
        fn a_changed_column_never_panics(raw in raw(), compression in any_compression(), at: usize, byte: u8) {
            let mut bytes = put(&raw, compression);
            let at = at % bytes.len();
            bytes[at] = byte;
            if let Ok(column) = Column::take(&mut bytes.as_slice()) {
                let _ = BlockDecoder::new().unwrap().expand_lines(&column, 1 << 16, compression);
            }
        }
    }

    #[test]
    fn dropped_lines_free_their_memory_for_the_next_block() {
        let decoder = &mut BlockDecoder::new().unwrap();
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
        let decoder = &mut BlockDecoder::new().unwrap();
        let mut expand = |raw_bytes| decoder.expand_text(&column(raw_bytes), 1 << 30, Compression::Lz4);
        assert_eq!(expand(25_501), Err(ColumnError::TooLarge));
        assert_eq!(expand(25_500), Err(ColumnError::Lz4));
    }
}
