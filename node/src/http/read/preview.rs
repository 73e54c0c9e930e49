//! `alerts/test`: when the rules of a group would have fired.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use logmesh_alerts::preview::Replay;
use logmesh_alerts::rule::Group;
use logmesh_alerts::rule::source::Translator;
use logmesh_logql::is_same_selector;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::clock::Clock;
use serde_json::json;

use super::super::audit;
use super::super::body::read_form;
use super::super::refusal::Refused;
use super::request::{HttpRequest, ReadRequest, bad_request};
use crate::app::SharedApp;

/// `POST /logmesh/v1/alerts/test`
pub(in super::super) async fn preview(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let (parts, body) = request.into_parts();
    let body = read_form(body, GROUP_BYTES_MAX).await?;
    let request = ReadRequest::read(&app, HttpRequest::from_parts(parts, Body::empty())).await?;
    let group = app.queries.run_blocking(move || Group::parse(&body)).await?.map_err(bad_request)?;
    audit::record_queries(&request.caller, &audit::with_group(request.params.clone(), &group.spec))?;
    app.queries.refuse_while_looking()?;
    // Every source is silent in the future.
    let (range, now) = (request.range(SINCE)?, Clock::timestamp());
    let range = TimeRange { start: range.start.min(now), end: range.end.min(now) };
    let mut scope = request.scope.clone();
    if let Some(team) = group.spec.owner() {
        if scope.selector.is_some() && !is_same_selector(scope.owner.as_deref(), Some(team)) {
            return Err(Refused::new(StatusCode::FORBIDDEN, "this token cannot test the rules of another team"));
        }
        (scope.selector, scope.owner) = (Some(team.clone()), Some(team.clone()));
    }
    let group = Translator { queries: &app.queries, scope: &scope, range, earlier: None }.translate(group).await?;
    audit::record_queries(&request.caller, &audit::with_group(request.params.clone(), &group.spec))?;
    let replay = Replay::new(&app.queries, &scope, range);
    let (preview, completeness) = replay.run(group, app.config.alerts.late_max).await;
    request.answer_bare(json!(preview), &completeness)
}

/// The default length of the time range.
const SINCE: Duration = Duration::from_hours(3 * 24);
/// Maximum size of a body. A group that can be stored is much smaller.
const GROUP_BYTES_MAX: usize = 1 << 20;
