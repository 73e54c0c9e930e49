//! Scenario tests: each injects one fault and checks one outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::MemberState;
use logmesh_protocol::replica::{Event, Input, Replica};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_sim::host::CrashPoint;
use logmesh_sim::spec::{Fault, Spec};
use logmesh_sim::world::{World, node};

#[path = "stories/aged.rs"]
mod aged;
#[path = "stories/balance.rs"]
mod balance;
#[path = "stories/budgets.rs"]
mod budgets;
#[path = "stories/confirmations.rs"]
mod confirmations;
#[path = "stories/departures.rs"]
mod departures;
#[path = "stories/handover.rs"]
mod handover;
#[path = "stories/losses.rs"]
mod losses;
#[path = "stories/policies.rs"]
mod policies;
#[path = "stories/queries.rs"]
mod queries;
#[path = "stories/rollbacks.rs"]
mod rollbacks;
#[path = "stories/short_lived.rs"]
mod short_lived;
#[path = "stories/trickle.rs"]
mod trickle;

#[test]
fn a_push_is_answered_with_two_copies_and_soon_has_three() {
    let mut world = mesh(3);
    let ticket = world.append(0, 2);
    world.run_for(Duration::from_millis(100));
    assert!(world.answers[&ticket] >= Some(2));
    world.run_for(secs(1));
    assert_eq!(disks_with_all(&world), 3);
    assert_promises_kept(world);
}

#[test]
fn a_dead_holder_costs_no_time_once_it_is_known_to_be_away() {
    let mut world = mesh(3);
    world.crash(1);
    world.crash(2);
    world.run_for(secs(3));
    let ticket = world.append(0, 2);
    world.run_for(Duration::from_millis(50));
    assert_eq!(world.answers.get(&ticket), Some(&Some(1)));
}

#[test]
fn a_silent_holder_costs_no_more_than_the_ack_timeout() {
    let mut world = mesh(3);
    world.partition(&[0], &[1, 2]);
    let ticket = world.append(0, 2);
    world.run_for(Duration::from_millis(200));
    assert_eq!(world.answers.get(&ticket), None);
    world.run_for(Duration::from_millis(100));
    assert_eq!(world.answers.get(&ticket), Some(&Some(1)));
}

#[test]
fn both_sides_of_a_partition_accept_writes_and_converge() {
    let mut world = mesh(5);
    world.partition(&[0, 1], &[2, 3, 4]);
    for _ in 0..60 {
        for index in 0..5 {
            world.append(index, 2);
        }
        world.run_for(secs(1));
    }
    assert!(!world.query(0) && !world.query(3));
    assert!(world.answers.values().all(Option::is_some));
    world.network.heal();
    world.converge_within(secs(30)).unwrap();
    assert_promises_kept(world);
}

#[test]
fn catching_up_transfers_little_more_than_the_missing_batches() {
    // Disable sealing, because sealed extents transfer the same batches again.
    let config = Config { seal_bytes: 1 << 30, seal_after: secs(86_400), ..World::fast_config() };
    let mut world = World::new(3, 3, &config);
    world.run_for(secs(3));
    world.partition(&[0, 1], &[2]);
    for _ in 0..60 {
        for _ in 0..20 {
            world.append(0, 2);
        }
        world.run_for(secs(1));
    }
    let missing: u64 = bytes_of(&world, 0) - bytes_of(&world, 2);
    let before = world.network.traffic.data_bytes;
    world.network.heal();
    world.converge_within(secs(60)).unwrap();
    world.run_for(secs(10));
    let moved = world.network.traffic.data_bytes - before;
    assert!(missing > 100_000 && moved * 10 <= missing * 12, "{moved} bytes for {missing}");
}

/// After a partition, gossip finds the nodes one by one. No node may become a stand-in for a node that is about to
/// return, or fetch a batch that its origin is about to send.
#[test]
fn a_healed_partition_transfers_little_more_than_the_missing_batches() {
    let config = Config { seal_bytes: 1 << 30, seal_after: secs(86_400), ..World::fast_config() };
    for seed in 0..20 {
        let mut world = World::new(seed, 5, &config);
        world.run_for(secs(3));
        world.partition(&[0, 1], &[2, 3, 4]);
        for _ in 0..20 {
            for _ in 0..10 {
                (0..5).for_each(|index| _ = world.append(index, 2));
            }
            world.run_for(secs(1));
        }
        let (held, moved) = (held_bytes(&world), world.network.traffic.data_bytes);
        world.network.heal();
        world.converge_within(secs(60)).unwrap();
        world.run_for(secs(15));
        let missing: u64 = grown_bytes(&held, &held_bytes(&world));
        let moved = world.network.traffic.data_bytes - moved;
        assert!(missing > 100_000 && moved * 100 <= missing * 105, "seed {seed}: {moved} bytes for {missing}");
    }
}

