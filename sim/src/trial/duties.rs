//! Adds duties to some simulations. After such a simulation, causes single faults that hit the leader of a duty, and checks
//! the takeover more strictly than is possible while faults overlap.

use std::time::Duration;

use logmesh_protocol::duty::TURN_TIME_MAX;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::network::nanos;
use crate::spec::Fault;
use crate::world::{TurnRecord, World, node};

/// Adds duties to a quarter of the simulations. Returns whether this is one of them.
pub(super) fn add(world: &mut World, seed: u64) -> bool {
    let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(40) ^ 0xd07);
    let has_duties = rng.random_bool(0.25);
    if has_duties {
        world.begin_duties(rng);
    }
    has_duties
}

/// Causes two faults in a healthy mesh, one after the other.
pub(super) fn check(world: &mut World) -> Result<(), String> {
    world.isolate_duties();
    for _ in 0..2 {
        world.heal_duties();
        settle(world)?;
        let count = world.candidates().len();
        let fault = match world.duties().rng.random_range(0..16) {
            _ if count < 2 => restart_all,
            0..4 => partition,
            4..7 => crash_leader,
            7..9 => stop_leader,
            9..11 => restart_all,
            11..13 if count >= 3 => set_clock_ahead,
            13 if count <= SMALL_MESH => hang,
            _ if count <= SMALL_MESH => mute,
            _ => partition,
        };
        if count > 0 {
            fault(world)?;
        }
    }
    Ok(())
}

fn partition(world: &mut World) -> Result<(), String> {
    let sides = draw_sides(world);
    let others = Vec::from_iter(world.indices().filter(|index| !sides[0].contains(index)));
    let both_ways = world.duties().rng.random_bool(0.7) || world.hosts.len() > SMALL_MESH;
    world.inject(&Fault::Cut { from: sides[0].clone(), to: others, both_ways });
    let most = if both_ways { TAKEOVER_MAX } else { unseen_takeover_max(world) };
    check_sides(world, &sides, most)
}

/// Cuts the streams between two sides, but not their gossip.
fn mute(world: &mut World) -> Result<(), String> {
    let sides = draw_sides(world);
    world.note(|| format!("streams between {sides:?} are cut"));
    world.duties().muted = sides[0].iter().copied().collect();
    let most = unseen_takeover_max(world);
    check_sides(world, &sides, most)
}

/// A node rests after a hung turn for as long as gossip shows another candidate.
fn unseen_takeover_max(world: &mut World) -> Duration {
    let now = world.nanos;
    UNSEEN_TAKEOVER_MAX + Duration::from_nanos(world.duties().rest_until.saturating_sub(now))
}

fn draw_sides(world: &mut World) -> [Vec<u16>; 2] {
    let (mut candidates, rng) = (world.candidates(), &mut world.duties().rng);
    candidates.shuffle(rng);
    [candidates.split_off(rng.random_range(1..candidates.len())), candidates]
}

fn check_sides(world: &mut World, sides: &[Vec<u16>; 2], most: Duration) -> Result<(), String> {
    for duty in 0..world.duties().turns.len() {
        for side in sides {
            await_turn(world, duty, most, |turn| side.contains(&turn.host))?;
        }
    }
    world.heal_duties();
    world.inject(&Fault::HealAll);
    settle(world)
}

fn crash_leader(world: &mut World) -> Result<(), String> {
    let (number, leader) = await_copied_turn(world)?;
    world.crash(leader);
    await_heir(world, number, TAKEOVER_MAX)?;
    let (number, _) = await_copied_turn(world)?;
    world.start(leader);
    let begun = world.duties().turns[0].len();
    await_turn(world, 0, TAKEOVER_MAX, |turn| turn.host == leader).ok();
    match world.duties().turns[0][begun..].iter().all(|turn| turn.lineage.contains(number)) {
        true => Ok(()),
        false => Err(format!("states of duties survive: turn {number} is lost when {:?} returns", node(leader))),
    }
}

fn stop_leader(world: &mut World) -> Result<(), String> {
    let (number, leader) = await_copied_turn(world)?;
    world.inject(&Fault::Stop { node: leader });
    await_heir(world, number, HANDOVER_MAX + clock_lead(world, leader))?;
    while world.is_up(leader) {
        world.run_for(STEP);
    }
    world.start(leader);
    Ok(())
}

fn restart_all(world: &mut World) -> Result<(), String> {
    let (number, _) = await_copied_turn(world)?;
    world.run_for(SAVE_TIME);
    let candidates = world.candidates();
    candidates.iter().for_each(|index| world.crash(*index));
    candidates.iter().for_each(|index| world.start(*index));
    let found = await_turn(world, 0, TAKEOVER_MAX, |turn| turn.lineage.contains(number));
    found.map(drop).map_err(|_| format!("states of duties survive: turn {number} is lost in a restart of all nodes"))
}

