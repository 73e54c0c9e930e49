//! Runs a scan: reads the selected batches from the store and evaluates the query on them.

mod cross_check;
mod experiment;
mod export;
mod fields;
mod footprints;
mod open;
mod quality;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::OnceLock;

use logmesh_analysis::compare::{Comparison, SampleRunner};
use logmesh_analysis::miner::PatternRunner;
use logmesh_logql::{
    Budget, Counter, EvalError, Expr, Fingerprint, Part, PartScan, Runner, StreamMatcher, parse, parse_selector,
    required_by_all,
};
use logmesh_protocol::condition::Condition;
use logmesh_protocol::query::Selection;
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::{Counting, LineTest, LineText, Rows};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::limits::{Limit, Readers};
use logmesh_store::{Hiding, ScanDetails, ScanOutcome, ScanRequest, Store, StreamRequest};
use logmesh_template::Interrupt;
use parking_lot::Mutex;

use super::explain::report_of;
use super::listing::{Choice, Listed};
use super::mask::{Masks, visible};
use super::tenants::{Scope, Tagger};
use super::unshared::ReadStreams;
use super::volume::{VolumeMerge, VolumeQuery};
use super::wire::{Outcome, PatternsQuery, ReadStats, Report, Scanned, Work, unreadable};

/// The circumstances of a scan.
pub(super) struct Context<'a> {
    pub(super) store: &'a Store,
    pub(super) scope: &'a Scope,
    pub(super) masks: &'a Masks,
    pub(super) cancelled: &'a Interrupt,
    pub(super) readers: &'a Readers,
    /// New records are expected near this time. It has no effect on the result.
    pub(super) now: Timestamp,
}

/// The batches of a scan.
pub(super) type Selected = BTreeMap<SegmentId, Selection>;

/// Runs `work` for `scope` over the selected batches, without the records that `masks` hide. Fails soon after
/// `cancelled` is raised, or when it has scanned more than `readers` may.
pub(super) fn run(context: &Context<'_>, work: Work, selection: Selected) -> Result<Scanned, String> {
    let Context { store, scope: Scope { tenants, selector, budget, .. }, masks, cancelled, readers, now: _ } = *context;
    let ids: Vec<SegmentId> = selection.keys().copied().collect();
    let only = selection.into_iter().filter_map(|(segment, selected)| match selected {
        Selection::All => None,
        Selection::Only(seqs) => Some((segment, seqs)),
    });
    let selector = selector.as_deref().map(parse_selector).transpose().map_err(|error| error.to_string())?;
    let run = Run {
        store,
        tenants,
        selector,
        ids: &ids,
        only: &only.collect(),
        masks,
        cancelled,
        readers,
        budget,
        details: Mutex::default(),
        read_streams: matches!(&work, Work::Part(part) if part.is_metric()).then(ReadStreams::default),
    };
    let scanned = cancelled.within(|| run.work(work))?;
    let details = run.details.into_inner();
    let report = Report {
        streams: run.read_streams.filter(|_| !details.has_rollups).and_then(ReadStreams::finish),
        scan: report_of(details),
        ..scanned.report.unwrap_or_default()
    };
    Ok(Scanned { report: Some(report), ..scanned })
}

/// Adds rows to a runner. Returns `Break` if the remaining rows of the scan cannot change the result.
///
/// `rest` limits the timestamps of the remaining rows. If the scan returns the newest rows first, the remaining rows
/// have at most this timestamp. Otherwise, they have at least this timestamp.
fn add_rows(runner: &mut Runner, rows: &Rows, rest: Timestamp, newest_first: bool) -> Result<ControlFlow<()>, String> {
    let flow = runner.add_rows(rows).map_err(|error| error.to_string())?;
    let enough = runner.bound().is_some_and(|bound| match newest_first {
        true => rest <= bound,
        false => rest >= bound,
    });
    Ok(if enough { ControlFlow::Break(()) } else { flow })
}

