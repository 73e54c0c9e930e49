//! Rows: the input of the encoder, and sets of rows of a block.

use std::ops::Range;

use crate::error::BlockError;
use crate::limits::{ROWS_MAX, TEXT_BYTES_MAX};

/// Rows to encode, sorted by stream and time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rows<'a> {
    /// All lines, concatenated. Lines should be UTF-8, but any bytes are restored exactly.
    pub text: &'a [u8],
    /// The end of each line in `text`.
    pub ends: &'a [u32],
    /// The time of each row in nanoseconds.
    pub timestamps: &'a [i64],
    /// The index of each stream's first row: ascending, and beginning with 0 unless there are no rows.
    pub stream_starts: &'a [u32],
    /// The distinct metadata.
    pub metadata: &'a [&'a [u8]],
    /// For each row, the index of its metadata in `metadata`. Empty if no row has metadata.
    pub metadata_at: &'a [u32],
}

impl Rows<'_> {
    /// Fails if the rows exceed a limit or contradict each other.
    pub(crate) fn check(&self) -> Result<(), BlockError> {
        let count = self.ends.len();
        let metadata_bytes: usize = self.metadata.iter().map(|value| value.len()).sum();
        if count > ROWS_MAX || self.text.len() > TEXT_BYTES_MAX || metadata_bytes > TEXT_BYTES_MAX {
            return Err(BlockError::TooLarge);
        }
        let ends = self.ends.is_sorted() && self.ends.last().map_or(0, |end| *end as usize) == self.text.len();
        let metadata = (self.metadata_at.is_empty() || self.metadata_at.len() == count)
            && self.metadata_at.iter().all(|at| (*at as usize) < self.metadata.len())
            && self.metadata.len() <= count;
        let streams = starts_are_valid(self.stream_starts, count);
        if ends && metadata && streams && self.timestamps.len() == count {
            Ok(())
        } else {
            Err(BlockError::Inconsistent)
        }
    }
}

/// Whether `starts` can be the first rows of streams in a block of `row_count` rows.
pub(crate) fn starts_are_valid(starts: &[u32], row_count: usize) -> bool {
    let ascending = starts.windows(2).all(|pair| pair[0] < pair[1]);
    let within = starts.last().is_none_or(|last| (*last as usize) < row_count);
    ascending && within && starts.first().copied() == (row_count > 0).then_some(0)
}

/// A set of rows of a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowSet {
    /// All rows.
    All,
    /// The rows with these indexes, which ascend.
    Some(Vec<u32>),
}

impl RowSet {
    /// Returns the set without rows.
    pub fn none() -> Self {
        Self::Some(Vec::new())
    }

