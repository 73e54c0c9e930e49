//! Measures the quality of a model over the whole mesh.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_experiment::SHARDS;
use logmesh_experiment::quality::{CaseList, CaseNames, Cases, Plan, Question, Read, Report, Tally, Task};
use logmesh_logql::{
    Budget, ERROR, ERROR_DETAILS, Extraction, FieldScan, LabelPick, LogExpr, Stage, class_spelling, label_of,
};
use logmesh_protocol::query::{Claim, Completeness};
use logmesh_protocol::time::{TimeRange, Timestamp};

use super::discarded::Lines;
use super::error::QueryError;
use super::join::Join;
use super::service::{Evaluated, QueryService};
use super::tenants::Scope;
use super::wire::{CasePiece, CaseScan, KEYS, Method, Outcome, Work};

/// The passes so far.
struct Passes {
    scan: CaseScan,
    names: CaseNames,
    read: Read,
    tally: Tally,
}

/// The lines with the predictions of a model.
pub struct Predictions<'a> {
    /// Their query.
    pub log: &'a LogExpr,
    /// Their times. The range is not empty.
    pub range: TimeRange,
    /// The gaps of the queries that have translated words to `log`.
    pub gaps: Completeness,
}

impl QueryService {
    /// Returns the report on some predictions, with the outcomes up to `now`.
    pub async fn quality(
        &self,
        scope: &Scope,
        question: &Question,
        Predictions { log: predictions, range, mut gaps }: Predictions<'_>,
        now: Timestamp,
    ) -> Result<Evaluated<Report>, QueryError> {
        let mut question = question.clone();
        for class in [&mut question.positive, &mut question.if_missing].into_iter().flatten() {
            *class = String::from_utf8_lossy(&class_spelling(class.as_bytes())).into_owned();
        }
        let wide = TimeRange { start: range.start.saturating_sub(EARLY_MAX), end: now.max(range.end) };
        let outcomes = self.log_query(scope, wide, ("outcome", &question.outcome), &mut gaps).await?;
        let sources = sources(&question, (predictions, range), (&outcomes, wide))?;
        let of_predictions = self.discarded(scope, Lines::all(vec![predictions.clone()], range)).await?;
        let of_outcomes =
            self.discarded(scope, Lines::all(vec![outcomes], TimeRange { end: wide.end, ..range })).await?;
        let (start, end) = (range.start.as_nanos(), range.end.as_nanos());
        let (plan, names) = Plan::new(&question, start..end, rand::random()).map_err(QueryError::invalid)?;
        let (budget, lists) = (Budget::default(), names.lists());
        let scan = CaseScan { range: wide, sources, plan, names: lists, first: 0, joins: false, bytes_max: 0, budget };
        let passes = Passes { scan, names, read: Read::default(), tally: Tally::default() };
        let Evaluated { result: Passes { names, read, tally, .. }, completeness, admitted } =
            self.join(scope, wide, passes).await?.doubting(of_predictions).doubting(of_outcomes).doubting(gaps);
        let is_complete = completeness.supports(Claim::Representative);
        let report = move || Report::new((&question, &plan), tally, &read, &names.lists(), is_complete);
        let [start, end] = [start, end].map(|nanos| nanos / 1_000_000_000);
        Ok(Evaluated { result: Report { start, end, ..self.run_blocking(report).await? }, completeness, admitted })
    }
}

impl Join for Passes {
    fn work(&self, first: usize, method: Method, bytes_max: u64) -> Work {
        let (names, joins) = (self.names.lists(), method == Method::Join);
        Work::Quality(Box::new(CaseScan { names, first, joins, bytes_max, ..self.scan.clone() }))
    }

    /// Lists are always exact, because a copy of a line changes nothing.
    fn add(&mut self, method: Method, outcomes: Vec<Outcome>) -> Result<Option<usize>, QueryError> {
        let pieces = |outcome| if let Outcome::Quality(pieces) = outcome { pieces } else { Vec::new() };
        let (pieces, plan) = (Vec::from_iter(outcomes.into_iter().flat_map(pieces)), &self.scan.plan);
        if method == Method::Join && pieces.len() > 1 {
            return Ok(None);
        }
        let (mut first_left, mut numbers) = (SHARDS, <[Vec<u8>; 3]>::default());
        let mut shards: BTreeMap<usize, Vec<CaseList>> = BTreeMap::new();
        for piece in pieces {
            match piece {
                CasePiece::Head(head) => {
                    first_left = first_left.min(head.end);
                    numbers = self.names.adopt(&head.names).map_err(QueryError::invalid)?;
                    self.read.merge(&head.read, numbers[0].iter().copied());
                    self.tally.merge(head.tally).map_err(QueryError::invalid)?;
                }
                CasePiece::Lines(mut list) => {
                    list.renumber(plan.task, &numbers);
                    shards.entry(list.shard()).or_default().push(list);
                }
            }
        }
        for (_, lists) in shards.into_iter().take_while(|(shard, _)| *shard < first_left) {
            self.tally.add(plan, Cases::join(plan.task, &lists)).map_err(QueryError::invalid)?;
        }
        Ok(Some(first_left))
    }
}

/// Returns [`CaseScan::sources`].
fn sources(
    question: &Question,
    (predictions, range): (&LogExpr, TimeRange),
    (outcomes, wide): (&LogExpr, TimeRange),
) -> Result<[FieldScan<KEYS>; 2], QueryError> {
    let Question { id, version, by, predicted, unit, score, outcome_id, label, item, .. } = question;
    let [version, by, predicted, unit, score, label, item] =
        [version, by, predicted, unit, score, label, item].map(Option::as_deref);
    let ([text, number], [outcome_text, outcome_number]) = match question.task {
        Task::Class => ([predicted, score], [label, None]),
        Task::Number => ([None, predicted], [None, label]),
        Task::Ranking => ([predicted, None], [item, label]),
    };
    let mut keys = [Some(id.as_str()), version, by, text, unit].map(Vec::from_iter);
    let mut predictions = predictions.clone();
    if let Some(list) = text.filter(|list| question.task == Task::Ranking && label_of(list) == list.replace('.', "_")) {
        // Parsers skip an array, unless they are asked for it. Lines of other formats have the list as text.
        predictions
            .stages
            .extend((!predictions.stages.iter().any(Stage::is_parser)).then(|| Stage::Fields(Vec::new())));
        predictions.stages.extend([
            Stage::Json(vec![Extraction { label: ARRAY.to_owned(), expression: list.to_owned() }]),
            Stage::Drop([ERROR, ERROR_DETAILS].map(|name| LabelPick::Name(name.to_owned())).to_vec()),
        ]);
        keys[3].push(ARRAY);
    }
    let outcome_keys = [Some(outcome_id.as_str()), outcome_text, None, None, None].map(Vec::from_iter);
    Ok([
        FieldScan::new(&predictions, keys, number, range).map_err(QueryError::invalid)?,
        FieldScan::new(outcomes, outcome_keys, outcome_number, wide).map_err(QueryError::invalid)?,
    ])
}

/// The label that gets the array of a ranking.
const ARRAY: &str = "logmesh_ranking";
/// Maximum time by which an outcome can precede the range of the predictions, as it does if clocks differ.
const EARLY_MAX: Duration = Duration::from_hours(1);
