//! Policies reach all nodes, and retention classes delete only what operators have asked for.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::archive::ID_KEY;
use logmesh_protocol::config::Config;
use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::message::Message;
use logmesh_protocol::policy::PolicyRow;
use logmesh_protocol::replica::{Durability, Input};
use logmesh_protocol::retention::{Definitions, Terms, used_key};
use logmesh_protocol::segment::{Class, Window};
use logmesh_sim::spec::Fault;
use logmesh_sim::world::{World, node};

use super::{replica, restart, run_checked, suspend};

#[test]
fn a_node_that_was_away_with_a_fast_clock_cannot_undo_a_removal() {
    let mut world = mesh(3);
    policy(&mut world, 0, false);
    world.partition(&[0, 1], &[2]);
    policy(&mut world, 0, true);
    world.inject(&Fault::Skew { node: 2, nanos: 400 * 86_400_000_000_000 });
    policy(&mut world, 2, false);
    assert_eq!(tokens(&world), [0, 0, 1]);
    world.network.heal();
    run_checked(&mut world, 5);
    assert_eq!(tokens(&world), [0, 0, 0]);
}

#[test]
fn a_returning_node_learns_of_a_removal_when_it_meets_another() {
    let mut world = mesh(2);
    policy(&mut world, 0, false);
    world.crash(1);
    policy(&mut world, 0, true);
    world.start(1);
    assert_eq!(tokens(&world), [0, 1]);
    while !(0..2).all(|index| replica(&world, index).members().iter().all(|member| member.live)) {
        world.run_for(Duration::from_millis(1));
    }
    world.run_for(Duration::from_millis(50));
    assert_eq!(tokens(&world), [0, 0]);
}

#[test]
fn a_removal_applies_and_spreads_although_the_disk_refuses_it() {
    let mut world = mesh(2);
    policy(&mut world, 0, false);
    world.host(0).disk.is_read_only = true;
    policy(&mut world, 0, true);
    assert_eq!((tokens(&world), replica(&world, 0).policy_durability("token/0")), (vec![0, 0], Durability::Failing));
    world.host(0).disk.is_read_only = false;
    run_checked(&mut world, 5);
    restart(&mut world, 0);
    assert_eq!(tokens(&world), [0, 0]);
}

#[test]
fn ten_thousand_large_rows_reach_another_node_and_its_disk() {
    let mut world = mesh(2);
    receive(&mut world, (0..10_000).map(|key| PolicyRow::new(format!("token/{key}"), "x".repeat(2_000))).collect());
    run_checked(&mut world, 15);
    restart(&mut world, 1);
    assert_eq!(tokens(&world), [10_000, 10_000]);
}

#[test]
fn a_concurrent_change_and_a_crash_take_nothing_from_the_register_of_the_archive() {
    let mut world = mesh(2);
    let now = hour(&world, 0);
    let (key, offset) = (format!("archive/hours/0/{}", now.0 / 768 * 768), now.0 % 768);
    let entry = format!("{offset}:5:1");
    receive(&mut world, vec![PolicyRow::new(ID_KEY, "test"), PolicyRow::new(&key, entry.clone())]);
    run_checked(&mut world, 1);
    let rival = replica(&world, 0).policies().put(&key, String::new(), None, now.end()).unwrap();
    world.crash(1);
    receive(&mut world, vec![rival]);
    world.run_for(Duration::from_millis(100));
    assert_eq!(replica(&world, 0).policy_durability(&key), Durability::Durable);
    world.crash(0);
    world.start(0);
    assert_eq!(replica(&world, 0).policies().get(&key), Some(entry.as_str()));
}

