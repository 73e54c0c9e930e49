//! The members of the mesh as this node sees them: the member table, this node's own row, what gossip says about each
//! peer, and the placement that follows from the table.
//!
//! Methods that change the table return a [`TableChange`], so that the other parts can react to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

pub(super) use self::absences::Absences;
use self::departures::Departures;
pub(super) use self::peer::{Change, PeerState};
use super::context::{Context, Timer};
use super::exchanges::Exchange;
use super::interface::Event;
use super::state::State;
use crate::config::AfterLeave;
use crate::id::{Boot, NodeId};
use crate::member::{self, MemberRow, MemberState, MemberTable};
use crate::placement::{self, Place, Shed};
use crate::query::Heads;
use crate::segment::SegmentId;
use crate::time::{Instant, Timestamp};

mod absences;
mod departures;
mod exchange;
mod heads;
mod peer;

/// What this node knows about the other nodes.
pub(super) struct Members {
    table: MemberTable,
    /// This node's row in the member table. After a change, the table gets the new row only when it is durable on this
    /// node.
    mine: MemberRow,
    /// Whether another member has this node's latest row. If not, the other members may believe that this node is still
    /// stopped.
    is_known: bool,
    /// All nodes that are in the table or known to gossip, except this one.
    peers: BTreeMap<NodeId, PeerState>,
    /// Peers that cannot take batches.
    unable: BTreeSet<NodeId>,
    exchange: Exchange<MemberTable>,
    /// Number of peers that [`Members::exchange`] has sent the table to since its last change.
    tables_sent: usize,
    /// When a peer last went away or came back.
    liveness_changed_at: Instant,
    departures: Departures,
    /// The members that placement distributes segments to.
    places: Vec<Place>,
    shed: Shed,
    /// Whether all live members get the table as soon as it has this node's latest row.
    is_mine_urgent: bool,
    /// Increases whenever placement changes.
    placement_epoch: u64,
    /// The persisted heads of other nodes, until [`Members::begin`] moves them to `peers`.
    recovered_heads: BTreeMap<NodeId, Heads>,
    /// The last known [`MemberTable::lost_copies`]. When it changes, the heads of other nodes count as incomplete.
    lost_copies: [u8; 16],
    tidied_at: Option<Instant>,
}

/// What has changed in the member table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum TableChange {
    /// Nothing.
    None,
    /// Some rows, but not the placement.
    Rows,
    /// Some rows and with them the placement.
    Placement,
}

impl Members {
    /// Restores the persisted state. [`Members::begin`] completes it.
    pub(super) fn recovered(context: &Context, state: &mut State, absences: Absences) -> Self {
        let config = &context.config;
        let fresh = || MemberRow::joining(context.id, 0, context.boot, config.zone.clone(), config.weight);
        let mut table = MemberTable::new();
        table.merge(std::mem::take(&mut state.rows));
        if table.row(context.id).is_none() {
            // Other nodes may receive this preliminary row before the node has persisted anything. This is harmless,
            // because every later row of this node replaces it.
            table.merge([fresh()]);
        }
        let heads = std::mem::take(&mut state.heads).into_iter();
        let mut mine = state.mine.take().unwrap_or_else(fresh);
        if mine.state == MemberState::Leaving && config.after_leave == AfterLeave::Rejoin {
            // A leaving node has dropped nothing.
            mine.state = MemberState::Joined;
        }
        Self {
            lost_copies: table.lost_copies(config.copies),
            table,
            mine,
            is_known: !state.is_unheard,
            peers: BTreeMap::new(),
            unable: BTreeSet::new(),
            exchange: Exchange::default(),
            tables_sent: 0,
            liveness_changed_at: Instant::default(),
            departures: Departures::new(absences),
            places: Vec::new(),
            shed: Shed::new(),
            is_mine_urgent: false,
            placement_epoch: 0,
            recovered_heads: heads.map(|(node, (at, counts))| (node, Heads { at, counts })).collect(),
            tidied_at: None,
        }
    }

    /// Completes the restored state: adds the persisted heads of the other nodes, and increases the incarnation (the
    /// version number) of this node's row in the member table.
    pub(super) fn begin(&mut self, context: &mut Context) -> TableChange {
        let now = context.now.instant;
        for (node, heads) in std::mem::take(&mut self.recovered_heads) {
            self.unable.insert(node);
            self.peers.entry(node).or_insert_with(|| PeerState { heads, ..PeerState::unseen(now) });
        }
        let (joins, mine) = (!self.stays_out(context), &mut self.mine);
        // Whether the other nodes already treat query answers without this node's data as incomplete. After a crash,
        // they do. After a clean stop, or if the node is new, they do so only when they have its new row.
        let is_expected = self.is_known && mine.incarnation > 0 && mine.mark.is_none() && mine.state.is_member();
        let (before, may_have_dropped) = (mine.incarnation, mine.has_left());
        mine.incarnation = incarnation_after(before, context.now.timestamp);
        mine.mark = mine.mark.filter(|_| planted!(CleanForEver));
        mine.zone.clone_from(&context.config.zone);
        mine.weight = context.config.weight;
        if may_have_dropped && joins {
            // A node that has left may have dropped its data, so it is treated like a node that has lost its disk.
            mine.disk = member::disk_after_loss(context.boot, before);
        }
        if !mine.state.is_member() && joins {
            mine.state = MemberState::Joined;
        }
        let change = self.on_table_changed(context);
        self.is_known = is_expected;
        change
    }

