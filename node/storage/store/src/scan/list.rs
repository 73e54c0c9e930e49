//! Lists streams, and tells when they have records, without reading sealed lines.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::ControlFlow;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::record::Labels;
use logmesh_base::segment::SegmentId;
use logmesh_base::selection::Required;
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};

use crate::catalog::{ByStream, Contents, Listed, Times, address};
use crate::contents::Narrowed;
use crate::db::View;
use crate::error::ReadError;
use crate::period::Period;
use crate::scan::in_order::{Pace, in_order};
use crate::scan::outcome::{Findings, ScanOutcome};
use crate::scan::plan::ordered;
use crate::tail_run::TenantRun;
use crate::ticks::ALL_TICKS;
use crate::window_index::WindowIndex;

/// Which streams to list.
#[derive(Clone, Copy, Debug)]
pub struct StreamRequest<'a> {
    /// The tenant of the streams.
    pub tenant: &'a str,
    /// The time range in which they may have records.
    pub range: TimeRange,
    /// Streams that lack one of these labels may be left out.
    pub required: &'a [Required],
}

/// Passes the requested streams of `segments` to `sink`, each once.
pub(crate) fn streams(
    view: &View<'_>,
    request: StreamRequest<'_>,
    segments: &[SegmentId],
    sink: &mut dyn FnMut(&Labels),
) -> ScanOutcome {
    let mut listing = Listing::new(request);
    let segments = beyond_indexes(view, request, segments, |index, same| listing.add_period(index, same));
    let find = |segment: &SegmentId| view.contents(segment, &request.range);
    let mut add = |at: usize, contents: Result<Contents, ReadError>| {
        match contents {
            Ok(contents) => listing.add_segment(view, &segments[at], &contents),
            Err(error) => {
                tracing::warn!(segment = %segments[at], %error, "cannot list the streams of a segment");
                // Reports a single batch, because the number of missing batches is unknown without the ledger.
                listing.findings.unreadable.add_range(&segments[at], 0..1);
            }
        }
        ControlFlow::Continue(())
    };
    _ = match Pace::of_indexes(view) {
        Pace::Cores { .. } => segments.iter().map(find).enumerate().try_for_each(|(at, found)| add(at, found)),
        pace @ (Pace::Slow { .. } | Pace::Waiting { .. }) => in_order(pace, &segments, &find, &mut add),
    };
    listing.streams.iter().for_each(|(labels, _)| sink(labels));
    listing.findings.finish()
}

/// Passes the index of each period to `answer`, with the sorted segments of the period. Returns the segments in the time
/// range for which no index has answered.
pub(super) fn beyond_indexes(
    view: &View<'_>,
    request: StreamRequest<'_>,
    segments: &[SegmentId],
    mut answer: impl FnMut(&mut WindowIndex<'_>, &[SegmentId]) -> Option<()>,
) -> Vec<SegmentId> {
    let (mut rest, mut answered) = (ordered(segments, &request.range, false), Vec::<SegmentId>::new());
    let periods = Vec::from_iter(view.by_period(&rest).filter(|(period, _)| view.may_have_index(*period)));
    let open = |(period, _): &(Period, &[SegmentId])| view.window_index(*period, request.tenant);
    _ = in_order(Pace::of_indexes(view), &periods, &open, &mut |at, index| {
        if let Some(mut index) = index
            && answer(&mut index, periods[at].1).is_some()
        {
            answered.extend(periods[at].1.iter().filter(|segment| index.cover.has(segment)));
        }
        ControlFlow::Continue(())
    });
    rest.retain(|segment| answered.binary_search(segment).is_err());
    rest
}

/// Returns the batches of each segment, or `None` if any is known to be damaged or cannot be listed. A scan of `range` follows.
pub(crate) fn batches(view: &View<'_>, segments: &[SegmentId], range: &TimeRange) -> Option<Vec<SeqSet>> {
    let (never, mut all) = (TimeRange { start: Timestamp::MIN, end: Timestamp::MIN }, Vec::new());
    let mut indexed: HashMap<SegmentId, Narrowed, RandomState> = HashMap::default();
    beyond_indexes(view, StreamRequest { tenant: "", range: *range, required: &[] }, segments, |index, _| {
        indexed.extend(Narrowed::of(&index.cover, &vec![false; index.cover.extents.len()]));
        Some(())
    });
    let find = |segment: &SegmentId| {
        if let Some(Narrowed { held, .. }) = indexed.get(segment) {
            return Some(held.clone());
        }
        let contents = view.sealed_contents(segment, &never).or_else(|| view.contents(segment, range).ok())?;
        contents.damaged.is_empty().then_some(contents.held)
    };
    let mut add = |_, held: Option<SeqSet>| {
        let Some(held) = held else { return ControlFlow::Break(()) };
        all.push(held);
        ControlFlow::Continue(())
    };
    in_order(Pace::of_indexes(view), segments, &find, &mut add).is_continue().then_some(all)
}

/// Returns the requested streams of some batches and of the others of their extents, with the times of their records. Returns
/// `None` if any of them cannot be read.
pub(crate) fn spans_of_batches(
    view: &View<'_>,
    request: StreamRequest<'_>,
    (segment, seqs): (&SegmentId, &SeqSet),
) -> Option<impl Iterator<Item = (Arc<Labels>, (Timestamp, Timestamp))> + use<>> {
    let mut contents = view.contents(segment, &request.range).ok().filter(|all| all.held.is_superset(seqs))?;
    contents.headers.retain(|listed| !listed.filed.header.id.seqs().intersection(seqs).is_empty());
    contents.tail.retain(|(seq, _)| seqs.contains(*seq));
    let mut listing = Listing::new(request);
    listing.add_segment(view, segment, &contents);
    let span = |Times { first, last }| (Timestamp::from_nanos(first), Timestamp::from_nanos(last));
    let spans = listing.streams.into_iter().map(move |(labels, times)| (labels, span(times)));
    (listing.findings.finish() == ScanOutcome::default()).then_some(spans)
}

/// Collects streams, segment by segment.
struct Listing<'a> {
    request: StreamRequest<'a>,
    streams: Vec<(Arc<Labels>, Times)>,
    /// The index of each stream in `streams`, by its canonical labels.
    by_bytes: HashMap<Vec<u8>, usize, RandomState>,
    /// The same for labels from headers, which are found faster by their address.
    by_address: ByStream<(Arc<Labels>, usize)>,
    findings: Findings,
}