#[test]
fn rows_expire_by_the_sure_time() {
    let mut world = mesh(2);
    let (nanos, expires) = (400 * 86_400_000_000_000, hour(&world, 0).end());
    receive(&mut world, vec![PolicyRow { expires, ..PolicyRow::new("token/0", "") }]);
    (0..2).for_each(|node| world.inject(&Fault::Skew { node, nanos }));
    run_checked(&mut world, 30);
    assert_eq!(tokens(&world), [1, 1]);
    run_checked(&mut world, NOTICE + 30);
    assert_eq!(tokens(&world), [0, 0], "the new time is believed after `clock_proof`");
}

#[test]
fn a_shorter_retention_waits_for_its_notice_also_across_restarts_and_on_new_disks() {
    let mut world = filled(None);
    define(&mut world, 2, None);
    run_checked(&mut world, NOTICE / 2);
    assert_eq!(replica(&world, 0).classes()[1].pending.map(|pending| pending.deleted_bytes), Some(7));
    restart(&mut world, 1);
    world.crash(2);
    world.wipe(2);
    world.start(2);
    run_checked(&mut world, NOTICE / 2 - 10);
    assert_eq!(hours(&world), [10, 10, 10]);
    run_checked(&mut world, 45);
    assert_eq!(hours(&world), [3, 3, 10]);
    run_checked(&mut world, NOTICE);
    assert_eq!(hours(&world), [3, 3, 3]);
}

#[test]
fn narrower_terms_that_are_withdrawn_in_time_delete_nothing() {
    let mut world = filled(None);
    define(&mut world, 1, Some(1));
    run_checked(&mut world, NOTICE - 5);
    world.crash(2);
    define(&mut world, 100, None);
    run_checked(&mut world, NOTICE);
    world.start(2);
    run_checked(&mut world, NOTICE);
    assert_eq!(hours(&world), [10, 10, 10]);
}

#[test]
fn a_budget_evicts_the_oldest_hours_and_repair_does_not_fetch_them_back() {
    let mut world = filled(Some(6));
    world.crash(2);
    run_checked(&mut world, 60);
    assert_eq!(hours(&world), [6, 6, 10]);
    assert_eq!(replica(&world, 1).classes()[1].evicted_before, Some(hour(&world, 5)));
    world.start(2);
    for _ in 0..30 {
        run_checked(&mut world, 1);
        assert_eq!(hours(&world)[..2], [6, 6]);
    }
    assert_eq!(hours(&world), [6, 6, 6]);
    assert!(world.query(0));
}

#[test]
fn a_suspension_does_not_use_up_the_notice_of_a_class() {
    let mut world = filled(None);
    define(&mut world, 3, None);
    run_checked(&mut world, 20);
    suspend(&mut world, 2 * NOTICE);
    run_checked(&mut world, NOTICE / 2);
    assert_eq!(hours(&world), [10, 10, 10]);
    run_checked(&mut world, NOTICE / 2);
    assert_eq!(hours(&world), [4, 4, 4]);
}

#[test]
fn no_budget_evicts_the_last_two_hours() {
    let mut world = filled(Some(0));
    run_checked(&mut world, 60);
    assert_eq!(hours(&world), [2, 2, 2]);
}

#[test]
fn a_node_that_missed_a_larger_budget_cannot_make_others_evict() {
    let mut world = filled(Some(3));
    world.partition(&[0], &[1, 2]);
    let terms = Terms { retention: 100 * Window::LENGTH, budget_bytes: Some(50), archive: None };
    world.inject(&Fault::DefineClass { node: 1, name: "a", terms });
    run_checked(&mut world, 120);
    assert_eq!(hours(&world), [3, 10, 10]);
    world.network.heal();
    run_checked(&mut world, 60);
    assert_eq!(hours(&world), [10, 10, 10]);
}

#[test]
fn a_node_that_takes_a_class_for_new_cannot_skip_the_notice_of_others() {
    let mut world = filled(None);
    world.crash(0);
    world.wipe(0);
    world.start(0);
    world.run_for(Duration::from_micros(1));
    define(&mut world, 100, Some(3));
    run_checked(&mut world, NOTICE - 10);
    assert_eq!(hours(&world), [3, 10, 10]);
    define(&mut world, 100, None);
    run_checked(&mut world, 30);
    assert_eq!(hours(&world), [10, 10, 10]);
}

