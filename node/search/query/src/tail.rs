//! Tails: the coordinator follows all live nodes, and each node sends the matching records that it accepts, as soon as
//! they are durable.
//!
//! Each record has one origin, and only the origin sends it, so there are no duplicates. If the coordinator is slow,
//! records wait at the origin. If the origin's buffer is full, the origin drops further records and counts them. The
//! coordinator also follows nodes that join later, and retries nodes that it has lost while gossip reports them as
//! live. It reports the nodes that it cannot follow, because their records are missing from the tail.

mod origin;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use logmesh_logql::Partial;
use logmesh_net::{Net, ReplySender};
use logmesh_protocol::codec::{self, DecodeError};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{Completeness, MissingFrom, Reason};
use logmesh_protocol::record::Labels;
use logmesh_protocol::replica::MemberStatus;
use logmesh_protocol::rows::Rows;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::announce::Seen;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use super::coordinate::Coordinator;
use super::local::Local;
use super::wire::{Ask, Follow, encode_ask};

/// Records of one node. The first update of a node is empty and confirms that the node sends all records from then on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TailUpdate {
    /// The entries that matched.
    pub partial: Option<Partial>,
    /// Entries that were dropped before the entries in `partial`.
    pub dropped: Dropped,
}

/// Entries that were dropped because the receiver was too slow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    /// Number of entries. A batch that was dropped before it was decoded counts as one.
    pub count: u64,
    /// The labels and timestamps of the first dropped entries, at most `NAMED_MAX`.
    pub named: Vec<(Labels, Timestamp)>,
}

/// An event of a tail.
#[derive(Debug)]
pub enum TailEvent {
    /// A node has sent records.
    Update(TailUpdate),
    /// The tail now follows another node, or follows a lost node again. Records that the node accepted before must be
    /// queried.
    NodeAdded,
    /// The connection to a node was lost. It is retried while the node is live.
    NodeLost,
}

/// A tail of all live nodes. Dropping it ends the tail on all of them.
pub struct MeshTail {
    events: mpsc::Receiver<TailEvent>,
    followed: FollowedNodes,
    _nodes: AbortOnDropHandle<()>,
}

/// The nodes that currently send their records.
type FollowedNodes = Arc<Mutex<BTreeSet<NodeId>>>;

impl MeshTail {
    /// Returns the next event, or `None` if this node is stopping. Cancel-safe.
    pub async fn next(&mut self) -> Option<TailEvent> {
        self.events.recv().await
    }
}

impl TailUpdate {
    fn of(partial: Partial) -> Self {
        Self { partial: Some(partial), dropped: Dropped::default() }
    }

    fn has_entries(&self) -> bool {
        matches!(&self.partial, Some(Partial::Log { entries, .. }) if !entries.is_empty())
    }

    /// Counts all entries as dropped.
    fn into_dropped(self) -> Dropped {
        let mut dropped = self.dropped;
        if let Some(Partial::Log { streams, entries }) = self.partial {
            let named = entries.iter().filter_map(|entry| Some((streams.get(entry.stream as usize)?, entry.timestamp)));
            let named = named.take(NAMED_MAX).map(|(labels, timestamp)| (labels.clone(), timestamp)).collect();
            dropped.add(Dropped { count: entries.len() as u64, named });
        }
        dropped
    }
}

impl Dropped {
    fn of_rows(rows: &Rows) -> Self {
        let first = |stream: &logmesh_protocol::rows::StreamRows| {
            ((*stream.labels).clone(), rows.timestamps[stream.rows.start])
        };
        Self { count: rows.len() as u64, named: rows.streams.iter().take(NAMED_MAX).map(first).collect() }
    }

    /// Returns whether nothing was dropped.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Adds entries that were dropped later. Keeps the labels of at most `NAMED_MAX` entries in total.
    pub fn add(&mut self, later: Dropped) {
        self.count += later.count;
        let free = NAMED_MAX.saturating_sub(self.named.len());
        self.named.extend(later.named.into_iter().take(free));
    }
}

