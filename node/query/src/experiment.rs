//! Runs an experiment over the whole mesh. Each pass covers as many shards of the units as fit into the memory.

mod earlier;
mod tally;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use logmesh_experiment::{Design, EventList, Measure, Names, Report, SHARDS, Units};
use logmesh_logql::{Budget, FieldScan};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::TimeRange;
use serde::{Deserialize, Serialize};

pub(super) use self::tally::Tally;
use super::completeness::combine;
use super::error::QueryError;
use super::passes::SENT_BYTES_MAX;
use super::service::{Evaluated, QueryService};
use super::tenants::Scope;
use super::wire::{Outcome, Work};

/// An experiment, and where to find its lines.
pub struct Experiment {
    /// How the variants are judged.
    pub design: Design,
    /// The times of the lines.
    pub range: TimeRange,
    /// The scan for the unit, variant and group of exposures, and then that for the unit and value of each outcome.
    pub sources: Vec<FieldScan>,
    /// Whether exposures have a group.
    pub has_groups: bool,
}

/// A request for one pass.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UnitScan {
    pub(super) range: TimeRange,
    /// See [`Experiment::sources`].
    pub(super) sources: Vec<FieldScan>,
    /// The measure of each outcome.
    pub(super) measures: Vec<Measure>,
    /// Random, so that clients cannot choose units with equal hashes.
    pub(super) seed: u64,
    /// The first shard of the pass.
    pub(super) first: usize,
    pub(super) method: Method,
    /// Maximum memory for the shards.
    pub(super) bytes_max: u64,
    /// The memory of the node that scans.
    #[serde(skip)]
    pub(super) budget: Budget,
}

/// How a scan returns its lines. Each method costs more than the one before, and is used if that one is not exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Method {
    /// As a tally. Exact if there is no other scan.
    Join,
    /// As events that identify their streams. Exact if no two are equal.
    List,
    /// As events that identify their entries, for which the store must rebuild the lines.
    ListExactly,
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
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            Self::Head { names, tally, .. } => {
                names.iter().flatten().map(String::len).sum::<usize>() + tally.size_bytes()
            }
            Self::Events(list) => list.size_bytes(),
        }
    }
}

impl QueryService {
    /// Returns the report of an experiment. The limits of time and of scanned bytes apply to the sum of all passes.
    pub async fn experiment(
        &self,
        scope: &Scope,
        Experiment { design, range, sources, has_groups }: Experiment,
    ) -> Result<Evaluated<Report>, QueryError> {
        let measures = Vec::from_iter(design.outcomes.iter().map(|outcome| outcome.measure));
        let is_alone = self.live_nodes() == 1 && !self.coordinator.reads_archive(range).await;
        let (method, seed) = (if is_alone { Method::Join } else { Method::List }, rand::random());
        let mut scan =
            UnitScan { range, sources, measures, seed, first: 0, method, bytes_max: 0, budget: Budget::default() };
        let (mut tally, names, mut completeness) = (Tally::default(), Arc::new(Names::default()), None::<Completeness>);
        let (began, mut admitted, mut bytes) = (Instant::now(), None, 0);
        while scan.first < SHARDS {
            if began.elapsed() > self.timeout {
                return Err(QueryError::TimedOut(self.timeout));
            }
            scan.bytes_max = self.shard_bytes_max(scan.method) as u64;
            let results = self.scan_with(scope, Work::Experiment(Box::new(scan.clone())), admitted).await?;
            bytes += results.bytes;
            self.limiter.readers(&scope.tenants).check_scanned(bytes)?;
            let (done, names, outcomes) = (scan.clone(), names.clone(), results.outcomes);
            let joined = self.run_blocking(move || join(&done, &names, outcomes)).await??;
            admitted = results.admitted.inspect(|admitted| admitted.release());
            let Some((end, more)) = joined else {
                scan.method = if scan.method == Method::Join { Method::List } else { Method::ListExactly };
                continue;
            };
            tally.merge(more);
            scan.first = end.max(scan.first + 1);
            match &mut completeness {
                Some(all) => combine(all, results.completeness),
                None => completeness = Some(results.completeness),
            }
        }
        let completeness = completeness.expect("there is a pass");
        let is_complete = !completeness.has_gap();
        self.metrics.queries.inc();
        self.metrics.queries_incomplete.inc_by(u64::from(!completeness.complete));
        let report = move || Report::new(&design, &tally.into_counts(design.outcomes.len(), has_groups, is_complete));
        Ok(Evaluated { result: self.run_blocking(report).await?, completeness, admitted })
    }

    /// Returns the memory for the shards of a scan. A join sends and merges nothing, so it takes the budgets of these stages,
    /// too. The lists of all nodes share one budget.
    fn shard_bytes_max(&self, method: Method) -> usize {
        let bytes = self.coordinator.admission.budget().bytes_max();
        match method {
            Method::Join => 3 * bytes,
            Method::List | Method::ListExactly => (bytes / self.live_nodes()).min(SENT_BYTES_MAX),
        }
    }
}

/// Joins the results of a pass. Returns the first shard that remains and the tally, or `None` if the method was not exact.
fn join(scan: &UnitScan, names: &Names, outcomes: Vec<Outcome>) -> Result<Option<(usize, Tally)>, QueryError> {
    let pieces = |outcome| if let Outcome::Experiment(pieces) = outcome { pieces } else { Vec::new() };
    let (mut all, mut scans, mut first_left, mut numbers) = (Tally::default(), 0, SHARDS, Default::default());
    let mut shards: BTreeMap<usize, Vec<EventList>> = BTreeMap::new();
    for piece in outcomes.into_iter().flat_map(pieces) {
        match piece {
            Piece::Head { end, names: theirs, tally } => {
                (scans, first_left) = (scans + 1, first_left.min(end));
                numbers = names.adopt(&theirs).map_err(QueryError::invalid)?;
                all.merge(tally);
            }
            Piece::Events(mut list) => {
                list.renumber(&numbers);
                shards.entry(list.shard()).or_default().push(list);
            }
        }
    }
    if scan.method == Method::Join && scans > 1 {
        return Ok(None);
    }
    for (_, lists) in shards.into_iter().take_while(|(shard, _)| *shard < first_left) {
        let are_exact = scan.method == Method::ListExactly;
        let Some(units) = Units::join(&scan.measures, names, lists, are_exact) else { return Ok(None) };
        all.add(&units, &scan.measures, names);
    }
    Ok(Some((first_left, all)))
}
