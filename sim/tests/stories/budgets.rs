//! A disk budget deletes nothing because of the settings of one node, and nothing without notice because copies move.

use std::collections::BTreeSet;

use logmesh_protocol::config::Config;
use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_protocol::segment::Window;
use logmesh_sim::spec::Fault;
use logmesh_sim::world::World;

use super::{now_window, replica, restart, run_checked, secs, suspend};

#[test]
fn a_node_that_is_alone_in_its_zone_evicts_nothing() {
    let (mut world, budget) = within_budget(3);
    world.inject(&Fault::Relocate { node: 3, zone: "rack-1", weight: 1 });
    restart(&mut world, 3);
    run_checked(&mut world, 3 * NOTICE);
    assert_eq!((distinct(&world), held(&world)[3]), (BATCHES, BATCHES));
    let excess = replica(&world, 3).classes()[0].excess.expect("the node reports it");
    assert_eq!((excess.bytes, excess.notice), ((BATCHES - budget) as u64, None));
}

#[test]
fn a_node_with_a_great_weight_evicts_nothing() {
    let (mut world, budget) = within_budget(3);
    world.inject(&Fault::Relocate { node: 3, zone: "", weight: 100 });
    restart(&mut world, 3);
    run_checked(&mut world, 3 * NOTICE);
    assert_eq!(distinct(&world), BATCHES);
    assert!(held(&world)[3] > budget);
}

#[test]
fn more_copies_evict_only_after_a_notice_that_survives_restarts() {
    let (mut world, budget) = within_budget(2);
    world.inject(&Fault::SetCopies { copies: 3 });
    run_checked(&mut world, NOTICE / 2);
    let excess = replica(&world, 0).classes()[0].excess.expect("the node reports it");
    assert!(excess.notice.is_some_and(|left| left <= secs(NOTICE / 2 + 10)), "{excess:?}");
    world.indices().for_each(|index| restart(&mut world, index));
    run_checked(&mut world, NOTICE / 2 - 10);
    assert_eq!(distinct(&world), BATCHES);
    run_checked(&mut world, 60);
    assert!(distinct(&world) < BATCHES && exceeding(&world, budget) <= 1, "{:?} of {budget}", held(&world));
}

#[test]
fn a_suspension_does_not_use_up_the_notice_of_more_copies() {
    let (mut world, _) = within_budget(2);
    world.inject(&Fault::SetCopies { copies: 3 });
    run_checked(&mut world, 20);
    suspend(&mut world, 2 * NOTICE);
    run_checked(&mut world, NOTICE / 2);
    assert_eq!(distinct(&world), BATCHES);
    run_checked(&mut world, NOTICE / 2 + 20);
    assert!(distinct(&world) < BATCHES);
}

#[test]
fn a_removed_host_evicts_nothing_if_another_joins_within_the_notice() {
    let (mut world, budget) = within_budget(3);
    world.crash(6);
    world.inject(&Fault::Forget { node: 6 });
    run_checked(&mut world, NOTICE - 20);
    assert_eq!(distinct(&world), BATCHES);
    assert!(exceeding(&world, budget) > 1, "{:?} of {budget}", held(&world));
    (7..9).for_each(|index| world.join(index));
    run_checked(&mut world, 2 * NOTICE);
    assert_eq!(distinct(&world), BATCHES);
}

#[test]
fn new_hosts_in_zones_of_their_own_evict_only_after_a_notice() {
    let (mut world, _) = within_budget(3);
    for (node, zone) in [(7, "rack-1"), (8, "rack-2")] {
        world.join(node);
        world.inject(&Fault::Relocate { node, zone, weight: 1 });
        restart(&mut world, node);
    }
    run_checked(&mut world, NOTICE - 10);
    assert_eq!((distinct(&world), &held(&world)[7..]), (BATCHES, &[BATCHES; 2][..]));
    run_checked(&mut world, 60);
    assert!(distinct(&world) < BATCHES);
}

#[test]
fn a_budget_still_limits_new_records_during_the_notice() {
    let (mut world, _) = within_budget(3);
    world.crash(6);
    world.inject(&Fault::Forget { node: 6 });
    for index in (0..6).cycle().take(6 * 15) {
        world.append(index, 2);
    }
    run_checked(&mut world, NOTICE / 2);
    assert!(distinct(&world) < BATCHES + 6 * 15);
}

#[test]
fn a_flood_at_one_node_is_evicted() {
    let (mut world, budget) = within_budget(1);
    let window = Window(now_window(&mut world).0 - HOURS);
    (0..budget).for_each(|_| _ = world.append_at(0, 1, window));
    run_checked(&mut world, 40);
    assert_eq!(distinct(&world), BATCHES);
}

/// Returns seven nodes that have each accepted one batch in each of the last hours, and the budget, which the fullest
/// node just meets.
fn within_budget(copies: u8) -> (World, usize) {
    let config = Config { copies, shorter_retention_after: secs(NOTICE), ..World::fast_config() };
    let mut world = World::new(1, 7, &config);
    run_checked(&mut world, 3);
    let now = now_window(&mut world);
    for (index, ago) in (0..7).flat_map(|index| (0..HOURS).map(move |ago| (index, ago))) {
        world.append_at(index, copies, Window(now.0 - ago));
    }
    run_checked(&mut world, 20);
    let budget = held(&world).into_iter().max().expect("there are nodes");
    let terms = Terms { budget_bytes: Some(budget as u64), ..Terms::UNLIMITED };
    world.inject(&Fault::DefineClass { node: 0, name: DEFAULT_NAME, terms });
    run_checked(&mut world, NOTICE + 30);
    assert_eq!(distinct(&world), BATCHES);
    (world, budget)
}

/// Returns the number of batches on each running host.
fn held(world: &World) -> Vec<usize> {
    world.hosts.values().filter(|host| host.replica.is_some()).map(|host| host.disk.ids().count()).collect()
}

fn exceeding(world: &World, budget: usize) -> usize {
    held(world).into_iter().filter(|held| *held > budget).count()
}

/// Returns the number of different batches on all running hosts.
fn distinct(world: &World) -> usize {
    let running = world.hosts.values().filter(|host| host.replica.is_some());
    running.flat_map(|host| host.disk.ids()).collect::<BTreeSet<_>>().len()
}

const HOURS: u32 = 24;
const BATCHES: usize = 7 * HOURS as usize;
/// The notice period in seconds.
const NOTICE: u64 = 120;
