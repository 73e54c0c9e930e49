//! Purges: remove the files that still have the bytes of erased records.
//!
//! These bytes are in the write-ahead log, in RocksDB's files until a compaction, in packs, in the quarantine, and in the
//! databases that a salvage has replaced. RocksDB does not report a failed compaction, so a purge checks the directory.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::seq_set::SeqSet;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile, WriteBatch};
use thiserror::Error;

use crate::db::Db;
use crate::directory::DATABASE;
use crate::error::{ReadError, SealError, WriteError};
use crate::keys::{Contents, Family, PACK_KEY_BYTES, Pack};
use crate::marks::{Reach, window_of};
use crate::salvage;
use crate::seal::{Priority, seal};

/// Removes the bytes of everything that was rewritten or dropped in the windows of these erasures, unless that is done.
pub(crate) fn purge(db: &Db, erasures: &[Reach]) -> Result<(), PurgeError> {
    let unpurged = db.begin_purge(erasures)?;
    if unpurged.has_new {
        db.forget_unused_lists()?;
    }
    if !unpurged.windows.is_empty() {
        Purge { db, windows: &unpurged.windows }.run(unpurged.has_new)?;
    }
    Ok(db.finish_purge(&unpurged)?)
}

/// Removes the old values of settings.
pub(crate) fn purge_settings(db: &Db) -> Result<(), PurgeError> {
    let purge = Purge { db, windows: &[] };
    let logs = purge.files("log")?;
    purge.write_anyway(WriteBatch::default())?;
    purge.await_snapshots()?;
    db.flush()?;
    purge.compact(Family::Settings, |_, _| true)?;
    purge.await_deletion(&logs)
}

struct Purge<'a> {
    db: &'a Db,
    windows: &'a [RangeInclusive<Window>],
}

