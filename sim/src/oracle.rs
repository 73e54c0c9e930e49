//! The oracle checks the guarantees of the mesh. It remembers what nodes have acknowledged, and compares this with the
//! contents of all disks and with the answers to queries.
//!
//! Query results are checked as in Jepsen's set-full checker: for each acknowledged batch, the oracle remembers when
//! queries first returned it and last missed it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_protocol::id::{BatchId, NodeId};
use logmesh_protocol::replica::Ticket;
use logmesh_protocol::segment::{Class, SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};

use self::deletions::Deletions;
use self::quarantines::Quarantines;
use crate::hosts::{Hosts, node, slot};
use crate::network::nanos;

mod deletions;
mod quarantines;

/// Position of a batch: its segment and sequence number.
pub type BatchPosition = (SegmentId, u32);

/// What is known about all batches, and all violated guarantees.
#[derive(Debug, Default)]
pub struct Oracle {
    /// Appends that were assigned a position but are not answered yet, with the node that accepted them.
    assigned: BTreeMap<Ticket, (NodeId, BatchPosition)>,
    segments: BTreeMap<SegmentId, SegmentRecord>,
    /// Number of acknowledged batches, indexed by the number of disks with an intact copy. Expired batches are
    /// excluded.
    copies: Vec<u64>,
    /// The batches in the intact objects of the archive.
    pub(crate) archived: BTreeMap<SegmentId, SeqSet>,
    /// Delete requests.
    pub(crate) deletions: Deletions,
    /// Damaged copies that were removed a moment ago.
    pub(crate) quarantines: Quarantines,
    /// Violated guarantees. Each text begins with the name of the guarantee and a colon.
    pub broken: Vec<String>,
    /// Number of answers that were marked complete, and number of all other answers.
    pub claims: (u64, u64),
    /// Number of acknowledged appends.
    pub acknowledged_count: u64,
    /// Number of refused appends.
    pub refused_count: u64,
    /// When a disk was last erased, and whose it was.
    erased: Option<(u64, NodeId)>,
}

/// The batches of a segment.
#[derive(Debug, Default)]
struct SegmentRecord {
    batches: Vec<Option<Batch>>,
    /// Whether the segment has expired, so that no node needs to keep it.
    is_expired: bool,
}

/// A batch that a node has accepted.
#[derive(Debug)]
struct Batch {
    id: BatchId,
    /// Simulation time of the acknowledgement.
    acknowledged: Option<u64>,
    /// What the origin's wall clock showed at the acknowledgement.
    shown: Timestamp,
    /// Whether the origin was not established when it acknowledged the batch (see
    /// [`crate::host::Host::is_established`]). Such a node accepts writes although no other node may know that it is
    /// running, so queries may miss the batch.
    is_unseen: bool,
    /// Disks on which the batch became durable.
    disks: Vec<DiskCopy>,
    /// When a query last missed the batch after its acknowledgement.
    absent: Option<u64>,
    /// When a query first returned the batch.
    present: Option<u64>,
}

/// A copy of a batch on one disk.
#[derive(Clone, Copy, Debug)]
struct DiskCopy {
    /// Slot of the host.
    disk: u16,
    /// Whether the copy is still intact.
    is_whole: bool,
    /// Simulation time at which the copy became intact.
    since: u64,
}

impl Batch {
    fn copies(&self) -> usize {
        self.whole().count()
    }

    fn whole(&self) -> impl Iterator<Item = &DiskCopy> {
        self.disks.iter().filter(|copy| copy.is_whole)
    }

    fn is_on(&self, host: &NodeId) -> bool {
        self.disks.iter().any(|copy| slot(host) == Some(usize::from(copy.disk)))
    }

    fn is_expected(&self) -> bool {
        self.acknowledged.is_some() && self.whole().next().is_some()
    }

    /// Returns whether the answering nodes knew a holder of this batch. Copies that arrived after the query began do not
    /// count, because the survey of the query may have missed them.
    fn was_known(&self, answer: &Answer<'_>) -> bool {
        self.known_copies(answer).next().is_some()
    }

    fn known_copies(&self, answer: &Answer<'_>) -> impl Iterator<Item = &DiskCopy> {
        self.whole().filter(|copy| answer.remembered.get(&node(copy.disk)).is_some_and(|until| copy.since <= *until))
    }
}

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
}

/// What an answer lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Missing {
    /// Number of missing batches.
    pub batches: u64,
    /// Time since the oldest missing batch was acknowledged.
    pub staleness: Duration,
}

