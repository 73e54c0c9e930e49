//! Finds the streams and times in which several nodes scan entries. If holders share the segments of an origin, most streams
//! are on all nodes, but at the same time only where one segment ends and the next begins. Needs message version 6.

use std::collections::BTreeSet;

use logmesh_protocol::time::{TimeRange, Timestamp};
use serde::{Deserialize, Serialize};

/// A time in which a node may have entries of a stream. The spans of one node do not overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Span {
    /// The result of [`logmesh_logql::Repeated::hash_of_stream`].
    pub(crate) stream: u64,
    pub(crate) first: Timestamp,
    pub(crate) last: Timestamp,
}

/// Where several nodes may have the same entry.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Shared {
    /// The hashes of the streams, in ascending order.
    pub(crate) streams: Vec<u64>,
    /// Ascending ranges that do not overlap. At most [`RANGES_MAX`].
    pub(crate) ranges: Vec<TimeRange>,
}

impl Span {
    /// Joins the spans of one node that overlap. If more than [`SPANS_MAX`] remain, joins all of each stream.
    pub(crate) fn join(spans: &mut Vec<Self>) {
        spans.sort_unstable();
        for fills_gaps in [false, true] {
            spans.dedup_by(|next, span| {
                let joins = next.stream == span.stream && (fills_gaps || next.first <= span.last);
                span.last = if joins { span.last.max(next.last) } else { span.last };
                joins
            });
            if spans.len() <= SPANS_MAX {
                return;
            }
        }
    }
}

impl Shared {
    /// Returns where the spans of all nodes overlap.
    pub(crate) fn of(mut spans: Vec<Span>) -> Self {
        spans.sort_unstable();
        let (mut streams, mut overlaps) = (BTreeSet::new(), Vec::new());
        for same in spans.chunk_by(|one, other| one.stream == other.stream) {
            let mut covered = same[0].last;
            for span in &same[1..] {
                if span.first <= covered {
                    streams.insert(span.stream);
                    let end = Timestamp::from_nanos(span.last.min(covered).as_nanos().saturating_add(1));
                    overlaps.push(TimeRange { start: span.first, end });
                }
                covered = covered.max(span.last);
            }
        }
        Self { streams: streams.into_iter().collect(), ranges: joined(overlaps) }
    }
}

/// Joins ranges that overlap, and then those with the smallest gaps.
fn joined(mut ranges: Vec<TimeRange>) -> Vec<TimeRange> {
    ranges.sort_unstable_by_key(|range| range.start);
    let mut gap = 0i64;
    loop {
        ranges.dedup_by(|next, range| {
            let joins = next.start.as_nanos() <= range.end.as_nanos().saturating_add(gap);
            range.end = if joins { range.end.max(next.end) } else { range.end };
            joins
        });
        if ranges.len() <= RANGES_MAX {
            return ranges;
        }
        gap = gap.saturating_mul(2).max(1);
    }
}

/// Number of spans above which a node returns only one for each stream. They take 2.4 MB.
pub(crate) const SPANS_MAX: usize = 100_000;
/// Maximum ranges to compare, because a node reads each on its own. A guess.
const RANGES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn exactly_the_streams_and_times_of_several_nodes_are_shared(nodes in vec(vec((0u64..3, 0i64..40, 0i64..6), 0..8), 0..4)) {
            let at = Timestamp::from_nanos;
            let span = |(stream, first, more): &(u64, i64, i64)| Span { stream: *stream, first: at(*first), last: at(first + more) };
            let mut spans: Vec<Vec<Span>> = nodes.iter().map(|spans| spans.iter().map(span).collect()).collect();
            spans.iter_mut().for_each(Span::join);
            let shared = Shared::of(spans.concat());
            let is_shared = |stream: u64, time: i64| {
                let has = |(of, first, more): &(u64, i64, i64)| *of == stream && (*first..=first + more).contains(&time);
                nodes.iter().filter(|spans| spans.iter().any(has)).count() > 1
            };
            let streams: Vec<u64> = (0..3).filter(|stream| (0..50).any(|time| is_shared(*stream, time))).collect();
            prop_assert_eq!(&shared.streams, &streams);
            for time in 0..50 {
                let ranges = shared.ranges.iter().filter(|range| range.contains(at(time))).count();
                prop_assert_eq!(ranges, usize::from((0..3).any(|stream| is_shared(stream, time))));
            }
        }
    }

    #[test]
    fn many_overlaps_are_covered_by_few_ranges() {
        let times = (0..3 * RANGES_MAX as i64).map(|at| Timestamp::from_nanos(at * at));
        let shared =
            Shared::of(times.clone().flat_map(|time| [Span { stream: 1, first: time, last: time }; 2]).collect());
        assert!(shared.ranges.len() <= RANGES_MAX);
        assert!(times.into_iter().all(|time| shared.ranges.iter().any(|range| range.contains(time))));
    }
}
