//! Adds delete requests to a simulation, some of which are erased and some cancelled, possibly at the same time.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Plan;
use crate::spec::Fault;

pub(super) fn add(plan: &mut Plan) {
    let mut rng = ChaCha8Rng::seed_from_u64(plan.spec.seed.rotate_left(16));
    if plan.has_only_releases() || rng.random_bool(0.1) {
        return;
    }
    let (count, until) = (plan.spec.nodes.len() as u16, plan.healed_at.as_millis() as u64);
    for _ in 0..rng.random_range(1..=4) {
        let at = Duration::from_millis(rng.random_range(1_500..until));
        plan.spec.timeline.push((at, Fault::Delete { node: rng.random_range(0..count) }));
        for _ in 0..rng.random_range(1..=3) {
            let later = (at + Duration::from_millis(rng.random_range(1..10_000))).min(plan.healed_at);
            let (node, number) = (rng.random_range(0..count), rng.random_range(0..6));
            let fault = if rng.random_bool(0.7) {
                Fault::Erase { node, number }
            } else {
                Fault::CancelDeletion { node, number }
            };
            plan.spec.timeline.push((later, fault));
        }
        // A full disk cannot erase. The batches that it refuses need the repair mechanism.
        if !plan.stays_disabled && rng.random_bool(0.3) {
            let (node, end) =
                (rng.random_range(0..count), (at + Duration::from_secs(rng.random_range(5..30))).min(plan.healed_at));
            plan.spec
                .timeline
                .extend([(at, true), (end, false)].map(|(at, is_full)| (at, Fault::FullDisk { node, is_full })));
        }
    }
}
