//! The endpoints for operators: readiness, metrics, status, members, segments, forget and leave.

use std::time::Duration;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use logmesh_alerts::watchdog;
use logmesh_api::members::{Forgotten, Leaving};
use logmesh_api::status::{self as shown, Member, MemberState, Segment, Status};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Input;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::announce::PeerRefusal;
use logmesh_runtime::mesh::NodeState;
use logmesh_runtime::metrics::set_counter;
use logmesh_store::DiskState;

use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use super::status::{self, Overview};
use crate::app::{App, SharedApp};
use crate::http::lookup::{Members, NotFound};

/// `/ready`
pub(super) async fn ready(State(app): State<SharedApp>) -> Result<&'static str, Refused> {
    match app.unready_reason() {
        None => Ok("ready\n"),
        Some(reason) => Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}"))),
    }
}

/// Answers unknown paths.
pub(super) async fn not_found(uri: Uri) -> Refused {
    let path: String = uri.path().chars().take(100).collect();
    Refused::new(StatusCode::NOT_FOUND, format!("there is nothing at {path}"))
}

/// Answers requests whose method the path does not support.
pub(super) async fn wrong_method(method: Method, uri: Uri) -> Refused {
    let path: String = uri.path().chars().take(100).collect();
    Refused::new(StatusCode::METHOD_NOT_ALLOWED, format!("{path} does not accept the method {method}"))
}

/// Answers on a forwarder for the routes that need a member.
pub(super) async fn only_on_members(_: Request, _: Next) -> Refused {
    Refused::new(StatusCode::CONFLICT, "this node is a forwarder, and no member of the mesh; ask a member")
}

/// Marks the answer of a forwarder, and names its member.
pub(super) async fn only_this_host(State(app): State<SharedApp>, mut response: Response) -> Response {
    let member = app.forwarding.as_ref().and_then(|forwarding| forwarding.status(false).member);
    let member = member.as_ref().or(app.config.forward.to.first()).and_then(|url| url.parse().ok());
    response.headers_mut().insert(logmesh_api::scope::HEADER, member.unwrap_or(HeaderValue::from_static("URL")));
    response
}

/// `/metrics`
pub(super) async fn metrics(State(app): State<SharedApp>) -> Response {
    let classes = app.mesh.ask(|replica, _| replica.classes()).await;
    classes.iter().flatten().for_each(|class| app.metrics.retention.set(class));
    for receiver in super::receivers::all(&app) {
        app.metrics.receivers.set_up(&receiver.name, receiver.failures.is_empty());
    }
    app.refresh_health().await;
    app.refresh_archive().await;
    app.refresh_counters();
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(CONTENT_TYPE, kind)], app.metrics.render()).into_response()
}

/// `/logmesh/v1/status`
pub(super) async fn status(State(app): State<SharedApp>, caller: Caller) -> Result<SortedJson<Status>, Refused> {
    Ok(SortedJson(status::whole(&app, caller.grant()).await.ok_or_else(stopping)?))
}

/// `/logmesh/v1/members`
pub(super) async fn members(State(app): State<SharedApp>, caller: Caller) -> Result<Json<Vec<Member>>, Refused> {
    let mut members = app.members().await.ok_or_else(stopping)?;
    members.iter_mut().filter(|_| !caller.grant().covers_all()).for_each(|member| member.usage = None);
    Ok(Json(members))
}

/// `/logmesh/v1/segments`
pub(super) async fn segments(State(app): State<SharedApp>) -> Result<SortedJson<Vec<Segment>>, Refused> {
    Ok(SortedJson(status::segments(&app).await.ok_or_else(stopping)?))
}

/// `POST /logmesh/v1/forget?node=…`, by id or by name, or `?damaged=true`.
pub(super) async fn forget(State(app): State<SharedApp>, uri: Uri) -> Result<Json<Forgotten>, Refused> {
    let params = Params::read(&uri, &axum::body::Bytes::new());
    if params.flag("damaged")? {
        return forget_damaged(&app, params.flag("force")?).await.map(Json);
    }
    let wanted = params.required("node")?;
    let node = app.find_member(wanted).await?;
    if node == app.node {
        return Err(Refused::bad_request("a node cannot forget itself; ask another node, or use leave"));
    }
    let live = app.seen.borrow().view.peers.get(&node).is_some_and(|peer| peer.live);
    if live && !params.flag("force")? {
        let sentence = "that member is live; stop it first, or let it leave (use `--force`, or force=true over HTTP, to forget it all the same)";
        return Err(Refused::new(StatusCode::CONFLICT, sentence));
    }
    app.mesh.tell(Input::Forget(node)).await;
    Ok(Json(Forgotten { forgotten: node.to_string(), batches: None }))
}

