//! The condition `difference`: a comparison finds fields in which the window differs from an earlier time, or from a
//! saved baseline.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_analysis::compare::{Choice, DriftOptions, Finding, LARGE, LineSet, Parameter, Repetition, Unmatched};
use logmesh_api::wording::describe;
use logmesh_logql::LogExpr;
use logmesh_protocol::query::{Claim, Completeness};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{Against, QueryError};

use super::counts::{Counted, Reader, Times, observed};
use super::options::{BASELINE, FIELDS, IGNORE, OFFSET, Options, SAVED, THRESHOLD, UNIT};
use crate::alert::{Observation, Observed, Pairs};

/// The settings of the condition.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Difference {
    counted: Counted,
    /// The length of the baseline.
    baseline: Duration,
    /// The time from the end of the baseline to the end of the window.
    offset: Duration,
    /// The name of a saved baseline, which replaces the earlier time.
    saved: Option<String>,
    threshold: f64,
    choice: Choice,
    /// Whether the rule names the fields to compare.
    has_fields: bool,
}

impl Difference {
    pub(super) fn new(counted: Counted, options: &mut Options<'_>) -> Result<Self, String> {
        if counted.by.len() > 1 || counted.by.iter().any(|name| name == "field") {
            return Err("the condition difference can have one label in `by`, other than `field`".to_owned());
        }
        let saved = options.text(SAVED).map(str::to_owned);
        if saved.is_some() && options.text(OFFSET).or(options.text(BASELINE)).is_some() {
            return Err(format!("{SAVED} replaces {OFFSET} and {BASELINE}; remove these"));
        }
        let (offset, window) = (options.duration(OFFSET)?, counted.window);
        let unit = options.text(UNIT);
        // A longer time has more of the units that are rarely active.
        let usual = if offset.is_some() || unit.is_some() { window } else { window.max(Duration::from_hours(1)) };
        let (baseline, offset) = (options.duration(BASELINE)?.unwrap_or(usual), offset.unwrap_or(window));
        if offset < window {
            return Err(format!("{OFFSET} must be at least the window of the expression"));
        }
        if baseline.is_zero() {
            return Err(format!("{BASELINE} must not be zero"));
        }
        let threshold = options.text(THRESHOLD).map_or(Some(LARGE), |text| text.parse().ok());
        let threshold = threshold.filter(|number| (0.0..f64::INFINITY).contains(number));
        let threshold = threshold.ok_or_else(|| format!("{THRESHOLD} must be a number from 0 up, such as {LARGE}"))?;
        let [fields, ignored] = [FIELDS, IGNORE].map(|name| options.text(name).unwrap_or_default());
        let (choice, has_fields) = (Choice::new(fields, ignored).with_unit(unit), !fields.is_empty());
        Ok(Self { counted, baseline, offset, saved, threshold, choice, has_fields })
    }

    /// Returns the fields that differ. The value of each is its score.
    pub(super) async fn observe(&self, reader: Reader<'_>, times: Times) -> Result<Vec<Observation>, QueryError> {
        let mut observations = Vec::new();
        for at in times.iter() {
            let (series, completeness) = self.compare(reader, at).await?;
            // The records of a missing node change all shares.
            observations.push(Observation { series, completeness, reports_absence: true });
        }
        Ok(observations)
    }

    /// Returns the query for the lines of an alert, and the length of the window.
    pub(super) fn lines(&self, labels: &Pairs) -> (LogExpr, Duration) {
        let is_of_group = self.counted.by.iter().any(|name| labels.contains_key(name));
        (if is_of_group { self.counted.lines(labels) } else { self.counted.log.clone() }, self.counted.window)
    }