/// The parameters of a scan, and the means to cancel it.
struct Run<'a> {
    store: &'a Store,
    tenants: &'a [String],
    /// The selector of the [`Scope`].
    selector: Option<StreamMatcher>,
    /// The segments to read.
    ids: &'a [SegmentId],
    /// For partly selected segments, the batches to read.
    only: &'a BTreeMap<SegmentId, SeqSet>,
    masks: &'a Masks,
    cancelled: &'a Interrupt,
    readers: &'a Readers,
    budget: &'a Budget,
    /// The details of all scans of the store so far.
    details: Mutex<ScanDetails>,
    /// Only for metric queries.
    read_streams: Option<ReadStreams>,
}

/// Which rows to read.
struct RowRequest<'a> {
    range: TimeRange,
    /// A record must match one of these, if there are any.
    selectors: &'a [StreamMatcher],
    /// A further test for the streams that may match.
    accepts: &'a (dyn Fn(&Labels) -> bool + Sync),
    tests: &'a [LineTest<'a>],
    condition: Option<&'a Condition>,
    newest_first: bool,
    bound: &'a (dyn Fn() -> Option<Timestamp> + Sync),
    lines: LineText<'a>,
    counting: Option<&'a dyn Counting>,
}

impl<'a> RowRequest<'a> {
    /// Requests all lines of the matching streams, the oldest first.
    fn new(range: TimeRange, selectors: &'a [StreamMatcher]) -> Self {
        let (tests, condition, newest_first, counting) = Default::default();
        Self {
            range,
            selectors,
            accepts: &|_| true,
            tests,
            condition,
            newest_first,
            bound: &|| None,
            lines: LineText::Lines,
            counting,
        }
    }
}

/// Requests each entry as a row of its own, but only once if a client has sent it several times.
struct EachEntry;

impl Counting for EachEntry {
    fn alike_until(&self, _time: Timestamp) -> Option<Timestamp> {
        None
    }

    fn is_settled(&self, _labels: &Labels) -> bool {
        false
    }

    fn reads_metadata(&self, _metadata: &[u8]) -> bool {
        true
    }

    fn needs_lengths(&self) -> bool {
        true
    }
}

/// Receives rows, and a limit for the timestamps of the remaining rows (`rest` in [`add_rows`]).
type Sink<'a> = dyn FnMut(&Rows, Timestamp) -> Result<ControlFlow<()>, String> + 'a;

/// Receives rows on several threads at the same time.
type SharedSink<'a> = dyn Fn(&Rows) -> Result<ControlFlow<()>, String> + Sync + 'a;

/// Where a scan sends its rows.
enum Receiver<'a, 's> {
    Ordered(&'a mut Sink<'s>),
    /// With a test for the labels on which the sink and the request depend.
    Unordered(&'a SharedSink<'s>, &'a (dyn Fn(&str) -> bool + Sync)),
}

impl Run<'_> {
    fn work(&self, work: Work) -> Result<Scanned, String> {
        match work {
            Work::Part(part) => self.part(&part),
            Work::Streams { range, selectors, list, bytes_max } => {
                self.streams(range, &selectors, Listed::new(&list, bytes_max))
            }
            Work::Volume(query) => self.volume(&query),
            Work::Patterns(query) => self.patterns(&query),
            Work::Compare(comparison) => self.compare(&comparison),
            Work::Pass(..) => unreachable!("a pass runs as a part with the memory of this node"),
            Work::News(query) => self.news(&query),
            Work::Suspects(query) => self.suspects(&query),
            Work::CrossCheck(query) => self.cross_check(&query),
            Work::Export(query) => self.export(&query),
            Work::Experiment(scan) => self.experiment(&scan),
            Work::Quality(scan) => self.quality(&scan),
        }
    }

