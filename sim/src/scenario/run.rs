//! Runs a scenario and records the results.

use std::time::Duration;

use logmesh_protocol::replica::MemberState;

use super::Scenario;
use super::sentence::Operation;
use crate::forwarders::Forwarders;
use crate::report::{NodeSeries, NodeState, Outcome, Recording, ReportSample, TimelineEntry};
use crate::sample::{NodeSample, QuerySample, Sample};
use crate::spec::Fault;
use crate::world::{World, node};

/// The progress of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress<'a> {
    /// Simulated time so far.
    pub age: Duration,
    /// How long clients write.
    pub duration: Duration,
    /// The sentence of the timeline that is currently in effect.
    pub happens: Option<&'a str>,
    /// Number of violated guarantees so far.
    pub broken: usize,
}

/// Runs a scenario to its end and calls `watch` after each step. Equal scenarios with equal seeds give equal
/// recordings.
pub fn run(scenario: &Scenario, watch: &mut dyn FnMut(Progress<'_>)) -> Recording {
    let step = step_of(scenario.duration);
    let mut world = World::of(&scenario.spec(step));
    world.keeps_log = false;
    let mut recorder = Recorder::new(scenario, step);
    let mut forwarders = Forwarders::new(&world, &scenario.forwarders, scenario.seed);
    while world.age() < scenario.duration {
        let time = step.min(scenario.duration - world.age());
        forwarders.run_for(&mut world, time);
        recorder.stop_departed_nodes(&mut world);
        recorder.take(&mut world);
        watch(progress(scenario, &world));
    }
    forwarders.is_writing = false;
    scenario.healing_faults().iter().for_each(|fault| world.inject(fault));
    let pause = if scenario.nodes.len() <= LARGE_MESH { SETTLE_STEP } else { SETTLE_STEP_LARGE };
    let begin = world.age();
    let mut unconverged = None;
    loop {
        forwarders.run_for(&mut world, pause);
        recorder.stop_departed_nodes(&mut world);
        recorder.start_stopped_nodes(&mut world);
        recorder.take(&mut world);
        watch(progress(scenario, &world));
        let passed = world.age() - begin;
        match recorder.divergence(&world).or_else(|| forwarders.unfinished(&world)) {
            None => {
                recorder.run.outcome.converged_after_s = Some(passed.as_secs_f64());
                break;
            }
            Some(why) if passed >= scenario.settle_max => {
                unconverged = Some(why);
                break;
            }
            Some(_) => {}
        }
    }
    // After convergence, gossip needs some time to report which nodes are up.
    forwarders.run_for(&mut world, step.max(AFTER_CONVERGENCE));
    recorder.take(&mut world);
    world.check();
    recorder.run.outcome.forwarders = (scenario.forwarders.count > 0).then_some(forwarders.delivery);
    recorder.finish(&world, unconverged)
}

/// Returns a sampling interval in whole seconds that results in about `SAMPLES` samples.
fn step_of(duration: Duration) -> Duration {
    Duration::from_secs(duration.as_secs().div_ceil(SAMPLES).max(1))
}

fn progress<'a>(scenario: &'a Scenario, world: &World) -> Progress<'a> {
    let age = world.age();
    let happens = scenario.sentences.iter().rev().find(|sentence| (sentence.from..=sentence.to).contains(&age));
    let happens = happens.map(|sentence| &sentence.text[..]);
    Progress { age, duration: scenario.duration, happens, broken: world.oracle.broken.len() }
}

struct Recorder<'a> {
    scenario: &'a Scenario,
    run: Recording,
    /// When each node becomes a member, and when an operator removes it.
    memberships: Vec<(Duration, Option<Duration>)>,
    /// Whether each node has left and was stopped.
    has_left: Vec<bool>,
}

impl<'a> Recorder<'a> {
    fn new(scenario: &'a Scenario, step: Duration) -> Self {
        let mut memberships: Vec<(Duration, Option<Duration>)> = scenario
            .nodes
            .iter()
            .map(|node| (if node.is_founder { Duration::ZERO } else { Duration::MAX }, None))
            .collect();
        for step in &scenario.timeline {
            for node in step.operation.nodes() {
                match step.operation {
                    Operation::Join(_) => memberships[node].0 = step.at,
                    Operation::Leave(_) | Operation::Forget(_) => memberships[node].1 = Some(step.at),
                    _ => {}
                }
            }
        }
        let track = |node: &super::PlannedNode| NodeSeries {
            name: node.name.clone(),
            zone: node.zone.clone(),
            ..NodeSeries::default()
        };
        let mark = |sentence: &super::Sentence| TimelineEntry {
            text: sentence.text.clone(),
            from_s: sentence.from.as_secs_f64(),
            to_s: sentence.to.as_secs_f64(),
            nodes: sentence.nodes.clone(),
        };
        let run = Recording {
            scenario: scenario.name.clone(),
            about: scenario.about.clone(),
            seed: scenario.seed,
            copies: scenario.config.copies,
            ack_copies: scenario.workload.copies.min(scenario.config.copies),
            duration_s: scenario.duration.as_secs_f64(),
            faults_end_s: scenario.faults_end().as_secs_f64(),
            step_s: step.as_secs_f64(),
            timeline: scenario.sentences.iter().map(mark).collect(),
            nodes: scenario.nodes.iter().map(track).collect(),
            ..Recording::default()
        };
        Self { scenario, run, memberships, has_left: vec![false; scenario.nodes.len()] }
    }

    /// Adds all new samples to the recording.
    fn take(&mut self, world: &mut World) {
        for sample in std::mem::take(&mut world.samples) {
            self.take_nodes(&sample);
            sample.ack_micros.iter().for_each(|micros| self.run.acks.add(*micros));
            self.run.samples.push(report_sample(&sample));
        }
    }