#[test]
fn stored_appends_survive_a_crash_before_the_acknowledgement() {
    let mut world = mesh(3);
    world.set_crash_point(0, CrashPoint::Stored);
    let ticket = world.append(0, 2);
    world.run_for(secs(1));
    assert!(!world.is_up(0) && !world.answers.contains_key(&ticket));
    assert_eq!(disks_with_all(&world), 1);
    world.start(0);
    world.converge_within(secs(30)).unwrap();
    assert_eq!(disks_with_all(&world), 3);
    assert_promises_kept(world);
}

#[test]
fn an_erased_disk_is_filled_again() {
    let mut world = mesh(3);
    write(&mut world, &[0, 1, 2], 30);
    world.crash(1);
    world.wipe(1);
    world.start(1);
    world.converge_within(secs(30)).unwrap();
    assert_eq!(disks_with_all(&world), 3);
    assert_promises_kept(world);
}

#[test]
fn bit_rot_is_found_and_repaired() {
    let mut world = mesh(3);
    write(&mut world, &[0, 1, 2], 30);
    let (segment, seq) = world.corrupt(1).unwrap();
    assert!(!world.host(1).disk.has_intact(segment, seq));
    world.run_for(secs(90));
    assert!(world.host(1).disk.has_intact(segment, seq));
    assert!(
        world.log.iter().any(|line| line.contains("Damaged")) && world.log.iter().any(|line| line.contains("Restored"))
    );
    assert_promises_kept(world);
}

#[test]
fn a_new_member_takes_over_its_share_of_the_data() {
    let mut world = mesh(3);
    write(&mut world, &[0, 1, 2], 60);
    world.join(3);
    world.converge_within(secs(30)).unwrap();
    world.run_for(secs(20));
    let shares: Vec<usize> = (0..4).map(|index| world.host(index).disk.ids().count()).collect();
    let batches = world.oracle.expected().count();
    assert!(shares[3] > 0 && shares.iter().sum::<usize>() == 3 * batches, "{shares:?} of {batches}");
    assert_promises_kept(world);
}

#[test]
fn a_leaving_node_stays_until_others_have_its_data() {
    let mut world = mesh(4);
    write(&mut world, &[0, 1, 2, 3], 40);
    world.partition(&[0], &[1, 2]);
    world.append(0, 1);
    world.send_input(0, Input::Leave);
    world.run_for(secs(10));
    assert!(!left(&world, 0), "it left before all holders had its last batch");
    world.network.heal();
    world.run_for(secs(30));
    assert!(left(&world, 0));
    world.crash(0);
    world.run_for(secs(5));
    world.converge_within(secs(10)).unwrap();
    assert!(world.query(1), "answers are complete without it");
    assert_promises_kept(world);
}

/// Regression test for seeds 20001182, 20001782 and 20001907: a node leaves when the holders have confirmed all its
/// segments. Each confirmation expires after ten seconds. With many segments, some had always expired, so the node
/// never left.
#[test]
fn a_node_with_many_segments_can_leave() {
    let config = Config { segment_batches_max: 2, ..World::fast_config() };
    let mut world = World::new(1, 6, &config);
    world.run_for(secs(3));
    world.send_input(0, Input::Leave);
    write(&mut world, &[0, 1, 2, 3, 4, 5], 300);
    world.run_for(secs(60));
    assert!(left(&world, 0));
    assert_promises_kept(world);
}

/// A node that has left no longer hands over data, so it must refuse new records.
#[test]
fn a_node_that_has_left_refuses_appends() {
    let mut world = mesh(4);
    world.send_input(0, Input::Leave);
    world.run_for(secs(10));
    assert!(left(&world, 0));
    let ticket = world.append(0, 2);
    world.run_for(secs(1));
    assert_eq!(world.answers[&ticket], None);
    assert_promises_kept(world);
}

#[test]
fn other_nodes_take_over_the_data_of_a_forgotten_node() {
    let mut world = mesh(4);
    write(&mut world, &[0, 1, 2, 3], 40);
    world.crash(3);
    world.run_for(secs(3));
    world.send_input(0, Input::Forget(node(3)));
    world.converge_within(secs(30)).unwrap();
    let others: usize = (0..3).map(|index| world.host(index).disk.ids().count()).sum();
    assert_eq!(others, 3 * world.oracle.expected().count());
    assert_promises_kept(world);
}

