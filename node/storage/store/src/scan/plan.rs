//! Plans a scan: what to read in each window, and in which order.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::time::Instant;

use logmesh_base::ledger::LedgerEntry;
use logmesh_base::record::Labels;
use logmesh_base::segment::{ExtentId, SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use parking_lot::{Mutex, RwLock};

use crate::catalog::{ByStream, Contents, Listed, Times, address};
use crate::contents::Narrowed;
use crate::db::View;
use crate::header::{BlockEntry, Header};
use crate::scan::filter::LineFilter;
use crate::scan::hidden::Unerased;
use crate::scan::in_order::{Pace, in_order};
use crate::scan::outcome::Findings;
use crate::scan::skip::{Skipper, Verdict};
use crate::scan::{ScanCaches, ScanRequest};
use crate::ticks::Ticks;

/// Finds the units of a scan. Threads can share it.
pub(crate) struct Planner<'a> {
    pub(crate) view: &'a View<'a>,
    pub(crate) caches: &'a ScanCaches,
    pub(crate) request: &'a ScanRequest<'a>,
    pub(crate) filter: &'a LineFilter<'a>,
    pub(crate) skipper: Skipper,
    pub(crate) unerased: Unerased,
    /// The segments of the next windows in which an index has ruled out extents.
    pub(crate) narrowed: RwLock<BTreeMap<SegmentId, Narrowed>>,
    /// The first and last times of the next segments, as far as indexes have them. Empty for a scan that counts entries, which
    /// must compare a whole window. Other scans can end a round before these segments.
    pub(crate) times: RwLock<BTreeMap<SegmentId, (i64, i64)>>,
    /// The next segments that indexes have compared with each other, with the half minutes in which they may have equal entries.
    pub(crate) compared: RwLock<BTreeMap<SegmentId, Ticks>>,
    /// Most streams of an extent are also in the next one. Each thread takes one of these maps.
    known: Mutex<Vec<Known>>,
    /// The plans that no round has taken yet. Threads are some segments ahead when a round ends.
    ahead: Mutex<BTreeMap<SegmentId, Plan>>,
}

/// Whether streams match, with the labels that keep their addresses in use.
type Known = ByStream<(bool, Arc<Labels>)>;

/// The plan for some segments.
#[derive(Default)]
struct Plan {
    units: Vec<Unit>,
    findings: Findings,
}

/// The plan for the windows that a scan reads next.
#[derive(Default)]
struct Round<'a> {
    plan: Plan,
    /// The segments that are not planned yet.
    rest: &'a [SegmentId],
    units_min: usize,
    /// Whether the scan counts the entries of other units than blocks. It then keeps a key for each one until the round ends.
    compares_all: bool,
    is_done: bool,
}

impl Round<'_> {
    /// Notes that the next segment is planned. Its units follow the first `units_before`.
    fn end_segment(&mut self, planner: &Planner<'_>, units_before: usize) {
        let (units, request) = (&self.plan.units, planner.request);
        self.compares_all |= request.counting.is_some() && !units[units_before..].iter().all(Unit::is_block);
        let is_apart = |next: &SegmentId| next.window != self.rest[0].window || planner.times.read().contains_key(next);
        let may_end = self.rest.get(1).is_none_or(is_apart);
        self.rest = &self.rest[1..];
        self.is_done = may_end && (self.compares_all || units.len() >= self.units_min) || (request.is_cancelled)();
    }
}

impl<'a> Planner<'a> {
    pub(crate) fn new(
        view: &'a View<'a>,
        caches: &'a ScanCaches,
        request: &'a ScanRequest<'a>,
        filter: &'a LineFilter<'a>,
    ) -> Self {
        let (unerased, narrowed, times, compared, known, ahead) = Default::default();
        let skipper = Skipper::new(request);
        Self { view, caches, request, filter, skipper, unerased, narrowed, times, compared, known, ahead }
    }

    /// Returns the earliest and latest timestamp that the records of a segment can have.
    pub(crate) fn bounds(&self, segment: &SegmentId) -> (i64, i64) {
        self.times.read().get(segment).copied().unwrap_or_else(|| bounds_of(segment.window))
    }

