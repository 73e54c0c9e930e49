//! Keeps the log files open until collection begins, because a deleted file stays readable through its descriptor. It must
//! never read a file, or need a position.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::{self, Seek};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use logmesh_base::time::Timestamp;

use super::DELETED_BYTES_MAX;
use super::listing::{Directories, Listed, Listing};
use super::position::Stamp;
use crate::access::Access;
use crate::job::Job;
use crate::times::between;

/// Open files that have no reader yet.
#[derive(Default)]
pub(crate) struct Descriptors {
    files: HashMap<(u64, u64), Entry>,
    directories: Directories,
    /// Number of searches since a directory has changed.
    searches: u8,
    /// The time since which every file that a search has found is held. `None` while some exceed the limit.
    pub(super) since: Option<Timestamp>,
}

struct Entry {
    file: Arc<File>,
    listed: Listed,
    gone_since: Option<Timestamp>,
}

impl Descriptors {
    /// Opens new files, up to `open_max` in all. `data` are the data directories.
    pub(crate) fn open_new(&mut self, now: Timestamp, jobs: &[Job], data: &[PathBuf], open_max: usize) {
        if self.directories.have_changed() {
            self.searches = 0;
        }
        // The time of a directory is coarse, so a change during a search may not alter it.
        if self.searches >= 2 {
            return;
        }
        let Listing { mut files, directories, .. } = Listing::search(&Access::new(data), jobs);
        (self.directories, self.searches) = (directories, self.searches + 1);
        self.since.get_or_insert(now);
        let found: HashSet<_> = files.iter().map(|file| file.stamp.inode).collect();
        for (inode, entry) in &mut self.files {
            entry.gone_since = (!found.contains(inode)).then(|| entry.gone_since.unwrap_or(now));
        }
        // The first start can create its data directory during the search.
        let access = Access::new(data);
        files.sort_by_key(|file| (file.kind, Reverse(file.stamp.modified)));
        for listed in files {
            let inode = listed.stamp.inode;
            if let Some(entry) = self.files.get_mut(&inode) {
                entry.listed = listed;
            } else if self.files.len() >= open_max {
                self.since = None;
            } else if let Ok(file) = access.open(&listed.path)
                && file.metadata().is_ok_and(|metadata| Stamp::of(&metadata).inode == inode)
            {
                self.files.insert(inode, Entry { file: Arc::new(file), listed, gone_since: None });
            }
        }
    }

    /// Closes the files that have been gone for too long, and the oldest of them beyond their total size.
    pub(crate) fn close_gone(&mut self, now: Timestamp) {
        let mut gone = Vec::from_iter(self.files.iter().filter_map(|(inode, entry)| Some((entry.gone_since?, *inode))));
        gone.sort_unstable();
        let mut bytes = 0;
        for (since, inode) in gone.into_iter().rev() {
            bytes += self.files[&inode].file.metadata().map_or(0, |metadata| metadata.len());
            if bytes > DELETED_BYTES_MAX || between(since, now) >= HOLD_MAX {
                self.files.remove(&inode);
                (self.since, self.searches) = (self.since.map(|earlier| earlier.max(since)), 0);
            }
        }
    }

    /// Adds the held files that a search has not found to its result.
    pub(super) fn add_gone(&mut self, files: &mut Vec<Listed>, open_max: usize) {
        if self.files.is_empty() {
            return;
        }
        let found: HashSet<_> = files.iter().map(|file| file.stamp.inode).collect();
        if files.len() > open_max {
            // The scan may choose other files, and needs the descriptors.
            self.files.retain(|inode, _| !found.contains(inode));
        }
        for (_, Entry { file, listed, .. }) in self.files.iter().filter(|(inode, _)| !found.contains(inode)) {
            let stamp = file.metadata().map_or(listed.stamp, |metadata| Stamp::of(&metadata));
            files.push(Listed { stamp, is_gone: true, ..listed.clone() });
        }
    }

    /// Returns the descriptor of a file, which is opened unless it is held.
    pub(super) fn open(&self, access: &Access, listed: &Listed) -> io::Result<Arc<File>> {
        let Some(entry) = self.files.get(&listed.stamp.inode) else { return access.open(&listed.path).map(Arc::new) };
        entry.file.as_ref().rewind()?;
        Ok(entry.file.clone())
    }

    /// Closes all files but those with these inodes.
    pub(super) fn keep(&mut self, inodes: &HashSet<(u64, u64)>) {
        self.files.retain(|inode, _| inodes.contains(inode));
    }
}

/// How long a deleted file stays open while another process has the data directory. That process has then read the file, or
/// has long been stopping.
const HOLD_MAX: Duration = Duration::from_secs(120);
