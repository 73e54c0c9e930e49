//! Adds up the entries of many blocks from their headers and value counts, without reading the blocks. The query then
//! evaluates each stream and each value once for all these blocks.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, Excerpts, LineText, Rows, StreamRows};
use logmesh_base::time::Timestamp;
use logmesh_blocks::{CountReader, StreamCount};

use crate::catalog::{Listed, address};
use crate::scan::outcome::Findings;
use crate::scan::plan::{Planner, Source, Unit};
use crate::scan::search::Search;
use crate::value_counts::ValueCounts;

/// The sums of some units.
pub(super) struct Summed {
    pub(super) rows: Rows,
    pub(super) findings: Findings,
    /// Whether `rows` includes each unit. The other units must be read.
    pub(super) includes: Vec<bool>,
}

/// Adds up the units whose entries the query only counts, by stream and by at most one field. The query must have no
/// line tests.
pub(super) fn sum_up(planner: &Planner<'_>, units: &[Unit]) -> Summed {
    let values = match planner.request.lines {
        LineText::Excerpts(shorten) => Some(Values::new(CountReader::new(shorten))),
        LineText::Lengths | LineText::Lines | LineText::Picked(_) => None,
    };
    let mut sums = Sums { values, ..Sums::default() };
    let includes = units.iter().map(|unit| sums.add(planner, unit).is_some()).collect();
    Summed { findings: std::mem::take(&mut sums.findings), rows: sums.finish(), includes }
}

#[derive(Default)]
struct Sums<'a> {
    groups: Vec<Group<'a>>,
    /// The index of each group, by the address of its labels and by [`Counting::alike_until`] of its time.
    group_at: HashMap<(usize, Option<Timestamp>), u32, RandomState>,
    /// `None` if the query needs no text.
    values: Option<Values<'a>>,
    findings: Findings,
}

/// Entries of one stream in the same steps of the query.
struct Group<'a> {
    labels: &'a Arc<Labels>,
    /// The time of one entry.
    time: Timestamp,
    count: u32,
}

/// Counts the excerpts of each group.
struct Values<'a> {
    reader: CountReader<'a>,
    /// The value counts of the extents so far, by the addresses of their headers.
    extents: HashMap<*const Listed, Option<ValueCounts>, RandomState>,
    excerpts: Excerpts,
    excerpt_at: HashMap<Vec<u8>, u32, RandomState>,
    /// The counts of the current block, each with the index of its excerpt.
    block: Vec<(StreamCount, u32)>,
    /// The number of entries by group and excerpt.
    counts: HashMap<(u32, u32), u32, RandomState>,
}

impl<'a> Sums<'a> {
    /// Adds a unit. Returns `None`, and adds nothing, if the unit must be read.
    fn add(&mut self, planner: &Planner<'_>, unit: &'a Unit) -> Option<()> {
        let Source::Block(chosen, at) = &unit.source else { return None };
        let entry = &chosen.listed.filed.header.blocks[*at];
        let matching: Vec<_> = chosen.matching(entry).collect();
        let Planner { request, filter, .. } = planner;
        let search = Search { request, filter, entry, matching: &matching, shared: &unit.shared, hidden: None };
        let counting = search.combining()?;
        if !search.are_streams_alike(counting) || !search.has_exact_counts() || search.needs_levels(counting)? {
            return None;
        }
        let read_before = self.findings.details.blocks_read;
        let hidden = planner.hidden((&chosen.listed, *at), &mut self.findings.details).ok()?;
        let sizes = Search { hidden: hidden.as_deref(), ..search }.stream_sizes();
        if let Some(values) = &mut self.values {
            values.read_block(planner, (&chosen.listed, *at), &sizes)?;
        }
        let mut groups = vec![None; sizes.len()];
        let until = counting.alike_until(Timestamp::from_nanos(entry.first));
        for (stream, (labels, count)) in matching.iter().zip(sizes).enumerate() {
            let Some(labels) = labels.filter(|_| count > 0) else { continue };
            let time = Timestamp::from_nanos(entry.span(stream).first);
            groups[stream] = Some(self.add_group(counting, Group { labels, time, count }, until));
        }
        self.values.iter_mut().for_each(|values| values.add_block(&groups));
        self.findings.details.blocks_counted += u64::from(self.findings.details.blocks_read == read_before);
        self.findings.outcome.blocks_read += 1;
        self.findings.outcome.bytes_scanned += u64::from(entry.lines_bytes);
        Some(())
    }

