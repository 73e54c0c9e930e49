//! Adds [stripes of ids](crate::id_stripes) to the index of a window. They are far larger than its other pages, so they are
//! written only once the window has ended, and without the write-ahead log.

use std::time::{Duration, Instant};

use logmesh_base::codec;
use logmesh_blocks::Index;
use rocksdb::{IngestExternalFileOptions, SstFileWriter, WriteBatch};

use crate::cores;
use crate::db::{Db, View};
use crate::error::WriteError;
use crate::id_stripes::Stripes;
use crate::index::DetachedIndex;
use crate::keys::{Family, IndexPage, index_key};
use crate::options::family_options;
use crate::period::Period;
use crate::window_index::{STRIPED_EXTENTS_MIN, VERSION, WindowIndex};

impl Db {
    /// Writes the stripes of a window, if its index lacks them. Returns false if they must wait until the window is quiet.
    /// Each late record leads to a new index without them, so they are written again only after `pause`.
    pub(crate) fn stripe_ids(&self, period: Period, is_quiet: bool, pause: Duration) -> Result<bool, WriteError> {
        // The extents of a day are so small that their own pages are read as fast as a stripe.
        if period.is_day || !self.unindexed.lock().present.contains(&period) {
            return Ok(true);
        }
        // With the lock, each change that deletes the index of the view finds `building`.
        let changing = self.changing.lock();
        let view = self.view();
        self.unindexed.lock().building = Some(view.index_sources(period)?);
        drop(changing);
        let index = view.window_index(period, "").filter(|index| index.cover.extents.len() >= STRIPED_EXTENTS_MIN);
        let Some(index) = index.filter(|index| index.stripes().is_none()) else { return Ok(true) };
        if !period.has_ended() || self.unindexed.lock().paused.contains_key(&period) {
            self.unindexed.lock().postponed.insert(period);
            return Ok(true);
        }
        if !is_quiet {
            return Ok(false);
        }
        let (options, family) =
            (family_options(Family::Extents, &self.settings, &self.block_cache), self.family(Family::Extents));
        self.with_staged_file(|path| {
            let write = || self.fill_file(path, &options, |file| write_stripes(&view, &index, file));
            let stripes = cores::at_low_priority(write)?;
            // Otherwise, the ingestion would flush while commits wait.
            self.rocks.flush_cf(family).map_err(|error| self.write_failed(error))?;
            let _changing = self.changing.lock();
            if self.unindexed.lock().building.take().is_none() {
                return Ok(false);
            }
            let (mut moving, mut batch) = (IngestExternalFileOptions::default(), WriteBatch::default());
            moving.set_move_files(true);
            self.rocks.ingest_external_file_cf_opts(family, &moving, vec![path]).map_err(|it| self.write_failed(it))?;
            batch.put_cf(family, index_key(period, IndexPage::Stripes), codec::encode(VERSION, &stripes));
            self.unindexed.lock().paused.insert(period, Instant::now() + pause);
            self.write(batch).map(|()| true)
        })
    }
}

fn write_stripes(
    view: &View<'_>,
    index: &WindowIndex<'_>,
    file: &mut SstFileWriter<'_>,
) -> Result<Stripes, WriteError> {
    let (cover, mut heads, mut parts) = (&index.cover, Vec::<Option<Index>>::new(), Vec::new());
    // The extents from an unreadable page on are left out.
    index.items(IndexPage::Heads, &Vec::from_iter(0..cover.extents.len() as u32), |at, stored| {
        let id = cover.id(&cover.extents[at]);
        let detached =
            DetachedIndex::decode(view, (id, ""), stored, &|_, _, _| true).filter(|_| cover.has(&id.segment));
        let (head, part) = detached.map(|detached| (detached.head, detached.part)).unzip();
        heads.push(head);
        parts.push(part);
        Some(())
    });
    let stripes = Stripes::of(&heads, STRIPE_BYTES_MAX.min(view.db.settings.index_bytes_max / MEMORY_PARTS));
    for first in (0..stripes.count()).step_by(STRIPES_AT_ONCE as usize) {
        let numbers = first..stripes.count().min(first + STRIPES_AT_ONCE);
        let encoded = stripes.encode(numbers.clone(), &heads, |at, range| parts[at].as_ref()?.read_once(range));
        for (number, stripe) in numbers.zip(encoded) {
            file.put(index_key(index.period, IndexPage::Ids(number)), stripe).map_err(|it| view.db.write_failed(it))?;
        }
        // The file is no longer wanted, and the purge of an erasure may wait for the view.
        if view.db.unindexed.lock().building.is_none() {
            break;
        }
        cores::take_turns();
    }
    Ok(stripes)
}

/// Maximum size of a stripe. An hour of a billion ids a day then has 128.
const STRIPE_BYTES_MAX: usize = 1 << 20;
/// A stripe takes at most one of this many parts of the memory for an index.
const MEMORY_PARTS: usize = 16;
/// Number of stripes for which each extent is read once.
const STRIPES_AT_ONCE: u32 = 8;
