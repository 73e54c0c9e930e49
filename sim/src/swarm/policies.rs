//! Adds random policies and retention classes to a simulation.

use std::time::Duration;

use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_protocol::segment::Window;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Plan;
use crate::spec::Fault;

pub(super) fn add(plan: &mut Plan) {
    let is_mixed = plan.has_only_releases();
    let (spec, until) = (&mut plan.spec, plan.healed_at.as_millis() as u64);
    let (mut rng, count) = (ChaCha8Rng::seed_from_u64(!spec.seed), spec.nodes.len() as u16);
    for _ in 0..rng.random_range(2..20) {
        let (node, key, removes) = (rng.random_range(0..count), rng.random_range(0..3), rng.random_bool(0.4));
        spec.timeline
            .push((Duration::from_millis(rng.random_range(1_500..until)), Fault::Policy { node, key, removes }));
    }
    // After a class was widened, only repair restores the copies that some nodes have deleted.
    if is_mixed || plan.stays_disabled {
        return;
    }
    spec.config.shorter_retention_after = Duration::from_secs(rng.random_range(5..40));
    spec.loads.iter_mut().for_each(|load| load.late = (500, 8));
    let mut confirming = ChaCha8Rng::seed_from_u64(spec.seed.rotate_left(32));
    for change in 0..rng.random_range(2..8) {
        let at = Duration::from_millis(rng.random_range(1_500..if change < 2 { 4_000 } else { until }));
        let budget_bytes = rng.random_bool(0.5).then(|| rng.random_range(1..100));
        let terms = Terms { retention: Window::LENGTH * rng.random_range(1..12), budget_bytes, archive: None };
        let (node, name) = (rng.random_range(0..count), ["a", "b", DEFAULT_NAME][rng.random_range(0..3)]);
        spec.timeline.push((at, Fault::DefineClass { node, name, terms }));
        let later = at + Duration::from_millis(confirming.random_range(0..3_000));
        if confirming.random_bool(0.3) && later < plan.healed_at {
            spec.timeline.push((later, Fault::Confirm { node: confirming.random_range(0..count), name }));
        }
    }
}
