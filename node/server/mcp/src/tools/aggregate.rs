//! `aggregate`: answers a question, or counts and measures groups of lines, for the whole range or in steps.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_analysis::question::{self, is_question};
use logmesh_analysis::words::{TEXT_BYTES_MAX, is_meant_as_logql, quote};
use logmesh_api::question::{Column, QUESTION_PATH, Table, cell_number, cell_text};
use logmesh_base::time::Timestamp;
use logmesh_logql::{Expr, parse_request};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::Tool;
use crate::answer::{Failure, List, ROWS_MAX};
use crate::call::{Call, SECOND_NANOS, Selection, read_duration, read_time, within};
use crate::lines::Labels;
use crate::text::{name, pairs, sentence, time};
use crate::why::explain;

/// Answers a question with an exact table. Without one, counts lines or measures a field for the groups with the highest
/// values, and with step does so over time. The query can also be a metric query in LogQL, which replaces by, measure and of.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Aggregate {
    /// A search with stages, which replaces by, measure, of and step. Example: service:nginx | stats count() as n, p95(took) as slow,
    /// share(status:5xx) as errors by route(path) as route | where n:>10 | sort -errors | head 10. More measures: count_if(WORDS),
    /// count_distinct, sum, avg, min, max, first, last. Group by time with bin(5m). More stages: table a, b; eval x = a - b;
    /// extract "user <name> left"; unroll ARRAY; lookup TABLE by FIELD. Subquery: id:in(status:500 | table id).
    question: String,
    #[serde(flatten)]
    selection: Selection,
    /// Up to 4 labels or fields whose values form the groups, such as service_name, level or status.
    by: Vec<String>,
    /// Default: count. The others need of.
    measure: Measure,
    /// The field to measure. Durations give seconds, and sizes give bytes.
    of: String,
    /// Not needed, because each value is read with its own unit.
    #[serde(rename = "unit")]
    #[schemars(extend("enum" = ["number", "duration", "bytes"], "default" = "number"))]
    _unit: String,
    /// Length of a step, such as 5m. There can be 200 steps.
    step: String,
    /// Maximum groups, up to 200, or 10 with step. Default: 10, and 200 rows of a question.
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

/// A group with its value in the step from each time.
struct Group {
    labels: Labels,
    values: Vec<(Timestamp, f64)>,
}

/// A series of a metric query.
#[derive(Deserialize)]
struct Series {
    metric: Labels,
    value: Option<(f64, String)>,
    #[serde(default)]
    values: Vec<(f64, String)>,
}

impl Tool for Aggregate {
    async fn run(mut self, call: &mut Call) -> Result<(), Failure> {
        if self.question.is_empty() && is_question(&self.selection.query) {
            self.question = std::mem::take(&mut self.selection.query);
        }
        let typed = &self.selection.query;
        let is_metric = is_meant_as_logql(typed) && matches!(parse_request(typed), Ok(Expr::Metric(_)));
        self.check(is_metric)?;
        call.during(&self.selection.period)?;
        if !self.question.is_empty() {
            return self.answer(call).await;
        }
        let limit = within("limit", self.limit, LIMIT, 1..=if self.step.is_empty() { ROWS_MAX } else { LIMIT })?;
        let step = self.step_nanos(call)?;
        let (groups, count) =
            if is_metric { (evaluate(call, typed, step).await?, 0) } else { self.measure(call, step, limit).await? };
        show(call, groups, step.is_some(), (limit, count));
        Ok(())
    }
}

impl Aggregate {
    fn check(&self, is_metric: bool) -> Result<(), Failure> {
        let has_keys = !self.by.is_empty() || !self.of.is_empty();
        let why = match (self.measure, self.of.is_empty()) {
            _ if is_metric && has_keys => "a metric query needs neither by nor of".to_owned(),
            _ if !self.question.is_empty() && (is_metric || has_keys || !self.step.is_empty()) => {
                "a question replaces by, of, step and a metric query; write them as a stage stats".to_owned()
            }
            _ if self.by.len() > BY_MAX => format!("by can have at most {BY_MAX} fields"),
            _ if self.by.iter().any(|key| key.trim().is_empty()) => "by has an empty name".to_owned(),
            (Measure::Count, false) => "of needs a measure other than count".to_owned(),
            (Measure::Count, true) | (_, false) => return Ok(()),
            (_, true) => "this measure needs a field in of".to_owned(),
        };
        Err(Failure(why))
    }

    fn step_nanos(&self, call: &Call) -> Result<Option<u64>, Failure> {
        if self.step.is_empty() {
            return Ok(None);
        }
        let (nanos, step) = (call.range.nanos(), read_duration("step", &self.step)?.as_nanos());
        let least = nanos.div_ceil(ROWS_MAX as u64 * SECOND_NANOS);
        let step = u64::try_from(step).ok().filter(|step| (least * SECOND_NANOS..=nanos).contains(step));
        step.map(Some).ok_or_else(|| Failure(format!("step must be from {least}s to the length of the range")))
    }

