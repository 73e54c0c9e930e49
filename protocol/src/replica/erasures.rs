//! Erasures: makes the store remove the records that they cover, and announces when this node has none left.
//!
//! Each node erases its own copies. An erased batch keeps its id, so ledgers stay equal and repair never compares
//! erasures. A peer may send a copy from which less was erased. Therefore, every batch is checked after each write of it,
//! after each new erasure and after each start. The store removes what a copy still has, whatever it lacks already.
//!
//! A *purge* follows the checks. It removes the files that still have the old bytes. The store remembers what it has checked
//! and purged, so both are cheap when nothing has changed.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use super::context::Context;
use super::deletions::Deletions;
use super::interface::Output;
use super::segments::Segments;
use crate::deletion::{DeletionTable, ErasureRows};
use crate::merkle::LEAVES_MAX;
use crate::query::overlaps;
use crate::segment::{ExtentId, SegmentId};
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// The erasures that this node applies, and the batches that may still have their records.
#[derive(Debug, Default)]
pub(super) struct Erasures {
    rows: ErasureRows,
    /// The digest of `rows`.
    digest: [u8; 16],
    /// The digest of the table of deletions from which `rows` were taken.
    source: [u8; 16],
    /// At most one entry for each segment in the store.
    unchecked: BTreeMap<SegmentId, Unchecked>,
    /// The batches that the store is checking.
    running: Option<Unchecked>,
    /// The segment whose check began last.
    last: Option<SegmentId>,
    /// If a purge is needed, the time from which the node announces nothing until it has ended.
    unpurged: Option<Instant>,
    /// The same for the purge that is running.
    purging: Option<Instant>,
    /// The next purge does not begin before this time.
    purge_not_before: Instant,
}

/// Batches of one segment that may have records to erase.
#[derive(Debug)]
struct Unchecked {
    seqs: SeqSet,
    /// The check does not begin before this time.
    not_before: Instant,
    /// From this time until the check and its purge have ended, the node does not announce that it has erased everything.
    due: Instant,
}

impl Erasures {
    /// Takes over new erasures, and starts the next check.
    pub(super) fn tick(&mut self, context: &mut Context, deletions: &Deletions, segments: &Segments) {
        let table = deletions.table();
        // Only durable erasures count. Otherwise, a crash could leave erased records whose deletion can still be cancelled.
        if self.source != table.digest() && deletions.is_durable() {
            let rows = table.entries().filter(|(_, row)| row.is_erasure() || planted!(CancellableErased));
            let before = std::mem::replace(&mut self.rows, Arc::new(rows.map(|(id, row)| (id, row.clone())).collect()));
            (self.source, self.digest) = (table.digest(), table.digest_of_erasures());
            let new: Vec<_> =
                self.rows.iter().filter(|(id, _)| !before.contains_key(id)).map(|(_, row)| row.reach()).collect();
            let now = context.now.instant;
            for id in segments.on_disk().filter(|id| new.iter().any(|range| overlaps(id.window, range))) {
                self.add(id, Unchecked { seqs: SeqSet::from_range(0..LEAVES_MAX), not_before: now, due: now });
            }
            // Segments that were dropped earlier may have left their bytes in files.
            if !new.is_empty() {
                self.need_purge(now);
            }
        }
        self.start_next(context);
    }

    /// Notes that the store has written batches from a client or a peer.
    pub(super) fn on_written(&mut self, context: &Context, segment: SegmentId, seqs: std::ops::Range<u32>) {
        if self.reaches(&segment) && !planted!(ErasedOnlyOnce) {
            let (seqs, now) = (SeqSet::from_range(seqs), context.now.instant);
            self.add(segment, Unchecked { seqs, not_before: now + GATHER, due: now + PATIENCE });
        }
    }

    /// Notes that the store has sealed or adopted an extent, and checks it at once.
    pub(super) fn on_replaced(&mut self, context: &mut Context, extent: ExtentId) {
        if self.reaches(&extent.segment) && !planted!(ErasedOnlyOnce) {
            let now = context.now.instant;
            self.add(extent.segment, Unchecked { seqs: extent.seqs(), not_before: now, due: now + PATIENCE });
            self.start_next(context);
        }
    }

    /// Notes that the store has dropped or quarantined batches, perhaps before their check.
    pub(super) fn on_removed(&mut self, context: &Context, segment: &SegmentId) {
        if self.reaches(segment) {
            self.need_purge(context.now.instant + PATIENCE);
        }
    }

