//! Returns the footprints of the entries that a caller has not compared yet, without reading a block.

use std::collections::{BTreeMap, HashMap};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::record::Labels;
use logmesh_base::segment::SegmentId;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::TimeRange;

use crate::catalog::{ByStream, Contents, Listed, Times, address};
use crate::contents::Narrowed;
use crate::db::View;
use crate::error::ReadError;
use crate::footprints::{Footprint, Precision, Summary};
use crate::period::Period;
use crate::scan::in_order::{Pace, in_order};
use crate::scan::list::StreamRequest;
use crate::scan::outcome::{Findings, ScanOutcome};
use crate::scan::plan::{bounds_of, ordered};
use crate::sort_rows::Row;
use crate::tail_run::TenantRun;

/// Which footprints to return.
#[derive(Clone, Copy)]
pub struct NewsRequest<'a> {
    /// The streams and times.
    pub streams: StreamRequest<'a>,
    /// Returns the hash for the footprints of a stream, or `None` to leave the stream out.
    pub select: &'a dyn Fn(&Labels) -> Option<u64>,
    /// The segments. Those that the store does not have are ignored.
    pub segments: &'a [SegmentId],
    /// See [`ScanRequest::only`](crate::ScanRequest::only).
    pub only: &'a BTreeMap<SegmentId, SeqSet>,
    /// The batches whose entries in `known_range` need no footprints.
    pub known: &'a BTreeMap<SegmentId, SeqSet>,
    /// See `known`.
    pub known_range: TimeRange,
    /// The wanted precision.
    pub precision: Precision,
    /// From this number of footprints on, a stream gets only one more for each segment. From twice as many on, it gets none.
    pub footprints_max: usize,
    /// Returns whether to stop. The result is incomplete then.
    pub is_cancelled: &'a dyn Fn() -> bool,
}

/// The answer to a [`NewsRequest`].
pub struct News {
    /// The batches that were examined, including the known ones.
    pub batches: BTreeMap<SegmentId, SeqSet>,
    /// The footprints of each stream, in no particular order. They include deleted entries.
    pub footprints: Vec<Vec<Footprint>>,
    /// Only `damaged` and `unreadable` are set.
    pub outcome: ScanOutcome,
}

/// Answers a request.
pub(crate) fn news(view: &View<'_>, request: NewsRequest<'_>) -> News {
    if request.precision == Precision::Entries {
        view.db.summaries.want_entries();
    }
    let (range, mut collector) = (request.streams.range, Collector::new(view, request));
    let segments = ordered(request.segments, &range, false);
    let periods = view.by_period(&segments).take_while(|_| !(request.is_cancelled)());
    let narrowed =
        BTreeMap::from_iter(periods.filter_map(|(period, same)| collector.add_period(period, same)).flatten());
    let find = |segment: &SegmentId| match narrowed.get(segment) {
        Some(narrowed) => view.narrowed_contents(narrowed, &range),
        None => view.contents(segment, &range),
    };
    let mut add = |at: usize, contents: Result<Contents, ReadError>| {
        match contents {
            Ok(contents) => collector.add_segment(&segments[at], &contents),
            // Reports a single batch, because the number of missing batches is unknown without the ledger.
            Err(_) => collector.findings.unreadable.add_range(&segments[at], 0..1),
        }
        if (request.is_cancelled)() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    _ = match Pace::of_indexes(view) {
        Pace::Cores { .. } => segments.iter().map(find).enumerate().try_for_each(|(at, found)| add(at, found)),
        pace @ (Pace::Slow { .. } | Pace::Waiting { .. }) => in_order(pace, &segments, &find, &mut add),
    };
    let Collector { batches, streams, findings, .. } = collector;
    let footprints = streams.into_iter().map(|stream| stream.footprints).filter(|list| !list.is_empty()).collect();
    News { batches, footprints, outcome: findings.finish() }
}

/// Collects footprints, segment by segment.
struct Collector<'a> {
    view: &'a View<'a>,
    request: NewsRequest<'a>,
    /// The requested times.
    times: [(i64, i64); 1],
    /// The requested times before and after the known ones.
    unknown_times: [(i64, i64); 2],
    batches: BTreeMap<SegmentId, SeqSet>,
    streams: Vec<Stream>,
    /// The index in `streams`, by the canonical labels. `None` for streams that are left out.
    by_bytes: HashMap<Vec<u8>, Option<usize>, RandomState>,
    /// The same for labels from headers, which are found faster by their address.
    by_address: ByStream<(Arc<Labels>, Option<usize>)>,
    footprint_count: usize,
    findings: Findings,
}

struct Stream {
    hash: u64,
    /// The result of [`Summary::stream`].
    in_summaries: u64,
    footprints: Vec<Footprint>,
    /// The number of segments before that of the last footprint.
    segment: usize,
}