#[test]
fn an_eviction_from_the_future_is_withdrawn() {
    let mut world = filled(Some(50));
    let class = |world: &World| *Definitions::of(replica(world, 1).policies()).named("a").unwrap();
    let rows = class(&world).eviction(Window(hour(&world, 0).0 + 1_000));
    receive(&mut world, rows.to_vec());
    world.run_for(Duration::from_secs(60));
    assert_eq!((hours(&world), class(&world).kept_from), (vec![10, 10, 10], Window(0)));
}

#[test]
fn nodes_that_lose_a_class_keep_its_segments_and_their_deletions() {
    let mut world = filled(None);
    let class = Definitions::of(replica(&world, 0).policies()).named("a").unwrap().class;
    world.send_input(0, Input::Policy(PolicyRow::new(used_key("t", class), String::new())));
    run_checked(&mut world, 1);
    let (end, tenant, query) = (hour(&world, 9).start(), "t".to_owned(), "{}".to_owned());
    let deletion = Deletion { tenant, query, start: end, end, created: end, node: node(0), is_cancelled: false };
    world.send_input(0, Input::Delete(deletion));
    run_checked(&mut world, 1);
    for index in 0..3 {
        world.host(index).disk.policies.clear();
        restart(&mut world, index);
    }
    run_checked(&mut world, 2 * NOTICE);
    assert_eq!((hours(&world), replica(&world, 0).classes().len()), (vec![10, 10, 10], 1));
    assert_eq!(replica(&world, 1).deletions().rows().count(), 1);
}

fn mesh(count: u16) -> World {
    let (notice, retention, clock_skew_max) =
        (Duration::from_secs(NOTICE), 4 * Window::LENGTH, Duration::from_secs(20));
    let config = Config {
        retention,
        clock_skew_max,
        shorter_retention_after: notice,
        clock_proof: notice,
        ..World::fast_config()
    };
    let mut world = World::new(5, count, &config);
    run_checked(&mut world, 3);
    world
}

/// Returns three nodes with one batch of the class `a` in each of the last ten hours. `mesh.retention` is shorter.
fn filled(budget: Option<u64>) -> World {
    let mut world = mesh(3);
    define(&mut world, 100, budget);
    // Appends alternate between `a` and the default class.
    for append in 0..20 {
        world.append_at(0, 3, hour(&world, append / 2));
    }
    run_checked(&mut world, 1);
    assert_eq!(hours(&world), [10, 10, 10]);
    world
}

fn define(world: &mut World, hours: u32, budget_bytes: Option<u64>) {
    let terms = Terms { retention: hours * Window::LENGTH, budget_bytes, archive: None };
    world.inject(&Fault::DefineClass { node: 0, name: "a", terms });
}

fn policy(world: &mut World, node: u16, removes: bool) {
    world.inject(&Fault::Policy { node, key: 0, removes });
    run_checked(world, 1);
}

fn receive(world: &mut World, rows: Vec<PolicyRow>) {
    world.send_input(0, Input::Message { from: node(1), message: Message::Policies { rows } });
}

fn hour(world: &World, ago: u32) -> Window {
    Window(Window::of(world.hosts[&node(0)].now(world.nanos).timestamp).0 - ago)
}

fn tokens(world: &World) -> Vec<usize> {
    world.indices().map(|index| replica(world, index).policies().with_prefix("token/").count()).collect()
}

/// Returns how many hours of the class `a` each disk has.
fn hours(world: &World) -> Vec<usize> {
    let of = |index| world.hosts[&node(index)].disk.ids().filter(|(id, ..)| id.class() != Class::DEFAULT);
    world.indices().map(|index| of(index).map(|(id, ..)| id.window).collect::<BTreeSet<_>>().len()).collect()
}

/// The notice period in seconds.
const NOTICE: u64 = 120;
