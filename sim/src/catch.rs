//! Plants a bug in the state machine and counts the random simulations until one detects it. This proves that the
//! checks work.

use std::ops::Range;

use logmesh_protocol::planted::{self, Bug};

pub use self::stories::{Story, story_of};
use crate::{swarm, trial};

mod stories;

/// A detected bug.
#[derive(Clone, Debug)]
pub struct Caught {
    /// Number of seeds that were tried, including the one that detected the bug.
    pub seeds: u64,
    /// The seed that detected the bug.
    pub seed: u64,
    /// Description of the violated guarantee.
    pub promise: String,
}

/// Runs one simulation per seed with a planted bug, until one of them violates a guarantee. Ignores seeds that violate
/// a guarantee even without the bug. The bug is planted only in the current thread.
pub fn catch(bug: Bug, seeds: Range<u64>) -> Option<Caught> {
    let first = seeds.start;
    let mut caught = seeds.filter_map(|seed| {
        let promise = broken(Some(bug), seed)?;
        broken(None, seed).is_none().then_some(Caught { seeds: seed - first + 1, seed, promise })
    });
    caught.next()
}

/// Returns the first guarantee that the simulation of `seed` violates.
fn broken(bug: Option<Bug>, seed: u64) -> Option<String> {
    planted::plant(bug);
    let broken = trial::run(&swarm::draw(seed), false).broken;
    planted::plant(None);
    broken.into_iter().next()
}
