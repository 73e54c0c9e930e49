//! The archive on this node: its bucket, and the marker that tells it from any other location.
//!
//! The state machine decides what is uploaded, dropped and deleted (`logmesh_protocol::archive`).

pub mod catalog;
mod losses;
pub(crate) mod moves;
pub(crate) mod outage;
pub(crate) mod ranges;

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use logmesh_bucket::{Access, Bucket, BucketError, Counts, Location, Patience};
use logmesh_protocol::archive::{EMPTY_KEY, ID_KEY, Reading, Role, is_same_archive};
use logmesh_protocol::replica::Input;
use logmesh_protocol::retention::Definitions;
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::policies::{Policies, PolicyError};
use logmesh_settings::config::ArchiveSettings;
use logmesh_store::object::PREFIX;
use parking_lot::Mutex;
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
    /// Why this node has not caught up with the archive.
    pub obstacle: Mutex<Option<Obstacle>>,
    /// The hashes of the states in the archive that this node need not read again. At most those of one listing.
    pub compared: Mutex<BTreeSet<[u8; 32]>>,
    /// Whether the marker had the id of a later owner when it was last read.
    is_taken: AtomicBool,
}

/// Why a node has not caught up with the archive.
#[derive(Clone, Debug)]
pub struct Obstacle {
    /// A sentence for operators.
    pub why: String,
    /// Whether the archive has failed. Otherwise, the node waits for its mesh.
    pub is_failure: bool,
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
    /// A restore into another mesh has changed the marker.
    #[error(
        "another mesh has taken over the archive {0}, so this one neither reads nor changes it. To take it back, run \
         `logmesh restore --from {0} --no-records`"
    )]
    Taken(Location),
    /// The mesh has not taken over the archive.
    #[error("this mesh only reads the archive {0}")]
    ReadOnly(Location),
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
            obstacle: Mutex::default(),
            compared: Mutex::default(),
            is_taken: AtomicBool::default(),
        })
    }

    /// Returns the bucket after checking with one quick request that it is the archive of this mesh.
    pub async fn open(&self) -> Result<Bucket, ArchiveError> {
        let bucket = self.bucket()?;
        let (found, id, location) = (marker(&bucket).await?, self.id().unwrap_or_default(), self.location.clone());
        let opened = match found {
            None => Err(ArchiveError::Unmarked { location, id }),
            Some(found) if id.is_empty() || !is_same_archive(&found, &id) => Err(ArchiveError::Foreign(location)),
            Some(found) if found != id && Role::of(&id) == Role::Owner => Err(ArchiveError::Taken(location)),
            Some(_) => Ok(bucket),
        };
        self.is_taken.store(matches!(opened, Err(ArchiveError::Taken(_))), Ordering::Relaxed);
        opened
    }

    /// Like [`Archive::open`], and fails unless this mesh may change the archive.
    pub async fn open_to_change(&self) -> Result<Bucket, ArchiveError> {
        let bucket = self.open().await?;
        match self.id().as_deref().map(Role::of) {
            Some(Role::Owner) => Ok(bucket),
            Some(Role::Guest | Role::Drill) | None => Err(ArchiveError::ReadOnly(self.location.clone())),
        }
    }

    /// Returns the error of the last [`Archive::open`], if another mesh had taken over the archive.
    pub fn taken(&self) -> Option<ArchiveError> {
        self.is_taken.load(Ordering::Relaxed).then(|| ArchiveError::Taken(self.location.clone()))
    }

    /// Writes an id into the marker, which locks out every mesh with another one.
    pub async fn mark(&self, id: &str) -> Result<(), BucketError> {
        self.bucket()?.with_patience(Patience::QUICK).put(MARKER, Bytes::from(format!("{id}\n"))).await
    }

    /// Returns the bucket without that check. This suffices for reading objects by their names.
    pub fn bucket(&self) -> Result<Bucket, BucketError> {
        if let Some(bucket) = self.bucket.get() {
            return Ok(bucket.clone());
        }
        let opened = Bucket::open(&self.location, &self.access)?;
        Ok(self.bucket.get_or_init(|| opened).clone())
    }

    /// Tells whether [`Archive::claim`] would mark the location, or why it would refuse it. Writes nothing.
    pub async fn needs_claim(&self, mesh: &Mesh) -> Result<bool, ArchiveError> {
        let is_relied_on = mesh.ask(|replica, _| {
            let has_term = Definitions::of(replica.policies()).iter().any(|(_, class)| class.wanted.archive.is_some());
            has_term || replica.archive_status().is_needed
        });
        let may_begin = !is_relied_on.await.ok_or(PolicyError::Stopping)? || self.id().is_none();
        match self.open().await {
            Err(ArchiveError::Unmarked { .. }) if may_begin => {}
            other => return other.map(|_| false),
        }
        match has_content(&self.bucket()?.with_patience(Patience::QUICK)).await {
            Ok(true) => Err(ArchiveError::Occupied(self.location.clone())),
            Ok(false) | Err(BucketError::NoLocation(_)) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes an empty location the archive of this mesh, unless it is already. Once the mesh relies on an archive, a
    /// location without the marker is refused: it would hide the real one.
    pub async fn claim(&self, mesh: &Mesh) -> Result<(), ArchiveError> {
        if !self.needs_claim(mesh).await? {
            return Ok(());
        }
        self.bucket()?.with_patience(Patience::QUICK).create().await?;
        // The policies come first. A marker without them would count as that of another mesh.
        let own = self.id().filter(|id| Role::of(id) == Role::Owner);
        let id = own.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
        self.policies.put(EMPTY_KEY, String::new(), None).await?;
        self.policies.put(ID_KEY, id.clone(), None).await?;
        self.mark(&id).await?;
        mesh.tell(Input::ArchiveRead { id, reading: Reading::Hours }).await;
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

    /// Returns the id that this mesh has for its archive.
    pub fn id(&self) -> Option<String> {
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
