//! Finds out whether the selectors and fields of a saved query have matched a line lately, and remembers the answers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_analysis::needs::{Need, needs, sources};
use logmesh_api::matching::{MatchState, Matching};
use logmesh_api::wording::human_duration;
use logmesh_logql::{LogExpr, QueryParams, Stage, parse_request};
use logmesh_protocol::query::Claim;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::clock::Clock;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::completeness::require;
use super::error::QueryError;
use super::overview::StreamSet;
use super::service::QueryService;
use super::tenants::Scope;

/// A query to check.
#[derive(Clone)]
pub struct Watched {
    /// The streams that it may read.
    pub scope: Scope,
    /// A log query or a metric query.
    pub query: String,
    /// Whether a line must also have passed all its filters and have the labels of its `by`, as for an alert about silence.
    pub is_whole: bool,
}

impl QueryService {
    /// Checks the selectors and fields of a query. Fails only if it is invalid.
    pub async fn matching(&self, scope: &Scope, query: &str) -> Result<Matching, QueryError> {
        self.watch(&Watched { scope: scope.clone(), query: query.to_owned(), is_whole: false }).await
    }

    /// Like [`QueryService::matching`], with all options.
    pub async fn watch(&self, watched: &Watched) -> Result<Matching, QueryError> {
        let key = self.key_of(watched);
        if let Some(known) = self.answers.recent(&key, Duration::ZERO) {
            return Ok(known);
        }
        let (began, expr) = (Instant::now(), parse_request(&watched.query).map_err(QueryError::invalid)?);
        let window = self.limiter.readers(&watched.scope.tenants).range_within(WINDOW);
        let days = if window == WINDOW { format!("{DAYS} days") } else { human_duration(window) };
        let lack = timeout(CHECK_TIMEOUT, self.first_lack(watched, sources(expr, watched.is_whole), window)).await;
        let (state, message) = match lack {
            Ok(Ok(None)) => (MatchState::Matched, String::new()),
            Ok(Ok(Some(lack))) => (MatchState::Unmatched, format!("no line of the last {days} {lack}")),
            Ok(Err(QueryError::Incomplete(_))) => unknown("lines may be missing in the answer"),
            Ok(Err(error)) => unknown(&error.to_string()),
            Err(_) => unknown(&format!("the search takes more than {CHECK_TIMEOUT:?}")),
        };
        let pause = if state == MatchState::Matched { MATCHED_PAUSE } else { PAUSE.max(began.elapsed() * COST_FACTOR) };
        let matching = Matching { state, message: message.chars().take(MESSAGE_CHARACTERS_MAX).collect() };
        self.answers.keep(key, matching.clone(), pause);
        Ok(matching)
    }

    /// Returns the answers for a list without a long wait. A task continues with the queries that remain unknown.
    /// Answers are used for `patience` longer than usual.
    pub async fn watch_all(self: &Arc<Self>, all: &[Watched], patience: Duration) -> Vec<Matching> {
        let recent = |watched: &Watched, grace: Duration| self.answers.recent(&self.key_of(watched), patience + grace);
        let mut due = Vec::from_iter(all.iter().filter(|it| recent(it, Duration::ZERO).is_none()).cloned());
        due.sort_by_cached_key(|watched| recent(watched, GRACE).is_some());
        if !due.is_empty()
            && let Ok(turn) = self.answers.turn.clone().try_acquire_owned()
        {
            let (service, (done, ended), began) = (self.clone(), oneshot::channel::<()>(), Instant::now());
            tokio::spawn(async move {
                for watched in due.iter().take_while(|_| began.elapsed() < ROUND_MAX) {
                    _ = service.watch(watched).await;
                }
                drop((service, done));
                // A page that shows many rules must not keep the mesh busy.
                sleep(began.elapsed().saturating_sub(LIST_WAIT) * REST_FACTOR).await;
                drop(turn);
            });
            _ = timeout(LIST_WAIT, ended).await;
        }
        let (state, message) = unknown("the node has not searched yet");
        let waiting = Matching { state, message };
        all.iter().map(|watched| recent(watched, GRACE).unwrap_or_else(|| waiting.clone())).collect()
    }

