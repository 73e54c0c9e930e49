//! The table of policies: its exchange with the other nodes, and its copy on disk.
//!
//! A row applies and spreads before it is durable, so that a full disk cannot prevent the revocation of a token.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::archiving::register_rows;
use super::context::{Context, Timer};
use super::exchanges::{Exchange, Shared, divide};
use super::interface::{Announcement, Output, Persistent};
use super::members::{Members, set_membership};
use super::saved::Saved;
use crate::id::NodeId;
use crate::message::Message;
use crate::policy::{PolicyRow, PolicyTable, SHARDS, shard_of};
use crate::time::Instant;

/// The table of policies, and which peers have another one.
pub(super) struct Policies {
    table: Arc<PolicyTable>,
    /// The state of each shard on this node's disk.
    saved: Vec<Saved>,
    /// The shard that was written last. Shards take turns, so that they do not delay other writes.
    written: u8,
    /// Whether all shards are durable.
    is_durable: bool,
    exchange: Exchange<PolicyTable>,
    /// Live peers whose table has differed ever since they returned.
    strangers: BTreeSet<NodeId>,
    /// Since when the table has not been durable, or has differed from that of a live peer.
    unsettled_since: Option<Instant>,
}

/// Whether a row is on this node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The row is durable.
    Durable,
    /// The row is being written.
    Pending,
    /// The last write has failed. The node tries again.
    Failing,
}

impl Shared for PolicyTable {
    fn other_digest(&self, said: &Announcement) -> Option<[u8; 16]> {
        (said.policies != self.digest()).then_some(said.policies)
    }
}

impl Policies {
    /// Restores the table. The rows of an unreadable shard are missing until a peer sends them.
    pub(super) fn recovered(shards: &[Bytes]) -> Self {
        let mut table = PolicyTable::default();
        table.merge(shards.iter().flat_map(|bytes| PolicyTable::decode_shard(bytes).unwrap_or_default()));
        let saved = (0..SHARDS).map(|shard| Saved::recovered(table.shard_digest(shard))).collect();
        let (exchange, strangers) = Default::default();
        Self { table: Arc::new(table), saved, written: 0, is_durable: true, exchange, strangers, unsettled_since: None }
    }

    pub(super) fn table(&self) -> &Arc<PolicyTable> {
        &self.table
    }

    pub(super) fn durability(&self, key: &str) -> Durability {
        match shard_of(key) {
            shard if self.is_saved(shard) => Durability::Durable,
            shard if self.saved[usize::from(shard)].has_failed() => Durability::Failing,
            _ => Durability::Pending,
        }
    }

    /// Tells whether the table can justify deleting data: it is durable and all live peers have it, or this node has
    /// waited long enough for that.
    pub(super) fn is_settled(&self, context: &Context) -> bool {
        self.is_shared() || self.unsettled_since.is_some_and(|since| context.ago(since) >= SETTLING_MAX)
    }

    /// Tells whether this node has the rows that its live peers made while they were apart.
    pub(super) fn is_reconciled(&self) -> bool {
        self.strangers.is_empty()
    }

    fn is_shared(&self) -> bool {
        self.is_durable && self.exchange.is_agreed()
    }

    fn is_saved(&self, shard: u8) -> bool {
        self.saved[usize::from(shard)].durable() == Some(&self.table.shard_digest(shard))
    }

    /// Notes whether the table that a peer has announced differs from this node's.
    pub(super) fn hear(&mut self, members: &Members, node: NodeId) {
        if !self.exchange.hear(&self.table, node, members.peer(node)) {
            self.strangers.remove(&node);
        }
    }

    /// Begins an exchange with a peer that has just returned, without waiting for the next tick.
    pub(super) fn on_returned(&mut self, context: &mut Context, node: NodeId) {
        set_membership(&mut self.strangers, node, self.exchange.differs(node));
        if self.exchange.on_returned(node) {
            self.send_digests(context, node, true);
        }
    }

    /// Adds rows that were made on this node, and sends them to all live nodes at once.
    pub(super) fn change(&mut self, context: &mut Context, members: &Members, rows: &[PolicyRow]) {
        self.on_rows(context, members, rows.to_vec());
        for node in members.reachable() {
            context.send(node, Message::Policies { rows: rows.to_vec() });
        }
    }

    pub(super) fn on_rows(&mut self, context: &mut Context, members: &Members, mut rows: Vec<PolicyRow>) {
        rows.retain(|row| match self.table.row(&row.key) {
            Some(known) => !known.includes(row),
            None => !row.is_over(context.forgetting_time()),
        });
        if !rows.is_empty() && Arc::make_mut(&mut self.table).merge(rows) {
            self.on_changed(context, members);
        }
    }

