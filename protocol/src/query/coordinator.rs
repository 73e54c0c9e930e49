//! The coordinator of one query: surveys the nodes, assigns their batches, and plans again without nodes that fail.

mod relief;

use std::collections::{BTreeMap, BTreeSet};

pub use self::relief::Moves;
use self::relief::Relief;
use super::archived::{Coverage, Remainder};
use super::completeness::{Completeness, MissingFrom, Reason};
use super::peers::Peers;
use super::plan::{self, Known, OwnScan, Standing, SurveyAnswer};
use super::sources::Sources;
use crate::id::{JournalId, NodeId};
use crate::member::{MemberRow, MemberTable};
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;
use crate::time::TimeRange;

/// The state of a query on its coordinator.
///
/// The caller performs each [`Step`] and reports the answers with [`Query::on_survey`], [`Query::on_scan`] and
/// [`Query::on_unvouched`]. When all nodes have answered, or when the caller has waited long enough, it asks for the
/// next step. A node without an answer then counts as silent. Answers to earlier steps must not be reported.
#[derive(Debug)]
pub struct Query {
    range: TimeRange,
    copies: u8,
    /// Number of times that the query was planned, including the current attempt.
    attempts: u32,
    peers: Peers,
    /// Nodes that did not answer. They are not asked again.
    silent: BTreeSet<NodeId>,
    /// Batches that nodes could not read for this query. Other holders are asked for them.
    unreadable: BTreeMap<NodeId, BTreeMap<SegmentId, SeqSet>>,
    /// Nodes that cannot read some of the batches that they wrote, or may lack some. In later surveys, all nodes therefore
    /// also list their copies of segments from these nodes.
    impaired: BTreeSet<NodeId>,
    is_gathered: bool,
    earlier: Sources,
    relief: Relief,
    /// What the last scans have left to the archive.
    remainder: Remainder,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Survey(BTreeMap<NodeId, SurveyAnswer>),
    Scan {
        /// How complete the answer is if all scans succeed.
        completeness: Completeness,
        /// The node of each scan, and what it reported. A node has several if it also scans for a slow one.
        scans: Vec<(NodeId, Report)>,
    },
}

#[derive(Clone, Debug)]
enum Report {
    Missing,
    Scanned { unreadable: u64 },
    Unvouched,
}

/// What the caller does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask each of `nodes` for its survey.
    Survey {
        /// The nodes to ask, the coordinator included.
        nodes: Vec<NodeId>,
        /// The nodes that scan their own segments. The other nodes leave these segments out of their answers.
        except: Vec<NodeId>,
    },
    /// Ask each node to scan its batches. Drop the results of earlier scans first.
    Scan(BTreeMap<NodeId, ScanOrder>),
    /// Drop all results and call [`Query::restart`].
    Restart,
    /// Answer the client with the results of the last scans.
    Done(Completeness),
}

/// What one node should scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanOrder {
    /// Segments that the node wrote itself.
    pub own: Option<OwnScan>,
    /// Batches that their origin cannot scan: it did not answer, may have lost them, or cannot read them.
    pub assigned: Vec<(SegmentId, SeqSet)>,
}

impl Query {
    /// Begins a query for `range` in a mesh that keeps `copies` copies.
    pub fn new(range: TimeRange, copies: u8, peers: Peers) -> (Self, Step) {
        let (silent, unreadable, impaired, remainder) = Default::default();
        let phase = Phase::Survey(BTreeMap::new());
        let query = Self {
            range,
            copies,
            attempts: 1,
            peers,
            silent,
            unreadable,
            impaired,
            is_gathered: false,
            earlier: Sources::default(),
            relief: Relief::default(),
            remainder,
            phase,
        };
        let step = query.survey();
        (query, step)
    }

    /// Reads the segments of each origin on as few nodes as possible, instead of sharing the search among their holders.
    pub fn gather(&mut self) {
        self.is_gathered = true;
    }

    /// Notes that the caller lets the nodes list all their segments, whatever the surveys leave out.
    pub fn expect_all_rows(&mut self) {
        self.impaired.extend(self.surveyed());
    }

    /// Treats `nodes` as silent without asking them. Their holders are read instead, and the answer is incomplete.
    pub fn skip(&mut self, nodes: &BTreeSet<NodeId>) {
        self.silent.extend(nodes);
    }

