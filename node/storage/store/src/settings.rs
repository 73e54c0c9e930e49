//! Settings of the store. They may differ between nodes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The settings of a store.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Maximum bytes that wait for the writer. Further commits are refused as busy. A guess: about half a second of
    /// writing on a fast disk.
    pub commit_queue_bytes_max: usize,
    /// Maximum bytes written with one fsync. Without a limit, the first commits of a burst would wait until the whole
    /// burst is written. The default is a guess.
    pub commit_group_bytes_max: usize,
    /// Free space below which commits are refused. This space is reserved for seals, deletions and the operating
    /// system. The default is a guess.
    pub disk_reserve_bytes: u64,
    /// Raises the reserve to this share of the file system.
    pub disk_reserve_percent: u8,
    /// Uncompressed size of a block. Smaller blocks compress less, and larger ones take more memory (measured).
    pub block_bytes: usize,
    /// Minimum compressed size of an extent that gets a file of its own. Smaller extents share files, so that segments
    /// with little data do not create thousands of files. The default is a guess.
    pub extent_file_bytes_min: usize,
    /// Compressed size of the files into which the files of extents are merged. Files of half this size are not merged
    /// again. A guess: if the index of a file is damaged, all its extents must be fetched from other nodes.
    pub pack_bytes: u64,
    /// How long a time window must have got no new extents before its last small files are merged. A guess.
    pub pack_after: Duration,
    /// Size of the cache for ledgers and stored headers. Records bypass it, because the operating system's page cache
    /// already contains them.
    pub block_cache_bytes: usize,
    /// Maximum size of the cache for decoded headers and their indexes. The default is enough for about 150,000 streams, or
    /// for the ids of 20 million records.
    pub header_cache_bytes: usize,
    /// The same for the extents of objects. The caches are separate, so that a query over years evicts no other headers.
    pub foreign_header_cache_bytes: usize,
    /// Maximum size of the cache for decoded parts of window indexes. The default is enough for one service in a month.
    pub index_cache_bytes: usize,
    /// Number of a tenant's streams from which a window gets an index, and extents are coalesced. The headers of fewer
    /// streams fit into their cache.
    pub index_streams_min: usize,
    /// Maximum memory for building the index of a window. It leaves out the segments that do not fit.
    pub index_bytes_max: usize,
    /// Maximum size of the batches whose extents are coalesced into one. That takes about twice as much memory.
    pub coalesced_bytes_max: u64,
    /// Maximum extents that are coalesced at a time. Further seals have their ordinary size.
    pub coalesced_at_once: usize,
    /// Size of the tail's write buffer. Should be at least four times the compressed size at which segments are sealed
    /// (measured).
    pub tail_memtable_bytes: usize,
    /// Size of the write-ahead log at which buffers are written to disk. A restart must replay the log. A guess: with
    /// the default size, this takes one or two seconds.
    pub wal_bytes_max: u64,
    /// Maximum number of open SST files. Each open file takes up to 100 kB of memory.
    pub open_files_max: i32,
    /// Maximum size of the quarantine. The oldest bytes are deleted first. The default is a guess.
    pub quarantine_bytes_max: u64,
    /// Where to read the free space from.
    pub free_space: FreeSpace,
    /// Prefixes of the keys for which [`Store::put_setting`](crate::Store::put_setting) keeps a second copy, so that they
    /// survive damage to the database. These keys must be valid file names.
    pub vital_prefixes: &'static [&'static str],
}

impl Settings {
    /// Returns the defaults, with caches and write buffers that take at most `bytes` together.
    pub fn within_memory(bytes: usize) -> Self {
        let usual = Self::default();
        let caches = usual.block_cache_bytes + usual.header_cache_bytes + usual.foreign_header_cache_bytes;
        // RocksDB fills one buffer while it flushes another.
        let all = caches + usual.index_cache_bytes + usual.index_bytes_max + 2 * usual.tail_memtable_bytes;
        let scaled = |part: usize| (part as u128 * bytes as u128 / all as u128) as usize;
        Self {
            block_cache_bytes: scaled(usual.block_cache_bytes),
            header_cache_bytes: scaled(usual.header_cache_bytes),
            foreign_header_cache_bytes: scaled(usual.foreign_header_cache_bytes),
            index_cache_bytes: scaled(usual.index_cache_bytes),
            index_bytes_max: scaled(usual.index_bytes_max),
            coalesced_bytes_max: usual.coalesced_bytes_max.min(bytes as u64 / 2),
            coalesced_at_once: if bytes as u64 >= 3 * usual.coalesced_bytes_max { usual.coalesced_at_once } else { 1 },
            // A larger buffer would need more free disk space before RocksDB resumes after a full disk.
            tail_memtable_bytes: scaled(usual.tail_memtable_bytes).min(usual.tail_memtable_bytes),
            ..usual
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            commit_queue_bytes_max: 64 << 20,
            commit_group_bytes_max: 16 << 20,
            disk_reserve_bytes: 1 << 30,
            disk_reserve_percent: 0,
            block_bytes: 4 << 20,
            extent_file_bytes_min: 512 << 10,
            pack_bytes: 64 << 20,
            pack_after: Duration::from_secs(30),
            block_cache_bytes: 16 << 20,
            header_cache_bytes: 96 << 20,
            foreign_header_cache_bytes: 24 << 20,
            index_cache_bytes: 24 << 20,
            index_streams_min: 256,
            index_bytes_max: 32 << 20,
            // Erasures can make batches a little larger.
            coalesced_bytes_max: EXTENT_RAW_BYTES_MAX - (1 << 20),
            coalesced_at_once: 2,
            tail_memtable_bytes: 32 << 20,
            wal_bytes_max: 256 << 20,
            open_files_max: 512,
            quarantine_bytes_max: 64 << 20,
            free_space: FreeSpace::OfDisk,
            vital_prefixes: &[],
        }
    }
}

/// Where to read the free space from.
#[derive(Clone)]
pub enum FreeSpace {
    /// The file system that contains the store.
    OfDisk,
    /// A function that returns the free space in bytes. Used for quotas, and by tests of a full disk.
    From(Arc<dyn Fn() -> u64 + Send + Sync>),
}

impl fmt::Debug for FreeSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OfDisk => "OfDisk",
            Self::From(_) => "From",
        })
    }
}

/// Maximum of [`Settings::block_bytes`]. Larger values are reduced to it.
pub(crate) const BLOCK_BYTES_MAX: usize = 8 << 20;

/// Maximum size of the batches in one extent, in canonical form. Larger ranges are not sealed, and larger extents from
/// peers are rejected.
pub(crate) const EXTENT_RAW_BYTES_MAX: u64 = 64 << 20;

/// Maximum size of a value of [`Store::put_setting`](crate::Store::put_setting).
pub(crate) const SETTING_BYTES_MAX: usize = 16 << 20;