    /// Adds entries, and returns the index of their group. `until` is [`Counting::alike_until`] of the block's first time.
    fn add_group(&mut self, counting: &dyn Counting, group: Group<'a>, until: Option<Timestamp>) -> u32 {
        let until = if Some(group.time) <= until { until } else { counting.alike_until(group.time) };
        let at = *self.group_at.entry((address(group.labels), until)).or_insert(self.groups.len() as u32);
        self.findings.outcome.rows_scanned += u64::from(group.count);
        match self.groups.get_mut(at as usize) {
            Some(known) => known.count += group.count,
            None => self.groups.push(group),
        }
        at
    }

    /// Returns one row for each group and excerpt.
    fn finish(self) -> Rows {
        let mut rows = Rows::default();
        let counts: Vec<((u32, u32), u32)> = match self.values {
            Some(Values { counts, excerpts, .. }) => {
                let mut counts = Vec::from_iter(counts);
                counts.sort_unstable_by_key(|((group, _), _)| *group);
                rows.excerpts = Some(Excerpts { at: counts.iter().map(|((_, at), _)| *at).collect(), ..excerpts });
                counts
            }
            None => (0..).zip(&self.groups).map(|(at, group)| ((at, 0), group.count)).collect(),
        };
        for (group, counts) in self.groups.iter().zip(counts.chunk_by(|((one, _), _), ((other, _), _)| one == other)) {
            let first = rows.len();
            rows.counts.extend(counts.iter().map(|(_, count)| count));
            rows.timestamps.resize(rows.counts.len(), group.time);
            rows.streams.push(StreamRows { labels: Arc::clone(group.labels), rows: first..rows.len() });
        }
        rows
    }
}

impl<'a> Values<'a> {
    fn new(reader: CountReader<'a>) -> Self {
        let (extents, excerpts, excerpt_at, block, counts) = Default::default();
        Self { reader, extents, excerpts, excerpt_at, block, counts }
    }

    /// Reads the counts of a block. Returns `None` if they lack entries. `sizes` is [`Search::stream_sizes`].
    fn read_block(&mut self, planner: &Planner<'_>, (listed, at): (&Listed, usize), sizes: &[u32]) -> Option<()> {
        let Self { reader, extents, excerpts, excerpt_at, block, .. } = self;
        if excerpts.text.len() > EXCERPT_BYTES_MAX {
            return None;
        }
        let extent = extents.entry(listed).or_insert_with(|| planner.view.value_counts(listed));
        block.clear();
        let visit = |excerpt: &[u8], counts: &[StreamCount]| {
            let at = excerpt_at.get(excerpt).copied().unwrap_or_else(|| {
                excerpts.text.extend_from_slice(excerpt);
                excerpts.ends.push(excerpts.text.len() as u32);
                *excerpt_at.entry(excerpt.to_vec()).or_insert(excerpts.ends.len() as u32 - 1)
            });
            block.extend(counts.iter().map(|count| (*count, at)));
        };
        reader.read(extent.as_ref()?.block(at)?, visit).ok()?;
        let mut found = vec![0u64; sizes.len()];
        for (StreamCount { stream, count }, _) in block {
            *found.get_mut(*stream)? += u64::from(*count);
        }
        sizes.iter().zip(found).all(|(size, found)| *size == 0 || u64::from(*size) == found).then_some(())
    }

    /// Adds the counts that were read last. `groups` has the group of each matching stream.
    fn add_block(&mut self, groups: &[Option<u32>]) {
        for (StreamCount { stream, count }, excerpt) in &self.block {
            if let Some(group) = groups[*stream] {
                *self.counts.entry((group, *excerpt)).or_default() += count;
            }
        }
    }
}

/// Size of the distinct excerpts above which the remaining units are read instead.
const EXCERPT_BYTES_MAX: usize = 1 << 20;
