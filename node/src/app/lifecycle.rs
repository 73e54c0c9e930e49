//! The phases at the start and the end of a run, in which the node works but should get no new clients.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The phases of this run, and the problems with following Kubernetes.
#[derive(Default)]
pub(crate) struct Lifecycle {
    /// Cancelled when the node no longer waits for other members before it is ready.
    pub(crate) warm: CancellationToken,
    /// Cancelled when the node is told to stop.
    pub(crate) draining: CancellationToken,
    /// Cancelled when a node that has left should restart and join again.
    pub(crate) rejoin: CancellationToken,
    /// The present problems of each job that asks the API server.
    pub(crate) problems: Mutex<BTreeMap<&'static str, Vec<String>>>,
}

impl Lifecycle {
    /// Replaces the problems of a job, and logs the new ones.
    pub(crate) fn report(&self, job: &'static str, problems: Vec<String>) {
        let before = self.problems.lock().insert(job, problems.clone()).unwrap_or_default();
        problems.iter().filter(|problem| !before.contains(problem)).for_each(|problem| tracing::warn!("{problem}"));
    }
}
