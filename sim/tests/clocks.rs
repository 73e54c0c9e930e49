//! Wrong clocks and changed retention: nothing expires early, and everything expires eventually.

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::replica::{Input, Replica, RetentionStatus, confirmed_clock};
use logmesh_protocol::segment::Window;
use logmesh_sim::spec::{Fault, Spec};
use logmesh_sim::world::{World, node};

#[test]
fn clocks_minutes_apart_change_nothing() {
    let mut world = mesh(3);
    world.inject(&Fault::Skew { node: 0, nanos: 300_000_000_000 });
    world.inject(&Fault::Skew { node: 1, nanos: -240_000_000_000 });
    write(&mut world, 0);
    write(&mut world, 1);
    world.run_for(secs(60));
    assert_eq!(batches(&world), [20, 20, 20]);
    assert!((0..3).all(|index| !is_in_doubt(&world, index)));
    assert_promises_kept(world);
}

#[test]
fn a_clock_a_month_ahead_deletes_nothing() {
    for restarts in [false, true] {
        let mut world = mesh(3);
        write(&mut world, 0);
        if restarts {
            world.crash(0);
        }
        jump(&mut world, 0, DAYS_32);
        if restarts {
            world.start(0);
        }
        world.run_for(secs(120));
        assert_eq!(batches(&world), [10, 10, 10], "restarts {restarts}");
        assert!(is_in_doubt(&world, 0) && !is_in_doubt(&world, 1));
        // Node 0 still replicates, although its clock is in doubt.
        write(&mut world, 0);
        write(&mut world, 1);
        assert_eq!(batches(&world), [30, 30, 30]);
        jump(&mut world, 0, 0);
        world.run_for(secs(30));
        assert!(!is_in_doubt(&world, 0));
        assert_promises_kept(world);
    }
}

#[test]
fn a_clock_months_behind_deletes_nothing_and_takes_what_others_write() {
    let mut world = mesh(3);
    write(&mut world, 0);
    jump(&mut world, 1, -3 * DAYS_32);
    world.run_for(secs(60));
    write(&mut world, 0);
    assert_eq!(batches(&world), [20, 20, 20]);
    assert!(is_in_doubt(&world, 1) && !is_in_doubt(&world, 0));
    assert_promises_kept(world);
}

#[test]
fn clocks_that_jump_together_delete_nothing() {
    let mut world = mesh(3);
    write(&mut world, 0);
    (0..3).for_each(|index| jump(&mut world, index, DAYS_32));
    world.run_for(3 * HOUR);
    assert_eq!(batches(&world), [10, 10, 10]);
    assert!((0..3).all(|index| is_in_doubt(&world, index)));
    assert_promises_kept(world);
}

/// Nodes that doubt their clocks must not trust the clock of a new node. Here, all clocks have the same error.
#[test]
fn a_new_node_does_not_confirm_a_wrong_clock() {
    let mut world = mesh(3);
    write(&mut world, 0);
    (0..3).for_each(|index| jump(&mut world, index, DAYS_32));
    // Start the new node with the wrong clock, too.
    world.join(3);
    world.crash(3);
    world.wipe(3);
    jump(&mut world, 3, DAYS_32);
    world.start(3);
    world.run_for(HOUR);
    assert_eq!(batches(&world), [10, 10, 10, 0]);
    assert_promises_kept(world);
}

/// The new node is alone, or all other clocks have jumped by as much. It accepts records with correct timestamps.
#[test]
fn a_new_node_with_a_clock_ahead_deletes_nothing_on_its_first_day() {
    for count in [1, 3] {
        let mut world = mesh(count);
        let window = now_window(&mut world);
        world.crash(0);
        world.wipe(0);
        (0..count).for_each(|index| jump(&mut world, index, 30 * 24 - 1));
        world.start(0);
        world.run_for(secs(5));
        world.append_at(0, 1, window);
        world.run_for(3 * HOUR);
        assert_eq!(batches(&world), vec![1; usize::from(count)]);
        assert_promises_kept(world);
    }
}

