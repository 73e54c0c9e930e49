//! `compare`: the fields in which a selection of lines differs from a baseline.

use axum::extract::State;
use axum::response::Response;
use logmesh_analysis::compare::{Drift, DriftOptions, Finding, LineSet, Period, Report, THRESHOLD, field_name};
use logmesh_analysis::words::with_keys;
use logmesh_api::wording::describe;
use logmesh_logql::{self as logql, Expr, LabelFilter, LogExpr, MatchOp, Matcher, Stage};
use logmesh_protocol::time::TimeRange;
use logmesh_query::Against;
use logmesh_runtime::clock::rfc3339;
use serde_json::{Value, json};

use super::super::baselines::read_choice;
use super::super::params::Params;
use super::super::refusal::Refused;
use super::request::{HOUR, HttpRequest, ReadRequest, bad_request};
use crate::app::{App, SharedApp};

/// `/logmesh/v1/compare`
pub(in super::super) async fn compare(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    if request.params.flag("check")?
        || ["saved", "each", "fields"].iter().any(|name| request.params.first(name).is_some())
    {
        return drift(&app, &request).await;
    }
    let (sets, threshold) = (sets(&request)?, threshold(&request.params)?);
    let choice = read_choice(&request.params).0.without(by(&request.params)?.as_deref());
    let (mut report, mut completeness) =
        app.queries.compare(&request.scope, sets.clone(), threshold, choice).await?.into_parts();
    for (set, size) in sets.iter().zip([&mut report.selection, &mut report.baseline]) {
        app.queries.recount(&request.scope, set, size, &mut completeness).await?;
    }
    explain_empty_sets(&app, &request, &sets, &mut report).await?;
    [report.range, report.baseline_range] = sets.each_ref().map(|set| Some(period(set)));
    request.answer(&json!(report).to_string(), &completeness)
}

/// Answers a request with `saved`, `each`, `fields` or `check`.
async fn drift(app: &App, request: &ReadRequest) -> Result<Response, Refused> {
    let (scope, (choice, each)) = (&request.scope, read_choice(&request.params));
    let options = DriftOptions { threshold: threshold(&request.params)?, choice, each };
    let (selection, baseline, saved) = match request.params.first("saved") {
        Some(name) => {
            let (selection, (about, profile)) = (selection_alone(request)?, app.queries.baseline(scope, name)?);
            (selection, Against::Saved(about.query.clone(), profile), Some(about))
        }
        None => sets(request).map(|[selection, baseline]| (selection, Against::Lines(baseline), None))?,
    };
    let earlier = if let Against::Lines(set) = &baseline { Some(set.clone()) } else { None };
    let (mut drift, mut completeness) = app.queries.drift(scope, (selection.clone(), baseline), options).await?;
    app.queries.recount(scope, &selection, &mut drift.report.selection, &mut completeness).await?;
    if let Some(earlier) = &earlier {
        app.queries.recount(scope, earlier, &mut drift.report.baseline, &mut completeness).await?;
    }
    let of_saved =
        saved.as_ref().and_then(|about| Some(Period { start: about.start.clone()?, end: about.end.clone()? }));
    (drift.report.range, drift.report.baseline_range) =
        (Some(period(&selection)), earlier.as_ref().map(period).or(of_saved));
    let sets = Vec::from_iter([selection].into_iter().chain(earlier));
    if let Some(reason) = explain_empty_sets(app, request, &sets, &mut drift.report).await? {
        drift.reason = reason;
    }
    let mut data = with_summaries(&drift);
    if let Some(about) = saved {
        data["saved"] = json!(about);
    }
    request.answer(&data.to_string(), &completeness)
}

fn period(set: &LineSet) -> Period {
    Period { start: rfc3339(set.range.start), end: rfc3339(set.range.end) }
}

/// Adds to a report why `by` and `of` have left the selection or the baseline empty, and returns the first reason.
async fn explain_empty_sets(
    app: &App,
    request: &ReadRequest,
    sets: &[LineSet],
    report: &mut Report,
) -> Result<Option<String>, Refused> {
    let Some((by, values)) = by(&request.params)?.zip(request.params.first("of")) else { return Ok(None) };
    let sizes = [report.selection, report.baseline];
    for (((set, size), value), log) in sets.iter().zip(sizes).zip(values.rsplit(',')).zip(undivided(&request.params)?) {
        if size.lines == 0 {
            let whole = LineSet { query: Expr::Log(log).to_string(), range: set.range };
            let found = app.queries.explain_split(&request.scope, whole, (by.clone(), value.to_owned())).await?;
            report.unmatched.extend(found);
        }
    }
    report.unmatched.dedup();
    Ok(report.unmatched.first().filter(|_| sizes.iter().any(|size| size.lines == 0)).map(ToString::to_string))
}

