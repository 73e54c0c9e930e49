//! The table of deletions: its exchange with the other nodes, its copy on disk, and its recovery after a loss.
//!
//! Only the node that scans a batch hides its deleted records. So a query uses a peer only if the two nodes are
//! *reconciled*: they have had each other's deletions since the peer last came back. Later deletions reach both at once.
//! A peer that does not answer them is no longer reconciled, because gossip can overlook a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::context::{Context, Timer};
use super::exchanges::{EXCHANGES_AT_ONCE, Exchange, Shared, divide};
use super::interface::{Announcement, Event, Output, Persistent};
use super::lifetimes::Lifetimes;
use super::members::{Members, RETURNING, set_membership};
use super::saved::Saved;
use crate::deletion::{Deletion, DeletionTable};
use crate::id::NodeId;
use crate::message::Message;
use crate::time::Instant;

/// The table of deletions, and which peers have the same one.
#[derive(Default)]
pub(super) struct Deletions {
    table: DeletionTable,
    pub(super) lifetimes: Lifetimes,
    /// Whether deletions were lost from this node's disk. Until the node has recovered them from others, it serves no
    /// records.
    is_lost: bool,
    /// The table on this node's disk. The node announces only its digest, because other nodes count it as a durable copy.
    saved: Saved,
    /// Peers whose table equals this node's. This node tells them when it has saved the table to disk.
    waiting: BTreeSet<NodeId>,
    /// Peers that have said that they have the same table.
    known_by: BTreeMap<NodeId, Known>,
    exchange: Exchange<DeletionTable>,
    /// Peers that are reconciled with this node.
    reconciled: BTreeSet<NodeId>,
    /// Since when each peer owes an answer to this node's rows.
    asked: BTreeMap<NodeId, Instant>,
    /// The peers whose tables have begun to differ since their last answer, and when.
    unconfirmed: BTreeMap<NodeId, Instant>,
    /// Answers of which only some parts have arrived. At most [`EXCHANGES_AT_ONCE`].
    arriving: BTreeMap<NodeId, Arriving>,
    /// The first tick since the start at which any peer was reconciled.
    first_reconciled_at: Option<Instant>,
}

/// What a peer has said about its table.
#[derive(Clone, Copy, Debug)]
struct Known {
    at: Instant,
    /// Whether the table is on the peer's disk.
    is_durable: bool,
}

/// The parts of a peer's table that have arrived.
struct Arriving {
    since: Instant,
    /// The digest of the whole table.
    digest: [u8; 16],
    rows: DeletionTable,
}

/// Rows of a peer's table.
pub(super) struct Received {
    pub(super) from: NodeId,
    /// The digest of the peer's whole table.
    pub(super) digest: [u8; 16],
    pub(super) rows: Vec<Deletion>,
    /// Whether the peer wants this node's rows if the tables still differ after the merge.
    pub(super) asks: bool,
}

impl Shared for DeletionTable {
    fn other_digest(&self, said: &Announcement) -> Option<[u8; 16]> {
        (said.deletions != self.digest()).then_some(said.deletions)
    }
}

impl Deletions {
    /// Restores the table from the persisted `bytes`. If they cannot be read, the deletions count as lost.
    pub(super) fn recovered(bytes: &[u8], is_lost: bool) -> Self {
        match DeletionTable::decode(bytes) {
            Ok(table) if !is_lost => Self { saved: Saved::recovered(table.digest()), table, ..Self::default() },
            Ok(_) | Err(_) => Self { is_lost: true, ..Self::default() },
        }
    }

    pub(super) fn table(&self) -> &DeletionTable {
        &self.table
    }

    /// Returns the digest of the table on this node's disk.
    pub(super) fn durable_digest(&self) -> [u8; 16] {
        self.saved.durable().copied().unwrap_or_default()
    }

    pub(super) fn is_durable(&self) -> bool {
        self.saved.durable() == Some(&self.table.digest())
    }

    /// Tells whether this node knows all deletions. If not, it must not serve records, because they may be deleted.
    pub(super) fn are_known(&self) -> bool {
        !self.is_lost
    }

    /// Returns how many other live members have the same table on their disks.
    pub(super) fn known_by(&self, members: &Members) -> usize {
        let is_told = |node: NodeId| self.known_by.get(&node).is_some_and(|known| known.is_durable);
        members.live().filter(|node| is_told(*node) || self.is_announced_by(members, *node)).count()
    }

    /// Tells whether a peer has said by gossip that it has this node's table on its disk.
    pub(super) fn is_announced_by(&self, members: &Members, node: NodeId) -> bool {
        members.peer(node).is_some_and(|peer| peer.said.deletions == self.table.digest())
    }

    /// Notes whether the table that a peer has announced differs from this node's.
    pub(super) fn hear(&mut self, context: &Context, members: &Members, node: NodeId) {
        let is_news = !self.exchange.differs(node);
        if !self.exchange.hear(&self.table, node, members.peer(node)) {
            set_membership(&mut self.reconciled, node, members.is_live(node));
            self.asked.remove(&node);
        } else if is_news {
            self.unconfirmed.insert(node, context.now.instant);
        }
    }

