//! Keeps decoded parts of [window indexes](crate::window_index). A month has up to 720 of them, and reading the parts of a quiet one
//! takes many times longer than using them.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use crate::catalog::UNUSED_MAX;
use crate::keys::IndexPage;
use crate::period::Period;

/// The parts that readers have used recently. Every write that changes one must go through [`KnownIndexes::change`].
pub(crate) struct KnownIndexes {
    state: Mutex<State>,
    bytes_max: usize,
}

/// A part of the index of a period. Each is always decoded to the same type.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IndexPart {
    Cover,
    Tenant(String),
    Page(IndexPage),
}

/// The snapshot of a reader.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    /// RocksDB's number of its last write.
    pub(crate) last_write: u64,
    pub(crate) taken: Instant,
}

struct State {
    known: BTreeMap<(Period, IndexPart), Known>,
    bytes: usize,
    /// For each period, RocksDB's last write at the end of its latest change, or [`RUNNING`].
    changed: BTreeMap<Period, u64>,
    /// The same for the periods that `changed` lacks.
    oldest: u64,
    /// When a reader has last found nothing more to evict.
    exhausted: Instant,
}

struct Known {
    value: Arc<dyn Any + Send + Sync>,
    bytes: usize,
    used: Instant,
}

impl KnownIndexes {
    /// Returns an empty cache of about `bytes_max` bytes.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (known, bytes, changed, oldest) = Default::default();
        Self { state: Mutex::new(State { known, bytes, changed, oldest, exhausted: Instant::now() }), bytes_max }
    }

    /// Returns a part as it is in a snapshot. `read` decodes it from there, and also returns its size in memory.
    pub(crate) fn find_or_read<T: Any + Send + Sync>(
        &self,
        moment: Moment,
        key: (Period, IndexPart),
        read: impl FnOnce() -> Option<(T, usize)>,
    ) -> Option<Arc<T>> {
        if let Some(value) = self.state.lock().find(moment, &key) {
            return Some(value.downcast().expect("a part has one type"));
        }
        let (value, bytes) = read().map(|(value, bytes)| (Arc::new(value), bytes + PART_BYTES))?;
        let state = &mut *self.state.lock();
        if state.bytes + bytes > self.bytes_max && state.exhausted < moment.taken {
            state.evict(bytes.max(self.bytes_max / EVICTED_PARTS), moment);
        }
        if state.bytes + bytes <= self.bytes_max && state.is_current(moment, key.0) {
            let replaced = state.known.insert(key, Known { value: value.clone(), bytes, used: Instant::now() });
            state.bytes = state.bytes + bytes - replaced.map_or(0, |known| known.bytes);
        }
        Some(value)
    }

    /// Runs `write`, which may change the indexes of `periods`, and also returns the number of RocksDB's last write. Changes must
    /// not overlap in time.
    pub(crate) fn change<T>(&self, periods: &[Period], write: impl FnOnce() -> (T, u64)) -> T {
        periods.iter().for_each(|period| self.state.lock().forget(*period));
        let (written, last_write) = write();
        let state = &mut *self.state.lock();
        state.changed.extend(periods.iter().map(|period| (*period, last_write)));
        if state.changed.len() > CHANGED_MAX {
            (state.changed, state.oldest) = (BTreeMap::new(), last_write);
        }
        written
    }

    /// Frees the parts that no reader has needed for some minutes.
    pub(crate) fn tidy(&self) {
        let (state, now) = (&mut *self.state.lock(), Instant::now());
        state.retain(|used| now.duration_since(used) < UNUSED_MAX);
    }
}

impl State {
    fn find(&mut self, moment: Moment, key: &(Period, IndexPart)) -> Option<Arc<dyn Any + Send + Sync>> {
        let is_current = self.is_current(moment, key.0);
        let known = self.known.get_mut(key).filter(|_| is_current)?;
        known.used = known.used.max(moment.taken);
        Some(known.value.clone())
    }

    /// Whether a snapshot has the last change of a period.
    fn is_current(&self, moment: Moment, period: Period) -> bool {
        self.changed.get(&period).copied().unwrap_or(self.oldest) <= moment.last_write
    }

