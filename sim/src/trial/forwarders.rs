//! Plays forwarders under the faults of a random simulation, and under faults of their own. They replace its clients.

use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{CONVERGENCE_MAX, Outcome, STEP, heal};
use crate::forwarders::{Forwarders, ForwardersSpec, Mishap};
use crate::spec::Spec;
use crate::swarm::Plan;
use crate::world::World;

/// Runs such a simulation to its end.
pub(super) fn run(plan: &Plan, keeps_log: bool) -> Outcome {
    let spec = Spec { loads: Vec::new(), query_every: None, ..plan.spec.clone() };
    let (mut world, count) = (World::of(&spec), 1 + (spec.seed / 4 % 3) as u16);
    world.keeps_log = keeps_log;
    let mut forwarders = Forwarders::new(&world, &ForwardersSpec { count, ..ForwardersSpec::default() }, spec.seed);
    let result = play(&Plan { spec, stays_disabled: false, ..*plan }, &mut world, &mut forwarders);
    Outcome {
        appends: (world.oracle.acknowledged_count, world.oracle.refused_count),
        lasted: world.age(),
        trace: world.trace,
        broken: world.oracle.broken.into_iter().chain(result.err()).collect(),
        log: if keeps_log { world.log } else { Vec::new() },
        ..Outcome::default()
    }
}

fn play(plan: &Plan, world: &mut World, forwarders: &mut Forwarders) -> Result<(), String> {
    use Mishap::{ClockAhead, Crash, Cut, Discard, LostAnswers, Refusals, Stop};
    let rng = &mut forwarders.rng;
    let mishaps = Vec::from_iter(
        [Crash, Stop, Cut, LostAnswers, ClockAhead, Refusals, Discard].into_iter().filter(|_| rng.random_bool(0.5)),
    );
    let mut moment = |chance| {
        rng.random_bool(chance)
            .then(|| STEP * rng.random_range(1..10).max(rng.random_range(0..plan.healed_at.as_secs() as u32)))
    };
    let (mut backup, backup_at, clone_at) = (None, moment(0.3), moment(0.2));
    while world.age() < plan.healed_at && world.oracle.broken.is_empty() {
        forwarders.run_for(world, STEP);
        if let Some(mishap) = mishaps.choose(&mut forwarders.rng).filter(|_| forwarders.rng.random_bool(0.15)) {
            forwarders.cause(world, *mishap);
        }
        if Some(world.age()) == clone_at {
            forwarders.cause(world, Mishap::Clone);
        }
        backup = backup.or_else(|| (Some(world.age()) == backup_at).then(|| forwarders.back_up()));
    }
    match backup {
        _ if !world.oracle.broken.is_empty() => return Ok(()),
        Some(time) => restore(plan, world, forwarders, time),
        None => heal(plan, world),
    }
    finish(world, forwarders)?;
    if forwarders.rng.random_bool(0.2) {
        forwarders.is_writing = true;
        for mishap in [Cut, Mishap::Empty] {
            forwarders.cause(world, mishap);
            forwarders.run_for(world, 3 * STEP);
        }
        finish(world, forwarders)?;
    }
    Ok(())
}

/// Loses all members, and restores the backup into new ones. The operator agrees a little later.
fn restore(plan: &Plan, world: &mut World, forwarders: &mut Forwarders, backup: Timestamp) {
    world.note(|| "the members are lost, and the backup is restored".to_owned());
    let spec = Spec::new(plan.spec.seed, world.indices().end, &World::fast_config());
    let old = std::mem::replace(world, World::of(&Spec { start_offset: plan.spec.start_offset + world.age(), ..spec }));
    (world.log, world.keeps_log, world.trace) = (old.log, old.keeps_log, old.trace);
    forwarders.restore(backup);
    forwarders.run_for(world, DECISION_TIME);
    forwarders.resend.iter_mut().for_each(|order| order.is_agreed = true);
}

/// Waits until all records are confirmed, and all members know the state of all forwarders.
fn finish(world: &mut World, forwarders: &mut Forwarders) -> Result<(), String> {
    forwarders.is_writing = false;
    let deadline = world.age() + CONVERGENCE_MAX;
    loop {
        forwarders.run_for(world, 3 * STEP);
        match forwarders.unfinished(world).filter(|_| Forwarders::has_mesh(world) && world.oracle.broken.is_empty()) {
            Some(why) if world.age() > deadline => return Err(format!("forwarders recover: {why}")),
            Some(_) => {}
            None => return Ok(()),
        }
    }
}

const DECISION_TIME: Duration = Duration::from_secs(5);
