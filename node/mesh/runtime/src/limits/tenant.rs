//! Checks the pushes and queries of a tenant against its limits. Every refusal is created here, so each is counted.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use logmesh_ingest::Rejected;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::bucket::Bucket;
use super::slots::{Slot, Slots};
use super::streams::{Arrival, Excess, Moved, Streams};
use super::values::Source;
use super::{Limit, Values};
use crate::budget::Demand;
use crate::metrics::Metrics;

/// A tenant with the limits that applied when its request began.
#[derive(Clone)]
pub struct Tenant {
    /// The name of the tenant.
    pub name: String,
    /// Its limits.
    pub values: Arc<Values>,
    pub(super) usage: Arc<Usage>,
    pub(super) metrics: Arc<Metrics>,
}

/// The usage of one tenant on this node.
pub(super) struct Usage {
    buckets: Mutex<BTreeMap<Limit, Bucket>>,
    streams: Mutex<Streams>,
    memory: Demand,
    decoders: Slots,
    queries: Slots,
    waiting_queries: Slots,
    /// The permit to wait for `query.concurrency`.
    turn: Arc<Semaphore>,
    tails: Slots,
    /// The time of the last log entry about each limit.
    logged: Mutex<BTreeMap<Limit, Instant>>,
}

/// A request that exceeds a limit of its tenant.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{sentence}")]
pub struct Exceeded {
    sentence: String,
    /// The time after which the same request may succeed, or `None` if it never will.
    pub retry_after: Option<Duration>,
}

impl Usage {
    /// Returns no usage. Each tracked stream takes a permit of `streams`.
    pub(super) fn new(streams: &Arc<Semaphore>) -> Self {
        Self {
            buckets: Mutex::default(),
            streams: Mutex::new(Streams::new(streams.clone())),
            memory: Demand::default(),
            decoders: Slots::default(),
            queries: Slots::default(),
            waiting_queries: Slots::default(),
            turn: Arc::new(Semaphore::new(1)),
            tails: Slots::default(),
            logged: Mutex::default(),
        }
    }

    /// Returns whether queries or tails are running.
    pub(super) fn has_readers(&self) -> bool {
        self.queries.used() + self.tails.used() > 0
    }
}

impl Tenant {
    /// Returns the memory that the tenant's pushes hold or wait for.
    pub fn memory(&self) -> Demand {
        self.usage.memory.clone()
    }

    /// Refuses a push if earlier ones have used up a rate.
    pub fn check_push(&self) -> Result<(), Exceeded> {
        PUSH_RATES.into_iter().try_for_each(|limit| self.take(limit, 0, "the tenant pushes too fast"))
    }

    /// Waits until a push may be decoded. A tenant with a limit for rates or streams uses at most half of the cores.
    /// This bounds the cost of pushes that are refused after decoding, and the excess of pushes that arrive together.
    pub async fn start_decoding(&self) -> Result<Option<Slot>, Exceeded> {
        if PUSH_RATES.iter().all(|limit| self.values.value(*limit).is_none()) && !Streams::are_limited(&self.values) {
            return Ok(None);
        }
        let slot = self.usage.decoders.take(Some(*DECODERS_MAX)).await;
        self.check_push().map(|()| Some(slot))
    }

    /// Counts a decoded push against the rates.
    pub fn charge_push(&self, bytes: u64, records: u64) {
        for (limit, amount) in PUSH_RATES.into_iter().zip([bytes, records]) {
            let Some(rate) = self.values.rate(limit) else { continue };
            self.usage.buckets.lock().entry(limit).or_default().add(rate, Instant::now(), amount);
        }
    }

    /// Accepts all streams of a push, or none. Returns those whose labels must be moved. Calls `arrivals` only if the
    /// tenant has a limit for streams.
    pub fn accept_streams(&self, arrivals: impl FnOnce() -> Vec<Arrival>) -> Result<Vec<(Arrival, Moved)>, Exceeded> {
        if !Streams::are_limited(&self.values) {
            self.usage.streams.lock().clear();
            return Ok(Vec::new());
        }
        let arrivals = arrivals();
        let moves = self.usage.streams.lock().accept(&self.values, &arrivals);
        let moves = moves.map_err(|Excess { limit, labels, wait }| {
            let problem = if limit == Limit::ActiveStreams { "is one stream too many" } else { "is pushed too fast" };
            let labels = labels.to_string();
            self.refuse(limit, format!("{labels:.SHOWN_CHARS_MAX$} {problem}, so nothing was stored"), Some(wait))
        })?;
        Ok(arrivals.into_iter().zip(moves).filter_map(|(arrival, moved)| Some((arrival, moved?))).collect())
    }

