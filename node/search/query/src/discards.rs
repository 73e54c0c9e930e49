//! The rules that drop or sample lines, as far as queries must know them.

mod conditions;

use std::sync::Arc;

use logmesh_protocol::time::TimeRange;
use logmesh_runtime::policies::PolicyTable;
use parking_lot::Mutex;

pub use self::conditions::Conditions;

/// A present or former rule that drops or samples.
pub struct Discard {
    /// `None` for all tenants.
    pub tenant: Option<String>,
    /// `None` if they are unknown or secret.
    pub conditions: Option<Conditions>,
    /// Whether it keeps a sample.
    pub samples: bool,
    /// The time of the lines that it can have discarded.
    pub period: TimeRange,
}

/// The rules of the current policies.
#[derive(Default)]
pub(super) struct Discards {
    pub(super) read: Option<fn(&PolicyTable) -> Vec<Discard>>,
    /// The digest of the policies, and their rules.
    known: Mutex<([u8; 16], Arc<[Discard]>)>,
}

impl Discards {
    pub(super) fn of(&self, table: &PolicyTable) -> Arc<[Discard]> {
        let mut known = self.known.lock();
        if let Some(read) = self.read.filter(|_| known.0 != table.digest()) {
            *known = (table.digest(), read(table).into());
        }
        known.1.clone()
    }
}
