//! Raises the level of the mesh. A node takes a level only when that is on its disk, and never gives it up in its mesh.
//!
//! A node rises when all members have announced the next level for [`Config::rise_after`], or when a peer has risen. A new
//! node with seeds begins at the previous level, because its mesh may be there.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::context::Timer;
use super::countdown::{Countdown, Stopwatch};
use super::interface::{Event, Peer, Persistent, Recovered};
use super::members::PeerState;
use super::saved::Saved;
use super::{Replica, TICK};
use crate::codec;
use crate::config::Config;
use crate::id::NodeId;
use crate::level::{Level, Levels, Mismatch};
use crate::member::MemberTable;

/// This node's progress towards the next level.
pub(super) struct Rise {
    /// The latest state, which may not be saved yet.
    kept: Kept,
    saved: Saved<Kept>,
    /// Whether this node has never met another, and its seeds may lead to a mesh.
    is_seeking: bool,
    /// How long all members have known the next level. It begins again at each start.
    countdown: Countdown,
    stopwatch: Stopwatch,
}

/// The persistent part. A store of the previous release has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Kept {
    level: Level,
    /// Whether the node has no way back to keep open, so that it rises at once if it founds a mesh.
    may_found: bool,
}

/// The level of the mesh, and what its rise waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LevelStatus {
    /// The level of this node, and the next one.
    pub levels: Levels,
    /// The nodes that have not announced the next level since this node started.
    pub waits_for: Vec<NodeId>,
    /// The running time until the rise, if only that is missing.
    pub left: Option<Duration>,
    /// The nodes that are refused because they would raise the level too early.
    pub strays: Vec<(NodeId, Mismatch)>,
}

impl Rise {
    /// Returns the state at a start, and the level of the node.
    pub(super) fn recovered(config: &Config, found: &Recovered, table: &MemberTable) -> (Self, Level) {
        let known = config.levels;
        let first = Kept { level: known.lowest(), may_found: found.is_first_start };
        let read: Kept = codec::decode(VERSION, &found.level).unwrap_or(first);
        let mut kept = Kept { level: known.at(read.level).lowest(), ..read };
        let saved = if found.is_first_start { Saved::default() } else { Saved::recovered(kept) };
        let is_seeking = config.seeks_mesh && table.rows().count() <= 1;
        if is_seeking && kept.level != known.lowest() {
            // The level of a lone node must not reach the mesh that it joins.
            kept = Kept { level: known.lowest(), may_found: true };
        }
        let level = kept.level;
        if let Some(next) = known.next().filter(|_| found.is_first_start && !config.seeks_mesh) {
            kept = Kept { level: next, may_found: false };
        }
        (Self { kept, saved, is_seeking, countdown: Countdown::default(), stopwatch: Stopwatch::default() }, level)
    }

    pub(super) fn decodes(bytes: &[u8]) -> bool {
        bytes.is_empty() || codec::decode::<Kept>(VERSION, bytes).is_ok()
    }
}

/// Returns the [`Recovered::level`] of a node that has risen to the present level.
pub fn risen_level() -> Vec<u8> {
    codec::encode(VERSION, &Kept { level: Level::PRESENT, may_found: false })
}

impl Replica {
    /// Returns the level of the mesh.
    pub fn level(&self) -> Level {
        self.context.level
    }

    /// Returns the levels that this node announces.
    pub fn levels(&self) -> Levels {
        self.context.config.levels.at(self.context.level)
    }

    /// Returns the level of messages to a peer, or why this node refuses it.
    pub fn level_with(&self, node: NodeId) -> Result<Level, Mismatch> {
        if planted!(NewestVersionAlways) {
            return Ok(self.levels().next().unwrap_or(self.level()));
        }
        let Some(theirs) = self.members.peer(node).and_then(PeerState::levels) else { return Ok(self.level()) };
        let level = self.levels().with(theirs)?;
        let lacks_it = |(node, peer): (NodeId, &PeerState)| {
            peer.levels().is_some_and(|levels| !levels.contains(level)) && self.members.is_member(node)
        };
        let is_stray = level != self.level() && !self.members.is_member(node) && self.members.peers().any(lacks_it);
        if is_stray { Err(Mismatch::Stray(level)) } else { Ok(level) }
    }

