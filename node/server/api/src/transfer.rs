//! The bodies of the routes that `logmesh backup` and `logmesh restore` use. They are binary, because they carry ids and
//! extents. A change needs a new [`VERSION`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_base::codec::{self, DecodeError};
use logmesh_base::id::NodeId;
use logmesh_base::ledger::LedgerEntry;
use logmesh_base::segment::{Class, ExtentId, SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use logmesh_base::time::{TimeRange, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A set of batches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batches(BTreeMap<SegmentId, SeqSet>);

/// The batches on the nodes of a mesh.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// Why acknowledged batches may be missing. Empty if the inventory is complete.
    pub gaps: Vec<String>,
    /// The members.
    pub members: Vec<NodeId>,
    /// The live nodes that have batches of each segment.
    pub sources: BTreeMap<SegmentId, Vec<(NodeId, SeqSet)>>,
    /// The batches that are on all nodes that should hold them.
    pub copied: Batches,
    /// The hours that nodes have dropped in favour of the archive, with the number of their batches.
    pub archived: BTreeMap<(Class, Window), u64>,
}

/// Batches that a backup asks for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Wanted {
    /// The segment.
    pub segment: SegmentId,
    /// The batches.
    pub seqs: SeqSet,
    /// The nodes to ask for them.
    pub sources: Vec<NodeId>,
}

/// A part of the answer to a list of [`Wanted`]. Its length precedes it, in four bytes with the least significant first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Head {
    /// An extent in the format that peers exchange follows.
    Extent {
        /// The segment and the range of batches.
        id: ExtentId,
        /// The entry of each batch.
        ledger: Vec<LedgerEntry>,
        /// The size of the extent.
        bytes: u32,
    },
    /// A node has not sent its batches for this reason.
    Problem(String),
    /// The answer ends. It may lack batches because it has reached its size.
    End,
}

/// How to restore a snapshot, whose bytes follow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateRequest {
    /// Whether the snapshot wins against later changes.
    pub rewinds: bool,
    /// Whether to restore the settings, and the policies that records do not need.
    pub has_policies: bool,
    /// The tenants whose records are restored. Empty for all.
    pub tenants: Vec<String>,
    /// The times of the records that are restored.
    pub range: TimeRange,
    /// The records of each class that are restored.
    pub volumes: BTreeMap<Class, Volume>,
    /// Lengthens retentions so that all these records stay for this time.
    pub extension: Option<Duration>,
    /// Says that all records in `range` are restored, from a complete backup that began at this time. The request then only
    /// ends warnings about evictions.
    pub restored_until: Option<Timestamp>,
}

/// The records of a class in a backup.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Volume {
    /// The oldest hour.
    pub oldest: Window,
    /// The size of one copy.
    pub bytes: u64,
}

/// The effect of a [`StateRequest`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StateReport {
    /// The changes, one in a line.
    pub changes: Vec<String>,
    /// The parts of the snapshot that are left out, with the reasons.
    pub notes: Vec<String>,
    /// How long the mesh keeps each class of the request afterwards. It keeps a class without an entry forever.
    pub keeping: BTreeMap<Class, Keeping>,
}

/// How long a mesh keeps a class.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Keeping {
    /// The name of the class.
    pub name: String,
    /// How long a segment is kept after the end of its window.
    pub life: Duration,
    /// The first hour within `life`.
    pub unexpired_from: Window,
    /// The first hour that the budget of the class has not evicted.
    pub unevicted_from: Window,
    /// Whether queries warn that a budget has deleted records.
    pub warns: bool,
}

/// How the archive of a mesh relates to a backup. This body is JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct ArchiveOffer {
    /// The node's `archive.location`.
    pub location: Option<String>,
    /// The id of the archive of the backup's mesh. The node can find it for a backup that is older than the archive.
    pub id: Option<String>,
    /// Whether the mesh uses the archive of the backup already.
    pub used: bool,
    /// Whether the location has the archive of the backup, and the mesh can take it over.
    pub takeover: bool,
}

/// The restores that have not ended. This body is JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "PendingRestores")]
pub struct Pending {
    /// The names of their backups or archives.
    pub sources: BTreeSet<String>,
}

/// The outcome of storing an object.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ObjectReport {
    /// The batches of the selected tenants.
    pub batches: Batches,
    /// The batches of extents that do not match their hashes.
    pub damaged: Batches,
    /// Why nodes have not stored their copies. If there is no reason, all `batches` are durable on all their holders.
    pub problems: Vec<String>,
}

impl Batches {
    /// Adds batches of a segment.
    pub fn add(&mut self, segment: SegmentId, seqs: &SeqSet) {
        if !seqs.is_empty() {
            let known = self.0.entry(segment).or_default();
            *known = known.union(seqs);
        }
    }

