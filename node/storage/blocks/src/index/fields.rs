//! The fields of a block, each with its least and greatest number.
//!
//! A field is known by a hash of its source and of the letters and digits of its name, so that all spellings of a name
//! agree. Fields with the same hash share an entry.

use hashbrown::HashTable;
use logmesh_base::condition::{Field, FieldSource};
use logmesh_base::varint::put_u64;

use super::escapes::decode;
use super::{take_array, take_u32};
use crate::error::BlockError;

/// Collects the fields of a block.
#[derive(Default)]
pub(crate) struct FieldRanges {
    /// A bit for each [`FieldSource`] of which the block may have further fields.
    unknown: u8,
    entries: HashTable<(u32, FieldValues)>,
}

/// The fields of a block in an index.
#[derive(Debug, Default)]
pub(super) struct StoredFields {
    unknown: u8,
    /// Sorted by id.
    entries: Vec<Entry>,
}

/// A summary of the values of a field.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct FieldValues {
    /// No number is less. Greater than `greatest` if there are no numbers.
    least: f64,
    greatest: f64,
    /// Whether a value is not a finite number.
    has_others: bool,
}

/// [`FieldValues`] with fewer bits, and the id of their field.
#[derive(Clone, Copy, Debug)]
struct Entry {
    id: u32,
    least: f32,
    greatest: f32,
    has_others: bool,
}

impl FieldRanges {
    /// Notes that the block may have any field of this source. Its entries make room for those of other sources.
    pub(crate) fn add_unknown(&mut self, source: FieldSource) {
        if !self.is_unknown(source) {
            self.entries.retain(|(id, _)| with_source(*id, source) != *id);
        }
        self.unknown |= 1 << source as u8;
    }

    /// Whether the block may have any field of this source.
    pub(crate) fn is_unknown(&self, source: FieldSource) -> bool {
        self.unknown >> source as u8 & 1 == 1
    }

    /// Adds values of a field. The keys of JSON may have escapes.
    pub(crate) fn add(&mut self, source: FieldSource, path: &[&[u8]], values: FieldValues) {
        if self.is_unknown(source) || values == FieldValues::NONE {
            return;
        }
        let add_key = |id, key: &&[u8]| match source == FieldSource::Json && key.contains(&b'\\') {
            true => extend_hash(id, &decode(key)),
            false => extend_hash(id, key),
        };
        let id = with_source(path.iter().fold(FIRST_HASH, add_key), source);
        let spread = |id: u32| u64::from(id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        if let Some((_, known)) = self.entries.find_mut(spread(id), |(other, _)| *other == id) {
            known.add_numbers(values.least, values.greatest);
            known.has_others |= values.has_others;
        } else if self.entries.len() < FIELDS_MAX {
            self.entries.insert_unique(spread(id), (id, values), |(id, _)| spread(*id));
        } else {
            self.add_unknown(source);
        }
    }

    /// Returns the fields as an index has them.
    pub(super) fn finish(self) -> StoredFields {
        let mut entries =
            Vec::from_iter(self.entries.into_iter().map(|(id, FieldValues { least, greatest, has_others })| {
                let (low, high) = (least as f32, greatest as f32);
                let least = if f64::from(low) > least { low.next_down() } else { low };
                let greatest = if f64::from(high) < greatest { high.next_up() } else { high };
                Entry { id, least, greatest, has_others }
            }));
        entries.sort_unstable_by_key(|entry| entry.id);
        StoredFields { unknown: self.unknown, entries }
    }
}

impl FieldValues {
    /// The summary of no values.
    pub(crate) const NONE: Self = Self { least: f64::INFINITY, greatest: f64::NEG_INFINITY, has_others: false };

