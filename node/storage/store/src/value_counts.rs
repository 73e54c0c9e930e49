//! Stores the value counts of an extent's blocks (see [`logmesh_blocks::CountReader`]).
//!
//! They are optional and follow the filters in the same part, where builds that do not know them ignore them. Format: a
//! checksum of the rest, the version, and one compressed column with the counts of each block.

use bytes::Bytes;
use logmesh_base::varint::{put_bytes, take_bytes};
use twox_hash::XxHash3_64;

use crate::columns::{Column, ColumnError, Decoder, Encoder};

/// The value counts of all blocks of an extent.
pub(crate) struct ValueCounts(pub(crate) Bytes);

impl ValueCounts {
    /// Returns the stored form of the blocks' counts. It is empty if no block has any.
    pub(crate) fn encode(blocks: &[Vec<u8>], encoder: &mut Encoder) -> Result<Vec<u8>, ColumnError> {
        if blocks.iter().all(Vec::is_empty) {
            return Ok(Vec::new());
        }
        let (mut raw, mut stored) = (Vec::new(), vec![VERSION]);
        blocks.iter().for_each(|counts| put_bytes(&mut raw, counts));
        encoder.put_column(&mut stored, &raw)?;
        Ok([&XxHash3_64::oneshot(&stored).to_le_bytes(), &stored[..]].concat())
    }

    /// Verifies and decompresses the stored form. Returns `None` if it is missing or damaged.
    pub(crate) fn expand(bytes: &[u8]) -> Option<Vec<u8>> {
        let (checksum, stored) = bytes.split_first_chunk()?;
        if XxHash3_64::oneshot(stored) != u64::from_le_bytes(*checksum) {
            return None;
        }
        let column = Column::take(&mut stored.strip_prefix(&[VERSION])?).ok()?;
        Decoder::new().ok()?.expand(&column, RAW_BYTES_MAX).ok()
    }

    /// Returns the counts of the block with this index.
    pub(crate) fn block(&self, at: usize) -> Option<&[u8]> {
        let mut rest = &self.0[..];
        std::iter::from_fn(|| take_bytes(&mut rest).ok()).nth(at)
    }
}

const VERSION: u8 = 1;
/// Maximum decompressed size. Counts have at most 1/32 of the size of the lines, and an extent has at most 64 MiB.
const RAW_BYTES_MAX: usize = 4 << 20;
