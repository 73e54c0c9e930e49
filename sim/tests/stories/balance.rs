//! It does not matter where logs enter: holders share disk and searches, and a node that is short of space moves data.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::replica::BalanceStatus;
use logmesh_protocol::retention::{DEFAULT_NAME, Terms};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_sim::spec::{Fault, Latency, LinkQuality, Spec};
use logmesh_sim::world::{World, node};

use super::{assert_promises_kept, now_window, replica, restart, run_checked, secs};

#[test]
fn a_gateway_has_its_share_of_the_disk_and_of_a_search() {
    for (seed, hours) in (0..12).zip([1, 2, 24].into_iter().cycle()) {
        let mut world = mesh(seed, 6);
        enter(&mut world, &[0], hours);
        let held = held(&world);
        assert_eq!(held.iter().sum::<usize>(), 3 * BATCHES, "seed {seed}");
        assert!(held.iter().all(|held| 100 * held <= 125 * BATCHES / 2), "seed {seed}: {held:?}");
        let scanned = scanned(&world, 1);
        assert_eq!(scanned.iter().sum::<usize>(), BATCHES);
        assert!(100 * scanned[0] <= 25 * BATCHES, "seed {seed}: {scanned:?}");
        assert!(scanned.iter().all(|scanned| 100 * scanned <= 34 * BATCHES), "seed {seed}: {scanned:?}");
        assert!(world.query(0) && world.query(5));
        assert_promises_kept(world);
    }
}

#[test]
fn origins_that_accept_their_share_keep_their_segments() {
    let mut world = mesh(1, 6);
    enter(&mut world, &[0, 1, 2, 3, 4, 5], 2);
    assert!(world.indices().all(|index| !status(&world, index).has_released));
}

#[test]
fn a_small_mesh_keeps_all_copies_and_shares_the_search() {
    let mut world = mesh(1, 3);
    enter(&mut world, &[0], 1);
    assert_eq!(held(&world), [BATCHES; 3]);
    assert!(scanned(&world, 0).iter().all(|scanned| 100 * scanned <= 40 * BATCHES));
}

#[test]
fn an_origin_of_weight_zero_ends_up_without_copies() {
    let mut spec = Spec::new(1, 4, &config());
    spec.nodes[0].weight = 0;
    let mut world = World::of(&spec);
    run_checked(&mut world, 3);
    world.append(0, 2);
    run_checked(&mut world, 30);
    assert_eq!(held(&world), [0, 1, 1, 1]);
    world.append(0, 2);
    run_checked(&mut world, 1);
    assert_eq!(held(&world), [1, 2, 2, 2], "it keeps the segment that it writes");
    assert!(world.query(0));
    assert_promises_kept(world);
}

#[test]
fn batches_that_a_crashed_origin_has_not_sent_are_copied_before_they_are_sealed() {
    let mut spec = Spec::new(1, 4, &Config { seal_after: secs(300), ..config() });
    spec.nodes[0].weight = 0;
    let mut world = World::of(&spec);
    run_checked(&mut world, 3);
    world.append(0, 1);
    run_checked(&mut world, 40);
    assert!(status(&world, 0).has_released);
    world.partition(&[0], &[1, 2, 3]);
    world.append(0, 1);
    run_checked(&mut world, 1);
    restart(&mut world, 0);
    world.network.heal();
    run_checked(&mut world, 30);
    assert_eq!(held(&world)[1..], [2, 2, 2]);
}

#[test]
fn answers_have_everything_while_the_gateway_or_a_holder_is_away() {
    for away in [0, 2] {
        let mut world = mesh(1, 6);
        enter(&mut world, &[0], 2);
        world.inject(&Fault::Stop { node: away });
        run_checked(&mut world, 15);
        assert!(world.query(1));
        world.crash(3);
        assert_eq!(scanned(&world, 1).iter().sum::<usize>(), BATCHES);
        assert_promises_kept(world);
    }
}

/// The survey reaches the holders before they have a batch, and the origin only after they have confirmed it.
#[test]
fn a_slow_survey_finds_a_segment_that_moves_meanwhile() {
    let mut spec = Spec::new(1, 5, &Config { seal_after: Duration::from_millis(100), ..config() });
    (spec.nodes[0].weight, spec.nodes[4].weight) = (0, 0);
    let mut world = World::of(&spec);
    run_checked(&mut world, 3);
    world.append(0, 1);
    run_checked(&mut world, 20);
    let quality = LinkQuality { latency: Latency::between(secs(4), secs(4)), ..LinkQuality::default() };
    world.inject(&Fault::SlowLink { from: vec![4], to: vec![0], quality });
    world.partition(&[0], &[1, 2, 3]);
    world.append(0, 1);
    world.run_for(Duration::from_millis(50));
    world.ask(4, TimeRange { start: Timestamp::MIN, end: Timestamp::MAX });
    world.run_for(Duration::from_millis(50));
    world.inject(&Fault::Heal { from: vec![0], to: vec![1, 2, 3] });
    run_checked(&mut world, 60);
    assert_eq!((world.oracle.claims, held(&world)[0]), ((1, 0), 0));
}