/// All wall clocks agree, but only the new node believes its own. Its record has a correct timestamp.
#[test]
fn a_new_node_hands_over_records_that_have_expired_only_by_its_clock() {
    let mut world = mesh(3);
    let window = now_window(&mut world);
    world.crash(0);
    world.wipe(0);
    world.host(0).config.weight = 0;
    (0..3).for_each(|index| jump(&mut world, index, 30 * 24));
    (1..3).for_each(|index| world.crash(index));
    world.start(0);
    world.run_for(secs(5));
    world.append_at(0, 1, window);
    world.run_for(HOUR + HOUR / 2);
    (1..3).for_each(|index| world.start(index));
    world.run_for(secs(30));
    assert_eq!(batches(&world), [1, 0, 0]);
    world.send_input(0, Input::Stop);
    world.run_for(secs(30));
    assert_eq!(batches(&world), [1, 1, 1]);
    assert_promises_kept(world);
}

#[test]
fn a_new_node_with_a_short_retention_does_not_wait_for_a_day() {
    let mut world = World::new(1, 1, &Config { retention: HOUR, ..World::fast_config() });
    world.crash(0);
    world.wipe(0);
    world.start(0);
    write(&mut world, 0);
    world.run_for(HOUR);
    assert_eq!(batches(&world), [10]);
    world.run_for(2 * HOUR);
    assert_eq!(batches(&world), [0]);
    assert_promises_kept(world);
}

#[test]
fn a_host_that_was_off_for_a_month_works_at_once_and_expires_after_a_day() {
    let mut world = World::new(1, 1, &World::fast_config());
    write(&mut world, 0);
    world.crash(0);
    world.skip(MONTH);
    world.start(0);
    write(&mut world, 0);
    assert!(is_in_doubt(&world, 0));
    world.run_for(23 * HOUR);
    assert_eq!(batches(&world), [20]);
    world.run_for(2 * HOUR);
    assert!(!is_in_doubt(&world, 0));
    assert_eq!(batches(&world), [10], "only the month-old batches are gone");
    assert_promises_kept(world);
}

#[test]
fn peers_confirm_the_clock_of_a_node_that_was_off_for_a_month() {
    let mut world = mesh(3);
    write(&mut world, 0);
    (0..3).for_each(|index| world.crash(index));
    world.skip(MONTH);
    for index in 1..3 {
        // These nodes represent nodes that were running all month, so their clocks are still confirmed.
        let now = world.hosts[&node(index)].now(world.nanos).timestamp;
        world.host(index).disk.expiry = confirmed_clock(now, World::fast_config().retention).into();
        world.start(index);
    }
    world.start(0);
    assert!(is_in_doubt(&world, 0));
    world.run_for(secs(60));
    assert!(!is_in_doubt(&world, 0));
    assert_eq!(batches(&world), [0, 0, 0], "expiry goes on at once");
}

#[test]
fn segments_expire_on_a_host_that_runs_eight_hours_a_day() {
    let config = Config { retention: 48 * HOUR, ..World::fast_config() };
    let mut world = World::new(1, 1, &config);
    write(&mut world, 0);
    for _ in 0..9 {
        world.run_for(8 * HOUR);
        world.crash(0);
        world.run_for(16 * HOUR);
        world.start(0);
    }
    world.run_for(secs(60));
    assert_eq!(batches(&world), [0]);
}

/// A node with a wrong clock can create segments that are dated a year ahead. Nodes must not keep them for a year
/// longer than other segments.
#[test]
fn batches_dated_a_year_ahead_expire_after_one_retention() {
    let config = Config { retention: 2 * HOUR, ..World::fast_config() };
    let mut world = World::new(1, 3, &config);
    world.run_for(secs(3));
    jump(&mut world, 0, 12 * DAYS_32);
    write(&mut world, 0);
    jump(&mut world, 0, 0);
    world.run_for(24 * HOUR);
    assert_eq!(batches(&world), [10, 10, 10]);
    // A holder that was down when the others deleted the batches must not restore them.
    world.crash(2);
    world.run_for(4 * HOUR);
    assert_eq!(batches(&world), [0, 0, 10]);
    world.start(2);
    world.run_for(HOUR);
    assert_eq!(batches(&world), [0, 0, 0]);
    assert_promises_kept(world);
}

