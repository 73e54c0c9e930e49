//! Tests of queries: answers are sound while nodes leave, stop, or lose data between the steps of a query.

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::replica::Input;
use logmesh_protocol::retention::Terms;
use logmesh_protocol::segment::Window;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_sim::spec::{DiskFailure, Fault};
use logmesh_sim::world::{World, node};

use super::{assert_promises_kept, left, mesh, replica, restart, run_checked, run_until, secs, write};

/// Regression test for seed 30000842: an origin lists a batch when the query begins, and then finds that it is damaged.
/// It must report the batch as missing when it scans.
#[test]
fn answers_stay_sound_if_damage_is_found_between_survey_and_scan() {
    let mut world = mesh(3);
    write(&mut world, &[0], 20);
    (1..3).for_each(|slow| world.host(slow).slowness = 400_000_000);
    world.ask(0, TimeRange { start: Timestamp::MIN, end: Timestamp::MAX });
    world.run_for(Duration::from_millis(100));
    let (segment, seq) = world.corrupt(0).expect("others have a copy");
    let damaged = SeqSet::from_range(seq..seq + 1);
    world.send_input(0, Input::Verified { segment, damaged, whole: false });
    world.run_for(secs(10));
    assert!(world.oracle.claims.0 + world.oracle.claims.1 > 0, "it was answered");
    assert_promises_kept(world);
}

#[test]
fn a_node_that_accepts_a_loss_gets_the_batch_from_a_holder_that_returns() {
    let mut world = mesh(3);
    write(&mut world, &[0], 20);
    let (segment, seq) = world.corrupt(0).expect("others have a copy");
    (1..3).for_each(|other| world.crash(other));
    world.send_input(0, Input::Verified { segment, damaged: SeqSet::from_range(seq..seq + 1), whole: false });
    world.run_for(secs(10));
    assert_eq!(replica(&world, 0).lost().len(), 1);
    world.send_input(0, Input::AcceptLoss);
    world.run_for(secs(1));
    restart(&mut world, 0);
    assert!(replica(&world, 0).quarantined().is_empty());
    (1..3).for_each(|other| world.start(other));
    world.run_for(secs(90));
    assert!(world.host(0).disk.has_intact(segment, seq));
    assert_promises_kept(world);
}

/// A node that has left no longer has the segments that it wrote, so it must not answer for them. (Regression test for
/// seed 11.)
#[test]
fn answers_are_complete_without_a_node_that_left_and_still_runs() {
    let mut world = mesh(4);
    write(&mut world, &[0, 1, 2, 3], 40);
    world.send_input(0, Input::Leave);
    world.run_for(secs(60));
    assert!(left(&world, 0) && world.host(0).disk.ids().count() == 0, "it has dropped all segments");
    assert!(world.query(0) && world.query(1), "answers are complete");
    assert_promises_kept(world);
}

/// Regression test for seed 70001871: a node was a member when the query was planned, but had dropped its segments when
/// it was asked to scan them.
#[test]
fn answers_stay_sound_if_a_node_leaves_between_survey_and_scan() {
    let mut world = mesh(4);
    write(&mut world, &[0], 40);
    world.send_input(0, Input::Leave);
    (2..4).for_each(|slow| world.host(slow).slowness = 700_000_000);
    while !left(&world, 0) {
        world.ask(1, TimeRange { start: Timestamp::MIN, end: Timestamp::MAX });
        world.run_for(Duration::from_millis(100));
    }
    world.run_for(secs(10));
    assert_promises_kept(world);
}

/// Regression test for seed 80002630: an origin that lost its disk after the survey had nothing to scan, but did not
/// report that data was missing.
#[test]
fn answers_stay_sound_if_an_origin_loses_its_disk_between_survey_and_scan() {
    let mut world = mesh(3);
    write(&mut world, &[0], 20);
    world.host(2).slowness = 400_000_000;
    world.ask(1, TimeRange { start: Timestamp::MIN, end: Timestamp::MAX });
    world.run_for(Duration::from_millis(500));
    world.crash(0);
    world.wipe(0);
    world.start(0);
    world.run_for(secs(10));
    assert!(world.oracle.claims.0 + world.oracle.claims.1 > 0, "it was answered");
    assert_promises_kept(world);
}