    /// Evaluates a part of a plan.
    fn part(&self, part: &Part) -> Result<Scanned, String> {
        let scans = part.scans().map_err(|error| error.to_string())?;
        let (mut runner, mut read) = self.evaluate(part, &scans[0])?;
        for scan in &scans[1..] {
            let (other, more) = self.evaluate(part, scan)?;
            runner.merge(other).map_err(|error| error.to_string())?;
            // All scans cover the same records, which count only once towards the limits.
            let covered = (read.bytes.max(more.bytes), read.rows.max(more.rows));
            read.add(more);
            (read.bytes, read.rows) = covered;
        }
        read.rows_kept = runner.stats().rows_kept;
        let partial = runner.finish().map_err(|error| error.to_string())?;
        Ok(read.with(Outcome::Partial(partial)))
    }

    /// Runs a scan with as little text as possible, and again with the lines if the runner needs them.
    fn evaluate(&self, part: &Part, scan: &PartScan<'_>) -> Result<(Runner, ReadStats), String> {
        let picker = scan.picker(self.cancelled);
        let lines = match (scan.needs_lines(), scan.shorten()) {
            (false, _) => LineText::Lengths,
            (true, Some(shorten)) => LineText::Excerpts(shorten),
            (true, None) => picker.as_ref().map_or(LineText::Lines, |picker| LineText::Picked(picker)),
        };
        let done = Some(self.read(part, scan, lines)?).filter(|(runner, _)| !runner.needs_text());
        done.map_or_else(|| self.read(part, scan, LineText::Lines), Ok)
    }

    fn read(&self, part: &Part, scan: &PartScan<'_>, lines: LineText<'_>) -> Result<(Runner, ReadStats), String> {
        let counter = scan.counter(self.cancelled).map_err(|error| error.to_string())?;
        let wanted = RowRequest {
            accepts: &|labels| {
                self.read_streams.iter().for_each(|streams| streams.add(labels));
                true
            },
            condition: Some(scan.condition()),
            tests: &scan.line_tests(self.cancelled),
            newest_first: part.newest_first(),
            lines,
            counting: counter.as_ref().map(|counter| counter as &dyn Counting),
            ..RowRequest::new(part.range(), part.selectors())
        };
        counter.as_ref().map_or_else(|| self.pick(scan, &wanted), |counter| self.count(scan, counter, &wanted))
    }

    /// Runs a log query.
    fn pick(&self, scan: &PartScan<'_>, wanted: &RowRequest<'_>) -> Result<(Runner, ReadStats), String> {
        let (mut runner, bound) = (self.runner(scan)?, Mutex::new(None));
        let read = self.rows(&RowRequest { bound: &|| *bound.lock(), ..*wanted }, &mut |rows, rest| {
            add_rows(&mut runner, rows, rest, wanted.newest_first).inspect(|_| *bound.lock() = runner.bound())
        })?;
        Ok((runner, read))
    }

    /// Runs a metric query on all threads of the scan.
    fn count(
        &self,
        scan: &PartScan<'_>,
        counter: &Counter,
        wanted: &RowRequest<'_>,
    ) -> Result<(Runner, ReadStats), String> {
        let runners: [Mutex<Option<Runner>>; RUNNERS_MAX] = Default::default();
        let add = |rows: &Rows| {
            let idle = runners.iter().find_map(Mutex::try_lock);
            let runner = &mut *idle.unwrap_or_else(|| runners[rand::random_range(0..RUNNERS_MAX)].lock());
            let runner = match runner {
                Some(runner) => runner,
                None => runner.insert(self.runner(scan)?),
            };
            self.cancelled.within(|| runner.add_rows(rows)).map_err(|error| error.to_string())
        };
        let read = self.scan(wanted, Receiver::Unordered(&add, &|name| counter.needs_label(name)))?;
        let mut runners = runners.into_iter().filter_map(Mutex::into_inner);
        let mut merged = runners.next().map_or_else(|| self.runner(scan), Ok)?;
        runners.try_for_each(|runner| merged.merge(runner)).map_err(|error| error.to_string())?;
        Ok((merged, read))
    }

    fn runner(&self, scan: &PartScan<'_>) -> Result<Runner, String> {
        Ok(scan.runner().map_err(|error| error.to_string())?.until(self.cancelled).charging(self.budget))
    }

