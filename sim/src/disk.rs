//! The simulated disk. Only data that an fsync covered survives a crash. The disk can be full, erased or corrupted, and
//! refuse reads or writes.
//!
//! Record data is not stored. Bodies say only which records are erased, and each batch has a flag that says whether its hash would
//! match. A simulation of a million batches therefore fits into memory and needs no hashing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use logmesh_protocol::batch::BatchFrame;
use logmesh_protocol::codec;
use logmesh_protocol::id::BatchId;
use logmesh_protocol::ledger::{Ledger, LedgerEntry, SegmentSummary};
use logmesh_protocol::replica::{Persistent, Recovered, RecoveredSegment, StoreFailure, StoredBatch};
use logmesh_protocol::segment::{ExtentId, SegmentId};
use logmesh_protocol::seq_set::SeqSet;

use self::batches::Batches;
pub use self::erase::Records;
use self::erase::erased_in;

mod batches;
mod erase;
#[cfg(test)]
mod tests;

/// The durable data of a node.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    segments: BTreeMap<SegmentId, SegmentContents>,
    /// The persisted state: the node's member row and the member table.
    pub state: Bytes,
    /// Incarnation of the node's own row in `state`.
    pub incarnation: u64,
    /// The persisted state of clocks and retention.
    pub expiry: Bytes,
    /// The persisted deletions.
    pub deletions: Bytes,
    /// The persisted shards of the policies.
    pub policies: BTreeMap<u8, Bytes>,
    /// The persisted notice periods of retention classes.
    pub classes: Bytes,
    /// The persisted placement by which budgets count.
    pub share: Bytes,
    /// The persisted times for which members have been away.
    pub absences: Bytes,
    /// The persisted progress of delete requests.
    pub requests: Bytes,
    /// The persisted position of the scrub.
    pub scrub: Bytes,
    /// The persisted level.
    pub level: Bytes,
    /// Whether files have the bytes of records that were removed from their batches.
    pub has_residue: bool,
    /// Number of purges that have succeeded.
    pub purges: u64,
    /// Whether the disk has no space for batches. Other values can still be written.
    pub is_full: bool,
    /// Whether reads fail, although the data is intact.
    pub fails_reads: bool,
    /// Whether the disk is read-only, even after a restart.
    pub is_read_only: bool,
    /// Whether an fsync has failed. The store then refuses all writes until the node restarts.
    pub has_failed: bool,
    bytes: u64,
}

/// A value that the state machine asked to persist.
#[derive(Clone, Debug)]
pub struct PersistedValue {
    /// The kind of value.
    pub what: Persistent,
    /// The value, encoded by the state machine.
    pub bytes: Bytes,
    /// Incarnation (version number) of the node's member row when the value was written.
    pub incarnation: u64,
}

/// The stored data of a segment.
#[derive(Clone, Debug, Default)]
struct SegmentContents {
    batches: Batches,
    extents: BTreeSet<(u32, u32)>,
}

#[derive(Clone, Copy, Debug)]
struct DiskBatch {
    id: BatchId,
    bytes: u32,
    is_corrupt: bool,
    /// One bit for each erased record.
    erased: u8,
}

impl DiskBatch {
    fn entry(&self) -> LedgerEntry {
        LedgerEntry { id: self.id, size_bytes: self.bytes, raw_bytes: self.bytes }
    }
}

impl SegmentContents {
    fn within(&self, extent: &ExtentId) -> impl Iterator<Item = (u32, &DiskBatch)> {
        self.batches.range(extent.from..extent.to)
    }

    fn is_whole(&self, extent: &ExtentId) -> bool {
        let whole = self.within(extent).filter(|(_, batch)| !batch.is_corrupt).count();
        whole as u64 == u64::from(extent.to.saturating_sub(extent.from))
    }

    /// Returns whether an existing extent overlaps this one and extends beyond it.
    fn is_cut(&self, extent: &ExtentId) -> bool {
        let overlapping = self.extents.iter().filter(|(from, to)| *from < extent.to && extent.from < *to);
        overlapping.into_iter().any(|(from, to)| *from < extent.from || extent.to < *to)
    }

    /// Adds an extent and removes those that it contains.
    fn add_extent(&mut self, extent: &ExtentId) {
        self.extents.retain(|(from, to)| *from < extent.from || extent.to < *to);
        self.extents.insert((extent.from, extent.to));
    }
}