    fn forget(&mut self, period: Period) {
        self.changed.insert(period, RUNNING);
        let own = self.known.range((period, IndexPart::Cover)..).take_while(|((other, _), _)| *other == period);
        for key in Vec::from_iter(own.map(|(key, _)| key.clone())) {
            self.remove(&key);
        }
    }

    /// Frees about this many bytes, the least recently used first. The parts of the reader stay. Otherwise, a query with too many
    /// would replace each one before its next run needs it.
    fn evict(&mut self, mut bytes: usize, reader: Moment) {
        let mut older = Vec::from_iter(self.known.iter().filter(|(_, known)| known.used < reader.taken));
        older.sort_by_key(|(_, known)| known.used);
        let mut keys = Vec::from_iter(older.into_iter().map(|(key, _)| key.clone())).into_iter();
        while bytes > 0 {
            let Some(key) = keys.next() else { return self.exhausted = Instant::now() };
            bytes = bytes.saturating_sub(self.remove(&key));
        }
    }

    /// Returns the size of the removed part.
    fn remove(&mut self, key: &(Period, IndexPart)) -> usize {
        let bytes = self.known.remove(key).map_or(0, |known| known.bytes);
        self.bytes -= bytes;
        bytes
    }

    fn retain(&mut self, is_kept: impl Fn(Instant) -> bool) {
        self.known.retain(|_, known| is_kept(known.used));
        self.bytes = self.known.values().map(|known| known.bytes).sum();
    }
}

/// The write of a change that has not ended.
const RUNNING: u64 = u64::MAX;
/// Maximum remembered changes. Beyond it, all are forgotten, and running readers do without the cache.
const CHANGED_MAX: usize = 1 << 10;
/// A full cache frees one of this many parts of its size at a time.
const EVICTED_PARTS: usize = 8;
/// Estimated memory for the key and the allocations of a part.
const PART_BYTES: usize = 256;

#[cfg(test)]
mod tests {
    use logmesh_base::segment::Window;

    use super::*;

    /// Reads a cover of 1,000 bytes whose stored value is the number of the snapshot.
    fn read(known: &KnownIndexes, moment: Moment, window: u32) -> u64 {
        let stored = || Some((moment.last_write, 1_000 - PART_BYTES));
        *known.find_or_read(moment, (Period::hour(Window(window)), IndexPart::Cover), stored).unwrap()
    }

    fn at(last_write: u64) -> Moment {
        std::thread::sleep(std::time::Duration::from_micros(1));
        Moment { last_write, taken: Instant::now() }
    }

    #[test]
    fn a_reader_gets_no_part_from_the_other_side_of_a_change() {
        for others in [0, CHANGED_MAX as u32] {
            let known = KnownIndexes::new(1 << 20);
            let both = |last_write| [1, 2].map(|window| read(&known, at(last_write), window));
            assert_eq!([both(1), both(2)], [[1, 1], [1, 1]]);
            let windows = Vec::from_iter((3..3 + others).chain([1]).map(Window).map(Period::hour));
            assert_eq!(known.change(&windows, || ([both(3), both(4)], 5)), [[3, 1], [4, 1]]);
            assert_eq!([4, 5, 6, 3].map(|last_write| both(last_write)[0]), [4, 5, 5, 3]);
        }
    }

    #[test]
    fn a_full_cache_keeps_the_first_parts_of_the_latest_reader() {
        let known = KnownIndexes::new(3_000);
        let run = |moment, windows: std::ops::Range<u32>| Vec::from_iter(windows.map(|it| read(&known, moment, it)));
        assert_eq!([run(at(1), 0..5), run(at(2), 0..5)], [[1; 5], [1, 1, 1, 2, 2]]);
        assert_eq!([run(at(3), 5..8), run(at(4), 5..8)], [[3; 3], [3; 3]]);
        assert_eq!([run(at(5), 9..10), run(at(6), 6..8)], [vec![5], vec![3, 3]], "one miss evicts little");
        assert_eq!(known.state.lock().bytes, 3_000);
    }
}
