//! The metrics of the listeners for syslog, GELF and Forward.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Counters for all endpoints.
#[derive(Default)]
pub struct Listeners {
    dropped: Family<ByReason, Counter>,
    /// The time of the last drop for each protocol and reason.
    last: Mutex<BTreeMap<(&'static str, &'static str), Instant>>,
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
        if count > 0 {
            self.last.lock().insert((protocol, reason), Instant::now());
        }
    }

    /// Returns the protocol and the reason of each kind of drop, with its number and its last time.
    pub fn drops(&self) -> Vec<(&'static str, &'static str, u64, Instant)> {
        let count = |protocol, reason| self.dropped.get_or_create(&ByReason { protocol, reason }).get();
        let last = self.last.lock().clone();
        last.into_iter().map(|((protocol, reason), last)| (protocol, reason, count(protocol, reason), last)).collect()
    }
}
