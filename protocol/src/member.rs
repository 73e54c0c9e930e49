//! The table of all members. Every node stores it on disk and merges it with the tables of other nodes.
//!
//! The table is a state-based CRDT: merging is commutative, associative and idempotent, so tables that have merged the
//! same rows are equal. Gossip, not this table, says which members are up. The table must not change merely because a
//! member is away.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::codec::{self, DecodeError};
use crate::id::{Boot, NodeId};
use crate::placement::Place;
use crate::time::Timestamp;

pub mod departure;
mod lost_starts;
mod mark;
mod release;

pub use self::departure::{Observed, crowding, departures, overdue};
pub use self::mark::Mark;
pub use self::release::MemberDisk;

/// The row of one member. Of two rows for the same member, the one with the higher incarnation wins. If the
/// incarnations are equal, the row with the later state wins. If the states are equal too, the other fields decide.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MemberRow {
    /// The member.
    pub node: NodeId,
    /// The version of this row. Only the member itself increases it: by one with every change, and at every start to at
    /// least the Unix time in seconds. If another node knows a higher incarnation than the member itself, the member
    /// has lost its disk or runs on an older copy of it.
    pub incarnation: u64,
    /// Whether it has joined, is leaving, or is gone.
    pub state: MemberState,
    /// The member's failure domain; empty if there is only one. At most [`ZONE_BYTES_MAX`] bytes.
    pub zone: String,
    /// The member's share of the data, relative to other members. A member with weight 0 holds only what it accepts
    /// itself, and leaves when it is stopped.
    pub weight: u8,
    /// The id that is hashed for placement: the member's own, or that of the node that it has replaced.
    pub place_key: NodeId,
    /// The journals that the member answers for. Set to a later start whenever data is lost.
    pub disk: MemberDisk,
    /// Why the node is down, if it has said so or the members have removed it. The next start resets it to `None`, and the
    /// member acknowledges nothing until a peer has the new row (see `query/plan.rs`).
    pub mark: Option<Mark>,
    /// All values that `disk` has had, including the present one, in order. At most the latest [`DISKS_MAX`] are kept.
    /// A merge of two rows keeps the values of both.
    pub disks: Vec<MemberDisk>,
}

impl MemberRow {
    /// Returns the row of a node that joins with an empty disk.
    pub fn joining(node: NodeId, incarnation: u64, disk: Boot, zone: String, weight: u8) -> Self {
        let (state, disk) = (MemberState::Joined, disk.into());
        Self { node, incarnation, state, zone, weight, place_key: node, disk, mark: None, disks: vec![disk] }
    }

    /// Returns whether the node still has everything that it has written since its start `boot`. Returns false for
    /// former members, because they may have dropped their data.
    pub fn vouches_for(&self, boot: Boot) -> bool {
        self.state.is_member() && self.disk.covers(boot)
    }

    fn is_sound(&self) -> bool {
        self.zone.len() <= ZONE_BYTES_MAX && self.disks.len() <= DISKS_MAX && self.incarnation <= INCARNATION_MAX
    }

    /// Merges another row of the same node.
    fn merge(&mut self, mut other: MemberRow) {
        let disks: BTreeSet<MemberDisk> =
            self.disks.drain(..).chain(other.disks.drain(..)).chain([self.disk, other.disk]).collect();
        // Compares the incarnations, then the states, then the other fields. `disks` is empty in both rows here.
        if *self < other {
            *self = other;
        }
        self.disks = disks.into_iter().collect();
        self.keep_latest_disks();
    }

    fn keep_latest_disks(&mut self) {
        self.disks.drain(..self.disks.len().saturating_sub(DISKS_MAX));
    }
}

/// The state of a member. If two rows have the same incarnation, the later state in this list wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberState {
    /// The node belongs to the mesh and holds the segments that placement assigns to it.
    Joined,
    /// The node is leaving. It is no longer a holder, but other nodes can still fetch its data.
    Leaving,
    /// The node has left, or has stopped cleanly and stayed away. Other nodes have taken over its data.
    Left,
    /// The node was removed by an operator or by the [departure rules](departures). Data that only this node held is
    /// lost unless the node returns.
    Departed,
}

