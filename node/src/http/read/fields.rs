//! `detected_fields` and `detected_field/{name}/values`: the fields of the newest lines that match a query.

use axum::extract::{Path, State};
use axum::response::Response;
use logmesh_logql::QueryParams;
use logmesh_protocol::query::Completeness;
use logmesh_query::{Field, FieldTable};
use logmesh_runtime::limits::Limit;
use serde_json::{Value, json};

use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest};
use crate::app::{App, SharedApp};

/// `/loki/api/v1/detected_fields`
pub(in super::super) async fn detected_fields(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let limit = request.limit(FIELDS_LIMIT)?;
    let (table, completeness) = table(&app, &request).await?;
    let fields: Vec<Value> = table.iter().take(limit as usize).map(|(label, field)| to_json(label, field)).collect();
    request.answer_bare(json!({ "fields": fields, "limit": limit }), &completeness)
}

/// `/loki/api/v1/detected_field/{name}/values`
pub(in super::super) async fn detected_field_values(
    State(app): State<SharedApp>,
    Path(name): Path<String>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let limit = request.limit(FIELDS_LIMIT)?;
    let (table, completeness) = table(&app, &request).await?;
    let values: Vec<&String> =
        table.field(&name).into_iter().flat_map(|field| &field.values).take(limit as usize).collect();
    request.answer_bare(json!({ "values": values, "limit": limit }), &completeness)
}

fn to_json(label: &str, field: &Field) -> Value {
    let (kind, cardinality) = (field.kind().name(), field.values.len());
    // Grafana's Logs Drilldown recognises metadata by null.
    let parsers = field.is_extracted.then_some(&field.parsers);
    let mut json = json!({ "label": label, "type": kind, "cardinality": cardinality, "parsers": parsers });
    // Grafana's Logs Drilldown queries a nested field by this path.
    if !field.json_path.is_empty() {
        json["jsonPath"] = json!(field.json_path);
    }
    json
}

async fn table(app: &App, request: &ReadRequest) -> Result<(FieldTable, Completeness), Refused> {
    let log = request.log_query()?;
    let range = request.range(HOUR)?;
    let step = request.step(&range)?;
    let entries_max = request.readers.count_max(Limit::Entries);
    let line_limit = match request.params.number("line_limit")? {
        Some(0) => return Err(Refused::bad_request("parameter line_limit: must be at least 1")),
        lines => lines.unwrap_or(LINE_LIMIT.min(entries_max)),
    };
    request.readers.check_entries("line_limit", line_limit)?;
    let params = QueryParams { limit: line_limit, ..QueryParams::range(range.start, range.end, step) };
    Ok(app.queries.fields(&request.scope, log, &params).await?.into_parts())
}

/// Default maximum number of fields in an answer, or of values if the request is for a single field.
const FIELDS_LIMIT: u32 = 1_000;
/// Default number of lines to examine.
const LINE_LIMIT: u32 = 100;