    /// Adds a value. A backslash in it may begin an escape.
    #[inline]
    pub(crate) fn add(&mut self, value: &[u8]) {
        let unsigned = value.strip_prefix(b"-").or_else(|| value.strip_prefix(b"+")).unwrap_or(value);
        if !matches!(unsigned.first(), Some(b'0'..=b'9' | b'.' | b'\\' | b'i' | b'I')) {
            self.has_others = true;
            return;
        }
        match std::str::from_utf8(value).ok().and_then(|text| text.parse::<f64>().ok()) {
            Some(number) => {
                self.add_numbers(number, number);
                self.has_others |= !number.is_finite();
            }
            // Escapes and hexadecimal notation can stand for any number.
            None if value.contains(&b'\\') || matches!(unsigned, [b'0', b'x' | b'X', ..]) => {
                *self = Self { least: f64::NEG_INFINITY, greatest: f64::INFINITY, has_others: true };
            }
            None => self.has_others = true,
        }
    }

    #[inline]
    fn add_numbers(&mut self, least: f64, greatest: f64) {
        (self.least, self.greatest) = (self.least.min(least), self.greatest.max(greatest));
    }
}

impl StoredFields {
    /// Whether the block may have any field of this source.
    pub(super) fn is_unknown(&self, source: FieldSource) -> bool {
        self.unknown >> source as u8 & 1 == 1
    }

    /// Returns the ids of the listed fields.
    pub(super) fn ids(&self) -> impl Iterator<Item = u32> {
        self.entries.iter().map(|entry| entry.id)
    }

    /// Whether the block may have a field with such a value. `id` is the result of [`id_of`].
    pub(super) fn may_have(&self, id: u32, field: &Field) -> bool {
        let entry = self.entries.binary_search_by_key(&id, |entry| entry.id).map(|at| &self.entries[at]);
        let overlaps = |entry: &Entry| {
            f64::from(entry.least).max(*field.numbers.start()) <= f64::from(entry.greatest).min(*field.numbers.end())
        };
        self.is_unknown(field.source)
            || entry.is_ok_and(|entry| entry.has_others && field.admits_others || overlaps(entry))
    }

    /// Writes the unknown sources, the number of entries, and for each its id, two flags and its numbers.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.push(self.unknown);
        put_u64(out, self.entries.len() as u64);
        for entry in &self.entries {
            out.extend(entry.id.to_le_bytes());
            let has_numbers = entry.least <= entry.greatest;
            out.push(u8::from(entry.has_others) | u8::from(has_numbers) << 1);
            if has_numbers {
                out.extend([entry.least, entry.greatest].into_iter().flat_map(f32::to_le_bytes));
            }
        }
    }

    /// Reads what [`StoredFields::put`] has written.
    pub(super) fn take(input: &mut &[u8]) -> Result<Self, BlockError> {
        let ([unknown], count) = (take_array(input)?, take_u32(input)? as usize);
        let mut entries = Vec::with_capacity(count.min(FIELDS_MAX));
        for _ in 0..count {
            let (id, [flags]) = (u32::from_le_bytes(take_array(input)?), take_array(input)?);
            let mut number = |none| if flags & 2 == 0 { Ok(none) } else { take_array(input).map(f32::from_le_bytes) };
            let (least, greatest) = (number(f32::INFINITY)?, number(f32::NEG_INFINITY)?);
            entries.push(Entry { id, least, greatest, has_others: flags & 1 == 1 });
        }
        Ok(Self { unknown, entries })
    }

    /// Returns the size of the entries in memory.
    pub(super) fn size_bytes(&self) -> usize {
        size_of_val(&self.entries[..])
    }
}

/// Returns the id of a field.
pub(super) fn id_of(field: &Field) -> u32 {
    with_source(extend_hash(FIRST_HASH, field.name.as_bytes()), field.source)
}

/// Returns an id: the FNV-1a hash of a name, with the source in its two lowest bits.
pub(super) fn with_source(hash: u32, source: FieldSource) -> u32 {
    hash & !3 | source as u32
}

fn extend_hash(id: u32, name: &[u8]) -> u32 {
    let name = name.iter().filter(|byte| byte.is_ascii_alphanumeric());
    name.fold(id, |id, byte| (id ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// The hash of the empty name.
const FIRST_HASH: u32 = 0x811c_9dc5;
/// Maximum fields of a block. With more, it may have any field.
const FIELDS_MAX: usize = 384;
