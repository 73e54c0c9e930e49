//! All segments of which this node holds something, with their ledgers.
//!
//! Memory must not grow with the data stored, so a quiet segment keeps only a summary of its ledger. The set of batches
//! held is always known. The root comes from the store's summary, or from loading the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::time::Duration;

pub(super) use self::segment::Segment;
use super::context::Context;
use super::interface::{Output, RecoveredSegment};
use super::totals::{Contents, Totals};
use crate::ledger::{Inserted, Ledger, LedgerEntry};
use crate::merkle::{Digest, Tree};
use crate::query::overlaps;
use crate::segment::{ExtentId, SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::{Instant, TimeRange};

mod segment;

/// All segments.
#[derive(Debug, Default)]
pub(super) struct Segments {
    map: BTreeMap<SegmentId, Segment>,
    /// The totals of each window that has a segment. Mutable access to a segment clears those of its window.
    windows: BTreeMap<Window, Totals>,
    /// Segments whose whole ledger is in memory.
    warm: BTreeSet<SegmentId>,
    /// Segments whose ledger must be loaded. At most one entry for each segment held.
    to_load: BTreeSet<SegmentId>,
    /// Since when ledgers are being loaded. At most [`LOADS_AT_ONCE`].
    loading: BTreeMap<SegmentId, Instant>,
    /// Segments that the store is deleting. If a deletion has failed, the value is the time of the next attempt. At
    /// most [`DROPPING_MAX`].
    dropping: BTreeMap<SegmentId, Option<Instant>>,
}

impl Segments {
    /// Returns what the store found at the start.
    pub(super) fn recovered(found: Vec<RecoveredSegment>) -> Self {
        let mut segments = Self::default();
        for found in found {
            segments.to_load.extend(found.summary.is_none().then_some(found.segment));
            segments.windows.entry(found.segment.window).or_default();
            segments.map.insert(found.segment, Segment::recovered(found));
        }
        segments
    }

    /// Adds the batches that were quarantined before the start. If this node holds nothing else of a segment, the
    /// segment is listed anyway, so that these batches are reported as missing until an intact copy arrives.
    pub(super) fn remember_quarantined(&mut self, quarantined: BTreeMap<SegmentId, SeqSet>) {
        for (id, seqs) in quarantined.into_iter().filter(|_| !planted!(QuarantineForgotten)) {
            self.windows.insert(id.window, Totals::default());
            let segment = self.map.entry(id).or_insert_with(|| {
                self.to_load.insert(id);
                Segment::default()
            });
            segment.quarantined = seqs.difference(&segment.held);
        }
    }

    pub(super) fn find(&self, id: &SegmentId) -> Option<&Segment> {
        self.map.get(id)
    }

    pub(super) fn find_mut(&mut self, id: &SegmentId) -> Option<&mut Segment> {
        self.find_to_note(id, |_| true)
    }

    /// Like [`Segments::find_mut`], but keeps the totals unless the caller `changes_totals`. A handover takes notes on all its
    /// segments every few seconds.
    pub(super) fn find_to_note(
        &mut self,
        id: &SegmentId,
        changes_totals: impl FnOnce(&Segment) -> bool,
    ) -> Option<&mut Segment> {
        let segment = self.map.get_mut(id)?;
        if changes_totals(segment) {
            self.windows.insert(id.window, Totals::default());
        }
        Some(segment)
    }

    /// Returns all segments in order of their ids, the oldest window first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&SegmentId, &Segment)> + ExactSizeIterator {
        self.map.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&SegmentId, &mut Segment)> {
        self.forget_totals();
        self.map.iter_mut()
    }

    pub(super) fn in_window_mut(&mut self, window: Window) -> impl Iterator<Item = (&SegmentId, &mut Segment)> {
        self.windows.entry(window).and_modify(|totals| *totals = Totals::default());
        self.map.range_mut(ids_of(window..=window))
    }

    pub(super) fn in_window(&self, window: Window) -> impl Iterator<Item = (&SegmentId, &Segment)> {
        self.map.range(ids_of(window..=window))
    }

    /// Returns the segments whose windows overlap `range`.
    pub(super) fn within(&self, range: &TimeRange) -> impl Iterator<Item = (&SegmentId, &Segment)> {
        let windows = Window::of(range.start)..=Window::of(range.end.max(range.start));
        self.map.range(ids_of(windows)).filter(|(id, _)| overlaps(id.window, range))
    }

    /// Returns the segment before `id`, or the last one.
    pub(super) fn before(&self, id: Option<SegmentId>) -> Option<(&SegmentId, &Segment)> {
        self.map.range((Bound::Unbounded, id.map_or(Bound::Unbounded, Bound::Excluded))).next_back()
    }

    /// Returns the windows that have segments, the oldest first.
    pub(super) fn windows(&self) -> impl DoubleEndedIterator<Item = (Window, &Totals)> {
        self.windows.iter().map(|(window, totals)| (*window, totals))
    }

    /// Returns what this node has of each window, the oldest first.
    pub(super) fn contents(&self) -> impl Iterator<Item = (Window, &Contents)> {
        self.windows().map(|(window, totals)| (window, totals.contents(self, window)))
    }

    /// Returns all segments of the windows that `is_wanted` selects.
    pub(super) fn select(&self, is_wanted: impl Fn(&Contents) -> bool) -> impl Iterator<Item = (&SegmentId, &Segment)> {
        self.contents().filter(move |(_, contents)| is_wanted(contents)).flat_map(|(window, _)| self.in_window(window))
    }

    /// Forgets the totals of all windows, because something else than their segments has changed.
    pub(super) fn forget_totals(&mut self) {
        self.windows.values_mut().for_each(|totals| *totals = Totals::default());
    }

    pub(super) fn ids(&self) -> Vec<SegmentId> {
        self.map.keys().copied().collect()
    }

    /// Returns all segments in the store, including those that it is deleting.
    pub(super) fn on_disk(&self) -> impl Iterator<Item = SegmentId> {
        self.map.keys().chain(self.dropping.keys()).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.map.is_empty()
    }

    /// Returns the batches that are held of a segment.
    pub(super) fn held(&self, id: &SegmentId) -> SeqSet {
        self.map.get(id).map(|segment| segment.held.clone()).unwrap_or_default()
    }

    /// Returns the damaged batches that are not restored yet.
    pub(super) fn quarantined(&self) -> impl Iterator<Item = (SegmentId, &SeqSet)> {
        let damaged =
            self.select(|contents| contents.has_damaged).filter(|(_, segment)| !segment.quarantined.is_empty());
        damaged.map(|(id, segment)| (*id, &segment.quarantined))
    }

    /// Tells whether every ledger or its summary was loaded at least once since the start.
    pub(super) fn is_loaded(&self) -> bool {
        self.contents().all(|(_, contents)| !contents.has_unloaded)
    }

    /// Forgets the placement orders, because placement has changed.
    pub(super) fn forget_orders(&mut self) {
        self.iter_mut().for_each(|(_, segment)| (segment.order, segment.is_in_share) = Default::default());
    }

    /// Adds a batch that has become durable. `in_flight` tells whether the other holders are about to get it too.
    pub(super) fn insert(
        &mut self,
        context: &mut Context,
        id: SegmentId,
        (seq, entry): (u32, LedgerEntry),
        in_flight: bool,
    ) -> Inserted {
        self.windows.insert(id.window, Totals::default());
        let segment = self.map.entry(id).or_insert_with(|| {
            self.warm.insert(id);
            Segment::with_ledger(Ledger::new())
        });
        let (inserted, must_load) = segment.insert(seq, entry, context.now.instant);
        if must_load {
            self.to_load.insert(id);
        }
        if in_flight && inserted == Inserted::New {
            segment.note_young(seq, context.now.instant, context.config.repair_grace);
        }
        self.load_next(context);
        inserted
    }

    /// Removes batches that are damaged.
    pub(super) fn remove(&mut self, context: &mut Context, id: &SegmentId, seqs: &SeqSet) {
        let Some(segment) = self.find_mut(id) else { return };
        if segment.remove(seqs) {
            self.to_load.insert(*id);
        }
        self.load_next(context);
    }

    /// Tells whether the store can be asked to delete one more segment.
    pub(super) fn can_drop(&self) -> bool {
        self.dropping.len() < DROPPING_MAX
    }

    /// Forgets a segment and asks the store to delete it.
    pub(super) fn drop(&mut self, context: &mut Context, id: &SegmentId) {
        self.map.remove(id);
        if self.in_window_mut(id.window).next().is_none() {
            self.windows.remove(&id.window);
        }
        self.loading.remove(id);
        self.warm.remove(id);
        self.to_load.remove(id);
        self.dropping.insert(*id, None);
        context.output(Output::Drop(*id));
    }

    /// Notes whether the store has deleted a segment.
    pub(super) fn on_dropped(&mut self, context: &Context, id: SegmentId, is_gone: bool) {
        if is_gone {
            self.dropping.remove(&id);
        } else if let Some(again) = self.dropping.get_mut(&id) {
            *again = Some(context.now.instant + DROP_RETRY);
        }
    }

    /// Tells whether the store may still be deleting a segment. Batches that are stored in it now could be deleted too.
    pub(super) fn is_dropping(&self, id: &SegmentId) -> bool {
        self.dropping.contains_key(id) && !planted!(DropUnguarded)
    }

    /// Notes an extent that the store has.
    pub(super) fn note_extent(&mut self, extent: ExtentId) {
        if let Some(segment) = self.find_mut(&extent.segment) {
            segment.note_extent(extent);
        }
    }

    /// Handles a ledger that was loaded.
    pub(super) fn on_loaded(&mut self, context: &mut Context, id: SegmentId, entries: Vec<(u32, LedgerEntry)>) {
        self.loading.remove(&id);
        let Some(segment) = self.find_mut(&id) else { return };
        segment.on_loaded(entries, context.now.instant);
        self.to_load.remove(&id);
        self.warm.insert(id);
        self.load_next(context);
    }

    /// Returns the whole ledger of a segment. If it is not in memory, it is loaded, and the caller must try again
    /// later.
    pub(super) fn warm(&mut self, context: &mut Context, id: &SegmentId) -> Option<&Ledger> {
        let segment = self.map.get_mut(id)?;
        segment.touched = context.now.instant;
        if segment.warm().is_none() {
            self.to_load.insert(*id);
            self.load_next(context);
        }
        self.map.get(id)?.warm()
    }

    /// Returns the Merkle root over the batches `seqs` alone, or none if some of them are not held. If the ledger is
    /// needed and not in memory, it is loaded, and the caller must try again later.
    pub(super) fn root_over(&mut self, context: &mut Context, id: &SegmentId, seqs: &SeqSet) -> Option<Digest> {
        let segment = self.map.get(id)?;
        if segment.held == *seqs && segment.is_known() {
            return segment.root();
        }
        if !segment.held.is_superset(seqs) {
            return None;
        }
        let ledger = self.warm(context, id)?;
        let chosen = ledger.held().intersection(seqs);
        Some(Tree::build(chosen.iter().filter_map(|seq| Some((seq, ledger.entry(seq)?.id)))).root())
    }

    /// Starts to load ledgers, a few at a time, the newest windows first.
    pub(super) fn load_next(&mut self, context: &mut Context) {
        while self.loading.len() < LOADS_AT_ONCE {
            let is_waiting = |id: &&SegmentId| !self.loading.contains_key(*id);
            let Some(id) = self.to_load.iter().rev().find(is_waiting).copied() else { return };
            self.to_load.remove(&id);
            self.loading.insert(id, context.now.instant);
            context.output(Output::LoadLedger(id));
        }
    }

    /// Reduces the ledgers of quiet segments to summaries, and repeats loads and deletions that have failed.
    pub(super) fn tidy(&mut self, context: &mut Context) {
        let now = context.now.instant;
        for (id, again) in &mut self.dropping {
            if again.take_if(|again| *again <= now).is_some() {
                context.output(Output::Drop(*id));
            }
        }
        self.cool(now);
        self.to_load.extend(self.loading.extract_if(.., |_, at| now.since(*at) >= LOAD_PATIENCE).map(|(id, _)| id));
        self.load_next(context);
    }

    fn cool(&mut self, now: Instant) {
        let (mut by_age, mut batches) = (Vec::with_capacity(self.warm.len()), 0);
        for (id, segment) in self.warm.iter().filter_map(|id| Some((*id, self.map.get(id)?))) {
            by_age.push((segment.touched, id));
            batches += segment.held.len();
        }
        if batches <= WARM_BATCHES_MAX && self.warm.len() <= WARM_SEGMENTS_MAX {
            by_age.retain(|(touched, _)| now.since(*touched) >= WARM_FOR);
        }
        by_age.sort_unstable();
        for (touched, id) in by_age {
            if now.since(touched) < WARM_FOR && batches <= WARM_BATCHES_MAX && self.warm.len() <= WARM_SEGMENTS_MAX {
                break;
            }
            let Some(segment) = self.find_mut(&id) else { continue };
            batches = batches.saturating_sub(segment.held.len());
            segment.cool();
            self.warm.remove(&id);
        }
    }
}

