//! `samples`: the kept samples of a recording rule. A client that sees the rule may read them.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use logmesh_alerts::kept::{Combine, Figure, Wanted};
use logmesh_query::QueryError;
use logmesh_runtime::clock::Clock;
use logmesh_settings::config::show_duration;
use tokio::time::timeout;

use super::super::refusal::Refused;
use super::request::{HttpRequest, ReadRequest, bad_request};
use crate::app::{App, SharedApp};

/// `GET /logmesh/v1/samples`
pub(in super::super) async fn samples(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    app.queries.refuse_while_looking()?;
    let (figure, keeper, params) = (find(&app, &request)?, &app.alerts.keeper, &request.params);
    let combine = match params.first("combine") {
        None | Some("mean") => Combine::Mean,
        Some("sum") => Combine::Sum,
        Some("min") => Combine::Min,
        Some("max") => Combine::Max,
        Some(_) => return Err(bad_request("parameter combine: must be mean, sum, min or max")),
    };
    let (range, step) = (params.range(Clock::timestamp(), SINCE)?, params.duration("step")?.unwrap_or_default());
    let (has_zeros, time_max) = (params.flag("zeros")?, app.config.query.timeout);
    let reading =
        keeper.chart(&app.alerts.duties, &figure, Wanted { range, step, combine, charged: &request.scope.charged });
    let (chart, completeness) = timeout(time_max, reading).await.map_err(|_| QueryError::TimedOut(time_max))??;
    let mut fields = app.queries.run_blocking(move || chart.to_json(has_zeros)).await?;
    fields["keep"] = keeper.class().map(|class| show_duration(class.wanted.life())).into();
    request.answer_bare(fields, &completeness)
}

fn find(app: &App, ReadRequest { params, scope, .. }: &ReadRequest) -> Result<Figure, Refused> {
    let (rule, namesake) = (params.required("rule")?, params.number("namesake")?.unwrap_or(0));
    let fits = |name, value: &str| params.first(name).is_none_or(|wanted| wanted == value);
    let mut groups = app.alerts.ruler.groups(&scope.tenants, scope.owner.as_deref());
    groups.retain(|group| fits("namespace", &group.stored.namespace) && fits("group", &group.stored.spec.name));
    let mut found = groups.iter().filter_map(|group| Figure::named(group, rule, namesake as usize));
    match (found.next(), found.next()) {
        (Some(figure), None) => Ok(figure),
        (Some(_), Some(_)) => Err(bad_request("several rules have this name; name the tenant, namespace and group")),
        (None, _) => Err(Refused::new(StatusCode::NOT_FOUND, "no rule of this name has the label logmesh_keep")),
    }
}

/// The default length of the time range.
const SINCE: Duration = Duration::from_hours(24);
