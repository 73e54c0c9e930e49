//! Hosts of weight 0 hold no copies for others, and leave when they are stopped.

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::level::Levels;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::Window;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::TimeRange;
use logmesh_sim::oracle::BatchPosition;
use logmesh_sim::spec::{Fault, Spec};
use logmesh_sim::world::{World, node};

use super::{assert_promises_kept, now_window, replica, run_checked, secs, write};

#[test]
fn a_host_of_weight_0_holds_only_its_own_records_and_leaves_all_copies_behind() {
    let mut world = mesh(&[1, 1, 1, 0]);
    write(&mut world, &[0, 1, 2, 3], 40);
    assert_eq!(world.host(3).disk.ids().count(), 10);
    assert!(stop(&mut world, &[3]) < secs(4));
    assert_eq!((0..3).map(|index| world.host(index).disk.ids().count()).collect::<Vec<_>>(), [40; 3]);
    run_checked(&mut world, 2);
    assert!(members(&world) == 3 && world.query(0));
    assert_promises_kept(world);
}

#[test]
fn its_copy_repairs_a_damaged_batch_while_no_member_is_a_holder() {
    let mut world = mesh(&[1, 1]);
    world.append(0, 2);
    run_checked(&mut world, 1);
    world.crash(1);
    world.inject(&Fault::Leave { node: 0 });
    run_checked(&mut world, 1);
    world.inject(&Fault::Relocate { node: 1, zone: "", weight: 0 });
    world.start(1);
    run_checked(&mut world, 40);
    assert_eq!([0, 1].map(|index| world.host(index).disk.ids().count()), [1, 1]);
    report_damage(&mut world, 0);
    run_checked(&mut world, 1);
    world.converge_within(secs(120)).unwrap();
}

#[test]
fn it_returns_with_its_disk_and_stopped_members_stay_clean() {
    let mut world = mesh(&[1, 1, 1, 1, 0]);
    write(&mut world, &[4], 10);
    stop(&mut world, &[4]);
    stop(&mut world, &[3]);
    world.start(4);
    run_checked(&mut world, 10);
    write(&mut world, &[4], 10);
    assert!(members(&world) == 5 && world.query(0));
    assert_promises_kept(world);
}

