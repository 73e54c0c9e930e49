//! The kinds of counts: their metric queries, and the sums of the slices. A sum does not depend on the slicing.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use logmesh_logql::{self as logql, LogExpr, Partial, Plan, QueryParams, QueryResult, SeriesPoints, Summary};
use logmesh_protocol::rows::Rows;
use logmesh_protocol::time::TimeRange;
use serde_json::{Value, json};

use super::super::queries::merge;
use super::{ReadRequest, Refused, bad_request, nanos};
use crate::query::Outcome;

/// The result so far.
pub(super) enum Tally {
    /// Lines by level and step.
    Levels { range: TimeRange, step_nanos: u64, lines: BTreeMap<String, Vec<u64>> },
    /// Lines by the value of a field. Lines without the field have the empty value.
    Values { field: String, limit: usize, lines: BTreeMap<String, u64> },
    /// The numbers that `stages` unwrap.
    Percentiles { stages: String, numbers: Histogram },
}

impl Tally {
    /// Returns the empty result that a request asks for.
    pub(super) fn read(kind: &str, request: &ReadRequest, range: TimeRange) -> Result<Self, Refused> {
        Ok(match kind {
            "levels" => Self::Levels { range, step_nanos: step_nanos(request, range)?, lines: BTreeMap::new() },
            "values" => {
                let (field, limit) = (field(request)?.to_owned(), request.limit(VALUES_LIMIT)? as usize);
                Self::Values { field, limit, lines: BTreeMap::new() }
            }
            "percentiles" => Self::Percentiles { stages: unwrap_stages(request)?, numbers: Histogram::default() },
            _ => return Err(Refused::new(StatusCode::NOT_FOUND, "there are counts of levels, values and percentiles")),
        })
    }

    /// Returns the length of time that a slice must not divide.
    pub(super) fn step_nanos(&self) -> u64 {
        if let Self::Levels { step_nanos, .. } = self { *step_nanos } else { 1 }
    }

    /// Returns whether the query counts lines, so that duplicates can be subtracted.
    pub(super) fn counts_lines(&self) -> bool {
        !matches!(self, Self::Percentiles { .. })
    }

    /// Returns the metric query for a slice.
    pub(super) fn plan(&self, log: &LogExpr, slice: TimeRange) -> Result<Plan, Refused> {
        // A log query returns lines with errors, so they count, too.
        let log = format!("{log}{}", if log.stages.is_empty() { "" } else { " | drop __error__, __error_details__" });
        let by = |label: &str, step: u64| (format!("sum by ({label}) (count_over_time({log} [{step}ns]))"), step);
        let whole = nanos(slice);
        let (text, step) = match self {
            Self::Levels { step_nanos, .. } => by(LEVEL, whole.min(*step_nanos)),
            Self::Values { field, .. } => by(field, whole),
            Self::Percentiles { stages, .. } => {
                (format!("quantile_over_time(0.5, {log} {stages} [{whole}ns]) by ()"), whole)
            }
        };
        // A point includes its own nanosecond, but a slice excludes its end.
        let point = |nanos: u64| slice.start.saturating_add(Duration::from_nanos(nanos - 1));
        let params = QueryParams::range(point(step), point(whole), Duration::from_nanos(step));
        let params = QueryParams { series_max: DISTINCT_MAX, ..params };
        logql::plan(&logql::parse(&text).map_err(bad_request)?, &params).map_err(bad_request)
    }

    /// Adds the results of all nodes for a slice.
    pub(super) fn add(&mut self, plan: &Plan, outcomes: Vec<Outcome>, repeated: Option<&Rows>) -> Result<(), Refused> {
        let series =
            |outcomes| match merge(plan, outcomes, repeated).map_err(bad_request).map_err(in_terms_of_counts)? {
                QueryResult::Matrix(series) => Ok::<_, Refused>(series),
                QueryResult::Streams(_) | QueryResult::Vector(_) | QueryResult::Scalar { .. } => Ok(Vec::new()),
            };
        match self {
            Self::Levels { range, step_nanos, lines } => add_levels(lines, *range, *step_nanos, series(outcomes)?),
            Self::Values { field, lines, .. } => add_values(lines, field, series(outcomes)?)?,
            Self::Percentiles { numbers, .. } => outcomes.iter().for_each(|outcome| numbers.add_outcome(outcome)),
        }
        Ok(())
    }

    /// Returns the field `data` of the answer.
    pub(super) fn to_json(&self) -> Value {
        match self {
            Self::Levels { step_nanos, lines, .. } => json!({ "step": *step_nanos as f64 / 1e9, "levels": lines }),
            Self::Values { limit, lines, .. } => most_frequent(lines, *limit),
            Self::Percentiles { numbers, .. } => numbers.to_json(),
        }
    }
}

/// Replaces the error about too many series, because the client did not write the metric query.
pub(super) fn in_terms_of_counts(error: Refused) -> Refused {
    if error == bad_request(logql::EvalError::SeriesMax(DISTINCT_MAX)) { bad_request(TOO_MANY) } else { error }
}