    fn take_nodes(&mut self, sample: &Sample) {
        let up = sample.nodes.iter().filter(|node| node.is_up).count();
        for (index, node_sample) in sample.nodes.iter().enumerate() {
            let is_member = self.is_member(index, sample.at);
            let track = &mut self.run.nodes[index];
            track.state.push(if is_member { state(node_sample, up) } else { NodeState::Absent });
            track.accepted.push(node_sample.accepted);
            track.refused.push(node_sample.refused);
            track.repair_bytes.push(node_sample.repair_bytes);
            track.disk_bytes.push(node_sample.disk_bytes);
        }
    }

    fn is_member(&self, node: usize, at: Duration) -> bool {
        let (from, to) = self.memberships[node];
        let is_gone = match self
            .scenario
            .timeline
            .iter()
            .any(|step| matches!(step.operation, Operation::Leave(_)) && step.operation.nodes().contains(&node))
        {
            true => self.has_left[node],
            false => to.is_some_and(|to| to <= at),
        };
        from <= at && !is_gone
    }

    /// Stops nodes that have left, as an operator does.
    fn stop_departed_nodes(&mut self, world: &mut World) {
        for index in 0..self.memberships.len() {
            let is_told = self.memberships[index].1.is_some_and(|at| at <= world.age());
            let number = u16::try_from(index).expect("a scenario has at most NODES_MAX nodes");
            if !is_told || self.has_left[index] || !world.is_up(number) {
                continue;
            }
            let id = node(number);
            let replica = world.hosts[&id].replica.as_ref();
            let row = replica.and_then(|replica| replica.members_table().row(id));
            if row.is_some_and(|row| row.state == MemberState::Left) {
                self.has_left[index] = true;
                world.inject(&Fault::Crash { node: number });
            }
        }
    }

    fn start_stopped_nodes(&mut self, world: &mut World) {
        for (index, &(from, to)) in self.memberships.iter().enumerate() {
            let number = u16::try_from(index).expect("a scenario has at most NODES_MAX nodes");
            if from != Duration::MAX && to.is_none() && !world.is_up(number) {
                world.inject(&Fault::Start { node: number });
            }
        }
    }

    /// Returns why the mesh has not converged, or `None` if it has. A mesh with a leaving node has not converged.
    fn divergence(&self, world: &World) -> Option<String> {
        let leaving = self.scenario.timeline.iter().filter(|step| matches!(step.operation, Operation::Leave(_)));
        let leaving = leaving.flat_map(|step| step.operation.nodes()).find(|node| !self.has_left[*node]);
        match leaving {
            Some(node) => Some(format!("{} has not left yet", self.run.nodes[node].name)),
            None => world.divergence(),
        }
    }

    fn finish(mut self, world: &World, unconverged: Option<String>) -> Recording {
        let copies = world.oracle.copies();
        self.run.outcome = Outcome {
            broken: world.oracle.broken.clone(),
            unconverged,
            lost: copies.first().copied().unwrap_or(0),
            acknowledged: copies.iter().sum(),
            trace: format!("{:016x}", world.trace),
            events: world.events(),
            ..self.run.outcome
        };
        self.run
    }
}

fn state(node_sample: &NodeSample, up: usize) -> NodeState {
    let others = up.saturating_sub(1);
    match node_sample {
        node_sample if !node_sample.is_up => NodeState::Down,
        node_sample if node_sample.refused > 0 => NodeState::Refusing,
        node_sample if usize::from(node_sample.sees_live) * 2 < others => NodeState::CutOff,
        _ => NodeState::Up,
    }
}

fn report_sample(sample: &Sample) -> ReportSample {
    let sum = |of: fn(&NodeSample) -> u64| sample.nodes.iter().map(of).sum::<u64>();
    let millis = |per_mille| sample.ack_micros_at(per_mille).map(|micros| f64::from(micros) / 1e3);
    let count = |claims: bool, is_complete: bool| {
        let asked =
            sample.queries.iter().filter(|query| query.claims_complete == claims && query.is_complete == is_complete);
        u32::try_from(asked.count()).unwrap_or(u32::MAX)
    };
    let worst = |of: fn(&QuerySample) -> f64| sample.queries.iter().map(of).fold(0.0, f64::max);
    ReportSample {
        at_s: sample.at.as_secs_f64(),
        accepted: sample.accepted,
        refused: sample.refused,
        ack_ms: millis(500).zip(millis(990)).zip(millis(1_000)).map(|((half, most), all)| [half, most, all]),
        copies_reported: sample.copies_reported.clone(),
        copies: sample.copies.clone(),
        push_bytes: sum(|node| node.push_bytes),
        repair_bytes: sum(|node| node.repair_bytes),
        message_bytes: sample.message_bytes,
        is_converged: sample.is_converged,
        answers_complete: count(true, true),
        answers_incomplete: count(false, false),
        answers_unsure: count(false, true),
        answers_wrong: count(true, false),
        missing: sample.queries.iter().map(|query| query.missing).max().unwrap_or(0),
        staleness_s: worst(|query| query.staleness.as_secs_f64()),
    }
}

/// Approximate number of samples in a recording.
const SAMPLES: u64 = 400;
/// Interval between convergence checks.
const SETTLE_STEP: Duration = Duration::from_secs(1);
/// Interval between convergence checks with more than `LARGE_MESH` nodes, where each check is expensive.
const SETTLE_STEP_LARGE: Duration = Duration::from_secs(10);
const LARGE_MESH: usize = 100;
/// How long the run continues after convergence.
const AFTER_CONVERGENCE: Duration = Duration::from_secs(10);