    /// Merges rows from other nodes into the member table.
    pub(super) fn merge(&mut self, context: &mut Context, rows: Vec<MemberRow>) -> TableChange {
        let before: Vec<NodeId> = self.table.members().map(|row| row.node).collect();
        let objections = self.table.objections(&rows);
        if self.table.merge(rows.into_iter().chain(objections)).is_empty() {
            return TableChange::None;
        }
        for node in before {
            if node != context.id && !self.table.is_member(node) {
                self.on_departed(context, node);
            }
        }
        self.on_table_changed(context)
    }

    /// Removes a node from the mesh with `remove`, which returns whether it has changed the table.
    pub(super) fn remove(
        &mut self,
        context: &mut Context,
        node: NodeId,
        remove: fn(&mut MemberTable, NodeId) -> bool,
    ) -> TableChange {
        let was_member = self.table.is_member(node);
        if node == context.id || !remove(&mut self.table, node) {
            return TableChange::None;
        }
        if was_member {
            self.on_departed(context, node);
        }
        self.on_table_changed(context)
    }

    /// Takes over the place of a lost member, and marks that member as departed. A repeated call does nothing.
    pub(super) fn replace(&mut self, context: &mut Context, lost: NodeId) -> TableChange {
        let has_place = |row: &MemberRow| row.place_key == self.mine.place_key;
        if self.table.row(lost).is_none_or(|row| !row.is_expected() || has_place(row)) {
            return TableChange::None;
        }
        if self.table.is_member(lost) {
            self.on_departed(context, lost);
        }
        self.table.replace(&mut self.mine, lost);
        self.mine.incarnation += 1;
        self.is_known = false;
        self.on_table_changed(context)
    }

    /// Changes this node's row of the member table. Other nodes learn of the change once the row is durable.
    pub(super) fn change_mine(&mut self, context: &mut Context, change: impl FnOnce(&mut MemberRow)) -> TableChange {
        change(&mut self.mine);
        // A full table removes the former members with the lowest incarnations. This row must spread first.
        let least = if self.mine.state == MemberState::Left { context.certain() } else { Timestamp::MIN };
        self.mine.incarnation = incarnation_after(self.mine.incarnation, least);
        self.is_known = false;
        self.on_table_changed(context)
    }

    /// Adds this node's latest row to the member table. The row must be durable.
    pub(super) fn publish_mine(&mut self, context: &mut Context) -> TableChange {
        self.table.merge([self.mine.clone()]);
        if std::mem::take(&mut self.is_mine_urgent) {
            self.live().collect::<Vec<_>>().into_iter().for_each(|node| self.send_rows(context, node, false));
        }
        self.on_table_changed(context)
    }

    /// Shortens the time in which tables differ after a change of this node's row, because answers are incomplete meanwhile.
    pub(super) fn tell_all_when_published(&mut self) {
        self.is_mine_urgent = true;
    }

    /// Notes what the members shed.
    pub(super) fn set_shed(&mut self, shed: Shed) -> TableChange {
        if shed == self.shed {
            return TableChange::None;
        }
        self.shed = shed;
        self.place()
    }

    /// Notes that another member has this node's latest row of the member table.
    pub(super) fn note_known(&mut self) {
        self.is_known = true;
    }

    /// Updates everything that depends on the member table. Corrects this node's row if other nodes have changed it.
    fn on_table_changed(&mut self, context: &mut Context) -> TableChange {
        if self.table.uphold(&mut self.mine, context.boot) {
            self.is_known = false;
        }
        let now = context.now.instant;
        for row in self.table.members().filter(|row| row.node != context.id) {
            self.peers.entry(row.node).or_insert_with(|| {
                self.unable.insert(row.node);
                PeerState::unseen(now)
            });
        }
        self.peers.iter_mut().for_each(|(node, peer)| peer.note_agreement(*node, &self.table));
        self.exchange.on_changed(&self.table, self.peers.iter().map(|(node, peer)| (*node, peer)));
        self.tables_sent = 0;
        self.forget_heads_after_losses(context);
        context.arm(Timer::Announce, Duration::ZERO);
        self.exchange(context);
        self.place()
    }

