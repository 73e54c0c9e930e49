//! Runs the scans of a plan so that the slowest node does not set the pace (Dean and Barroso, "The Tail at Scale", 2013).
//!
//! A scan that is late is split into parts for other holders, and goes on beside them. Either its result is accepted or
//! those of all its parts, so each batch counts once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::coordinator::{Query, ScanOrder};
use super::plan::SurveyAnswer;
use super::speeds::{SLOWER, Speeds};
use super::split::Split;
use crate::id::NodeId;
use crate::time::Instant;

/// The scans of one [`Step::Scan`](super::Step::Scan).
///
/// The caller performs the [`Action`]s, reports what the nodes send, and calls [`Race::tick`] every [`Race::TICK`]. When the
/// race is done, it reports the results that [`Race::finish`] names to the [`Query`], and drops all others.
#[derive(Debug)]
pub struct Race {
    began: Instant,
    ticked: Instant,
    scans: Vec<Scan>,
    shares: BTreeMap<NodeId, Share>,
    /// Number of shares, and of those without a result.
    count: usize,
    open: usize,
    /// How long half of the shares have taken.
    half_ended: Option<Duration>,
    /// The nodes that were slow before the race, or are late in it.
    slow: BTreeSet<NodeId>,
    listing: Listing,
    actions: Vec<Action>,
}

/// A task for the caller of a [`Race`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Ask a node to scan. Scans are numbered from 0, in the order of these actions.
    Scan(NodeId, ScanOrder),
    /// Cancel the scan with this number, or drop its result.
    Cancel(usize),
    /// Survey the nodes as for [`Step::Survey`](super::Step::Survey). Do not report answers to earlier surveys any more.
    Survey {
        /// The nodes to ask.
        nodes: Vec<NodeId>,
        /// The nodes whose segments the answers leave out.
        except: Vec<NodeId>,
    },
}

/// How much a node has searched since it last said so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Effort {
    /// The time in which its searches had a core.
    pub worked: Duration,
    /// The time that has passed.
    pub passed: Duration,
}

/// The work that the plan has given to one node.
#[derive(Debug)]
struct Share {
    order: ScanOrder,
    /// The number of the node's own scan, unless the node was slow from the start.
    whole: Option<usize>,
    /// The parts that can replace it, and their numbers.
    parts: Option<(Split, Range<usize>)>,
    may_move: bool,
    winner: Option<Winner>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Winner {
    Whole,
    Parts,
}

#[derive(Debug)]
struct Scan {
    node: NodeId,
    /// The node whose share it reads.
    share: NodeId,
    state: State,
    began: Instant,
    /// The time since the node last sent something, without the pauses of the coordinator.
    quiet: Duration,
    /// The time that the node has reported on, and its mean speed in the latest part of it.
    measured: (Duration, f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Running,
    /// It has read all its batches.
    Succeeded,
    Failed,
    Cancelled,
}

/// The survey that shows who has the batches of late nodes.
#[derive(Debug, Default)]
struct Listing {
    late: BTreeSet<NodeId>,
    awaited: BTreeSet<NodeId>,
    answers: BTreeMap<NodeId, SurveyAnswer>,
}

impl Race {
    /// The time between two calls of [`Race::tick`].
    pub const TICK: Duration = Duration::from_millis(50);

    /// Begins the scans. Those of nodes that are known to be slow are split at once, which is no extra work.
    pub fn new(query: &mut Query, orders: BTreeMap<NodeId, ScanOrder>, now: Instant) -> Self {
        let (scans, shares, listing, actions) = Default::default();
        let (count, slow, answers) = (orders.len(), query.slow().clone(), query.take_answers());
        let (began, ticked, open) = (now, now, count);
        let mut race = Self { began, ticked, scans, shares, count, open, half_ended: None, slow, listing, actions };
        for (node, order) in orders {
            let split = race.slow.contains(&node).then(|| query.split((node, &order), &answers, &race.slow)).flatten();
            let whole = split.is_none().then(|| race.start((node, node), order.clone(), now));
            let parts = split.map(|split| race.start_parts(node, split, now));
            let may_move = whole.is_some() && query.allows_new_moves();
            race.shares.insert(node, Share { order, whole, parts, may_move, winner: None });
            race.settle(node, now);
        }
        race
    }

