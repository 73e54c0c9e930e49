//! Adds up the counts of a window index, with one row for all entries of a stream that count alike.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, Rows, StreamRows};
use logmesh_base::time::{TimeRange, Timestamp};

use crate::catalog::Times;
use crate::window_index::{Bins, WindowIndex};

/// Counts the entries of some extents.
pub(super) struct Counter {
    /// Whether each extent of the index is counted.
    pub(super) extents: Vec<bool>,
    pub(super) rows: Rows,
    /// The index of each bin's group, if its entries are counted.
    group_of: Vec<Option<u32>>,
    /// The time and the level of each group of entries that count alike. Sorted.
    groups: Vec<(Timestamp, u8)>,
    /// The sum of each group, and the groups that have one. Both are reset after each stream.
    sums: Vec<u32>,
    filled: Vec<u32>,
}

impl Counter {
    /// Leaves out those of `extents` in which a step of the query, or its range, begins or ends within a bin.
    pub(super) fn new(
        index: &WindowIndex<'_>,
        bins: &Bins,
        mut extents: Vec<bool>,
        (counting, range): (&dyn Counting, TimeRange),
        needs_levels: bool,
    ) -> Self {
        let mut times = BTreeMap::new();
        let keys = Vec::from_iter(bins.bins.iter().map(|bin| {
            let (Times { first, last }, is_counted) = (index.times_of(bin), &mut extents[bin.extent as usize]);
            *is_counted &= bin.level.is_some();
            let [first, last] = [first, last].map(Timestamp::from_nanos);
            let level = bin.level.filter(|_| *is_counted && range.overlaps(first, last))?;
            let until = counting.alike_until(first);
            *is_counted &= range.contains(first) && range.contains(last) && until >= Some(last);
            is_counted.then(|| (*times.entry(until).or_insert(first), if needs_levels { level } else { 0 }))
        }));
        let mut groups = Vec::from_iter(keys.iter().flatten().copied());
        groups.sort_unstable();
        groups.dedup();
        let keys = keys.iter().zip(&bins.bins).map(|(key, bin)| key.filter(|_| extents[bin.extent as usize]));
        let group_of = keys.map(|key| Some(groups.binary_search(&key?).ok()? as u32)).collect();
        let metadata = bins.levels.iter().filter(|_| needs_levels).map(|level| Bytes::copy_from_slice(level)).collect();
        let (rows, sums) = (Rows { metadata, ..Rows::default() }, vec![0; groups.len()]);
        Self { extents, rows, group_of, groups, sums, filled: Vec::new() }
    }

    /// Adds the counts of a stream, each with the index of its bin. Returns false if the rows have become too many.
    pub(super) fn add(&mut self, labels: &Arc<Labels>, counts: &[(u32, u32)]) -> bool {
        let Self { rows, group_of, groups, sums, filled, .. } = self;
        for (bin, count) in counts {
            let Some(group) = group_of[*bin as usize].filter(|_| *count > 0) else { continue };
            filled.extend((sums[group as usize] == 0).then_some(group));
            sums[group as usize] += count;
        }
        filled.sort_unstable();
        let first = rows.len();
        for group in filled.drain(..) {
            let (time, level) = groups[group as usize];
            rows.timestamps.push(time);
            rows.counts.push(std::mem::take(&mut sums[group as usize]));
            rows.metadata_at.extend((!rows.metadata.is_empty()).then_some(u32::from(level)));
        }
        if rows.len() > first {
            rows.streams.push(StreamRows { labels: labels.clone(), rows: first..rows.len() });
        }
        rows.len() <= ROWS_MAX
    }
}

/// Maximum rows of a window, of 16 bytes each. With more, the scan counts from the headers.
const ROWS_MAX: usize = 1 << 20;
