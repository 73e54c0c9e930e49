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

pub use self::departure::{Observed, departures, overdue};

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
    /// itself.
    pub weight: u8,
    /// The id that is hashed for placement: the member's own, or that of the node that it has replaced.
    pub place_key: NodeId,
    /// The start since which the member has lost no data. Set to a later start whenever data is lost.
    pub disk: Boot,
    /// Set if the member has stopped cleanly, that is, after other nodes had taken over its data. The value is
    /// [`MemberTable::losses`] at that time. The next start resets it to `None`, and the member acknowledges nothing
    /// until a peer has the new row (see `query/plan.rs`).
    ///
    /// In the row of a departed node, two reserved values tell whether the node [was given up](Self::is_given_up).
    /// Older releases merge and pass on such rows unchanged.
    pub clean: Option<[u8; 16]>,
    /// All values that `disk` has had, including the present one, in order. At most the latest [`DISKS_MAX`] are kept.
    /// A merge of two rows keeps the values of both.
    pub disks: Vec<Boot>,
}

impl MemberRow {
    /// Returns the row of a node that joins with an empty disk.
    pub fn joining(node: NodeId, incarnation: u64, disk: Boot, zone: String, weight: u8) -> Self {
        let state = MemberState::Joined;
        Self { node, incarnation, state, zone, weight, place_key: node, disk, clean: None, disks: vec![disk] }
    }

    /// Returns whether the node still has everything that it has written since its start `boot`. Returns false for
    /// former members, because they may have dropped their data.
    pub fn vouches_for(&self, boot: Boot) -> bool {
        self.state.is_member() && self.disk <= boot
    }

    /// Returns whether the other members have removed the node because it stayed away, and no operator has confirmed its
    /// loss. It may merely be cut off, and still accept records.
    pub fn is_given_up(&self) -> bool {
        self.state == MemberState::Departed && self.clean == Some(GIVEN_UP)
    }

    /// Returns whether the node is a member that has stopped cleanly, even if something was lost since.
    pub fn is_stopped(&self) -> bool {
        self.state.is_member() && self.clean.is_some()
    }

    /// Returns whether the node may accept records, so that answers need it: it is a member or was given up.
    pub fn is_expected(&self) -> bool {
        self.state.is_member() || self.is_given_up()
    }

    fn is_sound(&self) -> bool {
        self.zone.len() <= ZONE_BYTES_MAX && self.disks.len() <= DISKS_MAX && self.incarnation <= INCARNATION_MAX
    }

    /// Merges another row of the same node.
    fn merge(&mut self, mut other: MemberRow) {
        let disks: BTreeSet<Boot> =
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
    /// The node has left, or has stopped cleanly and stayed away. Other nodes hold its data.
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
        Self { rows: BTreeMap::new(), digest: [0; 16], encoded: codec::encode(VERSION, &none) }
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
    /// removed before those of departed nodes, and low incarnations before high ones. If a node returns after its row
    /// was removed, it joins as a new member.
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
        let mut bytes = Vec::new();
        for row in self.rows() {
            let departed = (row.state == MemberState::Departed).then_some(row.incarnation);
            for disk in row.disks.iter().filter(|disk| departed.is_some() || **disk != row.disk) {
                bytes.extend_from_slice(row.node.as_bytes());
                bytes.extend_from_slice(disk.as_bytes());
                bytes.extend_from_slice(&departed.unwrap_or(0).to_le_bytes());
            }
        }
        truncated(&bytes)
    }

    /// Returns whether query results are complete without `node`, because it has stopped cleanly and no member or disk
    /// was lost since.
    pub fn is_clean(&self, node: NodeId) -> bool {
        self.row(node).is_some_and(|row| row.clean == Some(self.losses()))
    }

