//! Erased records leave all disks, and their batches keep their ids.

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::replica::{ErasureError, Remains, Replica, RequestStage};
use logmesh_sim::spec::{DiskFailure, Fault};
use logmesh_sim::world::{World, node};

#[test]
fn erased_records_leave_all_disks_and_all_batches_keep_their_ids() {
    let mut world = deleted(5);
    let (ids, traffic) = (ids(&world), world.network.traffic.data_bytes);
    world.erase(0, 0).unwrap();
    assert!(world.indices().all(|index| world.unerased(index) > 0));
    assert_eq!(replica(&world, 0).not_erased_on().len(), 5);
    finish(&mut world);
    assert_eq!((self::ids(&world), world.network.traffic.data_bytes), (ids, traffic), "no batch is sent again");
    assert!(world.host(0).disk.records().any(|batch| batch.erased == u8::MAX), "empty batches stay");
}

#[test]
fn a_node_that_returns_later_erases_its_copies() {
    let mut world = deleted(3);
    world.crash(2);
    world.erase(0, 0).unwrap();
    world.run_for(secs(20));
    assert!(world.unerased(2) > 0);
    assert_eq!(replica(&world, 1).not_erased_on(), [node(2)]);
    world.start(2);
    finish(&mut world);
}

#[test]
fn records_that_repair_brings_back_are_erased_again() {
    let mut world = deleted(2);
    world.inject(&Fault::FullDisk { node: 1, is_full: true });
    world.erase(0, 0).unwrap();
    world.run_for(secs(5));
    (0..1_000).for_each(|_| _ = world.corrupt(0));
    let sent = world.network.traffic.data_bytes;
    world.run_for(secs(300));
    assert!(world.network.traffic.data_bytes > sent && world.unerased(1) > 0, "repair sends copies with the records");
    assert_eq!((world.unerased(0), replica(&world, 0).not_erased_on()), (0, vec![node(1)]));
    world.inject(&Fault::FullDisk { node: 1, is_full: false });
    finish(&mut world);
}

#[test]
fn a_damaged_erased_copy_is_repaired_from_an_erased_one() {
    let mut world = deleted(3);
    world.erase(0, 0).unwrap();
    finish(&mut world);
    let ids = ids(&world);
    (0..1_000).for_each(|_| _ = world.corrupt(0));
    for _ in 0..1_500 {
        world.run_for(Duration::from_millis(100));
        assert_eq!(world.unerased(0), 0);
    }
    assert_eq!((world.corrupted(), self::ids(&world)), (None, ids));
}

#[test]
fn erasures_on_both_sides_of_a_partition_add_up() {
    let mut world = deleted(3);
    world.inject(&Fault::Delete { node: 0 });
    world.run_for(secs(1));
    world.partition(&[0], &[1, 2]);
    world.erase(0, 0).unwrap();
    world.erase(1, 1).unwrap();
    write(&mut world, 20);
    assert!(world.indices().all(|index| world.unerased(index) > 0));
    world.network.heal();
    finish(&mut world);
}

#[test]
fn an_erasure_wins_against_a_cancellation() {
    let mut world = deleted(3);
    world.partition(&[0], &[1, 2]);
    world.erase(0, 0).unwrap();
    world.inject(&Fault::CancelDeletion { node: 1, number: 0 });
    world.inject(&Fault::CancelDeletion { node: 0, number: 1 });
    assert_eq!(world.erase(1, 0), Err(ErasureError::Unknown));
    world.network.heal();
    finish(&mut world);
    assert_eq!(replica(&world, 2).deletions().of("default").count(), 1, "late records stay hidden");
}

#[test]
fn late_records_are_erased_while_all_nodes_report_the_erasure_as_done() {
    let mut world = deleted(3);
    world.erase(0, 0).unwrap();
    finish(&mut world);
    for _ in 0..50 {
        write(&mut world, 1);
        assert_eq!(replica(&world, 0).not_erased_on(), []);
    }
    finish(&mut world);
}

#[test]
fn a_node_that_cannot_read_its_disk_is_reported_until_it_has_erased() {
    let mut world = deleted(3);
    world.inject(&Fault::FailDisk { node: 1, failure: DiskFailure::Reads });
    world.erase(0, 0).unwrap();
    world.run_for(secs(30));
    assert_eq!(replica(&world, 0).not_erased_on(), [node(1)]);
    world.inject(&Fault::RestoreDisk { node: 1 });
    finish(&mut world);
}

#[test]
fn a_request_is_erased_when_its_period_is_over_whatever_the_clocks_show() {
    let mut world = deleted(3);
    world.inject(&Fault::Skew { node: 1, nanos: 48 * 3_600_000_000_000 });
    world.run_for(PERIOD / 2);
    (0..3).for_each(|index| restart(&mut world, index));
    assert!(world.indices().all(|index| matches!(stages(&world, index)[..], [RequestStage::Cancellable(_)])));
    world.inject(&Fault::Skew { node: 1, nanos: 0 });
    world.run_for(PERIOD / 2 + secs(40));
    assert_eq!(stages(&world, 2), [RequestStage::Erased], "the period continues after a restart");
    finish(&mut world);
    restart(&mut world, 2);
    assert_eq!(stages(&world, 2), [RequestStage::Erased]);
}