impl Coordinator {
    /// Starts a tail on all live nodes. Returns when all of them have confirmed the tail, or after `START_TIMEOUT`.
    pub async fn follow(&self, follow: Follow) -> MeshTail {
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        let (pending, mut all_started) = mpsc::channel(1);
        let followed = FollowedNodes::default();
        let nodes = Nodes {
            node: self.node,
            net: self.net.clone(),
            local: self.local.clone(),
            seen: self.seen.clone(),
            follow: Arc::new(follow),
            events,
            followed: followed.clone(),
        };
        let nodes = AbortOnDropHandle::new(tokio::spawn(nodes.run(pending)));
        // Nothing is sent on this channel. It closes when all nodes have confirmed and dropped their senders.
        let _ = timeout(START_TIMEOUT, all_started.recv()).await;
        MeshTail { events: receiver, followed, _nodes: nodes }
    }

    /// Returns the members whose new records `tail` may lack. Members that shut down cleanly are not among them,
    /// because they accept no records.
    pub async fn not_followed(&self, tail: &MeshTail) -> Completeness {
        let followed = tail.followed.lock().clone();
        let live: BTreeSet<NodeId> =
            self.seen.borrow().view.peers.iter().filter(|(_, peer)| peer.live).map(|(node, _)| *node).collect();
        let mut completeness = self.held_records();
        let mut note = |node, reason| {
            completeness.note(MissingFrom { node, reason, included_until: None, at_least_batches: 0 });
        };
        let lost = live.difference(&followed).copied().chain((!followed.contains(&self.node)).then_some(self.node));
        lost.for_each(|node| note(node, Reason::Silent));
        let node = self.node;
        let away = self.mesh.ask(move |replica, now| {
            let table = replica.members_table();
            let is_missed = |node: NodeId| !followed.contains(&node) && !live.contains(&node) && !table.is_clean(node);
            if table.rows().all(|row| row.node == node || !row.is_expected() || !is_missed(row.node)) {
                return Vec::new();
            }
            let members = replica.members().into_iter();
            let others = members.filter(|row| row.node != node && (row.state.is_member() || row.given_up));
            let reason = |row: &MemberStatus| match row.given_up {
                true => Reason::GivenUp,
                false => Reason::Away { since: row.since.map(|since| now.wall_time_of(since)) },
            };
            others.filter(|row| is_missed(row.node)).map(|row| (row.node, reason(&row))).collect()
        });
        away.await.unwrap_or_default().into_iter().for_each(|(node, reason)| note(node, reason));
        self.locked_out().await.unwrap_or_default().note_in(&mut completeness);
        crate::completeness::name_missing(&mut completeness, &self.seen.borrow());
        completeness
    }
}

/// Follows the live nodes for one tail.
#[derive(Clone)]
struct Nodes {
    node: NodeId,
    net: Arc<Net>,
    local: Local,
    seen: watch::Receiver<Arc<Seen>>,
    follow: Arc<Follow>,
    events: mpsc::Sender<TailEvent>,
    followed: FollowedNodes,
}

impl Nodes {
    /// Runs one task per live node, until the tail is dropped.
    async fn run(mut self, pending: mpsc::Sender<()>) {
        let mut pending = Some(pending);
        let mut tasks: BTreeMap<NodeId, AbortOnDropHandle<()>> = BTreeMap::new();
        loop {
            tasks.retain(|_, task| !task.is_finished());
            for node in self.live() {
                let task = || AbortOnDropHandle::new(tokio::spawn(self.clone().follow(node, pending.clone())));
                tasks.entry(node).or_insert_with(task);
            }
            pending = None;
            tokio::select! {
                () = self.events.closed() => return,
                changed = self.seen.changed() => if changed.is_err() { return },
            }
        }
    }

    fn live(&self) -> Vec<NodeId> {
        let seen = self.seen.borrow();
        let others = seen.view.peers.iter().filter(|(_, peer)| peer.live).map(|(node, _)| *node);
        others.chain([self.node]).collect()
    }

