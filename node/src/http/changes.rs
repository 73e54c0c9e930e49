//! The routes that preview changes, list them and take them back, and the part that all changing routes share.

use std::net::SocketAddr;

use axum::extract::{ConnectInfo, Extension, FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use futures::future::BoxFuture;
use logmesh_admin::changes::{self, Author, Change, ChangeError, Depth, Turn};
use logmesh_api::changes::{EXAMINE_HEADER, Effect, History, PREVIEW_PATH, PastChange, USER_HEADER};

use super::caller::Caller;
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::{App, SharedApp};

/// Reads the change that a request asks for.
pub(super) type Reader = for<'a> fn(&'a App, &'a Uri) -> BoxFuture<'a, Result<Change, Refused>>;

/// The methods and paths that have a preview, each with its change, or `None` for an undo.
pub(super) type Previews = Vec<(&'static str, &'static str, Option<Reader>)>;

/// A request to a route that declares its [`Reader`].
pub(super) type Asked = (By, Extension<Reader>, Uri);

/// `GET /logmesh/v1/history`
pub(super) async fn history(State(app): State<SharedApp>) -> SortedJson<History> {
    SortedJson(changes::list(&app))
}

/// `POST /logmesh/v1/undo?id=…`
pub(super) async fn undo(
    State(app): State<SharedApp>,
    By(author): By,
    uri: Uri,
) -> Result<SortedJson<PastChange>, Refused> {
    let params = Params::read_known(&uri, &["id"])?;
    let undo = async move { Ok(Turn::take(&app, author).await.undo(params.first("id")).await?) };
    uncancelled(undo).await.map(SortedJson)
}

/// `POST` and `DELETE /logmesh/v1/preview/…`, with the parameters of the route that makes the change.
pub(super) async fn preview(
    State(app): State<SharedApp>,
    Extension(previews): Extension<Previews>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
) -> Result<SortedJson<Effect>, Refused> {
    let wanted = uri.path().replacen(PREVIEW_PATH, "/logmesh/v1", 1);
    let found = previews.iter().find(|(name, path, _)| method.as_str().eq_ignore_ascii_case(name) && *path == wanted);
    let (.., read) = *found.ok_or_else(|| Refused::new(StatusCode::NOT_FOUND, "this request has no preview"))?;
    let Some(read) = read else { return Ok(SortedJson(changes::preview_undo(&app).await?)) };
    // A 404 tells commands that a node has no previews.
    let change = read(&app, &uri).await.map_err(|refused| match refused.status() {
        StatusCode::NOT_FOUND => Refused::new(StatusCode::CONFLICT, refused.to_string()),
        _ => refused,
    })?;
    let depth =
        if headers.get(EXAMINE_HEADER).is_some_and(|value| value == "all") { Depth::All } else { Depth::Recent };
    Ok(SortedJson(changes::preview(&app, &change, depth).await?))
}

/// Makes the change that a request asks for.
pub(super) async fn apply(app: &SharedApp, (By(author), Extension(read), uri): Asked) -> Result<(), Refused> {
    let app = app.clone();
    uncancelled(async move {
        let turn = Turn::take(&app, author).await;
        Ok(turn.apply(&read(&app, &uri).await?).await?)
    })
    .await
}

/// Finishes `work` even if the client disconnects.
pub(super) async fn uncancelled<T: Send + 'static>(
    work: impl Future<Output = Result<T, Refused>> + Send + 'static,
) -> Result<T, Refused> {
    let failed = || Refused::new(StatusCode::INTERNAL_SERVER_ERROR, "the change failed; the log of the node says why");
    tokio::spawn(work).await.map_err(|_| failed())?
}

/// The author of a request.
pub(super) struct By(pub(super) Author);

impl FromRequestParts<SharedApp> for By {
    type Rejection = Refused;

    async fn from_request_parts(request: &mut Parts, _: &SharedApp) -> Result<Self, Refused> {
        let caller = Caller::of(request)?;
        let claimed = request.headers.get(USER_HEADER).and_then(|name| name.to_str().ok());
        let user = match claimed.filter(|name| !caller.has_token && !name.is_empty()) {
            Some(name) => format!("{name:.USER_CHARS_MAX$} (unverified)"),
            None => format!("{:.USER_CHARS_MAX$}", caller.grant().name),
        };
        let peer = request.extensions.get::<ConnectInfo<SocketAddr>>();
        Ok(Self(Author { user, address: peer.map(|peer| peer.ip().to_canonical().to_string()).unwrap_or_default() }))
    }
}

impl From<ChangeError> for Refused {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Invalid(sentence) => Self::bad_request(sentence),
            ChangeError::Conflict(sentence) => Self::new(StatusCode::CONFLICT, sentence),
            ChangeError::Unavailable(sentence) => Self::new(StatusCode::SERVICE_UNAVAILABLE, sentence),
            ChangeError::Policy(error) => error.into(),
        }
    }
}

/// Maximum characters of a user's name in the history.
const USER_CHARS_MAX: usize = 128;
