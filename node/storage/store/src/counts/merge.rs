//! Adds up the counts of several extents. The result has their format, with a single block, so a scan reads it like theirs.

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::RandomState;
use logmesh_base::stencil::Letters;
use logmesh_base::varint::{pairs, put_bytes, put_u64, take_bytes};
use logmesh_blocks::{CellCount, CountedValue, decode_counts, encode_counts, join_values, split_values};

use super::{Cells, CountedBlock, Counts, Head, Part};
use crate::columns::{Decoder, Encoder, take_u32};
use crate::numbers::Numbers;
use crate::rollups::joined;
use crate::tally::slot_within;

/// The sums of the words, or of the values, of some extents.
pub(crate) struct Merger<'a> {
    part: Part,
    slot_nanos: i64,
    /// The names of all labels that the rollups of any extent lack.
    omitted: &'a [String],
    /// The first and the last time.
    times: (i64, i64),
    lines_bytes: u64,
    rollups: Numbers,
    /// The number of entries of each rollup.
    sizes: Vec<u32>,
    levels: Numbers,
    other_names: BTreeSet<Vec<u8>>,
    lost: Letters,
    shapes: Numbers,
    /// The things that are counted: stencils, or values after the numbers of their shape and their column.
    keys: Numbers,
    /// The entries of each key and cell.
    counts: HashMap<(u32, Cell), u32, RandomState>,
    /// The decompressed size of the columns that were added.
    source_bytes: usize,
}

/// A rollup, a level and a slot.
type Cell = (u32, u32, i64);

