//! The messages with which a coordinator compares footprints.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use logmesh_logql::Part;
use logmesh_protocol::codec;
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::TimeRange;
use logmesh_store::Precision;
use serde::{Deserialize, Serialize};

/// Asks for the footprints of the entries that the coordinator has not compared yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NewsQuery {
    pub(crate) range: TimeRange,
    pub(crate) selector: String,
    /// The batches whose entries in `known_range` are compared.
    pub(crate) known: Batches,
    pub(crate) known_range: TimeRange,
    pub(crate) precision: Precision,
    /// See [`logmesh_store::NewsRequest::footprints_max`].
    pub(crate) footprints_max: u64,
}

/// Asks about the entries that several scans may have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SuspectQuery {
    /// A log query for the entries.
    pub(crate) part: Part,
    /// The encoded footprints of the entries.
    pub(crate) suspects: Bytes,
    pub(crate) stage: Stage,
    /// With more entries, the node returns no footprints.
    pub(crate) entries_max: u64,
}

/// The stages of a comparison. Each costs more for an entry, and leaves fewer suspects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// Nodes return a footprint for each timestamp.
    Times,
    /// Nodes return a footprint with a hash for each entry.
    Hashes,
    /// Nodes return the entries, as the result of the log query.
    Entries,
}

/// The footprints that a scan has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Surveyed {
    /// The encoded footprints.
    pub(crate) footprints: Bytes,
    /// For a [`NewsQuery`]: all batches of the scan.
    pub(crate) batches: Batches,
    /// For a [`NewsQuery`]: a hash of the deletions that the node applies.
    pub(crate) deletions: u64,
    /// For a [`SuspectQuery`]: the number of entries. If there are too many, it can be less than the true number.
    pub(crate) entries: u64,
}

/// A request for a [cross-check](super::checks). It includes deleted entries, and compares the segments of a scan with each other.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CheckQuery {
    pub(crate) range: TimeRange,
    pub(crate) step: CheckStep,
    /// Their entries are no suspects. A node fails if it does not know one of them.
    pub(crate) erasures: Vec<DeletionId>,
    /// The node stops when it has found more footprints.
    pub(crate) footprints_max: u64,
}

/// The footprints that a [`CheckQuery`] asks for. Each stream has the hash that [`CheckAnswer::salt`] describes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum CheckStep {
    /// The first and last time of each stream in each segment, in all tenants, apart from these batches.
    News(Batches),
    /// The same for all batches, in the tenants of the scan.
    Spans,
    /// Those of the entries within these encoded footprints, in the tenants of the scan.
    Suspects(Stage, Bytes),
}

/// The answer to a [`CheckQuery`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CheckAnswer {
    /// The encoded footprints of all segments.
    pub(crate) all: Bytes,
    /// Those that several segments have.
    pub(crate) overlaps: Bytes,
    /// The number of footprints. If it exceeds [`CheckQuery::footprints_max`], the answer has none.
    pub(crate) count: u64,
    /// For [`CheckStep::News`].
    pub(crate) streams: TenantStreams,
}

/// For each tenant, the hashes of its streams without and with the label of the tenant.
pub(crate) type TenantStreams = BTreeMap<String, BTreeMap<u64, u64>>;

/// Batches by their segment.
pub(crate) type Batches = BTreeMap<SegmentKey, SeqSet>;

/// A short name of a segment. If releases compute different ones, they only compare more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SegmentKey {
    pub(crate) window: Window,
    hash: u64,
}

impl SegmentKey {
    pub(crate) fn of(segment: &SegmentId) -> Self {
        let mut hasher = DefaultHasher::new();
        segment.to_bytes().hash(&mut hasher);
        Self { window: segment.window, hash: hasher.finish() }
    }
}

impl CheckAnswer {
    /// Returns the number that is XORed with the hashes of a tenant's streams, so that those of all tenants differ.
    pub(crate) fn salt(tenant: &str) -> u64 {
        u128::from_le_bytes(codec::digest(tenant.as_bytes())) as u64
    }

    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        let streams: usize = self.streams.values().map(BTreeMap::len).sum();
        self.all.len() + self.overlaps.len() + streams * size_of::<(u64, u64)>()
    }
}

impl Surveyed {
    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        self.footprints.len() + self.batches.len() * SEGMENT_BYTES
    }
}

/// Estimated memory for each segment of [`Batches`].
pub(super) const SEGMENT_BYTES: usize = 80;
/// Maximum footprints that all nodes together return for one request. They take 32 MB.
pub(crate) const FOOTPRINTS_MAX: u64 = 1_000_000;
/// Maximum entries whose hashes a query compares. Rebuilding their lines takes a few CPU seconds.
pub(crate) const HASHES_MAX: u64 = 8_000_000;
/// Maximum compared segments that a request lists. They take about 1 MB there.
pub(super) const SEGMENTS_MAX: usize = 1 << 16;
