//! The fields of a block, each with its least and greatest number.
//!
//! A field is known by a hash of its source and of the letters and digits of its name, so that all spellings of a name
//! agree. Fields with the same hash share an entry.

use hashbrown::HashTable;
use logmesh_protocol::condition::{Field, FieldSource};
use logmesh_protocol::varint::put_u64;

use super::escapes::decode;
use super::{take_array, take_u32};
use crate::error::BlockError;

/// Collects the fields of a block.
#[derive(Clone, Debug, Default)]
pub struct FieldRanges {
    /// A bit for each [`FieldSource`] of which the block may have further fields.
    unknown: u8,
    entries: HashTable<Entry>,
}

/// The fields of a block in an index.
#[derive(Debug, Default)]
pub(super) struct StoredFields {
    unknown: u8,
    /// Sorted by id.
    entries: Vec<Entry>,
}

/// The values of a field.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    id: u32,
    /// No number is less. Greater than `greatest` if there are no numbers.
    least: f32,
    greatest: f32,
    /// Whether a value is not a finite number.
    has_others: bool,
}

impl FieldRanges {
    /// Returns the fields of a block whose lines were not examined.
    pub fn of_unknown_lines() -> Self {
        let mut fields = Self::default();
        [FieldSource::Json, FieldSource::Logfmt].into_iter().for_each(|source| fields.add_unknown(source));
        fields
    }

    /// Notes that the block may have any field of this source.
    pub(crate) fn add_unknown(&mut self, source: FieldSource) {
        self.unknown |= 1 << source as u8;
    }

    /// Returns the entry of a field, or `None` if the block may have any field of this source. The keys of JSON may have
    /// escapes.
    pub(crate) fn entry(&mut self, source: FieldSource, path: &[&[u8]]) -> Option<&mut Entry> {
        if self.entries.len() >= FIELDS_MAX {
            self.add_unknown(source);
        }
        if self.unknown >> source as u8 & 1 == 1 {
            return None;
        }
        let add_key = |id, key: &&[u8]| match source == FieldSource::Json && key.contains(&b'\\') {
            true => extend_id(id, &decode(key)),
            false => extend_id(id, key),
        };
        let id = path.iter().fold(first_id(source), add_key);
        let spread = |id: u32| u64::from(id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let entry = self.entries.entry(spread(id), |entry| entry.id == id, |entry| spread(entry.id));
        Some(
            entry
                .or_insert(Entry { id, least: f32::INFINITY, greatest: f32::NEG_INFINITY, has_others: false })
                .into_mut(),
        )
    }

    /// Returns the fields as an index has them.
    pub(super) fn finish(self) -> StoredFields {
        let mut entries = Vec::from_iter(self.entries);
        entries.sort_unstable_by_key(|entry| entry.id);
        StoredFields { unknown: self.unknown, entries }
    }
}

impl Entry {
    /// Adds a value. A backslash in it may begin an escape.
    #[inline]
    pub(crate) fn add(&mut self, value: &[u8]) {
        let unsigned = value.strip_prefix(b"-").or_else(|| value.strip_prefix(b"+")).unwrap_or(value);
        if !matches!(unsigned.first(), Some(b'0'..=b'9' | b'.' | b'\\' | b'i' | b'I')) {
            self.has_others = true;
            return;
        }
        match std::str::from_utf8(value).ok().and_then(|text| text.parse::<f64>().ok()) {
            Some(number) => self.add_numbers(number, number),
            // Escapes and hexadecimal notation can stand for any number.
            None if value.contains(&b'\\') || matches!(unsigned, [b'0', b'x' | b'X', ..]) => {
                self.add_numbers(f64::NEG_INFINITY, f64::INFINITY);
            }
            None => self.has_others = true,
        }
    }

    /// Adds numbers from `least` to `greatest`.
    pub(crate) fn add_numbers(&mut self, least: f64, greatest: f64) {
        self.has_others |= !least.is_finite() || !greatest.is_finite();
        let (low, high) = (least as f32, greatest as f32);
        self.least = self.least.min(if f64::from(low) > least { low.next_down() } else { low });
        self.greatest = self.greatest.max(if f64::from(high) < greatest { high.next_up() } else { high });
    }

    fn has_numbers(&self) -> bool {
        self.least <= self.greatest
    }
}

impl StoredFields {
    /// Whether the block may have a field with such a value. `id` is the result of [`id_of`].
    pub(super) fn may_have(&self, id: u32, field: &Field) -> bool {
        let entry = self.entries.binary_search_by_key(&id, |entry| entry.id).map(|at| &self.entries[at]);
        let overlaps = |entry: &Entry| {
            f64::from(entry.least).max(*field.numbers.start()) <= f64::from(entry.greatest).min(*field.numbers.end())
        };
        self.unknown >> field.source as u8 & 1 == 1
            || entry.is_ok_and(|entry| entry.has_others && field.admits_others || overlaps(entry))
    }

    /// Writes the unknown sources, the number of entries, and for each its id, two flags and its numbers.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.push(self.unknown);
        put_u64(out, self.entries.len() as u64);
        for entry in &self.entries {
            out.extend(entry.id.to_le_bytes());
            out.push(u8::from(entry.has_others) | u8::from(entry.has_numbers()) << 1);
            if entry.has_numbers() {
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
    extend_id(first_id(field.source), field.name.as_bytes())
}

/// Returns the id of the empty name. Ids are FNV-1a hashes of the source and the name.
fn first_id(source: FieldSource) -> u32 {
    extend_id(0x811c_9dc5, &[b'0' + source as u8])
}

fn extend_id(id: u32, name: &[u8]) -> u32 {
    let name = name.iter().filter(|byte| byte.is_ascii_alphanumeric());
    name.fold(id, |id, byte| (id ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// Maximum fields of a block. With more, it may have any field.
const FIELDS_MAX: usize = 384;