impl MemberState {
    /// Returns whether a node in this state is a member.
    pub fn is_member(self) -> bool {
        match self {
            Self::Joined | Self::Leaving => true,
            Self::Left | Self::Departed => false,
        }
    }
}

/// All rows that a node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberTable {
    rows: BTreeMap<NodeId, MemberRow>,
    digest: [u8; 16],
    losses: [u8; 16],
    lost_copies: [u8; 16],
    /// The encoded rows, cached because they are read more often than they change.
    encoded: Vec<u8>,
}

impl Default for MemberTable {
    fn default() -> Self {
        Self::new()
    }
}

impl MemberTable {
    /// Returns an empty table.
    pub fn new() -> Self {
        let none: Vec<MemberRow> = Vec::new();
        let (losses, encoded) = (truncated(&[]), codec::encode(VERSION, &none));
        Self { rows: BTreeMap::new(), digest: [0; 16], losses, lost_copies: codec::digest(&losses), encoded }
    }

    /// Decodes the result of [`MemberTable::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut table = Self::new();
        table.merge(codec::decode::<Vec<MemberRow>>(VERSION, bytes)?);
        Ok(table)
    }

    /// Returns the table as bytes: a version, and then all rows in order of their nodes.
    pub fn encode(&self) -> &[u8] {
        &self.encoded
    }

    /// Merges rows, and returns the nodes whose rows have changed. Ignores invalid rows, and also new members once
    /// there are [`MEMBERS_MAX`].
    ///
    /// At most [`DEPARTED_MAX`] rows of former members are kept. If there are more, rows of nodes that left cleanly are
    /// removed before those of departed nodes, and low incarnations before high ones. Nodes that [left at their
    /// stop](MemberRow::has_handed_over) get the places that remain, but at least [`HANDED_OVER_MIN`]. If a node returns
    /// after its row was removed, it joins as a new member.
    pub fn merge(&mut self, rows: impl IntoIterator<Item = MemberRow>) -> Vec<NodeId> {
        let mut changed = BTreeSet::new();
        let mut member_count = self.members().count();
        for row in rows.into_iter().filter(MemberRow::is_sound) {
            let known = self.rows.get(&row.node);
            let was_member = known.is_some_and(|known| known.state.is_member());
            let mut merged = known.cloned().unwrap_or_else(|| row.clone());
            merged.merge(row);
            let is_member = merged.state.is_member();
            if known == Some(&merged) || (is_member && !was_member && member_count >= MEMBERS_MAX) {
                continue;
            }
            member_count = member_count + usize::from(is_member) - usize::from(was_member);
            changed.insert(merged.node);
            self.rows.insert(merged.node, merged);
        }
        if !changed.is_empty() {
            self.prune();
            self.encoded = codec::encode(VERSION, &self.rows().collect::<Vec<_>>());
            self.digest = truncated(&self.encoded);
            self.losses = self.digest_losses();
            self.lost_copies = self.digest_lost_copies();
        }
        changed.into_iter().collect()
    }

    /// Returns the row of `node`.
    pub fn row(&self, node: NodeId) -> Option<&MemberRow> {
        self.rows.get(&node)
    }

    /// Returns all rows, in order of their nodes.
    pub fn rows(&self) -> impl Iterator<Item = &MemberRow> {
        self.rows.values()
    }

    /// Returns the rows of all members, in order of their nodes.
    pub fn members(&self) -> impl Iterator<Item = &MemberRow> {
        self.rows.values().filter(|row| row.state.is_member())
    }

    /// Returns whether `node` is a member.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.row(node).is_some_and(|row| row.state.is_member())
    }

    /// Returns the digest of all rows, which is equal for equal tables.
    pub fn digest(&self) -> [u8; 16] {
        self.digest
    }

    /// Returns the digest of all known losses: departed members, and disks that were lost. As long as the digest stays
    /// the same, nothing more was lost. It includes the incarnations of departed members, because a member that returns
    /// and departs again takes new data with it.
    pub fn losses(&self) -> [u8; 16] {
        self.losses
    }

    /// Returns a digest that changes whenever a segment that had all its copies may lack one: with the
    /// [losses](Self::losses), when a stopped member leaves, and with the [possible](Self::possible_copies) number of
    /// `copies`. Heads that were announced before are then incomplete.
    pub fn lost_copies(&self, copies: u8) -> [u8; 16] {
        let mut digest = self.lost_copies;
        digest[0] = self.possible_copies(copies);
        digest
    }

    /// Returns how many of `copies` copies each segment can have. This is fewer if too few members have a weight.
    pub fn possible_copies(&self, copies: u8) -> u8 {
        let holders = self.rows().filter(|row| row.state == MemberState::Joined && row.weight > 0);
        holders.take(usize::from(copies)).count() as u8
    }

    fn digest_lost_copies(&self) -> [u8; 16] {
        let mut bytes = self.losses.to_vec();
        for row in self.rows().filter(|row| row.state == MemberState::Left && row.mark.is_some()) {
            bytes.extend_from_slice(row.node.as_bytes());
            bytes.extend_from_slice(&row.incarnation.to_le_bytes());
        }
        codec::digest(&bytes)
    }

    fn digest_losses(&self) -> [u8; 16] {
        let mut bytes = Vec::new();
        for row in self.rows() {
            let departed = (row.state == MemberState::Departed).then_some(row.incarnation);
            for disk in row.real_disks().filter(|disk| departed.is_some() || Some(*disk) != row.present_disk()) {
                bytes.extend_from_slice(row.node.as_bytes());
                bytes.extend_from_slice(disk.as_bytes());
                bytes.extend_from_slice(&departed.unwrap_or(0).to_le_bytes());
            }
        }
        truncated(&bytes)
    }

    /// Returns all members that are not leaving, in the form that [`placement`](crate::placement) needs.
    pub fn placed(&self) -> Vec<Place> {
        let mut gone: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
        for row in self.rows().filter(|row| !row.state.is_member()) {
            gone.entry(row.place_key).or_default().push(row.node);
        }
        let has_released = |node: &NodeId| self.rows[node].has_released();
        let joined = self.rows().filter(|row| row.state == MemberState::Joined);
        joined
            .map(|row| Place {
                node: row.node,
                place_key: row.place_key,
                replaced: gone.get(&row.place_key).cloned().unwrap_or_default(),
                zone: row.zone.clone(),
                weight: row.weight,
                released: [row.node]
                    .iter()
                    .chain(gone.get(&row.place_key).into_iter().flatten())
                    .copied()
                    .filter(has_released)
                    .collect(),
                shed: 0,
            })
            .collect()
    }

    /// Corrects `mine`, the row of this node, if the table has a different one. Returns whether `mine` has changed.
    /// Call this after the start, after each change of `mine` (which must increase the incarnation), and after merges,
    /// because other nodes may have marked this node as departed. Make `mine` durable before you merge it into the
    /// table, because this node sends the table to other nodes.
    ///
    /// If the table has a newer row than `mine`, or knows disks that `mine` does not, this node's disk was lost or
    /// replaced by an older copy. The node then vouches only for what it writes from its present start `boot` on. An
    /// older copy is not detected here if the node has not changed its row since the copy was made. Peers detect it
    /// later, because they hold batches of this node's journals that the node itself lacks.
    pub fn uphold(&self, mine: &mut MemberRow, boot: Boot) -> bool {
        let Some(known) = self.rows.get(&mine.node).filter(|known| *known != mine) else { return false };
        let before = mine.clone();
        let incarnation = match known.incarnation.cmp(&mine.incarnation) {
            Ordering::Less => mine.incarnation,
            Ordering::Equal | Ordering::Greater => known.incarnation + 1,
        };
        // Other nodes change only the state, the disks and the marks of a departure in this node's row. If anything else
        // differs, this node has lost a change that it had made and sent to others.
        let mark = if known.is_marked_by_others() { known.mark } else { mine.mark };
        let said = MemberRow { state: known.state, mark, disks: known.disks.clone(), ..mine.clone() };
        // After a loss, `mine` has a higher incarnation than the lost row if the clock is right at its second start.
        let is_disk_unknown = known.disks.iter().any(|disk| !mine.disks.contains(disk));
        let is_newer =
            known.incarnation > mine.incarnation || (known.incarnation == mine.incarnation && said != *known);
        if is_newer || is_disk_unknown {
            mine.disk = disk_after_loss(boot, known.incarnation);
        }
        let disks: BTreeSet<MemberDisk> =
            [&mine.disks[..], &known.disks[..], &[mine.disk, known.disk]].concat().into_iter().collect();
        mine.disks = disks.into_iter().collect();
        mine.incarnation = incarnation;
        mine.keep_latest_disks();
        mine.keep_released();
        *mine != before
    }

    /// Lets the node of `mine` take over the segments that placement assigned to `old`, and marks `old` as departed.
    /// Call this before [`MemberTable::uphold`]. `old` need not be in the table.
    pub fn replace(&mut self, mine: &mut MemberRow, old: NodeId) {
        mine.place_key = self.row(old).map_or(old, |row| row.place_key);
        self.depart(old);
    }

    /// Hosts that live for minutes must not displace the rows of other nodes. A row that is removed before it has spread
    /// comes back in its earlier state.
    fn prune(&mut self) {
        let gone = self.rows.values().filter(|row| !row.state.is_member());
        let (handed_over, others): (Vec<_>, Vec<_>) = gone.partition(|row| row.has_handed_over());
        let remaining = DEPARTED_MAX.saturating_sub(others.len()).max(HANDED_OVER_MIN);
        let mut removed = Vec::new();
        for (mut rows, kept) in [(handed_over, remaining), (others, DEPARTED_MAX)] {
            let excess = rows.len().saturating_sub(kept);
            if excess > 0 {
                rows.sort_unstable_by_key(|row| (row.state, row.incarnation, row.node));
                removed.extend(rows[..excess].iter().map(|row| row.node));
            }
        }
        for node in removed {
            self.rows.remove(&node);
        }
    }
}

