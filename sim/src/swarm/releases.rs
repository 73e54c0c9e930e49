//! Adds other releases to a simulation: rolling upgrades, the way back, and the rise of the level.

use std::time::Duration;

use logmesh_protocol::level::Levels;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::{LEVEL_SEEDS, Plan};
use crate::spec::Fault;

impl Plan {
    /// Tells whether a node runs another release at any time, and the seed is too low for further faults beside that.
    pub(super) fn has_only_releases(&self) -> bool {
        let is_mixed = self.spec.nodes.iter().any(|node| node.release != Levels::KNOWN)
            || self.spec.timeline.iter().any(|(_, fault)| matches!(fault, Fault::InstallRelease { .. }));
        is_mixed && !LEVEL_SEEDS.contains(&self.spec.seed)
    }
}

/// In a quarter of the simulations, operators upgrade the nodes from the previous release, one after the other, and then
/// downgrade them again. They stop when the faults end. In half of these, the level can rise before a downgrade.
pub(super) fn add_upgrades(rng: &mut ChaCha8Rng, plan: &mut Plan) {
    if !rng.random_bool(0.25) {
        return;
    }
    let count = plan.spec.nodes.len() as u16;
    plan.spec.nodes.iter_mut().for_each(|node| node.release = Levels::PREVIOUS);
    if plan.stays_disabled {
        // An upgrade restarts the node, which misses batches in the meantime. Push replication alone does not send
        // them again, so no node is upgraded. Instead, half of the nodes run the previous release the whole time.
        plan.spec.nodes.iter_mut().step_by(2).for_each(|node| node.release = Levels::KNOWN);
        return;
    }
    let pause = Duration::from_millis(rng.random_range(500..4_000));
    let mut at = Duration::from_millis(rng.random_range(1_000..10_000));
    let rises = LEVEL_SEEDS.contains(&plan.spec.seed) && rng.random_bool(0.5);
    let rise_after = rises.then(|| Duration::from_secs(rng.random_range(3..12)));
    plan.spec.config.rise_after = rise_after.unwrap_or(plan.spec.config.rise_after);
    for release in [Levels::KNOWN, Levels::PREVIOUS] {
        for node in 0..count {
            at += 2 * pause;
            if at + pause < plan.healed_at {
                plan.spec.timeline.extend(restart_as(release, node, (at, pause)));
            }
        }
        at += rise_after.unwrap_or_default().mul_f64(rng.random_range(0.0..1.5));
    }
}

/// Restarts a node with this release, the previous one, or an even older one.
pub(super) fn fault(rng: &mut ChaCha8Rng, at: Duration, count: u16) -> Vec<(Duration, Fault)> {
    let node = rng.random_range(0..count);
    let release = [Levels::KNOWN, Levels::PREVIOUS, Levels::NONE][rng.random_range(0..=2)];
    let pause = Duration::from_millis(rng.random_range(500..5_000));
    restart_as(release, node, (at, pause)).into()
}

/// Stops a node cleanly and starts it with another release after a pause.
fn restart_as(release: Levels, node: u16, (at, pause): (Duration, Duration)) -> [(Duration, Fault); 3] {
    [(at, Fault::InstallRelease { node, release }), (at, Fault::Stop { node }), (at + pause, Fault::Start { node })]
}
