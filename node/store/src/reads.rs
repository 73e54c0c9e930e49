//! Counts the reads from the files of the database, for each thread together with the threads that have helped it.

use std::cell::Cell;

use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

/// Reads of headers, ledgers, indexes, blocks and RocksDB's own indexes. The page cache may have served them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reads {
    /// Their number.
    pub count: u64,
    /// Their total size.
    pub bytes: u64,
}

impl Reads {
    /// Runs `work`, and also returns its reads.
    pub fn of<T>(work: impl FnOnce() -> T) -> (T, Self) {
        set_perf_stats(PerfStatsLevel::EnableCount);
        let (before, result, after) = (Self::so_far(), work(), Self::so_far());
        (result, Self { count: after.count - before.count, bytes: after.bytes - before.bytes })
    }

    /// Adds reads to those of the calling thread.
    pub(crate) fn note(self) {
        NOTED.set(NOTED.get().plus(self));
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self { count: self.count + other.count, bytes: self.bytes + other.bytes }
    }

    fn so_far() -> Self {
        let context = PerfContext::default();
        let [count, bytes] = [PerfMetric::BlockReadCount, PerfMetric::BlockReadByte].map(|it| context.metric(it));
        NOTED.get().plus(Self { count, bytes })
    }
}

thread_local! {
    /// The reads that RocksDB has not counted for this thread.
    static NOTED: Cell<Reads> = const { Cell::new(Reads { count: 0, bytes: 0 }) };
}
