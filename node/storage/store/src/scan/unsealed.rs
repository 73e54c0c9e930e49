//! Finds the entries of a block that the tail has, too. The tail usually continues the streams of the newest blocks, and late
//! records reach back into older ones, but hardly any entries are equal. The other blocks can be counted from their headers.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_blocks::{Block, BlockError, RowSet};
use parking_lot::Mutex;

use crate::pieces::StoredPart;
use crate::scan::plan::{BlockKey, Chosen, Planner, Shared};
use crate::scan::repeats::{Keys, Repeats};
use crate::scan::search::Search;
use crate::searchable;

/// The keys of the rows that have had the stream and time of an unsealed row, so that later scans need not rebuild their lines.
#[derive(Default)]
pub(super) struct KnownKeys(Mutex<Known>);

#[derive(Default)]
struct Known {
    blocks: HashMap<BlockKey, Arc<RowKeys>, RandomState>,
    rows: usize,
}

/// Ascending rows of a block, and their keys.
type RowKeys = Vec<(u32, u64)>;

impl Planner<'_> {
    /// Narrows `shared` to the times at which a block has an entry that `repeats` has seen. Returns `None` if that is unknown.
    pub(super) fn shared_with_tail(
        &self,
        (chosen, at): (&Chosen, usize),
        shared: &[Shared],
        repeats: &Repeats,
    ) -> Option<Vec<Shared>> {
        let (listed, entry) = (&chosen.listed, &chosen.listed.filed.header.blocks[at]);
        let streams = listed.streams(entry);
        let earlier = shared.iter().map(|it| Some((it.stream, repeats.times_within(&streams[it.stream], &it.times)?)));
        let mut earlier: Vec<(usize, &[i64])> = earlier.collect::<Option<_>>()?;
        earlier.retain(|(_, times)| !times.is_empty());
        if earlier.is_empty() {
            return Some(Vec::new());
        }
        let part = StoredPart::block(self.view, listed, at);
        let block = searchable::open(&part, entry).ok()?;
        let (timestamps, starts, mut rows) = (block.timestamps().ok()?, entry.stream_starts(), Vec::new());
        for (stream, times) in earlier {
            let all = starts[stream]..starts[stream] + entry.stream_rows[stream];
            rows.extend(all.filter(|row| times.binary_search(&timestamps[*row as usize]).is_ok()));
        }
        let matching = &Vec::from_iter(chosen.matching(entry));
        let search = Search { request: self.request, filter: self.filter, entry, matching, shared, hidden: None };
        let keys = self.caches.keys.of(BlockKey::of(listed, at), &rows, |rows| search.row_keys(&block, rows)).ok()?;
        let mut found = Vec::<Shared>::new();
        for (row, _) in rows.iter().zip(keys).filter(|(_, key)| repeats.has_seen(*key)) {
            let (stream, time) = (starts.partition_point(|start| start <= row) - 1, timestamps[*row as usize]);
            match found.last_mut().filter(|last| last.stream == stream) {
                Some(last) => last.times = *last.times.start()..=time,
                None => found.push(Shared { stream, times: time..=time }),
            }
        }
        Some(found)
    }
}

impl Search<'_> {
    /// Returns the keys of these ascending rows, all of which are at shared times.
    fn row_keys(&self, block: &Block<'_>, rows: &[u32]) -> Result<RowKeys, BlockError> {
        let selected = RowSet::Some(rows.to_vec());
        let keys = self.keys(block, &selected, &block.timestamps_of(&selected)?, &Keys::new())?;
        Ok(keys.into_iter().map(|(place, key)| (rows[place], key)).collect())
    }
}

impl KnownKeys {
    /// Returns the keys of these ascending rows. `compute` gets those that are not known.
    fn of(
        &self,
        block: BlockKey,
        rows: &[u32],
        compute: impl FnOnce(&[u32]) -> Result<RowKeys, BlockError>,
    ) -> Result<Vec<u64>, BlockError> {
        let find = |keys: &RowKeys, row: &u32| Some(keys[keys.binary_search_by_key(row, |(row, _)| *row).ok()?].1);
        let mut keys = self.0.lock().blocks.get(&block).cloned().unwrap_or_default();
        let new = Vec::from_iter(rows.iter().copied().filter(|row| find(&keys, row).is_none()));
        if !new.is_empty() {
            let mut all = [&keys[..], &compute(&new)?].concat();
            all.sort_by_key(|(row, _)| *row);
            keys = Arc::new(all);
            let known = &mut *self.0.lock();
            if known.rows + keys.len() > ROWS_MAX {
                *known = Known::default();
            }
            known.rows += keys.len() + BLOCK_ROWS;
            known.rows -= known.blocks.insert(block, keys.clone()).map_or(0, |old| old.len() + BLOCK_ROWS);
        }
        rows.iter().map(|row| find(&keys, row).ok_or(BlockError::Inconsistent)).collect()
    }
}

/// Maximum rows with known keys, which then take 4 MB. Beyond it, all are forgotten.
const ROWS_MAX: usize = 1 << 18;
/// The memory for each block, as a number of rows.
const BLOCK_ROWS: usize = 10;