async fn forget_damaged(app: &App, is_forced: bool) -> Result<Forgotten, Refused> {
    let members = app.members().await.ok_or_else(stopping)?;
    let is_away = |member: &Member| !member.own && ![MemberState::Live, MemberState::Departed].contains(&member.state);
    if members.iter().any(is_away) && !is_forced {
        let sentence = "a member that is not live may have these records; start it first (use `--force`, or force=true over HTTP, to give them up all the same)";
        return Err(Refused::new(StatusCode::CONFLICT, sentence));
    }
    let batches = app.mesh.ask(|replica, _| replica.lost().values().map(SeqSet::len).sum()).await;
    app.mesh.tell(Input::AcceptLoss).await;
    Ok(Forgotten { forgotten: app.node.to_string(), batches: Some(batches.ok_or_else(stopping)?) })
}

/// `POST /logmesh/v1/leave`
pub(super) async fn leave(State(app): State<SharedApp>) -> Result<Json<Leaving>, Refused> {
    if !app.leave().await.ok_or_else(stopping)? {
        let message = "no other node can take the logs of this one; add a node first, or only stop this one";
        return Err(Refused::new(StatusCode::CONFLICT, message));
    }
    Ok(Json(Leaving { state: shown::NodeState::Leaving }))
}

/// `DELETE /logmesh/v1/leave`
pub(super) async fn rejoin(State(app): State<SharedApp>) -> Result<Json<Leaving>, Refused> {
    if *app.state.borrow() != NodeState::Left {
        return Err(Refused::new(
            StatusCode::CONFLICT,
            "this node has not left the mesh; if it is leaving, wait until it has",
        ));
    }
    app.lifecycle.rejoin.cancel();
    Ok(Json(Leaving { state: shown::NodeState::Running }))
}

impl App {
    /// Returns why clients should use another node, or `None` if this node is ready.
    pub(super) fn unready_reason(&self) -> Option<String> {
        if let DiskState::Failed(error) = self.store.disk().state {
            return Some(format!("this node cannot write to its disk ({error}); it still answers queries"));
        }
        if self.mesh.ledgers.is_starting() {
            return Some("loading the list of stored logs".to_owned());
        }
        // A pod that is never ready would block every rollout.
        if *self.state.borrow() == NodeState::Left && self.config.kubernetes_api().is_none() {
            return Some("this node has left the mesh; stop it".to_owned());
        }
        if self.lifecycle.draining.is_cancelled() {
            return Some("this node is stopping".to_owned());
        }
        let is_cold = !self.lifecycle.warm.is_cancelled();
        self.join.borrow().unready().or_else(|| is_cold.then(|| "waiting for the other members".to_owned()))
    }

    /// Returns the member with this name, short id or id.
    async fn find_member(&self, wanted: &str) -> Result<NodeId, Refused> {
        let seen = self.seen.borrow().clone();
        let members = self.mesh.ask(move |replica, _| Members::of(replica, &seen)).await.ok_or_else(stopping)?;
        members.find(wanted).map_err(|error| {
            let status = match error {
                NotFound::Unknown { .. } | NotFound::Departed { .. } => StatusCode::NOT_FOUND,
                NotFound::Ambiguous { .. } => StatusCode::CONFLICT,
            };
            Refused::new(status, error.to_string())
        })
    }

