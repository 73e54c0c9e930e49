//! The table of routes, and the router. The submodules declare the routes under `/logmesh/v1`.

mod changes;
mod reads;
mod shapes;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use axum::extract::{DefaultBodyLimit, State};
use axum::handler::Handler;
use axum::middleware::{from_fn, from_fn_with_state, map_response_with_state};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Json, Router};
use logmesh_access::{Right, Rule};
use serde_json::{Value, json};

use super::access::{self, Access};
use super::changes::{Previews, preview};
use super::push::{elasticsearch, grpc, refusals};
use super::route::{ADMIN, ALERT, ANY_TOKEN, DELETE, Group, LIST, METRICS, OPEN, PUSH, READ, Route, Variant, plain};
use super::{admin, audit, auth, delete, latency, manual, offload, openapi, page, push, read, ruler, tail};
use crate::app::{App, SharedApp};

type Routes = Vec<(&'static str, MethodRouter<SharedApp>)>;

/// Returns all routes.
pub(crate) fn router(app: SharedApp) -> Router {
    let (mut router, mut routes) = (Router::new(), table(&app));
    routes.dedup_by(|next, kept| next.pattern == kept.pattern && next.path != kept.path);
    let with_tokens = routes.iter().filter(|route| app.auth.requires_tokens() && route.group.rule != Rule::Open);
    let access = Access::new(&app.config.own, with_tokens.map(|route| route.pattern).collect());
    for Route { group: Group { rule, is_unaudited, needs_member }, pattern: path, handlers, .. } in routes {
        let handlers = if is_unaudited { handlers.route_layer(from_fn(audit::exempt)) } else { handlers };
        let is_refused = needs_member && app.forwarding.is_some();
        let handlers = if is_refused { handlers.route_layer(from_fn(admin::only_on_members)) } else { handlers };
        let is_local = app.forwarding.is_some() && matches!(rule, Rule::Needs(right) if right != Right::Push);
        let mark = map_response_with_state(app.clone(), admin::only_this_host);
        let handlers = if is_local { handlers.route_layer(mark) } else { handlers };
        let handlers = match rule {
            Rule::Needs(Right::Push) => handlers.route_layer(from_fn_with_state(app.clone(), latency::time_push)),
            Rule::Needs(Right::Read) => handlers
                .route_layer(from_fn(offload::handle))
                .route_layer(from_fn_with_state(app.clone(), latency::time_query)),
            Rule::Needs(Right::Save | Right::Alert | Right::Delete | Right::Admin) => {
                handlers.route_layer(from_fn(offload::handle))
            }
            Rule::Needs(Right::Metrics) | Rule::AnyToken | Rule::Forwarder | Rule::Open => handlers,
        };
        router = router.route(path, handlers.route_layer(from_fn_with_state((app.clone(), rule), auth::check)));
    }
    let router = router
        .fallback(admin::not_found)
        .method_not_allowed_fallback(admin::wrong_method)
        // The module `body` limits the size instead, because its error message names the setting.
        .layer(DefaultBodyLimit::disable())
        .layer(from_fn_with_state(Arc::new(access), access::check))
        .layer(from_fn(refusals::translate))
        .with_state(app);
    // The tools for assistants send their requests to the other routes.
    router.clone().layer(Extension(router))
}

fn table(app: &App) -> Vec<Route> {
    let own = [reads::all(), changes::all()].concat();
    let previews = Previews::from_iter(own.iter().filter_map(|route| match route.variant? {
        Variant::Preview(read) => Some((route.method, route.pattern, read)),
        Variant::Form => None,
    }));
    let deletions = get(delete::list).post(delete::create).put(delete::create).delete(delete::cancel);
    let groups = [
        (OPEN, open()),
        (ANY_TOKEN, vec![("/loki/api/v1/status/buildinfo", get(read::about::build_info))]),
        (ANY_TOKEN, elasticsearch::probes()),
        (PUSH, [pushes(), elasticsearch::pushes()].concat()),
        (READ, [loki_reads(), ruler::alerts()].concat()),
        (LIST, vec![("/loki/api/v1/drilldown-limits", get(read::about::drilldown_limits))]),
        (LIST, ruler::groups()),
        (ALERT, ruler::changes()),
        (DELETE, vec![("/loki/api/v1/delete", deletions)]),
        (ADMIN, vec![("/config", get(read::about::config))]),
        (ADMIN, vec![("/logmesh/v1/preview/{*route}", post(preview).delete(preview).route_layer(Extension(previews)))]),
        (if app.config.own.open_metrics { OPEN } else { METRICS }, vec![("/metrics", get(admin::metrics))]),
    ];
    let others = groups.map(|(group, all)| all.into_iter().map(move |(path, handlers)| plain(group, path, handlers)));
    others.into_iter().flatten().chain(own).collect()
}

/// Returns the probes, the files of the page and the manual, which contain no data.
fn open() -> Routes {
    vec![
        ("/ready", get(admin::ready)),
        ("/live", get("live\n")),
        ("/", get(page::index)),
        ("/alerts", get(page::index)),
        ("/experiments", get(page::index)),
        ("/mesh", get(page::index)),
        ("/costs", get(page::index)),
        ("/dashboards", get(page::index)),
        ("/line/{address}", get(page::line)),
        ("/assets/{name}", get(page::asset)),
        ("/manual", get(manual::redirect)),
        ("/manual/", get(manual::index)),
        ("/manual/{*address}", get(manual::file)),
    ]
}

fn pushes() -> Routes {
    vec![
        ("/loki/api/v1/push", post(push::loki)),
        ("/api/prom/push", post(push::loki)),
        ("/otlp/v1/logs", post(push::otlp_logs)),
        ("/opentelemetry.proto.collector.logs.v1.LogsService/Export", post(grpc::export)),
        ("/gelf", post(push::gelf_messages)),
        ("/cloudevents", post(push::cloud_events)),
    ]
}

fn loki_reads() -> Routes {
    vec![
        ("/loki/api/v1/query_range", get_or_form(read::queries::query_range)),
        ("/loki/api/v1/query", get_or_form(read::queries::query)),
        ("/loki/api/v1/labels", get_or_form(read::labels::labels)),
        ("/loki/api/v1/label", get_or_form(read::labels::labels)),
        ("/api/prom/label", get_or_form(read::labels::legacy_labels)),
        ("/loki/api/v1/label/{name}/values", get_or_form(read::labels::label_values)),
        ("/api/prom/label/{name}/values", get_or_form(read::labels::legacy_label_values)),
        ("/loki/api/v1/series", get_or_form(read::labels::series)),
        ("/api/prom/series", get_or_form(read::labels::series)),
        ("/loki/api/v1/index/stats", get_or_form(read::volume::index_stats)),
        ("/loki/api/v1/index/volume", get_or_form(read::volume::volume)),
        ("/loki/api/v1/index/volume_range", get_or_form(read::volume::volume_range)),
        ("/loki/api/v1/detected_labels", get_or_form(read::labels::detected_labels)),
        ("/loki/api/v1/detected_fields", get_or_form(read::fields::detected_fields)),
        ("/loki/api/v1/detected_field/{name}/values", get_or_form(read::fields::detected_field_values)),
        ("/loki/api/v1/patterns", get_or_form(read::patterns::patterns)),
        ("/loki/api/v1/format_query", get_or_form(read::about::format_query)),
        (tail::PATH, get(tail::tail)),
    ]
}

fn get_or_form<T: 'static>(handler: impl Handler<T, SharedApp>) -> MethodRouter<SharedApp> {
    get(handler.clone()).post(handler)
}

/// `GET /logmesh/v1/routes`
async fn list(State(app): State<SharedApp>) -> Json<Value> {
    let all = BTreeSet::from_iter(table(&app).iter().map(|route| (route.group.rule.name(), route.pattern)));
    Json(all.iter().map(|(right, path)| json!({ "path": path, "right": right })).collect())
}

/// `GET /logmesh/v1/openapi.json`
async fn describe(State(app): State<SharedApp>) -> impl IntoResponse {
    static DESCRIPTION: OnceLock<String> = OnceLock::new();
    let write = || openapi::describe(table(&app)).to_string();
    ([("content-type", "application/json")], DESCRIPTION.get_or_init(write).as_str())
}
