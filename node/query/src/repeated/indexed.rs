//! Reads which entries the indexes of the coordinator have compared. Copies of a batch are equal, so the result holds for the
//! scans of all nodes, as long as each segment is in one scan.

use logmesh_logql::{Repeated, Source, parse_selector};
use logmesh_protocol::record::Labels;
use logmesh_protocol::segment::Window;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::TimeRange;
use logmesh_store::{Footprint, Store, StreamRequest};

use super::footprints::Footprints;
use super::messages::{FOOTPRINTS_MAX, SEGMENTS_MAX, SegmentKey};
use crate::service::QueryService;
use crate::tenants::{Scope, Tagger};

/// Segments of which no two have the same entry outside `repeats`.
pub(super) struct Indexed {
    /// With their batches, and the first and last time of these.
    pub(super) segments: Vec<(SegmentKey, SeqSet, (i64, i64))>,
    pub(super) repeats: Footprints,
}

impl Indexed {
    /// Returns the segments with entries in `range`, and the repeats of the streams of `source`.
    pub(super) async fn read(service: &QueryService, scope: &Scope, source: &Source, range: TimeRange) -> Option<Self> {
        let store = service.coordinator.local.store.clone();
        let windows = Some(store.indexed_windows(&range)).filter(|windows| !windows.is_empty())?;
        let (scope, selector) = (Scope::new(scope.tenants.clone(), scope.selector.clone()), source.selector());
        service.run_blocking(move || Self::of(&store, &windows, range, &scope, &selector)).await.ok()?
    }

    /// Leaves out the oldest windows if a request could not list their segments or their repeats.
    fn of(store: &Store, windows: &[Window], range: TimeRange, scope: &Scope, selector: &str) -> Option<Self> {
        let (tenants, selector) = (&scope.tenants, parse_selector(selector).ok()?);
        let readable = scope.selector.as_deref().map(parse_selector).transpose().ok()?;
        let required = &Tagger::new(tenants.first()?, tenants).stored(selector.required());
        let requests = Vec::from_iter(tenants.iter().map(|tenant| StreamRequest { tenant, range, required }));
        let hash = |tagged: &Labels| selector.matches(tagged).then(|| Repeated::hash_of_stream(tagged));
        let select = |tenant: &str, labels: &Labels| {
            Tagger::new(tenant, tenants).with(labels, hash).filter(|_| readable.iter().all(|it| it.matches(labels)))
        };
        let (mut segments, mut repeats) = (Vec::new(), Vec::<Footprint>::new());
        for found in windows.iter().rev().filter_map(|window| store.compared(*window, &requests, &select)) {
            if segments.len() + found.segments.len() > SEGMENTS_MAX || repeats.len() + found.repeats.len() > REPEATS_MAX
            {
                break;
            }
            segments.extend(found.segments.into_iter().map(|(id, seqs, times)| (SegmentKey::of(&id), seqs, times)));
            repeats.extend(found.repeats);
        }
        Some(Self { segments, repeats: Footprints::of(vec![repeats]).within(range) })
    }
}

/// Maximum footprints of repeats.
const REPEATS_MAX: usize = FOOTPRINTS_MAX as usize / 4;