    /// Returns all members that are not leaving, in the form that [`placement`](crate::placement) needs.
    pub fn placed(&self) -> Vec<Place> {
        let mut gone: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
        for row in self.rows().filter(|row| !row.state.is_member()) {
            gone.entry(row.place_key).or_default().push(row.node);
        }
        let joined = self.rows().filter(|row| row.state == MemberState::Joined);
        joined
            .map(|row| Place {
                node: row.node,
                place_key: row.place_key,
                replaced: gone.get(&row.place_key).cloned().unwrap_or_default(),
                zone: row.zone.clone(),
                weight: row.weight,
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
        let clean = if matches!(known.clean, Some(GIVEN_UP | FORGOTTEN)) { known.clean } else { mine.clean };
        let said = MemberRow { state: known.state, clean, disks: known.disks.clone(), ..mine.clone() };
        // After a loss, `mine` has a higher incarnation than the lost row if the clock is right at its second start.
        let is_disk_unknown = known.disks.iter().any(|disk| !mine.disks.contains(disk));
        let is_newer =
            known.incarnation > mine.incarnation || (known.incarnation == mine.incarnation && said != *known);
        if is_newer || is_disk_unknown {
            mine.disk = disk_after_loss(boot, known.incarnation);
        }
        let disks: BTreeSet<Boot> =
            [&mine.disks[..], &known.disks[..], &[mine.disk, known.disk]].concat().into_iter().collect();
        mine.disks = disks.into_iter().collect();
        mine.incarnation = incarnation;
        mine.keep_latest_disks();
        *mine != before
    }

    /// Marks `node` as lost, on an operator's word. Returns whether it was a member or given up.
    pub fn depart(&mut self, node: NodeId) -> bool {
        let Some(row) = self.rows.get(&node).filter(|row| row.is_expected()) else { return false };
        let clean = if row.is_given_up() { Some(FORGOTTEN) } else { row.clean };
        !self.merge([MemberRow { state: MemberState::Departed, clean, ..row.clone() }]).is_empty()
    }

    /// Removes a member that has stayed away. Returns whether it was a member.
    pub fn give_up(&mut self, node: NodeId) -> bool {
        let Some(row) = self.rows.get(&node).filter(|row| row.state.is_member()) else { return false };
        // A node that has stopped cleanly accepts no records, and has handed over its data. It must not count as a loss,
        // which would make answers incomplete without the other stopped nodes.
        let removed = match row.is_stopped() {
            true => MemberRow { state: MemberState::Left, ..row.clone() },
            false => MemberRow { state: MemberState::Departed, clean: Some(GIVEN_UP), ..row.clone() },
        };
        !self.merge([removed]).is_empty()
    }

    /// Lets the node of `mine` take over the segments that placement assigned to `old`, and marks `old` as departed.
    /// Call this before [`MemberTable::uphold`]. `old` need not be in the table.
    pub fn replace(&mut self, mine: &mut MemberRow, old: NodeId) {
        mine.place_key = self.row(old).map_or(old, |row| row.place_key);
        self.depart(old);
    }

    fn prune(&mut self) {
        let gone = self.rows.values().filter(|row| !row.state.is_member());
        let mut gone: Vec<_> = gone.map(|row| (row.state, row.incarnation, row.node)).collect();
        gone.sort_unstable();
        gone.truncate(gone.len().saturating_sub(DEPARTED_MAX));
        gone.iter().for_each(|(_, _, node)| {
            self.rows.remove(node);
        });
    }
}

/// Returns the new [`MemberRow::disk`] of a node that has lost what it wrote before its start `boot`. It is later than
/// all earlier starts, even if the clock was set back, because the incarnation is at least the time of each start in
/// seconds.
pub(crate) fn disk_after_loss(boot: Boot, incarnation: u64) -> Boot {
    let seconds = i64::try_from(incarnation.saturating_add(1)).unwrap_or(i64::MAX);
    boot.max(Boot::new(Timestamp::from_nanos(seconds.saturating_mul(1_000_000_000)), 0))
}

fn truncated(bytes: &[u8]) -> [u8; 16] {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has more than 16 bytes")
}

/// Maximum members of a mesh. Gossip can carry the data of this many nodes, even if each of them has restarted several
/// times.
pub const MEMBERS_MAX: usize = 1_000;

/// Maximum rows of former members.
pub const DEPARTED_MAX: usize = 2_048;

/// Maximum length of a zone's name.
pub const ZONE_BYTES_MAX: usize = 64;

/// Maximum disks that are remembered for one node.
pub const DISKS_MAX: usize = 8;

/// Maximum incarnation in a valid row. It is far above the present time in seconds, so a node can always choose a
/// higher incarnation than its last one.
pub const INCARNATION_MAX: u64 = 1 << 48;

/// The value of [`MemberRow::clean`] for a node that was given up.
const GIVEN_UP: [u8; 16] = *b"given up        ";
/// Replaces [`GIVEN_UP`] when an operator confirms the loss. It is greater, so it wins a merge.
const FORGOTTEN: [u8; 16] = *b"given up, forgot";

const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Just, Strategy, any, prop_assert, prop_assert_eq, prop_oneof, proptest};

