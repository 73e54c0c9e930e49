//! `addresses` and `line/{address}`: permanent addresses of lines, and the lines around a line.
//!
//! An address depends only on the record, so it is valid on every node for as long as the record is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use logmesh_logql::{self as logql, Direction, Expr, Partial, QueryParams, Stream};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::Labels;
use logmesh_protocol::time::{TimeRange, Timestamp};
use serde_json::{Value, json};

use super::super::missing::combine;
use super::super::refusal::Refused;
use super::queries::read_streams;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use crate::app::{App, SharedApp};
use crate::limits::Limit;
use crate::query::{Listing, Outcome, Work};

/// `/logmesh/v1/addresses`
pub(in super::super) async fn addresses(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let time = request.params.timestamp("time")?.ok_or_else(|| Refused::bad_request("parameter time is missing"))?;
    let (lines, completeness) = lines_at(&app, &request, &Expr::Log(request.log_query()?), time).await?;
    let limit = request.readers.count_max(Limit::Entries) as usize;
    let shown: Vec<Value> = lines.iter().take(limit).map(Line::to_json).collect();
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
    let (line, mut completeness) = find(&app, &request, &address).await?;
    let circles = circles(&line.labels);
    let Some(circle) = circles.get(request.params.number("circle")?.unwrap_or(0) as usize) else {
        return Err(bad_request(format!("parameter circle: the widest circle of this line is {}", circles.len() - 1)));
    };
    let expr = logql::parse(circle).map_err(bad_request)?;
    let mut answer = line.to_json();
    let sides = [
        ("before", line.time.saturating_sub(AROUND_MAX), line.time, Direction::Backward),
        ("after", line.time, line.time.saturating_add(AROUND_MAX), Direction::Forward),
    ];
    for (side, start, end, direction) in sides.into_iter().filter(|_| limit > 0) {
        // The lines after it include the line itself.
        let read = limit + u32::from(direction == Direction::Forward);
        let params = QueryParams { limit: read, direction, ..QueryParams::range(start, end, HOUR) };
        let (streams, part) = read_streams(&app, &request.scope, &expr, &params).await?;
        combine(&mut completeness, part);
        let others = in_order(streams).into_iter().filter(|other| other.address != address);
        answer[side] = others.take(limit as usize).map(|other| other.to_json()).collect();
    }
    answer["circles"] = circles.into();
    request.answer_bare(answer, &completeness)
}

/// Returns the time in an address, or an error if the text is not an address.
pub(in super::super) fn time_of_address(address: &str) -> Result<Timestamp, Refused> {
    let is_hash =
        |hash: &str| hash.len() == HASH_DIGITS && hash.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let nanos = address.rsplit_once('-').filter(|(_, hash)| is_hash(hash)).and_then(|(nanos, _)| nanos.parse().ok());
    let message = "the address of a line consists of nanoseconds, a dash and 8 hexadecimal digits";
    nanos.map(Timestamp::from_nanos).ok_or_else(|| Refused::bad_request(message))
}

/// A line as a query returns it, with the address of the stored record.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Line {
    time: Timestamp,
    address: String,
    labels: Labels,
    text: String,
}

impl Line {
    fn to_json(&self) -> Value {
        let stream: BTreeMap<&str, &str> = self.labels.iter().collect();
        json!({ "address": self.address, "time": self.time.as_nanos().to_string(), "stream": stream, "line": self.text })
    }
}

/// Returns the address of a record. People keep addresses, so the hash must never change.
fn address_of(time: Timestamp, labels: &Labels, text: &str) -> String {
    let mut hasher = blake3::Hasher::new();
    for (name, value) in labels.iter().filter(|(name, _)| *name != "__tenant_id__") {
        hasher.update(name.as_bytes()).update(&[0]).update(value.as_bytes()).update(&[0]);
    }
    format!("{}-{}", time.as_nanos(), &hasher.update(text.as_bytes()).finalize().to_hex()[..HASH_DIGITS])
}

