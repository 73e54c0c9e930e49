//! The routes of a forwarder that waits for its data directory. It must never accept a record.

use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::routing::get;

use super::body::discard_stream;
use super::refusal::Refused;

/// Returns a router that passes the probes, so that Kubernetes stops the other forwarder.
pub(crate) fn standby_router() -> Router {
    Router::new().route("/ready", get("ready: standing by\n")).route("/live", get("live\n")).fallback(refuse)
}

async fn refuse(request: Request) -> Refused {
    discard_stream(request.into_body().into_data_stream()).await;
    let sentence = "this forwarder stands by until another one has left its data directory";
    Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(RETRY_AFTER)
}

const RETRY_AFTER: Duration = Duration::from_secs(1);
