//! Rules with a question: each row of its table is an alert, or has a sample for each of its numbers.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_analysis::question::Question;
use logmesh_analysis::words::{all_streams, field_label, is_meant_as_logql};
use logmesh_api::alerts::groups::RuleSpec;
use logmesh_api::question::{Column, ColumnType, Table, cell_number, cell_text};
use logmesh_logql::{Expr, LogExpr, MetricExpr, RangeAggregation, RangeOp, RegexAllowance};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{Asking, QueryError, QueryService, Scope};
use logmesh_template::units::Nanoseconds;
use serde_json::Value;

use super::compile::{Checked, flaw, in_query, written_duration};
use super::source::{CONDITION, SUMMARY, Test, test_of, within};
use crate::alert::{Observation, Observed, Pairs};
use crate::state::ALERTS_MAX;

/// The question of a rule.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) question: Question,
    text: String,
    within: Option<LogExpr>,
    window: Duration,
    above: Option<f64>,
    below: Option<f64>,
    is_alert: bool,
    /// The columns in which a missing row stands for 0.
    totals: Vec<String>,
}

impl Asked {
    /// Reads the question of a rule, if it has one. Also returns a query that reads at least the same streams and times, from
    /// which teams, deletions and late lines are judged. That query is never evaluated.
    pub(super) fn of(
        spec: &mut RuleSpec,
        interval: Duration,
        regexes: &mut RegexAllowance,
    ) -> Checked<Option<(Self, Expr)>> {
        let (source, is_alert) = (&spec.source, spec.alert.is_some());
        let Some(text) = source.question.clone() else { return Ok(None) };
        let given = source.texts().into_iter().filter_map(|(name, text)| text.and(Some(name)));
        let others = [source.skip_empty.then_some("skip_empty"), spec.annotations.get(CONDITION).and(Some(CONDITION))];
        if let Some(name) = given.chain(others.into_iter().flatten()).find(|name| !FIELDS.contains(name)) {
            return Err(flaw(
                &[name],
                "a rule with a question cannot have it; write stages, as in | stats count() by host",
            ));
        }
        let question = Question::read(&text).map_err(|mistake| flaw(&["question"], mistake.to_string()))?;
        let (above, below) =
            match source.above.as_ref().or(source.below.as_ref()).map(|_| test_of(source)).transpose()? {
                Some(Test::Above(limit)) => (Some(limit), None),
                Some(Test::Below(limit)) => (None, Some(limit)),
                Some(Test::Condition(_)) | None => (None, None),
            };
        let window = source.window.as_deref().map_or(Ok(if is_alert { WINDOW } else { interval }), written_duration);
        let window = window.and_then(|it| if it.is_zero() { Err("it cannot be 0".to_owned()) } else { Ok(it) });
        let (window, mut log) = (window.map_err(|why| flaw(&["window"], why))?, within(source, regexes)?);
        let (within, search) = (source.within.as_ref().map(|_| log.clone()), question.search());
        if is_meant_as_logql(search)
            && let Expr::Log(own) = regexes.parse(search).map_err(|error| in_query("question", search, error))?
        {
            log.selector.matchers.extend(own.selector.matchers);
            log.stages.extend(own.stages);
        }
        spec.lines.get_or_insert_with(|| log.to_string());
        let comment =
            |(name, text): (_, Option<&String>)| Some(format!("# {name}: {}\n", text?.replace(['\n', '\r'], " ")));
        spec.expr =
            format!("{NO_LOGQL}\n{}vector(0) < 0", String::from_iter(source.texts().into_iter().filter_map(comment)));
        let range = RangeAggregation {
            op: RangeOp::CountOverTime,
            parameter: None,
            log: if question.has_subquery() { within.clone().unwrap_or_else(all_streams) } else { log },
            unwrap: None,
            range: Nanoseconds(window.as_nanos().try_into().unwrap_or(i64::MAX)),
            offset: Nanoseconds(0),
            grouping: None,
        };
        let totals = if above.or(below).is_none() { question.totals() } else { Vec::new() };
        let asked = Self { question, text, within, window, above, below, is_alert, totals };
        Ok(Some((asked, Expr::Metric(MetricExpr::Range(Box::new(range))))))
    }

    /// Asks the question for the window that ends with `at`.
    pub(super) async fn observe(
        &self,
        queries: &QueryService,
        scope: &Scope,
        at: Timestamp,
    ) -> Result<Observation, QueryError> {
        let asking = Asking { has_links: self.is_alert, ..self.asking(&self.text, at) };
        let (table, completeness) = queries.ask(scope, &asking).await?;
        let series = self.series_of(&table).map_err(QueryError::Invalid)?;
        Ok(Observation {
            series,
            completeness,
            reports_absence: self.below.is_some() || self.question.reports_absence(),
        })
    }

    /// Returns the search for the lines of an alert with these annotations.
    pub(crate) fn lines(&self, annotations: &Pairs, at: Timestamp) -> Asking {
        self.asking(annotations.get(LINES).map_or(self.question.search(), String::as_str), at)
    }