    async fn compare(&self, reader: Reader<'_>, at: Timestamp) -> Result<(Vec<Observed>, Completeness), QueryError> {
        let (Reader { queries, scope }, threshold) = (reader, self.threshold);
        let selection = self.set(reader, at, self.counted.window).await?;
        let baseline = match &self.saved {
            Some(name) => queries.baseline(scope, name).map(|(about, profile)| Against::Saved(about.query, profile))?,
            None => Against::Lines(self.set(reader, at.saturating_sub(self.offset), self.baseline).await?),
        };
        let each = self.counted.by.first().cloned();
        let baseline = match baseline {
            Against::Lines(earlier) if each.is_none() && !self.has_fields => {
                let report = queries.compare(scope, [selection, earlier], threshold, self.choice.clone());
                let (mut report, completeness) = report.await?.into_parts();
                // This rule names no fields, so keys with one name must not stop it.
                report.unmatched.retain(|name| name.parameter != Parameter::Query);
                let all = with_advice(series(&report.findings, &Pairs::new()), report.repetition.as_ref(), UNIT);
                return Ok((with_unmatched(all, &report.unmatched)?, completeness));
            }
            Against::Lines(_) | Against::Saved(..) => baseline,
        };
        let options = DriftOptions { threshold, choice: self.choice.clone(), each };
        let (drift, completeness) = queries.drift(scope, (selection, baseline), options).await?;
        let label = |value: &String| Pairs::from_iter(drift.each.iter().map(|each| (each.clone(), value.clone())));
        let mut of_groups: Vec<_> =
            drift.groups.iter().flat_map(|it| series(&it.findings, &label(&it.value))).collect();
        of_groups.sort_by(|one, other| other.value.total_cmp(&one.value));
        of_groups.truncate(GROUP_ALERTS_MAX);
        let all = [series(&drift.report.findings, &Pairs::new()), of_groups].concat();
        let option = if self.saved.is_some() { "--unit of the baseline" } else { UNIT };
        let all = with_advice(all, drift.report.repetition.as_ref(), option);
        // The lines of a missing node may have the field.
        let unmatched = if completeness.supports(Claim::Settled) { &drift.report.unmatched[..] } else { &[] };
        Ok((with_unmatched(all, unmatched)?, completeness))
    }

    /// Returns the lines of a period, or of its end if the streams have too many. Tallies give their number.
    async fn set(&self, reader: Reader<'_>, end: Timestamp, length: Duration) -> Result<LineSet, QueryError> {
        let mut streams = self.counted.clone();
        streams.log.stages.clear();
        streams.by.clear();
        let (counts, _) = reader.count(&streams, length, Times::once(end)).await?;
        let lines: f64 = counts.iter().flatten().map(|(_, lines)| lines).sum();
        let length = length.div_f64((lines / LINES_MAX).max(1.0));
        Ok(LineSet { query: self.counted.log.to_string(), range: TimeRange { start: end.saturating_sub(length), end } })
    }
}

/// Returns one series for each field, with the label of its group. The findings on the same lines count, too, because chance
/// decides which of them leads.
fn series(findings: &[Finding], group: &Pairs) -> Vec<Observed> {
    let mut by_field: BTreeMap<&str, &Finding> = BTreeMap::new();
    for finding in findings.iter().flat_map(|finding| [finding].into_iter().chain(&finding.with)) {
        if by_field.len() < FIELDS_MAX {
            by_field.entry(&finding.field).or_insert(finding);
        }
    }
    let series = by_field.into_iter().map(|(field, finding)| {
        let labels = group.clone().into_iter().chain([("field".to_owned(), field.to_owned())]).collect();
        let place: String = group.iter().map(|(name, value)| format!("for {name}={value:?}, ")).collect();
        observed(labels, finding.score, place + &describe(finding))
    });
    series.collect()
}

/// Adds the warning about an id that repeats to each alert.
fn with_advice(mut series: Vec<Observed>, repetition: Option<&Repetition>, option: &str) -> Vec<Observed> {
    let Some(advice) = repetition.map(|repetition| repetition.advice(option)) else { return series };
    for alert in &mut series {
        *alert.annotations.entry("summary".to_owned()).or_default() += &format!(" ({advice})");
    }
    series
}

/// Tells of the names in a rule that select nothing. A rule that watches less than it says must not look healthy, so it fails
/// unless it has alerts to tell it. A field that is rare may be ignored, which concerns only the alert of a similar field.
fn with_unmatched(mut series: Vec<Observed>, unmatched: &[Unmatched]) -> Result<Vec<Observed>, QueryError> {
    for Unmatched { parameter, name, nearest, summary } in unmatched {
        let (place, field) = match parameter {
            Parameter::Fields => (FIELDS, None),
            Parameter::Each | Parameter::By | Parameter::Of => ("by", None),
            Parameter::Query => ("expr", None),
            Parameter::Unit => (UNIT, None),
            Parameter::Ignore => (IGNORE, nearest.as_ref().or(Some(name))),
            Parameter::Saved => (SAVED, Some(name)),
        };
        if series.is_empty() && field.is_none() {
            return Err(QueryError::Invalid(format!("{place}: {summary}")));
        }
        for alert in series.iter_mut().filter(|alert| field.is_none() || alert.labels.get("field") == field) {
            *alert.annotations.entry("summary".to_owned()).or_default() += &format!(" ({place}: {summary})");
        }
    }
    Ok(series)
}

/// Maximum lines of the selected streams in each of the two periods. A period with more is shortened at its start.
const LINES_MAX: f64 = 500_000.0;
/// Maximum alerts. The smallest differences are left out.
const FIELDS_MAX: usize = 20;
/// Maximum further alerts about groups. The smallest differences are left out.
const GROUP_ALERTS_MAX: usize = 50;
