//! Decides which members have departed: they have been away for too long, and have stopped cleanly or enough other
//! members agree. Also decides when nodes in reserve are retired.

use std::collections::{BTreeMap, BTreeSet};

use super::{Absences, Members};
use crate::id::NodeId;
use crate::member::{self, MemberRow, Observed};
use crate::replica::context::Context;
use crate::replica::interface::DiskState;
use crate::time::Instant;

/// Which members this node and others consider departed.
#[derive(Debug, Default)]
pub(super) struct Departures {
    /// Members that this node considers departed, as of the last tick.
    believed: Vec<NodeId>,
    /// Members that other nodes consider departed, and when each node said so.
    opinions: BTreeMap<NodeId, (Instant, BTreeSet<NodeId>)>,
    absences: Absences,
    /// The last [`Input::Room`](crate::replica::Input::Room).
    room_percent: Option<u32>,
    /// Since when this node has known each node in reserve.
    in_reserve: BTreeMap<NodeId, Instant>,
}

impl Departures {
    pub(super) fn new(absences: Absences) -> Self {
        Self { absences, ..Self::default() }
    }

    pub(super) fn note(&mut self, node: NodeId) {
        self.absences.note_departed(node);
    }
}

impl Members {
    /// Returns the members that this node considers departed.
    pub(in crate::replica) fn believed_departed(&self) -> Vec<NodeId> {
        self.departures.believed.clone()
    }

    /// Notes which members the node `from` considers departed.
    pub(in crate::replica) fn hear_departed(&mut self, from: NodeId, departed: Vec<NodeId>, now: Instant) {
        if !self.is_member(from) {
            return;
        }
        let departed: BTreeSet<NodeId> = departed.into_iter().take(member::MEMBERS_MAX).collect();
        if departed.is_empty() {
            self.departures.opinions.remove(&from);
        } else {
            self.departures.opinions.insert(from, (now, departed));
        }
    }

    /// Returns the members that must be removed now, because they have stayed away. `disk` is this node's.
    pub(in crate::replica) fn find_departed(&mut self, context: &mut Context, disk: DiskState) -> Vec<NodeId> {
        let (now, depart_after) = (context.now.instant, context.config.depart_after);
        // Opinions arrive with repair rounds, which visit one member after the other. So an opinion stays valid for
        // about two cycles through all members.
        let lately = context.config.repair_interval * (2 * self.peers.len() as u32 + 2);
        let away = self.unable.iter().filter_map(|node| Some((self.table.row(*node)?, self.peers.get(node)?)));
        let away = away.filter(|(row, peer)| !peer.live && row.state.is_member());
        let departures = &mut self.departures;
        departures.absences.count(context, away.map(|(row, peer)| (row, peer.since)));
        departures.believed = member::overdue(departures.absences.away(context), depart_after);
        let early = member::crowding(&self.table, departures.absences.away(context), context.config.standin_after);
        departures.believed.extend(early);
        departures.believed.sort_unstable();
        departures.believed.dedup();
        let may_vote = |node: NodeId| self.table.row(node).is_some_and(MemberRow::may_vote);
        departures.opinions.retain(|node, (at, _)| now.since(*at) < lately && may_vote(*node));
        if departures.believed.is_empty() {
            return Vec::new();
        }
        let own_vote = usize::from(self.mine.weight > 0);
        let mut counts: BTreeMap<NodeId, usize> = departures.believed.iter().map(|node| (*node, own_vote)).collect();
        for node in departures.opinions.values().flat_map(|(_, departed)| departed) {
            counts.entry(*node).and_modify(|count| *count += 1);
        }
        let Departures { believed, absences, room_percent, .. } = &self.departures;
        let disks = self.live().filter_map(|node| Some(self.peer(node)?.said.disk));
        let is_any_full = disks.chain([disk]).any(|disk| disk == DiskState::Full);
        let room_percent = if is_any_full { 0 } else { room_percent.unwrap_or(u32::MAX) };
        let recent = &absences.recently_departed();
        member::departures(&self.table, &Observed { overdue: believed, opinions: &counts, recent, room_percent })
    }

    /// Returns the nodes in reserve that answers no longer need: repair has had time to restore their copies, and none was lost.
    /// `is_damaged` tells whether this node lacks damaged batches, which a node in reserve may have.
    pub(in crate::replica) fn find_retired(&mut self, context: &Context, is_damaged: bool) -> Vec<NodeId> {
        let (table, known) = (&self.table, &self.departures.in_reserve);
        let since = |node| (node, known.get(&node).copied().unwrap_or(context.now.instant));
        self.departures.in_reserve =
            table.rows().filter(|row| row.is_in_reserve()).map(|row| since(row.node)).collect();
        let repair_time = context.config.depart_after / RESERVE_DIVISOR;
        let due = self.departures.in_reserve.iter().filter(|(_, since)| context.ago(**since) >= repair_time);
        let due: Vec<NodeId> = due.map(|(node, _)| *node).filter(|node| table.is_clean(*node)).collect();
        let is_any_damaged = || is_damaged || self.live().any(|node| self.peers[&node].said.damaged);
        let must_wait = due.is_empty() || is_any_damaged() || self.may_have_lost_copies();
        if must_wait || planted!(NeverRetired) { Vec::new() } else { due }
    }

    /// Tells whether a member may have lost a disk that the table does not show yet: it is away without a clean stop, or has
    /// not announced the same table.
    fn may_have_lost_copies(&self) -> bool {
        let agrees = |node| self.peer(node).is_some_and(|peer| peer.live && peer.said.members == self.table.digest());
        let mut others = self.table.members().filter(|row| row.node != self.mine.node);
        let is_any_unheard = others.any(|row| !agrees(row.node) && !self.table.is_clean(row.node));
        (is_any_unheard && !planted!(RetiredDuringAbsence)) || !self.is_mine_published()
    }

    pub(in crate::replica) fn note_room(&mut self, percent: u32) {
        self.departures.room_percent = Some(percent);
    }

    pub(in crate::replica) fn on_absences_persisted(&mut self, context: &Context, is_durable: bool) {
        self.departures.absences.saved.on_written(context, is_durable);
    }

    /// Returns the number of other members whose opinions are kept, and the maximum.
    pub(in crate::replica) fn opinion_count(&self) -> (usize, usize) {
        (self.departures.opinions.len(), self.table.rows().count() + self.peers.len())
    }
}

/// A node stays in reserve for at least `depart_after` divided by this number. The value is a guess.
const RESERVE_DIVISOR: u32 = 4;
