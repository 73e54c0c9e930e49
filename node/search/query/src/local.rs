//! Answers the requests of coordinators: says which batches this node has, and scans them.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use logmesh_api::explain::{ArchiveTraffic, DiskTraffic};
use logmesh_logql::{Budget, EvalError};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{LocalScan, ScanOrder, Selection};
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::limits::Limiter;
use logmesh_runtime::mesh::Mesh;
use logmesh_store::{Foreign, Reads, Store};
use logmesh_template::Interrupt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};
use tracing::warn;

use super::admit::{Admitted, NoMemory};
use super::cache::Cache;
use super::compared::SavedChecks;
use super::error::message_of;
use super::feed::Feed;
use super::mask::Deleted;
use super::run::Context;
use super::tenants::Scope;
use super::turns::Turns;
use super::wire::{Answer, ArchiveNote, ArchiveScan, Ask, PANICKED, Scan, Scanned, Work};
use super::workers;
use crate::archive::Archive;
use crate::archive::outage::Outage;
use crate::archive::ranges::RangeReader;

/// Answers the requests of all coordinators, including the one on this node.
#[derive(Clone)]
pub struct Local {
    mesh: Mesh,
    pub(super) store: Store,
    /// The limits for scans of the store.
    stored: Arc<Lane>,
    /// Scans of the archive have their own limits, so that a slow bucket delays no other scan.
    archived: Arc<Lane>,
    pub(super) archive: Option<Arc<Archive>>,
    pub(super) outage: Arc<Outage>,
    counts: Arc<Counts>,
    cache: Arc<Cache>,
    /// The memory of a scan for its groups.
    budget: Budget,
    /// Whether scans have [`Lane::excess`].
    may_exceed: bool,
    /// The limits of tenants.
    pub(super) limiter: Arc<Limiter>,
    /// The batches that this node accepts, for tails.
    pub(super) feed: Arc<Feed>,
    /// The current deletions.
    pub(super) deleted: watch::Receiver<Deleted>,
}

/// Limits how many scans run at once.
struct Lane {
    scans: Arc<Semaphore>,
    turns: Turns,
    /// One scan at a time may build its result without memory from the pool. So scans never hold memory while they wait for more.
    excess: Semaphore,
}

/// A scan for the threads that search.
struct Job {
    store: Store,
    scope: Scope,
    work: Work,
    selection: BTreeMap<SegmentId, Selection>,
    cancelled: Interrupt,
    permit: OwnedSemaphorePermit,
}

impl Lane {
    fn new(long_scans_max: usize) -> Arc<Self> {
        let scans = Arc::new(Semaphore::new(SCANS_PER_LONG_SCAN * long_scans_max));
        Arc::new(Self { scans, turns: Turns::new(long_scans_max), excess: Semaphore::new(1) })
    }
}

/// Numbers of running and of cancelled scans.
#[derive(Default)]
struct Counts {
    running: AtomicU64,
    cancelled: AtomicU64,
}

/// Cancels a computation when dropped, for example because the client has disconnected.
pub struct CancelOnDrop(Interrupt);

impl CancelOnDrop {
    /// Returns a guard that raises `interrupt`.
    pub fn new(interrupt: Interrupt) -> Self {
        Self(interrupt)
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.raise();
    }
}

impl Local {
    /// Creates the service.
    pub fn new(
        mesh: Mesh,
        store: Store,
        limiter: Arc<Limiter>,
        feed: Arc<Feed>,
        deleted: watch::Receiver<Deleted>,
    ) -> Self {
        let (stored, archived) = (Lane::new(1), Lane::new(1));
        let (outage, (archive, counts, cache, budget)) = (Arc::new(Outage::new()), Default::default());
        Self {
            mesh,
            store,
            stored,
            archived,
            archive,
            outage,
            counts,
            cache,
            budget,
            may_exceed: false,
            limiter,
            feed,
            deleted,
        }
    }

