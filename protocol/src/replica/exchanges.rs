//! The exchange of a shared table: which peers announce another one, and with which of them this node exchanges it next.
//!
//! Each table has its own messages and its own rule for durability:
//!
//! | table | an exchange sends | gossip announces the table |
//! |---|---|---|
//! | [members](super::members) | all rows in one message, or their digest | once this node's own row is durable |
//! | [deletions](super::deletions) | all rows, in parts | once it is durable, because peers count it as a copy |
//! | [policies](super::policies) | the shards whose digests differ | at once, so that a full disk prevents no revocation |

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::time::Duration;

use super::context::Context;
use super::interface::Announcement;
use super::members::{PeerState, set_membership};
use crate::id::NodeId;
use crate::time::Instant;

/// A table that all nodes share.
pub(super) trait Shared {
    /// Minimum time between two exchanges with one peer.
    const PAUSE: Duration = Duration::from_secs(2);

    /// Tells whether a peer announces another table.
    fn differs(&self, said: &Announcement) -> bool;
}

/// The state of the exchange of one table.
#[derive(Default)]
pub(super) struct Exchange<Table> {
    /// Live peers whose announced table differs from this node's.
    differing: BTreeSet<NodeId>,
    /// When this node last began an exchange with each peer.
    began: BTreeMap<NodeId, Instant>,
    table: PhantomData<Table>,
}

impl<Table: Shared> Exchange<Table> {
    /// Compares the table with that of a peer, after gossip has told news of it. Returns whether they differ.
    pub(super) fn hear(&mut self, table: &Table, node: NodeId, peer: Option<&PeerState>) -> bool {
        let differs = peer.is_some_and(|peer| peer.live && table.differs(&peer.said));
        set_membership(&mut self.differing, node, differs);
        differs
    }

    /// Compares the table with those of all peers, after it has changed.
    pub(super) fn on_changed<'a>(&mut self, table: &Table, peers: impl Iterator<Item = (NodeId, &'a PeerState)>) {
        let differing = peers.filter(|(_, peer)| peer.live && table.differs(&peer.said));
        self.differing = differing.map(|(node, _)| node).collect();
    }

    pub(super) fn differs(&self, node: NodeId) -> bool {
        self.differing.contains(&node)
    }

    pub(super) fn differing(&self) -> Vec<NodeId> {
        self.differing.iter().copied().collect()
    }

    pub(super) fn is_agreed(&self) -> bool {
        self.differing.is_empty()
    }

    /// Tells whether to begin an exchange with a peer that has just returned, without waiting for the next tick. After a
    /// start, all peers return at once, and each would send the same rows.
    pub(super) fn is_urgent(&self, node: NodeId) -> bool {
        self.differs(node) && self.differing.len() <= EXCHANGES_AT_ONCE
    }

    /// Returns a few random `peers` with which there was no recent exchange. They pass new rows on to the others.
    pub(super) fn choose(&mut self, context: &mut Context, mut peers: Vec<NodeId>) -> Vec<NodeId> {
        self.began.retain(|_, at| context.ago(*at) < Table::PAUSE);
        peers.retain(|node| !self.began.contains_key(node));
        let count = EXCHANGES_AT_ONCE.min(peers.len());
        (0..count).map(|_| peers.swap_remove(context.below(peers.len() as u64) as usize)).collect()
    }

    /// Notes that an exchange with a peer begins.
    pub(super) fn note(&mut self, context: &Context, peer: NodeId) {
        self.began.insert(peer, context.now.instant);
    }

    /// Forgets the exchanges with all other nodes than `peers`.
    pub(super) fn keep_only(&mut self, peers: &BTreeMap<NodeId, PeerState>) {
        self.began.retain(|node, _| peers.contains_key(node));
    }
}

/// Returns the rows for one or more messages.
pub(super) fn divide<'a, Row: Clone + 'a>(
    rows: impl Iterator<Item = &'a Row>,
    size_bytes: impl Fn(&Row) -> usize,
) -> Vec<Vec<Row>> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
    for row in rows {
        if bytes + size_bytes(row) > MESSAGE_ROWS_BYTES {
            parts.push(std::mem::take(&mut part));
            bytes = 0;
        }
        bytes += size_bytes(row);
        part.push(row.clone());
    }
    parts.push(part);
    parts
}

/// Maximum number of exchanges that begin at a time.
pub(super) const EXCHANGES_AT_ONCE: usize = 3;
/// Approximate maximum size of the rows in one message: a quarter of the codec's limit.
const MESSAGE_ROWS_BYTES: usize = crate::codec::MESSAGE_BYTES_MAX / 4;