impl<'a> Merger<'a> {
    /// `part` is [`Part::Words`] or [`Part::Values`].
    pub(crate) fn new(part: Part, slot_nanos: i64, omitted: &'a [String]) -> Self {
        let (lines_bytes, rollups, sizes, levels, other_names, lost, shapes, keys, counts, source_bytes) =
            Default::default();
        let times = (i64::MAX, i64::MIN);
        Self {
            part,
            slot_nanos,
            omitted,
            times,
            lines_bytes,
            rollups,
            sizes,
            levels,
            other_names,
            lost,
            shapes,
            keys,
            counts,
            source_bytes,
        }
    }

    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        self.keys.size_bytes + self.shapes.size_bytes + 2 * self.counts.len() * size_of::<((u32, Cell), u32)>()
    }

    /// Adds an extent, and returns the number of its blocks. Adds nothing and returns 0 if a block lacks its counts, or if its
    /// slots are too long. After `None`, the sums are wrong.
    pub(crate) fn add(&mut self, counts: &Counts<'_>, decoder: &mut Decoder) -> Option<usize> {
        let head = counts.head(decoder)?;
        let blocks = head.blocks.iter().map(|block| block.as_ref().and_then(|it| Some((it, self.slots_of(it)?))));
        let Some(blocks) = blocks.collect::<Option<Vec<_>>>() else { return Some(0) };
        let column = counts.expand(self.part, decoder)?;
        let stencils = if self.part == Part::Words { counts.expand(Part::Stencils, decoder)? } else { Vec::new() };
        self.source_bytes += column.len() + stencils.len();
        let input = &mut &stencils[..];
        let stencils = Vec::from_iter(std::iter::from_fn(|| Some(self.keys.of(take_bytes(input).ok()?))));
        let rollups = Vec::from_iter(head.rollups.iter().map(|labels| self.rollup(labels)));
        for (block, slots) in &blocks {
            let (series, mut list) = (self.add_block(block, &rollups)?, Vec::new());
            for (key, stored) in self.lists(column.get(block.cells(self.part).bytes.clone())?, &stencils)? {
                decode_counts(stored, &mut list).ok()?;
                let cell_of = |it: &CellCount| {
                    series
                        .get(it.cell / slots.len())
                        .map(|(rollup, level)| (*rollup, *level, slots[it.cell % slots.len()]))
                };
                for same in list.chunk_by(|one, other| cell_of(one) == cell_of(other)) {
                    let sum = self.counts.entry((key, cell_of(&same[0])?)).or_default();
                    *sum = same.iter().try_fold(*sum, |sum, it| sum.checked_add(it.count))?;
                }
            }
        }
        Some(blocks.len())
    }

    /// Returns the stored form, unless it would be read little faster than the counts of the extents.
    pub(crate) fn finish(self, encoder: &mut Encoder) -> Option<Vec<u8>> {
        let Self { part, slot_nanos, times: (first, last), lines_bytes, .. } = self;
        let (levels, other_names) = (self.levels.into_texts(), Vec::from_iter(self.other_names).concat());
        let (rollups, lost, (words, values)) = ((0..).zip(self.sizes).collect(), Some(self.lost), Default::default());
        let mut block = CountedBlock { first, last, lines_bytes, rollups, levels, other_names, lost, words, values };
        let (slots, mut counts, keys) = (block.slots(slot_nanos)?, Vec::from_iter(self.counts), self.keys.into_texts());
        counts.sort_unstable();
        let lists = counts.chunk_by(|((one, _), _), ((other, _), _)| one == other).map(|own| {
            let (mut list, width) = (Vec::new(), (slots.end - slots.start) as usize);
            let numbered = own.iter().map(|((_, (rollup, level, slot)), count)| {
                let series = *rollup as usize * block.levels.len() + *level as usize;
                CellCount { cell: series * width + (slot - slots.start) as usize, count: *count }
            });
            encode_counts(numbered, &mut list);
            (own[0].0.0, list)
        });
        let (lists, [mut stencils, mut words, mut values]) = (Vec::from_iter(lists), [const { Vec::new() }; 3]);
        if part == Part::Values {
            values = value_column(&self.shapes.into_texts(), &keys, &lists)?;
            block.values = Cells { slot_nanos, bytes: 0..values.len() };
        } else {
            keys.iter().for_each(|stencil| put_bytes(&mut stencils, stencil));
            for (number, list) in &lists {
                put_u64(&mut words, u64::from(*number));
                put_bytes(&mut words, list);
            }
            block.words = Cells { slot_nanos, bytes: 0..words.len() };
        }
        (GAIN_MIN * (stencils.len() + words.len() + values.len()) < self.source_bytes).then_some(())?;
        let head = Head { rollups: self.rollups.into_texts(), first_block: 0, blocks: vec![Some(block)] };
        Counts::encode(&head, [&stencils, &words, &values], encoder).ok()
    }

    /// Returns the merged slot of each slot of a block, unless one spans several.
    fn slots_of(&self, block: &CountedBlock) -> Option<Vec<i64>> {
        (block.first <= block.last && (self.part == Part::Values || block.lost.is_some())).then_some(())?;
        let own_nanos = block.cells(self.part).slot_nanos;
        let merged = |slot| {
            let (first, last) = block.times(slot, own_nanos);
            Some(slot_within(first, self.slot_nanos)).filter(|it| *it == slot_within(last, self.slot_nanos))
        };
        block.slots(own_nanos)?.map(merged).collect()
    }

    fn rollup(&mut self, labels: &[u8]) -> u32 {
        let kept = pairs(labels).filter(|(name, _)| self.omitted.iter().all(|it| it.as_bytes() != *name));
        let number = self.rollups.of(&joined(kept));
        self.sizes.resize(self.sizes.len().max(number as usize + 1), 0);
        number
    }

    /// Adds the description of a block. Returns the merged rollup and level of its series, in the order of its cells.
    fn add_block(&mut self, block: &CountedBlock, rollups: &[u32]) -> Option<Vec<(u32, u32)>> {
        self.times = (self.times.0.min(block.first), self.times.1.max(block.last));
        self.lines_bytes = self.lines_bytes.checked_add(block.lines_bytes)?;
        self.lost = self.lost.union(block.lost.unwrap_or_default());
        self.other_names.extend(pairs(&block.other_names).map(|pair| joined([pair])));
        let (levels, mut series) = (Vec::from_iter(block.levels.iter().map(|level| self.levels.of(level))), Vec::new());
        for (at, count) in &block.rollups {
            let rollup = *rollups.get(*at as usize)?;
            self.sizes[rollup as usize] = self.sizes[rollup as usize].checked_add(*count)?;
            series.extend(levels.iter().map(|level| (rollup, *level)));
        }
        Some(series)
    }

    /// Returns the keys in the counts of a block, each with its stored cells. `stencils` has the key of each stencil.
    fn lists<'b>(&mut self, mut bytes: &'b [u8], stencils: &[u32]) -> Option<Vec<(u32, &'b [u8])>> {
        let mut lists = Vec::new();
        while self.part == Part::Words && !bytes.is_empty() {
            lists.push((*stencils.get(take_u32(&mut bytes).ok()? as usize)?, take_bytes(&mut bytes).ok()?));
        }
        for of_shape in split_values(bytes).ok()?.chunk_by(|one, other| std::ptr::eq(one.shape, other.shape)) {
            let shape = self.shapes.of(of_shape[0].shape).to_be_bytes();
            let key = |it: &CountedValue<'_>| [&shape, &it.column.to_be_bytes(), it.value].concat();
            lists.extend(of_shape.iter().map(|it| (self.keys.of(&key(it)), it.counts)));
        }
        Some(lists)
    }
}

/// Returns the value counts with these lists, each of which has the index of its key.
fn value_column(shapes: &[Vec<u8>], keys: &[Vec<u8>], lists: &[(u32, Vec<u8>)]) -> Option<Vec<u8>> {
    let mut lists = Vec::from_iter(lists.iter().map(|(key, counts)| (&keys[*key as usize], counts)));
    lists.sort_unstable();
    let values = lists.into_iter().map(|(key, counts)| {
        let (shape, rest) = key.split_first_chunk()?;
        let (column, value) = rest.split_first_chunk()?;
        let (shape, column) = (&shapes[u32::from_be_bytes(*shape) as usize], u32::from_be_bytes(*column));
        Some(CountedValue { shape, column, value, counts })
    });
    Some(join_values(&values.collect::<Option<Vec<_>>>()?))
}

/// The factor by which merged counts must be smaller than their sources.
const GAIN_MIN: usize = 2;
