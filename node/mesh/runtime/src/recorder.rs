//! Stores the node's own records in a reserved tenant. They are replicated, queried and expired like all others. Recording
//! never blocks the caller, and has a limited rate. Records that cannot be stored go to the node's log instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use logmesh_ingest::{Limits, loki_push};
use logmesh_protocol::time::Timestamp;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::budget::Budget;
use crate::clock::Clock;
use crate::mesh::{Mesh, NodeState, Push};
use crate::policies::Policies;

/// Queues records for a [`RecordWriter`]. Cheap to clone.
#[derive(Clone)]
pub struct Recorder {
    queue: mpsc::Sender<(Timestamp, OwnRecord)>,
    dropped: Arc<AtomicU64>,
    /// The size of the details in the queue.
    details_bytes: Arc<AtomicUsize>,
}

/// The records that wait to be stored.
pub struct RecordQueue {
    queue: mpsc::Receiver<(Timestamp, OwnRecord)>,
    dropped: Arc<AtomicU64>,
    details_bytes: Arc<AtomicUsize>,
}

/// A sentence with structured metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnRecord {
    /// The text of the record.
    pub line: String,
    details: Option<String>,
    metadata: Value,
}

/// How much attention a record needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// An ordinary event.
    Info,
    /// An event that may need attention.
    Warn,
}

impl OwnRecord {
    /// Returns a record. Programs rely on `event`, and people read `line`.
    pub fn new(level: Level, event: &str, line: String) -> Self {
        let level = match level {
            Level::Info => "info",
            Level::Warn => "warn",
        };
        Self { line, details: None, metadata: json!({ "detected_level": level, "event": event }) }
    }

    /// Continues the stored line with text from a client. It can contain secrets, so it never reaches the node's log.
    pub fn with_details(self, details: String) -> Self {
        Self { details: Some(details), ..self }
    }

    fn stored_line(&self) -> String {
        format!("{}{}", self.line, self.details.as_deref().unwrap_or_default())
    }

    /// Adds metadata.
    pub fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.metadata[name] = value.to_string().into();
        self
    }
}

impl Recorder {
    /// Returns a recorder, and the queue for its writer. Beyond `queued_max`, records are only logged and counted.
    pub fn new(queued_max: usize) -> (Self, RecordQueue) {
        let ((sender, queue), dropped) = (mpsc::channel(queued_max), Arc::<AtomicU64>::default());
        let queue = RecordQueue { queue, dropped, details_bytes: Arc::default() };
        (Self { queue: sender, dropped: queue.dropped.clone(), details_bytes: queue.details_bytes.clone() }, queue)
    }

