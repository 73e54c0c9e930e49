//! Compares the blocks of a period that overlap in time, so that its index marks only the times with equal entries. Behind a
//! load balancer, all blocks overlap. Times that cannot be compared keep their marks.

use std::hash::BuildHasher;

use foldhash::quality::RandomState;
use logmesh_blocks::{Block, BlockError, RowSet};

use super::{Builder, Tenant};
use crate::catalog::Times;
use crate::cores;
use crate::extent::Filed;
use crate::keys::Place;
use crate::layout::Layout;
use crate::pieces::StoredPart;
use crate::ticks::Ticks;

/// Narrows the shared times of each stream to those at which two blocks have the same time and line.
pub(super) fn narrow(builder: &mut Builder<'_>) {
    let tenants = Vec::from_iter(builder.tenants.iter());
    let suspected = tenants.iter().fold(0, |all, (_, tenant)| all | tenant.shared());
    let mut equal = Vec::from_iter(tenants.iter().map(|(_, tenant)| vec![0; tenant.streams.len()]));
    let entries_max = builder.view.db.settings.index_bytes_max / 2 / size_of::<Entry>();
    let (mut pending, mut uncompared) = (passes(builder, entries_max as u64 / 2), 0);
    let mut rows_left = READS_PER_ROW_MAX * builder.rows.iter().sum::<u64>();
    while let Some(times @ Times { first, last }) = pending.pop() {
        let (hasher, blocks, entries) = Default::default();
        let (rows_left, room) = (&mut rows_left, entries_max);
        let pass = Pass { builder, tenants: &tenants, times, rows_left, room, hasher, blocks, entries };
        match pass.run(suspected, &mut equal) {
            Ok(()) => {}
            Err(Failure::TooMany) if last - first > PASS_NANOS_MIN => {
                let middle = first.midpoint(last);
                pending.extend([Times { first, last: middle }, Times { first: middle + 1, last }]);
            }
            Err(Failure::TooMany | Failure::Unread) => uncompared |= builder.period.ticks(times),
        }
    }
    let streams = builder.tenants.values_mut().flat_map(|tenant| &mut tenant.streams);
    streams.zip(equal.into_iter().flatten()).for_each(|(stream, equal)| stream.shared &= equal | uncompared);
}

/// Divides the time of all extents into parts with about `rows_each` rows.
fn passes(builder: &Builder<'_>, rows_each: u64) -> Vec<Times> {
    let mut ends = Vec::from_iter(builder.cover.extents.iter().map(|extent| extent.last).zip(&builder.rows));
    ends.sort_unstable();
    let (mut passes, mut first, mut rows) = (Vec::new(), builder.period.times().first, 0);
    for (at, (last, more)) in ends.iter().copied().enumerate() {
        rows += more;
        if first <= last && (rows >= rows_each || at + 1 == ends.len()) {
            passes.push(Times { first, last });
            (first, rows) = (last + 1, 0);
        }
    }
    passes
}

/// Compares the rows of some times.
struct Pass<'a> {
    builder: &'a Builder<'a>,
    tenants: &'a [(&'a String, &'a Tenant)],
    times: Times,
    /// The number of rows that all passes may still read.
    rows_left: &'a mut u64,
    /// The number of entries and streams that still fit into the memory.
    room: usize,
    hasher: RandomState,
    blocks: Vec<Suspect>,
    entries: Vec<Entry>,
}

/// A block that overlaps with another one.
struct Suspect {
    place: Place,
    /// The index and the size of its part.
    part: (usize, usize),
    row_count: usize,
    stream_starts: Vec<u32>,
    /// The indexes of its tenant and its streams in the builder.
    tenant: usize,
    streams: Vec<usize>,
}

/// A row, with a hash of its stream, time and length, and later of its line.
#[derive(Clone, Copy)]
struct Entry {
    hash: u64,
    block: u32,
    row: u32,
}

enum Failure {
    /// The entries do not fit into the memory.
    TooMany,
    Unread,
}

