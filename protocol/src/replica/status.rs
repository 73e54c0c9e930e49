//! What the state machine shows to operators and to query coordinators. Reading changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::Replica;
use super::expiry::{self, ClockStatus, RetentionStatus};
use super::policies::Durability;
use super::progress::Remaining;
use super::scrub::ScrubStatus;
use super::segments::Segment;
use crate::deletion::DeletionTable;
use crate::duty;
use crate::id::{Boot, NodeId};
use crate::member::{MemberRow, MemberState, MemberTable};
use crate::merkle::Digest;
use crate::policy::PolicyTable;
use crate::query::{self, Heads, OwnScan, SurveyAnswer, SurveyRow};
use crate::segment::{Class, SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::{Instant, Now, TimeRange};

/// The state of one member, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member.
    pub node: NodeId,
    /// Whether it has joined, is leaving, or is gone.
    pub state: MemberState,
    /// Whether it is up.
    pub live: bool,
    /// Whether this node refuses the member, because the two nodes have no level in common. A refused member
    /// counts as away.
    pub refused: bool,
    /// Since when the member has been up or away; none for this node.
    pub since: Option<Instant>,
    /// Its failure domain.
    pub zone: String,
    /// Its share of the data, relative to the others.
    pub weight: u8,
    /// Whether the member has stopped cleanly, so that answers to queries are complete without it.
    pub clean: bool,
    /// Whether the node [counts as given up](MemberTable::counts_as_given_up).
    pub given_up: bool,
    /// Number of batches of this node's present journal that the member should hold but has not confirmed.
    pub owed_batches: u64,
    /// Approximate size of these batches when they are sent.
    pub owed_bytes: u64,
}

/// What this node knows about one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentStatus {
    /// The segment.
    pub segment: SegmentId,
    /// The batches that this node holds.
    pub held: SeqSet,
    /// Number of batches that the segment's origin has announced, if known.
    pub head: Option<u32>,
    /// The Merkle root of the ledger; none while the ledger is not known.
    pub root: Option<Digest>,
    /// The nodes that should hold it.
    pub holders: Vec<NodeId>,
    /// Number of batches in extents.
    pub sealed_batches: u64,
    /// Size of the batches when they are sent.
    pub bytes: u64,
    /// Whether the segment may lack copies. If another live node wrote the segment, that node knows best which copies
    /// exist. This node then reports only whether its own copy lacks batches.
    pub under_copied: bool,
}

/// Sums over the segments of which this node holds something.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SegmentTotals {
    /// Number of segments.
    pub count: u64,
    /// Number of batches.
    pub batches: u64,
    /// Number of batches in extents.
    pub sealed_batches: u64,
    /// Size of the batches when they are sent.
    pub bytes: u64,
}

/// What repair has done since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairStatus {
    /// Number of finished rounds.
    pub rounds: u64,
    /// Number of rounds that found no difference.
    pub in_sync: u64,
    /// Time since the last round.
    pub last_round: Option<Duration>,
    /// Number of batches received.
    pub batches_received: u64,
    /// Number of bytes received.
    pub bytes_received: u64,
    /// Number of batches that were found damaged on this node.
    pub damaged_batches: u64,
    /// Number of damaged batches that are not restored yet.
    pub unrestored_batches: u64,
    /// See [`Replica::has_unknown_loss`].
    pub has_unknown_loss: bool,
    /// An estimate of what this node still lacks while repair fills it.
    pub refill: Remaining,
    /// How long ago the scrub has read the data.
    pub scrub: ScrubStatus,
}

/// A segment that this node wrote, for a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnSegment {
    /// The segment.
    pub segment: SegmentId,
    /// Batches that can be read, as far as is known.
    pub readable: SeqSet,
    /// Damaged batches that are not restored yet.
    pub damaged: SeqSet,
}

/// For operators.
impl Replica {
    /// Returns this node's id.
    pub fn id(&self) -> NodeId {
        self.context.id
    }

