//! Adds up whole extents from their counts, whose places a window index has. Reads no header.

use std::ops::ControlFlow;

use super::Narrowing;
use crate::index::DetachedCounts;
use crate::scan::counted::Counted;
use crate::scan::in_order::{Pace, in_order};
use crate::scan::plan::Planner;
use crate::window_index::WindowIndex;

/// Adds the sums of extents to `found`, which are then no longer `needed`. Returns `None` if the scan is cancelled.
pub(super) fn add(
    (planner, counted): (&Planner<'_>, &Counted<'_>),
    index: &WindowIndex<'_>,
    is_countable: impl Fn(usize) -> bool,
    needed: &mut [bool],
    found: &mut Narrowing,
) -> Option<()> {
    let (mut extents, cover, pace) = (index.counted(), &index.cover, Pace::of_indexes(planner.view));
    extents.retain(|(at, counts)| {
        needed.get(*at) == Some(&true) && counted.accepts(&counts.place, cover.extents[*at].first) && is_countable(*at)
    });
    let work = |extents: &&[(usize, DetachedCounts)]| {
        let mut added = Vec::new();
        let sums = counted.sum(|totals| {
            for (at, counts) in *extents {
                let filters = counts.filters(planner.view, cover.id(&cover.extents[*at]));
                added.extend(filters.is_some_and(|filters| totals.add_extent(&filters, &counts.place)).then_some(*at));
            }
        });
        (sums, added)
    };
    let chunks = Vec::from_iter(extents.chunks(pace.chunk(EXTENTS_AT_ONCE)));
    let flow = in_order(pace, &chunks, &work, &mut |_, ((rows, findings), added)| {
        added.into_iter().for_each(|at| needed[at] = false);
        found.rows.extend(Some(rows).filter(|rows| !rows.is_empty()));
        found.findings.add(findings);
        if (planner.request.is_cancelled)() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    flow.continue_value()
}

/// Number of extents that one thread adds up at a time.
const EXTENTS_AT_ONCE: usize = 12;
