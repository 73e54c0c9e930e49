//! Records as columns: what the store returns to the query engine, both from sealed blocks and from the tail.

mod excerpts;
mod line_test;
mod request;
mod shorten;
mod wrapped;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::record::Labels;
use crate::time::Timestamp;
pub use excerpts::{Detached, Excerpts, Keys};
pub use line_test::{Automaton, AutomatonSource, Escape, LineCheck, LinePattern, LineTest, Literal, is_searched};
pub use request::{Counting, LineText, Needs, Picking};
pub use shorten::{
    KeptValue, LineNeed, Need, Shorten, Syntax, Template, TextShape, Value, ValueNeed, ValueReader, ValueUse,
};
pub use wrapped::{UNWRAPPED, Wrapped};

/// Rows of one tenant as columns. The rows of a stream are consecutive and in order of time.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    /// The rows of each stream. The ranges are consecutive and cover all rows. Only with [`Rows::counts`] can a stream
    /// have several ranges.
    pub streams: Vec<StreamRows>,
    /// The timestamp of each row.
    pub timestamps: Vec<Timestamp>,
    /// All lines, concatenated without separators. Each line is UTF-8.
    pub lines: Bytes,
    /// The offset in `lines` at which each line ends. A line starts where the previous one ends. Empty if the caller needs
    /// neither the lines nor their lengths.
    pub line_ends: Vec<u32>,
    /// The distinct metadata of the rows, as canonical bytes (see [`crate::record::metadata_pairs`]).
    pub metadata: Vec<Bytes>,
    /// For each row, the index of its metadata in `metadata`. Empty if no row has metadata.
    pub metadata_at: Vec<u32>,
    /// Shortened lines, if the caller asked for them with [`LineText::Excerpts`]. `lines` is then empty.
    pub excerpts: Option<Excerpts>,
    /// Whether `metadata` is shortened (see [`Shorten`]).
    pub has_short_metadata: bool,
    /// The values that the scan has taken out of excerpts and shortened metadata.
    pub detached: Detached,
    /// For each row, the number of entries that it stands for. Empty if each stands for one.
    pub counts: Vec<u32>,
}

/// The rows of one stream within [`Rows`].
#[derive(Clone, Debug)]
pub struct StreamRows {
    /// The labels of the stream.
    pub labels: Arc<Labels>,
    /// The rows.
    pub rows: Range<usize>,
}

impl Rows {
    /// Returns how many rows there are.
    pub fn len(&self) -> usize {
        self.timestamps.len()
    }

    /// Tells whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.timestamps.is_empty()
    }

    /// Returns the number of entries that `row` stands for.
    #[inline]
    pub fn count_of(&self, row: usize) -> u64 {
        self.counts.get(row).map_or(1, |count| u64::from(*count))
    }

    /// Returns the length of the line of `row`, or 0 if the lengths were not requested.
    #[inline]
    pub fn line_len(&self, row: usize) -> usize {
        if self.line_ends.is_empty() { 0 } else { self.line_range(row).len() }
    }

    /// Returns all rows that are not in `removed`.
    pub fn without(&self, removed: &BTreeSet<usize>) -> Self {
        let mut kept = Self { metadata: self.metadata.clone(), excerpts: self.excerpts.clone(), ..Self::default() };
        if let Some(excerpts) = &mut kept.excerpts {
            remove(&mut excerpts.at, removed);
        }
        (kept.has_short_metadata, kept.detached) = (self.has_short_metadata, self.detached.clone());
        kept.detached.samples.iter_mut().for_each(|samples| remove(samples, removed));
        kept.detached.keys.iter_mut().for_each(|keys| remove(&mut keys.at, removed));
        let mut lines = Vec::new();
        let mut end = 0;
        for stream in &self.streams {
            let first = kept.timestamps.len();
            for row in stream.rows.clone().filter(|row| !removed.contains(row)) {
                kept.timestamps.push(self.timestamps[row]);
                kept.metadata_at.extend(self.metadata_at.get(row));
                kept.counts.extend(self.counts.get(row));
                if !self.line_ends.is_empty() {
                    let range = self.line_range(row);
                    end += range.len();
                    lines.extend_from_slice(self.lines.get(range).unwrap_or_default());
                    kept.line_ends.push(u32::try_from(end).expect("removing rows makes the text shorter"));
                }
            }
            let rows = first..kept.timestamps.len();
            if !rows.is_empty() {
                kept.streams.push(StreamRows { labels: stream.labels.clone(), rows });
            }
        }
        kept.lines = Bytes::from(lines);
        kept
    }

    /// Returns the position of the line of `row` in [`Rows::lines`].
    #[inline]
    pub fn line_range(&self, row: usize) -> Range<usize> {
        let start = if row == 0 { 0 } else { self.line_ends[row - 1] as usize };
        start..self.line_ends[row] as usize
    }

    /// Returns the line of `row`.
    #[inline]
    pub fn line(&self, row: usize) -> &[u8] {
        &self.lines[self.line_range(row)]
    }

    /// Returns the canonical metadata bytes of `row`, empty if it has none.
    #[inline]
    pub fn metadata_of(&self, row: usize) -> &[u8] {
        self.metadata_at.get(row).map_or(&[], |at| &self.metadata[*at as usize])
    }
}

/// Removes the values of the rows `removed`.
fn remove<T>(values: &mut Vec<T>, removed: &BTreeSet<usize>) {
    let mut rows = 0..;
    values.retain(|_| rows.next().is_some_and(|row| !removed.contains(&row)));
}