/// Returns the new [`MemberRow::disk`] of a node that has lost what it wrote before its start `boot`. It is later than
/// all earlier starts, even if the clock was set back, because the incarnation is at least the time of each start in
/// seconds.
pub(crate) fn disk_after_loss(boot: Boot, incarnation: u64) -> MemberDisk {
    let seconds = i64::try_from(incarnation.saturating_add(1)).unwrap_or(i64::MAX);
    boot.max(Boot::new(Timestamp::from_nanos(seconds.saturating_mul(1_000_000_000)), 0)).into()
}

fn truncated(bytes: &[u8]) -> [u8; 16] {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has more than 16 bytes")
}

/// Maximum members of a mesh. Gossip can carry the data of this many nodes, even if each of them has restarted several
/// times.
pub const MEMBERS_MAX: usize = 1_000;

/// Maximum rows of former members.
pub const DEPARTED_MAX: usize = 2_048;

/// Number of rows of nodes that left at their stop which are kept even if other former members fill the table.
pub const HANDED_OVER_MIN: usize = 256;

/// Maximum length of a zone's name.
pub const ZONE_BYTES_MAX: usize = 64;

/// Maximum disks that are remembered for one node.
pub const DISKS_MAX: usize = 8;

/// Maximum incarnation in a valid row. It is far above the present time in seconds, so a node can always choose a
/// higher incarnation than its last one.
pub const INCARNATION_MAX: u64 = 1 << 48;

const VERSION: u8 = 1;

#[cfg(test)]
mod tests;