/// Regression test for seed 10000000309512. After a restart, the holder cannot even list its batches.
#[test]
fn answers_are_incomplete_while_no_holder_can_read_what_a_rolled_back_origin_lacks() {
    for restarts in [false, true] {
        let mut world = mesh(2);
        world.inject(&Fault::TakeImage { node: 0 });
        write(&mut world, &[0], 5);
        world.inject(&Fault::FailDisk { node: 1, failure: DiskFailure::Reads });
        if restarts {
            restart(&mut world, 1);
        }
        world.inject(&Fault::SwapImage { node: 0 });
        world.start(0);
        world.run_for(secs(10));
        assert!(!world.query(0) && !world.query(1), "restarts: {restarts}");
        world.inject(&Fault::RestoreDisk { node: 1 });
        world.run_for(secs(30));
        assert!(world.query(0) && world.query(1), "restarts: {restarts}");
        assert_promises_kept(world);
    }
}

/// Regression test for seed 777001331: when only heartbeats of a node arrived, other nodes treated its old announcement
/// as current.
#[test]
fn heartbeats_alone_do_not_extend_the_included_time() {
    let mut world = mesh(3);
    write(&mut world, &[0], 5);
    world.partition(&[0], &[1, 2]);
    world.run_for(secs(5));
    world.append(0, 1);
    world.run_for(secs(20));
    world.network.heal();
    world.inject(&Fault::Cut { from: vec![1, 2], to: vec![0], both_ways: false });
    world.run_for(secs(5));
    world.crash(0);
    world.run_for(secs(10));
    assert!(!world.query(1));
    assert!(world.log.last().is_some_and(|line| line.contains("included_until: Some")), "{:?}", world.log.last());
    assert_promises_kept(world);
}

#[test]
fn no_answer_is_complete_while_returning_nodes_lack_a_deletion() {
    let mut world = mesh(5);
    write(&mut world, &[0, 1, 2, 3, 4], 20);
    (3..5).for_each(|index| world.crash(index));
    world.inject(&Fault::Delete { node: 0 });
    run_checked(&mut world, 10);
    (3..5).for_each(|index| world.start(index));
    for _ in 0..1_500 {
        world.run_for(Duration::from_millis(2));
        let is_known = (3..5).all(|index| replica(&world, index).deletions().rows().count() == 1);
        assert!(is_known || !(0..5).any(|index| world.query(index)));
    }
    assert!((0..5).all(|index| world.query(index)));
    assert_promises_kept(world);
}

#[test]
fn answers_stay_complete_while_a_deletion_spreads() {
    let mut world = mesh(5);
    for fault in [Fault::Delete { node: 0 }, Fault::Delete { node: 1 }, Fault::CancelDeletion { node: 2, number: 0 }] {
        world.inject(&fault);
        for _ in 0..200 {
            world.run_for(Duration::from_millis(2));
            assert!((0..5).all(|index| world.query(index)), "{fault:?}");
        }
    }
}

#[test]
fn a_returning_node_that_cannot_save_a_deletion_still_answers() {
    let mut world = mesh(3);
    world.partition(&[0, 1], &[2]);
    world.inject(&Fault::Delete { node: 0 });
    world.run_for(secs(10));
    world.host(2).disk.is_read_only = true;
    world.network.heal();
    world.run_for(secs(15));
    assert!((0..3).all(|index| world.query(index)));
}

#[test]
fn answers_stay_complete_without_a_node_that_stopped_cleanly() {
    let mut world = mesh(3);
    write(&mut world, &[0, 1, 2], 20);
    world.append(0, 1);
    world.send_input(0, Input::Stop);
    world.run_for(secs(12));
    assert_eq!(world.stopped.get(&node(0)), Some(&true));
    assert!(world.query(1) && world.query(2));
    world.crash(1);
    world.run_for(secs(5));
    assert!(!world.query(2), "answers are incomplete without a node that crashed");
}

#[test]
fn a_remembered_head_ends_when_its_segment_expires() {
    let retention = secs(25);
    let mut world = World::new(3, 3, &Config { retention, ..World::fast_config() });
    world.run_for(secs(3));
    world.crash(1);
    write(&mut world, &[2], 1);
    restart(&mut world, 2);
    world.run_for(secs(10));
    world.crash(2);
    let heads = |world: &World| replica(world, 0).heads_of(node(2)).counts;
    let segment = *heads(&world).keys().next().expect("the segment lacks a copy");
    while world.hosts[&node(0)].now(world.nanos).timestamp <= segment.window.end().saturating_add(retention + secs(1)) {
        world.run_for(secs(1));
    }
    assert!(heads(&world).is_empty(), "answers would miss batches that holders may drop");
}

