//! Adds up the counts of a window index, with one row for all entries of a stream that count alike.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, Rows, StreamRows};
use logmesh_base::time::{TimeRange, Timestamp};

use crate::catalog::Times;
use crate::columns::take_u32;
use crate::window_index::{Bins, WindowIndex};

/// Counts the entries of some extents.
pub(super) struct Counter {
    /// Whether each extent of the index is counted.
    pub(super) extents: Vec<bool>,
    rows: Rows,
    /// The size of the lines in `rows` and `sums`. Before it overflows, the rows move to `full`.
    bytes: u32,
    full: Vec<Rows>,
    row_count: usize,
    /// The index of each bin's group, if its entries are counted.
    group_of: Vec<Option<u32>>,
    /// The time and the level of each group of entries that count alike. Sorted.
    groups: Vec<(Timestamp, u8)>,
    /// The number and the size of the lines in each group, and the groups that have any. Both are reset after each stream.
    sums: Vec<(u32, u32)>,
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
        // Most bins count like the one before them.
        let (mut times, mut alike) = (BTreeMap::new(), None::<(Timestamp, Option<Timestamp>, Timestamp)>);
        let keys = Vec::from_iter(bins.bins.iter().map(|bin| {
            let (Times { first, last }, is_counted) = (index.times_of(bin), &mut extents[bin.extent as usize]);
            *is_counted &= bin.level.is_some();
            let [first, last] = [first, last].map(Timestamp::from_nanos);
            let level = bin.level.filter(|_| *is_counted && range.overlaps(first, last))?;
            let known = alike.filter(|(from, until, _)| *from <= first && Some(first) <= *until);
            let until = known.map_or_else(|| counting.alike_until(first), |(_, until, _)| until);
            *is_counted &= range.contains(first) && range.contains(last) && until >= Some(last);
            is_counted.then_some(())?;
            let (.., time) =
                alike.insert(known.unwrap_or_else(|| (first, until, *times.entry(until).or_insert(first))));
            Some((*time, if needs_levels { level } else { 0 }))
        }));
        let mut groups = Vec::from_iter(keys.iter().flatten().copied());
        groups.sort_unstable();
        groups.dedup();
        let keys = keys.iter().zip(&bins.bins).map(|(key, bin)| key.filter(|_| extents[bin.extent as usize]));
        let group_of = keys.map(|key| Some(groups.binary_search(&key?).ok()? as u32)).collect();
        let metadata = bins.levels.iter().filter(|_| needs_levels).map(|level| Bytes::copy_from_slice(level)).collect();
        let (rows, sums) = (Rows { metadata, ..Rows::default() }, vec![(0, 0); groups.len()]);
        Self { extents, rows, bytes: 0, full: Vec::new(), row_count: 0, group_of, groups, sums, filled: Vec::new() }
    }

    /// Adds the counts of a stream, each with the index of its bin. Returns `None` if the rows have become too many.
    pub(super) fn add(&mut self, labels: &Arc<Labels>, counts: &[(u32, u32)], mut sizes: Option<&[u8]>) -> Option<()> {
        for (bin, count) in counts {
            let size = sizes.as_mut().map_or(Ok(0), take_u32).ok()?;
            let Some(group) = self.group_of[*bin as usize].filter(|_| *count > 0) else { continue };
            if self.bytes.checked_add(size).is_none() {
                self.end_stream(labels, true);
                let next = Rows { metadata: self.rows.metadata.clone(), ..Rows::default() };
                self.full.push(std::mem::replace(&mut self.rows, next));
                self.bytes = 0;
            }
            let sum = &mut self.sums[group as usize];
            self.filled.extend((sum.0 == 0).then_some(group));
            (*sum, self.bytes) = ((sum.0 + count, sum.1 + size), self.bytes + size);
        }
        self.end_stream(labels, sizes.is_some());
        (self.row_count <= ROWS_MAX).then_some(())
    }

    /// Returns the rows. The length of one is that of all its lines.
    pub(super) fn finish(self) -> impl Iterator<Item = Rows> {
        self.full.into_iter().chain([self.rows]).filter(|rows| !rows.is_empty())
    }

    fn end_stream(&mut self, labels: &Arc<Labels>, has_sizes: bool) {
        let Self { rows, groups, sums, filled, row_count, .. } = self;
        *row_count += filled.len();
        filled.sort_unstable();
        let first = rows.len();
        for group in filled.drain(..) {
            let (time, level) = groups[group as usize];
            rows.timestamps.push(time);
            let (count, size) = std::mem::take(&mut sums[group as usize]);
            rows.counts.push(count);
            rows.line_ends.extend(has_sizes.then(|| rows.line_ends.last().unwrap_or(&0) + size));
            rows.metadata_at.extend((!rows.metadata.is_empty()).then_some(u32::from(level)));
        }
        if rows.len() > first {
            rows.streams.push(StreamRows { labels: labels.clone(), rows: first..rows.len() });
        }
    }
}

/// Maximum rows of a window, of up to 20 bytes each. With more, the scan counts from the headers.
const ROWS_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use logmesh_base::varint::put_u64;

    use super::*;

    #[test]
    fn sizes_add_up_beyond_32_bits() {
        let (extents, rows, bytes, full, row_count, filled) = Default::default();
        let (group_of, groups, sums) = (vec![Some(0)], vec![(Timestamp::MIN, 0)], vec![(0, 0)]);
        let mut counter = Counter { extents, rows, bytes, full, row_count, group_of, groups, sums, filled };
        let mut sizes = Vec::new();
        (0..5).for_each(|_| put_u64(&mut sizes, 1 << 30));
        (0..2).for_each(|_| counter.add(&Arc::default(), &[(0, 1); 5], Some(&sizes)).unwrap());
        let rows = counter.finish().flat_map(|it| (0..it.len()).map(move |row| (it.count_of(row), it.line_len(row))));
        assert_eq!(Vec::from_iter(rows), [3, 2, 1, 3, 1].map(|count| (count as u64, count << 30)));
    }
}
