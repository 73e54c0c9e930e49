//! Gives a simulation tiny pages and rates, so that its few segments reach the limits that a month of logs reaches.

use std::time::Duration;

use logmesh_protocol::config::Pages;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{PAGE_SEEDS_FROM, Plan};
use crate::spec::Fault;

pub(super) fn add(plan: &mut Plan) {
    if plan.spec.seed < PAGE_SEEDS_FROM || !plan.spec.seed.is_multiple_of(4) {
        return;
    }
    let (mut rng, config) = (ChaCha8Rng::seed_from_u64(plan.spec.seed.rotate_left(48)), &mut plan.spec.config);
    let (segments, windows) = (rng.random_range(1..=3), rng.random_range(2..=4));
    config.pages = Pages { segments, windows, queued_batches: rng.random_range(30..200) };
    config.segment_batches_max = rng.random_range(2..12);
    config.repair_bytes_per_second = rng.random_range(20_000..200_000);
    if !plan.stays_disabled && rng.random_bool(0.5) {
        let node = rng.random_range(0..plan.spec.nodes.len() as u16);
        plan.spec.timeline.push((plan.healed_at - Duration::from_secs(1), Fault::Leave { node }));
    }
}
