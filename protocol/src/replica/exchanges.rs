//! The exchange of a shared table: which peers announce another one, and with which of them this node exchanges it next.
//!
//! Each table has its own messages and its own rule for durability:
//!
//! | table | an exchange sends | gossip announces the table |
//! |---|---|---|
//! | [members](super::members) | all rows in one message, or their digest | once this node's own row is durable |
//! | [deletions](super::deletions) | all rows, in parts | once it is durable, because peers count it as a copy |
//! | [policies](super::policies) | the shards whose digests differ | at once, so that a full disk prevents no revocation |

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::time::Duration;

use super::context::Context;
use super::interface::Announcement;
use super::members::PeerState;
use crate::id::NodeId;
use crate::time::Instant;

/// A table that all nodes share.
pub(super) trait Shared {
    /// Minimum time between two exchanges with one peer.
    const PAUSE: Duration = Duration::from_secs(2);

    /// Returns the digest that a peer announces, if it is that of another table.
    fn other_digest(&self, said: &Announcement) -> Option<[u8; 16]>;
}

/// The state of the exchange of one table.
#[derive(Default)]
pub(super) struct Exchange<Table> {
    /// Live peers whose announced table differs from this node's.
    differing: BTreeMap<NodeId, Difference>,
    /// When this node last began an exchange with each peer.
    began: BTreeMap<NodeId, Instant>,
    table: PhantomData<Table>,
}

/// A difference from a peer's table, during which neither table has changed.
struct Difference {
    digest: [u8; 16],
    /// When the peer has first and last answered an exchange.
    answered: Option<(Instant, Instant)>,
}

impl Difference {
    fn of(table: &impl Shared, peer: &PeerState) -> Option<Self> {
        Some(Self { digest: table.other_digest(&peer.said).filter(|_| peer.live)?, answered: None })
    }

    /// Tells whether the next exchange can wait. If a clock is in doubt, tables differ in expired rows for up to a day. So the
    /// pause doubles as long as answers change nothing.
    fn can_wait(&self, context: &Context) -> bool {
        self.answered.is_some_and(|(first, last)| context.ago(last) < last.since(first).min(PAUSE_MAX))
    }
}

impl<Table: Shared> Exchange<Table> {
    /// Compares the table with that of a peer, after gossip has told news of it. Returns whether they differ.
    pub(super) fn hear(&mut self, table: &Table, node: NodeId, peer: Option<&PeerState>) -> bool {
        let known = self.differing.remove(&node);
        let Some(found) = peer.and_then(|peer| Difference::of(table, peer)) else { return false };
        self.differing.insert(node, known.filter(|known| known.digest == found.digest).unwrap_or(found));
        true
    }

    /// Compares the table with those of all peers, after it has changed.
    pub(super) fn on_changed<'a>(&mut self, table: &Table, peers: impl Iterator<Item = (NodeId, &'a PeerState)>) {
        self.differing = peers.filter_map(|(node, peer)| Some((node, Difference::of(table, peer)?))).collect();
    }

    pub(super) fn differs(&self, node: NodeId) -> bool {
        self.differing.contains_key(&node)
    }

    pub(super) fn differing(&self) -> Vec<NodeId> {
        self.differing.keys().copied().collect()
    }

    pub(super) fn is_agreed(&self) -> bool {
        self.differing.is_empty()
    }

    /// Notes that a peer has returned. Tells whether to begin an exchange without waiting for the next tick. After a start,
    /// all peers return at once, and each would send the same rows.
    pub(super) fn on_returned(&mut self, node: NodeId) -> bool {
        let Some(difference) = self.differing.get_mut(&node) else { return false };
        difference.answered = None;
        self.differing.len() <= EXCHANGES_AT_ONCE
    }

    /// Returns a few random `peers` with which there was no recent exchange. They pass new rows on to the others.
    pub(super) fn choose(&mut self, context: &mut Context, mut peers: Vec<NodeId>) -> Vec<NodeId> {
        self.began.retain(|_, at| context.ago(*at) < Table::PAUSE);
        let can_wait = |node: &NodeId| self.differing.get(node).is_some_and(|it| it.can_wait(context));
        peers.retain(|node| !self.began.contains_key(node) && !can_wait(node));
        let count = EXCHANGES_AT_ONCE.min(peers.len());
        (0..count).map(|_| peers.swap_remove(context.below(peers.len() as u64) as usize)).collect()
    }

    /// Notes that an exchange with a peer begins.
    pub(super) fn note(&mut self, context: &Context, peer: NodeId) {
        self.began.insert(peer, context.now.instant);
    }

    /// Notes that a peer has answered an exchange.
    pub(super) fn note_answer(&mut self, context: &Context, peer: NodeId) {
        if let Some(Difference { answered, .. }) = self.differing.get_mut(&peer) {
            let now = context.now.instant;
            *answered = Some((answered.map_or(now, |(first, _)| first), now));
        }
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
/// Maximum time between two exchanges with a peer whose answers change nothing.
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// Approximate maximum size of the rows in one message: a quarter of the codec's limit.
const MESSAGE_ROWS_BYTES: usize = crate::codec::MESSAGE_BYTES_MAX / 4;
