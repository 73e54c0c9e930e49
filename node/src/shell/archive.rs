//! Performs the state machine's steps on the archive, one at a time. Nothing else waits for them.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use logmesh_bucket::{Bucket, Location, Patience};
use logmesh_protocol::archive::{Outcome, Step};
use logmesh_protocol::deletion::{Deletion, DeletionId};
use logmesh_protocol::query::overlaps;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::Window;
use logmesh_query::archive::{Archive, ArchiveError};
use logmesh_runtime::jobs;
use logmesh_store::object::{ExtentCopy, Object, Summary};
use tracing::warn;

use crate::app::{App, SharedApp};
use crate::archive::keep::{Erase, Keeper};
use crate::archive::objects::{Objects, StepError};
use crate::archive::upkeep::{self, Clean, Erasure};
use crate::snapshot::Snapshot;

/// Starts the job, if the node has an archive.
pub(super) fn start(app: &SharedApp) {
    if let Some(archive) = app.archive.clone() {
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
    /// When the marker was last read, unless a step has failed since.
    checked_at: Option<Instant>,
}

/// A step stays in its channel until it has ended, so it is repeated after a panic.
async fn run(app: &App, archive: &Archive) -> jobs::Outcome {
    let keeper = Keeper::new(app.store.clone(), app.mesh.clone());
    let mut performer = Performer { app, archive, keeper, clean: Default::default(), checked_at: None };
    let (mut steps, mut logged) = (app.mesh.archive_step.subscribe(), String::new());
    loop {
        let step = steps.wait_for(Option::is_some).await?.clone().expect("it is some");
        let outcome = performer.perform(step).await.unwrap_or_else(|error| {
            let is_foreign =
                matches!(error, StepError::Archive(ArchiveError::Unmarked { .. } | ArchiveError::Foreign(_)));
            performer.checked_at = None;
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
        let bucket = self.open(&step).await?.with_patience(PATIENCE);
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
            Step::Save => upkeep::save(&bucket, self.snapshot().await?).await,
        }
    }

    /// Checks the marker. On S3, where requests cost money and nothing is mounted, only deleting records needs a new check.
    async fn open(&mut self, step: &Step) -> Result<Bucket, StepError> {
        let bucket = self.archive.bucket()?;
        let only_adds = matches!(step, Step::Keep(_) | Step::Save);
        let is_recent = self.checked_at.is_some_and(|at| at.elapsed() < CHECKED_FOR);
        if !(only_adds && is_recent && matches!(bucket.location(), Location::S3 { .. })) {
            self.archive.open().await?;
            self.checked_at = Some(Instant::now());
        }
        Ok(bucket)
    }

    async fn snapshot(&self) -> Result<Snapshot, StepError> {
        let settings = self.app.settings.watch().borrow().0.clone();
        let snapshot = self.app.mesh.ask(|replica, _| Snapshot::of(replica, settings)).await.flatten();
        snapshot.ok_or_else(|| StepError::Other("this node does not know all deletions".to_owned()))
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
/// How long a check of the marker counts.
const CHECKED_FOR: Duration = Duration::from_secs(300);
