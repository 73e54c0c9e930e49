//! Checks the answers for single hours after a node has stopped with records that no other node could take.

use std::time::Duration;

use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::TimeRange;

use crate::spec::Fault;
use crate::world::{World, node};

/// Fills all disks but one in an idle mesh, writes two hours to that host, and stops it. The oracle judges the answers.
///
/// The host is cut off while it writes, and restarts. Otherwise, its heads alone would tell the others what they lack.
pub(super) fn check(world: &mut World, seed: u64) {
    let count = world.indices().end;
    let stopping = (seed % u64::from(count)) as u16;
    for node in world.indices().filter(|index| *index != stopping) {
        world.inject(&Fault::FullDisk { node, is_full: true });
    }
    world.partition(&[stopping], &Vec::from_iter(world.indices()));
    let now = Window::of(world.hosts[&node(stopping)].now(world.nanos).timestamp).0;
    for window in [now - 1, now] {
        world.append_at(stopping, 1, Window(window));
    }
    world.run_for(STEP);
    world.crash(stopping);
    world.start(stopping);
    world.network.heal();
    world.run_for(SPREAD_TIME);
    world.send_input(stopping, Input::Stop);
    while world.is_up(stopping) {
        world.run_for(STEP);
    }
    world.run_for(SPREAD_TIME);
    for window in (now - 2..=now).map(Window) {
        world.ask((stopping + 1) % count, TimeRange { start: window.start(), end: window.end() });
    }
    world.run_for(QUERY_TIME);
}

const STEP: Duration = Duration::from_millis(500);
/// Time in which a changed row reaches all members.
const SPREAD_TIME: Duration = Duration::from_secs(3);
/// Time in which a query ends, even if it waits for a silent node.
const QUERY_TIME: Duration = Duration::from_secs(6);
