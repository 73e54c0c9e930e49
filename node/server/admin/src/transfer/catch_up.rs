//! Lets a mesh catch up with its archive, which knows more than the nodes after a restore or a rollback of their disks.
//!
//! The node merges the saved states as it merges the tables of a peer. Then it registers the hours with batches that no node
//! has. It must not register others, because the nodes drop registered hours.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_bucket::{Bucket, Patience};
use logmesh_protocol::archive::{
    Hour, ID_KEY, RESTORING_KEY, Reading, Role, SAVED_HOURS_KEY, SAVED_KEY, register_digest, registered,
};
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::query::Reason;
use logmesh_protocol::replica::{Input, MemberStatus, Replica};
use logmesh_query::archive::{Archive, ArchiveError, Obstacle};
use logmesh_runtime::announce::ARCHIVE_READ;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::policies::PolicyError;
use logmesh_runtime::snapshot::{Snapshot, Stamp};

use super::state::{check_level, put_all, restore_deletions, snapshot, wait_until};
use super::{TransferError, sources};
use crate::archive::hours::{self, Held};
use crate::archive::objects::StepError;
use crate::archive::{states, upkeep};
use crate::services::Services;

/// Catches up with the archive, as far as no running restore is about to bring its records.
pub(crate) async fn catch_up(services: &Services, archive: &Archive) -> Result<(), Obstacle> {
    read_states(services, archive).await?;
    if restore_idle(services).is_some_and(|idle| idle < RESTORE_IDLE_MAX) {
        return Err(waiting("a restore is running"));
    }
    read_hours(services, archive).await
}

/// Ends a restore: returns when the live nodes know all hours of the archive. Looks `again` even if they seem to.
pub async fn end_restore(services: &Services, again: bool) -> Result<(), TransferError> {
    let is_behind = services.mesh.ask(|replica, _| replica.is_behind_archive()).await.ok_or(PolicyError::Stopping)?;
    let Some((archive, id)) = services.archive.as_deref().and_then(|archive| Some((archive, archive.id()?))) else {
        let why = "the mesh does not know its archive; `logmesh status` says what to do";
        return if is_behind { Err(TransferError::Unavailable(why.to_owned())) } else { Ok(()) };
    };
    if is_behind || again {
        if let Err(error @ (ArchiveError::Taken(_) | ArchiveError::Foreign(_))) = archive.open().await {
            return Err(TransferError::Conflict(error.to_string()));
        }
        let unread = |it: Obstacle| TransferError::Unavailable(format!("cannot catch up with the archive: {}", it.why));
        read_states(services, archive).await.map_err(unread)?;
        read_hours(services, archive).await.map_err(unread)?;
    }
    services.policies.remove(RESTORING_KEY).await?;
    let id = &id;
    wait_until(|| async move {
        let seen = services.seen.borrow().clone();
        let mut live = seen.view.peers.iter().filter(|(_, peer)| peer.live);
        live.all(|(node, _)| seen.facts.get(node).and_then(|facts| facts.get(ARCHIVE_READ)).is_none_or(|it| it == id))
    })
    .await;
    Ok(())
}

/// Tells all nodes that a restore is active, so that they do not register the hours that it brings onto the nodes.
pub(super) async fn note_restore(services: &Services) -> Result<(), PolicyError> {
    services.policies.put(RESTORING_KEY, Clock::timestamp().as_nanos().to_string(), None).await
}

/// Repeats [`note_restore`] in time, if the running restore has needed it.
pub(super) async fn continue_restore(services: &Services) -> Result<(), PolicyError> {
    let is_due = restore_idle(services).is_some_and(|idle| idle > RESTORE_IDLE_MAX / 4);
    if is_due { note_restore(services).await } else { Ok(()) }
}

/// Merges the listed states that the mesh has saved after the last one of which this node knows. Returns whether they had news.
pub(crate) async fn merge_states(
    services: &Services,
    archive: &Archive,
    bucket: &Bucket,
    stamps: &[Stamp],
) -> Result<bool, StepError> {
    let (table, compared) = (services.policies.table(), archive.compared.lock().clone());
    let known = [SAVED_KEY, SAVED_HOURS_KEY].iter().filter_map(|key| Some(table.row(key)?.version)).max();
    // Clocks can be wrong, so the first look includes the newest state in any case.
    let is_later = |it: &Stamp| Some(it.time.timestamp()) > known || (compared.is_empty() && Some(it) == stamps.last());
    let unknown = Vec::from_iter(stamps.iter().copied().filter(|it| is_later(it) && !compared.contains(&it.hash)));
    let has_news = match states::merged(bucket, &unknown, &archive.id().unwrap_or_default()).await? {
        Some(state) => merge(services, &state).await.map_err(other)?,
        None => false,
    };
    *archive.compared.lock() = stamps.iter().map(|stamp| stamp.hash).collect();
    Ok(has_news)
}

/// Saves the state in the archive, and tells the other nodes which register it has.
pub(crate) async fn save_state(services: &Services, bucket: &Bucket) -> Result<(), StepError> {
    let state = snapshot(services).await.map_err(other)?;
    let digest = register_digest(&state.policies);
    upkeep::save(bucket, state).await?;
    if digest.is_some() && services.policies.table().get(SAVED_HOURS_KEY) != digest.as_deref() {
        // The row spreads also if this node's disk is full.
        drop(services.policies.put(SAVED_HOURS_KEY, digest.unwrap_or_default(), None).await);
    }
    Ok(())
}

