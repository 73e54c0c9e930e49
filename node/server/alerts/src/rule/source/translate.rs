//! Translates the words of rules with the logs and the saved fields that their group may read.

use std::time::Duration;

use logmesh_analysis::grafana::logs_of;
use logmesh_analysis::question::Question;
use logmesh_api::alerts::groups::{GroupSpec, RuleSpec, Source};
use logmesh_logql::{Expr, RegexAllowance, Stage};
use logmesh_protocol::level::{Feature, Level};
use logmesh_protocol::time::TimeRange;
use logmesh_query::{QueryError, QueryService, Scope, WordSearch};
use tokio::time::{Instant, timeout_at};

use super::{fields, within, words};
use crate::rule::Group;
use crate::rule::question::NO_LOGQL;

/// Completes a parsed group before it is saved or tested.
pub struct Translator<'a> {
    /// Runs the small queries that tell the readings of a word apart.
    pub queries: &'a QueryService,
    /// The streams of the group.
    pub scope: &'a Scope,
    /// The time whose lines decide about rare readings.
    pub range: TimeRange,
    /// The group before an edit. Unchanged words keep their translation, so that a new threshold counts the same lines.
    pub earlier: Option<&'a GroupSpec>,
}

impl Translator<'_> {
    /// Returns the group with the lasting translation of its words. Checks its sources and its team again.
    pub async fn translate(&self, group: Group) -> Result<Group, QueryError> {
        if let Err(off) = self.queries.coordinator.mesh.level().require(Feature::Wildcards)
            && group.rules.iter().any(|rule| has_wildcard(rule.expr.clone()))
        {
            return Err(QueryError::Invalid(off.to_string()));
        }
        check_questions(&group.spec, self.queries.coordinator.mesh.level()).map_err(QueryError::Invalid)?;
        if group.spec.team.is_none() && group.spec.rules.iter().all(|rule| rule.source.typed().is_none()) {
            return Ok(group);
        }
        let (mut spec, deadline) = (group.spec, Instant::now() + TIMEOUT);
        for rule in spec.rules.iter_mut().filter(|rule| rule.lines.is_none() || rule.source.question.is_some()) {
            let needed = rule.source.question.as_deref().and_then(|text| Question::read(text).ok()?.needed_words());
            let Some(text) = needed.as_deref().or(words(&rule.source)) else { continue };
            let lines = timeout_at(deadline, self.lines(&rule.source, text)).await;
            (rule.lines, rule.expr) = (Some(lines.map_err(|_| QueryError::TimedOut(TIMEOUT))??), String::new());
        }
        self.queries.run_blocking(|| Group::check(spec)).await?.map_err(QueryError::Invalid)
    }

    async fn lines(&self, source: &Source, text: &str) -> Result<String, QueryError> {
        let is_same = |RuleSpec { source: old, .. }: &&RuleSpec| {
            (&old.question, &old.search) == (&source.question, &source.search)
                && old.within == source.within
                && fields(old) == fields(source)
        };
        if let Some(lines) = self.earlier.and_then(|group| group.rules.iter().find(is_same)?.lines.clone()) {
            return Ok(lines);
        }
        let owned = source.clone();
        let log = self.queries.run_blocking(move || within(&owned, &mut RegexAllowance::default())).await?;
        let log = log.map_err(|flaw| QueryError::Invalid(flaw.message))?;
        let search = WordSearch::new(self.queries, self.scope, log, self.range).lasting().with_fields(fields(source));
        // After a gap, a lasting translation has the readings that the missing lines could need.
        Ok(search.translate(text).await?.0.query)
    }
}

/// Refuses the parts of a group that need questions while they are off, and the LogQL that stands for a question without it.
pub fn check_questions(group: &GroupSpec, level: Level) -> Result<(), String> {
    if let Some(rule) = group.rules.iter().find(|it| it.source.question.is_none() && it.expr.contains(NO_LOGQL)) {
        return Err(format!("rule {:?}: its expr only stands for a question; write the field question", rule.name()));
    }
    let templates = group.rules.iter().flat_map(|rule| rule.labels.values().chain(rule.annotations.values()));
    let has_values = |text: &String| text.contains("$values") && !text.replace(' ', "").contains("$values:=");
    if group.rules.iter().any(|it| it.source.question.is_some())
        || templates.chain(group.labels.values()).any(has_values)
    {
        level.require(Feature::Questions).map_err(|off| off.to_string())?;
    }
    Ok(())
}

fn has_wildcard(mut expr: Expr) -> bool {
    logs_of(&mut expr).iter().flat_map(|log| &log.stages).any(Stage::has_wildcard)
}

/// Maximum time for the words of a group. It ends before a command stops waiting.
const TIMEOUT: Duration = Duration::from_secs(50);