    /// Passes the requested rows to `sink`, tenant by tenant.
    fn rows(&self, wanted: &RowRequest<'_>, sink: &mut Sink<'_>) -> Result<ReadStats, String> {
        self.scan(wanted, Receiver::Ordered(sink))
    }

    fn scan(&self, wanted: &RowRequest<'_>, mut receiver: Receiver<'_, '_>) -> Result<ReadStats, String> {
        let mut read = ReadStats::default();
        for tenant in self.tenants {
            self.scan_all_streams(tenant, wanted, &mut receiver, &mut read)?;
        }
        Ok(read)
    }

    /// Adds the outcome of a tenant's scan to `read`. Fails if the scan was cancelled or has exceeded its limit.
    fn account(&self, read: &mut ReadStats, scanned: ScanOutcome) -> Result<(), String> {
        self.check_cancelled()?;
        read.bytes += scanned.bytes_scanned;
        self.readers.check_scanned(read.bytes).map_err(|exceeded| exceeded.to_string())?;
        read.rows += scanned.rows_scanned;
        read.blocks += scanned.blocks_read;
        read.add_missing(scanned);
        Ok(())
    }

    fn scan_tenant(
        &self,
        tenant: &str,
        wanted: &RowRequest<'_>,
        receiver: &mut Receiver<'_, '_>,
    ) -> Result<ScanOutcome, String> {
        self.with_request(tenant, wanted, |request, tagger| {
            let failed = OnceLock::new();
            let tagged = |mut rows: Rows| {
                tagger.tag(&mut rows);
                rows
            };
            let fail = |message| {
                failed.get_or_init(|| message);
                ControlFlow::Break(())
            };
            let scanned = match receiver {
                Receiver::Ordered(sink) => self
                    .store
                    .scan(request, &mut |scanned| sink(&tagged(scanned.rows), scanned.rest).unwrap_or_else(fail)),
                Receiver::Unordered(sink, is_needed) => {
                    let is_restricted = |name: &str| self.selector.iter().any(|selector| selector.needs_label(name));
                    let needs_label = &|name: &str| is_needed(name) || is_restricted(name) || tagger.needs_label(name);
                    let request = &ScanRequest { needs_label, ..request.clone() };
                    self.store.scan_unordered(request, &|rows| sink(&tagged(rows)).unwrap_or_else(fail))
                }
            };
            failed.into_inner().map_or(scanned.map_err(unreadable), Err)
        })
    }

    /// Calls `scan` with the request for the rows of a tenant that the query may read, and with the tagger for them.
    fn with_request<T>(
        &self,
        tenant: &str,
        wanted: &RowRequest<'_>,
        scan: impl FnOnce(&ScanRequest<'_>, &Tagger<'_>) -> T,
    ) -> T {
        let tagger = Tagger::new(tenant, self.tenants);
        let mask = self.masks.mask(tenant, wanted.range).map(|mask| mask.until(self.cancelled));
        let bytes_max = self.readers.max(Limit::ScannedBytes);
        let is_wanted = |labels: &Labels| may_match(wanted.selectors, labels) && (wanted.accepts)(labels);
        let request = ScanRequest {
            only: Some(self.only),
            matches: &|labels| self.may_read(labels) && tagger.with(labels, is_wanted),
            required: &tagger.stored(&required_by_all(wanted.selectors)),
            tests: wanted.tests,
            condition: wanted.condition,
            newest_first: wanted.newest_first,
            bound: wanted.bound,
            lines: wanted.lines,
            counting: wanted.counting,
            hiding: mask.as_ref().map(|mask| mask as &dyn Hiding),
            metadata_key: |metadata| Fingerprint::of(metadata).0,
            is_cancelled: &|| self.cancelled.is_raised(),
            bytes_max,
            explain: &|details| self.details.lock().add(details),
            // With filters, a refusal for too many bytes would show that a hidden stream contains a word.
            uses_filters: self.selector.is_none() || bytes_max == u64::MAX,
            ..ScanRequest::new(tenant, wanted.range, self.ids)
        };
        tagger.around(request, |request| scan(request, &tagger))
    }

