//! Simulates queries in which a host is slow, so that its scan moves. They run beside the other queries, with their own
//! random numbers, and are judged like them. Each advances in ticks, and faults can occur between any two.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::id::{Boot, NodeId};
use logmesh_protocol::query::{
    Action, BriefSurvey, Effort, KeptSurveys, LocalScan, Moves, Race, ScanOrder, Speeds, Step, Surveyed,
};
use logmesh_protocol::time::{Instant, TimeRange};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Next, PATIENCE, PendingQuery, Request, Scanned};
use crate::network::nanos;
use crate::world::{ScheduledEvent, World, node};

/// The queries with slow hosts.
pub(in crate::world) struct Races {
    running: BTreeMap<u64, Racing>,
    begun: u64,
    /// The memory of each coordinator.
    speeds: BTreeMap<NodeId, Speeds>,
    rng: ChaCha8Rng,
}

struct Racing {
    pending: PendingQuery,
    speeds: Speeds,
    kept: KeptSurveys,
    slow: NodeId,
    /// Whether the slow host also answers surveys late, and sends nothing while it scans.
    stalls: bool,
    race: Option<Race>,
    /// The requests for surveys, and when each is answered.
    surveys: Vec<(u64, Surveyed)>,
    scans: Vec<Scan>,
}

struct Scan {
    node: NodeId,
    /// When its next stage is due.
    due: u64,
    stage: Stage,
}

enum Stage {
    Sent(ScanOrder),
    Reading(Boot, LocalScan),
    /// The node has answered; with none, that it may lack segments.
    Answered(Option<Scanned>),
    Silent,
}

impl Races {
    pub(in crate::world) fn new(seed: u64) -> Self {
        let rng = ChaCha8Rng::seed_from_u64(seed ^ 0x5104);
        Self { running: BTreeMap::new(), begun: 0, speeds: BTreeMap::new(), rng }
    }

    fn millis(&mut self, most: u64) -> u64 {
        nanos(Duration::from_millis(self.rng.random_range(0..most)))
    }
}

impl World {
    /// Sometimes begins a query in which a host is slow.
    pub(super) fn ask_with_slow_host(&mut self, index: u16, range: TimeRange) {
        let (rng, count) = (&mut self.races.rng, self.hosts.len() as u16);
        let (is_due, slow, stalls) = (rng.random_bool(0.5), node(rng.random_range(0..count)), rng.random_bool(0.4));
        let moves = Moves { allows_new: true, divides_windows: rng.random_bool(0.8) };
        let Some((mut pending, _)) = is_due.then(|| self.begin_query(node(index), range)).flatten() else { return };
        let mut speeds = self.races.speeds.get(&node(index)).cloned().unwrap_or_else(|| Speeds::new(BUDGET_PERCENT));
        let step = pending.query.relieve(moves, &mut speeds, Instant::from_nanos(self.nanos));
        let (kept, race, surveys, scans) = Default::default();
        let mut racing = Racing { pending, speeds, kept, slow, stalls, race, surveys, scans };
        self.races.begun += 1;
        if self.take_step(&mut racing, step) {
            self.races.running.insert(self.races.begun, racing);
            self.schedule(Race::TICK, ScheduledEvent::RaceTick(self.races.begun));
        }
    }

    pub(in crate::world) fn on_race_tick(&mut self, number: u64) {
        let Some(mut racing) = self.races.running.remove(&number) else { return };
        let host = &self.hosts[&racing.pending.coordinator];
        if host.replica.is_none() || host.boot != racing.pending.boot {
            return;
        }
        self.answer_surveys(&mut racing);
        let step = if racing.race.is_some() { self.tick_race(&mut racing) } else { self.tick_survey(&mut racing) };
        if step.is_none_or(|step| self.take_step(&mut racing, step)) {
            self.races.running.insert(number, racing);
            self.schedule(Race::TICK, ScheduledEvent::RaceTick(number));
        }
    }

    /// Performs a step of the coordinator. Returns whether the query goes on.
    fn take_step(&mut self, racing: &mut Racing, step: Step) -> bool {
        if step == Step::Restart {
            racing.kept.retain(|_| false);
        }
        let next = self.perform(&mut racing.pending, step);
        match (next, &racing.pending.request) {
            (Next::Done(completeness), _) => {
                self.judge(&mut racing.pending, completeness);
                self.races.speeds.insert(racing.pending.coordinator, racing.speeds.clone());
                return false;
            }
            (Next::Ask(nodes), Request::Survey { except, .. }) => {
                let except = except.clone();
                self.send_surveys(racing, nodes, &except);
            }
            (Next::Ask(_), Request::Scan(orders)) => {
                let (orders, now) = (orders.clone(), Instant::from_nanos(self.nanos));
                racing.race = Some(Race::new(&mut racing.pending.query, orders, now));
            }
        }
        true
    }

    fn send_surveys(&mut self, racing: &mut Racing, nodes: Vec<NodeId>, except: &[NodeId]) {
        racing.surveys.clear();
        for node in nodes {
            let takes = self.races.millis(if racing.stalls && node == racing.slow { 1_500 } else { 120 });
            let (range, at) = (racing.pending.range, Instant::from_nanos(self.nanos));
            racing.surveys.push((self.nanos + takes, Surveyed { node, range, except: except.to_vec(), at }));
        }
    }

