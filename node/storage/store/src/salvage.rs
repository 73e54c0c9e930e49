//! Salvage: replaces a damaged database by a new one with all entries that can still be read.
//!
//! This is necessary because RocksDB does not open a database with a damaged MANIFEST or missing files, and refuses all
//! writes after a compaction has read a damaged block. The old files stay in the store's directory for diagnosis.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use rocksdb::{Cache, DB, DBRecoveryMode, Direction, IngestExternalFileOptions, IteratorMode, WriteBatch};

use crate::directory::DATABASE;
use crate::error::{OpenError, is_damage};
use crate::keys::Family;
use crate::options::{database_options, families};
use crate::settings::Settings;

/// The directory of a damaged store, and the options for its databases.
pub(crate) struct Salvage<'a> {
    pub(crate) path: &'a Path,
    pub(crate) settings: &'a Settings,
    pub(crate) cache: &'a Cache,
}

impl Salvage<'_> {
    /// Builds the new database and replaces the old one.
    pub(crate) fn run(&self) -> Result<(), OpenError> {
        let (repaired, new) = (self.path.join(REPAIRED), self.path.join(NEW));
        for leftover in [&repaired, &new] {
            remove_all(leftover).map_err(|error| self.failed(error))?;
        }
        let opened =
            DB::open_cf_descriptors(&database_options(self.settings), &new, families(self.settings, self.cache));
        let target = opened.map_err(|error| self.broken(error))?;
        // Copy from two sources, because each lacks some readable entries. RocksDB's repair drops every file with a
        // damaged block. The old database cannot read any file in the key range of a damaged block. The old database is
        // copied last, because the repaired copy may contain outdated values.
        let old = self.open_to_read(&self.path.join(DATABASE));
        self.repair(&repaired, old.is_ok())?;
        let copy = self.open_to_read(&repaired);
        if let (Err(error), Err(_)) = (&old, &copy) {
            return Err(self.broken(error.clone()));
        }
        // Most extents have files of their own, which `take_extent_files` moves. Only extents that a compaction has
        // merged must be copied, and these are in the repaired copy.
        for (source, blocks_too) in [(copy, true), (old, false)] {
            let Ok(source) = source else { continue };
            for family in Family::ALL.into_iter().filter(|family| blocks_too || *family != Family::Blocks) {
                self.copy(&source, &target, family)?;
            }
        }
        self.take_extent_files(&repaired.join("lost"), &target)?;
        target.flush_wal(true).map_err(|error| self.broken(error))?;
        drop(target);
        let done = remove_all(&repaired).and_then(|()| fs::rename(new, self.path.join(READY)));
        done.and_then(|()| finish(self.path)).map_err(|error| self.failed(error))
    }

    /// Opens a database read-only, ignoring damage where possible.
    fn open_to_read(&self, path: &Path) -> Result<DB, rocksdb::Error> {
        let mut options = database_options(self.settings);
        options.create_if_missing(false);
        options.create_missing_column_families(false);
        options.set_paranoid_checks(false);
        options.set_wal_recovery_mode(DBRecoveryMode::SkipAnyCorruptedRecord);
        let known = DB::list_cf(&options, path)?;
        let families = families(self.settings, self.cache);
        let families = families.into_iter().filter(|family| known.iter().any(|name| name == family.name()));
        DB::open_cf_descriptors_read_only(&options, path, families, false)
    }

    /// Runs RocksDB's repair on a copy of the old database. The copy consists of hard links.
    fn repair(&self, copy: &Path, old_is_open: bool) -> Result<(), OpenError> {
        fs::create_dir_all(copy).map_err(|error| self.failed(error))?;
        for file in self.files(&self.path.join(DATABASE), &["sst", "log"])? {
            let name = file.file_name().expect("directory entries have names");
            fs::hard_link(&file, copy.join(name)).map_err(|error| self.failed(error))?;
        }
        if let Err(error) = DB::repair(&database_options(self.settings), copy) {
            // Without the copy, only the old database is read.
            tracing::warn!(%error, "RocksDB could not repair a copy of the damaged database");
            return if old_is_open { Ok(()) } else { Err(self.broken(error)) };
        }
        Ok(())
    }

    fn copy(&self, source: &DB, target: &DB, family: Family) -> Result<(), OpenError> {
        let gaps = copy(source, target, family).map_err(|error| self.broken(error))?;
        if gaps > 0 {
            tracing::error!(family = family.name(), gaps, "parts of the damaged database are unreadable");
        }
        Ok(())
    }

    /// Adds the files of extents to the new database. RocksDB's repair does not recognise them and leaves them in
    /// `directory`, together with other files, which RocksDB rejects here.
    fn take_extent_files(&self, directory: &Path, target: &DB) -> Result<(), OpenError> {
        let family = target.cf_handle(Family::Blocks.name()).expect("created with all families");
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        for file in self.files(directory, &["sst"])? {
            match target.ingest_external_file_cf_opts(family, &options, vec![&file]) {
                Ok(()) => {}
                Err(error) if is_damage(&error) || error.kind() == rocksdb::ErrorKind::InvalidArgument => {
                    tracing::debug!(file = %file.display(), %error, "not the file of an extent");
                }
                Err(error) => return Err(self.broken(error)),
            }
        }
        Ok(())
    }

    /// Returns the files in `directory` with one of these extensions. A missing directory counts as empty.
    fn files(&self, directory: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>, OpenError> {
        if !directory.exists() {
            return Ok(Vec::new());
        }
        let entries = fs::read_dir(directory).and_then(|entries| entries.collect::<io::Result<Vec<_>>>());
        let paths = entries.map_err(|error| self.failed(error))?.into_iter().map(|entry| entry.path());
        let is_wanted = |path: &PathBuf| {
            path.extension().is_some_and(|found| extensions.iter().any(|extension| found == *extension))
        };
        Ok(paths.filter(is_wanted).collect())
    }

    fn failed(&self, source: io::Error) -> OpenError {
        OpenError::Directory { path: self.path.to_owned(), source }
    }

    fn broken(&self, source: rocksdb::Error) -> OpenError {
        OpenError::Storage { path: self.path.to_owned(), source }
    }
}

