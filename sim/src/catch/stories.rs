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
    let second = Duration::from_secs(1);
    let config = Config { archive_after: Some(second), shorter_retention_after: second, ..World::fast_config() };
    let mut world = World::new(3, 3, &config);
    world.run_for(3 * second);
    let terms = Terms { retention: Window::LENGTH, budget_bytes: None, archive: Some(Window::LENGTH * 12) };
    world.inject(&Fault::DefineClass { node: 0, name: "cold", terms });
    world.run_for(10 * second);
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

const STORIES: [Story; 1] = [Story { bug: Bug::OffloadsUntold, run: a_frozen_host_is_asked }];
