//! Members that stay away depart, and answers say what may be missing without them.

use std::collections::BTreeSet;

use logmesh_protocol::config::Config;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::Window;
use logmesh_sim::spec::Fault;
use logmesh_sim::world::{World, node};

use super::{assert_promises_kept, replica, run_checked, secs, suspend, write};

#[test]
fn answers_are_incomplete_while_a_node_that_was_given_up_may_accept_records() {
    let mut world = mesh(3);
    world.partition(&[0, 1], &[2]);
    world.run_for(secs(PERIOD + 20));
    assert_eq!(members(&world), 2);
    write(&mut world, &[2], 5);
    assert!(!world.query(0) && !world.query(1));
    let disk = replica(&world, 2).row().disk;
    world.network.heal();
    run_checked(&mut world, 20);
    assert!(members(&world) == 3 && world.query(0));
    assert_eq!(replica(&world, 2).row().disk, disk, "it has lost nothing");
    assert_promises_kept(world);
}

#[test]
fn forgetting_or_replacing_a_node_that_was_given_up_makes_answers_complete() {
    for is_replaced in [false, true] {
        let mut world = mesh(4);
        world.crash(3);
        world.run_for(secs(PERIOD + 20));
        assert!(members(&world) == 3 && !world.query(1));
        if is_replaced {
            world.join(4);
            world.run_for(secs(5));
            world.inject(&Fault::Replace { node: 4, lost: 3 });
            assert_eq!(replica(&world, 4).row().place_key, node(3));
        } else {
            world.inject(&Fault::Forget { node: 3 });
        }
        run_checked(&mut world, 10);
        assert!((0..3).all(|index| world.query(index)));
        assert_promises_kept(world);
    }
}

#[test]
fn a_dead_host_departs_although_the_others_restart_twice_in_each_period() {
    let mut world = mesh(4);
    world.crash(3);
    for expected in [4, 4, 3] {
        world.run_for(secs(PERIOD * 2 / 5));
        assert_eq!(members(&world), expected);
        (0..3).for_each(|index| super::restart(&mut world, index));
    }
    run_checked(&mut world, 20);
    assert_eq!((0..3).map(|index| world.host(index).disk.ids().count()).collect::<Vec<_>>(), [40; 3]);
}

#[test]
fn a_suspension_of_the_observers_does_not_count_as_an_absence() {
    let mut world = mesh(4);
    world.crash(3);
    world.run_for(secs(20));
    suspend(&mut world, 2 * PERIOD);
    world.run_for(secs(PERIOD - 30));
    assert_eq!(members(&world), 4);
    world.run_for(secs(30));
    assert_eq!(members(&world), 3);
}

#[test]
fn an_absence_begins_again_if_the_member_ran_while_the_observers_were_down() {
    let mut world = mesh(4);
    world.crash(3);
    world.run_for(secs(PERIOD - 10));
    (0..2).for_each(|index| world.crash(index));
    world.start(3);
    world.run_for(secs(5));
    world.crash(3);
    (0..2).for_each(|index| world.start(index));
    world.run_for(secs(PERIOD - 10));
    assert_eq!(members(&world), 4);
}

#[test]
fn restarts_do_not_renew_the_quota_of_departures() {
    let mut world = mesh(6);
    (4..6).for_each(|index| world.crash(index));
    world.run_for(secs(PERIOD + 15));
    (0..4).for_each(|index| super::restart(&mut world, index));
    world.run_for(secs(PERIOD / 2));
    assert_eq!(members(&world), 5);
    world.run_for(secs(PERIOD / 2 + 15));
    assert_eq!(members(&world), 4);
}

#[test]
fn hosts_that_stopped_cleanly_all_depart_after_one_period() {
    let mut world = mesh(9);
    stop(&mut world, 3..9);
    for _ in 0..PERIOD + 20 {
        world.run_for(secs(1));
        world.query(0);
    }
    assert!(members(&world) == 3 && world.query(0));
    assert_eq!((0..3).map(|index| world.host(index).disk.ids().count()).collect::<Vec<_>>(), [40; 3]);
    world.inject(&Fault::Leave { node: 2 });
    world.start(8);
    run_checked(&mut world, 30);
    assert!(super::left(&world, 2) && members(&world) == 3 && world.query(0));
    assert_promises_kept(world);
}