#[test]
fn a_shorter_retention_deletes_nothing_for_a_day_and_says_what_it_will_delete() {
    let mut world = mesh(2);
    let window = Window(now_window(&mut world).0 - 5);
    for _ in 0..10 {
        world.append_at(0, 2, window);
    }
    write(&mut world, 0);
    for index in 0..2 {
        world.crash(index);
        world.host(index).config.retention = 3 * HOUR;
        world.start(index);
    }
    let shorter = replica(&world, 0).retention_status().shorter.expect("it is announced");
    assert_eq!((shorter.retention, shorter.segments, shorter.batches), (3 * HOUR, 1, 10));
    assert!(world.log.iter().any(|line| line.contains("RetentionShortens")));
    world.run_for(12 * HOUR);
    // A restart does not reset the waiting time.
    world.crash(0);
    world.start(0);
    world.run_for(11 * HOUR);
    assert_eq!(batches(&world), [20, 20]);
    world.run_for(2 * HOUR);
    assert_eq!((batches(&world), replica(&world, 0).retention_status().shorter), (vec![0, 0], None));
}

#[test]
fn a_suspension_does_not_use_up_the_day_before_a_shorter_retention() {
    let mut world = mesh(1);
    write(&mut world, 0);
    world.crash(0);
    world.host(0).config.retention = 3 * HOUR;
    world.start(0);
    world.run_for(HOUR);
    world.inject(&Fault::Pause { node: 0, time: 30 * HOUR });
    world.run_for(30 * HOUR + secs(60));
    assert_eq!(batches(&world), [10]);
    world.run_for(23 * HOUR - secs(120));
    assert_eq!(batches(&world), [10]);
    world.run_for(secs(120));
    assert_eq!(batches(&world), [0], "all of the running time counts");
}

#[test]
fn a_longer_retention_takes_effect_at_once() {
    let mut world = mesh(1);
    world.crash(0);
    world.host(0).config.retention = 3 * MONTH;
    world.start(0);
    let RetentionStatus { retention, shorter } = replica(&world, 0).retention_status();
    assert_eq!((retention, shorter), (3 * MONTH, None));
}

#[test]
fn two_nodes_that_disagree_both_say_so_and_expire_by_the_earlier_clock() {
    let mut world = World::of(&Spec::new(1, 2, &World::fast_config()));
    // Both clocks were confirmed earlier, and no third node can tell which one is right.
    let expiry = confirmed_clock(
        world.hosts[&node(0)].clock.correct_time(world.nanos).saturating_add(2 * MONTH),
        World::fast_config().retention,
    );
    write(&mut world, 0);
    world.crash(1);
    world.host(1).disk.expiry = expiry.into();
    jump(&mut world, 1, 2 * DAYS_32);
    world.start(1);
    world.run_for(secs(60));
    assert!(is_in_doubt(&world, 0) && is_in_doubt(&world, 1));
    assert_eq!(batches(&world)[0], 10);
    let events = world.log.iter().filter(|line| line.contains("ClockDoubted")).count();
    assert_eq!(events, 2);
}

fn mesh(count: u16) -> World {
    let mut world = World::new(7, count, &World::fast_config());
    world.run_for(secs(3));
    world
}

fn write(world: &mut World, index: u16) {
    for _ in 0..10 {
        world.append(index, 2);
        world.run_for(Duration::from_millis(50));
    }
    world.run_for(secs(10));
}

/// Sets the error of a wall clock.
fn jump(world: &mut World, index: u16, hours: i64) {
    world.inject(&Fault::Skew { node: index, nanos: hours * 3_600_000_000_000 });
}

/// Returns the number of batches on each disk.
fn batches(world: &World) -> Vec<usize> {
    world.hosts.values().map(|host| host.disk.ids().count()).collect()
}

fn replica(world: &World, index: u16) -> &Replica {
    world.hosts[&node(index)].replica.as_ref().expect("it is up")
}

fn is_in_doubt(world: &World, index: u16) -> bool {
    let now = world.hosts[&node(index)].now(world.nanos);
    replica(world, index).clock_status(now).ahead_nanos.is_some()
}

fn now_window(world: &mut World) -> Window {
    let nanos = world.nanos;
    Window::of(world.host(0).now(nanos).timestamp)
}

/// Asserts that no guarantee was violated.
fn assert_promises_kept(mut world: World) {
    world.check();
    assert_eq!(world.oracle.broken, Vec::<String>::new());
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const HOUR: Duration = Duration::from_secs(3_600);
const MONTH: Duration = Duration::from_secs(32 * 86_400);
/// Slightly more than the default retention, in hours.
const DAYS_32: i64 = 32 * 24;
