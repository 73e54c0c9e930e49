//! Lets data move in a simulation: origins release their segments early, one node is a gateway, and disks are small.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Plan;
use crate::spec::{Fault, Load, NodeSpec};

pub(super) fn add(plan: &mut Plan) {
    let mut rng = ChaCha8Rng::seed_from_u64(plan.spec.seed.rotate_left(8));
    // Moved copies need the repair mechanism.
    if plan.stays_disabled || rng.random_bool(0.5) {
        return;
    }
    let is_mixed = plan.has_only_releases();
    let (spec, until) = (&mut plan.spec, plan.healed_at);
    let count = spec.nodes.len() as u16;
    // Data can move only if there are more nodes than copies.
    spec.nodes.extend((0..rng.random_range(0..=2)).map(|zone| NodeSpec { zone, ..NodeSpec::default() }));
    spec.config.spread_bytes = rng.random_range(1_000..6_000);
    // Queries and many small segments make a simulation slow.
    spec.query_every = spec.query_every.max(Some(Duration::from_secs(1)));
    let late = (rng.random_range(0..300), spec.loads.iter().map(|load| load.late.1).max().unwrap_or(0));
    spec.loads.push(Load {
        nodes: vec![rng.random_range(0..count)],
        from: Duration::from_millis(1_500),
        until: Some(until),
        per_node_per_1000_s: rng.random_range(500..2_500),
        late: if late.1 > 0 { late } else { (0, 0) },
        copies: rng.random_range(1..=2),
        ..Load::default()
    });
    if is_mixed {
        return;
    }
    spec.config.shed_pause = Some(Duration::from_secs(rng.random_range(3..6)));
    for _ in 0..rng.random_range(0..=3) {
        let at = Duration::from_millis(rng.random_range(2_000..until.as_millis() as u64));
        let (node, batches) = (rng.random_range(0..count), [30, 100, 300, 100_000][rng.random_range(0..4)]);
        spec.timeline.push((at, Fault::Capacity { node, batches }));
    }
}

/// The first seed in whose simulation origins release their segments, and nodes shed some.
pub const BALANCE_SEEDS_FROM: u64 = 4_000_000_000_000;
