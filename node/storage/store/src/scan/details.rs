//! The details of a scan, with which a query explains itself.

use std::collections::BTreeSet;
use std::time::Duration;

/// The work of a scan on the blocks of its tenant, and its duration. Leaves out extents outside its time range.
#[derive(Clone, Debug, Default)]
pub struct ScanDetails {
    /// Blocks without a matching stream.
    pub skipped_by_streams: u64,
    /// Blocks whose matching streams have no rows in the time range.
    pub skipped_by_time: u64,
    /// Blocks that lack the text of a line test.
    pub skipped_by_text: u64,
    /// Blocks that cannot meet the condition of the request.
    pub skipped_by_fields: u64,
    /// Blocks whose entries were added up without reading them.
    pub blocks_counted: u64,
    /// Blocks that were read.
    pub blocks_read: u64,
    /// Blocks that were read, and are older than indexes.
    pub blocks_without_index: u64,
    /// The stored size of the blocks that were read.
    pub block_bytes: u64,
    /// The part of `block_bytes` that was read.
    pub block_bytes_read: u64,
    /// The fields whose columns were read without the rest of their lines. There are at most 32.
    pub columns: BTreeSet<String>,
    /// Lines that were returned whole from blocks.
    pub lines_rebuilt: u64,
    /// The size of the lines that were searched in batches, because they are not sealed yet.
    pub unsealed_bytes: u64,
    /// Whether [`ScanRequest::matches`](crate::ScanRequest::matches) has seen sums of streams instead of some streams.
    pub has_rollups: bool,
    /// The time for finding the blocks of the matching streams. A search for an id consults most indexes within it.
    pub planning: Duration,
    /// The time for indexes and filters.
    pub skipping: Duration,
    /// The time of the whole scan, including that of the receiver of its rows.
    pub total: Duration,
}

impl ScanDetails {
    /// Adds the details of another scan, or of another part of this one.
    pub fn add(&mut self, other: Self) {
        self.skipped_by_streams += other.skipped_by_streams;
        self.skipped_by_time += other.skipped_by_time;
        self.skipped_by_text += other.skipped_by_text;
        self.skipped_by_fields += other.skipped_by_fields;
        self.blocks_counted += other.blocks_counted;
        self.blocks_read += other.blocks_read;
        self.blocks_without_index += other.blocks_without_index;
        self.block_bytes += other.block_bytes;
        self.block_bytes_read += other.block_bytes_read;
        self.columns.extend(other.columns);
        while self.columns.len() > COLUMNS_MAX {
            self.columns.pop_last();
        }
        self.lines_rebuilt += other.lines_rebuilt;
        self.unsealed_bytes += other.unsealed_bytes;
        self.has_rollups |= other.has_rollups;
        self.planning += other.planning;
        self.skipping += other.skipping;
        self.total += other.total;
    }
}

/// Maximum names in [`ScanDetails::columns`].
const COLUMNS_MAX: usize = 32;