    /// Counts the limits that made a decoder reject records. Adds a note for each that is not a setting of the node.
    pub fn on_rejected(&self, rejected: &mut Rejected) {
        for name in &rejected.limits {
            self.metrics.limits.on_refused(&self.name, name);
            let limit = Limit::named(name).ok().filter(|limit| self.values.source(*limit) != Source::Node);
            rejected.notes.extend(limit.map(|limit| self.cite(limit)));
        }
    }

    /// Counts and logs that `label` became metadata in some records. Returns the warning for the sender.
    pub fn on_moved(&self, limit: Limit, label: &str, records: u64) -> String {
        let label = format!("{label:.SHOWN_CHARS_MAX$}");
        self.metrics.limits.on_moved(&self.name, &label, records);
        if self.may_log(Limit::LabelValues) {
            warn!(
                tenant = self.name,
                label,
                limit = limit.name(),
                "label has too many values; new ones become metadata"
            );
        }
        format!("label {label} has too many values, so new ones are stored as structured metadata {}", self.cite(limit))
    }

    /// Counts a tail until the slot is dropped.
    pub(super) fn start_tail(&self) -> Result<Slot, Exceeded> {
        let slot = self.usage.tails.try_take(self.values.value(Limit::Tails));
        slot.ok_or_else(|| self.refuse(Limit::Tails, "the tenant has too many tails", Some(BUSY_RETRY)))
    }

    /// Waits until the tenant may run another query, and counts it until the slot is dropped.
    async fn start_query(&self, deadline: Instant) -> Result<Slot, Exceeded> {
        let max = self.values.value(Limit::Queries);
        let busy = || self.refuse(Limit::Queries, "the tenant runs too many queries", Some(BUSY_RETRY));
        let _waiting = self.usage.waiting_queries.try_take(max.and(Some(WAITING_MAX))).ok_or_else(busy)?;
        timeout_at(deadline, self.usage.queries.take(max)).await.map_err(|_| busy())
    }

    /// Counts `amount` against a rate, unless the rate is used up.
    fn take(&self, limit: Limit, amount: u64, problem: &str) -> Result<(), Exceeded> {
        let Some(rate) = self.values.rate(limit) else { return Ok(()) };
        let mut buckets = self.usage.buckets.lock();
        let (bucket, now) = (buckets.entry(limit).or_default(), Instant::now());
        let Some(wait) = bucket.wait(rate, now) else {
            bucket.add(rate, now, amount);
            return Ok(());
        };
        drop(buckets);
        Err(self.refuse(limit, problem, Some(wait)))
    }

    fn refuse(&self, limit: Limit, problem: impl Display, retry_after: Option<Duration>) -> Exceeded {
        self.metrics.limits.on_refused(&self.name, limit.name());
        // Listeners and collectors wait without telling their senders, so the log must show the cause.
        if retry_after.is_some() && self.may_log(limit) {
            warn!(tenant = self.name, limit = limit.name(), %problem, "tenant has reached a limit");
        }
        Exceeded { sentence: format!("{problem} {}", self.cite(limit)), retry_after }
    }

    /// Returns the name and the value of a limit, and the command that changes it.
    fn cite(&self, limit: Limit) -> String {
        let (name, value, tenant) = (limit.name(), limit.show(self.values.value(limit)), &self.name);
        format!("({name} is {value} for tenant {tenant}; `logmesh limits set` changes it)")
    }

    fn may_log(&self, limit: Limit) -> bool {
        let mut logged = self.usage.logged.lock();
        let is_due = logged.get(&limit).is_none_or(|last| last.elapsed() >= LOG_INTERVAL);
        if is_due {
            logged.insert(limit, Instant::now());
        }
        is_due
    }
}

/// The tenants of a query. The query counts for each, and the lowest value of each limit applies.
#[derive(Clone, Default)]
pub struct Readers(Vec<Tenant>);

impl Readers {
    pub(super) fn new(mut tenants: Vec<Tenant>) -> Self {
        // All queries take their slots in the same order, so they cannot deadlock.
        tenants.sort_by(|first, second| first.name.cmp(&second.name));
        Self(tenants)
    }

    /// Returns the value of a limit, or `u64::MAX` if it is unlimited.
    pub fn max(&self, limit: Limit) -> u64 {
        self.strictest(limit).map_or(u64::MAX, |(max, _)| max)
    }

    /// Like [`Readers::max`], for entries and series.
    pub fn count_max(&self, limit: Limit) -> u32 {
        self.max(limit).try_into().unwrap_or(u32::MAX)
    }

