//! Repair rounds: in each round, this node and one peer compare the segments that both should hold.
//!
//! A round starts with one digest of everything and narrows the difference down, see [`differences`]. The peer keeps no
//! state, because each message contains the salt of the round and the days, windows or segments that it is about. Data
//! that a node holds beyond its share is [handed over](super::handover) instead.

use std::collections::BTreeSet;
use std::time::Duration;

use self::common::{Common, volume};
use self::urgent::{Turn, Urgent};
use super::context::{Context, Timer};
use super::evidence::{is_of_present_runs, salt_for};
use super::fetch::Fetches;
use super::interface::Event;
use super::members::Members;
use super::scope::Scope;
use super::serve::Serving;
use crate::id::NodeId;
use crate::message::{Fingerprint, Level, Message, Salt};
use crate::time::Instant;

pub(super) mod common;
pub(super) mod differences;
mod urgent;

/// The schedule of the rounds, and the current one.
#[derive(Default)]
pub(super) struct Rounds {
    current: Option<Round>,
    /// Peers to compare with out of turn.
    urgent: Urgent,
    /// When the next regular round starts.
    next_at: Instant,
    last_peer: Option<NodeId>,
    /// Peers with which a comparison has found no difference since this node started. At most one entry for each
    /// member.
    in_sync: BTreeSet<NodeId>,
    stats: Stats,
}

/// Counters since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stats {
    pub(super) rounds: u64,
    pub(super) in_sync: u64,
    pub(super) last_round: Option<Instant>,
    pub(super) batches: u64,
    pub(super) bytes: u64,
    pub(super) damaged: u64,
}

struct Round {
    peer: NodeId,
    salt: Salt,
    began: Instant,
    /// When something last happened in this round.
    touched: Instant,
    batches: u64,
    bytes: u64,
    /// Whether batches were requested, in either direction.
    has_progress: bool,
    /// The segments that the round's digest covers, with their roots at that time. Later changes are not compared in
    /// this round.
    compared: Common,
    /// Whether it began after this node's stop had begun.
    is_for_stop: bool,
}

/// Tells which peers still exchange batches with this node. A round with such a peer would find the same differences
/// again.
pub(super) struct Transfers<'a> {
    pub(super) fetches: &'a Fetches,
    pub(super) serving: &'a Serving,
    /// A stop does not wait for transfers.
    pub(super) is_stopping: bool,
}

impl Transfers<'_> {
    fn is_busy(&self, peer: NodeId) -> bool {
        !self.is_stopping && (self.fetches.is_waiting(peer) || self.serving.is_busy_for(peer))
    }
}

impl Rounds {
    /// Schedules a round with a peer out of turn.
    pub(super) fn start_soon(&mut self, context: &mut Context, peer: NodeId, wait: Duration) {
        self.urgent.add(peer, context.now.instant + wait);
        context.arm(Timer::Repair, wait);
    }

    /// Ends the current round if nothing happens in it any more, and starts the next one if it is due.
    pub(super) fn on_timer(&mut self, scope: &mut Scope<'_>, transfers: &Transfers<'_>) {
        self.end_quiet_round(scope.context, scope.members, transfers.fetches);
        if self.current.is_none() && scope.context.config.mechanisms.repair && scope.segments.is_loaded() {
            self.start_next(scope, transfers);
        }
        let wait = match self.current.is_some() || !self.urgent.is_empty() {
            true => ROUND_TICK,
            false => self.next_at.since(scope.context.now.instant).max(ROUND_TICK),
        };
        scope.context.arm(Timer::Repair, wait);
    }

    fn start_next(&mut self, scope: &mut Scope<'_>, transfers: &Transfers<'_>) {
        let Some(peer) = self.next_peer(scope, transfers).filter(|peer| !transfers.is_busy(*peer)) else { return };
        self.urgent.remove(peer);
        let salt = salt_for(scope.context, scope.members, peer);
        let common = Common::with(scope.facts(), peer);
        let digest = common.digest().salted(u64::from_le_bytes(salt));
        self.current = Some(Round {
            peer,
            salt,
            began: scope.context.now.instant,
            touched: scope.context.now.instant,
            batches: 0,
            bytes: 0,
            has_progress: false,
            compared: common,
            is_for_stop: transfers.is_stopping,
        });
        let (members, believed_departed) = (scope.members.digest(), scope.members.believed_departed());
        scope.context.send(peer, Message::Compare { salt, members, digest, believed_departed });
    }

    /// Returns the next urgent peer, or else the next one in turn if a regular round is due.
    fn next_peer(&mut self, scope: &mut Scope<'_>, transfers: &Transfers<'_>) -> Option<NodeId> {
        let (now, members) = (scope.context.now.instant, scope.members);
        let urgent = self.urgent.take(now, |node| match members.is_live(node) && members.is_member(node) {
            false => Turn::Never,
            true if transfers.is_busy(node) => Turn::Later,
            true => Turn::Now,
        });
        if urgent.is_some() || self.next_at > now {
            return urgent;
        }
        self.next_at = now + scope.context.jittered(scope.context.config.repair_interval);
        self.last_peer = members.next_live(self.last_peer);
        self.last_peer
    }

    fn end_quiet_round(&mut self, context: &mut Context, members: &Members, fetches: &Fetches) {
        let Some(round) = &self.current else { return };
        let is_quiet = context.ago(round.touched) >= ROUND_QUIET && !fetches.is_waiting(round.peer);
        // A long transfer goes on without its round, so that other peers get their turns.
        let is_long = fetches.has_queued() && context.ago(round.began) >= context.config.repair_interval;
        if is_quiet || is_long || !members.is_live(round.peer) {
            self.end(context, false);
        }
    }