fn set_clock_ahead(world: &mut World) -> Result<(), String> {
    let (_, leader) = await_copied_turn(world)?;
    let (now, interval) = (world.nanos, world.duties().intervals[0]);
    let passed = Duration::from_nanos(now - last_turn(world).began_at);
    // Just before the next turn, the leader has no time to notice.
    world.run_for(interval.saturating_sub(passed + STEP));
    world.inject(&Fault::Skew { node: leader, nanos: nanos(JUMP) as i64 });
    world.run_for(STEP);
    await_turn(world, 0, TAKEOVER_MAX, |turn| turn.error < nanos(JUMP) / 2)?;
    world.inject(&Fault::Skew { node: leader, nanos: 0 });
    Ok(())
}

fn hang(world: &mut World) -> Result<(), String> {
    let (_, leader) = await_copied_turn(world)?;
    world.note(|| format!("turns hang on {:?}", node(leader)));
    world.duties().hangs_on = Some(leader);
    await_turn(world, 0, TURN_TIME_MAX + TAKEOVER_MAX, |turn| turn.host != leader)?;
    world.duties().hangs_on = None;
    world.duties().rest_until = world.nanos + nanos(TURN_TIME_MAX);
    Ok(())
}

/// Waits until each duty has one leader, and all states have been merged.
fn settle(world: &mut World) -> Result<(), String> {
    let end = world.nanos + nanos(SETTLING_MAX);
    loop {
        world.run_for(SETTLING_STEP);
        match world.check_duties_have_settled() {
            Err(_) if world.nanos < end => {}
            outcome => return outcome,
        }
    }
}

/// Waits until a turn of the first duty has had the time to reach other nodes. Returns its number and its host.
fn await_copied_turn(world: &mut World) -> Result<(u32, u16), String> {
    let number = await_turn(world, 0, TAKEOVER_MAX, |turn| turn.ended_at.is_some())?;
    world.run_for(COPY_TIME);
    Ok((number as u32, world.duties().turns[0][number].host))
}

/// Checks that the next turn of the first duty descends from the one with this number. A second leader that continues a
/// rival of it fetches nothing. It gets the state in answer to its next copy, so the turn after that is checked.
fn await_heir(world: &mut World, number: u32, most: Duration) -> Result<(), String> {
    let mut heir = await_turn(world, 0, most, |_| true)?;
    let turns = &world.duties().turns[0];
    let unknown = turns[heir].lineage.difference(&turns[number as usize].lineage);
    let is_own_rival = |other: u32| other as usize != heir && turns[other as usize].host == turns[heir].host;
    if !turns[heir].lineage.contains(number) && unknown.iter().any(is_own_rival) {
        heir = await_turn(world, 0, most, |_| true)?;
    }
    match world.duties().turns[0][heir].lineage.contains(number) {
        true => Ok(()),
        false => Err(format!("states of duties survive: turn {heir} takes over without turn {number}")),
    }
}

/// Waits for a new turn that `is_wanted`, for at most the interval plus `most`. Returns its number.
fn await_turn(
    world: &mut World,
    duty: usize,
    most: Duration,
    is_wanted: impl Fn(&TurnRecord) -> bool,
) -> Result<usize, String> {
    let (begun, end) = (world.duties().turns[duty].len(), world.nanos + nanos(world.duties().intervals[duty] + most));
    while world.nanos < end {
        world.run_for(STEP);
        if let Some(at) = world.duties().turns[duty][begun..].iter().position(&is_wanted) {
            return Ok(begun + at);
        }
    }
    Err(format!("duties get their turns: {duty} is not taken over within {most:?}"))
}

/// Returns how far the clock of a host is ahead of others. Its heir waits that long, so that no time is evaluated twice.
fn clock_lead(world: &World, index: u16) -> Duration {
    let skews = world.hosts.values().map(|host| host.clock.skew(world.nanos));
    let lead = world.hosts[&node(index)].clock.skew(world.nanos) - skews.min().unwrap_or(0);
    Duration::from_nanos(lead.unsigned_abs()).min(CLOCK_LEAD_MAX)
}

fn last_turn(world: &mut World) -> &TurnRecord {
    world.duties().turns[0].last().expect("a turn was awaited")
}

const STEP: Duration = Duration::from_millis(100);
/// Time limit for a takeover after one fault, in addition to the interval.
const TAKEOVER_MAX: Duration = Duration::from_secs(30);
/// The same in a small mesh if gossip does not show the fault. The last candidates ask only rarely.
const UNSEEN_TAKEOVER_MAX: Duration = Duration::from_secs(90);
/// The same after a clean stop.
const HANDOVER_MAX: Duration = Duration::from_secs(5);
/// Maximum time for which an heir waits for its clock.
const CLOCK_LEAD_MAX: Duration = Duration::from_secs(10);
/// Time limit until each duty has had one leader for a while.
const SETTLING_MAX: Duration = Duration::from_secs(60);
const SETTLING_STEP: Duration = Duration::from_secs(3);
/// Time in which a state crosses the slowest link of a healthy mesh.
const COPY_TIME: Duration = Duration::from_millis(900);
/// Time in which a state reaches the disk.
const SAVE_TIME: Duration = Duration::from_secs(2);
const JUMP: Duration = Duration::from_secs(5 * 3_600);
/// Maximum number of candidates for the faults whose checks take minutes.
const SMALL_MESH: usize = 6;
