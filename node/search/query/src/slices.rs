//! Queries that answer in parts: the time range is read in slices, and each slice has a result.
//!
//! The caller drives the work, so a query that is dropped does nothing more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use logmesh_logql::{Direction, LogExpr, Plan};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{Claim, Completeness, KeptSurveys};
use logmesh_protocol::rows::Rows;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::limits::Readers;
use tokio::time::{Instant, timeout_at};

use super::admit::Admitted;
use super::completeness::{combine, require};
use super::coordinate::ScanResults;
use super::discarded::{Lines, is_sampled};
use super::error::QueryError;
use super::pacing::Awaited;
use super::passes::Passes;
use super::repeated::search_and_scan;
use super::service::{Cost, QueryService};
use super::tenants::Scope;
use super::wire::Work;

/// A running query that answers in parts.
#[derive(Clone)]
pub struct Slices<Q> {
    service: Arc<QueryService>,
    scope: Scope,
    readers: Readers,
    query: Q,
    cursor: Cursor,
    is_strict: bool,
    /// The end of the time for all slices together, if it is limited.
    deadline: Option<Instant>,
    /// Bytes that all slices so far have scanned, even if the scope may not know them.
    scanned_bytes: u64,
    /// Whether the metrics include this query.
    is_counted: bool,
    progress: Progress,
}

/// What a query computes from each slice.
pub trait Sliced: Send + Sync + 'static {
    /// The result of one slice.
    type Output: Send;

    /// Returns the plan for a slice.
    fn plan(&self, slice: TimeRange) -> Result<Plan, QueryError>;

    /// Merges the results of all nodes for a slice.
    fn add(&mut self, plan: &Plan, passes: &mut Passes) -> Result<Self::Output, QueryError>;

    /// Returns the queries for the lines that it reads.
    fn logs(&self) -> Vec<LogExpr>;

    /// Notes the doubts that the result of a slice shows.
    fn note_doubts(_result: &Self::Output, _said: &mut Completeness) {}

    /// Returns whether nodes may leave out groups for further passes. Otherwise, a scan with too many fails.
    fn takes_passes(&self) -> bool {
        true
    }

    /// Returns whether [`Sliced::add`] subtracts entries that several nodes have received.
    fn subtracts_repeated(&self) -> bool {
        true
    }

    /// Handles the failed scan of a slice. Returns an empty result to continue with a shorter slice.
    fn on_failed_scan(&mut self, _slice: TimeRange, error: QueryError) -> Result<Self::Output, QueryError> {
        Err(error)
    }

    /// Returns whether the query gives up its slices, and reads the whole range at once.
    fn needs_whole_range(&self) -> bool {
        false
    }

    /// Returns whether the query needs no further slices.
    fn is_satisfied(&self) -> bool {
        false
    }
}

/// A slice that has been read.
pub struct Slice<'a, Q: Sliced> {
    /// The result of this slice.
    pub result: Q::Output,
    /// The query that has read it.
    pub query: &'a Q,
    /// What is known after this slice.
    pub progress: &'a Progress,
    /// The permit and the memory of the slice. The next slice may wait for them.
    pub admitted: Option<Admitted>,
}

/// What is known after all slices so far.
#[derive(Clone, Debug)]
pub struct Progress {
    /// The share of the work that is done, from 0 to 1.
    pub share: f64,
    /// Whether no slice follows.
    pub is_done: bool,
    /// Whether the query leaves out slow nodes (see [`Slices::without`]). It is then never done or complete.
    pub is_interim: bool,
    /// The slice that would be read next. Empty if the whole range is read.
    pub next: TimeRange,
    /// Whether any slice may lack records.
    pub completeness: Completeness,
    /// The work of all slices.
    pub cost: Cost,
}

impl<Q: Sliced> Slices<Q> {
    pub(super) fn new(service: Arc<QueryService>, scope: Scope, cursor: Cursor, query: Q) -> Self {
        let (completeness, cost) = Default::default();
        Self {
            readers: service.limiter.readers(&scope.tenants),
            progress: Progress {
                share: 0.0,
                is_done: false,
                is_interim: false,
                next: cursor.next(),
                completeness,
                cost,
            },
            service,
            scope: scope.keeping(KeptSurveys::of_slices(cursor.range)),
            query,
            cursor,
            is_strict: false,
            deadline: None,
            scanned_bytes: 0,
            is_counted: false,
        }
    }

