//! Adds the archive to a query, after the nodes have scanned their own data.
//!
//! The coordinator lists the hours that nodes have dropped, reads the footers, and lets the nodes scan the extents. It works in
//! rounds of whole windows, in the direction of the query. So its memory is limited, and a log query ends when it has enough.

mod inventory;
mod round;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use logmesh_api::explain::{ArchiveTraffic, NodeScan, ScanReport};
use logmesh_bucket::Bucket;
use logmesh_logql::Partial;
use logmesh_protocol::archive::{Hour, Offloaded};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{MissingInArchive, Remainder, ScanOrder};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::TimeRange;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::inventory::WindowObjects;
use super::admit::Admitted;
use super::coordinate::{Coordinator, ScanResults};
use super::error::QueryError;
use super::tenants::Scope;
use super::wire::{EqualEntries, Outcome, Work};
use crate::archive::Archive;
use crate::archive::catalog::Traffic;
use crate::archive::moves::NodeReads;
use crate::archive::ranges::PATIENCE;

/// A query whose nodes have scanned.
pub(super) struct Rest<'a> {
    pub(super) scope: &'a Scope,
    pub(super) work: &'a Work,
    pub(super) admitted: &'a Admitted,
    pub(super) remainder: Remainder,
    /// The orders of the nodes, if the reading is steady.
    pub(super) orders: &'a BTreeMap<NodeId, ScanOrder>,
    /// The nodes that can scan objects, in order.
    pub(super) readers: Vec<NodeId>,
    /// When the answer is due, even if it is incomplete.
    pub(super) deadline: Instant,
}

/// A query that reads the archive.
struct Reading<'a> {
    coordinator: &'a Coordinator,
    archive: &'a Archive,
    bucket: Bucket,
    rest: Rest<'a>,
    /// The requests of the coordinator.
    traffic: &'a Traffic,
    results: &'a mut ScanResults,
}

/// Why a query reads no more of the archive.
enum Stop {
    /// The bucket has failed. The text is a whole message.
    Unreachable(String),
    Failed(QueryError),
}

impl Coordinator {
    /// Adds the records that only the archive has to `results`, or says there why they are missing.
    pub(super) async fn add_archive(&self, rest: Rest<'_>, results: &mut ScanResults) -> Result<(), QueryError> {
        let mut offloaded = self.offloaded(rest.work.range()).await?;
        offloaded.include(rest.remainder.offloaded());
        if !offloaded.is_informed {
            note(results, "this node does not know yet which hours are in the archive; query again in a moment");
        }
        let windows = wanted_windows(&rest, offloaded.hours);
        if let Some(moves) = &rest.scope.reading.archive {
            let assigned = rest.orders.values().flat_map(|order| &order.assigned).map(|(id, _)| *id).collect();
            let reads = NodeReads { range: rest.work.range(), remainder: rest.remainder.clone(), assigned };
            moves.lock().add_reads(reads, windows.iter().map(|it| it.window));
        }
        if windows.first().is_none_or(|next| has_enough(rest.work, &results.outcomes, next.window)) {
            return Ok(());
        }
        let (traffic, scope, deadline) = (Traffic::default(), rest.scope, rest.deadline);
        let read = match (&self.local.archive, rest.remainder.inexact()) {
            (None, _) => Ok(Err(Stop::Unreachable("this node lacks the setting archive.location".to_owned()))),
            (_, Some(node)) => {
                let why = format!("node {} does not know of the archive yet", self.seen.borrow().called(node));
                Ok(Err(Stop::Unreachable(why)))
            }
            (Some(archive), None) => timeout_at(deadline, self.read(archive, (rest, windows), &traffic, results)).await,
        };
        match read {
            Ok(Ok(())) => {}
            Ok(Err(Stop::Failed(error))) => return Err(error),
            Ok(Err(Stop::Unreachable(why))) => note(results, &format!("archived hours are missing: {why}")),
            Err(_) => {
                scope.archive_failure.set(TOO_SLOW);
                note(results, &format!("archived hours are missing: {TOO_SLOW}"));
            }
        }
        let (requests, bytes) = traffic.totals();
        let report = Some(ScanReport { archive: ArchiveTraffic { requests, bytes }, ..ScanReport::default() });
        results.explanation.add_node(NodeScan { node: self.node.to_string(), seconds: 0.0, report });
        Ok(())
    }