    /// Runs as many long scans at once as fit into `bytes`, and half as many of the archive. Further scans wait.
    pub fn with_scan_bytes(self, bytes: usize) -> Self {
        let count = ((bytes + LONG_SCAN_BYTES / 2) / LONG_SCAN_BYTES).max(1);
        Self { stored: Lane::new(count), archived: Lane::new(count.div_ceil(2)), ..self }
    }

    /// Lets queries read the archive.
    pub fn with_archive(self, archive: Option<Arc<Archive>>) -> Self {
        Self { archive, ..self }
    }

    /// Lets scans of the store use a cache. [`Local::keep_cache_tidy`] must run.
    pub fn with_cache(self, cache: Cache) -> Self {
        Self { cache: Arc::new(cache), ..self }
    }

    /// Empties the cache at each erasure, and frees its unused memory. Ends when the node stops.
    pub async fn keep_cache_tidy(&self) {
        self.cache.keep_tidy(self.deleted.clone()).await;
    }

    /// Sets the memory that each scan may use for groups.
    pub fn within(self, budget: Budget) -> Self {
        Self { budget, ..self }
    }

    /// Returns the number of running scans, including cancelled ones that have not stopped yet.
    pub fn running(&self) -> u64 {
        self.counts.running.load(Ordering::Relaxed)
    }

    /// Returns the number of scans that were cancelled since the node started.
    pub fn cancelled(&self) -> u64 {
        self.counts.cancelled.load(Ordering::Relaxed)
    }

    /// Answers a request. Dropping the future cancels the scan.
    pub async fn answer(&self, ask: Ask) -> Answer {
        if !ask.is_scan() {
            return self.attempt(ask, Interrupt::default()).await;
        }
        let answer = self.scan_in_turn(&ask).await;
        if is_crowded(&answer) { Box::pin(self.scan_in_excess(&ask)).await.0 } else { answer }
    }

    /// Returns whether this node is ready to scan for another coordinator. Waits a little if it has just started.
    pub async fn may_scan_for(&self, coordinator: NodeId) -> bool {
        for _ in 0..STARTING_CHECKS_MAX {
            match self.mesh.ask(move |replica, _| replica.may_scan_for(coordinator)).await {
                Some(false) => tokio::time::sleep(STARTING_PAUSE).await,
                is_ready => return is_ready.is_some(),
            }
        }
        false
    }

    /// Answers the request for a scan of this node's own query, and reserves memory for the result.
    pub(super) async fn answer_reserved(&self, ask: Ask, admitted: &Admitted) -> Result<Answer, NoMemory> {
        let attempt = |postponed| {
            let (ask, loan) = (ask.clone(), admitted.loan());
            let local = self.clone().within(self.budget.clone().sharing(loan.clone()));
            async move { (local.attempt(ask, postponed).await, loan) }
        };
        let (mut answer, mut loan) = self.lane(&ask).turns.run(attempt).await;
        let _excess;
        if is_crowded(&answer) {
            // Frees the memory of the first attempt.
            loan = admitted.loan();
            (answer, _excess) = Box::pin(self.scan_in_excess(&ask)).await;
        }
        if let Answer::Scanned(scanned) = &answer {
            admitted.reserve_after(&loan, scanned.outcome.size_bytes()).await?;
        }
        Ok(answer)
    }

    async fn scan_in_turn(&self, ask: &Ask) -> Answer {
        self.lane(ask).turns.run(|postponed| self.attempt(ask.clone(), postponed)).await
    }

    /// Repeats a scan that has found no memory. The next such scan waits until the permit is dropped.
    async fn scan_in_excess(&self, ask: &Ask) -> (Answer, SemaphorePermit<'_>) {
        let permit = self.lane(ask).excess.acquire().await.expect("the semaphore is never closed");
        (Self { may_exceed: true, ..self.clone() }.scan_in_turn(ask).await, permit)
    }

    fn lane(&self, ask: &Ask) -> &Lane {
        if matches!(ask, Ask::ScanArchive(_)) { &self.archived } else { &self.stored }
    }

