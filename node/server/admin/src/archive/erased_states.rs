//! Replaces the saved states in the archive whose policies quote erased records or texts.

use std::sync::Arc;

use logmesh_bucket::{Bucket, BucketError};
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_query::Masks;
use logmesh_runtime::snapshot::{PREFIX, Snapshot, Stamp};
use tokio::task::spawn_blocking;

use super::objects::StepError;
use crate::quotes::{Quote, examine};

/// Rewrites the states, which keep their times. `present` has the policies of the mesh. Returns the error for a state that cannot
/// be read, which does not hold up the others.
pub(crate) async fn rewrite(
    bucket: &Bucket,
    masks: Arc<Masks>,
    present: Arc<PolicyTable>,
) -> Result<Option<StepError>, StepError> {
    let mut unreadable = None;
    for listed in if masks.has_erasures() { bucket.list(PREFIX).await? } else { Vec::new() } {
        let Some(stamp) = Stamp::parse(PREFIX, &listed.name) else { continue };
        let old = match bucket.get(&listed.name).await {
            Err(BucketError::NotFound(_)) => continue,
            read => read?,
        };
        let (masks, present) = (masks.clone(), present.clone());
        let edit = move || Snapshot::verify(&stamp, &old).map(|old| without_quotes(old, &masks, &present));
        match spawn_blocking(edit).await? {
            Ok(None) => {}
            Ok(Some(new)) => replace(bucket, stamp, new).await?,
            Err(error) => {
                let address = bucket.location().address_of(&listed.name);
                unreadable = Some(StepError::Other(format!("cannot erase from {address} ({error}); delete it")));
            }
        }
    }
    Ok(unreadable)
}

/// Deletes the old state only after the new one was read back.
async fn replace(bucket: &Bucket, old: Stamp, bytes: Vec<u8>) -> Result<(), StepError> {
    let new = Stamp::of(old.time.timestamp(), &bytes);
    let name = new.name(PREFIX);
    bucket.put(&name, bytes.into()).await?;
    if !new.matches(&bucket.get(&name).await?) {
        bucket.delete(&name).await?;
        return Err(StepError::Garbled(bucket.location().address_of(&name)));
    }
    Ok(bucket.delete(&old.name(PREFIX)).await?)
}

/// Returns the bytes of a state without quotes, or `None` if it does not change. A row that only a person can change becomes the
/// one that the mesh has now.
fn without_quotes(old: Snapshot, masks: &Masks, present: &PolicyTable) -> Option<Vec<u8>> {
    let successor = |row: &PolicyRow| match examine(masks, row) {
        None => Some(row.clone()),
        Some(Quote::Replaced(new)) => Some(new),
        Some(Quote::Stays) => present.row(&row.key).cloned(),
    };
    let mut policies = PolicyTable::default();
    policies.merge(old.policies.rows().filter_map(successor));
    (policies.digest() != old.policies.digest()).then(|| Snapshot { policies, ..old }.encode())
}