    fn answer_surveys(&self, racing: &mut Racing) {
        let Racing { pending, speeds, kept, race, surveys, .. } = racing;
        for (_, request) in surveys.extract_if(.., |(due, _)| *due <= self.nanos) {
            let (node, table) = (request.node, pending.query.table());
            let recalled = kept.recall(&request, table).filter(|_| race.is_none()).map(|answer| (Vec::new(), answer));
            let is_kept = recalled.is_none() && pending.query.slow().contains(&node);
            let brief = BriefSurvey::new(table, request.range, &request.except);
            let asked = || self.survey_of(node, pending.range, (&request.except, &brief));
            let answer = recalled.or_else(|| self.are_connected(pending.coordinator, node).then(asked).flatten());
            if let Some(race) = race {
                let answer = (node, answer.map(|(_, answer)| answer));
                race.on_survey(&mut pending.query, answer, speeds, Instant::from_nanos(self.nanos));
            } else if let Some((rows, answer)) = answer {
                if is_kept {
                    kept.keep(request, answer.clone());
                }
                pending.surveyed.insert(node, answer.rows.clone());
                pending.query.on_survey(node, rows, answer);
            }
        }
    }

    fn tick_survey(&self, racing: &mut Racing) -> Option<Step> {
        let (pending, now) = (&mut racing.pending, Instant::from_nanos(self.nanos));
        let waited = Duration::from_nanos(self.nanos - pending.step_began);
        match racing.surveys.is_empty() || waited >= PATIENCE {
            true => Some(pending.query.await_copies().unwrap_or_else(|| pending.query.next_step())),
            false => pending.query.on_waited(waited, &mut racing.speeds, now),
        }
    }

    fn tick_race(&mut self, racing: &mut Racing) -> Option<Step> {
        let (mut race, now) = (racing.race.take()?, Instant::from_nanos(self.nanos));
        for action in race.take_actions() {
            match action {
                Action::Scan(node, order) => {
                    let due = self.nanos + self.races.millis(100);
                    racing.scans.push(Scan { node, due, stage: Stage::Sent(order) });
                }
                Action::Cancel(number) => racing.scans[number].due = u64::MAX,
                Action::Survey { nodes, except } => self.send_surveys(racing, nodes, &except),
            }
        }
        for (number, scan) in racing.scans.iter_mut().enumerate().filter(|(_, scan)| scan.due != u64::MAX) {
            let (is_slow, speeds) = (scan.node == racing.slow, &mut racing.speeds);
            if scan.due <= self.nanos {
                self.advance_scan(&racing.pending, scan, is_slow);
            }
            let effort = Effort { worked: Race::TICK / if is_slow { 10 } else { 1 }, passed: Race::TICK };
            match &scan.stage {
                Stage::Answered(Some(scanned)) => race.on_ended(number, scanned.lacking.is_empty(), speeds, now),
                Stage::Answered(None) | Stage::Silent => race.on_ended(number, false, speeds, now),
                Stage::Sent(_) | Stage::Reading(..) if is_slow && racing.stalls => {}
                Stage::Sent(_) | Stage::Reading(..) => race.on_progress(number, effort, speeds, now),
            }
        }
        race.tick(&racing.pending.query, &mut racing.speeds, now);
        if !race.is_done() {
            racing.race = Some(race);
            return None;
        }
        let accepted = Vec::from_iter(race.finish(&mut racing.pending.query).into_values().flatten());
        racing.pending.scans_count = accepted.len();
        for (_, scan) in racing.scans.drain(..).enumerate().filter(|(number, _)| accepted.contains(number)) {
            if let Stage::Answered(scanned) = scan.stage {
                racing.pending.report(scan.node, scanned);
            }
        }
        racing.surveys.clear();
        Some(racing.pending.query.next_step())
    }

    fn advance_scan(&mut self, pending: &PendingQuery, scan: &mut Scan, is_slow: bool) {
        let is_reached = self.are_connected(pending.coordinator, scan.node) && self.replica_of(scan.node).is_some();
        scan.due = self.nanos + self.races.millis(if is_slow { 2_500 } else { 500 });
        scan.stage = match std::mem::replace(&mut scan.stage, Stage::Silent) {
            Stage::Sent(order) if is_reached => match self.start_scan(pending, scan.node, order) {
                Some(local) => Stage::Reading(self.hosts[&scan.node].boot, local),
                None => Stage::Answered(None),
            },
            Stage::Reading(boot, local) if is_reached => {
                self.read(pending, scan.node, (boot, local)).map_or(Stage::Silent, Stage::Answered)
            }
            Stage::Sent(_) | Stage::Reading(..) | Stage::Silent => Stage::Silent,
            answered @ Stage::Answered(_) => answered,
        };
    }
}

/// Much more than a real node allows, so that most late scans move.
const BUDGET_PERCENT: u64 = 50;
