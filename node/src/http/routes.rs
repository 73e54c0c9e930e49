//! The table of routes. Every route belongs to a group, and the group's [`Rule`] says which clients may use it.
//! The audit trail has every read, unless its group is [`unaudited`].

use std::sync::{Arc, OnceLock};

use axum::extract::{DefaultBodyLimit, State};
use axum::handler::Handler;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Json, Router};
use logmesh_access::{Right, Rule};
use logmesh_api::forwarding::{BATCHES_PATH, ENROL_PATH, REPORT_PATH};
use logmesh_api::hosts::{KEYS_PATH, REVOKE_PATH};
use logmesh_api::transfer::{ARCHIVE_PATH, EXTENTS_PATH, INVENTORY_PATH, OBJECT_PATH, SNAPSHOT_PATH, STATE_PATH};
use serde_json::{Value, json};

use super::access::{self, Access};
use super::push::{elasticsearch, grpc, refusals};
use super::{
    admin, audit, auth, baselines, changes, dashboards, delete, forwarders, hosts, latency, limits, login, mcp,
    offload, openapi, page, push, read, receivers, retention, ruler, rules, saved_fields, settings, silences, tail,
    tokens, transfer, views,
};
use crate::app::{App, SharedApp};

type Routes = Vec<(&'static str, MethodRouter<SharedApp>)>;

/// Returns all routes.
pub(crate) fn router(app: SharedApp) -> Router {
    let mut router = Router::new();
    let with_tokens = table(&app).filter(|(rule, _)| app.auth.is_some() && *rule != Rule::Open);
    let access = Access::new(&app.config.own, with_tokens.map(|(_, (path, _))| path).collect());
    for (rule, (path, handlers)) in table(&app) {
        let is_refused = app.forwarding.is_some() && ONLY_ON_MEMBERS.contains(&path);
        let handlers = if is_refused { handlers.route_layer(from_fn(admin::only_on_members)) } else { handlers };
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

fn table(app: &App) -> impl Iterator<Item = (Rule, (&'static str, MethodRouter<SharedApp>))> {
    let metrics = if app.config.own.open_metrics { Rule::Open } else { Rule::Needs(Right::Metrics) };
    let groups = [
        (Rule::Open, open()),
        (Rule::Forwarder, forwarding()),
        (Rule::AnyToken, about()),
        (Rule::AnyToken, elasticsearch::probes()),
        (Rule::Needs(Right::Push), pushes()),
        (Rule::Needs(Right::Push), elasticsearch::pushes()),
        (Rule::Needs(Right::Read), reads()),
        (Rule::Needs(Right::Read), unaudited(descriptions())),
        // The audit trail has the requests of the tools instead.
        (Rule::Needs(Right::Read), unaudited(vec![("/logmesh/v1/mcp", post(mcp::serve))])),
        (Rule::Needs(Right::Read), ruler::alerts()),
        (Rule::Needs(Right::Read), unaudited(ruler::groups())),
        (Rule::Needs(Right::Alert), ruler::changes()),
        (Rule::Needs(Right::Save), vec![("/logmesh/v1/view", post(views::save).delete(views::remove))]),
        (Rule::Needs(Right::Save), vec![("/logmesh/v1/field", post(saved_fields::save).delete(saved_fields::remove))]),
        (Rule::Needs(Right::Save), vec![("/logmesh/v1/dashboard", post(dashboards::save).delete(dashboards::remove))]),
        (Rule::Needs(Right::Save), vec![("/logmesh/v1/dashboard/undo", post(dashboards::undo))]),
        (
            Rule::Needs(Right::Alert),
            vec![("/logmesh/v1/alerts/silences", post(silences::add).delete(silences::remove))],
        ),
        (Rule::Needs(Right::Alert), vec![("/logmesh/v1/baseline", post(baselines::save).delete(baselines::remove))]),
        (Rule::Needs(Right::Delete), deletions()),
        (Rule::Needs(Right::Admin), administration()),
        (metrics, vec![("/metrics", get(admin::metrics))]),
    ];
    groups.into_iter().flat_map(|(rule, routes)| routes.into_iter().map(move |route| (rule, route)))
}

/// Returns the probes, the files of the page and its login, which contain no data.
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
        ("/logmesh/v1/login", get(login::describe).post(login::exchange)),
    ]
}

fn forwarding() -> Routes {
    vec![
        (ENROL_PATH, post(forwarders::enrol)),
        (REPORT_PATH, post(forwarders::report)),
        (BATCHES_PATH, post(forwarders::batches)),
    ]
}

fn about() -> Routes {
    vec![
        ("/logmesh/v1/whoami", get(tokens::whoami)),
        ("/logmesh/v1/openapi.json", get(describe)),
        ("/loki/api/v1/status/buildinfo", get(read::build_info)),
    ]
}

fn pushes() -> Routes {
    vec![
        ("/loki/api/v1/push", post(push::loki)),
        ("/api/prom/push", post(push::loki)),
        ("/otlp/v1/logs", post(push::otlp_logs)),
        ("/logmesh/v1/lines", post(push::plain_lines)),
        ("/opentelemetry.proto.collector.logs.v1.LogsService/Export", post(grpc::export)),
        ("/gelf", post(push::gelf_messages)),
        ("/cloudevents", post(push::cloud_events)),
    ]
}

fn reads() -> Routes {
    vec![
        ("/loki/api/v1/query_range", get_or_form(read::query_range)),
        ("/loki/api/v1/query", get_or_form(read::query)),
        ("/loki/api/v1/labels", get_or_form(read::labels)),
        ("/loki/api/v1/label", get_or_form(read::labels)),
        ("/api/prom/label", get_or_form(read::legacy_labels)),
        ("/loki/api/v1/label/{name}/values", get_or_form(read::label_values)),
        ("/api/prom/label/{name}/values", get_or_form(read::legacy_label_values)),
        ("/loki/api/v1/series", get_or_form(read::series)),
        ("/api/prom/series", get_or_form(read::series)),
        ("/loki/api/v1/index/stats", get_or_form(read::index_stats)),
        ("/loki/api/v1/index/volume", get_or_form(read::volume)),
        ("/loki/api/v1/index/volume_range", get_or_form(read::volume_range)),
        ("/loki/api/v1/detected_labels", get_or_form(read::detected_labels)),
        ("/loki/api/v1/detected_fields", get_or_form(read::detected_fields)),
        ("/loki/api/v1/detected_field/{name}/values", get_or_form(read::detected_field_values)),
        ("/loki/api/v1/patterns", get_or_form(read::patterns)),
        ("/loki/api/v1/format_query", get_or_form(read::format_query)),
        ("/logmesh/v1/experiment", get_or_form(read::experiment)),
        ("/logmesh/v1/quality", get_or_form(read::quality)),
        ("/logmesh/v1/compare", get_or_form(read::compare)),
        ("/logmesh/v1/alerts/test", post(read::preview)),
        ("/logmesh/v1/check", get_or_form(read::check)),
        ("/logmesh/v1/complete", get_or_form(read::complete)),
        ("/logmesh/v1/search", get_or_form(read::search)),
        ("/logmesh/v1/words", get_or_form(read::words)),
        ("/logmesh/v1/words/why", get_or_form(read::why)),
        (logmesh_api::matching::PATH, get_or_form(read::matching)),
        ("/logmesh/v1/grafana", get_or_form(read::for_grafana)),
        ("/logmesh/v1/costs", get_or_form(read::costs)),
        ("/logmesh/v1/counts/{kind}", get_or_form(read::counts)),
        ("/logmesh/v1/export", get_or_form(read::export)),
        ("/logmesh/v1/export/hours", get_or_form(read::export_hours)),
        ("/logmesh/v1/export/rows", get_or_form(read::export_rows)),
        ("/logmesh/v1/addresses", get_or_form(read::addresses)),
        ("/logmesh/v1/line/{address}", get_or_form(read::line)),
        (tail::PATH, get(tail::tail)),
    ]
}

/// Returns the routes that describe the mesh and what people have saved, and return nothing from records.
fn descriptions() -> Routes {
    vec![
        ("/loki/api/v1/drilldown-limits", get(read::drilldown_limits)),
        ("/logmesh/v1/status", get(admin::status)),
        ("/logmesh/v1/members", get(admin::members)),
        (logmesh_api::hosts::PATH, get(hosts::list)),
        ("/logmesh/v1/alerts/delivery", get(receivers::delivery).post(receivers::recipients)),
        ("/logmesh/v1/alerts/silences", get(silences::list)),
        (logmesh_api::fields::LIST_PATH, get(saved_fields::list)),
        ("/logmesh/v1/baselines", get(baselines::list)),
        ("/logmesh/v1/views", get(views::list)),
        ("/logmesh/v1/dashboards", get(dashboards::list)),
        ("/logmesh/v1/dashboards/{id}", get(dashboards::read)),
        ("/logmesh/v1/dashboards/{id}/history", get(dashboards::history)),
    ]
}

fn deletions() -> Routes {
    vec![
        ("/loki/api/v1/delete", get(delete::list).post(delete::create).put(delete::create).delete(delete::cancel)),
        ("/logmesh/v1/deletions", get(delete::erasure::status).post(delete::erasure::create)),
        ("/logmesh/v1/deletions/preview", post(delete::erasure::preview)),
    ]
}

fn administration() -> Routes {
    vec![
        ("/config", get(read::config)),
        ("/logmesh/v1/routes", get(list)),
        ("/logmesh/v1/retention", get(retention::list).post(retention::define)),
        ("/logmesh/v1/retention/apply", post(retention::confirm)),
        ("/logmesh/v1/retention/assignments", post(retention::assign).delete(retention::unassign)),
        ("/logmesh/v1/segments", get(admin::segments)),
        ("/logmesh/v1/settings", get(settings::list).post(settings::change)),
        ("/logmesh/v1/tokens", get(tokens::list).post(tokens::create).delete(tokens::revoke)),
        (KEYS_PATH, get(hosts::list_keys).post(hosts::create_key).delete(hosts::revoke_key)),
        (REVOKE_PATH, post(hosts::revoke)),
        ("/logmesh/v1/limits", get(limits::list).post(limits::set).delete(limits::unset)),
        ("/logmesh/v1/rules", get(rules::list).post(rules::add).delete(rules::remove)),
        ("/logmesh/v1/alerts/receivers", get(receivers::list).post(receivers::add).delete(receivers::remove)),
        ("/logmesh/v1/alerts/trial", post(receivers::trial)),
        ("/logmesh/v1/preview/{*route}", post(changes::preview).delete(changes::preview)),
        ("/logmesh/v1/history", get(changes::history)),
        ("/logmesh/v1/undo", post(changes::undo)),
        ("/logmesh/v1/deletions/erase", post(delete::erasure::erase)),
        ("/logmesh/v1/forget", post(admin::forget)),
        ("/logmesh/v1/leave", post(admin::leave).delete(admin::rejoin)),
        (INVENTORY_PATH, get(transfer::inventory)),
        (SNAPSHOT_PATH, get(transfer::snapshot)),
        (EXTENTS_PATH, post(transfer::extents)),
        (STATE_PATH, post(transfer::restore_state)),
        (OBJECT_PATH, post(transfer::restore_object)),
        (ARCHIVE_PATH, get(transfer::offer_archive).post(transfer::end_restore)),
    ]
}

fn unaudited(routes: Routes) -> Routes {
    routes.into_iter().map(|(path, handlers)| (path, handlers.route_layer(from_fn(audit::exempt)))).collect()
}

fn get_or_form<T: 'static>(handler: impl Handler<T, SharedApp>) -> MethodRouter<SharedApp> {
    get(handler.clone()).post(handler)
}

/// `GET /logmesh/v1/routes`
async fn list(State(app): State<SharedApp>) -> Json<Value> {
    Json(table(&app).map(|(rule, (path, _))| json!({ "path": path, "right": rule.name() })).collect())
}

/// `GET /logmesh/v1/openapi.json`
async fn describe(State(app): State<SharedApp>) -> impl IntoResponse {
    static DESCRIPTION: OnceLock<String> = OnceLock::new();
    let write = || openapi::describe(&Vec::from_iter(table(&app).map(|(rule, (path, _))| (path, rule)))).to_string();
    ([("content-type", "application/json")], DESCRIPTION.get_or_init(write).as_str())
}

/// The routes that change who belongs to a mesh, or that restore the records of other hosts.
const ONLY_ON_MEMBERS: [&str; 7] =
    ["/logmesh/v1/leave", "/logmesh/v1/forget", KEYS_PATH, REVOKE_PATH, STATE_PATH, OBJECT_PATH, ARCHIVE_PATH];
