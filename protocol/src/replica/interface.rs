//! The inputs and outputs of the state machine, which `node` and `sim` exchange with it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::on_balance::Fill;
use crate::archive::{Hour, Outcome, Reading, Step};
use crate::batch::BatchFrame;
use crate::deletion::{Deletion, ErasureRows};
use crate::id::{Boot, NodeId};
use crate::ledger::{LedgerEntry, SegmentSummary};
use crate::level::Levels;
use crate::mesh_settings::MeshSettings;
use crate::message::Message;
use crate::policy::{PolicyRow, PolicyTable};
use crate::segment::{Class, ExtentId, SegmentId, Window};
use crate::seq_set::SeqSet;
use crate::time::Timestamp;

mod event;

pub use self::event::Event;

/// Identifies an append until the client gets an answer. The caller never uses a ticket twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Something that has happened.
#[derive(Clone, Debug)]
pub enum Input {
    /// What gossip knows about other nodes now, in order of their ids. Unchanged peers can be left out.
    Peers(Vec<(NodeId, Peer)>),
    /// All seeds of this node have answered, and none of them belongs to an existing mesh.
    Founded,
    /// Records of one tenant and one window, to be stored in this node's journal. The caller collects appends into
    /// groups, and passes on the next group when the previous one is stored.
    Append(Append),
    /// These batches, from appends or from a peer, are durable in the store. The store may have had some of them
    /// before.
    Stored(Vec<StoredBatch>),
    /// The store could not make these batches durable.
    StoreFailed {
        /// The peer that sent the batches; none if they are from clients.
        from: Option<NodeId>,
        /// The batches.
        batches: Vec<(SegmentId, u32)>,
        /// The reason.
        reason: StoreFailure,
    },
    /// The state of the store's disk has changed. Only needed if no other input, such as [`Input::StoreFailed`],
    /// reports the change.
    Disk(DiskState),
    /// A message from a peer.
    Message {
        /// The peer.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// Batches from a peer. The store checks their hashes before it stores them.
    Batches {
        /// The peer.
        from: NodeId,
        /// The batches.
        frames: Vec<BatchFrame>,
    },
    /// A sealed extent from a peer.
    Extent {
        /// The peer.
        from: NodeId,
        /// The extent.
        extent: ExtentId,
        /// The bytes of the extent, as the peer has sent them.
        bytes: Bytes,
    },
    /// The answer to [`Output::Seal`].
    Sealed {
        /// The segment.
        segment: SegmentId,
        /// The extent with its size; none if sealing has failed and must be retried later.
        extent: Option<(ExtentId, u64)>,
    },
    /// The store has replaced neighbouring extents with this one. See [`Replica::may_coalesce`](super::Replica::may_coalesce).
    Coalesced(ExtentId),
    /// The answer to [`Output::Adopt`].
    Adopted {
        /// The peer that sent the extent.
        from: NodeId,
        /// The extent.
        extent: ExtentId,
        /// The batches of the extent, which are now durable; none if the extent was rejected.
        batches: Option<Vec<StoredBatch>>,
    },
    /// The answer to [`Output::LoadLedger`].
    LedgerLoaded {
        /// The segment.
        segment: SegmentId,
        /// The batches in the store, ordered by number.
        entries: Vec<(u32, LedgerEntry)>,
    },
    /// The answer to [`Output::Verify`], or a report of damage that the store found while it scanned or sent data.
    Verified {
        /// The segment.
        segment: SegmentId,
        /// The damaged batches, whose hashes do not match their ids.
        damaged: SeqSet,
        /// Whether the whole segment was read.
        whole: bool,
    },
    /// The answer to [`Output::Quarantine`].
    Quarantined {
        /// The segment.
        segment: SegmentId,
        /// The batches that were removed.
        seqs: SeqSet,
    },
    /// The answer to [`Output::Erase`].
    Erased {
        /// The segment.
        segment: SegmentId,
        /// Whether none of the batches has covered records any more. If not, the state machine tries again later.
        is_done: bool,
        /// Whether the store has removed any records.
        has_changed: bool,
    },
    /// The answer to [`Output::Purge`].
    Purged {
        /// Whether all such files are gone. If not, the state machine tries again later.
        is_done: bool,
    },
    /// The answer to [`Output::SendBatches`] or [`Output::SendExtent`].
    Sent {
        /// The peer.
        to: NodeId,
        /// The segment.
        segment: SegmentId,
        /// The batches that were sent; empty if the peer cannot be reached or its queue is full.
        seqs: SeqSet,
        /// Number of bytes.
        bytes: u64,
        /// The purpose of the output.
        purpose: Purpose,
    },
    /// The answer to [`Output::LoadLedger`] or [`Output::Verify`] if the disk could not be read. The batches may be
    /// intact.
    Unreadable(SegmentId),
    /// The answer to [`Output::Drop`].
    Dropped {
        /// The segment.
        segment: SegmentId,
        /// Whether the segment is deleted completely.
        is_gone: bool,
    },
    /// The answer to [`Output::Persist`].
    Persisted {
        /// The kind of state.
        what: Persistent,
        /// Whether the bytes are durable.
        outcome: Result<(), StoreFailure>,
    },
    /// The size of a segment from [`Replica::unmeasured`](super::Replica::unmeasured).
    Measured {
        /// The segment.
        segment: SegmentId,
        /// The number of sealed batches with which the segment was listed.
        batches: u64,
        /// Size of its extents on disk.
        bytes: u64,
    },
    /// Pushes arrive faster than this node stores them. Repair slows down for a few seconds.
    Crowded,
    /// How much room the running members have. Without this input, only a full disk counts as a lack of room.
    Room {
        /// By how many percent the data can grow on the member that has the least room.
        percent: u32,
    },
    /// How full this node's disk is. Without this input, the node sheds segments only when the disk is full.
    Space {
        /// Size of the records on disk.
        stored_bytes: u64,
        /// How much more the node may store.
        free_bytes: u64,
    },
    /// The answer to [`Output::Archive`].
    Archived(Outcome),
    /// This node has caught up with the archive this far, or has found that it is behind.
    ArchiveRead {
        /// The id that the mesh had when the node began to read.
        id: String,
        /// How far the node has come.
        reading: Reading,
    },
    /// The archive has batches of these hours that no node has. Each hour comes with the number of all its batches there.
    ArchiveFound(Vec<(Hour, u64)>),
    /// Mesh-wide settings have changed.
    Configure(MeshSettings),
    /// An operator removes a lost member.
    Forget(NodeId),
    /// An operator gives up the [lost batches](super::Replica::lost) of this node, and accepts an unknown loss.
    AcceptLoss,
    /// The operator wants this node to take over the place of a lost node.
    Replace(NodeId),
    /// An operator removes this node from the mesh. The node serves its data until other nodes have all copies of it.
    Leave,
    /// A client deletes records, cancels a deletion, or orders an erasure.
    Delete(Deletion),
    /// An operator changes or removes a policy.
    Policy(PolicyRow),
    /// An operator changes several policies at once. Together, they must fit into one message.
    Policies(Vec<PolicyRow>),
    /// A node without other members no longer needs these batches, because it has forwarded them. It drops the segment if
    /// they are all that it has, and no further one is being stored.
    Discard(SegmentId, SeqSet),
    /// The process is about to exit. The node hands over its data, and then answers with [`Output::Stopped`].
    Stop,
}

/// Something that the caller must do. The caller performs outputs in order.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send a message to a peer. The message may get lost; if necessary, the state machine sends it again.
    Send {
        /// The peer.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Read batches and send them. The answer is [`Input::Sent`].
    SendBatches {
        /// The peer.
        to: NodeId,
        /// The segment.
        segment: SegmentId,
        /// The batches.
        seqs: SeqSet,
        /// Why the batches are sent. Two sends to one peer can be in progress at the same time if their purposes
        /// differ.
        purpose: Purpose,
    },
    /// Read a sealed extent and send it as a whole. The answer is [`Input::Sent`].
    SendExtent {
        /// The peer.
        to: NodeId,
        /// The extent.
        extent: ExtentId,
        /// Why the extent is sent.
        purpose: Purpose,
    },
    /// Store the records of an append as a batch. The answer is [`Input::Stored`] or [`Input::StoreFailed`].
    StoreAppend {
        /// The append.
        ticket: Ticket,
        /// The segment.
        segment: SegmentId,
        /// The number of the batch.
        seq: u32,
    },
    /// Store batches from a peer. The answer is [`Input::Stored`], and [`Input::StoreFailed`] for rejected batches.
    StoreFrames {
        /// The peer.
        from: NodeId,
        /// The batches. This node has none of them yet.
        frames: Vec<BatchFrame>,
    },
    /// Store a sealed extent from a peer. The answer is [`Input::Adopted`].
    Adopt {
        /// The peer.
        from: NodeId,
        /// The extent.
        extent: ExtentId,
        /// The bytes of the extent, as received.
        bytes: Bytes,
    },
    /// Seal an extent. The answer is [`Input::Sealed`].
    Seal {
        /// The batches that it must have.
        extent: ExtentId,
        /// The end of the unsealed batches that follow them. The store may include these, too.
        reach: u32,
    },
    /// Load the ledger of a segment. The answer is [`Input::LedgerLoaded`].
    LoadLedger(SegmentId),
    /// Read all stored batches of a segment and check their hashes. The answer is [`Input::Verified`].
    Verify(SegmentId),
    /// Remove damaged batches. The answer is [`Input::Quarantined`].
    Quarantine {
        /// The segment.
        segment: SegmentId,
        /// The batches.
        seqs: SeqSet,
    },
    /// Remove records from batches, which keep their ids. The answer is [`Input::Erased`], after an [`Input::Verified`] if
    /// batches are damaged. Until it arrives, the state machine requests no other erasure.
    Erase {
        /// The segment.
        segment: SegmentId,
        /// The batches. The store may lack some or all of them.
        seqs: SeqSet,
        /// The erasures whose records must be removed. Some may concern other hours.
        erasures: ErasureRows,
    },
    /// Remove all other copies of the records of these erasures: those in the node's saved state, and those that remain in
    /// files after their batches were rewritten or dropped. The answer is [`Input::Purged`]. Until it arrives, the state
    /// machine requests no other erasure.
    Purge(ErasureRows),
    /// Delete a segment. The answer is [`Input::Dropped`]. Until then, the node stores no batches in it.
    Drop(SegmentId),
    /// Work on the archive. The answer is [`Input::Archived`]. Until it arrives, no other step begins.
    Archive(Step),
    /// Tell the client how many nodes, including this one, have stored its records.
    Acknowledge {
        /// The append.
        ticket: Ticket,
        /// Number of nodes.
        copies: u8,
    },
    /// Tell the client that its records were not stored.
    Refuse {
        /// The append.
        ticket: Ticket,
        /// The reason. [`StoreFailure::Refused`] can also mean that the node is stopping, has left, or no longer keeps
        /// records of that hour.
        reason: StoreFailure,
    },
    /// Persist these bytes for the next start, in place of earlier ones. The answer is [`Input::Persisted`]. Until it
    /// arrives, the state machine requests no other write for the same `what`.
    Persist {
        /// What the bytes are.
        what: Persistent,
        /// The bytes.
        bytes: Bytes,
    },
    /// Hide the records that these deletions cover. There is no answer. A separate [`Output::Persist`] makes the
    /// deletions durable.
    ApplyDeletions(Bytes),
    /// Use these policies from now on. There is no answer.
    ApplyPolicies(Arc<PolicyTable>),
    /// Announce this by gossip, in place of the previous announcement.
    Announce(Announcement),
    /// Report an event to logs and metrics.
    Event(Event),
    /// The answer to [`Input::Stop`]. No output follows.
    Stopped {
        /// Whether other nodes have everything that this node had, so that query answers are complete without it.
        clean: bool,
    },
}

/// Why the store did not make batches durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFailure {
    /// The disk is full.
    Full,
    /// A write or an fsync has failed. The store refuses all further writes until it is opened again.
    Failed,
    /// The batches were damaged, or the store was busy. The store still accepts other batches.
    Refused,
}

