//! The metrics of the listeners for syslog, GELF and Forward.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use logmesh_store::Store;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use crate::clock::Clock;
use crate::jobs::Outcome;

/// Counters for all endpoints.
#[derive(Default)]
pub struct Listeners {
    dropped: Family<ByReason, Counter>,
    /// The number of drops, and the time of the last one. Includes the recent ones of earlier runs.
    drops: Mutex<BTreeMap<Kind, (u64, Timestamp)>>,
    changed: Notify,
    pub connections: Gauge,
}

/// A protocol and a reason.
type Kind = (Cow<'static, str>, Cow<'static, str>);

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
            let mut drops = self.drops.lock();
            let known = drops.entry((protocol.into(), reason.into())).or_default();
            *known = (known.0 + count, Clock::timestamp());
            self.changed.notify_one();
        }
    }

    /// Returns the protocol and the reason of each kind of drop, with its number and its last time.
    pub fn drops(&self) -> Vec<(Kind, (u64, Timestamp))> {
        self.drops.lock().clone().into_iter().collect()
    }

    /// Takes over the recent drops of the last run. Blocks.
    pub fn recall(&self, store: &Store) {
        let saved = store.setting(KEY).ok().flatten().unwrap_or_default();
        let saved: Vec<(Kind, (u64, Timestamp))> = serde_json::from_slice(&saved).unwrap_or_default();
        let oldest = Clock::timestamp().saturating_sub(RECALLED_FOR);
        self.drops.lock().extend(saved.into_iter().filter(|(_, (_, last))| *last >= oldest));
    }

    /// Saves the drops whenever there are new ones.
    pub async fn keep_saved(&self, store: &Store) -> Outcome {
        loop {
            self.changed.notified().await;
            self.save(store).await;
            tokio::time::sleep(SAVE_PAUSE).await;
        }
    }

    /// Saves the drops, if there are any. The status reports a disk that fails.
    pub async fn save(&self, store: &Store) {
        let (drops, store) = (self.drops(), store.clone());
        if !drops.is_empty() {
            let bytes = serde_json::to_vec(&drops).expect("plain fields can be written as JSON");
            _ = spawn_blocking(move || store.put_setting(KEY, &bytes)).await;
        }
    }
}

/// The setting of the store with the drops.
const KEY: &str = "socket-drops";
/// Maximum age of a drop that a start takes over. Longer than it fails `logmesh status --check`.
const RECALLED_FOR: Duration = Duration::from_hours(1);
/// Minimum time between two writes.
const SAVE_PAUSE: Duration = Duration::from_secs(1);