    /// Reads each segment on the nodes that `earlier` scans have read it on, if they still have it.
    pub fn prefer(&mut self, earlier: Sources) {
        self.earlier = earlier;
    }

    /// Plans again, with what the coordinator knows of the other nodes now.
    pub fn restart(&mut self, peers: Peers) -> Step {
        self.attempts += 1;
        self.peers = peers;
        self.phase = Phase::Survey(BTreeMap::new());
        self.survey()
    }

    /// Handles a node's answer to a survey. `members` is its member table, and `answer` lists its batches.
    pub fn on_survey(&mut self, node: NodeId, members: Vec<MemberRow>, answer: SurveyAnswer) {
        let answer = self.usable(node, answer);
        let Phase::Survey(answers) = &mut self.phase else { return };
        if self.silent.contains(&node) {
            return;
        }
        self.peers.merge_members(members);
        answers.insert(node, answer);
    }

    /// Returns an answer without the batches that are outside the range, or that `node` has failed to read.
    pub(super) fn usable(&self, node: NodeId, mut answer: SurveyAnswer) -> SurveyAnswer {
        answer.narrow(&self.range);
        if let Some(unreadable) = self.unreadable.get(&node) {
            answer.withdraw(unreadable);
        }
        answer
    }

    /// Notes the result of a scan: the batches that `node` should have read but could not.
    pub fn on_scan(&mut self, node: NodeId, unreadable: impl IntoIterator<Item = (SegmentId, SeqSet)>) {
        let Some(report) = self.phase.awaited_report(node) else { return };
        let mut count = 0;
        for (segment, seqs) in unreadable.into_iter().filter(|(_, seqs)| !seqs.is_empty()) {
            count += seqs.len();
            let known = self.unreadable.entry(node).or_default().entry(segment).or_default();
            *known = known.union(&seqs);
            if segment.origin() == node {
                self.impaired.insert(node);
            }
        }
        *report = Report::Scanned { unreadable: count };
        self.remainder.inexact.push(node);
    }

    /// Notes the [coverage](super::LocalScan::coverage) of a scan, after [`Query::on_scan`].
    pub fn on_read(&mut self, node: NodeId, coverage: Coverage) {
        if self.remainder.inexact.pop_if(|last| *last == node).is_some() {
            self.remainder.add(coverage);
        }
    }

    /// Returns what the scans have left to the archive. Call this once, after [`Step::Done`].
    pub fn take_remainder(&mut self) -> Remainder {
        std::mem::take(&mut self.remainder)
    }

    /// Notes that `node` has not scanned, because it may lack segments that it wrote.
    pub fn on_unvouched(&mut self, node: NodeId) {
        if let Some(report) = self.phase.awaited_report(node) {
            *report = Report::Unvouched;
            // In the next survey, the node names its journal, in case gossip has not reported its start yet.
            self.impaired.insert(node);
        }
    }

    /// Returns the coordinator's member table, merged with those of the nodes that answered.
    pub fn table(&self) -> &MemberTable {
        &self.peers.table
    }

    /// Returns whether a node has not answered the current step yet.
    pub fn is_waiting(&self) -> bool {
        match &self.phase {
            Phase::Survey(answers) => self.surveyed().iter().any(|node| !answers.contains_key(node)),
            Phase::Scan { scans, .. } => scans.iter().any(|(_, report)| matches!(report, Report::Missing)),
        }
    }

    /// Returns the next step. Nodes that have not answered count as silent.
    pub fn next_step(&mut self) -> Step {
        match std::mem::replace(&mut self.phase, Phase::Survey(BTreeMap::new())) {
            Phase::Survey(answers) => self.after_survey(answers),
            Phase::Scan { completeness, scans } => self.after_scans(completeness, scans),
        }
    }

    fn surveyed(&self) -> Vec<NodeId> {
        self.peers.live_except(&self.silent)
    }

    fn survey(&self) -> Step {
        let (nodes, except) = self.survey_for(&BTreeSet::new());
        Step::Survey { nodes, except }
    }

