//! Counts the received records that have lost text at a limit, for `/metrics` and for the status.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use logmesh_ingest::Adapted;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::ByProtocol;

/// The cut records of each protocol. The program defines all protocols and limits, so their number is bounded.
#[derive(Default)]
pub struct CutCounters {
    records: Family<ByProtocol, Counter>,
    seen: Mutex<BTreeMap<&'static str, Cuts>>,
}

/// The cut records of one protocol.
#[derive(Clone, Debug)]
pub struct Cuts {
    pub records: u64,
    /// The settings that they have exceeded.
    pub limits: BTreeSet<&'static str>,
    pub last: Instant,
}

impl CutCounters {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let counters = Self::default();
        registry.register(
            "records_cut",
            "Records whose line or metadata was cut to fit a limit",
            counters.records.clone(),
        );
        counters
    }

    pub(super) fn add(&self, protocol: &'static str, adapted: &Adapted) {
        self.records.get_or_create(&ByProtocol { protocol }).inc_by(adapted.cut);
        if adapted.cut > 0 {
            let (mut seen, last) = (self.seen.lock(), Instant::now());
            let cuts = seen.entry(protocol).or_insert(Cuts { records: 0, limits: BTreeSet::new(), last });
            (cuts.records, cuts.last) = (cuts.records + adapted.cut, last);
            cuts.limits.extend(&adapted.cut_by);
        }
    }

    /// Returns the counts by protocol.
    pub fn seen(&self) -> BTreeMap<&'static str, Cuts> {
        self.seen.lock().clone()
    }
}