    /// Sends a peer the shards that differ from its `digests`. Tombstones come first, because they are urgent and small.
    pub(super) fn on_digests(&mut self, context: &mut Context, from: NodeId, digests: &[[u8; 16]], asks: bool) {
        let compared = (0..SHARDS).zip(digests).filter(|(shard, digest)| self.table.shard_digest(*shard) != **digest);
        let mut shards: Vec<u8> = compared.map(|(shard, _)| shard).collect();
        if shards.is_empty() {
            return;
        }
        if asks {
            self.send_digests(context, from, false);
        } else {
            self.exchange.note_answer(context, from);
        }
        // Shards can differ for a long time if one clock is wrong. A random start gives the others their turn.
        let first = context.below(shards.len() as u64) as usize;
        shards.rotate_left(first);
        let rows = shards.into_iter().flat_map(|shard| self.table.shard_rows(shard));
        let (tombstones, values): (Vec<_>, Vec<_>) = rows.partition(|row| row.value.is_none());
        for rows in divide(limited(tombstones).chain(limited(values)), PolicyRow::size_bytes) {
            context.send(from, Message::Policies { rows });
        }
    }

    fn on_changed(&mut self, context: &mut Context, members: &Members) {
        context.classes.adopt(&self.table);
        // A concurrent change can replace a part of the register. If that reached the disk, a restart would forget hours
        // that only the archive has.
        let restored = if context.classes.archive.is_used() { register_rows(context, &self.table) } else { Vec::new() };
        if !restored.is_empty() && Arc::make_mut(&mut self.table).merge(restored) {
            context.classes.adopt(&self.table);
        }
        self.exchange.on_changed(&self.table, members.peers());
        self.strangers.retain(|node| self.exchange.differs(*node));
        self.is_durable = false;
        context.output(Output::ApplyPolicies(self.table.clone()));
        context.arm(Timer::Announce, Duration::ZERO);
        self.persist(context);
    }

    /// Writes the next changed shard, unless the store is still writing one.
    fn persist(&mut self, context: &mut Context) {
        for _ in 0..SHARDS {
            if self.is_durable || self.saved[usize::from(self.written)].is_writing() {
                return;
            }
            self.written = (self.written + 1) % SHARDS;
            let (shard, table) = (self.written, &self.table);
            let saved = &mut self.saved[usize::from(shard)];
            saved.offer(context, Persistent::Policies(shard), table.shard_digest(shard), || table.encode_shard(shard));
        }
        self.is_durable = (0..SHARDS).all(|shard| self.is_saved(shard));
    }

    pub(super) fn on_persisted(&mut self, context: &mut Context, is_durable: bool) {
        self.saved[usize::from(self.written)].on_written(context, is_durable);
        self.persist(context);
    }

    /// Forgets expired rows, repeats failed writes, and begins exchanges.
    pub(super) fn tick(&mut self, context: &mut Context, members: &Members) {
        self.unsettled_since = self.unsettled_since.or(Some(context.now.instant)).filter(|_| !self.is_shared());
        if self.is_settled(context) {
            self.strangers.clear();
        }
        let now = context.forgetting_time();
        if self.table.rows().any(|row| row.is_over(now)) {
            Arc::make_mut(&mut self.table).forget(now);
            self.on_changed(context, members);
        }
        self.persist(context);
        for node in self.exchange.choose(context, self.exchange.differing()) {
            self.send_digests(context, node, true);
        }
    }

    fn send_digests(&mut self, context: &mut Context, to: NodeId, asks: bool) {
        self.exchange.note(context, to);
        let digests = (0..SHARDS).map(|shard| self.table.shard_digest(shard)).collect();
        context.send(to, Message::PolicyDigests { digests, asks });
    }
}

/// Returns the first rows, up to [`EXCHANGE_BYTES_MAX`].
fn limited(rows: Vec<&PolicyRow>) -> impl Iterator<Item = &PolicyRow> {
    let mut bytes = 0;
    rows.into_iter().take_while(move |row| {
        bytes += row.size_bytes();
        bytes <= EXCHANGE_BYTES_MAX
    })
}

/// Maximum size of the values in one exchange, and of the tombstones. Further ones follow in the next exchange. Larger
/// than a shard of a full table.
const EXCHANGE_BYTES_MAX: usize = 6 << 20;
/// Maximum time for which differing tables delay expiry. They can differ forever if a clock is wrong.
const SETTLING_MAX: Duration = Duration::from_secs(300);