    /// Notes that a check has ended. If it `is_urgent`, the node announces nothing until the next purge has ended.
    pub(super) fn on_erased(&mut self, context: &mut Context, segment: SegmentId, is_done: bool, is_urgent: bool) {
        let Some(check) = self.running.take() else { return };
        self.need_purge(if is_urgent { check.due.min(context.now.instant) } else { check.due });
        if !is_done && !planted!(FailedErasureIgnored) {
            self.add(segment, Unchecked { not_before: context.now.instant + RETRY, ..check });
        }
        self.start_next(context);
    }

    /// Notes that a purge has ended.
    pub(super) fn on_purged(&mut self, context: &mut Context, is_done: bool) {
        if let Some(due) = self.purging.take().filter(|_| !is_done) {
            self.need_purge(due);
        }
        self.purge_not_before = context.now.instant + if is_done { PURGE_PAUSE } else { RETRY };
        self.start_next(context);
    }

    /// Returns the digest of the erasures if no file has their records, except those written within [`PATIENCE`]. Otherwise,
    /// returns zeros.
    pub(super) fn done(&self, context: &Context) -> [u8; 16] {
        let checks = self.unchecked.values().chain(&self.running).map(|waiting| waiting.due);
        let is_late = checks.chain(self.unpurged).chain(self.purging).any(|due| due <= context.now.instant);
        if is_late { [0; 16] } else { self.digest }
    }

    /// Tells whether all erasures in `table` have been taken over.
    pub(super) fn follows(&self, table: &DeletionTable) -> bool {
        self.source == table.digest()
    }

    /// Returns the batches of a segment that may have records to erase.
    pub(super) fn unchecked(&self, segment: &SegmentId) -> SeqSet {
        let running = self.running.iter().filter(|_| self.last == Some(*segment));
        running.chain(self.unchecked.get(segment)).fold(SeqSet::new(), |all, waiting| all.union(&waiting.seqs))
    }

    /// Returns the number of checks that have not ended.
    pub(super) fn len(&self) -> usize {
        self.unchecked.len() + usize::from(self.running.is_some())
    }

    fn add(&mut self, segment: SegmentId, mut more: Unchecked) {
        if let Some(known) = self.unchecked.remove(&segment) {
            more.seqs = more.seqs.union(&known.seqs);
            (more.not_before, more.due) = (more.not_before.min(known.not_before), more.due.min(known.due));
        }
        self.unchecked.insert(segment, more);
    }

    fn need_purge(&mut self, due: Instant) {
        if !planted!(PurgeSkipped) {
            self.unpurged = Some(self.unpurged.map_or(due, |known| known.min(due)));
        }
    }

    /// Checks the segments in turn, so that one that fails does not delay the others. A purge waits for the checks that are
    /// due, so that one purge covers them all.
    fn start_next(&mut self, context: &mut Context) {
        if self.running.is_some() || self.purging.is_some() {
            return;
        }
        let now = context.now.instant;
        let is_ready = |waiting: &Unchecked| waiting.not_before <= now;
        let is_due = |waiting: &Unchecked| is_ready(waiting) && waiting.due <= now;
        if self.unpurged.is_some() && self.purge_not_before <= now && !self.unchecked.values().any(is_due) {
            self.purging = self.unpurged.take();
            return context.output(Output::Purge(self.rows.clone()));
        }
        let after = self.unchecked.range((self.last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let next = after.chain(&self.unchecked).find(|(_, waiting)| is_ready(waiting));
        let Some((segment, seqs)) = next.map(|(segment, waiting)| (*segment, waiting.seqs.clone())) else { return };
        (self.running, self.last) = (self.unchecked.remove(&segment), Some(segment));
        context.output(Output::Erase { segment, seqs, erasures: self.rows.clone() });
    }

    fn reaches(&self, segment: &SegmentId) -> bool {
        self.rows.values().any(|row| overlaps(segment.window, &row.reach()))
    }
}

/// How long new batches of a segment are gathered for one check.
const GATHER: Duration = Duration::from_secs(1);
/// How long a new batch may stay unchecked before the node withdraws its announcement. Without this time, a node that
/// receives records for the hour of an erasure could never announce it. A guess.
const PATIENCE: Duration = Duration::from_secs(10);
/// Minimum time between two purges, so that late records do not cause a compaction each.
const PURGE_PAUSE: Duration = Duration::from_secs(2);
/// How long to wait after a failed check or purge.
const RETRY: Duration = Duration::from_secs(5);