    /// Assigns the batches to nodes. If the survey shows for the first time that a node does not answer or may not read
    /// all its own batches, repeats the survey instead, so that the other nodes also list that node's segments.
    /// They had left them out, because a node normally answers for its own segments.
    fn after_survey(&mut self, answers: BTreeMap<NodeId, SurveyAnswer>) -> Step {
        self.on_survey_ended();
        let mut is_settled = true;
        let listed = answers.values().flat_map(SurveyAnswer::segments).map(|segment| segment.journal);
        let is_vouched = |it: &JournalId| self.peers.table.row(it.node).is_some_and(|row| row.vouches_for(it.boot));
        let doubted = BTreeSet::from_iter(listed.filter(is_vouched).map(|journal| journal.node));
        for node in self.surveyed() {
            is_settled &= match answers.get(&node) {
                Some(answer) => !(answer.is_impaired(node) || doubted.contains(&node)) || !self.impaired.insert(node),
                None => !self.silent.insert(node),
            };
        }
        if !is_settled {
            return self.survey();
        }
        let (table, lost_copies, copies, range) = (&self.peers.table, self.peers.lost_copies, self.copies, self.range);
        let standings = self.peers.standings(answers, &self.silent);
        let assignment = plan::assign(&Known {
            table,
            shed: &self.peers.shed,
            is_gathered: self.is_gathered,
            earlier: &self.earlier,
            standings: &standings,
            lost_copies,
            copies,
            range,
        });
        let mut orders: BTreeMap<NodeId, ScanOrder> = BTreeMap::new();
        for (node, mut own) in assignment.own {
            let named =
                if let Some(Standing::Answered(answer)) = standings.get(&node) { answer.journal() } else { None };
            if let Some(journal) = named.or_else(|| self.peers.journal_of(node)) {
                plan::name_journal(&mut own.except, journal);
            }
            orders.entry(node).or_default().own = Some(own);
        }
        for (node, assigned) in assignment.scans {
            orders.entry(node).or_default().assigned = assigned;
        }
        let scans = orders.keys().map(|node| (*node, Report::Missing)).collect();
        self.keep_answers(standings);
        self.remainder = Remainder::new(assignment.lacking);
        self.phase = Phase::Scan { completeness: assignment.completeness, scans };
        Step::Scan(orders)
    }

    fn after_scans(&mut self, mut completeness: Completeness, scans: Vec<(NodeId, Report)>) -> Step {
        let mut failures = Vec::new();
        for (node, report) in scans {
            let (reason, at_least_batches) = match report {
                Report::Scanned { unreadable: 0 } => continue,
                Report::Scanned { unreadable } => (Reason::Unreadable, unreadable),
                // The node has restarted, lost its disk or left, so its row has changed. The next survey returns the new row.
                Report::Unvouched => (Reason::OtherMembers, 0),
                Report::Missing => {
                    self.silent.insert(node);
                    (Reason::Silent, 0)
                }
            };
            failures.push(MissingFrom { node, reason, included_until: None, at_least_batches });
        }
        if !failures.is_empty() && self.attempts < ATTEMPTS_MAX {
            return Step::Restart;
        }
        failures.into_iter().for_each(|missing| completeness.note(missing));
        Step::Done(completeness)
    }
}

impl Phase {
    /// Returns the first report that `node` still owes.
    fn awaited_report(&mut self, node: NodeId) -> Option<&mut Report> {
        let Self::Scan { scans, .. } = self else { return None };
        scans.iter_mut().find(|(it, report)| *it == node && matches!(report, Report::Missing)).map(|(_, report)| report)
    }
}