    /// Returns the level, and what its rise waits for.
    pub fn level_status(&self) -> LevelStatus {
        let strays = self.members.reachable().filter_map(|node| Some((node, self.level_with(node).err()?)));
        let left = self.due_level().map(|_| self.rise.countdown.left(self.context.config.rise_after));
        LevelStatus { levels: self.levels(), waits_for: self.awaited().collect(), left, strays: strays.collect() }
    }

    /// Counts the time until the rise, and repeats a failed write.
    pub(super) fn tick_level(&mut self) {
        let step = self.rise.stopwatch.step(self.context.now.instant, TICK);
        match self.due_level() {
            Some(next) if self.rise.countdown.count(step, self.context.config.rise_after) => self.rise_to(next),
            Some(_) => {}
            None => self.rise.countdown = Countdown::default(),
        }
        self.save_level();
    }

    /// Takes the level of a peer that has risen.
    pub(super) fn follow_level(&mut self) {
        let Some(next) = self.levels().next() else { return };
        let counts = |(node, peer): &(NodeId, &PeerState)| peer.live || self.members.is_member(*node);
        if self.members.peers().filter(counts).any(|(node, _)| self.level_with(node) == Ok(next)) {
            self.rise_to(next);
        }
    }

    pub(super) fn on_founded(&mut self) {
        self.rise.is_seeking = false;
        if let Some(next) = self.due_level().filter(|_| self.rise.kept.may_found) {
            self.rise_to(next);
        }
    }

    pub(super) fn on_level_persisted(&mut self, is_durable: bool) {
        self.rise.saved.on_written(&self.context, is_durable);
        let durable = self.rise.saved.durable().map(|kept| kept.level);
        if let Some(level) = durable.filter(|level| is_durable && self.levels().next() == Some(*level)) {
            self.context.level = level;
            self.context.event(Event::LevelRose(level));
            self.context.arm(Timer::Announce, Duration::ZERO);
            let refused = self.members.peers().filter(|(node, peer)| peer.live && self.level_with(*node).is_err());
            let away = |peer: &PeerState| Some(Peer { live: false, boot: peer.boot?, said: peer.said.clone() });
            let news = refused.filter_map(|(node, peer)| Some((node, away(peer)?))).collect();
            self.on_peers(news);
        }
        self.save_level();
    }

    /// Returns the next level, if no node keeps the mesh from rising to it.
    fn due_level(&self) -> Option<Level> {
        let is_seeking = self.rise.is_seeking && !self.members.has_others();
        self.levels().next().filter(|_| !is_seeking && self.awaited().next().is_none())
    }

    /// Returns the members and live nodes that have not announced the next level.
    fn awaited(&self) -> impl Iterator<Item = NodeId> {
        let next = self.levels().next();
        let lacks = move |peer: &PeerState| next.is_some_and(|next| !peer.levels().is_some_and(|it| it.contains(next)));
        let lacking = self.members.peers().filter(move |(_, peer)| lacks(peer));
        lacking.filter(|(node, peer)| peer.live || self.members.is_member(*node)).map(|(node, _)| node)
    }

    fn rise_to(&mut self, level: Level) {
        self.rise.kept = Kept { level, may_found: false };
        self.save_level();
    }

    fn save_level(&mut self) {
        let kept = self.rise.kept;
        self.rise.saved.offer(&mut self.context, Persistent::Level, kept, || codec::encode(VERSION, &kept));
    }
}

const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        assert_eq!(risen_level(), [1, 8, 0]);
    }
}