/// The kinds of state that a node persists besides batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistent {
    /// [`Recovered::state`].
    State,
    /// [`Recovered::expiry`].
    Expiry,
    /// [`Recovered::deletions`].
    Deletions,
    /// One shard of [`Recovered::policies`].
    Policies(u8),
    /// [`Recovered::classes`].
    Classes,
    /// [`Recovered::share`].
    Share,
    /// [`Recovered::absences`].
    Absences,
    /// [`Recovered::requests`].
    Requests,
    /// [`Recovered::scrub`].
    Scrub,
    /// [`Recovered::level`].
    Level,
}

/// Whether a node's store can write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskState {
    /// The store accepts batches.
    #[default]
    Writable,
    /// The disk is full. The node tries again every few seconds.
    Full,
    /// A write or an fsync has failed. The store refuses all further writes until it is opened again.
    Failed,
}

/// Why data is sent to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Replication of new batches.
    Push,
    /// The peer has requested the data.
    Repair,
}

/// Records to be stored in this node's journal.
#[derive(Clone, Copy, Debug)]
pub struct Append {
    /// Identifies the append in the answers.
    pub ticket: Ticket,
    /// The hour that contains the timestamps of all records.
    pub window: Window,
    /// The retention class of all records.
    pub class: Class,
    /// Uncompressed size of the records.
    pub raw_bytes: u64,
    /// Number of durable copies that the client waits for, including this node's.
    pub copies: u8,
}

