//! Counters of limits and rules. Clients choose the names of tenants and labels, so the number of series is bounded.

use std::collections::HashSet;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// The counters.
pub struct LimitCounters {
    refusals: Bounded,
    moved: Bounded,
    rules: Bounded,
}

/// Counters for at most [`SERIES_MAX`] sets of labels. Further sets share a counter whose labels are [`OTHER`].
#[derive(Default)]
struct Bounded {
    family: Family<LabelSet, Counter>,
    known: Mutex<HashSet<LabelSet>>,
}

type LabelSet = [(&'static str, String); 2];

impl LimitCounters {
    /// Registers the counters.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let mut counters = |name: &str, help: &str| {
            let counters = Bounded::default();
            registry.register(name, help, counters.family.clone());
            counters
        };
        Self {
            refusals: counters("limit_refusals", "Requests that a limit refused completely or in part"),
            moved: counters("label_moved_records", "Records in which a label with too many values became metadata"),
            rules: counters("rule_records", "Records that a rule dropped or redacted"),
        }
    }

    /// Counts a request that exceeded a limit.
    pub(crate) fn on_refused(&self, tenant: &str, limit: &str) {
        self.refusals.add([("tenant", tenant), ("limit", limit)], 1);
    }

    /// Counts records in which a label became metadata.
    pub(crate) fn on_moved(&self, tenant: &str, label: &str, records: u64) {
        self.moved.add([("tenant", tenant), ("label", label)], records);
    }

    /// Counts records that a rule dropped or redacted.
    pub fn on_rule(&self, rule: &str, action: &str, records: u64) {
        self.rules.add([("rule", rule), ("action", action)], records);
    }

    /// Returns the count of [`LimitCounters::on_rule`].
    pub fn rule_records(&self, rule: &str, action: &str) -> u64 {
        let labels = [("rule", rule.to_owned()), ("action", action.to_owned())];
        self.rules.family.get(&labels).map_or(0, |counter| counter.get())
    }
}

impl Bounded {
    fn add(&self, labels: [(&'static str, &str); 2], amount: u64) {
        let mut labels = labels.map(|(name, value)| (name, value.to_owned()));
        let mut known = self.known.lock();
        if known.len() < SERIES_MAX {
            known.insert(labels.clone());
        } else if !known.contains(&labels) {
            labels = labels.map(|(name, _)| (name, OTHER.to_owned()));
        }
        self.family.get_or_create(&labels).inc_by(amount);
    }
}

/// Maximum series of one metric. A guess.
const SERIES_MAX: usize = 1000;
/// No tenant, label or rule can have this name.
const OTHER: &str = "<other>";