    /// Returns the rows of the member table, including this node's. Leaves out the nodes that left at their stop, unless
    /// gossip has mentioned them lately.
    pub fn members(&self) -> Vec<MemberStatus> {
        let is_known = |node| node == self.context.id || self.members.peer(node).is_some();
        let rows = self.members.table().rows().filter(|row| !row.has_handed_over() || is_known(row.node));
        rows.map(|row| self.member_status(row)).collect()
    }

    fn member_status(&self, row: &MemberRow) -> MemberStatus {
        let peer = self.members.peer(row.node);
        let is_self = row.node == self.context.id;
        let (owed_batches, owed_bytes) = if peer.is_none() { (0, 0) } else { self.owed_to(row.node) };
        // Gossip considers a node up for some seconds after its exit. Queries must not wait for it.
        let has_exited = row.has_handed_over() && !self.members.is_staying(row.node);
        MemberStatus {
            node: row.node,
            state: row.state,
            live: is_self || peer.is_some_and(|peer| peer.live && !has_exited),
            refused: self.level_with(row.node).is_err(),
            since: peer.map(|peer| peer.since),
            zone: row.zone.clone(),
            weight: row.weight,
            clean: self.members.table().is_clean(row.node),
            given_up: self.members.table().counts_as_given_up(row.node),
            owed_batches,
            owed_bytes,
        }
    }

    /// Returns how many batches, and approximately how many bytes, this node still has to send to other members.
    pub fn owed(&self) -> (u64, u64) {
        let others = self.members.table().members().filter(|row| row.node != self.context.id);
        others.map(|row| self.owed_to(row.node)).fold((0, 0), |sum, owed| (sum.0 + owed.0, sum.1 + owed.1))
    }

    fn owed_to(&self, peer: NodeId) -> (u64, u64) {
        self.push.owed_in_total(self.facts(), &self.journal, peer)
    }

    /// Returns the segments of which this node holds something.
    pub fn segments(&self) -> Vec<SegmentStatus> {
        self.segments.iter().map(|(id, segment)| self.segment_status(id, segment)).collect()
    }

    /// Returns sums over these segments.
    pub fn segment_totals(&self) -> SegmentTotals {
        let mut totals = SegmentTotals { count: self.segments.iter().len() as u64, ..SegmentTotals::default() };
        for (_, contents) in self.segments.contents() {
            totals.batches += contents.batches;
            totals.sealed_batches += contents.sealed_batches;
            totals.bytes += contents.size_bytes;
        }
        totals
    }

    /// Returns those that [may lack copies](SegmentStatus::under_copied).
    pub fn under_copied(&self) -> impl Iterator<Item = SegmentId> {
        let announced: BTreeSet<Window> = self.members.windows_with_heads().collect();
        let windows = self.facts().placed().filter(move |(window, it)| it.has_unproven || announced.contains(window));
        let segments = windows.flat_map(|(window, _)| self.segments.in_window(window));
        segments.filter(|(id, segment)| self.is_under_copied(id, segment)).map(|(id, _)| *id)
    }

    /// Returns their approximate size on disk for each window and class, the oldest first.
    pub fn stored_by_window(&self) -> impl Iterator<Item = (Window, Class, u64)> {
        let classes = self.segments.contents().flat_map(|(_, contents)| &contents.classes);
        classes.map(|class| (class.sample.window, class.sample.class(), class.disk_bytes))
    }

    /// Returns the same segments with only their holders, which costs much less.
    pub fn holders(&self) -> impl Iterator<Item = (SegmentId, &[NodeId])> {
        self.segments.iter().map(|(id, segment)| (*id, self.facts().holders(id, segment)))
    }

    /// Returns the approximate size on disk of all records that this node holds.
    pub fn stored_bytes(&self) -> u64 {
        self.stored_by_window().map(|(.., bytes)| bytes).sum()
    }

