//! Simulates queries. A client sends a query to a node, which coordinates it with the protocol's [`Query`]. Each step
//! takes time on the network and on the disks, so faults can occur between the steps.

mod races;

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::query::{
    BriefSurvey, Completeness, Coverage, LocalScan, Peers, Query, Reason, ScanOrder, Selection, Step, SurveyAnswer,
    SurveyRow,
};
use logmesh_protocol::replica::{Input, Replica};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};
use rand::RngExt;

pub(super) use self::races::Races;
use super::{ScheduledEvent, World, node, slot_of};
use crate::network::nanos;
use crate::oracle::Answer;
use crate::sample::QuerySample;

type Batches = BTreeMap<SegmentId, SeqSet>;

/// A query that has not been answered yet.
pub(super) struct PendingQuery {
    coordinator: NodeId,
    /// Identifies the coordinator's process. If the process ends, its queries end, too.
    boot: Boot,
    began: u64,
    /// When the coordinator last saw each node come back, if there are delete requests.
    returns: BTreeMap<NodeId, u64>,
    range: TimeRange,
    query: Query,
    /// The number of the current step. Events of earlier steps are ignored.
    step: u32,
    step_began: u64,
    request: Request,
    /// Scans in progress. The [`Boot`] identifies the process of the node. If the process ends, the scan is lost.
    scans: BTreeMap<NodeId, (Boot, LocalScan)>,
    /// The segments that each node listed in the last survey.
    surveyed: BTreeMap<NodeId, Vec<SurveyRow>>,
    /// The result of [`World::are_takers_known`] when the query began.
    knows_takers: bool,
    /// Number of scans in the last step.
    scans_count: usize,
    /// The batches that each of them has read.
    found: Vec<Batches>,
    /// Batches that at least one node failed to read.
    unreadable: Batches,
    /// Whether a node could not complete the last scan because it has lost its disk or left the mesh since the survey.
    is_unvouched: bool,
    /// A node of the last scan that has missed a delete request, and that request.
    missed: Option<(NodeId, DeletionId)>,
}

/// The result of a scan.
struct Scanned {
    found: Batches,
    lacking: Batches,
    coverage: Option<Coverage>,
    /// A delete request that the node has missed.
    missed: Option<DeletionId>,
}

enum Request {
    Survey { except: Vec<NodeId>, brief: BriefSurvey },
    Scan(BTreeMap<NodeId, ScanOrder>),
}

/// What a query waits for.
enum Next {
    /// The answers of these nodes.
    Ask(Vec<NodeId>),
    /// Nothing more.
    Done(Completeness),
}

impl World {
    /// Queries a host for all records. No simulation time passes. Returns whether the answer is marked complete.
    pub fn query(&mut self, index: u16) -> bool {
        self.completeness(index).is_some_and(|completeness| completeness.complete)
    }

    /// Like [`World::query`], but returns what the answer says of its completeness; none if the host coordinates no queries.
    pub(crate) fn completeness(&mut self, index: u16) -> Option<Completeness> {
        let range = TimeRange { start: Timestamp::MIN, end: Timestamp::MAX };
        let (mut pending, mut step) = self.begin_query(node(index), range)?;
        loop {
            match self.perform(&mut pending, step) {
                Next::Ask(nodes) => {
                    for other in nodes {
                        if self.are_connected(pending.coordinator, other) {
                            self.answer_request(&mut pending, other);
                            self.end_scan(&mut pending, other);
                        }
                    }
                    step = pending.query.next_step();
                }
                Next::Done(completeness) => return Some(self.judge(&mut pending, completeness)),
            }
        }
    }

    /// Queries a host for a time range, as a client does. The steps of the query take simulation time.
    pub fn ask(&mut self, index: u16, range: TimeRange) {
        let Some((pending, step)) = self.begin_query(node(index), range) else { return };
        let number = self.queries_begun;
        self.queries_begun += 1;
        self.advance(number, pending, step);
    }

    /// Queries a random running host. The query covers all records, only the current hour, or only the time before it.
    pub(super) fn on_ask_anybody(&mut self) {
        if let Some(every) = self.spec.query_every {
            self.schedule(every, ScheduledEvent::Ask);
        }
        let count = self.hosts.len() as u16;
        let first = self.random.clients.random_range(0..count.max(1));
        let up = (0..count).map(|step| (first + step) % count).find(|index| self.is_up(*index));
        let Some(index) = up else { return };
        let now = Window::of(self.hosts[&node(index)].now(self.nanos).timestamp);
        let range = match self.random.clients.random_range(0..4) {
            0 => TimeRange { start: now.start(), end: now.end() },
            1 => TimeRange { start: Timestamp::MIN, end: now.start() },
            _ => TimeRange { start: Timestamp::MIN, end: Timestamp::MAX },
        };
        self.ask(index, range);
        if self.spec.has_slow_scans {
            self.ask_with_slow_host(index, range);
        }
    }

    fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        one == other || (self.network.reaches(self.nanos, one, other) && self.network.reaches(self.nanos, other, one))
    }

    fn begin_query(&mut self, coordinator: NodeId, range: TimeRange) -> Option<(PendingQuery, Step)> {
        self.update_established();
        let host = self.hosts.get(&coordinator)?;
        if !self.has_met_a_seed(host.replica.as_ref()?) {
            return None;
        }
        let (query, step) = Query::new(range, self.spec.config.copies, self.peers_of(coordinator)?);
        let pending = PendingQuery {
            coordinator,
            boot: host.boot,
            began: self.nanos,
            returns: self.returns_to(host),
            range,
            query,
            step: 0,
            step_began: self.nanos,
            request: Request::Scan(BTreeMap::new()),
            scans: BTreeMap::new(),
            surveyed: BTreeMap::new(),
            knows_takers: self.are_takers_known(),
            scans_count: 0,
            found: Vec::new(),
            unreadable: BTreeMap::new(),
            is_unvouched: false,
            missed: None,
        };
        Some((pending, step))
    }

    /// Tells whether a node knows one of its seed nodes, which are the founders. Until then, it coordinates no queries.
    pub(super) fn has_met_a_seed(&self, replica: &Replica) -> bool {
        let is_founder = |id: NodeId| self.spec.nodes.get(usize::from(slot_of(id))).is_some_and(|node| node.is_founder);
        replica.members().iter().any(|member| member.node != replica.id() && is_founder(member.node))
    }

    fn peers_of(&self, coordinator: NodeId) -> Option<Peers> {
        let host = self.hosts.get(&coordinator)?;
        Some(Peers::of(host.replica.as_ref()?, host.now(self.nanos)))
    }

    /// Performs a step of the coordinator, up to the point where other nodes must answer.
    fn perform(&mut self, pending: &mut PendingQuery, step: Step) -> Next {
        pending.step += 1;
        pending.step_began = self.nanos;
        pending.scans.clear();
        match step {
            Step::Survey { nodes, except } => {
                pending.surveyed.clear();
                let brief = BriefSurvey::new(pending.query.table(), pending.range, &except);
                pending.request = Request::Survey { except, brief };
                Next::Ask(nodes)
            }
            Step::Scan(orders) => {
                pending.found.clear();
                (pending.is_unvouched, pending.missed, pending.scans_count) = (false, None, orders.len());
                let nodes = orders.keys().copied().collect();
                pending.request = Request::Scan(orders);
                Next::Ask(nodes)
            }
            Step::Restart => {
                let peers = self.peers_of(pending.coordinator).expect("a query ends with the start of its coordinator");
                let step = pending.query.restart(peers);
                self.perform(pending, step)
            }
            Step::Done(completeness) => Next::Done(completeness),
        }
    }

    fn advance(&mut self, number: u64, mut pending: PendingQuery, step: Step) {
        match self.perform(&mut pending, step) {
            Next::Ask(nodes) => {
                let scan_time = match pending.request {
                    Request::Survey { .. } => Duration::ZERO,
                    Request::Scan(_) => scan_time(number),
                };
                let mut slowest = Duration::ZERO;
                for other in nodes {
                    let Some((there, back)) = self.way(pending.coordinator, other) else { continue };
                    slowest = slowest.max(there + scan_time + back);
                    self.schedule(
                        there,
                        ScheduledEvent::Asked { query: number, step: pending.step, slot: slot_of(other) },
                    );
                }
                self.schedule(slowest + MERGE_TIME, ScheduledEvent::Collect { query: number, step: pending.step });
                self.queries.insert(number, pending);
            }
            Next::Done(completeness) => {
                self.judge(&mut pending, completeness);
            }
        }
    }

    fn way(&mut self, from: NodeId, to: NodeId) -> Option<(Duration, Duration)> {
        if from == to {
            return Some((Duration::ZERO, Duration::ZERO));
        }
        let slow = Duration::from_nanos(self.hosts[&to].slowness);
        let there = self.network.datagram(self.nanos, from, to, &mut self.random.clients)?;
        let back = self.network.datagram(self.nanos, to, from, &mut self.random.clients)?;
        Some((there + slow, back + slow))
    }

    /// Handles the arrival of a query's request at a node.
    pub(super) fn on_asked(&mut self, number: u64, step: u32, other: NodeId) {
        let Some(mut pending) = self.take_query(number, step) else { return };
        self.answer_request(&mut pending, other);
        if pending.scans.contains_key(&other) {
            self.schedule(scan_time(number), ScheduledEvent::ScanEnds { query: number, step, slot: slot_of(other) });
        }
        self.queries.insert(number, pending);
    }

    /// Handles the end of a node's scan, and passes the result to the query.
    pub(super) fn on_scan_ends(&mut self, number: u64, step: u32, other: NodeId) {
        let Some(mut pending) = self.take_query(number, step) else { return };
        self.end_scan(&mut pending, other);
        self.queries.insert(number, pending);
    }

    /// Continues a query when all answers have arrived or the time limit has passed.
    pub(super) fn on_collect(&mut self, number: u64, step: u32) {
        let Some(mut pending) = self.take_query(number, step) else { return };
        let host = &self.hosts[&pending.coordinator];
        if host.replica.is_none() || host.boot != pending.boot {
            return;
        }
        let deadline = pending.step_began + nanos(PATIENCE);
        if pending.query.is_waiting() && self.nanos < deadline {
            self.queue.push(deadline, ScheduledEvent::Collect { query: number, step });
            self.queries.insert(number, pending);
            return;
        }
        let step = pending.query.next_step();
        self.advance(number, pending, step);
    }

    fn take_query(&mut self, number: u64, step: u32) -> Option<PendingQuery> {
        self.queries.get(&number).filter(|pending| pending.step == step)?;
        self.queries.remove(&number)
    }

    /// Lets a node answer a survey or start a scan, if it is running and not paused.
    fn answer_request(&mut self, pending: &mut PendingQuery, other: NodeId) {
        match &pending.request {
            Request::Survey { except, brief } => {
                let Some((rows, answer)) = self.survey_of(other, pending.range, (except, brief)) else { return };
                pending.surveyed.insert(other, answer.rows.clone());
                pending.query.on_survey(other, rows, answer);
            }
            Request::Scan(_) if self.replica_of(other).is_none() => {}
            Request::Scan(orders) => match self.start_scan(pending, other, orders[&other].clone()) {
                Some(scan) => _ = pending.scans.insert(other, (self.hosts[&other].boot, scan)),
                None => pending.report(other, None),
            },
        }
    }

    /// Returns the state machine of a node that is running and not paused.
    fn replica_of(&self, other: NodeId) -> Option<&Replica> {
        self.hosts[&other].replica.as_ref().filter(|_| self.hosts.paused_until(slot_of(other)) <= self.nanos)
    }

    fn survey_of(
        &self,
        other: NodeId,
        range: TimeRange,
        (except, brief): (&[NodeId], &BriefSurvey),
    ) -> Option<(Vec<MemberRow>, SurveyAnswer)> {
        let replica = self.replica_of(other)?;
        let plain = || (replica.members_table().rows().cloned().collect(), replica.survey(&range, except));
        Some(brief.answer(replica).map_or_else(plain, |answer| (Vec::new(), answer)))
    }

    fn start_scan(&self, pending: &PendingQuery, other: NodeId, order: ScanOrder) -> Option<LocalScan> {
        let replica = self.replica_of(other).filter(|replica| replica.may_scan_for(pending.coordinator))?;
        let mut scan = LocalScan::start(replica, pending.range, order)?;
        if self.hosts[&other].config.archive_after.is_some() {
            scan.make_exact(replica);
        }
        Some(scan)
    }

    fn end_scan(&mut self, pending: &mut PendingQuery, other: NodeId) {
        if let Some(scanned) = pending.scans.remove(&other).and_then(|scan| self.read(pending, other, scan)) {
            pending.report(other, scanned);
        }
    }

    /// Reads the batches of a scan. Returns the node's answer, unless its process has ended.
    fn read(
        &mut self,
        pending: &PendingQuery,
        other: NodeId,
        (boot, scan): (Boot, LocalScan),
    ) -> Option<Option<Scanned>> {
        let host = &self.hosts[&other];
        if host.replica.is_none() || host.boot != boot {
            return None;
        }
        let (mut found, mut unread) = (Batches::new(), Batches::new());
        for (segment, selection) in scan.selection() {
            let selected = match selection {
                Selection::All => host.disk.held(segment),
                Selection::Only(seqs) => seqs,
            };
            let read = host.disk.readable(&segment, &selected);
            unread.insert(segment, selected.difference(&read));
            found.insert(segment, read);
        }
        let mut missed = None;
        if !self.oracle.deletions.is_empty() && found.values().any(|seqs| !seqs.is_empty()) {
            let returned = |node: &NodeId| pending.returns.get(node).copied().unwrap_or(0);
            // Excuse: "A complete answer can still have the deleted records until the nodes next compare their requests."
            let due = pending.began.saturating_sub(nanos(UNNOTICED_MAX)).max(host.started_at).max(returned(&other));
            let surveyed = Vec::from_iter(pending.surveyed.keys().map(|it| (slot_of(*it), due.max(returned(it)))));
            missed = self.oracle.deletions.missed_by(host, &surveyed, self.latest());
        }
        // If the disk refuses reads, the batches that were not read are not necessarily damaged.
        if !host.disk.fails_reads {
            for (segment, damaged) in unread.clone().into_iter().filter(|(_, damaged)| !damaged.is_empty()) {
                self.deliver(other, Input::Verified { segment, damaged, whole: false });
            }
        }
        let (replica, coverage) = (self.hosts[&other].replica.as_ref()?, scan.coverage());
        Some(scan.finish(replica, unread).map(|lacking| Scanned { found, lacking, coverage, missed }))
    }

    fn judge(&mut self, pending: &mut PendingQuery, mut completeness: Completeness) -> Completeness {
        // Excuse: "has left, or was forgotten | none". One that the mesh has given up may still accept records.
        let has_handed_over = |row: &MemberRow| self.has_stopped_as(row) && !self.indispensable.contains(&row.node);
        let is_excused = |row: &MemberRow| {
            !row.state.is_member() && (self.removal_requested.contains(&row.node) || has_handed_over(row))
        };
        let remembered = pending.query.table().rows().filter(|row| !is_excused(row));
        let remembered: BTreeMap<NodeId, u64> =
            remembered.map(|row| (row.node, self.known_until(row, pending.began).min(pending.began))).collect();
        // Batches that expired since the survey need not be in the answer.
        self.expire();
        let before = self.oracle.broken.len();
        let mut found = pending.all_found(&mut self.oracle.broken);
        let remainder = pending.query.take_remainder();
        self.read_archive((pending.coordinator, &pending.range), remainder, &mut found, &mut completeness);
        let claims_complete = completeness.complete;
        if let Some((node, id)) = pending.missed.filter(|_| claims_complete) {
            self.oracle.broken.push(format!("deleted records stay hidden: {node:?} has scanned without knowing {id}"));
        }
        let (began, ended, range) = (pending.began, self.nanos, pending.range);
        let (remembered, surveyed) = (&remembered, &Vec::from_iter(pending.surveyed.keys().copied()));
        let knows_takers = pending.knows_takers && self.are_takers_known();
        let answer = Answer { began, ended, range, found: &found, claims_complete, remembered, surveyed, knows_takers };
        let lacking = self.oracle.check_answer(&answer);
        // Excuse: "or if they are in the archive and another warning concerns it."
        let found = &if completeness.archive.is_empty() { found.clone() } else { self.with_uploaded(found.clone()) };
        self.check_surveyed(pending, found, &completeness);
        self.check_included(&Answer { found, ..answer }, &completeness);
        self.mark(&[7, u64::from(claims_complete), lacking.batches]);
        let coordinator = pending.coordinator;
        self.note(|| format!("{coordinator:?} answers {completeness} {:?}", completeness.missing));
        for line in self.oracle.broken.iter().skip(before).cloned().collect::<Vec<_>>() {
            self.note(|| line);
        }
        self.asked.push(QuerySample {
            node: slot_of(coordinator),
            claims_complete,
            is_complete: lacking.batches == 0,
            missing: lacking.batches,
            staleness: lacking.staleness,
            took: Duration::from_nanos(ended - began),
        });
        completeness
    }

    /// Returns the time up to which an answer with this row can know of the copies of its host.
    fn known_until(&self, row: &MemberRow, began: u64) -> u64 {
        let Some(host) = self.hosts.get(&row.node).filter(|_| row.mark.is_some()) else { return u64::MAX };
        let known_start = host.start_times.range(..=row.incarnation).next_back().map_or(0, |(_, started)| *started);
        // Excuse: "they can lack lost records that only this copy has."
        let known_disk = if host.replaced_at > known_start { host.replaced_at - 1 } else { u64::MAX };
        match host.start_times.range(row.incarnation + 1..).next() {
            // Excuse: "Or all nodes that had heard of a start have lost their disks, or were rolled back."
            Some((_, started)) if *started < self.disk_replaced_at => known_disk.min(*started),
            // Excuse: "Their answers lack the records and copies that it has accepted since."
            Some(_) if !host.is_established => known_disk.min(host.established_until),
            Some(_) if host.established_at <= began => u64::MAX,
            Some(_) | None => known_disk,
        }
    }

    /// Checks that the answer contains every batch that a node listed in the survey, unless a node failed to complete
    /// its scan.
    fn check_surveyed(&mut self, pending: &PendingQuery, found: &Batches, completeness: &Completeness) {
        // If two nodes know different members, each may rely on the other to scan the same segment. The answer then
        // reports `OtherMembers`.
        // Excuse: "`false`: records may be missing."
        let hides_table = |reason| [Reason::OtherMembers, Reason::LostStore].contains(&reason);
        let has_other_members = completeness.missing.iter().any(|missing| hides_table(missing.reason));
        if has_other_members || pending.is_unvouched || pending.found.len() < pending.scans_count {
            return;
        }
        let nothing = SeqSet::new();
        for row in pending.surveyed.values().flatten() {
            if !row.segment.window.overlaps(&pending.range) || self.oracle.is_expired(&row.segment) {
                continue;
            }
            let known = [found, &pending.unreadable].map(|batches| batches.get(&row.segment).unwrap_or(&nothing));
            let left = row.held.difference(known[0]).difference(known[1]);
            if !left.is_empty() {
                let segment = row.segment;
                self.oracle
                    .broken
                    .push(format!("answers contain all surveyed batches: {left:?} of {segment:?} were not scanned"));
            }
        }
    }

    /// Checks the claims about nodes that are away: the answer contains everything that such a node acknowledged before
    /// its clock showed `included_until`.
    fn check_included(&mut self, answer: &Answer<'_>, completeness: &Completeness) {
        for missing in &completeness.missing {
            let Some(until) = missing.included_until else { continue };
            // Excuse: "If that clock was set back, a warning can show a later time than the true one."
            let clock = &self.hosts[&missing.node].clock;
            if !clock.was_put_back() {
                let ago = clock.now(self.nanos).timestamp.as_nanos() - until.as_nanos();
                let said = self.nanos.saturating_sub(u64::try_from(ago).unwrap_or(0));
                self.oracle.check_included(missing.node, (until, said), answer);
            }
        }
    }
}

