//! Measures segments for the disk budgets of retention classes, and logs what the classes delete.

use std::time::Duration;

use logmesh_protocol::replica::{ClassStatus, Input};
use logmesh_protocol::segment::SegmentId;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::policies::retention::is_far_exceeded;
use logmesh_settings::config::{show_duration, show_size};
use logmesh_store::Store;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use crate::app::SharedApp;

/// Runs as long as the node. Measures even without classes, because operators choose a budget by the size.
pub(super) async fn watch(app: &SharedApp) -> Outcome {
    let mut before = Vec::new();
    loop {
        sleep(MEASURE_EVERY).await;
        let segments = app.mesh.ask(|replica, _| replica.unmeasured().collect::<Vec<_>>()).await;
        for (segment, batches) in segments.ok_or_else(Failure::no_state_machine)? {
            let store = app.store.clone();
            if let Some(bytes) = spawn_blocking(move || measure(&store, &segment)).await? {
                app.mesh.tell(Input::Measured { segment, batches, bytes }).await;
            }
        }
        if app.policies.retention().definitions.iter().next().is_none() {
            continue;
        }
        let classes = app.mesh.ask(|replica, _| replica.classes()).await.ok_or_else(Failure::no_state_machine)?;
        classes.iter().for_each(|class| log_changes(class, &before));
        before = classes;
    }
}

/// Returns none if the segment cannot be read now. The next round tries again.
fn measure(store: &Store, segment: &SegmentId) -> Option<u64> {
    Some(store.extents(segment).ok()?.iter().map(|extent| extent.bytes).sum())
}

/// Logs each eviction once, and narrower terms or an excess every hour of their notice period.
fn log_changes(class: &ClassStatus, before: &[ClassStatus]) {
    let before = before.iter().find(|before| before.name == class.name);
    let notice =
        |class: &ClassStatus| class.pending.map(|pending| (pending.terms, pending.after.as_secs().div_ceil(3_600)));
    if let Some((terms, after_hours)) = notice(class).filter(|now| before.and_then(notice) != Some(*now)) {
        let (retention, budget) = (show_duration(terms.retention), terms.budget_bytes.map(show_size));
        let bytes = class.pending.map(|pending| pending.deleted_bytes);
        let archive = terms.archive.map(show_duration);
        warn!(
            class = class.name,
            retention, budget, archive, after_hours, bytes, "a retention class will keep less data"
        );
    }
    let excess = |class: &ClassStatus| {
        let excess = class.excess.filter(|_| is_far_exceeded(class))?;
        Some(excess.notice.map(|left| left.as_secs().div_ceil(3_600)))
    };
    if let Some(after_hours) = excess(class).filter(|now| before.and_then(excess) != Some(*now)) {
        let bytes = class.excess.map(|excess| excess.bytes);
        warn!(class = class.name, bytes, after_hours, "this node exceeds a disk budget; see `logmesh retention list`");
    }
    if before.is_some_and(|before| before.evicted_before < class.evicted_before) {
        warn!(class = class.name, "a retention class exceeds its disk budget; its oldest hours are deleted");
    }
}

const MEASURE_EVERY: Duration = Duration::from_secs(3);
