//! Counts the blocks of one tenant while an extent is sealed.

use std::collections::{BTreeMap, HashSet};

use foldhash::fast::RandomState;
use logmesh_base::record::DETECTED_LEVEL;
use logmesh_base::stencil::{Letters, push_stencil};
use logmesh_base::varint::{pairs, put_bytes, put_u64};
use logmesh_blocks::{CellCount, Rows, encode_counts};

use super::{Cells, CountedBlock, Counts, CountsPlace, Head, SLOT_NANOS};
use crate::columns::{ColumnError, Encoder};
use crate::header::BlockEntry;
use crate::numbers::Numbers;
use crate::rollups::{NAMES_MAX, STREAMS_PER_ROLLUP, kept_names, rollup_of};
use crate::searchable::{self, EncodedBlock};
use crate::sort_rows::TenantRows;
use crate::tally::{slot_within, times_within};

/// The counts of a tenant's blocks so far.
#[derive(Default)]
pub(crate) struct CountsBuilder {
    head: Head,
    omitted: Vec<String>,
    /// The number of each stream's rollup.
    rollup_of: Vec<u32>,
    /// The number of each stencil.
    numbers: Numbers,
    /// The size that further stencils may have.
    spare_bytes: usize,
    stencils: Vec<u8>,
    words: Vec<u8>,
    values: Vec<u8>,
}

/// A row that is no repeat.
struct Entry {
    row: usize,
    /// Its rollup and its level, numbered like cells.
    series: u32,
}

impl CountsBuilder {
    /// Returns `None` if the tenant has too many names of labels.
    pub(crate) fn new(rows: &TenantRows<'_>, first_block: usize) -> Option<Self> {
        let mut names = BTreeMap::<&str, HashSet<&[u8], RandomState>>::new();
        for (name, value) in rows.streams.iter().copied().flat_map(pairs) {
            names.entry(str::from_utf8(name).ok()?).or_default().insert(value);
        }
        (names.len() <= NAMES_MAX).then_some(())?;
        let affordable = (rows.streams.len() / STREAMS_PER_ROLLUP).max(rows.rows.len() / ROWS_PER_ROLLUP);
        let values = names.iter().map(|(name, values)| (*name, values.len()));
        let kept = kept_names(&rows.streams, values, affordable.max(ROLLUPS_FREE));
        let mut rollups = Numbers::default();
        let rollup_of = Vec::from_iter(rows.streams.iter().map(|labels| rollups.of(&rollup_of(labels, &kept))));
        let head = Head { first_block, rollups: rollups.into_texts(), blocks: Vec::new() };
        let omitted = names.into_keys().filter(|name| !kept.contains(name)).map(str::to_owned).collect();
        let text_bytes: usize = rows.rows.iter().map(|row| row.line.len() + row.metadata.len()).sum();
        let spare_bytes = (text_bytes / TEXT_PER_STENCIL_BYTE).max(STENCIL_BYTES_FREE);
        Some(Self { head, omitted, rollup_of, spare_bytes, ..Self::default() })
    }

    /// Adds the next block.
    pub(crate) fn add(
        &mut self,
        rows: &Rows<'_>,
        entry: &BlockEntry,
        encoded: &EncodedBlock,
    ) -> Result<(), ColumnError> {
        let is_exact = entry.repeated.is_empty() || entry.has_identical_repeats;
        let counted = if is_exact { self.count(rows, entry, encoded)? } else { None };
        self.head.blocks.push(counted);
        Ok(())
    }

    /// Appends the counts to the filters of their extent, and returns their place.
    pub(crate) fn finish(
        self,
        tenant: u32,
        encoder: &mut Encoder,
        filters: &mut Vec<u8>,
    ) -> Result<CountsPlace, ColumnError> {
        let start = filters.len();
        filters.extend(Counts::encode(&self.head, [&self.stencils, &self.words, &self.values], encoder)?);
        Ok(CountsPlace { tenant, omitted: self.omitted, bytes: start..filters.len() })
    }

    fn count(
        &mut self,
        rows: &Rows<'_>,
        entry: &BlockEntry,
        encoded: &EncodedBlock,
    ) -> Result<Option<CountedBlock>, ColumnError> {
        let Some(tallied) = &encoded.tallied else { return Ok(None) };
        let (tally, selected) = (&tallied.tally, searchable::unrepeated_rows(entry));
        let (mut rollups, mut entries) = (Vec::new(), Vec::with_capacity(rows.timestamps.len()));
        for (own, number) in entry.stream_ranges().zip(&self.rollup_of[entry.streams()]) {
            let at = rollups.iter().rposition(|(known, _)| known == number).unwrap_or(rollups.len());
            rollups.extend((at == rollups.len()).then_some((*number, 0)));
            let places = selected.places(&own);
            rollups[at].1 += places.len() as u32;
            entries.extend(places.map(|place| selected.row(place) as usize).map(|row| {
                let level = tallied.level_of[rows.metadata_at.get(row).map_or(0, |at| *at as usize)];
                Entry { row, series: (at * tally.levels.len() + level) as u32 }
            }));
        }
        let (first, last, lines_bytes) = (entry.first, entry.last, entry.lines_bytes.into());
        let (levels, other_names) = (tally.levels.iter().map(|it| it.to_vec()).collect(), tally.other_names.clone());
        let (lost, words, values) = Default::default();
        let mut block = CountedBlock { first, last, lines_bytes, rollups, levels, other_names, lost, words, values };
        let Some((slot_nanos, cells)) = cells_of(&block, (rows, &entries), ROWS_PER_WORD_CELL) else { return Ok(None) };
        let (stencils, start) = (self.stencils_of(rows, &entries), self.words.len());
        put_words(stencils.as_ref().map(|(numbers, _)| &numbers[..]), &cells, &mut self.words);
        (block.lost, block.words) =
            (stencils.map(|(_, lost)| lost), Cells { slot_nanos, bytes: start..self.words.len() });
        if let Some((slot_nanos, cells)) = cells_of(&block, (rows, &entries), ROWS_PER_VALUE_CELL) {
            let (start, bytes) = (self.values.len(), &encoded.bytes[..]);
            self.values.extend(searchable::open(&bytes, entry)?.value_counts(&selected, &cells)?);
            block.values = Cells { slot_nanos, bytes: start..self.values.len() };
        }
        Ok(Some(block))
    }