async fn find(app: &App, request: &ReadRequest, address: &str) -> Result<(Line, Completeness), Refused> {
    let time = time_of_address(address)?;
    let work = Work::Streams { range: instant(time), selectors: Vec::new(), list: Listing::Streams };
    let listed = app.scan_mesh(&request.scope, work).await?;
    // The next scan needs the permit.
    drop(listed.admitted);
    let (mut completeness, mut selectors) = (listed.completeness, BTreeSet::new());
    for outcome in listed.outcomes {
        if let Outcome::Streams(streams) = outcome {
            selectors.extend(streams.iter().map(widest));
        }
    }
    for selector in selectors {
        let (lines, part) = lines_at(app, request, &logql::parse(&selector).map_err(bad_request)?, time).await?;
        combine(&mut completeness, part);
        let is_cut = lines.len() >= SAME_TIME_MAX as usize;
        match lines.into_iter().find(|line| line.address == address) {
            Some(line) => return Ok((line, completeness)),
            None if is_cut => return Err(bad_request(format!("more than {SAME_TIME_MAX} lines have this timestamp"))),
            None => {}
        }
    }
    let (status, why) = match completeness.complete {
        true => (StatusCode::NOT_FOUND, "it has expired, was deleted or belongs to another tenant".to_owned()),
        false => (StatusCode::SERVICE_UNAVAILABLE, completeness.warnings().join("; ")),
    };
    Err(Refused::new(status, format!("this line was not found: {why}")))
}

/// Returns the lines of a log query that have exactly this time.
async fn lines_at(
    app: &App,
    request: &ReadRequest,
    expr: &Expr,
    time: Timestamp,
) -> Result<(BTreeSet<Line>, Completeness), Refused> {
    let params = QueryParams { limit: SAME_TIME_MAX, ..QueryParams::range(time, instant(time).end, HOUR) };
    let plan = logql::plan(expr, &params).map_err(bad_request)?;
    let part = plan.part().expect("a log query reads records").clone();
    let results = app.query_mesh(&request.scope, Work::Part(part)).await?;
    let lines = app.run_blocking(move || {
        let mut lines = BTreeSet::new();
        for outcome in results.outcomes {
            let Outcome::Partial(Partial::Log { streams, entries }) = outcome else { continue };
            lines.extend(entries.into_iter().filter_map(|entry| {
                let stored = streams.get(entry.stream as usize)?;
                let address = address_of(time, stored, entry.stored.as_ref().unwrap_or(&entry.line));
                Some(Line { time, address, labels: entry.labels.unwrap_or_else(|| stored.clone()), text: entry.line })
            }));
        }
        lines
    });
    Ok((lines.await?, results.completeness))
}

fn instant(time: Timestamp) -> TimeRange {
    TimeRange { start: time, end: time.saturating_add(Duration::from_nanos(1)) }
}

fn in_order(streams: Vec<Stream>) -> Vec<Line> {
    let mut lines = Vec::new();
    for Stream { labels, entries } in streams {
        lines.extend(entries.into_iter().map(|entry| {
            let address = address_of(entry.timestamp, &labels, &entry.line);
            Line { time: entry.timestamp, address, labels: labels.clone(), text: entry.line }
        }));
    }
    lines.sort_by_key(|line| line.time);
    lines
}

/// Returns selectors of which each includes the one before: the stream, its service, its namespace, and all streams.
fn circles(labels: &Labels) -> Vec<String> {
    let selector = |keeps: &dyn Fn(&str) -> bool| {
        let kept = labels.iter().filter(|(name, _)| keeps(name));
        let matchers: Vec<String> = kept.map(|(name, value)| format!("{name}={}", json!(value))).collect();
        (!matchers.is_empty()).then(|| format!("{{{}}}", matchers.join(", ")))
    };
    let circles = [
        selector(&|name| !LEVEL_LABELS.contains(&name)),
        selector(&|name| name == SERVICE || NAMESPACE_LABELS.contains(&name)),
        selector(&|name| NAMESPACE_LABELS.contains(&name)),
        Some(widest(labels)),
    ];
    let mut circles: Vec<String> = circles.into_iter().flatten().collect();
    circles.dedup();
    circles
}

/// Returns a selector for this stream and as many others as possible. LogQL has none for all streams.
fn widest(labels: &Labels) -> String {
    let other = labels.iter().next().filter(|_| labels.value(SERVICE).is_none());
    format!("{{{}=~\".+\"}}", other.map_or(SERVICE, |(name, _)| name))
}

const SERVICE: &str = "service_name";
/// Labels that split the output of one program. Circles ignore them, because other levels explain an error.
const LEVEL_LABELS: [&str; 4] = ["level", "detected_level", "severity", "stream"];
const NAMESPACE_LABELS: [&str; 3] = ["namespace", "k8s_namespace_name", "service_namespace"];
const HASH_DIGITS: usize = 8;
/// Maximum lines with one timestamp that each node returns. The lookup of a further line fails. A guess.
const SAME_TIME_MAX: u32 = 100_000;
/// Maximum distance of the lines around a line.
const AROUND_MAX: Duration = HOUR;
