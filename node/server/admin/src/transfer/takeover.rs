//! Gives a mesh the archive of the backup that it restores. The archive's own states are later than the backup, so they count.
//!
//! Only a confirmed takeover writes to the location. It first locks out the mesh that has written it so far.

use logmesh_api::transfer::{ArchiveOffer, StateRequest};
use logmesh_bucket::Patience;
use logmesh_protocol::archive::{ID_KEY, Role, is_same_archive};
use logmesh_protocol::id::NodeId;
use logmesh_query::archive::Archive;
use logmesh_runtime::snapshot::Snapshot;

use super::TransferError;
use super::plan::with_archived;
use crate::archive::objects::StepError;
use crate::archive::{hours, states};
use crate::services::Services;

/// The changes to a restore that follow from the archive in `archive.location`.
#[derive(Default)]
pub(super) struct Takeover {
    /// The state to restore instead of that of the backup.
    pub(super) state: Option<Snapshot>,
    /// The id that the mesh gets for the archive.
    pub(super) id: Option<String>,
    /// Sentences for the operator.
    pub(super) notes: Vec<String>,
}

/// Tells how the archive of this mesh relates to a backup with this `id`. A backup without one can be older than the archive,
/// so its `members` decide.
pub async fn offer(services: &Services, id: Option<&str>, members: &[NodeId]) -> Result<ArchiveOffer, TransferError> {
    let Some(archive) = &services.archive else { return Ok(ArchiveOffer::default()) };
    let id = match (id, archive.id()) {
        // A location that fails must not prevent the restore of a mesh that may never have used it.
        (None, None) => marker_of(archive, members).await.unwrap_or_default(),
        (id, _) => id.map(str::to_owned),
    };
    Ok(ArchiveOffer {
        location: services.config.archive.location.as_ref().map(ToString::to_string),
        used: archive.id().zip(id.as_deref()).is_some_and(|(own, id)| is_same_archive(&own, id)),
        takeover: marker_to_take(archive, id.as_deref()).await?.is_some(),
        id,
    })
}

/// Returns the id in the location, if that has records of these nodes.
pub(crate) async fn marker_of(archive: &Archive, nodes: &[NodeId]) -> Result<Option<String>, StepError> {
    let Some(marker) = archive.found_id().await? else { return Ok(None) };
    let bucket = archive.bucket()?.with_patience(Patience::QUICK);
    Ok(hours::has_origin(&bucket, &archive.catalog, nodes).await?.then_some(marker))
}

impl Takeover {
    /// Reads the archive, and changes nothing. `wanted` is the role that the operator has asked for.
    pub(super) async fn prepare(
        services: &Services,
        backup: &Snapshot,
        request: &StateRequest,
        wanted: Role,
    ) -> Result<Self, TransferError> {
        let Some((archive, location)) = services.archive.as_ref().zip(services.config.archive.location.as_ref()) else {
            return Ok(Self::default());
        };
        let (own, theirs) = (archive.id(), backup.policies.get(ID_KEY));
        if wanted == Role::Drill && own.as_deref().map(Role::of) == Some(Role::Owner) {
            return Err(TransferError::Conflict(format!("this mesh writes to {location}; run a drill in a new mesh")));
        }
        let Some(marker) = marker_to_take(archive, theirs).await? else {
            let is_unknown = own.is_none() && theirs.is_none() && archive.found_id().await.is_ok_and(|it| it.is_some());
            let note = format!(
                "{location} has an archive that the backup does not know, so its hours and deletions are left out. If it is \
                 of the same mesh, also run `logmesh restore --from {location}`"
            );
            return Ok(Self { notes: Vec::from_iter(is_unknown.then_some(note)), ..Self::default() });
        };
        let joins = request.tenants.is_empty() && (request.has_policies || wanted == Role::Drill);
        let mut notes = Vec::from_iter(joins.then(|| note(wanted, &location.to_string())));
        if own.is_some() && !(joins && wanted != Role::Guest) {
            return Ok(Self { notes, ..Self::default() });
        }
        let bucket = archive.bucket().map_err(unavailable)?.with_patience(Patience::QUICK);
        let archived = states::of_last_owner(&bucket, &marker).await.map_err(|error| match error {
            StepError::Other(why) => TransferError::Conflict(why),
            StepError::Archive(_) | StepError::Bucket(_) | StepError::Garbled(_) => unavailable(error),
        })?;
        if archived.is_none() {
            notes.push(format!("{location} has no state, so changes of terms and deletions since the backup are lost"));
        }
        let state = archived.map(|archived| with_archived(backup, &archived, request, joins)).transpose()?;
        Ok(Self { state, id: joins.then(|| wanted.id(&marker, rand::random())), notes })
    }

    /// Locks out the other mesh, if this one takes over.
    pub(super) async fn lock(&self, services: &Services) -> Result<(), TransferError> {
        match (&services.archive, self.id.as_deref().filter(|id| Role::of(id) == Role::Owner)) {
            (Some(archive), Some(id)) => archive.mark(id).await.map_err(unavailable),
            _ => Ok(()),
        }
    }
}

/// Returns the id in the location, if that has the archive of the `backup`, and this mesh is neither its owner nor a drill.
async fn marker_to_take(archive: &Archive, backup: Option<&str>) -> Result<Option<String>, TransferError> {
    let own = archive.id();
    let may_take =
        |backup: &&str| own.as_ref().is_none_or(|own| is_same_archive(own, backup) && Role::of(own) != Role::Drill);
    let Some(backup) = backup.filter(may_take) else { return Ok(None) };
    match archive.found_id().await {
        Ok(found) => Ok(found.filter(|found| is_same_archive(found, backup) && Some(found) != own.as_ref())),
        // A failing archive must not prevent a restore into the mesh that has it.
        Err(_) if own.is_some() => Ok(None),
        Err(error) => Err(unavailable(error)),
    }
}

fn note(role: Role, location: &str) -> String {
    match role {
        Role::Owner => {
            format!("this mesh takes over the archive {location}, and locks out the mesh that has written it")
        }
        Role::Guest => format!(
            "this mesh does not take over the archive {location}, so it uploads and erases nothing there. If the old mesh is \
             gone, repeat the restore with --yes"
        ),
        Role::Drill => format!("this mesh only reads the archive {location}, because it is a drill"),
    }
}

fn unavailable(error: impl ToString) -> TransferError {
    TransferError::Unavailable(error.to_string())
}
