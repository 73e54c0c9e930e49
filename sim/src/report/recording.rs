//! The results of a run. `--json` prints them in this form; `sim/README.md` describes the format.

use serde::Serialize;

use super::quantiles::Quantiles;

/// The results of a run. Times are in seconds since its start.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Recording {
    /// Name of the scenario.
    pub scenario: String,
    /// Description of the scenario.
    pub about: String,
    /// Seed of all randomness.
    pub seed: u64,
    /// Number of copies that the mesh keeps of each batch.
    pub copies: u8,
    /// Number of copies that clients waited for.
    pub ack_copies: u8,
    /// How long clients wrote. After that, the mesh converges.
    pub duration_s: f64,
    /// When the last fault ended.
    pub faults_end_s: f64,
    /// Interval between samples.
    pub step_s: f64,
    /// The timeline.
    pub timeline: Vec<TimelineEntry>,
    /// The overall result.
    pub outcome: Outcome,
    /// Measurements over time.
    pub samples: Vec<ReportSample>,
    /// Measurements per node.
    pub nodes: Vec<NodeSeries>,
    /// Latencies of all acknowledgements.
    #[serde(skip)]
    pub acks: Quantiles,
}

/// A sentence of the timeline.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TimelineEntry {
    /// The sentence.
    pub text: String,
    /// When the events of the sentence began.
    pub from_s: f64,
    /// When the events of the sentence ended.
    pub to_s: f64,
    /// Indexes of the affected nodes.
    pub nodes: Vec<usize>,
}

/// The overall result of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Outcome {
    /// Descriptions of all violated guarantees.
    pub broken: Vec<String>,
    /// Time from the end of all writes and faults until all holders had the same batches.
    pub converged_after_s: Option<f64>,
    /// Why the mesh did not converge within the time limit.
    pub unconverged: Option<String>,
    /// Acknowledged batches that no disk has any more, including batches that were lost with an erased disk.
    pub lost: u64,
    /// Acknowledged batches.
    pub acknowledged: u64,
    /// Hash of all events. Equal seeds give equal hashes.
    pub trace: String,
    /// Number of simulated events.
    pub events: u64,
    /// The results of the forwarders, if there are any.
    pub forwarders: Option<crate::forwarders::Delivery>,
}

/// One sample: the state of the mesh at one moment, and its activity since the previous sample.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ReportSample {
    /// Time of the sample.
    pub at_s: f64,
    /// Acknowledged writes.
    pub accepted: u64,
    /// Writes that were refused, or for which no node was available.
    pub refused: u64,
    /// Latency of acknowledgements in milliseconds: median, 99th percentile and maximum.
    pub ack_ms: Option<[f64; 3]>,
    /// Number of acknowledgements, indexed by the number of copies that they reported.
    pub copies_reported: Vec<u64>,
    /// Number of acknowledged batches, indexed by the number of disks that have them.
    pub copies: Vec<u64>,
    /// Bytes of new batches, sent by their origins.
    pub push_bytes: u64,
    /// Bytes of all other batches and extents.
    pub repair_bytes: u64,
    /// Bytes of messages.
    pub message_bytes: u64,
    /// Whether all holders have the same batches. `None` if this was not checked.
    pub is_converged: Option<bool>,
    /// Answers that were complete and marked complete.
    pub answers_complete: u32,
    /// Answers that were incomplete and marked incomplete.
    pub answers_incomplete: u32,
    /// Answers that were complete but marked incomplete.
    pub answers_unsure: u32,
    /// Answers that were incomplete but marked complete.
    pub answers_wrong: u32,
    /// Maximum number of batches that an answer lacked.
    pub missing: u64,
    /// Age of the oldest batch that was missing in an answer: the time since the batch was acknowledged.
    pub staleness_s: f64,
}

/// Measurements of one node, with one element per sample.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeSeries {
    /// Name.
    pub name: String,
    /// Zone.
    pub zone: String,
    /// State.
    pub state: Vec<NodeState>,
    /// Acknowledged writes.
    pub accepted: Vec<u32>,
    /// Refused writes.
    pub refused: Vec<u32>,
    /// Bytes sent for repair, handover and sealed extents, but not to replicate new batches from clients.
    pub repair_bytes: Vec<u64>,
    /// Bytes of batches on the node's disk.
    pub disk_bytes: Vec<u64>,
}

/// The state of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// Not a member: the node has not joined yet, has left or was forgotten.
    #[default]
    Absent,
    /// Up, and considers at least half of the other running nodes live.
    Up,
    /// Up, but considers fewer than half of the other running nodes live.
    CutOff,
    /// Up, but refuses writes.
    Refusing,
    /// Down.
    Down,
}

impl Recording {
    /// Returns the time of the last sample.
    pub fn end_s(&self) -> f64 {
        self.samples.last().map_or(self.duration_s, |sample| sample.at_s)
    }
}

impl ReportSample {
    /// Returns the number of acknowledged batches with fewer copies than configured.
    pub fn short(&self, copies: u8) -> u64 {
        self.copies.iter().take(usize::from(copies)).sum()
    }
}
