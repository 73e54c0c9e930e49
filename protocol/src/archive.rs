//! The archive: one copy of old records outside the mesh. This module has what a node exchanges with the code that talks to
//! the bucket. `replica/on_archive.rs` and `replica/on_upkeep.rs` decide.
//!
//! A class with an archive keeps its records for the whole [life](crate::retention::Terms::life), and nodes replicate them
//! as before. But a node may *offload* a segment: drop it, although it has not expired. It does so only after
//!
//! 1. it has itself read back objects with all batches of the segment, and checked their hashes, and
//! 2. the live nodes have an entry for the hour in the *register*, which says how many batches the archive has of it.
//!
//! A query scans the nodes first, and then the hours in the registers of the coordinator and of those nodes. So it finds each
//! batch in one of the two places, and notices when the archive has lost objects. A wrong clock can offload early, but cannot
//! hide records.
//!
//! A node's copy of these policies can be older than the archive, after a restore or when its disk was rolled back. So the node
//! relies on it only as far as it has compared the two since its start ([`Reading`]).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::deletion::Deletion;
use crate::policy::PolicyTable;
use crate::segment::{Class, SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::Timestamp;

mod register;
mod role;
mod rows;

pub use self::register::register_digest;
pub use self::role::{Role, is_same_archive};
pub use self::rows::{EMPTY_KEY, ID_KEY, PREFIX, RESTORING_KEY, SAVED_HOURS_KEY, SAVED_KEY};
pub(crate) use self::rows::{Expiry, Progress, Rows};

/// One window of one retention class. Each object belongs to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hour {
    /// The class.
    pub class: Class,
    /// The window.
    pub window: Window,
}

/// Some batches of some segments.
pub type Batches = BTreeMap<SegmentId, SeqSet>;

/// Some windows of some classes.
pub type Hours = BTreeMap<Class, SeqSet>;

/// The hours that a query must read from the archive, after the nodes have scanned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offloaded {
    /// The hours in order, each with the least number of distinct batches that its objects must have.
    pub hours: Vec<(Hour, u64)>,
    /// False if a peer that has just returned knows other policies. Hours may be missing then.
    pub is_informed: bool,
}

/// How far a node has caught up with the archive since its start, and since the mesh has got its id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reading {
    /// Its terms and deletions may be outdated, so it does not change the archive, and postpones deleting records.
    #[default]
    Nothing,
    /// It has merged the states that the mesh has saved in the archive. The register may still lack hours.
    States,
    /// The register also has each hour of which the archive has batches that no node has.
    Hours,
}

/// The batches that the objects of an hour must have, as far as one node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// Their least number, from the register.
    pub count: u64,
    /// Batches of this node that the last listing had.
    pub listed: Batches,
}

/// The first and the last window in which the archive lacks objects that an erasure must search. `None` if it lacks none.
pub type Lacking = Option<RangeInclusive<Window>>;

/// Work on the bucket. Each step begins with checking that the location is the archive of this mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Do nothing but that check.
    Check,
    /// Complete an hour, and verify it.
    Keep(Keep),
    /// Delete the objects of each class before its window.
    Expire(Vec<(Class, Window)>),
    /// Replace the objects that have records of the erasures, hour by hour. The step may end after any hour.
    Erase {
        /// The first window to look at.
        from: Window,
        /// The last one.
        to: Window,
        /// The erasures.
        erasures: Vec<Deletion>,
    },
    /// Save the deletions, policies and settings.
    Save,
}

/// Lists the objects of an hour, adds at most one, and reads some back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keep {
    /// The hour.
    pub hour: Hour,
    /// Batches to upload, unless an intact object has them.
    pub upload: Batches,
    /// Batches whose objects must be read back, if there are any.
    pub verify: Batches,
    /// The hour's entry in the register. It has no batches if there is none.
    pub registered: Registered,
}

/// The entry of an hour in the register.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Registered {
    /// The least number of distinct batches that the objects of the hour have.
    pub batches: u64,
    /// The second since 1970 in which they were counted.
    pub second: i64,
}

/// The result of a [`Step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The step is done.
    Done,
    /// The result of [`Step::Keep`].
    Kept {
        /// All batches of the hour, according to the objects that are not known to be damaged.
        listed: Batches,
        /// The batches in objects that this step has read whole, and whose hashes are right.
        verified: Batches,
    },
    /// [`Step::Expire`] is done, and no object is left.
    Emptied,
    /// [`Step::Erase`] has ended before this window.
    ErasedBefore(Window),
    /// [`Step::Erase`] has searched the objects that exist, but has not found all [`Expected`] batches.
    ErasedExcept {
        /// The windows that lack objects, in order.
        lacking: Vec<Window>,
        /// The window before which the step has ended, unless it is done.
        next: Option<Window>,
    },
    /// The step has failed, perhaps after a part of its work.
    Failed {
        /// A sentence for operators.
        reason: String,
        /// Whether the location is not, or no longer, the archive of this mesh.
        is_foreign: bool,
    },
}

/// How far the records of an erasure have left the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ArchiveErasure {
    /// Objects may have them.
    Pending,
    /// All objects were rewritten, but a node that has not confirmed the erasure may still upload some.
    Rewritten,
    /// The objects that exist do not have them, but missing ones may. Their hours are searched again until they are back.
    Lacking,
    /// No object has them.
    Clean,
    /// The mesh has no archive, or an empty one that no class uses.
    NoArchive,
}

impl Offloaded {
    /// Adds the hours that other nodes know. Nothing is known about the batches of those that are new.
    pub fn include(&mut self, told: &Hours) {
        let mut all = BTreeMap::new();
        for (class, windows) in told {
            all.extend(windows.iter().map(|window| (Hour { class: *class, window: Window(window) }, 0)));
        }
        all.extend(self.hours.drain(..));
        self.hours.extend(all);
    }
}

impl Registered {
    pub(crate) fn new(batches: u64, now: Timestamp) -> Self {
        Self { batches, second: now.as_nanos().div_euclid(SECOND_NANOS) }
    }

    /// Tells whether a batch that was accepted at this time is too late to be one of the counted ones. While the archive lacks
    /// some of those, it must not get such a batch, which would make up their number.
    pub fn precedes(self, accepted: Timestamp) -> bool {
        self.second < accepted.as_nanos().div_euclid(SECOND_NANOS)
    }
}

impl Expected {
    /// Tells whether objects with these batches are all objects of the hour.
    pub fn is_met(&self, found: &Batches) -> bool {
        let has = |(id, seqs): (&SegmentId, &SeqSet)| found.get(id).is_some_and(|found| found.is_superset(seqs));
        found.values().map(SeqSet::len).sum::<u64>() >= self.count && self.listed.iter().all(has)
    }
}

impl Hour {
    /// Returns the hour of a segment.
    pub fn of(segment: &SegmentId) -> Self {
        Self { class: segment.class(), window: segment.window }
    }
}

/// Returns the register in a table of policies: the least number of distinct batches that the objects of each hour have.
pub fn registered(table: &PolicyTable) -> Vec<(Hour, u64)> {
    let mut register = register::Register::default();
    register.adopt(table);
    register.between(Window(0), Window(u32::MAX)).collect()
}

/// The size of sealed batches for which their origin uploads an object before their hour is over. With the extent that
/// exceeds it, they fit into one object.
pub const UPLOAD_BYTES: u64 = 56 << 20;
const SECOND_NANOS: i64 = 1_000_000_000;
