//! Tells which entries the window indexes have compared with each other, so that a query need not do it again.

use std::collections::BTreeMap;

use logmesh_base::record::Labels;
use logmesh_base::segment::{SegmentId, Window};
use logmesh_base::seq_set::SeqSet;

use crate::catalog::Times;
use crate::db::View;
use crate::footprints::Footprint;
use crate::scan::list::StreamRequest;
use crate::scan::plan::{Planner, Source, Unit};
use crate::window_index::{Halves, halves, runs_of};

/// Segments of which no two have the same entry, except at some times.
#[derive(Default)]
pub struct Compared {
    /// The segments with their batches, and the first and last time of these.
    pub segments: Vec<(SegmentId, SeqSet, (i64, i64))>,
    /// The exceptions.
    pub repeats: Vec<Footprint>,
}

/// Returns the hash for the footprints of a tenant's stream, or `None` to leave the stream out.
pub(crate) type Select<'a> = dyn Fn(&str, &Labels) -> Option<u64> + 'a;

/// Returns the result for one window, if it has a usable index. `requests` has one for each tenant, with the same range.
pub(crate) fn compared(
    view: &View<'_>,
    window: Window,
    requests: &[StreamRequest<'_>],
    select: &Select<'_>,
) -> Option<Compared> {
    let mut found = Compared::default();
    for (at, StreamRequest { tenant, range, required }) in requests.iter().enumerate() {
        let index = view.window_index(window, tenant)?;
        let (cover, within) = (&index.cover, index.within(range));
        for same in cover.extents.chunk_by(|one, other| one.segment == other.segment).filter(|_| at == 0) {
            let (mut seqs, mut times) = (SeqSet::new(), same[0].times());
            for extent in same {
                seqs = seqs.union(&cover.id(extent).seqs());
                times.widen(extent.times());
            }
            if times.overlaps(range) {
                found.segments.push((cover.id(&same[0]).segment, seqs, (times.first, times.last)));
            }
        }
        let candidates = if index.shared() & within == 0 { Vec::new() } else { index.candidates(required)? };
        index.streams(&candidates, |_, stream| {
            if stream.shared & within != 0
                && let Some(hash) = select(tenant, &Labels::from_bytes(stream.labels).ok()?)
            {
                let runs = runs_of(window, stream.shared & within);
                found.repeats.extend(runs.map(|run| Footprint::of_times(hash, run.first, run.last)));
            }
            Some(())
        })?;
    }
    Some(found)
}

impl Planner<'_> {
    /// Sets [`Unit::is_distinct`]. `units` must have all that the scan reads of their windows.
    pub(super) fn mark_distinct(&self, units: &mut [Unit]) {
        let (compared, mut open) = (self.compared.read(), BTreeMap::<Window, Halves>::new());
        if compared.is_empty() {
            return;
        }
        let place = |unit: &Unit| {
            let segment = match &unit.source {
                Source::Block(chosen, _) => chosen.listed.filed.header.id.segment,
                Source::Tail(segment, _) => *segment,
                Source::Rebuilt(id, _) => id.segment,
            };
            (segment, halves(segment.window, Times { first: unit.first, last: unit.last }))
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
