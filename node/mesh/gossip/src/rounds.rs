//! The rounds of gossip: which runs of nodes are live, whom this node calls, and when. The [`Pace`] depends on the size of
//! the mesh. `sim/src/gossip.rs` is the model of this file.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use chitchat::{Chitchat, ChitchatId, Serializable};
use logmesh_base::id::NodeId;
use logmesh_base::pace::Pace;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tokio::time::Instant;

use crate::contacts::Contacts;
use crate::detector::{Detectors, Patience};
use crate::message::Key;
use crate::settings::Settings;

/// The state of this node's rounds.
pub(crate) struct Rounds {
    own: NodeId,
    advertise: SocketAddr,
    patience: Patience,
    /// One for each state of chitchat, in the same order.
    runs: Vec<Run>,
    pace: Pace,
    /// Number of hurried rounds that remain.
    hurried: u32,
    count: u64,
    /// When the last round began.
    began: Option<Instant>,
    random: StdRng,
}

/// One run of a node, this one included.
pub(crate) struct Run {
    id: ChitchatId,
    key: Key,
    /// None if the id is malformed.
    pub(crate) node: Option<NodeId>,
    pub(crate) is_live: bool,
    /// When the run was last live, or when it was discovered if it has never been live.
    pub(crate) last_live: Instant,
    /// When its last new heartbeat arrived. None for the present run of this node.
    heard: Option<Instant>,
}

impl Rounds {
    pub(crate) fn new(settings: &Settings) -> Self {
        let Settings { node, advertise, gossip_interval, phi_threshold, .. } = *settings;
        Self {
            own: node,
            advertise,
            patience: Patience { gossip_interval, phi_threshold, fixed: None },
            runs: Vec::new(),
            pace: Pace::default(),
            hurried: 0,
            count: 0,
            began: None,
            random: rand::make_rng(),
        }
    }

    /// Begins a round: updates the runs and the pace.
    pub(crate) fn begin(&mut self, chitchat: &Chitchat, detectors: &mut Detectors, now: Instant) {
        self.count += 1;
        let is_late = self.began.replace(now).is_some_and(|before| now - before > self.pause() * LATE_PAUSES);
        self.hurried = self.hurried.saturating_sub(1);
        if !self.runs.iter().map(|run| &run.id).eq(chitchat.node_states().keys()) {
            self.list_runs(chitchat, detectors, now);
        }
        if detectors.0.len() > self.runs.len() {
            let keys: BTreeSet<Key> = self.runs.iter().map(|run| run.key).collect();
            detectors.0.retain(|key, _| keys.contains(key));
        }
        let pace = Pace::of(self.size(now));
        self.patience.fixed = pace.silence_intervals.map(|intervals| self.patience.gossip_interval * intervals);
        for run in &mut self.runs {
            let detector = detectors.0.get_mut(&run.key).filter(|_| run.id != *chitchat.self_chitchat_id());
            run.heard = detector.as_ref().map(|detector| detector.last);
            let is_live = detector.is_some_and(|detector| detector.update(self.patience, now));
            if is_live {
                run.last_live = now;
                self.hurried = if run.is_live { self.hurried } else { Pace::HURRIED_ROUNDS };
            }
            run.is_live = is_live;
        }
        // On an overloaded host, nodes seem to go and return. Hurrying would add to the load that causes this.
        if is_late {
            self.hurried = 0;
        }
        self.pace = if self.hurried > 0 { pace.hurried() } else { pace };
    }

    /// Returns the runs in the order of chitchat's states.
    pub(crate) fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Returns the addresses to call in this round.
    pub(crate) fn calls(&mut self, contacts: &Contacts, now: Instant) -> Vec<SocketAddr> {
        let others = self.runs.iter().filter(|run| run.heard.is_some());
        let (live, dead): (Vec<&Run>, Vec<&Run>) = others.partition(|run| run.is_live);
        let usual = if live.is_empty() { &dead } else { &live };
        let mut called: Vec<&Run> = usual.sample(&mut self.random, self.pace.calls).copied().collect();
        if self.random.random_range(0..=live.len()) < dead.len() {
            called.extend(dead.choose(&mut self.random));
        }
        // The heartbeats of a healthy node can be late by chance. A direct call prevents a false alarm.
        let is_suspect =
            |run: &&Run| run.heard.zip(self.patience.fixed).is_some_and(|(heard, limit)| now - heard > limit / 2);
        called.extend(live.iter().copied().filter(is_suspect).collect::<Vec<_>>().choose(&mut self.random));
        let mut calls = Vec::from_iter(called.iter().map(|run| run.id.gossip_advertise_addr));
        // With live peers, contacts are called less often, because these peers call them too.
        let count = match live.is_empty() {
            true => CONTACTS_WHILE_ISOLATED,
            false => usize::from(self.count.is_multiple_of(self.pace.contact_rounds)),
        };
        if count > 0 {
            let reached = live.iter().map(|run| run.id.gossip_advertise_addr).chain([self.advertise]).collect();
            calls.extend(contacts.draw(count, &reached, &mut self.random));
        }
        calls
    }

    /// Returns the time from this round to the next.
    pub(crate) fn pause(&self) -> Duration {
        self.patience.gossip_interval * self.pace.intervals
    }

    /// Adds the runs that chitchat has discovered, and removes those that it has forgotten.
    fn list_runs(&mut self, chitchat: &Chitchat, detectors: &mut Detectors, now: Instant) {
        let mut known = std::mem::take(&mut self.runs).into_iter().peekable();
        for id in chitchat.node_states().keys() {
            while known.next_if(|run| run.id < *id).is_some() {}
            if let Some(run) = known.next_if(|run| run.id == *id) {
                self.runs.push(run);
                continue;
            }
            let (key, node) = (Key::of(&id.serialize_to_vec()), id.node_id.parse().ok());
            // Several peers may have reported different heartbeats of a run that has ended.
            let heard = detectors.0.get_mut(&key).map(|detector| {
                detector.begin_window();
                detector.last
            });
            self.runs.push(Run { id: id.clone(), key, node, is_live: false, last_live: now, heard });
            self.hurried = Pace::HURRIED_ROUNDS;
        }
    }

    /// Returns the number of nodes that count for the pace.
    fn size(&self, now: Instant) -> usize {
        let counted = self.patience.gossip_interval * Pace::COUNTED_INTERVALS;
        let recent = self.runs.iter().filter(|run| run.heard.is_some_and(|heard| now - heard <= counted));
        let mut others: Vec<NodeId> = recent.filter_map(|run| run.node).filter(|node| *node != self.own).collect();
        others.dedup();
        others.len() + 1
    }
}

/// A round is late if this number of pauses has passed since the one before.
const LATE_PAUSES: u32 = 2;
const CONTACTS_WHILE_ISOLATED: usize = 3;
