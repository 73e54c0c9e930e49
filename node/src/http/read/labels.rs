//! Lists label names, label values and streams.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::{Path, State};
use axum::response::Response;
use logmesh_logql as logql;
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::Labels;
use serde_json::json;

use super::super::refusal::Refused;
use super::request::{HttpRequest, ReadRequest, SIX_HOURS, bad_request};
use crate::app::{App, SharedApp};
use crate::query::{Listing, Outcome, ScanResults, Work};

/// `/loki/api/v1/labels`
pub(in super::super) async fn labels(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (names, completeness) = texts(&app, &request, Listing::Names).await?;
    request.answer(&json!(names).to_string(), &completeness)
}

/// `/loki/api/v1/label/{name}/values`
pub(in super::super) async fn label_values(
    State(app): State<SharedApp>,
    Path(name): Path<String>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (values, completeness) = texts(&app, &request, Listing::Values(name)).await?;
    request.answer(&json!(values).to_string(), &completeness)
}

/// `/api/prom/label`, with the response format of Loki's old API.
pub(in super::super) async fn legacy_labels(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (names, completeness) = texts(&app, &request, Listing::Names).await?;
    request.answer_bare(json!({ "values": names }), &completeness)
}

/// `/api/prom/label/{name}/values`, with the response format of Loki's old API.
pub(in super::super) async fn legacy_label_values(
    State(app): State<SharedApp>,
    Path(name): Path<String>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (values, completeness) = texts(&app, &request, Listing::Values(name)).await?;
    request.answer_bare(json!({ "values": values }), &completeness)
}

/// `/loki/api/v1/series`
pub(in super::super) async fn series(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let selectors: Vec<String> =
        request.params.all("match[]").chain(request.params.all("match")).map(str::to_owned).collect();
    if selectors.is_empty() {
        return Err(Refused::bad_request(
            "parameter match[] is missing: it must be a stream selector such as {app=\"web\"}",
        ));
    }
    let results = list(&app, &request, selectors, Listing::Streams).await?;
    let mut streams: BTreeSet<Labels> = BTreeSet::new();
    for outcome in results.outcomes {
        if let Outcome::Streams(found) = outcome {
            streams.extend(found);
        }
    }
    request.readers.check_listed(streams.len())?;
    let series: Vec<BTreeMap<_, _>> = streams.iter().map(|labels| labels.iter().collect()).collect();
    request.answer(&json!(series).to_string(), &results.completeness)
}

/// `/loki/api/v1/detected_labels`: label names with their numbers of values.
pub(in super::super) async fn detected_labels(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let selectors = request.params.first("query").map(str::to_owned).into_iter().collect();
    let results = list(&app, &request, selectors, Listing::Streams).await?;
    let mut values: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for outcome in results.outcomes {
        let Outcome::Streams(found) = outcome else { continue };
        for (name, value) in found.iter().flat_map(Labels::iter) {
            values.entry(name.to_owned()).or_default().insert(value.to_owned());
        }
    }
    let labels: Vec<_> =
        values.iter().map(|(label, values)| json!({ "label": label, "cardinality": values.len() })).collect();
    request.answer_bare(json!({ "detectedLabels": labels }), &results.completeness)
}

async fn texts(
    app: &App,
    request: &ReadRequest,
    listing: Listing,
) -> Result<(BTreeSet<String>, Completeness), Refused> {
    let selectors = request.params.first("query").map(str::to_owned).into_iter().collect();
    texts_of(app, request, selectors, listing).await
}

/// Returns the label names or values of the streams that match any of `selectors`, or of all if there are none.
pub(super) async fn texts_of(
    app: &App,
    request: &ReadRequest,
    selectors: Vec<String>,
    listing: Listing,
) -> Result<(BTreeSet<String>, Completeness), Refused> {
    let results = list(app, request, selectors, listing).await?;
    let mut texts: BTreeSet<String> = BTreeSet::new();
    for outcome in results.outcomes {
        if let Outcome::Texts(found) = outcome {
            texts.extend(found);
        }
    }
    Ok((texts, results.completeness))
}

async fn list(app: &App, request: &ReadRequest, selectors: Vec<String>, list: Listing) -> Result<ScanResults, Refused> {
    let range = request.range(SIX_HOURS)?;
    if selectors.len() > SELECTORS_MAX {
        let message =
            format!("parameter match[]: {} selectors, but at most {SELECTORS_MAX} are allowed", selectors.len());
        return Err(Refused::bad_request(message));
    }
    for selector in &selectors {
        logql::parse_selector(selector).map_err(bad_request)?;
    }
    app.query_mesh(&request.scope, Work::Streams { range, selectors, list }).await
}

/// Maximum selectors per request, because each is matched against every stream. A guess.
const SELECTORS_MAX: usize = 100;
