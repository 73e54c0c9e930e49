//! Packs: decides which files of extents to merge, so that a store with much data has few files.
//!
//! A pack contains extents of one window and retention class, because these expire together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use logmesh_base::segment::{Class, Window};

use crate::db::Db;
use crate::error::WriteError;
use crate::keys::Contents;
use crate::upkeep::{BlockFile, Packing};

impl Db {
    /// Merges the small files of each window in which enough of them have collected, after freeing the space of dropped
    /// extents. Returns the number of merged files.
    pub(crate) fn pack(&self) -> Result<usize, WriteError> {
        let packing = &mut *self.packing.lock();
        self.sweep(packing)?;
        self.reclaim(packing)?;
        self.list_files(packing)?;
        let windows = self.small_files(packing);
        packing.newest.retain(|window, _| windows.contains_key(window));
        let mut merged = 0;
        for ((window, class), files) in windows {
            let last = files.iter().map(|(contents, _)| contents.number()).max().unwrap_or(0);
            let seen = packing.newest.entry((window, class)).or_insert((last, Instant::now()));
            if seen.0 != last {
                *seen = (last, Instant::now());
            }
            for group in groups(files, self.settings.pack_bytes, self.few(seen.1.elapsed())) {
                merged += self.merge(window, &group)?;
                let numbers = BTreeSet::from_iter(group.iter().map(|(contents, _)| contents.number()));
                self.waste.lock().classed.retain(|(contents, _)| !numbers.contains(&contents.number()));
            }
        }
        Ok(merged)
    }

    /// Returns the small files of each window and class. Includes small extents of other classes than the default one if they
    /// are worth a file together. Otherwise, the expiry of one class would rewrite those of the others.
    fn small_files(&self, packing: &Packing) -> BTreeMap<(Window, Class), Vec<BlockFile>> {
        let mut windows: BTreeMap<_, Vec<BlockFile>> = BTreeMap::new();
        for extent @ (contents, _) in &self.waste.lock().classed {
            windows.entry((contents.window(), contents.class(&[]))).or_default().push(*extent);
        }
        let bytes_min = self.settings.extent_file_bytes_min as u64;
        windows.retain(|_, extents| extents.iter().map(|(_, bytes)| bytes).sum::<u64>() >= bytes_min);
        for (file @ (contents, bytes), class) in packing.files.values() {
            if matches!(contents, Contents::Extent(place) if self.scattered.lock().is_next(&place.id.segment)) {
                continue;
            }
            // A file that was merged stays until its readers end.
            if *bytes < self.settings.pack_bytes / 2 && !self.readers.is_retired(contents.number()) {
                windows.entry((contents.window(), *class)).or_default().push(*file);
            }
        }
        windows.retain(|_, files| files.len() > 1);
        // The extents of a segment stay together, because they are dropped together.
        windows.values_mut().for_each(|files| files.sort_by_cached_key(|(contents, _)| contents.bounds().0));
        windows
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
    for file in files {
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
