//! `/logmesh/v1/backup/…` and `/logmesh/v1/restore/…`: the routes of `logmesh backup` and `logmesh restore`.

use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use futures::StreamExt;
use logmesh_admin::transfer::{self, Operator, TransferError};
use logmesh_admin::transfers::OBJECTS_MIB_MAX;
use logmesh_api::transfer::{ALWAYS, ArchiveOffer, Pending, StateRequest, decode, encode, unframed};
use logmesh_protocol::archive::Role;
use logmesh_protocol::codec::{LARGE_BYTES_MAX, MESSAGE_BYTES_MAX};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::policies::kinds::Kind;
use logmesh_runtime::policies::restoring::Restoring;
use logmesh_runtime::snapshot::Snapshot;
use logmesh_store::object::{self, Footer, Name};
use tokio::time::timeout;

use super::body::read_form;
use super::caller::Caller;
use super::changes::By;
use super::changes::uncancelled;
use super::params::Params;
use super::refusal::Refused;
use crate::app::SharedApp;

/// `GET /logmesh/v1/backup/inventory?for_restore=…`
pub(super) async fn inventory(State(app): State<SharedApp>, uri: Uri) -> Result<Vec<u8>, Refused> {
    Ok(encode(&transfer::inventory(&app, Params::read(&uri, &Bytes::new()).flag("for_restore")?).await?))
}

/// `GET /logmesh/v1/backup/state`
pub(super) async fn snapshot(State(app): State<SharedApp>) -> Result<Vec<u8>, Refused> {
    app.queries.refuse_while_looking()?;
    Ok(transfer::snapshot(&app).await?.encode())
}

/// `POST /logmesh/v1/backup/extents`
pub(super) async fn extents(State(app): State<SharedApp>, body: Body) -> Result<Body, Refused> {
    let (bytes_max, wanted) = decode(&read_form(body, MESSAGE_BYTES_MAX).await?).map_err(unreadable)?;
    Ok(Body::from_stream(transfer::extents(app.services.clone(), bytes_max, wanted).map(Ok::<_, Infallible>)))
}

/// `POST /logmesh/v1/backup/archive`
pub(super) async fn compare_archive(State(app): State<SharedApp>, body: Body) -> Result<Vec<u8>, Refused> {
    let batches = decode(&read_whole(body, LARGE_BYTES_MAX as u64).await?).map_err(unreadable)?;
    Ok(encode(&transfer::compare_archive(&app, &batches).await?))
}

/// `POST /logmesh/v1/restore/state?dry_run=…&archive=…`
pub(super) async fn restore_state(
    State(app): State<SharedApp>,
    (By(author), caller): (By, Caller),
    uri: Uri,
    body: Body,
) -> Result<Vec<u8>, Refused> {
    let body = read_whole(body, STATE_BYTES_MAX).await?;
    let (request, snapshot): (StateRequest, _) = unframed(&body).map_err(unreadable)?;
    let snapshot = Snapshot::decode(snapshot).map_err(unreadable)?;
    let params = Params::read_known(&uri, &["dry_run", "archive"])?;
    let role = match params.first("archive") {
        None => Role::Guest,
        Some("take") => Role::Owner,
        Some("drill") => Role::Drill,
        Some(_) => return Err(Refused::bad_request("archive must be take or drill")),
    };
    let operator = Operator { author, token: caller.grant().id.clone(), is_dry_run: params.flag("dry_run")?, role };
    let flags = Params::read(&uri, &Bytes::new()).with("rewind", &request.rewinds.to_string());
    caller.audit(&flags.with("policies", &request.has_policies.to_string()));
    let has_keys = snapshot.policies.with_prefix(Kind::EnrolmentKey.prefix()).next().is_some();
    let has_forwarders = request.has_policies && (has_keys || app.forwarders.cluster.is_some());
    uncancelled(async move {
        let mut report = transfer::restore_state(&app, operator, &request, &snapshot).await?;
        report.notes.extend(has_forwarders.then(|| LATER_CHANGES.to_owned()));
        Ok(encode(&report))
    })
    .await
}