    /// Answers a request at once. A scan does not count as cancelled if `postponed` is raised.
    async fn attempt(&self, ask: Ask, postponed: Interrupt) -> Answer {
        if matches!(ask, Ask::Survey { .. } | Ask::Brief(_)) {
            self.mesh.ledgers.wait().await;
        }
        match ask {
            Ask::Survey { range, except } => {
                let survey = self.mesh.ask(move |replica, _| Answer::Survey {
                    members: replica.members_table().rows().cloned().collect(),
                    answer: replica.survey(&range, &except),
                });
                survey.await.unwrap_or_else(|| Answer::Failed("the node is stopping".to_owned()))
            }
            Ask::Brief(survey) => match self.mesh.ask(move |replica, _| survey.answer(replica)).await.flatten() {
                Some(answer) => Answer::Survey { members: Vec::new(), answer },
                None => Answer::OtherMembers,
            },
            Ask::Scan(scan) => self.scan(*scan, None, postponed).await,
            Ask::ScanWithin(scan, selector) => self.scan(*scan, Some(selector), postponed).await,
            Ask::ScanArchive(scan) => self.scan_archive(*scan, postponed).await,
            Ask::CrossChecks(known, oldest) => {
                let store = self.store.clone();
                let newer = workers::spawn(move || SavedChecks::read(&store).newer_than(&store, &known, oldest));
                Answer::CrossChecks(newer.await.unwrap_or_default())
            }
            Ask::Follow(_) => Answer::Failed("a tail request cannot have a single answer".to_owned()),
        }
    }

    async fn scan(&self, scan: Scan, selector: Option<String>, postponed: Interrupt) -> Answer {
        let Ok(permit) = self.stored.scans.clone().acquire_owned().await else {
            return Answer::Unvouched;
        };
        let Scan { tenants, work, own, assigned, uses_cache } = scan;
        let (range, order) = (work.range(), ScanOrder { own, assigned });
        let has_archive = self.archive.is_some();
        let start = self.mesh.ask(move |replica, _| {
            let mut scan = LocalScan::start(replica, range, order)?;
            if has_archive || replica.has_archive() {
                scan.make_exact(replica);
            }
            Some((scan, has_archive && replica.may_scan_archive()))
        });
        let Some((scan, is_reader)) = start.await.flatten() else { return Answer::Unvouched };
        let scope = Scope { uses_cache, ..Scope::new(tenants, selector) };
        let (store, cancelled) = (self.store.clone(), Interrupt::default());
        match self.run(Job { store, scope, work, selection: scan.selection(), cancelled, permit }, postponed).await {
            Ok(scanned) => {
                let note = scan.coverage().map(|coverage| ArchiveNote::Read { coverage, is_reader });
                self.finish(scan, Scanned { note, ..scanned }).await
            }
            Err(message) => Answer::Failed(message),
        }
    }

    /// Scans extents of the archive. The answer lists those as damaged that cannot be read for any reason.
    async fn scan_archive(&self, scan: ArchiveScan, postponed: Interrupt) -> Answer {
        let bucket = self.archive.as_ref().and_then(|archive| archive.bucket().ok());
        let (Some(bucket), Ok(permit)) = (bucket, self.archived.scans.clone().acquire_owned().await) else {
            return Answer::Unvouched;
        };
        if self.mesh.ask(|replica, _| replica.may_scan_archive()).await != Some(true) {
            return Answer::Unvouched;
        }
        let (ArchiveScan { tenants, selector, work, objects, extents }, cancelled) = (scan, Interrupt::default());
        let reader = RangeReader::new(&bucket, objects, cancelled.clone());
        let foreign = Foreign::new(Box::new(reader.clone()), extents);
        let selection = foreign.segments().map(|segment| (segment, Selection::All)).collect();
        let (store, scope) = (self.store.scanning(foreign), Scope::new(tenants, selector));
        let mut scanned = match self.run(Job { store, scope, work, selection, cancelled, permit }, postponed).await {
            Ok(scanned) => Scanned { note: Some(ArchiveNote::Faults(reader.faults())), ..scanned },
            Err(message) => return Answer::Failed(message),
        };
        scanned.read.damaged.append(&mut scanned.read.unreadable);
        let (requests, bytes) = reader.traffic().totals();
        scanned.report.get_or_insert_default().scan.archive = ArchiveTraffic { requests, bytes };
        Answer::Scanned(Box::new(scanned))
    }

