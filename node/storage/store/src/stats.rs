//! Counters of the store.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Counters since the store was opened, and current sizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Batches committed, without duplicates.
    pub batches: u64,
    /// Size of these batches in canonical form.
    pub raw_bytes: u64,
    /// Compressed size of these batches.
    pub tail_bytes: u64,
    /// Groups of commits written, with one fsync each.
    pub commit_groups: u64,
    /// Calls of fsync.
    pub fsyncs: u64,
    /// Extents sealed or adopted.
    pub extents: u64,
    /// Size of the batches in sealed or adopted extents, in canonical form.
    pub sealed_raw_bytes: u64,
    /// Size of sealed or adopted extents on disk.
    pub sealed_stored_bytes: u64,
    /// Bytes written to the write-ahead log.
    pub wal_bytes: u64,
    /// Bytes written to SST files by flushes, compactions and extents.
    pub table_bytes: u64,
    /// Damaged batches removed.
    pub quarantined: u64,
    /// Segments whose ledgers a start would read.
    pub unsummarized_segments: u64,
    /// Windows whose index may have to be built.
    pub unindexed_windows: u64,
    /// Segments whose extents may have to be coalesced.
    pub uncoalesced_segments: u64,
    /// Segments that may have extents of an old format.
    pub unconverted_segments: u64,
    /// Bytes that wait for the writer.
    pub queue_bytes: u64,
    /// Size of the write buffers.
    pub memtable_bytes: u64,
}

/// The counters behind [`Stats`].
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) batches: AtomicU64,
    pub(crate) raw_bytes: AtomicU64,
    pub(crate) tail_bytes: AtomicU64,
    pub(crate) commit_groups: AtomicU64,
    pub(crate) fsyncs: AtomicU64,
    pub(crate) extents: AtomicU64,
    pub(crate) sealed_raw_bytes: AtomicU64,
    pub(crate) sealed_stored_bytes: AtomicU64,
    pub(crate) file_bytes: AtomicU64,
    pub(crate) quarantined: AtomicU64,
    pub(crate) queue_bytes: AtomicU64,
    /// Receives the duration of each durable write.
    pub(crate) fsync_observer: OnceLock<Box<FsyncObserver>>,
}

/// Receives the duration of a durable write. Must not block.
pub type FsyncObserver = dyn Fn(Duration) + Send + Sync;

impl Counters {
    /// Adds `more` to a counter.
    pub(crate) fn add(counter: &AtomicU64, more: u64) {
        counter.fetch_add(more, Ordering::Relaxed);
    }
}