    fn is_under_copied(&self, id: &SegmentId, segment: &Segment) -> bool {
        let facts = self.facts();
        let holders = facts.holders(id, segment);
        let has_copy = |node: &NodeId| {
            *node == self.context.id
                || segment.is_equal_at(&self.members, *node)
                || self.push.is_replicated_to(facts, id, *node)
        };
        let head = self.members.head(id);
        // An origin that has released a segment may have dropped it. Repair needs a cycle or two to compare its copies.
        let cycle = self.context.config.repair_interval * (self.members.places().len() as u32 + 1);
        let is_fresh = self.context.ago(segment.stored_at) < 2 * cycle;
        let is_complete = match self.members.is_live(id.origin()) {
            true if !holders.contains(&self.context.id) => true,
            true if head.is_none() && self.members.has_released(id.origin()) => {
                is_fresh || holders.iter().all(has_copy)
            }
            true => head.is_none_or(|head| segment.held.len() >= u64::from(head)),
            false => holders.iter().all(has_copy),
        };
        holders.len() < usize::from(self.context.config.copies) || !is_complete
    }

    fn segment_status(&self, id: &SegmentId, segment: &Segment) -> SegmentStatus {
        SegmentStatus {
            segment: *id,
            held: segment.held.clone(),
            head: self.members.head(id),
            root: segment.root(),
            under_copied: self.is_under_copied(id, segment),
            holders: self.facts().holders(id, segment).to_vec(),
            sealed_batches: segment.sealed.len(),
            bytes: segment.sizes().size_bytes,
        }
    }

    /// Returns what repair has done since the start.
    pub fn repair_status(&self, now: Now) -> RepairStatus {
        let stats = self.rounds.stats();
        RepairStatus {
            rounds: stats.rounds,
            in_sync: stats.in_sync,
            last_round: stats.last_round.map(|at| now.instant.since(at)),
            batches_received: stats.batches,
            bytes_received: stats.bytes,
            damaged_batches: stats.damaged,
            unrestored_batches: self.segments.quarantined().map(|(_, seqs)| seqs.len()).sum(),
            has_unknown_loss: self.has_unknown_loss(),
            refill: self.refill.progress.remaining(now.instant),
            scrub: self.scrub.status(&self.context, &self.segments),
        }
    }

    /// Returns the damaged batches that are not restored yet.
    pub fn quarantined(&self) -> BTreeMap<SegmentId, SeqSet> {
        self.segments.quarantined().map(|(id, seqs)| (id, seqs.clone())).collect()
    }

    /// Returns how this node judges its clock.
    pub fn clock_status(&self, now: Now) -> ClockStatus {
        expiry::clock_status(&self.context, now)
    }

    /// Returns how long this node keeps segments, and what it is about to delete.
    pub fn retention_status(&self) -> RetentionStatus {
        let shorter = self.expiry.shorter_retention(&self.context, &self.segments);
        RetentionStatus { retention: self.context.config.retention, shorter }
    }
}

/// The member table, the policies and the deletions.
impl Replica {
    /// Returns the member table.
    pub fn members_table(&self) -> &MemberTable {
        self.members.table()
    }

    /// Merges rows that did not arrive in a message.
    pub fn merge_members(&mut self, now: Now, rows: Vec<MemberRow>) {
        self.enter(now);
        self.merge_rows(rows);
    }

    /// Returns this node's row. The member table contains the row only once it is durable.
    pub fn row(&self) -> &MemberRow {
        self.members.mine()
    }

    /// Tells whether this node has joined with this start, because it is new or has lost its data.
    pub fn is_new(&self) -> bool {
        self.members.mine().present_disk() == Some(self.context.boot)
    }

    /// Tells whether another member knows this node's row. Until then, others may believe that this node has stopped
    /// cleanly.
    pub fn is_heard(&self) -> bool {
        self.members.is_known()
    }

    /// Returns the policies that this node knows.
    pub fn policies(&self) -> &Arc<PolicyTable> {
        self.policies.table()
    }

    /// Tells whether the present row of `key` is on this node's disk.
    pub fn policy_durability(&self, key: &str) -> Durability {
        self.policies.durability(key)
    }

    /// Returns the deletions that this node knows.
    pub fn deletions(&self) -> &DeletionTable {
        self.deletions.table()
    }

    /// Tells whether all deletions that this node knows are on its disk.
    pub fn are_deletions_durable(&self) -> bool {
        self.deletions.is_durable()
    }

