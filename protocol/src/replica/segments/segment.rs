//! What this node holds of one segment.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::id::NodeId;
use crate::ledger::{Inserted, Ledger, LedgerEntry, LedgerSummary, SegmentSummary, Shelved, Sizes};
use crate::merkle::Digest;
use crate::replica::archiving::Archived;
use crate::replica::evidence::Evidence;
use crate::replica::interface::RecoveredSegment;
use crate::segment::{ExtentId, SegmentId};
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// What this node holds of one segment, and what it knows about the copies of others.
#[derive(Debug, Default)]
pub(in crate::replica) struct Segment {
    /// Batches that are durable here. Damaged ones are included until the store has removed them.
    pub(in crate::replica) held: SeqSet,
    /// The ledger, complete or as a summary. None until it is loaded, and after changes that make it necessary to load
    /// it again.
    shelf: Option<Shelved>,
    /// Batches that were stored while the ledger was not in memory. They are added to the ledger when it has been
    /// loaded. At most one entry for each batch of the segment.
    late: BTreeMap<u32, LedgerEntry>,
    /// Batches that arrived a moment ago, so that other holders may not have them yet. At most five entries.
    young: VecDeque<Young>,
    /// When a batch was last stored or the ledger was last used.
    pub(super) touched: Instant,
    /// When a batch was last stored.
    pub(in crate::replica) stored_at: Instant,
    pub(in crate::replica) extents: BTreeSet<(u32, u32)>,
    /// Batches in extents.
    pub(in crate::replica) sealed: SeqSet,
    /// Size of the extents when they were last measured.
    pub(in crate::replica) sealed_bytes: u64,
    /// Number of batches in extents at that time.
    pub(in crate::replica) measured_batches: u64,
    /// Damaged batches that are not restored yet.
    pub(in crate::replica) quarantined: SeqSet,
    /// The end of the damaged batches that an operator has given up since the start.
    pub(in crate::replica) given_up_end: u32,
    /// When the whole segment was last read and hashed.
    pub(in crate::replica) verified_at: Option<Instant>,
    /// When peers first and last asked whether they may drop their copies, without a long pause in between.
    pub(in crate::replica) relied_on: Option<(Instant, Instant)>,
    pub(in crate::replica) evidence: Evidence,
    pub(in crate::replica) archived: Archived,
    /// Since when this node has known that it lacks batches that another node has. If their origin is live, this node
    /// waits for a while before it requests them, because the origin is probably about to send them.
    pub(in crate::replica) missing_since: Option<Instant>,
    /// Since when all holders have confirmed this surplus copy without interruption.
    pub(in crate::replica) confirmed_since: Option<Instant>,
    /// The first nodes in the placement order. Computed when they are first needed after a change of placement.
    pub(in crate::replica) order: OnceLock<Arc<[NodeId]>>,
    /// Whether the segment counts against a disk budget. Computed like `order`.
    pub(in crate::replica) is_in_share: OnceLock<bool>,
}

/// Batches that arrived shortly after each other.
#[derive(Debug)]
struct Young {
    first: Instant,
    last: Instant,
    seqs: SeqSet,
}

/// Changes, made by [`Segments`](super::Segments).
impl Segment {
    pub(super) fn recovered(RecoveredSegment { held, extents, summary, .. }: RecoveredSegment) -> Self {
        let sealed = extents.iter().fold(SeqSet::new(), |set, extent| set.union(&extent.seqs()));
        let sealed = sealed.intersection(&held);
        let extents = extents.iter().map(|extent| (extent.from, extent.to)).collect();
        let mut segment = Self { held, extents, sealed, ..Self::default() };
        if let Some(SegmentSummary { root, totals, sealed_bytes }) = summary {
            segment.shelf = Some(Shelved::Cold(LedgerSummary { held: segment.held.clone(), root, totals }));
            (segment.measured_batches, segment.sealed_bytes) = (segment.sealed.len(), sealed_bytes);
        }
        segment
    }

    pub(super) fn with_ledger(ledger: Ledger) -> Self {
        Self { shelf: Some(Shelved::Warm(Box::new(ledger))), ..Self::default() }
    }

