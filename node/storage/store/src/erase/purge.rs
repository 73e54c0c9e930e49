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
use crate::keys::{Contents, Family, PACK_KEY_BYTES, Pack, cover_key, index_bounds};
use crate::marks::{Reach, window_of};
use crate::period::Period;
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
    // After any write, the next flush begins a new log.
    db.write_anyway(WriteBatch::default())?;
    purge.await_snapshots()?;
    db.flush()?;
    purge.compact(Family::Settings, vec![all_keys()])?;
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
        let bounds = |windows: &RangeInclusive<Window>| {
            (windows.start().0.to_be_bytes().to_vec(), [&windows.end().0.to_be_bytes(), &all_keys().1[..]].concat())
        };
        for family in [Family::Tail, Family::SmallBlocks] {
            self.compact(family, self.windows.iter().map(bounds).collect())?;
        }
        // The index of a day has the keys of its first window.
        let days = self.windows.iter().map(|windows| Period::day(*windows.start()));
        self.compact(Family::Extents, self.windows.iter().map(bounds).chain(days.map(index_bounds)).collect())?;
        self.compact(Family::Quarantine, vec![all_keys()])?;
        let covers = self.windows.iter().map(|windows| {
            let keys = [*windows.start(), *windows.end()].map(|it| [Period::hour(it), Period::day(it)].map(cover_key));
            let [[first, first_day], [last, last_day]] = keys;
            (first.min(first_day), last.max(last_day))
        });
        self.compact(Family::Settings, covers.chain(includes_settings.then(all_keys)).collect())?;
        self.await_deletion(&logs)
    }

    /// Copies the extents that are in use out of the packs that have others. Returns the contents of files that seem unused.
    fn rewrite_packs(&self) -> Result<Vec<Contents>, PurgeError> {
        let db = self.db;
        let merging = db.packing.lock();
        db.rocks.flush_cf(db.family(Family::Blocks)).map_err(|error| db.write_failed(error))?;
        let all = self.block_contents()?;
        // Later merges copy only extents that are in use, and must not wait for all packs.
        drop(merging);
        for (contents, bytes) in &all {
            let Contents::Pack(pack) = contents else { continue };
            let _merging = db.packing.lock();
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
            match seal(self.db, id, Priority::Low) {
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
        let files = self.live_files(Family::Blocks)?;
        let filled = disjoint(files.iter().map(keys_of).map(|(first, last)| (first.to_vec(), last.to_vec())).collect());
        bounds.retain(|(start, end)| meets(&filled, (start, end)));
        if bounds.is_empty() {
            return Ok(());
        }
        // These share a file with others, or RocksDB is moving their file.
        bounds.iter().for_each(|(start, end)| batch.delete_range_cf(db.family(Family::Blocks), start, end));
        db.write(batch)?;
        db.rocks.flush_cf(db.family(Family::Blocks)).map_err(|error| db.write_failed(error))?;
        self.await_snapshots()?;
        self.compact(Family::Blocks, bounds)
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
        // After any write, the next flush begins a new log.
        self.db.write_anyway(batch)
    }

    /// Rewrites the files of a family that overlap with `ranges`.
    fn compact(&self, family: Family, ranges: Vec<Keys>) -> Result<(), PurgeError> {
        let (db, ranges, mut all) = (self.db, disjoint(ranges), self.live_files(family)?);
        all.sort_by(|one, other| one.start_key.cmp(&other.start_key));
        let wanted = Vec::from_iter(all.iter().filter(|file| meets(&ranges, keys_of(file))));
        if wanted.is_empty() {
            return Ok(());
        }
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        let errors = || db.rocks.property_int_value("rocksdb.background-errors").ok().flatten();
        let compact = |first: &[u8], last: &[u8]| {
            let touched = wanted.iter().filter(|file| keys_of(file).0 <= last && first <= keys_of(file).1);
            if !db.disk.may_use_reserve(touched.map(|file| file.size as u64).sum()) {
                return Err(WriteError::DiskFull.into());
            }
            let before = errors();
            db.rocks.compact_range_cf_opt(db.family(family), Some(first), Some(last), &options);
            if errors() == before { Ok(()) } else { Err(PurgeError::Uncompacted) }
        };
        let files = Vec::from_iter(all.iter().map(|file| (keys_of(file).0, file.size as u64)));
        steps(&ranges, &files).into_iter().try_for_each(|(first, last)| compact(first, last))?;
        let left = || {
            let live: BTreeSet<_> = self.live_files(family)?.into_iter().map(|file| file.name).collect();
            Ok::<_, ReadError>(Vec::from_iter(
                wanted.iter().copied().filter(|file| live.contains(&file.name)).map(keys_of),
            ))
        };
        // RocksDB skips a file that has keys only around a range.
        left()?.into_iter().try_for_each(|(first, _)| compact(first, first))?;
        if left()?.is_empty() { Ok(()) } else { Err(PurgeError::Uncompacted) }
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

/// The first and the last key of a range.
type Keys<Key = Vec<u8>> = (Key, Key);

fn all_keys() -> Keys {
    (Vec::new(), vec![0xff; 2 * SegmentId::BYTES])
}

/// Sorts ranges, and joins those that overlap.
fn disjoint(mut ranges: Vec<Keys>) -> Vec<Keys> {
    ranges.sort_unstable();
    let mut joined: Vec<Keys> = Vec::new();
    for (first, last) in ranges {
        match joined.last_mut() {
            Some((_, end)) if first <= *end => *end = last.max(std::mem::take(end)),
            Some(_) | None => joined.push((first, last)),
        }
    }
    joined
}

/// Returns whether a range overlaps with one of the [`disjoint`] `ranges`.
fn meets(ranges: &[Keys], (first, last): Keys<&[u8]>) -> bool {
    ranges.get(ranges.partition_point(|(_, end)| **end < *first)).is_some_and(|(start, _)| **start <= *last)
}

/// Returns the compactions that cover the [`disjoint`] `ranges`. `files` has the first keys and sizes of all files, in order.
fn steps<'a>(ranges: &'a [Keys], files: &[(&'a [u8], u64)]) -> Vec<Keys<&'a [u8]>> {
    let (mut steps, mut bytes, mut files) = (Vec::<Keys<&[u8]>>::new(), 0, files.iter().peekable());
    for (first, last) in ranges {
        let mut first = &first[..];
        // Ranges in the same files share a step, so that these are not rewritten for each.
        if files.peek().is_none_or(|(start, _)| first < *start) {
            first = steps.pop().map_or(first, |(earlier, _)| earlier);
        }
        while files.next_if(|(start, _)| *start < first).is_some() {}
        while let Some((start, size)) = files.next_if(|(start, _)| **start <= **last) {
            if bytes >= STEP_BYTES && first < *start {
                steps.push((first, start));
                (first, bytes) = (start, 0);
            }
            bytes += size;
        }
        steps.push((first, last));
    }
    steps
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
/// Size of the files at which a compaction ends. It needs that much space, and delays others of the same keys.
const STEP_BYTES: u64 = 256 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_cover_all_ranges_and_skip_the_files_between_them() {
        let ranges = disjoint(Vec::from([(45, 85), (11, 12), (14, 16), (50, 60)].map(|(a, b)| (vec![a], vec![b]))));
        let starts = [10, 20, 30, 40, 50, 60, 70, 80, 90].map(|start| [start]);
        let files = starts.each_ref().map(|start| (&start[..], STEP_BYTES / 2));
        let steps = Vec::from_iter(steps(&ranges, &files).into_iter().map(|(first, last)| (first[0], last[0])));
        assert_eq!(steps, [(11, 16), (45, 70), (70, 85)]);
        assert_eq!([(17, 44), (16, 17), (0, 11)].map(|(a, b)| meets(&ranges, (&[a], &[b]))), [false, true, true]);
    }
}