/// Returns the JSON of a result, with a sentence for each finding.
fn with_summaries(drift: &Drift) -> Value {
    let add = |list: &mut Value, findings: &[Finding]| {
        findings.iter().enumerate().for_each(|(at, finding)| list[at]["summary"] = describe(finding).into());
    };
    let mut data = json!(drift);
    add(&mut data["findings"], &drift.report.findings);
    add(&mut data["minor"], &drift.minor);
    drift.groups.iter().enumerate().for_each(|(at, group)| add(&mut data["groups"][at]["findings"], &group.findings));
    data
}

/// Returns the selection of a request whose baseline is saved.
fn selection_alone(request: &ReadRequest) -> Result<LineSet, Refused> {
    let params = &request.params;
    let has_baseline =
        ["baseline_query", "baseline_start", "baseline_end"].iter().any(|name| params.first(name).is_some());
    if has_baseline || params.first("of").is_some_and(|values| values.contains(',')) {
        return Err(Refused::bad_request(
            "a saved baseline needs no other: leave out its query and times, and give `of` one value",
        ));
    }
    let [log, _] = queries(params)?;
    Ok(LineSet { query: Expr::Log(log).to_string(), range: request.range(HOUR)? })
}

/// Returns the selection and the baseline.
fn sets(request: &ReadRequest) -> Result<[LineSet; 2], Refused> {
    let params = &request.params;
    let range = request.range(HOUR)?;
    let start = params.timestamp("baseline_start")?.unwrap_or(range.start);
    let end = params.timestamp("baseline_end")?.unwrap_or(range.end);
    if end < start {
        return Err(Refused::bad_request("the baseline ends before it starts (baseline_start, baseline_end)"));
    }
    let baseline_range = request.allowed_range(TimeRange { start, end })?;
    let [query, baseline_query] = queries(params)?.map(|log| Expr::Log(log).to_string());
    if query == baseline_query && range.start <= start && end <= range.end {
        return Err(Refused::bad_request(
            "the selection contains the whole baseline; give the baseline another query or time range (baseline_query, \
             baseline_start, baseline_end), or compare by a label (by, of)",
        ));
    }
    Ok([LineSet { query, range }, LineSet { query: baseline_query, range: baseline_range }])
}

/// Returns the queries of the selection and the baseline.
fn queries(params: &Params) -> Result<[LogExpr; 2], Refused> {
    let mut logs = undivided(params)?;
    let Some(name) = by(params)? else { return Ok(logs) };
    let values: Vec<&str> = params.required("of")?.split(',').collect();
    if values.len() > 2 {
        return Err(Refused::bad_request("parameter of: must be one value, or two with a comma between them"));
    }
    for (log, value) in logs.iter_mut().zip(values.into_iter().rev()) {
        let matcher = Matcher { name: name.clone(), op: MatchOp::Equal, value: value.to_owned() };
        log.stages.push(Stage::LabelFilter(LabelFilter::Text(matcher)));
    }
    Ok(logs)
}

/// Like [`queries`], without the filters of `by` and `of`.
fn undivided(params: &Params) -> Result<[LogExpr; 2], Refused> {
    let selection = log_query(params.required("query")?)?;
    let baseline = params.first("baseline_query").map_or(Ok(selection.clone()), log_query);
    let baseline = baseline.map_err(|error| bad_request(format!("parameter baseline_query: {error}")))?;
    Ok([selection, baseline].map(|log| with_keys(log, params.first("by"))))
}

/// Returns the label that divides the lines into the two sets.
fn by(params: &Params) -> Result<Option<String>, Refused> {
    if params.first("by").or(params.first("of")).is_none() {
        return Ok(None);
    }
    let name = params.required("by")?;
    if name.starts_with(|c: char| c.is_ascii_digit())
        || !name.chars().all(|c| c.is_alphanumeric() || "_.-@$/".contains(c))
    {
        return Err(Refused::bad_request("parameter by: must be the name of a label, such as service_version"));
    }
    Ok(Some(field_name(name)))
}

fn log_query(text: &str) -> Result<LogExpr, Refused> {
    match logql::parse_request(text).map_err(bad_request)? {
        Expr::Log(log) => Ok(log),
        Expr::Metric(_) => Err(Refused::bad_request("a comparison needs a log query, not a metric query")),
    }
}

fn threshold(params: &Params) -> Result<f64, Refused> {
    let Some(text) = params.first("threshold") else { return Ok(THRESHOLD) };
    let threshold = text.parse().ok().filter(|number| (0.0..f64::INFINITY).contains(number));
    threshold.ok_or_else(|| Refused::bad_request("parameter threshold: must be a number from 0 up, such as 0.1"))
}