#[test]
fn a_node_that_is_merely_away_keeps_its_place() {
    let mut world = mesh(4);
    write(&mut world, &[0, 1, 2, 3], 20);
    let epoch = |world: &World| world.hosts[&node(0)].replica.as_ref().unwrap().members_table().digest();
    let before = epoch(&world);
    world.crash(3);
    world.run_for(secs(300));
    assert_eq!(epoch(&world), before);
}

#[test]
fn standins_hand_over_their_batches() {
    let mut world = mesh(5);
    world.crash(4);
    world.crash(3);
    world.run_for(secs(10));
    write(&mut world, &[0], 40);
    world.run_for(secs(2));
    assert_eq!(disks_with_all(&world), 3, "a stand-in has a third copy");
    world.start(4);
    world.start(3);
    world.converge_within(secs(30)).unwrap();
    world.run_for(secs(20));
    let copies: usize = (0..5).map(|index| world.host(index).disk.ids().count()).sum();
    assert_eq!(copies, 3 * world.oracle.expected().count(), "the stand-ins have dropped their copies");
    assert_promises_kept(world);
}

#[test]
fn survivors_repair_among_themselves_when_the_origin_dies() {
    let mut world = mesh(3);
    world.partition(&[0], &[2]);
    write(&mut world, &[0], 20);
    world.crash(0);
    world.network.heal();
    world.run_for(secs(10));
    let count = |world: &mut World, index| world.host(index).disk.ids().count();
    assert_eq!((count(&mut world, 1), count(&mut world, 2)), (20, 20));
}

#[test]
fn a_restart_opens_a_new_journal() {
    let mut world = mesh(3);
    write(&mut world, &[0], 5);
    let first = world.host(0).boot;
    world.crash(0);
    world.start(0);
    write(&mut world, &[0], 5);
    assert!(world.host(0).boot > first);
    let mut per_boot = std::collections::BTreeMap::new();
    for (segment, ..) in world.host(0).disk.ids() {
        *per_boot.entry(segment.journal.boot).or_insert(0) += 1;
    }
    assert_eq!(per_boot.into_values().collect::<Vec<_>>(), [5, 5]);
    assert_promises_kept(world);
}

#[test]
fn a_full_disk_refuses_appends_until_space_is_freed() {
    let mut world = mesh(3);
    write(&mut world, &[0], 5);
    world.host(0).disk.is_full = true;
    let refused = world.append(0, 2);
    world.run_for(secs(1));
    assert_eq!(world.answers[&refused], None);
    world.host(0).disk.is_full = false;
    let taken = world.append(0, 2);
    world.run_for(secs(1));
    assert!(world.answers[&taken].is_some());
    world.converge_within(secs(30)).unwrap();
    assert_promises_kept(world);
}

/// Other nodes mark answers complete even if a cleanly stopped node is missing. After a restart, the node must
/// therefore tell another node that it is running before it acknowledges appends, or wait for the full `ack_timeout`.
#[test]
fn an_isolated_node_delays_acknowledgements_after_a_clean_stop() {
    let mut world = mesh(3);
    write(&mut world, &[0, 1, 2], 5);
    world.send_input(1, Input::Stop);
    world.run_for(secs(5));
    assert!(world.query(0), "it stopped cleanly");
    world.partition(&[1], &[0, 2]);
    for _ in 0..2 {
        world.start(1);
        world.run_for(secs(1));
        let ticket = world.append(1, 2);
        world.run_for(Duration::from_millis(200));
        assert_eq!(world.answers.get(&ticket), None);
        world.run_for(Duration::from_millis(100));
        assert_eq!(world.answers.get(&ticket), Some(&Some(1)));
        world.crash(1);
    }
    world.network.heal();
    world.start(1);
    world.converge_within(secs(30)).unwrap();
    assert_promises_kept(world);
}

/// Regression test: two nodes that stopped together relied on each other to keep their data, and both reported a clean
/// stop.
#[test]
fn two_nodes_that_stop_together_do_not_rely_on_each_other() {
    for seed in 0..20 {
        let mut world = World::new(seed, 4, &Config { copies: 2, stop_timeout: secs(30), ..World::fast_config() });
        world.run_for(secs(3));
        write(&mut world, &[0, 1, 2, 3], 40);
        world.send_input(0, Input::Stop);
        world.send_input(1, Input::Stop);
        world.run_for(secs(40));
        assert_eq!(world.stopped.values().collect::<Vec<_>>(), [&true, &true], "seed {seed}");
        assert!(world.query(2) && world.query(3), "seed {seed}: {:?}", world.log.last());
        assert_promises_kept(world);
    }
}

