//! Checks that members depart when they stay away, although the remaining ones keep restarting, and that answers
//! need them exactly if a disk is lost before their copies are restored.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::member::MemberTable;
use logmesh_protocol::replica::{Input, MemberState};

use crate::spec::Fault;
use crate::world::{World, node};

/// The fault that follows the clean stops.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// One more host crashes for good.
    Host,
    /// A remaining host loses its disk before the stopped ones depart, and returns at once.
    Disk,
    /// The same, but it returns only after they have departed.
    DiskUnnoticed,
    /// A remaining host loses its disk long after they have departed.
    DiskLater,
}

/// Stops hosts of an idle mesh for good, and checks that they depart. `period` is `depart_after`.
pub(super) fn check(world: &mut World, period: Duration, seed: u64) -> Result<(), String> {
    let Some((mut staying, mut going)) = choose(world) else { return Ok(()) };
    let loss = if staying.len() < 2 { Loss::Host } else { LOSSES[(seed % LOSSES.len() as u64) as usize] };
    for index in going.split_off(usize::from(loss == Loss::Host)) {
        world.send_input(index, Input::Stop);
        while world.is_up(index) {
            world.run_for(STOP_STEP);
        }
        if world.stopped[&node(index)] {
            going.push(index);
        } else {
            world.start(index);
            staying.push(index);
        }
    }
    let (observer, victim) = (staying[0], staying[staying.len() - 1]);
    match loss {
        Loss::Host => world.crash(going[0]),
        Loss::Disk => replace_disk(world, victim),
        Loss::DiskUnnoticed => {
            world.run_for(period * 3 / 4);
            world.inject(&Fault::WipeDisk { node: victim });
            world.run_for(period * 3 / 4);
            world.start(victim);
        }
        Loss::DiskLater => {}
    }
    wait_for_departure(world, period, &staying, &going)?;
    if loss == Loss::Host {
        return Ok(());
    }
    world.run_for(period / 4 + SPREAD_TIME);
    world.query(observer);
    if loss == Loss::DiskLater { check_retired(world, (observer, victim), &going) } else { Ok(()) }
}

fn wait_for_departure(world: &mut World, period: Duration, staying: &[u16], going: &[u16]) -> Result<(), String> {
    for _ in 0..2 * PERIODS_MAX {
        world.run_for(period / 2);
        world.check_always();
        world.query(staying[0]);
        if going.iter().all(|index| !table(world, staying[0]).is_member(node(*index))) {
            return Ok(());
        }
        for index in staying {
            world.crash(*index);
            world.start(*index);
        }
    }
    Err(format!("absent members depart: some of {going:?} are still members"))
}

/// Checks that the loss of a disk does not make answers depend on hosts whose copies were restored before.
fn check_retired(world: &mut World, (observer, victim): (u16, u16), gone: &[u16]) -> Result<(), String> {
    let is_missed = |world: &World| gone.iter().any(|index| table(world, observer).counts_as_given_up(node(*index)));
    // They may have the last copy of a damaged batch.
    let is_damaged = world.hosts.values().flat_map(|host| &host.replica).any(|it| !it.quarantined().is_empty());
    if is_missed(world) || is_damaged {
        return Ok(());
    }
    replace_disk(world, victim);
    world.run_for(SPREAD_TIME);
    world.query(observer);
    match is_missed(world) {
        true => Err(format!("stopped nodes are retired: answers need some of {gone:?} after a later loss")),
        false => Ok(()),
    }
}

fn replace_disk(world: &mut World, index: u16) {
    world.inject(&Fault::WipeDisk { node: index });
    world.start(index);
}

fn table(world: &World, index: u16) -> &MemberTable {
    world.hosts[&node(index)].replica.as_ref().expect("it runs").members_table()
}

/// Divides the members into those that stay and those that go. Members of weight 0 go. One other member stays in each
/// zone, and at least three stay in all.
fn choose(world: &World) -> Option<(Vec<u16>, Vec<u16>)> {
    let (mut staying, mut going, mut zones) = (Vec::new(), Vec::new(), BTreeSet::new());
    for index in world.indices() {
        let row = world.hosts[&node(index)].replica.as_ref()?.row();
        match row.state {
            MemberState::Joined if row.weight == 0 => going.push(index),
            MemberState::Joined if zones.insert(&row.zone) || staying.len() < 3 => staying.push(index),
            MemberState::Joined => going.push(index),
            MemberState::Left => {}
            MemberState::Leaving | MemberState::Departed => return None,
        }
    }
    (!going.is_empty() && !staying.is_empty()).then_some((staying, going))
}

/// The seed selects one. Their number is prime, because other checks also depend on remainders of the seed.
const LOSSES: [Loss; 7] =
    [Loss::Host, Loss::Host, Loss::Host, Loss::Host, Loss::Disk, Loss::DiskUnnoticed, Loss::DiskLater];
/// Time in which a changed row reaches all members, and they announce the new table.
const SPREAD_TIME: Duration = Duration::from_secs(10);
const STOP_STEP: Duration = Duration::from_millis(200);
/// Time limit in units of `depart_after`. It allows for the quota of an earlier departure, and for the time that restarts
/// cost.
const PERIODS_MAX: u32 = 4;
