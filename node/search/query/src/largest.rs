//! Answers a metric query that has too many series with some of them, instead of an error. Each returned series is exact.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_logql::{
    self as logql, EvalError, Expr, Grouping, LabelFilter, LabelPick, LogExpr, MatchOp, Matcher, MetricExpr,
    QueryParams, QueryResult, RangeAggregation, Stage, Stream,
};
use logmesh_runtime::limits::Limit;

use super::error::QueryError;
use super::evaluate::plan_within;
use super::service::{Cost, Evaluated, QueryService};
use super::tenants::Scope;

/// A result with at most as many series as its tenants may get.
pub struct Largest {
    /// The largest series.
    pub result: QueryResult,
    /// The work of the query.
    pub cost: Cost,
    /// Whether series were left out.
    pub is_partial: bool,
}

impl QueryService {
    /// Like [`QueryService::evaluate`], but keeps the series with the largest sums if there are too many. If the points of
    /// an aggregation by one label are too many, keeps the series of the newest lines.
    pub async fn evaluate_largest(
        &self,
        scope: &Scope,
        expr: &Expr,
        params: &QueryParams,
    ) -> Result<Evaluated<Largest>, QueryError> {
        let error = match self.largest(scope, expr, params).await {
            Err(error) if has_too_many_points(&error) => error,
            other => return other,
        };
        let mut narrowed = expr.clone();
        let Some((label, aggregation)) = breakdown(&mut narrowed) else { return Err(error) };
        let values = self.newest_values(scope, (label, aggregation), params).await?;
        if values.is_empty() {
            return Err(error);
        }
        let pattern = values.iter().map(|value| regex::escape(value)).collect::<Vec<_>>().join("|");
        aggregation.log.stages.push(filter(label, MatchOp::Match, pattern));
        let mut found = self.largest(scope, &narrowed, params).await?;
        found.result.is_partial = true;
        Ok(found)
    }

    async fn largest(
        &self,
        scope: &Scope,
        expr: &Expr,
        params: &QueryParams,
    ) -> Result<Evaluated<Largest>, QueryError> {
        let readers = self.limiter.readers(&scope.tenants);
        // One more series shows whether any were left out.
        let series_max = readers.count_max(Limit::Series).saturating_add(1);
        let plan = plan_within(&readers, expr, &QueryParams { series_max, ..*params })?.keeping_largest();
        let max = readers.count_max(Limit::Series) as usize;
        let convert = move |mut result, cost| {
            let is_partial = match &mut result {
                QueryResult::Matrix(series) => {
                    keep_largest(series, max, |one| one.points.iter().map(|(_, value)| value.abs()).sum())
                }
                QueryResult::Vector(samples) => keep_largest(samples, max, |one| one.value.abs()),
                QueryResult::Streams(_) | QueryResult::Scalar { .. } => false,
            };
            Largest { result, cost, is_partial }
        };
        let discarded = self.discarded_in(scope, expr, &plan).await?;
        Ok(self.evaluate_plan(scope, plan, convert).await?.doubting(discarded))
    }

    /// Returns as many values of `label` in the newest lines of `aggregation` as a query can return series for.
    async fn newest_values(
        &self,
        scope: &Scope,
        (label, aggregation): (&str, &RangeAggregation),
        params: &QueryParams,
    ) -> Result<Vec<String>, QueryError> {
        let readers = self.limiter.readers(&scope.tenants);
        let duration = |nanos: i64| Duration::from_nanos(nanos.max(0).unsigned_abs());
        let (window, offset) = (duration(aggregation.range.0), duration(aggregation.offset.0));
        let (start, end) = (params.start.saturating_sub(offset), params.end.saturating_sub(offset));
        let points = params
            .step
            .map_or(1, |step| u128::from(end.as_nanos().abs_diff(start.as_nanos())) / step.as_nanos().max(1) + 1);
        let values_max = u128::from(readers.max(Limit::Series)).min(u128::from(logql::CELLS_MAX) / points);
        let mut log: LogExpr = aggregation.log.clone();
        log.stages.push(filter(label, MatchOp::NotEqual, String::new()));
        log.stages.push(Stage::Keep(vec![LabelPick::Name(label.to_owned())]));
        let sample =
            QueryParams { limit: SAMPLE_LINES, ..QueryParams::range(start.saturating_sub(window), end, window) };
        let (streams, _) = self.read_sample(scope, log, &sample).await?;
        Ok(values_of(&streams, label, usize::try_from(values_max).unwrap_or(usize::MAX)))
    }
}

