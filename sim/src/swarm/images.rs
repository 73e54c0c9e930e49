//! Adds rollbacks and clones to a simulation: hosts start from images of their own disks, or of others.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Plan, USUAL_SEEDS_FROM};
use crate::spec::Fault;

pub(super) fn add(plan: &mut Plan) {
    let mut rng = ChaCha8Rng::seed_from_u64(plan.spec.seed.rotate_left(40));
    // The lost copies need the repair mechanism.
    if plan.spec.seed < USUAL_SEEDS_FROM || plan.stays_disabled || rng.random_bool(0.5) {
        return;
    }
    let (count, until) = (plan.spec.nodes.len() as u16, plan.healed_at.as_millis() as u64);
    for _ in 0..rng.random_range(1..=2) {
        let (node, mut at) = (rng.random_range(0..count), rng.random_range(1_500..until));
        plan.spec.timeline.push((Duration::from_millis(at), Fault::TakeImage { node }));
        for _ in 0..if rng.random_bool(0.3) { 2 } else { 1 } {
            at = (at + rng.random_range(500..30_000)).min(until - 1);
            let start = (at + [0, 300, 3_000][rng.random_range(0..3)]).min(until - 1);
            let faults = [(at, Fault::SwapImage { node }), (start, Fault::Start { node })];
            plan.spec.timeline.extend(faults.map(|(at, fault)| (Duration::from_millis(at), fault)));
        }
    }
    let joins = plan.spec.timeline.iter().find_map(|(at, fault)| match fault {
        Fault::Join { node } => Some((*at - Duration::from_millis(1), *node)),
        _ => None,
    });
    if let Some((at, node)) = joins.filter(|_| rng.random_bool(0.5)) {
        plan.spec.timeline.push((at, Fault::CloneDisk { node, from: rng.random_range(0..count) }));
    }
    plan.spec.query_every = plan.spec.query_every.min(Some(Duration::from_secs(1)));
    plan.damages_disks = true;
}