/// `GET /logmesh/v1/restore/archive?id=…&member=…`
pub(super) async fn offer_archive(State(app): State<SharedApp>, uri: Uri) -> Result<Json<ArchiveOffer>, Refused> {
    let params = Params::read_known(&uri, &["id", "member"])?;
    let members: Vec<NodeId> = params.all("member").map(str::parse).collect::<Result<_, _>>().map_err(unreadable)?;
    Ok(Json(transfer::offer(&app, params.first("id"), &members).await?))
}

/// `POST /logmesh/v1/restore/archive?again=…`
pub(super) async fn end_restore(State(app): State<SharedApp>, uri: Uri) -> Result<StatusCode, Refused> {
    let again = Params::read_known(&uri, &["again"])?.flag("again")?;
    transfer::end_restore(&app, again).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST` and `DELETE /logmesh/v1/restore/pending?start=…&end=…&tenant=…&source=…`
pub(super) async fn set_pending(app: State<SharedApp>, method: Method, uri: Uri) -> Result<Json<Pending>, Refused> {
    let params = Params::read_known(&uri, &["start", "end", "tenant", "source"])?;
    let (start, end) = (params.timestamp("start")?, params.timestamp("end")?);
    let range = TimeRange { start: start.unwrap_or(ALWAYS.start), end: end.unwrap_or(ALWAYS.end) };
    let tenants = params.all("tenant").map(str::to_owned).collect();
    let records = Restoring { source: params.first("source").map(str::to_owned), tenants, range };
    Ok(Json(transfer::set_pending(&app, records, method == Method::POST).await?))
}

/// `POST /logmesh/v1/restore/object?name=…&tenant=…`
pub(super) async fn restore_object(State(app): State<SharedApp>, uri: Uri, body: Body) -> Result<Vec<u8>, Refused> {
    let mebibytes = body.size_hint().exact().unwrap_or(u64::MAX).div_ceil(1 << 20).min(OBJECTS_MIB_MAX.into());
    let permit = app.transfers.objects.clone().acquire_many_owned(mebibytes as u32).await;
    let object = read_whole(body, object::BYTES_MAX).await?;
    let params = Params::read_known(&uri, &["name", "tenant"])?;
    let name = Name::parse(params.required("name")?).ok_or_else(|| unreadable("the name is not that of an object"))?;
    let footer = Footer::decode(&name, &object, object.len() as u64).map_err(unreadable)?;
    let tenants: Vec<String> = params.all("tenant").map(str::to_owned).collect();
    app.queries.refuse_while_looking()?;
    let permit = permit.expect("the semaphore is never closed");
    Ok(encode(&transfer::store_object(&app, (&object, &footer), &tenants, permit).await?))
}

/// Reads a body that announces its size, and may take long.
async fn read_whole(body: Body, bytes_max: u64) -> Result<Bytes, Refused> {
    let Some(length) = body.size_hint().exact().filter(|length| *length <= bytes_max) else {
        let sentence = format!("the body needs a Content-Length of at most {bytes_max} bytes");
        return Err(Refused::new(StatusCode::PAYLOAD_TOO_LARGE, sentence));
    };
    let (mut read, mut stream) = (Vec::with_capacity(length as usize), body.into_data_stream());
    let stalled = |_| Refused::new(StatusCode::SERVICE_UNAVAILABLE, "the body has stopped arriving; send it again");
    while let Some(piece) = timeout(STALL_MAX, stream.next()).await.map_err(stalled)? {
        read.extend_from_slice(&piece.map_err(unreadable)?);
    }
    Ok(read.into())
}

fn unreadable(why: impl Display) -> Refused {
    Refused::bad_request(format!(
        "this request cannot be read ({why}); use the command `logmesh` of this node's release"
    ))
}

impl From<TransferError> for Refused {
    fn from(error: TransferError) -> Self {
        match error {
            TransferError::Conflict(why) => Self::new(StatusCode::CONFLICT, why),
            TransferError::Unavailable(why) => Self::new(StatusCode::SERVICE_UNAVAILABLE, why),
            TransferError::Change(error) => error.into(),
        }
    }
}

/// Maximum size of a snapshot: full tables of policies and deletions.
const STATE_BYTES_MAX: u64 = 2 * LARGE_BYTES_MAX as u64;
/// Maximum pause within a body.
const STALL_MAX: Duration = Duration::from_secs(30);
const LATER_CHANGES: &str = "if the old members are lost, so are the erasures and revocations after this backup. Repeat them: \
    revoked forwarders can write again, and all forwarders may still have the erased lines";