    fn place(&mut self) -> TableChange {
        let places = placement::places(&self.table, &self.shed);
        if places == self.places {
            return TableChange::Rows;
        }
        self.places = places;
        self.placement_epoch += 1;
        TableChange::Placement
    }

    fn on_departed(&mut self, context: &mut Context, node: NodeId) {
        if self.has_weight(node) {
            self.departures.note(node);
        }
        context.event(Event::Departed(node));
    }
}

/// What the other parts can ask.
impl Members {
    pub(super) fn table(&self) -> &MemberTable {
        &self.table
    }

    pub(super) fn losses(&self) -> [u8; 16] {
        self.table.losses()
    }

    pub(super) fn digest(&self) -> [u8; 16] {
        self.table.digest()
    }

    pub(super) fn mine(&self) -> &MemberRow {
        &self.mine
    }

    /// Tells whether the member table contains this node's latest row. A changed row is added to the table only once it
    /// is durable.
    pub(super) fn is_mine_published(&self) -> bool {
        self.table.row(self.mine.node) == Some(&self.mine)
    }

    /// Tells whether another member has this node's latest row of the member table.
    pub(super) fn is_known(&self) -> bool {
        self.is_known
    }

    pub(super) fn peer(&self, node: NodeId) -> Option<&PeerState> {
        self.peers.get(&node)
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = (NodeId, &PeerState)> {
        self.peers.iter().map(|(node, peer)| (*node, peer))
    }

    pub(super) fn is_member(&self, node: NodeId) -> bool {
        self.table.is_member(node)
    }

    pub(super) fn is_live(&self, node: NodeId) -> bool {
        self.peer(node).is_some_and(|peer| peer.live)
    }

    /// Tells whether a member is up and has not announced that it is stopping.
    pub(super) fn is_staying(&self, node: NodeId) -> bool {
        self.peer(node).is_some_and(PeerState::is_staying)
    }

    /// Tells whether a node holds copies for others.
    pub(super) fn has_weight(&self, node: NodeId) -> bool {
        self.table.row(node).is_some_and(|row| row.weight > 0)
    }

    /// Tells whether this node is leaving the mesh.
    pub(super) fn is_leaving_itself(&self) -> bool {
        self.mine.state == MemberState::Leaving
    }

    /// Tells whether this node has left, and does not join at its start.
    pub(super) fn stays_out(&self, context: &Context) -> bool {
        self.mine.has_left() && context.config.after_leave == AfterLeave::StayOut
    }

    /// Tells whether a node has been away for `standin_after`, so that it is not merely restarting.
    pub(super) fn is_long_away(&self, context: &Context, node: NodeId) -> bool {
        self.peer(node).is_some_and(|peer| !peer.live && context.ago(peer.since) >= context.config.standin_after)
    }

    /// Tells whether a node has joined and is not leaving, so that placement includes it.
    pub(super) fn is_placed(&self, node: NodeId) -> bool {
        self.table.row(node).is_some_and(|row| row.state == MemberState::Joined)
    }

    /// Tells whether a node can take batches.
    pub(super) fn is_able(&self, node: NodeId) -> bool {
        self.peer(node).is_some_and(PeerState::is_able)
    }

    /// Tells whether a node is away or came back only a moment ago. If it has just come back, other nodes may be about
    /// to return too.
    pub(super) fn is_returning(&self, node: NodeId, now: Instant) -> bool {
        self.peer(node).is_none_or(|peer| !peer.live || now.since(peer.since) < RETURNING)
    }

    pub(super) fn boot(&self, node: NodeId) -> Option<Boot> {
        self.peer(node)?.boot
    }

    /// Returns the peers for which `rows` have a new disk, and whose start with that disk gossip has not shown.
    pub(super) fn unseen_losses(&self, rows: &[MemberRow]) -> Vec<NodeId> {
        let is_unseen = |row: &&MemberRow| {
            let (Some(known), Some(boot)) = (self.table.row(row.node), self.boot(row.node)) else { return false };
            row.real_disks().any(|disk| disk != boot && !known.disks.contains(&disk.into()))
        };
        rows.iter().filter(is_unseen).map(|row| row.node).collect()
    }

    /// Returns the live members except this node.
    pub(super) fn live(&self) -> impl Iterator<Item = NodeId> {
        self.peers().filter(|(node, peer)| peer.live && self.is_member(*node)).map(|(node, _)| node)
    }

    /// Returns the nodes that are up, including those that have left and still run.
    pub(super) fn reachable(&self) -> impl Iterator<Item = NodeId> {
        self.peers().filter(|(_, peer)| peer.live).map(|(node, _)| node)
    }

    /// Returns the live member that follows `last` in the order of ids, or the first live member if none follows.
    pub(super) fn next_live(&self, last: Option<NodeId>) -> Option<NodeId> {
        let from = last.map_or(Bound::Unbounded, Bound::Excluded);
        let after = self.peers.range((from, Bound::Unbounded));
        let is_live = |(node, peer): &(&NodeId, &PeerState)| peer.live && self.is_member(**node);
        after.chain(&self.peers).find(is_live).map(|(node, _)| *node)
    }

    /// Tells whether the table contains another member, up or not.
    pub(super) fn has_others(&self) -> bool {
        self.table.members().any(|row| row.node != self.mine.node)
    }

    /// Returns the number of known peers divided by `peers`, but at least 1. Callers multiply intervals by it, so that
    /// the intervals grow with the mesh.
    pub(super) fn multiples_of(&self, peers: usize) -> u32 {
        u32::try_from(self.peers.len() / peers).unwrap_or(u32::MAX).max(1)
    }

    /// Tells whether no peer has gone away or come back within `time`.
    pub(super) fn is_liveness_steady(&self, context: &Context, time: Duration) -> bool {
        context.ago(self.liveness_changed_at) >= time
    }

    /// Tells whether the choice of nodes for new batches must be updated. This is the case if a peer has been unable to
    /// store batches for `standin_after`, or has been back for long enough to stand in for others.
    pub(super) fn has_standin_change(&self, context: &Context) -> bool {
        let just_now = |since: Instant, after| (after..after + STANDIN_TICKS).contains(&context.ago(since));
        let mut unable = self.unable.iter().filter_map(|node| self.peer(*node)?.unable_since);
        if unable.any(|since| just_now(since, context.config.standin_after)) {
            return true;
        }
        let is_back = |peer: &PeerState| peer.live && just_now(peer.since, RETURNING);
        !self.is_liveness_steady(context, RETURNING + STANDIN_TICKS) && self.peers.values().any(is_back)
    }

    /// Returns the present time on the clock of each live member, except those that have announced that their clocks
    /// are unconfirmed.
    pub(super) fn clocks(&self, context: &Context) -> Vec<Timestamp> {
        let trusted = self.peers().filter(|(_, peer)| peer.live && !peer.said.clock_unconfirmed);
        let told = trusted.filter_map(|(node, peer)| Some((node, peer.said.at?, context.ago(peer.told_at))));
        let lately = told.filter(|(node, _, ago)| *ago < CLOCK_TOLD_LATELY && self.is_member(*node));
        lately.map(|(_, at, ago)| at.saturating_add(ago)).collect()
    }

    /// Causes a new placement of all segments, because the number of copies has changed.
    pub(super) fn place_again(&mut self, context: &Context) {
        self.forget_heads_after_losses(context);
        self.placement_epoch += 1;
    }

    /// Returns the members that placement distributes segments to, in order of their ids.
    pub(super) fn places(&self) -> &[Place] {
        &self.places
    }

    pub(super) fn shed_of(&self, node: NodeId) -> u8 {
        self.shed.get(&node).copied().unwrap_or(0)
    }

    pub(super) fn has_released(&self, node: NodeId) -> bool {
        self.table.row(node).is_some_and(MemberRow::has_released)
    }

    /// Returns a number that increases whenever placement changes.
    pub(super) fn placement_epoch(&self) -> u64 {
        self.placement_epoch
    }

    /// Returns the nodes in the order in which placement prefers them for a segment. The first ones are its holders.
    pub(super) fn order(&self, segment: &SegmentId) -> Vec<NodeId> {
        if planted!(MovedByLiveness) {
            let is_up = |place: &&Place| place.node == self.mine.node || self.is_live(place.node);
            return placement::order(segment, &self.places.iter().filter(is_up).cloned().collect::<Vec<_>>());
        }
        placement::order(segment, &self.places)
    }
}

/// Returns an incarnation that is higher than `before`, and at least `time` in seconds.
fn incarnation_after(before: u64, time: Timestamp) -> u64 {
    let seconds = u64::try_from(time.as_nanos() / 1_000_000_000).unwrap_or(0);
    seconds.clamp(before + 1, member::INCARNATION_MAX.max(before + 1))
}

/// Adds a node to a set, or removes it if `is_in` is false.
pub(super) fn set_membership(set: &mut BTreeSet<NodeId>, node: NodeId, is_in: bool) {
    if is_in {
        set.insert(node);
    } else {
        set.remove(&node);
    }
}

/// Time within which gossip finds all other nodes after a partition.
pub(super) const RETURNING: Duration = Duration::from_secs(3);
/// How long [`Members::has_standin_change`] reports a change: a few ticks, so that no tick misses it.
const STANDIN_TICKS: Duration = Duration::from_secs(5);
/// A member's clock is ignored if its last announcement is older than this. Members announce their time every 20
/// seconds.
pub(super) const CLOCK_TOLD_LATELY: Duration = Duration::from_secs(60);
