//! Performs the state machine's steps on the archive, one at a time. Nothing else waits for them.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use logmesh_bucket::{Bucket, Patience};
use logmesh_protocol::archive::{Outcome, Reading, Step};
use logmesh_protocol::deletion::{Deletion, DeletionId};
use logmesh_protocol::query::overlaps;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::Window;
use logmesh_query::archive::{Archive, ArchiveError};
use logmesh_runtime::jobs;
use logmesh_store::object::{ExtentCopy, Object, Summary};
use tracing::warn;

use super::catch_up;
use crate::app::{App, SharedApp};
use crate::archive::keep::{Erase, Keeper};
use crate::archive::objects::{Objects, StepError};
use crate::archive::states;
use crate::archive::upkeep::{self, Clean, Erasure};
use crate::transfer::{merge_states, save_state};

/// Starts the jobs, if the node has an archive.
pub(super) fn start(app: &SharedApp) {
    if let Some(archive) = app.archive.clone() {
        let state = (app.clone(), archive.clone());
        app.jobs.spawn("archive-reader", state, |(app, archive)| catch_up::run(app, archive).boxed());
        app.jobs.spawn("archive", (app.clone(), archive), |(app, archive)| run(app, archive).boxed());
    }
}

/// What the steps remember.
struct Performer<'a> {
    app: &'a App,
    archive: &'a Archive,
    keeper: Keeper,
    /// The erasures of the last such step, and the objects without their records.
    clean: (Vec<DeletionId>, Clean),
}

/// A step stays in its channel until it has ended, so it is repeated after a panic.
async fn run(app: &App, archive: &Archive) -> jobs::Outcome {
    let keeper = Keeper::new(app.store.clone(), app.mesh.clone());
    let mut performer = Performer { app, archive, keeper, clean: Default::default() };
    let (mut steps, mut logged) = (app.mesh.archive_step.subscribe(), String::new());
    loop {
        let step = steps.wait_for(Option::is_some).await?.clone().expect("it is some");
        let outcome = performer.perform(step).await.unwrap_or_else(|error| {
            let is_foreign = matches!(
                error,
                StepError::Archive(ArchiveError::Unmarked { .. } | ArchiveError::Foreign(_) | ArchiveError::Taken(_))
            );
            Outcome::Failed { reason: error.to_string(), is_foreign }
        });
        if let Outcome::Failed { reason, .. } = &outcome
            && std::mem::replace(&mut logged, reason.clone()) != *reason
        {
            warn!(error = reason, "work on the archive has failed; this node keeps its copies and tries again");
        }
        app.mesh.archive_step.send_replace(None);
        app.mesh.tell(Input::Archived(outcome)).await;
    }
}

impl Performer<'_> {
    async fn perform(&mut self, step: Step) -> Result<Outcome, StepError> {
        let bucket = self.open(&step).await?;
        let (objects, catalog) = (Objects { bucket: &bucket, metrics: &self.app.metrics }, &self.archive.catalog);
        match step {
            Step::Check => Ok(Outcome::Done),
            Step::Keep(keep) => {
                let (window, rows) = (keep.hour.window, erasures_within(self.app, keep.hour.window).await?);
                // An object can have returned since the erasure, which notices missing ones reliably only in the register.
                if !keep.verify.is_empty() && !rows.is_empty() {
                    upkeep::erase_intact(objects, catalog, &erasure(self.app, window..=window, &rows)?).await?;
                }
                self.keeper.keep(objects, self.archive, &keep, erase_extents(self.app, &rows)?).await
            }
            Step::Expire(firsts) => {
                upkeep::expire(objects, &firsts).await?;
                let retention = self.app.policies.retention();
                let is_wanted = retention.definitions.iter().any(|(_, class)| class.wanted.archive.is_some());
                Ok(if is_wanted || upkeep::has_objects(&bucket).await? { Outcome::Done } else { Outcome::Emptied })
            }
            Step::Erase { from, to, erasures } => {
                let ids: Vec<_> = erasures.iter().map(Deletion::id).collect();
                if self.clean.0 != ids {
                    self.clean = (ids, Clean::new());
                }
                let erasure = erasure(self.app, from..=to, &erasures)?;
                let expected =
                    self.app.mesh.ask(|replica, _| replica.expected_in_archive()).await.ok_or_else(stopping)?;
                upkeep::erase(objects, catalog, &erasure, &mut self.clean.1, expected).await
            }
            Step::Save => save_state(self.app, &bucket).await.map(|()| Outcome::Done),
        }
    }

    /// Checks the marker, and compares the archive's states with this node's. An archive without any gets one before its records.
    async fn open(&self, step: &Step) -> Result<Bucket, StepError> {
        let Self { app, archive, .. } = *self;
        let bucket = archive.open_to_change().await?.with_patience(PATIENCE);
        let stamps = states::list(&bucket).await?;
        if stamps.is_empty() && matches!(step, Step::Keep(_) | Step::Check) {
            save_state(app, &bucket).await?;
        }
        // A virtual machine can return to an earlier moment without a start of the node.
        if merge_states(app, archive, &bucket, &stamps).await? {
            app.mesh.tell(Input::ArchiveRead { id: archive.id().unwrap_or_default(), reading: Reading::States }).await;
            if let Step::Expire(_) = step {
                return Err(StepError::Other("the archive had a later state than this node".to_owned()));
            }
        }
        Ok(bucket)
    }
}

fn erasure(app: &App, windows: RangeInclusive<Window>, rows: &[Deletion]) -> Result<Erasure, StepError> {
    let ids: Vec<_> = rows.iter().map(Deletion::id).collect();
    let eraser = app.deleted.borrow().masks.eraser(&ids).map_err(StepError::Other)?;
    let rewrite = move |object: &Object| {
        let may_cover = |it: &Summary| it.tenants.iter().any(|tenant| eraser.may_cover(tenant, it.first, it.last));
        object.erase(&may_cover, &|tenant, labels, record| eraser.covers(tenant, labels, record))
    };
    Ok(Erasure { windows, ranges: rows.iter().map(Deletion::reach).collect(), rewrite: Arc::new(rewrite) })
}

async fn erasures_within(app: &App, window: Window) -> Result<Vec<Deletion>, StepError> {
    let rows = app.mesh.ask(move |replica, _| {
        let rows = replica.deletions().rows().filter(|row| row.is_erasure() && overlaps(window, &row.reach()));
        rows.cloned().collect()
    });
    rows.await.ok_or_else(stopping)
}

/// Returns the function that applies erasures to an extent.
fn erase_extents(app: &App, rows: &[Deletion]) -> Result<Box<Erase>, StepError> {
    let ids: Vec<_> = rows.iter().map(Deletion::id).collect();
    let eraser = app.deleted.borrow().masks.eraser(&ids).map_err(StepError::Other)?;
    Ok(Box::new(move |extent: &ExtentCopy| {
        let may_cover = |it: Summary| it.tenants.iter().any(|tenant| eraser.may_cover(tenant, it.first, it.last));
        match !ids.is_empty() && may_cover(extent.summary()?) {
            true => extent.erase(&|tenant, labels, record| eraser.covers(tenant, labels, record)),
            false => Ok(None),
        }
    }))
}

fn stopping() -> StepError {
    StepError::Other("this node is stopping".to_owned())
}

/// The state machine repeats a step that has failed, and shows the failure meanwhile. So requests are not retried for long.
const PATIENCE: Patience = Patience { retry_for: Duration::from_secs(5), ..Patience::PATIENT };
