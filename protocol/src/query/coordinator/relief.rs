//! The part of a query that concerns slow nodes: which are slow, and whether other holders may scan for them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Phase, Query, Report, ScanOrder, Step};
use crate::id::NodeId;
use crate::query::plan::{Standing, SurveyAnswer};
use crate::query::speeds::Speeds;
use crate::query::split::{Split, Splitting, divided};
use crate::seq_set::SeqSet;
use crate::time::Instant;

/// How the scans of slow nodes may move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// Whether other scans may move than those that have moved earlier in the query.
    pub allows_new: bool,
    /// Whether a window may go to several nodes. The caller must then find the entries that several have read.
    pub divides_windows: bool,
}

#[derive(Debug, Default)]
pub(super) struct Relief {
    moves: Moves,
    /// The nodes whose scans go to other holders from the start.
    slow: BTreeSet<NodeId>,
    /// How long half of the nodes have taken for the present survey.
    half_answered: Option<Duration>,
    has_awaited_copies: bool,
    /// The answers to the last survey, if a node is slow.
    answers: BTreeMap<NodeId, SurveyAnswer>,
    /// The scans of the last step whose parts were accepted instead.
    splits: BTreeMap<NodeId, Split>,
}

impl Query {
    /// Lets other holders scan for the nodes that are slow. Call this after [`Query::prefer`] and before the first step, and
    /// perform the returned step instead. Run each [`Step::Scan`] as a [`Race`](crate::query::Race).
    pub fn relieve(&mut self, moves: Moves, speeds: &mut Speeds, now: Instant) -> Step {
        let allows_new = moves.allows_new && speeds.is_enabled();
        let mut slow = if allows_new { speeds.slow(&self.surveyed(), now) } else { BTreeSet::new() };
        slow.extend(self.earlier.split_nodes());
        self.impaired.extend(&slow);
        self.relief = Relief { moves: Moves { allows_new, ..moves }, slow, ..Relief::default() };
        self.survey()
    }

    /// Notes for how long the caller has waited for the present survey. If a further node proves slow, returns a survey that
    /// replaces this one. The node then needs only one answer, which lists its own segments.
    pub fn on_waited(&mut self, waited: Duration, speeds: &mut Speeds, now: Instant) -> Option<Step> {
        let (late, count) = (self.unanswered(), self.surveyed().len());
        if 2 * late.len() > count || !self.relief.moves.allows_new {
            return None;
        }
        let usual = *self.relief.half_answered.get_or_insert(waited);
        if waited < SURVEY_LATE.max(usual * SURVEY_SLOWER) {
            return None;
        }
        for node in &late {
            speeds.on_measured(*node, 0.0, now);
            speeds.on_late(*node, now);
        }
        if late.iter().all(|node| self.relief.slow.contains(node)) {
            return None;
        }
        self.impaired.extend(&late);
        self.relief.slow.extend(late);
        Some(self.survey_again())
    }

    /// Returns the nodes that have not answered the present survey.
    pub fn unanswered(&self) -> Vec<NodeId> {
        let Phase::Survey(answers) = &self.phase else { return Vec::new() };
        self.surveyed().into_iter().filter(|node| !answers.contains_key(node)).collect()
    }

    /// Returns the nodes whose scans go to other holders from the start.
    pub fn slow(&self) -> &BTreeSet<NodeId> {
        &self.relief.slow
    }

    /// Returns the same survey again if a slow node has listed batches that no other node has, at most once. They are usually
    /// on their way, so the caller pauses first, and then uses the kept answers of the slow nodes.
    pub fn await_copies(&mut self) -> Option<Step> {
        let Phase::Survey(answers) = &self.phase else { return None };
        let is_ahead = |node: &NodeId| {
            let mut copied: BTreeMap<_, SeqSet> = BTreeMap::new();
            let others = answers.iter().filter(|(other, _)| *other != node).flat_map(|(_, answer)| &answer.rows);
            for row in others.filter(|row| row.segment.origin() == *node) {
                let known = copied.entry(row.segment).or_default();
                *known = known.union(&row.held);
            }
            let mut own =
                answers.get(node).into_iter().flat_map(|it| &it.rows).filter(|it| it.segment.origin() == *node);
            own.any(|row| !copied.get(&row.segment).is_some_and(|seqs| seqs.is_superset(&row.held)))
        };
        let mut new = self.relief.slow.iter().filter(|node| !self.earlier.has_split(**node));
        if self.copies == 1 || self.relief.has_awaited_copies || !new.any(is_ahead) || self.is_waiting() {
            return None;
        }
        self.relief.has_awaited_copies = true;
        Some(self.survey_again())
    }