    /// Returns what the caller must do.
    pub fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    /// Notes that the node of a scan has sent something. The effort is empty if the node has not told it.
    pub fn on_progress(&mut self, number: usize, effort: Effort, speeds: &mut Speeds, now: Instant) {
        let scan = &mut self.scans[number];
        scan.quiet = Duration::ZERO;
        let Effort { worked, passed } = effort;
        if passed.is_zero() {
            return;
        }
        let (latest, (before, mean)) = (worked.div_duration_f64(passed).min(1.0), scan.measured);
        let weight = passed.div_duration_f64(before.min(MEAN_OVER).saturating_add(passed));
        scan.measured = (before.saturating_add(passed), mean + weight * (latest - mean));
        // A node that has just got a core is about to finish.
        speeds.on_measured(scan.node, scan.measured.1.max(latest), now);
    }

    /// Notes the end of a scan, and whether it has read all its batches.
    pub fn on_ended(&mut self, number: usize, has_succeeded: bool, speeds: &mut Speeds, now: Instant) {
        let scan = &mut self.scans[number];
        if scan.state != State::Running {
            return;
        }
        scan.state = if has_succeeded { State::Succeeded } else { State::Failed };
        speeds.earn(scan.node, now.since(scan.began));
        let node = scan.share;
        self.settle(node, now);
        let share = &self.shares[&node];
        if let (Some(Winner::Whole), Some((_, numbers))) = (share.winner, &share.parts) {
            self.scans[numbers.clone()].iter().for_each(|part| speeds.spend(part.node, now.since(part.began)));
        }
    }

    /// Finds the scans that are late, and asks who else has their batches.
    pub fn tick(&mut self, query: &Query, speeds: &mut Speeds, now: Instant) {
        let step = now.since(std::mem::replace(&mut self.ticked, now)).min(2 * Self::TICK);
        self.scans.iter_mut().for_each(|scan| scan.quiet += step);
        // Until half of the nodes have finished, they have no time for further work.
        let Some(half_ended) = self.half_ended.filter(|_| speeds.is_enabled()) else { return };
        let usual = speeds.usual(self.shares.keys().copied());
        let mut late = BTreeSet::new();
        for scan in self.scans.iter().filter(|scan| scan.state == State::Running) {
            if scan.quiet >= QUIET_MAX {
                speeds.on_measured(scan.node, 0.0, now);
            } else if !scan.is_slower(speeds.of(scan.node) / usual, half_ended) {
                continue;
            }
            speeds.on_late(scan.node, now);
            self.slow.insert(scan.node);
            late.extend(Some(scan.share).filter(|node| self.shares[node].may_move));
        }
        if !late.is_subset(&self.listing.late) && speeds.has_credit() {
            let (nodes, except) = query.survey_for(&late);
            self.listing = Listing { late, awaited: nodes.iter().copied().collect(), answers: BTreeMap::new() };
            self.actions.push(Action::Survey { nodes, except });
        }
    }

    /// Handles the answer to [`Action::Survey`], or its failure. Moves a late scan as soon as its node and all that are not
    /// slow have answered.
    pub fn on_survey(
        &mut self,
        query: &mut Query,
        (node, answer): (NodeId, Option<SurveyAnswer>),
        speeds: &mut Speeds,
        now: Instant,
    ) {
        self.listing.awaited.remove(&node);
        self.listing.answers.extend(answer.map(|answer| (node, query.usable(node, answer))));
        if !self.listing.awaited.is_subset(&self.slow) {
            return;
        }
        for node in &self.listing.late - &self.listing.awaited {
            let share = self.shares.get_mut(&node).expect("a late node has a share");
            if !std::mem::take(&mut share.may_move) || !speeds.has_credit() {
                continue;
            }
            let split = query.split((node, &share.order), &self.listing.answers, &self.slow);
            if let Some(split) = split.filter(|split| self.is_worthwhile(split)) {
                speeds.spend(node, now.since(self.began));
                let parts = Some(self.start_parts(node, split, now));
                self.shares.entry(node).and_modify(|share| share.parts = parts);
                self.settle(node, now);
            }
        }
    }

    /// Returns whether each share has its result.
    pub fn is_done(&self) -> bool {
        self.open == 0
    }

    /// Returns the nodes that were slow before the race, or are late in it.
    pub fn slow(&self) -> &BTreeSet<NodeId> {
        &self.slow
    }

    /// Returns the nodes that still scan, once half of the nodes have finished.
    pub fn awaited(&self) -> BTreeSet<NodeId> {
        let running = self.scans.iter().filter(|scan| scan.state == State::Running && self.half_ended.is_some());
        running.map(|scan| scan.node).collect()
    }

