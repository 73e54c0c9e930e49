//! Tallies: the number of a block's entries for each stream, half minute and level. They are part of the header, so that a
//! histogram of levels reads no blocks.

use std::collections::HashSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::RandomState;
use logmesh_base::record::{DETECTED_LEVEL, Labels};
use logmesh_base::rows::Counting;
use logmesh_base::varint::{put_bytes, put_u64, take_bytes};

use crate::columns::{ColumnError, take_count, take_u32};

/// The number of a block's entries for each stream, half minute and level. Leaves out repeated rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tally {
    /// The metadata of each level. It contains nothing but the level, and is empty for entries without one.
    pub(crate) levels: Vec<Bytes>,
    /// All other names in the metadata of the block, as metadata with empty values.
    pub(crate) other_names: Vec<u8>,
    /// Sorted by stream and slot.
    pub(crate) cells: Vec<Cell>,
}

/// The entries of a stream with one level in one slot of time (see [`slot_of`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    /// The index of the stream in the block.
    pub(crate) stream: u16,
    /// Counted from the first slot of the block.
    pub(crate) slot: u8,
    /// The index in [`Tally::levels`].
    pub(crate) level: u8,
    pub(crate) count: u32,
}

/// A new tally, with the sizes and levels that were found while counting.
pub(crate) struct Tallied {
    pub(crate) tally: Tally,
    /// The size of the lines in each cell, as varints.
    pub(crate) sizes: Vec<u8>,
    /// The index of the level of each distinct metadata.
    pub(crate) level_of: Vec<usize>,
}

impl Tally {
    /// Counts the rows of a block, except the `repeated` ones. `streams` has the rows of each stream, and `first` is the first
    /// time of the block. Returns `None` if it has too many streams, levels or names.
    pub(crate) fn of(
        rows: &logmesh_blocks::Rows<'_>,
        streams: impl Iterator<Item = Range<usize>>,
        repeated: &[u32],
        first: i64,
    ) -> Option<Tallied> {
        let mut tally = Self { levels: Vec::new(), other_names: Vec::new(), cells: Vec::new() };
        let level_of = tally.add_metadata(if rows.metadata.is_empty() { &[&[]] } else { rows.metadata })?;
        let mut repeated = repeated.iter().map(|row| *row as usize).peekable();
        let mut sizes = Vec::new();
        for (stream, mut rest) in streams.enumerate() {
            while !rest.is_empty() {
                let slot = slot_of(rows.timestamps[rest.start]);
                let len = rows.timestamps[rest.clone()].partition_point(|time| slot_of(*time) == slot);
                let mut counts = [(0, 0); LEVELS_MAX];
                for row in rest.by_ref().take(len).filter(|row| repeated.next_if_eq(row).is_none()) {
                    let (count, bytes) = &mut counts[level_of[rows.metadata_at.get(row).map_or(0, |at| *at as usize)]];
                    *count += 1;
                    *bytes += rows.ends[row] - row.checked_sub(1).map_or(0, |before| rows.ends[before]);
                }
                let (stream, slot) = (stream.try_into().ok()?, (slot - slot_of(first)).try_into().ok()?);
                for (level, (count, bytes)) in (0..).zip(counts).filter(|(_, (count, _))| *count > 0) {
                    tally.cells.push(Cell { stream, slot, level, count });
                    put_u64(&mut sizes, u64::from(bytes));
                }
            }
        }
        Some(Tallied { tally, sizes, level_of })
    }

    /// Whether reading the tally of a block with this many rows saves time.
    pub(crate) fn is_small(&self, row_count: usize) -> bool {
        self.cells.len() * ROWS_PER_CELL_MIN <= row_count
    }

    /// Collects the levels and the other names. Returns the level of each metadata, or `None` if there are too many.
    fn add_metadata(&mut self, distinct: &[&[u8]]) -> Option<Vec<usize>> {
        let (mut level_of, mut names, mut level) =
            (Vec::with_capacity(distinct.len()), HashSet::<_, RandomState>::default(), Vec::new());
        for metadata in distinct {
            level.clear();
            // Each row may have other metadata, so this loop does not allocate or decode text.
            let rest = &mut &metadata[..];
            while let (Ok(name), Ok(value)) = (take_bytes(rest), take_bytes(rest)) {
                if name == DETECTED_LEVEL.as_bytes() {
                    [name, value].iter().for_each(|text| put_bytes(&mut level, text));
                } else if names.insert(name) {
                    [name, &[]].iter().for_each(|text| put_bytes(&mut self.other_names, text));
                }
            }
            level_of.push(self.levels.iter().position(|known| *known == level).unwrap_or_else(|| {
                self.levels.push(Bytes::copy_from_slice(&level));
                self.levels.len() - 1
            }));
            if self.levels.len() > LEVELS_MAX || level.len().max(self.other_names.len()) > METADATA_BYTES_MAX {
                return None;
            }
        }
        Some(level_of)
    }