    /// With `is_strict`, the query fails at the first slice that is incomplete.
    pub fn strict(self, is_strict: bool) -> Self {
        Self { is_strict, ..self }
    }

    /// Reads the whole range as one slice.
    pub fn undivided(mut self) -> Self {
        self.cursor.step_nanos = self.cursor.range.nanos().max(1);
        self
    }

    /// Applies the time limit of queries, from now on, to all slices together. Otherwise it applies to each.
    pub fn within_timeout(self) -> Self {
        Self { deadline: Some(Instant::now() + self.service.timeout), ..self }
    }

    /// Returns the nodes for which this query, or the one of which it is a clone, waits.
    pub fn awaited(&self) -> Awaited {
        self.scope.pacing.shared.as_ref().map(|shared| shared.awaited.lock().clone()).unwrap_or_default()
    }

    /// Returns a query that reads the remaining slices without asking `nodes`. The metrics do not count it.
    pub fn without(mut self, nodes: BTreeSet<NodeId>) -> Self {
        self.scope = self.scope.keeping(KeptSurveys::of_slices(self.cursor.range));
        self.scope.pacing.skipped = nodes;
        (self.is_counted, self.progress.is_interim, self.progress.completeness.complete) = (true, true, false);
        self
    }

    /// Reads the next slice, and converts it on the thread that has merged it. Also returns the query, unless it is done.
    pub async fn next<T: Send + 'static>(
        self,
        convert: impl FnOnce(Slice<'_, Q>) -> T + Send + 'static,
    ) -> Result<(T, Option<Self>), QueryError> {
        let Some(deadline) = self.deadline else { return self.read(convert).await };
        let timed_out = QueryError::TimedOut(self.service.timeout);
        timeout_at(deadline, self.read(convert)).await.unwrap_or(Err(timed_out))
    }

    async fn read<T: Send + 'static>(
        mut self,
        convert: impl FnOnce(Slice<'_, Q>) -> T + Send + 'static,
    ) -> Result<(T, Option<Self>), QueryError> {
        let (service, slice, begun) = (self.service.clone(), self.cursor.next(), Instant::now());
        let plan = self.query.plan(slice)?;
        if let Some(part) = plan.part().filter(|_| !is_sampled(&self.progress.completeness)) {
            let discarded = service.discarded(&self.scope, Lines::of_plan(self.query.logs(), part)).await?;
            combine(&mut self.progress.completeness, discarded);
        }
        let (repeated, results) = match self.scan(&plan).await {
            Ok(scanned) => scanned,
            Err(error) => {
                let result = self.query.on_failed_scan(slice, error)?;
                self.cursor.shorten();
                return Ok(self.finish(result, None, convert));
            }
        };
        self.cursor.advance(begun.elapsed());
        self.add_scan(&results)?;
        let (scope, part) = (self.scope.clone(), plan.part().cloned());
        let merge = move |mut passes: Passes| {
            let result = self.query.add(&plan, &mut passes)?;
            Q::note_doubts(&result, &mut self.progress.completeness);
            passes.further.iter().try_for_each(|results| self.add_scan(results))?;
            Ok(self.finish(result, passes.admitted, convert))
        };
        service.merge_in_passes((&scope, part), (repeated, results), merge).await?
    }

    /// Returns the entries that several nodes have received, and the results of all nodes.
    async fn scan(&self, plan: &Plan) -> Result<(Option<Rows>, ScanResults), QueryError> {
        let Some(part) = plan.part() else { return Ok(Default::default()) };
        let Self { service, scope, query, .. } = self;
        let work = if query.takes_passes() { service.first_scan(part) } else { Work::Part(part.clone()) };
        if !query.subtracts_repeated() {
            let doubts = service.double_weight(scope, Some(part.clone())).await;
            let mut results = service.scan(scope, work).await?;
            combine(&mut results.completeness, doubts);
            return Ok((None, results));
        }
        search_and_scan(service, scope, part, work).await
    }