#[test]
fn many_leave_at_once_although_a_holder_has_just_died() {
    let mut world = mesh(&[1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    let hosts = Vec::from_iter(3..13);
    write(&mut world, &hosts, 20);
    world.crash(2);
    assert!(stop(&mut world, &hosts) < secs(8));
    run_checked(&mut world, 2);
    assert_eq!(members(&world), 3);
    assert_promises_kept(world);
}

#[test]
fn it_stays_a_member_if_it_reaches_one_holder_or_none() {
    for (unreached, is_complete) in [(&[1, 2][..], true), (&[0, 1, 2], false)] {
        let mut world = mesh(&[1, 1, 1, 0]);
        world.partition(&[3], unreached);
        write(&mut world, &[3], 10);
        stop(&mut world, &[3]);
        run_checked(&mut world, 10);
        assert_eq!((members(&world), world.query(0)), (4, is_complete));
        world.network.heal();
        world.start(3);
        run_checked(&mut world, 10);
        stop(&mut world, &[3]);
        run_checked(&mut world, 2);
        assert!(members(&world) == 3 && world.query(0));
        assert_promises_kept(world);
    }
}

#[test]
fn it_stays_a_member_if_a_holder_withdraws_its_confirmation() {
    let mut world = mesh_with_a_stalled_holder();
    world.send_input(3, Input::Stop);
    world.run_for(secs(1));
    let (segment, seq) = report_damage(&mut world, 1);
    while world.host(1).disk.contains(segment, seq) {
        world.run_for(Duration::from_micros(10));
    }
    world.inject(&Fault::StallDisk { node: 1, time: secs(30) });
    run_checked(&mut world, 15);
    assert!(!world.is_up(3) && members(&world) == 4);
}

#[test]
fn a_holder_does_not_confirm_a_damaged_copy_that_it_could_not_remove_yet() {
    let mut world = mesh_with_a_stalled_holder();
    world.inject(&Fault::StallDisk { node: 1, time: secs(30) });
    report_damage(&mut world, 1);
    world.send_input(3, Input::Stop);
    run_checked(&mut world, 15);
    assert!(!world.is_up(3) && members(&world) == 4);
}

#[test]
fn it_leaves_although_a_holder_once_misread_an_intact_copy() {
    let mut world = mesh(&[1, 1, 0]);
    write(&mut world, &[2], 10);
    let (segment, seq, _) = world.host(1).disk.ids().next().expect("it has a copy");
    world.send_input(1, Input::Verified { segment, damaged: SeqSet::from_range(seq..seq + 1), whole: true });
    run_checked(&mut world, 70);
    assert!(replica(&world, 1).quarantined().is_empty());
    stop(&mut world, &[2]);
    assert_eq!(members(&world), 2);
    assert_promises_kept(world);
}

#[test]
fn it_leaves_although_its_disk_takes_seconds_to_save_that() {
    let mut world = mesh(&[1, 1, 1, 0]);
    write(&mut world, &[3], 10);
    world.inject(&Fault::StallDisk { node: 3, time: secs(5) });
    assert!(stop(&mut world, &[3]) < secs(6));
    run_checked(&mut world, 2);
    assert!(world.stopped[&node(3)] && members(&world) == 3 && world.query(0));
    assert_promises_kept(world);
}

#[test]
fn a_host_that_comes_or_goes_costs_each_node_few_member_tables() {
    let mut spec = Spec::new(1, 40, &Config::default());
    spec.nodes[20..].iter_mut().for_each(|node| node.weight = 0);
    spec.nodes[35..].iter_mut().for_each(|node| node.is_founder = false);
    let mut world = World::of(&spec);
    world.run_for(secs(20));
    let before = world.network.traffic.message_bytes;
    for index in 30..35 {
        world.send_input(index, Input::Stop);
        world.run_for(secs(1));
        world.start(index + 5);
        world.run_for(secs(1));
    }
    world.run_for(secs(10));
    assert_eq!((members(&world), world.divergence()), (35, None));
    let table_bytes = replica(&world, 0).members_table().encode().len() as u64;
    let tables = (world.network.traffic.message_bytes - before) / table_bytes / 35 / 10;
    assert!(tables <= 5, "{tables} tables for each node and change");
}

#[test]
fn a_node_that_could_not_hand_over_makes_only_the_hours_of_its_records_incomplete() {
    for weights in [[0, 0, 0], [0, 0, 1], [1, 1, 0], [1, 1, 1]] {
        let mut world = mesh(&weights);
        (0..2).for_each(|node| world.inject(&Fault::FullDisk { node, is_full: true }));
        let now = now_window(&mut world).0;
        for hours_ago in [5, 3] {
            world.append_at(2, 1, Window(now - hours_ago));
        }
        world.run_for(secs(1));
        stop(&mut world, &[2]);
        run_checked(&mut world, 5);
        let complete = [6, 5, 3, 2, 0].map(|hours_ago| is_complete(&mut world, Window(now - hours_ago)));
        assert_eq!((members(&world), complete), (3, [true, false, false, true, true]), "{weights:?}");
        assert_promises_kept(world);
    }
}

#[test]
fn a_host_that_is_cut_off_makes_all_hours_incomplete_because_it_accepts_late_records() {
    let mut world = mesh(&[1, 1, 1, 0]);
    world.partition(&[3], &[0, 1, 2]);
    world.run_for(secs(10));
    let late = Window(now_window(&mut world).0 - 48);
    let ticket = world.append_at(3, 2, late);
    world.run_for(secs(1));
    assert!(world.answers[&ticket] == Some(1) && !is_complete(&mut world, late));
    assert_promises_kept(world);
}

#[test]
fn an_answer_does_not_rely_on_heads_from_a_time_with_fewer_holders() {
    let mut world = mesh(&[1, 0]);
    write(&mut world, &[0], 5);
    run_checked(&mut world, 30);
    world.crash(0);
    (2..4).for_each(|index| world.join(index));
    run_checked(&mut world, 10);
    assert!(replica(&world, 1).members().len() == 4 && !world.query(1));
    assert_eq!(world.oracle.broken, Vec::<String>::new());
}

#[test]
fn killed_hosts_of_weight_0_are_given_up_without_a_quota_and_have_no_vote() {
    let mut world = mesh(&[1, 1, 1, 0, 0, 0, 0, 0]);
    write(&mut world, &[3, 4, 5, 6, 7], 10);
    (2..8).for_each(|index| world.crash(index));
    run_checked(&mut world, PERIOD + 20);
    assert!(members(&world) == 2 && !world.query(0));
    assert_promises_kept(world);
}

#[test]
fn isolated_hosts_of_weight_0_cannot_give_up_the_others() {
    let mut world = mesh(&[1, 1, 0, 0, 0]);
    world.partition(&[0, 1], &[2, 3, 4]);
    run_checked(&mut world, PERIOD + 20);
    assert_eq!(replica(&world, 2).members_table().members().count(), 5);
}

#[test]
fn it_leaves_a_mesh_of_the_previous_release() {
    let mut spec = spec(&[1, 1, 1, 0]);
    spec.nodes[..3].iter_mut().for_each(|node| node.release = Levels::PREVIOUS);
    let mut world = World::of(&spec);
    world.run_for(secs(3));
    write(&mut world, &[3], 10);
    stop(&mut world, &[3]);
    run_checked(&mut world, 2);
    assert!(members(&world) == 3 && world.query(0));
    assert_promises_kept(world);
}

fn spec(weights: &[u8]) -> Spec {
    let mut spec = Spec::new(1, weights.len() as u16, &Config { depart_after: secs(PERIOD), ..World::fast_config() });
    spec.nodes.iter_mut().zip(weights).for_each(|(node, weight)| node.weight = *weight);
    spec
}

fn mesh(weights: &[u8]) -> World {
    let mut world = World::of(&spec(weights));
    world.run_for(secs(3));
    world
}

/// Returns a mesh in which hosts 0 and 1 have the records of host 3, which has weight 0. Host 2 cannot store them, so a stop of
/// host 3 waits for some seconds.
fn mesh_with_a_stalled_holder() -> World {
    let mut world = mesh(&[1, 1, 1, 0]);
    world.inject(&Fault::StallDisk { node: 2, time: secs(60) });
    write(&mut world, &[3], 10);
    world.run_for(secs(10));
    assert_eq!([0, 1, 2].map(|index| world.host(index).disk.ids().count()), [10, 10, 0]);
    world
}

/// Corrupts a batch on a host, which notices this at once.
fn report_damage(world: &mut World, index: u16) -> BatchPosition {
    let (segment, seq) = world.corrupt(index).expect("another host has a copy");
    world.send_input(index, Input::Verified { segment, damaged: SeqSet::from_range(seq..seq + 1), whole: false });
    (segment, seq)
}

/// Stops hosts at the same time, and returns how long that took.
fn stop(world: &mut World, indices: &[u16]) -> Duration {
    let began = world.age();
    indices.iter().for_each(|index| world.send_input(*index, Input::Stop));
    while indices.iter().any(|index| world.is_up(*index)) {
        world.run_for(Duration::from_millis(10));
    }
    world.age() - began
}

/// Tells whether the first host calls its answer for one hour complete.
fn is_complete(world: &mut World, window: Window) -> bool {
    let before = world.oracle.claims;
    world.ask(0, TimeRange { start: window.start(), end: window.end() });
    world.run_for(secs(5));
    assert_ne!(world.oracle.claims, before, "the query has ended");
    world.oracle.claims.0 > before.0
}

/// Returns the number of members according to the first host.
fn members(world: &World) -> usize {
    let table = world.hosts[&node(0)].replica.as_ref().expect("it runs").members_table();
    table.members().count()
}

/// `depart_after` in seconds.
const PERIOD: u64 = 60;