    /// Adds a batch. Tells whether it was new, and whether the ledger must be loaded.
    pub(super) fn insert(&mut self, seq: u32, entry: LedgerEntry, now: Instant) -> (Inserted, bool) {
        (self.touched, self.stored_at) = (now, now);
        let ledger = self.shelf.as_mut().and_then(Shelved::warm_mut);
        let must_load = ledger.is_none();
        let inserted = match ledger {
            Some(ledger) => ledger.insert(seq, entry),
            None => match self.held.contains(seq) || self.late.insert(seq, entry).is_some() {
                true => Inserted::Same,
                false => Inserted::New,
            },
        };
        if matches!(inserted, Inserted::New | Inserted::Same) {
            self.held.insert(seq);
            self.quarantined.remove(seq);
        }
        (inserted, must_load)
    }

    /// Removes batches. Tells whether the ledger must be loaded again.
    pub(super) fn remove(&mut self, seqs: &SeqSet) -> bool {
        self.held = self.held.difference(seqs);
        self.sealed = self.sealed.difference(seqs);
        self.extents.retain(|(from, to)| SeqSet::from_range(*from..*to).intersection(seqs).is_empty());
        self.late.retain(|seq, _| !seqs.contains(*seq));
        let Some(ledger) = self.shelf.as_mut().and_then(Shelved::warm_mut) else {
            self.shelf = None;
            return true;
        };
        for seq in seqs.intersection(ledger.held()).iter() {
            ledger.remove(seq);
        }
        false
    }

    pub(super) fn on_loaded(&mut self, entries: Vec<(u32, LedgerEntry)>, now: Instant) {
        let late = std::mem::take(&mut self.late);
        let entries = entries.into_iter().filter(|(seq, _)| !self.quarantined.contains(*seq));
        let ledger = Ledger::load(late.into_iter().chain(entries));
        self.held = ledger.held().clone();
        self.sealed = self.sealed.intersection(&self.held);
        self.touched = now;
        self.shelf = Some(Shelved::Warm(Box::new(ledger)));
    }

    /// Notes a new extent. As in the store, it replaces smaller extents with the same batches. Such extents exist if
    /// this node has sealed some of the batches itself while the new extent was on its way.
    pub(super) fn note_extent(&mut self, extent: ExtentId) {
        let seqs = extent.seqs();
        let is_within = |(from, to): &(u32, u32)| extent.from <= *from && *to <= extent.to;
        let overlaps = |(from, to): &(u32, u32)| *from < extent.to && extent.from < *to;
        if self.held.is_superset(&seqs) && self.extents.iter().all(|other| is_within(other) || !overlaps(other)) {
            self.sealed = self.sealed.union(&seqs);
            self.extents.retain(|other| !is_within(other));
            self.extents.insert((extent.from, extent.to));
        }
    }

    /// Notes the arrival of a batch. The other holders may not have it yet.
    pub(super) fn note_young(&mut self, seq: u32, now: Instant, grace: Duration) {
        while self.young.front().is_some_and(|young| now.since(young.last) >= grace) {
            self.young.pop_front();
        }
        match self.young.back_mut() {
            Some(young) if now.since(young.first) < grace / 4 => {
                young.last = now;
                young.seqs.insert(seq);
            }
            Some(_) | None => {
                // Most segments of a quiet host never have a second entry.
                self.young.reserve_exact(1);
                self.young.push_back(Young { first: now, last: now, seqs: SeqSet::from_range(seq..seq + 1) })
            }
        }
    }

    /// Reduces the ledger to a summary.
    pub(super) fn cool(&mut self) {
        if let Some(shelf) = &mut self.shelf {
            shelf.cool();
        }
    }
}

/// What the other parts ask.
impl Segment {
    /// Tells whether the ledger was loaded at least once since the start. After a change it may have to be loaded
    /// again.
    pub(in crate::replica) fn was_loaded(&self) -> bool {
        self.shelf.is_some() || !self.late.is_empty()
    }

    /// Tells whether the ids of all batches held are known, and therefore also their Merkle root.
    pub(in crate::replica) fn is_known(&self) -> bool {
        self.late.is_empty() && self.shelf.is_some()
    }

    /// Returns the Merkle root over all batches held, if it is known.
    pub(in crate::replica) fn root(&self) -> Option<Digest> {
        if self.late.is_empty() { self.shelf.as_ref().map(Shelved::root) } else { None }
    }

    /// Returns the whole ledger, if it is in memory and complete.
    pub(super) fn warm(&self) -> Option<&Ledger> {
        if self.late.is_empty() { self.shelf.as_ref().and_then(Shelved::warm) } else { None }
    }

    /// Tells whether some damaged batches are still held, because the store has not removed them yet.
    pub(in crate::replica) fn holds_damaged(&self) -> bool {
        !self.quarantined.is_empty() && !self.quarantined.intersection(&self.held).is_empty()
    }

