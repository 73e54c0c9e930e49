//! Rebuilds the batches of an extent. Decodes a large one in several passes, so that it takes no more memory than others.

use std::ops::Range;

use bytes::Bytes;

use crate::block::BlockRows;
use crate::columns::ColumnError;
use crate::cores;
use crate::header::{BlockEntry, Header};
use crate::old;
use crate::row_order::RowOrder;
use crate::searchable;

/// An extent with its decoded row order. Parts that could not be read are `None`.
pub(crate) struct Opened {
    pub(crate) header: Header,
    pub(crate) row_order: Option<RowOrder>,
    pub(crate) blocks: Vec<Option<Bytes>>,
}

/// Receives the sequence number and the bytes of a batch, or `None` if it cannot be rebuilt.
type Sink<'a> = dyn FnMut(u32, Option<Vec<u8>>) + 'a;

impl Opened {
    /// Rebuilds the batches that `wanted` selects by sequence number, and passes them to `sink`. Asks once for each, in order.
    pub(crate) fn rebuild(&self, wanted: &dyn Fn(u32) -> bool, sink: &mut Sink<'_>) -> Result<(), ColumnError> {
        self.rebuild_in(pass_count(&self.header), wanted, sink)
    }

    /// Like [`Opened::rebuild`], in at most this many passes.
    pub(crate) fn rebuild_in(
        &self,
        passes: u64,
        wanted: &dyn Fn(u32) -> bool,
        sink: &mut Sink<'_>,
    ) -> Result<(), ColumnError> {
        let Header { id, sizes, tenants, .. } = &self.header;
        let seq = |place: usize| id.from + u32::try_from(place).expect("places are seqs");
        let Some(row_order) = &self.row_order else {
            (id.from..id.to).filter(|seq| wanted(*seq)).for_each(|seq| sink(seq, None));
            return Ok(());
        };
        let tenants = (0..tenants.len() as u32).filter(|_| passes > 1);
        let batch_of = Vec::from_iter(tenants.flat_map(|tenant| row_order.batches_of(&self.header, tenant)));
        let (share, mut end) = (sum(sizes) / passes, 0);
        while let Some(first) = (end..sizes.len()).find(|place| wanted(seq(*place))) {
            let mut bytes = 0;
            let is_full = |place: &usize| {
                bytes += u64::from(sizes[*place]);
                bytes > share
            };
            end = (first..sizes.len()).find(is_full).map_or(sizes.len(), |last| last + 1);
            cores::take_turns();
            let blocks = self.decode(&batch_of, first..end);
            let is_wanted = |place| place == first || (first..end).contains(&place) && wanted(seq(place));
            row_order.rebuild(&self.header, &blocks, &is_wanted, &mut |place, batch| sink(seq(place), batch))?;
        }
        Ok(())
    }

    /// Decodes the rows of some batches. `batch_of` has the batch of each row. If it is empty, decodes all rows.
    fn decode(&self, mut batch_of: &[u32], batches: Range<usize>) -> Vec<Option<BlockRows>> {
        let mut end_part = cores::turns_by_size();
        let decode = |(entry, bytes): (&BlockEntry, &Option<Bytes>)| {
            end_part(entry.lines_bytes as usize);
            let Some(own) = batch_of.split_off(..entry.row_count()).filter(|_| self.header.is_searchable()) else {
                return decode_block(bytes.as_ref()?, entry, &self.header).ok();
            };
            let rows = (0..).zip(own).filter(|(_, batch)| batches.contains(&(**batch as usize)));
            searchable::decode_some(bytes.as_ref()?, entry, rows.map(|(row, _)| row).collect()).ok()
        };
        self.header.blocks.iter().zip(&self.blocks).map(decode).collect()
    }
}

/// Returns the number of passes in which the batches of an extent are rebuilt.
pub(crate) fn pass_count(header: &Header) -> u64 {
    let lines_bytes: u64 = header.blocks.iter().map(|block| u64::from(block.lines_bytes)).sum();
    // The header lacks the size of the metadata. LZ4 at least halves most of it.
    lines_bytes.max(2 * sum(&header.sizes)).div_ceil(PASS_BYTES).clamp(1, PASSES_MAX)
}

/// Decodes all rows of a block of any format.
pub(crate) fn decode_block(bytes: &[u8], entry: &BlockEntry, header: &Header) -> Result<BlockRows, ColumnError> {
    if header.is_searchable() { searchable::decode(bytes, entry) } else { old::decode(bytes, entry.row_count()) }
}

fn sum(sizes: &[u32]) -> u64 {
    sizes.iter().copied().map(u64::from).sum()
}

/// The size of the lines that one pass decodes. An extent that is not coalesced has no more.
const PASS_BYTES: u64 = 16 << 20;
const PASSES_MAX: u64 = crate::settings::EXTENT_RAW_BYTES_MAX / PASS_BYTES;