    /// Writes a tally, or that there is none.
    pub(crate) fn put(tally: Option<&Self>, out: &mut Vec<u8>) {
        let Some(tally) = tally else { return put_u64(out, 0) };
        put_u64(out, tally.levels.len() as u64);
        tally.levels.iter().for_each(|level| put_bytes(out, level));
        put_bytes(out, &tally.other_names);
        put_u64(out, tally.cells.len() as u64);
        let mut stream = 0;
        for cell in &tally.cells {
            put_u64(out, u64::from(cell.stream - stream));
            out.extend([cell.slot, cell.level]);
            put_u64(out, u64::from(cell.count));
            stream = cell.stream;
        }
    }

    /// Takes the tally of a block with `stream_count` streams.
    pub(crate) fn take(input: &mut &[u8], stream_count: usize) -> Result<Option<Self>, ColumnError> {
        let levels = (0..take_count(input)?).map(|_| take_bytes(input).map(Bytes::copy_from_slice));
        let levels: Vec<Bytes> = levels.collect::<Result<_, _>>()?;
        if levels.is_empty() {
            return Ok(None);
        }
        let other_names = take_bytes(input)?.to_vec();
        let (count, mut stream) = (take_count(input)?, 0u16);
        let mut cells = Vec::with_capacity(count);
        for _ in 0..count {
            stream = take_u32(input)?.saturating_add(stream.into()).try_into().map_err(|_| ColumnError::Index)?;
            let (&[slot, level], rest) = input.split_first_chunk().ok_or(ColumnError::Length)?;
            *input = rest;
            if usize::from(stream) >= stream_count || usize::from(level) >= levels.len() {
                return Err(ColumnError::Index);
            }
            cells.push(Cell { stream, slot, level, count: take_u32(input)? });
        }
        Ok(Some(Self { levels, other_names, cells }))
    }
}

impl Cell {
    /// Returns the times in the cell's slot. `first` is the first time of the block.
    pub(crate) fn times(&self, first: i64) -> RangeInclusive<i64> {
        times_of(slot_of(first) + i64::from(self.slot))
    }
}

/// Returns the times in a slot.
pub(crate) fn times_of(slot: i64) -> RangeInclusive<i64> {
    times_within(slot, HALF_MINUTE)
}

/// Like [`times_of`], for slots of any length.
pub(crate) fn times_within(slot: i64, nanos: i64) -> RangeInclusive<i64> {
    let border = i128::from(slot.div_euclid(2)) * i128::from(nanos);
    let at = |offset: i64| (border + i128::from(offset)).clamp(i64::MIN.into(), i64::MAX.into()) as i64;
    if slot % 2 == 0 { at(0)..=at(0) } else { at(1)..=at(nanos - 1) }
}

/// Returns whether a query needs the levels of some entries, given their `streams`, and their levels and other names of metadata as
/// in a [`Tally`]. Returns `None` if it needs other metadata.
pub(crate) fn needs_levels<'a>(
    counting: &dyn Counting,
    metadata: Option<(&[impl AsRef<[u8]>], &[u8])>,
    streams: impl IntoIterator<Item = &'a Arc<Labels>>,
) -> Option<bool> {
    let reads_others = metadata.is_none_or(|(_, other_names)| counting.reads_metadata(other_names));
    let reads_any = reads_others || metadata.iter().flat_map(|it| it.0).any(|it| counting.reads_metadata(it.as_ref()));
    let is_needed = reads_any && !streams.into_iter().all(|labels| counting.is_settled(labels));
    (!(is_needed && reads_others)).then_some(is_needed)
}

/// Returns the number of a time's slot. Each half minute is a slot. So is each border between two of them, because ranges
/// in LogQL include their end, and the bars of the page include their start.
pub(crate) fn slot_of(time: i64) -> i64 {
    slot_within(time, HALF_MINUTE)
}

/// Like [`slot_of`], for slots of any length from a second on.
#[inline]
pub(crate) fn slot_within(time: i64, nanos: i64) -> i64 {
    2 * time.div_euclid(nanos) + i64::from(time % nanos != 0)
}

/// The width of a bar when the page shows one hour.
pub(crate) const HALF_MINUTE: i64 = 30_000_000_000;
/// Maximum levels in a tally. Nodes detect eight, but clients can send others.
const LEVELS_MAX: usize = 16;
/// Maximum size of a level, and of the other names.
const METADATA_BYTES_MAX: usize = 1 << 10;
/// With fewer rows for each cell, reading the block takes about as long as reading its tally. A guess.
const ROWS_PER_CELL_MIN: usize = 8;