impl<'a> Collector<'a> {
    fn new(view: &'a View<'a>, request: NewsRequest<'a>) -> Self {
        let bounds = |range: TimeRange| (range.start.as_nanos(), range.end.as_nanos().saturating_sub(1));
        let ((first, last), known) = (bounds(request.streams.range), bounds(request.known_range));
        let unknown_times =
            [(first, last.min(known.0.saturating_sub(1))), (first.max(known.1.saturating_add(1)), last)];
        let (batches, streams, by_bytes, by_address, footprint_count, findings) = Default::default();
        let times = [(first, last)];
        Self { view, request, times, unknown_times, batches, streams, by_bytes, by_address, footprint_count, findings }
    }

    /// Adds the footprints that the index of a period has, unless they must be precise. Returns the segments of which only some
    /// headers are needed then.
    fn add_period(&mut self, period: Period, segments: &[SegmentId]) -> Option<Vec<(SegmentId, Narrowed)>> {
        let NewsRequest { streams: StreamRequest { tenant, range, required }, only, known, precision, .. } =
            self.request;
        let index = self.view.window_index(period, tenant)?;
        // Whether each extent is known, or `None` if it needs no footprints.
        let extents = Vec::from_iter(index.cover.extents.iter().map(|extent| {
            let id = index.cover.id(extent);
            segments
                .binary_search(&id.segment)
                .ok()
                .filter(|_| index.cover.has(&id.segment) && extent.times().overlaps(&range))?;
            let wanted = Some(self.view.wanted(&id, only.get(&id.segment))).filter(|wanted| !wanted.is_empty())?;
            let is_known = known.get(&id.segment).is_some_and(|known| known.is_superset(&wanted));
            (!is_known || !self.is_within_known((extent.first, extent.last))).then_some(is_known)
        }));
        let (mut needed, mut selected) = (vec![false; extents.len()], (Vec::new(), Vec::new()));
        if extents.iter().any(Option::is_some) {
            let within = index.within(&range);
            index.streams(&index.candidates(required)?, |number, stream| {
                if stream.active & within != 0 {
                    selected.extend(self.stream(stream.labels).map(|at| (number, at)));
                }
                Some(())
            })?;
        }
        let bins = if selected.0.is_empty() { Arc::default() } else { index.bins()? };
        let bins = Vec::from_iter(bins.bins.iter().map(|bin| (bin.extent as usize, index.times_of(bin))));
        index.counts(&selected.0, bins.len()..bins.len(), |at, counts| {
            for (extent, Times { first, last }) in counts.iter().map(|(bin, _)| bins[*bin as usize]) {
                match extents[extent] {
                    Some(is_known) if precision == Precision::Streams => {
                        self.add(selected.1[at], Footprint::of_times(0, first, last), is_known);
                    }
                    state => needed[extent] = state.is_some(),
                }
            }
            Some(())
        })?;
        Some(Narrowed::of(&index.cover, &needed))
    }

    fn add_segment(&mut self, segment: &SegmentId, contents: &Contents) {
        let (only, sound) = (self.request.only.get(segment), contents.held.difference(&contents.damaged));
        self.findings.damaged.add(segment, &only.unwrap_or(&contents.held).difference(&sound));
        let mut examined = only.map_or_else(|| sound.clone(), |only| only.intersection(&sound));
        let known = self.request.known.get(segment).cloned().unwrap_or_default();
        for listed in &contents.headers {
            let header = &listed.filed.header;
            let mut wanted = self.view.wanted(&header.id, only);
            if self.is_within_known((header.first, header.last)) {
                wanted = wanted.difference(&known);
            }
            if !wanted.is_empty() {
                self.add_extent(listed, &wanted, &known);
            }
        }
        let tail = Vec::from_iter(contents.tail.iter().copied().filter(|(seq, _)| examined.contains(*seq)));
        for (batches, times) in self.view.tail_runs(segment, &tail, &self.request.streams.range) {
            let times = times.map_or(bounds_of(segment.window), |times| (times.first, times.last));
            if self.is_within_known(times) && batches.iter().all(|(seq, _)| known.contains(*seq)) {
                continue;
            }
            let run = self.view.tail_run(segment, &batches, &mut |seq, error| {
                self.findings.add_unread(segment, seq, &error);
                examined.remove(seq);
            });
            run.of(self.request.streams.tenant).into_iter().for_each(|run| self.add_run(run, &known));
        }
        self.batches.insert(*segment, examined);
    }

    /// Whether all requested times between these two are in the known range.
    fn is_within_known(&self, (first, last): (i64, i64)) -> bool {
        self.unknown_times.iter().all(|times| times.0.max(first) > times.1.min(last))
    }

