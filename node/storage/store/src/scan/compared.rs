//! Tells which entries the window indexes have compared with each other, so that a query need not do it again.

use std::collections::BTreeMap;

use logmesh_base::segment::Window;

use crate::catalog::Times;
use crate::period::Period;
use crate::scan::plan::{Planner, Source, Unit};
use crate::ticks::Ticks;

impl Planner<'_> {
    /// Sets [`Unit::is_distinct`]. `units` must have all that the scan reads of their windows.
    pub(super) fn mark_distinct(&self, units: &mut [Unit]) {
        let (compared, mut open) = (self.compared.read(), BTreeMap::<Window, Ticks>::new());
        if compared.is_empty() {
            return;
        }
        let place = |unit: &Unit| {
            let segment = match &unit.source {
                Source::Block(chosen, _) | Source::Rebuilt(chosen, _) => chosen.header().id.segment,
                Source::Tail(segment, _) => *segment,
            };
            (segment, Period::hour(segment.window).ticks(Times { first: unit.first, last: unit.last }))
        };
        for (segment, own) in units.iter().map(place) {
            *open.entry(segment.window).or_default() |= compared.get(&segment).copied().unwrap_or(own);
        }
        for unit in units {
            let (segment, own) = place(unit);
            unit.is_distinct = compared.contains_key(&segment) && open[&segment.window] & own == 0;
        }
    }
}