    /// Has the selector of the scope, so that an answer never reaches a token that may read other streams. Has the deletions
    /// too, which can hide the only lines that have matched.
    fn key_of(&self, Watched { scope, query, is_whole }: &Watched) -> blake3::Hash {
        let masks = self.coordinator.local.deleted.borrow().masks.clone();
        let deletions = Vec::from_iter(scope.tenants.iter().map(|tenant| masks.version(tenant)));
        let parts = serde_json::json!([scope.tenants, scope.selector, query, is_whole, deletions]);
        blake3::hash(parts.to_string().as_bytes())
    }

    /// Returns the end of the sentence about the first need that no line meets.
    async fn first_lack(
        &self,
        Watched { scope, is_whole, .. }: &Watched,
        logs: Vec<LogExpr>,
        window: Duration,
    ) -> Result<Option<String>, QueryError> {
        let end = Clock::timestamp();
        let last = |length: Duration| TimeRange { start: end.saturating_sub(length.min(window)), end };
        for log in logs {
            let mut labels = BTreeSet::new();
            if log.stages.iter().any(|stage| matches!(stage, Stage::LabelFilter(_) | Stage::LabelsOrWords(..))) {
                let set = StreamSet { range: last(window), selectors: vec![log.selector.to_string()] };
                labels = self.labels(scope, set, None).await?.into_parts().0;
            }
            let whole = is_whole.then(|| Need { lack: format!("matches {log}"), query: log.clone() });
            for Need { query, lack } in needs(&log, &labels).into_iter().chain(whole) {
                // Most needs are met in the last hour, which is much cheaper to ask for.
                let is_recent = self.has_line(scope, &query, last(RECENT)).await == Ok(true);
                if !is_recent && !self.has_line(scope, &query, last(window)).await? {
                    return Ok(Some(lack));
                }
            }
        }
        Ok(None)
    }

    /// Fails if an answer without lines is incomplete.
    async fn has_line(&self, scope: &Scope, query: &LogExpr, range: TimeRange) -> Result<bool, QueryError> {
        let params = QueryParams { limit: 1, ..QueryParams::range(range.start, range.end, Duration::ZERO) };
        let (streams, completeness) = self.read_streams(scope, query.clone(), &params).await?;
        if streams.is_empty() { require(&completeness, Claim::Acknowledged).map(|()| false) } else { Ok(true) }
    }
}

fn unknown(reason: &str) -> (MatchState, String) {
    (MatchState::Unknown, format!("it is unknown whether the query has matched a line lately: {reason}"))
}

const DAYS: u64 = 7;
/// The time in which a line must have matched. Weekly jobs have one run in it.
const WINDOW: Duration = Duration::from_hours(DAYS * 24);
/// The part of the window that is searched first.
const RECENT: Duration = Duration::from_hours(1);
/// Maximum time for the check of a query.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that a list waits for its checks.
const LIST_WAIT: Duration = Duration::from_secs(1);
/// The time after which the task for a list begins no further check.
const ROUND_MAX: Duration = Duration::from_secs(10);
/// How many times longer than its work that task rests, after the time that its list has waited.
const REST_FACTOR: u32 = 2;
/// The time for which `matched` is not checked again.
const MATCHED_PAUSE: Duration = Duration::from_hours(1);
/// The minimum of this time for other answers.
const PAUSE: Duration = Duration::from_secs(5);
/// How many times longer than its check such an answer is kept.
const COST_FACTOR: u32 = 20;
/// The time for which a list shows an outdated answer while the next one is on its way.
const GRACE: Duration = Duration::from_mins(10);
/// Maximum length of a message, which quotes the query.
const MESSAGE_CHARACTERS_MAX: usize = 300;
