//! Delete requests reach all nodes and survive failures.

use std::time::Duration;

use logmesh_protocol::deletion::{Deletion, DeletionTable};
use logmesh_protocol::message::Message;
use logmesh_protocol::replica::Input;
use logmesh_sim::spec::Fault;
use logmesh_sim::world::{World, node};

#[test]
fn a_node_that_hears_a_peer_but_cannot_get_its_deletions_gives_no_complete_answer() {
    let mut world = mesh(2);
    world.inject(&Fault::Cut { from: vec![0], to: vec![1], both_ways: false });
    world.run_for(secs(5));
    delete(&mut world, 1, "{a=\"1\"}");
    world.run_for(secs(6));
    world.inject(&Fault::HealAll);
    assert_eq!((known(&world), world.query(0)), (vec![0, 1], false));
    world.run_for(secs(3));
    assert_eq!((known(&world), world.query(0)), (vec![1, 1], true));
}

#[test]
fn a_large_table_reconciles_only_when_all_its_parts_have_arrived() {
    let cases: [(&[(usize, bool)], bool); 6] = [
        (&[(0, false), (1, false), (2, false)], true),
        (&[(2, false), (0, false), (0, false), (1, false)], true),
        (&[(0, false), (1, false)], false),
        (&[(0, false), (2, false)], false),
        (&[(2, false)], false),
        (&[(0, false), (1, false), (2, true)], false),
    ];
    for (parts, is_reconciled) in cases {
        let mut world = mesh(2);
        world.inject(&Fault::Cut { from: vec![0], to: vec![1], both_ways: false });
        world.run_for(secs(5));
        let missed = delete(&mut world, 1, "{a=\"1\"}");
        // With this row, the tables never become equal, so only an answer reconciles them.
        delete(&mut world, 0, "{a=\"2\"}");
        world.run_for(secs(6));
        let mut table = DeletionTable::new();
        table.merge((0..1100).map(|at| Deletion { query: format!("{{a=\"{at:02005}\"}}"), ..missed.clone() }));
        let all: Vec<_> = table.rows().cloned().collect();
        world.inject(&Fault::HealAll);
        for &(part, asks) in parts {
            let rows = all.chunks(500).nth(part).unwrap().to_vec();
            let message = Message::Deletions { digest: table.digest(), rows, asks };
            world.send_input(0, Input::Message { from: node(1), message });
        }
        assert_eq!(replica(&world, 0).is_reconciled_with(node(1)), is_reconciled, "{parts:?}");
    }
}

#[test]
fn all_nodes_with_a_new_deletion_await_the_one_that_has_missed_it() {
    let mut world = mesh(3);
    let awaits = |world: &World| [0, 1].map(|index| replica(world, index).awaiting_deletions().contains(&node(2)));
    world.partition(&[0, 1], &[2]);
    delete(&mut world, 0, "{a=\"1\"}");
    world.run_for(Duration::from_millis(100));
    assert_eq!((known(&world), awaits(&world)), (vec![1, 1, 0], [true; 2]));
    world.inject(&Fault::HealAll);
    world.run_for(secs(4));
    assert_eq!((known(&world), awaits(&world)), (vec![1; 3], [false; 2]));
}

#[test]
fn a_deletion_reaches_all_nodes_within_100_ms() {
    let mut world = mesh(3);
    delete(&mut world, 0, "{a=\"1\"}");
    world.run_for(Duration::from_millis(100));
    assert_eq!(known(&world), [1, 1, 1]);
    assert_eq!(replica(&world, 0).deletions_known_by(), 2);
}

#[test]
fn deletions_on_both_sides_of_a_partition_are_merged() {
    let mut world = mesh(5);
    world.partition(&[0, 1], &[2, 3, 4]);
    delete(&mut world, 0, "{a=\"1\"}");
    delete(&mut world, 3, "{a=\"2\"}");
    world.run_for(secs(10));
    assert_eq!(known(&world), [1, 1, 1, 1, 1]);
    world.network.heal();
    world.run_for(secs(15));
    assert_eq!(known(&world), [2, 2, 2, 2, 2]);
    all_equal(&world);
}

#[test]
fn a_cancellation_reaches_a_node_that_was_down() {
    let mut world = mesh(3);
    let deletion = delete(&mut world, 0, "{a=\"1\"}");
    world.run_for(secs(1));
    world.crash(2);
    world.run_for(secs(5));
    world.send_input(1, Input::Delete(Deletion { is_cancelled: true, ..deletion }));
    world.run_for(secs(1));
    assert_eq!(known(&world), [0, 0]);
    // The node still has the deletion on its disk, but not the cancellation. It must not apply the deletion again.
    world.start(2);
    world.run_for(secs(15));
    assert_eq!(known(&world), [0, 0, 0]);
    all_equal(&world);
}