/// Like [`save_state`], outside the steps of the state machine.
pub(crate) async fn save_register(services: &Services, archive: &Archive) -> Result<(), StepError> {
    save_state(services, &archive.open_to_change().await?.with_patience(Patience::QUICK)).await
}

/// Tells whether the mesh may change the archive, and no state there has the present register.
pub(crate) fn is_register_unsaved(table: &PolicyTable) -> bool {
    let is_owner = table.get(ID_KEY).map(Role::of) == Some(Role::Owner);
    is_owner && register_digest(table).is_some_and(|digest| table.get(SAVED_HOURS_KEY) != Some(&digest))
}

async fn read_states(services: &Services, archive: &Archive) -> Result<(), Obstacle> {
    let id = archive.id().unwrap_or_default();
    if services.mesh.ask(|replica, _| replica.archive_reading()).await == Some(Reading::Nothing) {
        let bucket = open(archive).await?;
        merge_states(services, archive, &bucket, &states::list(&bucket).await.map_err(StepError::from)?).await?;
        services.mesh.tell(Input::ArchiveRead { id, reading: Reading::States }).await;
    }
    Ok(())
}

async fn read_hours(services: &Services, archive: &Archive) -> Result<(), Obstacle> {
    let (id, mut held) = (archive.id().unwrap_or_default(), Held::new());
    add_held(services, &mut held).await?;
    let bucket = open(archive).await?;
    let known = BTreeSet::from_iter(registered(&services.policies.table()).into_iter().map(|(hour, _)| hour));
    let found = hours::exceeding(&bucket, &archive.catalog, &|hour| !known.contains(&hour), &held).await?;
    if !found.is_empty() {
        // Nodes have accepted and uploaded further batches meanwhile.
        add_held(services, &mut held).await?;
        let lacking = found.iter().filter(|(hour, archived)| archived.exceeds(held.get(hour)));
        services
            .mesh
            .tell(Input::ArchiveFound(lacking.map(|(hour, archived)| (*hour, archived.count())).collect()))
            .await;
    }
    let is_unsaved = services.mesh.ask(|replica, _| is_register_unsaved(replica.policies())).await == Some(true);
    let saved = if is_unsaved { save_register(services, archive).await } else { Ok(()) };
    services.mesh.tell(Input::ArchiveRead { id, reading: Reading::Hours }).await;
    Ok(saved?)
}

/// Adds the batches on the nodes. Fails if nodes that have not answered may have others.
async fn add_held(services: &Services, held: &mut Held) -> Result<(), Obstacle> {
    let is_away = |member: &&MemberStatus| member.state.is_member() && member.weight > 0 && !member.live;
    let away = services.mesh.ask(move |replica: &Replica, _| replica.members().iter().filter(is_away).count()).await;
    if away.is_none_or(|away| away >= usize::from(services.settings.current().copies)) {
        return Err(waiting("too many nodes are away to tell which records only the archive has"));
    }
    let (sources, completeness) = sources(services).await.map_err(|error| waiting(&error.to_string()))?;
    let has_answered = |reason| [Reason::Unreadable, Reason::LostStore].contains(&reason);
    if completeness.unjoined.is_some() || !completeness.missing.iter().all(|it| has_answered(it.reason)) {
        return Err(waiting(&completeness.warnings().join("; ")));
    }
    for (id, sources) in sources {
        let seqs = held.entry(Hour::of(&id)).or_default().entry(id).or_default();
        sources.iter().for_each(|(_, more)| *seqs = seqs.union(more));
    }
    Ok(())
}

/// Merges a state of this mesh, and returns whether it had news. Terms come first, because nodes forget deletions of hours that
/// they do not keep.
async fn merge(services: &Services, state: &Snapshot) -> Result<bool, TransferError> {
    check_level(services, state.deletions.rows())?;
    let (table, now) = (services.policies.table(), Clock::timestamp());
    let is_new = |row: &&PolicyRow| !row.is_over(now) && table.row(&row.key).is_none_or(|known| !known.includes(row));
    let policies = Vec::from_iter(state.policies.rows().filter(is_new).cloned());
    let has_settings = services.settings.watch().borrow().0.clone().merge(&state.settings);
    let has_news = has_settings || !policies.is_empty();
    services.settings.merge(&state.settings).await.map_err(TransferError::Unavailable)?;
    put_all(services, policies).await?;
    let present = services.mesh.ask(|replica, _| replica.deletions().clone()).await.ok_or(PolicyError::Stopping)?;
    let deletions = Vec::from_iter(state.deletions.rows().filter(|row| present.lacks(row)).cloned());
    if !deletions.is_empty() {
        restore_deletions(services, &deletions).await?;
    }
    Ok(has_news || !deletions.is_empty())
}

async fn open(archive: &Archive) -> Result<Bucket, StepError> {
    Ok(archive.open().await?.with_patience(Patience::QUICK))
}

/// Returns the time since the last sign of a restore that has not ended.
fn restore_idle(services: &Services) -> Option<Duration> {
    let active: i64 = services.policies.table().get(RESTORING_KEY)?.parse().ok()?;
    Some(Duration::from_nanos(Clock::timestamp().as_nanos().abs_diff(active)))
}

fn waiting(why: &str) -> Obstacle {
    Obstacle { why: why.to_owned(), is_failure: false }
}

fn other(error: impl ToString) -> StepError {
    StepError::Other(error.to_string())
}

impl From<StepError> for Obstacle {
    fn from(error: StepError) -> Self {
        Self { why: error.to_string(), is_failure: true }
    }
}

/// How long a restore may pause before the nodes take it for interrupted, and read the hours that it has not brought in place.
const RESTORE_IDLE_MAX: Duration = Duration::from_mins(2);
