//! Meshes with nodes of different releases, and the rise of their level.

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::level::{Level, Levels, Mismatch};
use logmesh_protocol::replica::{Input, Replica, risen_level};
use logmesh_sim::spec::{DiskFailure, Fault, NodeSpec, Spec};
use logmesh_sim::world::{World, node};

#[test]
fn the_previous_release_and_this_one_replicate_and_answer_together() {
    let mut world = mesh(&[PREVIOUS, PREVIOUS, THIS, THIS]);
    write(&mut world, 10);
    assert!(world.answers.values().all(|copies| *copies >= Some(2)), "{:?}", world.answers);
    world.crash(0);
    write(&mut world, 10);
    world.start(0);
    world.converge_within(secs(30)).unwrap();
    world.run_for(secs(5));
    assert!((0..4).all(|index| world.query(index)));
    world.check();
}

#[test]
fn a_rolling_upgrade_and_the_way_back_refuse_no_push_and_leave_no_answer_incomplete() {
    let mut world = mesh(&[PREVIOUS; 4]);
    write(&mut world, 5);
    for release in [THIS, PREVIOUS] {
        for index in 0..4 {
            world.send_input(index, Input::Stop);
            world.run_for(secs(3));
            assert!(!world.is_up(index), "{index} hands over and stops");
            write(&mut world, 3);
            assert!(world.query((index + 1) % 4), "answers are complete without {index}");
            world.host(index).config.levels = release;
            world.start(index);
            world.run_for(secs(3));
            write(&mut world, 3);
            assert!(world.query(index) && world.query((index + 1) % 4), "answers are complete with {index}");
        }
    }
    assert!(world.answers.values().all(Option::is_some));
    world.converge_within(secs(30)).expect("the mesh converges");
    world.check();
}

#[test]
fn the_level_rises_an_hour_after_the_last_upgrade_and_survives_restarts() {
    let mut world = mesh(&[THIS, THIS, PREVIOUS]);
    run(&mut world, 2 * HOUR);
    assert_eq!(replica(&world, 0).level_status().waits_for, [node(2)]);
    restart_as(&mut world, 2, THIS);
    run(&mut world, HOUR - 10);
    assert_eq!(levels(&world), [7; 3]);
    assert!(replica(&world, 0).level_status().left < Some(secs(10)));
    run(&mut world, 15);
    assert_eq!(levels(&world), [8; 3]);
    (0..3).for_each(|index| world.crash(index));
    world.start(1);
    assert_eq!(levels(&world), [8]);
}

#[test]
fn the_way_back_begins_the_hour_again() {
    let mut world = upgraded(3);
    run(&mut world, HOUR / 2);
    restart_as(&mut world, 1, PREVIOUS);
    restart_as(&mut world, 1, THIS);
    run(&mut world, HOUR - 10);
    assert_eq!(levels(&world), [7; 3]);
}

#[test]
fn a_suspension_does_not_use_up_the_hour() {
    let mut world = upgraded(3);
    (0..3).for_each(|node| world.inject(&Fault::Pause { node, time: secs(2 * HOUR) }));
    run(&mut world, 2 * HOUR + 10);
    assert_eq!(levels(&world), [7; 3]);
}

#[test]
fn an_absent_member_holds_the_level_until_it_is_forgotten_and_is_refused_when_it_returns() {
    let mut world = mesh(&[THIS, THIS, PREVIOUS]);
    write(&mut world, 5);
    world.crash(2);
    // After a restart, a node has not even heard the member.
    (0..2).for_each(|index| world.crash(index));
    (0..2).for_each(|index| world.start(index));
    run(&mut world, 2 * HOUR);
    assert_eq!((levels(&world), replica(&world, 1).level_status().waits_for), (vec![7; 2], vec![node(2)]));
    world.inject(&Fault::Forget { node: 2 });
    run(&mut world, HOUR + 10);
    restart_as(&mut world, 2, PREVIOUS);
    assert_eq!(replica(&world, 0).level_with(node(2)), Err(Mismatch::Older(Level::PREVIOUS, Level::PRESENT)));
    assert!(!world.query(2));
}

#[test]
fn a_member_below_the_level_is_refused_and_keeps_its_data_until_its_upgrade() {
    for release in [PREVIOUS, Levels::NONE] {
        let mut world = mesh(&[THIS; 3]);
        write(&mut world, 5);
        restart_as(&mut world, 2, release);
        write(&mut world, 5);
        assert!((0..3).all(|index| !world.query(index)));
        let refused = |index| replica(&world, index).members().iter().filter(|it| it.refused && !it.live).count();
        assert_eq!([0, 1, 2].map(refused), [1, 1, 2]);
        restart_as(&mut world, 2, THIS);
        world.converge_within(secs(30)).unwrap();
        world.run_for(secs(5));
        assert!((0..3).all(|index| world.query(index)));
        world.check();
    }
}

