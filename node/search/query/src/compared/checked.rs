//! Reads the [cross-checks](super::checks) for a query. They hold for its scans as long as each segment is in one scan.

use logmesh_protocol::time::TimeRange;
use logmesh_store::{Footprint, Store};

use super::checks::{CrossCheck, Repeat, SavedChecks};
use super::common_nanos;
use super::footprints::Footprints;
use super::messages::{Batches, FOOTPRINTS_MAX, SEGMENTS_MAX};

/// Segments of which no two have the same entry outside `repeats`.
pub(crate) struct Checked {
    /// The batches of each window, and the times of their entries.
    pub(crate) windows: Vec<(Batches, TimeRange)>,
    /// Their streams have only the bits of a [`Repeat`].
    pub(crate) repeats: Footprints,
}

impl Checked {
    /// Leaves out the oldest windows if a request could not list their segments, or if the repeats are too many.
    pub(crate) fn read(store: &Store, tenants: &[String], range: TimeRange) -> Self {
        let (mut windows, mut segments, mut repeats) = (Vec::new(), 0, Vec::new());
        let footprint = |Repeat { stream: (plain, tagged), first, last }: &Repeat| {
            Footprint::of_times(u64::from(if tenants.len() > 1 { *tagged } else { *plain }), *first, *last)
        };
        for check in SavedChecks::read(store).windows(range).filter_map(|window| CrossCheck::read(store, window)) {
            let Some(times) = check.range.filter(|times| common_nanos(*times, range) > 0) else { continue };
            let own = tenants.iter().filter_map(|tenant| check.repeats.get(tenant)).flatten();
            segments += check.batches.len();
            if segments > SEGMENTS_MAX || repeats.len() + own.clone().count() > REPEATS_MAX {
                break;
            }
            repeats.extend(own.map(footprint));
            windows.push((check.batches, times));
        }
        Self { windows, repeats: Footprints::of(vec![repeats]).within(range) }
    }
}

/// Returns the parts of `shared` that may be among [`Checked::repeats`].
pub(crate) fn repeats_within(repeats: &Footprints, shared: &Footprints) -> Footprints {
    let common = |own: &Footprint| {
        let all = repeats.of_stream(u64::from(own.stream as u16));
        let met = all[all.partition_point(|it| it.last < own.first)..].iter().take_while(|it| it.first <= own.last);
        Vec::from_iter(met.map(|it| Footprint::of_times(own.stream, it.first.max(own.first), it.last.min(own.last))))
    };
    Footprints::of(shared.iter().map(common).collect())
}

/// Maximum footprints of repeats.
const REPEATS_MAX: usize = FOOTPRINTS_MAX as usize;
