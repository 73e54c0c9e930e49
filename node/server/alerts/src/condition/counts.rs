//! Counts lines by their labels, at a series of times.

use std::sync::Arc;
use std::time::Duration;

use logmesh_logql::{
    Expr, Grouping, LabelFilter, LabelPick, LogExpr, MatchOp, Matcher, MetricExpr, QueryParams, QueryResult,
    RangeAggregation, RangeOp, SeriesLabels, Stage, VectorAggregation, VectorOp,
};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::Timestamp;
use logmesh_query::{QueryError, QueryService, Scope};
use logmesh_template::units::Nanoseconds;

use crate::alert::{Observed, Pairs};

/// Times at equal distances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) first: Timestamp,
    /// Not zero.
    pub(crate) step: Duration,
    /// At least 1.
    pub(crate) count: u32,
}

/// The parts of `sum by (labels) (count_over_time(log [window]))`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Counted {
    pub(super) log: LogExpr,
    pub(super) by: Vec<String>,
    pub(super) window: Duration,
}

/// Runs the queries of one rule.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) queries: &'a QueryService,
    pub(super) scope: &'a Scope,
}

/// The labels by which lines are counted.
pub(super) type Key = Arc<SeriesLabels>;
/// The keys that have lines at one time, with their numbers.
pub(super) type Counts = Vec<(Key, f64)>;

impl Times {
    /// Returns a single time.
    pub(crate) fn once(at: Timestamp) -> Self {
        Self { first: at, step: Duration::from_secs(1), count: 1 }
    }

    /// Returns the times in ascending order.
    pub(crate) fn iter(self) -> impl Iterator<Item = Timestamp> {
        (0..self.count).map(move |index| self.first.saturating_add(self.step * index))
    }

    /// Returns the last time.
    pub(crate) fn last(self) -> Timestamp {
        self.first.saturating_add(self.step * (self.count - 1))
    }

    /// Returns the number of steps from the first time to `at`.
    pub(crate) fn index_of(self, at: Timestamp) -> usize {
        (u128::from(at.as_nanos().abs_diff(self.first.as_nanos())) / self.step.as_nanos()) as usize
    }

    /// Returns the same times, `lag` earlier.
    pub(crate) fn before(self, lag: Duration) -> Self {
        Self { first: self.first.saturating_sub(lag), ..self }
    }
}

impl Counted {
    /// Returns the parts of an expression, or `None` if it has another form.
    pub(super) fn of(expr: &Expr) -> Option<Self> {
        let Expr::Metric(MetricExpr::Vector(sum)) = expr else { return None };
        let MetricExpr::Range(count) = &*sum.of else { return None };
        let by = match &sum.grouping {
            None => Vec::new(),
            Some(Grouping::By(labels)) => labels.clone(),
            Some(Grouping::Without(_)) => return None,
        };
        let window = Duration::from_nanos(count.range.0.unsigned_abs());
        let is_count = sum.op == VectorOp::Sum && count.op == RangeOp::CountOverTime && count.offset.0 == 0;
        is_count.then(|| Self { log: count.log.clone(), by, window })
    }

    /// Returns the query for the lines that count for an alert with these labels.
    pub(super) fn lines(&self, labels: &Pairs) -> LogExpr {
        let filters = self.by.iter().map(|name| {
            let value = labels.get(name).cloned().unwrap_or_default();
            Stage::LabelFilter(LabelFilter::Text(Matcher { name: name.clone(), op: MatchOp::Equal, value }))
        });
        LogExpr {
            selector: self.log.selector.clone(),
            stages: self.log.stages.iter().cloned().chain(filters).collect(),
        }
    }

    /// Returns the expression with another window. Lines with errors count, as a log query returns them.
    fn expr(&self, window: Duration) -> Expr {
        let mut log = self.log.clone();
        if !log.stages.iter().all(|stage| matches!(stage, Stage::LineFilter(_))) {
            let errors = ["__error__", "__error_details__"].map(|name| LabelPick::Name(name.to_owned()));
            log.stages.push(Stage::Drop(errors.to_vec()));
        }
        let (range, offset) = (Nanoseconds(i64::try_from(window.as_nanos()).unwrap_or(i64::MAX)), Nanoseconds(0));
        let op = RangeOp::CountOverTime;
        let count = RangeAggregation { op, parameter: None, log, unwrap: None, range, offset, grouping: None };
        let grouping = (!self.by.is_empty()).then(|| Grouping::By(self.by.clone()));
        let of = Box::new(MetricExpr::Range(Box::new(count)));
        Expr::Metric(MetricExpr::Vector(VectorAggregation { op: VectorOp::Sum, parameter: None, grouping, of }))
    }
}

impl Reader<'_> {
    /// Returns for each time the lines in the `window` that ends with it.
    pub(super) async fn count(
        self,
        counted: &Counted,
        window: Duration,
        times: Times,
    ) -> Result<(Vec<Counts>, Completeness), QueryError> {
        let params = QueryParams { series_max: KEYS_MAX, ..QueryParams::range(times.first, times.last(), times.step) };
        let by_time = move |result| {
            let mut counts = vec![Counts::new(); times.count as usize];
            let QueryResult::Matrix(series) = result else { unreachable!("a range query returns a matrix") };
            for one in series {
                let key = Arc::new(one.labels);
                one.points.into_iter().for_each(|(at, lines)| counts[times.index_of(at)].push((key.clone(), lines)));
            }
            counts
        };
        self.queries.evaluate_many(self.scope, &counted.expr(window), &params, by_time).await
    }
}

/// Returns a series that meets a condition. `finding` says why.
pub(super) fn observed(labels: Pairs, value: f64, finding: String) -> Observed {
    let annotations = [("summary".to_owned(), finding)].into();
    Observed { labels, value, annotations }
}

/// Returns the labels of a key that have a value.
pub(super) fn pairs(key: &SeriesLabels) -> Pairs {
    key.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Maximum keys in one query. The evaluation fails if there are more.
const KEYS_MAX: u32 = 20_000;