/// Numbers of acknowledged batches, by whether queries returned them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reads {
    /// Batches that were returned by every query that covered them.
    pub stable: u64,
    /// Batches that some queries returned and others missed.
    pub stale: u64,
    /// Batches that queries covered but never returned.
    pub lost: u64,
    /// Batches that no query covered.
    pub unread: u64,
    /// Maximum time from the acknowledgement of a stale batch to the last query that missed it.
    pub slowest: Duration,
}

impl Oracle {
    /// Records that an append was assigned a position.
    pub fn on_assigned(&mut self, node: NodeId, ticket: Ticket, position: BatchPosition, id: BatchId) {
        let batches = &mut self.segments.entry(position.0).or_default().batches;
        let at = position.1 as usize;
        if batches.len() <= at {
            batches.resize_with(at + 1, || None);
        }
        match &batches[at] {
            Some(other) if other.id != id => {
                let other = other.id;
                self.broken.push(format!("one writer: {position:?} was assigned to {other:?} and to {id:?}"));
            }
            Some(_) => {}
            None => {
                let disks = Vec::with_capacity(3);
                batches[at] = Some(Batch {
                    id,
                    acknowledged: None,
                    shown: Timestamp::MIN,
                    is_unseen: false,
                    disks,
                    absent: None,
                    present: None,
                });
            }
        }
        self.assigned.insert(ticket, (node, position));
    }

    fn find_mut(&mut self, position: BatchPosition) -> Option<&mut Batch> {
        self.segments.get_mut(&position.0)?.batches.get_mut(position.1 as usize)?.as_mut()
    }

    fn find(&self, position: BatchPosition) -> Option<&Batch> {
        self.segments.get(&position.0)?.batches.get(position.1 as usize)?.as_ref()
    }

    /// Records that batches became durable on a disk.
    pub fn on_durable(&mut self, now: u64, node: NodeId, positions: impl IntoIterator<Item = BatchPosition>) {
        for position in positions {
            self.change(position, node, Some(now));
        }
    }

    /// Records that a fault destroyed a copy of a batch.
    pub fn on_copy_lost(&mut self, node: NodeId, position: BatchPosition) {
        self.change(position, node, None);
    }

    /// Records that a copy became intact at `whole_at`, or that it was lost if `whole_at` is `None`.
    fn change(&mut self, position: BatchPosition, node: NodeId, whole_at: Option<u64>) {
        let Some(disk) = slot(&node).and_then(|slot| u16::try_from(slot).ok()) else { return };
        let Some(batch) = self.find_mut(position) else { return };
        let before = batch.copies();
        match (batch.disks.iter_mut().find(|copy| copy.disk == disk), whole_at) {
            (Some(copy), None) => copy.is_whole = false,
            (Some(copy), Some(_)) if copy.is_whole => {}
            (Some(copy), Some(since)) => (copy.is_whole, copy.since) = (true, since),
            (None, Some(since)) => batch.disks.push(DiskCopy { disk, is_whole: true, since }),
            (None, None) => {}
        }
        let (after, is_counted) = (batch.copies(), batch.acknowledged.is_some());
        if is_counted && !self.segments[&position.0].is_expired {
            self.recount(before, after);
        }
    }

    fn recount(&mut self, before: usize, after: usize) {
        self.uncount(before);
        self.count(after);
    }

    fn count(&mut self, copies: usize) {
        if self.copies.len() <= copies {
            self.copies.resize(copies + 1, 0);
        }
        self.copies[copies] += 1;
    }

    fn uncount(&mut self, copies: usize) {
        self.copies[copies] -= 1;
    }

    /// Records that a disk was erased.
    pub fn on_disk_wiped(&mut self, now: u64, node: NodeId) {
        self.erased = Some((now, node));
        let all = self
            .segments
            .iter()
            .flat_map(|(segment, record)| (0..).zip(&record.batches).map(|(seq, _)| (*segment, seq)));
        for position in all.collect::<Vec<_>>() {
            self.on_copy_lost(node, position);
        }
    }

    /// Marks all segments of a class before the window `first` as expired.
    pub fn expire(&mut self, class: Class, first: Window) {
        let past = self.segments.iter().take_while(|(segment, _)| segment.window < first);
        let past = past
            .filter(|(segment, record)| segment.class() == class && !record.is_expired)
            .map(|(segment, _)| *segment);
        past.collect::<Vec<_>>().into_iter().for_each(|segment| self.mark_expired(segment));
    }