impl PendingQuery {
    /// Passes the result of a scan to the query. None stands for a node that may lack segments that it wrote.
    fn report(&mut self, node: NodeId, scanned: Option<Scanned>) {
        let Some(Scanned { found, lacking, coverage, missed }) = scanned else {
            self.is_unvouched = true;
            return self.query.on_unvouched(node);
        };
        self.missed = self.missed.or(missed.map(|id| (node, id)));
        for (segment, seqs) in &lacking {
            let known = self.unreadable.entry(*segment).or_default();
            *known = known.union(seqs);
        }
        self.query.on_scan(node, lacking);
        coverage.into_iter().for_each(|coverage| self.query.on_read(node, coverage));
        self.found.push(found);
    }

    /// Returns the batches of the answer, and reports those that were read twice.
    fn all_found(&self, broken: &mut Vec<String>) -> Batches {
        let mut all = Batches::new();
        for (segment, seqs) in self.found.iter().flatten() {
            let before = all.entry(*segment).or_default();
            if !before.intersection(seqs).is_empty() {
                broken.push(format!("no duplicates: batches of {segment:?} are scanned twice"));
            }
            *before = before.union(seqs);
        }
        all
    }
}

/// How long a coordinator waits for answers. Real nodes wait equally long for surveys.
const PATIENCE: Duration = Duration::from_secs(3);
/// Time after which nodes have noticed a partition, or have compared their delete requests.
const UNNOTICED_MAX: Duration = Duration::from_secs(20);
/// Returns how long each scan of a query takes. Every fourth query is slow, so that other events occur during its
/// scans.
fn scan_time(query: u64) -> Duration {
    if query.is_multiple_of(4) { Duration::from_secs(2) } else { Duration::from_millis(20) }
}

/// How long a coordinator takes to merge the answers. The value is a guess.
const MERGE_TIME: Duration = Duration::from_millis(1);