    fn check_cancelled(&self) -> Result<(), String> {
        if self.cancelled.is_raised() { Err(EvalError::Interrupted.to_string()) } else { Ok(()) }
    }

    /// A client with a selector reads only the streams that have its labels, because any sender can choose metadata.
    fn may_read(&self, labels: &Labels) -> bool {
        self.selector.as_ref().is_none_or(|selector| selector.matches(labels))
    }

    fn volume(&self, query: &VolumeQuery) -> Result<Scanned, String> {
        let selector = query.selector.as_deref().map(parse_selector).transpose().map_err(|error| error.to_string())?;
        let sums = Mutex::new((VolumeMerge::new(query), self.budget.lease()));
        let wanted = RowRequest {
            lines: LineText::Lengths,
            counting: Some(query),
            ..RowRequest::new(query.range, selector.as_slice())
        };
        let add = |rows: &Rows| {
            let (merge, lease) = &mut *sums.lock();
            merge.add_rows(rows)?;
            lease.charge(merge.size_bytes()).map(ControlFlow::Continue).map_err(|error| error.to_string())
        };
        let needs_label = |name: &str| query.needs_label(name) || selector.iter().any(|it| it.needs_label(name));
        let read = self.scan(&wanted, Receiver::Unordered(&add, &needs_label))?;
        Ok(read.with(Outcome::Volume(sums.into_inner().0.finish())))
    }

    fn patterns(&self, query: &PatternsQuery) -> Result<Scanned, String> {
        let Expr::Log(log) = parse(&query.query).map_err(|error| error.to_string())? else {
            return Err("patterns need a log query, not a metric query".to_owned());
        };
        let selectors = [StreamMatcher::new(&log.selector).map_err(|error| error.to_string())?];
        let runner = PatternRunner::new(&log, query.range, query.step).map_err(|error| error.to_string())?;
        let mut runner = runner.until(self.cancelled);
        let wanted = RowRequest { counting: Some(&EachEntry), ..RowRequest::new(query.range, &selectors) };
        let mut read = self.rows(&wanted, &mut |rows, _| {
            runner.add_rows(rows).map(|()| ControlFlow::Continue(())).map_err(|error| error.to_string())
        })?;
        read.rows_kept = runner.stats().rows_kept;
        Ok(read.with(Outcome::LevelPatterns(runner.into_miner().finish())))
    }

    fn compare(&self, comparison: &Comparison) -> Result<Scanned, String> {
        let (mut runner, scan) = SampleRunner::new(comparison, self.cancelled)?;
        let mut all = ReadStats::default();
        for range in comparison.ranges() {
            let wanted =
                RowRequest { tests: &scan.line_tests(self.cancelled), ..RowRequest::new(range, scan.selectors()) };
            all.add(self.rows(&wanted, &mut |rows, _| {
                runner.add_rows(rows, range).map(ControlFlow::Continue).map_err(|error| error.to_string())
            })?);
        }
        let samples = runner.finish();
        all.rows_kept = samples.lines();
        Ok(all.with(Outcome::Samples(samples)))
    }