    /// Adds the table of the question.
    async fn answer(&self, call: &mut Call) -> Result<(), Failure> {
        let (typed, limit) = (&self.selection.query, within("limit", self.limit, ROWS_MAX, 1..=ROWS_MAX)?);
        let lines = if typed.is_empty() { String::new() } else { call.translate(typed).await?.to_string() };
        call.link("/", &[("query", &lines), ("question", &self.question)]);
        call.fact("question", sentence(&self.question));
        let Table { columns, rows, is_cut, .. } = ask(call, &lines, &self.question, limit).await?;
        let head = columns.iter().map(|Column { name: own, kind, .. }| format!("{} {}", name(own), name(kind.word())));
        call.list(List::new("columns with their types; durations are seconds, and shares are from 0 to 1", head));
        if rows.is_empty() {
            call.fact("empty because", "no row is left; give the search alone to the tool search to learn why");
        }
        let cell = |cell: &Value| cell.as_str().map_or_else(|| cell.to_string(), sentence);
        let texts = rows.iter().map(|row| Vec::from_iter(row.iter().map(cell)).join(" "));
        call.list(List::new("rows", texts).of((!is_cut).then_some(rows.len() as u64)));
        Ok(())
    }

    /// Returns the groups with the highest values, and the number of all groups.
    async fn measure(&self, call: &mut Call, step: Option<u64>, limit: usize) -> Result<(Vec<Group>, u64), Failure> {
        let log = call.translate(&self.selection.query).await?;
        let (lines, (stats, value)) = (log.to_string(), self.stats(None));
        let ranked = format!("* | {stats} | sort -{value}");
        let shown = step.map_or(ranked.clone(), |_| format!("* | {}", self.stats(step).0));
        call.link("/", &[("query", &lines), ("question", &shown)]);
        call.fact("query", sentence(&lines));
        call.fact("question", sentence(&shown));
        let total = call.count(&log).await?;
        call.fact("matching lines", total);
        if total == 0 {
            explain(call, &self.selection.query, &log).await;
            return Ok((Vec::new(), 0));
        }
        let table = ask(call, &lines, &format!("{ranked} | head {limit}"), limit).await?;
        let (mut groups, mut count) = (Vec::from_iter(table.rows.iter().filter_map(|row| self.group(row))), 0);
        if groups.is_empty() {
            call.fact("empty because", "no matching line has a readable value in of; the tool fields lists the names");
        } else if table.is_cut {
            let all = ask(call, &lines, &format!("* | {stats} | stats count({value})"), 1).await?;
            count = all.rows.concat().first().and_then(Value::as_f64).unwrap_or(0.0) as u64;
        }
        if step.is_some() && !groups.is_empty() {
            let only = Some(self.only(&groups)).filter(|stages| table.is_cut && stages.len() < TEXT_BYTES_MAX);
            let question = format!("*{} | {}", only.unwrap_or_default(), self.stats(step).0);
            let steps = ask(call, &lines, &question, CELLS_MAX).await?;
            add_steps(call, &mut groups, steps)?;
        }
        Ok((groups, count))
    }

    /// Returns the stage for the arguments, and the name of its measure. The bin is the last group.
    fn stats(&self, step_nanos: Option<u64>) -> (String, String) {
        let function = match self.measure {
            Measure::Distinct => "count_distinct".to_owned(),
            Measure::Mean => "avg".to_owned(),
            other => format!("{other:?}").to_lowercase(),
        };
        let of = if self.of.is_empty() { String::new() } else { question::name(&self.of) };
        let mut value = "value".to_owned();
        while self.by.contains(&value) {
            value.push('_');
        }
        let bin = step_nanos.map(|nanos| format!("bin({}s)", nanos as f64 / 1e9));
        let by = Vec::from_iter(self.by.iter().map(|key| question::name(key)).chain(bin)).join(", ");
        (format!("stats {function}({of}) as {value}{}{by}", if by.is_empty() { "" } else { " by " }), value)
    }

    /// Returns the group of a row, unless it has no value.
    fn group(&self, row: &[Value]) -> Option<Group> {
        let labels = self.by.iter().cloned().zip(row.iter().map(cell_text)).collect();
        Some(Group { labels, values: vec![(Timestamp::default(), cell_number(row.last()?)?)] })
    }

    /// Returns stages that keep the lines of these groups, and perhaps of a few others. In a search, `service` and `level` would
    /// mean other fields than in `by`.
    fn only(&self, groups: &[Group]) -> String {
        let stages = |key: &String| {
            let test = |group: &Group| match group.labels.get(key).filter(|value| !value.is_empty()) {
                Some(value) => format!("logmesh_group:={}", quote(value)),
                None => "-logmesh_group:*".to_owned(),
            };
            let tests = Vec::from_iter(groups.iter().map(test)).join(" OR ");
            format!(" | eval logmesh_group = `{key}` | where {tests}")
        };
        self.by.iter().filter(|key| !key.contains('`')).map(stages).collect()
    }
}