impl Disk {
    /// Ends all faults, except for lost and corrupt batches and a failed fsync.
    pub fn clear_faults(&mut self) {
        (self.is_full, self.fails_reads, self.is_read_only) = (false, false, false);
    }

    /// Returns a working disk with the same contents.
    pub fn image(&self) -> Self {
        Self { is_full: false, fails_reads: false, is_read_only: false, has_failed: false, ..self.clone() }
    }

    /// Returns an error if the disk refuses all writes.
    pub fn check_writable(&self) -> Result<(), StoreFailure> {
        if self.has_failed || self.is_read_only { Err(StoreFailure::Failed) } else { Ok(()) }
    }

    /// Persists a value, which replaces the previous value of the same kind.
    pub fn persist(&mut self, value: &PersistedValue) -> Result<(), StoreFailure> {
        self.check_writable()?;
        match value.what {
            Persistent::State => (self.state, self.incarnation) = (value.bytes.clone(), value.incarnation),
            Persistent::Expiry => self.expiry = value.bytes.clone(),
            Persistent::Policies(shard) => _ = self.policies.insert(shard, value.bytes.clone()),
            Persistent::Classes => self.classes = value.bytes.clone(),
            Persistent::Share => self.share = value.bytes.clone(),
            Persistent::Absences => self.absences = value.bytes.clone(),
            Persistent::Scrub => self.scrub = value.bytes.clone(),
            Persistent::Level => self.level = value.bytes.clone(),
            Persistent::Requests => self.requests = value.bytes.clone(),
            Persistent::Deletions => self.deletions = value.bytes.clone(),
        }
        Ok(())
    }

    /// Stores all batches or none.
    pub fn write(&mut self, frames: &[BatchFrame]) -> Result<Vec<StoredBatch>, StoreFailure> {
        self.check_writable()?;
        if self.is_full {
            return Err(StoreFailure::Full);
        }
        let mut stored = Vec::with_capacity(frames.len());
        for frame in frames {
            let contents = self.segments.entry(frame.segment).or_default();
            let batch =
                DiskBatch { id: frame.id, bytes: frame.body.len() as u32, is_corrupt: false, erased: erased_in(frame) };
            let (batch, is_new) = contents.batches.put(frame.seq, batch);
            if is_new {
                self.bytes += u64::from(batch.bytes);
            }
            stored.push(StoredBatch { segment: frame.segment, seq: frame.seq, entry: batch.entry(), from: None });
        }
        Ok(stored)
    }

    /// Reads batches. Returns the intact batches and the sequence numbers of the corrupt ones.
    pub fn read(&self, segment: SegmentId, seqs: &SeqSet) -> (Vec<BatchFrame>, SeqSet) {
        let (mut frames, mut damaged) = (Vec::new(), SeqSet::new());
        let Some(contents) = self.segments.get(&segment) else { return (frames, damaged) };
        for (seq, batch) in seqs.ranges().flat_map(|range| contents.batches.range(range)) {
            if batch.is_corrupt {
                damaged.insert(seq);
            } else {
                frames.push(batch.frame(segment, seq));
            }
        }
        (frames, damaged)
    }

    /// Returns which of these batches are readable and intact.
    pub fn readable(&self, segment: &SegmentId, seqs: &SeqSet) -> SeqSet {
        let Some(contents) = self.segments.get(segment).filter(|_| !self.fails_reads) else { return SeqSet::new() };
        let within = seqs.ranges().flat_map(|range| contents.batches.range(range));
        within.filter(|(_, batch)| !batch.is_corrupt).map(|(seq, _)| seq).collect()
    }

    /// Returns whether a batch is stored and intact.
    pub fn has_intact(&self, segment: SegmentId, seq: u32) -> bool {
        self.find(&segment, seq).is_some_and(|batch| !batch.is_corrupt)
    }

    /// Returns whether a batch is stored, intact or not.
    pub fn contains(&self, segment: SegmentId, seq: u32) -> bool {
        self.find(&segment, seq).is_some()
    }

    fn find(&self, segment: &SegmentId, seq: u32) -> Option<&DiskBatch> {
        self.segments.get(segment)?.batches.get(seq)
    }

    /// Returns the positions and ids of all batches.
    pub fn ids(&self) -> impl Iterator<Item = (SegmentId, u32, BatchId)> {
        let all = self
            .segments
            .iter()
            .flat_map(|(segment, contents)| contents.batches.iter().map(move |batch| (segment, batch)));
        all.map(|(segment, (seq, batch))| (*segment, seq, batch.id))
    }

