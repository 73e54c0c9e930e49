//! Many groups, divided into shards by the hashes of their keys.
//!
//! One large hash table would miss the cache for each row, and its slots would take more memory than the keys. Shards avoid
//! both. Those of several threads are merged by moving lists, and then settled and read on all cores.

use std::convert::Infallible;
use std::slice::IterMut;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use logmesh_template::Interrupt;
use parking_lot::Mutex;

use super::amounts::Amounts;
use super::layout::{pack_short, pack_value};
use super::record::{self, Identity, Record};
use super::shard::{Index, Shard};
use super::{Kept, Lines, Span};
use crate::summary::Summary;

/// The records of many groups of one aggregation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Shards {
    kept: Kept,
    shards: Box<[Shard; SHARDS]>,
    bytes: usize,
    index: Index,
}

/// Records on their way to their shards.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Batch {
    bytes: Vec<u8>,
    pub(crate) amounts: Amounts,
}

/// Gives one thread the shards that no other thread has taken.
pub(crate) struct Turns<'q, 's> {
    kept: Kept,
    queue: &'q Mutex<(usize, IterMut<'s, Shard>)>,
    index: Index,
}

/// Limits the threads that combine and aggregate the groups of one query, for the whole process. 0 means one for each core.
pub fn limit_threads(threads: usize) {
    THREADS_MAX.store(if threads == 0 { usize::MAX } else { threads }, Relaxed);
}

impl Shards {
    pub(super) fn new(kept: Kept) -> Self {
        let shards = vec![Shard::default(); SHARDS].try_into().expect("the lengths are equal");
        Self { kept, shards, bytes: 0, index: Index::default() }
    }

