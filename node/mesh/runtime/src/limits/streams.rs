//! Tracks the active streams of a tenant: their number, their rates, and the number of values of each label. Keeps only
//! hashes, so long labels take no memory.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use logmesh_protocol::record::Labels;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::bucket::Bucket;
use super::{ACTIVE_FOR, Limit, SWEEP_INTERVAL, Values};

/// The active streams of one tenant.
pub(super) struct Streams {
    hasher: RandomState,
    active: HashMap<u64, Active>,
    /// Number of active streams for each label name and value.
    labels: HashMap<u64, HashMap<u64, u32>>,
    permits: Arc<Semaphore>,
    swept: Instant,
}

struct Active {
    labels: Box<[(u64, u64)]>,
    /// One bucket for each of [`RATES`].
    buckets: [Bucket; 2],
    pushed: Instant,
    _permit: OwnedSemaphorePermit,
}

/// The records of one stream in a push.
pub struct Arrival {
    /// The labels of the stream.
    pub labels: Labels,
    /// The size of the records.
    pub bytes: u64,
    /// The number of records.
    pub records: u64,
}

/// A stream whose labels partly become metadata.
#[derive(Debug)]
pub struct Moved {
    /// The remaining labels.
    pub labels: Labels,
    /// The labels that become metadata.
    pub metadata: Vec<(String, String)>,
    /// The limit that is the cause.
    pub limit: Limit,
}

/// A stream that exceeds a limit.
pub(super) struct Excess {
    pub(super) limit: Limit,
    pub(super) labels: Labels,
    pub(super) wait: Duration,
}

impl Streams {
    /// Returns an empty table. Each stream takes one of `permits`.
    pub(super) fn new(permits: Arc<Semaphore>) -> Self {
        let (active, labels) = (HashMap::new(), HashMap::new());
        Self { hasher: RandomState::new(), active, labels, permits, swept: Instant::now() }
    }

    /// Returns whether any limit needs the streams to be tracked.
    pub(super) fn are_limited(values: &Values) -> bool {
        [Limit::ActiveStreams, Limit::LabelValues].iter().chain(&RATES).any(|limit| values.value(*limit).is_some())
    }

    /// Accepts all streams of a push, or none. Returns the labels to move for each stream.
    pub(super) fn accept(&mut self, values: &Values, arrivals: &[Arrival]) -> Result<Vec<Option<Moved>>, Excess> {
        let now = Instant::now();
        self.sweep(now);
        let mut added = Vec::new();
        let checked: Result<Vec<_>, _> =
            arrivals.iter().map(|arrival| self.check(values, now, &arrival.labels, &mut added)).collect();
        let checked = checked.inspect_err(|_| added.iter().for_each(|id| self.remove(*id)))?;
        for ((id, _), arrival) in checked.iter().zip(arrivals) {
            let Some(active) = self.active.get_mut(id) else { continue };
            active.pushed = now;
            for ((limit, bucket), amount) in RATES.iter().zip(&mut active.buckets).zip([arrival.bytes, arrival.records])
            {
                values.rate(*limit).into_iter().for_each(|rate| bucket.add(rate, now, amount));
            }
        }
        Ok(checked.into_iter().map(|(_, moved)| moved).collect())
    }

    /// Checks one stream and returns its id. Tracks a new stream, and appends its id to `added`.
    fn check(
        &mut self,
        values: &Values,
        now: Instant,
        sent: &Labels,
        added: &mut Vec<u64>,
    ) -> Result<(u64, Option<Moved>), Excess> {
        let sent_id = self.hasher.hash_one(sent);
        let moved = if self.active.contains_key(&sent_id) { None } else { self.move_labels(values, sent) };
        let (id, labels) = moved.as_ref().map_or((sent_id, sent), |to| (self.hasher.hash_one(&to.labels), &to.labels));
        let excess = if let Some(active) = self.active.get(&id) {
            let mut buckets = RATES.into_iter().zip(active.buckets);
            buckets.find_map(|(limit, bucket)| Some((limit, bucket.wait(values.rate(limit)?, now)?)))
        } else if values.value(Limit::ActiveStreams).is_some_and(|max| self.active.len() as u64 >= max) {
            Some((Limit::ActiveStreams, SWEEP_INTERVAL))
        } else {
            self.insert(id, labels, now);
            added.push(id);
            None
        };
        match excess {
            Some((limit, wait)) => Err(Excess { limit, labels: labels.clone(), wait }),
            None => Ok((id, moved)),
        }
    }

