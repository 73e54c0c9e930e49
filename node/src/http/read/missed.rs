//! The route with which `logmesh tail` finds the entries that it has missed.

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};

use super::super::refusal::Refused;
use super::request::{HttpRequest, ReadRequest};
use crate::app::SharedApp;

/// `/logmesh/v1/tail/missed`
pub(in super::super) async fn missed(State(app): State<SharedApp>, request: HttpRequest) -> Result<Response, Refused> {
    let request = ReadRequest::read(&app, request).await?;
    let (tenant, cursor) = (request.caller.tenant()?, request.params.first("cursor"));
    let missed = app.queries.missed((&request.scope, &tenant), request.log_query()?, cursor).await?;
    Ok(Json(&missed.result).into_response())
}