    /// Returns the reconciled peers that may lack a new deletion of this node, or have one that this node lacks.
    pub(super) fn unconfirmed(&self) -> impl Iterator<Item = NodeId> {
        self.unconfirmed.keys().copied().filter(|node| self.exchange.differs(*node) && self.is_reconciled_with(*node))
    }

    /// Reconciles the tables with a peer that has just returned, without waiting for the next tick.
    pub(super) fn on_returned(&mut self, context: &mut Context, members: &Members, node: NodeId) {
        // Gossip mentions a start before it considers the node up. Its table is not compared until then.
        if !members.is_live(node) {
            return;
        }
        if !self.exchange.differs(node) || planted!(MissedDeletionServed) {
            self.reconciled.insert(node);
            return;
        }
        self.reconciled.remove(&node);
        self.known_by.remove(&node);
        if self.exchange.on_returned(node) {
            self.send_rows(context, node, true);
        }
    }

    /// Tells whether neither this node nor a peer has missed deletions of the other while they were apart.
    pub(super) fn is_reconciled_with(&self, node: NodeId) -> bool {
        self.reconciled.contains(&node)
    }

    /// Tells whether this node has been in touch with peers for long enough since its start that all have noticed the start.
    pub(super) fn is_start_noticed(&self, context: &Context) -> bool {
        self.first_reconciled_at.is_some_and(|at| context.ago(at) >= RETURNING)
    }

    /// Adds a deletion, or the cancellation of one, and sends it to all live members at once.
    pub(super) fn delete(&mut self, context: &mut Context, members: &Members, row: Deletion) {
        if !self.table.merge([row.clone()]) {
            return;
        }
        self.on_changed(context, members);
        let digest = self.table.digest();
        for node in members.live() {
            self.asked.entry(node).or_insert(context.now.instant);
            context.send(node, Message::Deletions { digest, rows: vec![row.clone()], asks: true });
        }
    }

    pub(super) fn on_rows(&mut self, context: &mut Context, members: &Members, received: Received) {
        let is_answer = self.completes_answer(context, &received);
        let Received { from, digest, rows, asks } = received;
        // Ignore expired rows. The next tick would remove them again.
        let rows: Vec<_> = rows.into_iter().filter(|row| !self.lifetimes.is_over(context, row.id(), row)).collect();
        let is_news = self.is_reconciled_with(from)
            && matches!(&rows[..], [row] if row.node == from || row.is_cancelled || row.is_erasure());
        if self.table.merge(rows) {
            self.on_changed(context, members);
            if !is_news {
                // This node had missed these rows, so the peers that agreed with it have missed them too.
                self.reconciled = members.reachable().filter(|node| !self.exchange.differs(*node)).collect();
            }
        }
        let is_equal = self.table.digest() == digest;
        if is_equal {
            self.note_known(context, from, false);
            self.waiting.insert(from);
            self.tell_durable(context);
        }
        if is_answer {
            // The peer answers after it has merged this node's rows. The tables can still differ in expired rows.
            self.note_answer(from);
            self.exchange.note_answer(context, from);
        } else if asks && (!is_equal || self.saved.has_failed()) {
            self.send_rows(context, from, false);
        }
    }

    /// Tells whether all parts of a peer's answer have now arrived. Any of them can be lost, so only the digest of their rows
    /// proves it. The last part of a question does not count, so a question is never taken for an answer.
    fn completes_answer(&mut self, context: &Context, received: &Received) -> bool {
        let earlier = self.arriving.remove(&received.from).filter(|it| it.digest == received.digest);
        if received.asks {
            return false;
        }
        let mut arriving = earlier.unwrap_or_else(|| Arriving {
            since: context.now.instant,
            digest: received.digest,
            rows: DeletionTable::new(),
        });
        arriving.rows.merge(received.rows.iter().cloned());
        let is_whole = arriving.rows.digest() == received.digest;
        if !is_whole && self.arriving.len() < EXCHANGES_AT_ONCE {
            self.arriving.insert(received.from, arriving);
        }
        is_whole
    }

    /// Notes that a peer has a table with this digest on its disk.
    pub(super) fn on_known(&mut self, context: &Context, from: NodeId, digest: [u8; 16]) {
        if digest == self.table.digest() {
            self.note_known(context, from, true);
        }
    }

    fn note_answer(&mut self, node: NodeId) {
        self.reconciled.insert(node);
        self.asked.remove(&node);
        self.unconfirmed.remove(&node);
    }

    fn note_known(&mut self, context: &Context, node: NodeId, is_durable: bool) {
        self.note_answer(node);
        let was_durable = self.known_by.get(&node).is_some_and(|known| known.is_durable);
        self.known_by.insert(node, Known { at: context.now.instant, is_durable: is_durable || was_durable });
    }

