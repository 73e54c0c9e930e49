//! `index/stats`, `index/volume` and `index/volume_range`: the amount of data in streams.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use logmesh_logql as logql;
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{Grouping, VolumeCell, VolumeQuery, VolumeSeries};
use logmesh_runtime::limits::Limit;
use serde_json::{Map, Value, json};

use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use crate::app::SharedApp;

/// `/loki/api/v1/index/stats`
pub(in super::super) async fn index_stats(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    request.params.required("query")?;
    let query = VolumeQuery {
        range: request.range(HOUR)?,
        selector: selector(&request)?.map(|(text, _)| text),
        step: None,
        grouping: Grouping::Streams,
    };
    let (series, completeness) = app.queries.volume(&request.scope, query).await?.into_parts();
    let whole = series.iter().map(total).fold(VolumeCell::default(), VolumeCell::plus);
    let fields =
        json!({ "streams": series.len(), "chunks": whole.chunks, "entries": whole.entries, "bytes": whole.bytes });
    request.answer_bare(fields, &completeness)
}

/// `/loki/api/v1/index/volume`
pub(in super::super) async fn volume(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (range, limit) = (request.range(HOUR)?, request.limit(VOLUME_LIMIT)?);
    let (series, completeness) =
        app.queries.volume(&request.scope, parse_volume_query(&request, range, None)?).await?.into_parts();
    let sample = |one: &VolumeSeries| json!({ "metric": metric(one), "value": [seconds(range.end), total(one).bytes.to_string()] });
    let result: Vec<Value> = largest(series, limit).iter().map(sample).collect();
    answer(&request, "vector", result, &completeness)
}

/// `/loki/api/v1/index/volume_range`. Each point has the volume from its timestamp up to the next point.
pub(in super::super) async fn volume_range(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (range, limit) = (request.range(HOUR)?, request.limit(VOLUME_LIMIT)?);
    let step = request.step(&range)?;
    let span = i128::from(range.end.as_nanos()) - i128::from(range.start.as_nanos());
    let points = span / i128::try_from(step.as_nanos()).unwrap_or(i128::MAX).max(1);
    if points > i128::from(logql::POINTS_MAX) {
        let max = logql::POINTS_MAX;
        let message = format!(
            "the answer would have {points} points per series, but at most {max} are allowed; use a longer step"
        );
        return Err(Refused::bad_request(message));
    }
    let (series, completeness) =
        app.queries.volume(&request.scope, parse_volume_query(&request, range, Some(step))?).await?.into_parts();
    let points = |one: &VolumeSeries| {
        let point = |(at, cell): &(u32, VolumeCell)| {
            json!([seconds(range.start.saturating_add(step.saturating_mul(*at))), cell.bytes.to_string()])
        };
        json!({ "metric": metric(one), "values": one.cells.iter().map(point).collect::<Vec<_>>() })
    };
    let result: Vec<Value> = largest(series, limit).iter().map(points).collect();
    answer(&request, "matrix", result, &completeness)
}

/// Answers with `result`, which begins with the largest series.
fn answer(request: &ReadRequest, kind: &str, result: Vec<Value>, found: &Completeness) -> Result<Response, Refused> {
    let data = |result: &[Value]| json!({ "resultType": kind, "result": result }).to_string();
    let max = request.readers.count_max(Limit::Series) as usize;
    if request.accepts_fewer_series() && request.readers.has_policy(Limit::Series) && result.len() > max {
        return request.answer_fewer_series(&data(&result[..max]), found);
    }
    request.readers.check_listed(result.len())?;
    request.answer(&data(&result), found)
}

fn parse_volume_query(request: &ReadRequest, range: TimeRange, step: Option<Duration>) -> Result<VolumeQuery, Refused> {
    request.params.required("query")?;
    let selector = selector(request)?;
    let named: Vec<String> = request.params.first("targetLabels").map_or_else(Vec::new, |names| {
        names.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
    });
    // By default, group by the labels in the selector, or by all labels if the selector is empty.
    let names = match &selector {
        _ if !named.is_empty() => Some(named),
        Some((_, matched)) => Some(matched.clone()),
        None => None,
    };
    let grouping = match (request.params.first("aggregateBy"), names) {
        (None | Some("series"), Some(names)) => Grouping::Values(names),
        (None | Some("series"), None) => Grouping::Streams,
        (Some("labels"), names) => Grouping::Names(names),
        (Some(other), _) => {
            let shown: String = other.chars().take(100).collect();
            let message = format!("parameter aggregateBy: {shown:?} is neither series nor labels");
            return Err(Refused::bad_request(message));
        }
    };
    Ok(VolumeQuery { range, selector: selector.map(|(text, _)| text), step, grouping })
}

/// Returns the selector and the labels in it. Returns `None` for `{}`, which selects all streams.
fn selector(request: &ReadRequest) -> Result<Option<(String, Vec<String>)>, Refused> {
    let text = request.params.required("query")?;
    let matcher = logql::RegexAllowance::default().parse_selector(text).map_err(bad_request)?;
    let mut names: Vec<String> = matcher.selector().matchers.iter().map(|matcher| matcher.name.clone()).collect();
    names.sort_unstable();
    names.dedup();
    Ok(Some((text.to_owned(), names)).filter(|(_, names)| !names.is_empty()))
}

/// Returns the `limit` largest series, largest first.
fn largest(mut series: Vec<VolumeSeries>, limit: u32) -> Vec<VolumeSeries> {
    series.sort_by_key(|one| std::cmp::Reverse(total(one).bytes));
    series.truncate(limit as usize);
    series
}

fn total(series: &VolumeSeries) -> VolumeCell {
    series.cells.iter().map(|(_, cell)| *cell).fold(VolumeCell::default(), VolumeCell::plus)
}

fn metric(series: &VolumeSeries) -> Map<String, Value> {
    series.group.iter().map(|(name, value)| (name.clone(), Value::from(value.as_str()))).collect()
}

/// Returns a timestamp in seconds, as an integer if possible.
fn seconds(time: Timestamp) -> Value {
    let millis = time.as_nanos().div_euclid(1_000_000);
    if millis % 1000 == 0 { json!(millis / 1000) } else { json!(millis as f64 / 1e3) }
}

/// Default maximum of series in an answer.
const VOLUME_LIMIT: u32 = 100;