    use super::*;

    fn node(number: u16) -> NodeId {
        let mut key = [0; 32];
        key[..2].copy_from_slice(&number.to_be_bytes());
        NodeId::from_bytes(key)
    }

    fn boot(number: u8) -> Boot {
        Boot::from_bytes([number; 16])
    }

    fn row(number: u16, incarnation: u64, zone: &str) -> MemberRow {
        MemberRow::joining(node(number), incarnation, boot(1), zone.into(), 1)
    }

    /// Corrects the row and merges it into the table.
    fn uphold(table: &mut MemberTable, mine: &mut MemberRow, start: u8) -> bool {
        table.uphold(mine, boot(start));
        !table.merge([mine.clone()]).is_empty()
    }

    fn table(rows: impl IntoIterator<Item = MemberRow>) -> MemberTable {
        let mut table = MemberTable::new();
        table.merge(rows);
        table
    }

    fn state() -> impl Strategy<Value = MemberState> {
        use MemberState::{Departed, Joined, Leaving, Left};
        prop_oneof![Just(Joined), Just(Leaving), Just(Left), Just(Departed)]
    }

    fn rows() -> impl Strategy<Value = Vec<MemberRow>> {
        let row = (0u16..4, 0u64..3, state(), ("[ab]?", any::<bool>()), (0u8..3, vec(0u8..12, 0..6)));
        let row = row.prop_map(|(number, incarnation, state, (zone, clean), (disk, disks))| MemberRow {
            state,
            disk: boot(disk),
            clean: clean.then_some([1; 16]),
            disks: disks.into_iter().map(boot).collect(),
            ..self::row(number, incarnation, &zone)
        });
        vec(row, 0..12)
    }

    proptest! {
        #[test]
        fn merge_is_commutative_associative_and_idempotent(a in rows(), b in rows(), c in rows()) {
            let merged = |parts: &[&[MemberRow]]| table(parts.iter().flat_map(|rows| rows.to_vec()));
            prop_assert_eq!(merged(&[&a, &b, &c]), merged(&[&c, &b, &a]));
            let mut nested = table(a.clone());
            nested.merge(merged(&[&b, &c]).rows().cloned());
            prop_assert_eq!(&nested, &merged(&[&a, &b, &c]));
            prop_assert!(nested.merge(a).is_empty());
        }

        #[test]
        fn merge_returns_the_changed_nodes_and_changes_the_digest(a in rows(), b in rows()) {
            let before = table(a);
            let mut after = before.clone();
            let changed = after.merge(b);
            for number in 0..4 {
                prop_assert_eq!(before.row(node(number)) != after.row(node(number)), changed.contains(&node(number)));
            }
            prop_assert_eq!(before.digest() == after.digest(), changed.is_empty());
        }

        #[test]
        fn decode_is_the_inverse_of_encode(rows in rows()) {
            prop_assert_eq!(MemberTable::decode(table(rows.clone()).encode()), Ok(table(rows)));
        }

        #[test]
        fn noise_never_panics(bytes: Vec<u8>) {
            let _ = MemberTable::decode(&[&[VERSION], &bytes[..]].concat());
        }

        #[test]
        fn a_running_node_corrects_its_row(rows in rows(), mut mine in rows().prop_map(|rows| rows.into_iter().next()), start in 0u8..20) {
            let Some(mine) = &mut mine else { return Ok(()) };
            *mine = MemberRow { state: MemberState::Joined, clean: None, disks: vec![mine.disk], ..mine.clone() };
            let mut table = table(rows);
            let (before, forgotten) = (mine.clone(), table.row(mine.node).is_some_and(|row| {
                let said = MemberRow { state: row.state, disks: row.disks.clone(), ..mine.clone() };
                let is_newer = row.incarnation > mine.incarnation || row.incarnation == mine.incarnation && said != *row;
                is_newer || row.disks.iter().any(|disk| *disk != mine.disk)
            }));
            let known = table.row(mine.node).map_or(0, |row| row.incarnation);
            uphold(&mut table, mine, start);
            prop_assert_eq!(table.row(mine.node), Some(&*mine));
            prop_assert_eq!(mine.disk, if forgotten { disk_after_loss(boot(start), known) } else { before.disk });
            prop_assert_eq!((mine.state, &mine.zone, mine.weight), (before.state, &before.zone, before.weight));
            prop_assert!(!uphold(&mut table, mine, start));
        }
    }

