//! Stores the events of the Kubernetes cluster. It is a duty, whose state passes an event only after it is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use logmesh_alerts::duties::{Evaluate, Turn};
use logmesh_collect::{Collected, Cursor, EVENTS_JOB, Events, SourceStatus};
use logmesh_intake::{Delivery, IntakeError};
use logmesh_logql::{LogExpr, MatchOp, Matcher, QueryParams, Selector};
use logmesh_protocol::codec;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::Scope;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::policies::uncollected;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tracing::{info, warn};

use super::collect::{count_rejected, tenant_of};
use crate::app::{App, SharedApp};

/// The state of the duty.
#[derive(Default, Serialize, Deserialize)]
struct State {
    cursor: Cursor,
    /// The tenants that have reached a limit, each with a cursor of its own and the reason. `cursor` skips their events.
    behind: BTreeMap<String, (Cursor, String)>,
    /// The end of the last turn that has succeeded.
    read_at: Timestamp,
    problem: Option<String>,
}

/// The part of the duty that stays on this node.
struct Reader {
    events: Arc<Mutex<Events>>,
    /// The last state of this node, if no event after its cursor can have been stored.
    exact: Mutex<Option<Vec<u8>>>,
    records: AtomicU64,
}

/// Starts the job, if events are enabled.
pub(super) fn start(app: &SharedApp) {
    if app.config.kubernetes.events {
        app.jobs.spawn(EVENTS_JOB, app.clone(), |app| run(app).boxed());
    }
}

/// Offers this node for the duty, and shows the state of the duty wherever it runs.
async fn run(app: &SharedApp) -> Outcome {
    let status = SourceStatus { name: EVENTS_JOB.to_owned(), ..SourceStatus::default() };
    let Some(api) = app.config.kubernetes_api() else {
        let problem = Some("kubernetes.events is on, but this node does not run in a pod".to_owned());
        app.metrics.collection.set_events(SourceStatus { problem, ..status });
        return Ok(());
    };
    let events = Arc::new(Mutex::new(Events::new(&app.config.collect, api)));
    let reader = Arc::new(Reader { events, exact: Mutex::default(), records: AtomicU64::new(0) });
    let (weak, own) = (Arc::downgrade(app), reader.clone());
    let evaluate: Evaluate = Arc::new(move |turn| own.clone().take_turn(weak.upgrade(), turn).boxed());
    app.alerts.duties.set(SOURCE, vec![(KEY.to_owned(), INTERVAL)], evaluate);
    let (started, mut state) = (Clock::timestamp(), State::default());
    loop {
        if let Some((_, bytes)) = app.alerts.duties.states(SOURCE, vec![KEY.to_owned()]).await.get(KEY) {
            state = codec::decode(VERSION, bytes).unwrap_or_default();
        }
        let lag_nanos = Clock::timestamp().saturating_sub(INTERVAL).as_nanos() - state.read_at.max(started).as_nanos();
        let lag_seconds = u64::try_from(lag_nanos / 1_000_000_000).unwrap_or(0);
        let silence = || format!("no member has read the events for {lag_seconds} seconds");
        let problem = state.problem.clone().or((lag_seconds >= SILENCE_MAX.as_secs()).then(silence));
        let records = reader.records.load(Ordering::Relaxed);
        app.metrics.collection.set_events(SourceStatus { lag_seconds, records, problem, ..status.clone() });
        tokio::time::sleep(INTERVAL).await;
    }
}

