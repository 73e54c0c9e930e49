//! `/logmesh/v1/deletions`: what Loki's API lacks for delete requests: erasure, its progress, and secret queries.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use logmesh_access::Right;
use logmesh_api::deletions::{
    EXAMPLES_MAX, ErasureStage, ErasureStatus, NodeRemains, Preview, RemainsReason, RequestProgress, count_query,
};
use logmesh_logql::{Encoding, Expr, LogExpr, QueryParams, QueryResult, parse, write_streams};
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{Remains, Replica, RequestStage, RequestStatus};
use logmesh_protocol::time::Timestamp;
use logmesh_query::{Scope, Texts};
use logmesh_runtime::clock::{Clock, rfc3339};

use super::{Request, find, in_whole_entry, read, read_deletion, read_selection, show, stopping, time, untouched};
use crate::app::{App, SharedApp};
use crate::http::caller::Caller;
use crate::http::params::Params;
use crate::http::refusal::Refused;

/// `POST /logmesh/v1/deletions`
pub(in crate::http) async fn create(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let (caller, mut params) = read(request).await?;
    let is_now = params.flag("now")?;
    if is_now && !params.contains("secret") {
        // A plain query would keep the erased text in the audit trail, on all disks and in backups.
        let secret = params.clone().with("secret", "true");
        caller.audit(&secret);
        params = if read_selection(&secret).is_ok() { secret } else { params };
    }
    if is_now && !caller.grant().has(Right::Admin) {
        return Err(Refused::new(
            StatusCode::FORBIDDEN,
            "parameter now: only an admin can skip the cancellation period",
        ));
    }
    let deletion = app.admit(&caller, &params).await?;
    let id = deletion.id();
    if is_now {
        app.check_erasable().await?;
    }
    let mut copies = app.submit(deletion.clone()).await?;
    if is_now {
        copies = app.submit(deletion.erasure()).await?;
    }
    Ok((copies, Json(progress(find(&app, deletion.tenant, id).await?, &app))).into_response())
}

/// `POST /logmesh/v1/deletions/erase`
pub(in crate::http) async fn erase(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let (caller, params) = read(request).await?;
    let id: DeletionId = params.required("request_id")?.parse().map_err(|_| super::unknown())?;
    let RequestStatus { row, .. } = find(&app, caller.writable_tenant()?, id).await?;
    app.check_erasable().await?;
    let copies = app.submit(row.erasure()).await?;
    Ok((copies, Json(progress(find(&app, row.tenant, id).await?, &app))).into_response())
}

/// `GET /logmesh/v1/deletions`
pub(in crate::http) async fn status(
    State(app): State<SharedApp>,
    caller: Caller,
) -> Result<Json<ErasureStatus>, Refused> {
    let tenant = caller.tenant()?;
    let known = move |replica: &Replica, _| (replica.delete_requests(&tenant), replica.remains());
    let (requests, mut remains) = app.mesh.ask(known).await.ok_or_else(stopping)?;
    let untouched = untouched::places(&app, &requests).await?;
    let has = |stage| requests.iter().any(|request| request.stage == stage);
    // A node that has erased everything does not count again just because it is away.
    remains.retain(|(_, why)| match why {
        Remains::Away | Remains::GivenUp => has(RequestStage::Erasing),
        Remains::Erasing | Remains::Unwritable => has(RequestStage::Erasing) || has(RequestStage::Erased),
    });
    let remains = remains.into_iter().map(|(node, why)| NodeRemains {
        node: node.to_string(),
        name: name_of(&app, node),
        reason: match why {
            Remains::Erasing => RemainsReason::Erasing,
            Remains::Unwritable => RemainsReason::Unwritable,
            Remains::Away => RemainsReason::Away,
            Remains::GivenUp => RemainsReason::GivenUp,
        },
    });
    let (remains, requests) =
        (remains.collect(), requests.into_iter().map(|request| progress(request, &app)).collect());
    Ok(Json(ErasureStatus { requests, remains, untouched }))
}