    /// Returns whether a segment has expired.
    pub fn is_expired(&self, segment: &SegmentId) -> bool {
        self.segments.get(segment).is_some_and(|record| record.is_expired)
    }

    /// Returns whether all batches of a segment were acknowledged before `time`.
    pub fn is_older(&self, segment: &SegmentId, time: u64) -> bool {
        let batches = self.segments.get(segment).into_iter().flat_map(|record| record.batches.iter().flatten());
        batches.filter_map(|batch| batch.acknowledged).all(|at| at < time)
    }

    /// Marks a segment as expired.
    pub fn mark_expired(&mut self, segment: SegmentId) {
        let record = self.segments.entry(segment).or_default();
        if std::mem::replace(&mut record.is_expired, true) {
            return;
        }
        let counted = record.batches.iter().flatten().filter(|batch| batch.acknowledged.is_some());
        for copies in counted.map(Batch::copies).collect::<Vec<_>>() {
            self.uncount(copies);
        }
    }

    /// Checks "durable before acknowledged": at least `copies` disks have the batch, including the disk of the
    /// acknowledging node.
    pub fn on_acknowledged(&mut self, now: u64, ticket: Ticket, copies: u8, hosts: &Hosts) {
        let Some((node, position)) = self.assigned.remove(&ticket) else {
            self.broken.push(format!(
                "durable before acknowledged: {ticket:?} was acknowledged before it was assigned a position"
            ));
            return;
        };
        self.acknowledged_count += 1;
        let is_unseen = hosts.get(&node).is_none_or(|host| !host.is_established);
        let shown = hosts.get(&node).map_or(Timestamp::MIN, |host| host.now(now).timestamp);
        let is_expired = self.is_expired(&position.0);
        let Some(batch) = self.find_mut(position) else { return };
        let was_counted = batch.acknowledged.replace(now).is_some();
        batch.is_unseen |= is_unseen;
        batch.shown = shown;
        let (whole, is_here, disks) = (batch.copies(), batch.is_on(&node), batch.disks.clone());
        if !was_counted && !is_expired {
            self.count(whole);
        }
        if !is_here {
            self.broken.push(format!("durable before acknowledged: {position:?} is not on the disk of {node:?}"));
        }
        if disks.len() < usize::from(copies) {
            self.broken.push(format!(
                "reported copies exist: {position:?} was reported to be on {copies} disks but is on {disks:?}"
            ));
        }
    }

    /// Checks that other nodes have all batches of a segment that a node drops before the segment expires.
    pub fn on_dropped(&mut self, (now, copies): (u64, u8), node: NodeId, segment: SegmentId, hosts: &Hosts) {
        for position in self.check_handed_over((now, copies), node, segment, hosts) {
            self.on_copy_lost(node, position);
        }
    }

    /// Checks that other nodes have all batches that a node holds when it leaves.
    pub fn on_left(&mut self, (now, copies): (u64, u8), node: NodeId, hosts: &Hosts) {
        let held: BTreeSet<SegmentId> = hosts[&node].disk.ids().map(|(segment, ..)| segment).collect();
        for segment in held.into_iter().filter(|segment| !self.is_expired(segment)).collect::<Vec<_>>() {
            self.check_handed_over((now, copies), node, segment, hosts);
        }
    }

    /// Checks that enough other nodes have each batch of `segment` that is on the disk of `node`. Returns the positions
    /// of these batches.
    fn check_handed_over(
        &mut self,
        (now, copies): (u64, u8),
        node: NodeId,
        segment: SegmentId,
        hosts: &Hosts,
    ) -> Vec<BatchPosition> {
        // The node cannot know yet that another disk was erased a moment ago.
        let is_unnoticed = |(at, other): (u64, NodeId)| other != node && now < at + nanos(NOTICE_TIME);
        let unnoticed = usize::from(self.erased.is_some_and(is_unnoticed));
        // If fewer than `copies` joined members have a weight, all of them are holders.
        let places = hosts[&node].replica.iter().flat_map(|replica| replica.members_table().placed());
        let joined = places.filter(|place| place.weight > 0).count();
        let holders = usize::from(copies).min(joined);
        let positions: Vec<BatchPosition> =
            hosts[&node].disk.ledger(segment).into_iter().map(|(seq, _)| (segment, seq)).collect();
        for position in positions.iter().filter(|position| !is_in(&self.archived, position)) {
            // Corrupt copies count, too, because the holder may have confirmed the copy before the damage was found.
            // For the same reason, a copy counts while the news of its removal is on its way.
            let named = self.find(*position).into_iter().flat_map(|batch| &batch.disks);
            let others = named.map(|copy| crate::hosts::node(copy.disk)).filter(|other| *other != node);
            let seems_held = |other: &NodeId| {
                hosts[other].disk.contains(position.0, position.1)
                    || self.quarantines.is_unnoticed(now, node, (*other, *position))
            };
            let others = others.filter(seems_held).count();
            if others + unnoticed < holders.saturating_sub(1).max(1) {
                self.broken.push(format!(
                    "nothing is dropped too early: {node:?} drops {position:?}, and {others} other nodes have it"
                ));
            }
        }
        positions
    }