impl Reader {
    async fn take_turn(self: Arc<Self>, app: Option<SharedApp>, turn: Turn) -> Vec<u8> {
        let Some(app) = app else { return turn.state };
        let mut state: State = codec::decode(VERSION, &turn.state).unwrap_or_default();
        // Another node can have led in a pause, although its state has not arrived.
        let is_next = turn.rivals.is_empty() && turn.at <= state.read_at.saturating_add(INTERVAL);
        let is_exact = self.exact.lock().take().is_some_and(|own| own == turn.state) && is_next;
        let outcome = self.advance(&app, &mut state, !is_exact).await;
        let problem = match &outcome {
            Ok(_) => {
                state.read_at = Clock::timestamp();
                let waiting =
                    state.behind.values().next().map(|(_, why)| format!("the events of a tenant wait: {why}"));
                waiting.or(self.blocking(Events::problem).await.ok().flatten())
            }
            Err(why) => Some(why.clone()),
        };
        match (&state.problem, &problem) {
            (None, Some(problem)) => warn!(source = EVENTS_JOB, "{problem}"),
            (Some(_), None) => info!(source = EVENTS_JOB, "collecting"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        let bytes = codec::encode(VERSION, &State { problem, ..state });
        *self.exact.lock() = (outcome == Ok(true)).then(|| bytes.clone());
        bytes
    }

    /// Stores the next events. Returns whether they were the last ones.
    async fn advance(&self, app: &App, state: &mut State, may_repeat: bool) -> Result<bool, String> {
        for namespace in state.behind.keys() {
            note_waiting(app, namespace, state.read_at).await?;
        }
        let may_repeat = self.catch_up(app, state).await? || may_repeat;
        let (cursor, skipped) = (state.cursor.clone(), state.behind.keys().cloned().collect());
        let step = self.blocking(move |events| events.read(&cursor, &skipped, may_repeat)).await?;
        let step = step.map_err(|error| error.to_string())?;
        let pause = TimeRange { start: state.read_at, end: Clock::timestamp() };
        if step.has_expired && Duration::from_nanos(pause.nanos()) > BREAK_MIN {
            let tenant = (!app.config.collect.namespace_tenants).then(|| tenant_of(app, &step.collected));
            uncollected::note(&app.policies, app.node, tenant, pause).await.map_err(|error| error.to_string())?;
        }
        for part in step.collected.into_parts() {
            let (tenant, since) = (part.namespace.clone(), part.span().map_or(state.read_at, |(first, _)| first));
            let may_skip = app.config.collect.namespace_tenants && state.behind.len() < BEHIND_MAX;
            match self.store(app, part, may_repeat).await {
                Ok(()) => {}
                Err(IntakeError::Limit(why)) if may_skip => {
                    note_waiting(app, &tenant, since).await?;
                    state.behind.insert(tenant, (Cursor { page: None, ..state.cursor }, why.to_string()));
                }
                Err(error) => return Err(format!("events wait: {error}")),
            }
        }
        state.cursor = step.next;
        Ok(step.is_current)
    }

    /// Stores the next events of one tenant that is behind. Returns whether it has caught up, and so may be ahead.
    async fn catch_up(&self, app: &App, state: &mut State) -> Result<bool, String> {
        let at = rand::random_range(0..state.behind.len().max(1));
        let Some((tenant, (cursor, reason))) = state.behind.iter_mut().nth(at) else { return Ok(false) };
        let (tenant, wanted) = (tenant.clone(), (cursor.clone(), tenant.clone()));
        let step = self.blocking(move |events| events.read_skipped(&wanted.0, &wanted.1)).await?;
        let step = step.map_err(|error| error.to_string())?;
        for part in step.collected.into_parts() {
            if let Err(error) = self.store(app, part, true).await {
                *reason = error.to_string();
                return Ok(false);
            }
        }
        *cursor = step.next;
        let is_level = cursor.page.is_none() && state.cursor.page.is_none() && cursor.version >= state.cursor.version;
        Ok(is_level && state.behind.remove(&tenant).is_some())
    }

    async fn store(&self, app: &App, mut part: Collected, may_repeat: bool) -> Result<(), IntakeError> {
        let Some((first, last)) = part.span() else { return Ok(()) };
        let tenant = tenant_of(app, &part);
        let mut admitted =
            app.intake.admit(Delivery { is_relayed: true, ..Delivery::new("collect", tenant.clone()) })?;
        if may_repeat {
            part.remove(&stored_times(app, tenant, first, last).await);
        }
        admitted.share.grow(2 * part.bytes()).await?;
        let shared = Arc::new(part);
        let encoded = shared.clone();
        let stored = app.intake.store(admitted, move |limits, now| encoded.encode(limits, now)).await?;
        stored.postponed.map_or(Ok(()), Err)?;
        count_rejected(app, &shared, &stored.accepted.rejected);
        self.records.fetch_add(shared.count_until(last), Ordering::Relaxed);
        Ok(())
    }

    /// Runs requests on a thread of their own, because the stop of the node waits for those of the runtime.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Events) -> T + Send + 'static,
    ) -> Result<T, String> {
        let (events, (reply, answer)) = (self.events.clone(), oneshot::channel());
        let thread = std::thread::Builder::new().name("collect-events".to_owned());
        thread.spawn(move || _ = reply.send(work(&mut events.lock()))).map_err(|error| error.to_string())?;
        answer.await.map_err(|_| "reading has failed; the log of the node says why".to_owned())
    }
}

/// Makes answers warn of a tenant whose events wait. It gets only their last updates, if they still exist.
async fn note_waiting(app: &App, namespace: &str, since: Timestamp) -> Result<(), String> {
    let tenant = if namespace.is_empty() { app.config.collect.tenant.as_str() } else { namespace };
    let lost = TimeRange { start: since.saturating_sub(BREAK_MIN), end: Clock::timestamp().saturating_add(BREAK_MIN) };
    uncollected::note_lasting(&app.policies, app.node, tenant, lost).await.map_err(|error| error.to_string())
}

/// Returns the timestamps of the stored events in a range. A repeat would count twice if its object has been changed or deleted
/// since, because its labels then differ. If the query fails, repeating is better than losing.
async fn stored_times(app: &App, tenant: String, first: Timestamp, last: Timestamp) -> BTreeSet<Timestamp> {
    let job = Matcher { name: "job".to_owned(), op: MatchOp::Equal, value: EVENTS_JOB.to_owned() };
    let log = LogExpr { selector: Selector { matchers: vec![job] }, stages: Vec::new() };
    let range = QueryParams::range(first, last.saturating_add(Duration::from_nanos(1)), INTERVAL);
    let mut scope = Scope::new(vec![tenant], None);
    scope.charged.clear();
    let found = app.queries.read_streams(&scope, log, &QueryParams { limit: COMPARED_MAX, ..range }).await;
    found.iter().flat_map(|(streams, _)| streams).flat_map(|stream| &stream.entries).map(|it| it.timestamp).collect()
}

/// The source and the key of the duty, and the version of its state. They are part of messages and saved states.
const SOURCE: &str = "kubernetes";
const KEY: &str = "events";
const VERSION: u8 = 1;
/// The time between two turns.
const INTERVAL: Duration = Duration::from_secs(2);
/// The pause in reading after which an expired cursor counts as a gap. The cursor of a quiet cluster expires without one.
const BREAK_MIN: Duration = Duration::from_secs(10);
/// The time without a successful turn that counts as a problem. It exceeds that of a takeover.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Maximum tenants with a cursor of their own. If a further one reaches a limit, all events wait.
const BEHIND_MAX: usize = 100;
/// Maximum stored events with which a step is compared, from the newest on. Others count once only if their labels are equal.
const COMPARED_MAX: u32 = 5000;