#[test]
fn a_durable_deletion_survives_a_crash_and_the_loss_of_all_other_disks() {
    let mut world = mesh(3);
    delete(&mut world, 0, "{a=\"1\"}");
    while !replica(&world, 0).are_deletions_durable() {
        world.run_for(Duration::from_micros(100));
    }
    world.crash(0);
    (1..3).for_each(|index| {
        world.crash(index);
        world.wipe(index);
    });
    (0..3).for_each(|index| world.start(index));
    world.run_for(secs(15));
    assert_eq!(known(&world), [1, 1, 1]);
}

#[test]
fn a_node_with_an_erased_disk_recovers_the_deletions() {
    let mut world = mesh(3);
    delete(&mut world, 1, "{a=\"1\"}");
    world.run_for(secs(1));
    world.crash(1);
    world.wipe(1);
    world.start(1);
    world.run_for(secs(15));
    assert_eq!(known(&world), [1, 1, 1]);
    all_equal(&world);
}

#[test]
fn deletions_are_removed_when_the_data_they_cover_has_expired() {
    let config = logmesh_protocol::config::Config {
        retention: Duration::from_secs(60),
        clock_skew_max: Duration::from_secs(10),
        ..World::fast_config()
    };
    let mut world = World::new(11, 3, &config);
    // The clocks differ, so that one node removes the deletion first and then hears of it from the others.
    let nanos = world.nanos;
    world.host(1).clock.set_skew(nanos, 3_000_000_000);
    world.run_for(secs(3));
    delete(&mut world, 0, "{a=\"1\"}");
    // The deletion covers records of the current hour, which ends 50 minutes after the start.
    world.run_for(secs(50 * 60 + 60));
    assert_eq!(known(&world), [1, 1, 1]);
    world.run_for(secs(60));
    assert_eq!(known(&world), [0, 0, 0]);
}

/// Regression test for seed 5200000652517. Tables that differ in an expired row are reconciled only by an answer.
#[test]
fn a_member_scans_for_a_node_that_has_left_and_has_forgotten_an_expired_deletion() {
    let config =
        logmesh_protocol::config::Config { retention: secs(60), clock_skew_max: secs(120), ..World::fast_config() };
    // A restarted node asks at most three differing peers right away. With five, the others wait for its ticks.
    let mut world = World::new(11, 6, &config);
    let nanos = world.nanos;
    world.host(1).clock.set_skew(nanos, -100_000_000_000);
    world.run_for(secs(3));
    delete(&mut world, 0, "{a=\"1\"}");
    world.run_for(secs(50 * 60));
    world.inject(&Fault::Leave { node: 5 });
    let has_forgotten = (0..600).any(|_| {
        world.run_for(secs(1));
        known(&world)[5] == 0
    });
    assert!(has_forgotten);
    world.crash(1);
    world.start(1);
    world.run_for(secs(20));
    assert_eq!(known(&world), [0, 1, 0, 0, 0, 0]);
    assert!(world.query(5));
}

fn mesh(count: u16) -> World {
    let mut world = World::new(5, count, &World::fast_config());
    world.run_for(secs(3));
    world
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Deletes the last ten minutes.
fn delete(world: &mut World, index: u16, query: &str) -> Deletion {
    let nanos = world.nanos;
    let now = world.host(index).now(nanos).timestamp;
    let deletion = Deletion {
        tenant: "default".into(),
        query: query.into(),
        start: now.saturating_sub(secs(600)),
        end: now,
        created: now,
        node: node(index),
        is_cancelled: false,
    };
    world.send_input(index, Input::Delete(deletion.clone()));
    deletion
}

fn replica(world: &World, index: u16) -> &logmesh_protocol::replica::Replica {
    world.hosts[&node(index)].replica.as_ref().expect("the host is up")
}

/// Returns the number of active deletions on each running host.
fn known(world: &World) -> Vec<usize> {
    let up = world.hosts.values().filter_map(|host| host.replica.as_ref());
    up.map(|replica| replica.deletions().of("default").count()).collect()
}

fn all_equal(world: &World) {
    let digests =
        world.hosts.values().filter_map(|host| host.replica.as_ref()).map(|replica| replica.deletions().digest());
    let digests: Vec<_> = digests.collect();
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
}
