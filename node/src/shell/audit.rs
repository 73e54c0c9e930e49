//! Stores the audit trail in the background.

use std::time::Duration;

use futures::FutureExt;
use logmesh_query::Deleted;
use logmesh_runtime::jobs::Jobs;
use logmesh_runtime::mesh::{Mesh, NodeState};
use logmesh_runtime::policies::Policies;
use logmesh_runtime::recorder::{AUDIT_TENANT, RecordWriter, Recorder};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The job that stores the audit trail.
pub(super) struct AuditTrail {
    pub(super) recorder: Recorder,
    end: CancellationToken,
    writer: JoinHandle<()>,
}

impl AuditTrail {
    /// Starts the job for the node called `name`.
    pub(super) fn start(
        jobs: &Jobs,
        name: String,
        mesh: Mesh,
        policies: Policies,
        (state, deleted): (watch::Receiver<NodeState>, watch::Receiver<Deleted>),
    ) -> Self {
        let ((recorder, queue), end) = (Recorder::new(QUEUED_MAX), CancellationToken::new());
        // People search for a deleted text to see that it is gone.
        let blank = move |line: &mut String| {
            let masks = deleted.borrow().masks.clone();
            masks.texts.blank_own(AUDIT_TENANT, line);
        };
        let (tenant, blank) = (AUDIT_TENANT, Box::new(blank));
        let writer = RecordWriter { tenant, name, pause, end: end.clone(), mesh, policies, state, blank: Some(blank) };
        let writer = jobs.spawn("audit", (writer, queue), |(writer, queue)| writer.run(queue).map(Ok).boxed());
        Self { recorder, end, writer }
    }

    /// Stores the queued records. Later ones go to the node's log.
    pub(super) async fn finish(&mut self) {
        self.end.cancel();
        let _ = timeout(FINISH_MAX, &mut self.writer).await;
    }
}

/// Lets the records of a second share one batch and one fsync, unless the queue fills quickly.
fn pause(records: u32) -> Duration {
    Duration::from_millis(if records < 100 { 1000 } else { 200 })
}

/// Maximum queued records. Each has at most 7 kB, apart from long queries, which the recorder limits.
const QUEUED_MAX: usize = 4096;
/// Maximum time by which a blocked disk delays the stop of the node.
const FINISH_MAX: Duration = Duration::from_secs(2);
