//! What this node knows about one other node, and how gossip updates it.

use std::sync::Arc;

use super::{Members, set_membership};
use crate::id::{Boot, NodeId};
use crate::level::Levels;
use crate::member::MemberTable;
use crate::query::Heads;
use crate::replica::context::Context;
use crate::replica::interface::{Announcement, DiskState, Event, Peer};
use crate::time::Instant;

/// What this node knows about one other node.
#[derive(Clone, Debug)]
pub(in crate::replica) struct PeerState {
    pub(in crate::replica) live: bool,
    /// When the node last went away or came back.
    pub(in crate::replica) since: Instant,
    /// Since when the node cannot take batches, because it is away or its store cannot write; none if it can.
    pub(in crate::replica) unable_since: Option<Instant>,
    /// Identifies the node's last known start.
    pub(in crate::replica) boot: Option<Boot>,
    /// The incarnation of the node's row when the node last announced the same member table as this one has.
    pub(super) agreed_incarnation: Option<u64>,
    pub(in crate::replica) said: Arc<Announcement>,
    /// When the node's last announcement arrived.
    pub(in crate::replica) told_at: Instant,
    /// The heads of the node's earlier journals, and heads that were persisted before this node's start. The heads of
    /// the node's present journal are in `said`.
    pub(super) heads: Heads,
    /// Identifies the run in which the node last announced that it is stopping. After a restart of the node, the
    /// announcement is ignored.
    pub(super) stopping: Option<Boot>,
}

/// What has changed about a peer, according to gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::replica) struct Heard {
    pub(in crate::replica) change: Option<Change>,
    /// Whether the set of nodes that can take batches may have changed.
    pub(in crate::replica) is_ability_changed: bool,
}

/// How a peer's liveness has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::replica) enum Change {
    /// The peer is back, or gossip has mentioned it for the first time.
    Returned,
    /// The peer has restarted.
    Restarted,
    /// The peer is away.
    Gone,
}

impl PeerState {
    /// Returns the state of a node that gossip has not mentioned yet.
    pub(super) fn unseen(now: Instant) -> Self {
        Self {
            live: false,
            since: now,
            unable_since: Some(now),
            boot: None,
            agreed_incarnation: None,
            said: Arc::default(),
            told_at: Instant::default(),
            heads: Heads::default(),
            stopping: None,
        }
    }

    /// Notes whether the announcement of `node` is as recent as its row in `table`.
    pub(super) fn note_agreement(&mut self, node: NodeId, table: &MemberTable) {
        if self.said.members == table.digest() {
            self.agreed_incarnation = table.row(node).map(|row| row.incarnation);
        }
    }

    /// Returns the levels of the node, if gossip has mentioned it.
    pub(in crate::replica) fn levels(&self) -> Option<Levels> {
        self.boot.map(|_| self.said.levels)
    }

    /// Tells whether the node can take batches.
    pub(in crate::replica) fn is_able(&self) -> bool {
        self.unable_since.is_none()
    }

    /// Tells whether the node is up and has not announced that it is stopping.
    pub(super) fn is_staying(&self) -> bool {
        self.live && (self.stopping.is_none() || self.stopping != self.boot)
    }
}

impl Members {
    /// Updates a peer with what gossip says about it now.
    pub(in crate::replica) fn hear(&mut self, context: &mut Context, node: NodeId, seen: Peer) -> Heard {
        let live = seen.live;
        let (now, digest) = (context.now.instant, self.table.digest());
        let peer = self.peers.entry(node).or_insert_with(|| PeerState::unseen(now));
        if planted!(ViewIgnored) && !peer.live && peer.boot.is_some() {
            return Heard { change: None, is_ability_changed: false };
        }
        let (was_live, was_able, old_boot) = (peer.live, peer.is_able(), peer.boot);
        if was_live != live {
            (peer.live, peer.since) = (live, now);
            self.liveness_changed_at = now;
            context.event(Event::Liveness { node, live });
        }
        let is_able = live && seen.said.disk == DiskState::Writable;
        peer.unable_since = if is_able { None } else { peer.unable_since.or(Some(now)) };
        set_membership(&mut self.unable, node, !is_able);
        let is_restarted = old_boot != Some(seen.boot);
        let before = (peer.boot.replace(seen.boot), std::mem::replace(&mut peer.said, seen.said));
        peer.hear_heads(node, before, context, digest);
        peer.note_agreement(node, &self.table);
        self.exchange.hear(&self.table, node, Some(peer));
        let change = match (was_live, live) {
            _ if is_restarted && old_boot.is_some() => Some(Change::Restarted),
            _ if is_restarted => Some(Change::Returned),
            (false, true) => Some(Change::Returned),
            (true, false) => Some(Change::Gone),
            (false, false) | (true, true) => None,
        };
        Heard { change, is_ability_changed: was_able != is_able || is_restarted || was_live != live }
    }

    /// Returns the last known start of a peer, unless its row is newer than its announcement, and may be of a later start.
    pub(in crate::replica) fn latest_boot(&self, node: NodeId) -> Option<Boot> {
        let (peer, row) = (self.peer(node)?, self.table.row(node)?);
        peer.boot.filter(|_| peer.agreed_incarnation == Some(row.incarnation))
    }

    /// Notes that a member is stopping. `boot` identifies the run that ends. After a restart, the member is no longer
    /// considered stopping.
    pub(in crate::replica) fn note_stopping(&mut self, node: NodeId, boot: Boot) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.stopping = Some(boot);
        }
    }
}
