//! The requests and results of joins: for experiments, and for the quality of models.

use logmesh_experiment::quality::{self, CaseList, Plan, Read};
use logmesh_experiment::{EventList, Measure};
use logmesh_logql::{Budget, FieldScan};
use logmesh_protocol::time::TimeRange;
use serde::{Deserialize, Serialize};

use super::Tally;

/// How a scan returns its lines. Each method costs more than the one before, and is used if that one is not exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Method {
    /// As a tally. Exact if there is no other scan.
    Join,
    /// As events that identify their streams. Exact if no two are equal.
    List,
    /// As events that identify their entries, for which the store must rebuild the lines.
    ListExactly,
}

/// A request for one pass.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UnitScan {
    pub(crate) range: TimeRange,
    /// See [`crate::Experiment::sources`].
    pub(crate) sources: Vec<FieldScan>,
    /// The measure of each outcome.
    pub(crate) measures: Vec<Measure>,
    /// Random, so that clients cannot choose units with equal hashes.
    pub(crate) seed: u64,
    /// The first shard of the pass.
    pub(crate) first: usize,
    pub(crate) method: Method,
    /// Maximum memory for the shards.
    pub(crate) bytes_max: u64,
    /// The memory of the node that scans.
    #[serde(skip)]
    pub(crate) budget: Budget,
}

/// A part of the result of a scan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Piece {
    /// The first piece of each scan.
    Head {
        /// The first shard that the scan has left out.
        end: usize,
        /// The variants and groups to which its events refer.
        names: [Vec<String>; 2],
        /// Its units, if it has joined them.
        tally: Tally,
    },
    /// Events of the scan.
    Events(EventList),
}

impl Piece {
    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Head { names, tally, .. } => {
                names.iter().flatten().map(String::len).sum::<usize>() + tally.size_bytes()
            }
            Self::Events(list) => list.size_bytes(),
        }
    }
}

/// A request for one pass.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CaseScan {
    /// The times of the outcomes, which include those of the predictions.
    pub(crate) range: TimeRange,
    /// The scan for the id, version, group, class or list, and unit of predictions, and that for the id, and the class or item
    /// of outcomes. The sample of each is its number.
    pub(crate) sources: [FieldScan<KEYS>; 2],
    pub(crate) plan: Plan,
    /// The names that are known so far.
    pub(crate) names: [Vec<String>; 3],
    /// The first shard of the pass.
    pub(crate) first: usize,
    /// Whether to return a tally instead of lists.
    pub(crate) joins: bool,
    /// Maximum memory for the shards.
    pub(crate) bytes_max: u64,
    /// The memory of the node that scans.
    #[serde(skip)]
    pub(crate) budget: Budget,
}

/// A part of the result of a scan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum CasePiece {
    /// The first piece of each scan.
    Head(Box<Head>),
    /// Lines of the scan, unless it has joined them.
    Lines(CaseList),
}

/// The summary of a scan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Head {
    /// The first shard that the scan has left out.
    pub(crate) end: usize,
    /// The names to which the scan refers. They begin with those of the request.
    pub(crate) names: [Vec<String>; 3],
    pub(crate) read: Read,
    pub(crate) tally: quality::Tally,
}

impl CasePiece {
    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Head(head) => head.names.iter().flatten().map(String::len).sum::<usize>() + head.tally.size_bytes(),
            Self::Lines(list) => list.size_bytes(),
        }
    }
}

/// Number of keys of a prediction.
pub(crate) const KEYS: usize = 5;
