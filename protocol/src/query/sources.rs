//! Remembers which nodes the scans of one query have read from, so that later scans read from the same ones.
//!
//! A node drops equal entries among its own batches, and the coordinator subtracts those that several nodes have. It finds
//! these in earlier scans. If a batch is read on another node in between, an entry counts twice or not at all.

use std::collections::BTreeMap;

use super::coordinator::ScanOrder;
use crate::id::NodeId;
use crate::member::MemberDisk;
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;

/// The nodes from which a query has first read each segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// The origins that have scanned their own segments. None before the first scan.
    own: Option<BTreeMap<NodeId, MemberDisk>>,
    assigned: BTreeMap<SegmentId, Parts>,
    has_moved: bool,
}

type Parts = BTreeMap<NodeId, SeqSet>;

impl Sources {
    /// Adds the orders of a scan that has ended. Batches that have arrived since the first scan of their segment may be
    /// read anywhere, because they are newer than the query.
    pub fn add(&mut self, orders: BTreeMap<NodeId, ScanOrder>) {
        let (mut own, mut assigned) = (BTreeMap::new(), BTreeMap::<SegmentId, Parts>::new());
        for (node, order) in orders {
            own.extend(order.own.map(|scan| (node, scan.since)));
            for (segment, seqs) in order.assigned {
                assigned.entry(segment).or_default().insert(node, seqs);
            }
        }
        self.has_moved |= *self.own.get_or_insert_with(|| own.clone()) != own;
        for (segment, parts) in assigned {
            let first = self.assigned.entry(segment).or_insert_with(|| parts.clone());
            let is_kept = |(node, seqs): (&NodeId, &SeqSet)| parts.get(node).is_some_and(|part| part.is_superset(seqs));
            self.has_moved |= !first.iter().all(is_kept);
        }
    }

    /// Returns whether two scans may have read a batch on different nodes.
    pub fn has_moved(&self) -> bool {
        self.has_moved
    }

    pub(super) fn has_read(&self, segment: &SegmentId, node: NodeId) -> bool {
        self.assigned.get(segment).is_some_and(|parts| parts.contains_key(&node))
    }
}
