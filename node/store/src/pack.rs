//! Packs: decides which files of extents to merge, so that a store with much data has few files.
//!
//! A pack contains extents of one window and retention class, because these expire together.

use std::time::{Duration, Instant};

use crate::db::Db;
use crate::error::WriteError;
use crate::merge::BlockFile;

impl Db {
    /// Merges the small files of each window in which enough of them have collected, after freeing the space of dropped
    /// extents. Returns the number of merged files.
    pub(crate) fn pack(&self) -> Result<usize, WriteError> {
        let mut newest = self.newest_files.lock();
        self.reclaim()?;
        let windows = self.block_files()?;
        newest.retain(|window, _| windows.contains_key(window));
        let mut merged = 0;
        for ((window, class), files) in windows {
            let last = files.iter().map(|(contents, _)| contents.number()).max().unwrap_or(0);
            let seen = newest.entry((window, class)).or_insert((last, Instant::now()));
            if seen.0 != last {
                *seen = (last, Instant::now());
            }
            for group in groups(files, self.settings.pack_bytes, self.few(seen.1.elapsed())) {
                merged += self.merge(window, &group)?;
            }
        }
        Ok(merged)
    }

    /// Returns how many small files are worth a merge if the window has got no new file for `quiet`.
    fn few(&self, quiet: Duration) -> usize {
        match self.settings.pack_after {
            after if quiet >= after * 20 => 2,
            after if quiet >= after => 8,
            _ => usize::MAX,
        }
    }
}

/// Returns groups of small files to merge: as many as fill packs of `pack_bytes`, and the rest if there are at least
/// `few` of them.
fn groups(files: Vec<BlockFile>, pack_bytes: u64, few: usize) -> Vec<Vec<BlockFile>> {
    let (mut groups, mut group, mut bytes) = (Vec::new(), Vec::new(), 0);
    for file in files.into_iter().filter(|(_, bytes)| *bytes < pack_bytes / 2) {
        bytes += file.1;
        group.push(file);
        if bytes >= pack_bytes {
            groups.push(std::mem::take(&mut group));
            bytes = 0;
        }
    }
    groups.extend(Some(group).filter(|group| group.len() >= few));
    groups
}
