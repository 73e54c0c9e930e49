//! The rows of a decoded block. Blocks of all formats, and batches of the tail, are converted to this type.

use bytes::Bytes;

use crate::sort_rows::Row;

/// The decompressed columns of a block.
#[derive(Debug, Default)]
pub(crate) struct BlockRows {
    pub(crate) timestamps: Vec<i64>,
    pub(crate) line_ends: Vec<u32>,
    /// Empty if the lines were not requested.
    pub(crate) lines: Bytes,
    pub(crate) metadata: Vec<Bytes>,
    /// Empty if no row has metadata.
    pub(crate) metadata_at: Vec<u32>,
}

impl BlockRows {
    /// Returns the row with the index `at`, which belongs to `stream`.
    pub(crate) fn row(&self, at: usize, stream: u32) -> Row<'_> {
        let start = if at == 0 { 0 } else { self.line_ends[at - 1] as usize };
        let metadata: &[u8] = self.metadata_at.get(at).map_or(&[], |place| &self.metadata[*place as usize]);
        Row { stream, timestamp: self.timestamps[at], metadata, line: &self.lines[start..self.line_ends[at] as usize] }
    }
}