    /// Waits a little until this node has caught up with the archive, and otherwise returns why the answer is incomplete. Call it
    /// before the scans, which must apply the archive's deletions.
    pub(super) async fn await_archive(&self) -> Option<MissingInArchive> {
        let (archive, began) = (self.local.archive.as_ref()?, Instant::now());
        while self.mesh.ask(|replica, _| replica.is_behind_archive()).await? {
            let obstacle = archive.obstacle.lock().clone();
            let why = match obstacle {
                Some(obstacle) => obstacle.why,
                None if began.elapsed() > CATCH_UP_WAIT => "query again in a moment".to_owned(),
                None => {
                    sleep(POLL_PAUSE).await;
                    continue;
                }
            };
            let message = format!("this node does not know yet which hours and deletions the archive has: {why}");
            return Some(MissingInArchive { message, object: None });
        }
        None
    }

    /// Returns whether a query of `range` reads the archive.
    pub(super) async fn reads_archive(&self, range: TimeRange) -> bool {
        self.local.archive.is_some()
            && self.mesh.ask(move |replica, _| !replica.offloaded(&range).hours.is_empty()).await == Some(true)
    }

    /// Returns the hours that nodes have dropped. Waits a little if the node may not know all.
    async fn offloaded(&self, range: TimeRange) -> Result<Offloaded, QueryError> {
        let began = Instant::now();
        loop {
            let offloaded = self.mesh.ask(move |replica, _| replica.offloaded(&range)).await;
            let offloaded = offloaded.ok_or(QueryError::Stopping)?;
            if offloaded.is_informed || began.elapsed() > INFORMED_WAIT {
                return Ok(offloaded);
            }
            sleep(INFORMED_WAIT / 20).await;
        }
    }

    /// Reads the archive, unless it has just failed.
    async fn read(
        &self,
        archive: &Archive,
        (rest, windows): (Rest<'_>, Vec<WindowObjects>),
        traffic: &Traffic,
        results: &mut ScanResults,
    ) -> Result<(), Stop> {
        let (scope, outage) = (rest.scope, &self.local.outage);
        scope.archive_failure.check().map_err(Stop::Unreachable)?;
        let probe = outage.enter().await.map_err(Stop::Unreachable)?;
        self.admission.set_aside(rest.admitted);
        traffic.add(1, 0);
        let read = match timeout(PATIENCE.timeout, archive.open()).await {
            Ok(Ok(bucket)) => {
                outage.end(probe);
                let bucket = bucket.with_patience(PATIENCE);
                Reading { coordinator: self, archive, bucket, rest, traffic, results }.run(windows).await
            }
            Ok(Err(error)) => Err(Stop::Unreachable(error.to_string())),
            Err(_) => Err(Stop::Unreachable(format!("the bucket has not answered for {:?}", PATIENCE.timeout))),
        };
        if let Err(Stop::Unreachable(why)) = &read {
            outage.begin(why);
            scope.archive_failure.set(why);
        }
        read
    }
}

impl Reading<'_> {
    async fn run(&mut self, windows: Vec<WindowObjects>) -> Result<(), Stop> {
        let (mut unlisted, mut listed) = (VecDeque::from(windows), VecDeque::new());
        let mut step = if limit_of(self.rest.work).is_some() { 1 } else { LISTED_WINDOWS_MAX };
        let limits = self.coordinator.local.limiter.readers(&self.rest.scope.tenants);
        while let Some(next) = listed.front().or(unlisted.front()) {
            // The caller refuses a query that has scanned too much.
            if has_enough(self.rest.work, &self.results.outcomes, next.window)
                || limits.check_scanned(self.results.read.bytes).is_err()
            {
                break;
            }
            if listed.is_empty() {
                let mut windows = Vec::from_iter(unlisted.drain(..step.min(unlisted.len())));
                self.list(&mut windows).await?;
                listed.extend(windows.into_iter().filter(|window| self.needs(window)));
                step = LISTED_WINDOWS_MAX.min(4 * step);
                continue;
            }
            let round = take_round(&mut listed);
            let rounds = (round.len() + listed.len() + unlisted.len()).div_ceil(round.len());
            self.round(round, rounds).await?;
        }
        Ok(())
    }