/// `POST /logmesh/v1/deletions/preview`. The audit trail does not get the query, so this returns only a few lines, and
/// the trail gets their times. A query with a start in the future shows the entries that no deletion can cover yet.
pub(in crate::http) async fn preview(State(app): State<SharedApp>, request: Request) -> Result<Json<Preview>, Refused> {
    let (caller, params) = read(request).await?;
    let params = params.with("secret", "true");
    caller.writable_tenant()?;
    let (log, start, end) = match time(&params, "start")? {
        Some(start) if start > Clock::timestamp() && !params.contains("text") => {
            (read_selection(&params)?.1, start, time(&params, "end")?.unwrap_or(start).max(start))
        }
        Some(_) | None => read_deletion(&app, &caller, &params).await.map(|(row, log)| (log, row.start, row.end))?,
    };
    if !caller.grant().has(Right::Read) {
        return Ok(Json(Preview::default()));
    }
    let scope = caller.scope()?;
    app.limiter.readers(&scope.charged).start_request()?;
    caller.audit_in_full();
    if !params.contains("text") {
        return Ok(Json(search(&app, (&caller, &scope), log, (start, end)).await?));
    }
    let start = end.saturating_sub(PREVIEWED_MAX).max(start);
    // A search that exceeds a limit must not prevent the deletion.
    Ok(Json(search(&app, (&caller, &scope), in_whole_entry(log), (start, end)).await.unwrap_or_default()))
}

/// Counts the entries of a query, and returns the newest.
async fn search(
    app: &App,
    (caller, scope): (&Caller, &Scope),
    log: LogExpr,
    (start, end): (Timestamp, Timestamp),
) -> Result<Preview, Refused> {
    let nanosecond = Duration::from_nanos(1);
    let count =
        parse(&count_query(log.clone(), start, end)).map_err(|error| Refused::bad_request(error.to_string()))?;
    let (counted, completeness) = app.queries.evaluate(scope, &count, &QueryParams::instant(end)).await?;
    let count = match counted {
        QueryResult::Vector(samples) => samples.first().map_or(0, |sample| sample.value as u64),
        QueryResult::Streams(_) | QueryResult::Matrix(_) | QueryResult::Scalar { .. } => 0,
    };
    let newest =
        QueryParams { limit: EXAMPLES_MAX, ..QueryParams::range(start, end.saturating_add(nanosecond), nanosecond) };
    // Each request shows only a few lines, because the audit trail lacks its query.
    let (found, _) = app.queries.evaluate(scope, &Expr::Log(log), &newest).await?;
    let (streams, mut examples) =
        (if let QueryResult::Streams(found) = found { found } else { Vec::new() }, String::new());
    let range = Params::default().with("start", &rfc3339(start)).with("end", &rfc3339(end));
    let shown = streams.iter().flat_map(|stream| &stream.entries).map(|entry| entry.timestamp.as_nanos());
    caller.audit(&shown.fold(range, |params, nanos| params.with("shown", &nanos.to_string())));
    write_streams(&mut examples, &streams, Encoding::default());
    let examples = serde_json::from_str(&examples).unwrap_or_default();
    Ok(Preview { count: Some(count), complete: completeness.complete, examples })
}

impl App {
    /// Fails if the mesh has no room for another erasure.
    pub(super) async fn check_erasable(&self) -> Result<(), Refused> {
        let checked = self.mesh.ask(|replica, _| replica.check_erasable()).await.ok_or_else(stopping)?;
        checked.map_err(|error| Refused::new(StatusCode::CONFLICT, error.to_string()))
    }
}

fn progress(status: RequestStatus, app: &App) -> RequestProgress {
    let (stage, seconds_left, obstacle) = match status.stage {
        RequestStage::Cancellable(left) => (ErasureStage::Cancellable, Some(left.as_secs()), None),
        RequestStage::Final(obstacle) => (ErasureStage::Final, None, obstacle.map(|error| error.to_string())),
        RequestStage::Erasing => (ErasureStage::Erasing, None, None),
        RequestStage::Erased => (ErasureStage::Erased, None, None),
    };
    let masks = app.deleted.borrow().masks.clone();
    RequestProgress {
        request: show(&status, &masks.texts),
        secret: status.row.is_secret(),
        text: Texts::is_of(&status.row),
        any_case: Texts::ignores_case(&status.row),
        stage,
        seconds_left,
        obstacle,
        in_archive: status.in_archive,
        missing_in_archive: status.lacking.map(|windows| [windows.start().start(), windows.end().end()].map(rfc3339)),
    }
}

fn name_of(app: &App, node: NodeId) -> String {
    match node == app.node {
        true => app.config.own.name.clone(),
        false => app.seen.borrow().names.get(&node).cloned().unwrap_or_default(),
    }
}

/// Maximum time range of the preview of a text. By default, a query can cover ten years.
const PREVIEWED_MAX: Duration = Duration::from_hours(3_600 * 24);
