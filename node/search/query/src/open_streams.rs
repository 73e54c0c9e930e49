//! Marks an answer as incomplete if a node of 0.3.0 may have missed records, because its selectors ignore the labels that have
//! become metadata. Runs only until the level of the mesh rises.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_logql::StreamMatcher;
use logmesh_protocol::level::{Feature, FeatureOff, Level};
use logmesh_protocol::moved::MOVED_LABELS;
use logmesh_protocol::query::Doubt;
use logmesh_protocol::time::TimeRange;
use tokio::time::timeout;

use super::coordinate::{Coordinator, ScanResults};
use super::tenants::{Reading, Scope};
use super::wire::{Listing, Outcome, Work};

/// The search for the streams that are [open](StreamMatcher::is_open) for a scan.
pub(super) struct OpenStreams {
    off: FeatureOff,
    range: TimeRange,
    selectors: Vec<StreamMatcher>,
}

impl OpenStreams {
    /// Returns `None` if all nodes read open streams, or `work` can have none.
    pub(super) fn of(level: Level, work: &Work) -> Option<Self> {
        let off = level.require(Feature::MovedLabels).err()?;
        let selectors = work.selectors(false)?;
        let has_matchers = selectors.iter().any(|selector| !selector.selector().matchers.is_empty());
        has_matchers.then(|| Self { off, range: work.range(), selectors })
    }

    /// Lists the streams that have moved a label of the selectors. Adds a doubt to complete `results`, unless none is open.
    pub(super) async fn note_in(
        self,
        results: &mut ScanResults,
        coordinator: &Coordinator,
        scope: &Scope,
        time_max: Duration,
    ) {
        let Some(admitted) = results.admitted.as_ref().filter(|_| results.completeness.complete) else { return };
        let matchers = self.selectors.iter().flat_map(|selector| &selector.selector().matchers);
        let names = Vec::from_iter(BTreeSet::from_iter(matchers.map(|matcher| matcher.name.as_str()))).join("|");
        let selectors = vec![format!("{{{MOVED_LABELS}=~`(.*,)?({names}|[*])(,.*)?`}}")];
        let work = Work::Streams { range: self.range, selectors, list: Listing::Streams, bytes_max: LIST_BYTES_MAX };
        let scope = Scope { reading: Reading::default(), ..scope.clone() };
        let listed = timeout(time_max, coordinator.run(&scope, work, admitted.beside(), time_max)).await;
        let has_open = |outcome: &Outcome| {
            let Outcome::Streams(streams) = outcome else { return false };
            streams.iter().any(|labels| self.selectors.iter().any(|selector| selector.is_open(labels)))
        };
        if !matches!(listed, Ok(Ok(listed)) if listed.completeness.complete && !listed.outcomes.iter().any(has_open)) {
            results.completeness.note_doubt(Doubt::Unsearched, self.off.to_string());
        }
    }
}

/// Maximum size of the streams that each node lists. With more, the answer counts as incomplete.
const LIST_BYTES_MAX: usize = 1 << 20;
