//! Decides when the index of a period is built, and writes it. An index is always built whole, so a growing period gets a new
//! one only when it has grown by a share of its size.

use std::time::{Duration, Instant};

use logmesh_base::segment::{SegmentId, Window};
use rocksdb::WriteBatch;

use crate::cores;
use crate::db::{Db, View};
use crate::error::{ReadError, WriteError};
use crate::index_builder::{Built, build};
use crate::keys::{COVERS, Family, IndexPage, cover_key, index_bounds, index_key};
use crate::period::Period;
use crate::stale::split_stale;
use crate::summaries::RecoveredSegment;
use crate::window_index::VERSION;

impl Db {
    /// Indexes some windows, the newest first. A window that has not changed for `quiet` gets all its segments indexed.
    /// Returns whether more may be due.
    pub(crate) fn index(&self, quiet: Duration) -> Result<bool, WriteError> {
        let (_indexing, began) = (self.indexing.lock(), Instant::now());
        let waiting = Vec::from_iter(self.unindexed.lock().due(Period::has_ended));
        let must_stop = || self.disk.failure().is_some() || !self.disk.has_reserve();
        for same in waiting.chunk_by(|one, other| one.0.day() == other.0.day()).rev() {
            let (day, mut is_day_done) = (Period::day(same[0].0), None);
            for (window, noted) in same.iter().copied().rev() {
                if must_stop() || began.elapsed() > STEP_MAX {
                    return Ok(!must_stop());
                }
                let is_day_done = match is_day_done {
                    Some(is_done) => is_done,
                    None => {
                        *is_day_done.insert(self.index_if_due(day, same.iter().filter_map(|it| it.1).max(), quiet)?)
                    }
                };
                let is_in_day = self.unindexed.lock().present.contains(&day);
                let is_done = is_in_day || self.index_if_due(Period::hour(window), noted, quiet)?;
                let waiting = &mut self.unindexed.lock().waiting;
                if is_done && is_day_done && waiting.get(&window) == Some(&noted) {
                    waiting.remove(&window);
                }
            }
        }
        Ok(false)
    }

    /// Indexes a period unless it has just changed. Returns whether it needs nothing more until it changes again.
    fn index_if_due(&self, period: Period, noted: Option<Instant>, quiet: Duration) -> Result<bool, WriteError> {
        // A day can have an index although it has not ended, if the clock was set back.
        if period.is_day && !period.has_ended() && !self.unindexed.lock().present.contains(&period) {
            self.unindexed.lock().postponed.insert(period);
            return Ok(true);
        }
        let is_quiet_for = |time: Duration| noted.is_none_or(|at| at.elapsed() >= time);
        if !is_quiet_for(quiet / PAUSE_PARTS) {
            return Ok(false);
        }
        let is_done = self.index_period(period, is_quiet_for(quiet));
        is_done
            .and_then(|is_done| Ok(is_done && self.stripe_ids(period, is_quiet_for(quiet), quiet * STRIPE_PAUSES)?))
            .inspect_err(|_| self.unindexed.lock().note(period.first))
    }

    /// Builds the index of a period if that is due. Returns whether it needs no further one until it changes.
    fn index_period(&self, period: Period, is_quiet: bool) -> Result<bool, WriteError> {
        // With the lock, each change that the view lacks finds `building`.
        let changing = self.changing.lock();
        let view = self.view();
        let mut segments = view.indexable(period)?;
        // Their coalescing would abort the build.
        let waiting = segments.extract_if(.., |it| !is_quiet && self.scattered.lock().is_next(&it.segment)).count();
        self.unindexed.lock().building = Some(segments.iter().map(|found| found.segment).collect());
        drop(changing);
        let all: u64 = segments.iter().map(sealed_bytes).sum();
        let stale = view.value(Family::Settings, &cover_key(period))?.and_then(|cover| Some(split_stale(&cover)?.0));
        if stale.is_none() && all <= STREAM_BYTES_MIN * self.settings.index_streams_min as u64 {
            self.unindexed.lock().note_absent(period);
            return Ok(waiting == 0);
        }
        if segments.is_empty() && waiting == 0 {
            return self.write_index(period, Built::default());
        }
        let mut known = view.index_sources(period)?;
        known.retain(|segment| stale.iter().all(|stale| !stale.contains(segment)));
        let new: u64 =
            segments.iter().filter(|found| known.binary_search(&found.segment).is_err()).map(sealed_bytes).sum();
        if new == 0 && stale.is_none() {
            self.unindexed.lock().note_absent(period);
        }
        if new == 0 || !is_quiet && new < all / GROWTH_PARTS {
            return Ok(new == 0 && waiting == 0);
        }
        let Some(built) = cores::at_low_priority(|| build(&view, period, &segments)) else {
            // Scans and the scrub report an unreadable header. Its repair ends the pause.
            let unindexed = &mut *self.unindexed.lock();
            if unindexed.building.is_some() {
                unindexed.waiting.insert(period.first, Some(Instant::now() + RETRY_AFTER));
            }
            return Ok(false);
        };
        drop(view);
        Ok(self.write_index(period, built)? && waiting == 0)
    }