/// Nodes send errors as text.
fn has_too_many_points(error: &QueryError) -> bool {
    error.to_string().starts_with(&EvalError::CellsMax(logql::CELLS_MAX).to_string())
}

/// Returns the label and the inner aggregation of a query such as `sum by (label) (count_over_time(…))`.
fn breakdown(expr: &mut Expr) -> Option<(&str, &mut RangeAggregation)> {
    let Expr::Metric(MetricExpr::Vector(outer)) = expr else { return None };
    match (&outer.grouping, &mut *outer.of) {
        (Some(Grouping::By(labels)), MetricExpr::Range(inner)) if labels.len() == 1 => Some((&labels[0], inner)),
        _ => None,
    }
}

fn filter(label: &str, op: MatchOp, value: String) -> Stage {
    Stage::LabelFilter(LabelFilter::Text(Matcher { name: label.to_owned(), op, value }))
}

/// Returns up to `max` different values of `label`, newest first, and at most [`VALUES_BYTES_MAX`] of them.
fn values_of(streams: &[Stream], label: &str, max: usize) -> Vec<String> {
    let mut found = Vec::new();
    for stream in streams {
        for entry in &stream.entries {
            let own = entry.metadata.iter().chain(&entry.parsed).find(|(name, _)| name == label);
            let value = own.map(|(_, value)| value.as_str()).or_else(|| stream.labels.value(label));
            found.extend(value.map(|value| (entry.timestamp, value)));
        }
    }
    found.sort_unstable();
    let (mut seen, mut bytes, mut values) = (BTreeSet::new(), 0, Vec::new());
    for (_, value) in found.into_iter().rev() {
        if values.len() < max && bytes + value.len() <= VALUES_BYTES_MAX && seen.insert(value) {
            bytes += value.len();
            values.push(value.to_owned());
        }
    }
    values
}

/// Keeps the `max` largest items in their order; among equal ones, the first. Returns whether it has removed any.
fn keep_largest<T>(items: &mut Vec<T>, max: usize, size: impl Fn(&T) -> f64) -> bool {
    if items.len() <= max {
        return false;
    }
    let mut ranked: Vec<(f64, usize)> = items.iter().map(size).zip(0..).collect();
    ranked.sort_by(|left, right| right.0.total_cmp(&left.0));
    let kept: BTreeSet<usize> = ranked[..max].iter().map(|(_, at)| *at).collect();
    let mut places = 0..;
    items.retain(|_| places.next().is_some_and(|at| kept.contains(&at)));
    true
}

/// Number of lines from which values are taken. A guess: four for each series of the default limit.
const SAMPLE_LINES: u32 = 2_000;
/// Maximum total size of the values, which become one regular expression. Enough for 500 UUIDs.
const VALUES_BYTES_MAX: usize = 20 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_items_keep_their_order() {
        for (max, expected) in [(5, &[2.0, 1.0, 9.0, 2.0, 3.0][..]), (3, &[2.0, 9.0, 3.0]), (1, &[9.0])] {
            let mut items = vec![2.0, 1.0, 9.0, 2.0, 3.0];
            assert_eq!(keep_largest(&mut items, max, |item| *item), max < 5);
            assert_eq!(items, expected);
        }
    }
}
