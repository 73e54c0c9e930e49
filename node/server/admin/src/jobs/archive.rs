//! Performs the state machine's steps on the archive, one at a time. Nothing else waits for them.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use logmesh_bucket::{Bucket, Patience};
use logmesh_protocol::archive::{Outcome, Reading, Step};
use logmesh_protocol::deletion::{Deletion, DeletionId};
use logmesh_protocol::query::overlaps;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::Window;
use logmesh_query::archive::{Archive, ArchiveError};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs;
use logmesh_store::object::{ExtentCopy, Object};
use tokio::time::sleep;
use tracing::warn;

use super::catch_up;
use crate::archive::erased_states;
use crate::archive::keep::{Erase, Keeper};
use crate::archive::late::{Uninformed, is_informed};
use crate::archive::objects::{Objects, StepError};
use crate::archive::states;
use crate::archive::upkeep::{self, Clean, Erasure};
use crate::services::Services;
use crate::transfer::{merge_states, save_state};

/// Starts the jobs, if the node has an archive.
pub fn start(services: &Arc<Services>) {
    if let Some(archive) = services.archive.clone() {
        let state = (services.clone(), archive.clone());
        services.jobs.spawn("archive-reader", state, |(services, archive)| catch_up::run(services, archive).boxed());
        services
            .jobs
            .spawn("archive", (services.clone(), archive), |(services, archive)| run(services, archive).boxed());
    }
}

/// What the steps remember.
struct Performer<'a> {
    services: &'a Services,
    archive: &'a Archive,
    keeper: Keeper,
    /// The erasures of the last such step, and the objects without their records.
    clean: (Vec<DeletionId>, Clean),
    uninformed: Option<Uninformed>,
    /// When the last upload began, or the job.
    uploaded_at: Instant,
}

/// A step stays in its channel until it has ended, so it is repeated after a panic.
async fn run(services: &Services, archive: &Archive) -> jobs::Outcome {
    let keeper = Keeper::new(services.store.clone(), services.mesh.clone());
    let (uninformed, uploaded_at) = (Uninformed::read(&services.store), Instant::now());
    let mut performer = Performer { services, archive, keeper, clean: Default::default(), uninformed, uploaded_at };
    let (mut steps, mut logged, mut logged_search) =
        (services.mesh.archive_step.subscribe(), String::new(), String::new());
    loop {
        if let Err(error) = performer.search_own_uploads().await
            && std::mem::replace(&mut logged_search, error.to_string()) != logged_search
        {
            warn!(%error, "cannot erase from the objects that this node has uploaded");
        }
        let next = async { steps.wait_for(Option::is_some).await.map(|step| step.clone().expect("it is some")) };
        let step = tokio::select! {
            step = next => step?,
            () = sleep(SEARCH_PAUSE), if performer.uninformed.is_some() => continue,
        };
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
        services.mesh.archive_step.send_replace(None);
        services.mesh.tell(Input::Archived(outcome)).await;
    }
}

