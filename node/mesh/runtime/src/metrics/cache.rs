//! The metrics of the cache for metric queries.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The size and the use of the cache. Clones share the values.
#[derive(Clone, Default)]
#[expect(missing_docs, reason = "the registry has a help text for each metric")]
pub struct CacheMetrics {
    pub bytes: Gauge,
    pub reused_seconds: Counter,
    pub scanned_seconds: Counter,
}

impl CacheMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "Memory of the cached aggregates of metric queries (query.cache_max)";
        registry.register("query_cache_bytes", help, metrics.bytes.clone());
        let help = "Seconds of the time ranges of scans that came from the cache";
        registry.register("query_cache_reused_seconds", help, metrics.reused_seconds.clone());
        let help = "Seconds of the time ranges of scans that the cache lacked";
        registry.register("query_cache_scanned_seconds", help, metrics.scanned_seconds.clone());
        metrics
    }
}
