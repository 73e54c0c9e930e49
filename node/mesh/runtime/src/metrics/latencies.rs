//! Latencies of pushes, fsyncs, replication and queries, as histograms.

use std::time::Duration;

use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// The histograms, all in seconds.
pub struct Latencies {
    push: Histogram,
    fsync: Histogram,
    replication: Histogram,
    query: Histogram,
}

impl Latencies {
    /// Registers empty histograms.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let mut histogram = |name: &str, help: &str| {
            let histogram = Histogram::new(exponential_buckets(LEAST_SECONDS, 2.0, BUCKETS));
            registry.register(name, help, histogram.clone());
            histogram
        };
        Self {
            push: histogram("push_duration_seconds", "Time from a push until its records were acknowledged"),
            fsync: histogram("fsync_duration_seconds", "Time of a durable write to the disk"),
            replication: histogram(
                "replication_duration_seconds",
                "Time from the fsync of a batch on this node until another node had it, or until the push stopped waiting",
            ),
            query: histogram("query_duration_seconds", "Time from a query until its answer was ready"),
        }
    }

    /// Records a push that was acknowledged.
    pub fn on_push(&self, duration: Duration) {
        self.push.observe(duration.as_secs_f64());
    }

    /// Records a durable write.
    pub fn on_fsync(&self, duration: Duration) {
        self.fsync.observe(duration.as_secs_f64());
    }

    /// Records a batch that was replicated.
    pub fn on_replication(&self, duration: Duration) {
        self.replication.observe(duration.as_secs_f64());
    }

    /// Records a query that was answered.
    pub fn on_query(&self, duration: Duration) {
        self.query.observe(duration.as_secs_f64());
    }
}

/// Upper bound of the first bucket. An fsync of a fast disk takes about this long.
const LEAST_SECONDS: f64 = 0.000_25;
/// Number of buckets. The last one ends at 65 seconds, just above the default timeout of a query.
const BUCKETS: u16 = 19;
