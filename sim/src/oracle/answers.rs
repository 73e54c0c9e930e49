//! Checks what answers claim: that they are complete, or that they include an absent node's batches until some time.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};

use super::{Batch, CopyState, DiskCopy, Oracle};
use crate::hosts::node;

/// The result of a query.
#[derive(Clone, Copy, Debug)]
pub struct Answer<'a> {
    /// Simulation time at which the query began.
    pub began: u64,
    /// Simulation time at which the query ended.
    pub ended: u64,
    /// Time range of the query.
    pub range: TimeRange,
    /// The scanned batches.
    pub found: &'a BTreeMap<SegmentId, SeqSet>,
    /// Whether the answer is marked complete.
    pub claims_complete: bool,
    /// All members known to the nodes that answered.
    /// Each has the simulation time up to which the answer can know of its copies.
    pub remembered: &'a BTreeMap<NodeId, u64>,
    /// The nodes that answered.
    pub surveyed: &'a [NodeId],
    /// Whether the nodes with an old disk knew on which nodes the stopped ones rely.
    pub knows_takers: bool,
}

/// The gaps in an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Missing {
    /// Number of missing batches.
    pub batches: u64,
    /// Time since the oldest missing batch was acknowledged.
    pub staleness: Duration,
}

impl Batch {
    /// Returns whether a complete answer must have this batch.
    fn is_owed(&self, answer: &Answer<'_>) -> bool {
        // Excuse: "A new node has not found the mesh yet."
        // Excuse: "A node stopped cleanly, was started again, and has not found the mesh yet."
        let is_heard = self.heard_at <= answer.began;
        let is_passed_on =
            |copy: &DiskCopy| copy.state == CopyState::Dropped || !answer.remembered.contains_key(&node(copy.disk));
        // Excuse: "no running node has heard that a stopped node relies on this disk"
        let is_unnoticed = self.was_rolled_back && (!answer.knows_takers || self.disks.iter().any(is_passed_on));
        let is_reached = |copy: &DiskCopy| !is_unnoticed || answer.surveyed.contains(&node(copy.disk));
        // Excuse: "or an operator has given it up"
        let is_given_up = self.given_up.contains(&CopyState::Damaged);
        let is_at_hand = |copy: &DiskCopy| copy.state == CopyState::Whole && answer.surveyed.contains(&node(copy.disk));
        is_heard && self.known_copies(answer).any(|copy| is_reached(copy) && (!is_given_up || is_at_hand(copy)))
    }

    /// Returns whether the last copy was lost with a store, and no answer for its time may be complete.
    fn is_missed(&self, answer: &Answer<'_>) -> bool {
        let is_known = |copy: &DiskCopy| {
            // Excuse: "Several nodes have lost their stores, and have met only each other."
            answer.remembered.get(&node(copy.disk)).is_some_and(|until| copy.since <= *until)
        };
        let mut lost = self.disks.iter().filter(|copy| copy.state != CopyState::Dropped).peekable();
        let is_wiped = lost.peek().is_some() && lost.all(|copy| copy.state == CopyState::Wiped && is_known(copy));
        let is_acknowledged = self.acknowledged.is_some_and(|at| at.max(self.heard_at) <= answer.began);
        // Excuse: "or an operator has given it up"
        is_wiped && is_acknowledged && self.given_up.is_empty() && !self.was_rolled_back
    }

    /// Returns the copies on the hosts that the answering nodes knew. Those that arrived after the query began do not count,
    /// because its survey may have missed them.
    fn known_copies(&self, answer: &Answer<'_>) -> impl Iterator<Item = &DiskCopy> {
        // Excuse: "Several nodes have lost their stores, and have met only each other."
        self.whole().filter(|copy| answer.remembered.get(&node(copy.disk)).is_some_and(|until| copy.since <= *until))
    }
}

impl Oracle {
    /// Checks "sound completeness": an answer marked complete contains all batches that were acknowledged before the
    /// query began.
    pub fn check_answer(&mut self, answer: &Answer<'_>) -> Missing {
        let mut missing = Missing::default();
        let mut unsound = None;
        // Excuse: "An answer without removed records is still complete."
        for (segment, record) in self.segments.iter_mut().filter(|(_, record)| !record.is_expired) {
            if !segment.window.overlaps(&answer.range) {
                continue;
            }
            let nothing = SeqSet::new();
            let found = answer.found.get(segment).unwrap_or(&nothing);
            for (seq, batch) in (0..).zip(&mut record.batches) {
                let Some(batch) = batch else { continue };
                if !batch.is_expected() {
                    let is_lost = !found.contains(seq) && batch.is_missed(answer);
                    unsound = unsound.or_else(|| is_lost.then(|| ((*segment, seq), batch.disks.clone())));
                    continue;
                }
                if found.contains(seq) {
                    batch.present.get_or_insert(answer.ended);
                    continue;
                }
                let Some(acknowledged) = batch.acknowledged.filter(|at| *at <= answer.began) else { continue };
                batch.absent = Some(answer.ended);
                missing.batches += 1;
                missing.staleness = missing.staleness.max(Duration::from_nanos(answer.ended - acknowledged));
                if unsound.is_none() && batch.is_owed(answer) {
                    unsound = Some(((*segment, seq), batch.disks.clone()));
                }
            }
        }
        match answer.claims_complete {
            true => self.claims.0 += 1,
            false => self.claims.1 += 1,
        }
        if let Some((position, disks)) = unsound.filter(|_| answer.claims_complete) {
            self.broken.push(format!(
                "sound completeness: {position:?} is missing in an answer marked complete; it is on {disks:?}"
            ));
        }
        missing
    }

    /// Checks "sound completeness" for an answer that claims to include everything that `origin` acknowledged before
    /// its clock showed `until`, at simulation time `said`.
    pub fn check_included(&mut self, origin: NodeId, (until, said): (Timestamp, u64), answer: &Answer<'_>) {
        let nothing = SeqSet::new();
        let living = self.segments.iter().filter(|(id, record)| id.origin() == origin && !record.is_expired);
        for (segment, record) in living.filter(|(id, _)| id.window.overlaps(&answer.range)) {
            let found = answer.found.get(segment).unwrap_or(&nothing);
            let batches = (0..).zip(&record.batches).filter_map(|(seq, batch)| Some((seq, batch.as_ref()?)));
            let mut missing = batches.filter(|(seq, batch)| {
                let is_meant = batch.acknowledged.is_some() && batch.shown < until && batch.heard_at <= said;
                // Excuse: "Records from before that time can be missing if one of their copies was lost or damaged"
                let is_fetched_later = |copy: &DiskCopy| {
                    node(copy.disk) == origin && copy.since > said && batch.acknowledged < Some(copy.since)
                };
                is_meant
                    && !batch.was_rolled_back
                    && batch.disks.iter().all(|copy| copy.state == CopyState::Whole)
                    && batch.known_copies(answer).any(|copy| !is_fetched_later(copy))
                    && !found.contains(*seq)
            });
            if let Some((seq, batch)) = missing.next() {
                self.broken.push(format!(
                    "sound completeness: {:?} is missing in an answer that claims to include all that {origin:?} acknowledged until {until}; it is on {:?}",
                    (*segment, seq),
                    batch.disks
                ));
                return;
            }
        }
    }
}