    /// Returns the scans of the last step that have moved, with their parts.
    pub fn splits(&self) -> &BTreeMap<NodeId, Split> {
        &self.relief.splits
    }

    /// Returns the scans that have moved in the last step and not earlier in the query. Each has the batches among which an
    /// entry that the slow node would have read once may have been read twice.
    pub fn new_splits(&self) -> BTreeMap<NodeId, Split> {
        let new = self.relief.splits.iter().filter(|(node, _)| !self.earlier.has_split(**node));
        new.map(|(node, split)| (*node, divided(split.clone()))).collect()
    }

    pub(in crate::query) fn allows_new_moves(&self) -> bool {
        self.relief.moves.allows_new
    }

    fn survey_again(&mut self) -> Step {
        self.phase = Phase::Survey(BTreeMap::new());
        self.on_survey_ended();
        self.survey()
    }

    pub(super) fn on_survey_ended(&mut self) {
        self.relief.half_answered = None;
    }

    pub(super) fn keep_answers(&mut self, standings: BTreeMap<NodeId, Standing>) {
        let answer = |(node, it)| if let Standing::Answered(answer) = it { Some((node, answer)) } else { None };
        if !self.relief.slow.is_empty() {
            self.relief.answers = standings.into_iter().filter_map(answer).collect();
        }
    }

    pub(in crate::query) fn take_answers(&mut self) -> BTreeMap<NodeId, SurveyAnswer> {
        std::mem::take(&mut self.relief.answers)
    }

    /// Returns the nodes to ask who has the batches of `late` nodes, and the nodes whose segments the answers leave out.
    pub(in crate::query) fn survey_for(&self, late: &BTreeSet<NodeId>) -> (Vec<NodeId>, Vec<NodeId>) {
        let nodes = self.surveyed();
        let except =
            nodes.iter().filter(|node| !self.impaired.contains(node) && !late.contains(node)).copied().collect();
        (nodes, except)
    }

    /// Returns the parts that can replace the scan of `node`.
    pub(in crate::query) fn split(
        &mut self,
        (node, order): (NodeId, &ScanOrder),
        answers: &BTreeMap<NodeId, SurveyAnswer>,
        slow: &BTreeSet<NodeId>,
    ) -> Option<Split> {
        // With another member table, the node may have stopped to answer for its segments.
        let answer = answers.get(&node).filter(|answer| answer.members == self.peers.table.digest())?;
        let (range, earlier) = (self.range, &self.earlier);
        let keeps_windows = self.is_gathered || !self.relief.moves.divides_windows;
        let mut split = Splitting { node, order, range, answers, slow, earlier, keeps_windows }.split()?;
        // The query must learn which hours the node has left to the archive. If need be, an empty scan tells them.
        match answer.register.clone().map(|register| register.within(&range)) {
            Some(register) if self.peers.has_archive => self.remainder.add(register),
            Some(register) if register.offloaded.is_empty() => {}
            None if !self.peers.has_archive => {}
            Some(_) | None => _ = split.entry(node).or_default(),
        }
        Some(split)
    }

    /// Replaces the planned scans by the accepted ones, which ran on `readers`.
    pub(in crate::query) fn expect_scans(&mut self, readers: Vec<NodeId>, splits: BTreeMap<NodeId, Split>) {
        let Phase::Scan { scans, .. } = &mut self.phase else { return };
        *scans = readers.into_iter().map(|node| (node, Report::Missing)).collect();
        self.relief.splits = splits;
    }
}

/// Minimum time after which the answer to a survey is late. It comes from memory, so this allows for a distant node.
const SURVEY_LATE: Duration = Duration::from_millis(250);
/// It must also have taken this many times as long as those of half of the nodes.
const SURVEY_SLOWER: u32 = 4;