    fn add_extent(&mut self, listed: &Listed, wanted: &SeqSet, known: &SeqSet) {
        let Some(tenant) = listed.tenant(self.request.streams.tenant) else { return };
        let (header, directory) = (&listed.filed.header, &listed.directories[tenant]);
        let candidates = directory.candidates(self.request.streams.required);
        let is_precise = self.request.precision > Precision::Streams && !self.is_full();
        if let Some(summary) = is_precise.then(|| self.view.db.summaries.find(&header.id)).flatten() {
            for stream in candidates {
                let Some(at) = self.sealed_stream(&directory.streams[stream as usize]) else { continue };
                let found = summary.of_stream(self.streams[at].in_summaries).filter(|(_, seq)| wanted.contains(*seq));
                found.for_each(|(footprint, seq)| self.add(at, *footprint, known.contains(*seq)));
            }
            return;
        }
        let is_known = known.is_superset(wanted);
        for block in header.blocks.iter().filter(|block| block.tenant as usize == tenant) {
            let place = |end: usize| candidates.partition_point(|stream| (*stream as usize) < end);
            for stream in &candidates[place(block.streams().start)..place(block.streams().end)] {
                let Some(at) = self.sealed_stream(&directory.streams[*stream as usize]) else { continue };
                let span = block.span(*stream as usize - block.streams().start);
                self.add(at, Footprint::of_times(0, span.first, span.last), is_known);
            }
        }
    }

    fn add_run(&mut self, run: &TenantRun, known: &SeqSet) {
        for (labels, rows) in run.candidates(self.request.streams.required) {
            let (Some(at), mut start) = (self.stream(labels), rows.start) else { continue };
            for push in run.seqs[rows].chunk_by(|one, other| one == other) {
                self.add_push(at, (run, start..start + push.len()), known.contains(push[0]));
                start += push.len();
            }
        }
    }

    /// Adds consecutive rows of one batch to the stream with the index `at`.
    fn add_push(&mut self, at: usize, (run, rows): (&TenantRun, Range<usize>), is_known: bool) {
        let times = Times { first: run.rows.timestamps[rows.start], last: run.rows.timestamps[rows.end - 1] };
        if !times.overlaps(&self.request.streams.range) || is_known && self.is_within_known((times.first, times.last)) {
            return;
        }
        let has_entries = match self.request.precision {
            Precision::Streams => false,
            Precision::Pushes => rows.len() == 1,
            Precision::Entries => !self.is_full(),
        };
        if !has_entries {
            return self.add(at, Footprint::of_times(0, times.first, times.last), is_known);
        }
        for Row { timestamp, metadata, line, .. } in rows.map(|row| run.rows.row(row, 0)) {
            self.add(at, Footprint::of_entry(0, timestamp, metadata, line), is_known);
        }
    }

    /// Adds the part of a footprint that the caller needs to the stream with the index `at`.
    fn add(&mut self, at: usize, footprint: Footprint, is_known: bool) {
        let NewsRequest { precision, footprints_max, .. } = self.request;
        let (stream, segment) = (&mut self.streams[at], self.batches.len());
        for (first, last) in if is_known { &self.unknown_times[..] } else { &self.times[..] } {
            let (first, last) = (footprint.first.max(*first), footprint.last.min(*last));
            if first > last {
                continue;
            }
            let part = Footprint { stream: stream.hash, first, last, hash: footprint.hash };
            let limit = if stream.segment == segment { footprints_max } else { footprints_max.saturating_mul(2) };
            match stream.footprints.last_mut() {
                Some(last) if precision == Precision::Streams || self.footprint_count >= limit => last.widen(part),
                Some(_) | None => {
                    stream.footprints.push(part);
                    (stream.segment, self.footprint_count) = (segment, self.footprint_count + 1);
                }
            }
        }
    }

    fn is_full(&self) -> bool {
        self.footprint_count >= self.request.footprints_max
    }

    fn sealed_stream(&mut self, labels: &Arc<Labels>) -> Option<usize> {
        if let Some((_, at)) = self.by_address.get(&address(labels)) {
            return *at;
        }
        let bytes = labels.to_bytes();
        let at = self.by_bytes.get(&bytes).copied().unwrap_or_else(|| self.add_stream(bytes, labels));
        self.by_address.insert(address(labels), (labels.clone(), at));
        at
    }

    fn stream(&mut self, bytes: &[u8]) -> Option<usize> {
        match self.by_bytes.get(bytes) {
            Some(at) => *at,
            None => self.add_stream(bytes.to_vec(), &Labels::from_bytes(bytes).ok()?),
        }
    }

    fn add_stream(&mut self, bytes: Vec<u8>, labels: &Labels) -> Option<usize> {
        let at = (self.request.select)(labels).map(|hash| {
            let in_summaries = Summary::stream(self.request.streams.tenant, &bytes);
            self.streams.push(Stream { hash, in_summaries, footprints: Vec::new(), segment: 0 });
            self.streams.len() - 1
        });
        self.by_bytes.insert(bytes, at);
        at
    }
}
