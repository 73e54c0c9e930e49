//! Finds out once whether blocks that overlap in time have equal entries, and remembers the result. Clients that push at
//! the same time make most blocks overlap, but hardly any have equal entries. The others can be counted from their headers.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::segment::Window;
use logmesh_blocks::{Block, BlockError, RowSet};
use parking_lot::Mutex;

use crate::catalog::address;
use crate::db::View;
use crate::header::BlockEntry;
use crate::pieces::StoredPart;
use crate::scan::ScanRequest;
use crate::scan::in_order::{ALONE, Pace, in_order};
use crate::scan::plan::{BlockKey, Chosen, Planner, Shared, Source, Unit};
use crate::scan::repeats::Repeats;
use crate::searchable;

/// The comparisons that scans have made.
#[derive(Default)]
pub(crate) struct Overlaps {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    windows: HashMap<(String, Window), Vec<Arc<Compared>>>,
    /// The number of blocks and streams in all comparisons.
    items: usize,
}

/// Blocks that were all compared with each other. Each has the times at which another one has an equal line.
type Compared = HashMap<BlockKey, Vec<Shared>, RandomState>;

/// A block that overlaps with another one.
#[derive(Clone, Copy)]
struct Suspect<'a> {
    key: BlockKey,
    chosen: &'a Chosen,
    at: usize,
}

impl Overlaps {
    /// Narrows [`Unit::shared`] to the times at which another block has an equal line, or `repeats` an equal entry.
    pub(super) fn narrow(&self, planner: &Planner<'_>, repeats: &Repeats, units: &mut [Unit]) {
        let Planner { view, request, .. } = *planner;
        let mut windows: BTreeMap<Window, Vec<(&mut Vec<Shared>, Suspect<'_>)>> = BTreeMap::new();
        for Unit { source, shared, .. } in units.iter_mut().filter(|unit| !unit.shared.is_empty()) {
            let Source::Block(chosen, at) = &*source else { continue };
            let suspect = Suspect { key: BlockKey::of(&chosen.listed, *at), chosen, at: *at };
            windows.entry(chosen.listed.filed.header.id.segment.window).or_default().push((shared, suspect));
        }
        for (window, blocks) in windows {
            let suspects: Vec<Suspect<'_>> = blocks.iter().map(|(_, suspect)| *suspect).collect();
            let Some(compared) = self.compared(view, request, window, suspects) else { continue };
            for (shared, suspect) in blocks {
                let (equal, streams) = (&compared[&suspect.key], suspect.chosen.listed.streams(suspect.entry()));
                let unsealed = planner.shared_with_tail((suspect.chosen, suspect.at), shared, repeats);
                shared.retain_mut(|Shared { stream, times }| {
                    let find = |all: &[Shared]| all.iter().find(|it| it.stream == *stream).map(|it| it.times.clone());
                    let unsealed = unsealed.as_deref().map_or_else(|| repeats.times_of(&streams[*stream]), find);
                    let others = find(equal).into_iter().chain(unsealed);
                    let common = others.map(|other| *other.start().max(times.start())..=*other.end().min(times.end()));
                    let narrowed = common.filter(|common| !common.is_empty()).reduce(|one, other| hull(&one, &other));
                    narrowed.map(|narrowed| *times = narrowed).is_some()
                });
            }
        }
    }

    /// Returns a comparison that includes these blocks. Returns `None` if they cannot be read, or if too many overlap.
    fn compared(
        &self,
        view: &View<'_>,
        request: &ScanRequest<'_>,
        window: Window,
        suspects: Vec<Suspect<'_>>,
    ) -> Option<Arc<Compared>> {
        let place = (request.tenant.to_owned(), window);
        let earlier = self.state.lock().windows.get(&place).cloned().unwrap_or_default();
        let coverage = |compared: &Compared| suspects.iter().filter(|block| compared.contains_key(&block.key)).count();
        let best = earlier.into_iter().max_by_key(|compared| coverage(compared)).unwrap_or_default();
        let (mut known, mut new): (Vec<_>, Vec<_>) =
            suspects.into_iter().partition(|block| best.contains_key(&block.key));
        if new.is_empty() {
            return Some(best);
        }
        new.sort_by_key(|block| block.entry().first);
        let mut compared: Compared = known.iter().map(|block| (block.key, best[&block.key].clone())).collect();
        compared.extend(new.iter().map(|block| (block.key, Vec::new())));
        let steps: Vec<_> = new.chunks(STEP_BLOCKS).map(|new| step(new, &mut known)).collect::<Option<_>>()?;
        for (blocks, new_count) in steps.iter().filter(|(blocks, _)| blocks.len() > 1) {
            let comparison =
                Comparison { view, request, blocks, new_count: *new_count, hasher: RandomState::default() };
            for Entry { block, place: (stream, time), .. } in comparison.equal_entries()? {
                let shared = compared.entry(blocks[block as usize].key).or_default();
                match shared.iter_mut().rfind(|shared| shared.stream == stream) {
                    Some(shared) => shared.times = hull(&shared.times, &(time..=time)),
                    None => shared.push(Shared { stream, times: time..=time }),
                }
            }
        }
        let compared = Arc::new(compared);
        self.state.lock().add(place, &compared);
        Some(compared)
    }
}

/// Returns new blocks followed by the known ones that overlap with them, and the number of new ones. Adds these to
/// `known`. Returns `None` if the blocks have too many rows.
fn step<'a>(new: &[Suspect<'a>], known: &mut Vec<Suspect<'a>>) -> Option<(Vec<Suspect<'a>>, usize)> {
    let overlap = |one: &BlockEntry, other: &BlockEntry| one.first <= other.last && other.first <= one.last;
    let partners = known.iter().filter(|block| new.iter().any(|new| overlap(new.entry(), block.entry())));
    let blocks: Vec<Suspect<'a>> = new.iter().chain(partners).copied().collect();
    known.extend(new);
    (blocks.iter().map(|block| block.entry().row_count()).sum::<usize>() <= STEP_ROWS_MAX)
        .then_some((blocks, new.len()))
}

