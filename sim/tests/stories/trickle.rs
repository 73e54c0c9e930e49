//! Stories about a host that writes a line now and then.

use logmesh_protocol::config::Config;
use logmesh_sim::world::World;

use super::{assert_promises_kept, replica, secs};

#[test]
fn rare_lines_are_sealed_together_when_their_hour_ends() {
    let mut world = World::new(1, 3, &Config { seal_after: secs(60), ..Config::default() });
    let sealed = |world: &World| {
        [0, 1, 2]
            .map(|index| replica(world, index).segments().iter().map(|segment| segment.sealed_batches).sum::<u64>())
    };
    for _ in 0..5 {
        world.run_for(secs(300));
        world.append(0, 2);
    }
    // The simulation begins ten minutes after a full hour.
    world.run_for(secs(1_490));
    assert_eq!(sealed(&world), [0; 3]);
    world.run_for(secs(30));
    assert_eq!(sealed(&world), [5; 3]);
    assert_promises_kept(world);
}
