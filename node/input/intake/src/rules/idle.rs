//! Notices rules that drop records and have matched none for days.
//!
//! Stored logs cannot show that, because a rule that works leaves none. So each such rule has a *mark*: a policy with a time
//! at which it was added or has matched on any node or forwarder.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::policies::PolicyTable;
use parking_lot::Mutex;

/// The rules that have recently matched on this node or its forwarders, by their [`id`].
#[derive(Debug, Default)]
pub(crate) struct Matches(Mutex<BTreeMap<String, Timestamp>>);

impl Matches {
    /// Notes that an existing rule has matched.
    pub(crate) fn add(&self, id: &str, now: Timestamp) {
        self.0.lock().insert(id.to_owned(), now);
    }

    /// Returns the ids of the rules that have matched within [`RECENT`].
    pub(crate) fn recent(&self, now: Timestamp) -> Vec<String> {
        let mut matches = self.0.lock();
        matches.retain(|_, time| now < time.saturating_add(RECENT));
        matches.keys().cloned().collect()
    }
}

/// Returns a short id for the name of a rule. The copy that a forwarder gets for its default tenant has the same one.
pub(crate) fn id(name: &str) -> String {
    blake3::hash(name.trim_end_matches(super::COPY_SUFFIX).as_bytes()).to_hex()[..ID_DIGITS].to_owned()
}

/// Returns the key of a rule's mark.
pub fn key(name: &str) -> String {
    format!("{PREFIX}{}", id(name))
}

/// Returns the value of a mark.
pub fn mark(now: Timestamp) -> String {
    now.as_nanos().to_string()
}

/// Tells whether a rule needs a new mark. A mark from the future has a wrong time.
pub fn is_due(table: &PolicyTable, name: &str, has_matched: bool, now: Timestamp) -> bool {
    let is_current = |time: Timestamp| (now.saturating_sub(RENEWAL)..now.saturating_add(RENEWAL)).contains(&time);
    marked(table, name).is_none_or(|time| has_matched && !is_current(time))
}

/// Returns for how many whole days a rule has matched nothing, if these are at least `DAYS_MIN`.
pub fn days(table: &PolicyTable, name: &str, now: Timestamp) -> Option<u64> {
    let idle = TimeRange { start: marked(table, name)?.saturating_add(RENEWAL), end: now };
    Some(Duration::from_nanos(idle.nanos()).as_secs() / DAY_SECONDS).filter(|days| *days >= DAYS_MIN)
}

fn marked(table: &PolicyTable, name: &str) -> Option<Timestamp> {
    table.get(&key(name))?.parse().ok().map(Timestamp::from_nanos)
}

/// The beginning of the keys of marks.
const PREFIX: &str = logmesh_runtime::policies::kinds::Kind::RuleMark.prefix();
/// The age at which a match renews a mark. Each renewal is a change of the policies on all nodes.
const RENEWAL: Duration = Duration::from_hours(6);
/// How long a node remembers a match, so that a forwarder can report it after a pause.
const RECENT: Duration = Duration::from_hours(1);
/// Minimum days without a match that are reported. More than a weekend.
const DAYS_MIN: u64 = 3;
const DAY_SECONDS: u64 = 86_400;
/// The ids of all rules of a mesh must fit into the report of a forwarder.
const ID_DIGITS: usize = 12;
