//! Adds up the entries of blocks from the [counts](crate::counts) of their extents, without reading the blocks. The query then
//! evaluates each rollup, level and value once for all these blocks.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::RandomState;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, Excerpts, LineText, Rows, StreamRows};
use logmesh_base::stencil::Letters;
use logmesh_base::time::Timestamp;
use logmesh_base::varint::take_bytes;
use logmesh_blocks::{CellCount, CountReader, Storage, decode_counts};
use parking_lot::Mutex;

use crate::catalog::Times;
use crate::columns::{Decoder, take_u32};
use crate::counts::{Cells, CountedBlock, Counts, CountsPlace, Part};
use crate::numbers::Numbers;
use crate::pieces::StoredPart;
use crate::scan::outcome::Findings;
use crate::scan::plan::{Planner, Source, Unit};
use crate::scan::sums::Summed;
use crate::tally::{needs_levels, slot_within, times_within};
use crate::window_index::Merged;

/// Uses the counts of extents for one scan. Threads can share it.
pub(super) struct Counted<'a> {
    planner: &'a Planner<'a>,
    counting: &'a dyn Counting,
    /// The [open ends](logmesh_base::stencil::open_ends) of all line tests.
    open_ends: Vec<Letters>,
    /// Most stencils and rollups of an extent are also in the next one. Each thread takes one of these.
    known: Mutex<Vec<Known>>,
}

/// The results of the scan's tests so far.
#[derive(Default)]
struct Known {
    stencils: HashMap<Box<[u8]>, bool, RandomState>,
    /// `None` for a rollup that does not match.
    rollups: HashMap<Box<[u8]>, Option<Arc<Labels>>, RandomState>,
    size_bytes: usize,
}

/// The sums of some blocks. They must have fewer than 2³² entries.
pub(super) struct Totals<'a> {
    scan: &'a Counted<'a>,
    known: Known,
    decoder: Decoder,
    /// `None` if the query needs no text.
    values: Option<CountReader<'a>>,
    /// The matching rollups, in the order of their numbers.
    labels: Vec<Arc<Labels>>,
    rollups: Numbers,
    levels: Numbers,
    excerpts: Numbers,
    /// The time of one entry and the number of all, for each group.
    sums: HashMap<Group, (Timestamp, u32), RandomState>,
    /// The entries that are added unless one of their blocks must be read.
    staged: Vec<(Group, Timestamp, u32)>,
    findings: Findings,
}

/// Entries that count alike.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Group {
    rollup: u32,
    /// [`Counting::alike_until`] of their times.
    until: Timestamp,
    /// `None` if the query does not need it.
    level: Option<u32>,
    excerpt: u32,
}

/// The decompressed counts of a tenant in an extent.
struct Opened<'a> {
    /// For each rollup that matches, its number in [`Totals::labels`].
    rollups: Vec<Option<u32>>,
    /// The column with the counts of stencils or of values.
    column: &'a [u8],
    /// Each stencil, and whether it passes, once that is known. Empty if the query has no line tests.
    stencils: Vec<(&'a [u8], Option<bool>)>,
}

/// Finds the groups of a block's cells.
struct Grid {
    rollups: Vec<Option<u32>>,
    levels: Vec<Option<u32>>,
    slots: Vec<Slot>,
}

/// How the entries of a slot count.
#[derive(Clone, Copy)]
enum Slot {
    /// They are not in the range of the scan.
    Outside,
    /// Like those at the first time, which count alike until the second.
    Alike(Timestamp, Timestamp),
    /// Only their own times tell.
    Divided,
}

impl<'a> Counted<'a> {
    /// Returns `None` if the query needs more of its entries than any counts have.
    pub(super) fn new(planner: &'a Planner<'a>) -> Option<Self> {
        let request = planner.request;
        let is_enough = match request.lines {
            LineText::Lengths => request.uses_filters || request.tests.is_empty(),
            LineText::Excerpts(_) => request.tests.is_empty(),
            LineText::Lines | LineText::Picked(_) => false,
        };
        let counting = request.counting.filter(|it| !it.needs_lengths() && !it.needs_ends())?;
        (is_enough && request.suspects.is_none()).then_some(())?;
        let open_ends = request.tests.iter().map(|test| test.open_ends.clone()).collect::<Option<Vec<_>>>()?.concat();
        Some(Self { planner, counting, open_ends, known: Mutex::default() })
    }

