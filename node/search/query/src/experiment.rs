//! Runs an experiment over the whole mesh.

mod earlier;

use std::collections::BTreeMap;

use logmesh_experiment::{Design, EventList, Names, Report, SHARDS, Units};
use logmesh_logql::{Budget, FieldScan, LogExpr};
use logmesh_protocol::query::{Claim, Completeness};
use logmesh_protocol::time::TimeRange;

use super::discarded::Lines;
use super::error::QueryError;
use super::join::Join;
use super::service::{Evaluated, QueryService};
use super::tenants::Scope;
use super::wire::{Method, Outcome, Piece, Tally, UnitScan, Work};

/// An experiment, and where to find its lines.
pub struct Experiment {
    /// How the variants are judged.
    pub design: Design,
    /// The times of the lines.
    pub range: TimeRange,
    /// The scan for the unit, variant and group of exposures, and then that for the unit and value of each outcome.
    pub sources: Vec<FieldScan>,
    /// The queries of these scans. There is no verdict if rules have discarded their lines.
    pub logs: Vec<LogExpr>,
    /// Whether exposures have a group.
    pub has_groups: bool,
    /// The gaps of the queries that have translated words.
    pub gaps: Completeness,
}

/// The passes of an experiment so far.
struct Passes {
    scan: UnitScan,
    names: Names,
    tally: Tally,
}

impl QueryService {
    /// Returns the report of an experiment.
    pub async fn experiment(
        &self,
        scope: &Scope,
        Experiment { design, range, sources, logs, has_groups, gaps }: Experiment,
    ) -> Result<Evaluated<Report>, QueryError> {
        let discarded = self.discarded(scope, Lines::all(logs, range)).await?;
        let measures = Vec::from_iter(design.outcomes.iter().map(|outcome| outcome.measure));
        let (method, seed) = (Method::Join, rand::random());
        let scan =
            UnitScan { range, sources, measures, seed, first: 0, method, bytes_max: 0, budget: Budget::default() };
        let passes = Passes { scan, names: Names::default(), tally: Tally::default() };
        let Evaluated { result: Passes { tally, .. }, completeness, admitted } =
            self.join(scope, range, passes).await?.doubting(discarded).doubting(gaps);
        let is_complete = completeness.supports(Claim::Representative);
        let report = move || Report::new(&design, &tally.into_counts(design.outcomes.len(), has_groups, is_complete));
        Ok(Evaluated { result: self.run_blocking(report).await?, completeness, admitted })
    }
}

impl Join for Passes {
    fn work(&self, first: usize, method: Method, bytes_max: u64) -> Work {
        Work::Experiment(Box::new(UnitScan { first, method, bytes_max, ..self.scan.clone() }))
    }

    fn add(&mut self, method: Method, outcomes: Vec<Outcome>) -> Result<Option<usize>, QueryError> {
        self.scan.method = method;
        let Some((end, more)) = join(&self.scan, &self.names, outcomes)? else { return Ok(None) };
        self.tally.merge(more);
        Ok(Some(end))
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
