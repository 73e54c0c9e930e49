//! The footer of an object: which extents it has, and where. A reader needs only the object's last bytes for it.

use std::ops::Range;

use logmesh_base::segment::{ExtentId, SegmentId};
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_base::varint::{put_i64, put_u64, take_i64, take_u64};
use serde::{Deserialize, Serialize};

use crate::columns::{ColumnError, take_u32};
use crate::header::take_array;
use crate::ledger::encoded_bytes;
use crate::object::name::last_window;
use crate::object::{BYTES_MAX, EXTENTS_MAX, INDEXED_VERSION, MAGIC, Name, ObjectError};

/// The list of the extents of an object. It is never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Footer {
    entries: Vec<Entry>,
    pub(super) has_index: bool,
}

/// An extent in an object. The ranges are positions in the object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The segment and the range of batches.
    pub id: ExtentId,
    /// The digest of the header, which verifies the whole extent. An erasure changes it.
    pub digest: [u8; 32],
    /// The time of the earliest record. Later than `last` if there are no records.
    pub first: Timestamp,
    /// The time of the latest record.
    pub last: Timestamp,
    /// The size of the batches in canonical form.
    pub raw_bytes: u64,
    /// The row order, the blocks and the filters.
    pub parts: Range<u64>,
    /// The ledger entries of the batches.
    pub ledger: Range<u64>,
    /// The header.
    pub header: Range<u64>,
}

impl Footer {
    /// The number of last bytes that [`Footer::length`] needs: the length of the entries, their hash, and the magic bytes.
    pub const TRAILER_BYTES: usize = 4 + 32 + MAGIC.len();

    /// Returns how many last bytes of an object [`Footer::decode`] needs, at most about 2 MB. `tail` has at least the last
    /// [`Footer::TRAILER_BYTES`].
    pub fn length(tail: &[u8]) -> Result<usize, ObjectError> {
        let trailer = tail.last_chunk::<{ Self::TRAILER_BYTES }>().ok_or(ObjectError::Cut)?;
        let [a, b, c, d, .., version] = *trailer;
        if !trailer[..Self::TRAILER_BYTES - 1].ends_with(&MAGIC[..MAGIC.len() - 1]) {
            return Err(ObjectError::Cut);
        }
        if !trailer.ends_with(&MAGIC) && version != INDEXED_VERSION {
            return Err(ObjectError::Version(version));
        }
        let length = u32::from_le_bytes([a, b, c, d]) as usize;
        if length > (EXTENTS_MAX + 1) * ENTRY_BYTES_MAX {
            Err(ObjectError::Damaged)
        } else {
            Ok(length + trailer.len())
        }
    }

    /// Decodes the footer from the last bytes of the object `name`, which has `object_bytes` in all. Verifies the footer, but
    /// not the hash in the name.
    pub fn decode(name: &Name, tail: &[u8], object_bytes: u64) -> Result<Self, ObjectError> {
        let footer = Self::read(tail, object_bytes)?;
        if footer.name(name.hash) == *name { Ok(footer) } else { Err(ObjectError::Misnamed) }
    }

    /// Returns the extents in the order in which they were added. They can overlap.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.entries[..])
    }

    pub(super) fn read(tail: &[u8], object_bytes: u64) -> Result<Self, ObjectError> {
        let length = Self::length(tail)?;
        if object_bytes > BYTES_MAX {
            return Err(ObjectError::TooLarge);
        }
        let footer = &tail[tail.len().checked_sub(length).ok_or(ObjectError::Damaged)?..];
        let (mut input, trailer) = footer.split_at(length - Self::TRAILER_BYTES);
        if blake3::hash(input) != trailer[4..36] {
            return Err(ObjectError::Damaged);
        }
        let (has_index, mut entries) = (trailer.ends_with(&[INDEXED_VERSION]), Vec::<Entry>::new());
        let index_bytes = if has_index { take_u32(&mut input)? } else { 0 };
        while !input.is_empty() {
            let entry = Entry::take(&mut input)?;
            check_next(&entries, &entry.id)?;
            entries.push(entry);
        }
        let end = place(&mut entries, has_index) + u64::from(index_bytes) + length as u64;
        if entries.is_empty() || end != object_bytes {
            return Err(ObjectError::Damaged);
        }
        entries.shrink_to_fit();
        Ok(Self { entries, has_index })
    }

    /// Returns the name of the object with this footer and hash.
    pub(super) fn name(&self, hash: [u8; 32]) -> Name {
        let segment = self.entries[0].id.segment;
        let origin = Some(segment.origin()).filter(|it| self.entries.iter().all(|e| e.id.segment.origin() == *it));
        Name { class: segment.class(), window: segment.window, origin, hash }
    }
}