    /// Moves each label that has too many values and now gets another one. Known values stay labels, so queries for the
    /// existing streams keep working.
    fn move_labels(&self, values: &Values, labels: &Labels) -> Option<Moved> {
        let (max, limit) = self.values_max(values)?;
        let explodes = |(name, value): &(String, String)| {
            let known = self.labels.get(&self.hasher.hash_one(name));
            known.is_some_and(|known| known.len() as u64 >= max && !known.contains_key(&self.hasher.hash_one(value)))
        };
        let pairs = labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let (metadata, mut kept): (Vec<_>, Vec<_>) = pairs.partition(explodes);
        if kept.is_empty() {
            // No selector finds a stream without labels.
            kept.push((OVERFLOW_LABEL.to_owned(), "true".to_owned()));
        }
        (!metadata.is_empty()).then(|| Moved { labels: Labels::new(kept), metadata, limit })
    }

    /// Returns the maximum values of a label, and the limit that sets it. The last fifth of the active streams is kept
    /// for labels with few values, so that one label cannot stop the tenant.
    fn values_max(&self, values: &Values) -> Option<(u64, Limit)> {
        let nearly_reached = values.value(Limit::ActiveStreams).filter(|max| self.active.len() as u64 >= max - max / 5);
        let derived = nearly_reached.map(|max| ((max / 10).max(FEW_VALUES), Limit::ActiveStreams));
        values.value(Limit::LabelValues).map(|max| (max, Limit::LabelValues)).into_iter().chain(derived).min()
    }

    fn insert(&mut self, id: u64, labels: &Labels, now: Instant) {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else { return };
        let hash = |text: &str| self.hasher.hash_one(text);
        let labels: Box<[_]> = labels.iter().map(|(name, value)| (hash(name), hash(value))).collect();
        for (name, value) in &labels {
            *self.labels.entry(*name).or_default().entry(*value).or_default() += 1;
        }
        self.active.insert(id, Active { labels, buckets: Default::default(), pushed: now, _permit: permit });
    }

    fn remove(&mut self, id: u64) {
        for (name, value) in self.active.remove(&id).into_iter().flat_map(|active| active.labels) {
            let Entry::Occupied(mut values) = self.labels.entry(name) else { continue };
            if let Some(count @ 2..) = values.get_mut().remove(&value) {
                values.get_mut().insert(value, count - 1);
            } else if values.get().is_empty() {
                values.remove();
            }
        }
    }

    fn sweep(&mut self, now: Instant) {
        if now < self.swept + SWEEP_INTERVAL {
            return;
        }
        self.swept = now;
        let idle = self.active.iter().filter(|(_, active)| now >= active.pushed + ACTIVE_FOR);
        let idle: Vec<u64> = idle.map(|(id, _)| *id).collect();
        idle.into_iter().for_each(|id| self.remove(id));
    }

    /// Forgets all streams.
    pub(super) fn clear(&mut self) {
        (self.active, self.labels) = Default::default();
    }
}

const RATES: [Limit; 2] = [Limit::StreamByteRate, Limit::StreamRecordRate];
/// `limits.active_streams_max` never moves a label with fewer values. A guess: enough for log levels.
const FEW_VALUES: u64 = 10;
/// The label of a stream whose labels were all moved.
const OVERFLOW_LABEL: &str = "logmesh_overflow";
