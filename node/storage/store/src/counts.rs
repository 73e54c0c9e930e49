//! The counts of an extent: how many entries have each [stencil](logmesh_base::stencil), and each value of a field. A query that
//! counts words or the values of one field then reads no block.
//!
//! Each tenant with enough rows has its own counts, in the part with the filters. They are a checksum and four
//! [columns](Part). They are optional: if they are missing or damaged, a query reads the blocks.

mod build;
mod merge;

use std::ops::Range;

use logmesh_base::codec;
use logmesh_base::stencil::Letters;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use crate::columns::{Column, ColumnError, Decoder, Encoder};
use crate::header::{BlockEntry, Header};
use crate::sections::Tag;
use crate::tally::{slot_within, times_within};
pub(crate) use build::CountsBuilder;
pub(crate) use merge::Merger;

/// The place of a tenant's counts. The header has it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CountsPlace {
    /// The index of the tenant in the header.
    pub(crate) tenant: u32,
    /// The names of the labels that the rollups lack.
    pub(crate) omitted: Vec<String>,
    /// The bytes within the filters.
    pub(crate) bytes: Range<usize>,
}

/// The verified counts of a tenant.
pub(crate) struct Counts<'a>([Column<'a>; 4]);

/// The columns of [`Counts`].
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Part {
    /// A [`Head`].
    Head,
    /// The stencils, each after its length. A stencil is that of a line after its length, and then the metadata without the
    /// level, with the stencil of each value.
    Stencils,
    /// For each block, its stencils: the number of each, and after their length its cells, each as the gap from the one
    /// before and a count.
    Words,
    /// For each block, its [value counts](logmesh_blocks::CountReader).
    Values,
}

/// Describes the counts of a tenant.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Head {
    /// The canonical labels of the rollups.
    pub(crate) rollups: Vec<Vec<u8>>,
    /// The index of the tenant's first block in the extent.
    pub(crate) first_block: usize,
    /// Its blocks. Those whose repeats may be entries of their own are not counted, nor those without a tally.
    pub(crate) blocks: Vec<Option<CountedBlock>>,
}

/// Describes the counts of a block. They leave out its repeats.
#[derive(Serialize, Deserialize)]
pub(crate) struct CountedBlock {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) lines_bytes: u64,
    /// The number of each of its rollups in the head, and the number of its entries.
    pub(crate) rollups: Vec<(u32, u32)>,
    /// The levels and the other names of its metadata, as in a [tally](crate::tally::Tally).
    pub(crate) levels: Vec<Vec<u8>>,
    pub(crate) other_names: Vec<u8>,
    /// The letters that its stencils have lost. `None` if these are too many, so that one number stands for all.
    pub(crate) lost: Option<Letters>,
    pub(crate) words: Cells,
    pub(crate) values: Cells,
}

/// Divides a block into *cells*, one for each rollup, level and slot of time. They are numbered in this order.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Cells {
    /// The length of a slot. Each border between two is a slot of its own.
    pub(crate) slot_nanos: i64,
    /// The place of the block's counts in their column.
    pub(crate) bytes: Range<usize>,
}

impl CountsPlace {
    /// Returns the place of a tenant's counts, if it has any.
    pub(crate) fn of(header: &Header, tenant: usize) -> Option<Self> {
        let places: Vec<Self> = codec::decode(VERSION, header.sections.get(Tag::Counts)?).ok()?;
        places.into_iter().find(|place| place.tenant as usize == tenant)
    }

    /// Returns the section of the header.
    pub(crate) fn encode(places: &[Self]) -> Vec<u8> {
        codec::encode(VERSION, &places)
    }
}

impl<'a> Counts<'a> {
    /// Returns the stored form of a head and the other columns.
    fn encode(head: &Head, columns: [&[u8]; 3], encoder: &mut Encoder) -> Result<Vec<u8>, ColumnError> {
        let mut stored = Vec::new();
        encoder.put_column(&mut stored, &codec::encode(VERSION, head))?;
        columns.iter().try_for_each(|column| encoder.put_column(&mut stored, column))?;
        Ok([&XxHash3_64::oneshot(&stored).to_le_bytes(), &stored[..]].concat())
    }

    /// Returns `None` if the bytes are damaged.
    pub(crate) fn open(bytes: &'a [u8]) -> Option<Self> {
        let (checksum, mut input) = bytes.split_first_chunk()?;
        (XxHash3_64::oneshot(input) == u64::from_le_bytes(*checksum)).then_some(())?;
        let mut take = || Column::take(&mut input).ok();
        Some(Self([take()?, take()?, take()?, take()?]))
    }

    pub(crate) fn head(&self, decoder: &mut Decoder) -> Option<Head> {
        codec::decode_large(VERSION, &self.expand(Part::Head, decoder)?).ok()
    }

    pub(crate) fn expand(&self, part: Part, decoder: &mut Decoder) -> Option<Vec<u8>> {
        decoder.expand(&self.0[part as usize], COLUMN_BYTES_MAX).ok()
    }
}

impl CountedBlock {
    /// Returns the cells of [`Part::Values`], or else those of [`Part::Words`].
    pub(crate) fn cells(&self, part: Part) -> &Cells {
        if part == Part::Values { &self.values } else { &self.words }
    }

    /// Returns the numbers of the slots of this length, unless the block would have too many cells.
    pub(crate) fn slots(&self, slot_nanos: i64) -> Option<Range<i64>> {
        let slot = |time| (slot_nanos >= SLOT_NANOS[0]).then(|| slot_within(time, slot_nanos));
        let slots = slot(self.first)?..slot(self.last)? + 1;
        let count = usize::try_from(slots.end - slots.start).ok()?;
        (count.checked_mul(self.rollups.len() * self.levels.len())? <= CELLS_MAX).then_some(slots)
    }

    /// Returns times between which all entries of a slot are.
    pub(crate) fn times(&self, slot: i64, slot_nanos: i64) -> (i64, i64) {
        let (first, last) = times_within(slot, slot_nanos).into_inner();
        (first.max(self.first), last.min(self.last))
    }
}

/// Returns whether an extent or a tenant with this many rows gets counts. By default, it needs 1,024. With fewer, they would
/// take a tenth of its space, and its columns are read almost as fast.
pub(crate) fn is_counted(rows: usize, block_bytes: usize) -> bool {
    rows >= block_bytes / (4 << 10)
}

/// Returns whether an extent should be [converted](crate::convert), because it has an old layout or lacks its counts.
pub(crate) fn is_outdated(header: &Header, block_bytes: usize) -> bool {
    let rows = header.blocks.iter().map(BlockEntry::row_count).sum();
    header.layout.is_old() || (header.sections.get(Tag::Counts).is_none() && is_counted(rows, block_bytes))
}

/// The lengths of slots. Each divides the next, and the usual steps of charts that are longer.
const SLOT_NANOS: [i64; 6] = [SECOND, 5 * SECOND, 30 * SECOND, 60 * SECOND, 300 * SECOND, 3_600 * SECOND];
pub(crate) const SECOND: i64 = 1_000_000_000;
/// Maximum cells of a block.
const CELLS_MAX: usize = 1 << 18;
/// Maximum decompressed size of a column. An extent has at most 64 MiB.
const COLUMN_BYTES_MAX: usize = 32 << 20;
const VERSION: u8 = 1;
