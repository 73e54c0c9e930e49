//! Adds what happens to a fleet of hosts to a simulation: they get other zones and weights while a disk budget applies, miss
//! deletions, and stay away until they depart.

use std::time::Duration;

use logmesh_protocol::retention::Terms;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Plan;
use crate::spec::{Fault, Load};

pub(super) fn add(plan: &mut Plan) {
    // Moved copies need the repair mechanism.
    if plan.stays_disabled {
        return;
    }
    let mut rng = ChaCha8Rng::seed_from_u64(plan.spec.seed.rotate_left(32));
    if plan.spec.timeline.iter().any(|(_, fault)| matches!(fault, Fault::DefineClass { .. })) {
        fill_budget(plan, &mut rng);
    }
    let count = plan.spec.nodes.len() as u16;
    for _ in 0..rng.random_range(0..4) {
        let (at, node) = (moment(plan, &mut rng), rng.random_range(0..count));
        let (zone, weight) = (["a", "b", "rack-1", "rack-2"][rng.random_range(0..4)], rng.random_range(1..=8));
        let faults = [Fault::Relocate { node, zone, weight }, Fault::Crash { node }, Fault::Start { node }];
        plan.spec.timeline.extend(faults.map(|fault| (at, fault)));
    }
    if rng.random_bool(0.3) {
        miss_deletion(plan, &mut rng);
    }
    if rng.random_bool(0.6) {
        stay_away(plan, &mut rng);
    }
}

/// Adds a class with a budget that nodes exceed with their copies for others rather than with their own batches.
fn fill_budget(plan: &mut Plan, rng: &mut ChaCha8Rng) {
    let terms = Terms { budget_bytes: Some(rng.random_range(5..40)), ..Terms::UNLIMITED };
    let (from, until) = (Duration::from_millis(1_500), Some(plan.healed_at));
    plan.spec.timeline.push((from, Fault::DefineClass { node: 0, name: "fleet", terms }));
    plan.spec.loads = vec![Load { from, until, late: (900, 8), ..Load::default() }];
    plan.spec.config.shorter_retention_after *= 2;
}

/// Deletes records while a host is down, and queries often.
fn miss_deletion(plan: &mut Plan, rng: &mut ChaCha8Rng) {
    let count = plan.spec.nodes.len() as u16;
    let (at, node) = (moment(plan, rng), rng.random_range(0..count));
    let deletion = Fault::Delete { node: (node + 1) % count };
    let returns = at + Duration::from_secs(rng.random_range(4..10));
    plan.spec.timeline.extend([(at, Fault::Crash { node }), (at, deletion), (returns, Fault::Start { node })]);
    plan.healed_at = plan.healed_at.max(returns);
    plan.spec.query_every = Some(Duration::from_millis(400));
}

/// Shortens `depart_after`, and cuts off, crashes or stops some hosts for longer than that.
fn stay_away(plan: &mut Plan, rng: &mut ChaCha8Rng) {
    let (count, period) = (plan.spec.nodes.len() as u16, Duration::from_secs(rng.random_range(20..30)));
    plan.spec.config.depart_after = period;
    for _ in 0..rng.random_range(1..=4) {
        let (at, node) = (moment(plan, rng), rng.random_range(0..count));
        let fault = match rng.random_range(0..4) {
            0 => Fault::Crash { node },
            1 => Fault::Stop { node },
            _ => Fault::Cut { from: vec![node], to: (0..count).collect(), both_ways: true },
        };
        let ends_it = |other: &Fault| *other == Fault::HealAll || *other == Fault::Start { node };
        plan.spec.timeline.retain(|(then, other)| !(at..at + 2 * period).contains(then) || !ends_it(other));
        plan.spec.timeline.push((at, fault));
    }
    plan.healed_at += 2 * period;
    plan.spec.loads.iter_mut().for_each(|load| load.until = load.until.map(|until| until + 2 * period));
}

fn moment(plan: &Plan, rng: &mut ChaCha8Rng) -> Duration {
    Duration::from_millis(rng.random_range(2_000..plan.healed_at.as_millis() as u64))
}