    /// Whether the query can do with counts that begin at `first`, and lack some labels. For few streams and no text, the header
    /// is faster.
    pub(super) fn accepts(&self, omitted: &[String], first: i64) -> bool {
        let request = self.planner.request;
        self.counting.alike_until(Timestamp::from_nanos(first)).is_some()
            && (request.needs_text() || !omitted.is_empty())
            && !omitted.iter().any(|it| request.needs_in_rollups(it))
    }

    /// Like [`Counted::accepts`], for the merged counts of extents with these times. No step may end within a slot.
    pub(super) fn accepts_merged(&self, merged: &Merged, times: impl Iterator<Item = Times>) -> bool {
        let (first, last) = times.fold((i64::MAX, i64::MIN), |all, it| (all.0.min(it.first), all.1.max(it.last)));
        let is_divided = |slot| {
            let (start, end) = times_within(slot, merged.slot_nanos).into_inner();
            matches!(self.slot((start.max(first), end.min(last)), None), Slot::Divided)
        };
        let mut slots = slot_within(first, merged.slot_nanos)..=slot_within(last, merged.slot_nanos);
        merged.part == self.part() && self.accepts(&merged.omitted, first) && !slots.any(is_divided)
    }

    /// Returns the column that the query needs.
    fn part(&self) -> Part {
        if matches!(self.planner.request.lines, LineText::Excerpts(_)) { Part::Values } else { Part::Words }
    }

    /// Adds up the blocks among some units that have no entry twice and no deleted one.
    pub(super) fn sum_up(&self, units: &[&Unit]) -> Summed {
        let (planner, mut includes) = (self.planner, vec![false; units.len()]);
        let blocks = units.iter().enumerate().filter_map(|(place, unit)| match &unit.source {
            Source::Block(chosen, at) => unit.shared.is_empty().then_some((&**chosen, *at, place)),
            Source::Tail(..) | Source::Rebuilt(..) => None,
        });
        let blocks = Vec::from_iter(blocks);
        let (rows, findings) = self.sum(|totals| {
            for own in blocks.chunk_by(|(one, ..), (other, ..)| std::ptr::eq(*one, *other)) {
                let (listed, header) = (&*own[0].0.listed, own[0].0.header());
                let place = CountsPlace::of(header, header.blocks[own[0].1].tenant as usize);
                let Some(place) = place.filter(|place| self.accepts(&place.omitted, header.first)) else { continue };
                let is_whole = |at: &usize| {
                    let hidden = planner.hidden((listed, *at), &mut totals.findings.details);
                    hidden.is_ok_and(|hidden| hidden.is_none_or(|hidden| hidden.0.is_empty()))
                };
                let wanted = Vec::from_iter(own.iter().map(|(_, at, _)| *at).filter(is_whole));
                let filters = StoredPart::new(planner.view, &listed.filed, header.blocks.len() + 1);
                let added = totals.add_blocks(&filters, &place, &wanted);
                own.iter().for_each(|(_, at, place)| includes[*place] = added.contains(at));
            }
        });
        Summed { rows, findings, includes }
    }