#[test]
fn a_stop_without_reachable_peers_is_not_clean() {
    let mut world = mesh(3);
    world.partition(&[0], &[1, 2]);
    world.append(0, 1);
    world.send_input(0, Input::Stop);
    world.run_for(secs(12));
    assert_eq!(world.stopped.get(&node(0)), Some(&false));
}

#[test]
fn expired_segments_are_deleted_on_all_nodes() {
    let config = Config { retention: Duration::from_secs(3_600), clock_skew_max: secs(60), ..World::fast_config() };
    let mut world = World::new(1, 3, &config);
    world.run_for(secs(3));
    let window = Window(now_window(&mut world).0 - 1);
    for _ in 0..10 {
        world.append_at(0, 2, window);
    }
    world.append(0, 2);
    world.run_for(secs(5));
    assert_eq!(world.host(1).disk.ids().count(), 11);
    world.run_for(Duration::from_secs(3_600 + 120));
    assert!((0..3).all(|index| world.host(index).disk.ids().count() == 1));
    world.check();
    assert_eq!(world.oracle.broken, Vec::<String>::new());
}

/// Regression test: nodes do not compare segments that are about to expire, so the holders never confirmed them to a
/// stopping node, and its stop was not clean.
#[test]
fn a_stop_is_clean_even_if_data_is_about_to_expire() {
    let mut world = about_to_expire(&World::fast_config());
    world.send_input(0, Input::Stop);
    world.run_for(secs(12));
    assert_eq!(world.stopped.get(&node(0)), Some(&true));
    assert!(world.query(1));
    assert_promises_kept(world);
}

/// Regression test: a node had the only copy of a segment that was about to expire, and left without handing it over.
#[test]
fn a_leaving_node_hands_over_data_that_is_about_to_expire() {
    let mut config = World::fast_config();
    (config.mechanisms.push, config.mechanisms.repair) = (false, false);
    let mut world = about_to_expire(&config);
    world.send_input(0, Input::Leave);
    world.run_for(secs(15));
    assert!(left(&world, 0));
    world.crash(0);
    world.run_for(secs(5));
    assert!(world.query(1));
    assert_promises_kept(world);
}

#[test]
fn holders_adopt_sealed_extents() {
    let mut world = mesh(3);
    write(&mut world, &[0], 120);
    world.run_for(secs(30));
    for index in 0..3 {
        let segments = world.host(index).replica.as_ref().unwrap().segments();
        assert!(segments.iter().all(|segment| segment.sealed_batches == segment.held.len()), "{index}");
    }
    assert_promises_kept(world);
}

#[test]
fn the_rate_of_repairs_does_not_delay_new_extents() {
    let mut world = World::new(3, 3, &Config { repair_bytes_per_second: 1, ..World::fast_config() });
    world.run_for(secs(3));
    for round in 0..3 {
        write(&mut world, &[0], 10);
        // The origin seals after 5 seconds. The other holders would seal their own copies only after 20.
        world.run_for(secs(8));
        let segments = world.host(1).replica.as_ref().unwrap().segments();
        assert!(segments.iter().all(|segment| segment.sealed_batches == segment.held.len()), "{round}");
    }
}

#[test]
fn a_replacement_takes_over_the_place_of_a_lost_node() {
    let mut world = mesh(4);
    write(&mut world, &[0, 1, 2, 3], 40);
    world.crash(3);
    let before = holders(&world);
    world.join(4);
    world.run_for(secs(5));
    world.send_input(4, Input::Replace(node(3)));
    world.run_for(secs(5));
    world.converge_within(secs(30)).unwrap();
    for (segment, now) in holders(&world) {
        let swapped = before[&segment].iter().map(|holder| if *holder == node(3) { node(4) } else { *holder });
        assert_eq!(now, swapped.collect::<Vec<_>>());
    }
    let table = world.hosts[&node(0)].replica.as_ref().unwrap().members_table();
    assert_eq!(table.row(node(3)).unwrap().state, MemberState::Departed);
}

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns a mesh in which node 0 has written data that expires in half a minute. Nodes whose clocks are ahead may
/// delete it earlier.
fn about_to_expire(config: &Config) -> World {
    let config = Config { retention: secs(60), clock_skew_max: secs(50), ..config.clone() };
    // The current window ends after 20 seconds.
    let spec = Spec { start_offset: secs(50 * 60 - 21), ..Spec::new(1, 4, &config) };
    let mut world = World::of(&spec);
    world.run_for(secs(3));
    write(&mut world, &[0], 10);
    world.run_for(secs(50) - world.age());
    assert!(
        world.oracle.expected().count() == 10
            && world.oracle.expected().all(|(segment, _)| world.is_expiring(&segment))
    );
    world
}