/// Returns the least and the greatest id of some windows.
fn ids_of(windows: RangeInclusive<Window>) -> RangeInclusive<SegmentId> {
    let id = |window, byte| SegmentId { window, ..SegmentId::from_bytes(&[byte; SegmentId::BYTES]) };
    id(*windows.start(), 0)..=id(*windows.end(), u8::MAX)
}

/// Maximum ledgers that are loaded at a time.
const LOADS_AT_ONCE: usize = 4;
/// Time after which a ledger is requested again if the store has not answered.
const LOAD_PATIENCE: Duration = Duration::from_secs(30);
/// A ledger that was not used for this long is reduced to a summary.
const WARM_FOR: Duration = Duration::from_secs(60);
/// Maximum batches in ledgers that are completely in memory; this takes about 64 MiB. If there are more, the least
/// recently used ledgers are reduced to summaries.
const WARM_BATCHES_MAX: u64 = 1 << 20;
/// Maximum ledgers that are completely in memory. Even that of one batch takes some kB, and a start or an import touches
/// thousands. Far more than the segments that are written at the same time.
const WARM_SEGMENTS_MAX: usize = 256;
/// How long to wait before the store is asked again to delete a segment.
const DROP_RETRY: Duration = Duration::from_secs(10);
/// Maximum segments that the store is deleting at a time. Further segments are dropped when some of these are gone.
const DROPPING_MAX: usize = 65_536;
