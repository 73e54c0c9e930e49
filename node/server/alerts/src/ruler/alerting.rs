//! Evaluates the alerting rules of a group at one time, and passes their alerts on.

use std::sync::Arc;
use std::time::Duration;

use logmesh_logql::{QueryParams, parse_request};
use logmesh_protocol::time::Timestamp;
use logmesh_settings::config::AlertSettings;
use tokio::time::{Instant, timeout_at};

use super::evaluation::{Evaluation, Failure, between, concurrently};
use super::memory::RuleMemory;
use super::{blocking, lines};
use crate::alert::Observation;
use crate::rule::{Group, series_of};
use crate::state::{Answers, Change, Context, RuleState, StepError, Usage};

/// Everything that a step needs, in a form that can move to another thread.
struct Input {
    group: Arc<Group>,
    index: usize,
    at: Timestamp,
    observation: Observation,
    answers: Answers,
    settings: AlertSettings,
    usage: Arc<Usage>,
}

/// Returns false if the time must be evaluated again.
pub(super) async fn evaluate(turn: &Evaluation<'_>, at: Timestamp, rules: &mut [RuleMemory]) -> bool {
    let rules = rules.iter_mut().enumerate().filter(|(_, memory)| memory.is_alert);
    let usage = &Arc::default();
    let evaluations: Vec<_> = rules.map(|(index, memory)| evaluate_rule(turn, (index, at), usage, memory)).collect();
    concurrently(evaluations).await.into_iter().all(|is_done| is_done)
}

async fn evaluate_rule(
    turn: &Evaluation<'_>,
    (index, at): (usize, Timestamp),
    usage: &Arc<Usage>,
    memory: &mut RuleMemory,
) -> bool {
    let (began, query_at) = (Instant::now(), turn.time_of_query(index, at));
    // While a node stays away, waiting would only delay every alert.
    let may_wait = memory.alerts.incomplete_since.is_none();
    let observed = turn.observe(index, query_at, may_wait).await;
    let quoted = |observation| turn.quoted(index, query_at, observation);
    let (by_alerts, by_error) = (observed.as_ref().ok().and_then(|it| quoted(Some(it))), quoted(None));
    let outcome = match observed {
        Ok(observation) => step(turn, (index, at), usage.clone(), observation, &mut memory.alerts)
            .await
            .map_err(|error| error.to_string()),
        Err(Failure::Postponed) => return false,
        Err(Failure::Passing(error) | Failure::Lasting(error)) => Err(error),
    };
    memory.finish(at, began.elapsed().as_secs_f32(), outcome.as_ref().err().map(String::as_str));
    memory.quoted = by_error.filter(|_| outcome.is_err());
    if let Ok(mut changes) = outcome {
        memory.alerts.note_quoted(&mut changes, by_alerts.as_ref());
        turn.ruler.parts.history.record(&turn.loaded.stored, &memory.name, at, changes);
        lines::attach(turn, index, query_at, &mut memory.alerts).await;
    }
    if turn.ruler.masks().version(&turn.loaded.stored.tenant) != turn.deletions {
        memory.alerts.forget_lines();
    }
    // Alertmanager resolves alerts that are not repeated. A failed query is no reason for that, within the same limit as
    // an incomplete answer.
    let alerts = memory.alerts.to_send();
    let is_bridged = |since| !alerts.is_empty() && between(since, at) < turn.ruler.parts.settings.gap_max;
    if memory.error.as_ref().is_none_or(|(_, since)| is_bridged(*since)) {
        turn.ruler.notify(turn.loaded, memory, at, alerts);
    }
    true
}

async fn step(
    turn: &Evaluation<'_>,
    (index, at): (usize, Timestamp),
    usage: Arc<Usage>,
    observation: Observation,
    state: &mut RuleState,
) -> Result<Vec<Change>, StepError> {
    let settings = turn.ruler.parts.settings.clone();
    let mut input =
        Input { group: turn.group.clone(), index, at, observation, answers: Answers::default(), settings, usage };
    if input.observation.series.is_empty() {
        return input.step(state);
    }
    if turn.group.rules[index].may_query() {
        input = answer_templates(turn, input).await;
    }
    // Templates can take milliseconds for each alert.
    let mut moved = std::mem::take(state);
    let changes;
    (changes, *state) = blocking(move || (input.step(&mut moved), moved)).await;
    changes
}

/// Runs the queries that the templates of a rule make.
async fn answer_templates(turn: &Evaluation<'_>, mut input: Input) -> Input {
    let (deadline, params) =
        (Instant::now() + QUERIES_TIME_MAX, QueryParams::instant(turn.time_of_query(input.index, input.at)));
    for _ in 0..ROUNDS_MAX {
        let wanted;
        (wanted, input) = blocking(move || (input.wanted(), input)).await;
        if wanted.is_empty() {
            break;
        }
        for text in wanted {
            let answer = async {
                let late = |_| format!("the queries of templates took longer than {QUERIES_TIME_MAX:?}");
                let query = text.clone();
                let expr = timeout_at(deadline, blocking(move || parse_request(&query))).await.map_err(late)?;
                let expr = expr.map_err(|error| error.to_string())?;
                let result = timeout_at(deadline, turn.query(&expr, &params)).await.map_err(late)?;
                result.map(series_of).map_err(|error| error.to_string())
            };
            let answer = answer.await;
            input.answers.insert(text, answer);
        }
    }
    input
}

impl Input {
    fn step(&self, state: &mut RuleState) -> Result<Vec<Change>, StepError> {
        state.step(&self.group.rules[self.index], &self.observation, &self.context())
    }

    fn wanted(&self) -> std::collections::BTreeSet<String> {
        Answers::wanted(&self.group.rules[self.index], &self.observation, &self.context())
    }

    fn context(&self) -> Context<'_> {
        Context {
            at: self.at,
            limit: self.group.limit,
            gap_max: self.settings.gap_max,
            external_url: &self.settings.external_url,
            answers: &self.answers,
            usage: &self.usage,
        }
    }
}

/// Maximum queries that a template makes one after the other.
const ROUNDS_MAX: usize = 10;
/// Maximum time by which the queries of templates delay the alerts of a rule.
const QUERIES_TIME_MAX: Duration = Duration::from_secs(10);
