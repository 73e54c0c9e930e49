//! Adds hosts of weight 0 to a simulation. They come, accept records, and are stopped, killed or cut off.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Plan;
use crate::spec::{Fault, Load, NodeSpec};

/// Returns at most eight nodes, so that a simulation is cheap. In some meshes, one node or none has a weight.
pub(super) fn nodes(seed: u64) -> Vec<NodeSpec> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(16));
    let weighted: u16 = [0, 1, 2, 3, 3, 3, 4, 4, 5, 5][rng.random_range(0..10)];
    let founders = (weighted + rng.random_range(0..=1)).max(3);
    let (count, zones) = (founders + rng.random_range(1..=2), rng.random_range(1..=3));
    let weight_max = if rng.random_bool(0.2) { 4 } else { 1 };
    let node = |index| {
        let weight = if index < weighted { rng.random_range(1..=weight_max) } else { 0 };
        NodeSpec { zone: index % zones, weight, is_founder: index < founders, ..NodeSpec::default() }
    };
    (0..count).map(node).collect()
}

pub(super) fn add(plan: &mut Plan) {
    // The copies of a host that comes or goes need the repair mechanism.
    if plan.stays_disabled {
        return;
    }
    let mut rng = ChaCha8Rng::seed_from_u64(plan.spec.seed.rotate_left(48));
    let count = plan.spec.nodes.len() as u16;
    let mut hosts: Vec<u16> = (0..count).filter(|node| plan.spec.nodes[usize::from(*node)].weight == 0).collect();
    if rng.random_bool(0.2) {
        let (at, node) = (moment(plan, &mut rng), rng.random_range(0..count));
        let faults = [Fault::Relocate { node, zone: "a", weight: 0 }, Fault::Crash { node }, Fault::Start { node }];
        plan.spec.timeline.extend(faults.map(|fault| (at, fault)));
        hosts.push(node);
    }
    for node in &hosts {
        let mut at = moment(plan, &mut rng);
        while at < plan.healed_at {
            let ends = end_of_life(*node, count, &mut rng);
            plan.spec.timeline.extend(ends.into_iter().map(|fault| (at, fault)));
            at += Duration::from_millis(rng.random_range(1_000..20_000));
            plan.spec.timeline.extend((at < plan.healed_at).then_some((at, Fault::Start { node: *node })));
            at += Duration::from_millis(rng.random_range(500..20_000));
        }
    }
    // The other loads have hours that the retention allows.
    let hours = plan.spec.loads.iter().map(|load| load.late.1).max().unwrap_or(0);
    let (from, until) = (Duration::from_millis(1_500), Some(plan.healed_at));
    plan.spec.loads.push(Load {
        nodes: hosts,
        from,
        until,
        per_node_per_1000_s: 500,
        late: (300, hours),
        ..Load::default()
    });
    if rng.random_bool(0.15) {
        block_handover(plan, &mut rng);
    }
}

/// Fills the disks of all other nodes before one stops, so that it keeps the only copies of some hours.
fn block_handover(plan: &mut Plan, rng: &mut ChaCha8Rng) {
    let count = plan.spec.nodes.len() as u16;
    let (at, stopping) = (moment(plan, rng), rng.random_range(0..count));
    let stops = at + Duration::from_secs(rng.random_range(2..6));
    let ends = stops + plan.spec.config.stop_timeout + Duration::from_secs(rng.random_range(2..10));
    for node in (0..count).filter(|node| *node != stopping) {
        let faults = [(at, true), (ends, false)].map(|(at, is_full)| (at, Fault::FullDisk { node, is_full }));
        plan.spec.timeline.extend(faults);
    }
    plan.spec.timeline.push((stops, Fault::Stop { node: stopping }));
    plan.healed_at = plan.healed_at.max(ends);
}

/// Returns the faults with which a host ends.
fn end_of_life(node: u16, count: u16, rng: &mut ChaCha8Rng) -> Vec<Fault> {
    match rng.random_range(0..8) {
        0 => vec![Fault::Crash { node }],
        1 | 2 => {
            let to = (0..count).filter(|_| rng.random_bool(0.6)).collect();
            vec![Fault::Cut { from: vec![node], to, both_ways: true }, Fault::Stop { node }]
        }
        _ => vec![Fault::Stop { node }],
    }
}

fn moment(plan: &Plan, rng: &mut ChaCha8Rng) -> Duration {
    Duration::from_millis(rng.random_range(2_000..plan.healed_at.as_millis() as u64))
}
