//! Adds up whole extents from the merged counts of a window index, or from their own, whose places it has. Reads no header.

use std::ops::ControlFlow;

use logmesh_blocks::Storage;

use super::Narrowing;
use crate::index::DetachedCounts;
use crate::scan::counted::{Counted, Totals};
use crate::scan::in_order::{Pace, in_order};
use crate::scan::plan::Planner;
use crate::window_index::{Merged, WindowIndex};

/// Adds the sums of extents to `found`, which are then no longer `needed`. Returns `None` if the scan is cancelled.
pub(super) fn add(
    scan @ (planner, counted): (&Planner<'_>, &Counted<'_>),
    index: &WindowIndex<'_>,
    is_countable: impl Fn(usize) -> bool,
    needed: &mut [bool],
    found: &mut Narrowing,
) -> Option<()> {
    let ((mut extents, merged), cover) = (index.counted(), &index.cover);
    let mut merged = Vec::from_iter(merged.iter().enumerate());
    merged.retain(|(_, it)| it.extents.iter().all(|at| *at < needed.len()));
    merged.retain(|(_, it)| counted.accepts_merged(it, it.extents.iter().map(|at| cover.extents[*at].times())));
    // An extent outside the range has only slots outside it, so it adds nothing to the sums.
    let is_inside = |at: &usize| cover.extents[*at].times().overlaps(&planner.request.range);
    for alike in merged.chunk_by(|(_, one), (_, other)| one.slot_nanos == other.slot_nanos) {
        let mut wanted = Vec::from_iter(
            alike.iter().map(|(page, it)| (*page, *it, Vec::from_iter(it.extents.iter().copied().filter(is_inside)))),
        );
        wanted.retain(|(.., inside)| inside.len() > 1 && inside.iter().all(|at| needed[*at] && is_countable(*at)));
        let add = |totals: &mut Totals<'_>, (page, merged, inside): &(usize, &Merged, Vec<usize>)| {
            let is_added = index.merged(*page).is_some_and(|bytes| totals.add_merged(&bytes, merged, inside.len()));
            if is_added { inside.clone() } else { Vec::new() }
        };
        add_each(scan, &wanted, &add, needed, found)?;
    }
    extents.retain(|(at, DetachedCounts { place, .. })| {
        needed.get(*at) == Some(&true) && counted.accepts(&place.omitted, cover.extents[*at].first) && is_countable(*at)
    });
    let add = |totals: &mut Totals<'_>, (at, counts): &(usize, DetachedCounts)| {
        let filters = counts.filters(planner.view, cover.id(&cover.extents[*at]));
        let bytes = filters.as_ref().and_then(|filters| filters.read(counts.place.bytes.clone()).ok());
        Vec::from_iter(bytes.is_some_and(|bytes| totals.add_whole(&bytes, &counts.place.omitted)).then_some(*at))
    };
    add_each(scan, &extents, &add, needed, found)
}

/// Calls `add` for some counts on all cores. It returns the extents that it has added.
fn add_each<T: Sync>(
    (planner, counted): (&Planner<'_>, &Counted<'_>),
    all: &[T],
    add: &(impl Fn(&mut Totals<'_>, &T) -> Vec<usize> + Sync),
    needed: &mut [bool],
    found: &mut Narrowing,
) -> Option<()> {
    let work = |some: &&[T]| {
        let mut added = Vec::new();
        (counted.sum(|totals| some.iter().for_each(|counts| added.extend(add(totals, counts)))), added)
    };
    let pace = Pace::of_indexes(planner.view);
    let chunks = Vec::from_iter(all.chunks(pace.chunk(COUNTS_AT_ONCE)));
    let flow = in_order(pace, &chunks, &work, &mut |_, ((rows, findings), added)| {
        added.into_iter().for_each(|at| needed[at] = false);
        found.rows.extend(Some(rows).filter(|rows| !rows.is_empty()));
        found.findings.add(findings);
        if (planner.request.is_cancelled)() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    flow.continue_value()
}

/// Number of counts that one thread adds up at a time.
const COUNTS_AT_ONCE: usize = 6;
