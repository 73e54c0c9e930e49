//! Shortens the cancellation period and the limit of erased requests, and adds requests that hosts miss in part.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Plan;
use crate::spec::Fault;

pub(super) fn add(plan: &mut Plan) {
    let mut rng = ChaCha8Rng::seed_from_u64(plan.spec.seed.rotate_left(24));
    if plan.has_only_releases() {
        return;
    }
    plan.spec.config.cancel_period = Duration::from_secs(rng.random_range(5..15));
    plan.spec.config.erased_requests_max = rng.random_range(1..=3);
    if plan.stays_disabled || rng.random_bool(0.3) {
        return;
    }
    let (count, at, second) = (plan.spec.nodes.len() as u16, plan.healed_at, Duration::from_secs(1));
    let away = rng.random_range(0..count);
    let other = (away + 1) % count;
    let earlier =
        plan.spec.timeline.iter().filter(|(_, fault)| matches!(fault, Fault::Delete { .. } | Fault::Erase { .. }));
    let numbers = 0..=earlier.count() as u16;
    let timeline = &mut plan.spec.timeline;
    timeline.extend([(at, Fault::HealAll), (at + second, Fault::Delete { node: away })]);
    if rng.random_bool(0.5) {
        timeline.push((at + 2 * second, Fault::Cut { from: vec![away], to: (0..count).collect(), both_ways: true }));
        timeline.extend(numbers.map(|number| (at + 3 * second, Fault::CancelDeletion { node: other, number })));
    } else {
        timeline.push((at + 2 * second, Fault::Crash { node: away }));
        timeline.extend((3..7).map(|later| (at + later * second, Fault::Delete { node: other })));
    }
    plan.healed_at += Duration::from_secs(65);
}