    /// Returns whether a sample without the series with these labels stands for 0.
    pub(super) fn adds_up(&self, labels: &Pairs) -> bool {
        self.totals.iter().any(|total| labels.get(COLUMN).is_none_or(|column| column == total))
    }

    fn asking(&self, text: &str, at: Timestamp) -> Asking {
        let end = at.saturating_add(Duration::from_nanos(1));
        let asking = Asking::new(text, TimeRange { start: end.saturating_sub(self.window), end });
        // Unlike `is_cut`, a further row tells the limit from the stage `head`.
        Asking { within: self.within.clone(), rows_max: ALERTS_MAX + 1, is_lasting: true, ..asking }
    }

    fn series_of(&self, table: &Table) -> Result<Vec<Observed>, String> {
        if table.rows.len() > ALERTS_MAX {
            return Err(format!("the question has more than {ALERTS_MAX} rows; keep fewer with where or head"));
        }
        let names = Vec::from_iter(table.columns.iter().map(|column| label(&column.name)));
        if BTreeSet::from_iter(&names).len() < names.len() {
            return Err("the names of two columns differ only in signs; rename one with as".to_owned());
        }
        let has_several = table.columns.iter().filter(|column| !column.is_group).count() > 1;
        let (mut series, mut seen) = (Vec::new(), BTreeSet::new());
        for (at, row) in table.rows.iter().enumerate() {
            // A sample has its own time, so a bin is none of its labels.
            let cells = table.columns.iter().zip(&names).zip(row).map(|((column, name), cell)| (column, name, cell));
            let (texts, numbers): (Vec<_>, Vec<_>) = cells
                .filter(|(column, _, cell)| !cell.is_null() && (self.is_alert || column.step.is_none()))
                .partition(|(column, ..)| column.is_group || column.kind == ColumnType::Text);
            let labels = Pairs::from_iter(texts.into_iter().map(|(_, name, cell)| (name.clone(), cell_text(cell))));
            let is_first = |(column, _): &(&Column, _)| {
                !column.is_group && ![ColumnType::Text, ColumnType::Time].contains(&column.kind)
            };
            let value = table.columns.iter().zip(row).find(is_first).map_or(1.0, |(_, cell)| number(cell));
            if !(self.above.is_none_or(|limit| value > limit) && self.below.is_none_or(|limit| value < limit)) {
                continue;
            }
            match (self.is_alert, seen.insert(labels.clone())) {
                (true, true) => series.push(Observed { labels, value, annotations: annotations(table, at, &numbers) }),
                (true, false) => {}
                (false, true) => series.extend(numbers.into_iter().map(|(column, _, cell)| {
                    let own = has_several.then(|| (COLUMN.to_owned(), column.name.clone()));
                    let labels = labels.clone().into_iter().chain(own).collect();
                    Observed { labels, value: number(cell), annotations: Pairs::new() }
                })),
                (false, false) => {
                    return Err("several rows have the same labels; end with a stats without bin".to_owned());
                }
            }
        }
        Ok(series)
    }
}

/// Returns the numbers in the row of an alert, by the names that templates use.
pub(crate) fn values_of(series: &Observed) -> Vec<(&str, f64)> {
    series.annotations.iter().filter_map(|(name, text)| Some((name.strip_prefix(VALUE)?, text.parse().ok()?))).collect()
}

/// Returns the annotations of the row with this index, which has these `numbers`.
fn annotations(table: &Table, at: usize, numbers: &[(&Column, &String, &Value)]) -> Pairs {
    let shown =
        Vec::from_iter(numbers.iter().map(|(column, _, cell)| format!("{} is {}", column.name, column.show(cell))));
    let lines = table.links.get(at).map(|link| link.search.clone()).unwrap_or_default();
    let texts = [(SUMMARY, shown.join(", ")), ("notes", table.notes.join("; ")), (LINES, lines)];
    let texts = texts.into_iter().filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name.to_owned(), text));
    texts.chain(numbers.iter().map(|(_, name, cell)| (format!("{VALUE}{name}"), number(cell).to_string()))).collect()
}

/// Returns the label of a column, such as `p95_rt` for `p95(rt)`.
fn label(column: &str) -> String {
    field_label(column.trim_end_matches(['(', ')']))
}

/// Returns the number in a cell. A time gives its seconds since the epoch.
fn number(cell: &Value) -> f64 {
    let time = || Some(cell.as_str()?.parse::<jiff::Timestamp>().ok()?.as_duration().as_secs_f64());
    cell_number(cell).or_else(time).unwrap_or(f64::NAN)
}

/// The first line of the `expr` that Loki's clients get in place of a question.
pub(super) const NO_LOGQL: &str =
    "# This rule has a question of Logmesh, which only its page and its files can change:";
/// The label that tells the samples of one row apart.
pub(super) const COLUMN: &str = "logmesh_column";
/// The annotation with the search for the lines of a row.
const LINES: &str = "logmesh_search";
/// The prefix of the annotations with the numbers of a row.
const VALUE: &str = "logmesh_value_";
/// The fields of a source that a rule with a question can have.
const FIELDS: [&str; 5] = ["question", "within", "window", "above", "below"];
/// The default window of an alert.
const WINDOW: Duration = Duration::from_mins(5);
