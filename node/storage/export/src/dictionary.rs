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

/// The numbers of the values that a [`Dictionary`] has returned lately. Finds these without hashing all their bytes.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// Empty, or [`RECENT_SLOTS`] values with their numbers.
    slots: Vec<Option<(Ends, u32)>>,
}

/// The length of a value, and its first and last bytes. These are all its bytes if it has at most [`ENDS_BYTES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ends(usize, u64, u64);

impl Recent {
    /// Like [`Dictionary::insert`]. The dictionary must always be the same.
    #[inline(always)]
    pub(crate) fn insert(&mut self, dictionary: &mut Dictionary, value: &[u8]) -> u32 {
        let ends = Ends::of(value);
        match self.slots.get(ends.slot()) {
            Some(Some((known, number)))
                if *known == ends && (value.len() <= ENDS_BYTES || dictionary.value(*number) == value) =>
            {
                *number
            }
            Some(_) | None => self.replace(dictionary, value),
        }
    }

    #[inline(never)]
    fn replace(&mut self, dictionary: &mut Dictionary, value: &[u8]) -> u32 {
        let (ends, number) = (Ends::of(value), dictionary.insert(value));
        self.slots.resize(RECENT_SLOTS, None);
        self.slots[ends.slot()] = Some((ends, number));
        number
    }
}

impl Ends {
    #[inline(always)]
    fn of(value: &[u8]) -> Self {
        if let Some((first, last)) = value.first_chunk().zip(value.last_chunk()) {
            return Self(value.len(), u64::from_le_bytes(*first), u64::from_le_bytes(*last));
        }
        let Some(last) = value.len().checked_sub(1) else { return Self(0, 0, 0) };
        let bytes = |places: [usize; 4]| u64::from(u32::from_le_bytes(places.map(|at| value[at.min(last)])));
        Self(value.len(), bytes([0, 1, 2, 3]), bytes([4, 5, 6, 6]))
    }

    #[inline(always)]
    fn slot(self) -> usize {
        let mixed = (self.1 ^ self.2.rotate_left(29) ^ self.0 as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed >> (u64::BITS - RECENT_SLOTS.ilog2())) as usize
    }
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

const ENDS_BYTES: usize = 16;
/// A power of two.
const RECENT_SLOTS: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_differ_in_any_one_byte_get_different_numbers() {
        let (mut recent, mut dictionary) = (Recent::default(), Dictionary::default());
        for (len, place) in (0..40).flat_map(|len| (0..=len).map(move |place| (len, place))) {
            let (usual, other) = (vec![0; len], Vec::from_iter((0..len).map(|at| u8::from(at == place))));
            for value in [&usual, &other, &other, &usual] {
                let number = recent.insert(&mut dictionary, value);
                assert_eq!(dictionary.value(number), value);
            }
        }
    }
}