impl Entry {
    /// Whether the extent may have records in `range`.
    pub fn overlaps(&self, range: &TimeRange) -> bool {
        self.first <= self.last && range.overlaps(self.first, self.last)
    }

    /// Returns the size of the extent in its object, without this entry.
    pub fn stored_bytes(&self) -> u64 {
        [&self.parts, &self.ledger, &self.header].iter().map(|range| range.end - range.start).sum()
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.segment.to_bytes());
        out.extend_from_slice(&self.digest);
        let lengths = [&self.parts, &self.header].map(|range| range.end - range.start);
        let numbers = [self.id.from.into(), self.id.to.into(), self.raw_bytes, lengths[0], lengths[1]];
        numbers.into_iter().for_each(|number| put_u64(out, number));
        put_i64(out, self.first.as_nanos());
        put_i64(out, self.last.as_nanos().wrapping_sub(self.first.as_nanos()));
    }

    /// Decodes an entry. Its ranges begin at 0 until [`place`] moves them.
    fn take(input: &mut &[u8]) -> Result<Self, ColumnError> {
        let (segment, digest) = (SegmentId::from_bytes(take_array(input)?), *take_array(input)?);
        let id = ExtentId { segment, from: take_u32(input)?, to: take_u32(input)? };
        let batches = id.to.checked_sub(id.from).filter(|batches| *batches > 0).ok_or(ColumnError::Index)?;
        let raw_bytes = take_u64(input)?;
        let (parts, header) = (0..take_u32(input)?.into(), 0..take_u32(input)?.into());
        let first = take_i64(input)?;
        let (first, last) = (Timestamp::from_nanos(first), Timestamp::from_nanos(first.wrapping_add(take_i64(input)?)));
        Ok(Self { id, digest, first, last, raw_bytes, parts, ledger: 0..encoded_bytes(batches), header })
    }
}

/// Checks that an extent can follow `entries` in an object.
pub(super) fn check_next(entries: &[Entry], id: &ExtentId) -> Result<(), ObjectError> {
    let key = |id: &ExtentId| (id.segment.window, id.segment.class());
    if id.segment.window > last_window() || entries.first().is_some_and(|first| key(&first.id) != key(id)) {
        return Err(ObjectError::Mixed);
    }
    if entries.len() < EXTENTS_MAX { Ok(()) } else { Err(ObjectError::TooLarge) }
}

/// Appends the footer for `entries` to all other bytes of an object.
pub(super) fn append(out: &mut Vec<u8>, entries: &[Entry], index_bytes: Option<usize>) {
    let start = out.len();
    index_bytes.into_iter().for_each(|bytes| put_u64(out, bytes as u64));
    entries.iter().for_each(|entry| entry.put(out));
    let (length, hash) = (out.len() - start, blake3::hash(&out[start..]));
    out.extend_from_slice(&u32::try_from(length).expect("the entries are limited").to_le_bytes());
    out.extend_from_slice(hash.as_bytes());
    let [magic @ .., version] = MAGIC;
    out.extend(magic);
    out.push(if index_bytes.is_some() { INDEXED_VERSION } else { version });
}

/// Moves the ranges of `entries` to their positions in the object. Returns the position of the index, or else of the footer.
fn place(entries: &mut [Entry], has_index: bool) -> u64 {
    let mut end = MAGIC.len() as u64;
    let regions: [fn(&mut Entry) -> &mut Range<u64>; 3] =
        [|it| &mut it.parts, |it| &mut it.ledger, |it| &mut it.header];
    for (region, gap) in regions.into_iter().zip([0, 0, if has_index { POINTER_BYTES as u64 } else { 0 }]) {
        for range in entries.iter_mut().map(region) {
            *range = end..end + range.end;
            end = range.end + gap;
        }
    }
    end
}

/// Maximum size of an encoded entry.
pub(super) const ENTRY_BYTES_MAX: usize = SegmentId::BYTES + 32 + 4 * 5 + 3 * 10;
/// Size of the position of the index after each header. Scans know only entries, and not the end of their object.
pub(super) const POINTER_BYTES: usize = 16;
