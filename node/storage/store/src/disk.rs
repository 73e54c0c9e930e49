//! The state of the disk: its free space, and whether a write has failed. The store refuses commits before the disk is
//! completely full, because seals and deletions also need some space.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use crate::settings::{FreeSpace, Settings};

/// The current state of the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    /// Free space in bytes.
    pub free_bytes: u64,
    /// Free space below which the store refuses commits.
    pub reserve_bytes: u64,
    /// Whether the store accepts commits, and why not.
    pub state: DiskState,
    /// Whether the store accepts no more writes until it is reopened: after a failed write, or one that exceeded a quota.
    pub must_reopen: bool,
}

/// Whether the store accepts commits, and why not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskState {
    /// The store accepts commits.
    Writable,
    /// Free space is below the reserve, or the disk refused a write. The store refuses commits. Reads work.
    Full,
    /// A write failed with this error, and parts of it may be on disk. The store accepts no more writes until it is
    /// reopened. Reads work.
    Failed(Arc<str>),
}

/// Monitors the disk that contains the store.
pub(crate) struct DiskGauge {
    path: PathBuf,
    source: FreeSpace,
    reserve_bytes: u64,
    reserve_percent: u8,
    /// When the disk last refused a write for lack of space. `None` if a later write succeeded.
    refused: Mutex<Option<Instant>>,
    /// The error of the first write that failed for another reason than a full disk.
    failure: OnceLock<Arc<str>>,
}

impl DiskGauge {
    /// Returns a gauge for the disk that contains `path`.
    pub(crate) fn new(path: &Path, settings: &Settings) -> Self {
        Self {
            path: path.to_owned(),
            source: settings.free_space.clone(),
            reserve_bytes: settings.disk_reserve_bytes,
            reserve_percent: settings.disk_reserve_percent,
            refused: Mutex::new(None),
            failure: OnceLock::new(),
        }
    }

    /// Returns the state of the disk. Takes one system call, about a microsecond.
    pub(crate) fn read(&self) -> Disk {
        let [free_bytes, size_bytes] = match &self.source {
            FreeSpace::From(read) => [read(), 0],
            FreeSpace::OfDisk => free_and_size(&self.path),
        };
        let reserve_bytes = self.reserve_bytes.max(size_bytes / 100 * u64::from(self.reserve_percent));
        // A write can fail although there is free space, for example because of a quota.
        let is_refused = self.refused.lock().is_some_and(|at| at.elapsed() < REFUSED_FOR);
        let state = match self.failure.get() {
            Some(error) if is_over_quota(error) => DiskState::Full,
            Some(error) => DiskState::Failed(error.clone()),
            None if free_bytes < reserve_bytes || is_refused => DiskState::Full,
            None => DiskState::Writable,
        };
        Disk { free_bytes, reserve_bytes, state, must_reopen: self.failure.get().is_some() }
    }

    /// Returns whether the disk has enough free space to try a commit. The commit may still fail.
    pub(crate) fn has_reserve(&self) -> bool {
        let disk = self.read();
        disk.free_bytes >= disk.reserve_bytes
    }

    /// Returns whether there is space for a change that writes `bytes` but frees space in the end, such as a seal.
    pub(crate) fn may_use_reserve(&self, bytes: u64) -> bool {
        self.has_free(bytes.saturating_mul(2))
    }

    /// Returns whether more than `bytes` are free.
    pub(crate) fn has_free(&self, bytes: u64) -> bool {
        self.read().free_bytes > bytes
    }

    /// Returns the error of the first write that failed for another reason than a full disk, if any.
    pub(crate) fn failure(&self) -> Option<Arc<str>> {
        self.failure.get().cloned()
    }

    /// Records that a write failed for another reason than a full disk. Returns the first such error.
    pub(crate) fn note_failure(&self, error: &str) -> Arc<str> {
        let first = self.failure.get_or_init(|| {
            tracing::error!(path = %self.path.display(), error, "write failed; the store accepts no more writes until it is reopened");
            error.into()
        });
        first.clone()
    }

    /// Writes a small file durably. After a quota was exceeded, also checks that it has room for `needed_bytes`.
    pub(crate) fn probe(&self, needed_bytes: u64) -> std::io::Result<()> {
        let mut file = File::create(self.path.join(PROBE))?;
        if self.failure.get().is_some_and(|error| is_over_quota(error)) {
            let allocated = fallocate(&file, FallocateFlags::empty(), 0, needed_bytes);
            file.set_len(0)?;
            allocated.or_else(|error| if error == Errno::OPNOTSUPP { Ok(()) } else { Err(error) })?;
        }
        file.write_all(b"test write\n")?;
        file.sync_all()
    }

    /// Records that a write succeeded.
    pub(crate) fn note_written(&self) {
        *self.refused.lock() = None;
    }

    /// Records that the disk refused a write for lack of space.
    pub(crate) fn note_no_space(&self) {
        if self.refused.lock().replace(Instant::now()).is_none() {
            tracing::error!(path = %self.path.display(), "the disk is full");
        }
    }
}

/// Time for which the disk counts as full after it refused a write. Longer than the few seconds after which RocksDB
/// tries to write again.
const REFUSED_FOR: Duration = Duration::from_secs(10);
/// Name of the file that [`DiskGauge::probe`] writes.
pub(crate) const PROBE: &str = "probe";

/// Returns whether `error` has the message of `EDQUOT`. RocksDB treats it like a broken disk, and stops writing.
pub(crate) fn is_over_quota(error: &str) -> bool {
    // glibc says "Disk quota exceeded", and musl "Quota exceeded".
    error.contains("quota exceeded") || error.contains("Quota exceeded")
}

fn free_and_size(path: &Path) -> [u64; 2] {
    match rustix::fs::statvfs(path) {
        Ok(disk) => [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize)),
        // If the free space is unknown, assume that there is enough. If there is not, the next write fails.
        Err(_) => [u64::MAX, 0],
    }
}
