//! `/loki/api/v1/delete`: delete requests (Loki documentation, "Log entry deletion").
//!
//! A delete request takes effect immediately: all nodes hide the records that it covers, including those that arrive
//! later. Because batches are immutable, the data stays on disk until its retention ends. As in Loki, a request has the
//! status `received` for 24 hours, and can be cancelled during this time.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use logmesh_logql::parse_timestamp;
use logmesh_protocol::deletion::{self, Deletion, DeletionId};
use logmesh_protocol::replica::Input;
use logmesh_protocol::time::Timestamp;
use tokio::time::{Instant, sleep, timeout};

use super::body::read_form;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::api::deletions::{DeleteRequest, DeleteStatus};
use crate::app::{App, SharedApp};
use crate::clock::Clock;
use crate::query::read_query;

type Request = axum::http::Request<Body>;

/// `POST` and `PUT /loki/api/v1/delete`
pub(super) async fn create(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let (tenant, params) = read(request).await?;
    let query = params.required("query")?;
    if query.len() > deletion::QUERY_BYTES_MAX {
        let message = format!("parameter query: longer than the maximum of {} bytes", deletion::QUERY_BYTES_MAX);
        return Err(Refused::bad_request(message));
    }
    let (log, _) = read_query(query).map_err(|error| Refused::bad_request(format!("parameter query: {error}")))?;
    // Older releases could not apply the deletion, and later ones may read more formats.
    if log.stages.iter().any(logmesh_logql::Stage::is_addition) {
        let instead = "use |= or |~, and a parser such as json";
        return Err(Refused::bad_request(format!(
            "parameter query: a deletion cannot use |*, !* or fields; {instead}"
        )));
    }
    let created = Clock::timestamp();
    params.required("start")?;
    let start = time(&params, "start")?.unwrap_or(created);
    // Records that are newer than the request must not be deleted.
    let end = time(&params, "end")?.unwrap_or(created).min(created);
    params.duration("max_interval")?;
    if end < start {
        return Err(Refused::bad_request("parameter start: must not be after the end or in the future"));
    }
    let (query, node) = (query.to_owned(), app.node);
    let deletion = Deletion { tenant, query, start, end, created, node, is_cancelled: false };
    let tenant = deletion.tenant.clone();
    let admitted = app.mesh.ask(move |replica, _| replica.deletions().admit(&tenant)).await.ok_or_else(stopping)?;
    admitted.map_err(|full| Refused::new(StatusCode::TOO_MANY_REQUESTS, full.to_string()).retry_after(HOUR))?;
    app.submit(deletion).await
}

/// `GET /loki/api/v1/delete`
pub(super) async fn list(
    State(app): State<SharedApp>,
    caller: Caller,
) -> Result<SortedJson<Vec<DeleteRequest>>, Refused> {
    let tenant = caller.tenant()?;
    let known = move |replica: &logmesh_protocol::replica::Replica, _| {
        replica.deletions().of(&tenant).cloned().collect::<Vec<Deletion>>()
    };
    let mut deletions = app.mesh.ask(known).await.ok_or_else(stopping)?;
    deletions.sort_by_key(|deletion| (deletion.created, deletion.id()));
    Ok(SortedJson(deletions.iter().map(|deletion| show(deletion, Clock::timestamp())).collect()))
}

/// `DELETE /loki/api/v1/delete`
pub(super) async fn cancel(State(app): State<SharedApp>, request: Request) -> Result<Response, Refused> {
    let (tenant, params) = read(request).await?;
    let wanted = params.required("request_id")?;
    params.flag("force")?;
    let unknown = || Refused::new(StatusCode::NOT_FOUND, "no delete request has this id");
    let id: DeletionId = wanted.parse().map_err(|_| unknown())?;
    let row = app.mesh.ask(move |replica, _| replica.deletions().row(id).cloned()).await.ok_or_else(stopping)?;
    let deletion = row.filter(|row| row.tenant == tenant && !row.is_cancelled).ok_or_else(unknown)?;
    if status(&deletion, Clock::timestamp()) != DeleteStatus::Received {
        let message = "this delete request is already processed and cannot be cancelled";
        return Err(Refused::bad_request(message));
    }
    app.submit(Deletion { is_cancelled: true, ..deletion }).await
}

impl App {
    /// Adds a deletion or its cancellation to the table. Waits until it is durable on this node, and then for up to
    /// [`SPREAD_WAIT`] until all live nodes have saved it.
    async fn submit(&self, deletion: Deletion) -> Result<Response, Refused> {
        let (id, is_cancelled) = (deletion.id(), deletion.is_cancelled);
        self.mesh.tell(Input::Delete(deletion)).await;
        let mut deleted = self.deleted.clone();
        let applied =
            timeout(STORE_TIMEOUT, deleted.wait_for(|deleted| deleted.masks.contains(id, is_cancelled))).await;
        let is_applied = applied.is_ok_and(|applied| applied.is_ok());
        if !is_applied || !self.are_deletions_durable().await? {
            let message =
                "this node could not save the request in time; list the delete requests to see whether it took effect";
            return Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, message).retry_after(Duration::from_secs(5)));
        }
        let deadline = Instant::now() + SPREAD_WAIT;
        let copies = loop {
            // Both numbers include this node.
            let counts = self.mesh.ask(|replica, _| {
                let live = replica.members().iter().filter(|member| member.live).count();
                (replica.deletions_known_by() + 1, live)
            });
            let (copies, live) = counts.await.ok_or_else(stopping)?;
            if copies >= live || Instant::now() >= deadline {
                break copies;
            }
            sleep(SPREAD_POLL).await;
        };
        let mut response = StatusCode::NO_CONTENT.into_response();
        response.headers_mut().insert("logmesh-copies", HeaderValue::from(copies));
        Ok(response)
    }

    /// Waits until all deletions are durable on this node. Returns false after [`STORE_TIMEOUT`].
    async fn are_deletions_durable(&self) -> Result<bool, Refused> {
        let deadline = Instant::now() + STORE_TIMEOUT;
        while Instant::now() < deadline {
            if self.mesh.ask(|replica, _| replica.are_deletions_durable()).await.ok_or_else(stopping)? {
                return Ok(true);
            }
            sleep(DURABLE_POLL).await;
        }
        Ok(false)
    }
}