#[test]
fn a_member_that_has_missed_the_rise_follows_as_soon_as_it_can_write() {
    let mut world = upgraded(3);
    world.crash(2);
    run(&mut world, HOUR + 10);
    world.start(2);
    world.inject(&Fault::FailDisk { node: 2, failure: DiskFailure::Writes });
    run(&mut world, 5);
    assert_eq!(levels(&world), [8, 8, 7]);
    world.inject(&Fault::RestoreDisk { node: 2 });
    run(&mut world, 5);
    assert_eq!(levels(&world), [8; 3]);
}

#[test]
fn a_new_node_takes_the_level_of_its_mesh() {
    for (releases, level) in [([THIS, PREVIOUS], 7), ([THIS, THIS], 8)] {
        let mut world = mesh(&releases);
        world.join(2);
        run(&mut world, 3);
        world.send_input(2, Input::Founded);
        run(&mut world, 3);
        assert_eq!(levels(&world), [level; 3]);
        assert!(world.query(2));
    }
}

#[test]
fn a_new_node_whose_seeds_are_silent_does_not_rise() {
    let mut world = mesh(&[PREVIOUS]);
    world.crash(0);
    world.join(1);
    run(&mut world, 2 * HOUR);
    assert_eq!(levels(&world), [7]);
    world.send_input(1, Input::Founded);
    world.run_for(secs(1));
    assert_eq!(levels(&world), [8], "the seeds are gone, so it founds a mesh");
}

#[test]
fn nodes_of_another_mesh_do_not_lock_the_previous_release_out() {
    let mut world = World::of(&spec(&[THIS, PREVIOUS, THIS, THIS]));
    world.partition(&[0, 1], &[2, 3]);
    world.run_for(secs(HOUR + 20));
    world.network.heal();
    world.run_for(secs(30));
    assert_eq!(levels(&world), [7, 7, 8, 8]);
    let strays = [2, 3].map(|index| (node(index), Mismatch::Stray(Level::PRESENT)));
    assert_eq!(replica(&world, 0).level_status().strays, strays);
    world.crash(1);
    world.host(1).config.levels = THIS;
    world.start(1);
    world.converge_within(secs(30)).unwrap();
    assert_eq!(levels(&world), [8; 4]);
}

#[test]
fn a_lone_node_gives_up_its_level_when_it_joins_a_mesh() {
    let mut spec = spec(&[THIS, PREVIOUS, THIS]);
    spec.nodes[2].is_founder = false;
    let mut world = World::of(&spec);
    world.partition(&[0, 1], &[2]);
    world.start(2);
    run(&mut world, 3);
    world.crash(2);
    world.host(2).disk.level = risen_level().into();
    world.start(2);
    world.network.heal();
    run(&mut world, 20);
    assert_eq!(levels(&world), [7; 3]);
}

/// A holder that lacks a batch says so. Otherwise, the next one would be asked only after ten seconds.
#[test]
fn batches_that_one_holder_lacks_come_from_the_next() {
    let mut world = mesh(&[THIS; 3]);
    write(&mut world, 20);
    world.run_for(secs(3));
    world.crash(2);
    world.wipe(2);
    (0..1_000).for_each(|_| _ = world.corrupt(0));
    world.start(2);
    assert!(world.converge_within(secs(60)).unwrap() < secs(8));
}

fn spec(releases: &[Levels]) -> Spec {
    let mut spec = Spec::new(1, 0, &Config { rise_after: secs(HOUR), ..World::fast_config() });
    spec.nodes = releases.iter().map(|release| NodeSpec { release: *release, ..NodeSpec::default() }).collect();
    spec
}

/// Returns a mesh whose nodes run these releases and know each other.
fn mesh(releases: &[Levels]) -> World {
    let mut world = World::of(&spec(releases));
    world.run_for(secs(3));
    world
}

/// Returns a mesh whose last node has just been upgraded.
fn upgraded(count: u16) -> World {
    let mut world = mesh(&vec![PREVIOUS; count.into()]);
    (0..count).for_each(|index| restart_as(&mut world, index, THIS));
    world
}

fn restart_as(world: &mut World, index: u16, release: Levels) {
    world.inject(&Fault::Crash { node: index });
    world.host(index).config.levels = release;
    world.start(index);
    run(world, 3);
}

/// Lets time pass, and checks the guarantees.
fn run(world: &mut World, seconds: u64) {
    world.run_for(secs(seconds));
    world.check_always();
    assert_eq!(world.oracle.broken, Vec::<String>::new());
}

fn replica(world: &World, index: u16) -> &Replica {
    world.hosts[&node(index)].replica.as_ref().expect("the node runs")
}

/// Returns the levels of the running nodes.
fn levels(world: &World) -> Vec<u8> {
    world.hosts.values().filter_map(|host| Some(host.replica.as_ref()?.level().number())).collect()
}

/// Pushes one append per round to each running node and waits for the answers.
fn write(world: &mut World, rounds: usize) {
    for _ in 0..rounds {
        for index in world.indices().filter(|index| world.is_up(*index)).collect::<Vec<_>>() {
            world.append(index, 2);
        }
        world.run_for(Duration::from_millis(300));
    }
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const PREVIOUS: Levels = Levels::PREVIOUS;
const THIS: Levels = Levels::KNOWN;
/// The seconds that stand for the hour before a rise.
const HOUR: u64 = 60;