    /// Removes windows from the front of `segments` until they have at least `units_min` units, and returns these.
    pub(crate) fn plan_windows(
        &self,
        segments: &mut &[SegmentId],
        units_min: usize,
        findings: &mut Findings,
    ) -> Vec<Unit> {
        let (mut round, began) = (Round { rest: segments, units_min, ..Round::default() }, Instant::now());
        while let Some(segment) = round.rest.first().filter(|_| !round.is_done) {
            if self.add_planned(&mut round) {
                continue;
            }
            match self.small(segment) {
                Some(contents) => self.add_small(contents, &mut round),
                None => self.add_until_small(&mut round),
            }
        }
        *segments = round.rest;
        findings.add(round.plan.findings);
        findings.details.planning += began.elapsed();
        round.plan.units
    }

    /// Returns the contents of a known segment with few streams. A quiet host has such a segment for each hour.
    fn small(&self, segment: &SegmentId) -> Option<Contents> {
        if let Some(narrowed) = self.narrowed.read().get(segment) {
            return narrowed
                .needed
                .is_empty()
                .then(|| self.view.narrowed_contents(narrowed, &self.request.range))?
                .ok();
        }
        self.view.sealed_contents(segment, &self.request.range).filter(|contents| {
            let blocks = contents.headers.iter().flat_map(|listed| &listed.filed.header.blocks);
            blocks.clone().count() <= SMALL_BLOCKS_MAX
                && blocks.map(|block| block.stream_rows.len()).sum::<usize>() <= SMALL_STREAMS_MAX
        })
    }

    /// Plans the next segment from its headers. This takes less time than passing it to another thread.
    fn add_small(&self, contents: Contents, round: &mut Round<'_>) {
        let units_before = round.plan.units.len();
        self.plan_contents(&round.rest[0], contents, &mut round.plan);
        round.end_segment(self, units_before);
    }