    /// Returns the size of all batches.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns which batches of a segment are stored, intact or not.
    pub fn held(&self, segment: SegmentId) -> SeqSet {
        self.segments
            .get(&segment)
            .into_iter()
            .flat_map(|contents| contents.batches.iter())
            .map(|(seq, _)| seq)
            .collect()
    }

    /// Returns the ledger of a segment.
    pub fn ledger(&self, segment: SegmentId) -> Vec<(u32, LedgerEntry)> {
        let batches = self.segments.get(&segment).into_iter().flat_map(|contents| contents.batches.iter());
        batches.map(|(seq, batch)| (seq, batch.entry())).collect()
    }

    /// Returns the corrupt batches of a segment.
    pub fn damaged(&self, segment: SegmentId) -> SeqSet {
        let batches = self.segments.get(&segment).into_iter().flat_map(|contents| contents.batches.iter());
        batches.filter(|(_, batch)| batch.is_corrupt).map(|(seq, _)| seq).collect()
    }

    /// Returns all corrupt batches.
    pub fn corrupted(&self) -> impl Iterator<Item = (SegmentId, u32)> {
        let all = self
            .segments
            .iter()
            .flat_map(|(segment, contents)| contents.batches.iter().map(move |batch| (segment, batch)));
        all.filter(|(_, (_, batch))| batch.is_corrupt).map(|(segment, (seq, _))| (*segment, seq))
    }

    /// Seals batches into an extent and returns its size. Returns `None` if a batch is missing or corrupt, or if the
    /// disk refuses reads or writes.
    pub fn seal(&mut self, extent: ExtentId) -> Option<u64> {
        if self.fails_reads || self.check_writable().is_err() {
            return None;
        }
        let contents = self.segments.get_mut(&extent.segment)?;
        if contents.is_cut(&extent) || !contents.is_whole(&extent) {
            return None;
        }
        contents.add_extent(&extent);
        Some(self.extent_bytes(extent)?.1)
    }

    /// Replaces the first two neighbouring extents of a segment with one, and returns it.
    pub fn coalesce(&mut self, segment: SegmentId) -> Option<ExtentId> {
        let extents = &self.segments.get(&segment)?.extents;
        let (one, next) = extents.iter().zip(extents.iter().skip(1)).find(|(one, next)| one.1 == next.0)?;
        let extent = ExtentId { segment, from: one.0, to: next.1 };
        self.seal(extent).map(|_| extent)
    }

    /// Returns the content of a sealed extent, and the size that a real extent would have. Returns `None` if the extent
    /// does not exist or a batch is corrupt.
    pub fn extent_bytes(&self, extent: ExtentId) -> Option<(Bytes, u64)> {
        let contents = self.segments.get(&extent.segment)?;
        if !contents.extents.contains(&(extent.from, extent.to)) || !contents.is_whole(&extent) {
            return None;
        }
        let batches: Vec<(u32, BatchId, u32, u8)> =
            contents.within(&extent).map(|(seq, batch)| (seq, batch.id, batch.bytes, batch.erased)).collect();
        let raw: u64 = batches.iter().map(|(.., bytes, _)| u64::from(*bytes)).sum();
        Some((codec::encode(1, &batches).into(), raw / SEALED_RATIO))
    }

    /// Stores an extent from a peer, unless an existing extent contains it. Returns `None` if the extent cannot be
    /// decoded, partly overlaps another one, or cannot be written.
    pub fn adopt(&mut self, extent: ExtentId, bytes: &[u8]) -> Option<Vec<StoredBatch>> {
        let batches: Vec<(u32, BatchId, u32, u8)> = codec::decode(1, bytes).ok()?;
        let segment = extent.segment;
        let frame = |(seq, id, bytes, erased)| DiskBatch { id, bytes, is_corrupt: false, erased }.frame(segment, seq);
        let frames: Vec<BatchFrame> = batches.into_iter().map(frame).collect();
        let found = self.segments.get(&segment);
        let mut others = found.into_iter().flat_map(|contents| &contents.extents);
        if !self.is_full && others.any(|(from, to)| *from <= extent.from && extent.to <= *to) {
            // The disk already has all these batches. This write changes nothing, but returns their entries.
            return self.write(&frames).ok();
        }
        if found.is_some_and(|contents| contents.is_cut(&extent))
            || frames.len() as u64 != u64::from(extent.to - extent.from)
        {
            return None;
        }
        let stored = self.write(&frames).ok()?;
        let contents = self.segments.entry(segment).or_default();
        // The intact batches of the extent replace corrupt ones.
        for seq in extent.from..extent.to {
            contents.batches.get_mut(seq).into_iter().for_each(|batch| batch.is_corrupt = false);
        }
        contents.add_extent(&extent);
        self.replace_copies(&segment, frames.iter().map(|frame| (frame.seq, erased_in(frame))));
        Some(stored)
    }

