//! The condition `quality`: a metric of a model misses a bound, or is worse than that of another version.

use std::time::Duration;

use logmesh_experiment::Verdict;
use logmesh_experiment::quality::{Check, Question};
use logmesh_logql::{LogExpr, parse_duration};
use logmesh_protocol::query::{Claim, Completeness};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{Predictions, QueryError};

use super::counts::{Counted, Reader, Times, observed};
use super::options::Options;
use crate::alert::{Observation, Observed, Pairs};

/// The settings of the condition.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Quality {
    /// The predictions, and the length of their range.
    counted: Counted,
    question: Box<Question>,
}

impl Quality {
    pub(super) fn new(counted: Counted, options: &mut Options<'_>) -> Result<Self, String> {
        if !counted.by.is_empty() {
            return Err("the condition quality takes no `by`; use logmesh_version and logmesh_by".to_owned());
        }
        let question =
            Question::parse(|name| options.text(&format!("logmesh_{name}")), |text| parse_duration(text).ok());
        let question = Box::new(question.map_err(|(name, why)| format!("logmesh_{name} {why}"))?);
        if !question.has_requirements() {
            return Err("the condition quality needs logmesh_min, logmesh_max or logmesh_tolerance".to_owned());
        }
        Ok(Self { counted, question })
    }

    /// Returns the requirements that fail. The value of each is its metric, or the difference from the other version.
    pub(super) async fn observe(&self, reader: Reader<'_>, times: Times) -> Result<Vec<Observation>, QueryError> {
        let mut observations = Vec::new();
        for at in times.iter() {
            observations.push(self.judge(reader, at).await?);
        }
        Ok(observations)
    }

    /// Returns the query for the predictions, and the time since the first.
    pub(super) fn lines(&self) -> (LogExpr, Duration) {
        (self.counted.log.clone(), self.counted.window.saturating_add(self.question.wait))
    }

    /// A rule without alerts looks normal, so it fails unless all requirements look met.
    async fn judge(&self, Reader { queries, scope }: Reader<'_>, at: Timestamp) -> Result<Observation, QueryError> {
        let end = at.saturating_sub(self.question.wait);
        let range = TimeRange { start: end.saturating_sub(self.counted.window), end };
        let (report, completeness) = queries
            .quality(
                scope,
                &self.question,
                Predictions { log: &self.counted.log, range, gaps: Completeness::default() },
                at,
            )
            .await?
            .into_parts();
        let failed = report.checks.iter().filter(|check| check.verdict == Verdict::Fail);
        let series = Vec::from_iter(failed.take(ALERTS_MAX).map(alert));
        if series.is_empty() {
            logmesh_query::require(&completeness, Claim::Settled)?;
            if let Some(objection) = completeness.objections(Claim::Representative).first() {
                return Err(QueryError::Invalid(format!("No verdict: {objection}.")));
            }
            match report.checks.iter().find(|check| !check.looks_met) {
                Some(check) => return Err(QueryError::Invalid(format!("No verdict: {}.", check.text))),
                None if report.checks.is_empty() => return Err(QueryError::Invalid(report.summary)),
                None => {}
            }
        }
        // The records of a missing node change all metrics.
        Ok(Observation { series, completeness, reports_absence: true })
    }
}

fn alert(check: &Check) -> Observed {
    let Check { version, group, metric, requirement, .. } = check.clone();
    let labels =
        [("version", version), ("group", group.unwrap_or_default()), ("metric", metric), ("requirement", requirement)];
    let labels =
        labels.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value));
    observed(Pairs::from_iter(labels), check.estimate.map_or(0.0, |estimate| estimate.value), check.text.clone())
}

/// Maximum alerts. Those of the last versions and groups are left out.
const ALERTS_MAX: usize = 50;
