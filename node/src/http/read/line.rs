//! `addresses` and `line/{address}`: permanent addresses of lines, and the lines around a line.

use std::collections::BTreeMap;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use logmesh_protocol::query::{Claim, Completeness};
use logmesh_query::{Around, Line};
use logmesh_runtime::limits::Limit;
use serde_json::{Value, json};

use super::super::refusal::Refused;
use super::request::{HttpRequest, ReadRequest, bad_request};
use crate::app::SharedApp;

/// `/logmesh/v1/addresses`
pub(in super::super) async fn addresses(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let time = request.params.timestamp("time")?.ok_or_else(|| Refused::bad_request("parameter time is missing"))?;
    let (lines, completeness) = app.queries.lines_at(&request.scope, request.log_query()?, time).await?;
    let limit = request.readers.count_max(Limit::Entries) as usize;
    let shown: Vec<Value> = lines.iter().take(limit).map(to_json).collect();
    request.answer_bare(json!({ "lines": shown, "more": lines.len() > limit }), &completeness)
}

/// `/logmesh/v1/line/{address}`
pub(in super::super) async fn line(
    State(app): State<SharedApp>,
    Path(address): Path<String>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let limit = request.params.number("around")?.unwrap_or(0);
    request.readers.check_entries("around", limit)?;
    let (line, mut completeness) = app.queries.find_line(&request.scope, &address).await?;
    let line = line.ok_or_else(|| not_found(&completeness))?;
    let circles = line.circles();
    let Some(circle) = circles.get(request.params.number("circle")?.unwrap_or(0) as usize) else {
        return Err(bad_request(format!("parameter circle: the widest circle of this line is {}", circles.len() - 1)));
    };
    let mut answer = to_json(&line);
    if limit > 0 {
        let around =
            app.queries.lines_around(&request.scope, &line, Around { circle, limit }, &mut completeness).await?;
        for (side, lines) in ["before", "after"].into_iter().zip(around) {
            answer[side] = lines.iter().map(to_json).collect();
        }
    }
    answer["circles"] = circles.into();
    request.answer_bare(answer, &completeness)
}

fn not_found(completeness: &Completeness) -> Refused {
    let (status, why) = match completeness.supports(Claim::Settled) {
        true => (StatusCode::NOT_FOUND, "it has expired, was deleted or belongs to another tenant".to_owned()),
        false => (StatusCode::SERVICE_UNAVAILABLE, completeness.warnings().join("; ")),
    };
    Refused::new(status, format!("this line was not found: {why}"))
}

fn to_json(line: &Line) -> Value {
    let stream: BTreeMap<&str, &str> = line.labels.iter().collect();
    let metadata: BTreeMap<&String, &String> = line.metadata.iter().map(|(name, value)| (name, value)).collect();
    let time = line.time.as_nanos().to_string();
    json!({ "address": line.address, "time": time, "stream": stream, "metadata": metadata, "line": line.text })
}