    /// Records that an append was refused.
    pub fn on_refused(&mut self, ticket: Ticket) {
        self.assigned.remove(&ticket);
        self.refused_count += 1;
    }

    /// Checks the contents of all disks: no acknowledged batch is lost while a disk that stored it survives, and no
    /// disk has a batch that was never written.
    pub fn check_disks(&mut self, hosts: &Hosts) {
        let mut phantoms = Vec::new();
        for host in hosts.values() {
            for (segment, seq, id) in host.disk.ids() {
                if self.find((segment, seq)).is_none_or(|batch| batch.id != id) {
                    phantoms.push(format!(
                        "no phantoms: {:?} has batch {seq} of {segment:?}, which was never written like this",
                        host.id
                    ));
                }
            }
        }
        self.broken.append(&mut phantoms);
        let has = |disk: &u16, position: &BatchPosition| {
            hosts.at(usize::from(*disk)).is_some_and(|host| host.disk.has_intact(position.0, position.1))
        };
        let lost: Vec<String> = self
            .expected_batches()
            .filter(|(position, batch)| !batch.disks.iter().any(|copy| has(&copy.disk, position)))
            .filter(|(position, _)| !is_in(&self.archived, position))
            .map(|(position, batch)| {
                format!("no acknowledged batch is lost: {position:?} is on no disk; it was on {:?}", batch.disks)
            })
            .collect();
        self.broken.extend(lost);
    }

    fn expected_batches(&self) -> impl Iterator<Item = (BatchPosition, &Batch)> {
        let living = self.segments.iter().filter(|(_, record)| !record.is_expired);
        let batches = living.flat_map(|(segment, record)| {
            (0..).zip(&record.batches).filter_map(|(seq, batch)| Some(((*segment, seq), batch.as_ref()?)))
        });
        batches.filter(|(_, batch)| batch.is_expected())
    }

    /// Returns whether faults have destroyed all copies of a batch that has not expired.
    pub fn has_lost(&self) -> bool {
        let living = self.segments.values().filter(|record| !record.is_expired);
        let mut batches = living.flat_map(|record| record.batches.iter().flatten());
        batches.any(|batch| !batch.disks.is_empty() && batch.copies() == 0)
    }

    /// Returns all acknowledged batches that must still exist.
    pub fn expected(&self) -> impl Iterator<Item = BatchPosition> {
        self.expected_batches().map(|(position, _)| position)
    }

    /// Returns the segment and the host of each copy of a batch that has ever been durable.
    pub(crate) fn copies_ever(&self) -> impl Iterator<Item = (SegmentId, NodeId)> {
        self.segments.iter().flat_map(|(segment, record)| {
            record.batches.iter().flatten().flat_map(|batch| &batch.disks).map(|copy| (*segment, node(copy.disk)))
        })
    }

    /// Returns the number of acknowledged batches, indexed by the number of disks with an intact copy.
    pub fn copies(&self) -> &[u64] {
        &self.copies
    }

