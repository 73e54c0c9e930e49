//! The HTTP API of a node: the table of routes, and the state that the handlers share. Handlers translate requests and
//! errors; all decisions about the mesh are in the state machine.

mod access;
mod admin;
mod body;
mod connections;
mod delete;
mod held;
mod latency;
mod lenient;
mod missing;
mod page;
mod params;
mod push;
mod read;
mod refusal;
mod settings;
mod status;
mod tail;
mod tenant;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use logmesh_protocol::id::NodeId;
use logmesh_store::Store;
use tokio::sync::{Semaphore, watch};

pub(crate) use connections::{Listener, PROTOCOLS, serve};

use self::access::Access;
use crate::config::Config;
use crate::handles::{Join, Mesh, NodeState, Policies, Seen, SharedSettings, Usage};
use crate::intake::Intake;
use crate::metrics::Metrics;
use crate::query::{Coordinator, Deleted, Feed};

/// The state that all handlers share.
pub(crate) struct App {
    pub(crate) node: NodeId,
    pub(crate) config: Config,
    pub(crate) mesh: Mesh,
    pub(crate) store: Store,
    pub(crate) coordinator: Coordinator,
    pub(crate) seen: watch::Receiver<Arc<Seen>>,
    pub(crate) metrics: Arc<Metrics>,
    /// The mesh-wide settings, which can change.
    pub(crate) settings: Arc<SharedSettings>,
    /// The rows that all nodes share, such as tokens and limits.
    #[allow(dead_code, reason = "tokens, limits and invitations will use this handle")]
    pub(crate) policies: Policies,
    /// Limits and stores records from outside.
    pub(crate) intake: Arc<Intake>,
    /// Whether the node has reached its mesh.
    pub(crate) join: watch::Receiver<Join>,
    pub(crate) state: Arc<watch::Sender<NodeState>>,
    pub(crate) net: Arc<logmesh_net::Net>,
    pub(crate) gossip: Arc<logmesh_gossip::Gossip>,
    /// Limits the number of tails.
    pub(crate) tails: Arc<Semaphore>,
    /// The deletions that this node applies.
    pub(crate) deleted: watch::Receiver<Deleted>,
    /// Passes newly stored batches to tails.
    pub(crate) feed: Arc<Feed>,
    /// The usage that this node last sent by gossip.
    pub(crate) usage: watch::Sender<Option<Usage>>,
}

pub(crate) type SharedApp = Arc<App>;

/// Returns the routes for queries. They accept parameters in the URL and in a form.
fn reads() -> Router<SharedApp> {
    Router::new()
        .route("/loki/api/v1/query_range", get(read::query_range).post(read::query_range))
        .route("/loki/api/v1/query", get(read::query).post(read::query))
        .route("/loki/api/v1/labels", get(read::labels).post(read::labels))
        .route("/loki/api/v1/label", get(read::labels).post(read::labels))
        .route("/api/prom/label", get(read::legacy_labels).post(read::legacy_labels))
        .route("/loki/api/v1/label/{name}/values", get(read::label_values).post(read::label_values))
        .route("/api/prom/label/{name}/values", get(read::legacy_label_values).post(read::legacy_label_values))
        .route("/loki/api/v1/series", get(read::series).post(read::series))
        .route("/api/prom/series", get(read::series).post(read::series))
        .route("/loki/api/v1/index/stats", get(read::index_stats).post(read::index_stats))
        .route("/loki/api/v1/index/volume", get(read::volume).post(read::volume))
        .route("/loki/api/v1/index/volume_range", get(read::volume_range).post(read::volume_range))
        .route("/loki/api/v1/detected_labels", get(read::detected_labels).post(read::detected_labels))
        .route("/loki/api/v1/detected_fields", get(read::detected_fields).post(read::detected_fields))
        .route(
            "/loki/api/v1/detected_field/{name}/values",
            get(read::detected_field_values).post(read::detected_field_values),
        )
        .route("/loki/api/v1/patterns", get(read::patterns).post(read::patterns))
        .route("/loki/api/v1/format_query", get(read::format_query).post(read::format_query))
        .route("/logmesh/v1/compare", get(read::compare).post(read::compare))
        .route("/loki/api/v1/status/buildinfo", get(read::build_info))
        .route("/loki/api/v1/drilldown-limits", get(read::drilldown_limits))
        .route("/logmesh/v1/check", get(read::check).post(read::check))
        .route("/logmesh/v1/complete", get(read::complete).post(read::complete))
        .route("/logmesh/v1/counts/{kind}", get(read::counts).post(read::counts))
        .route("/logmesh/v1/addresses", get(read::addresses).post(read::addresses))
        .route("/logmesh/v1/line/{address}", get(read::line).post(read::line))
        .route("/config", get(read::config))
}

/// Returns the routes that accept records.
fn pushes() -> Router<SharedApp> {
    Router::new()
        .route("/loki/api/v1/push", post(push::loki))
        .route("/api/prom/push", post(push::loki))
        .route("/otlp/v1/logs", post(push::otlp_logs))
        .route("/logmesh/v1/lines", post(push::plain_lines))
}

/// Returns all routes.
pub(crate) fn router(app: SharedApp) -> Router {
    let access = Arc::new(Access::new(&app.config.own));
    Router::new()
        .merge(pushes().route_layer(from_fn_with_state(app.clone(), latency::time_push)))
        .merge(reads().route_layer(from_fn_with_state(app.clone(), latency::time_query)))
        .route("/loki/api/v1/tail", get(tail::tail))
        .route("/loki/api/v1/delete", get(delete::list).post(delete::create).put(delete::create).delete(delete::cancel))
        .route("/ready", get(admin::ready))
        .route("/metrics", get(admin::metrics))
        .route("/logmesh/v1/status", get(admin::status))
        .route("/logmesh/v1/members", get(admin::members))
        .route("/logmesh/v1/segments", get(admin::segments))
        .route("/logmesh/v1/settings", get(settings::list).post(settings::change))
        .route("/logmesh/v1/forget", post(admin::forget))
        .route("/logmesh/v1/leave", post(admin::leave))
        .route("/", get(page::index))
        .route("/mesh", get(page::index))
        .route("/line/{address}", get(page::line))
        .route("/assets/{name}", get(page::asset))
        .fallback(admin::not_found)
        .method_not_allowed_fallback(admin::wrong_method)
        // The module `body` limits the size instead, because its error message names the setting.
        .layer(DefaultBodyLimit::disable())
        .layer(from_fn_with_state(access, access::check))
        .with_state(app)
}
