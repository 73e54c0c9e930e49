//! Orders the erasure of final delete requests, notices its end, and tells operators where records remain.

use std::collections::BTreeSet;
use std::time::Duration;

use thiserror::Error;

use super::Replica;
use super::interface::DiskState;
use super::lifetimes::make_room;
use super::members::RETURNING;
use crate::archive::{ArchiveErasure, Lacking};
use crate::deletion::{Deletion, DeletionId, ROWS_MAX};
use crate::id::NodeId;
use crate::member::MemberRow;
use crate::segment::SegmentId;

/// A delete request that applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestStatus {
    /// The id of `row`.
    pub id: DeletionId,
    /// The request, or its erasure if only that is known.
    pub row: Deletion,
    /// How far the request has come.
    pub stage: RequestStage,
    /// Whether the erasure is ordered, and objects of the archive may still have the records.
    pub in_archive: bool,
    /// The windows whose missing objects may have the records, if no other objects of the archive have them.
    pub lacking: Lacking,
}

/// How far a delete request has come. Its records are hidden in all stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestStage {
    /// The request can be cancelled for this time.
    Cancellable(Duration),
    /// The request is final, but its erasure is not ordered yet. Has the obstacle, if there is one.
    Final(Option<ErasureError>),
    /// The erasure is ordered, and records may remain.
    Erasing,
    /// All nodes and the archive have erased the records.
    Erased,
}

/// Why a node may still have erased records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remains {
    /// The node has not finished.
    Erasing,
    /// The disk of the node is full or has failed.
    Unwritable,
    /// The node is down or cannot be reached.
    Away,
    /// The node is away, and has departed without an operator's word.
    GivenUp,
}

impl Replica {
    /// Returns the row that orders all nodes to erase the records of a deletion. Pass it as [`Input::Delete`](super::Input).
    pub fn erasure_of(&self, deletion: DeletionId) -> Result<Deletion, ErasureError> {
        let row = self.deletions.table().row(deletion).filter(|row| row.applies()).ok_or(ErasureError::Unknown)?;
        self.check_erasable().map(|()| row.erasure())
    }

    /// Fails if no erasure can be ordered now.
    pub fn check_erasable(&self) -> Result<(), ErasureError> {
        if self.deletions.table().is_full() { Err(ErasureError::Full) } else { Ok(()) }
    }

    /// Returns the requests of a tenant that apply, the oldest first.
    pub fn delete_requests(&self, tenant: &str) -> Vec<RequestStatus> {
        let table = self.deletions.table();
        let obstacle = self.check_erasable().and_then(|()| self.check_majority()).err();
        let (erasures, requests): (Vec<_>, Vec<_>) =
            table.entries().filter(|(_, row)| row.tenant == tenant).partition(|(_, row)| row.is_erasure());
        let (mut all, mut listed) = (Vec::new(), BTreeSet::new());
        for (id, row) in requests.into_iter().chain(erasures) {
            let erasure = row.erasure().id();
            if !listed.insert(erasure) && row.is_erasure() {
                continue;
            }
            let stage = match (table.row(erasure), self.requests.time_left(&self.context, id, row)) {
                (Some(_), _) if self.requests.is_finished(erasure) => RequestStage::Erased,
                (Some(_), _) => RequestStage::Erasing,
                (None, _) if row.is_cancelled => continue,
                (None, Duration::ZERO) => RequestStage::Final(obstacle),
                (None, left) => RequestStage::Cancellable(left),
            };
            let in_archive = stage == RequestStage::Erasing && self.is_in_archive(erasure);
            let archive = &self.context.classes.archive;
            let lacking = archive.lacking(erasure).filter(|_| in_archive && self.awaits_objects(erasure));
            all.push(RequestStatus { id, row: row.clone(), stage, in_archive, lacking });
        }
        all.sort_by_key(|request| (request.row.created, request.id));
        all
    }

    /// Returns the members and given-up nodes whose disks may have records of the erasures that this node knows. Nodes that
    /// are away always count, because such records may have reached them in their last seconds.
    pub fn not_erased_on(&self) -> Vec<NodeId> {
        self.remains().into_iter().map(|(node, _)| node).collect()
    }

    /// Like [`Replica::not_erased_on`], with the reasons.
    pub fn remains(&self) -> Vec<(NodeId, Remains)> {
        let digest = self.deletions.table().digest_of_erasures();
        let nodes = self.members.table().rows().filter(|row| row.is_expected() && digest != [0; 16]);
        nodes.filter_map(|row| Some((row.node, self.remains_on(row, digest)?))).collect()
    }

    fn remains_on(&self, row: &MemberRow, digest: [u8; 16]) -> Option<Remains> {
        let (erased, disk) = match self.members.peer(row.node).filter(|peer| peer.live) {
            _ if row.node == self.context.id => (self.erased(), self.disk.state()),
            Some(peer) => (peer.said.erased, peer.said.disk),
            None if planted!(ForgottenUnfinished) => return None,
            None if row.is_given_up() => return Some(Remains::GivenUp),
            None => return Some(Remains::Away),
        };
        (erased != digest).then_some(if disk == DiskState::Writable { Remains::Erasing } else { Remains::Unwritable })
    }

