//! Lists label names, label values and streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::Labels;
use logmesh_query::{Evaluated, StreamSet};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::super::held::hold;
use super::super::refusal::Refused;
use super::request::{HttpRequest, ReadRequest, SIX_HOURS};
use crate::app::{App, SharedApp};

/// `/loki/api/v1/labels`
pub(in super::super) async fn labels(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    answer(&request, texts(&app, &request, None).await?, |texts| texts)
}

/// `/loki/api/v1/label/{name}/values`
pub(in super::super) async fn label_values(
    State(app): State<SharedApp>,
    Path(name): Path<String>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    answer(&request, texts(&app, &request, Some(name)).await?, |texts| texts)
}

/// `/api/prom/label`, with the response format of Loki's old API.
pub(in super::super) async fn legacy_labels(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    answer_legacy(&request, texts(&app, &request, None).await?)
}

/// `/api/prom/label/{name}/values`, with the response format of Loki's old API.
pub(in super::super) async fn legacy_label_values(
    State(app): State<SharedApp>,
    Path(name): Path<String>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    answer_legacy(&request, texts(&app, &request, Some(name)).await?)
}

/// `/loki/api/v1/series`. Without a selector, lists all streams.
pub(in super::super) async fn series(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let selectors: Vec<String> =
        request.params.all("match[]").chain(request.params.all("match")).map(str::to_owned).collect();
    let streams = app.queries.streams(&request.scope, stream_set(&request, selectors)?).await?;
    request.readers.check_listed(streams.result.len())?;
    answer(&request, streams, |streams| Vec::from_iter(streams.into_iter().map(Series)))
}

/// `/loki/api/v1/detected_labels`: label names with their numbers of values.
pub(in super::super) async fn detected_labels(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let selectors = request.params.first("query").map(str::to_owned).into_iter().collect();
    let streams = app.queries.streams(&request.scope, stream_set(&request, selectors)?).await?;
    let mut values: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (name, value) in streams.result.iter().flat_map(Labels::iter) {
        values.entry(name).or_default().insert(value);
    }
    let labels: Vec<_> =
        values.iter().map(|(label, values)| json!({ "label": label, "cardinality": values.len() })).collect();
    request.answer_bare(json!({ "detectedLabels": labels }), &streams.completeness)
}

/// Answers with a list. Its memory stays reserved until the client has read it.
fn answer<T, S: Serialize>(request: &ReadRequest, list: Evaluated<T>, shown: fn(T) -> S) -> Result<Response, Refused> {
    let data = serde_json::to_string(&shown(list.result)).expect("texts can be written as JSON");
    Ok(hold(request.answer(&data, &list.completeness)?, list.admitted.map(|admitted| admitted.into_memory(data.len()))))
}

fn answer_legacy(request: &ReadRequest, list: Evaluated<BTreeSet<String>>) -> Result<Response, Refused> {
    let bytes = list.result.iter().map(String::len).sum();
    let fields = Value::from_iter([("values", Value::from_iter(list.result))]);
    Ok(hold(
        request.answer_bare(fields, &list.completeness)?,
        list.admitted.map(|admitted| admitted.into_memory(bytes)),
    ))
}

/// Labels that are written as an object.
struct Series(Labels);

impl Serialize for Series {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter())
    }
}

async fn texts(app: &App, request: &ReadRequest, name: Option<String>) -> Result<Evaluated<BTreeSet<String>>, Refused> {
    let selectors = request.params.first("query").map(str::to_owned).into_iter().collect();
    Ok(app.queries.labels(&request.scope, stream_set(request, selectors)?, name).await?)
}

/// Returns the values of the label `name`, or all names, of the streams that match any of `selectors`, or of all streams
/// if there are none.
pub(super) async fn texts_of(
    app: &App,
    request: &ReadRequest,
    selectors: Vec<String>,
    name: Option<String>,
) -> Result<(BTreeSet<String>, Completeness), Refused> {
    Ok(app.queries.labels(&request.scope, stream_set(request, selectors)?, name).await?.into_parts())
}

fn stream_set(request: &ReadRequest, selectors: Vec<String>) -> Result<StreamSet, Refused> {
    let mut range = request.range(SIX_HOURS)?;
    range.end = range.end.max(range.start.saturating_add(RANGE_MIN));
    if selectors.len() > SELECTORS_MAX {
        let message =
            format!("parameter match[]: {} selectors, but at most {SELECTORS_MAX} are allowed", selectors.len());
        return Err(Refused::bad_request(message));
    }
    Ok(StreamSet { range, selectors })
}

/// Minimum time range of a listing. Grafana's "Show context" sends the millisecond of a line as both start and end.
const RANGE_MIN: Duration = Duration::from_millis(1);
/// Maximum selectors per request, because each is matched against every stream. A guess.
const SELECTORS_MAX: usize = 100;