/// Returns a mesh whose members know each other.
fn mesh(count: u16) -> World {
    let mut world = World::new(u64::from(count), count, &World::fast_config());
    world.run_for(secs(3));
    world
}

fn write(world: &mut World, indices: &[u16], batches: usize) {
    for at in 0..batches {
        world.append(indices[at % indices.len()], 2);
        world.run_for(Duration::from_millis(50));
    }
    world.run_for(secs(1));
}

/// Runs the simulation, and checks the guarantees every second.
fn run_checked(world: &mut World, seconds: u64) {
    for _ in 0..seconds {
        world.run_for(secs(1));
        world.measure();
        world.check_always();
    }
    assert_eq!(world.oracle.broken, Vec::<String>::new());
}

/// Runs the simulation in steps until a condition holds. Fails after a minute.
fn run_until(world: &mut World, step: Duration, mut is_reached: impl FnMut(&World) -> bool) {
    let end = world.age() + secs(60);
    while !is_reached(world) {
        assert!(world.age() < end, "the condition was not reached");
        world.run_for(step);
    }
}

fn restart(world: &mut World, index: u16) {
    world.crash(index);
    world.start(index);
}

/// Suspends all hosts, and returns when they continue.
fn suspend(world: &mut World, seconds: u64) {
    world.indices().for_each(|node| world.inject(&Fault::Pause { node, time: secs(seconds) }));
    world.run_for(secs(seconds));
}

fn replica(world: &World, index: u16) -> &Replica {
    world.hosts[&node(index)].replica.as_ref().expect("the host is up")
}

fn now_window(world: &mut World) -> Window {
    let nanos = world.nanos;
    Window::of(world.host(0).now(nanos).timestamp)
}

fn disks_with_all(world: &World) -> usize {
    let all: std::collections::BTreeSet<_> = world.hosts.values().flat_map(|host| host.disk.ids()).collect();
    world.hosts.values().filter(|host| host.disk.ids().count() == all.len()).count()
}

fn bytes_of(world: &World, index: u16) -> u64 {
    let disk = &world.hosts[&node(index)].disk;
    let segments: std::collections::BTreeSet<_> = disk.ids().map(|(segment, ..)| segment).collect();
    segments.iter().flat_map(|segment| disk.ledger(*segment)).map(|(_, entry)| u64::from(entry.size_bytes)).sum()
}

fn left(world: &World, index: u16) -> bool {
    let event = format!("{:?} {:?}", node(index), Event::Left);
    world.log.iter().any(|line| line.ends_with(&event))
}

fn holders(
    world: &World,
) -> std::collections::BTreeMap<logmesh_protocol::segment::SegmentId, Vec<logmesh_protocol::id::NodeId>> {
    let replica = world.hosts[&node(0)].replica.as_ref().expect("it is up");
    replica.segments().into_iter().map(|status| (status.segment, status.holders)).collect()
}

/// Asserts that no guarantee was violated.
fn assert_promises_kept(mut world: World) {
    world.check();
    assert_eq!(world.oracle.broken, Vec::<String>::new());
}

/// Returns the encoded size of each segment on each host.
fn held_bytes(world: &World) -> BTreeMap<(NodeId, SegmentId), u64> {
    let replicas = world.hosts.values().filter_map(|host| Some((host.id, host.replica.as_ref()?)));
    let statuses = replicas.flat_map(|(id, replica)| replica.segments().into_iter().map(move |status| (id, status)));
    statuses.map(|(id, status)| ((id, status.segment), status.bytes)).collect()
}

fn grown_bytes(before: &BTreeMap<(NodeId, SegmentId), u64>, after: &BTreeMap<(NodeId, SegmentId), u64>) -> u64 {
    after.iter().map(|(place, bytes)| bytes.saturating_sub(before.get(place).copied().unwrap_or(0))).sum()
}
