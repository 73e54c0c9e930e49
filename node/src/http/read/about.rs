//! Routes that need no logs: formatting of queries, version, limits and settings.

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use logmesh_logql as logql;
use logmesh_runtime::limits::Limit;
use logmesh_settings::config::Config;
use serde_json::{Value, json};

use super::super::caller::Caller;
use super::super::params::Params;
use super::super::refusal::Refused;
use super::client::Client;
use super::ranges::{range_max, retention};
use super::request::{HttpRequest, ReadRequest, bad_request};
use crate::app::SharedApp;

/// `/loki/api/v1/format_query`
pub(in super::super) async fn format_query(
    State(app): State<SharedApp>,
    request: HttpRequest,
) -> Result<Json<Value>, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let expr = logql::parse_request(request.params.required("query")?).map_err(bad_request)?;
    Ok(Json(json!({ "status": "success", "data": logql::pretty(&expr) })))
}

/// `/loki/api/v1/status/buildinfo`. Clients use the version to decide which features they can use.
pub(in super::super) async fn build_info() -> Json<Value> {
    Json(json!({
        "version": LOKI_VERSION,
        "revision": concat!("logmesh-", env!("CARGO_PKG_VERSION")),
        "branch": "logmesh",
        "buildUser": "",
        "buildDate": "",
        "goVersion": "",
    }))
}

/// `/loki/api/v1/drilldown-limits`. Grafana's Logs Drilldown needs this to start.
pub(in super::super) async fn drilldown_limits(
    State(app): State<SharedApp>,
    caller: Caller,
    headers: HeaderMap,
) -> Result<Json<Value>, Refused> {
    let (tenants, client) = (caller.scope()?.tenants, Client::of(&headers, &Params::default()));
    let readers = app.limiter.readers(&tenants);
    let (query, limits) = (&app.config.query, &app.config.limits);
    Ok(Json(json!({
        "limits": {
            "discover_log_levels": true,
            "discover_service_name": limits.discover_service_name,
            "max_entries_limit_per_query": readers.max(Limit::Entries),
            "max_line_size": readers.max(Limit::LineBytes),
            "max_line_size_truncate": false,
            "max_query_length": go_duration(range_max(&app, client, &tenants, &readers)),
            "max_query_lookback": "0s",
            "max_query_range": "0s",
            "max_query_series": readers.max(Limit::Series),
            "metric_aggregation_enabled": false,
            "pattern_persistence_enabled": false,
            "query_timeout": go_duration(query.timeout),
            "retention_period": go_duration(retention(&app, &tenants)),
            "volume_enabled": true,
            "volume_max_series": readers.max(Limit::Series),
        },
        "pattern_ingester_enabled": true,
        "version": LOKI_VERSION,
    })))
}

/// `/config`: the settings as YAML. With `mode=diffs`, returns only the settings that differ from their defaults. With
/// `mode=defaults`, returns the defaults.
pub(in super::super) async fn config(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let config = Config { mesh: app.settings.current(), ..app.config.clone() };
    let text = match request.params.first("mode") {
        None => config.to_yaml(),
        Some("diffs") => config.to_yaml_of_changes(),
        Some("defaults") => Config::default().to_yaml(),
        Some(other) => {
            let shown: String = other.chars().take(100).collect();
            return Err(Refused::bad_request(format!("parameter mode: {shown:?} is neither diffs nor defaults")));
        }
    };
    Ok(([(CONTENT_TYPE, "text/plain; charset=utf-8")], text).into_response())
}

/// Formats a duration for Go's `time.ParseDuration`.
fn go_duration(duration: std::time::Duration) -> String {
    format!("{}s", duration.as_secs_f64())
}

/// The version of Loki whose API this server provides.
const LOKI_VERSION: &str = "3.5.0";