    /// Runs a scan on a thread with a low priority. Dropping the future cancels it.
    async fn run(&self, job: Job, postponed: Interrupt) -> Result<Scanned, String> {
        let Job { store, mut scope, work, selection, cancelled, permit } = job;
        if !self.may_exceed {
            scope.budget = self.budget.clone();
        }
        let work = work.within(self.budget.clone());
        let cancel = CancelOnDrop::new(cancelled.clone());
        let counts = self.counts.clone();
        let masks = self.deleted.borrow().masks.clone();
        let readers = self.limiter.readers(&scope.tenants);
        let cache = if store.is_foreign() { Arc::default() } else { self.cache.clone() };
        counts.running.fetch_add(1, Ordering::Relaxed);
        let run = workers::spawn_scan(move || {
            let (store, scope, masks, readers) = (&store, &scope, &*masks, &readers);
            let context = Context { store, scope, masks, cancelled: &cancelled, readers, now: Clock::timestamp() };
            let run = || with_reads(|| cache.run(&context, work, selection));
            let answer = std::panic::catch_unwind(AssertUnwindSafe(run));
            counts.running.fetch_sub(1, Ordering::Relaxed);
            counts.cancelled.fetch_add(u64::from(cancelled.is_raised() && !postponed.is_raised()), Ordering::Relaxed);
            // Release the permit only now, because a cancelled scan occupies its thread until it stops.
            drop(permit);
            answer.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(message_of)
        });
        let answer = run.await;
        drop(cancel);
        answer.unwrap_or_else(|error| {
            warn!(%error, "scan panicked");
            Err(PANICKED.to_owned())
        })
    }

    /// Reports damaged batches to the state machine. Returns the answer, which also lists the batches that are missing
    /// from the result.
    async fn finish(&self, scan: LocalScan, mut scanned: Scanned) -> Answer {
        self.report_damaged(&scanned.read.damaged).await;
        let mut unread = std::mem::take(&mut scanned.read.damaged);
        unread.append(&mut scanned.read.unreadable);
        let missing = self.mesh.ask(move |replica, _| scan.finish(replica, unread)).await;
        let Some(missing) = missing.flatten() else { return Answer::Unvouched };
        scanned.read.damaged = missing.into_iter().collect();
        Answer::Scanned(Box::new(scanned))
    }

    async fn report_damaged(&self, damaged: &[(SegmentId, SeqSet)]) {
        for (segment, seqs) in damaged {
            let input = Input::Verified { segment: *segment, damaged: seqs.clone(), whole: false };
            self.mesh.tell(input).await;
        }
    }
}

/// Runs a scan, and adds its reads to its report.
fn with_reads(scan: impl FnOnce() -> Result<Scanned, String>) -> Result<Scanned, String> {
    let (scanned, Reads { count, bytes }) = Reads::of(scan);
    let mut scanned = scanned?;
    scanned.report.get_or_insert_default().scan.disk = DiskTraffic { reads: count, bytes };
    Ok(scanned)
}

fn is_crowded(answer: &Answer) -> bool {
    matches!(answer, Answer::Failed(message) if *message == EvalError::Crowded.to_string())
}

/// Maximum concurrent scans for each long one. A guess.
const SCANS_PER_LONG_SCAN: usize = 4;
/// The approximate memory of a long scan, in addition to `query.memory_max`.
const LONG_SCAN_BYTES: usize = 80 << 20;
/// How often a node that has just started checks whether it may scan for a coordinator, and the time between two checks.
const STARTING_CHECKS_MAX: u32 = 20;
const STARTING_PAUSE: Duration = Duration::from_millis(50);