impl Pass<'_> {
    /// Adds the times of equal entries to `equal`, by tenant and stream.
    fn run(mut self, suspected: Ticks, equal: &mut [Vec<Ticks>]) -> Result<(), Failure> {
        let Builder { period, cover, .. } = self.builder;
        for extent in &cover.extents {
            if self.common(extent.first, extent.last) & suspected != 0 {
                self.add_extent(&self.builder.header(&cover.id(extent)).ok_or(Failure::Unread)?)?;
                cores::take_turns();
            }
        }
        let mut similar = matches(std::mem::take(&mut self.entries));
        for rows in similar.chunk_by_mut(|one, other| one.block == other.block) {
            let selected = RowSet::Some(rows.iter().map(|entry| entry.row).collect());
            let lines = self.read(&self.blocks[rows[0].block as usize], |block| block.lines(&selected))?;
            rows.iter_mut().zip(lines.iter()).for_each(|(it, line)| it.hash = self.hasher.hash_one((it.hash, line)));
            cores::take_turns();
        }
        for rows in matches(similar).chunk_by(|one, other| one.block == other.block) {
            let block = &self.blocks[rows[0].block as usize];
            let times = self.read(block, |block| block.timestamps())?;
            for Entry { row, .. } in rows {
                let (at, time) = (block.stream_starts.partition_point(|start| start <= row) - 1, times[*row as usize]);
                equal[block.tenant][block.streams[at]] |= period.ticks(Times { first: time, last: time });
            }
        }
        Ok(())
    }

    fn add_extent(&mut self, filed: &Filed) -> Result<(), Failure> {
        for (at, entry) in filed.header.blocks.iter().enumerate() {
            let listed = &filed.header.tenants[entry.tenant as usize];
            let tenant = self.tenants.partition_point(|(name, _)| **name < listed.tenant);
            let Tenant { numbers, streams: known, .. } = self.tenants[tenant].1;
            let streams = Vec::from_iter(listed.streams[entry.streams()].iter().map(|labels| numbers[&labels[..]]));
            let is_shared =
                |at| self.common(entry.span(at).first, entry.span(at).last) & known[streams[at]].shared != 0;
            let shared = Vec::from_iter(entry.stream_ranges().enumerate().filter(|(at, _)| is_shared(*at)));
            if shared.is_empty() {
                continue;
            }
            let (place, part) = (filed.place, (at + 1, entry.part.stored_bytes as usize));
            let (row_count, stream_starts, before) = (entry.row_count(), entry.stream_starts(), self.entries.len());
            *self.rows_left = self.rows_left.checked_sub(row_count as u64).ok_or(Failure::Unread)?;
            let suspect = Suspect { place, part, row_count, stream_starts, tenant, streams };
            let (times, lengths) = self.read(&suspect, |it| Ok((it.timestamps()?, it.lengths(&RowSet::All)?)))?;
            for (stream, rows) in shared {
                let hash =
                    |row: usize| self.hasher.hash_one((tenant, suspect.streams[stream], times[row], lengths[row]));
                let rows = rows.filter(|row| (self.times.first..=self.times.last).contains(&times[*row]));
                let block = self.blocks.len() as u32;
                self.entries.extend(rows.map(|row| Entry { hash: hash(row), block, row: row as u32 }));
            }
            let added = self.entries.len() - before + suspect.streams.len();
            self.room = self.room.checked_sub(added).ok_or(Failure::TooMany)?;
            self.blocks.push(suspect);
        }
        Ok(())
    }

    /// Returns the ticks in which these times overlap with those of the pass.
    fn common(&self, first: i64, last: i64) -> Ticks {
        let (first, last) = (first.max(self.times.first), last.min(self.times.last));
        if first > last { 0 } else { self.builder.period.ticks(Times { first, last }) }
    }

    fn read<T>(&self, block: &Suspect, read: impl Fn(&Block<'_>) -> Result<T, BlockError>) -> Result<T, Failure> {
        let part = StoredPart::at(self.builder.view, block.place, Layout::Present, block.part);
        Block::open(&part, block.row_count, &block.stream_starts).and_then(|it| read(&it)).map_err(|_| Failure::Unread)
    }
}

/// Returns the entries whose hash another block has, too, in the order of blocks and rows.
fn matches(mut entries: Vec<Entry>) -> Vec<Entry> {
    entries.sort_unstable_by_key(|entry| entry.hash);
    let groups = entries.chunk_by(|one, other| one.hash == other.hash);
    let mut found =
        Vec::from_iter(groups.filter(|same| same.iter().any(|it| it.block != same[0].block)).flatten().copied());
    found.sort_unstable_by_key(|entry| (entry.block, entry.row));
    found
}

/// How often a row may be read on average. Each pass reads all blocks that reach into its time.
const READS_PER_ROW_MAX: u64 = 16;
/// A shorter pass is not divided.
const PASS_NANOS_MIN: i64 = 1_000_000_000;
