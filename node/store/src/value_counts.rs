//! Stores the value counts of an extent's blocks (see [`logmesh_blocks::CountReader`]).
//!
//! They are optional and follow the filters in the same part, where builds that do not know them ignore them. Format: a
//! checksum of the rest, the version, and one compressed column with the counts of each block.

use bytes::Bytes;
use logmesh_base::varint::{put_bytes, take_bytes};
use logmesh_blocks::Storage;
use twox_hash::XxHash3_64;

use crate::catalog::{Kept, Listed};
use crate::columns::{Column, ColumnError, Decoder, Encoder};
use crate::db::View;
use crate::extent::Filed;
use crate::pieces::StoredPart;

/// The value counts of all blocks of an extent.
pub(crate) struct ValueCounts(Bytes);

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

    /// Returns the counts of an extent, or `None` if they are missing or damaged. A query then reads the blocks.
    pub(crate) fn of(view: &View<'_>, listed: &Listed) -> Option<Self> {
        if let Some(raw) = listed.value_counts.get() {
            return Some(Self(raw.clone()));
        }
        let raw = read(view, &listed.filed)?;
        view.catalog().keep(Kept::Other, &listed.value_counts, &raw);
        Some(Self(raw.into()))
    }

    /// Returns the counts of the block with this index.
    pub(crate) fn block(&self, at: usize) -> Option<&[u8]> {
        let mut rest = &self.0[..];
        std::iter::from_fn(|| take_bytes(&mut rest).ok()).nth(at)
    }
}

fn read(view: &View<'_>, filed: &Filed) -> Option<Vec<u8>> {
    let part = StoredPart::new(view, filed, filed.header.blocks.len() + 1);
    let bytes = part.read(filed.header.filter_bytes()..filed.header.filters?.stored_bytes as usize).ok()?;
    let (checksum, stored) = bytes.split_first_chunk()?;
    if XxHash3_64::oneshot(stored) != u64::from_le_bytes(*checksum) {
        return None;
    }
    let column = Column::take(&mut stored.strip_prefix(&[VERSION])?).ok()?;
    Decoder::new().ok()?.expand(&column, RAW_BYTES_MAX).ok()
}

const VERSION: u8 = 1;
/// Maximum decompressed size. Counts have at most 1/32 of the size of the lines, and an extent has at most 64 MiB.
const RAW_BYTES_MAX: usize = 4 << 20;
