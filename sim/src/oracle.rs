//! The oracle checks the guarantees of the mesh. It remembers what nodes have acknowledged, and compares this with the
//! contents of all disks and with the answers to queries.
//!
//! Query results are checked as in Jepsen's set-full checker: for each acknowledged batch, the oracle remembers when
//! queries first returned it and last missed it.
//!
//! Where a safety check of the simulator makes an exception, a comment quotes the sentence of `guarantees.md` that allows it.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::id::{BatchId, NodeId};
use logmesh_protocol::replica::Ticket;
use logmesh_protocol::segment::{Class, SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::Timestamp;

pub use self::answers::{Answer, Missing};
use self::deletions::Deletions;
use self::quarantines::Quarantines;
use crate::disk::Disk;
use crate::hosts::{Hosts, node, slot};

mod answers;
mod deletions;
mod handovers;
mod quarantines;

/// Position of a batch: its segment and sequence number.
pub type BatchPosition = (SegmentId, u32);

/// What is known about all batches, and all violated guarantees.
#[derive(Debug, Default)]
pub struct Oracle {
    /// Appends that were assigned a position but are not answered yet, with the node that accepted them.
    assigned: BTreeMap<Ticket, (NodeId, BatchPosition)>,
    /// The positions of all appends, if forwarders need them.
    pub(crate) positions: Option<BTreeMap<Ticket, BatchPosition>>,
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
    /// When each holder was first asked whether a peer may drop a segment.
    relied_on: BTreeMap<(NodeId, SegmentId), u64>,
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
    /// Simulation time from which other nodes know of the start in which the origin acknowledged the batch (see
    /// [`crate::host::Host::is_established`]).
    heard_at: u64,
    /// Whether a rollback has ever taken one of its copies.
    was_rolled_back: bool,
    /// The losses of its copies that answers need not report any more.
    given_up: Vec<CopyState>,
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
    state: CopyState,
    /// Simulation time at which the copy got this state.
    since: u64,
}

/// The state of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// It is intact.
    Whole,
    /// It is corrupt, or was removed for that reason.
    Damaged,
    /// Its host has handed it over.
    Dropped,
    /// Its disk was erased.
    Wiped,
    /// Its disk was replaced by an image without it.
    RolledBack,
}

impl Batch {
    fn copies(&self) -> usize {
        self.whole().count()
    }

    fn whole(&self) -> impl Iterator<Item = &DiskCopy> {
        self.disks.iter().filter(|copy| copy.state == CopyState::Whole)
    }

    fn is_on(&self, host: &NodeId) -> bool {
        self.disks.iter().any(|copy| slot(host) == Some(usize::from(copy.disk)))
    }

    fn is_expected(&self) -> bool {
        // Excuse: "No acknowledged record is lost as long as one disk that stored it survives."
        self.acknowledged.is_some() && self.whole().next().is_some()
    }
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
                    heard_at: 0,
                    was_rolled_back: false,
                    given_up: Vec::new(),
                    disks,
                    absent: None,
                    present: None,
                });
            }
        }
        self.assigned.insert(ticket, (node, position));
        self.positions.iter_mut().for_each(|positions| _ = positions.insert(ticket, position));
    }

    /// Returns the segment of an append, and the number of disks that have ever stored it.
    pub(crate) fn disks_ever(&self, ticket: Ticket) -> Option<(SegmentId, usize)> {
        let position = *self.positions.as_ref()?.get(&ticket)?;
        Some((position.0, self.find(position)?.disks.len()))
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
            self.change(now, (node, position), CopyState::Whole);
        }
    }

    /// Records that a host has got another disk. The copies that this lacks get the state `lost`.
    pub fn on_disk_replaced(&mut self, now: u64, (node, disk): (NodeId, &Disk), lost: CopyState) {
        let all = self.segments.iter().flat_map(|(id, record)| (0..).zip(&record.batches).map(|(seq, _)| (*id, seq)));
        for (segment, seq) in all.collect::<Vec<_>>() {
            let state = match (disk.has_intact(segment, seq), disk.contains(segment, seq)) {
                (true, _) => CopyState::Whole,
                (false, true) => CopyState::Damaged,
                (false, false) => lost,
            };
            self.change(now, (node, (segment, seq)), state);
        }
    }

    /// Records that a host is rolled back. If its disk was wiped after its last start, no node can know of that. So the copies
    /// on that disk count as taken by the rollback.
    pub fn on_rolled_back(&mut self, host: NodeId, started_at: u64) {
        let is_unseen = |it: &DiskCopy| node(it.disk) == host && it.state == CopyState::Wiped && it.since > started_at;
        for batch in self.segments.values_mut().flat_map(|record| record.batches.iter_mut().flatten()) {
            // Excuse: "A node has started from an old copy of its disk."
            batch.was_rolled_back |= batch.disks.iter().any(is_unseen);
        }
    }

    /// Records that answers need not report what a host has lost so far.
    pub fn on_given_up(&mut self, host: NodeId) {
        for batch in self.segments.values_mut().flat_map(|record| record.batches.iter_mut().flatten()) {
            let lost = batch.disks.iter().filter(|it| node(it.disk) == host && it.state != CopyState::Whole);
            batch.given_up.extend(lost.map(|copy| copy.state));
        }
    }

    /// Records that other nodes know of a host's present start.
    pub fn on_heard(&mut self, now: u64, node: NodeId) {
        let own = self.segments.iter_mut().filter(|(segment, _)| segment.origin() == node);
        let batches = own.flat_map(|(_, record)| record.batches.iter_mut().flatten());
        batches.for_each(|batch| batch.heard_at = batch.heard_at.min(now));
    }

    /// Records what has become of a host's copy of a batch.
    pub fn change(&mut self, now: u64, (node, position): (NodeId, BatchPosition), state: CopyState) {
        let Some(disk) = slot(&node).and_then(|slot| u16::try_from(slot).ok()) else { return };
        let Some(batch) = self.find_mut(position) else { return };
        let (before, is_stored) = (batch.copies(), matches!(state, CopyState::Whole | CopyState::Damaged));
        match batch.disks.iter_mut().find(|copy| copy.disk == disk) {
            Some(copy) if copy.state == state => {}
            Some(copy) if is_stored || matches!(copy.state, CopyState::Whole | CopyState::Damaged) => {
                (copy.state, copy.since) = (state, now);
                batch.was_rolled_back |= state == CopyState::RolledBack;
            }
            None if is_stored => batch.disks.push(DiskCopy { disk, state, since: now }),
            Some(_) | None => {}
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
        let is_heard = hosts.get(&node).is_some_and(|host| host.is_established);
        let shown = hosts.get(&node).map_or(Timestamp::MIN, |host| host.now(now).timestamp);
        let is_expired = self.is_expired(&position.0);
        let Some(batch) = self.find_mut(position) else { return };
        let was_counted = batch.acknowledged.replace(now).is_some();
        batch.heard_at = if is_heard { batch.heard_at } else { u64::MAX };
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
        // Excuse: "Records are removed when they are older than `mesh.retention`"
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

/// Number of batches at the end of each segment that `unannounced` checks.
const UNANNOUNCED_CHECKED: usize = 8;
