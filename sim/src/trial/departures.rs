//! Checks that members depart when they stay away, although the remaining ones keep restarting.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::replica::{Input, MemberState};

use crate::world::{World, node};

/// Stops hosts of an idle mesh and crashes one, all for good, and checks that they depart. `period` is `depart_after`.
pub(super) fn check(world: &mut World, period: Duration) -> Result<(), String> {
    let Some((mut staying, mut going)) = choose(world) else { return Ok(()) };
    for index in going.split_off(1) {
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
    world.crash(going[0]);
    for _ in 0..2 * PERIODS_MAX {
        world.run_for(period / 2);
        world.check_always();
        world.query(staying[0]);
        let table = world.hosts[&node(staying[0])].replica.as_ref().expect("it runs").members_table();
        if going.iter().all(|index| !table.is_member(node(*index))) {
            return Ok(());
        }
        for index in &staying {
            world.crash(*index);
            world.start(*index);
        }
    }
    Err(format!("absent members depart: some of {going:?} are still members"))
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

const STOP_STEP: Duration = Duration::from_millis(200);
/// Time limit in units of `depart_after`. It allows for the quota of an earlier departure, and for the time that restarts
/// cost.
const PERIODS_MAX: u32 = 4;
