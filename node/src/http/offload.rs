//! Runs handlers on the threads for the work of users, so that a costly request delays no connection, probe or push.

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use futures::{StreamExt, stream};
use logmesh_runtime::user_work;

/// Runs the handler there, and also computes the parts of a body that is not finished yet.
pub(super) async fn handle(request: Request, next: Next) -> Response {
    user_work::run(next.run(request)).await.map(|body| {
        if body.size_hint().exact().is_some() {
            return body;
        }
        let parts = stream::unfold(body.into_data_stream(), |mut parts| {
            user_work::run(async { Some((parts.next().await?, parts)) })
        });
        Body::from_stream(parts.fuse())
    })
}
