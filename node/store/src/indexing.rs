//! Decides when the index of a window is built, and writes it. An index is always built whole, so a growing window gets a new
//! one only when it has grown by a share of its size.

use std::time::{Duration, Instant};

use logmesh_base::segment::{SegmentId, Window};
use rocksdb::WriteBatch;

use crate::cores;
use crate::db::Db;
use crate::error::{ReadError, WriteError};
use crate::index_builder::{Built, build};
use crate::keys::{COVERS, Family, IndexPage, cover_key, index_bounds, index_key};
use crate::stale::split_stale;
use crate::summaries::RecoveredSegment;
use crate::window_ids::has_ended;
use crate::window_index::VERSION;

impl Db {
    /// Indexes some windows, the newest first. A window that has not changed for `quiet` gets all its segments indexed.
    /// Returns whether more may be due.
    pub(crate) fn index(&self, quiet: Duration) -> Result<bool, WriteError> {
        let (_indexing, began) = (self.indexing.lock(), Instant::now());
        let waiting = self.unindexed.lock().due(has_ended);
        for (window, noted) in waiting.into_iter().rev() {
            if self.disk.failure().is_some() || !self.disk.has_reserve() {
                break;
            }
            if began.elapsed() > STEP_MAX {
                return Ok(true);
            }
            let is_quiet_for = |time: Duration| noted.is_none_or(|at| at.elapsed() >= time);
            if !is_quiet_for(quiet / PAUSE_PARTS) {
                continue;
            }
            let is_done = self.index_window(window, is_quiet_for(quiet));
            let is_done = is_done.and_then(|is_done| {
                Ok(is_done && self.stripe_ids(window, is_quiet_for(quiet), quiet * STRIPE_PAUSES)?)
            });
            let mut unindexed = self.unindexed.lock();
            if is_done.inspect_err(|_| unindexed.note(window))? && unindexed.waiting.get(&window) == Some(&noted) {
                unindexed.waiting.remove(&window);
            }
        }
        Ok(false)
    }

    /// Builds the index of a window if that is due. Returns whether it needs no further one until it changes.
    fn index_window(&self, window: Window, is_quiet: bool) -> Result<bool, WriteError> {
        // With the lock, each change that the view lacks finds `building`.
        let changing = self.changing.lock();
        let view = self.view();
        let mut segments = view.sealed_in(window)?;
        // Their coalescing would abort the build.
        let waiting = segments.extract_if(.., |it| !is_quiet && self.scattered.lock().is_next(&it.segment)).count();
        self.unindexed.lock().building = Some(segments.iter().map(|found| found.segment).collect());
        drop(changing);
        let bytes = |found: &RecoveredSegment| found.summary.as_ref().map_or(0, |summary| summary.sealed_bytes);
        let all: u64 = segments.iter().map(bytes).sum();
        let stale = view.value(Family::Settings, &cover_key(window))?.and_then(|cover| Some(split_stale(&cover)?.0));
        if stale.is_none() && all <= STREAM_BYTES_MIN * self.settings.index_streams_min as u64 {
            self.unindexed.lock().present.remove(&window);
            return Ok(waiting == 0);
        }
        let mut known = view.index_sources(window)?;
        known.retain(|segment| stale.iter().all(|stale| !stale.contains(segment)));
        let new: u64 = segments.iter().filter(|found| known.binary_search(&found.segment).is_err()).map(bytes).sum();
        if new == 0 && stale.is_none() {
            self.unindexed.lock().present.remove(&window);
        }
        if new == 0 || !is_quiet && new < all / GROWTH_PARTS {
            return Ok(new == 0 && waiting == 0);
        }
        let Some(built) = cores::at_low_priority(|| build(&view, window, &segments)) else {
            // Scans and the scrub report an unreadable header. Its repair ends the pause.
            let unindexed = &mut *self.unindexed.lock();
            if unindexed.building.is_some() {
                unindexed.waiting.insert(window, Some(Instant::now() + RETRY_AFTER));
            }
            return Ok(false);
        };
        drop(view);
        Ok(self.write_index(window, built)? && waiting == 0)
    }

    /// Replaces the index of a window. Returns false if one of its segments has changed since the build began.
    pub(crate) fn write_index(&self, window: Window, Built { cover, pages }: Built) -> Result<bool, WriteError> {
        let (family, (start, end), mut batch) =
            (self.family(Family::Extents), index_bounds(window), WriteBatch::default());
        if self.view().has_keys(Family::Extents, &index_bounds(window)) {
            batch.delete_range_cf(family, start, end);
        }
        match &cover {
            Some(cover) => batch.put_cf(self.family(Family::Settings), cover_key(window), cover),
            None => batch.delete_cf(self.family(Family::Settings), cover_key(window)),
        }
        pages.into_iter().for_each(|(page, stored)| batch.put_cf(family, index_key(window, page), stored));
        let _changing = self.changing.lock();
        let Some(segments) = self.unindexed.lock().building.take() else { return Ok(false) };
        let sources = Vec::from_iter(segments.iter().flat_map(SegmentId::to_bytes).chain([VERSION]));
        batch.put_cf(family, index_key(window, IndexPage::Sources), sources);
        self.change_indexes(&[window], || self.write(batch))?;
        let present = &mut self.unindexed.lock().present;
        _ = if cover.is_some() { present.insert(window) } else { present.remove(&window) };
        Ok(true)
    }

    /// Deletes all indexes, because a salvage can mix their pages with older ones. No reader may have used one yet.
    pub(crate) fn forget_indexes(&self) -> Result<(), WriteError> {
        let (view, mut batch, mut next) = (self.view(), WriteBatch::default(), Vec::new());
        while let Some((key, _)) = view.range(Family::Extents, &next, &[0xff; 4]).next().transpose()? {
            let window = Window(u32::from_be_bytes(*key.first_chunk().ok_or(ReadError::LedgerDamaged)?));
            let (start, end) = index_bounds(window);
            batch.delete_range_cf(self.family(Family::Extents), start, end);
            next = (window.0 + 1).to_be_bytes().to_vec();
        }
        batch.delete_range_cf(self.family(Family::Settings), COVERS.start, COVERS.end);
        self.write(batch)
    }
}

/// Time after which one call begins no further window.
const STEP_MAX: Duration = Duration::from_millis(500);
/// The pause after a build has failed to read a header.
const RETRY_AFTER: Duration = Duration::from_mins(10);
/// A changing window is indexed again when one of this many parts is new. Each header is then read about this many times.
const GROWTH_PARTS: u64 = 4;
/// A window waits for one of this many parts of the quiet time in any case. Bursts, refills and erasures change it more often.
const PAUSE_PARTS: u32 = 12;
/// A window with fewer stored bytes for each of the streams that an index needs is not examined.
const STREAM_BYTES_MIN: u64 = 32;
/// The ids of a window are written at most once in this many quiet times.
const STRIPE_PAUSES: u32 = 4;