    fn streams(&self, range: TimeRange, selectors: &[String], mut found: Listed<'_>) -> Result<Scanned, String> {
        let mut lease = self.budget.lease();
        let mut regexes = logmesh_logql::RegexAllowance::default();
        let parsed: Result<Vec<StreamMatcher>, _> = selectors.iter().map(|text| regexes.parse_selector(text)).collect();
        let selectors = parsed.map_err(|error| error.to_string())?;
        let required = &required_by_all(&selectors);
        let mut read = ReadStats::default();
        for tenant in self.tenants {
            let tagger = Tagger::new(tenant, self.tenants);
            let mask = self.masks.mask(tenant, range).map(|mask| mask.until(self.cancelled));
            let required = &tagger.stored(required);
            let (mut rest, mut count, mut open) = (self.ids, FIRST_SEGMENTS, BTreeSet::new());
            let mut open_bytes = 0;
            let (request, is_plain) = (StreamRequest { tenant, range, required }, self.tenants.len() == 1);
            let hiding = mask.as_ref().map(|mask| mask as &dyn Hiding);
            let choice = Choice { selectors: &selectors, allowed: self.selector.as_ref(), hiding };
            while let Some(ids) = take_windows(&mut rest, count) {
                self.check_cancelled()?;
                let ids = &if is_plain { found.add_indexed(self.store, request, choice, ids) } else { ids.to_vec() };
                let (mut maybe_deleted, mut charged, mut met) = (BTreeSet::new(), lease.charge(found.size_bytes()), 1);
                let mut add = |labels: &Labels, tagged: &Labels| {
                    met += 1;
                    if charged.is_err() || !may_match(&selectors, tagged) || !self.may_read(labels) || found.has(tagged)
                    {
                        return;
                    }
                    match &mask {
                        _ if open::is_open(&selectors, tagged) => {
                            open_bytes += if open.insert(tagged.clone()) { tagged.size_bytes() } else { 0 }
                        }
                        Some(mask) if mask.may_hide_within(labels, range) => _ = maybe_deleted.insert(labels.clone()),
                        Some(_) | None => found.add(tagged),
                    }
                    charged = lease.charge(found.size_bytes() + open_bytes);
                };
                let mut sink = |labels: &Labels| tagger.with(labels, |tagged| add(labels, tagged));
                read.add_missing(self.store.streams(request, ids, &mut sink));
                charged.map_err(|error| error.to_string())?;
                count = (count * STREAMS_AT_ONCE / met).clamp(1, SEGMENTS_AT_ONCE.min(4 * count));
                // All records of these streams may be deleted, so search each stream for one that is not.
                if let Some(mask) = mask.as_ref().filter(|_| !maybe_deleted.is_empty()) {
                    let visible = visible(self.store, (tenant, range), ids, mask, (&maybe_deleted, self.cancelled));
                    let (streams, outcome) = visible.map_err(unreadable)?;
                    read.add_missing(outcome);
                    streams.iter().for_each(|labels| tagger.with(labels, |tagged| found.add(tagged)));
                }
            }
            if !open.is_empty() {
                self.with_matches((tenant, range), &selectors, &open, &mut read)?.iter().for_each(|it| found.add(it));
            }
        }
        let (outcome, is_cut) = found.finish();
        Ok(Scanned { report: Some(Report { is_cut, ..Report::default() }), ..read.with(outcome) })
    }
}

fn may_match(selectors: &[StreamMatcher], labels: &Labels) -> bool {
    selectors.is_empty() || selectors.iter().any(|selector| selector.may_match(labels))
}

/// Takes `count` sorted segments, and the rest of their last window, which has one index, unless that is too much more.
fn take_windows<'a>(rest: &mut &'a [SegmentId], count: usize) -> Option<&'a [SegmentId]> {
    let (taken, later) = rest.split_at(count.min(rest.len()));
    let window = taken.last()?.window;
    let more = later.iter().take_while(|next| next.window == window).count();
    rest.split_off(..taken.len() + if count >= FIRST_SEGMENTS && more <= SEGMENTS_AT_ONCE { more } else { 0 })
}

/// Maximum threads that evaluate a metric query at the same time. Each can use the memory limits of a query. Further
/// threads only read.
const RUNNERS_MAX: usize = 8;
/// The store keeps all streams of the segments that it lists together. This many take the memory of a long scan.
const STREAMS_AT_ONCE: usize = 128 << 10;
/// Number of segments to list before the number of their streams is known.
const FIRST_SEGMENTS: usize = 8;
/// Maximum segments to list between two checks for cancellation.
const SEGMENTS_AT_ONCE: usize = 64;
/// Number of streams whose times a node can return for a comparison of entries, in a mesh of any size.
const STREAMS_MAX: usize = 100_000;

#[cfg(test)]
mod tests;
