//! Tests of nodes with many segments, or with pages so small that a few count as many.

use logmesh_protocol::config::{Config, Pages};
use logmesh_protocol::replica::{Input, RepairStatus};
use logmesh_protocol::segment::Window;
use logmesh_sim::spec::Fault;
use logmesh_sim::world::{World, node};

use super::{assert_promises_kept, left, restart, secs};

#[test]
fn a_member_leaves_with_a_year_of_segments_and_shows_its_progress() {
    let mut world = aged(2, 8_760, &Config { scrub_period: secs(86_400), ..World::fast_config() });
    world.network.traffic = Default::default();
    world.send_input(0, Input::Leave);
    let mut shown = Vec::new();
    while !left(&world, 0) {
        world.run_for(secs(1));
        shown.push(world.host(0).replica.as_ref().unwrap().balance_status().handover);
        assert!(shown.len() < 60, "{shown:?}");
    }
    assert!(shown.iter().any(|it| (1..8_760).contains(&it.batches) && it.time.is_some()), "{shown:?}");
    let traffic = world.network.traffic;
    assert!(traffic.data_bytes == 0 && traffic.message_bytes < 150 * 8_760, "{traffic:?}");
    assert_promises_kept(world);
}

#[test]
fn a_leave_shows_its_end_before_any_segment_has_all_confirmations() {
    let mut world = aged(3, 50, &World::fast_config());
    world.host(2).disk.fails_reads = true;
    world.send_input(0, Input::Leave);
    world.run_for(secs(15));
    let shown = world.host(0).replica.as_ref().unwrap().balance_status().handover;
    assert!(shown.batches == 50 && shown.time.is_some(), "{shown:?}");
    world.run_for(secs(70));
    assert_eq!(world.host(0).replica.as_ref().unwrap().balance_status().handover.time, None);
}

#[test]
fn a_replaced_disk_shows_when_it_is_full_again_and_gets_each_batch_once() {
    let pages = Pages { segments: 4, ..Pages::default() };
    let mut world = aged(3, 600, &Config { pages, ..World::fast_config() });
    world.inject(&Fault::WipeDisk { node: 1 });
    world.start(1);
    world.inject(&Fault::SlowNode { node: 1, by: secs(1) / 20 });
    world.run_for(secs(12));
    let (refill, held) = (repair(&world, 1).refill, world.host(1).disk.ids().count() as u64);
    assert!((100..500).contains(&held) && refill.batches.abs_diff(600 - held) < 60, "{held} {refill:?}");
    world.run_for(refill.time.unwrap() / 2);
    assert!(repair(&world, 1).refill.batches > 0);
    world.run_for(refill.time.unwrap());
    assert_eq!((repair(&world, 1).refill.batches, repair(&world, 1).batches_received), (0, 600));
    assert_promises_kept(world);
}

#[test]
fn a_refill_that_stands_still_is_reported_also_after_a_restart() {
    let pages = Pages { segments: 4, ..Pages::default() };
    let mut world = aged(2, 50, &Config { pages, ..World::fast_config() });
    world.inject(&Fault::WipeDisk { node: 1 });
    world.host(0).disk.fails_reads = true;
    for _ in 0..2 {
        world.start(1);
        world.run_for(secs(90));
        let refill = repair(&world, 1).refill;
        assert_eq!((refill.batches, refill.time), (50, None));
        world.crash(1);
    }
    world.start(1);
    world.host(0).disk.fails_reads = false;
    world.run_for(secs(30));
    assert_eq!(repair(&world, 1).refill.batches, 0);
}

#[test]
fn the_oldest_check_includes_a_downtime_that_no_peer_confirms() {
    let mut world = aged(1, 5, &World::fast_config());
    world.crash(0);
    world.skip(secs(86_400));
    world.start(0);
    world.run_for(secs(2));
    let scrub = repair(&world, 0).scrub;
    assert!(scrub.oldest_check >= Some(secs(86_400)), "{scrub:?}");
}

#[test]
fn the_scrub_goes_on_after_restarts() {
    let mut world = aged(2, 100, &Config { scrub_period: secs(400), ..World::fast_config() });
    for (segment, seq, _) in Vec::from_iter(world.host(1).disk.ids().step_by(9)) {
        world.host(1).disk.corrupt(segment, seq);
    }
    for _ in 0..10 {
        world.crash(1);
        world.start(1);
        world.run_for(secs(40));
        assert!(!repair(&world, 1).scrub.is_overdue);
    }
    assert_eq!(world.corrupted(), None);
}

#[test]
fn the_scrub_is_overdue_until_it_has_read_everything() {
    let mut world = aged(2, 20, &World::fast_config());
    world.host(1).disk.fails_reads = true;
    world.run_for(secs(200));
    world.crash(1);
    world.start(1);
    world.run_for(secs(5));
    let scrub = repair(&world, 1).scrub;
    assert!(scrub.is_overdue && scrub.oldest_check > Some(secs(200)), "{scrub:?}");
    world.host(1).disk.fails_reads = false;
    world.run_for(secs(10));
    assert!(!repair(&world, 1).scrub.is_overdue);

    // An older release has saved nothing about its checks.
    world.crash(1);
    world.host(1).disk.scrub.clear();
    world.start(1);
    world.run_for(secs(20));
    assert_eq!(repair(&world, 1).scrub.oldest_check, None);
    world.run_for(secs(30));
    assert!(repair(&world, 1).scrub.oldest_check.is_some_and(|ago| ago < secs(50)));
}

/// Returns a mesh in which node 0 has written segments of one batch before a restart, so that it does not push them again.
fn aged(nodes: u16, segments: usize, config: &Config) -> World {
    let mut world = World::new(1, nodes, &Config { segment_batches_max: 1, seal_after: secs(3_600), ..config.clone() });
    world.run_for(secs(3));
    let now = Window::of(world.hosts[&node(0)].now(world.nanos).timestamp);
    for count in 0..segments as u32 {
        world.append_at(0, 1, Window(now.0 - count / 100));
        if count % 100 == 0 {
            world.run_for(secs(1) / 10);
        }
    }
    world.run_for(secs(3));
    restart(&mut world, 0);
    world.run_for(secs(5));
    world
}

fn repair(world: &World, index: u16) -> RepairStatus {
    let host = &world.hosts[&node(index)];
    host.replica.as_ref().expect("the node runs").repair_status(host.now(world.nanos))
}