    /// Updates the gauges with the numbers that `logmesh status --check` checks. If the state machine has stopped, the
    /// gauges keep their values.
    async fn refresh_health(&self) {
        let health = &self.metrics.health;
        health.ready.set(i64::from(self.unready_reason().is_none()));
        health.copies.set(i64::from(self.settings.current().copies));
        health.undecryptable_sources.set(number(self.gossip.undecryptable_sources().len() as u64));
        self.count_forwarders();
        let Some(Overview { members, segments, repair }) = status::overview(self).await else { return };
        let word = |member: &Member| MemberState::WORDS.iter().copied().find(|word| *word == member.state.word());
        health.set_members(MemberState::WORDS, members.iter().filter_map(word));
        let remaining = || members.iter().filter(|member| member.state != MemberState::Departed);
        let known = remaining().filter(|member| member.disk != shown::DiskState::Unknown);
        let unwritable = known.filter(|member| member.disk != shown::DiskState::Writable).count();
        health.unwritable_members.set(number(unwritable as u64));
        health.owed_batches.set(number(remaining().map(|member| member.owed_batches).sum()));
        health.owed_bytes.set(number(remaining().map(|member| member.owed_bytes).sum()));
        health.segments.set(number(segments.count));
        health.under_copied.set(number(segments.under_copied));
        let stats = self.store.stats();
        health.unsummarized_segments.set(number(stats.unsummarized_segments));
        health.uncoalesced_segments.set(number(stats.uncoalesced_segments));
        health.unconverted_segments.set(number(stats.unconverted_segments));
        health.unindexed_hours.set(number(stats.unindexed_windows));
        health.scrub_overdue.set(i64::from(repair.scrub.is_overdue));
        self.metrics.set_repair(&repair);
        self.refresh_watched(&members).await;
    }

    /// Updates the gauges from which Prometheus derives alerts about the mesh.
    async fn refresh_watched(&self, members: &[Member]) {
        let health = &self.metrics.health;
        let away = members.iter().filter(|member| watchdog::is_away(member));
        // A member without a time has been away since before the start of this node.
        let longest = away.map(|member| member.since_seconds.unwrap_or(self.trends.age().as_secs_f64()));
        health.away_seconds.set(longest.fold(0.0, f64::max).ceil() as i64);
        health.holding_members.set(number(watchdog::holders(members, Duration::ZERO)));
        let seconds = |time: Option<Timestamp>| time.map_or(0, |time| time.as_nanos() / 1_000_000_000);
        health.token_expiry_seconds.set(seconds(self.expiring_tokens().first().map(|token| token.expires)));
        health.certificate_expiry_seconds.set(seconds(self.certificates.all().into_values().min()));
        health.failing_rules.set(number(self.alerts.ruler.failing().len() as u64));
        let Some(vitals) = self.vitals().await else { return };
        health.stuck_segments.set(number(vitals.stuck_segments as u64));
        let full_in = vitals.full_in.or(vitals.is_nearly_full.then_some(Duration::ZERO));
        health.disk_full_in_seconds.set(full_in.map_or(0, |time| number(time.as_secs().max(1))));
    }

    async fn refresh_archive(&self) {
        let (metrics, state) = (&self.metrics.archive, self.archive_state().await.unwrap_or_default());
        metrics.problems.set(number(state.problems.len() as u64));
        metrics.lag_seconds.set(number(state.lag_seconds));
        metrics.waiting_bytes.set(number(state.waiting_bytes));
        metrics.overdue_bytes.set(number(state.overdue_bytes));
        metrics.set_traffic(self.archive.as_ref().map(|archive| archive.counts()).unwrap_or_default());
    }

    fn refresh_counters(&self) {
        let seen = self.seen.borrow().clone();
        self.metrics.members_live.set(seen.view.peers.values().filter(|peer| peer.live).count() as i64);
        self.metrics.tail_followers.set(self.feed.followers() as i64);
        let refused = |is: fn(&PeerRefusal) -> bool| seen.refused.values().filter(|why| is(why)).count() as i64;
        self.metrics.refused_settings.set(refused(|why| matches!(why, PeerRefusal::Settings(_))));
        self.metrics.refused_versions.set(refused(|why| matches!(why, PeerRefusal::Level(_))));
        set_counter(&self.metrics.gossip_refused, self.gossip.counters().refused);
        let net = self.net.counters();
        set_counter(&self.metrics.net_refused, net.connections_refused + net.handshakes_failed);
        set_counter(&self.metrics.frames_bytes_out, net.peers.values().map(|peer| peer.bytes_out).sum());
        set_counter(&self.metrics.frames_bytes_in, net.peers.values().map(|peer| peer.bytes_in).sum());
        let local = &self.queries.coordinator.local;
        self.metrics.scans_running.set(number(local.running()));
        set_counter(&self.metrics.scans_cancelled, local.cancelled());
        let disk = self.store.disk();
        self.metrics.disk_free_bytes.set(number(disk.free_bytes));
        self.metrics.disk_writable.set(i64::from(disk.state == DiskState::Writable));
    }
}

/// Converts a number for a gauge.
fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn stopping() -> Refused {
    Refused::new(StatusCode::SERVICE_UNAVAILABLE, "this node is stopping; ask another")
}
