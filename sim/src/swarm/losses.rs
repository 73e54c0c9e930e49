//! Lets hosts lose their stores, and operators accept losses at any later time.

use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{FORWARDER_SEEDS_FROM, Plan, USUAL_SEEDS_FROM};
use crate::spec::Fault;

pub(super) fn add(plan: &mut Plan) {
    let (seed, until) = (plan.spec.seed, plan.healed_at);
    let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(44));
    // The lost copies need the repair mechanism.
    if !(USUAL_SEEDS_FROM..FORWARDER_SEEDS_FROM).contains(&seed) || plan.stays_disabled || rng.random_bool(0.6) {
        return;
    }
    let (count, mut added) = (plan.spec.nodes.len() as u16, Vec::new());
    // A host that is cut off accepts records that no other one gets. A clean stop may come before the loss.
    let (node, at) = (rng.random_range(0..count), rng.random_range(Duration::from_secs(2)..until));
    let stops = rng.random_bool(0.3);
    let cut = Fault::Cut { from: vec![node], to: (0..count).collect(), both_ways: true };
    added.push((at, if stops { Fault::Stop { node } } else { cut }));
    let lost = [(3, Fault::LoseStore { node }), (4, Fault::HealAll), (4, Fault::Start { node })];
    added.extend(lost.map(|(seconds, fault)| (at + Duration::from_secs(seconds), fault)));
    for (at, fault) in &mut plan.spec.timeline {
        if let Fault::WipeDisk { node } = *fault {
            *fault = Fault::LoseStore { node };
        }
        if let Fault::LoseStore { node } | Fault::FlipBits { node, .. } = *fault {
            added.push((*at + rng.random_range(Duration::ZERO..ACCEPTED_WITHIN), Fault::AcceptLoss { node }));
        }
    }
    added.push((at + rng.random_range(Duration::ZERO..2 * ACCEPTED_WITHIN), Fault::AcceptLoss { node }));
    plan.spec.timeline.extend(added.into_iter().filter(|(at, _)| *at < until));
    plan.spec.query_every = plan.spec.query_every.min(Some(Duration::from_secs(1)));
    plan.damages_disks = true;
}

const ACCEPTED_WITHIN: Duration = Duration::from_secs(20);
