//! `experiment`: compares the outcomes of units that saw different variants.

use std::str::FromStr;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use logmesh_analysis::words::all_streams;
use logmesh_experiment::{Design, Measure, Note, OUTCOMES_MAX, Outcome, Tolerance};
use logmesh_logql::{Expr, FieldScan, LabelFilter, LogExpr, MatchOp, Matcher, Stage};
use logmesh_protocol::query::Completeness;
use logmesh_query::Experiment;
use logmesh_runtime::clock::rfc3339;
use serde_json::json;

use super::super::params::Params;
use super::super::refusal::Refused;
use super::request::{HttpRequest, ReadRequest, bad_request};
use crate::app::{App, SharedApp};

/// `/logmesh/v1/experiment`
pub(in super::super) async fn experiment(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (experiment, earlier) = read(&app, &request).await?;
    let range = experiment.range;
    let mut report = app.queries.experiment(&request.scope, experiment).await?;
    (report.result.start, report.result.end) = (Some(rfc3339(range.start)), Some(rfc3339(range.end)));
    report.result.notes.extend(earlier);
    request.answer(&json!(report.result).to_string(), &report.completeness)
}

/// Returns the experiment, and a note if it may have begun before its time range.
async fn read(app: &App, request: &ReadRequest) -> Result<(Experiment, Option<Note>), Refused> {
    let (params, range) = (&request.params, request.range(SINCE)?);
    if range.nanos() == 0 {
        return Err(Refused::bad_request("the time range is empty"));
    }
    let (key, by) = (params.first("key"), params.first("by"));
    let (units, variants) = match key {
        None => (vec![params.required("unit")?], vec![params.required("variant")?]),
        Some(_) => {
            let variants = params.first("variant").map_or(FLAG_VARIANTS.to_vec(), |variant| vec![variant]);
            (params.first("unit").into_iter().chain([FLAG_UNIT]).collect(), variants)
        }
    };
    let (mut outcomes, split) = (outcomes(params, units[0])?, parsed("split", params.first("split"))?);
    let (queries, scope, mut gaps) = (&app.queries, &request.scope, Completeness::default());
    let exposure = match (key, params.first("exposure")) {
        (Some(key), None) => evaluations(all_streams(), key),
        (Some(key), Some(text)) => {
            evaluations(queries.log_query(scope, range, ("exposure", text), &mut gaps).await?, key)
        }
        (None, _) => queries.log_query(scope, range, ("exposure", params.required("exposure")?), &mut gaps).await?,
    };
    let keys = [units.clone(), variants.clone(), Vec::from_iter(by)];
    let mut sources = vec![FieldScan::new(&exposure, keys, None, range).map_err(bad_request)?];
    let mut logs = vec![exposure.clone()];
    for outcome in &mut outcomes {
        let log = queries.log_query(scope, range, ("outcome", &outcome.query), &mut gaps).await?;
        let unit = if outcome.unit == units[0] { units.clone() } else { vec![outcome.unit.as_str()] };
        let scan = FieldScan::new(&log, [unit, Vec::new(), Vec::new()], outcome.value.as_deref(), range);
        sources.push(scan.map_err(bad_request)?);
        outcome.query = log.to_string();
        logs.push(log);
    }
    let is_final = params.flag("final")?;
    let scan = |range| FieldScan::new(&exposure, [units.clone(), variants.clone(), Vec::new()], None, range).ok();
    let earlier = app.queries.earlier_exposures(&request.scope, range, scan).await;
    let design = Design {
        exposure: Expr::Log(exposure).to_string(),
        unit: units[0].to_owned(),
        variant: variants[0].to_owned(),
        outcomes,
        control: params.first("control").map(str::to_owned),
        split,
        is_final,
    };
    Ok((Experiment { design, range, sources, logs, has_groups: by.is_some(), gaps }, earlier))
}

/// Returns the outcomes, with their queries as they were typed. The nth value of a parameter belongs to the nth outcome.
fn outcomes(params: &Params, unit: &str) -> Result<Vec<Outcome>, Refused> {
    let all = |name: &'static str| params.iter().filter(move |(other, _)| *other == name).map(|(_, value)| value);
    let nth = |name, at| all(name).nth(at).filter(|value| !value.is_empty());
    let count = params.all("outcome").count();
    if count > OUTCOMES_MAX {
        return Err(bad_request(format!("an experiment can have at most {OUTCOMES_MAX} outcomes and guardrails")));
    }
    for name in ["outcome", "value", "per_unit", "better", "tolerance", "outcome_unit", "if_empty"] {
        if all(name).skip(count).any(|value| !value.is_empty()) {
            return Err(bad_request(format!("parameter {name}: its outcome is missing or empty")));
        }
    }
    let outcome = |(at, query): (usize, &str)| {
        let value = nth("value", at);
        let measure = match (value, nth("per_unit", at)) {
            (None, None) => Measure::Rate,
            (Some(_), None | Some("sum")) => Measure::Sum,
            (Some(_), Some("mean")) => Measure::Mean,
            _ => return Err(Refused::bad_request("parameter per_unit: must be sum or mean, and needs a value")),
        };
        let tolerance = nth("tolerance", at).map(|text| Tolerance::parse(text, measure)).transpose();
        Ok(Outcome {
            query: query.to_owned(),
            unit: nth("outcome_unit", at).unwrap_or(unit).to_owned(),
            measure,
            value: value.map(str::to_owned),
            better: parsed("better", nth("better", at))?.unwrap_or_default(),
            tolerance: tolerance.map_err(|why| bad_request(format!("parameter tolerance: {why}")))?,
            if_empty: parsed("if_empty", nth("if_empty", at))?.unwrap_or_default(),
        })
    };
    params.all("outcome").enumerate().map(outcome).collect()
}

/// Narrows a query to OpenTelemetry's evaluations of a feature flag. Some bridges do not pass on the name of an event.
fn evaluations(mut log: LogExpr, key: &str) -> LogExpr {
    let equals = |name: &str, value: &str| {
        LabelFilter::Text(Matcher { name: name.to_owned(), op: MatchOp::Equal, value: value.to_owned() })
    };
    let [named, unnamed] = ["feature_flag.evaluation", ""].map(|event| Box::new(equals("event_name", event)));
    if !log.stages.iter().any(Stage::is_parser) {
        log.stages.push(Stage::Fields(Vec::new()));
    }
    log.stages.extend([equals("feature_flag_key", key), LabelFilter::Or(named, unnamed)].map(Stage::LabelFilter));
    log
}

fn parsed<T: FromStr<Err = &'static str>>(name: &str, text: Option<&str>) -> Result<Option<T>, Refused> {
    text.map(str::parse).transpose().map_err(|why| bad_request(format!("parameter {name}: {why}")))
}

/// The default length of the time range.
const SINCE: Duration = Duration::from_secs(14 * 24 * 3600);
const FLAG_UNIT: &str = "feature_flag.context.id";
/// The attributes with the variant: the present one, its former name, and the value for flags without variants.
const FLAG_VARIANTS: [&str; 3] = ["feature_flag.result.variant", "feature_flag.variant", "feature_flag.result.value"];