async fn read(request: Request) -> Result<(String, Params), Refused> {
    let (parts, body) = request.into_parts();
    let form = read_form(body, FORM_BYTES_MAX).await?;
    let (caller, params) = (Caller::of(&parts)?, Params::read(&parts.uri, &form));
    caller.audit(&params);
    Ok((caller.writable_tenant()?, params))
}

/// Parses a time as RFC 3339 or in seconds. On other routes, a whole number means nanoseconds.
fn time(params: &Params, name: &str) -> Result<Option<Timestamp>, Refused> {
    let Some(text) = params.first(name) else { return Ok(None) };
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let read = if is_number { seconds(text) } else { parse_timestamp(text).ok() };
    read.map(Some).ok_or_else(|| {
        let shown: String = text.chars().take(100).collect();
        Refused::bad_request(format!("parameter {name}: {shown:?} is neither seconds since the epoch nor RFC 3339"))
    })
}

fn seconds(text: &str) -> Option<Timestamp> {
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    let digits: String = part.chars().chain("000000000".chars()).take(9).collect();
    let nanos: i64 = digits.parse().ok()?;
    let whole: i64 = whole.parse().ok()?;
    Some(Timestamp::from_nanos(whole.checked_mul(1_000_000_000)?.checked_add(nanos)?))
}

fn show(deletion: &Deletion, now: Timestamp) -> DeleteRequest {
    DeleteRequest {
        request_id: deletion.id().to_string(),
        start_time: to_seconds(deletion.start),
        end_time: to_seconds(deletion.end),
        created_at: to_seconds(deletion.created),
        query: deletion.query.clone(),
        status: status(deletion, now),
    }
}

/// Returns a timestamp in seconds with a precision of milliseconds.
fn to_seconds(timestamp: Timestamp) -> f64 {
    timestamp.as_nanos().div_euclid(1_000_000) as f64 / 1000.0
}

fn status(deletion: &Deletion, now: Timestamp) -> DeleteStatus {
    if now < deletion.created.saturating_add(CANCEL_PERIOD) { DeleteStatus::Received } else { DeleteStatus::Processed }
}

fn stopping() -> Refused {
    Refused::new(StatusCode::SERVICE_UNAVAILABLE, "this node is stopping; use another node")
}

/// Time during which a delete request can be cancelled, equal to Loki's default.
const CANCEL_PERIOD: Duration = Duration::from_secs(86_400);
/// Interval between two checks whether a deletion is durable on this node.
const DURABLE_POLL: Duration = Duration::from_millis(2);
/// Maximum time to wait until a deletion is durable on this node.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time to wait until all live nodes have saved a deletion.
const SPREAD_WAIT: Duration = Duration::from_secs(1);
const SPREAD_POLL: Duration = Duration::from_millis(10);
const HOUR: Duration = Duration::from_secs(3600);
const FORM_BYTES_MAX: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use axum::body::Bytes;
    use logmesh_protocol::id::NodeId;
    use serde_json::json;

    use super::*;

    fn read_time(text: &str) -> Option<i64> {
        let query: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
        let params = Params::read(&format!("/x?start={query}").parse().unwrap(), &Bytes::new());
        time(&params, "start").ok().flatten().map(Timestamp::as_nanos)
    }

    #[test]
    fn times_are_seconds_or_rfc_3339() {
        assert_eq!(read_time("1591616227"), Some(1_591_616_227_000_000_000));
        assert_eq!(read_time("1591616227.25"), Some(1_591_616_227_250_000_000));
        assert_eq!(read_time("2020-06-08T11:37:07Z"), Some(1_591_616_227_000_000_000));
        for wrong in ["x", "1.2.3", ".", "1591616227000000000", "-5x", "2020-06-08"] {
            assert_eq!(read_time(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn delete_requests_are_listed_in_lokis_format() {
        let deletion = Deletion {
            tenant: "t".to_owned(),
            query: "{app=\"web\"}".to_owned(),
            start: Timestamp::from_nanos(1_500_000_000),
            end: Timestamp::from_nanos(7_000_000_000),
            created: Timestamp::from_nanos(8_000_000_000),
            node: NodeId::from_bytes([1; 32]),
            is_cancelled: false,
        };
        let listed = json!(show(&deletion, deletion.created));
        assert_eq!((&listed["start_time"], &listed["end_time"]), (&json!(1.5), &json!(7)));
        assert_eq!((&listed["status"], &listed["query"]), (&json!("received"), &json!("{app=\"web\"}")));
        assert_eq!(listed["request_id"], deletion.id().to_string());
        let later = deletion.created.saturating_add(CANCEL_PERIOD);
        assert_eq!(json!(show(&deletion, later))["status"], "processed");
    }
}