    /// Replaces the index of a period, and that of a day also those of its windows. Returns false if one of its segments has
    /// changed since the build began.
    pub(crate) fn write_index(&self, period: Period, Built { cover, pages }: Built) -> Result<bool, WriteError> {
        let (family, view, mut batch) = (self.family(Family::Extents), self.view(), WriteBatch::default());
        let hours = period.windows().map(Period::hour).filter(|_| period.is_day && cover.is_some());
        for replaced in hours.chain([period]).filter(|it| view.has_keys(Family::Extents, &index_bounds(*it))) {
            self.delete_index(replaced, &mut batch);
        }
        drop(view);
        match &cover {
            Some(cover) => batch.put_cf(self.family(Family::Settings), cover_key(period), cover),
            None => batch.delete_cf(self.family(Family::Settings), cover_key(period)),
        }
        pages.into_iter().for_each(|(page, stored)| batch.put_cf(family, index_key(period, page), stored));
        let _changing = self.changing.lock();
        let Some(segments) = self.unindexed.lock().building.take() else { return Ok(false) };
        let sources = Vec::from_iter(segments.iter().flat_map(SegmentId::to_bytes).chain([VERSION]));
        if !segments.is_empty() {
            batch.put_cf(family, index_key(period, IndexPage::Sources), sources);
        }
        self.change_indexes(&Vec::from_iter(period.windows()), || self.write(batch))?;
        match cover {
            Some(_) => _ = self.unindexed.lock().present.insert(period),
            None => self.unindexed.lock().note_absent(period),
        }
        Ok(true)
    }

    /// Deletes all indexes, because a salvage can mix their pages with older ones. No reader may have used one yet.
    pub(crate) fn forget_indexes(&self) -> Result<(), WriteError> {
        let (view, mut batch, mut next) = (self.view(), WriteBatch::default(), Vec::new());
        while let Some((key, _)) = view.range(Family::Extents, &next, &[0xff; 4]).next().transpose()? {
            let window = Window(u32::from_be_bytes(*key.first_chunk().ok_or(ReadError::LedgerDamaged)?));
            let [hour, day] = [false, true].map(|is_day| index_bounds(Period { first: window, is_day }));
            batch.delete_range_cf(self.family(Family::Extents), hour.0, day.1);
            next = (window.0 + 1).to_be_bytes().to_vec();
        }
        batch.delete_range_cf(self.family(Family::Settings), COVERS.start, COVERS.end);
        self.write(batch)
    }
}

impl View<'_> {
    /// Returns the sealed segments of a period. Returns none for a day that is too large for one index, or has a single window.
    fn indexable(&self, period: Period) -> Result<Vec<RecoveredSegment>, ReadError> {
        let (mut segments, bytes_max) = (Vec::new(), DAY_BYTES_PER_MEMORY * self.db.settings.index_bytes_max as u64);
        for window in period.windows() {
            segments.extend(self.sealed_in(window)?);
            let bytes: u64 = segments.iter().map(sealed_bytes).sum();
            if period.is_day && (bytes > bytes_max || segments.len() > DAY_SEGMENTS_MAX) {
                return Ok(Vec::new());
            }
        }
        let has_several = segments.iter().any(|found| found.segment.window != segments[0].segment.window);
        Ok(if period.is_day && !has_several { Vec::new() } else { segments })
    }
}

fn sealed_bytes(found: &RecoveredSegment) -> u64 {
    found.summary.as_ref().map_or(0, |summary| summary.sealed_bytes)
}

/// Maximum stored size of a day with one index, as a multiple of the memory for building it. The counts of a larger day would
/// hardly fit, and each late record would cost too much.
const DAY_BYTES_PER_MEMORY: u64 = 4;
/// Maximum segments of a day with one index. Each query of the day goes through all of them, even for a short range.
const DAY_SEGMENTS_MAX: usize = 512;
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