    /// Queues a record with the current time.
    pub fn record(&self, mut record: OwnRecord) {
        if let Some(details) = &mut record.details {
            let queued_bytes = self.details_bytes.fetch_add(details.len(), Ordering::Relaxed);
            if queued_bytes >= DETAILS_BYTES_MAX && details.len() > SHORT_DETAILS_BYTES {
                *details = format!("{}…", &details[..details.floor_char_boundary(SHORT_DETAILS_BYTES)]);
            }
        }
        if let Err(refused) = self.queue.try_send((Clock::timestamp(), record)) {
            log_instead(&refused.into_inner());
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl RecordQueue {
    /// Waits for records, and returns all of them. Returns `None` when the last recorder is gone.
    async fn take(&mut self) -> Option<Vec<(Timestamp, OwnRecord)>> {
        let mut records = Vec::new();
        self.queue.recv_many(&mut records, self.queue.max_capacity()).await;
        self.details_bytes.store(0, Ordering::Relaxed);
        let dropped = self.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            let line = format!("too many events at once: {dropped} not recorded");
            records.push((Clock::timestamp(), OwnRecord::new(Level::Warn, "dropped", line).with("count", dropped)));
        }
        Some(records).filter(|records| !records.is_empty())
    }
}

/// Stores queued records in the stream `{service_name="logmesh", node=NAME}`.
pub struct RecordWriter {
    /// One of [`RESERVED_TENANTS`].
    pub tenant: &'static str,
    /// The name of this node.
    pub name: String,
    /// Returns the pause after storing this number of records.
    pub pause: fn(u32) -> Duration,
    /// Tells the writer to store the queued records and end.
    pub end: CancellationToken,
    /// Stores the records.
    pub mesh: Mesh,
    /// Has the retention classes.
    pub policies: Policies,
    /// The lifecycle of the node.
    pub state: watch::Receiver<NodeState>,
    /// Removes deleted texts from each line before it is stored.
    pub blank: Option<Box<Blank>>,
}

type Blank = dyn Fn(&mut String) + Send + Sync;

impl RecordWriter {
    /// Runs until it is told to end, or the last recorder is gone.
    pub async fn run(&self, queue: &mut RecordQueue) {
        while let Some(Some(records)) = self.end.run_until_cancelled(queue.take()).await {
            self.write(&records).await;
            self.end.run_until_cancelled(sleep((self.pause)(records.len() as u32))).await;
        }
        queue.queue.close();
        if let Some(records) = queue.take().await {
            self.write(&records).await;
        }
    }

    /// Retries until the node stops or leaves. New records would then delay its handover. It still answers queries, so it
    /// offers the audit trail to other nodes.
    async fn write(&self, records: &[(Timestamp, OwnRecord)]) {
        let is_leaving = matches!(*self.state.borrow(), NodeState::Leaving | NodeState::Left);
        if is_leaving && self.tenant == AUDIT_TENANT && self.store(records, true).await {
            return;
        }
        while *self.state.borrow() == NodeState::Running {
            if self.store(records, false).await {
                return;
            }
            if self.end.run_until_cancelled(sleep(RETRY_PAUSE)).await.is_none() {
                break;
            }
        }
        records.iter().for_each(log_instead);
    }

    /// Returns false if the records cannot be stored now, because the disk refuses them. Drops
    /// records that have expired or lie in the future, as for any client.
    async fn store(&self, records: &[(Timestamp, OwnRecord)], is_relayed: bool) -> bool {
        let Some(retention) = self.mesh.ask(|replica, _| replica.retention_status()).await else { return false };
        let values = records.iter().map(|(at, record)| {
            let mut line = record.stored_line();
            self.blank.iter().for_each(|blank| blank(&mut line));
            json!([at.as_nanos().to_string(), line, record.metadata])
        });
        let labels = json!({ "service_name": "logmesh", "node": self.name });
        let body = json!({ "streams": [{ "stream": labels, "values": values.collect::<Value>() }] }).to_string();
        let classifier = self.policies.retention().classifier(self.tenant, retention.retention);
        let (limits, now) = (Limits { past_max: classifier.longest(), ..Limits::default() }, Clock::timestamp());
        let mut accepted = loki_push::decode_json(body.as_bytes(), &limits, now).unwrap_or_default();
        let groups = classifier.divide(&mut accepted, now);
        if is_relayed {
            return self.mesh.relay(self.tenant, &groups).await.is_some();
        }
        // The queue limits the memory, so these records do not compete with clients for it.
        let ((reply, answer), share) = (oneshot::channel(), Budget::new(0).share());
        let push = Push { tenant: self.tenant.to_owned(), groups, positions: Arc::default(), copies: 1, share, reply };
        push.groups.is_empty() || self.mesh.push(push, answer).await.is_ok()
    }
}

fn log_instead((at, record): &(Timestamp, OwnRecord)) {
    let (at, OwnRecord { line, details, metadata }) = (at.as_nanos(), record);
    match details {
        Some(_) => {
            warn!(at, line, %metadata, "record of the audit trail or of an alert not stored; its details are lost")
        }
        None => info!(at, line, %metadata, "event not stored"),
    }
}

/// The tenant with the audit trail. Only admins can read it.
pub const AUDIT_TENANT: &str = "logmesh:audit";
/// The tenant with the events of the mesh.
pub const EVENTS_TENANT: &str = "logmesh:events";
/// The tenant with the history of the alerts of all tenants. Only admins can read it directly.
pub const ALERTS_TENANT: &str = "logmesh:alerts";
/// The tenants that clients can only read. No other tenant has a colon in its name.
pub const RESERVED_TENANTS: &[&str] = &[AUDIT_TENANT, EVENTS_TENANT, ALERTS_TENANT];
/// Maximum size of all queued details. Further ones are cut to [`SHORT_DETAILS_BYTES`].
const DETAILS_BYTES_MAX: usize = 16 << 20;
const SHORT_DETAILS_BYTES: usize = 4 << 10;
/// Time between two attempts to store the same records.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn details_are_cut_only_while_too_many_wait() {
        let (recorder, mut queue) = Recorder::new(2);
        let long = OwnRecord::new(Level::Info, "test", String::new()).with_details("x".repeat(DETAILS_BYTES_MAX));
        for _ in 0..2 {
            (0..2).for_each(|_| recorder.record(long.clone()));
            let lengths =
                Vec::from_iter(queue.take().await.unwrap().iter().map(|(_, record)| record.stored_line().len()));
            assert_eq!(lengths, [DETAILS_BYTES_MAX, SHORT_DETAILS_BYTES + "…".len()]);
        }
    }

    #[tokio::test]
    async fn a_flood_is_cut_and_counted() {
        const QUEUED_MAX: usize = 5;
        let (recorder, mut queue) = Recorder::new(QUEUED_MAX);
        (0..QUEUED_MAX + 7).for_each(|at| recorder.record(OwnRecord::new(Level::Info, "test", at.to_string())));
        drop(recorder);
        let records = queue.take().await.unwrap();
        assert_eq!(records.len(), QUEUED_MAX + 1);
        assert_eq!(records[QUEUED_MAX].1.line, "too many events at once: 7 not recorded");
        assert_eq!(queue.take().await, None);
    }
}