impl Performer<'_> {
    async fn perform(&mut self, step: Step) -> Result<Outcome, StepError> {
        let bucket = self.open(&step).await?;
        self.note_upload(&step).await?;
        let (objects, catalog) = (Objects { bucket: &bucket, metrics: &self.services.metrics }, &self.archive.catalog);
        match step {
            Step::Check => Ok(Outcome::Done),
            Step::Keep(keep) => {
                let (window, rows) = (keep.hour.window, erasures_within(self.services, keep.hour.window).await?);
                // An object can have returned since the erasure, which notices missing ones reliably only in the register.
                if !keep.verify.is_empty() && !rows.is_empty() {
                    upkeep::erase_intact(objects, catalog, &erasure(self.services, window..=window, &rows)?).await?;
                }
                self.keeper.keep(objects, self.archive, &keep, erase_extents(self.services, &rows)?).await
            }
            Step::Expire(firsts) => {
                upkeep::expire(objects, &self.services.policies, &firsts).await?;
                let retention = self.services.policies.retention();
                let is_wanted = retention.definitions.iter().any(|(_, class)| class.wanted.archive.is_some());
                Ok(if is_wanted || upkeep::has_objects(&bucket).await? { Outcome::Done } else { Outcome::Emptied })
            }
            Step::Erase { from, to, erasures } => {
                let ids: Vec<_> = erasures.iter().map(Deletion::id).collect();
                if self.clean.0 != ids {
                    self.clean = (ids, Clean::new());
                }
                let erasure = erasure(self.services, from..=to, &erasures)?;
                let expected =
                    self.services.mesh.ask(|replica, _| replica.expected_in_archive()).await.ok_or_else(stopping)?;
                let outcome = upkeep::erase(objects, catalog, &erasure, &mut self.clean.1, expected).await?;
                let is_last = matches!(outcome, Outcome::Done | Outcome::ErasedExcept { next: None, .. });
                let unreadable = if is_last { erase_states(self.services, &bucket).await? } else { None };
                unreadable.map_or(Ok(outcome), Err)
            }
            Step::Save => {
                save_state(self.services, &bucket).await?;
                erase_states(self.services, &bucket).await.map(|_| Outcome::Done)
            }
        }
    }

    /// Remembers the hour of a step that uploads, unless the mesh has no other node. A node notices only later that it is cut off.
    async fn note_upload(&mut self, step: &Step) -> Result<(), StepError> {
        let window = match step {
            Step::Keep(keep) => keep.hour.window,
            Step::Save => Window::of(Clock::timestamp()),
            Step::Check | Step::Expire(_) | Step::Erase { .. } => return Ok(()),
        };
        let own = self.services.node;
        let asked = self.services.mesh.ask(move |it, _| {
            (it.members_table().rows().any(|row| row.node != own), it.deletions().digest_of_erasures())
        });
        if let (true, erasures) = asked.await.ok_or_else(stopping)? {
            self.uploaded_at = Instant::now();
            let known = self.uninformed.unwrap_or(Uninformed { erasures, first: window, last: window });
            self.remember(Some(Uninformed { first: known.first.min(window), last: known.last.max(window), ..known }))
                .await;
        }
        Ok(())
    }

    /// Applies new erasures to these hours. Forgets the hours when this node is in touch with the others, well after its last upload.
    async fn search_own_uploads(&mut self) -> Result<(), StepError> {
        let (Some(uploads), services, own) = (self.uninformed, self.services, self.services.node) else {
            return Ok(());
        };
        let asked = services.mesh.ask(move |it, _| (is_informed(it, own), it.has_archive(), it.deletions().clone()));
        let (is_informed, has_archive, table) = asked.await.ok_or_else(stopping)?;
        let erasures = table.digest_of_erasures();
        if has_archive && erasures != uploads.erasures {
            let bucket = self.archive.open_to_change().await?.with_patience(PATIENCE);
            let rows = Vec::from_iter(table.rows().filter(|row| row.is_erasure()).cloned());
            let erasure = erasure(services, uploads.first..=uploads.last, &rows)?;
            upkeep::erase_intact(
                Objects { bucket: &bucket, metrics: &services.metrics },
                &self.archive.catalog,
                &erasure,
            )
            .await?;
            erase_states(services, &bucket).await?;
        }
        let is_sure = is_informed && self.uploaded_at.elapsed() >= DETECTION_MAX;
        self.remember((has_archive && !is_sure).then_some(Uninformed { erasures, ..uploads })).await;
        Ok(())
    }

    async fn remember(&mut self, uploads: Option<Uninformed>) {
        if std::mem::replace(&mut self.uninformed, uploads) != uploads {
            Uninformed::save(&self.services.store, uploads).await;
        }
    }

    /// Checks the marker, and compares the archive's states with this node's. An archive without any gets one before its records.
    async fn open(&self, step: &Step) -> Result<Bucket, StepError> {
        let Self { services, archive, .. } = *self;
        let bucket = archive.open_to_change().await?.with_patience(PATIENCE);
        let stamps = states::list(&bucket).await?;
        if stamps.is_empty() && matches!(step, Step::Keep(_) | Step::Check) {
            save_state(services, &bucket).await?;
        }
        // A virtual machine can return to an earlier moment without a start of the node.
        if merge_states(services, archive, &bucket, &stamps).await? {
            services
                .mesh
                .tell(Input::ArchiveRead { id: archive.id().unwrap_or_default(), reading: Reading::States })
                .await;
            if let Step::Expire(_) = step {
                return Err(StepError::Other("the archive had a later state than this node".to_owned()));
            }
        }
        Ok(bucket)
    }
}

fn erasure(services: &Services, windows: RangeInclusive<Window>, rows: &[Deletion]) -> Result<Erasure, StepError> {
    let ids: Vec<_> = rows.iter().map(Deletion::id).collect();
    let eraser = services.deleted.borrow().masks.eraser(&ids).map_err(StepError::Other)?;
    let store = services.store.clone();
    let rewrite = move |object: &Object| eraser.erase_object(Some(&store), object);
    Ok(Erasure { windows, ranges: rows.iter().map(Deletion::reach).collect(), rewrite: Arc::new(rewrite) })
}

async fn erase_states(services: &Services, bucket: &Bucket) -> Result<Option<StepError>, StepError> {
    let masks = services.deleted.borrow().masks.clone();
    erased_states::rewrite(bucket, masks, services.policies.table()).await
}

async fn erasures_within(services: &Services, window: Window) -> Result<Vec<Deletion>, StepError> {
    let rows = services.mesh.ask(move |replica, _| {
        let rows = replica.deletions().rows().filter(|row| row.is_erasure() && overlaps(window, &row.reach()));
        rows.cloned().collect()
    });
    rows.await.ok_or_else(stopping)
}

/// Returns the function that applies erasures to an extent.
fn erase_extents(services: &Services, rows: &[Deletion]) -> Result<Box<Erase>, StepError> {
    let ids: Vec<_> = rows.iter().map(Deletion::id).collect();
    let eraser = services.deleted.borrow().masks.eraser(&ids).map_err(StepError::Other)?;
    let store = services.store.clone();
    Ok(Box::new(move |extent: &ExtentCopy| if ids.is_empty() { Ok(None) } else { eraser.erase_extent(&store, extent) }))
}

fn stopping() -> StepError {
    StepError::Other("this node is stopping".to_owned())
}

/// The state machine repeats a step that has failed, and shows the failure meanwhile. So requests are not retried for long.
const PATIENCE: Patience = Patience { retry_for: Duration::from_secs(5), ..Patience::PATIENT };
/// The time within which a node notices that it is cut off. A guess.
const DETECTION_MAX: Duration = Duration::from_secs(60);
/// Time between two looks for new erasures, while this node remembers uploads.
const SEARCH_PAUSE: Duration = Duration::from_secs(2);
