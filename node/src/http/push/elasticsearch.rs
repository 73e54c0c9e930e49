//! Elasticsearch's routes for documents, and fixed answers to the requests that shippers make before they use them.

use std::collections::BTreeMap;

use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::http::header::WARNING;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use logmesh_ingest::elasticsearch;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::{Push, Received, Refused, header_value};
use crate::app::SharedApp;

/// Returns the routes that store documents.
pub(in crate::http) fn pushes() -> Vec<(&'static str, MethodRouter<SharedApp>)> {
    let (bulk, document) = (post(bulk).put(bulk), post(document).put(document));
    vec![
        ("/elasticsearch/_bulk", bulk.clone()),
        ("/elasticsearch/_bulk/", bulk.clone()),
        ("/elasticsearch/{name}/_bulk", bulk.clone()),
        ("/elasticsearch/{name}/_bulk/", bulk.clone()),
        ("/elasticsearch/{name}/_doc/_bulk", bulk),
        ("/elasticsearch/{name}/_doc", document.clone()),
        ("/elasticsearch/{name}/_doc/", document.clone()),
        ("/elasticsearch/{name}/_doc/{id}", document.clone()),
        ("/elasticsearch/{name}/_create/{id}", document.clone()),
        ("/{name}/_doc", document),
    ]
}

async fn bulk(
    State(app): State<SharedApp>,
    index: Option<Path<String>>,
    request: Request,
) -> Result<Response, Refused> {
    let index = index.map(|index| index.0).unwrap_or_default();
    let (sender, items) = oneshot::channel();
    let push = Push::read(&app, request, "elasticsearch").await?;
    let stored = push.store(move |arrival, body| {
        let (accepted, items) = elasticsearch::decode(arrival, body, &index)?;
        _ = sender.send(items);
        Ok(accepted)
    });
    let received = stored.await?;
    let response = items.await.unwrap_or_default().response(&received.accepted);
    Ok(with_warnings(&received, received.answer_partial((HEADERS, response).into_response())))
}

async fn document(
    State(app): State<SharedApp>,
    Path(mut names): Path<BTreeMap<String, String>>,
    request: Request,
) -> Result<Response, Refused> {
    let (index, id) = (names.remove("name").unwrap_or_default(), names.remove("id"));
    let shards = json!({ "total": 1, "successful": 1, "failed": 0 });
    let created = json!({
        "_index": index, "_id": id.as_deref().unwrap_or(ID), "_version": 1, "result": "created", "_shards": shards, "_seq_no": 0, "_primary_term": 1,
    });
    let push = Push::read(&app, request, "elasticsearch").await?;
    let id = id.unwrap_or_default();
    let received = push.store(move |arrival, body| elasticsearch::decode_document(arrival, body, &index, &id)).await?;
    Ok(with_warnings(&received, received.answer((StatusCode::CREATED, HEADERS, created.to_string()))))
}

/// Tells of changed records in the header that Elastic's clients log (RFC 7234, section 5.5).
fn with_warnings(received: &Received, mut response: Response) -> Response {
    for sentence in received.changes() {
        let warning = format!("299 Elasticsearch-{VERSION}-unknown \"{}\"", sentence.replace(['"', '\\'], "'"));
        header_value(&warning).into_iter().for_each(|warning| _ = response.headers_mut().append(WARNING, warning));
    }
    response
}

/// Returns the routes that shippers probe. Every template, policy, pipeline and index appears to exist, and creating
/// one changes nothing.
pub(in crate::http) fn probes() -> Vec<(&'static str, MethodRouter<SharedApp>)> {
    let answer = |body: Value| (HEADERS, body.to_string());
    let about = get(answer(json!({
        "name": "logmesh",
        "cluster_name": "logmesh",
        "cluster_uuid": "logmesh",
        "version": { "number": VERSION, "build_flavor": "default" },
        // Older clients compare this text.
        "tagline": "You Know, for Search",
    })));
    let license = json!({ "uid": "logmesh", "type": "basic", "mode": "basic", "status": "active" });
    let features = json!({ "ilm": { "available": false, "enabled": false } });
    let acknowledged = answer(json!({ "acknowledged": true }));
    let setup = get(answer(json!({}))).put(acknowledged.clone()).post(acknowledged.clone());
    vec![
        ("/elasticsearch", about.clone()),
        ("/elasticsearch/", about),
        ("/elasticsearch/_license", get(answer(json!({ "license": license })))),
        ("/elasticsearch/_xpack", get(answer(json!({ "license": license, "features": features })))),
        ("/elasticsearch/_cluster/health", get(answer(json!({ "cluster_name": "logmesh", "status": "green" })))),
        ("/elasticsearch/_cat/health", get(answer(json!([{ "cluster": "logmesh", "status": "green" }])))),
        ("/elasticsearch/_nodes/ingest", get(answer(json!({ "nodes": {} })))),
        ("/elasticsearch/_component_template/{name}", setup.clone()),
        ("/elasticsearch/_template/{name}", setup.clone()),
        ("/elasticsearch/_index_template/{name}", setup.clone()),
        ("/elasticsearch/_ilm/policy/{name}", setup.clone()),
        ("/elasticsearch/_ingest/pipeline/{name}", setup.clone()),
        ("/elasticsearch/_data_stream/{name}", setup.clone()),
        ("/elasticsearch/_alias/{name}", setup.clone()),
        ("/elasticsearch/{name}/_mapping", setup.clone()),
        ("/elasticsearch/{name}/_refresh", setup),
        ("/elasticsearch/{name}", get(answer(json!({}))).put(acknowledged)),
    ]
}

/// Elastic's clients refuse responses without the second header.
pub(super) const HEADERS: [(&str, &str); 2] =
    [("content-type", "application/json"), ("x-elastic-product", "Elasticsearch")];
/// The reported id of a document that was sent without one.
const ID: &str = "logmesh";
/// The reported version, from which shippers choose the format of their actions.
const VERSION: &str = "8.19.0";
