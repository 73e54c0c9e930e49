//! `counts/{kind}`: counts of levels, field values and percentiles. Each line of JSON has the whole result so far.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use logmesh_logql as logql;
use logmesh_protocol::time::TimeRange;
use logmesh_query::{Count, Histogram, Slice, Tally, Totals};
use serde_json::{Value, json};

use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use super::slices::{line, respond};
use crate::app::SharedApp;

/// `/logmesh/v1/counts/{kind}`
pub(in super::super) async fn counts(
    State(app): State<SharedApp>,
    Path(kind): Path<String>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let range = request.range(HOUR)?;
    if range.start == range.end {
        return Err(Refused::bad_request("the time range is empty"));
    }
    let (tally, log) = (empty_tally(&kind, &request, range)?, request.log_query()?);
    respond(&request, app.queries.count(request.scope.clone(), log, range, tally), print).await
}

/// Returns the empty result that a request asks for.
fn empty_tally(kind: &str, request: &ReadRequest, range: TimeRange) -> Result<Tally, Refused> {
    Ok(match kind {
        "levels" => Tally::Levels { step_nanos: step_nanos(request, range)?, lines: BTreeMap::new() },
        "values" => {
            let (field, limit) = (field(request)?.to_owned(), request.limit(VALUES_LIMIT)? as usize);
            Tally::Values { field, limit, lines: BTreeMap::new(), totals: None }
        }
        "percentiles" => Tally::Percentiles { stages: unwrap_stages(request)?, numbers: Histogram::default() },
        _ => return Err(Refused::new(StatusCode::NOT_FOUND, "there are counts of levels, values and percentiles")),
    })
}

fn step_nanos(request: &ReadRequest, range: TimeRange) -> Result<u64, Refused> {
    let step = u64::try_from(request.step(&range)?.as_nanos()).unwrap_or(u64::MAX);
    let (points, max) = (range.nanos().div_ceil(step), logql::POINTS_MAX);
    if points > max { Err(bad_request(logql::PlanError::PointsMax { points, max })) } else { Ok(step) }
}

fn field(request: &ReadRequest) -> Result<&str, Refused> {
    let name = request.params.required("field")?;
    if name.starts_with(|c: char| c.is_ascii_digit()) || name.contains(|c: char| !c.is_ascii_alphanumeric() && c != '_')
    {
        return Err(Refused::bad_request("parameter field: must be a name of letters, digits and _, such as status"));
    }
    Ok(name)
}

fn unwrap_stages(request: &ReadRequest) -> Result<String, Refused> {
    let field = field(request)?;
    match request.params.first("unit") {
        None | Some("number") => Ok(format!("| unwrap {field} | __error__=\"\"")),
        Some(unit @ ("duration" | "bytes")) => Ok(format!("| unwrap {unit}({field}) | __error__=\"\"")),
        Some(_) => Err(Refused::bad_request("parameter unit: must be number, duration or bytes")),
    }
}

fn print(Slice { query, progress, .. }: Slice<'_, Count>) -> Bytes {
    let others = format!(",\"counted_from\":\"{}\",\"bytes\":{}", progress.next.end.as_nanos(), progress.cost.bytes);
    line(&to_json(query.tally()).to_string(), &others, progress).into()
}

/// Returns the field `data` of a line.
fn to_json(tally: &Tally) -> Value {
    match tally {
        Tally::Levels { step_nanos, lines } => json!({ "step": *step_nanos as f64 / 1e9, "levels": lines }),
        Tally::Values { limit, lines, totals, .. } => most_frequent(lines, *limit, *totals),
        Tally::Percentiles { numbers, .. } => {
            let [p50, p95, p99, max] = [50, 95, 99, 100].map(|percent| numbers.percentile(percent));
            json!({ "lines": numbers.count(), "p50": p50, "p95": p95, "p99": p99, "max": max })
        }
    }
}

fn most_frequent(lines: &BTreeMap<String, u64>, limit: usize, totals: Option<Totals>) -> Value {
    let mut values: Vec<(&String, &u64)> = lines.iter().filter(|(value, _)| !value.is_empty()).collect();
    values.sort_by_key(|(_, count)| Reverse(**count));
    let Totals { lines, distinct } =
        totals.unwrap_or(Totals { lines: lines.values().sum(), distinct: values.len() as u64 });
    json!({ "lines": lines, "distinct": distinct, "values": values[..limit.min(values.len())] })
}

/// Default number of values in an answer.
const VALUES_LIMIT: u32 = 10;
