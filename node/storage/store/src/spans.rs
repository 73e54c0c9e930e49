//! The times of each stream in a block. They tell a scan which blocks can contain the same entries, so that it counts
//! entries once that a client has sent twice.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use logmesh_base::varint::{put_i64, take_i64};
use twox_hash::XxHash3_64;

use crate::columns::ColumnError;
use crate::sort_rows::Row;

/// The rows of one stream in a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: i64,
    pub(crate) last: i64,
    /// The lines at the first time. Each sets the bit that its hash selects.
    pub(crate) first_lines: u16,
    /// The lines at the last time.
    pub(crate) last_lines: u16,
}

impl Span {
    /// Returns a span with unknown lines.
    pub(crate) fn unknown(first: i64, last: i64) -> Self {
        Self { first, last, first_lines: u16::MAX, last_lines: u16::MAX }
    }

    fn of(rows: &[Row<'_>]) -> Option<Self> {
        let (first, last) = (rows.first()?.timestamp, rows.last()?.timestamp);
        let lines = |bits, row: &Row<'_>| bits | 1 << (XxHash3_64::oneshot(row.line) % 16);
        let first_lines = rows.iter().take_while(|row| row.timestamp == first).fold(0, lines);
        let last_lines = rows.iter().rev().take_while(|row| row.timestamp == last).fold(0, lines);
        Some(Self { first, last, first_lines, last_lines })
    }

    /// Writes the span. `start` is the first time of the block.
    pub(crate) fn put(&self, out: &mut Vec<u8>, start: i64) {
        put_i64(out, self.first.wrapping_sub(start));
        put_i64(out, self.last.wrapping_sub(self.first));
        out.extend_from_slice(&self.first_lines.to_le_bytes());
        if self.last != self.first {
            out.extend_from_slice(&self.last_lines.to_le_bytes());
        }
    }

    pub(crate) fn take(input: &mut &[u8], start: i64) -> Result<Self, ColumnError> {
        let first = start.wrapping_add(take_i64(input)?);
        let last = first.wrapping_add(take_i64(input)?);
        let mut lines = || {
            let (bytes, rest) = input.split_first_chunk().ok_or(ColumnError::Length)?;
            *input = rest;
            Ok::<_, ColumnError>(u16::from_le_bytes(*bytes))
        };
        let first_lines = lines()?;
        let last_lines = if last == first { first_lines } else { lines()? };
        Ok(Self { first, last, first_lines, last_lines })
    }
}

/// Returns the span of each stream, and the indexes of all rows with the stream, time and line of an earlier row.
/// `rows` must be sorted by stream and time.
pub(crate) fn spans_of(rows: &[Row<'_>]) -> (Vec<Span>, Vec<u32>) {
    let spans = rows.chunk_by(|one, other| one.stream == other.stream).filter_map(Span::of).collect();
    let (mut repeated, mut lines, mut start) = (Vec::new(), Vec::new(), 0);
    for same in rows.chunk_by(|one, other| (one.stream, one.timestamp) == (other.stream, other.timestamp)) {
        if same.len() > 1 {
            lines.clear();
            lines.extend((start..).zip(same).map(|(at, row)| (row.line, at)));
            lines.sort_unstable();
            repeated.extend(lines.windows(2).filter(|pair| pair[0].0 == pair[1].0).map(|pair| pair[1].1));
        }
        start += same.len() as u32;
    }
    repeated.sort_unstable();
    (spans, repeated)
}

/// Returns for each span of a stream the times at which another span may have the same entries. `spans` must be sorted by
/// their first time.
pub(crate) fn shared(spans: &[Span]) -> Vec<Option<RangeInclusive<i64>>> {
    let mut shared = Vec::with_capacity(spans.len());
    // The latest time of all earlier spans, and the lines at this time.
    let mut before: Option<(i64, u16)> = None;
    for span in spans {
        shared.push(before.and_then(|(last, lines)| match last.cmp(&span.first) {
            Ordering::Greater => Some(span.first..=last.min(span.last)),
            Ordering::Equal => (lines & span.first_lines != 0).then_some(last..=last),
            Ordering::Less => None,
        }));
        before = Some(match before {
            Some((last, lines)) if last == span.last => (last, lines | span.last_lines),
            Some((last, lines)) if last > span.last => (last, lines),
            Some(_) | None => (span.last, span.last_lines),
        });
    }
    // The earliest time of all later spans, and the lines at this time.
    let mut after: Option<(i64, u16)> = None;
    for (span, shared) in spans.iter().zip(&mut shared).rev() {
        let range = after.and_then(|(first, lines)| match first.cmp(&span.last) {
            Ordering::Less => Some(first..=span.last),
            Ordering::Equal => (lines & span.last_lines != 0).then_some(first..=first),
            Ordering::Greater => None,
        });
        if let Some(range) = range {
            *shared = Some(match shared.take() {
                Some(other) => *range.start().min(other.start())..=*range.end().max(other.end()),
                None => range,
            });
        }
        after = Some(match after {
            Some((first, lines)) if first == span.first => (first, lines | span.first_lines),
            Some(_) | None => (span.first, span.first_lines),
        });
    }
    shared
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    /// Returns rows with these streams, times and lines, sorted.
    fn sorted<'a>(rows: &'a [(u32, i64, String)]) -> Vec<Row<'a>> {
        let row = |(stream, timestamp, line): &'a (u32, i64, String)| Row {
            stream: *stream,
            timestamp: *timestamp,
            metadata: &[],
            line: line.as_bytes(),
        };
        let mut rows: Vec<Row<'a>> = rows.iter().map(row).collect();
        rows.sort_by_key(|row| (row.stream, row.timestamp));
        rows
    }

    proptest! {
        #[test]
        fn repeated_rows_are_found(rows in vec((0u32..3, 0i64..4, "[ab]{0,2}"), 0..30)) {
            let rows = sorted(&rows);
            let (spans, repeated) = spans_of(&rows);
            let repeats = |at: &usize| {
                rows[..*at].iter().any(|row| {
                    (row.stream, row.timestamp, row.line) == (rows[*at].stream, rows[*at].timestamp, rows[*at].line)
                })
            };
            prop_assert_eq!(repeated.len(), (0..rows.len()).filter(repeats).count());
            let mut left: Vec<_> = (0..).zip(&rows).filter(|(at, _)| !repeated.contains(at)).map(|(_, row)| row).collect();
            left.sort_by_key(|row| (row.stream, row.timestamp, row.line));
            left.dedup_by_key(|row| (row.stream, row.timestamp, row.line));
            prop_assert_eq!(left.len() + repeated.len(), rows.len());
            let mut bytes = Vec::new();
            spans.iter().for_each(|span| span.put(&mut bytes, -3));
            let input = &mut &bytes[..];
            let taken: Vec<Span> = spans.iter().map(|_| Span::take(input, -3).unwrap()).collect();
            prop_assert_eq!((taken, input.is_empty()), (spans, true));
        }

        #[test]
        fn each_entry_of_two_spans_is_at_a_shared_time(blocks in vec(vec((0u32..1, 0i64..12, "[a-d]"), 1..5), 1..6)) {
            let mut blocks: Vec<Vec<Row<'_>>> = blocks.iter().map(|rows| sorted(rows)).collect();
            blocks.sort_by_key(|rows| rows[0].timestamp);
            let spans: Vec<Span> = blocks.iter().map(|rows| Span::of(rows).unwrap()).collect();
            let shared = shared(&spans);
            for (at, rows) in blocks.iter().enumerate() {
                for row in rows {
                    let entry = |other: &Row<'_>| (other.timestamp, other.line) == (row.timestamp, row.line);
                    let mut others = blocks.iter().enumerate().filter(|(other, _)| *other != at);
                    if others.any(|(_, rows)| rows.iter().any(entry)) {
                        prop_assert!(shared[at].as_ref().is_some_and(|range| range.contains(&row.timestamp)));
                    }
                }
            }
        }
    }

    #[test]
    fn spans_without_common_entries_share_no_times() {
        let span = |first, last, lines| Span { first, last, first_lines: lines, last_lines: lines };
        assert_eq!(shared(&[span(1, 3, 1), span(4, 6, 1), span(6, 9, 2)]), [None, None, None]);
        assert_eq!(shared(&[span(1, 4, 1), span(4, 6, 1)]), [Some(4..=4), Some(4..=4)]);
        assert_eq!(shared(&[span(1, 9, 1), span(4, 6, 1)]), [Some(4..=9), Some(4..=6)]);
    }
}
