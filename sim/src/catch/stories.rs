//! Stories for the planted bugs that random faults hardly ever reach.

use std::time::Duration;

use logmesh_protocol::config::Config;
use logmesh_protocol::planted::{Bug, plant};
use logmesh_protocol::retention::Terms;
use logmesh_protocol::segment::Window;

use crate::spec::Fault;
use crate::world::{World, node};

/// A fixed simulation that reaches one bug.
#[derive(Clone, Copy, Debug)]
pub struct Story {
    bug: Bug,
    run: fn() -> World,
}

impl Story {
    /// Returns the first guarantee that the story violates with its bug. None if it violates one without the bug, too.
    pub fn catch(self) -> Option<String> {
        let is_sound = (self.run)().oracle.broken.is_empty();
        plant(Some(self.bug));
        let broken = (self.run)().oracle.broken;
        plant(None);
        broken.into_iter().next().filter(|_| is_sound)
    }
}

/// Returns the story for a bug. None if random simulations detect it.
pub fn story_of(bug: Bug) -> Option<Story> {
    STORIES.into_iter().find(|story| story.bug == bug)
}

/// Two hosts offload an hour while the third is frozen. It wakes up, and answers before it has noticed anything.
fn a_frozen_host_is_asked() -> World {
    let (mut world, second) = (with_archive(), Duration::from_secs(1));
    world.inject(&Fault::Pause { node: 2, time: 41 * second });
    world.partition(&[2], &[0, 1]);
    let now = Window::of(world.hosts[&node(0)].now(world.nanos).timestamp);
    (0..8).for_each(|_| _ = world.append_at(0, 2, Window(now.0 - 5)));
    world.run_for(40 * second);
    assert!(world.offloaded_count >= 2);
    world.inject(&Fault::HealAll);
    world.hosts.pause(2, world.nanos);
    assert!(world.query(2));
    world
}

/// A host starts from an image that lacks most of its batches. All hosts are asked again and again while it catches up.
fn an_origin_is_rolled_back() -> World {
    let mut world = World::new(1, 3, &World::fast_config());
    for fault in [Fault::TakeImage { node: 0 }, Fault::SwapImage { node: 0 }] {
        world.run_for(Duration::from_secs(3));
        (0..5).for_each(|_| _ = world.append(0, 3));
        world.run_for(Duration::from_secs(3));
        world.inject(&fault);
    }
    world.inject(&Fault::FullDisk { node: 0, is_full: true });
    world.start(0);
    for turn in 0..300 {
        world.query(turn % 3);
        world.run_for(Duration::from_millis(20));
    }
    assert!(world.query(1));
    world
}

/// A host leaves while the copies on both other hosts have undetected damage.
fn a_host_with_the_last_intact_copy_leaves() -> World {
    let mut world = World::new(1, 3, &Config { scrub_period: Duration::from_hours(24), ..World::fast_config() });
    world.run_for(Duration::from_secs(3));
    world.append(0, 3);
    world.run_for(Duration::from_secs(20));
    assert!(world.corrupt(1).is_some() && world.corrupt(2).is_some());
    world.inject(&Fault::Leave { node: 0 });
    world.run_for(Duration::from_secs(30));
    assert!(world.hosts[&node(0)].has_left);
    world
}

/// A host finds a batch damaged whose other copy is on a stopped host, and restarts.
fn a_host_restarts_after_damage() -> World {
    let mut world = World::new(1, 2, &World::fast_config());
    let steps: [fn(&mut World); 6] = [
        |world| _ = world.append(0, 2),
        |world| world.inject(&Fault::Stop { node: 1 }),
        |world| assert!(world.corrupt(0).is_some() && !world.query(0)),
        |world| world.crash(0),
        |world| world.start(0),
        |world| _ = world.query(0),
    ];
    for step in steps {
        world.run_for(Duration::from_secs(5));
        step(&mut world);
    }
    world
}

/// A host accepts a record while it is cut off, and returns without its store.
fn a_host_loses_the_only_copy() -> World {
    let mut world = World::new(1, 3, &World::fast_config());
    let steps: [fn(&mut World); 6] = [
        |world| world.partition(&[0], &[1, 2]),
        |world| _ = world.append(0, 2),
        |world| world.inject(&Fault::LoseStore { node: 0 }),
        |world| world.inject(&Fault::HealAll),
        |world| world.start(0),
        |world| _ = world.query(1),
    ];
    for step in steps {
        world.run_for(Duration::from_secs(10));
        step(&mut world);
    }
    world
}

/// The term of the archive shrinks while a host is down, so its notice period ends long after the objects are gone.
fn a_host_misses_a_shorter_term() -> World {
    let mut world = with_archive();
    let now = Window::of(world.hosts[&node(0)].now(world.nanos).timestamp);
    (0..8).for_each(|_| _ = world.append_at(0, 2, Window(now.0 - 8)));
    world.run_for(Duration::from_secs(60));
    world.crash(2);
    define_cold(&mut world, 4);
    world.run_for(Duration::from_secs(60));
    assert_eq!(world.object_count(), 0);
    world.start(2);
    world.run_for(Duration::from_secs(8));
    if !world.query(2) {
        world.oracle.broken.push("a healthy mesh gives complete answers: one is incomplete".to_owned());
    }
    world
}

/// Records of a finished erasure arrive late, and the disks become too full to erase them.
fn late_records_cannot_be_erased() -> World {
    let mut world = with_archive();
    world.append(0, 3);
    world.inject(&Fault::Delete { node: 0 });
    world.run_for(Duration::from_secs(3));
    assert_eq!(world.erase(0, 0), Ok(()));
    world.run_for(Duration::from_secs(40));
    (0..20).for_each(|_| _ = world.append(0, 3));
    world.run_for(Duration::from_millis(100));
    (0..3).for_each(|node| world.inject(&Fault::FullDisk { node, is_full: true }));
    for _ in 0..10 {
        world.run_for(Duration::from_secs(1));
        world.check_always();
    }
    world
}

/// Returns three hosts with a class that has an archive.
fn with_archive() -> World {
    let (archive_after, shorter_retention_after) = (Some(Duration::from_secs(1)), Duration::from_secs(20));
    let mut world = World::new(3, 3, &Config { archive_after, shorter_retention_after, ..World::fast_config() });
    world.run_for(Duration::from_secs(3));
    define_cold(&mut world, 12);
    world.run_for(Duration::from_secs(10));
    world
}

fn define_cold(world: &mut World, archived_hours: u32) {
    let terms = Terms { retention: Window::LENGTH, budget_bytes: None, archive: Some(Window::LENGTH * archived_hours) };
    world.inject(&Fault::DefineClass { node: 0, name: "cold", terms });
}

const STORIES: [Story; 7] = [
    Story { bug: Bug::QuarantineForgotten, run: a_host_restarts_after_damage },
    Story { bug: Bug::OffloadsUntold, run: a_frozen_host_is_asked },
    Story { bug: Bug::ExpiryUnannounced, run: a_host_misses_a_shorter_term },
    Story { bug: Bug::UncheckedUploaded, run: late_records_cannot_be_erased },
    Story { bug: Bug::RollbackVouched, run: an_origin_is_rolled_back },
    Story { bug: Bug::DamagedCopyConfirmed, run: a_host_with_the_last_intact_copy_leaves },
    Story { bug: Bug::LostStoreUntold, run: a_host_loses_the_only_copy },
];
