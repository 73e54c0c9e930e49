//! The state of collection on this host, for the status and as metrics.

use std::fmt;
use std::sync::Arc;

use logmesh_collect::{SourceStatus, Status};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{self, Counter, Gauge};
use prometheus_client::registry::Registry;

/// The latest state. It is `None` if the node does not collect.
#[derive(Clone, Debug, Default)]
pub(crate) struct Collection(Arc<Mutex<Option<Status>>>);

impl Collection {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let collection = Self::default();
        registry.sub_registry_with_prefix("collect").register_collector(Box::new(collection.clone()));
        collection
    }

    /// Returns the latest state.
    pub(crate) fn status(&self) -> Option<Status> {
        self.0.lock().clone()
    }

    /// Changes the state.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Status)) {
        change(self.0.lock().get_or_insert_default());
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
        Ok(())
    }
}

type Reading = fn(&SourceStatus) -> Option<u64>;

const BY_SOURCE: [(&str, MetricType, &str, Reading); 8] = [
    ("files", Gauge, "Files of a source, including rotated ones", |source| source.files),
    ("lag_bytes", Gauge, "Bytes that are written but not stored yet", |source| source.lag_bytes),
    ("lag_seconds", Gauge, "Time by which a source is behind", |source| Some(source.lag_seconds)),
    ("failing", Gauge, "1 if a part of a source cannot be read", |source| Some(source.problem.is_some().into())),
    ("records", Counter, "Records that were read", |source| Some(source.records)),
    ("dropped", Counter, "Records dropped by a job or by the limit of the own log", |source| Some(source.dropped)),
    ("truncations", Counter, "Truncations of files, each of which can lose lines", |source| Some(source.truncations)),
    ("lost_bytes", Counter, "Bytes that disappeared before they were read", |source| Some(source.lost_bytes)),
];
