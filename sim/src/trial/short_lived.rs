//! Checks that a host of weight 0 leaves a healthy mesh when it is stopped, and can return.

use std::time::Duration;

use logmesh_protocol::member::{MemberRow, MemberState};
use logmesh_protocol::replica::Input;

use crate::world::{World, node};

/// Stops a host of weight 0 in an idle mesh, if there is one, and starts it again.
pub(super) fn check(world: &mut World) -> Result<(), String> {
    let joined = |is_wanted: fn(&MemberRow) -> bool| {
        let row = |index| world.hosts[&node(index)].replica.as_ref().map(|replica| replica.row());
        world.indices().find(|index| row(*index).is_some_and(|row| row.state == MemberState::Joined && is_wanted(row)))
    };
    // Older releases cannot confirm the segments of retention classes.
    let is_uniform = world.hosts.values().all(|host| host.versions.know_policies());
    let (Some(going), Some(staying), true) = (joined(|row| row.weight == 0), joined(|row| row.weight > 0), is_uniform)
    else {
        return Ok(());
    };
    let table = |world: &World| world.hosts[&node(staying)].replica.as_ref().expect("it runs").members_table().clone();
    let losses = table(world).losses();
    world.send_input(going, Input::Stop);
    while world.is_up(going) {
        world.run_for(STOP_STEP);
    }
    world.run_for(SPREAD_TIME);
    if table(world).is_member(node(going)) || !world.query(staying) {
        return Err(format!(
            "short-lived hosts leave: {going} is still a member, or answers are incomplete without it"
        ));
    }
    world.start(going);
    world.run_for(SPREAD_TIME);
    if !table(world).is_member(node(going)) || table(world).losses() != losses {
        return Err(format!("short-lived hosts return: {going} is no member, or its disk counts as lost"));
    }
    Ok(())
}

const STOP_STEP: Duration = Duration::from_millis(200);
/// Time in which a changed row reaches all members.
const SPREAD_TIME: Duration = Duration::from_secs(5);
