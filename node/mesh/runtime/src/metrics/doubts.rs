//! Counts the received records whose times may be wrong, for `/metrics` and for the status.

use std::collections::BTreeMap;
use std::time::Instant;

use logmesh_ingest::Doubts;
use logmesh_ingest::timestamps::Doubt;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// The doubts of each protocol. The program defines all protocols and doubts, so their number is bounded.
#[derive(Default)]
pub struct DoubtCounters {
    records: Family<ByReason, Counter>,
    seen: Mutex<BTreeMap<(&'static str, Doubt), Seen>>,
}

/// The records of one protocol with the same doubt.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    pub records: u64,
    pub last: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByReason {
    protocol: &'static str,
    reason: &'static str,
}

impl DoubtCounters {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let counters = Self::default();
        let help = "Received records whose time is ambiguous or was not recognised";
        registry.register("doubtful_times", help, counters.records.clone());
        counters
    }

    pub(super) fn add(&self, protocol: &'static str, doubts: &Doubts) {
        for (doubt, records) in doubts.iter() {
            self.records.get_or_create(&ByReason { protocol, reason: doubt.name() }).inc_by(records);
            let mut seen = self.seen.lock();
            let earlier = seen.get(&(protocol, doubt)).map_or(0, |seen| seen.records);
            seen.insert((protocol, doubt), Seen { records: earlier + records, last: Instant::now() });
        }
    }

    /// Returns the counts by protocol and doubt.
    pub fn seen(&self) -> BTreeMap<(&'static str, Doubt), Seen> {
        self.seen.lock().clone()
    }
}