    /// Returns the number of each entry's stencil, and the lost letters. Returns `None`, and keeps no stencil, if the new ones
    /// would be searched little faster than the block.
    fn stencils_of(&mut self, rows: &Rows<'_>, entries: &[Entry]) -> Option<(Vec<u32>, Letters)> {
        let (known, start, mut lost) = (self.numbers.next(), self.stencils.len(), Letters::default());
        let metadata = Vec::from_iter(rows.metadata.iter().map(|metadata| metadata_stencil(metadata, &mut lost)));
        let text_bytes = rows.text.len() + rows.metadata.iter().map(|metadata| metadata.len()).sum::<usize>();
        let end = start + self.spare_bytes.min(text_bytes / TEXT_PER_STENCIL_BYTE + STENCIL_BYTES_FREE);
        let (mut line, mut stencil, mut numbers) = (Vec::new(), Vec::new(), Vec::with_capacity(entries.len()));
        for Entry { row, .. } in entries {
            let text = row.checked_sub(1).map_or(0, |before| rows.ends[before] as usize)..rows.ends[*row] as usize;
            line.clear();
            push_stencil(&rows.text[text], &mut line, &mut lost);
            stencil.clear();
            put_bytes(&mut stencil, &line);
            stencil.extend(rows.metadata_at.get(*row).map_or(&[][..], |at| &metadata[*at as usize]));
            let (next, number) = (self.numbers.next(), self.numbers.of(&stencil));
            if number == next {
                put_bytes(&mut self.stencils, &stencil);
            }
            numbers.push(number);
            if self.stencils.len() > end {
                self.stencils.truncate(start);
                self.numbers.truncate(known);
                return None;
            }
        }
        self.spare_bytes -= self.stencils.len() - start;
        Some((numbers, lost))
    }
}

/// Returns the shortest slots in which a rollup has this many entries on average, and the cell of each entry.
fn cells_of(
    block: &CountedBlock,
    (rows, entries): (&Rows<'_>, &[Entry]),
    entries_min: usize,
) -> Option<(i64, Vec<u32>)> {
    let fits = |nanos: &i64| {
        let spans = (block.last.abs_diff(block.first) / nanos.unsigned_abs()) as usize + 1;
        spans.saturating_mul(block.rollups.len() * entries_min) <= entries.len()
    };
    let slot_nanos = SLOT_NANOS.into_iter().find(fits).unwrap_or(SLOT_NANOS[SLOT_NANOS.len() - 1]);
    let (slots, mut slot, mut times) = (block.slots(slot_nanos)?, 0, None::<std::ops::RangeInclusive<i64>>);
    let cells = entries.iter().map(|Entry { row, series }| {
        let time = rows.timestamps[*row];
        if !times.as_ref().is_some_and(|times| times.contains(&time)) {
            slot = slot_within(time, slot_nanos);
            times = Some(times_within(slot, slot_nanos));
        }
        series * (slots.end - slots.start) as u32 + (slot - slots.start) as u32
    });
    Some((slot_nanos, cells.collect()))
}

/// Appends the counts of each stencil. Without `stencils`, all entries have the number 0.
fn put_words(stencils: Option<&[u32]>, cells: &[u32], out: &mut Vec<u8>) {
    let key = |(at, cell): (usize, &u32)| u64::from(stencils.map_or(0, |numbers| numbers[at])) << 32 | u64::from(*cell);
    let (mut keys, mut list) = (Vec::from_iter(cells.iter().enumerate().map(key)), Vec::new());
    keys.sort_unstable();
    for of_stencil in keys.chunk_by(|one, other| one >> 32 == other >> 32) {
        let cells = of_stencil.chunk_by(|one, other| one == other);
        encode_counts(
            cells.map(|same| CellCount { cell: same[0] as u32 as usize, count: same.len() as u32 }),
            &mut list,
        );
        put_u64(out, of_stencil[0] >> 32);
        put_bytes(out, &list);
    }
}

fn metadata_stencil(metadata: &[u8], lost: &mut Letters) -> Vec<u8> {
    let (mut out, mut stencil) = (Vec::new(), Vec::new());
    for (name, value) in pairs(metadata).filter(|(name, _)| *name != DETECTED_LEVEL.as_bytes()) {
        stencil.clear();
        push_stencil(value, &mut stencil, lost);
        [name, &stencil].iter().for_each(|text| put_bytes(&mut out, text));
    }
    out
}

/// Number of rollups that any tenant may have. With fewer streams, each is counted on its own.
const ROLLUPS_FREE: usize = 128;
/// A tenant may also have a rollup for this many rows.
const ROWS_PER_ROLLUP: usize = 1 << 10;
/// Minimum entries of a rollup in a slot, on average. An entry is in the counts of one stencil, but of several fields.
const ROWS_PER_WORD_CELL: usize = 4;
const ROWS_PER_VALUE_CELL: usize = 128;
/// Minimum bytes of text for each byte of stencils.
const TEXT_PER_STENCIL_BYTE: usize = 6;
/// Size that the stencils of any tenant may have, and that any block may add beyond its share.
const STENCIL_BYTES_FREE: usize = 64 << 10;