    /// Returns the rows that the mesh has forgotten a moment ago, to make room for new requests.
    pub fn forgotten_deletions(&self) -> impl Iterator<Item = DeletionId> {
        self.deletions.lifetimes.forgotten.iter().copied()
    }

    pub(super) fn tick_deletions(&mut self) {
        let is_by_tenant = self.policies.is_settled(&self.context);
        self.deletions.lifetimes.adopt(&self.context, self.policies.table(), is_by_tenant);
        self.deletions.tick(&mut self.context, &self.members);
        self.erasures.tick(&mut self.context, &self.deletions, &self.segments);
        if self.deletions.are_known() {
            self.requests.tick(&mut self.context, self.deletions.table());
            self.finish_erasures();
            self.order_erasure();
        }
    }

    pub(super) fn on_erased(&mut self, segment: SegmentId, is_done: bool, has_changed: bool) {
        // Until an erasure is finished, an operator waits for it. Afterwards, only late records are found.
        let is_urgent = has_changed && self.erasure_ids().any(|id| !self.requests.is_finished(id));
        self.erasures.on_erased(&mut self.context, segment, is_done, is_urgent);
    }

    /// Orders at most one erasure, because each makes all nodes save the table.
    fn order_erasure(&mut self) {
        let due = self.requests.due(&self.context).filter(|_| self.check_majority().is_ok() && !self.awaits_states());
        if let Some(row) = due.and_then(|id| self.erasure_of(id).ok()) {
            self.deletions.delete(&mut self.context, &self.members, row);
        }
    }

    /// Fails unless most nodes have this node's deletions. Otherwise, it may have missed a cancellation while it was away.
    /// Given-up nodes count, because a node that is cut off gives up all others.
    fn check_majority(&self) -> Result<(), ErasureError> {
        let Self { context, members, deletions, .. } = self;
        let others = members.table().rows().filter(|row| row.node != context.id);
        let voters = others.filter(|row| (row.state.is_member() || row.is_given_up()) && row.weight > 0);
        let own = usize::from(members.mine().weight > 0);
        let (mut count, mut agreeing) = (own, own);
        for MemberRow { node, .. } in voters {
            let is_steady = members.peer(*node).is_some_and(|peer| peer.live && context.ago(peer.since) >= RETURNING);
            (count, agreeing) =
                (count + 1, agreeing + usize::from(is_steady && deletions.is_announced_by(members, *node)));
        }
        let is_informed = members.live().all(|node| deletions.is_reconciled_with(node));
        let is_majority = is_informed && (2 * agreeing > count || count == 0);
        if is_majority || planted!(ErasedByMinority) { Ok(()) } else { Err(ErasureError::Minority) }
    }

    /// Notes the erasures that all nodes and the archive have performed. One node then forgets the oldest, if there are too many.
    fn finish_erasures(&mut self) {
        let digest = self.deletions.table().digest_of_erasures();
        let is_done = digest != [0; 16] && self.is_erased_everywhere();
        if !self.requests.hear(&self.context, is_done.then_some(digest)) {
            return;
        }
        let finished: Vec<_> = self.erasure_ids().filter(|id| !self.is_in_archive(*id)).collect();
        // Objects that are lost for good must not use up the room for requests.
        let are_all = self.erasure_ids().all(|id| !self.is_in_archive(id) || self.awaits_objects(id));
        self.requests.finish(finished);
        let is_first = self.members.live().next().is_none_or(|node| self.context.id < node);
        if are_all && is_first && self.policies.is_settled(&self.context) {
            let row = make_room(&self.context, self.deletions.table(), self.policies.table());
            row.into_iter().for_each(|row| self.policies.change(&mut self.context, &self.members, &[row]));
        }
    }

    /// Tells whether all nodes have performed the erasures that this node knows.
    pub(super) fn is_erased_everywhere(&self) -> bool {
        // A new node can get the deletions before the members.
        let is_listed = |node| self.members.table().row(node).is_some();
        let knows_peers = self.members.reachable().any(is_listed) || self.members.reachable().next().is_none();
        knows_peers && self.remains().is_empty()
    }

    fn is_in_archive(&self, erasure: DeletionId) -> bool {
        self.context.classes.archive.erasure(erasure) < ArchiveErasure::Clean
    }

    fn awaits_objects(&self, erasure: DeletionId) -> bool {
        self.context.classes.archive.erasure(erasure) == ArchiveErasure::Lacking
    }

    fn erasure_ids(&self) -> impl Iterator<Item = DeletionId> {
        self.deletions.table().entries().filter(|(_, row)| row.is_erasure()).map(|(id, _)| id)
    }

    /// Returns the digest of the erasures whose records this node neither has nor is uploading, or zeros.
    pub(super) fn erased(&self) -> [u8; 16] {
        Some(self.erasures.done(&self.context)).filter(|digest| !self.archiving.predates(*digest)).unwrap_or_default()
    }
}

/// Why the records of a deletion cannot be erased.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ErasureError {
    /// The deletion is unknown or cancelled.
    #[error("the delete request is unknown or cancelled")]
    Unknown,
    /// The table of deletions is full.
    #[error("there are {ROWS_MAX} delete requests and erasures already")]
    Full,
    /// Only an operator can order the erasure now.
    #[error("half of the nodes or more are away or have other delete requests, and may know of a cancellation")]
    Minority,
}