    /// Returns the rows and the findings of the blocks that `add` adds.
    pub(super) fn sum(&self, add: impl FnOnce(&mut Totals<'_>)) -> (Rows, Findings) {
        let Ok(decoder) = Decoder::new() else { return Default::default() };
        let values = match self.planner.request.lines {
            LineText::Excerpts(shorten) => Some(CountReader::new(shorten)),
            LineText::Lengths | LineText::Lines | LineText::Picked(_) => None,
        };
        let (labels, rollups, levels, excerpts, sums, staged, findings) = Default::default();
        let known = self.known.lock().pop().unwrap_or_default();
        let mut totals =
            Totals { scan: self, known, decoder, values, labels, rollups, levels, excerpts, sums, staged, findings };
        add(&mut totals);
        let (known, findings) = (std::mem::take(&mut totals.known), std::mem::take(&mut totals.findings));
        self.known.lock().push(known);
        (totals.into_rows(), findings)
    }

    /// Returns how the entries from `first` to `last` count. Most count like those of the slot `before`.
    fn slot(&self, (first, last): (i64, i64), before: Option<&Slot>) -> Slot {
        let (range, [first, last]) = (&self.planner.request.range, [first, last].map(Timestamp::from_nanos));
        if !range.overlaps(first, last) {
            return Slot::Outside;
        }
        let until = match before {
            Some(Slot::Alike(_, until)) if *until >= last => Some(*until),
            _ => self.counting.alike_until(first).filter(|until| *until >= last),
        };
        until
            .filter(|_| range.contains(first) && range.contains(last))
            .map_or(Slot::Divided, |it| Slot::Alike(first, it))
    }
}

impl Totals<'_> {
    /// Adds all blocks of some counts, or none.
    pub(super) fn add_whole(&mut self, bytes: &[u8], omitted: &[String]) -> bool {
        let add = |totals: &mut Self, opened: &mut Opened<'_>, blocks: &[Option<CountedBlock>], _| {
            totals.add_all(opened, &blocks.iter().map(Option::as_ref).collect::<Option<Vec<_>>>()?)
        };
        self.open(bytes, omitted, add).is_some()
    }

    /// Like [`Totals::add_whole`], for counts whose only block stands for many. The findings get the share of the `inside`
    /// extents, which overlap with the range.
    pub(super) fn add_merged(&mut self, bytes: &[u8], merged: &Merged, inside: usize) -> bool {
        let earlier = std::mem::take(&mut self.findings);
        let is_added = self.add_whole(bytes, &merged.omitted);
        let Findings { outcome, details, .. } = &mut self.findings;
        let blocks = [&mut details.blocks_counted, &mut details.skipped_by_streams, &mut outcome.blocks_skipped];
        let amounts = blocks.map(|count| (count, merged.blocks)).into_iter();
        for (amount, factor) in amounts.chain([(&mut outcome.rows_scanned, 1), (&mut outcome.bytes_scanned, 1)]) {
            *amount = amount.saturating_mul(factor * inside as u64) / merged.extents.len() as u64;
        }
        self.findings.add(earlier);
        is_added
    }

    /// Adds some blocks of the tenant in an extent. Returns the indexes of those that need not be read.
    fn add_blocks(&mut self, filters: &StoredPart<'_>, place: &CountsPlace, wanted: &[usize]) -> Vec<usize> {
        let add = |totals: &mut Self, opened: &mut Opened<'_>, blocks: &[Option<CountedBlock>], first: usize| {
            let mut add = |at: usize| totals.add_all(opened, &[blocks.get(at.checked_sub(first)?)?.as_ref()?]);
            Some(wanted.iter().copied().filter(|at| add(*at).is_some()).collect())
        };
        let bytes = (!wanted.is_empty()).then(|| filters.read(place.bytes.clone()).ok()).flatten();
        bytes.and_then(|bytes| self.open(&bytes, &place.omitted, add)).unwrap_or_default()
    }

    /// Calls `add` with the counts, the blocks of the tenant, and the index of the first.
    fn open<T>(
        &mut self,
        bytes: &[u8],
        omitted: &[String],
        add: impl FnOnce(&mut Self, &mut Opened<'_>, &[Option<CountedBlock>], usize) -> Option<T>,
    ) -> Option<T> {
        (self.excerpts.size_bytes <= EXCERPT_BYTES_MAX).then_some(())?;
        if self.known.size_bytes > KNOWN_BYTES_MAX {
            self.known = Known::default();
        }
        let counts = Counts::open(bytes)?;
        let head = counts.head(&mut self.decoder)?;
        self.findings.details.has_rollups |= !omitted.is_empty();
        let rollups = head.rollups.iter().map(|labels| self.rollup(labels)).collect::<Option<_>>()?;
        let column = counts.expand(self.scan.part(), &mut self.decoder)?;
        let has_tests = !self.scan.planner.filter.is_empty();
        let stencils = if has_tests { counts.expand(Part::Stencils, &mut self.decoder)? } else { Vec::new() };
        let input = &mut &stencils[..];
        let stencils = std::iter::from_fn(|| Some((take_bytes(input).ok()?, None))).collect();
        add(self, &mut Opened { rollups, column: &column, stencils }, &head.blocks, head.first_block)
    }

    /// Returns the number of a rollup if it matches, and `None` if it is malformed.
    fn rollup(&mut self, bytes: &[u8]) -> Option<Option<u32>> {
        if !self.known.rollups.contains_key(bytes) {
            let labels = Some(Labels::from_bytes(bytes).ok()?).filter(self.scan.planner.request.matches);
            self.known.size_bytes += 2 * (bytes.len() + KNOWN_ENTRY_BYTES);
            self.known.rollups.insert(bytes.into(), labels.map(Arc::new));
        }
        Some(self.known.rollups[bytes].as_ref().map(|labels| {
            let number = self.rollups.of(bytes);
            self.labels.extend((number as usize == self.labels.len()).then(|| labels.clone()));
            number
        }))
    }

    /// Adds these blocks, or none.
    fn add_all(&mut self, opened: &mut Opened<'_>, blocks: &[&CountedBlock]) -> Option<()> {
        self.staged.clear();
        let sizes = blocks.iter().map(|block| self.stage(opened, block)).collect::<Option<Vec<_>>>()?;
        for (group, time, count) in self.staged.drain(..) {
            let sum = self.sums.entry(group).or_insert((time, 0));
            *sum = (sum.0.min(time), sum.1.saturating_add(count));
        }
        for (block, entries) in blocks.iter().zip(sizes) {
            if entries == 0 {
                self.findings.add_unselected(false);
                continue;
            }
            let Findings { outcome, details, .. } = &mut self.findings;
            let all: u64 = block.rollups.iter().map(|(_, count)| u64::from(*count)).sum();
            outcome.rows_scanned += entries;
            outcome.bytes_scanned += (u128::from(block.lines_bytes) * u128::from(entries) / u128::from(all)) as u64;
            details.blocks_counted += 1;
        }
        Some(())
    }

    /// Stages the entries of a block, and returns how many its matching rollups have. Returns `None` if it must be read.
    fn stage(&mut self, opened: &mut Opened<'_>, block: &CountedBlock) -> Option<u64> {
        let rollups = block.rollups.iter().map(|(at, _)| opened.rollups.get(*at as usize).copied());
        let rollups = rollups.collect::<Option<Vec<_>>>()?;
        let sizes =
            rollups.iter().zip(&block.rollups).map(|(number, (_, count))| number.map_or(0, |_| u64::from(*count)));
        let entries = sizes.sum();
        if entries == 0 {
            return Some(0);
        }
        let Cells { slot_nanos, bytes } = block.cells(self.scan.part());
        let mut slots = Vec::new();
        for slot in block.slots(*slot_nanos)? {
            slots.push(self.scan.slot(block.times(slot, *slot_nanos), slots.last()));
        }
        let grid = Grid { levels: self.levels_of(block, &rollups)?, rollups, slots };
        let bytes = opened.column.get(bytes.clone())?;
        match self.values {
            Some(_) => (self.stage_values(&grid, bytes)? == entries).then_some(entries),
            None => self.stage_words((&grid, block.lost), bytes, &mut opened.stencils).map(|()| entries),
        }
    }

    /// Returns the number of each level of a block, as far as the query needs it. Returns `None` if it needs other metadata.
    fn levels_of(&mut self, block: &CountedBlock, rollups: &[Option<u32>]) -> Option<Vec<Option<u32>>> {
        let matching = rollups.iter().flatten().map(|at| &self.labels[*at as usize]);
        let needs_levels = needs_levels(self.scan.counting, Some((&block.levels, &block.other_names)), matching)?;
        Some(block.levels.iter().map(|level| needs_levels.then(|| self.levels.of(level))).collect())
    }

    fn stage_words(
        &mut self,
        (grid, lost): (&Grid, Option<Letters>),
        mut input: &[u8],
        stencils: &mut [(&[u8], Option<bool>)],
    ) -> Option<()> {
        let has_tests = !self.scan.planner.filter.is_empty();
        if has_tests && lost.is_none_or(|lost| self.scan.open_ends.iter().any(|end| lost.has_all(*end))) {
            return None;
        }
        let mut counts = vec![0_u32; grid.rollups.len() * grid.levels.len() * grid.slots.len()];
        let mut cells = Vec::new();
        while !input.is_empty() {
            let (number, stored) = (take_u32(&mut input).ok()?, take_bytes(&mut input).ok()?);
            if has_tests && !self.passes(stencils.get_mut(number as usize)?)? {
                continue;
            }
            decode_counts(stored, &mut cells).ok()?;
            for CellCount { cell, count } in &cells {
                let sum = counts.get_mut(*cell)?;
                *sum = sum.checked_add(*count)?;
            }
        }
        let mut counts = counts.into_iter().enumerate().filter(|(_, count)| *count > 0);
        counts.try_for_each(|(cell, count)| grid.stage(CellCount { cell, count }, 0, &mut self.staged).map(drop))
    }

    /// Returns the number of entries of matching rollups whose excerpts the counts determine.
    fn stage_values(&mut self, grid: &Grid, bytes: &[u8]) -> Option<u64> {
        let (Self { values, excerpts, staged, .. }, mut found) = (self, Some(0));
        let visit = |excerpt: &[u8], counts: &[CellCount]| {
            let excerpt = excerpts.of(excerpt);
            found = found
                .and_then(|sum| counts.iter().try_fold(sum, |sum, it| Some(sum + grid.stage(*it, excerpt, staged)?)));
        };
        values.as_mut()?.read(bytes, visit).ok()?;
        found
    }

    /// Returns whether the entries with a stencil pass the line tests.
    fn passes(&mut self, (stencil, verdict): &mut (&[u8], Option<bool>)) -> Option<bool> {
        *verdict = verdict.or_else(|| self.known.stencils.get(*stencil).copied());
        if verdict.is_none() {
            let mut metadata = *stencil;
            let passes = self.scan.planner.filter.passes(take_bytes(&mut metadata).ok()?, metadata);
            self.known.size_bytes += stencil.len() + KNOWN_ENTRY_BYTES;
            self.known.stencils.insert((*stencil).into(), *verdict.insert(passes));
        }
        *verdict
    }

    /// Returns one row for each group.
    fn into_rows(self) -> Rows {
        let (mut sums, mut rows) = (Vec::from_iter(self.sums), Rows::default());
        sums.sort_unstable_by_key(|(group, (time, _))| (group.rollup, *time));
        for of_rollup in sums.chunk_by(|(one, _), (other, _)| one.rollup == other.rollup) {
            let (labels, first) = (self.labels[of_rollup[0].0.rollup as usize].clone(), rows.len());
            rows.timestamps.extend(of_rollup.iter().map(|(_, (time, _))| time));
            rows.streams.push(StreamRows { labels, rows: first..rows.len() });
        }
        rows.counts = sums.iter().map(|(_, (_, count))| *count).collect();
        let levels = self.levels.into_texts();
        if !levels.is_empty() {
            rows.metadata_at = sums.iter().map(|(group, _)| group.level.unwrap_or(levels.len() as u32)).collect();
            rows.metadata = levels.into_iter().map(Bytes::from).chain([Bytes::new()]).collect();
        }
        let mut excerpts =
            Excerpts { at: sums.iter().map(|(group, _)| group.excerpt).collect(), ..Excerpts::default() };
        for text in self.excerpts.into_texts() {
            excerpts.text.extend(text);
            excerpts.ends.push(excerpts.text.len() as u32);
        }
        Rows { excerpts: self.values.map(|_| excerpts), ..rows }
    }
}

