//! The metrics of the receivers of alerts and samples. The number of receivers is bounded, and so is that of the series.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The metrics of all receivers.
#[derive(Default)]
pub struct ReceiverMetrics {
    up: Family<[(&'static str, String); 1], Gauge>,
    deliveries: Family<[(&'static str, String); 2], Counter>,
}

/// The counters of one receiver.
#[derive(Clone, Default)]
pub struct DeliveryCounters {
    /// Successful deliveries.
    pub delivered: Counter,
    /// Attempts that have failed or were refused.
    pub failed: Counter,
    /// Messages and samples that were given up.
    pub dropped: Counter,
}

impl ReceiverMetrics {
    /// Registers the metrics.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "receiver_up",
            "0 if the last request of any live node to a receiver of alerts or samples has failed, otherwise 1",
            metrics.up.clone(),
        );
        registry.register(
            "receiver_deliveries",
            "Deliveries of this node to a receiver: delivered, failed (each attempt) or dropped (given up)",
            metrics.deliveries.clone(),
        );
        metrics
    }

    /// Returns the counters of a receiver.
    pub fn counters(&self, name: &str) -> DeliveryCounters {
        let [delivered, failed, dropped] = labels(name).map(|labels| self.deliveries.get_or_create(&labels).clone());
        DeliveryCounters { delivered, failed, dropped }
    }

    /// Sets whether a receiver works.
    pub fn set_up(&self, name: &str, is_up: bool) {
        self.up.get_or_create(&[("receiver", name.to_owned())]).set(is_up.into());
    }

    /// Removes the series of a receiver.
    pub fn remove(&self, name: &str) {
        self.up.remove(&[("receiver", name.to_owned())]);
        labels(name).iter().for_each(|labels| _ = self.deliveries.remove(labels));
    }
}

fn labels(name: &str) -> [[(&'static str, String); 2]; 3] {
    OUTCOMES.map(|outcome| [("receiver", name.to_owned()), ("outcome", outcome.to_owned())])
}

const OUTCOMES: [&str; 3] = ["delivered", "failed", "dropped"];
