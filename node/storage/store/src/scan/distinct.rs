//! Finds the rows of a block that are equal to an earlier row of it.
//!
//! The header lists the rows that repeat the stream, time and line of another.
//! Its tallies and the value counts leave these rows out. A row whose metadata differs can be another entry, so the list only
//! names candidates.

use std::collections::HashSet;
use std::ops::Range;

use foldhash::fast::RandomState;
use logmesh_blocks::{Block, BlockError, RowSet};

use crate::scan::search::Search;
use crate::searchable;
use crate::tally::Tally;

impl Search<'_> {
    /// Whether the header shows that each repeated row of the matching streams is equal to the row that it repeats.
    pub(super) fn has_exact_counts(&self) -> bool {
        let key = self.request.metadata_key;
        let has_one_key = |tally: &Tally| {
            tally.other_names.is_empty() && tally.levels.windows(2).all(|pair| key(&pair[0]) == key(&pair[1]))
        };
        self.entry.repeated.is_empty()
            || self.entry.has_identical_repeats
            || self.entry.tally.as_ref().is_some_and(has_one_key)
            || self.matching_streams().all(|(_, rows)| self.repeated_in(&rows).is_empty())
    }

    /// Returns the rows that are not equal to an earlier row. The result is valid for the matching streams.
    pub(super) fn distinct_rows(&self, block: &Block<'_>) -> Result<RowSet, BlockError> {
        if self.has_exact_counts() {
            return Ok(searchable::unrepeated_rows(self.entry));
        }
        let (timestamps, mut runs) = (block.timestamps()?, Vec::new());
        for (stream, rows) in self.matching_streams() {
            let mut end = rows.start;
            for same in timestamps[rows].chunk_by(|one, other| one == other) {
                let run = end..end + same.len();
                end = run.end;
                if same.len() > 1 && !self.repeated_in(&run).is_empty() {
                    runs.push((stream, run));
                }
            }
        }
        let rows = RowSet::Some(runs.iter().flat_map(|(_, run)| run.start as u32..run.end as u32).collect());
        let keys = self.metadata_keys(block, &rows)?;
        // Lines are compared only within the runs of equal times that have different metadata.
        let (mut copies, mut compared) = (Vec::new(), Vec::new());
        for (stream, run) in runs {
            if run.clone().all(|row| keys.of(row) == keys.of(run.start)) {
                copies.extend_from_slice(self.repeated_in(&run));
            } else {
                compared.extend(run.map(|row| (stream, row)));
            }
        }
        let text = block.lines(&RowSet::Some(compared.iter().map(|(_, row)| *row as u32).collect()))?;
        let mut seen: HashSet<_, RandomState> = HashSet::default();
        for ((stream, row), line) in compared.into_iter().zip(text.iter()) {
            if !seen.insert((stream, timestamps[row], keys.of(row), line)) {
                copies.push(row as u32);
            }
        }
        copies.sort_unstable();
        Ok(RowSet::Some(copies).complement(self.entry.row_count()))
    }

    /// Returns the rows in this range that the header lists as repeated.
    pub(super) fn repeated_in(&self, rows: &Range<usize>) -> &[u32] {
        let before = |end: usize| self.entry.repeated.partition_point(|row| (*row as usize) < end);
        &self.entry.repeated[before(rows.start)..before(rows.end)]
    }

    /// Reads the metadata of these rows.
    pub(super) fn metadata_keys(&self, block: &Block<'_>, rows: &RowSet) -> Result<MetadataKeys, BlockError> {
        let metadata = block.metadata_of(rows)?;
        let distinct = metadata.distinct.iter().map(|pairs| (self.request.metadata_key)(pairs)).collect();
        let mut at = vec![0; if metadata.at.is_empty() { 0 } else { self.entry.row_count() }];
        metadata.at.iter().enumerate().for_each(|(place, index)| at[rows.row(place) as usize] = *index);
        Ok(MetadataKeys { distinct, at })
    }
}

/// The results of [`ScanRequest::metadata_key`](crate::ScanRequest::metadata_key) for some rows of a block.
pub(super) struct MetadataKeys {
    distinct: Vec<u64>,
    /// For each row of the block, the index of its key, if it was read. Empty if no row has metadata.
    at: Vec<u32>,
}

impl MetadataKeys {
    pub(super) fn of(&self, row: usize) -> u64 {
        self.at.get(row).map_or(0, |at| self.distinct[*at as usize])
    }
}
