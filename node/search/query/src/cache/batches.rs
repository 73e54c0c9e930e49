//! Tells at which times the records of a scan can differ from those of an earlier one. A batch never changes, apart from
//! erasures, so sealing and repair make no difference.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use logmesh_logql::{Part, parse_selector, required_by_all};
use logmesh_protocol::query::Selection;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_store::{Store, StreamRequest};

use super::{Context, Selected};
use crate::tenants::Tagger;

/// The batches of a scan.
#[derive(Default)]
pub(super) struct Batches(BTreeMap<SegmentId, SeqSet>);

impl Batches {
    /// Returns the selected batches of the windows in `range`, or `None` if the store cannot read all of them.
    pub(super) fn read(store: &Store, selected: &Selected, range: TimeRange) -> Option<Self> {
        let segments = Vec::from_iter(selected.keys().copied().filter(|segment| segment.window.overlaps(&range)));
        let held = store.batches(&segments, &range)?;
        let all = segments.into_iter().zip(held).map(|(segment, held)| match &selected[&segment] {
            Selection::All => Some((segment, held)),
            Selection::Only(seqs) => held.is_superset(seqs).then(|| (segment, seqs.clone())),
        });
        all.collect::<Option<_>>().map(Self)
    }

    /// Selects exactly these batches, without later ones, in the windows whose first and last time are wanted.
    pub(super) fn selection(&self, is_wanted: impl Fn(Timestamp, Timestamp) -> bool) -> Selected {
        let last = |segment: &SegmentId| segment.window.end().saturating_sub(NANOSECOND);
        let wanted = self.0.iter().filter(|(segment, _)| is_wanted(segment.window.start(), last(segment)));
        wanted.map(|(segment, seqs)| (*segment, Selection::Only(seqs.clone()))).collect()
    }

    /// Returns time ranges that contain all records of a part in `range` which only these batches have, or only `earlier`.
    pub(super) fn changed_since(
        &self,
        earlier: &Self,
        context: &Context<'_>,
        (part, range): (&Part, TimeRange),
    ) -> Vec<TimeRange> {
        let mut windows = BTreeSet::from_iter(earlier.beyond(self, range).map(|(segment, _)| segment.window));
        let mut changed = Vec::new();
        for (segment, seqs) in self.beyond(earlier, range) {
            if !windows.contains(&segment.window) {
                match times_of(context, (part, range), (segment, &seqs)) {
                    Some(times) => changed.extend(times),
                    None => _ = windows.insert(segment.window),
                }
            }
        }
        changed.extend(windows.into_iter().map(|window| TimeRange { start: window.start(), end: window.end() }));
        changed
    }

    pub(super) fn segments(&self) -> impl Iterator<Item = &SegmentId> {
        self.0.keys()
    }

    /// Returns the approximate memory in use.
    pub(super) fn size_bytes(&self) -> usize {
        self.0.values().map(|seqs| 2 * size_of::<(SegmentId, SeqSet)>() + 8 * seqs.ranges().len()).sum()
    }

    /// Returns the batches of the windows in `range` that `other` lacks.
    fn beyond(&self, other: &Self, range: TimeRange) -> impl Iterator<Item = (&SegmentId, SeqSet)> {
        static NONE: LazyLock<SeqSet> = LazyLock::new(SeqSet::new);
        let within = self.0.iter().filter(move |(segment, _)| segment.window.overlaps(&range));
        let pairs = within.map(|(segment, seqs)| (segment, seqs, other.0.get(segment).unwrap_or(&NONE)));
        let more = pairs.filter(|(_, seqs, others)| !others.is_superset(seqs));
        more.map(|(segment, seqs, others)| (segment, seqs.difference(others)))
    }
}

/// Returns for each tenant a time range with all records that a part may need of some batches. Returns `None` if they cannot
/// be read.
fn times_of(
    Context { store, scope, cancelled, .. }: &Context<'_>,
    (part, range): (&Part, TimeRange),
    batches: (&SegmentId, &SeqSet),
) -> Option<Vec<TimeRange>> {
    // Hidden streams must not cause a new scan, because its cost would show the client that they have got records.
    let selector = scope.selector.as_deref().map(parse_selector).transpose().ok()?;
    let mut found = Vec::new();
    for tenant in &scope.tenants {
        cancelled.check().ok()?;
        let (tagger, mut hull) = (Tagger::new(tenant, &scope.tenants), None::<TimeRange>);
        let request = StreamRequest { tenant, range, required: &tagger.stored(&required_by_all(part.selectors())) };
        for (labels, (start, last)) in store.spans_of_batches(request, batches)? {
            let times = TimeRange { start, end: last.saturating_add(NANOSECOND) };
            let wider = hull.map_or(times, |it| TimeRange { start: it.start.min(start), end: it.end.max(times.end) });
            if hull != Some(wider)
                && selector.as_ref().is_none_or(|selector| selector.matches(&labels))
                && tagger.with(&labels, |labels| part.matches(labels))
            {
                hull = Some(wider);
            }
        }
        found.extend(hull);
    }
    Some(found)
}

const NANOSECOND: Duration = Duration::from_nanos(1);
