//! The memory of a coordinator from query to query: how fast the nodes search, which were late, and how much it may
//! still spend on extra scans.
//!
//! A node's *speed* is the share of the time in which its searches had a core. It does not depend on the amount of data, so
//! a node with more data is not slow. Speeds are compared with each other, so no node is slow in a mesh that is busy everywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::NodeId;
use crate::time::Instant;

/// The speeds of the nodes, and the budget for extra scans.
#[derive(Clone, Debug)]
pub struct Speeds {
    measured: BTreeMap<NodeId, (f64, Instant)>,
    late: BTreeMap<NodeId, Rest>,
    /// The part of the time of accepted scans that extra scans may take.
    budget: f64,
    /// Seconds of scanning that extra scans may still take. Negative after one that took more.
    credit: f64,
}

/// The time in which other nodes scan for a node that was late.
#[derive(Clone, Copy, Debug)]
struct Rest {
    until: Instant,
    length: Duration,
}

impl Speeds {
    /// Returns the state of a coordinator whose extra scans may take `budget_percent` of the time of the others. With 0,
    /// no scan moves.
    pub fn new(budget_percent: u64) -> Self {
        let budget = budget_percent as f64 / 100.0;
        Self { measured: BTreeMap::new(), late: BTreeMap::new(), budget, credit: CREDIT_MAX.as_secs_f64() }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.budget > 0.0
    }

    /// Returns those of `nodes` that were late a moment ago, and have not shown the usual speed since.
    pub(super) fn slow(&mut self, nodes: &[NodeId], now: Instant) -> BTreeSet<NodeId> {
        self.measured.retain(|_, (_, at)| now.since(*at) < MEASURED_KEPT);
        self.late.retain(|_, rest| now.since(rest.until) < REST_MAX);
        if self.late.is_empty() {
            return BTreeSet::new();
        }
        let usual = self.usual(nodes.iter().copied());
        let is_resting = |node: &NodeId| self.late.get(node).is_some_and(|rest| now < rest.until);
        nodes.iter().copied().filter(|node| is_resting(node) && self.of(*node) * SLOWER < usual).collect()
    }

    /// Returns the median speed of `nodes`.
    pub(super) fn usual(&self, nodes: impl Iterator<Item = NodeId>) -> f64 {
        let mut speeds = Vec::from_iter(nodes.map(|node| self.of(node)));
        speeds.sort_by(f64::total_cmp);
        speeds.get(speeds.len() / 2).copied().unwrap_or(UNMEASURED)
    }

    pub(super) fn of(&self, node: NodeId) -> f64 {
        self.measured.get(&node).map_or(UNMEASURED, |(speed, _)| *speed)
    }

    pub(super) fn on_measured(&mut self, node: NodeId, speed: f64, now: Instant) {
        self.measured.insert(node, (speed, now));
    }

    /// Begins or extends the rest of a node. The rest doubles if the node is late again soon after it.
    pub(super) fn on_late(&mut self, node: NodeId, now: Instant) {
        let length = match self.late.get(&node) {
            Some(rest) if now < rest.until => rest.length,
            Some(rest) => (2 * rest.length).min(REST_MAX),
            None => REST_MIN,
        };
        self.late.insert(node, Rest { until: now + length, length });
    }

    pub(super) fn has_credit(&self) -> bool {
        self.credit > 0.0
    }

    /// Notes that `node` has scanned for this time, and that the result is used.
    pub(super) fn earn(&mut self, node: NodeId, took: Duration) {
        self.credit = (self.credit + self.budget * self.of(node) * took.as_secs_f64()).min(CREDIT_MAX.as_secs_f64());
    }

    /// Notes that `node` has scanned for this time, and that other nodes read the same batches.
    pub(super) fn spend(&mut self, node: NodeId, took: Duration) {
        self.credit -= self.of(node) * took.as_secs_f64();
    }
}

/// A node can be late if the usual speed is this many times its own.
pub(super) const SLOWER: f64 = 1.5;
/// The speed of a node whose scans were too short to measure. A guess: cautious, because it may be as busy as the others.
const UNMEASURED: f64 = 0.4;
/// Time after which a measured speed is forgotten.
const MEASURED_KEPT: Duration = Duration::from_secs(30);
/// The first rest of a node.
const REST_MIN: Duration = Duration::from_secs(4);
/// The longest rest, after which a node that has recovered has its work back.
const REST_MAX: Duration = Duration::from_secs(16);
/// Maximum time of extra scans that a coordinator can save up.
const CREDIT_MAX: Duration = Duration::from_secs(1);
