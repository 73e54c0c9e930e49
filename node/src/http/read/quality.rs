//! `quality`: joins the predictions of a model with their labels.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use logmesh_experiment::quality::{PARAMETERS, Question};
use logmesh_logql::parse_duration;
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::TimeRange;
use logmesh_query::Predictions;
use logmesh_runtime::clock::Clock;
use serde_json::json;

use super::super::params::Params;
use super::super::refusal::Refused;
use super::request::{HttpRequest, ReadRequest, bad_request};
use crate::app::SharedApp;

/// `/logmesh/v1/quality`
pub(in super::super) async fn quality(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (question, now) = (question(&request.params)?, Clock::timestamp());
    let due = now.saturating_sub(question.wait);
    let mut range = request.params.range(due, request.readers.range_within(SINCE))?;
    if !question.wait.is_zero() {
        range.end = range.end.min(due);
    }
    if range.end <= range.start {
        return Err(Refused::bad_request("the time range is empty, or all its predictions are younger than wait"));
    }
    // The outcomes are read up to now.
    request.allowed_range(TimeRange { end: range.end.max(now), ..range })?;
    let text = request.params.required("prediction")?;
    let mut gaps = Completeness::default();
    let log = &app.queries.log_query(&request.scope, range, ("prediction", text), &mut gaps).await?;
    let report = app.queries.quality(&request.scope, &question, Predictions { log, range, gaps }, now).await?;
    request.answer(&json!(report.result).to_string(), &report.completeness)
}

/// Refuses a parameter that is unknown or repeated, because the others could pass without its requirement.
fn question(params: &Params) -> Result<Question, Refused> {
    for (name, _) in params.iter() {
        if !OTHERS.contains(&name) && PARAMETERS.iter().all(|(known, ..)| *known != name) {
            return Err(bad_request(format!("there is no parameter {:?}", &name[..name.floor_char_boundary(100)])));
        }
    }
    if let Some((name, ..)) = PARAMETERS.iter().find(|(name, ..)| params.all(name).count() > 1) {
        return Err(bad_request(format!("parameter {name}: is given twice")));
    }
    let question = Question::parse(|name| params.first(name), |text| parse_duration(text).ok());
    question.map_err(|(name, why)| bad_request(format!("parameter {name}: {why}")))
}

/// The default length of the time range.
const SINCE: Duration = Duration::from_hours(14 * 24);
/// The parameters that are no part of a question.
const OTHERS: [&str; 5] = ["prediction", "start", "end", "since", "strict"];