/// A batch that is durable in this node's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    /// The segment.
    pub segment: SegmentId,
    /// The number within the segment.
    pub seq: u32,
    /// The id and the sizes of the batch.
    pub entry: LedgerEntry,
    /// The peer that sent the batch; none if it is from a client.
    pub from: Option<NodeId>,
}

/// Everything that gossip knows about other nodes now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// All known nodes except this one.
    pub peers: BTreeMap<NodeId, Peer>,
}

impl View {
    /// Returns all peers for [`Input::Peers`]. Peers that are only in the `earlier` view are returned as away.
    pub fn following(&self, earlier: &Self) -> Vec<(NodeId, Peer)> {
        let mut peers = self.peers.clone();
        for (node, peer) in &earlier.peers {
            peers.entry(*node).or_insert_with(|| Peer { live: false, ..peer.clone() });
        }
        peers.into_iter().collect()
    }
}

/// What gossip knows about another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Whether the failure detector considers the node up.
    pub live: bool,
    /// Identifies the node's last known start.
    pub boot: Boot,
    /// The node's last announcement.
    pub said: Arc<Announcement>,
}

/// What a node announces about itself by gossip.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The digest of the node's member table.
    pub members: [u8; 16],
    /// The digest of the node's table of deletions.
    pub deletions: [u8; 16],
    /// The digest of the node's erasures if it has removed their records from its disk; otherwise zeros.
    pub erased: [u8; 16],
    /// The digest of the node's table of policies.
    pub policies: [u8; 16],
    /// When the node made this announcement, by its own wall clock; none if unknown. The announcement can arrive much
    /// later.
    pub at: Option<Timestamp>,
    /// Number of batches in each segment that may lack copies. The keys are the window and the part number of the
    /// segment. Only segments of the node's present journal are listed.
    pub heads: BTreeMap<(Window, u32), u32>,
    /// Whether the node has stopped cleanly, so that other nodes have everything that it had.
    pub clean: bool,
    /// Whether the node's store can write. If not, other nodes take new batches in its place.
    pub disk: DiskState,
    /// How full the node is. Other nodes shed segments only if most have room.
    pub fill: Fill,
    /// Whether all batches from before the node's last start have all their copies. If so, only segments in `heads` can
    /// lack copies.
    pub settled: bool,
    /// Whether the node has damaged batches that no other node has replaced yet.
    pub damaged: bool,
    /// The level of the node, and the newest one that it knows.
    pub levels: Levels,
    /// Whether peers should ignore the node's wall clock, because it has jumped or was never confirmed.
    pub clock_unconfirmed: bool,
}

