//! Uses the index of a period to find the extents that a scan needs, and to count the entries of the others.

mod counter;
mod counts;
mod heads;
mod meeting;

use std::cell::LazyCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, Rows};
use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::time::Timestamp;
use parking_lot::Mutex;

use self::counter::Counter;
use crate::catalog::Times;
use crate::contents::Narrowed;
use crate::period::Period;
use crate::scan::counted::Counted;
use crate::scan::outcome::Findings;
use crate::scan::plan::Planner;
use crate::scan::suspects::meets;
use crate::tally::needs_levels;
use crate::ticks::Ticks;
use crate::window_index::{Bin, Bins, PAGE_ITEMS, WindowIndex};

/// The answer of the index of a period.
#[derive(Default)]
pub(super) struct Narrowing {
    /// The segments in which it has ruled out extents, with those that the scan must still plan.
    pub(super) segments: Vec<(SegmentId, Narrowed)>,
    /// The segments that the scan need not plan at all. Sorted.
    pub(super) done: Vec<SegmentId>,
    /// See [`Planner::times`].
    pub(super) times: Vec<(SegmentId, (i64, i64))>,
    /// See [`Planner::compared`].
    pub(super) compared: Vec<(SegmentId, Ticks)>,
    /// The counts of the other extents.
    pub(super) rows: Vec<Rows>,
    pub(super) findings: Findings,
}

/// Narrows the periods of one scan. Threads can share it.
pub(super) struct Narrower<'a> {
    planner: &'a Planner<'a>,
    /// How the query counts entries, if it needs nothing else of them.
    counting: Option<&'a dyn Counting>,
    /// Adds up the counts of extents, if the receiver takes their sums.
    counted: Option<&'a Counted<'a>>,
    /// Most streams also have entries in the next hour, but too few in the next day. Each thread takes one of these maps.
    known: Mutex<Vec<Known>>,
}

/// Streams by their canonical labels, and the size of these. `None` if they do not match.
type Known = (HashMap<Box<[u8]>, Option<Arc<Labels>>, RandomState>, usize);

/// The times of the entries that a scan has in a period besides those in its index.
type Others<'a> = LazyCell<Ticks, Box<dyn FnOnce() -> Ticks + 'a>>;

/// The matching streams of a period.
#[derive(Default)]
struct Matched {
    numbers: Vec<u32>,
    labels: Vec<Arc<Labels>>,
    /// The times at which several blocks may have the same entry of one.
    shared: Ticks,
}

impl<'a> Narrower<'a> {
    /// `is_unordered` tells whether the receiver of the scan takes rows in any order.
    pub(super) fn new(planner: &'a Planner<'a>, counted: Option<&'a Counted<'a>>, is_unordered: bool) -> Self {
        let request = planner.request;
        let may_count = is_unordered && !request.needs_text() && request.suspects.is_none();
        let counting = request.counting.filter(|counting| may_count && !counting.needs_ends());
        Self { planner, counting, counted: counted.filter(|_| is_unordered), known: Mutex::default() }
    }