    fn tell_durable(&mut self, context: &mut Context) {
        if self.is_durable() {
            let digest = self.durable_digest();
            for node in std::mem::take(&mut self.waiting) {
                context.send(node, Message::DeletionsKnown { digest });
            }
        }
    }

    fn on_changed(&mut self, context: &mut Context, members: &Members) {
        self.known_by.clear();
        self.waiting.clear();
        self.exchange.on_changed(&self.table, members.peers());
        self.unconfirmed = self.exchange.differing().into_iter().map(|node| (node, context.now.instant)).collect();
        self.reconciled.extend(members.reachable().filter(|node| !self.exchange.differs(*node)));
        context.output(Output::ApplyDeletions(self.table.encode().into()));
        self.persist(context);
    }

    fn persist(&mut self, context: &mut Context) {
        // An incomplete table must not be written, because the next start would take it for a complete one.
        if !self.is_lost {
            self.saved.offer(context, Persistent::Deletions, self.table.digest(), || self.table.encode());
        }
    }

    pub(super) fn on_persisted(&mut self, context: &mut Context, is_durable: bool) {
        self.saved.on_written(context, is_durable);
        if is_durable {
            self.tell_durable(context);
            context.arm(Timer::Announce, Duration::ZERO);
        }
        self.persist(context);
    }

    /// Forgets expired deletions, and sends the table to a few peers whose table differs. They pass the rows on to
    /// others.
    pub(super) fn tick(&mut self, context: &mut Context, members: &Members) {
        self.recover(context, members);
        self.persist(context);
        if self.table.forget(|id, row| self.lifetimes.is_over(context, id, row)) {
            self.on_changed(context, members);
        }
        self.known_by.retain(|node, known| members.is_live(*node) && context.ago(known.at) < GOSSIP_WAIT);
        self.waiting.retain(|node| members.is_live(*node));
        if !self.reconciled.is_empty() {
            self.first_reconciled_at.get_or_insert(context.now.instant);
        }
        let is_late = |node: &NodeId| self.asked.get(node).is_some_and(|at| context.ago(*at) >= ANSWER_WAIT);
        self.reconciled.retain(|node| members.is_live(*node) && !(is_late(node) && self.exchange.differs(*node)));
        self.asked.retain(|_, at| context.ago(*at) < ANSWER_WAIT);
        self.arriving.retain(|_, it| context.ago(it.since) < GOSSIP_WAIT);
        // Tables can differ in expired rows for long, and a tick asks only a few peers.
        self.unconfirmed.retain(|_, at| context.ago(*at) < GOSSIP_WAIT);
        // A node that has lost its deletions asks all live members, because gossip may not have told it yet whose
        // tables differ.
        let mut peers = if self.is_lost { members.live().collect() } else { self.exchange.differing() };
        // Nodes that have left are included, because they still coordinate queries and scan for others.
        peers.retain(|node| !self.known_by.contains_key(node));
        for node in self.exchange.choose(context, peers) {
            self.send_rows(context, node, true);
        }
    }

    /// Ends the recovery of lost deletions once all other live members have shown the same table. Without other
    /// members, recovery is impossible.
    fn recover(&mut self, context: &mut Context, members: &Members) {
        // After a start, gossip finds the other nodes one after the other. Wait until no more appear.
        if !self.is_lost || !members.is_liveness_steady(context, RETURNING) {
            return;
        }
        let is_shown = |node: NodeId| self.is_announced_by(members, node) || self.known_by.contains_key(&node);
        let are_alike = members.live().all(is_shown);
        let asked = self.known_by.len();
        if are_alike && asked > 0 && asked >= members.live().count().min(EXCHANGES_AT_ONCE) {
            self.is_lost = false;
            context.event(Event::DeletionsRecovered);
            self.persist(context);
        }
    }

    fn send_rows(&mut self, context: &mut Context, to: NodeId, asks: bool) {
        // Only an answer reconciles tables that differ in expired rows. So the questions of a peer must not delay this node's.
        if asks || self.is_reconciled_with(to) {
            self.exchange.note(context, to);
        }
        if asks {
            self.asked.entry(to).or_insert(context.now.instant);
        }
        let digest = self.table.digest();
        let parts = divide(self.table.rows(), |row| row.query.len() + row.tenant.len() + ROW_BYTES);
        let last = parts.len() - 1;
        for (at, rows) in parts.into_iter().enumerate() {
            context.send(to, Message::Deletions { digest, rows, asks: asks && at == last });
        }
    }
}

/// After a peer has said that it has the same table, gossip to the contrary is ignored for this time. Gossip is slower
/// than messages, so it may describe an older table.
const GOSSIP_WAIT: Duration = Duration::from_secs(10);
/// Time in which a peer must answer this node's rows to stay reconciled. It includes a write to the peer's disk; a guess.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// Approximate size of a row without its query and tenant.
const ROW_BYTES: usize = 80;