/// Asks a question within the `lines` of a log query. Its notes become warnings.
async fn ask(call: &mut Call, lines: &str, question: &str, limit: usize) -> Result<Table, Failure> {
    let parameters = [("query", lines), ("question", question), ("limit", &limit.to_string())];
    let table: Table = call.read(QUESTION_PATH, &parameters, "").await?;
    call.warn(table.notes.clone());
    Ok(table)
}

/// Replaces the values of groups by those in a table with their columns, a bin and the measure.
fn add_steps(call: &mut Call, groups: &mut [Group], table: Table) -> Result<(), Failure> {
    if table.is_cut {
        call.lacks("there are too many groups for these steps; select fewer lines");
    }
    call.fact(
        "note",
        "steps are aligned to midnight in UTC, so the range can cover only a part of the first and last one",
    );
    groups.iter_mut().for_each(|group| group.values.clear());
    for row in &table.rows {
        let [cells @ .., bin, value] = &row[..] else { continue };
        let labels = Labels::from_iter(table.columns.iter().map(|it| it.name.clone()).zip(cells.iter().map(cell_text)));
        if let Some((group, value)) = groups.iter_mut().find(|group| group.labels == labels).zip(cell_number(value)) {
            group.values.push((read_time("a bin", &cell_text(bin))?, value));
        }
    }
    Ok(())
}

/// Evaluates a metric query at the end of the range, or of each step. Extends the range to a whole number of steps.
async fn evaluate(call: &mut Call, query: &str, step_nanos: Option<u64>) -> Result<Vec<Group>, Failure> {
    let (start, step) = (call.range.start, step_nanos.unwrap_or(call.range.nanos()));
    let after = |nanos: u64| start.saturating_add(Duration::from_nanos(nanos));
    call.range.end = after(call.range.nanos().div_ceil(step).saturating_mul(step));
    call.link("/", &[("query", query)]);
    call.fact("query", sentence(query));
    call.fact("note", "the query is evaluated at the end of the range or of each step, with its own windows");
    // A point includes its own nanosecond, but a range excludes its end.
    let [first, last] = [step, call.range.nanos()].map(|nanos| time(after(nanos - 1)));
    let range =
        [("query", query), ("start", &first), ("end", &last), ("step", &format!("{step}ns")), ("align", "false")];
    let series: Vec<Series> = match step_nanos {
        None => call.read("/loki/api/v1/query", &[("query", query), ("time", &last)], "/data/result").await?,
        Some(_) => call.read("/loki/api/v1/query_range", &range, "/data/result").await?,
    };
    if series.is_empty() {
        call.fact("empty because", "the query has no series; give its log query to search to learn why");
    }
    let point = |(seconds, value): (f64, String)| {
        let ended = ((seconds * 1e9 - start.as_nanos() as f64) / step as f64).round() as u64;
        (after(ended.saturating_sub(1) * step), value.parse().unwrap_or(f64::NAN))
    };
    let group =
        |it: Series| Group { labels: it.metric, values: it.value.into_iter().chain(it.values).map(point).collect() };
    Ok(series.into_iter().map(group).collect())
}

/// Adds the `limit` groups with the highest values, of `count` or more.
fn show(call: &mut Call, mut groups: Vec<Group>, has_steps: bool, (limit, count): (usize, u64)) {
    let count = Some(count.max(groups.len() as u64));
    let peak = |group: &Group| group.values.iter().map(|(_, value)| *value).fold(f64::NAN, f64::max);
    groups.sort_by(|one, other| peak(other).total_cmp(&peak(one)));
    groups.truncate(limit);
    let mut shared = groups.first().filter(|_| groups.len() > 1).map(|first| first.labels.clone()).unwrap_or_default();
    shared.retain(|name, value| groups.iter().all(|group| group.labels.get(name) == Some(&*value)));
    if !shared.is_empty() {
        call.fact("labels of all groups below", pairs(&shared));
    }
    let own = |group: &Group| pairs(group.labels.iter().filter(|(name, _)| !shared.contains_key(*name)));
    if !has_steps {
        let rows = groups.iter().map(|group| format!("{} {}", peak(group), own(group)).trim_end().to_owned());
        return call.list(List::new("groups, highest first", rows).of(count));
    }
    let mut steps = BTreeMap::<Timestamp, String>::new();
    for (at, group) in groups.iter().enumerate() {
        group
            .values
            .iter()
            .for_each(|(start, value)| *steps.entry(*start).or_default() += &format!(" g{}={value}", at + 1));
    }
    let names =
        groups.iter().enumerate().map(|(at, group)| format!("g{} {}", at + 1, own(group)).trim_end().to_owned());
    call.list(List::new("groups", names).of(count));
    let rows = steps.iter().map(|(start, values)| time(*start) + values);
    call.list(List::new("values in the step from each time; steps and groups without lines are absent", rows));
}

/// The default number of groups, and the maximum with steps.
const LIMIT: usize = 10;
/// Maximum fields that form the groups, as on the page.
const BY_MAX: usize = 4;
/// Maximum values that are read for all steps. With more, the answer is incomplete.
const CELLS_MAX: usize = 10_000;