    #[test]
    fn a_running_node_returns_after_it_was_removed() {
        let mut mine = row(1, 5, "a");
        let mut table = table([mine.clone(), row(2, 1, "a")]);
        assert!(table.depart(node(1)) && !table.depart(node(1)));
        assert!(uphold(&mut table, &mut mine, 9));
        assert_eq!(mine, row(1, 6, "a"));
        assert!(table.is_member(node(1)));
    }

    #[test]
    fn forgetting_a_node_wins_against_giving_it_up() {
        let mut given_up = table([row(1, 5, "a"), row(2, 1, "a")]);
        assert!(given_up.give_up(node(1)) && given_up.row(node(1)).unwrap().is_given_up());
        let mut forgotten = given_up.clone();
        assert!(forgotten.depart(node(1)) && !forgotten.depart(node(1)) && !forgotten.give_up(node(1)));
        given_up.merge(forgotten.rows().cloned());
        assert!(!given_up.row(node(1)).unwrap().is_expected());
        let mut mine = row(1, 5, "a");
        uphold(&mut given_up, &mut mine, 9);
        assert_eq!(mine, row(1, 6, "a"), "the node returns with its disk");
    }

    #[test]
    fn a_lost_or_restored_disk_does_not_vouch_for_earlier_starts() {
        for mut mine in [MemberRow::joining(node(1), 1, boot(3), String::new(), 1), row(1, 4, "")] {
            let mut table = table([row(1, 5, "")]);
            let losses = table.losses();
            uphold(&mut table, &mut mine, 3);
            assert_eq!((mine.disk, mine.incarnation, mine.vouches_for(boot(2))), (boot(3), 6, false));
            assert_ne!(table.losses(), losses);
        }
    }

    #[test]
    fn a_lost_disk_does_not_vouch_for_earlier_starts_after_the_clock_was_put_back() {
        let started = |seconds: i64| Boot::new(Timestamp::from_nanos(seconds * 1_000_000_000 + 7), 1);
        let table = table([MemberRow::joining(node(1), 9_000, started(9_000), String::new(), 1)]);
        let mut mine = MemberRow::joining(node(1), 5_000, started(5_000), String::new(), 1);
        table.uphold(&mut mine, started(5_000));
        assert!(!mine.vouches_for(started(9_000)));
        assert!(mine.vouches_for(started(9_002)));
    }

    /// After the loss, the node starts with a clock that is behind, stops before it meets another node, and starts again
    /// with a correct clock.
    #[test]
    fn a_lost_disk_is_noticed_at_the_second_start_too() {
        let started = |seconds: i64| Boot::new(Timestamp::from_nanos(seconds * 1_000_000_000), 1);
        let mut table = table([MemberRow::joining(node(1), 9_000, started(9_000), String::new(), 1)]);
        let restarted = MemberRow::joining(node(1), 5_000, started(5_000), String::new(), 1);
        let mut mine = MemberRow { incarnation: 9_100, ..restarted };
        table.merge([mine.clone()]);
        table.uphold(&mut mine, started(9_100));
        assert!(!mine.vouches_for(started(9_000)));
    }