impl Grid {
    /// Stages the entries of a cell. Returns their number if their rollup matches, and `None` if they do not count alike.
    #[inline]
    fn stage(
        &self,
        CellCount { cell, count }: CellCount,
        excerpt: u32,
        staged: &mut Vec<(Group, Timestamp, u32)>,
    ) -> Option<u64> {
        let (series, slot) = (cell.checked_div(self.slots.len())?, cell % self.slots.len());
        let Some(rollup) = *self.rollups.get(series.checked_div(self.levels.len())?)? else { return Some(0) };
        match self.slots[slot] {
            Slot::Outside => {}
            Slot::Divided => return None,
            Slot::Alike(time, until) => {
                let group = Group { rollup, until, level: self.levels[series % self.levels.len()], excerpt };
                match staged.last_mut() {
                    Some((last, _, sum)) if *last == group => *sum = sum.checked_add(count)?,
                    _ => staged.push((group, time, count)),
                }
            }
        }
        Some(count.into())
    }
}

/// Size of the distinct excerpts above which the remaining blocks are read instead.
const EXCERPT_BYTES_MAX: usize = 1 << 20;
/// Size of the stencils and rollups above which a thread forgets them.
const KNOWN_BYTES_MAX: usize = 8 << 20;
/// Estimated memory for each of them, without its text.
const KNOWN_ENTRY_BYTES: usize = 48;
