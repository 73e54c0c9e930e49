//! Writes and reads whole objects. An object counts as stored only after it was read back and has matched its name.

use logmesh_bucket::{Bucket, BucketError};
use logmesh_protocol::archive::Batches;
use logmesh_query::archive::ArchiveError;
use logmesh_runtime::metrics::Metrics;
use logmesh_store::object::{Footer, Name, Object, ObjectError};
use thiserror::Error;
use tokio::task::{JoinError, spawn_blocking};
use tracing::warn;

/// The checked bucket of one step.
#[derive(Clone, Copy)]
pub(crate) struct Objects<'a> {
    pub(crate) bucket: &'a Bucket,
    pub(crate) metrics: &'a Metrics,
}

/// The result of reading an object.
pub(super) enum Found {
    Intact(Object),
    Damaged(ObjectError),
    /// An erasure or an expiry has removed it since the listing.
    Gone,
}

/// Why a step has failed.
#[derive(Debug, Error)]
pub(crate) enum StepError {
    /// The location is not usable.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A request has failed.
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// The bucket has accepted an upload, but returns other bytes or none.
    #[error("the bucket does not return {0} as it was uploaded")]
    Garbled(String),
    /// A sentence about any other cause.
    #[error("{0}")]
    Other(String),
}

impl Objects<'_> {
    /// Uploads an object and reads it back. Removes it again if it is damaged, because other nodes would trust its footer.
    pub(super) async fn store(self, object: Object) -> Result<(), StepError> {
        let (name, bytes) = (*object.name(), object.bytes().clone());
        // The object must not be in memory twice.
        drop(object);
        self.bucket.put(&name.to_string(), bytes).await?;
        match self.read(&name).await? {
            Found::Intact(_) => {
                self.metrics.archive.uploaded_objects.inc();
                return Ok(());
            }
            Found::Damaged(_) => self.bucket.delete(&name.to_string()).await?,
            Found::Gone => {}
        }
        Err(StepError::Garbled(self.address(&name)))
    }

    /// Reads an object and checks its hash. Reads it again before it calls it damaged, because that can have happened on the way.
    pub(super) async fn read(self, name: &Name) -> Result<Found, StepError> {
        let mut found = self.read_once(*name).await?;
        if let Found::Damaged(_) = found {
            found = self.read_once(*name).await?;
        }
        if let Found::Damaged(error) = &found {
            self.metrics.archive.damaged_objects.inc();
            warn!(object = self.address(name), %error, "an object of the archive cannot be used");
        }
        Ok(found)
    }

    async fn read_once(self, name: Name) -> Result<Found, StepError> {
        let bytes = match self.bucket.get(&name.to_string()).await {
            Ok(bytes) => bytes,
            Err(BucketError::NotFound(_)) => return Ok(Found::Gone),
            Err(BucketError::CutShort(_)) => return Ok(Found::Damaged(ObjectError::Cut)),
            Err(error) => return Err(error.into()),
        };
        Ok(spawn_blocking(move || Object::verify(&name, bytes)).await?.map_or_else(Found::Damaged, Found::Intact))
    }

    pub(super) fn address(self, name: &Name) -> String {
        self.bucket.location().address_of(&name.to_string())
    }
}

impl From<JoinError> for StepError {
    fn from(error: JoinError) -> Self {
        Self::Other(error.to_string())
    }
}

/// Adds the batches of an object.
pub(super) fn add_batches(all: &mut Batches, footer: &Footer) {
    for entry in footer.entries() {
        let known = all.entry(entry.id.segment).or_default();
        *known = known.union(&entry.id.seqs());
    }
}

/// Tells whether `all` has every batch of an object.
pub(super) fn is_covered(footer: &Footer, all: &Batches) -> bool {
    footer.entries().iter().all(|entry| all.get(&entry.id.segment).is_some_and(|it| it.is_superset(&entry.id.seqs())))
}
