//! Scans: return the rows of selected streams within a time range, each once, from sealed blocks and the tail.
//!
//! A scan reads a view: either a snapshot, so that a concurrent seal neither hides nor duplicates rows, or extents of
//! objects. To save work, it checks headers before it reads blocks, and timestamps before it decompresses lines. All cores
//! read blocks at the same time. A scan never returns rows with unverified bytes.

mod accepted;
mod combine;
mod compared;
mod counted;
mod details;
mod distinct;
mod filter;
mod hidden;
mod in_order;
mod list;
mod narrow;
mod news;
mod objects;
mod outcome;
mod overlaps;
mod pick;
mod plan;
mod read;
mod repeats;
mod search;
mod select;
mod sieve;
mod skip;
mod sums;
mod suspects;
mod texts;
mod totals;
mod unsealed;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use logmesh_base::condition::Condition;
use logmesh_base::moved::MOVED_LABELS;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, LineTest, LineText, Rows};
use logmesh_base::segment::SegmentId;
use logmesh_base::selection::Required;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use twox_hash::XxHash3_64;

use crate::db::View;
use crate::error::ReadError;
use crate::period::Period;
pub use crate::scan::accepted::{AcceptedSink, Page, Portion, Unread};
pub(crate) use crate::scan::accepted::{portions, scan_accepted};
use crate::scan::counted::Counted;
pub use crate::scan::details::ScanDetails;
use crate::scan::filter::LineFilter;
use crate::scan::hidden::KnownHidden;
pub use crate::scan::hidden::{Hiding, Needed};
use crate::scan::in_order::{ALONE, ALONE_FOR_FEW, Pace, in_order};
pub use crate::scan::list::StreamRequest;
pub(crate) use crate::scan::list::{batches, spans_of_batches, streams};
use crate::scan::narrow::Narrower;
pub(crate) use crate::scan::news::news;
pub use crate::scan::news::{News, NewsRequest};
use crate::scan::outcome::Findings;
pub use crate::scan::outcome::ScanOutcome;
use crate::scan::overlaps::Overlaps;
use crate::scan::plan::{Planner, Source, Unit, ordered};
use crate::scan::read::Reader;
use crate::scan::repeats::{Read, Repeats};
use crate::scan::sums::{Summed, sum_up};
pub use crate::scan::suspects::Suspects;
pub use crate::scan::texts::TextRequest;
pub(crate) use crate::scan::texts::label_texts;
use crate::scan::unsealed::KnownKeys;

/// What to scan for.
#[derive(Clone)]
pub struct ScanRequest<'a> {
    /// The tenant of the records.
    pub tenant: &'a str,
    /// The time range of the records.
    pub range: TimeRange,
    /// The segments to scan. Segments that the store does not have are ignored.
    pub segments: &'a [SegmentId],
    /// Restricts the scan of each segment in this map to the given batches. Reports given batches that are missing as
    /// damaged. Segments that are not in the map are scanned completely.
    pub only: Option<&'a BTreeMap<SegmentId, SeqSet>>,
    /// Returns whether to include a stream. The results are cached.
    pub matches: &'a (dyn Fn(&Labels) -> bool + Sync),
    /// Labels that all matching streams have. They allow the scan to skip other streams.
    pub required: &'a [Required],
    /// Only lines that pass all these tests are returned.
    pub tests: &'a [LineTest<'a>],
    /// The scan may leave out entries that do not meet this condition.
    pub condition: Option<&'a Condition>,
    /// Whether to skip blocks whose index excludes the tests or the condition. All streams of a block share its index, so
    /// [`ScanOutcome::bytes_scanned`] then also depends on the text of streams that do not match.
    pub uses_filters: bool,
    /// Whether to consult the indexes of windows. For a single extent, that costs more than its header.
    pub uses_window_indexes: bool,
    /// Whether to return the newest blocks first.
    pub newest_first: bool,
    /// Returns the time from which on, in the order of the scan, the caller needs no more rows. The scan may leave them out.
    pub bound: &'a (dyn Fn() -> Option<Timestamp> + Sync),
    /// Which text of the lines to return. Reading less saves time.
    pub lines: LineText<'a>,
    /// For queries that count entries. The scan then returns entries once that clients have sent several times, and may
    /// combine rows (see [`Rows::counts`]).
    pub counting: Option<&'a dyn Counting>,
    /// Returns whether the caller depends on a label, in any of its functions here or later. A scan that counts may add up
    /// streams that differ only in other labels, and leave these out. It then sets [`ScanDetails::has_rollups`].
    pub needs_label: &'a (dyn Fn(&str) -> bool + Sync),
    /// Returns a hash of the metadata that distinguishes entries with the same stream, time and line, or 0 if there is no
    /// such metadata. It may ignore only the order of the pairs, and names that begin with `detected_level`. Only scans
    /// that count entries use it. The store remembers its results, so these scans must all have the same.
    pub metadata_key: fn(&[u8]) -> u64,
    /// The scan may leave out the rows at other times than those of these footprints. With [`LineText::Lengths`], it may also
    /// leave out lengths and metadata.
    pub suspects: Option<&'a dyn Suspects>,
    /// Whether the scan may return just the time of one row of each stream in a block. It must have no tests then.
    pub needs_only_streams: bool,
    /// The deletions of the tenant. The scan leaves their records out.
    pub hiding: Option<&'a dyn Hiding>,
    /// Returns whether to end the scan. Its rows are incomplete then.
    pub is_cancelled: &'a (dyn Fn() -> bool + Sync),
    /// The scan ends when [`ScanOutcome::bytes_scanned`] exceeds this. Its rows are incomplete then.
    pub bytes_max: u64,
    /// Receives the details of the scan when it ends.
    pub explain: &'a (dyn Fn(ScanDetails) + Sync),
}