    /// Returns how many other live members have the same deletions on their disks.
    pub fn deletions_known_by(&self) -> usize {
        self.deletions.known_by(&self.members)
    }
}

/// For the roster of duties.
impl Replica {
    /// Returns the members that can lead duties: those that are live and do not stop.
    pub fn duty_view(&self, now: Now) -> duty::View {
        let (mut members, mut is_whole) = (Vec::new(), true);
        let others = self.members.table().members().filter(|row| row.node != self.context.id && !row.is_stopped());
        for row in others.chain([self.row()].into_iter().filter(|row| row.state.is_member())) {
            let (boot, clock, is_clock_confirmed) = if row.node == self.context.id {
                (self.context.boot, Some(now.timestamp), self.context.sure.is_trusted(now))
            } else {
                let peer = self.members.peer(row.node).filter(|_| self.members.is_staying(row.node));
                is_whole &= peer.is_some();
                let peer = peer.filter(|peer| !peer.said.clean);
                let Some((peer, boot)) = peer.and_then(|peer| Some((peer, peer.boot?))) else { continue };
                let clock = peer.said.at.map(|at| at.saturating_add(now.instant.since(peer.told_at)));
                (boot, clock, !peer.said.clock_unconfirmed)
            };
            let is_transient = row.weight == 0 || row.state == MemberState::Leaving;
            members.push(duty::Member {
                node: row.node,
                boot,
                zone: &row.zone,
                is_transient,
                clock,
                is_clock_confirmed,
            });
        }
        duty::View::new(&members, is_whole)
    }
}

/// For query coordinators.
impl Replica {
    /// Tells whether a live peer and this node have exchanged the deletions that they got while they were apart.
    pub fn is_reconciled_with(&self, node: NodeId) -> bool {
        node == self.context.id || self.deletions.is_reconciled_with(node)
    }

    /// Returns the peers to or from which a deletion is on its way. A query waits briefly for them, and then leaves them out.
    pub fn awaiting_deletions(&self) -> Vec<NodeId> {
        self.deletions.unconfirmed().collect()
    }

    /// Tells whether this node has left, and does not join at its start.
    pub fn stays_out(&self) -> bool {
        self.members.stays_out(&self.context)
    }

    /// Tells whether this node may scan for a coordinator. A restart can lose deletions that were not on its disk, and the
    /// coordinator may not have noticed the restart yet. So at first, the node must have compared its deletions with that one.
    /// The same holds for a coordinator that was away with other deletions: over a one-way link, it has missed no heartbeat.
    pub fn may_scan_for(&self, coordinator: NodeId) -> bool {
        let Self { context, members, deletions, .. } = self;
        let has_missed = members.peer(coordinator).is_some() && !deletions.is_announced_by(members, coordinator);
        self.is_reconciled_with(coordinator) || (deletions.is_start_noticed(context) && !has_missed)
    }

    pub(crate) fn lost_copies(&self) -> [u8; 16] {
        self.members.table().lost_copies(self.context.config.copies)
    }

    /// Tells whether this node may scan the archive. Without the table of deletions, it could return deleted records.
    pub fn may_scan_archive(&self) -> bool {
        self.deletions.are_known()
    }

    pub(crate) fn has_segment(&self, id: &SegmentId) -> bool {
        self.segments.find(id).is_some()
    }

    pub(crate) fn boot_of(&self, node: NodeId) -> Option<Boot> {
        self.members.boot(node)
    }

    /// Returns the last known heads of `node`.
    pub fn heads_of(&self, node: NodeId) -> Heads {
        self.members.heads(&self.context, node)
    }

    /// Answers the survey at the start of a query: returns what this node holds within `range`, and what it should hold
    /// but cannot read. Leaves out the segments that a node in `except` has written and is known to have, because that
    /// node scans them itself.
    pub fn survey(&self, range: &TimeRange, except: &[NodeId]) -> SurveyAnswer {
        self.survey_without(range, |node| except.contains(&node))
    }

