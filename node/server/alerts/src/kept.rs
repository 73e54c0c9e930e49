//! Stores the samples of recording rules as records, so that a chart outlives its logs.
//!
//! The records are in the tenant of the history of alerts, where all releases hide them from clients and erase their quotes.
//! Each figure is a duty of its own. Its state only saves work: a turn compares the stored
//! samples with the logs, and readers take one record for each time.

mod census;
mod chart;
mod figure;
mod filling;
mod sample;
mod tally;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use logmesh_api::alerts::states::GroupStatus;
use logmesh_protocol::retention::Definition;
use logmesh_query::{Deleted, QueryService};
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::policies::Policies;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use self::census::Latest;
pub use self::chart::{Chart, Combine, Wanted};
pub use self::figure::Figure;
use self::filling::Progress;
use crate::duties::{Duties, Evaluate, Turn};
use crate::ruler::{Loaded, Ruler};

/// Writes and reads kept samples.
pub struct Keeper {
    queries: Arc<QueryService>,
    policies: Policies,
    deleted: watch::Receiver<Deleted>,
    /// The setting `alerts.late_max`.
    late_max: Duration,
    permits: Semaphore,
    latest: Mutex<Latest>,
}

impl Keeper {
    /// Returns a keeper, which writes nothing until [`Keeper::run`].
    pub fn new(
        queries: Arc<QueryService>,
        policies: Policies,
        deleted: watch::Receiver<Deleted>,
        late_max: Duration,
    ) -> Self {
        Self { queries, policies, deleted, late_max, permits: Semaphore::new(QUERIES_MAX), latest: Mutex::default() }
    }

    /// Keeps one duty for each figure, as long as the node runs.
    pub async fn run(self: &Arc<Self>, ruler: &Ruler, duties: &Duties) -> Outcome {
        let (mut policies, mut listed) = (self.policies.watch(), None::<Vec<Arc<Loaded>>>);
        loop {
            let groups = ruler.keeping();
            if listed.is_none_or(|listed| !listed.iter().map(Arc::as_ptr).eq(groups.iter().map(Arc::as_ptr))) {
                let figures = BTreeMap::from_iter(groups.iter().flat_map(Figure::all).map(|it| (it.id.clone(), it)));
                let wanted = figures.values().map(|figure| (figure.id.clone(), figure.pace())).collect();
                let keeper = self.clone();
                let evaluate: Evaluate =
                    Arc::new(move |turn| keeper.clone().take_turn(figures[&turn.key].clone(), turn).boxed());
                duties.set(SOURCE, wanted, evaluate);
            }
            listed = Some(groups);
            if policies.changed().await.is_err() {
                return Ok(());
            }
        }
    }

    /// Marks the rules whose samples are not stored as failing. `statuses` are those of `groups`.
    pub async fn add_failures(&self, duties: &Duties, groups: &[Arc<Loaded>], statuses: &mut [GroupStatus]) {
        let ids = Vec::from_iter(groups.iter().flat_map(Figure::all).map(|figure| figure.id));
        if ids.is_empty() {
            return;
        }
        let states = duties.states(SOURCE, ids).await;
        for (group, status) in groups.iter().zip(statuses) {
            for figure in Figure::all(group) {
                let rule = &mut status.rules[figure.index];
                let failure = match self.class() {
                    Some(_) => states.get(&figure.id).and_then(|(_, bytes)| Progress::decode(bytes).failure()),
                    None => Some(NO_CLASS.to_owned()),
                };
                if let Some(failure) = failure.filter(|_| rule.last_error.is_empty()) {
                    (rule.health, rule.last_error) = ("err".to_owned(), failure);
                }
            }
        }
    }

    /// Returns the retention class of samples, if an admin has defined it.
    pub fn class(&self) -> Option<Definition> {
        self.policies.retention().definitions.named(CLASS).copied()
    }

    async fn take_turn(self: Arc<Self>, figure: Figure, turn: Turn) -> Vec<u8> {
        let mut progress = Progress::decode(&turn.state);
        filling::advance(&self, &figure, &mut progress).await;
        serde_json::to_vec(&progress).expect("plain fields can be written as JSON")
    }
}

/// The source of the duties. It is part of messages and saved states.
const SOURCE: &str = "samples";
const CLASS: &str = "samples";
const NO_CLASS: &str =
    "no samples are kept until an admin sets their retention, as with `logmesh retention set samples --keep 400d`";
/// Maximum queries for samples on a node at a time, so that filling leaves room for alerts and people. Further ones wait.
const QUERIES_MAX: usize = 1;