    /// Adds the cost and the completeness of a scan. Fails if the query cannot be answered any more.
    fn add_scan(&mut self, results: &ScanResults) -> Result<(), QueryError> {
        // Like a query in one piece, this one counts as soon as a scan has succeeded, even if it fails afterwards.
        if !std::mem::replace(&mut self.is_counted, true) {
            self.service.metrics.queries.inc();
        }
        if self.progress.completeness.complete && !results.completeness.complete {
            self.service.metrics.queries_incomplete.inc();
        }
        self.scanned_bytes += results.read.bytes;
        self.progress.cost.add(&self.scope, results);
        combine(&mut self.progress.completeness, results.completeness.clone());
        self.readers.check_scanned(self.scanned_bytes)?;
        if self.is_strict { require(&self.progress.completeness, Claim::Acknowledged) } else { Ok(()) }
    }

    fn finish<T>(
        mut self,
        result: Q::Output,
        admitted: Option<Admitted>,
        convert: impl FnOnce(Slice<'_, Q>) -> T,
    ) -> (T, Option<Self>) {
        if self.query.needs_whole_range() {
            self.cursor = Cursor::new(self.cursor.range, self.cursor.direction, self.cursor.range.nanos());
        }
        let is_done = self.cursor.is_at_end() || self.query.is_satisfied();
        let share = if is_done { 1.0 } else { self.cursor.share() };
        self.progress.is_done = is_done && !self.progress.is_interim;
        self.progress.share = if self.progress.is_interim { share.min(INTERIM_SHARE_MAX) } else { share };
        self.scope.pacing.shared.iter().for_each(|shared| *shared.awaited.lock() = Awaited::default());
        self.progress.next = self.cursor.next();
        let converted = convert(Slice { result, query: &self.query, progress: &self.progress, admitted });
        (converted, (!is_done).then_some(self))
    }
}

/// The position of a query in its time range.
#[derive(Clone)]
pub(super) struct Cursor {
    range: TimeRange,
    direction: Direction,
    /// All borders between slices are a multiple of this after the start of the range.
    step_nanos: u64,
    /// The length of the part of the range that is not read yet.
    left_nanos: u64,
    /// The length of the next slice.
    slice_nanos: u64,
}

impl Cursor {
    pub(super) fn new(range: TimeRange, direction: Direction, step_nanos: u64) -> Self {
        let (left_nanos, slice_nanos) = (range.nanos(), range.nanos().div_ceil(FIRST_SLICE_DIVISOR));
        Self { range, direction, step_nanos, left_nanos, slice_nanos }
    }

    /// Returns the next slice: either whole steps, or the shorter step at the end of the range.
    fn next(&self) -> TimeRange {
        let steps = self.slice_nanos.min(self.left_nanos).next_multiple_of(self.step_nanos);
        let (from, length) = match (self.direction, self.left_nanos % self.step_nanos) {
            (Direction::Forward, _) => (self.range.nanos() - self.left_nanos, steps.min(self.left_nanos)),
            (Direction::Backward, 0) => (self.left_nanos - steps, steps),
            (Direction::Backward, rest) => (self.left_nanos - rest, rest),
        };
        let at = |nanos| self.range.start.saturating_add(Duration::from_nanos(nanos));
        TimeRange { start: at(from), end: at(from + length) }
    }

    /// Makes the next slice shorter, because it has too much data.
    fn shorten(&mut self) {
        self.slice_nanos = self.next().nanos().div_ceil(8);
    }

    /// Moves past the next slice, whose scan has taken the time `took`.
    fn advance(&mut self, took: Duration) {
        let length = self.next().nanos();
        self.left_nanos -= length;
        self.slice_nanos = self.slice_nanos.max(length.saturating_mul(growth(took)));
    }

    fn is_at_end(&self) -> bool {
        self.left_nanos == 0
    }

    /// Returns the share of the range that is read, from 0 to 1.
    fn share(&self) -> f64 {
        1.0 - self.left_nanos as f64 / self.range.nanos().max(1) as f64
    }
}

/// Returns how many times longer the next slice is. Each slice has a fixed cost, but results should keep arriving.
fn growth(took: Duration) -> u64 {
    match took.as_millis() {
        ..100 => 4,
        100..500 => 2,
        500.. => 1,
    }
}

/// Maximum share of the work that an interim result claims.
const INTERIM_SHARE_MAX: f64 = 0.99;
/// The range is this many times longer than its first slice. A fast query then needs four slices.
const FIRST_SLICE_DIVISOR: u64 = 64;