#[test]
fn answers_need_departed_hosts_if_a_disk_was_lost_after_their_clean_stop() {
    for down_for in [1, PERIOD - 10] {
        let mut world = lose_disk_after_stops(down_for);
        assert!(members(&world) == 3 && !world.query(0), "{down_for}");
        assert_eq!(replica(&world, 0).members().iter().filter(|member| member.given_up).count(), 3);
        let held: BTreeSet<_> = world.hosts.values().take(3).flat_map(|host| host.disk.ids()).collect();
        assert!(held.len() < 40, "only the stopped hosts have some batches");
        (3..6).for_each(|index| world.start(index));
        run_checked(&mut world, 30);
        assert!(world.query(0));
        assert_promises_kept(world);
    }
}

#[test]
fn forgetting_the_stopped_hosts_after_a_loss_makes_answers_complete() {
    let mut world = lose_disk_after_stops(1);
    for node in 3..6 {
        assert!(!world.query(0));
        world.inject(&Fault::Forget { node });
        run_checked(&mut world, 5);
    }
    assert!(world.query(0) && world.oracle.broken.is_empty());
}

#[test]
fn answers_no_longer_need_stopped_hosts_once_their_copies_are_restored() {
    let mut world = mesh(6);
    stop(&mut world, 3..6);
    run_checked(&mut world, PERIOD * 3 / 2);
    world.inject(&Fault::WipeDisk { node: 2 });
    world.start(2);
    run_checked(&mut world, 20);
    assert!(members(&world) == 3 && world.query(0));
    assert_promises_kept(world);
}

/// Stops three of six hosts. Shortly before they depart, another one loses its disk and is down for `down_for` seconds.
fn lose_disk_after_stops(down_for: u64) -> World {
    let mut world = World::new(1, 6, &Config { copies: 2, depart_after: secs(PERIOD), ..World::fast_config() });
    world.run_for(secs(3));
    let now = super::now_window(&mut world).0;
    for number in 0..40 {
        world.append_at(number % 6, 2, Window(now - u32::from(number / 6)));
    }
    world.run_for(secs(10));
    stop(&mut world, 3..6);
    world.run_for(secs(PERIOD - 45));
    world.inject(&Fault::WipeDisk { node: 2 });
    world.run_for(secs(down_for));
    world.start(2);
    run_checked(&mut world, PERIOD);
    world
}

#[test]
fn stopped_hosts_do_not_keep_a_dead_one_from_departing() {
    let mut world = mesh(9);
    world.crash(3);
    world.run_for(secs(PERIOD / 2));
    (4..9).for_each(|index| world.send_input(index, Input::Stop));
    world.run_for(secs(PERIOD / 2 + 15));
    assert!(!replica(&world, 0).members_table().is_member(node(3)));
    world.run_for(secs(PERIOD));
    assert_eq!(members(&world), 3);
}

#[test]
fn stopped_hosts_depart_only_as_far_as_the_others_have_room() {
    let mut world = mesh(9);
    stop(&mut world, 3..9);
    world.inject(&Fault::FullDisk { node: 1, is_full: true });
    for _ in 0..PERIOD + 20 {
        world.append(1, 1);
        world.run_for(secs(1));
    }
    assert_eq!(members(&world), 9);
    (0..3).for_each(|index| world.send_input(index, Input::Room { percent: 50 }));
    world.inject(&Fault::FullDisk { node: 1, is_full: false });
    world.run_for(secs(20));
    assert_eq!(members(&world), 6);
    (0..3).for_each(|index| world.send_input(index, Input::Room { percent: 200 }));
    world.run_for(secs(20));
    assert_eq!(members(&world), 3);
}

/// Stops hosts one after the other.
fn stop(world: &mut World, indices: std::ops::Range<u16>) {
    for index in indices {
        world.send_input(index, Input::Stop);
        world.run_for(secs(12));
        assert_eq!(world.stopped.get(&node(index)), Some(&true));
    }
}

/// Returns a mesh with 40 batches.
fn mesh(count: u16) -> World {
    let mut world = World::new(1, count, &Config { depart_after: secs(PERIOD), ..World::fast_config() });
    world.run_for(secs(3));
    write(&mut world, &Vec::from_iter(0..count), 40);
    world
}

/// Returns the number of members according to the first host.
fn members(world: &World) -> usize {
    replica(world, 0).members_table().members().count()
}

/// `depart_after` in seconds.
const PERIOD: u64 = 100;