    fn end(&mut self, context: &mut Context, in_sync: bool) {
        let Some(round) = self.current.take() else { return };
        self.stats.rounds += 1;
        self.stats.in_sync += u64::from(in_sync);
        self.stats.last_round = Some(context.now.instant);
        let Round { peer, batches, bytes, .. } = round;
        context.event(Event::RepairEnded { peer, in_sync, batches, bytes });
        if round.has_progress && !in_sync {
            // A round finds a limited number of differences. The next one looks for more.
            self.start_soon(context, peer, context.config.repair_grace);
        }
        context.arm(Timer::Repair, Duration::ZERO);
    }

    /// Answers a peer's digest of everything that both nodes should hold.
    pub(super) fn on_compare(&mut self, scope: &mut Scope<'_>, from: NodeId, salt: Salt, theirs: Fingerprint) {
        let common = Common::with(scope.facts(), from);
        if common.digest().salted(u64::from_le_bytes(salt)) != theirs {
            scope.context.send(from, Message::Differ { salt, level: differences::days(&common, salt) });
            tell_volume(scope, from);
            return;
        }
        scope.context.send(from, Message::Same { salt });
        if !is_of_present_runs(scope.context, scope.members, from, salt) {
            return;
        }
        common.note_equal(scope, from, false);
        self.in_sync.insert(from);
        // This node may be about to start an urgent round with the same peer. That round would compare the same data
        // again, so it is skipped. When all nodes of a mesh start at once, this saves half of all rounds.
        self.urgent.skip(from, scope.context.now.instant);
    }

    /// Notes that the peer holds the same data as this node, and ends the round.
    pub(super) fn on_same(&mut self, scope: &mut Scope<'_>, from: NodeId, salt: Salt) {
        let Some(round) = self.current.as_mut().filter(|round| round.peer == from && round.salt == salt) else {
            return;
        };
        if !is_of_present_runs(scope.context, scope.members, from, salt) {
            return self.end(scope.context, false);
        }
        round.compared.note_equal(scope, from, round.is_for_stop);
        self.in_sync.insert(from);
        self.end(scope.context, true);
    }

    /// Notes that the peer cannot compare now.
    pub(super) fn on_later(&mut self, context: &mut Context, from: NodeId, salt: Salt) {
        if self.current.take_if(|round| round.peer == from && round.salt == salt).is_some() {
            self.start_soon(context, from, LATER);
        }
    }

    /// Notes that the peer has sent the next level of differences. The days that do not differ count as compared, because a
    /// busy mesh may never be equal as a whole.
    pub(super) fn on_differ(&mut self, scope: &mut Scope<'_>, from: NodeId, salt: Salt, level: &Level) {
        let Some(round) = self.current.as_mut().filter(|round| round.peer == from && round.salt == salt) else {
            return;
        };
        round.touched = scope.context.now.instant;
        let Level::Days(theirs) = level else { return };
        if is_of_present_runs(scope.context, scope.members, from, salt) {
            round.compared.keep_equal_days(salt, theirs);
            round.compared.note_equal(scope, from, round.is_for_stop);
        }
        tell_volume(scope, from);
    }

    /// Notes that this node or `peer` has requested batches from the other.
    pub(super) fn note_progress(&mut self, context: &Context, peer: NodeId) {
        if let Some(round) = self.current.as_mut().filter(|round| round.peer == peer) {
            (round.has_progress, round.touched) = (true, context.now.instant);
        }
    }

    /// Notes that the peer cannot send the batches that it has listed. The round is then not repeated at once.
    pub(super) fn note_no_progress(&mut self, peer: NodeId) {
        if let Some(round) = self.current.as_mut().filter(|round| round.peer == peer) {
            round.has_progress = false;
        }
    }

    pub(super) fn note_received(&mut self, context: &Context, from: NodeId, batches: u64, bytes: u64) {
        self.stats.batches += batches;
        self.stats.bytes += bytes;
        if let Some(round) = self.current.as_mut().filter(|round| round.peer == from) {
            round.batches += batches;
            round.bytes += bytes;
            round.touched = context.now.instant;
        }
    }

    pub(super) fn note_damaged(&mut self, batches: u64) {
        self.stats.damaged += batches;
    }

    pub(super) fn stats(&self) -> Stats {
        self.stats
    }

    /// Forgets nodes that are no longer members.
    pub(super) fn forget_departed(&mut self, members: &Members) {
        self.in_sync.retain(|node| members.is_member(*node));
    }

    /// Tells whether this node has learned of all batches of its earlier journals that other members have. This is
    /// certain if its disk was never lost, or if a comparison with each other member has found no difference since its
    /// start.
    pub(super) fn knows_earlier_journals(&self, members: &Members) -> bool {
        let mine = members.mine();
        let mut others = members.table().members().filter(|row| row.node != mine.node);
        mine.real_disks().all(|disk| Some(disk) == mine.present_disk())
            || others.all(|row| self.in_sync.contains(&row.node))
    }
}

/// Tells a peer how much it should have, unless a repair of all of it would end before anyone looks.
fn tell_volume(scope: &mut Scope<'_>, peer: NodeId) {
    let batches = volume(scope.facts(), peer);
    if batches >= scope.context.config.pages.segments as u64 {
        scope.context.send(peer, Message::Volume { batches });
    }
}

/// A round ends after this time without an event.
const ROUND_QUIET: Duration = Duration::from_secs(1);
/// How often the current round is checked.
const ROUND_TICK: Duration = Duration::from_millis(250);
/// Time until the next round with a peer that could not compare its data yet.
const LATER: Duration = Duration::from_secs(2);
