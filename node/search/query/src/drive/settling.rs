//! Lets a query wait briefly while the news of a start or a stop spreads, because its answer would be incomplete meanwhile.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::query::Query;
use logmesh_runtime::clock::Clock;

/// The waits of one query.
pub(super) struct Settling {
    /// The nodes that have answered the last survey, each with the digest of its member table.
    pub(super) tables: BTreeMap<NodeId, [u8; 16]>,
    /// The digest of the member table at the end of the last survey, or at the start of the query.
    planned: [u8; 16],
    pause: Duration,
    began: Instant,
}

impl Settling {
    pub(super) fn new(query: &Query) -> Self {
        Self { tables: BTreeMap::new(), planned: query.table().digest(), pause: PAUSE_MIN, began: Instant::now() }
    }

    /// Returns the pause before a new plan, or `None` if the query should go on. `surveyed` is the duration of the survey.
    pub(super) fn pause(&mut self, query: &Query, surveyed: Duration) -> Option<Duration> {
        // A node that was asked and is slow or silent would be so in the next survey, too, unless it has restarted meanwhile.
        let table = query.table();
        let has_changed = std::mem::replace(&mut self.planned, table.digest()) != table.digest();
        let has_waited = !has_changed && (surveyed >= SURVEY_QUICK_MAX || !query.slow().is_empty());
        let now = Clock::timestamp().as_nanos().unsigned_abs() / 1_000_000_000;
        // The incarnation is about the time of the last start.
        let is_starting = |row: &MemberRow| row.mark.is_none() && row.incarnation.abs_diff(now) <= START_SECONDS_MAX;
        let is_settled = self.tables.values().all(|digest| *digest == table.digest())
            && (has_waited || !table.members().any(|row| !self.tables.contains_key(&row.node) && is_starting(row)));
        let pause =
            Some(self.pause).filter(|pause| !is_settled && *pause <= PAUSE_MAX && self.began.elapsed() < WAIT_MAX)?;
        self.pause *= 2;
        Some(pause)
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The pauses double up to this length, so they add up to about 1.5 seconds.
const PAUSE_MAX: Duration = Duration::from_millis(800);
/// Age of a query after which it plans no more for this reason. A silent node makes each survey take seconds.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Maximum duration of a survey that has waited for no node.
const SURVEY_QUICK_MAX: Duration = Duration::from_secs(1);
/// Time after its start within which gossip reports a node as up. A guess.
const START_SECONDS_MAX: u64 = 4;