#[test]
fn a_suspension_does_not_use_up_the_period_of_a_request() {
    let mut world = deleted(3);
    (0..3).for_each(|node| world.inject(&Fault::Pause { node, time: 2 * PERIOD }));
    world.run_for(2 * PERIOD + PERIOD / 2);
    assert!(world.indices().all(|index| matches!(stages(&world, index)[..], [RequestStage::Cancellable(_)])));
    world.run_for(PERIOD / 2 + secs(40));
    assert_eq!(stages(&world, 2), [RequestStage::Erased]);
}

#[test]
fn a_node_that_has_missed_a_cancellation_erases_nothing() {
    let mut world = deleted(3);
    world.partition(&[0], &[1, 2]);
    world.inject(&Fault::CancelDeletion { node: 1, number: 0 });
    world.run_for(2 * PERIOD);
    assert_eq!(stages(&world, 0), [RequestStage::Final(Some(ErasureError::Minority))]);
    world.network.heal();
    finish(&mut world);
    assert_eq!((stages(&world, 0), world.host(0).disk.records().any(|batch| batch.erased != 0)), (vec![], false));
}

#[test]
fn the_requests_of_an_older_release_are_erased_an_hour_after_the_upgrade() {
    let config = Config { cancel_period: secs(2 * 3_600), clock_proof: secs(10), ..World::fast_config() };
    let mut world = World::new(5, 1, &config);
    write(&mut world, 30);
    world.inject(&Fault::Delete { node: 0 });
    world.run_for(secs(1));
    world.crash(0);
    world.skip(secs(3 * 3_600));
    world.host(0).disk.requests.clear();
    restart(&mut world, 0);
    world.run_for(secs(3_500));
    assert_eq!(stages(&world, 0), [RequestStage::Final(None)]);
    world.run_for(secs(200));
    assert_eq!(stages(&world, 0), [RequestStage::Erased]);
    assert!(world.unerased(0) == 0 && world.host(0).disk.records().any(|batch| batch.erased != 0));
}

#[test]
fn the_oldest_erased_requests_make_room_when_all_nodes_have_erased() {
    let mut world = deleted(3);
    world.crash(2);
    (0..3).for_each(|_| world.inject(&Fault::Delete { node: 0 }));
    world.run_for(2 * PERIOD);
    assert_eq!(stages(&world, 0), [RequestStage::Erasing; 4]);
    assert_eq!(replica(&world, 0).remains(), [(node(2), Remains::Away)]);
    world.check_always();
    world.start(2);
    finish(&mut world);
    assert!(world.indices().all(|index| stages(&world, index) == [RequestStage::Erased; 2]));
    assert_eq!(replica(&world, 2).deletions().rows().count(), 4);
}

#[test]
fn a_request_lives_as_long_as_the_data_of_its_own_tenant() {
    let mut world = World::new(5, 3, &Config { clock_proof: secs(1), ..World::fast_config() });
    world.run_for(secs(10));
    assert_eq!(world.check_lifetimes(), Ok(()));
    assert_eq!(replica(&world, 1).delete_requests("yearly").len(), 1);
}

const PERIOD: Duration = Duration::from_secs(600);

fn stages(world: &World, index: u16) -> Vec<RequestStage> {
    replica(world, index).delete_requests("default").iter().map(|request| request.stage).collect()
}

/// Returns a mesh with sealed batches, and a delete request that covers some of their records.
fn deleted(count: u16) -> World {
    let config = Config { cancel_period: PERIOD, erased_requests_max: 2, ..World::fast_config() };
    let mut world = World::new(5, count, &config);
    world.run_for(secs(3));
    write(&mut world, 30);
    world.inject(&Fault::Delete { node: 0 });
    world.run_for(secs(15));
    world
}

/// Checks that the records of all erasures leave all disks, that all nodes know this, and that nothing else is lost.
fn finish(world: &mut World) {
    world.converge_within(secs(60)).expect("the mesh converges");
    world.run_for(secs(15));
    assert!(world.indices().all(|index| world.unerased(index) == 0));
    assert!(world.query(0));
    world.check_always();
    world.check();
    assert_eq!((world.unfinished_erasure(), world.divergence(), &world.oracle.broken), (None, None, &Vec::new()));
}

fn write(world: &mut World, rounds: usize) {
    for _ in 0..rounds {
        for index in world.indices().filter(|index| world.is_up(*index)).collect::<Vec<_>>() {
            world.append(index, 2);
        }
        world.run_for(Duration::from_millis(300));
    }
}

fn restart(world: &mut World, index: u16) {
    world.inject(&Fault::Crash { node: index });
    world.start(index);
    world.run_for(secs(5));
}

fn ids(world: &World) -> Vec<Vec<impl PartialEq + std::fmt::Debug + use<>>> {
    world.hosts.values().map(|host| host.disk.ids().collect()).collect()
}

fn replica(world: &World, index: u16) -> &Replica {
    world.hosts[&node(index)].replica.as_ref().expect("the host is up")
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