    /// Plans the next segments on all cores, until only small ones follow.
    fn add_until_small(&self, round: &mut Round<'_>) {
        let work = |segment: &SegmentId| {
            if !self.ahead.lock().contains_key(segment) {
                let plan = self.plan(segment);
                self.ahead.lock().insert(*segment, plan);
            }
        };
        let _ = in_order(Pace::of_indexes(self.view), round.rest, &work, &mut |_, ()| {
            assert!(self.add_planned(round), "the sink follows the work");
            let ends = round.is_done || round.rest.iter().take(SMALL_RUN).all(|next| self.small(next).is_some());
            if ends { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
    }

    /// Adds the next segment if it has a plan already.
    fn add_planned(&self, round: &mut Round<'_>) -> bool {
        let Some(plan) = self.ahead.lock().remove(&round.rest[0]) else { return false };
        let units_before = round.plan.units.len();
        round.plan.units.extend(plan.units);
        round.plan.findings.add(plan.findings);
        round.end_segment(self, units_before);
        true
    }

    /// Removes the blocks whose index shows that none of their entries passes.
    pub(crate) fn skip_blocks(&self, units: &mut Vec<Unit>, findings: &mut Findings) {
        if self.skipper.is_empty() {
            return;
        }
        let began = Instant::now();
        let blocks = units.iter().enumerate().filter_map(|(unit, Unit { source, .. })| match source {
            Source::Block(chosen, at) => Some((chosen, *at, unit)),
            Source::Tail(..) | Source::Rebuilt(..) => None,
        });
        let mut blocks: Vec<_> = blocks.collect();
        blocks.sort_unstable_by_key(|(chosen, ..)| Arc::as_ptr(chosen));
        let extents: Vec<_> = blocks.chunk_by(|(one, ..), (other, ..)| Arc::ptr_eq(one, other)).collect();
        let of_extent = |blocks: &&[(&Arc<Chosen>, usize, usize)]| {
            self.skipper.verdicts(self.view, blocks[0].0, &Vec::from_iter(blocks.iter().map(|(_, at, _)| *at)))
        };
        let (mut verdicts, mut blocks) = (vec![Verdict::Read; units.len()], blocks.iter());
        let work = |extents: &&[_]| extents.iter().flat_map(of_extent).collect();
        let pace = Pace::of_indexes(self.view);
        let chunks = Vec::from_iter(extents.chunks(pace.chunk(EXTENTS_AT_ONCE)));
        let _ = in_order(pace, &chunks, &work, &mut |_, found: Vec<Verdict>| {
            found.into_iter().zip(&mut blocks).for_each(|(verdict, (.., unit))| verdicts[*unit] = verdict);
            if (self.request.is_cancelled)() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        findings.add_verdicts(&verdicts);
        let mut verdicts = verdicts.into_iter();
        units.retain(|_| verdicts.next() == Some(Verdict::Read));
        findings.details.skipping += began.elapsed();
    }

    /// Returns the units of a segment. If some cannot be found now, one for the whole window stands for them.
    pub(super) fn units_of(&self, segment: &SegmentId) -> Vec<Unit> {
        let (Plan { mut units, findings, .. }, (first, last)) = (self.plan(segment), bounds_of(segment.window));
        if !findings.finish().unreadable.is_empty() {
            units.push(Unit::new(first, last, Source::Tail(*segment, Vec::new())));
        }
        units
    }

    fn plan(&self, segment: &SegmentId) -> Plan {
        let (mut plan, range) = (Plan::default(), &self.request.range);
        let narrowed = self.narrowed.read().get(segment).map(|narrowed| self.view.narrowed_contents(narrowed, range));
        match narrowed.unwrap_or_else(|| self.view.contents(segment, range)) {
            Ok(contents) => self.plan_contents(segment, contents, &mut plan),
            Err(error) => {
                tracing::warn!(%segment, %error, "cannot scan a segment");
                // Reports a single batch, because the number of missing batches is unknown without the ledger.
                plan.findings.unreadable.add(segment, self.only(segment).unwrap_or(&SeqSet::from_range(0..1)));
            }
        }
        plan
    }

    pub(super) fn needs_any(&self, (first, last): (i64, i64)) -> bool {
        let (first, last) = (Timestamp::from_nanos(first), Timestamp::from_nanos(last));
        self.request.counting.is_none_or(|counting| counting.needs_any(first, last))
    }

    /// Returns the requested batches of a segment, unless all are requested.
    pub(super) fn only(&self, segment: &SegmentId) -> Option<&SeqSet> {
        self.request.only?.get(segment)
    }

    /// Returns the units of all these contents, whichever batches the request selects.
    pub(super) fn plan_whole(&self, segment: &SegmentId, contents: Contents, findings: &mut Findings) -> Vec<Unit> {
        let (mut plan, (first, last)) = (Plan::default(), bounds_of(segment.window));
        let tail = self
            .view
            .db
            .tail_cache
            .divide(segment, &contents.tail, self.view.db.settings.block_bytes as u64)
            .into_iter();
        plan.units.extend(tail.map(|batches| Unit::new(first, last, Source::Tail(*segment, batches))));
        contents.headers.into_iter().for_each(|listed| self.plan_extent(listed, None, &mut plan));
        findings.damaged.add(segment, &contents.damaged);
        findings.add(plan.findings);
        plan.units
    }

    fn plan_contents(&self, segment: &SegmentId, contents: Contents, plan: &mut Plan) {
        let Contents { headers, mut tail, held, mut damaged } = contents;
        let ((first, last), only) = (bounds_of(segment.window), self.only(segment));
        if let Some(only) = only {
            tail.retain(|(seq, _)| only.contains(*seq));
            damaged = only.difference(&held.difference(&damaged));
        }
        plan.findings.damaged.add(segment, &damaged);
        for (batches, times) in self.view.tail_runs(segment, &tail, &self.request.range) {
            let Times { first, last } = times.unwrap_or(Times { first, last });
            if self.needs_any((first, last)) {
                plan.units.push(Unit::new(first, last, Source::Tail(*segment, batches)));
            }
        }
        for listed in headers {
            let id = listed.filed.header.id;
            match self.view.wanted(&id, only) {
                wanted if wanted == id.seqs() => self.plan_extent(listed, None, plan),
                wanted if wanted.is_empty() => {}
                wanted => self.plan_extent(listed, Some(wanted), plan),
            }
        }
    }

    /// Adds the blocks of an extent that may have matching rows. Adds its batches instead if only `some` are wanted, or if its
    /// blocks cannot be searched.
    fn plan_extent(&self, listed: Arc<Listed>, some: Option<SeqSet>, plan: &mut Plan) {
        let Some(tenant) = listed.tenant(self.request.tenant) else { return };
        let directory = &listed.directories[tenant];
        let candidates = directory.candidates(self.request.required);
        // The indexes of objects are slow to reach, so `skip_blocks` reads many at the same time.
        if !candidates.is_empty()
            && self.view.foreign().is_none()
            && let Some(verdicts) = self.skipper.without_id(self.view, &listed, tenant)
        {
            return plan.findings.add_verdicts(&verdicts);
        }
        let (mut matches, mut matched) = (vec![false; directory.streams.len()], candidates);
        let mut known = self.known.lock().pop().unwrap_or_default();
        matched.retain(|stream| {
            let labels = &directory.streams[*stream as usize];
            let entry = known.entry(address(labels));
            matches[*stream as usize] = entry.or_insert_with(|| ((self.request.matches)(labels), labels.clone())).0;
            matches[*stream as usize]
        });
        let is_small = known.len() <= KNOWN_STREAMS.max(2 * directory.streams.len());
        self.known.lock().extend(is_small.then_some(known));
        let chosen = Arc::new(Chosen { listed, tenant, matches, matched });
        let header = chosen.header();
        if let Some(seqs) = some.or_else(|| (!header.is_searchable()).then(|| self.view.wanted(&header.id, None))) {
            return self.plan_batches(&chosen, &seqs, plan);
        }
        for (at, block) in chosen.blocks() {
            match chosen.times(block, &self.request.range).filter(|times| self.needs_any(*times)) {
                Some((first, last)) => plan.units.push(Unit::new(first, last, Source::Block(Arc::clone(&chosen), at))),
                None => plan.findings.add_unselected(chosen.matched_in(block).next().is_some()),
            }
        }
    }

    /// Adds batches of an extent that may have matching rows, as many in each unit as one pass rebuilds.
    fn plan_batches(&self, chosen: &Arc<Chosen>, seqs: &SeqSet, plan: &mut Plan) {
        let times = chosen.blocks().filter_map(|(_, block)| chosen.times(block, &self.request.range)).reduce(hull);
        let Some((first, last)) = times.filter(|times| self.needs_any(*times)) else {
            return chosen.blocks().for_each(|(_, it)| plan.findings.add_unselected(chosen.matched_in(it).count() > 0));
        };
        let step = chosen.header().id.seqs().len().div_ceil(chosen.listed.passes) as usize;
        let source = |seqs: &[u32]| Source::Rebuilt(Arc::clone(chosen), seqs.iter().copied().collect());
        plan.units.extend(Vec::from_iter(seqs.iter()).chunks(step).map(|seqs| Unit::new(first, last, source(seqs))));
    }
}

/// Rows that a scan reads in one step.
pub(crate) struct Unit {
    /// The earliest timestamp that its rows can have.
    pub(crate) first: i64,
    /// The latest timestamp that its rows can have.
    pub(crate) last: i64,
    pub(crate) source: Source,
    /// The times at which other units may have the same entries. Only known for scans that count entries.
    pub(crate) shared: Vec<Shared>,
    /// Whether an index shows that no other unit has one of its entries.
    pub(crate) is_distinct: bool,
}

/// Times at which several units may have the same entries of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shared {
    /// The index of the stream in its block.
    pub(crate) stream: usize,
    pub(crate) times: RangeInclusive<i64>,
}

impl Unit {
    pub(crate) fn new(first: i64, last: i64, source: Source) -> Self {
        Self { first, last, source, shared: Vec::new(), is_distinct: false }
    }

    /// Whether the unit is a block, and the scan reads few streams of its extent.
    pub(crate) fn has_few_streams(&self) -> bool {
        matches!(&self.source, Source::Block(chosen, _) if chosen.matched.len() * STREAMS_PER_FEW_MIN <= chosen.matches.len())
    }

    /// Whether the unit is a run of the tail that takes longer to search than a thread to start.
    pub(crate) fn is_large_run(&self) -> bool {
        matches!(self.source, Source::Tail(..)) && self.raw_bytes() >= LARGE_RUN_BYTES
    }

    /// Returns the size of its lines, or of its batches. `u64::MAX` if that is unknown.
    pub(crate) fn raw_bytes(&self) -> u64 {
        match &self.source {
            Source::Block(chosen, at) => chosen.listed.filed.header.blocks[*at].lines_bytes.into(),
            Source::Tail(_, batches) => batches.iter().map(|(_, entry)| u64::from(entry.raw_bytes)).sum(),
            Source::Rebuilt(..) => u64::MAX,
        }
    }

    /// Returns the address of a block's extent.
    pub(crate) fn extent(&self) -> Option<*const Chosen> {
        if let Source::Block(chosen, _) = &self.source { Some(Arc::as_ptr(chosen)) } else { None }
    }

    /// Whether the unit is a block. Only then are the times of each stream known before it is read.
    pub(crate) fn is_block(&self) -> bool {
        matches!(self.source, Source::Block(..))
    }
}

/// Identifies a block and its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BlockKey {
    extent: ExtentId,
    block: usize,
    hash: [u8; 8],
}

impl BlockKey {
    pub(crate) fn of(listed: &Listed, block: usize) -> Self {
        let header = &listed.filed.header;
        Self { extent: header.id, block, hash: std::array::from_fn(|at| header.blocks[block].part.hash[at]) }
    }
}

/// Where the rows are stored.
pub(crate) enum Source {
    /// A block of an extent, by index.
    Block(Arc<Chosen>, usize),
    /// Batches of the tail.
    Tail(SegmentId, Vec<(u32, LedgerEntry)>),
    /// Some batches of an extent, which must be rebuilt.
    Rebuilt(Arc<Chosen>, SeqSet),
}

/// An extent with matching rows.
pub(crate) struct Chosen {
    pub(crate) listed: Arc<Listed>,
    /// The index of the tenant in the header.
    tenant: usize,
    /// Whether each stream of the tenant matches.
    matches: Vec<bool>,
    /// The indexes of the matching streams, in ascending order.
    matched: Vec<u32>,
}

impl Chosen {
    pub(crate) fn header(&self) -> &Header {
        &self.listed.filed.header
    }

    /// Returns the blocks of the tenant with their indexes.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = (usize, &BlockEntry)> {
        self.header().blocks.iter().enumerate().filter(|(_, block)| block.tenant as usize == self.tenant)
    }

    /// Returns the labels of each stream of a block, or `None` if it does not match.
    pub(crate) fn matching(&self, block: &BlockEntry) -> impl Iterator<Item = Option<&Arc<Labels>>> {
        let streams = self.listed.streams(block).iter().zip(&self.matches[block.streams()]);
        streams.map(|(labels, matches)| matches.then_some(labels))
    }

    /// Returns the indexes that the matching streams of a block have within it.
    fn matched_in(&self, block: &BlockEntry) -> impl Iterator<Item = usize> {
        let (streams, matched) = (block.streams(), &self.matched);
        let place = |end: usize| matched.partition_point(|stream| (*stream as usize) < end);
        matched[place(streams.start)..place(streams.end)].iter().map(move |stream| *stream as usize - streams.start)
    }

    /// Returns the first and last time of the block's matching streams that overlap with `range`, if there are any.
    fn times(&self, block: &BlockEntry, range: &TimeRange) -> Option<(i64, i64)> {
        self.matched_in(block)
            .map(|at| block.span(at))
            .map(|span| (span.first, span.last))
            .filter(|(first, last)| range.overlaps(Timestamp::from_nanos(*first), Timestamp::from_nanos(*last)))
            .reduce(hull)
    }
}

fn hull(one: (i64, i64), other: (i64, i64)) -> (i64, i64) {
    (one.0.min(other.0), one.1.max(other.1))
}

/// Returns the segments that may have records in `range`, in the order in which their windows are read.
pub(crate) fn ordered(segments: &[SegmentId], range: &TimeRange, newest_first: bool) -> Vec<SegmentId> {
    let mut segments = segments.to_vec();
    segments.retain(|segment| {
        let (first, last) = bounds_of(segment.window);
        range.overlaps(Timestamp::from_nanos(first), Timestamp::from_nanos(last))
    });
    segments.sort_unstable();
    segments.dedup();
    if newest_first {
        segments.sort_by_key(|segment| Reverse(segment.window));
    }
    segments
}

/// Returns the earliest and latest timestamp of a window. The first window also contains all earlier records, and the
/// last window all later ones.
pub(crate) fn bounds_of(window: Window) -> (i64, i64) {
    let first = if window.0 == 0 { i64::MIN } else { window.start().as_nanos() };
    let last = if window.0 == u32::MAX { i64::MAX } else { window.end().as_nanos().saturating_sub(1) };
    (first, if last < first { i64::MAX } else { last })
}

/// Minimum streams of an extent for each matching one, from which the matching ones are few. A guess.
const STREAMS_PER_FEW_MIN: usize = 64;
/// Number of streams that a thread may remember even for a small extent.
const KNOWN_STREAMS: usize = 4_096;
/// Number of extents whose indexes one thread checks at a time.
const EXTENTS_AT_ONCE: usize = 8;
/// Number of consecutive small segments from which one thread plans them.
const SMALL_RUN: usize = 8;
/// Maximum blocks of a small segment. A host that is mostly silent can seal twelve in an hour.
const SMALL_BLOCKS_MAX: usize = 16;
/// Maximum streams in all blocks of a small segment. Larger segments are worth planning on several threads. A guess.
const SMALL_STREAMS_MAX: usize = 512;
/// Uncompressed size from which a run is large. A search of it takes about half a millisecond.
const LARGE_RUN_BYTES: u64 = 1 << 20;
