//! The state of collection on this host, for the status and as metrics.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_collect::{SourceStatus, Status};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{self, Counter, Gauge};
use prometheus_client::registry::Registry;

/// The latest state.
#[derive(Clone, Debug, Default)]
pub struct Collection(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// `None` if the node does not collect.
    status: Option<Status>,
    /// The source with the events of the cluster, which needs no collector.
    events: Option<SourceStatus>,
    /// The last time at which the collector was active. `None` unless it runs.
    active_at: Option<Instant>,
}

impl Collection {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let collection = Self::default();
        registry.sub_registry_with_prefix("collect").register_collector(Box::new(collection.clone()));
        collection
    }

    /// Returns the latest state.
    pub fn status(&self) -> Option<Status> {
        let mut status = self.status_of_collector();
        if let Some(events) = self.0.lock().events.clone() {
            status.get_or_insert_default().sources.push(events);
        }
        status
    }

    /// Sets the state of the events of the cluster.
    pub fn set_events(&self, events: SourceStatus) {
        self.0.lock().events = Some(events);
    }

    /// A collector that hangs cannot report, so this adds its silence as a problem and as lag.
    fn status_of_collector(&self) -> Option<Status> {
        let state = self.0.lock();
        let Some(silence) = state.active_at.map(|at| at.elapsed()).filter(|silence| *silence >= SILENCE_MAX) else {
            return state.status.clone();
        };
        let (mut status, seconds) = (state.status.clone().unwrap_or_default(), silence.as_secs());
        status.sources.iter_mut().for_each(|source| source.lag_seconds += seconds);
        status.blocked =
            Some(format!("no progress for {seconds} seconds; check whether a file system with logs hangs"));
        Some(status)
    }

    /// Notes when the collector was last active, or with `None` that it has ended.
    pub fn set_active(&self, at: Option<Instant>) {
        self.0.lock().active_at = at;
    }

    /// Changes the state.
    pub fn update(&self, change: impl FnOnce(&mut Status)) {
        change(self.0.lock().status.get_or_insert_default());
    }
}

impl Collector for Collection {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(status) = self.status() else { return Ok(()) };
        for (name, kind, help, value) in BY_SOURCE {
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            for (source, value) in status.sources.iter().filter_map(|source| Some((source, value(source)?))) {
                let labels = [("source", source.name.replace(['"', '\\', '\n'], "_"))];
                let mut metric = family.encode_family(&labels)?;
                match kind {
                    Counter => metric.encode_counter::<NoLabelSet, _, u64>(&value, None)?,
                    _ => metric.encode_gauge(&value)?,
                }
            }
        }
        for (name, help, value) in [
            ("too_old", "Collected records that were older than the retention", status.too_old),
            ("rejected", "Collected records that another limit has rejected", status.rejected),
        ] {
            encoder.encode_descriptor(name, help, None, Counter)?.encode_counter::<NoLabelSet, _, u64>(&value, None)?;
        }
        let mut blocked =
            encoder.encode_descriptor("blocked", "1 if collected records wait to be stored", None, Gauge)?;
        blocked.encode_gauge(&u64::from(status.blocked.is_some()))
    }
}

type Reading = fn(&SourceStatus) -> Option<u64>;

/// The time without activity after which the collector counts as stalled. It normally reports at least once per second.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const BY_SOURCE: [(&str, MetricType, &str, Reading); 11] = [
    ("files", Gauge, "Files of a source, including rotated ones", |source| source.files),
    ("lag_bytes", Gauge, "Bytes that are written but not stored yet", |source| source.lag_bytes),
    ("lag_seconds", Gauge, "Time by which a source is behind", |source| Some(source.lag_seconds)),
    ("failing", Gauge, "1 if a part of a source cannot be read", |source| Some(source.problem.is_some().into())),
    ("records", Counter, "Records that were read", |source| Some(source.records)),
    ("dropped", Counter, "Records dropped by a job or by the limit of the own log", |source| Some(source.dropped)),
    ("truncations", Counter, "Truncations of files, each of which can lose lines", |source| Some(source.truncations)),
    ("gaps", Counter, "Gaps in the journal, and files that have vanished during a downtime", |source| {
        Some(source.gaps)
    }),
    ("lost_bytes", Counter, "Bytes that disappeared before they were read", |source| Some(source.lost_bytes)),
    ("lost_entries", Counter, "Entries that journald deleted before they were read", |source| {
        Some(source.lost_entries)
    }),
    ("unlabelled", Counter, "Records whose pod or container was unknown", |source| Some(source.unlabelled)),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_collector_is_a_problem() {
        let (collection, now) = (Collection::default(), Instant::now());
        for (active_at, is_problem) in [(Some(now - SILENCE_MAX), true), (Some(now), false), (None, false)] {
            collection.set_active(active_at);
            assert_eq!(collection.status().is_some_and(|status| status.blocked.is_some()), is_problem);
        }
    }
}
