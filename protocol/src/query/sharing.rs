//! Divides the segments of an origin that has released them evenly among their holders.
//!
//! Each origin and window is divided on its own, because a query can ask for just these. The result does not depend on the
//! range, so all scans of a query read two equal entries either on one node, which drops one, or on two nodes.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::plan::Known;
use crate::id::NodeId;
use crate::member::MemberRow;
use crate::placement::{self, Place};
use crate::segment::{SegmentId, Window};

/// The segments that each node scans of the present origin and window. The caller visits segments in order of their ids.
pub(super) struct Sharing<'a> {
    known: &'a Known<'a>,
    /// The nodes that have answered, in order.
    nodes: Vec<NodeId>,
    places: OnceCell<Vec<Place>>,
    /// None if the origin has not released its segments.
    group: Option<(Window, NodeId)>,
    assigned: BTreeMap<NodeId, u32>,
    /// The holders of the present segment if further nodes have it, otherwise empty.
    holders: Vec<NodeId>,
}

/// How reluctantly a node is chosen. The fields are in order of importance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cost {
    /// The node may drop its copy before it has scanned it.
    is_surplus: bool,
    assigned: u32,
    /// Nodes take turns by window, which is more even than chance.
    waits: usize,
}

impl<'a> Sharing<'a> {
    pub(super) fn new(known: &'a Known<'a>) -> Self {
        let nodes = known.answers().map(|(node, _)| node).collect();
        Self { known, nodes, places: OnceCell::new(), group: None, assigned: BTreeMap::new(), holders: Vec::new() }
    }

    /// Continues with a segment that `sources` nodes have.
    pub(super) fn visit(&mut self, segment: &SegmentId, sources: usize) {
        let Known { table, shed, copies, .. } = *self.known;
        let has_released = table.row(segment.origin()).is_some_and(MemberRow::has_released);
        let group = has_released.then_some((segment.window, segment.origin()));
        if std::mem::replace(&mut self.group, group) != group {
            self.assigned.clear();
        }
        // Placement costs a hash for each member, so it is computed only for the few segments that are moving.
        self.holders = match has_released && sources > usize::from(copies) {
            true => placement::holders(segment, self.places.get_or_init(|| placement::places(table, shed)), copies),
            false => Vec::new(),
        };
    }

    pub(super) fn cost(&self, node: NodeId) -> Cost {
        let Some((window, origin)) = self.group else { return Cost::default() };
        let (count, at) = (self.nodes.len(), self.nodes.binary_search(&node).unwrap_or(0));
        if self.known.is_gathered {
            return Cost { waits: if node == origin { 0 } else { at + 1 }, ..Cost::default() };
        }
        let waits = (at + window.0 as usize + usize::from(origin.as_bytes()[0])) % count.max(1);
        Cost {
            is_surplus: !self.holders.is_empty() && !self.holders.contains(&node),
            assigned: self.assigned.get(&node).copied().filter(|_| !planted!(SearchUnshared)).unwrap_or(0),
            // The origin is busy with new records, so it never takes the turn of another node.
            waits: if node == origin && waits > 0 { count } else { waits },
        }
    }

    pub(super) fn on_assigned(&mut self, node: NodeId) {
        *self.assigned.entry(node).or_default() += 1;
    }
}