    #[test]
    fn a_cleanly_stopped_node_stays_clean_until_something_is_lost() {
        let mut mine = row(1, 1, "");
        let mut table = table([mine.clone(), row(2, 1, ""), row(3, 1, "")]);
        mine.clean = Some(table.losses());
        uphold(&mut table, &mut mine, 1);
        assert!(table.is_clean(node(1)) && !table.is_clean(node(2)));
        table.merge([MemberRow { state: MemberState::Left, ..row(3, 2, "") }]);
        assert!(table.is_clean(node(1)));
        let mut departed = table.clone();
        departed.depart(node(2));
        assert!(!departed.is_clean(node(1)));
        // Node 2 returns, accepts new data, and departs again with this data.
        departed.merge([row(2, 2, "")]);
        assert!(departed.is_clean(node(1)));
        mine.clean = Some({
            let mut once = departed.clone();
            once.depart(node(2));
            once.losses()
        });
        mine.incarnation += 1;
        uphold(&mut departed, &mut mine, 1);
        departed.merge([row(2, 3, "")]);
        departed.depart(node(2));
        assert!(!departed.is_clean(node(1)));
        table.merge([MemberRow { disk: boot(2), ..row(2, 2, "") }]);
        assert!(!table.is_clean(node(1)));
    }

    #[test]
    fn a_replacement_takes_the_place_of_all_its_predecessors() {
        let mut table = table([row(1, 1, "")]);
        for (new, old) in [(2, 1), (3, 2)] {
            let mut mine = row(new, 1, "");
            table.replace(&mut mine, node(old));
            uphold(&mut table, &mut mine, 1);
        }
        let placed = table.placed();
        assert_eq!(placed.len(), 1);
        assert_eq!((placed[0].node, placed[0].place_key), (node(3), node(1)));
        assert_eq!(placed[0].replaced, [node(1), node(2)]);
    }

    #[test]
    fn only_joined_members_have_a_place() {
        use MemberState::{Departed, Joined, Leaving, Left};
        let states = [Joined, Leaving, Left, Departed];
        let table = table((0..).zip(states).map(|(number, state)| MemberRow { state, ..row(number, 1, "") }));
        assert_eq!(table.placed().iter().map(|place| place.node).collect::<Vec<_>>(), [node(0)]);
        assert_eq!(table.members().map(|row| row.node).collect::<Vec<_>>(), [node(0), node(1)]);
    }

    #[test]
    fn the_table_has_limits() {
        let count = |table: &MemberTable| (table.members().count(), table.rows().count());
        let full = MEMBERS_MAX as u16;
        let mut table = table((0..full + 5).map(|number| row(number, 1, "")));
        assert_eq!(count(&table), (MEMBERS_MAX, MEMBERS_MAX));
        assert_eq!(table.merge([row(0, 2, "")]), [node(0)]);
        // The table keeps the rows of `DEPARTED_MAX` departed nodes. Here, 99 more depart, so the 99 rows with the
        // lowest incarnations are removed.
        let departed = |number| MemberRow { state: MemberState::Departed, ..row(number, u64::from(number) + 10, "") };
        table.merge((1..DEPARTED_MAX as u16 + 100).map(departed));
        assert_eq!(count(&table), (1, 1 + DEPARTED_MAX));
        assert!(table.row(node(99)).is_none() && table.row(node(100)).is_some());
        assert!(table.merge([row(30_000, INCARNATION_MAX + 1, ""), row(30_001, 1, &"z".repeat(65))]).is_empty());
    }

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        assert_eq!(
            crate::id::BatchId::of(table([row(1, 2, "a")]).encode()).to_string(),
            "163130212e978ac70f915150f6bba6f1b28db3baa5ec45452e8fc9d2fecf825a"
        );
    }
}
