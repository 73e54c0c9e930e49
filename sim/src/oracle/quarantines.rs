//! Remembers which nodes cannot know yet that a holder has removed a damaged copy.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_protocol::id::NodeId;
use logmesh_protocol::message::Has;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;

use super::BatchPosition;
use super::handovers::NOTICE_TIME;
use crate::network::nanos;

/// The damaged copies that were removed a moment ago, by holder and batch.
#[derive(Debug, Default)]
pub(crate) struct Quarantines(BTreeMap<(NodeId, BatchPosition), Removal>);

/// The removal of a damaged copy.
#[derive(Debug)]
struct Removal {
    /// Simulation time from which all nodes are expected to know of it.
    noticed_at: u64,
    /// The nodes that the holder has told.
    told: BTreeSet<NodeId>,
}

impl Quarantines {
    /// Records that a holder has removed damaged batches from its disk.
    pub(crate) fn on_removed(&mut self, now: u64, holder: NodeId, segment: SegmentId, seqs: &SeqSet) {
        self.0.retain(|_, removal| now < removal.noticed_at);
        let removal = || Removal { noticed_at: now + nanos(NOTICE_TIME), told: BTreeSet::new() };
        self.0.extend(seqs.iter().map(|seq| ((holder, (segment, seq)), removal())));
    }

    /// Records that a node has received a list of the batches that `from` has.
    pub(crate) fn on_shown(&mut self, from: NodeId, to: NodeId, shown: &[Has]) {
        for ((holder, (segment, seq)), removal) in &mut self.0 {
            if *holder == from && shown.iter().any(|has| has.segment == *segment && !has.held.contains(*seq)) {
                removal.told.insert(to);
            }
        }
    }

    /// Returns whether a holder has just removed its copy of a batch, and the news has not reached `node`.
    pub(super) fn is_unnoticed(&self, now: u64, node: NodeId, copy: (NodeId, BatchPosition)) -> bool {
        self.0.get(&copy).is_some_and(|removal| now < removal.noticed_at && !removal.told.contains(&node))
    }
}
