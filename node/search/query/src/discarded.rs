//! Notices that rules have sampled or dropped lines of a query.
//!
//! The lines that a sample keeps have its rate, so a second count finds them. If a rule has kept none, only its conditions
//! can show that it concerns the query. Without such rules, a query does no further work.

use std::time::Duration;

use logmesh_logql::{self as logql, LabelFilter, LogExpr, MatchOp, Matcher, QueryParams, QueryResult, Stage};
use logmesh_protocol::query::{Completeness, Doubt};
use logmesh_protocol::record::SAMPLE_RATE;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::policies::PolicyTable;

use super::completeness::combine;
use super::discards::{Conditions, Discard};
use super::error::QueryError;
use super::passes::merged;
use super::service::QueryService;
use super::tenants::Scope;
use super::wire::Work;

/// The lines of a query.
pub(super) struct Lines {
    pub(super) logs: Vec<LogExpr>,
    pub(super) range: TimeRange,
    /// Whether the query returns some of them. It can then end early, and [`note_sampled_entries`] replaces the count.
    pub(super) are_listed: bool,
}

impl Lines {
    /// Returns the lines of a query that reads its whole range.
    pub(super) fn all(logs: Vec<LogExpr>, range: TimeRange) -> Self {
        Self { logs, range, are_listed: false }
    }

    /// Like [`Lines::all`], for a text. An invalid one has no lines.
    pub(super) fn of_text(query: &str, range: TimeRange) -> Self {
        Self::all(
            logql::parse(query).map(|expr| logmesh_analysis::needs::sources(expr, false)).unwrap_or_default(),
            range,
        )
    }

    /// Returns the lines that a plan reads with `logs`.
    pub(super) fn of_plan(logs: Vec<LogExpr>, part: &logql::Part) -> Self {
        Self { logs, range: part.range(), are_listed: !part.is_metric() }
    }
}

impl QueryService {
    /// Sets the function that finds the rules in the policies.
    pub fn with_rules(mut self, read: fn(&PolicyTable) -> Vec<Discard>) -> Self {
        self.discards.read = Some(read);
        self
    }

    /// Returns the doubts that rules cast on some lines. The caller must hold no permit, because this can need one.
    pub(super) async fn discarded(&self, scope: &Scope, lines: Lines) -> Result<Completeness, QueryError> {
        let (all, range) = (self.discards.of(&self.policies.table()), lines.range);
        let concerns = move |rule: &Discard, tenants: &[String]| {
            range.start < rule.period.end.saturating_add(AHEAD_MAX)
                && rule.tenant.as_ref().is_none_or(|tenant| tenants.contains(tenant))
        };
        if range.nanos() == 0 || !all.iter().any(|rule| concerns(rule, &scope.tenants)) {
            return Ok(Completeness::default());
        }
        let tenants = scope.tenants.clone();
        let work = move || judge(&Vec::from_iter(all.iter().filter(|rule| concerns(rule, &tenants))), lines);
        let (mut said, suspects) = self.run_blocking(work).await?;
        for log in suspects {
            if is_sampled(&said) {
                break;
            }
            match Box::pin(self.count_sampled(scope, log, range)).await {
                Ok(found) => combine(&mut said, found),
                Err(QueryError::Invalid(_) | QueryError::Exceeded(_)) => said.note_doubt(Doubt::Sampled, UNKNOWN),
                Err(error) => return Err(error),
            }
        }
        Ok(said)
    }

    /// Looks for kept lines of a sample. It counts them, because nodes cache counts but no lines.
    async fn count_sampled(
        &self,
        scope: &Scope,
        mut log: LogExpr,
        range: TimeRange,
    ) -> Result<Completeness, QueryError> {
        log.stages.truncate(log.stages.iter().rposition(Stage::is_filter).map_or(0, |last| last + 1));
        let has_rate = Matcher { name: SAMPLE_RATE.to_owned(), op: MatchOp::NotEqual, value: String::new() };
        let at = log.stages.iter().take_while(|stage| matches!(stage, Stage::LineFilter(_))).count();
        log.stages.insert(at, Stage::LabelFilter(LabelFilter::Text(has_rate)));
        let text = format!("sum(count_over_time({log} | drop __error__, __error_details__ [{}ns]))", range.nanos());
        let params = QueryParams::instant(range.end.saturating_sub(Duration::from_nanos(1)));
        let plan =
            logql::plan(&logql::parse(&text).map_err(QueryError::invalid)?, &params).map_err(QueryError::invalid)?;
        let results = self.scan(scope, Work::Part(plan.part().expect("a count reads records").clone())).await?;
        let count = merged(&plan, results.outcomes).and_then(|merge| merge.finish()).map_err(QueryError::invalid)?;
        let mut said = if results.completeness.complete { Completeness::default() } else { results.completeness };
        if matches!(count, QueryResult::Vector(sums) if !sums.is_empty()) {
            said.note_doubt(Doubt::Sampled, SAMPLED);
        }
        Ok(said)
    }
}

/// Returns the doubts that follow from the conditions of the rules, and the queries that a sample may concern.
fn judge(rules: &[&Discard], Lines { logs, range, are_listed }: Lines) -> (Completeness, Vec<LogExpr>) {
    let (mut said, mut suspects) = (Completeness::default(), Vec::new());
    for log in logs {
        // Such a query weighs or excludes the sample itself.
        let names_rate = log.to_string().contains(SAMPLE_RATE);
        let (query, mut is_suspect) = (Conditions::of(&log), false);
        for Discard { conditions, samples, period, .. } in rules.iter().filter(|rule| !(rule.samples && names_rate)) {
            let was_in_force = period.start < range.end && range.start < period.end;
            if was_in_force && conditions.as_ref().is_some_and(|rule| rule.aim_at(&query)) {
                let (doubt, sentence) = if *samples { (Doubt::Sampled, SAMPLED) } else { (Doubt::Dropped, DROPPED) };
                said.note_doubt(doubt, sentence);
            }
            is_suspect |= *samples && conditions.as_ref().is_none_or(|rule| !rule.exclude(&query));
        }
        suspects.extend((is_suspect && !are_listed).then_some(log));
    }
    (said, suspects)
}

/// Notes if a result lists a line that a sample has kept.
pub(super) fn note_sampled_entries(result: &QueryResult, said: &mut Completeness) {
    let QueryResult::Streams(streams) = result else { return };
    let mut metadata = streams.iter().flat_map(|stream| &stream.entries).flat_map(|entry| &entry.metadata);
    if metadata.any(|(name, _)| name == SAMPLE_RATE) {
        said.note_doubt(Doubt::Sampled, SAMPLED);
    }
}

/// Tells whether an answer already says that lines were sampled.
pub(super) fn is_sampled(said: &Completeness) -> bool {
    said.notices.values().any(|doubt| *doubt == Doubt::Sampled)
}

const SAMPLED: &str = "a rule has sampled lines of this query, so counts are too low; logmesh_sample_rate says for how many each kept line stands";
const UNKNOWN: &str = "a rule may have sampled lines of this query; the search for them has exceeded a limit";
const DROPPED: &str = "a rule drops lines that this query asks for, or did so in its range; see `logmesh rules list`";
/// Maximum time after the removal of a rule in which its sample is looked for. Clocks and forwarders can lag.
const AHEAD_MAX: Duration = Duration::from_hours(24);