impl<'a> ScanRequest<'a> {
    /// Returns a request for all lines of a tenant in these segments and this time range.
    pub fn new(tenant: &'a str, range: TimeRange, segments: &'a [SegmentId]) -> Self {
        Self {
            tenant,
            range,
            segments,
            only: None,
            matches: &|_| true,
            required: &[],
            tests: &[],
            condition: None,
            uses_filters: true,
            uses_window_indexes: true,
            newest_first: false,
            bound: &|| None,
            lines: LineText::Lines,
            counting: None,
            needs_label: &|_| true,
            metadata_key: |metadata| if metadata.is_empty() { 0 } else { XxHash3_64::oneshot(metadata) },
            suspects: None,
            needs_only_streams: false,
            hiding: None,
            is_cancelled: &|| false,
            bytes_max: u64::MAX,
            explain: &|_| {},
        }
    }

    /// Whether the scan tests or returns any text of lines.
    fn needs_text(&self) -> bool {
        !self.tests.is_empty() || !matches!(self.lines, LineText::Lengths)
    }

    /// Whether rollups must have a label to serve the scan.
    fn needs_in_rollups(&self, name: &str) -> bool {
        name == MOVED_LABELS || (self.needs_label)(name)
    }

    /// Returns a test for the times before the present [`ScanRequest::bound`].
    fn needed_times(&self) -> impl Fn(i64) -> bool + use<> {
        let (bound, newest_first) = ((self.bound)().map(Timestamp::as_nanos), self.newest_first);
        move |time| bound.is_none_or(|bound| if newest_first { time > bound } else { time < bound })
    }