    /// Adds all batches of `other`.
    pub fn add_all(&mut self, other: &Self) {
        other.iter().for_each(|(segment, seqs)| self.add(segment, seqs));
    }

    /// Returns the batches that `other` lacks.
    pub fn without(&self, other: &Self) -> Self {
        self.iter().map(|(id, seqs)| (id, other.lacking(&id, seqs))).collect()
    }

    /// Returns those of the batches `seqs` of a segment that this set lacks.
    pub fn lacking(&self, segment: &SegmentId, seqs: &SeqSet) -> SeqSet {
        self.0.get(segment).map_or_else(|| seqs.clone(), |own| seqs.difference(own))
    }

    /// Tells whether both sets have a batch. Takes time for the segments of this one.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.iter().any(|(id, seqs)| other.0.get(&id).is_some_and(|theirs| !theirs.intersection(seqs).is_empty()))
    }

    /// Returns the segments in order, with their batches.
    pub fn iter(&self) -> impl Iterator<Item = (SegmentId, &SeqSet)> {
        self.0.iter().map(|(segment, seqs)| (*segment, seqs))
    }

    /// Returns the number of batches.
    pub fn len(&self) -> u64 {
        self.0.values().map(SeqSet::len).sum()
    }

    /// Tells whether there is no batch.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<(SegmentId, SeqSet)> for Batches {
    fn from_iter<I: IntoIterator<Item = (SegmentId, SeqSet)>>(parts: I) -> Self {
        let mut batches = Self::default();
        parts.into_iter().for_each(|(segment, seqs)| batches.add(segment, &seqs));
        batches
    }
}

impl FromIterator<ExtentId> for Batches {
    fn from_iter<I: IntoIterator<Item = ExtentId>>(extents: I) -> Self {
        extents.into_iter().map(|id| (id.segment, id.seqs())).collect()
    }
}

impl Inventory {
    /// Returns all batches that a live node has.
    pub fn held(&self) -> Batches {
        self.sources.iter().flat_map(|(id, sources)| sources.iter().map(|(_, seqs)| (*id, seqs.clone()))).collect()
    }
}

/// Returns a body.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    codec::encode(VERSION, value)
}

/// Decodes a body.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    codec::decode_large(VERSION, bytes)
}

/// Returns a value that more bytes follow, preceded by its length.
pub fn framed<T: Serialize>(value: &T) -> Vec<u8> {
    let bytes = encode(value);
    [&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes()[..], &bytes].concat()
}

/// Decodes the result of [`framed`], and returns the bytes after it.
pub fn unframed<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), DecodeError> {
    let (length, rest) = bytes.split_first_chunk().ok_or(DecodeError::Empty)?;
    let cut = || DecodeError::Malformed("cut short".to_owned());
    let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(cut)?;
    Ok((decode(value)?, rest))
}

/// `GET`: the [`Inventory`]. An unfinished restore is a gap, except with `for_restore=true`.
pub const INVENTORY_PATH: &str = "/logmesh/v1/backup/inventory";
/// `GET`: a snapshot.
pub const SNAPSHOT_PATH: &str = "/logmesh/v1/backup/state";
/// `POST` the size at which the answer ends, and a list of [`Wanted`]: extents, each after its [`Head`].
pub const EXTENTS_PATH: &str = "/logmesh/v1/backup/extents";
/// `POST` the [`Batches`] of a backup: each [`Class`] and [`Window`] of them of which the archive has further batches.
pub const COMPARE_PATH: &str = "/logmesh/v1/backup/archive";
/// `POST` a framed [`StateRequest`] and a snapshot: a [`StateReport`]. With `dry_run=true`, nothing changes.
/// `archive=take` confirms a takeover, and `archive=drill` rules it out.
pub const STATE_PATH: &str = "/logmesh/v1/restore/state";
/// `POST` an object, with its `name` and any `tenant`s as parameters: an [`ObjectReport`].
pub const OBJECT_PATH: &str = "/logmesh/v1/restore/object";
/// `GET` with the `id` of the archive in a backup, and its `member`s: an [`ArchiveOffer`]. `POST` ends a restore: the mesh
/// catches up with its archive, with `again=true` also if it has done so before.
pub const ARCHIVE_PATH: &str = "/logmesh/v1/restore/archive";
/// `POST`: answers about the `tenant`s from `start` to `end` become incomplete, until `DELETE` ends that for the same
/// `source`. The default is all records of all sources. Both answer with [`Pending`].
pub const PENDING_PATH: &str = "/logmesh/v1/restore/pending";

/// All times.
pub const ALWAYS: TimeRange = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };
/// The greatest size at which an answer with extents ends. An object of this size becomes a pack that needs no merge, and three of
/// them fit into memory.
pub const OBJECT_BYTES: u64 = 34 << 20;
/// The first byte of each body.
pub const VERSION: u8 = 2;
