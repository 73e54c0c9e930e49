//! Signs people in with OpenID Connect: the authorization code flow with PKCE (RFC 7636). The browser keeps all state.
//! The node relays the request for tokens, so that the page needs neither the client's secret nor access to other hosts.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, ORIGIN};
use axum::http::{HeaderMap, Uri};
use axum::response::IntoResponse;
use logmesh_access::{Exchange, Oidc};
use serde_json::{Value, json};

use super::body;
use super::params::Params;
use super::refusal::Refused;
use crate::app::{App, SharedApp};

/// `GET /logmesh/v1/login`
pub(super) async fn describe(State(app): State<SharedApp>) -> Result<Json<Value>, Refused> {
    let provider = match oidc(&app) {
        Some(oidc) => oidc.describe().await?,
        None => Value::Null,
    };
    Ok(Json(json!({ "provider": provider })))
}

/// `POST /logmesh/v1/login`. Ignores parameters in the URL, because proxies log URLs.
pub(super) async fn exchange(
    State(app): State<SharedApp>,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Refused> {
    let oidc = oidc(&app).ok_or_else(|| Refused::bad_request("this node has no provider (oidc.issuer)"))?;
    let params = Params::read(&Uri::default(), &body::read_form(body, FORM_BYTES_MAX).await?);
    let (grant_type, names, nonce): (_, &[_], _) = match params.first("refresh_token") {
        Some(_) => ("refresh_token", &["refresh_token"], None),
        None => (
            "authorization_code",
            &["code", "code_verifier", "redirect_uri"],
            Some(params.required("nonce")?.to_owned()),
        ),
    };
    let mut form = vec![("grant_type", grant_type.to_owned())];
    for &name in names {
        form.push((name, params.required(name)?.to_owned()));
    }
    let named = headers.get(ORIGIN).and_then(|origin| origin.to_str().ok()).filter(|origin| *origin != "null");
    let origin = named.map(str::to_owned).or_else(|| origin_of(params.first("redirect_uri")?));
    Ok(([(CACHE_CONTROL, "no-store")], Json(oidc.exchange(Exchange { form, origin, nonce }).await?)))
}

fn origin_of(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    Some(format!("{}://{}", url.scheme()?, url.authority()?))
}

fn oidc(app: &App) -> Option<&Oidc> {
    app.auth.oidc.as_ref()
}

/// Maximum size of the form. The refresh tokens of some providers have several kilobytes.
const FORM_BYTES_MAX: usize = 32 << 10;
