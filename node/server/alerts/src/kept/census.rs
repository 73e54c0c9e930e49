//! Counts the batches of each hour in the whole mesh, once for all figures of a node. It reads no records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::Clock;
use tokio::time::Instant;

use super::Keeper;

/// The batches that the nodes hold, without their copies. Only new records raise a count.
pub(super) struct Census {
    /// When the count began.
    pub(super) at: Timestamp,
    /// Whether no batch is missing.
    pub(super) is_complete: bool,
    pub(super) batches: BTreeMap<(Class, Window), u64>,
    /// For each of their classes, the first hour of which no deletion had begun before the count.
    pub(super) deleted_before: BTreeMap<Class, Window>,
}

/// The latest census, and when the next one is due.
#[derive(Default)]
pub(super) struct Latest {
    census: Option<Arc<Census>>,
    due: Option<Instant>,
}

impl Keeper {
    /// Returns the latest census. Takes a new one if that is due.
    pub(super) async fn census(&self) -> Option<Arc<Census>> {
        let began = Instant::now();
        {
            let mut latest = self.latest.lock();
            if latest.due.is_some_and(|due| began < due) {
                return latest.census.clone();
            }
            latest.due = Some(began + PAUSE_MIN);
        }
        let census = self.take_census().await.map(Arc::new);
        let pause = (began.elapsed() * REST_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        *self.latest.lock() = Latest { census: census.clone(), due: Some(began + pause) };
        census
    }

    async fn take_census(&self) -> Option<Census> {
        self.queries.refuse_while_looking().ok()?;
        let (at, retention) = (Clock::timestamp(), self.policies.retention());
        let (sources, completeness) = self.queries.coordinator.inventory().await.ok()?;
        let count = move || {
            let mut batches = BTreeMap::new();
            for (segment, copies) in sources {
                let held = copies.iter().fold(SeqSet::new(), |all, (_, held)| all.union(held));
                *batches.entry((segment.class(), segment.window)).or_default() += held.len();
            }
            batches
        };
        let batches = self.queries.run_blocking(count).await.ok()?;
        let classes = BTreeSet::from_iter(batches.keys().map(|(class, _)| *class));
        let deleted_before = classes.into_iter().map(|class| (class, retention.deleted_before(class))).collect();
        Some(Census { at, is_complete: completeness.complete, batches, deleted_before })
    }
}

/// Minimum time between two counts.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// Maximum time between two counts, because a silent node makes one slow.
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// The time between two counts, in multiples of the duration of one.
const REST_FACTOR: u32 = 100;
