//! Describes how a metric query counts entries, so that the store can combine those that count alike.

use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::Counting;
use logmesh_protocol::time::Timestamp;

use super::leaf_runners;
use super::metric::LeafRunner;
use crate::error::PlanError;
use crate::plan::Work;
use crate::selector::StreamMatcher;

/// How a metric query counts entries. If it has several aggregations, each statement applies to all of them.
#[derive(Debug)]
pub struct Counter(Vec<LeafRunner>);

impl Counter {
    /// Returns how a metric query counts entries, or `None` for a log query.
    pub(crate) fn new(work: &Work, matchers: &[StreamMatcher]) -> Result<Option<Self>, PlanError> {
        match work {
            Work::Log(_) => Ok(None),
            Work::Metric { leaves, grid } => Ok(Some(Self(leaf_runners(leaves, *grid, matchers)?))),
        }
    }
}

impl Counting for Counter {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        self.0.iter().map(|leaf| leaf.alike_until(time)).min().flatten()
    }

    fn is_settled(&self, labels: &Labels) -> bool {
        self.0.iter().all(|leaf| leaf.is_settled(labels))
    }

    fn reads_metadata(&self, metadata: &[u8]) -> bool {
        self.0.iter().any(|leaf| leaf.reads_metadata(metadata))
    }

    fn needs_lengths(&self) -> bool {
        self.0.iter().any(LeafRunner::needs_lengths)
    }
}