    /// Breaks if the scan is cancelled or has exceeded its limit.
    fn check(&self, findings: &Findings) -> ControlFlow<()> {
        let ends = (self.is_cancelled)() || findings.outcome.bytes_scanned > self.bytes_max;
        if ends { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Some rows of a scan, and its progress.
#[derive(Clone, Debug)]
pub struct Scanned {
    /// The rows. Never empty.
    pub rows: Rows,
    /// If the scan returns the newest rows first, all remaining rows have at most this timestamp. Otherwise, they have
    /// at least this timestamp. The caller can use this to stop early.
    pub rest: Timestamp,
}

/// What scans remember about blocks, so that later scans need not read their lines again.
#[derive(Default)]
pub(crate) struct ScanCaches {
    overlaps: Overlaps,
    keys: KnownKeys,
    hidden: KnownHidden,
}

/// Receives rows on the thread that has read them.
type Unordered<'a> = dyn Fn(Rows) -> ControlFlow<()> + Sync + 'a;

/// Passes the rows that match `request` to `sink`. If `unordered` is given, it receives all rows that need no comparison
/// with other rows.
pub(crate) fn scan(
    view: &View<'_>,
    caches: &ScanCaches,
    request: &ScanRequest<'_>,
    unordered: Option<&Unordered<'_>>,
    sink: &mut dyn FnMut(Scanned) -> ControlFlow<()>,
) -> Result<ScanOutcome, ReadError> {
    let began = Instant::now();
    let filter = LineFilter::new(request.tests);
    let planner = Planner::new(view, caches, request, &filter);
    let (reader, counted) = (Reader::new(&planner), Counted::new(&planner));
    let mut scan = Scan {
        request,
        planner: &planner,
        counted: counted.as_ref(),
        reader,
        unordered,
        sink,
        findings: Findings::default(),
    };
    let _ = scan.run(&ordered(request.segments, &request.range, request.newest_first));
    (request.explain)(ScanDetails { total: began.elapsed(), ..std::mem::take(&mut scan.findings.details) });
    Ok(scan.findings.finish())
}

/// A running scan.
struct Scan<'a> {
    request: &'a ScanRequest<'a>,
    planner: &'a Planner<'a>,
    counted: Option<&'a Counted<'a>>,
    reader: Reader<'a>,
    unordered: Option<&'a Unordered<'a>>,
    sink: &'a mut dyn FnMut(Scanned) -> ControlFlow<()>,
    findings: Findings,
}

impl Scan<'_> {
    fn run(&mut self, mut later: &[SegmentId]) -> ControlFlow<()> {
        let narrower = Narrower::new(self.planner, self.counted, self.unordered.is_some());
        // The first rounds are short, because many queries end after their first rows.
        let mut units_min = if self.unordered.is_some() { ROUND_UNITS } else { 1 };
        while !later.is_empty() {
            let mut rest = &self.narrow(&narrower, &mut later, units_min)?[..];
            if rest.is_empty() {
                units_min = ROUND_UNITS.min(4 * units_min);
            }
            while !rest.is_empty() {
                let units = self.planner.plan_windows(&mut rest, units_min, &mut self.findings);
                if (self.request.is_cancelled)() {
                    return ControlFlow::Break(());
                }
                self.round(units, rest.first().or(later.first()).map(|next| self.planner.bounds(next)))?;
                units_min = ROUND_UNITS.min(4 * units_min);
            }
        }
        ControlFlow::Continue(())
    }

    /// Takes whole periods from the front of `later`, until `count` windows have an index. Consults these, and passes on
    /// their counts. Returns the segments that remain, in reading order.
    fn narrow(
        &mut self,
        narrower: &Narrower<'_>,
        later: &mut &[SegmentId],
        count: usize,
    ) -> ControlFlow<(), Vec<SegmentId>> {
        let Self { request, planner, unordered, findings, .. } = self;
        let (began, mut len, mut narrowed, mut times) = (Instant::now(), 0, BTreeMap::new(), BTreeMap::new());
        let periods = planner.view.by_period(later).inspect(|(_, same)| len += same.len());
        let asks_objects = planner.view.foreign().is_some() && planner.skipper.has_id();
        let mut periods = periods
            .filter(|(period, _)| asks_objects || request.uses_window_indexes && planner.view.may_have_index(*period));
        let (mut taken, mut windows) = (Vec::new(), 0);
        while windows < count
            && let Some((period, same)) = periods.next()
        {
            windows += period.window_count() as usize;
            taken.push((period, same));
        }
        drop(periods);
        let of_period = |(period, same): &(Period, &[SegmentId])| {
            let mut found = narrower.narrow(*period, same).unwrap_or_default();
            let mut rows = std::mem::take(&mut found.rows).into_iter();
            let flow = unordered.map_or(ControlFlow::Continue(()), |sink| rows.try_for_each(sink));
            (flow, found)
        };
        planner.compared.write().clear();
        let (pace, mut done) = (Pace::of_windows(planner.view), HashSet::<_, RandomState>::default());
        // Most windows of a long range take less time than passing a result between threads.
        let chunks = Vec::from_iter(taken.chunks(taken.len().div_ceil(ROUND_CHUNKS).max(1)));
        let work = |periods: &&[(Period, &[SegmentId])]| Vec::from_iter(periods.iter().map(of_period));
        in_order(pace, &chunks, &work, &mut |_, results| {
            results.into_iter().try_for_each(|(flow, found)| {
                narrowed.extend(found.segments);
                done.extend(found.done);
                times.extend(found.times);
                planner.compared.write().extend(found.compared);
                findings.add(found.findings);
                request.check(findings)?;
                flow
            })
        })?;
        let mut segments = later.split_off(..len).expect("the windows are a part of the segments").to_vec();
        segments.retain(|segment| !done.contains(segment));
        narrowed.extend(objects::narrow(planner, &segments, findings));
        let has_times = !times.is_empty();
        (*planner.narrowed.write(), *planner.times.write()) = (narrowed, times);
        if has_times && request.newest_first {
            segments.sort_by_cached_key(|segment| Reverse(planner.bounds(segment).1));
        } else if has_times {
            segments.sort_by_cached_key(|segment| planner.bounds(segment).0);
        }
        findings.details.planning += began.elapsed();
        ControlFlow::Continue(segments)
    }

    /// Reads the units of some windows. `next` has the bounds of the segment after them.
    fn round(&mut self, mut units: Vec<Unit>, next: Option<(i64, i64)>) -> ControlFlow<()> {
        units.retain(|unit| self.request.suspects.is_none_or(|suspects| unit.may_have(suspects)));
        order(&mut units, self.request);
        if self.request.counting.is_some() {
            return self.count(units, next);
        }
        // A busy window has thousands of blocks. The first rows must not wait for the filters of all of them.
        let mut later = units.into_iter().peekable();
        while later.peek().is_some() {
            let mut units = later.by_ref().take(ROUND_UNITS).collect();
            self.planner.skip_blocks(&mut units, &mut self.findings);
            let rests = rests(units.iter().chain(later.peek()), next, self.request.newest_first);
            self.read(&units, &rests, &mut Repeats::default())?;
        }
        ControlFlow::Continue(())
    }

    /// Reads the sorted units of a scan that counts entries.
    fn count(&mut self, mut units: Vec<Unit>, next: Option<(i64, i64)>) -> ControlFlow<()> {
        self.planner.skip_blocks(&mut units, &mut self.findings);
        self.planner.mark_distinct(&mut units);
        let (newest_first, mut repeats) = (self.request.newest_first, Repeats::default());
        let first_block = units.partition_point(|unit| !unit.is_block());
        self.read(&units[..first_block], &rests(units.iter(), next, newest_first), &mut repeats)?;
        units.drain(..first_block);
        repeats.find_shared(&mut units);
        self.planner.caches.overlaps.narrow(self.planner, &repeats, &mut units);
        let planner = self.planner;
        if !self.request.needs_text() {
            self.sum_up(&mut units, &|units| sum_up(planner, units))?;
        }
        if let Some(counted) = self.counted {
            self.sum_up(&mut units, &|units| counted.sum_up(units))?;
        }
        self.read(&units, &rests(units.iter(), next, newest_first), &mut repeats)
    }

    /// Removes the blocks that need not be read, and passes on their sums.
    fn sum_up(&mut self, units: &mut Vec<Unit>, sum: &(dyn Fn(&[&Unit]) -> Summed + Sync)) -> ControlFlow<()> {
        let Self { request, planner, unordered, sink, findings, .. } = self;
        // The blocks of an extent share its counts.
        let mut places = Vec::from_iter(0..units.len());
        places.sort_by_key(|at| units[*at].extent());
        let work = |places: &&[usize]| match (sum(&Vec::from_iter(places.iter().map(|at| &units[*at]))), &unordered) {
            (summed, Some(sink)) if !summed.rows.is_empty() => {
                (sink(summed.rows), Summed { rows: Rows::default(), ..summed })
            }
            (summed, _) => (ControlFlow::Continue(()), summed),
        };
        // The remaining rows can have any time.
        let rest = Timestamp::from_nanos(if request.newest_first { i64::MAX } else { i64::MIN });
        let (mut included, mut next) = (vec![false; units.len()], places.iter());
        let pace = Pace::of_indexes(planner.view);
        in_order(pace, &Vec::from_iter(places.chunks(pace.chunk(SUM_UNITS))), &work, &mut |_, (flow, summed)| {
            findings.add(summed.findings);
            summed.includes.into_iter().zip(&mut next).for_each(|(includes, at)| included[*at] = includes);
            request.check(findings)?;
            if summed.rows.is_empty() { flow } else { sink(Scanned { rows: summed.rows, rest }) }
        })?;
        let mut included = included.into_iter();
        units.retain(|_| included.next() == Some(false));
        ControlFlow::Continue(())
    }

    /// Reads units on all cores, and passes on their rows.
    fn read(&mut self, units: &[Unit], rests: &[i64], repeats: &mut Repeats) -> ControlFlow<()> {
        let Self { request, planner, reader, unordered, sink, findings, .. } = self;
        let work = |unit: &Unit| match (read_with_details(reader, request, unit), &unordered) {
            ((Some(read), found), Some(sink)) if read.keys.is_empty() => {
                (sink(read.rows).map_continue(|()| None), found)
            }
            ((read, found), _) => (ControlFlow::Continue(read), found),
        };
        let alone = match request.counting {
            Some(_) if units.iter().all(Unit::has_few_streams) => ALONE_FOR_FEW,
            // A tail has few runs, and the first is the largest.
            Some(_) if units.iter().filter(|unit| unit.is_large_run()).count() > 1 => Duration::ZERO,
            Some(_) | None => ALONE,
        };
        let pace = Pace::of_blocks(planner.view, alone, units.iter().map(Unit::raw_bytes).max().unwrap_or(0));
        in_order(pace, units, &work, &mut |at, (read, found)| {
            findings.add(found);
            request.check(findings)?;
            let Some(read) = read? else {
                return if request.needed_times()(rests[at]) {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                };
            };
            if request.counting.is_some() && !units[at].is_block() {
                repeats.add_times(&read.rows);
            }
            let rest = Timestamp::from_nanos(rests[at]);
            repeats.remove(read).map_or(ControlFlow::Continue(()), |rows| sink(Scanned { rows, rest }))
        })
    }
}

/// Reads a unit, and notes what that has involved.
fn read_with_details(reader: &Reader<'_>, request: &ScanRequest<'_>, unit: &Unit) -> (Option<Read>, Findings) {
    // The scan goes on beyond its bound as long as the next segment has rows before it.
    if ![unit.first, unit.last].into_iter().any(request.needed_times()) {
        return Default::default();
    }
    let (read, mut found) = reader.read(unit);
    let Findings { outcome, details, .. } = &mut found;
    match &unit.source {
        Source::Block(chosen, _) => {
            let whole = read.iter().map(|read| &read.rows).filter(|rows| !rows.lines.is_empty());
            details.lines_rebuilt += whole.map(|rows| rows.len() as u64).sum::<u64>();
            // The search for its deleted rows may have counted it already.
            details.blocks_read = 1;
            details.blocks_without_index += u64::from(chosen.header().layout.is_old());
        }
        Source::Rebuilt(chosen, _) if chosen.header().layout.is_old() => {
            details.blocks_read = chosen.blocks().count() as u64;
            details.blocks_without_index = details.blocks_read;
        }
        Source::Tail(..) | Source::Rebuilt(..) => details.unsealed_bytes += outcome.bytes_scanned,
    }
    (read, found)
}

/// Sorts units in reading order. Scans that count entries need everything else before the blocks,
/// because only then do they know which rows of these blocks can be repeated.
fn order(units: &mut [Unit], request: &ScanRequest<'_>) {
    if request.newest_first {
        units.sort_by_key(|unit| Reverse(unit.last));
    } else {
        units.sort_by_key(|unit| (request.counting.is_some() && unit.is_block(), unit.first));
    }
}

/// Returns [`Scanned::rest`] for each unit. `next` has the bounds of the segment after them.
fn rests<'a>(
    units: impl DoubleEndedIterator<Item = &'a Unit>,
    next: Option<(i64, i64)>,
    newest_first: bool,
) -> Vec<i64> {
    let mut rest = match (next, newest_first) {
        (Some((_, last)), true) => last,
        (Some((first, _)), false) => first,
        (None, true) => i64::MIN,
        (None, false) => i64::MAX,
    };
    let mut rests = Vec::new();
    for unit in units.rev() {
        rests.push(rest);
        rest = if newest_first { rest.max(unit.last) } else { rest.min(unit.first) };
    }
    rests.reverse();
    rests
}

/// Number of units from which a round takes no further window. Enough to keep all cores busy if windows have little data.
const ROUND_UNITS: usize = 256;
/// Maximum parts into which the windows of a round are divided for the threads.
const ROUND_CHUNKS: usize = 64;
/// Number of blocks that one thread adds up at a time. Their total row count must fit into a `u32`.
const SUM_UNITS: usize = 128;