    /// Whether the query reads a listed window. A search for entries that several scans have needs only the windows that
    /// several scans read.
    fn needs(&self, window: &WindowObjects) -> bool {
        self.rest.work.equal_entries() != EqualEntries::Sought
            || self.rest.remainder.read_in(window.window).next().is_some()
            || window.division(self.rest.scope).is_divided()
    }
}

/// Groups the hours by window, in the order in which the query reads them.
fn wanted_windows(rest: &Rest<'_>, hours: Vec<(Hour, u64)>) -> Vec<WindowObjects> {
    let mut windows: BTreeMap<Window, WindowObjects> = BTreeMap::new();
    for (hour, batches) in hours {
        windows.entry(hour.window).or_insert_with(|| WindowObjects::new(hour.window)).hours.push((hour.class, batches));
    }
    let mut windows = Vec::from_iter(windows.into_values());
    if matches!(rest.work, Work::Part(part) if part.newest_first()) {
        windows.reverse();
    }
    windows
}

/// Removes the windows of the next round from `listed`: at least one.
fn take_round(listed: &mut VecDeque<WindowObjects>) -> Vec<WindowObjects> {
    let (mut round, mut objects, mut bytes) = (Vec::new(), 0, 0u64);
    while objects < ROUND_OBJECTS
        && bytes < ROUND_BYTES
        && let Some(window) = listed.pop_front()
    {
        (objects, bytes) = (objects + window.objects.len(), bytes.saturating_add(window.bytes()));
        round.push(window);
    }
    round
}

/// Returns the number of entries after which a query needs no more, and whether the newest come first.
fn limit_of(work: &Work) -> Option<(usize, bool)> {
    let Work::Part(part) = work else { return None };
    (!part.is_metric() && part.params().interval.is_none()).then(|| (part.params().limit as usize, part.newest_first()))
}

/// Whether a log query has all its entries from the windows before `next`.
fn has_enough(work: &Work, outcomes: &[Outcome], next: Window) -> bool {
    let Some((limit, newest_first)) = limit_of(work) else { return false };
    let mut found = HashSet::new();
    for outcome in outcomes {
        let Outcome::Partial(Partial::Log { streams, entries }) = outcome else { continue };
        let is_before = |window: Window| if newest_first { window > next } else { window < next };
        let before = entries.iter().filter(|entry| is_before(Window::of(entry.timestamp)));
        // Several scans can have an entry. Those that differ only in their metadata count once here, which costs a round.
        found.extend(before.map(|entry| (streams.get(entry.stream as usize), entry.timestamp, &entry.line)));
    }
    found.len() >= limit
}

fn note(results: &mut ScanResults, message: &str) {
    results.completeness.note_archive(MissingInArchive { message: message.to_owned(), object: None });
}

const TOO_SLOW: &str =
    "reading them takes longer than query.timeout; query a shorter time, or check the speed of the bucket";
/// How long a query waits until its node knows which hours are in the archive.
const INFORMED_WAIT: Duration = Duration::from_secs(2);
/// How long a query waits until its node has caught up with the archive, unless an obstacle is known.
const CATCH_UP_WAIT: Duration = Duration::from_secs(5);
const POLL_PAUSE: Duration = Duration::from_millis(20);
/// Maximum windows of one listing: 32 days.
const LISTED_WINDOWS_MAX: usize = 768;
/// Number of objects from which a round takes no further window.
const ROUND_OBJECTS: usize = 2048;
/// Size of objects from which a round takes no further window. Their footers then take about 10 MB.
const ROUND_BYTES: u64 = 16 << 30;
