//! The state that the jobs for packs, free space, conversion and erasures keep in memory between their runs.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::time::Instant;

use logmesh_base::segment::{Class, SegmentId, Window};
use logmesh_base::seq_set::SeqSet;

use crate::keys::Contents;
#[cfg(doc)]
use crate::keys::Family;

/// What [`Db::pack`](crate::db::Db::pack) remembers between two calls.
#[derive(Default)]
pub(crate) struct Packing {
    /// The files of [`Family::Blocks`] by their numbers, with their classes.
    pub(crate) files: BTreeMap<u64, (BlockFile, Class)>,
    /// RocksDB's version of the family when they were listed.
    pub(crate) version: Option<u64>,
    /// The files with lower numbers are swept. `None` until it is read.
    pub(crate) swept: Option<u64>,
    /// The highest number of a small file in each window and class, and when it was first seen.
    pub(crate) newest: BTreeMap<(Window, Class), (u64, Instant)>,
}

/// A file of [`Family::Blocks`] or an extent of [`Family::SmallBlocks`], and its size.
pub(crate) type BlockFile = (Contents, u64);

/// The data that may be worth a copy, a flush or a compaction.
#[derive(Default)]
pub(crate) struct Waste {
    /// The numbers of the files that have lost extents and are not measured yet, with the time of the last loss.
    pub(crate) files: BTreeMap<u64, Instant>,
    /// New extents in [`Family::SmallBlocks`] of other classes than the default one.
    pub(crate) classed: VecDeque<BlockFile>,
    /// Bytes of the extents that were dropped from [`Family::SmallBlocks`] since its last compaction here.
    pub(crate) small_bytes: u64,
    /// Bytes of the batches that were dropped from [`Family::Tail`] since its last compaction here.
    pub(crate) tail_bytes: u64,
    /// The number of deleted ranges of keys since the last flush here, and the size of their headers and small extents.
    pub(crate) unflushed_ranges: usize,
    pub(crate) unflushed_bytes: u64,
    /// [`Stats::wal_bytes`](crate::Stats::wal_bytes) at the last flush of all families.
    pub(crate) logged_at_flush: u64,
}

/// The work that is left for [conversion](crate::convert).
#[derive(Default)]
pub(crate) struct Unconverted {
    /// The segments that may have old extents, each with the time from which it is due. At most one entry for each that is
    /// stored or was just dropped.
    pub(crate) segments: BTreeMap<SegmentId, Instant>,
    /// Whether the database has the mark [`CONVERTED`](crate::keys::CONVERTED).
    pub(crate) is_marked: bool,
}

impl Unconverted {
    pub(crate) fn note(&mut self, segment: SegmentId) {
        self.segments.entry(segment).or_insert_with(Instant::now);
    }

    pub(crate) fn newest_due(&self) -> Option<SegmentId> {
        let now = Instant::now();
        self.segments.iter().rfind(|(_, due)| **due <= now).map(|(segment, _)| *segment)
    }
}

/// The part of the [marks of erasures](crate::marks) that is in memory.
#[derive(Default)]
pub(crate) struct Marks {
    /// The windows whose purge has begun or ended. Removals from them need another one. `None` until it is read.
    pub(crate) purged: Option<Vec<RangeInclusive<Window>>>,
    /// The segment that is being checked, and the batches whose extents have changed since the check began.
    pub(crate) checking: Option<(SegmentId, SeqSet)>,
    /// The segments that have no mark, because only some of their extents are checked.
    pub(crate) partly: BTreeMap<SegmentId, Checked>,
}

/// Extents of a segment that have no records of some erasures.
#[derive(Clone, Default)]
pub(crate) struct Checked {
    /// The hash of the ids of the erasures.
    pub(crate) key: [u8; 16],
    /// Selects the extents. Says nothing about batches of the tail.
    pub(crate) seqs: SeqSet,
}