    /// Returns `None` if the period of these segments has no usable index.
    pub(super) fn narrow(&self, period: Period, segments: &[SegmentId]) -> Option<Narrowing> {
        let Planner { view, request, skipper, .. } = self.planner;
        let (mut index, mut found) = (view.window_index(period, request.tenant)?, Narrowing::default());
        let cover = &index.cover;
        // Most hours of a month lack a pod. The batches of a partly requested segment must still be compared with the held ones.
        if index.lacks(request.required) && segments.iter().all(|it| cover.has(it) && self.planner.only(it).is_none()) {
            return Some(Narrowing { done: segments.to_vec(), ..found });
        }
        let mut sorted = segments.to_vec();
        sorted.sort_unstable();
        let is_requested =
            Vec::from_iter(cover.segments.iter().map(|it| cover.has(it) && sorted.binary_search(it).is_ok()));
        let mut needed = Vec::from_iter(cover.extents.iter().map(|extent| {
            let (first, last) = (extent.first, extent.last);
            is_requested[extent.segment as usize]
                && extent.times().overlaps(&request.range)
                && self.planner.needs_any((first, last))
        }));
        let condition = request.condition.filter(|_| request.uses_filters && needed.contains(&true));
        let meeting = condition.and_then(|condition| meeting::streams(&index, condition));
        let unindexed = Vec::from_iter(segments.iter().filter(|segment| !cover.has(segment)));
        let others: &Others<'_> = &LazyCell::new(Box::new(|| {
            let units = unindexed.iter().flat_map(|segment| self.planner.units_of(segment));
            units.fold(0, |all, unit| all | period.ticks(Times { first: unit.first, last: unit.last }))
        }));
        let matched = self.by_labels(&mut index, (others, meeting.as_deref()), &mut needed, &mut found)?;
        let (cover, shared) = (&index.cover, matched.as_ref().map_or(index.shared(), |matched| matched.shared));
        if let Some(counted) = self.counted.filter(|_| needed.contains(&true)) {
            let is_countable = |at: usize| self.is_countable(&index, at, shared | **others);
            counts::add((self.planner, counted), &index, is_countable, &mut needed, &mut found)?;
        }
        if request.counting.is_some() && needed.contains(&true) {
            let covered = cover.segments.iter().filter(|it| cover.has(it));
            found.compared.extend(covered.map(|segment| (*segment, period.half_minutes(shared, segment.window))));
        }
        let streams = matched.map(|matched| matched.numbers);
        let mut sliced = BTreeMap::new();
        if needed.contains(&true) && (streams.is_some() || !skipper.is_empty()) {
            sliced.extend(index.sliced());
            sliced.retain(|at, _| needed[*at] && self.is_whole(&cover.id(&cover.extents[*at])));
            streams.iter().for_each(|streams| sliced.values_mut().for_each(|sliced| sliced.keep_streams(streams)));
            if skipper.has_id() || !skipper.is_empty() && meeting.is_none() {
                heads::rule_out(self.planner, &index, (&mut needed, &mut sliced), &mut found.findings)?;
            }
            sliced.retain(|_, sliced| sliced.are_few());
        }
        let Times { first: start, last: end } = period.times();
        for same in
            cover.extents.chunk_by(|one, other| one.segment == other.segment).filter(|_| request.counting.is_none())
        {
            let times = same.iter().fold((end, start), |(first, last), it| (first.min(it.first), last.max(it.last)));
            found.times.push((cover.id(&same[0]).segment, (times.0.max(start), times.1.min(end))));
        }
        found.segments = Narrowed::with_slices(cover, &needed, sliced);
        let is_done = |(segment, Narrowed { held, needed }): &mut (SegmentId, Narrowed)| {
            needed.is_empty() && self.planner.only(segment).is_none_or(|only| held.is_superset(only))
        };
        found.done.extend(found.segments.extract_if(.., is_done).map(|(segment, _)| segment));
        found.times.retain(|(segment, _)| cover.has(segment) && found.done.binary_search(segment).is_err());
        Some(found)
    }

    /// Counts entries, from the rollups if possible, and rules out extents. Returns the matching streams if it has looked at them.
    /// Only the `meeting` streams can meet the condition of the scan.
    fn by_labels(
        &self,
        index: &mut WindowIndex<'_>,
        (others, meeting): (&Others<'_>, Option<&[u32]>),
        needed: &mut [bool],
        found: &mut Narrowing,
    ) -> Option<Option<Matched>> {
        let (request, mut counted) = (self.planner.request, self.counting.map(|_| others));
        let is_needed = needed.contains(&true) && meeting.is_none_or(|meeting| !meeting.is_empty());
        let mut candidates = if is_needed { index.candidates(request.required)? } else { Vec::new() };
        if let Some(meeting) = meeting {
            candidates = meeting.iter().copied().filter(|stream| candidates.binary_search(stream).is_ok()).collect();
        }
        if counted.is_some() && candidates.len() > FEW_STREAMS_MAX.min(index.stream_count as usize / FEW_PARTS) {
            let by_rollups = |index: &WindowIndex<'_>| {
                let matched = self.matched(index, &index.candidates(request.required)?)?;
                found.findings.details.has_rollups = !matched.numbers.is_empty();
                self.by_streams(index, (counted.take(), &matched), needed, found)
            };
            index.with_rollups(|name| request.needs_in_rollups(name), by_rollups).unwrap_or(Some(()))?;
        }
        if candidates.is_empty() || !needed.contains(&true) {
            needed.fill(false);
        } else if counted.is_none() && request.suspects.is_none() && are_slices_enough(index, &candidates) {
            return Some(Some(Matched { numbers: candidates, labels: Vec::new(), shared: index.shared() }));
        } else if counted.is_some() || request.suspects.is_some() || self.is_selective(index, &candidates)? {
            let matched = self.matched(index, &candidates)?;
            return self.by_streams(index, (counted, &matched), needed, found).map(|()| Some(matched));
        }
        Some(None)
    }

    /// Whether the scan reads all batches of an extent.
    fn is_whole(&self, id: &ExtentId) -> bool {
        self.planner.only(&id.segment).is_none_or(|only| only.is_superset(&id.seqs()))
    }

    /// Guesses from the first streams whether the selector excludes enough to be worth a look at all of them.
    fn is_selective(&self, index: &WindowIndex<'_>, candidates: &[u32]) -> Option<bool> {
        let first = &candidates[..candidates.len().min(PAGE_ITEMS as usize)];
        let are_few = candidates.len() * FEW_PARTS <= index.stream_count as usize;
        // An id rules out more, and costs less.
        Some(
            are_few
                || !self.planner.skipper.has_id()
                    && self.matched(index, first)?.numbers.len() * FEW_PARTS <= first.len(),
        )
    }

    fn matched(&self, index: &WindowIndex<'_>, candidates: &[u32]) -> Option<Matched> {
        let (request, mut matched) = (self.planner.request, Matched::default());
        let (within, (mut known, mut bytes)) =
            (index.within(&request.range), self.known.lock().pop().unwrap_or_default());
        index.streams(candidates, |number, stream| {
            let decode = || Some(Some(Labels::from_bytes(stream.labels).ok()?).filter(request.matches).map(Arc::new));
            let labels = if stream.active & within == 0 {
                None
            } else if index.period.is_day {
                decode()?
            } else if let Some(labels) = known.get(stream.labels) {
                labels.clone()
            } else {
                bytes += stream.labels.len();
                known.entry(stream.labels.into()).or_insert(decode()?).clone()
            };
            if let Some(labels) = labels {
                matched.numbers.push(number);
                matched.labels.push(labels);
                matched.shared |= stream.shared;
            }
            Some(())
        })?;
        self.known.lock().extend((bytes <= KNOWN_BYTES_MAX).then_some((known, bytes)));
        Some(matched)
    }

    /// Rules out the extents that have no matching stream. Given the other entries of the scan, also those whose entries it counts.
    fn by_streams(
        &self,
        index: &WindowIndex<'_>,
        (others, matched): (Option<&Others<'_>>, &Matched),
        needed: &mut [bool],
        found: &mut Narrowing,
    ) -> Option<()> {
        let bins = index.bins()?;
        let mut counter = others.and_then(|others| self.counter(index, (others, matched), &bins, needed));
        let needs_sizes = counter.is_some() && self.counting.is_some_and(Counting::needs_lengths);
        let sizes = if needs_sizes { index.sizes(&matched.numbers)? } else { Vec::new() };
        let mut is_filled = vec![false; bins.bins.len()];
        // A member of a mesh needs only the segments of some origins, which are neighbours.
        let is_needed = |bin: &Bin| needed[bin.extent as usize];
        let start = bins.bins.iter().position(is_needed).filter(|_| !needs_sizes).unwrap_or(0) as u32;
        let end = bins.bins.iter().rposition(is_needed).map_or(0, |last| last + 1);
        index.counts(&matched.numbers, end..bins.bins.len(), |at, counts| {
            let counts = &counts[counts.partition_point(|(bin, _)| *bin < start)..];
            let own = counts.iter().map(|(bin, _)| *bin as usize);
            match self.planner.request.suspects.map(|suspects| suspects.of(&matched.labels[at])) {
                Some(suspects) => own.for_each(|bin| {
                    let Times { first, last } = index.times_of(&bins.bins[bin]);
                    is_filled[bin] |= meets(suspects, first, last);
                }),
                None => own.for_each(|bin| is_filled[bin] = true),
            }
            counter.take_if(|counter| {
                counter.add(&matched.labels[at], counts, sizes.get(at).map(Vec::as_slice)).is_none()
            });
            Some(())
        })?;
        let mut remains = vec![false; needed.len()];
        bins.bins.iter().zip(is_filled).for_each(|(bin, is_filled)| remains[bin.extent as usize] |= is_filled);
        let Findings { outcome, details, .. } = &mut found.findings;
        for (extent, blocks) in bins.blocks.iter().map(|(extent, blocks)| (*extent as usize, u64::from(*blocks))) {
            if needed[extent] && !remains[extent] {
                outcome.blocks_skipped += blocks;
                details.skipped_by_streams += blocks;
            } else if counter.as_ref().is_some_and(|counter| counter.extents[extent]) {
                details.blocks_counted += blocks;
                remains[extent] = false;
            }
        }
        needed.iter_mut().zip(remains).for_each(|(is_needed, remains)| *is_needed &= remains);
        found.rows.extend(counter.into_iter().flat_map(Counter::finish));
        outcome.rows_scanned = found.rows.iter().flat_map(|rows| &rows.counts).copied().map(u64::from).sum();
        outcome.bytes_scanned = outcome.rows_scanned * bins.mean_line_bytes;
        Some(())
    }

    /// Returns a counter for the needed extents that are countable.
    fn counter(
        &self,
        index: &WindowIndex<'_>,
        (others, matched): (&Others<'_>, &Matched),
        bins: &Bins,
        needed: &[bool],
    ) -> Option<Counter> {
        let (planner, counting) = (self.planner, self.counting?);
        let needs_levels = needs_levels(counting, Some((&bins.levels, &bins.other_names)), &matched.labels)?;
        let is_counted =
            |(at, is_needed): (usize, &bool)| *is_needed && self.is_countable(index, at, matched.shared | **others);
        let extents = needed.iter().enumerate().map(is_counted);
        Some(Counter::new(index, bins, extents.collect(), (counting, planner.request.range), needs_levels))
    }

    /// Whether the scan reads all batches of an extent, and none has deleted or repeated entries. Equal entries have equal times,
    /// so the scan compares all extents of the times `shared` with each other.
    fn is_countable(&self, index: &WindowIndex<'_>, at: usize, shared: Ticks) -> bool {
        let extent = &index.cover.extents[at];
        let (id, [first, last]) = (index.cover.id(extent), [extent.first, extent.last].map(Timestamp::from_nanos));
        index.period.ticks(extent.times()) & shared == 0
            && self.is_whole(&id)
            && !self.planner.may_hide(&id.segment, first, last)
    }
}

/// Whether the labels and counts of these streams would cost more reads than they save. The only extent of a period has all its
/// streams, and neighbours share a slice.
fn are_slices_enough(index: &WindowIndex<'_>, candidates: &[u32]) -> bool {
    let span = candidates.last().zip(candidates.first()).map_or(0, |(last, first)| (last - first) as usize);
    index.cover.extents.len() == 1 && span * FEW_PARTS <= index.stream_count as usize
}

/// A selector of more than one in this many streams rules out hardly any extent. A guess.
const FEW_PARTS: usize = 8;
/// Maximum labels of a condition that are looked up. Any stream may have the others.
const LABELS_MAX: usize = 64;
/// Maximum size of the labels that a thread remembers from one hour to the next.
const KNOWN_BYTES_MAX: usize = 2 << 20;
/// Maximum streams that are counted one by one although they have rollups. A coordinator saves a scan if it knows them.
const FEW_STREAMS_MAX: usize = 128;