#[test]
fn an_added_host_takes_segments_from_the_gateway_too() {
    let mut world = mesh(1, 3);
    enter(&mut world, &[0], 2);
    (3..6).for_each(|index| world.join(index));
    run_checked(&mut world, 60);
    let held = held(&world);
    assert!(held.iter().sum::<usize>() == 3 * BATCHES && held[0] < BATCHES * 3 / 4, "{held:?}");
    assert_promises_kept(world);
}

#[test]
fn a_short_disk_moves_data_once_and_takes_it_back_when_it_has_grown() {
    let mut world = mesh(1, 6);
    world.inject(&Fault::Capacity { node: 2, batches: BATCHES as u32 / 4 });
    for at in 0..BATCHES {
        world.append(at as u16 % 6, 2);
        if at % 2 == 0 {
            run_checked(&mut world, 1);
            assert!(world.disk_percent(2) < 100, "after {at} batches: {:?}", status(&world, 2));
        }
    }
    run_checked(&mut world, 2 * CALM);
    let (settled, moved) = (status(&world, 2), world.network.traffic.data_bytes);
    assert!(settled.shed_percent > 0 && settled.moving_bytes == 0 && !settled.is_stuck, "{settled:?}");
    run_checked(&mut world, 3 * CALM);
    assert_eq!((status(&world, 2), world.network.traffic.data_bytes), (settled, moved));
    world.inject(&Fault::Capacity { node: 2, batches: 10 * BATCHES as u32 });
    run_checked(&mut world, 6 * CALM);
    assert_eq!((status(&world, 2).shed_percent, held(&world).iter().sum()), (0, 3 * BATCHES));
    assert_promises_kept(world);
}

#[test]
fn nothing_moves_if_all_disks_are_short() {
    let mut world = mesh(1, 6);
    enter(&mut world, &[0, 1, 2, 3, 4, 5], 2);
    for (node, batches) in (0..).zip(held(&world)) {
        world.inject(&Fault::Capacity { node, batches: batches as u32 });
    }
    run_checked(&mut world, 60);
    let stuck = BalanceStatus { is_stuck: true, ..BalanceStatus::default() };
    assert!(world.indices().all(|index| status(&world, index) == stuck), "{:?}", status(&world, 0));
}

#[test]
fn nodes_beyond_a_budget_move_data_instead_of_evicting_it() {
    let mut spec = Spec::new(1, 8, &Config { shorter_retention_after: secs(60), ..config() });
    spec.nodes[..2].iter_mut().for_each(|node| node.weight = 20);
    let mut world = World::of(&spec);
    run_checked(&mut world, 3);
    enter(&mut world, &[0, 1, 2, 3, 4, 5, 6, 7], 24);
    let budget = BATCHES * 3 / 4;
    assert!(held(&world)[..2].iter().all(|held| *held > budget), "{:?}", held(&world));
    let terms = Terms { budget_bytes: Some(budget as u64), ..Terms::UNLIMITED };
    world.inject(&Fault::DefineClass { node: 0, name: DEFAULT_NAME, terms });
    run_checked(&mut world, 200);
    let distinct: BTreeSet<_> = world.hosts.values().flat_map(|host| host.disk.ids()).collect();
    assert!(distinct.len() == BATCHES && held(&world).iter().all(|held| *held <= budget), "{:?}", held(&world));
}

fn config() -> Config {
    Config { spread_bytes: 2_500, shed_pause: Some(secs(PAUSE)), ..World::fast_config() }
}

fn mesh(seed: u64, count: u16) -> World {
    let mut world = World::new(seed, count, &config());
    run_checked(&mut world, 3);
    world
}

/// Pushes the records of some hours in order, to the nodes in turn, and waits until they have settled.
fn enter(world: &mut World, nodes: &[u16], hours: usize) {
    let first = now_window(world).0 + 1 - hours as u32;
    for at in 0..BATCHES {
        world.append_at(nodes[at % nodes.len()], 2, Window(first + (at * hours / BATCHES) as u32));
        world.run_for(Duration::from_millis(5));
    }
    run_checked(world, 40);
}

fn status(world: &World, index: u16) -> BalanceStatus {
    replica(world, index).balance_status()
}

/// Returns the number of batches on each host.
fn held(world: &World) -> Vec<usize> {
    world.hosts.values().map(|host| host.disk.ids().count()).collect()
}

/// Returns the number of batches that each host scans for others in a query.
fn scanned(world: &World, coordinator: u16) -> Vec<usize> {
    let assigned = world.assigned(coordinator);
    let batches = |index| {
        let segments = assigned.get(&node(index)).into_iter().flatten();
        segments.map(|segment| world.hosts[&node(index)].disk.held(*segment).len() as usize).sum()
    };
    world.indices().map(batches).collect()
}

const BATCHES: usize = 720;
/// The pause between steps of shedding, and the calm before a node takes segments back, in seconds.
const PAUSE: u64 = 8;
const CALM: u64 = 20 * PAUSE;
