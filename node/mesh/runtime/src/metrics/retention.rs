//! Gauges for each retention class.

use logmesh_protocol::replica::ClassStatus;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// One family for each of [`GAUGES`]. Set whenever `/metrics` is read.
#[derive(Default)]
pub struct RetentionMetrics([Family<ByClass, Gauge>; GAUGES.len()]);

type ByClass = [(&'static str, String); 1];
type Read = fn(&ClassStatus) -> Option<u64>;

impl RetentionMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        for ((name, help, _), family) in GAUGES.iter().zip(&metrics.0) {
            registry.register(*name, *help, family.clone());
        }
        metrics
    }

    /// Sets the gauges of a class. A value that does not exist is 0.
    pub fn set(&self, class: &ClassStatus) {
        for ((.., read), family) in GAUGES.iter().zip(&self.0) {
            let value = i64::try_from(read(class).unwrap_or(0)).unwrap_or(i64::MAX);
            family.get_or_create(&[("class", class.name.clone())]).set(value);
        }
    }
}

const GAUGES: [(&str, &str, Read); 7] = [
    ("retention_seconds", "How long the class keeps records", |class| Some(class.terms.retention.as_secs())),
    ("retention_archive_seconds", "How long the archive keeps records of the class, or 0", |class| {
        class.terms.archive.map(|term| term.as_secs())
    }),
    ("retention_budget_bytes", "Disk budget of the class on each node, or 0", |class| class.terms.budget_bytes),
    ("retention_used_bytes", "Bytes on this node that count against the budget", |class| Some(class.bytes)),
    ("retention_evicted_before_seconds", "Unix time before which a budget has deleted records, or 0", |class| {
        class.evicted_before.map(|window| u64::from(window.0) * 3_600)
    }),
    ("retention_pending_seconds", "Running time until a shorter retention or smaller budget applies", |class| {
        class.pending.map(|pending| pending.after.as_secs())
    }),
    ("retention_pending_bytes", "Bytes on this node that the pending change will delete", |class| {
        class.pending.map(|pending| pending.deleted_bytes)
    }),
];
