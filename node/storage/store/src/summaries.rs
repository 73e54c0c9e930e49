//! Saves a summary of each quiet segment, so that a start reads neither ledgers nor headers.
//!
//! [`Db::write_segments`] replaces a summary with a placeholder in the write that changes the segment. Summaries are
//! derived: a start reads the ledger of a segment whose summary it cannot use.

use std::ops::Range;
use std::time::{Duration, Instant};

use logmesh_base::codec;
use logmesh_base::ledger::{Ledger, SegmentSummary};
use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use rocksdb::WriteBatch;

use crate::db::{Db, SETTING_VERSION, View};
use crate::error::{ReadError, WriteError};
use crate::extent::{Extent, Filed, decoder};
use crate::held::Held;
use crate::keys::{Family, SUMMARIES, summary_key};
use crate::unsummarized::List;

/// The contents of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredSegment {
    /// The segment.
    pub segment: SegmentId,
    /// The batches that the store has.
    pub held: SeqSet,
    /// The ranges of sealed batches, in order.
    pub extents: Vec<Range<u32>>,
    /// The saved summary, if the segment has not changed since.
    pub summary: Option<SegmentSummary>,
}

impl RecoveredSegment {
    /// Returns a segment with these entries of the ledger.
    pub(crate) fn of(segment: SegmentId, entries: &[Held]) -> Self {
        let mut found = Self { segment, held: SeqSet::new(), extents: Vec::new(), summary: None };
        entries.iter().for_each(|held| found.add(held));
        found
    }

    fn decode(segment: SegmentId, value: &[u8]) -> Option<Self> {
        let (held, extents, summary) = codec::decode(SETTING_VERSION, value).ok()?;
        Some(Self { segment, held, extents, summary: Some(summary) })
    }

    fn has_tail(&self) -> bool {
        self.held.len() != self.extents.iter().map(|seqs| seqs.len() as u64).sum::<u64>()
    }

    pub(crate) fn add(&mut self, held: &Held) {
        match held {
            Held::Batch(seq, _) => _ = self.held.insert(*seq),
            Held::Extent(id, _) => {
                self.held = self.held.union(&id.seqs());
                self.extents.push(held.range());
            }
        }
    }
}

impl View<'_> {
    /// Returns all segments from their summaries, or `None` if the store does not list them all. Includes dropped segments
    /// that still have a placeholder.
    pub(crate) fn summarized(&self) -> Result<Option<Vec<RecoveredSegment>>, ReadError> {
        if !self.has_summaries()? {
            return Ok(None);
        }
        let mut segments = Vec::new();
        for item in self.range(Family::Settings, SUMMARIES.start, SUMMARIES.end) {
            let (key, value) = item?;
            if *key == *SUMMARIES.start {
                continue;
            }
            let segment = key.last_chunk().map(SegmentId::from_bytes).ok_or(ReadError::LedgerDamaged)?;
            segments.push(match RecoveredSegment::decode(segment, &value) {
                Some(found) => found,
                None => RecoveredSegment::of(segment, &self.held(&segment)?),
            });
        }
        Ok(Some(segments))
    }

    /// Returns whether the summaries are valid.
    pub(crate) fn has_summaries(&self) -> Result<bool, ReadError> {
        Ok(self.value(Family::Settings, SUMMARIES.start)?.is_some())
    }

    /// Whether a segment has a summary and no tail, or is not stored.
    pub(crate) fn is_settled(&self, segment: &SegmentId) -> bool {
        let is_sealed = |value: &[u8]| RecoveredSegment::decode(*segment, value).is_some_and(|found| !found.has_tail());
        self.has_summaries() == Ok(true)
            && self.value(Family::Settings, &summary_key(segment)).is_ok_and(|it| it.as_deref().is_none_or(is_sealed))
    }

    /// Returns the segments of a window that have a summary and no tail, in order.
    pub(crate) fn sealed_in(&self, window: Window) -> Result<Vec<RecoveredSegment>, ReadError> {
        let [start, end] = [0, 1].map(|next| [SUMMARIES.start, &window.0.saturating_add(next).to_be_bytes()].concat());
        let mut segments = Vec::new();
        for item in self.range(Family::Settings, &start, &end) {
            let (key, value) = item?;
            segments
                .extend(key.last_chunk().and_then(|id| RecoveredSegment::decode(SegmentId::from_bytes(id), &value)));
        }
        let is_valid = self.has_summaries()?;
        segments.retain(|found| is_valid && !found.has_tail());
        segments.sort_unstable_by_key(|found| found.segment);
        Ok(segments)
    }

    /// Returns the extents of `segment` in order. Skips extents with an unreadable header.
    pub(crate) fn described(&self, segment: &SegmentId) -> Result<Vec<Extent>, ReadError> {
        let (decoder, filed) = (&mut decoder()?, self.filed(segment)?);
        Ok(filed.iter().filter_map(|(id, value)| Filed::decode(*id, value, decoder).ok()?.describe().ok()).collect())
    }

    /// Returns the summary of a segment as it is stored, or `None` if the store has nothing of it.
    fn encode_summary(&self, segment: &SegmentId) -> Result<Option<Vec<u8>>, ReadError> {
        let entries = self.held(segment)?;
        if entries.is_empty() {
            return Ok(None);
        }
        let ledger =
            Ledger::load(entries.iter().flat_map(|it| it.range().filter_map(|seq| Some((seq, it.entry(seq)?)))));
        let sealed_bytes = self.described(segment)?.iter().map(|extent| extent.bytes).sum();
        let summary = SegmentSummary { root: ledger.root(), totals: ledger.totals(), sealed_bytes };
        let extents = RecoveredSegment::of(*segment, &entries).extents;
        Ok(Some(codec::encode(SETTING_VERSION, &(ledger.held(), extents, summary))))
    }
}

