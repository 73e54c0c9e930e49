//! Checks that nothing is dropped too early: other disks must have intact copies of what a node drops or leaves behind.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::message::Has;
use logmesh_protocol::segment::SegmentId;

use super::{BatchPosition, CopyState, DiskCopy, Oracle, is_in};
use crate::hosts::{Hosts, node};
use crate::network::nanos;

impl Oracle {
    /// Records that a peer has asked a holder whether it may drop these segments.
    pub fn on_relied_on(&mut self, now: u64, holder: NodeId, shown: &[Has]) {
        shown.iter().for_each(|has| _ = self.relied_on.entry((holder, has.segment)).or_insert(now));
    }

    /// Checks that other nodes have all batches of a segment that a node drops before the segment expires.
    pub fn on_dropped(&mut self, (now, copies): (u64, u8), id: NodeId, segment: SegmentId, hosts: &Hosts) {
        for position in self.check_handed_over((now, copies), id, segment, hosts) {
            self.change(now, (id, position), CopyState::Dropped);
        }
    }

    /// Checks that other nodes have all batches that a node holds when it leaves.
    pub fn on_left(&mut self, (now, copies): (u64, u8), id: NodeId, hosts: &Hosts) {
        let held: BTreeSet<SegmentId> = hosts[&id].disk.ids().map(|(segment, ..)| segment).collect();
        for segment in held.into_iter().filter(|segment| !self.is_expired(segment)).collect::<Vec<_>>() {
            self.check_handed_over((now, copies), id, segment, hosts);
        }
    }

    /// Checks that enough other nodes have each batch of `segment` that is on the disk of `id`. Returns the positions
    /// of these batches.
    fn check_handed_over(
        &mut self,
        (now, copies): (u64, u8),
        id: NodeId,
        segment: SegmentId,
        hosts: &Hosts,
    ) -> Vec<BatchPosition> {
        // If fewer than `copies` joined members have a weight, all of them are holders.
        let places = hosts[&id].replica.iter().flat_map(|replica| replica.members_table().placed());
        let joined = places.filter(|place| place.weight > 0).count();
        let holders = usize::from(copies).min(joined);
        let positions: Vec<BatchPosition> =
            hosts[&id].disk.ledger(segment).into_iter().map(|(seq, _)| (segment, seq)).collect();
        for position in positions.iter().filter(|position| !is_in(&self.archived, position)) {
            let copies = self.find(*position).into_iter().flat_map(|batch| &batch.disks);
            let others = copies.filter(|copy| node(copy.disk) != id);
            let others = others.filter(|copy| self.counts(now, id, (*position, copy), hosts)).count();
            if others < holders.saturating_sub(1).max(1) {
                self.broken.push(format!(
                    "nothing is dropped too early: {id:?} drops {position:?}, and {others} other nodes have it"
                ));
            }
        }
        positions
    }

    /// Tells whether the node `id` may rely on a copy.
    fn counts(&self, now: u64, id: NodeId, (position, copy): (BatchPosition, &DiskCopy), hosts: &Hosts) -> bool {
        let holder = node(copy.disk);
        let is_stored = hosts[&holder].disk.contains(position.0, position.1);
        // Excuse: "A copy is lost or damaged just after it was confirmed."
        let is_read_before = self.relied_on.get(&(holder, position.0)).is_some_and(|at| *at <= copy.since);
        match copy.state {
            CopyState::Whole | CopyState::Dropped => is_stored,
            // Excuse: "A node of weight 0 that stops has no time for this reading"
            CopyState::Damaged if is_read_before || hosts[&id].is_stopping => {
                is_stored || self.quarantines.is_unnoticed(now, id, (holder, position))
            }
            CopyState::Damaged => false,
            CopyState::Wiped | CopyState::RolledBack => now < copy.since + nanos(NOTICE_TIME),
        }
    }
}

/// Time after which the other nodes have noticed that a node has lost its disk or a copy.
pub(super) const NOTICE_TIME: Duration = Duration::from_secs(5);