impl State {
    /// Adds a comparison. Beyond the limits, it replaces the smallest one of its window, or all.
    fn add(&mut self, place: (String, Window), compared: &Arc<Compared>) {
        let items = |compared: &Compared| compared.values().map(|shared| 1 + shared.len()).sum::<usize>();
        if self.items + items(compared) > ITEMS_MAX {
            *self = Self::default();
        }
        let all = self.windows.entry(place).or_default();
        if all.len() >= COMPARISONS_MAX {
            all.sort_by_key(|compared| compared.len());
            self.items -= items(&all.remove(0));
        }
        all.push(compared.clone());
        self.items += items(compared);
    }
}

impl Suspect<'_> {
    fn entry(&self) -> &BlockEntry {
        &self.chosen.listed.filed.header.blocks[self.at]
    }
}

/// Compares the first `new_count` blocks with all blocks.
struct Comparison<'a> {
    view: &'a View<'a>,
    request: &'a ScanRequest<'a>,
    blocks: &'a [Suspect<'a>],
    new_count: usize,
    hasher: RandomState,
}

/// A row of a block, with a hash of some of its properties.
#[derive(Clone, Copy)]
struct Entry<T> {
    hash: u64,
    block: u32,
    place: T,
}

impl Comparison<'_> {
    /// Returns the stream and time of the rows whose stream, time and line another block has, too. Rebuilds only the
    /// lines with equal times and lengths.
    fn equal_entries(&self) -> Option<Vec<Entry<(usize, i64)>>> {
        let all: Vec<u32> = (0..self.blocks.len() as u32).collect();
        let mut similar = self.matches(&all, |block| *block, |block, opened| self.by_length(*block, opened))?;
        similar.sort_unstable_by_key(|entry| (entry.block, entry.place));
        let blocks: Vec<_> = similar.chunk_by(|one, other| one.block == other.block).collect();
        self.matches(&blocks, |rows| rows[0].block, |rows, opened| self.by_line(rows, opened))
    }

    /// Hashes rows of the block of each item, and returns those whose hash another block has, too.
    fn matches<I: Sync, T: Copy + Send>(
        &self,
        items: &[I],
        block_of: impl Fn(&I) -> u32 + Sync,
        hash: impl Fn(&I, &Block<'_>) -> Result<Vec<Entry<T>>, BlockError> + Sync,
    ) -> Option<Vec<Entry<T>>> {
        let work = |item: &I| {
            let block = &self.blocks[block_of(item) as usize];
            let part = StoredPart::new(self.view, &block.chosen.listed.filed, block.at + 1);
            searchable::open(&part, block.entry()).and_then(|opened| hash(item, &opened)).ok()
        };
        let mut entries = Vec::new();
        let flow = in_order(Pace::of_blocks(self.view, ALONE, u64::MAX), items, &work, &mut |_, more| {
            let Some(more) = more.filter(|_| !(self.request.is_cancelled)()) else { return ControlFlow::Break(()) };
            entries.extend(more);
            ControlFlow::Continue(())
        });
        flow.continue_value()?;
        entries.sort_unstable_by_key(|entry| entry.hash);
        let is_match = |same: &&[Entry<T>]| {
            same.iter().any(|entry| entry.block != same[0].block)
                && same.iter().any(|entry| (entry.block as usize) < self.new_count)
        };
        Some(entries.chunk_by(|one, other| one.hash == other.hash).filter(is_match).flatten().copied().collect())
    }

    /// Hashes the stream, time and length of all rows.
    fn by_length(&self, block: u32, opened: &Block<'_>) -> Result<Vec<Entry<u32>>, BlockError> {
        let suspect = &self.blocks[block as usize];
        let (times, lengths) = (opened.timestamps()?, opened.lengths(&RowSet::All)?);
        let mut entries = Vec::with_capacity(times.len());
        for (labels, rows) in suspect.chosen.listed.streams(suspect.entry()).iter().zip(suspect.entry().stream_ranges())
        {
            let hash = |row: usize| self.hasher.hash_one((address(labels), times[row], lengths[row]));
            entries.extend(rows.map(|row| Entry { hash: hash(row), block, place: row as u32 }));
        }
        Ok(entries)
    }

    /// Adds the lines to the hashes of these ascending rows of one block.
    fn by_line(&self, rows: &[Entry<u32>], opened: &Block<'_>) -> Result<Vec<Entry<(usize, i64)>>, BlockError> {
        let (times, starts) = (opened.timestamps()?, self.blocks[rows[0].block as usize].entry().stream_starts());
        let text = opened.lines(&RowSet::Some(rows.iter().map(|row| row.place).collect()))?;
        let entries = rows.iter().zip(text.iter()).map(|(Entry { hash, block, place: row }, line)| {
            let place = (starts.partition_point(|start| start <= row) - 1, times[*row as usize]);
            Entry { hash: self.hasher.hash_one((hash, line)), block: *block, place }
        });
        Ok(entries.collect())
    }
}

fn hull(one: &RangeInclusive<i64>, other: &RangeInclusive<i64>) -> RangeInclusive<i64> {
    *one.start().min(other.start())..=*one.end().max(other.end())
}

/// Number of new blocks that are compared at a time.
const STEP_BLOCKS: usize = 32;
/// Maximum rows of these blocks and of the blocks that overlap with them. Each takes 16 bytes. Beyond it, each scan
/// compares the lines itself.
const STEP_ROWS_MAX: usize = 4 << 20;
/// Maximum comparisons of a tenant's window. Queries with different streams and times need different ones. A guess.
const COMPARISONS_MAX: usize = 4;
/// Maximum blocks and streams in all comparisons, which then take about 30 MB.
const ITEMS_MAX: usize = 200_000;