    /// Like [`Replica::survey`], with a test for the nodes that scan their own segments.
    pub(crate) fn survey_without(&self, range: &TimeRange, is_excepted: impl Fn(NodeId) -> bool) -> SurveyAnswer {
        // Coordinators of all releases call an answer incomplete if a node has another table.
        let members = match () {
            () if self.has_unknown_loss() => SurveyAnswer::UNKNOWN_LOSS,
            () if self.may_be_rolled_back() => [0; 16],
            () => self.members.digest(),
        };
        let mut answer = SurveyAnswer { members, ..SurveyAnswer::default() };
        // Without the table of deletions, this node could return deleted records. Therefore, it reports all its batches
        // as damaged.
        let are_deletions_known = self.deletions.are_known();
        // Quiet hosts have thousands of segments, but few journals.
        let mut journals = BTreeMap::new();
        for (id, segment) in self.segments.within(range) {
            if segment.lacks_given_up() && id.origin() == self.context.id {
                answer.damaged.insert(*id, SeqSet::new());
            }
            let (is_vouched, start) = *journals.entry(id.journal).or_insert_with(|| {
                let row = self.members.table().row(id.origin());
                let is_vouched = is_excepted(id.origin()) && row.is_some_and(|row| row.vouches_for(id.journal.boot));
                (is_vouched, self.members.latest_boot(id.origin()))
            });
            let answers_itself = is_vouched && self.is_kept_by_origin((id, segment), start);
            if answers_itself && are_deletions_known && segment.is_known() && segment.quarantined.is_empty() {
                continue;
            }
            let root = segment.root().filter(|_| are_deletions_known);
            let damaged = match root {
                Some(_) => segment.quarantined.clone(),
                None => segment.held.union(&segment.quarantined),
            };
            let held = segment.held.difference(&damaged);
            if let Some(root) = root.filter(|_| !answers_itself && !held.is_empty()) {
                answer.rows.push(SurveyRow { segment: *id, held, root });
            }
            if !damaged.is_empty() && (!answers_itself || id.origin() == self.context.id) {
                answer.damaged.insert(*id, damaged);
            }
        }
        // Until the table has this node's new row, the others may not know of its start. They may also have copies of the
        // batches that it has given up.
        let has_given_up = answer.damaged.values().any(SeqSet::is_empty);
        if !is_excepted(self.context.id) || !self.members.is_mine_published() || has_given_up {
            answer.name_journal(self.context.journal());
            answer.register = Some(query::Coverage::of_register(self, range));
        }
        answer
    }

    /// Tells whether the origin cannot have lost batches of this copy by going back to an old state of its disk. `start` is its
    /// latest start, if known.
    fn is_kept_by_origin(&self, (id, segment): (&SegmentId, &Segment), start: Option<Boot>) -> bool {
        id.origin() == self.context.id
            || start.is_some_and(|start| start == id.journal.boot || segment.is_equal_at(&self.members, id.origin()))
            || planted!(RollbackVouched)
    }

    /// Returns the segments that `scan` selects within `range`, each with its readable and its damaged batches. Some
    /// batches may have been found damaged only after the survey. They are missing in the result of the scan, which
    /// must say so.
    ///
    /// Returns none if this node may lack something that it wrote since `scan.since`, because it has restarted, lost its disk or
    /// left since the survey. The query must then be planned again.
    pub fn own_segments(&self, range: &TimeRange, scan: &OwnScan) -> Option<Vec<OwnSegment>> {
        let mine = self.members.mine();
        // Compare for equality, not for order: after a clock was set back, a later start can have a smaller value.
        if mine.disk != scan.since || !mine.state.is_member() || !scan.is_for(self.context.journal()) {
            return None;
        }
        let nothing = SeqSet::new();
        let own = self
            .segments
            .within(range)
            .filter(|(id, _)| id.origin() == mine.node && scan.since.covers(id.journal.boot));
        let own = own.map(|(id, segment)| {
            let except = scan.except.get(id).unwrap_or(&nothing);
            let damaged = match self.deletions.are_known() {
                true => segment.quarantined.clone(),
                false => segment.held.union(&segment.quarantined),
            };
            let readable = segment.held.difference(&damaged).difference(except);
            OwnSegment { segment: *id, readable, damaged: damaged.difference(except) }
        });
        Some(own.collect())
    }
}
