//! Adds an archive to a simulation: a class that uses it, changes of its terms, and faults of the bucket.

use std::time::Duration;

use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_protocol::segment::Window;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{ARCHIVE_SEEDS_FROM, Plan, SHORT_LIVED_SEEDS_FROM, USUAL_SEEDS_FROM};
use crate::spec::{BucketFault, Fault};

/// Returns the seed with an archive that `fuzz` runs together with an earlier one, which thus stays the same simulation.
pub fn archive_twin(seed: u64) -> Option<u64> {
    let has_twin = (SHORT_LIVED_SEEDS_FROM..ARCHIVE_SEEDS_FROM).contains(&seed) && seed.is_multiple_of(TWIN_EVERY);
    has_twin.then(|| ARCHIVE_SEEDS_FROM + (seed - SHORT_LIVED_SEEDS_FROM) / TWIN_EVERY)
}

pub(super) fn add(plan: &mut Plan) {
    let is_usual = plan.spec.seed >= USUAL_SEEDS_FROM;
    let is_drawn = if is_usual { plan.spec.seed % 5 < 2 } else { plan.spec.seed >= ARCHIVE_SEEDS_FROM };
    // Repair is needed as for all classes.
    if !is_drawn || plan.has_only_releases() || plan.stays_disabled {
        return;
    }
    let (spec, until) = (&mut plan.spec, plan.healed_at.as_millis() as u64);
    let (mut rng, count) = (ChaCha8Rng::seed_from_u64(spec.seed.rotate_left(48)), spec.nodes.len() as u16);
    spec.config.archive_after = Some(Duration::from_secs(rng.random_range(1..20)));
    spec.config.reads_archive = is_usual;
    for change in 0..rng.random_range(1..4) {
        let at = Duration::from_millis(rng.random_range(1_500..if change == 0 { 3_000 } else { until }));
        let (retention, hours) = (Window::LENGTH * rng.random_range(1..3), rng.random_range(4..14));
        let archive = (change == 0 || rng.random_bool(0.8)).then(|| Window::LENGTH * hours);
        let terms = Terms { retention, budget_bytes: rng.random_bool(0.3).then(|| rng.random_range(1..50)), archive };
        let name = if change > 0 && rng.random_bool(0.4) { DEFAULT_NAME } else { "cold" };
        spec.timeline.push((at, Fault::DefineClass { node: rng.random_range(0..count), name, terms }));
    }
    for _ in 0..rng.random_range(0..5) {
        let at = Duration::from_millis(rng.random_range(1_500..until));
        let end = (at + Duration::from_secs(rng.random_range(2..40))).min(plan.healed_at);
        let nodes: Vec<u16> =
            if rng.random_bool(0.6) { (0..count).collect() } else { vec![rng.random_range(0..count)] };
        let slow = BucketFault::Slow(Duration::from_secs(rng.random_range(1..15)));
        let kinds = [BucketFault::Down, BucketFault::Unmounted, BucketFault::Flaky, BucketFault::Full];
        let fault =
            [&kinds[..], &[slow, slow, BucketFault::Damaging, BucketFault::Damaging]].concat()[rng.random_range(0..8)];
        spec.timeline.push((at, Fault::Bucket { nodes: nodes.clone(), fault: Some(fault) }));
        spec.timeline.push((end, Fault::Bucket { nodes, fault: None }));
    }
    if rng.random_bool(0.5) {
        add_erasure(plan, &mut rng);
    }
}

/// Adds an erasure while records arrive. One host is in the middle of slow uploads, or is cut off and uploads later.
fn add_erasure(plan: &mut Plan, rng: &mut ChaCha8Rng) {
    let (count, healed_at) = (plan.spec.nodes.len() as u16, plan.healed_at);
    let (node, other, begin) = (rng.random_range(0..count), rng.random_range(0..count), rng.random_range(3..12));
    let mut add =
        |after: u64, fault| plan.spec.timeline.push((Duration::from_secs(begin + after).min(healed_at), fault));
    add(6, Fault::Delete { node });
    (0..3).for_each(|number| add(7, Fault::Erase { node, number }));
    let bucket = |fault| Fault::Bucket { nodes: vec![other], fault };
    match rng.random_range(0..3) {
        0 => add(0, bucket(Some(BucketFault::Slow(Duration::from_secs(rng.random_range(15..30)))))),
        1 => {
            let (from, to) = (vec![other], Vec::from_iter(0..count));
            add(3, Fault::Cut { from: from.clone(), to: to.clone(), both_ways: true });
            add(55, Fault::Heal { from, to });
        }
        _ => {}
    }
    add(40, bucket(None));
}

/// One in this number of seeds has a twin.
const TWIN_EVERY: u64 = 5;
