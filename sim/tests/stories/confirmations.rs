//! An operator can end a notice period, but only for the terms, the placement and the clock that the node has shown.

use logmesh_protocol::config::Config;
use logmesh_protocol::mesh_settings::{MeshSetting, MeshSettings};
use logmesh_protocol::replica::Input;
use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_protocol::segment::{Class, Window};
use logmesh_sim::spec::Fault;
use logmesh_sim::world::World;

use super::{now_window, replica, restart, run_checked, secs};

#[test]
fn a_confirmed_budget_evicts_at_once_and_a_later_one_waits() {
    let mut world = filled(3, 3);
    set_budget(&mut world, 6);
    run_checked(&mut world, 30);
    assert_eq!(held(&world), [10, 10, 10]);
    world.crash(2);
    world.inject(&Fault::Confirm { node: 1, name: DEFAULT_NAME });
    run_checked(&mut world, 30);
    assert_eq!(held(&world), [6, 6, 10]);
    world.start(2);
    set_budget(&mut world, 3);
    run_checked(&mut world, 90);
    assert!(held(&world).iter().all(|held| *held >= 6), "{:?}", held(&world));
    assert!(replica(&world, 0).classes()[0].is_waiting);
}

#[test]
fn a_confirmed_retention_reaches_a_node_that_was_away() {
    let mut world = filled(3, 3);
    set_retention(&mut world, 4);
    world.crash(2);
    confirm(&mut world);
    assert_eq!(held(&world), [5, 5, 10]);
    assert!(!replica(&world, 0).classes()[0].is_waiting);
    world.host(2).config.retention = 4 * Window::LENGTH;
    world.start(2);
    world.run_for(secs(60));
    assert_eq!(held(&world), [5, 5, 5]);
}

#[test]
fn a_confirmation_covers_neither_a_shorter_retention_nor_the_same_one_after_a_longer() {
    for hours in [&[2][..], &[100, 4]] {
        let mut world = filled(1, 1);
        set_retention(&mut world, 4);
        confirm(&mut world);
        hours.iter().for_each(|hours| set_retention(&mut world, *hours));
        world.run_for(secs(60));
        assert!(replica(&world, 0).retention_status().shorter.is_some(), "{hours:?}");
    }
}

#[test]
fn a_confirmation_counts_the_copies_that_have_moved_but_not_later_ones() {
    let mut world = filled(7, 1);
    set_budget(&mut world, 12);
    world.inject(&Fault::Confirm { node: 0, name: DEFAULT_NAME });
    run_checked(&mut world, 30);
    world.inject(&Fault::SetCopies { copies: 3 });
    let total = |world: &World| held(world).into_iter().sum::<usize>();
    run_checked(&mut world, 120);
    assert_eq!(total(&world), 3 * 70);
    world.inject(&Fault::Confirm { node: 0, name: DEFAULT_NAME });
    run_checked(&mut world, 60);
    assert!(total(&world) <= 7 * 13, "{:?}", held(&world));
}

#[test]
fn a_confirmation_ends_the_doubt_of_a_single_host_that_was_off() {
    let mut world = filled(1, 1);
    world.crash(0);
    world.skip(Config::default().retention * 2);
    world.start(0);
    world.run_for(secs(60));
    assert_eq!((held(&world), replica(&world, 0).awaits_clock()), (vec![10], true));
    confirm(&mut world);
    assert_eq!(held(&world), [0]);
}

#[test]
fn a_confirmation_right_after_the_start_ends_the_doubt_of_a_mesh_that_was_off() {
    let mut world = filled(3, 3);
    for index in 0..3 {
        world.crash(index);
        world.host(index).config.clock_skew_max = Config::default().clock_skew_max;
    }
    world.skip(Config::default().retention * 2);
    (0..3).for_each(|index| world.start(index));
    world.run_for(secs(5));
    confirm(&mut world);
    world.run_for(secs(60));
    assert_eq!(held(&world), [0, 0, 0]);
}

#[test]
fn a_confirmation_does_not_overrule_the_clock_of_a_peer() {
    for millis in [1, 90_000] {
        let mut world = filled(2, 2);
        world.inject(&Fault::Skew { node: 0, nanos: 100 * 86_400 * 1_000_000_000 });
        restart(&mut world, 0);
        world.run_for(secs(millis) / 1_000);
        confirm(&mut world);
        world.run_for(secs(90));
        assert_eq!(held(&world), [10, 10]);
    }
}

/// Returns a mesh with a batch in each of the last ten hours: of the first node if all hold everything, else of each node.
fn filled(count: u16, copies: u8) -> World {
    let config =
        Config { copies, clock_skew_max: secs(20), retention: Config::default().retention, ..World::fast_config() };
    let mut world = World::new(1, count, &config);
    run_checked(&mut world, 3);
    let (now, origins) = (now_window(&mut world), if count == u16::from(copies) { 1 } else { count });
    for (index, ago) in (0..origins).flat_map(|index| (0..10).map(move |ago| (index, ago))) {
        world.append_at(index, copies, Window(now.0 - ago));
    }
    run_checked(&mut world, 20);
    world
}

fn set_budget(world: &mut World, batches: u64) {
    let terms = Terms { budget_bytes: Some(batches), ..Terms::UNLIMITED };
    world.inject(&Fault::DefineClass { node: 0, name: DEFAULT_NAME, terms });
}

fn set_retention(world: &mut World, hours: u64) {
    let mut settings = MeshSettings::default();
    settings.change(MeshSetting::Retention, hours * 3_600_000);
    world.indices().for_each(|index| world.send_input(index, Input::Configure(settings.clone())));
}

/// Confirms the default class on the first node. The checks of the simulator know neither `mesh.retention` nor clocks that
/// an operator has confirmed.
fn confirm(world: &mut World) {
    let row = replica(world, 0).confirm_class(Class::DEFAULT).expect("the table has room");
    world.send_input(0, Input::Policy(row));
    world.run_for(secs(25));
}

/// Returns the number of batches on each disk.
fn held(world: &World) -> Vec<usize> {
    world.hosts.values().map(|host| host.disk.ids().count()).collect()
}
