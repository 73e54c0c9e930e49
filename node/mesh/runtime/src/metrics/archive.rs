//! The metrics of the archive. Without one, all are zero.

use logmesh_bucket::Counts;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::set_counter;

/// The metrics. The gauges and the traffic are set whenever `/metrics` is read.
#[derive(Default)]
pub struct ArchiveMetrics {
    pub problems: Gauge,
    pub lag_seconds: Gauge,
    pub waiting_bytes: Gauge,
    pub overdue_bytes: Gauge,
    pub uploaded_objects: Counter,
    pub damaged_objects: Counter,
    pub expired_objects: Counter,
    pub offloaded_segments: Counter,
    requests: Counter,
    failed_requests: Counter,
    written_bytes: Counter,
    read_bytes: Counter,
}

impl ArchiveMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let (metrics, registry) = (Self::default(), registry.sub_registry_with_prefix("archive"));
        for (name, help, gauge) in [
            ("problems", "Problems of the archive that `logmesh status` shows on this node", &metrics.problems),
            ("lag_seconds", "How long records on this node have waited for the archive", &metrics.lag_seconds),
            ("waiting_bytes", "Bytes on this node that it has not seen in the archive", &metrics.waiting_bytes),
            ("overdue_bytes", "Bytes that this node drops once it has verified the archive", &metrics.overdue_bytes),
        ] {
            registry.register(name, help, gauge.clone());
        }
        for (name, help, counter) in [
            ("uploaded_objects", "Objects that this node has uploaded and read back", &metrics.uploaded_objects),
            ("damaged_objects", "Objects that this node has found damaged or cut short", &metrics.damaged_objects),
            ("expired_objects", "Objects that this node has deleted after their term", &metrics.expired_objects),
            ("offloaded_segments", "Segments dropped in favour of the archive", &metrics.offloaded_segments),
            ("requests", "Requests to the archive, including those of queries", &metrics.requests),
            ("failed_requests", "Requests to the archive that have failed", &metrics.failed_requests),
            ("written_bytes", "Bytes written to the archive", &metrics.written_bytes),
            ("read_bytes", "Bytes read from the archive", &metrics.read_bytes),
        ] {
            registry.register(name, help, counter.clone());
        }
        metrics
    }

    pub fn set_traffic(&self, counts: Counts) {
        set_counter(&self.requests, counts.requests());
        set_counter(&self.failed_requests, counts.failures);
        set_counter(&self.written_bytes, counts.bytes_written);
        set_counter(&self.read_bytes, counts.bytes_read);
    }
}
