//! The archive on this node: its bucket, and the marker that tells it from any other location.
//!
//! The state machine decides what is uploaded, dropped and deleted (`logmesh_protocol::archive`).

pub mod catalog;
mod losses;

use std::sync::OnceLock;

use bytes::Bytes;
use logmesh_bucket::{Access, Bucket, BucketError, Counts, Location, Patience};
use logmesh_protocol::archive::{EMPTY_KEY, ID_KEY};
use logmesh_protocol::retention::Definitions;
use logmesh_runtime::config::ArchiveSettings;
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::policies::{Policies, PolicyError};
use logmesh_store::object::PREFIX;
use thiserror::Error;

use self::catalog::Catalog;
use self::losses::Losses;

/// This node's access to the archive.
pub struct Archive {
    location: Location,
    access: Access,
    /// Opened at its first use, so that missing keys never prevent the start of a node.
    bucket: OnceLock<Bucket>,
    policies: Policies,
    /// Finds the objects.
    pub catalog: Catalog,
    /// The hours of which the archive lacks batches.
    pub losses: Losses,
}

/// Why the archive cannot be used. No message contains a key.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ArchiveError {
    /// A request has failed.
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// The location is empty, not mounted, or not the one that the other nodes use.
    #[error(
        "{location} is not this mesh's archive: it lacks the file {MARKER} with the text {id}. Check that archive.location \
         names the same storage on all nodes, and that it is mounted"
    )]
    Unmarked {
        /// The setting `archive.location`.
        location: Location,
        /// The id of the archive of this mesh.
        id: String,
    },
    /// The marker has another id.
    #[error("{0} is the archive of another mesh; give each mesh its own directory or prefix in archive.location")]
    Foreign(Location),
    /// The location has objects, but no marker.
    #[error("{0} contains a backup, which the archive would delete over time; choose another archive.location")]
    Occupied(Location),
    /// The id was not written.
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

impl Archive {
    /// Returns `None` if the node has no archive. Sends nothing.
    pub fn new(settings: &ArchiveSettings, policies: &Policies) -> Option<Self> {
        let location = settings.location.clone()?;
        Some(Self {
            location,
            access: settings.access(),
            bucket: OnceLock::new(),
            policies: policies.clone(),
            catalog: Catalog::default(),
            losses: Losses::default(),
        })
    }

    /// Returns the bucket after checking with one quick request that it is the archive of this mesh.
    pub async fn open(&self) -> Result<Bucket, ArchiveError> {
        let bucket = self.bucket()?;
        match (marker(&bucket).await?, self.id()) {
            (Some(found), id) if Some(&found) == id.as_ref() => Ok(bucket),
            (Some(_), _) => Err(ArchiveError::Foreign(self.location.clone())),
            (None, id) => Err(ArchiveError::Unmarked { location: self.location.clone(), id: id.unwrap_or_default() }),
        }
    }

    /// Returns the bucket without that check. This suffices for reading objects by their names.
    pub fn bucket(&self) -> Result<Bucket, BucketError> {
        if let Some(bucket) = self.bucket.get() {
            return Ok(bucket.clone());
        }
        let opened = Bucket::open(&self.location, &self.access)?;
        Ok(self.bucket.get_or_init(|| opened).clone())
    }

    /// Makes an empty location the archive of this mesh, unless it is already. Once the mesh relies on an archive, a
    /// location without the marker is refused: it would hide the real one.
    pub async fn claim(&self, mesh: &Mesh) -> Result<(), ArchiveError> {
        let is_relied_on = mesh.ask(|replica, _| {
            let has_term = Definitions::of(replica.policies()).iter().any(|(_, class)| class.wanted.archive.is_some());
            has_term || replica.archive_status().is_needed
        });
        let may_begin = !is_relied_on.await.ok_or(PolicyError::Stopping)? || self.id().is_none();
        match self.open().await {
            Err(ArchiveError::Unmarked { .. }) if may_begin => {}
            other => return other.map(drop),
        }
        let bucket = self.bucket()?.with_patience(Patience::QUICK);
        bucket.create().await?;
        if has_content(&bucket).await? {
            return Err(ArchiveError::Occupied(self.location.clone()));
        }
        // The policies come first. A marker without them would count as that of another mesh.
        let id = self.id().unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
        self.policies.put(EMPTY_KEY, String::new(), None).await?;
        self.policies.put(ID_KEY, id.clone(), None).await?;
        bucket.put(MARKER, Bytes::from(id + "\n")).await?;
        self.open().await.map(drop)
    }

    /// Returns the id in the location, which a restore compares with that in its backup.
    pub async fn found_id(&self) -> Result<Option<String>, BucketError> {
        marker(&self.bucket()?).await
    }

    /// Returns the traffic since the start of the node.
    pub fn counts(&self) -> Counts {
        self.bucket.get().map(Bucket::counts).unwrap_or_default()
    }

    fn id(&self) -> Option<String> {
        self.policies.table().get(ID_KEY).map(str::to_owned)
    }
}

/// Tells whether a location has objects, or is about to get a backup.
async fn has_content(bucket: &Bucket) -> Result<bool, BucketError> {
    match bucket.get(BACKUP_MARKER).await {
        Ok(_) => Ok(true),
        Err(BucketError::NotFound(_)) => Ok(!bucket.directories(PREFIX).await?.is_empty()),
        Err(error) => Err(error),
    }
}

async fn marker(bucket: &Bucket) -> Result<Option<String>, BucketError> {
    match bucket.with_patience(Patience::QUICK).get(MARKER).await {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).trim().to_owned())),
        Err(BucketError::NotFound(_)) => Ok(None),
        Err(BucketError::NoLocation(_)) if matches!(bucket.location(), Location::Directory(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The name of the file with the id of the archive.
const MARKER: &str = "v1/archive-id";
/// The name of the file that marks the location of backups.
const BACKUP_MARKER: &str = "logmesh-backup";
