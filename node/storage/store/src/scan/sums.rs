//! Adds up the entries of many blocks from the headers of their extents, without reading the blocks. The query then evaluates
//! each stream once for all these blocks.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, Rows, StreamRows};
use logmesh_base::time::Timestamp;

use crate::catalog::address;
use crate::scan::outcome::Findings;
use crate::scan::plan::{Planner, Source, Unit};
use crate::scan::search::Search;

/// The sums of some units.
pub(super) struct Summed {
    pub(super) rows: Rows,
    pub(super) findings: Findings,
    /// Whether `rows` includes each unit. The other units must be read.
    pub(super) includes: Vec<bool>,
}

/// Adds up the units whose entries the query only counts by stream. It must need no text.
pub(super) fn sum_up(planner: &Planner<'_>, units: &[&Unit]) -> Summed {
    let mut sums = Sums::default();
    let includes = units.iter().map(|unit| sums.add(planner, unit).is_some()).collect();
    let needs_ends = planner.request.counting.is_some_and(Counting::needs_ends);
    Summed { findings: std::mem::take(&mut sums.findings), rows: sums.finish(needs_ends), includes }
}

#[derive(Default)]
struct Sums<'a> {
    groups: Vec<Group<'a>>,
    /// The index of each group, by the address of its labels and by [`Counting::alike_until`] of its time.
    group_at: HashMap<(usize, Option<Timestamp>), u32, RandomState>,
    findings: Findings,
}

/// Entries of one stream in the same steps of the query.
struct Group<'a> {
    labels: &'a Arc<Labels>,
    /// The times of the first and the last row, which may be deleted unless the query needs them.
    times: [Timestamp; 2],
    count: u32,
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
        if counting.needs_ends() && (hidden.is_some() || chosen.header().layout.is_old()) {
            return None;
        }
        let sizes = Search { hidden: hidden.as_deref(), ..search }.stream_sizes();
        let until = counting.alike_until(Timestamp::from_nanos(entry.first));
        for (stream, (labels, count)) in matching.iter().zip(sizes).enumerate() {
            let Some(labels) = labels.filter(|_| count > 0) else { continue };
            let span = entry.span(stream);
            self.add_group(
                counting,
                Group { labels, times: [span.first, span.last].map(Timestamp::from_nanos), count },
                until,
            );
        }
        self.findings.details.blocks_counted += u64::from(self.findings.details.blocks_read == read_before);
        self.findings.outcome.blocks_read += 1;
        self.findings.outcome.bytes_scanned += u64::from(entry.lines_bytes);
        Some(())
    }

    /// Adds entries. `until` is [`Counting::alike_until`] of the block's first time.
    fn add_group(&mut self, counting: &dyn Counting, group: Group<'a>, until: Option<Timestamp>) {
        let [first, last] = group.times;
        let until = if Some(first) <= until { until } else { counting.alike_until(first) };
        let at = *self.group_at.entry((address(group.labels), until)).or_insert(self.groups.len() as u32);
        self.findings.outcome.rows_scanned += u64::from(group.count);
        let Some(Group { times, count, .. }) = self.groups.get_mut(at as usize) else { return self.groups.push(group) };
        (*times, *count) = ([times[0].min(first), times[1].max(last)], *count + group.count);
    }

    /// Returns one row for each group. With `needs_ends`, the last entry of a group gets a row of its own.
    fn finish(self, needs_ends: bool) -> Rows {
        let mut rows = Rows::default();
        for Group { labels, times, count } in self.groups {
            let (first, last) = (rows.len(), u32::from(needs_ends && count > 1));
            rows.counts.extend([count - last, last].into_iter().filter(|count| *count > 0));
            rows.timestamps.extend(&times[..=last as usize]);
            rows.streams.push(StreamRows { labels: Arc::clone(labels), rows: first..rows.len() });
        }
        rows
    }
}
