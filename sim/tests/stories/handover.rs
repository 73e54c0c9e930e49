//! Tests of handovers: a leaving node must not rely on a copy that a peer has dropped since it showed it.

use std::time::Duration;

use logmesh_protocol::config::{AfterLeave, Config};
use logmesh_protocol::replica::{Input, MemberState};
use logmesh_sim::world::{World, node};

use super::{assert_promises_kept, left, restart, run_until, secs, write};

/// Regression test for seed 5200000631886.
#[test]
fn a_leaving_node_does_not_rely_on_a_repair_round() {
    let mut world = many_segments(2, 2);
    join_and_take_over(&mut world, 2);
    world.crash(2);
    world.run_for(secs(5));
    world.send_input(0, Input::Leave);
    world.run_for(secs(2));
    forget_and_leave(world, 2);
}

#[test]
fn a_leaving_node_asks_again_if_a_peer_was_no_holder_for_a_while() {
    let mut world = many_segments(3, 1);
    // The absent holder keeps node 0 from leaving.
    world.crash(2);
    world.send_input(0, Input::Leave);
    world.run_for(secs(8));
    join_and_take_over(&mut world, 3);
    world.crash(3);
    world.send_input(0, Input::Forget(node(2)));
    world.run_for(secs(8));
    forget_and_leave(world, 3);
}

#[test]
fn a_node_leaves_without_one_absent_holder_only_if_two_others_confirm() {
    for (count, absent, may_leave) in [(4, 1, true), (3, 1, false), (4, 2, false)] {
        let mut world = many_segments(count, 3);
        (1..=absent).for_each(|index| world.crash(index));
        world.send_input(0, Input::Leave);
        world.run_for(secs(30));
        assert_eq!(left(&world, 0), may_leave, "{absent} of {count} are away");
        (1..=absent).for_each(|index| world.start(index));
        assert_promises_kept(world);
    }
}

#[test]
fn a_start_can_end_a_leave_or_keep_the_node_out() {
    let mut world = many_segments(3, 2);
    let start = |world: &mut World, after_leave| {
        world.crash(0);
        world.hosts.get_mut(&node(0)).unwrap().config.after_leave = after_leave;
        world.start(0);
        world.run_for(secs(15));
        world.host(1).replica.as_ref().unwrap().members_table().row(node(0)).unwrap().state
    };
    world.crash(2);
    world.send_input(0, Input::Leave);
    world.run_for(secs(2));
    assert_eq!(start(&mut world, AfterLeave::StayOut), MemberState::Leaving);
    assert_eq!(start(&mut world, AfterLeave::Rejoin), MemberState::Joined);
    world.start(2);
    world.send_input(0, Input::Leave);
    run_until(&mut world, Duration::from_millis(10), |world| left(world, 0));
    world.run_for(secs(5));
    assert_eq!(start(&mut world, AfterLeave::StayOut), MemberState::Left);
    assert!(world.query(0) && world.query(1));
    assert_eq!(start(&mut world, AfterLeave::Rejoin), MemberState::Joined);
    assert_promises_kept(world);
}

/// Returns a mesh in which node 0 has written 30 segments before a restart, so that it does not push them again.
fn many_segments(count: u16, copies: u8) -> World {
    let mut world = World::new(1, count, &Config { copies, segment_batches_max: 1, ..World::fast_config() });
    world.run_for(secs(3));
    write(&mut world, &[0], 30);
    restart(&mut world, 0);
    world.run_for(secs(10));
    world
}

/// Adds a node that takes over segments from node 1.
fn join_and_take_over(world: &mut World, index: u16) {
    let before = world.host(1).disk.ids().count();
    world.join(index);
    world.run_for(secs(10));
    assert!(world.host(1).disk.ids().count() < before);
}

/// Makes node 1 the holder of all segments, and checks that it has them when node 0 has left.
fn forget_and_leave(mut world: World, gone: u16) {
    assert!(!left(&world, 0));
    world.send_input(0, Input::Forget(node(gone)));
    run_until(&mut world, Duration::from_millis(10), |world| left(world, 0));
    assert_eq!(world.host(1).disk.ids().count(), 30);
    assert_promises_kept(world);
}