/// Regression test for seed 5200000440793. Other nodes trust the heads of an origin again when it has their member table.
#[test]
fn an_origin_announces_its_heads_if_the_table_shows_a_lost_disk_before_gossip_does() {
    let mut world = World::new(3, 3, &Config { seal_after: secs(2), ..World::fast_config() });
    world.run_for(secs(3));
    write(&mut world, &[0], 5);
    restart(&mut world, 0);
    world.run_for(secs(5));
    write(&mut world, &[0], 5);
    world.run_for(secs(20));
    let said = |world: &mut World| (world.host(0).announced.settled, world.host(0).announced.heads.len());
    assert_eq!(said(&mut world), (true, 0), "both journals have all their copies");
    world.partition(&[0], &[1, 2]);
    world.crash(1);
    world.wipe(1);
    world.start(1);
    world.run_for(secs(5));
    world.merge_member_tables();
    world.run_for(secs(2));
    assert_eq!(said(&mut world), (false, 1));
    world.network.heal();
    world.run_for(secs(20));
    assert_eq!(said(&mut world), (true, 0));
    assert_promises_kept(world);
}

/// Regression test for seed 5200000489697. After a long partition, the failure detectors are slow to notice the next one.
#[test]
fn no_answer_is_complete_without_a_deletion_from_a_partition_that_nobody_noticed() {
    let mut world = mesh(3);
    write(&mut world, &[0, 1, 2], 5);
    world.partition(&[0, 1], &[2]);
    world.run_for(secs(8));
    world.network.heal();
    world.run_for(secs(2));
    world.partition(&[0, 1], &[2]);
    world.inject(&Fault::Delete { node: 2 });
    world.run_for(secs(4));
    let sees_all = |index| replica(&world, index).members().iter().all(|member| member.live);
    assert!(sees_all(0) && sees_all(2));
    world.network.heal();
    assert!(!world.query(0));
    world.run_for(secs(5));
    assert!(world.query(0) && replica(&world, 0).deletions().rows().count() == 1);
}

/// Regression test for seed 5200000492943. An origin announces no heads of the segments that it has offloaded.
#[test]
fn heads_are_incomplete_for_a_node_that_lacks_the_register_of_the_archive() {
    let config = Config { archive_after: Some(secs(1)), shorter_retention_after: secs(1), ..World::fast_config() };
    for seed in 0..10 {
        let mut world = World::new(seed, 3, &config);
        world.run_for(secs(3));
        let terms = Terms { retention: Window::LENGTH, budget_bytes: None, archive: Some(Window::LENGTH * 12) };
        world.inject(&Fault::DefineClass { node: 0, name: "cold", terms });
        world.run_for(secs(10));
        world.crash(2);
        world.wipe(2);
        world.start(2);
        run_until(&mut world, Duration::from_millis(2), |world| {
            let is_equal = replica(world, 2).policies().digest() == replica(world, 0).policies().digest();
            assert!(is_equal || replica(world, 2).heads_of(node(0)).at.is_none(), "seed {seed}");
            is_equal
        });
        world.run_for(secs(25));
        assert!(replica(&world, 2).heads_of(node(0)).at.is_some());
    }
}

#[test]
fn a_node_does_not_vouch_for_a_lost_start_that_only_the_other_side_of_a_partition_knew() {
    // With the first skew, the new start seems to lie between the two lost ones. With the second, it precedes both.
    for seconds_behind in [10, 86_400] {
        let mut world = mesh(4);
        world.partition(&[0], &[1, 2, 3]);
        world.run_for(secs(15));
        restart(&mut world, 2);
        world.run_for(secs(2));
        write(&mut world, &[2], 5);
        let lost = world.host(2).boot;

        world.inject(&Fault::WipeDisk { node: 2 });
        world.inject(&Fault::Skew { node: 2, nanos: -seconds_behind * 1_000_000_000 });
        world.network.heal();
        world.partition(&[0, 2], &[1, 3]);
        world.start(2);
        world.run_for(secs(5));
        world.inject(&Fault::Skew { node: 2, nanos: 0 });
        restart(&mut world, 2);
        world.run_for(secs(2));
        assert!(replica(&world, 2).row().vouches_for(lost), "its side cannot know better");

        world.network.heal();
        for _ in 0..200 {
            world.run_for(Duration::from_millis(50));
            world.query(1);
        }
        assert!(!replica(&world, 2).row().vouches_for(lost), "{seconds_behind} s behind");
        assert!(world.query(1));
        assert_promises_kept(world);
    }
}