/// Maximum attempts to plan a query. Each failed attempt finds a silent node, or batches that must be read elsewhere.
/// Failures in the last attempt are reported with the answer.
const ATTEMPTS_MAX: u32 = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Boot;
    use crate::merkle::Digest;
    use crate::query::SurveyRow;
    use crate::segment::Window;
    use crate::time::Timestamp;

    const RANGE: TimeRange = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };
    const BOOT: Boot = Boot::from_bytes([5; 16]);

    fn id(number: u8) -> NodeId {
        NodeId::from_bytes([number; 32])
    }

    fn table() -> MemberTable {
        let mut table = MemberTable::new();
        table.merge(
            (1..=3).map(|number| MemberRow::joining(id(number), 1, Boot::from_bytes([0; 16]), String::new(), 1)),
        );
        table
    }

    /// A segment of node 1 with ten batches. All three nodes hold it.
    fn segment() -> SegmentId {
        SegmentId { window: Window(3), journal: JournalId { node: id(1), boot: BOOT }, part: 0 }
    }

    /// Answers a survey for `node`. The answer lists the segment, unless the segment's origin scans it.
    fn answer(query: &mut Query, node: NodeId, except: &[NodeId]) {
        let row = SurveyRow { segment: segment(), held: SeqSet::from_range(0..10), root: Digest::default() };
        let rows = if except.contains(&id(1)) { Vec::new() } else { vec![row] };
        let answer = SurveyAnswer { members: table().digest(), rows, ..SurveyAnswer::default() };
        query.on_survey(node, table().rows().cloned().collect(), answer);
    }

    /// Answers the surveys for all nodes except those in `silent`. Returns the scans that the coordinator then orders.
    fn scans(query: &mut Query, mut step: Step, silent: &[NodeId]) -> BTreeMap<NodeId, ScanOrder> {
        loop {
            match step {
                Step::Survey { nodes, except } => {
                    nodes.iter().filter(|node| !silent.contains(node)).for_each(|node| answer(query, *node, &except));
                    assert_eq!(query.is_waiting(), nodes.iter().any(|node| silent.contains(node)));
                    step = query.next_step();
                }
                Step::Scan(orders) => return orders,
                Step::Restart | Step::Done(_) => panic!("the surveys lead to {step:?}"),
            }
        }
    }

    #[test]
    fn batches_that_their_origin_cannot_read_are_read_elsewhere() {
        let (mut query, step) = Query::new(RANGE, 3, Peers::all_up(table()));
        let orders = scans(&mut query, step, &[]);
        assert!(orders.values().all(|order| order.own.is_some() && order.assigned.is_empty()));
        let unreadable = SeqSet::from_range(2..4);
        query.on_scan(id(1), [(segment(), unreadable.clone())]);
        query.on_scan(id(2), []);
        query.on_scan(id(3), []);
        assert_eq!(query.next_step(), Step::Restart);

        let step = query.restart(Peers::all_up(table()));
        let orders = scans(&mut query, step, &[]);
        assert_eq!(orders[&id(1)].own.as_ref().unwrap().except[&segment()], unreadable);
        let assigned: Vec<_> = orders.values().flat_map(|order| order.assigned.clone()).collect();
        assert_eq!(assigned, [(segment(), unreadable)]);
        orders.keys().for_each(|node| query.on_scan(*node, []));
        assert_eq!(query.next_step(), Step::Done(Completeness::default()));
    }

    #[test]
    fn a_silent_origin_is_not_asked_again_and_the_answer_names_it() {
        let (mut query, step) = Query::new(RANGE, 3, Peers::all_up(table()));
        let orders = scans(&mut query, step, &[id(1)]);
        assert!(!orders.contains_key(&id(1)));
        let assigned: Vec<_> = orders.values().flat_map(|order| order.assigned.clone()).collect();
        assert_eq!(assigned, [(segment(), SeqSet::from_range(0..10))]);
        orders.keys().for_each(|node| query.on_scan(*node, []));
        let Step::Done(completeness) = query.next_step() else { panic!("all scans succeeded") };
        assert_eq!(completeness.missing.iter().map(|missing| missing.node).collect::<Vec<_>>(), [id(1)]);
    }

    #[test]
    fn what_fails_in_every_attempt_is_reported() {
        let (mut query, mut step) = Query::new(RANGE, 3, Peers::all_up(table()));
        for _ in 1..ATTEMPTS_MAX {
            scans(&mut query, step, &[]);
            (1..=3).for_each(|number| query.on_unvouched(id(number)));
            assert_eq!(query.next_step(), Step::Restart);
            step = query.restart(Peers::all_up(table()));
        }
        scans(&mut query, step, &[]);
        (1..=3).for_each(|number| query.on_unvouched(id(number)));
        let Step::Done(completeness) = query.next_step() else { panic!("the last attempt ends the query") };
        assert_eq!((completeness.complete, completeness.missing.len()), (false, 3));
    }
}
