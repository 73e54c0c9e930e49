//! Serves the manual, which is part of the binary and has no data of the mesh.

use axum::extract::{Path, RawQuery};
use axum::http::StatusCode;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse, Redirect, Response};
use logmesh_manual::{self as manual, Content};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::page;
use super::refusal::Refused;

/// `/manual`. The target is relative, because a proxy may serve the page under a prefix.
pub(super) async fn redirect(RawQuery(query): RawQuery) -> Redirect {
    let encoded = |question: String| form_urlencoded::byte_serialize(question.as_bytes()).collect::<String>();
    Redirect::to(&question(query).map_or("manual/".to_owned(), |question| format!("manual/?q={}", encoded(question))))
}

/// `/manual/`, which searches if it has the parameter `q`.
pub(super) async fn index(RawQuery(query): RawQuery) -> Result<Response, Refused> {
    respond(|| question(query).map_or_else(|| manual::content(""), |question| manual::search(&question))).await
}

/// `/manual/{*address}`
pub(super) async fn file(Path(address): Path<String>) -> Result<Response, Refused> {
    respond(move || manual::content(&address)).await
}

fn question(query: Option<String>) -> Option<String> {
    let (_, value) = form_urlencoded::parse(query.as_ref()?.as_bytes()).find(|(name, _)| name == "q")?;
    Some(value.trim().to_owned()).filter(|question| !question.is_empty())
}

async fn respond(make: impl FnOnce() -> Content + Send + 'static) -> Result<Response, Refused> {
    let turn = TURNS.acquire().await.expect("the semaphore is never closed");
    let answer = spawn_blocking(move || {
        let html = |html: &str| ([(CONTENT_TYPE, "text/html; charset=utf-8")], page::with_assets(html));
        let _turn = turn;
        match make() {
            Content::Page(page) => html(&page).into_response(),
            Content::Missing(page) => (StatusCode::NOT_FOUND, html(&page)).into_response(),
            Content::Moved(link) => Redirect::to(&link).into_response(),
            Content::Picture(kind, bytes) => ([(CONTENT_TYPE, kind)], bytes).into_response(),
        }
    });
    let failed = |_| Refused::new(StatusCode::INTERNAL_SERVER_ERROR, "this page of the manual cannot be shown");
    let headers = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CACHE_CONTROL, "no-cache"),
    ];
    Ok((headers, answer.await.map_err(failed)?).into_response())
}

/// The routes need no token, so they get at most one thread. Further requests wait.
static TURNS: Semaphore = Semaphore::const_new(1);

/// Allows only the files of this node, and the form of the search.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self'; \
                      base-uri 'none'; form-action 'self'; frame-ancestors 'none'";