    /// Checks "sound completeness": an answer marked complete contains all batches that were acknowledged before the
    /// query began. A batch is exempt if the answering nodes know none of its holders. This happens if every node that
    /// knew the holders has lost its disk.
    pub fn check_answer(&mut self, answer: &Answer<'_>) -> Missing {
        let mut missing = Missing::default();
        let mut unsound = None;
        for (segment, record) in self.segments.iter_mut().filter(|(_, record)| !record.is_expired) {
            if !segment.window.overlaps(&answer.range) {
                continue;
            }
            let nothing = SeqSet::new();
            let found = answer.found.get(segment).unwrap_or(&nothing);
            for (seq, batch) in (0..).zip(&mut record.batches) {
                let Some(batch) = batch.as_mut().filter(|batch| batch.is_expected()) else { continue };
                if found.contains(seq) {
                    batch.present.get_or_insert(answer.ended);
                    continue;
                }
                let Some(acknowledged) = batch.acknowledged.filter(|at| *at <= answer.began) else { continue };
                batch.absent = Some(answer.ended);
                missing.batches += 1;
                missing.staleness = missing.staleness.max(Duration::from_nanos(answer.ended - acknowledged));
                if !batch.is_unseen && unsound.is_none() && batch.was_known(answer) {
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
    /// its clock showed `until`, at simulation time `said`. A batch is exempt if it has a damaged copy, or if the answering
    /// nodes know none of its holders. They cannot know of a copy that the origin has fetched again after `said`.
    pub fn check_included(&mut self, origin: NodeId, (until, said): (Timestamp, u64), answer: &Answer<'_>) {
        let nothing = SeqSet::new();
        let living = self.segments.iter().filter(|(id, record)| id.origin() == origin && !record.is_expired);
        for (segment, record) in living.filter(|(id, _)| id.window.overlaps(&answer.range)) {
            let found = answer.found.get(segment).unwrap_or(&nothing);
            let batches = (0..).zip(&record.batches).filter_map(|(seq, batch)| Some((seq, batch.as_ref()?)));
            let mut missing = batches.filter(|(seq, batch)| {
                let is_meant = batch.acknowledged.is_some() && batch.shown < until && !batch.is_unseen;
                let is_fetched_later = |copy: &DiskCopy| {
                    node(copy.disk) == origin && copy.since > said && batch.acknowledged < Some(copy.since)
                };
                is_meant
                    && batch.disks.iter().all(|copy| copy.is_whole)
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

    /// Checks whether the origin of a segment has announced its batches. Returns a batch that was acknowledged before
    /// `before`, is missing on a holder, and is not covered by the announced `head`, once with each holder that lacks it.
    /// Only the last few batches are checked.
    pub fn unannounced(&self, segment: &SegmentId, head: u32, holders: &[NodeId], before: u64) -> Vec<(u32, NodeId)> {
        let Some(SegmentRecord { batches, .. }) = self.segments.get(segment) else { return Vec::new() };
        // Only batches that are intact on the origin's own disk are checked, and not those that it has dropped and fetched again.
        let is_first = |batch: &Batch, copy: &DiskCopy| batch.acknowledged.is_none_or(|at| copy.since <= at);
        let at_origin =
            |batch: &Batch| batch.whole().any(|copy| node(copy.disk) == segment.origin() && is_first(batch, copy));
        let is_told = |batch: &Batch| !at_origin(batch) || holders.iter().all(|holder| batch.is_on(holder));
        let mut last = batches.iter().enumerate().skip(head as usize).rev().take(UNANNOUNCED_CHECKED);
        let unannounced = last.find(|(_, batch)| {
            let old = batch.as_ref().filter(|batch| batch.acknowledged.is_some_and(|at| at <= before));
            old.is_some_and(|batch| !is_told(batch))
        });
        // The origin may have offloaded the batch, and fetched it again.
        let unannounced = unannounced.filter(|(seq, _)| !is_in(&self.archived, &(*segment, *seq as u32)));
        let Some((seq, Some(batch))) = unannounced else { return Vec::new() };
        holders.iter().filter(|holder| !batch.is_on(holder)).map(|holder| (seq as u32, *holder)).collect()
    }

    /// Returns statistics over all queries.
    pub fn reads(&self) -> Reads {
        let mut reads = Reads::default();
        for (_, batch) in self.expected_batches() {
            match (batch.present, batch.absent) {
                (None, None) => reads.unread += 1,
                (Some(_), None) => reads.stable += 1,
                (None, Some(_)) => reads.lost += 1,
                (Some(present), Some(absent)) => {
                    reads.stale += 1;
                    let acknowledged = batch.acknowledged.unwrap_or(present);
                    reads.slowest = reads.slowest.max(Duration::from_nanos(absent.saturating_sub(acknowledged)));
                }
            }
        }
        reads
    }
}

fn is_in(batches: &BTreeMap<SegmentId, SeqSet>, (segment, seq): &BatchPosition) -> bool {
    batches.get(segment).is_some_and(|seqs| seqs.contains(*seq))
}

/// Time after which the other nodes have noticed that a node has lost its disk or a copy.
const NOTICE_TIME: Duration = Duration::from_secs(5);
/// Number of batches at the end of each segment that `unannounced` checks.
const UNANNOUNCED_CHECKED: usize = 8;