    /// Follows one node while it is live. Drops `pending` when the node has confirmed the tail.
    async fn follow(self, node: NodeId, mut pending: Option<mpsc::Sender<()>>) {
        while node == self.node || self.live().contains(&node) {
            let start = Start { is_confirmed: false, is_late: pending.is_none(), pending: pending.take() };
            let lost = match node == self.node {
                true => self.follow_self(start).await,
                false => self.follow_peer(node, start).await,
            };
            self.followed.lock().remove(&node);
            if let Err(reason) = lost {
                debug!(%node, reason, "tail lost a node");
                if self.events.send(TailEvent::NodeLost).await.is_err() {
                    return;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn follow_self(&self, mut start: Start) -> Result<(), String> {
        let Some(mut updates) = self.local.follow(&self.follow) else { return Err("too many followers".to_owned()) };
        while let Some(update) = updates.recv().await {
            self.forward(self.node, update, &mut start).await?;
        }
        Err("ended".to_owned())
    }

    async fn follow_peer(&self, node: NodeId, mut start: Start) -> Result<(), String> {
        let level = self.seen.borrow().level_with(node).ok_or("no common level")?;
        let ask = encode_ask(level, &Ask::Follow(Box::new((*self.follow).clone())));
        let mut response = self.net.request(node, ask).await.map_err(|error| error.to_string())?;
        while let Some(bytes) = response.next().await.map_err(|error| error.to_string())? {
            let update = decode_update(&bytes).map_err(|error| error.to_string())?;
            self.forward(node, update, &mut start).await?;
        }
        Err("ended".to_owned())
    }

    async fn forward(&self, node: NodeId, update: TailUpdate, start: &mut Start) -> Result<(), String> {
        let closed = |_| "the tail was closed".to_owned();
        if !std::mem::replace(&mut start.is_confirmed, true) {
            self.followed.lock().insert(node);
            start.pending = None;
            if start.is_late {
                self.events.send(TailEvent::NodeAdded).await.map_err(closed)?;
            }
        }
        if update.partial.is_none() && update.dropped.is_empty() {
            return Ok(());
        }
        self.events.send(TailEvent::Update(update)).await.map_err(closed)
    }
}

/// Whether a node has started to send its records.
struct Start {
    is_confirmed: bool,
    /// Whether the tail already runs on the other nodes.
    is_late: bool,
    /// Dropped when the node has confirmed the tail. See [`Coordinator::follow`].
    pending: Option<mpsc::Sender<()>>,
}

impl Local {
    /// Starts a tail on this node. Returns `None` if the node has too many tails. Dropping the receiver ends the tail.
    fn follow(&self, follow: &Follow) -> Option<mpsc::Receiver<TailUpdate>> {
        let follower = self.feed.follow(&follow.tenant)?;
        let (updates, receiver) = mpsc::channel(UPDATES_MAX);
        let query = (follow.tenant.clone(), follow.part.clone());
        tokio::spawn(origin::evaluate(follower, query, self.deleted.clone(), updates));
        Some(receiver)
    }

    /// Runs a tail for a peer: sends the matching records that this node accepts, until the peer disconnects.
    pub async fn serve_tail(&self, follow: &Follow, reply: ReplySender) {
        let Some(mut updates) = self.follow(follow) else { return };
        loop {
            let update = tokio::select! {
                update = updates.recv() => update,
                () = reply.closed() => return,
            };
            let Some(update) = update else { return };
            if reply.send(codec::encode(VERSION, &update).into()).await.is_err() {
                return;
            }
        }
    }
}

fn decode_update(bytes: &Bytes) -> Result<TailUpdate, DecodeError> {
    codec::decode_large(VERSION, bytes)
}

/// Maximum events that wait for the client of a tail. Further updates wait at the nodes.
const EVENTS_MAX: usize = 16;
/// Maximum updates that wait at a node for the coordinator. Further updates are dropped. An update has about 256 KiB,
/// so 16 take 4 MiB.
const UPDATES_MAX: usize = 16;
/// Maximum number of dropped entries whose labels are reported.
const NAMED_MAX: usize = 100;
/// Maximum time that a new tail waits for all live nodes.
const START_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause before a lost node is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Version of the encoding of [`TailUpdate`].
const VERSION: u8 = 1;
