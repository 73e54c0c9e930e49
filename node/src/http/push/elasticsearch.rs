//! Elasticsearch's bulk API, and fixed answers to the requests that shippers make before they use it.

use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use logmesh_ingest::elasticsearch;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::{Push, Refused};
use crate::app::SharedApp;

/// `POST /elasticsearch/_bulk` and `POST /elasticsearch/{name}/_bulk`
pub(in crate::http) async fn bulk(
    State(app): State<SharedApp>,
    index: Option<Path<String>>,
    request: Request,
) -> Result<Response, Refused> {
    let index = index.map(|index| index.0).unwrap_or_default();
    let (sender, statuses) = oneshot::channel();
    let push = Push::read(&app, request, "elasticsearch").await?;
    let stored = push.store(move |arrival, body| {
        let (accepted, statuses) = elasticsearch::decode(arrival, body, &index)?;
        _ = sender.send(statuses);
        Ok(accepted)
    });
    Ok(stored.await?.answer_partial((HEADERS, statuses.await.unwrap_or_default()).into_response()))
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
    let setup = get(answer(json!({}))).put(acknowledged.clone()).post(acknowledged);
    vec![
        ("/elasticsearch", about.clone()),
        ("/elasticsearch/", about),
        ("/elasticsearch/_license", get(answer(json!({ "license": license })))),
        ("/elasticsearch/_xpack", get(answer(json!({ "license": license, "features": features })))),
        ("/elasticsearch/_cluster/health", get(answer(json!({ "cluster_name": "logmesh", "status": "green" })))),
        ("/elasticsearch/_cat/health", get(answer(json!([{ "cluster": "logmesh", "status": "green" }])))),
        ("/elasticsearch/_template/{name}", setup.clone()),
        ("/elasticsearch/_index_template/{name}", setup.clone()),
        ("/elasticsearch/_ilm/policy/{name}", setup.clone()),
        ("/elasticsearch/_ingest/pipeline/{name}", setup.clone()),
        ("/elasticsearch/_data_stream/{name}", setup.clone()),
        ("/elasticsearch/_alias/{name}", setup),
        ("/elasticsearch/{name}", get(answer(json!({})))),
    ]
}

/// Elastic's clients refuse responses without the second header.
const HEADERS: [(&str, &str); 2] = [("content-type", "application/json"), ("x-elastic-product", "Elasticsearch")];
/// The reported version, from which shippers choose the format of their actions.
const VERSION: &str = "8.19.0";
