//! Knows when a node holds records: after its start, until it knows the rules of its mesh, and between `logmesh join` and its restart.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::recorder::RESERVED_TENANTS;
use logmesh_store::Store;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Held;

/// The held records of one run of a node.
pub struct Holds {
    /// Whether the node must hide from its peers until it knows that they have no rules which its stored logs have not passed.
    pub must_hide: bool,
    at_start: Option<Arc<Held>>,
    /// Only the next run releases these records.
    after_join: Arc<Held>,
    joining_file: PathBuf,
    look: Mutex<Look>,
}

/// The latest look for [`Holds::JOINING_FILE`].
struct Look {
    is_found: bool,
    until: Instant,
}

impl Holds {
    /// The file that `logmesh join` puts into the data directory when it has checked the stored logs. The release removes it.
    pub const JOINING_FILE: &str = "node.joining";
    /// Maximum time for which a running node overlooks that file.
    pub const NOTICED_AFTER: Duration = Duration::from_millis(100);

    /// Takes over the held records of earlier runs. A node that `is_new` or is joining holds further ones, after its deliveries
    /// have waited for the rules for `wait`. Blocks.
    pub fn open(data: &Path, store: &Store, is_new: bool, wait: Duration) -> Self {
        let joining_file = data.join(Self::JOINING_FILE);
        let at_start = Held::open(store, is_new || joining_file.exists(), wait).map(Arc::new);
        let has_records = at_start.as_ref().map(|held| held.has_records.clone()).unwrap_or_default();
        let look = Mutex::new(Look { is_found: false, until: Instant::now() });
        Self { must_hide: false, at_start, after_join: Arc::new(Held::empty(has_records)), joining_file, look }
    }

    /// Tells whether a node has always been alone, and has stored logs that `logmesh join` has not checked. Blocks.
    pub fn are_logs_unchecked(&self, store: &Store, replica: &Replica) -> bool {
        let always = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };
        let is_reserved = |tenant: &String| RESERVED_TENANTS.contains(&tenant.as_str());
        let has_logs = |segment| !store.all_tenants(always, segment).is_ok_and(|all| all.iter().all(is_reserved));
        replica.members_table().rows().count() <= 1
            && !self.joining_file.exists()
            && replica.holdings().iter().any(|(segment, ..)| has_logs(segment))
    }

    /// Returns whether acknowledged records are missing in all answers.
    pub fn watch(&self) -> watch::Receiver<bool> {
        self.after_join.has_records.subscribe()
    }

    /// Returns the held records until they are released.
    pub fn current(&self) -> Option<&Arc<Held>> {
        let unreleased = self.at_start.as_ref().filter(|held| !held.released.is_cancelled());
        let has_records = || *self.after_join.has_records.borrow();
        unreleased.or_else(|| (has_records() || self.is_joining()).then_some(&self.after_join))
    }

    /// Removes [`Holds::JOINING_FILE`]. Blocks.
    pub(super) fn end_joining(&self) -> io::Result<()> {
        match std::fs::remove_file(&self.joining_file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn is_joining(&self) -> bool {
        let (mut look, now) = (self.look.lock(), Instant::now());
        if now >= look.until {
            *look = Look { is_found: self.joining_file.exists(), until: now + Self::NOTICED_AFTER };
        }
        look.is_found
    }
}
