//! Meshes with nodes of different releases.

use std::time::Duration;

use logmesh_protocol::replica::Input;
use logmesh_protocol::version::Versions;
use logmesh_sim::spec::{NodeSpec, Spec};
use logmesh_sim::world::World;

#[test]
fn the_previous_release_and_this_one_replicate_and_answer_together() {
    let mut world = mesh(&[PREVIOUS, PREVIOUS, Versions::PRESENT, Versions::PRESENT]);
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
fn a_rolling_upgrade_refuses_no_push_and_leaves_no_answer_incomplete() {
    check_upgrade(PREVIOUS);
    check_upgrade(Versions::new(3, 5).unwrap());
}

/// Upgrades all nodes from a release, one at a time, and downgrades them again.
fn check_upgrade(release: Versions) {
    let mut world = mesh(&[release; 4]);
    write(&mut world, 5);
    for versions in [Versions::PRESENT, release] {
        for index in 0..4 {
            world.send_input(index, Input::Stop);
            world.run_for(secs(3));
            assert!(!world.is_up(index), "{index} hands over and stops");
            write(&mut world, 3);
            assert!(world.query((index + 1) % 4), "answers are complete without {index}");
            world.host(index).config.versions = versions;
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
fn nodes_without_a_common_version_refuse_each_other_and_say_so() {
    let next = Versions::new(8, 9).unwrap();
    let mut world = mesh(&[Versions::PRESENT, Versions::PRESENT, Versions::PRESENT]);
    write(&mut world, 5);
    world.crash(2);
    world.host(2).config.versions = next;
    world.start(2);
    world.run_for(secs(3));
    write(&mut world, 5);
    assert!((0..3).all(|index| !world.query(index)));
    let refused = |world: &mut World, index: u16| {
        let members = world.host(index).replica.as_ref().unwrap().members();
        members.iter().filter(|member| member.refused && !member.live).count()
    };
    assert_eq!([0, 1, 2].map(|index| refused(&mut world, index)), [1, 1, 2]);
    world.crash(2);
    world.host(2).config.versions = Versions::PRESENT;
    world.start(2);
    world.converge_within(secs(30)).unwrap();
    world.run_for(secs(5));
    assert!((0..3).all(|index| world.query(index)));
    world.check();
}

/// With version 4, a holder that lacks a batch answers with `Unavailable`. With version 3, it does not answer, and the
/// requesting node asks the next holder only after ten seconds.
#[test]
fn batches_that_one_holder_lacks_come_from_the_next() {
    let took = [Versions::PRESENT, PREVIOUS].map(|versions| {
        let mut world = mesh(&[versions; 3]);
        write(&mut world, 20);
        world.run_for(secs(3));
        world.crash(2);
        world.wipe(2);
        (0..1_000).for_each(|_| _ = world.corrupt(0));
        world.start(2);
        world.converge_within(secs(60)).unwrap()
    });
    assert!(took[0] < secs(8) && took[1] > secs(10), "{took:?}");
}

/// Returns a mesh whose nodes speak these versions and know each other.
fn mesh(versions: &[Versions]) -> World {
    let mut spec = Spec::new(1, 0, &World::fast_config());
    spec.nodes = versions.iter().map(|versions| NodeSpec { versions: *versions, ..NodeSpec::default() }).collect();
    let mut world = World::of(&spec);
    world.run_for(secs(3));
    world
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

const PREVIOUS: Versions = Versions::UNANNOUNCED;
