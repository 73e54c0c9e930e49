//! Numbers distinct byte strings in the order of their first use.

use std::hash::BuildHasher;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::encoding::put_plain;

/// Distinct values, each with a number.
#[derive(Debug, Default)]
pub(crate) struct Dictionary {
    /// Each value after its length in four bytes, which is Parquet's plain encoding.
    plain: Vec<u8>,
    /// The start and the end of each value in `plain`.
    places: Vec<(u32, u32)>,
    numbers: HashTable<u32>,
    hasher: RandomState,
}

impl Dictionary {
    /// Returns the number of a value, and adds the value if it is new.
    #[inline]
    pub(crate) fn insert(&mut self, value: &[u8]) -> u32 {
        self.find(value).unwrap_or_else(|| self.add(value))
    }

    /// Like [`Dictionary::insert`], but adds nothing once the dictionary has `bytes_max`.
    pub(crate) fn insert_within(&mut self, value: &[u8], bytes_max: usize) -> Option<u32> {
        self.find(value).or_else(|| (self.size_bytes() < bytes_max).then(|| self.add(value)))
    }

    #[inline]
    pub(crate) fn value(&self, number: u32) -> &[u8] {
        value_at(&self.plain, &self.places, number)
    }

    pub(crate) fn len(&self) -> u32 {
        self.places.len() as u32
    }

    pub(crate) fn plain(&self) -> &[u8] {
        &self.plain
    }

    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        self.plain.len() + 16 * self.places.len()
    }

    #[inline]
    fn find(&self, value: &[u8]) -> Option<u32> {
        self.numbers.find(self.hasher.hash_one(value), |number| self.value(*number) == value).copied()
    }

    fn add(&mut self, value: &[u8]) -> u32 {
        let (number, Self { plain, places, numbers, hasher }) = (self.len(), self);
        put_plain(plain, value);
        let end = u32::try_from(plain.len()).expect("callers limit the size");
        places.push((end - value.len() as u32, end));
        numbers.insert_unique(hasher.hash_one(value), number, |other| hasher.hash_one(value_at(plain, places, *other)));
        number
    }
}

#[inline]
fn value_at<'a>(plain: &'a [u8], places: &[(u32, u32)], number: u32) -> &'a [u8] {
    let (start, end) = places[number as usize];
    &plain[start as usize..end as usize]
}
