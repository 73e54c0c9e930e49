//! Divides the lines of one scan by the hashes of their ids. If memory is short, it gives up the last shards, and a further
//! pass begins with them.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::JoinError;

/// The shards of a pass. Threads add to it, each with its own [`Batches`].
#[derive(Debug)]
pub(crate) struct Partition<T> {
    shards: Vec<Mutex<Option<T>>>,
    size_bytes: fn(&T) -> usize,
    first: usize,
    /// The first shard that was given up.
    end: AtomicUsize,
    bytes: AtomicUsize,
}

/// The events that a thread has not yet added to their shards.
#[derive(Debug)]
pub(crate) struct Batches<E>(Vec<Vec<E>>);

impl<T> Partition<T> {
    /// Returns the shards from `first` on.
    pub(crate) fn new(first: usize, empty: impl Fn(u8) -> T, size_bytes: fn(&T) -> usize) -> Self {
        let shards = Vec::from_iter((0..SHARDS).map(|at| (at >= first).then(|| empty(at as u8))));
        let bytes = shards.iter().flatten().map(size_bytes).sum::<usize>().into();
        Self { shards: shards.into_iter().map(Mutex::new).collect(), size_bytes, first, end: SHARDS.into(), bytes }
    }

    /// Gives up shards until their size in bytes `fits`. Only one thread may call this at a time.
    pub(crate) fn shrink(&self, mut fits: impl FnMut(usize) -> bool) -> Result<(), JoinError> {
        while !fits(self.bytes.load(Ordering::Relaxed)) {
            if self.kept().len() <= 1 {
                return Err(JoinError::Memory);
            }
            let last = self.shards[self.end.fetch_sub(1, Ordering::Relaxed) - 1].lock().take();
            self.bytes.fetch_sub(last.as_ref().map_or(0, self.size_bytes), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the shards that have all their lines.
    #[inline]
    pub(crate) fn kept(&self) -> Range<usize> {
        self.first..self.end.load(Ordering::Relaxed)
    }

    /// Returns the kept shards.
    pub(crate) fn into_shards(self) -> impl Iterator<Item = T> {
        self.shards.into_iter().filter_map(Mutex::into_inner)
    }

    /// Empties a batch into its shard.
    fn take<E>(&self, at: usize, batch: &mut Vec<E>, add: impl Fn(&mut T, u8, &[E])) {
        if let Some(shard) = &mut *self.shards[at].lock() {
            let before = (self.size_bytes)(shard);
            add(shard, at as u8, batch);
            self.bytes.fetch_add((self.size_bytes)(shard).wrapping_sub(before), Ordering::Relaxed);
        }
        batch.clear();
    }
}

impl<E> Batches<E> {
    pub(crate) fn new() -> Self {
        Self((0..SHARDS).map(|_| Vec::new()).collect())
    }

    /// Adds an event to the batch for its hash. `add` gets a full batch, with its shard and the index of that.
    #[inline]
    pub(crate) fn push<T>(&mut self, to: &Partition<T>, hash: u64, event: E, add: impl Fn(&mut T, u8, &[E])) {
        let at = (hash >> 56) as usize;
        if to.kept().contains(&at) {
            self.0[at].push(event);
            if self.0[at].len() == BATCH_EVENTS {
                to.take(at, &mut self.0[at], add);
            }
        }
    }

    /// Adds the remaining batches.
    pub(crate) fn finish<T>(mut self, to: &Partition<T>, add: impl Fn(&mut T, u8, &[E])) {
        for (at, batch) in self.0.iter_mut().enumerate().filter(|(_, batch)| !batch.is_empty()) {
            to.take(at, batch, &add);
        }
    }
}

/// Returns the place of a hash among `places`, in the order of the hashes of a shard. Its highest byte has chosen the shard.
#[inline]
pub(crate) fn place_of(hash: u64, places: usize) -> usize {
    ((u128::from(hash << 8) * places as u128) >> 64) as usize
}

/// Number of shards: one for each value of the highest byte of a hash.
pub const SHARDS: usize = 256;
/// Number of events that take a lock together. A guess: the batches of a thread fit into its cache.
const BATCH_EVENTS: usize = 64;
/// Maximum events of a list that is sent: 2 MiB.
pub(crate) const PIECE_EVENTS_MAX: usize = 1 << 16;
