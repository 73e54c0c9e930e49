//! The options of RocksDB and of its column families.

use rocksdb::statistics::StatsLevel;
use rocksdb::{BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode, Options};

use crate::keys::Family;
use crate::settings::Settings;

/// Returns the options of the database.
pub(crate) fn database_options(settings: &Settings) -> Options {
    // A start reads the manifest, which lists every change of the files. Begin a new one when it has doubled.
    let options = Options::default().get_options_from_string("max_manifest_space_amp_pct=100");
    let mut options = options.unwrap_or_default();
    options.set_max_manifest_file_size(MANIFEST_BYTES_MIN);
    // Accept an incomplete record at the end of the write-ahead log. A crash can cause it, and the record was never
    // acknowledged.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    // Only the newest file of the log may end in this way. The witness knows how far that one must reach.
    options.set_track_and_verify_wals_in_manifest(true);
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_total_wal_size(settings.wal_bytes_max);
    options.set_max_open_files(settings.open_files_max);
    // Limits memory to twice the tail's write buffer: one buffer is filled while another is flushed.
    options.set_db_write_buffer_size(settings.tail_memtable_bytes.saturating_mul(2));
    // One flush and one compaction. A second compaction runs if files pile up behind the first, long before writes stop.
    options.set_max_background_jobs(3);
    // RocksDB's own log gets 130 kB at each start. More of it would outweigh the records of a quiet host.
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(512 << 10);
    options.set_bytes_per_sync(1 << 20);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.enable_statistics();
    // Collect only counters. Timers would read the clock on every operation.
    options.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
    options
}

/// Returns all column families with their options.
pub(crate) fn families(settings: &Settings, cache: &Cache) -> Vec<ColumnFamilyDescriptor> {
    // RocksDB requires a default family, which stays empty. Its buffer must be small, because after a full disk,
    // RocksDB resumes only when the free space exceeds the largest write buffer.
    let mut unused = Options::default();
    unused.set_write_buffer_size(1 << 20);
    let ours = Family::ALL.map(|family| (family.name(), family_options(family, settings, cache)));
    let families = ours.into_iter().chain([("default", unused)]);
    families.map(|(name, options)| ColumnFamilyDescriptor::new(name, options)).collect()
}

/// Returns the options of one column family.
pub(crate) fn family_options(family: Family, settings: &Settings, cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    // A query needs a few small pages of each window's index, and the cache keeps whole blocks.
    table.set_block_size(if family == Family::Extents { 4 << 10 } else { 16 << 10 });
    // The indexes of open files stay in memory. This stores the common prefix of their long keys less often.
    table.set_index_block_restart_interval(8);
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_max_write_buffer_number(WRITE_BUFFERS);
    // By default, RocksDB slows writes down before it stops them. Disable this, because `Db::write` cannot wait for
    // writes that are only slowed down.
    options.set_level_zero_slowdown_writes_trigger(FILES_UNTIL_STOP);
    options.set_level_zero_stop_writes_trigger(FILES_UNTIL_STOP);
    options.set_soft_pending_compaction_bytes_limit(0);
    match family {
        Family::Tail => {
            options.set_write_buffer_size(settings.tail_memtable_bytes);
            // A later compaction has less to copy, because more of the batches are sealed by then.
            options.set_level_zero_file_num_compaction_trigger(8);
        }
        Family::Ledger => {
            // No compression, because ids are hashes, and RocksDB already omits the bytes that a key shares with the
            // previous key.
            options.set_write_buffer_size(8 << 20);
            table.set_bloom_filter(10.0, false);
        }
        Family::Extents | Family::SmallBlocks => options.set_write_buffer_size(4 << 20),
        // A small buffer is enough for `Blocks`. It holds only tombstones, because extents are ingested as files.
        Family::Blocks | Family::Settings | Family::Quarantine => options.set_write_buffer_size(1 << 20),
    }
    if matches!(family, Family::Ledger | Family::Extents | Family::SmallBlocks) {
        options.set_max_bytes_for_level_base(FIRST_LEVEL_BYTES);
        // An expiry rewrites the rest of the file in which it ends.
        let file_bytes = if family == Family::SmallBlocks { 4 << 20 } else { 16 << 20 };
        options.set_target_file_size_base(file_bytes);
        // RocksDB splits a file with old and new keys only if it spans more than this. Otherwise, it rewrites all between them.
        options.set_max_compaction_bytes(3 * file_bytes);
    }
    options.set_block_based_table_factory(&table);
    options
}

/// Size of the first level of the families that grow with the store. A flush with new keys and with tombstones of the oldest
/// spans all keys, so its compaction rewrites this whole level.
pub(crate) const FIRST_LEVEL_BYTES: u64 = 8 << 20;

/// A smaller manifest is not worth replacing.
const MANIFEST_BYTES_MIN: usize = 1 << 20;

/// Maximum write buffers of a column family. RocksDB stops writes when all of them wait to be flushed.
pub(crate) const WRITE_BUFFERS: i32 = 3;

/// RocksDB stops writes when this many files wait for their first compaction. This is RocksDB's default.
const FILES_UNTIL_STOP: i32 = 36;
