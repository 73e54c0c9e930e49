//! Numbers the keys of groups: a hash table with linear probing over keys in an arena.
//!
//! A large table waits for memory more than it computes. Unlike the tables of libraries, this one can look up a batch of
//! keys so that their cache misses overlap, and it grows without reading the keys.

use std::hash::{BuildHasher, Hasher};

use foldhash::quality::RandomState;

/// Distinct keys. Their indexes follow the order of insertion.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    list: KeyList,
    /// The hash of a key in the high half and its index plus one in the low half, or 0. Built when it is first needed.
    slots: Vec<u64>,
    hasher: RandomState,
}

/// Keys in one buffer. The caller must keep it below 4 GiB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyList {
    bytes: Vec<u8>,
    /// The offset of each key, and the end of the last one.
    starts: Vec<u32>,
}

impl Keys {
    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    #[inline]
    pub(crate) fn get(&self, at: usize) -> &[u8] {
        self.list.get(at)
    }

    /// Returns the approximate memory in use.
    #[inline]
    pub(crate) fn size_bytes(&self) -> usize {
        self.list.size_bytes() + size_of_val(&self.slots[..])
    }

    /// Returns the index of a key, and adds the key if it is new.
    #[inline]
    pub(crate) fn place(&mut self, key: &[u8]) -> usize {
        self.reserve(1);
        self.place_hashed(key, self.hash(key)) as usize
    }

    /// Like [`Keys::place`], but faster if the table has only this key, as for an aggregation without labels.
    #[inline]
    pub(crate) fn place_again(&mut self, key: &[u8]) -> usize {
        if self.len() == 1 && is_same(self.get(0), key) { 0 } else { self.place(key) }
    }

    /// Like [`Keys::place`] for each key. Appends the indexes to `places`.
    pub(crate) fn place_all(&mut self, keys: &KeyList, places: &mut Vec<u32>) {
        places.reserve(keys.len());
        let mut hashes = [0; BATCH];
        for first in (0..keys.len()).step_by(BATCH) {
            let hashes = &mut hashes[..BATCH.min(keys.len() - first)];
            self.reserve(hashes.len());
            for (at, hash) in (first..).zip(&mut *hashes) {
                *hash = self.hash(keys.get(at));
            }
            if self.slots.len() > CACHED_SLOTS {
                self.preload(hashes);
            }
            for (at, hash) in (first..).zip(&*hashes) {
                places.push(self.place_hashed(keys.get(at), *hash));
            }
        }
    }

    /// Returns the index of a key, if it exists.
    #[inline]
    pub(crate) fn find(&mut self, key: &[u8]) -> Option<usize> {
        self.reserve(0);
        self.probe(key, self.hash(key)).ok().map(|at| at as usize)
    }

    /// Removes the keys for which `keeps` returns false. Returns the new index of each key, or [`NO_GROUP`].
    pub(super) fn retain(&mut self, keeps: impl FnMut(&[u8]) -> bool) -> Vec<u32> {
        self.drop_index();
        self.list.retain(keeps)
    }

    /// Frees the memory that is only needed for lookups.
    pub(crate) fn drop_index(&mut self) {
        self.slots = Vec::new();
    }

    pub(crate) fn into_list(self) -> KeyList {
        self.list
    }

    #[inline]
    fn hash(&self, key: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        (hasher.finish() >> 32) as u32
    }

    /// Returns the slot at which the search for a hash begins.
    #[inline]
    fn home(&self, hash: u32) -> usize {
        ((u64::from(hash) * self.slots.len() as u64) >> 32) as usize
    }

    /// Returns the index of a key, or the free slot for it.
    #[inline(always)]
    fn probe(&self, key: &[u8], hash: u32) -> Result<u32, usize> {
        let mut at = self.home(hash);
        loop {
            match self.slots[at] {
                0 => return Err(at),
                slot if (slot >> 32) as u32 == hash && is_same(self.list.get(slot as u32 as usize - 1), key) => {
                    return Ok(slot as u32 - 1);
                }
                _ => at = (at + 1) & (self.slots.len() - 1),
            }
        }
    }

    #[inline(always)]
    fn place_hashed(&mut self, key: &[u8], hash: u32) -> u32 {
        self.probe(key, hash).unwrap_or_else(|free| {
            self.list.push(key);
            self.slots[free] = u64::from(hash) << 32 | self.list.len() as u64;
            self.list.len() as u32 - 1
        })
    }

    /// Reads what the lookups of these hashes will read. No load waits for that of another key, or for a branch.
    #[inline]
    fn preload(&self, hashes: &[u32]) {
        let mut found = [0; BATCH];
        for (found, hash) in found.iter_mut().zip(hashes) {
            let slot = self.slots[self.home(*hash)];
            *found = (slot as u32).saturating_sub(1) * u32::from((slot >> 32) as u32 == *hash);
        }
        found.iter_mut().for_each(|found| *found = self.list.starts[*found as usize]);
        let first_bytes = found.iter().filter_map(|start| self.list.bytes.get(*start as usize));
        std::hint::black_box(first_bytes.fold(0, |all, byte| all ^ byte));
    }