/// Replaces the damaged database by the finished new one. Also completes a replacement that a crash interrupted.
pub(crate) fn finish(path: &Path) -> io::Result<()> {
    let (ready, current) = (path.join(READY), path.join(DATABASE));
    if !ready.exists() {
        return Ok(());
    }
    if current.exists() {
        // The new database uses these files too, through hard links. Delete the old names, because the space of a file
        // is freed only when all its names are deleted.
        for entry in fs::read_dir(&current)? {
            let entry = entry?;
            if std::os::unix::fs::MetadataExt::nlink(&entry.metadata()?) > 1 && entry.file_type()?.is_file() {
                fs::remove_file(entry.path())?;
            }
        }
        let seconds = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let aside = (seconds..).map(|number| path.join(format!("{ASIDE}{number}"))).find(|path| !path.exists());
        let aside = aside.expect("not all numbers are taken");
        fs::rename(&current, &aside)?;
        tracing::error!(
            kept = %aside.display(),
            "replaced the damaged database by its sound entries; delete the old files when you no longer need them"
        );
    }
    fs::rename(ready, current)?;
    fs::File::open(path)?.sync_all()
}

/// Deletes the databases that salvages have replaced, and what failed ones have left. The store must be open.
pub(crate) fn remove_replaced(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(|name| name.starts_with(ASIDE) || [NEW, REPAIRED].contains(&name)) {
            tracing::warn!(path = %entry.path().display(), "deleting a replaced database, which may have erased records");
            fs::remove_dir_all(entry.path())?;
        }
    }
    fs::File::open(path)?.sync_all()
}

