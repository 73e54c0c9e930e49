//! `/logmesh/v1/mcp`: the tools for AI assistants. Their requests pass through the router with the caller's credentials, so
//! they are checked, limited and audited like any other. The tools must never get the [`App`].

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::HeaderValue;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::response::Response;
use axum::{Extension, Router};
use futures::FutureExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use logmesh_access::UserId;
use logmesh_api::slices::CATEGORIZE;
use logmesh_mcp::{Node, Reply};

use super::body::read_form;
use super::caller::Caller;
use super::read::COMPLETE;
use super::refusal::Refused;
use crate::app::{App, SharedApp};

/// `POST /logmesh/v1/mcp`
pub(super) async fn serve(
    State(app): State<SharedApp>,
    Extension(router): Extension<Router>,
    request: Request,
) -> Result<Response, Refused> {
    let (parts, body) = request.into_parts();
    let message = read_form(body, MESSAGE_BYTES_MAX).await?;
    // A client with a wrong tenant learns of it when it connects.
    let tenants = Caller::of(&parts)?.scope()?.tenants.join("|");
    let (tenant, outer) = (Some(tenants).filter(|tenants| tenants != "default"), Arc::new(parts.clone()));
    let read = Arc::new(move |target| read(router.clone(), outer.clone(), target).boxed());
    let service = Node { read, url: page_url(&app, &parts), tenant }.into_http();
    let mut response = service.handle(Request::from_parts(parts, Body::from(message))).await.map(Body::new);
    // The library gives its refusals in words no type.
    if response.status().is_client_error() {
        response.headers_mut().entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("text/plain; charset=utf-8"));
    }
    Ok(response)
}

/// Sends a GET request to the router, as the sender of `outer`.
async fn read(router: Router, outer: Arc<Parts>, target: String) -> Result<Reply, String> {
    let mut request = Request::get(target).header(CATEGORIZE.0, CATEGORIZE.1);
    for (name, value) in outer.headers.iter().filter(|(name, _)| **name == AUTHORIZATION || **name == "x-scope-orgid") {
        request = request.header(name, value);
    }
    if let Some(address) = outer.extensions.get::<ConnectInfo<SocketAddr>>() {
        request = request.extension(*address);
    }
    // A token, which a header for WebSockets can also carry, replaces the rights of the user.
    if let Some(user) = outer.extensions.get::<UserId>().filter(|_| Caller::of(&outer).is_ok_and(|it| !it.has_token)) {
        request = request.extension(*user);
    }
    let request = request.body(Body::empty()).map_err(|error| format!("the query cannot be sent: {error}"))?;
    let Ok(response) = TowerToHyperService::new(router).call(request).await;
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, READ_BYTES_MAX).await;
    let body = body.map_err(|_| format!("the lines have more than {READ_BYTES_MAX} bytes; lower the limit"))?;
    if !parts.status.is_success() {
        return Err(format!("{} (status {})", String::from_utf8_lossy(&body).trim(), parts.status.as_u16()));
    }
    Ok(Reply { complete: parts.headers.get(COMPLETE).map(|value| value == "true"), body: body.into() })
}

/// Returns `alerts.external_url`, or else the address under which the client has reached this node.
fn page_url(app: &App, request: &Parts) -> String {
    let url = &app.config.alerts.external_url;
    if !url.is_empty() && url != CHART_URL {
        return url.clone();
    }
    let host = request.headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let host = host.or_else(|| request.uri.authority().cloned());
    let scheme = if app.config.own.tls.is_on() { "https" } else { "http" };
    format!("{scheme}://{}", host.map_or_else(|| app.config.own.http.to_string(), |host| host.to_string()))
}

/// The default of the Helm chart, which works only with `kubectl port-forward`. The client's own address is a better guess.
const CHART_URL: &str = "https://localhost:3100";
/// Maximum size of a message from a client.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a response that a tool reads.
const READ_BYTES_MAX: usize = 16 << 20;