    /// Removes the corrupt batches among `seqs`, and returns them.
    pub fn quarantine(&mut self, segment: SegmentId, seqs: &SeqSet) -> SeqSet {
        let Some(contents) = self.segments.get_mut(&segment) else { return SeqSet::new() };
        // If `seqs` overlaps an extent, all batches of this extent are checked.
        let extents = contents.extents.iter().map(|(from, to)| SeqSet::from_range(*from..*to));
        let touched = extents.filter(|extent| !extent.intersection(seqs).is_empty());
        let seqs = touched.fold(seqs.clone(), |all, extent| all.union(&extent));
        let mut taken = SeqSet::new();
        for seq in seqs.iter() {
            if contents.batches.get(seq).is_none_or(|batch| !batch.is_corrupt) {
                continue;
            }
            if let Some(batch) = contents.batches.remove(seq) {
                self.bytes -= u64::from(batch.bytes);
                taken.insert(seq);
            }
        }
        contents.extents.retain(|(from, to)| SeqSet::from_range(*from..*to).intersection(&taken).is_empty());
        taken
    }

    /// Deletes a segment.
    pub fn drop_segment(&mut self, segment: SegmentId) {
        if let Some(contents) = self.segments.remove(&segment) {
            self.bytes -= contents.batches.iter().map(|(_, batch)| u64::from(batch.bytes)).sum::<u64>();
        }
    }

    /// Corrupts a batch.
    pub fn corrupt(&mut self, segment: SegmentId, seq: u32) {
        if let Some(batch) = self.segments.get_mut(&segment).and_then(|contents| contents.batches.get_mut(seq)) {
            batch.is_corrupt = true;
        }
    }

    /// Returns the summary of a segment. A third of them count as changed since theirs was saved.
    fn summary(&self, segment: SegmentId, contents: &SegmentContents) -> Option<SegmentSummary> {
        let entries = self.ledger(segment);
        let ledger = (entries.len() % 3 != 2 && !self.fails_reads).then(|| Ledger::load(entries))?;
        // As in `World::measure`.
        let sealed_bytes = contents.extents.iter().map(|(from, to)| u64::from(to - from)).sum();
        Some(SegmentSummary { root: ledger.root(), totals: ledger.totals(), sealed_bytes })
    }

    /// Returns what the store finds when it opens this disk.
    pub fn recover(&self) -> Recovered {
        let segments = self.segments.iter().filter(|(_, contents)| contents.batches.iter().next().is_some());
        let segments = segments.map(|(segment, contents)| RecoveredSegment {
            segment: *segment,
            held: contents.batches.iter().map(|(seq, _)| seq).collect(),
            extents: contents
                .extents
                .iter()
                .map(|(from, to)| ExtentId { segment: *segment, from: *from, to: *to })
                .collect(),
            summary: self.summary(*segment, contents),
        });
        Recovered {
            state: self.state.clone(),
            expiry: self.expiry.clone(),
            deletions: self.deletions.clone(),
            has_lost_deletions: false,
            classes: self.classes.clone(),
            share: self.share.clone(),
            absences: self.absences.clone(),
            requests: self.requests.clone(),
            scrub: self.scrub.clone(),
            level: self.level.clone(),
            is_first_start: false,
            policies: self.policies.values().cloned().collect(),
            segments: segments.collect(),
        }
    }
}

/// Returns a batch body of this size.
pub(crate) fn body(bytes: u32) -> Bytes {
    Bytes::from_static(&ZEROS[..(bytes as usize).min(ZEROS.len())])
}

/// Maximum size of a batch.
pub const BATCH_BYTES_MAX: u32 = 1 << 20;
/// Size of batches divided by the size of the extent that replaces them. The measured compression ratios are about 4
/// for batches (lz4) and 8.2 for extents.
const SEALED_RATIO: u64 = 2;
static ZEROS: [u8; BATCH_BYTES_MAX as usize] = [0; BATCH_BYTES_MAX as usize];