    /// Whether the set has no rows. [`RowSet::All`] is never considered empty.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Some(rows) if rows.is_empty())
    }

    /// Returns the number of rows in the set, for a block of `row_count` rows.
    pub fn len(&self, row_count: usize) -> usize {
        match self {
            Self::All => row_count,
            Self::Some(rows) => rows.len(),
        }
    }

    /// Returns the places within the set of those of its rows that are in `range`.
    pub fn places(&self, range: &Range<usize>) -> Range<usize> {
        match self {
            Self::All => range.clone(),
            Self::Some(rows) => {
                let place = |end: usize| rows.partition_point(|row| (*row as usize) < end);
                place(range.start)..place(range.end)
            }
        }
    }

    /// Returns the row at a place within the set.
    pub fn row(&self, place: usize) -> u32 {
        match self {
            Self::All => place as u32,
            Self::Some(rows) => rows[place],
        }
    }

    /// Returns the indexes of the rows in the set, for a block of `row_count` rows.
    pub(crate) fn iter(&self, row_count: usize) -> impl Iterator<Item = usize> {
        let (all, some) = match self {
            Self::All => (0..row_count, &[][..]),
            Self::Some(rows) => (0..0, &rows[..]),
        };
        all.chain(some.iter().map(|row| *row as usize))
    }

    /// Converts the values of the rows in the set. `values` has one value for each row of the block.
    pub fn pick<T: Copy, U>(&self, values: &[T], convert: impl Fn(T) -> U) -> Vec<U> {
        match self {
            Self::All => values.iter().map(|value| convert(*value)).collect(),
            Self::Some(rows) => rows.iter().map(|row| convert(values[*row as usize])).collect(),
        }
    }

    /// Returns the rows that are in at least one of the sets.
    pub fn union(self, other: Self) -> Self {
        match (self, other) {
            (Self::All, _) | (_, Self::All) => Self::All,
            (Self::Some(rows), Self::Some(others)) if others.is_empty() => Self::Some(rows),
            (Self::Some(rows), Self::Some(others)) if rows.is_empty() => Self::Some(others),
            (Self::Some(rows), Self::Some(others)) if let Some(end) = dense_end(&rows, &others) => {
                let mut marks = marks(&rows, end);
                others.iter().for_each(|row| marks[*row as usize] = true);
                Self::All.filter(end, |row| marks[row])
            }
            (Self::Some(mut rows), Self::Some(others)) => {
                rows.extend(others);
                // This is fast, because `sort` recognises the two ascending runs and only merges them.
                rows.sort();
                rows.dedup();
                Self::Some(rows)
            }
        }
    }

    /// Returns the rows that are in both sets.
    pub fn intersection(self, other: Self) -> Self {
        match (self, other) {
            (Self::All, rows) | (rows, Self::All) => rows,
            (Self::Some(rows), Self::Some(others)) if let Some(end) = dense_end(&rows, &others) => {
                let marks = marks(&others, end);
                Self::Some(rows).filter(end, |row| marks[row])
            }
            (Self::Some(mut rows), Self::Some(others)) => {
                let mut others = others.into_iter().peekable();
                rows.retain(|row| {
                    while others.next_if(|other| other < row).is_some() {}
                    others.peek() == Some(row)
                });
                Self::Some(rows)
            }
        }
    }

    /// Returns the rows of the set that are not in `other`, for a block of `row_count` rows.
    pub fn difference(self, other: Self, row_count: usize) -> Self {
        match other {
            Self::All => Self::none(),
            Self::Some(others) if others.is_empty() => self,
            Self::Some(others) => {
                let marks = marks(&others, row_count);
                self.filter(row_count, |row| !marks[row])
            }
        }
    }

    /// Returns the rows of a block of `row_count` rows that are not in the set.
    pub fn complement(self, row_count: usize) -> Self {
        let Self::Some(rows) = self else { return Self::none() };
        if rows.is_empty() {
            return Self::All;
        }
        let marks = marks(&rows[..rows.partition_point(|row| (*row as usize) < row_count)], row_count);
        Self::All.filter(row_count, |row| !marks[row])
    }

    /// Returns the rows of the set for which `keeps` is true.
    pub fn filter(self, row_count: usize, mut keeps: impl FnMut(usize) -> bool) -> Self {
        let mut rows = match self {
            Self::All => (0..row_count as u32).collect(),
            Self::Some(rows) => rows,
        };
        // Has no branch for each row, because the processor could not predict it.
        let mut kept = 0;
        for at in 0..rows.len() {
            let row = rows[at];
            rows[kept] = row;
            kept += usize::from(keeps(row as usize));
        }
        rows.truncate(kept);
        Self::Some(rows)
    }
}

/// Returns an upper bound for the rows of both lists, if they are dense enough that marking rows is faster than
/// merging the lists. A merge has a branch for each row, which the processor cannot predict.
fn dense_end(rows: &[u32], others: &[u32]) -> Option<usize> {
    let end = *rows.last().max(others.last())? as usize + 1;
    (end <= (rows.len() + others.len()) * ROWS_PER_MARK_MAX).then_some(end)
}

/// Returns for each row below `end` whether it is in `rows`.
fn marks(rows: &[u32], end: usize) -> Vec<bool> {
    let mut marks = vec![false; end];
    rows.iter().for_each(|row| marks[*row as usize] = true);
    marks
}

/// Maximum rows of a block for each row of two sets, up to which the sets are combined by marks. A guess.
const ROWS_PER_MARK_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::btree_set;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    fn set(rows: &BTreeSet<u32>) -> RowSet {
        RowSet::Some(rows.iter().copied().collect())
    }

    proptest! {
        #[test]
        fn sets_of_rows_obey_set_algebra(a in btree_set(0u32..20, 0..20), b in btree_set(0u32..20, 0..20)) {
            prop_assert_eq!(set(&a).union(set(&b)), set(&(&a | &b)));
            prop_assert_eq!(set(&a).intersection(set(&b)), set(&(&a & &b)));
            let rest: BTreeSet<u32> = (0..20).filter(|row| !a.contains(row)).collect();
            let expected = if a.is_empty() { RowSet::All } else { set(&rest) };
            prop_assert_eq!(set(&a).complement(20), expected);
        }
    }
}