impl Announcement {
    /// Tells whether two announcements differ only in their heads and times.
    pub fn differs_in_heads_alone(&self, other: &Self) -> bool {
        let rest = |said: &Self| {
            let store = (said.members, said.deletions, said.erased, said.policies, said.disk, said.settled);
            (store, said.fill, said.clean, said.damaged, said.levels, said.clock_unconfirmed)
        };
        rest(self) == rest(other)
    }
}

/// What the node's disk contains at the start.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The last durable [`Persistent::State`]; empty at the first start.
    pub state: Bytes,
    /// The last durable [`Persistent::Expiry`]; empty if there is none.
    pub expiry: Bytes,
    /// The last durable [`Persistent::Deletions`]; empty if there never was a deletion.
    pub deletions: Bytes,
    /// Whether the deletions were lost from the disk. The same is assumed if `deletions` cannot be decoded.
    pub has_lost_deletions: bool,
    /// The last durable [`Persistent::Policies`] of each shard, in any order.
    pub policies: Vec<Bytes>,
    /// The last durable [`Persistent::Classes`]: the notice periods of retention classes.
    pub classes: Bytes,
    /// The last durable [`Persistent::Share`]: the placement by which budgets count.
    pub share: Bytes,
    /// The last durable [`Persistent::Absences`]: how long members have been away.
    pub absences: Bytes,
    /// The last durable [`Persistent::Requests`]: how far each delete request has come. Empty after an older release.
    pub requests: Bytes,
    /// The last durable [`Persistent::Scrub`]: how far the scrub has come.
    pub scrub: Bytes,
    /// The last durable [`Persistent::Level`]; empty after an older release.
    pub level: Bytes,
    /// Whether no node has ever run with this data directory.
    pub is_first_start: bool,
    /// All segments in the store.
    pub segments: Vec<RecoveredSegment>,
}

/// What the store has of one segment at the start.
#[derive(Clone, Debug)]
pub struct RecoveredSegment {
    /// The segment.
    pub segment: SegmentId,
    /// The numbers of the stored batches.
    pub held: SeqSet,
    /// The extents of the segment.
    pub extents: Vec<ExtentId>,
    /// The summary, if the store has a current one. Otherwise, the node loads the ledger.
    pub summary: Option<SegmentSummary>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_that_gossip_has_forgotten_are_away() {
        let node = |number| NodeId::from_bytes([number; 32]);
        let peer = |live| Peer { live, boot: Boot::from_bytes([1; 16]), said: Arc::default() };
        let view = |numbers: &[u8]| View { peers: numbers.iter().map(|number| (node(*number), peer(true))).collect() };
        let expected = [(node(1), peer(false)), (node(2), peer(true)), (node(3), peer(true))];
        assert_eq!(view(&[2, 3]).following(&view(&[1, 2])), expected);
    }
}