    /// Tells whether batches that an operator has given up since the start may still be missing.
    pub(in crate::replica) fn lacks_given_up(&self) -> bool {
        self.given_up_end > 0 && !self.held.is_superset(&SeqSet::from_range(0..self.given_up_end))
    }

    /// Returns all batches that became durable here, including those that are damaged now.
    pub(in crate::replica) fn written(&self) -> SeqSet {
        self.held.union(&self.quarantined)
    }

    /// Returns the number of batches written to the segment without a gap, which this node can announce as its head.
    /// Damaged batches count too, even if they were given up. Otherwise, damage would decrease the head, and no node would
    /// notice that the batches after it are missing.
    pub(in crate::replica) fn head(&self) -> u32 {
        let written = self.written().union(&SeqSet::from_range(0..self.given_up_end));
        written.ranges().next().filter(|first| first.start == 0).map_or(0, |first| first.end)
    }

    /// Returns how much is held. Before the ledger was loaded, only the number of batches is known.
    pub(in crate::replica) fn sizes(&self) -> Sizes {
        let unknown = Sizes { batches: self.held.len(), ..Sizes::default() };
        self.shelf.as_ref().map_or(unknown, |shelf| Sizes { batches: self.held.len(), ..shelf.totals() })
    }

    /// Returns how many bytes it takes to send some batches. This is an estimate if the ledger is not in memory.
    pub(in crate::replica) fn size_of(&self, seqs: &SeqSet) -> u64 {
        if let Some(ledger) = self.warm() {
            return ledger.sizes(seqs).size_bytes;
        }
        let sizes = self.sizes();
        seqs.len() * (sizes.size_bytes / sizes.batches.max(1)).max(SIZE_GUESS_MIN)
    }

    /// Tells whether `sealed_bytes` counts. It is too large if damaged batches were removed since the measurement.
    pub(in crate::replica) fn is_measurement_valid(&self) -> bool {
        self.measured_batches <= self.sealed.len()
    }

    /// Returns the approximate size on disk.
    pub(in crate::replica) fn disk_bytes(&self) -> u64 {
        match self.measured_batches == self.sealed.len() {
            true => self.sealed_bytes + self.size_of(&self.held.difference(&self.sealed)),
            false => self.size_of(&self.held),
        }
    }

    /// Returns the uncompressed size of some batches. This is an estimate if the ledger is not in memory.
    pub(in crate::replica) fn raw_of(&self, seqs: &SeqSet) -> u64 {
        if let Some(ledger) = self.warm() {
            return ledger.sizes(seqs).raw_bytes;
        }
        let sizes = self.sizes();
        seqs.len() * (sizes.raw_bytes / sizes.batches.max(1))
    }

    /// Returns the first batches of `seqs`: about as many as fit into `size_bytes_max`, but at least one.
    pub(in crate::replica) fn first_within(&self, seqs: &SeqSet, size_bytes_max: u64) -> SeqSet {
        if let Some(ledger) = self.warm() {
            return ledger.first_within(seqs, size_bytes_max);
        }
        let each = self.size_of(&SeqSet::from_range(0..1));
        let count = usize::try_from((size_bytes_max / each).max(1)).unwrap_or(usize::MAX);
        seqs.iter().take(count).collect()
    }

    /// Returns the extent that begins with the first batch of `seqs`, if `seqs` contains all batches of this extent.
    pub(in crate::replica) fn extent_within(&self, id: SegmentId, seqs: &SeqSet) -> Option<ExtentId> {
        let first = seqs.ranges().next()?;
        let (from, to) = *self.extents.range((first.start, 0)..).next()?;
        (from == first.start && to <= first.end).then_some(ExtentId { segment: id, from, to })
    }

    /// Returns the batches that have been held for longer than `grace`.
    pub(in crate::replica) fn settled(&self, now: Instant, grace: Duration) -> SeqSet {
        let young = self.young.iter().filter(|young| now.since(young.last) < grace);
        young.fold(self.held.clone(), |held, young| held.difference(&young.seqs))
    }

    /// Tells whether a batch arrived within `grace`.
    pub(in crate::replica) fn is_active(&self, now: Instant, grace: Duration) -> bool {
        self.active_at().is_some_and(|at| now.since(at) < grace)
    }

    /// Returns when the last batch arrived that was also on its way to other holders.
    pub(in crate::replica) fn active_at(&self) -> Option<Instant> {
        self.young.back().map(|young| young.last)
    }
}

/// Minimum estimated size of a batch.
const SIZE_GUESS_MIN: u64 = 256;