    /// Returns the approximate memory in use.
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns all records. Several can have the same key and span.
    pub(super) fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.shards.iter().flat_map(Shard::records)
    }

    /// Empties a batch, and adds its records.
    pub(super) fn add_all(&mut self, batch: &mut Batch) {
        self.add(batch, |_, _| true);
    }

    /// Empties a batch. Adds the records for which `takes` returns true. It gets their amounts, too.
    #[inline]
    pub(super) fn add(&mut self, batch: &mut Batch, mut takes: impl FnMut(Record<'_>, &Amounts) -> bool) {
        let (Self { kept, shards, bytes, index }, identity) = (self, Identity::of_groups());
        let (kept, amounts) = (*kept, &mut batch.amounts);
        let mut growth = batch.bytes.len() + amounts.size_bytes();
        record::for_each(
            batch.bytes.as_chunks().0,
            #[inline(always)]
            |record| {
                if !takes(record, amounts) {
                    growth =
                        growth.wrapping_sub(size_of_val(record.words()) + amounts.size_bytes_of(kept, record.code()));
                    return;
                }
                let shard = &mut shards[(identity.hash(record) >> (u64::BITS - SHARDS.ilog2())) as usize];
                growth = growth.wrapping_add(shard.push(kept, record, amounts, index));
            },
        );
        *bytes = bytes.wrapping_add(growth);
        batch.bytes.clear();
        batch.amounts.clear();
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.shards.iter_mut().zip(Vec::from(other.shards as Box<[Shard]>)).for_each(|(own, other)| own.merge(other));
    }

    /// Subtracts surplus copies of lines or samples.
    pub(super) fn subtract(&mut self, other: &mut Self) {
        other.change(|_| {});
        let kept = self.kept;
        let Ok(()) = self.on_all_cores(|turns| {
            let mut index = Index::default();
            while let Some((at, shard)) = turns.next_numbered() {
                shard.subtract(kept, &other.shards[at], &mut index);
            }
            Ok::<_, Infallible>(())
        });
    }

    /// Removes the records for which `keeps` returns false.
    pub(super) fn retain(&mut self, keeps: impl Fn(Record<'_>) -> bool + Sync) {
        let kept = self.kept;
        self.change(|shard| shard.retain(kept, &keeps));
    }

    /// Frees memory by combining equal records and samples.
    pub(super) fn shrink(&mut self) {
        self.change(Shard::shrink);
    }

    /// Settles all shards, and returns them.
    pub(crate) fn settled(&mut self) -> &[Shard] {
        self.change(|_| {});
        &self.shards[..]
    }

    /// Runs `work` on as many threads as pay off, including this one. They get no further shards after an error.
    pub(crate) fn on_all_cores<E: Send>(
        &mut self,
        work: impl Fn(&mut Turns<'_, '_>) -> Result<(), E> + Sync,
    ) -> Result<(), E> {
        let (kept, queue, interrupt) = (self.kept, Mutex::new((0, self.shards.iter_mut())), Interrupt::here());
        let run = || {
            let result = interrupt.within(|| work(&mut Turns { kept, queue: &queue, index: Index::default() }));
            result.inspect_err(|_| queue.lock().1 = IterMut::default())
        };
        let threads = THREADS.min(THREADS_MAX.load(Relaxed)).min(self.bytes / THREAD_BYTES_MIN);
        let result = thread::scope(|scope| {
            // If a thread cannot start, the others do its work.
            let start = |_| thread::Builder::new().name("groups".to_owned()).spawn_scoped(scope, run).ok();
            let helpers: Vec<_> = (1..threads).filter_map(start).collect();
            helpers.into_iter().fold(run(), |result, helper| {
                result.and(helper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            })
        });
        self.bytes = self.shards.iter().map(Shard::size_bytes).sum();
        result
    }

    /// Settles and changes each shard.
    fn change(&mut self, change: impl Fn(&mut Shard) + Sync) {
        let Ok(()) = self.on_all_cores(|turns| {
            while let Some((_, shard)) = turns.next_numbered() {
                change(shard);
            }
            Ok::<_, Infallible>(())
        });
    }
}

impl Batch {
    /// Adds a record. `code` is from [`Batch::amounts`], and `put_key` appends the packed key.
    #[inline(always)]
    pub(crate) fn push(&mut self, span: Span, code: u32, put_key: impl FnOnce(&mut Vec<u8>)) {
        record::put(&mut self.bytes, span, code, put_key);
    }

    /// Adds a record whose packed key is a single value: the first `len` bytes of `text`.
    #[inline(always)]
    pub(crate) fn push_value(&mut self, span: Span, code: u32, text: &[u8], len: usize) {
        match pack_short(text, len) {
            Some(short) => record::put_short(&mut self.bytes, span, code, short),
            None => self.push(span, code, |out| pack_value(out, text, len)),
        }
    }

    /// Adds a record with lines.
    #[inline]
    pub(super) fn push_lines(&mut self, packed: &[u8], span: Span, kept: Kept, lines: Lines) {
        let code = self.amounts.put_lines(kept, lines);
        self.push(span, code, |out| out.extend_from_slice(packed));
    }

    /// Adds a record with a summary.
    pub(super) fn push_summary(&mut self, packed: &[u8], span: Span, summary: Option<Summary>) {
        let code = self.amounts.put_summary(summary);
        self.push(span, code, |out| out.extend_from_slice(packed));
    }

    /// Returns whether the records should go to their shards, because more would not stay in the cache.
    #[inline(always)]
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.len() >= BATCH_BYTES
    }
}

impl Turns<'_, '_> {
    /// Settles the next shard, and returns it.
    pub(crate) fn next(&mut self) -> Option<&Shard> {
        self.next_numbered().map(|(_, shard)| &*shard)
    }

    fn next_numbered(&mut self) -> Option<(usize, &mut Shard)> {
        let mut queue = self.queue.lock();
        let (at, shard) = (queue.0, queue.1.next()?);
        queue.0 += 1;
        drop(queue);
        shard.settle(self.kept, &mut self.index);
        Some((at, shard))
    }
}

/// Maximum threads that work on the shards of one aggregation.
static THREADS: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from).min(16));
/// The limit of [`limit_threads`].
static THREADS_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);
/// Size of the records that pay for the start of a thread.
const THREAD_BYTES_MIN: usize = 128 << 10;
/// With more shards, appending would miss the cache. With fewer, settling millions of groups would.
const SHARDS: usize = 256;
const BATCH_BYTES: usize = 16 << 10;
