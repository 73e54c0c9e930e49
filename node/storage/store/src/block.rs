//! The rows of a decoded block. Blocks of all formats, and batches of the tail, are converted to this type.

use std::collections::HashMap;

use bytes::Bytes;

use crate::sort_rows::Row;

/// The decompressed columns of a block.
#[derive(Clone, Debug, Default)]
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
    /// Copies rows into columns.
    pub(crate) fn copy<'a>(rows: impl ExactSizeIterator<Item = Row<'a>> + Clone) -> Self {
        let (count, bytes) = (rows.len(), rows.clone().map(|row| row.line.len()).sum());
        let (timestamps, line_ends) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let (mut block, mut lines) = (Self { timestamps, line_ends, ..Self::default() }, Vec::with_capacity(bytes));
        let has_metadata = rows.clone().any(|row| !row.metadata.is_empty());
        let mut place_of: HashMap<&[u8], u32, foldhash::fast::RandomState> = HashMap::default();
        for row in rows {
            lines.extend_from_slice(row.line);
            block.timestamps.push(row.timestamp);
            block.line_ends.push(u32::try_from(lines.len()).expect("runs and extents have a maximum size"));
            if has_metadata {
                block.metadata_at.push(*place_of.entry(row.metadata).or_insert_with(|| {
                    block.metadata.push(Bytes::copy_from_slice(row.metadata));
                    block.metadata.len() as u32 - 1
                }));
            }
        }
        Self { lines: Bytes::from(lines), ..block }
    }

    /// Returns the size of the lines of these rows.
    pub(crate) fn lines_bytes(&self, rows: &std::ops::Range<usize>) -> u32 {
        let start = |row: usize| row.checked_sub(1).map_or(0, |before| self.line_ends[before]);
        start(rows.end) - start(rows.start)
    }

    /// Returns the row with the index `at`, which belongs to `stream`.
    pub(crate) fn row(&self, at: usize, stream: u32) -> Row<'_> {
        let start = if at == 0 { 0 } else { self.line_ends[at - 1] as usize };
        let metadata: &[u8] = self.metadata_at.get(at).map_or(&[], |place| &self.metadata[*place as usize]);
        Row { stream, timestamp: self.timestamps[at], metadata, line: &self.lines[start..self.line_ends[at] as usize] }
    }
}
