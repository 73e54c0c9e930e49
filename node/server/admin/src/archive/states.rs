//! Reads the snapshots of the shared state that meshes have saved in the archive.

use logmesh_bucket::{Bucket, BucketError};
use logmesh_protocol::archive::ID_KEY;
use logmesh_runtime::snapshot::{PREFIX, Snapshot, Stamp};
use tokio::task::spawn_blocking;
use tracing::warn;

use super::objects::StepError;

/// Returns the stamps of all states, the oldest first.
pub(crate) async fn list(bucket: &Bucket) -> Result<Vec<Stamp>, BucketError> {
    Ok(bucket.list(PREFIX).await?.iter().filter_map(|listed| Stamp::parse(PREFIX, &listed.name)).collect())
}

/// Merges the intact states that the mesh with this id has saved. Returns `None` if there is none.
pub(crate) async fn merged(bucket: &Bucket, stamps: &[Stamp], id: &str) -> Result<Option<Snapshot>, StepError> {
    let mut all: Option<Snapshot> = None;
    for stamp in stamps {
        if let Some(state) = read(bucket, *stamp).await?.filter(|state| state.policies.get(ID_KEY) == Some(id)) {
            all.get_or_insert_default().merge(state);
        }
    }
    Ok(all)
}

/// Returns the state of the last owner, which includes as much of earlier ones as that owner has restored. Fails if the newest
/// state cannot be read.
pub(crate) async fn of_last_owner(bucket: &Bucket, marker: &str) -> Result<Option<Snapshot>, StepError> {
    let stamps = list(bucket).await?;
    let Some(&last) = stamps.last() else { return Ok(None) };
    let Some(newest) = read(bucket, last).await? else {
        return Err(StepError::Other(format!(
            "{} cannot be read. It has the terms and the delete requests of the archive; to go on with earlier ones, remove \
             this file",
            bucket.location().address_of(&last.name(PREFIX))
        )));
    };
    match merged(bucket, &stamps, marker).await? {
        Some(state) => Ok(Some(state)),
        // The mesh in the marker has saved nothing since its takeover.
        None => merged(bucket, &stamps, newest.policies.get(ID_KEY).unwrap_or_default()).await,
    }
}

/// Returns `None` if the state is damaged, or was deleted since the listing.
async fn read(bucket: &Bucket, stamp: Stamp) -> Result<Option<Snapshot>, StepError> {
    let name = stamp.name(PREFIX);
    let bytes = match bucket.get(&name).await {
        Ok(bytes) => bytes,
        Err(BucketError::NotFound(_)) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let state = spawn_blocking(move || Snapshot::verify(&stamp, &bytes)).await?;
    let address = bucket.location().address_of(&name);
    Ok(state.inspect_err(|error| warn!(object = address, %error, "a state in the archive cannot be used")).ok())
}
