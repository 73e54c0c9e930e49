//! The metrics of the listeners for syslog, GELF and Forward.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Counters for all endpoints.
#[derive(Default)]
pub struct Listeners {
    dropped: Family<ByReason, Counter>,
    pub connections: Gauge,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByReason {
    protocol: &'static str,
    reason: &'static str,
}

impl Listeners {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "Messages that a listener dropped, and connections that it refused";
        registry.register("listener_dropped", help, metrics.dropped.clone());
        registry.register("listener_connections", "Open connections of all listeners", metrics.connections.clone());
        metrics
    }

    pub fn on_dropped(&self, protocol: &'static str, reason: &'static str, count: u64) {
        self.dropped.get_or_create(&ByReason { protocol, reason }).inc_by(count);
    }
}