impl Purge<'_> {
    fn run(&self, includes_settings: bool) -> Result<(), PurgeError> {
        let db = self.db;
        salvage::remove_replaced(&db.path)?;
        let unused = self.rewrite_packs()?;
        // The file of an extent that is being written looks unused.
        drop(db.filing.write());
        let logs = self.files("log")?;
        self.empty_quarantine()?;
        let unused: Vec<_> = unused.into_iter().filter(|contents| !db.is_used(contents)).collect();
        self.await_snapshots()?;
        db.flush()?;
        self.delete_unused(&unused)?;
        for family in [Family::Tail, Family::Extents, Family::SmallBlocks] {
            self.compact(family, |first, last| self.overlaps(window_of(first), window_of(last)))?;
        }
        self.compact(Family::Quarantine, |_, _| true)?;
        self.compact(Family::Settings, |_, _| includes_settings)?;
        self.await_deletion(&logs)
    }

    /// Copies the extents that are in use out of the packs that have others. Returns the contents of files that seem unused.
    fn rewrite_packs(&self) -> Result<Vec<Contents>, PurgeError> {
        let db = self.db;
        let _merging = db.newest_files.lock();
        db.rocks.flush_cf(db.family(Family::Blocks)).map_err(|error| db.write_failed(error))?;
        let all = self.block_contents()?;
        for (contents, bytes) in &all {
            let Contents::Pack(pack) = contents else { continue };
            let (used, dropped) = db.view().packed(*pack)?;
            if !used.is_empty() && !dropped.is_empty() {
                db.merge(pack.window, &[(*contents, *bytes)])?;
                self.reseal_rest(*pack)?;
            }
        }
        Ok(all.into_iter().map(|(contents, _)| contents).filter(|contents| !db.is_used(contents)).collect())
    }

    /// Seals the extents again that a merge has left in a pack because a part of them is damaged.
    fn reseal_rest(&self, pack: Pack) -> Result<(), PurgeError> {
        let (left, _) = self.db.view().packed(pack)?;
        for id in left.into_iter().map(|place| place.id) {
            match seal(self.db, &id.segment, id.from..id.to, Priority::Low) {
                Err(SealError::Damaged(seqs)) => return Err(PurgeError::Damaged(id.segment, seqs)),
                sealed => _ = sealed?,
            }
        }
        Ok(())
    }

    /// Returns the extents and packs of the windows in the files of [`Family::Blocks`], with the sizes of their files.
    fn block_contents(&self) -> Result<Vec<(Contents, u64)>, PurgeError> {
        let (view, mut all) = (self.db.view(), Vec::new());
        for file in self.live_files(Family::Blocks)? {
            let (first, last) = keys_of(&file);
            let mut next = contents_at(first);
            // A salvage or a compaction can put several into one file, or one into several.
            while let Some(contents) = next {
                all.push((contents, file.size as u64));
                let (end, after_last) = (contents.bounds().1, [last, &[0]].concat());
                let following = if *last <= *end { None } else { view.range(Family::Blocks, &end, &after_last).next() };
                next = following.transpose()?.and_then(|(key, _)| contents_at(&key));
            }
        }
        all.retain(|(contents, _)| self.overlaps(Some(contents.window()), Some(contents.window())));
        Ok(all)
    }

    fn delete_unused(&self, unused: &[Contents]) -> Result<(), PurgeError> {
        let (db, mut batch) = (self.db, WriteBatch::default());
        let mut bounds: Vec<_> = unused.iter().map(Contents::bounds).collect();
        bounds.iter().for_each(|bounds| db.delete_file(bounds));
        let has = |(start, end): &(Vec<u8>, Vec<u8>), first: &[u8], last: &[u8]| *first < **end && **start <= *last;
        let files = self.live_files(Family::Blocks)?;
        bounds.retain(|bounds| files.iter().map(keys_of).any(|(first, last)| has(bounds, first, last)));
        if bounds.is_empty() {
            return Ok(());
        }
        // These share a file with others, or RocksDB is moving their file.
        bounds.iter().for_each(|(start, end)| batch.delete_range_cf(db.family(Family::Blocks), start, end));
        db.write(batch)?;
        db.rocks.flush_cf(db.family(Family::Blocks)).map_err(|error| db.write_failed(error))?;
        self.await_snapshots()?;
        self.compact(Family::Blocks, |first, last| bounds.iter().any(|bounds| has(bounds, first, last)))
    }

    /// Waits for the snapshots from before the last write, because RocksDB keeps what they can see.
    fn await_snapshots(&self) -> Result<(), PurgeError> {
        let sequence = self.db.rocks.latest_sequence_number();
        let oldest = || self.db.rocks.property_int_value("rocksdb.oldest-snapshot-sequence").ok().flatten();
        wait_until(|| Ok(oldest().is_some_and(|oldest| oldest == 0 || oldest >= sequence)))
    }

    /// Deletes the quarantined bytes of the windows. They cannot be searched, because they are damaged.
    fn empty_quarantine(&self) -> Result<(), WriteError> {
        let (family, mut batch) = (self.db.family(Family::Quarantine), WriteBatch::default());
        for item in self.db.view().range(Family::Quarantine, &[], &[0xff; 9]) {
            let (key, _) = item?;
            let original = key.get(8..).unwrap_or_default();
            let window = window_of(original.strip_prefix(&[0xff; 4]).unwrap_or(original));
            if self.overlaps(window, window) {
                batch.delete_cf(family, key);
            }
        }
        self.write_anyway(batch)
    }

    /// Writes a batch, even an empty one. After any write, the next flush begins a new log.
    fn write_anyway(&self, mut batch: WriteBatch) -> Result<(), WriteError> {
        batch.delete_cf(self.db.family(Family::Settings), "check");
        self.db.write(batch)
    }

    /// Rewrites the files of a family that `is_wanted` selects by their first and last key.
    fn compact(&self, family: Family, is_wanted: impl Fn(&[u8], &[u8]) -> bool) -> Result<(), PurgeError> {
        let (db, all) = (self.db, self.live_files(family)?);
        let mut wanted: Vec<_> = all.iter().filter(|file| is_wanted(keys_of(file).0, keys_of(file).1)).collect();
        wanted.sort_by_key(|file| (file.level, keys_of(file).0, std::cmp::Reverse(keys_of(file).1)));
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(true);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        // One range at a time, so that the compactions which commits need can run in between.
        let mut done: Vec<(&[u8], &[u8])> = Vec::new();
        for (first, last) in wanted.iter().map(|file| keys_of(file)) {
            if done.iter().any(|(from, to)| *from <= first && last <= *to) {
                continue;
            }
            let touched = all.iter().filter(|file| keys_of(file).0 <= last && first <= keys_of(file).1);
            if !db.disk.may_use_reserve(touched.map(|file| file.size as u64).sum()) {
                return Err(WriteError::DiskFull.into());
            }
            db.rocks.compact_range_cf_opt(db.family(family), Some(first), Some(last), &options);
            done.push((first, last));
        }
        let live: BTreeSet<_> = self.live_files(family)?.into_iter().map(|file| file.name).collect();
        if wanted.iter().any(|file| live.contains(&file.name)) { Err(PurgeError::Uncompacted) } else { Ok(()) }
    }

    /// Waits until RocksDB has deleted these logs and all tables that it no longer uses, and makes that durable.
    fn await_deletion(&self, logs: &BTreeSet<String>) -> Result<(), PurgeError> {
        let (directory, mut tables) = (self.db.path.join(DATABASE), self.files("sst")?);
        wait_until(|| {
            for file in self.db.rocks.live_files().map_err(ReadError::Unreadable)? {
                tables.remove(file.name.trim_start_matches('/'));
            }
            Ok(!logs.iter().chain(&tables).any(|name| directory.join(name).exists()))
        })?;
        Ok(File::open(directory)?.sync_all()?)
    }

    fn files(&self, extension: &str) -> io::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for entry in fs::read_dir(self.db.path.join(DATABASE))? {
            let entry = entry?;
            if entry.path().extension().is_some_and(|found| found == extension) {
                names.extend(entry.file_name().into_string());
            }
        }
        Ok(names)
    }

    fn live_files(&self, family: Family) -> Result<Vec<LiveFile>, ReadError> {
        let files = self.db.rocks.live_files().map_err(ReadError::Unreadable)?;
        Ok(files.into_iter().filter(|file| file.column_family_name == family.name()).collect())
    }

    /// Returns whether any window from `first` to `last` is purged. Unknown ones can be any.
    fn overlaps(&self, first: Option<Window>, last: Option<Window>) -> bool {
        let (first, last) = (first.unwrap_or(Window(0)), last.unwrap_or(Window(u32::MAX)));
        self.windows.iter().any(|windows| first <= *windows.end() && *windows.start() <= last)
    }
}