    /// Returns the numbers of the accepted scans, by the node to which the plan has given their batches.
    pub fn finish(self, query: &mut Query) -> BTreeMap<NodeId, Vec<usize>> {
        let (mut accepted, mut splits) = (BTreeMap::new(), BTreeMap::new());
        for (node, Share { whole, parts, winner, .. }) in self.shares {
            let numbers: Vec<usize> = match (winner.expect("the race is done"), parts) {
                (Winner::Parts, Some((split, numbers))) => {
                    splits.insert(node, split);
                    numbers.collect()
                }
                (Winner::Whole, Some((_, numbers))) if planted!(MovedPartKept) => {
                    numbers.filter(|part| self.scans[*part].state == State::Succeeded).chain(whole).collect()
                }
                (Winner::Whole | Winner::Parts, _) => Vec::from_iter(whole),
            };
            accepted.insert(node, numbers);
        }
        query.expect_scans(accepted.values().flatten().map(|number| self.scans[*number].node).collect(), splits);
        accepted
    }

    fn start(&mut self, (node, share): (NodeId, NodeId), order: ScanOrder, now: Instant) -> usize {
        let (quiet, measured) = Default::default();
        self.scans.push(Scan { node, share, state: State::Running, began: now, quiet, measured });
        self.actions.push(Action::Scan(node, order));
        self.scans.len() - 1
    }

    fn start_parts(&mut self, share: NodeId, split: Split, now: Instant) -> (Split, Range<usize>) {
        let first = self.scans.len();
        for (node, assigned) in &split {
            self.start((*node, share), ScanOrder { own: None, assigned: assigned.clone() }, now);
        }
        (split, first..self.scans.len())
    }

    /// Returns whether most batches would go to nodes that are not slow. Otherwise, the parts could not overtake the scan.
    fn is_worthwhile(&self, split: &Split) -> bool {
        let batches = |is_slow| {
            let parts = split.iter().filter(|(node, _)| self.slow.contains(node) == is_slow);
            parts.flat_map(|(_, batches)| batches).map(|(_, seqs)| seqs.len()).sum::<u64>()
        };
        batches(false) >= batches(true)
    }

    /// Chooses the result of a share, if it can, and cancels the other one. A failure counts only if nothing else can succeed.
    fn settle(&mut self, node: NodeId, now: Instant) {
        let share = self.shares.get_mut(&node).expect("each scan has a share");
        let numbers = share.parts.as_ref().map(|(_, numbers)| numbers.clone());
        let parts = numbers.clone().map(|numbers| &self.scans[numbers]);
        let has = |state| parts.is_some_and(|parts| parts.iter().any(|part| part.state == state));
        let winner = match share.whole.map(|number| self.scans[number].state) {
            Some(State::Succeeded) => Winner::Whole,
            Some(State::Failed) if parts.is_none() || has(State::Failed) => Winner::Whole,
            None if !has(State::Running) => Winner::Parts,
            Some(_) if parts.is_some() && !has(State::Running) && !has(State::Failed) => Winner::Parts,
            Some(_) | None => return,
        };
        (share.winner, share.may_move) = (Some(winner), false);
        let losers = match winner {
            Winner::Whole => Vec::from_iter(numbers.into_iter().flatten()),
            Winner::Parts => Vec::from_iter(share.whole),
        };
        for number in losers {
            let state = &mut self.scans[number].state;
            *state = if *state == State::Running { State::Cancelled } else { *state };
            self.actions.push(Action::Cancel(number));
        }
        self.open -= 1;
        if 2 * self.open <= self.count {
            self.half_ended.get_or_insert(now.since(self.began));
        }
    }
}

impl Scan {
    /// Returns whether the scan is late at this part of the usual speed. One that is only a little slower must have stayed so
    /// for a while after half of the nodes have finished.
    fn is_slower(&self, relative_speed: f64, half_ended: Duration) -> bool {
        let (measured, _) = self.measured;
        let factor = if measured >= half_ended.mul_f64(PATIENCE) { SLOWER } else { MUCH_SLOWER };
        !measured.is_zero() && relative_speed * factor < 1.0
    }
}

/// A scan is late as soon as half of the nodes have finished if the usual speed is this many times its own.
const MUCH_SLOWER: f64 = 2.5;
/// Other scans may take this many times as long as those of half of the nodes.
const PATIENCE: f64 = 1.2;
/// A scan is late if its node has sent nothing for this long. Nodes report every 200 ms.
const QUIET_MAX: Duration = Duration::from_millis(500);
/// The time over which the speed of a scan is averaged.
const MEAN_OVER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
