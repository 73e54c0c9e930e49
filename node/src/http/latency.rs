//! Measures how long pushes and queries take.

use std::time::Instant;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;

use super::push::COPIES;
use super::read::COMPLETE;
use crate::app::SharedApp;

/// Records the duration of a push whose records were acknowledged.
pub(super) async fn time_push(State(app): State<SharedApp>, request: Request, next: Next) -> Response {
    let began = Instant::now();
    let response = next.run(request).await;
    if response.headers().contains_key(COPIES) {
        app.metrics.latencies.on_push(began.elapsed());
    }
    response
}

/// Records the duration of a query, unless it was refused.
pub(super) async fn time_query(State(app): State<SharedApp>, request: Request, next: Next) -> Response {
    let began = Instant::now();
    let response = next.run(request).await;
    if response.headers().contains_key(COMPLETE) {
        app.metrics.latencies.on_query(began.elapsed());
    }
    response
}