    /// Ensures that at most five eighths of the slots are in use after `more` insertions.
    #[inline]
    fn reserve(&mut self, more: usize) {
        if (self.len() + more) * 8 >= self.slots.len() * 5 {
            self.grow(((self.len() + more) * 8 / 5 + 1).next_power_of_two().max(SLOTS_MIN));
        }
    }

    #[cold]
    fn grow(&mut self, len: usize) {
        // The page of an allocation that is read before it is written faults twice, so the zeros are written here.
        let mut slots = Vec::with_capacity(len);
        slots.resize(len, std::hint::black_box(0));
        let old = std::mem::replace(&mut self.slots, slots);
        if old.is_empty() {
            let slot = |keys: &Self, at: usize| u64::from(keys.hash(keys.get(at))) << 32 | (at as u64 + 1);
            let mut batch = Vec::new();
            for first in (0..self.len()).step_by(BATCH) {
                batch.extend((first..self.len().min(first + BATCH)).map(|at| slot(self, at)));
                batch.drain(..).for_each(|slot| self.insert(slot));
            }
        }
        old.into_iter().filter(|slot| *slot != 0).for_each(|slot| self.insert(slot));
    }

    #[inline]
    fn insert(&mut self, slot: u64) {
        let mut at = self.home((slot >> 32) as u32);
        while self.slots[at] != 0 {
            at = (at + 1) & (self.slots.len() - 1);
        }
        self.slots[at] = slot;
    }
}

impl From<KeyList> for Keys {
    fn from(list: KeyList) -> Self {
        Self { list, slots: Vec::new(), hasher: RandomState::default() }
    }
}

impl PartialEq for Keys {
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

impl KeyList {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.starts.len() - 1
    }

    #[inline]
    pub(crate) fn get(&self, at: usize) -> &[u8] {
        &self.bytes[self.starts[at] as usize..self.starts[at + 1] as usize]
    }

    #[inline]
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.starts[..])
    }

    #[inline]
    pub(crate) fn push(&mut self, key: &[u8]) {
        self.push_with(|bytes| bytes.extend_from_slice(key));
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.starts.truncate(1);
    }

    /// Adds the key that `write` appends to a buffer.
    #[inline]
    pub(crate) fn push_with(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.bytes);
        self.starts.push(u32::try_from(self.bytes.len()).expect("the memory for keys is limited"));
    }

    /// Removes the keys for which `keeps` returns false. Returns the new index of each key, or [`NO_GROUP`].
    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&[u8]) -> bool) -> Vec<u32> {
        let (mut places, mut kept, mut start) = (vec![NO_GROUP; self.len()], 0, 0);
        for (at, place) in places.iter_mut().enumerate() {
            let key = std::mem::replace(&mut start, self.starts[at + 1] as usize)..start;
            if keeps(&self.bytes[key.clone()]) {
                let to = self.starts[kept];
                self.starts[kept + 1] = to + key.len() as u32;
                self.bytes.copy_within(key, to as usize);
                *place = kept as u32;
                kept += 1;
            }
        }
        self.starts.truncate(kept + 1);
        self.bytes.truncate(self.starts[kept] as usize);
        places
    }
}

impl Default for KeyList {
    fn default() -> Self {
        Self { bytes: Vec::new(), starts: vec![0] }
    }
}

/// Returns whether two keys are equal. Avoids a call of `memcmp` for the usual lengths.
#[inline]
fn is_same(one: &[u8], other: &[u8]) -> bool {
    match one.len() {
        len if len != other.len() => false,
        8..=16 => one.first_chunk::<8>() == other.first_chunk() && one.last_chunk::<8>() == other.last_chunk(),
        17..=32 => one.first_chunk::<16>() == other.first_chunk() && one.last_chunk::<16>() == other.last_chunk(),
        0 => true,
        _ => one == other,
    }
}

/// Stands for the index of a group that a table does not keep.
pub(crate) const NO_GROUP: u32 = u32::MAX;
/// Number of keys that are looked up together.
const BATCH: usize = 32;
/// Number of slots up to which a table fits into the caches of a core.
const CACHED_SLOTS: usize = 1 << 13;
const SLOTS_MIN: usize = 16;

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn keys_are_numbered_in_the_order_of_insertion() {
        let (mut keys, mut expected) = (Keys::default(), HashMap::new());
        let key = |number: usize| format!("{:01$}", number * 7_919 % 20_011, number % 40).into_bytes();
        for round in 0..3 {
            let (mut batch, mut places) = (KeyList::default(), Vec::new());
            (round * 15_000..round * 15_000 + 20_000).for_each(|number| batch.push(&key(number)));
            keys.place_all(&batch, &mut places);
            for (at, place) in places.into_iter().enumerate() {
                let next = expected.len();
                assert_eq!(*expected.entry(batch.get(at).to_vec()).or_insert(next), place as usize);
            }
            let places = keys.retain(|key| key.len() % 3 != round);
            expected.retain(|key, _| key.len() % 3 != round);
            expected.values_mut().for_each(|at| *at = places[*at] as usize);
            assert_eq!(keys.len(), expected.len());
            assert!(expected.iter().all(|(key, at)| keys.find(key) == Some(*at) && keys.get(*at) == key));
            assert_eq!(keys.find(b"other"), None);
        }
    }
}