impl<'a> Listing<'a> {
    fn new(request: StreamRequest<'a>) -> Self {
        let (streams, by_bytes, by_address, findings) = Default::default();
        Self { request, streams, by_bytes, by_address, findings }
    }

    fn add_segment(&mut self, view: &View<'_>, segment: &SegmentId, contents: &Contents) {
        self.findings.damaged.add(segment, &contents.damaged);
        contents.headers.iter().for_each(|listed| self.add_extent(listed));
        for (batches, _) in view.tail_runs(segment, &contents.tail, &self.request.range) {
            let run =
                view.tail_run(segment, &batches, &mut |seq, error| self.findings.add_unread(segment, seq, &error));
            run.of(self.request.tenant).into_iter().for_each(|run| self.add_run(run));
        }
    }

    fn add_extent(&mut self, listed: &Listed) {
        let Some(tenant) = listed.tenant(self.request.tenant) else { return };
        let directory = &listed.directories[tenant];
        let candidates = directory.candidates(self.request.required);
        for block in listed.filed.header.blocks.iter().filter(|block| block.tenant as usize == tenant) {
            let times = Times { first: block.first, last: block.last };
            if times.overlaps(&self.request.range) {
                let place = |end: usize| candidates.partition_point(|stream| (*stream as usize) < end);
                let within = &candidates[place(block.streams().start)..place(block.streams().end)];
                within.iter().for_each(|stream| self.add_sealed(&directory.streams[*stream as usize], times));
            }
        }
    }

    fn add_sealed(&mut self, labels: &Arc<Labels>, times: Times) {
        let at = match self.by_address.entry(address(labels)) {
            Entry::Occupied(known) => known.get().1,
            Entry::Vacant(new) => {
                let at = *self.by_bytes.entry(labels.to_bytes()).or_insert_with(|| {
                    self.streams.push((labels.clone(), times));
                    self.streams.len() - 1
                });
                new.insert((labels.clone(), at)).1
            }
        };
        self.streams[at].1.widen(times);
    }

    fn add_run(&mut self, run: &TenantRun) {
        for (bytes, rows) in run.candidates(self.request.required) {
            let times = Times { first: run.rows.timestamps[rows.start], last: run.rows.timestamps[rows.end - 1] };
            if !times.overlaps(&self.request.range) {
                continue;
            }
            self.add_bytes(bytes, times);
        }
    }

    /// Adds the streams of those of `segments` that an index covers, with the times of the whole period.
    fn add_period(&mut self, index: &WindowIndex<'_>, segments: &[SegmentId]) -> Option<()> {
        let (cover, mut numbers) = (&index.cover, index.candidates(self.request.required)?);
        let is_requested = Vec::from_iter(cover.segments.iter().map(|segment| segments.binary_search(segment).is_ok()));
        let (range, within) = (self.request.range, index.within(&self.request.range));
        // The ticks of a day are too long for the edges of a range.
        if (is_requested.contains(&false) || index.period.is_day && within != ALL_TICKS) && !numbers.is_empty() {
            let bins = index.bins()?;
            let is_wanted = Vec::from_iter(bins.bins.iter().map(|bin| {
                is_requested[cover.extents[bin.extent as usize].segment as usize]
                    && index.times_of(bin).overlaps(&range)
            }));
            let all = std::mem::take(&mut numbers);
            index.counts(&all, is_wanted.len()..is_wanted.len(), |at, counts| {
                numbers.extend(counts.iter().any(|(bin, _)| is_wanted[*bin as usize]).then_some(all[at]));
                Some(())
            })?;
        }
        index.streams(&numbers, |_, stream| {
            if stream.active & within != 0 {
                self.add_bytes(stream.labels, index.period.times());
            }
            Some(())
        })
    }

    fn add_bytes(&mut self, bytes: &[u8], times: Times) {
        if let Some(at) = self.by_bytes.get(bytes) {
            self.streams[*at].1.widen(times);
        } else if let Ok(labels) = Labels::from_bytes(bytes) {
            self.by_bytes.insert(bytes.to_vec(), self.streams.len());
            self.streams.push((Arc::new(labels), times));
        }
    }
}
