//! `aggregate`: counts and measures for groups of lines, for the whole range or in steps.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_analysis::words::{field_label, is_meant_as_logql, quote};
use logmesh_base::record::DETECTED_LEVEL;
use logmesh_logql::{Expr, LogExpr, MatchOp, Matcher, label_of, parse_request};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Tool;
use crate::answer::{Failure, List, ROWS_MAX};
use crate::call::{Call, SECOND_NANOS, Selection, read_duration, within};
use crate::lines::Labels;
use crate::text::{pairs, sentence, time};
use crate::why::explain;

/// Counts lines exactly, or measures a field, for the groups with the highest values. With step, it does so over time.
/// The query can also be a metric query in LogQL, which replaces by, measure and of.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Aggregate {
    #[serde(flatten)]
    selection: Selection,
    /// Up to 4 labels or fields whose values form the groups, such as service_name, level or status.
    by: Vec<String>,
    /// Default: count. The others need of.
    measure: Measure,
    /// The field to measure.
    of: String,
    /// How its values are written: 12 (number, the default), 12ms (duration; the result is in seconds) or 12KB (bytes).
    unit: Unit,
    /// Length of a step, such as 5m. There can be 200 steps.
    step: String,
    /// Maximum groups, up to 200, or 10 with step. Default: 10.
    #[schemars(with = "std::num::NonZeroUsize")]
    limit: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Measure {
    #[default]
    Count,
    Distinct,
    Sum,
    Mean,
    Min,
    Max,
    P50,
    P90,
    P95,
    P99,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Unit {
    #[default]
    Number,
    Duration,
    Bytes,
}

/// A group with its value, or with its values over time.
#[derive(Deserialize)]
struct Series {
    metric: Labels,
    value: Option<(f64, String)>,
    #[serde(default)]
    values: Vec<(f64, String)>,
}

impl Tool for Aggregate {
    async fn run(self, call: &mut Call) -> Result<(), Failure> {
        let limit = within("limit", self.limit, LIMIT, 1..=if self.step.is_empty() { ROWS_MAX } else { LIMIT })?;
        let typed = &self.selection.query;
        let is_metric = is_meant_as_logql(typed) && matches!(parse_request(typed), Ok(Expr::Metric(_)));
        self.check(is_metric)?;
        call.during(&self.selection.period)?;
        let step = self.step_nanos(call)?;
        if is_metric {
            call.link("/", &[("query", typed)]);
            call.fact("query", sentence(typed));
            call.fact("note", "the query is evaluated at the end of the range or of each step, with its own windows");
            let series = evaluate(call, typed, step).await?;
            if series.is_empty() {
                call.fact("empty because", "the query has no series; give its log query to search to learn why");
            }
            show(call, series, step, (limit, 0));
            return Ok(());
        }
        let log = call.translate(typed).await?;
        let lines = self.with_fields(call, &log).await?;
        self.link(call, &lines);
        let whole = self.query(&lines, call.range.nanos());
        call.fact("query", sentence(&whole));
        let total = call.count(&log).await?;
        call.fact("matching lines", total);
        let mut groups = evaluate(call, &format!("topk({limit}, {whole})"), None).await?;
        if groups.is_empty() {
            match total {
                0 => explain(call, typed, &log).await,
                _ => call.fact("empty because", LACKING),
            }
            return Ok(());
        }
        if self.keys().next().is_some() {
            call.fact("note", "lines that lack one of the fields, or a value in the unit, are in no group");
        }
        let mut count = groups.len() as u64;
        if groups.len() == limit {
            count = evaluate(call, &format!("count({whole})"), None).await?.first().map_or(0.0, Series::peak) as u64;
        }
        if let Some(step) = step {
            groups = evaluate(call, &self.query(&format!("{lines}{}", only(&groups)), step), Some(step)).await?;
        }
        show(call, groups, step, (limit, count));
        Ok(())
    }
}

impl Aggregate {
    fn check(&self, is_metric: bool) -> Result<(), Failure> {
        let why = match (self.measure, self.of.is_empty()) {
            _ if is_metric && self.keys().next().is_some() => "a metric query needs neither by nor of".to_owned(),
            _ if self.by.len() > BY_MAX => format!("by can have at most {BY_MAX} fields"),
            _ if self.by.iter().any(|key| key.trim().is_empty()) => "by has an empty name".to_owned(),
            (Measure::Count, false) => "of needs a measure other than count".to_owned(),
            (Measure::Count, true) | (_, false) => return Ok(()),
            (_, true) => "this measure needs a field in of".to_owned(),
        };
        Err(Failure(why))
    }

    /// Returns the step, and extends the range to a whole number of steps.
    fn step_nanos(&self, call: &mut Call) -> Result<Option<u64>, Failure> {
        if self.step.is_empty() {
            return Ok(None);
        }
        let (nanos, step) = (call.range.nanos(), read_duration("step", &self.step)?.as_nanos());
        let least = nanos.div_ceil(ROWS_MAX as u64 * SECOND_NANOS);
        let step = u64::try_from(step).ok().filter(|step| (least * SECOND_NANOS..=nanos).contains(step));
        let step = step.ok_or_else(|| Failure(format!("step must be from {least}s to the length of the range")))?;
        call.range.end =
            call.range.start.saturating_add(Duration::from_nanos(nanos.div_ceil(step).saturating_mul(step)));
        Ok(Some(step))
    }

    fn keys(&self) -> impl Iterator<Item = &str> {
        let keys = self.by.iter().chain(Some(&self.of).filter(|of| !of.is_empty()));
        keys.map(|key| known_as(key))
    }

    fn labels(&self) -> Vec<String> {
        self.by.iter().map(|key| field_label(known_as(key))).collect()
    }

    /// Returns the query for the lines of `log` that have all fields. The node adds their parsers.
    async fn with_fields(&self, call: &mut Call, log: &LogExpr) -> Result<String, Failure> {
        let has_parser = log.stages.iter().any(|stage| stage.extracts());
        let (mut terms, mut filters) = (Vec::new(), String::new());
        for key in self.keys() {
            let label = field_label(key);
            // No parser gives such a label, so the node must extract the key.
            if label != label_of(key) {
                terms.push(format!("{}:*", quote(key)));
            } else if !has_parser {
                // `@user` would also select `user`.
                terms.push(format!("-{}:=\"\"", quote(if key.starts_with('@') { &label } else { key })));
            }
            filters += &format!(" | {label}!=\"\"");
        }
        let mut lines = log.to_string();
        if self.keys().next().is_some() {
            let fields = Vec::from_iter(self.keys().map(field_label)).join(",");
            let parameters = [("words", &*terms.join(" ")), ("query", &lines), ("fields", &fields), ("force", "true")];
            lines = call.words(&parameters).await?.to_string();
        }
        Ok(if has_parser { lines + &filters } else { lines })
    }

    /// Returns the metric query for all groups, in windows of this length.
    fn query(&self, lines: &str, window_nanos: u64) -> String {
        let (by, of) = (self.labels().join(", "), field_label(known_as(&self.of)));
        let window = match window_nanos % SECOND_NANOS {
            0 => format!("[{}s]", window_nanos / SECOND_NANOS),
            _ => format!("[{window_nanos}ns]"),
        };
        // A search returns lines with errors, so they count, too.
        let lines = if lines.contains('|') { &format!("{lines} | drop __error__, __error_details__") } else { lines };
        let numbers = match self.unit {
            Unit::Number => format!("{lines} | unwrap {of} | __error__=\"\" {window}"),
            unit => format!("{lines} | unwrap {}({of}) | __error__=\"\" {window}", word(unit)),
        };
        let call = match self.measure {
            Measure::Count => return format!("sum by ({by}) (count_over_time({lines} {window}))"),
            Measure::Distinct => {
                let both = Vec::from_iter(self.keys().map(field_label)).join(", ");
                return format!("count by ({by}) (sum by ({both}) (count_over_time({lines} {window})))");
            }
            Measure::Sum => return format!("sum by ({by}) (sum_over_time({numbers}))"),
            Measure::Mean => "avg_over_time(".to_owned(),
            Measure::Min | Measure::Max => format!("{}_over_time(", word(self.measure)),
            Measure::P50 | Measure::P90 | Measure::P95 | Measure::P99 => {
                format!("quantile_over_time(0.{}, ", &word(self.measure)[1..])
            }
        };
        format!("{call}{numbers}) by ({by})")
    }

    fn link(&self, call: &mut Call, lines: &str) {
        let mut parameters = vec![("query", lines), ("view", "chart")];
        let (by, of) = (self.labels().join(","), field_label(known_as(&self.of)));
        let (measure, unit) = (word(self.measure), word(self.unit));
        parameters.extend([("by", by.as_str()), ("show", if self.step.is_empty() { "" } else { "time" })]);
        if self.measure != Measure::Count {
            parameters.extend([("measure", measure.as_str()), ("of", &of), ("unit", &unit)]);
        }
        call.link("/", &parameters);
    }
}

impl Series {
    /// Returns the times in seconds, and the values.
    fn points(&self) -> impl Iterator<Item = (f64, f64)> {
        self.value.iter().chain(&self.values).map(|(time, value)| (*time, value.parse().unwrap_or(f64::NAN)))
    }

    fn peak(&self) -> f64 {
        self.points().map(|(_, value)| value).fold(f64::NAN, f64::max)
    }
}

/// Evaluates a metric query at the end of the range, or of each step.
async fn evaluate(call: &mut Call, query: &str, step_nanos: Option<u64>) -> Result<Vec<Series>, Failure> {
    // A point includes its own nanosecond, but a range excludes its end.
    let point = |nanos: u64| time(call.range.start.saturating_add(Duration::from_nanos(nanos - 1)));
    let end = point(call.range.nanos());
    let Some(step) = step_nanos else {
        return call.read("/loki/api/v1/query", &[("query", query), ("time", &end)], "/data/result").await;
    };
    let (start, step) = (point(step), format!("{step}ns"));
    let parameters = [("query", query), ("start", &start), ("end", &end), ("step", &step), ("align", "false")];
    call.read("/loki/api/v1/query_range", &parameters, "/data/result").await
}

/// Adds the `limit` groups with the highest values, of `count` or more.
fn show(call: &mut Call, mut groups: Vec<Series>, step_nanos: Option<u64>, (limit, count): (usize, u64)) {
    let count = Some(count.max(groups.len() as u64));
    groups.sort_by(|one, other| other.peak().total_cmp(&one.peak()));
    groups.truncate(limit);
    let mut shared = groups.first().filter(|_| groups.len() > 1).map(|first| first.metric.clone()).unwrap_or_default();
    shared.retain(|name, value| groups.iter().all(|group| group.metric.get(name) == Some(&*value)));
    if !shared.is_empty() {
        call.fact("labels of all groups below", pairs(&shared));
    }
    let own = |group: &Series| pairs(group.metric.iter().filter(|(name, _)| !shared.contains_key(*name)));
    let Some(step) = step_nanos else {
        let rows = groups.iter().map(|group| format!("{} {}", group.peak(), own(group)).trim_end().to_owned());
        return call.list(List::new("groups, highest first", rows).of(count));
    };
    let (start, mut steps) = (call.range.start, BTreeMap::<u64, String>::new());
    for (at, group) in groups.iter().enumerate() {
        for (seconds, value) in group.points() {
            let ended = ((seconds * 1e9 - start.as_nanos() as f64) / step as f64).round() as u64;
            *steps.entry(ended.saturating_sub(1)).or_default() += &format!(" g{}={value}", at + 1);
        }
    }
    let names =
        groups.iter().enumerate().map(|(at, group)| format!("g{} {}", at + 1, own(group)).trim_end().to_owned());
    call.list(List::new("groups", names).of(count));
    let rows = steps.iter().map(|(at, values)| time(start.saturating_add(Duration::from_nanos(at * step))) + values);
    call.list(List::new("values in the step from each time; steps and groups without lines are absent", rows));
}

/// Returns the stage that keeps only the lines of these groups.
fn only(groups: &[Series]) -> String {
    let test = |(name, value): (&String, &String)| {
        Matcher { name: name.clone(), op: MatchOp::Equal, value: value.clone() }.to_string()
    };
    let groups = groups.iter().filter(|group| !group.metric.is_empty());
    let tests =
        Vec::from_iter(groups.map(|it| format!("({})", Vec::from_iter(it.metric.iter().map(test)).join(" and "))));
    if tests.is_empty() { String::new() } else { format!(" | {}", tests.join(" or ")) }
}

/// Returns the field for a name that words also accept.
fn known_as(key: &str) -> &str {
    match key {
        "level" => DETECTED_LEVEL,
        "service" => "service_name",
        _ => key,
    }
}

/// Returns the word for a variant in the arguments.
fn word(variant: impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

/// The default number of groups, and the maximum with steps.
const LIMIT: usize = 10;
/// Maximum fields that form the groups, as on the page.
const BY_MAX: usize = 4;
const LACKING: &str =
    "no matching line has all fields of by and of, with a value in this unit; the tool fields lists names and types";