/// Copies the readable entries of a family. Returns the number of unreadable key ranges.
fn copy(source: &DB, target: &DB, family: Family) -> Result<u64, rocksdb::Error> {
    let Some(from) = source.cf_handle(family.name()) else { return Ok(0) };
    let to = target.cf_handle(family.name()).expect("created with all families");
    let reads = |key: &[u8; KEY_BYTES]| {
        let found = source.iterator_cf(from, IteratorMode::From(key, Direction::Forward)).next();
        found.is_none_or(|item| item.is_ok())
    };
    let (mut gaps, mut start) = (0, [0; KEY_BYTES]);
    loop {
        let (mut batch, mut last, mut failure) = (WriteBatch::default(), start, None);
        for item in source.iterator_cf(from, IteratorMode::From(&start, Direction::Forward)) {
            match item {
                Ok((key, value)) => {
                    batch.put_cf(to, &key, &value);
                    last = padded(&key);
                }
                Err(error) => failure = Some(error),
            }
            if batch.size_in_bytes() >= COPY_BYTES {
                target.write(std::mem::take(&mut batch))?;
            }
        }
        target.write(batch)?;
        match failure {
            None => return Ok(gaps),
            Some(error) if !is_damage(&error) => return Err(error),
            Some(_) => gaps += 1,
        }
        let Some(next) = past_damage(last, &reads) else { return Ok(gaps) };
        start = next;
    }
}

/// Returns the first readable key after a damaged block. `key` is the last key that was read before it. Returns `None`
/// if no later key is readable.
fn past_damage(mut key: [u8; KEY_BYTES], reads: &dyn Fn(&[u8; KEY_BYTES]) -> bool) -> Option<[u8; KEY_BYTES]> {
    let mut step = 0;
    while !reads(&plus(&key, step)?) {
        step += 1;
    }
    // The first readable key is between the last two keys that were tried. Find it by binary search.
    for bit in (0..step).rev() {
        let next = plus(&key, bit)?;
        if !reads(&next) {
            key = next;
        }
    }
    plus(&key, 0)
}

/// Returns `key` + 2^`bit`, or `None` if the sum overflows.
fn plus(key: &[u8; KEY_BYTES], bit: usize) -> Option<[u8; KEY_BYTES]> {
    let mut sum = *key;
    let first = KEY_BYTES.checked_sub(1 + bit / 8)?;
    let mut carry = 1_u16 << (bit % 8);
    for byte in sum[..=first].iter_mut().rev() {
        carry += u16::from(*byte);
        *byte = carry as u8;
        carry >>= 8;
    }
    (carry == 0).then_some(sum)
}

fn padded(key: &[u8]) -> [u8; KEY_BYTES] {
    let mut padded = [0; KEY_BYTES];
    padded[..key.len()].copy_from_slice(key);
    padded
}

fn remove_all(directory: &Path) -> io::Result<()> {
    if directory.exists() { fs::remove_dir_all(directory) } else { Ok(()) }
}

/// The new database while it is being filled.
const NEW: &str = "rocksdb.new";
/// The new database when it is complete.
const READY: &str = "rocksdb.ready";
/// The copy of the old database for RocksDB's repair.
const REPAIRED: &str = "rocksdb.repaired";
/// Prefix of the directory for the old files. A number follows.
pub(crate) const ASIDE: &str = "damaged-";
/// Approximate size of one write.
const COPY_BYTES: usize = 4 << 20;
/// Maximum length of a key.
const KEY_BYTES: usize = 96;

#[cfg(test)]
mod tests {
    use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn past_damage_returns_the_first_readable_key(last: [u8; 8], damaged: u32) {
            let last = padded(&[&[0], &last[..]].concat());
            let end = (0..32).filter(|bit| damaged >> bit & 1 == 1).fold(last, |end, bit| plus(&end, bit).unwrap());
            let end = plus(&end, 0).unwrap();
            prop_assert_eq!(past_damage(last, &|key| *key >= end), Some(end));
        }
    }
}
