//! Counts the reads from the files of the database, for each thread together with the threads that have helped it. Also
//! tells from their delays how many reads should be in flight.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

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

/// The number of a reader's reads with each [`Latency`].
#[derive(Default)]
pub(crate) struct Delays([AtomicU64; 3]);

/// Where reads come from, judged by their delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Latency {
    Memory,
    Disk,
    /// A disk behind a network, or one that rotates.
    Network,
}

impl Delays {
    /// Adds a read of this many bytes, which has `waited` for the disk.
    pub(crate) fn note(&self, waited: Duration, bytes: usize) {
        // Copying and verifying take about a nanosecond for each byte.
        let latency = match waited.saturating_sub(Duration::from_nanos(bytes as u64)) {
            delay if delay >= NETWORK_DELAY_MIN => Latency::Network,
            delay if delay >= DISK_DELAY_MIN => Latency::Disk,
            _ => Latency::Memory,
        };
        self.0[latency as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the latency that further reads will probably have. A busy host also delays some reads from memory.
    pub(crate) fn latency(&self) -> Latency {
        let [memory, disk, network] = self.0.each_ref().map(|count| count.load(Ordering::Relaxed));
        match disk + network {
            slow if slow < SLOW_READS_MIN || 3 * slow < memory => Latency::Memory,
            _ if network < 3 * disk => Latency::Disk,
            _ => Latency::Network,
        }
    }
}

/// Minimum slow reads from which a disk is judged.
const SLOW_READS_MIN: u64 = 3;
const DISK_DELAY_MIN: Duration = Duration::from_micros(150);
const NETWORK_DELAY_MIN: Duration = Duration::from_micros(800);

thread_local! {
    /// The reads that RocksDB has not counted for this thread.
    static NOTED: Cell<Reads> = const { Cell::new(Reads { count: 0, bytes: 0 }) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_few_delays_nor_large_values_make_a_disk_slow() {
        // Each group of reads has its number, their delay in microseconds, and their size.
        for (groups, expected) in [
            (&[(2, 5_000, 100)][..], Latency::Memory),
            (&[(100, 0, 100), (9, 5_000, 100)], Latency::Memory),
            (&[(9, 900, 1 << 20)], Latency::Memory),
            (&[(9, 0, 100), (5, 300, 24_000), (5, 2_000, 24_000)], Latency::Disk),
            (&[(9, 0, 100), (1, 300, 24_000), (5, 1_000, 24_000)], Latency::Network),
        ] {
            let delays = Delays::default();
            for (count, micros, bytes) in groups {
                (0..*count).for_each(|_| delays.note(Duration::from_micros(*micros), *bytes));
            }
            assert_eq!(delays.latency(), expected, "{groups:?}");
        }
    }
}