/// Returns the extent or the pack to which any key of [`Family::Blocks`] belongs.
fn contents_at(key: &[u8]) -> Option<Contents> {
    Contents::parse(key).or_else(|| Contents::parse(key.get(..PACK_KEY_BYTES)?))
}

/// Returns the first and the last key of a file.
fn keys_of(file: &LiveFile) -> (&[u8], &[u8]) {
    (file.start_key.as_deref().unwrap_or_default(), file.end_key.as_deref().unwrap_or_default())
}

fn wait_until(mut is_done: impl FnMut() -> Result<bool, PurgeError>) -> Result<(), PurgeError> {
    let (began, mut pause) = (Instant::now(), Duration::from_millis(1));
    while !is_done()? {
        if began.elapsed() > WAIT_MAX {
            return Err(PurgeError::InUse);
        }
        std::thread::sleep(pause);
        pause = PAUSE_MAX.min(2 * pause);
    }
    Ok(())
}

/// Why files may still have erased records. The next purge tries again.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PurgeError {
    /// These batches keep a pack in use, and must be quarantined first.
    #[error("damaged batches of {0} cannot be copied")]
    Damaged(SegmentId, SeqSet),
    /// Reads still use the old files.
    #[error("the old files are still in use")]
    InUse,
    /// RocksDB has kept a file.
    #[error("a compaction has failed")]
    Uncompacted,
    /// A directory cannot be read or changed.
    #[error("cannot remove files: {0}")]
    Files(ErrorKind),
    /// An extent could not be written again.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// Reading from the database failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Writing to the database failed.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl From<io::Error> for PurgeError {
    fn from(error: io::Error) -> Self {
        Self::Files(error.kind())
    }
}

/// Maximum time that a purge waits for reads to end. Longer than most queries.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// Maximum time between two looks at the reads.
const PAUSE_MAX: Duration = Duration::from_millis(200);
