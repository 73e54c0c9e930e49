//! Counts the entries of a block from the header of its extent, without reading the block.

use logmesh_base::rows::{Counting, LineText, Rows};
use logmesh_base::time::Timestamp;

use crate::scan::search::Search;
use crate::tally::{Tally, needs_levels};

impl Search<'_> {
    /// Returns the numbers of entries. Returns `None` if the query needs more than the header contains.
    pub(super) fn totals(&self, counting: &dyn Counting) -> Option<Rows> {
        if !self.filter.is_empty() || !matches!(self.request.lines, LineText::Lengths) || !self.has_exact_counts() {
            return None;
        }
        if self.hidden.is_some() && self.matching_streams().any(|(_, rows)| self.hidden_in(&rows) > 0) {
            return None;
        }
        self.tally_totals(counting, self.entry.tally.as_ref()?, self.needs_levels(counting)?)
    }

    /// Returns whether the query needs the levels of the entries. Returns `None` if it needs other metadata.
    pub(super) fn needs_levels(&self, counting: &dyn Counting) -> Option<bool> {
        let metadata = self.entry.tally.as_ref().map(|tally| (&tally.levels[..], &tally.other_names[..]));
        needs_levels(counting, metadata, self.matching.iter().flatten().copied())
    }

    /// Returns the number of distinct entries of each stream that are not deleted, or 0 if the stream does not match. Valid only if
    /// [`Search::has_exact_counts`].
    pub(super) fn stream_sizes(&self) -> Vec<u32> {
        let mut sizes = vec![0; self.matching.len()];
        for (stream, rows) in self.matching_streams() {
            sizes[stream] = (rows.len() - self.repeated_in(&rows).len() - self.hidden_in(&rows)) as u32;
        }
        sizes
    }

    /// Returns one row for each cell of the tally.
    fn tally_totals(&self, counting: &dyn Counting, tally: &Tally, with_levels: bool) -> Option<Rows> {
        let mut rows =
            Rows { metadata: if with_levels { tally.levels.clone() } else { Vec::new() }, ..self.reserved_rows() };
        let streams = tally.cells.chunk_by(|one, other| one.stream == other.stream);
        for cells in streams.filter(|cells| self.matching[usize::from(cells[0].stream)].is_some()) {
            let stream = usize::from(cells[0].stream);
            let span = self.entry.span(stream);
            for cell in cells {
                let (first, last) = cell.times(self.entry.first).into_inner();
                let (first, last) = (first.max(span.first), last.min(span.last));
                if self.is_alike(counting, first, last) {
                    rows.counts.push(cell.count);
                    rows.timestamps.push(Timestamp::from_nanos(first));
                    rows.metadata_at.extend(with_levels.then_some(u32::from(cell.level)));
                } else if self.request.range.overlaps(Timestamp::from_nanos(first), Timestamp::from_nanos(last)) {
                    return None;
                }
            }
            self.end_stream(stream, &mut rows);
        }
        Some(rows)
    }
}
