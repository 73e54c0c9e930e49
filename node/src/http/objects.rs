//! `/logmesh/v1/objects/…`: compares the objects of files with the mesh, changes them, and keeps their owners.

use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use logmesh_admin::objects::{self, batch, owners};
use logmesh_api::objects::{
    BATCH_OBJECTS_MAX, Batch, BatchProgress, Comparison, Kind, OBJECTS_BYTES_MAX, OBJECTS_MAX, Object, Ownership,
    read_owner,
};
use serde::de::DeserializeOwned;

use super::audit;
use super::body::read_form;
use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::ruler::{range_of_words, with_real_tenant};
use super::sorted_json::SortedJson;
use crate::app::SharedApp;

/// `POST /logmesh/v1/objects/compare`
pub(super) async fn compare(
    State(app): State<SharedApp>,
    caller: Caller,
    body: Body,
) -> Result<SortedJson<Comparison>, Refused> {
    let wanted: Vec<Object> = read(body, Vec::len).await?;
    app.queries.refuse_while_looking()?;
    if let Some(Object { key, .. }) = wanted.iter().find(|it| it.key.kind == Kind::Group && it.key.tenant == "fake")
        && with_real_tenant(&app, caller.for_tenant(&key.tenant)).await?.tenant()? != key.tenant
    {
        return Err(Refused::bad_request(format!("{key}: this tenant is called default here; nothing was changed")));
    }
    let ((table, doubts), services) = (logmesh_admin::agreed(&app).await?, app.services.clone());
    let comparison = app.queries.run_blocking(move || objects::compare(&services, &table, wanted)).await?;
    Ok(SortedJson(Comparison { doubts, ..comparison }))
}

/// `POST /logmesh/v1/objects/batch`. Takes the objects that fit into one message and one record of the audit trail.
pub(super) async fn change(
    State(app): State<SharedApp>,
    caller: Caller,
    body: Body,
) -> Result<SortedJson<BatchProgress>, Refused> {
    let Batch { objects: all, remove } = read(body, |batch: &Batch| batch.objects.len()).await?;
    app.queries.refuse_while_looking()?;
    if !all.iter().all(|object| object.key.kind.is_batched()) {
        return Err(Refused::bad_request("a batch takes only fields, groups, dashboards and views"));
    }
    let (began, mut objects, mut bytes) = (Instant::now(), Vec::new(), 0);
    let mut audited = Params::default().with("remove", &remove.to_string());
    for mut object in all.into_iter().take(BATCH_OBJECTS_MAX) {
        let name = object.key.to_string();
        if !remove {
            let range = range_of_words(&app, &Params::default(), std::slice::from_ref(&object.key.tenant))?;
            let prepared = batch::prepare(&app, object, range).await.map_err(Refused::from);
            object = prepared.map_err(|refused| Refused::new(refused.status(), format!("{name}: {refused}")))?;
            bytes += serde_json::json!(object.content).to_string().len();
        }
        if !remove && object.key.kind == Kind::Group {
            audited = audit::with_group(audited, &object.read().map_err(Refused::bad_request)?);
        }
        (audited, bytes) = (audited.with("object", &name), bytes + name.len());
        objects.push(object);
        if bytes >= BATCH_BYTES || began.elapsed() >= BATCH_TIME {
            break;
        }
    }
    audit::record_queries(&caller, &audited)?;
    let (done, author) = (objects.len(), caller.author());
    batch::commit(&app.services, Batch { objects, remove }, author).await?;
    Ok(SortedJson(BatchProgress { done }))
}

/// `GET /logmesh/v1/objects/owners`
pub(super) async fn list(State(app): State<SharedApp>, caller: Caller) -> Result<SortedJson<Vec<Object>>, Refused> {
    let (tenants, services) = (caller.scope()?.tenants, app.services.clone());
    Ok(SortedJson(app.queries.run_blocking(move || objects::owned(&services, &tenants, caller.grant())).await?))
}

/// `POST /logmesh/v1/objects/owners`
pub(super) async fn own(State(app): State<SharedApp>, caller: Caller, body: Body) -> Result<StatusCode, Refused> {
    let ownership = read(body, |ownership: &Ownership| ownership.objects.len()).await?;
    caller.audit(&Params::default().with("owner", &read_owner(&ownership.owner).map_err(Refused::bad_request)?));
    app.queries.refuse_while_looking()?;
    owners::change(&app, &ownership).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn read<T: DeserializeOwned>(body: Body, count: fn(&T) -> usize) -> Result<T, Refused> {
    // The errors of the parser quote values, which can be secrets.
    let read = serde_json::from_slice(&read_form(body, OBJECTS_BYTES_MAX).await?).map_err(|error| {
        let position = format!("line {}, column {}", error.line(), error.column());
        Refused::bad_request(format!("the body is wrong in {position}; /logmesh/v1/openapi.json describes it"))
    })?;
    if count(&read) > OBJECTS_MAX {
        return Err(Refused::bad_request(format!("a request can have at most {OBJECTS_MAX} objects")));
    }
    Ok(read)
}

/// The size after which a batch takes no further object. With one more group, it still fits into a record of the audit trail.
const BATCH_BYTES: usize = 160 << 10;
/// The time after which it takes none. With one more translation, it ends before a command stops waiting.
const BATCH_TIME: Duration = Duration::from_secs(10);