impl Db {
    /// Saves the summaries of some segments that have not changed for `quiet`. Returns whether more may be due.
    pub(crate) fn summarize(&self, quiet: Duration) -> Result<bool, WriteError> {
        if self.disk.failure().is_some() || !self.disk.has_reserve() {
            return Ok(false);
        }
        self.complete_list()?;
        // With the lock, no change is noted that the view lacks.
        let changing = self.changing.lock();
        let due: Vec<_> = self.unsummarized.lock().quiet_for(quiet).take(STEP_SEGMENTS_MAX).collect();
        drop(changing);
        let (view, began, mut summaries) = (self.view(), Instant::now(), Vec::new());
        for (segment, change) in due.iter().take_while(|_| began.elapsed() < STEP_MAX) {
            match view.encode_summary(segment) {
                Ok(value) => summaries.push((*segment, *change, value)),
                // The scrub reports the segment.
                Err(_) => self.unsummarized.lock().postpone(segment),
            }
        }
        drop(view);
        let _changing = self.changing.lock();
        summaries.retain(|(segment, change, _)| self.unsummarized.lock().last_change(segment) == Some(*change));
        if summaries.is_empty() {
            return Ok(false);
        }
        let (family, mut batch) = (self.family(Family::Settings), WriteBatch::default());
        for (segment, _, value) in &summaries {
            self.unsummarized.lock().doubt_placeholder(segment);
            match value {
                Some(value) => batch.put_cf(family, summary_key(segment), value),
                None => batch.delete_cf(family, summary_key(segment)),
            }
        }
        self.write(batch)?;
        for (segment, ..) in &summaries {
            self.unindexed.lock().note(segment.window);
            self.unsummarized.lock().remove(segment);
        }
        Ok(true)
    }

    /// Gives each segment a placeholder, unless this was done before.
    fn complete_list(&self) -> Result<(), WriteError> {
        let _changing = self.changing.lock();
        let mut unsummarized = self.unsummarized.lock();
        if unsummarized.list == List::Complete {
            return Ok(());
        }
        unsummarized.list = List::Begun;
        let (family, mut batch) = (self.family(Family::Settings), WriteBatch::default());
        batch.delete_range_cf(family, SUMMARIES.start, SUMMARIES.end);
        batch.put_cf(family, SUMMARIES.start, [SETTING_VERSION]);
        unsummarized
            .quiet_for(Duration::ZERO)
            .for_each(|(id, _)| batch.put_cf(family, summary_key(&id), [SETTING_VERSION]));
        drop(unsummarized);
        self.write(batch)?;
        self.unsummarized.lock().list = List::Complete;
        Ok(())
    }

    /// Makes all summaries invalid, because a salvage or an older release may have changed their segments.
    pub(crate) fn forget_summaries(&self) -> Result<(), WriteError> {
        let mut batch = WriteBatch::default();
        batch.delete_cf(self.family(Family::Settings), SUMMARIES.start);
        self.write(batch)
    }
}

/// Maximum summaries in one write.
const STEP_SEGMENTS_MAX: usize = 4_096;
/// Time after which one call reads no further segment.
const STEP_MAX: Duration = Duration::from_millis(500);