fn add_levels(lines: &mut BTreeMap<String, Vec<u64>>, range: TimeRange, step_nanos: u64, series: Vec<SeriesPoints>) {
    for SeriesPoints { labels, points } in series {
        let level = labels.value(LEVEL).filter(|level| lines.len() < LEVELS_MAX || lines.contains_key(*level));
        let steps = lines.entry(level.unwrap_or("unknown").to_owned()).or_default();
        steps.resize(nanos(range).div_ceil(step_nanos) as usize, 0);
        for (end, count) in points {
            steps[(nanos(TimeRange { end, ..range }) / step_nanos) as usize] += count as u64;
        }
    }
}

fn add_values(lines: &mut BTreeMap<String, u64>, field: &str, series: Vec<SeriesPoints>) -> Result<(), Refused> {
    for SeriesPoints { labels, points } in series {
        let count: u64 = points.iter().map(|(_, count)| *count as u64).sum();
        *lines.entry(labels.value(field).unwrap_or_default().to_owned()).or_default() += count;
    }
    if lines.len() > DISTINCT_MAX as usize || lines.keys().map(String::len).sum::<usize>() > DISTINCT_BYTES_MAX {
        return Err(bad_request(TOO_MANY));
    }
    Ok(())
}

fn most_frequent(lines: &BTreeMap<String, u64>, limit: usize) -> Value {
    let mut values: Vec<(&String, &u64)> = lines.iter().filter(|(value, _)| !value.is_empty()).collect();
    values.sort_by_key(|(_, count)| Reverse(**count));
    json!({ "lines": lines.values().sum::<u64>(), "distinct": values.len(), "values": values[..limit.min(values.len())] })
}

/// Numbers in buckets that are less than 1 % wide. Each bucket has its count and its greatest number.
#[derive(Default)]
pub(super) struct Histogram(BTreeMap<i64, (u64, f64)>);

impl Histogram {
    fn add_outcome(&mut self, outcome: &Outcome) {
        let Outcome::Partial(Partial::Metric { leaves }) = outcome else { return };
        for pane in leaves.iter().flatten().flat_map(|series| &series.panes) {
            if let Summary::Values(numbers) = &pane.summary {
                numbers.iter().for_each(|number| self.add(*number, 1));
            } else if let Summary::Distribution(numbers) = &pane.summary {
                numbers.weighted().for_each(|(number, times)| self.add(number, times));
            }
        }
    }

    fn add(&mut self, number: f64, times: u64) {
        if !number.is_finite() {
            return;
        }
        let size = (number.abs().to_bits() >> DROPPED_BITS) as i64;
        let (count, greatest) = self.0.entry(if number < 0.0 { -size } else { size }).or_insert((0, number));
        *count += times;
        *greatest = greatest.max(number);
    }

    fn to_json(&self) -> Value {
        let lines: u64 = self.0.values().map(|(count, _)| count).sum();
        let at = |percent: u64| {
            let mut below = 0;
            self.0.values().find_map(|(count, greatest)| {
                below += count;
                (below * 100 >= lines * percent).then_some(*greatest)
            })
        };
        json!({ "lines": lines, "p50": at(50), "p95": at(95), "p99": at(99), "max": at(100) })
    }
}

fn step_nanos(request: &ReadRequest, range: TimeRange) -> Result<u64, Refused> {
    let step = u64::try_from(request.step(&range)?.as_nanos()).unwrap_or(u64::MAX);
    let (points, max) = (nanos(range).div_ceil(step), logql::POINTS_MAX);
    if points > max { Err(bad_request(logql::PlanError::PointsMax { points, max })) } else { Ok(step) }
}

fn field(request: &ReadRequest) -> Result<&str, Refused> {
    let name = request.params.required("field")?;
    if name.starts_with(|c: char| c.is_ascii_digit()) || name.contains(|c: char| !c.is_ascii_alphanumeric() && c != '_')
    {
        return Err(Refused::bad_request("parameter field: must be a name of letters, digits and _, such as status"));
    }
    Ok(name)
}

fn unwrap_stages(request: &ReadRequest) -> Result<String, Refused> {
    let field = field(request)?;
    match request.params.first("unit") {
        None | Some("number") => Ok(format!("| unwrap {field} | __error__=\"\"")),
        Some(unit @ ("duration" | "bytes")) => Ok(format!("| unwrap {unit}({field}) | __error__=\"\"")),
        Some(_) => Err(Refused::bad_request("parameter unit: must be number, duration or bytes")),
    }
}

const TOO_MANY: &str = "the field has too many different values; select fewer lines";
const LEVEL: &str = "detected_level";
/// Maximum different levels, because clients can invent their own. Further ones count as unknown.
const LEVELS_MAX: usize = 32;
/// Default number of values in an answer.
const VALUES_LIMIT: u32 = 10;
/// Maximum different values of a field. A count that finds more fails.
const DISTINCT_MAX: u32 = logql::INNER_SERIES_MAX;
/// Maximum total size of these values.
const DISTINCT_BYTES_MAX: usize = 4 << 20;
/// The bits of a number that do not select its bucket. Seven bits of the mantissa remain.
const DROPPED_BITS: u32 = 45;