    /// Refuses a query if `amount` is above the limit. `problem` begins the message.
    pub fn check(&self, limit: Limit, amount: u64, problem: impl Display) -> Result<(), Exceeded> {
        let exceeded = self.strictest(limit).filter(|(max, _)| amount > *max);
        exceeded.map_or(Ok(()), |(_, tenant)| Err(tenant.refuse(limit, problem, None)))
    }

    /// Refuses a query that reads too far before its time range. The node's own setting does not limit this.
    pub fn check_lookback(&self, nanos: i64, problem: &str) -> Result<(), Exceeded> {
        self.with_policy(Limit::Range).check(Limit::Range, u64::try_from(nanos / 1_000_000).unwrap_or(0), problem)
    }

    /// Refuses a listing of too many streams or volumes. The node's own setting does not limit this, because its default
    /// suits graphs and is too low for listings.
    pub fn check_listed(&self, series: usize) -> Result<(), Exceeded> {
        self.with_policy(Limit::Series).check(
            Limit::Series,
            series as u64,
            "the answer has too many series; narrow the selector",
        )
    }

    /// Tells whether `logmesh limits` has set `limit` for one of the tenants.
    pub fn has_policy(&self, limit: Limit) -> bool {
        !self.with_policy(limit).0.is_empty()
    }

    /// Returns `wanted`, or the longest allowed time range if that is shorter.
    pub fn range_within(&self, wanted: Duration) -> Duration {
        wanted.min(Duration::from_millis(self.max(Limit::Range)))
    }

    /// Refuses a query whose parameter `name` asks for too many entries.
    pub fn check_entries(&self, name: &str, entries: u32) -> Result<(), Exceeded> {
        self.check(Limit::Entries, entries.into(), format_args!("parameter {name}: {entries} is above the maximum"))
    }

    /// Refuses a query that has scanned too many bytes.
    pub fn check_scanned(&self, bytes: u64) -> Result<(), Exceeded> {
        self.check(Limit::ScannedBytes, bytes, "the query scans too many bytes; narrow the selector or the time range")
    }

    /// Counts a request, unless a tenant has used up its rate.
    pub fn start_request(&self) -> Result<(), Exceeded> {
        let take = |amount| {
            self.0.iter().try_for_each(|tenant| tenant.take(Limit::RequestRate, amount, "the tenant queries too often"))
        };
        // A request that one tenant refuses must not count for the others.
        take(0).and_then(|()| take(1))
    }

    /// Waits until all tenants may run another query, and counts it until the slots are dropped.
    pub async fn start_query(&self, deadline: Instant) -> Result<Vec<Slot>, Exceeded> {
        let mut slots = Vec::new();
        for tenant in &self.0 {
            slots.push(tenant.start_query(deadline).await?);
        }
        Ok(slots)
    }

    /// Counts a tail for all tenants until the slots are dropped.
    pub fn start_tail(&self) -> Result<Vec<Slot>, Exceeded> {
        self.0.iter().map(Tenant::start_tail).collect()
    }

    /// Waits for the permit to enter the node's queue of queries. Each tenant has one, so tenants take turns.
    pub async fn turn(&self) -> Option<OwnedSemaphorePermit> {
        self.0.first()?.usage.turn.clone().acquire_owned().await.ok()
    }

    /// Returns the tenants for which `logmesh limits` has set `limit`.
    fn with_policy(&self, limit: Limit) -> Self {
        Self(self.0.iter().filter(|tenant| tenant.values.source(limit) != Source::Node).cloned().collect())
    }

    fn strictest(&self, limit: Limit) -> Option<(u64, &Tenant)> {
        self.0.iter().filter_map(|tenant| Some((tenant.values.value(limit)?, tenant))).min_by_key(|(max, _)| *max)
    }
}

const PUSH_RATES: [Limit; 2] = [Limit::ByteRate, Limit::RecordRate];
/// Maximum pushes of a limited tenant that are decoded at the same time. Further pushes wait.
static DECODERS_MAX: LazyLock<u64> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2) as u64));
/// Maximum queries that wait for `query.tenant_concurrency`. Further ones are refused. A guess: a large dashboard.
pub(super) const WAITING_MAX: u64 = 64;
/// Suggested delay after a refusal because of concurrent queries or tails. A guess.
const BUSY_RETRY: Duration = Duration::from_secs(5);
/// Minimum time between two log entries about the same limit of a tenant.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum characters of labels in a message.
const SHOWN_CHARS_MAX: usize = 200;
