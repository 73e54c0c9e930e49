//! Removes entries that a window contains several times, because clients send records again if they do not know whether
//! a push succeeded. Compares only rows at times at which several units have rows of the same stream.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use logmesh_base::record::Labels;
use logmesh_base::rows::Rows;
use logmesh_blocks::RowSet;
use twox_hash::XxHash3_64;

use crate::catalog::{ByStream, address};
use crate::scan::plan::{Shared, Source, Unit};
use crate::spans::{Span, shared};

/// The rows of a unit.
#[derive(Default)]
pub(crate) struct Read {
    pub(crate) rows: Rows,
    /// The rows that another unit may contain, too, and a hash of the stream, time, metadata and line of each.
    pub(crate) keys: Vec<(usize, u64)>,
    /// The places of the rows in their block, if they are single rows of a searchable one.
    pub(crate) selected: Option<RowSet>,
}

/// Computes the keys of entries.
pub(crate) struct Keys(u64);

/// Computes the keys of a stream's entries.
#[derive(Clone, Copy)]
pub(crate) struct StreamKeys(u64);

impl Keys {
    pub(crate) fn new() -> Self {
        // Random, so that clients cannot choose lines with equal keys. Scans share it, because the store remembers keys.
        static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0));
        Self(*SEED)
    }

    /// `labels` are the canonical bytes of the stream's labels.
    pub(crate) fn of_stream(&self, labels: &[u8]) -> StreamKeys {
        StreamKeys(XxHash3_64::oneshot_with_seed(self.0, labels))
    }
}

impl StreamKeys {
    /// `metadata` is a result of [`ScanRequest::metadata_key`](crate::ScanRequest::metadata_key).
    pub(crate) fn key(self, time: i64, metadata: u64, line: &[u8]) -> u64 {
        let head = [time.to_le_bytes(), metadata.to_le_bytes()];
        XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot_with_seed(self.0, head.as_flattened()), line)
    }
}

/// A span, and the indexes of its block and stream. `None` for rows that were read before the blocks.
type PlacedSpan = (Span, Option<(usize, usize)>);

/// Recognises entries of a window that were read before.
#[derive(Default)]
pub(crate) struct Repeats {
    /// The keys of all rows so far that other units may contain.
    keys: HashSet<u64, foldhash::fast::RandomState>,
    /// The times of the rows from [`Repeats::add_times`], by stream.
    spans: HashMap<Arc<Labels>, (Span, Vec<i64>), foldhash::fast::RandomState>,
    /// The number of these rows. Beyond [`KEYS_MAX`], only their spans are complete.
    time_count: usize,
}

impl Repeats {
    /// Remembers the times of rows, before [`Repeats::find_shared`] compares them with those of blocks.
    pub(crate) fn add_times(&mut self, rows: &Rows) {
        self.time_count += rows.len();
        for stream in &rows.streams {
            let times = &rows.timestamps[stream.rows.clone()];
            let (Some(first), Some(last)) = (times.first(), times.last()) else { continue };
            let (first, last) = (first.as_nanos(), last.as_nanos());
            let (known, all) =
                self.spans.entry(stream.labels.clone()).or_insert((Span::unknown(first, last), Vec::new()));
            *known = Span::unknown(known.first.min(first), known.last.max(last));
            if self.time_count <= KEYS_MAX {
                all.extend(times.iter().map(|time| time.as_nanos()));
            }
        }
    }

    /// Returns the times of a stream's rows from [`Repeats::add_times`].
    pub(crate) fn times_of(&self, labels: &Labels) -> Option<RangeInclusive<i64>> {
        self.spans.get(labels).map(|(span, _)| span.first..=span.last)
    }

    /// Returns each of these times that is in `range`, unless the rows were too many. Call [`Repeats::find_shared`] first.
    pub(crate) fn times_within(&self, labels: &Labels, range: &RangeInclusive<i64>) -> Option<&[i64]> {
        let times = self.spans.get(labels).map_or(&[][..], |(_, times)| times);
        let times = &times[times.partition_point(|time| time < range.start())..];
        (self.time_count <= KEYS_MAX).then(|| &times[..times.partition_point(|time| time <= range.end())])
    }

    /// Returns whether a row with this key was read.
    pub(crate) fn has_seen(&self, key: u64) -> bool {
        self.keys.contains(&key)
    }

    /// Removes the rows that were read before. Returns `None` if none is left.
    pub(crate) fn remove(&mut self, read: Read) -> Option<Rows> {
        let Read { rows, keys, .. } = read;
        if keys.is_empty() {
            return Some(rows);
        }
        if self.keys.len() + keys.len() > KEYS_MAX {
            self.keys.clear();
        }
        self.keys.reserve(keys.len());
        let repeated: BTreeSet<usize> =
            keys.into_iter().filter(|(_, key)| !self.keys.insert(*key)).map(|(row, _)| row).collect();
        if repeated.is_empty() {
            return Some(rows);
        }
        Some(rows.without(&repeated)).filter(|rows| !rows.is_empty())
    }

    /// Finds the times at which these blocks may have the same entries as each other or as earlier rows.
    pub(crate) fn find_shared(&mut self, blocks: &mut [Unit]) {
        let mut streams = self.overlapping(blocks);
        if streams.is_empty() {
            return;
        }
        self.spans.values_mut().for_each(|(_, times)| times.sort());
        for_each_span(blocks, |labels, span, place| {
            streams.entry(address(labels)).and_modify(|spans| spans.push((span, Some(place))));
        });
        let mut found = Vec::new();
        for spans in streams.values_mut() {
            spans.sort_unstable_by_key(|(span, _)| span.first);
            let times = shared(&spans.iter().map(|(span, _)| *span).collect::<Vec<_>>());
            let blocks = spans.iter().zip(times).filter_map(|((_, place), times)| Some(((*place)?, times?)));
            found.extend(blocks.map(|((at, stream), times)| (at, Shared { stream, times })));
        }
        found.sort_unstable_by_key(|(_, shared)| shared.stream);
        for (at, shared) in found {
            blocks[at].shared.push(shared);
        }
    }

    /// Returns the streams whose spans may overlap, each with the span of its earlier rows. In most streams, each span
    /// begins after the previous one has ended.
    fn overlapping(&self, blocks: &[Unit]) -> ByStream<Vec<PlacedSpan>> {
        let (mut ends, mut overlapping) = (ByStream::default(), ByStream::default());
        for_each_span(blocks, |labels, span, _| match ends.insert(address(labels), span.last) {
            None => {
                overlapping.extend(self.spans.get(labels).map(|(earlier, _)| (address(labels), vec![(*earlier, None)])))
            }
            Some(end) if end >= span.first => _ = overlapping.entry(address(labels)).or_default(),
            Some(_) => {}
        });
        overlapping
    }
}

/// Calls `visit` for each matching stream of the blocks that may have repeats, with its span and the indexes of both.
fn for_each_span(blocks: &[Unit], mut visit: impl FnMut(&Arc<Labels>, Span, (usize, usize))) {
    for (at, unit) in blocks.iter().enumerate().filter(|(_, unit)| !unit.is_distinct) {
        let Source::Block(chosen, block) = &unit.source else { continue };
        let entry = &chosen.listed.filed.header.blocks[*block];
        for (stream, labels) in chosen.matching(entry).enumerate() {
            labels.into_iter().for_each(|labels| visit(labels, entry.span(stream), (at, stream)));
        }
    }
}

/// Maximum number of remembered keys. If there are more, entries that clients sent twice may count twice. A guess: several
/// times the number of entries that are not sealed yet.
const KEYS_MAX: usize = 4 << 20;
