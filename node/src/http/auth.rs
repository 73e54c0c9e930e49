//! Finds out who sent a request, and refuses it unless the route's [`Rule`] allows it. Handlers get the result as a
//! [`Caller`]. Credentials must never appear in logs or answers.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{AUTHORIZATION, FORWARDED, SEC_WEBSOCKET_PROTOCOL, USER_AGENT, VIA, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use logmesh_access::{
    Denied, FAILURES_MAX, Grant, LocalClient, PERIOD, Rule, StoredToken, TOKEN_ROWS, Token, Tokenless, UserId,
};
use logmesh_http::names_a_node;
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::mesh::Join;
use tracing::warn;

use super::audit;
use super::caller::{Caller, named_tenants};
use super::connections::count_as_idle;
use super::refusal::Refused;
use crate::app::{App, SharedApp};

/// Passes a request on with its [`Caller`], or refuses it.
pub(super) async fn check(State((app, rule)): State<(SharedApp, Rule)>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    if matches!(rule, Rule::Open | Rule::Forwarder) {
        count_as_idle(&parts);
        return next.run(Request::from_parts(parts, body)).await;
    }
    let caller = match identify(&app, &parts, rule).await {
        Ok(caller) => caller,
        Err(refused) => {
            count_as_idle(&parts);
            return challenge(refused, &parts.headers);
        }
    };
    if !caller.has_token {
        parts.extensions.insert(caller);
        return next.run(Request::from_parts(parts, body)).await;
    }
    let entry = audit::Entry::begin(&app.auth, (&caller, address_of(&parts)), rule, &parts);
    let response = if let Err(denied) = caller.grant().check(rule) {
        Refused::from(denied).into_response()
    } else {
        parts.extensions.insert(caller.clone());
        next.run(Request::from_parts(parts, body)).await
    };
    app.metrics.auth.forbidden.inc_by(u64::from(response.status() == StatusCode::FORBIDDEN));
    entry.finish(response.status());
    response
}

/// Returns the sender of a request. One without a token meets `rule`.
async fn identify(app: &App, request: &Parts, rule: Rule) -> Result<Caller, Refused> {
    let grant = match &app.auth.tokenless {
        Tokenless::Users(users) if !has_token(&request.headers) => users.grant(local_client(request), rule).await?,
        Tokenless::Admins if !has_token(&request.headers) => Arc::new(Grant::admin("anonymous")),
        Tokenless::Refused | Tokenless::Users(_) | Tokenless::Admins => {
            return Ok(Caller::with_token(authenticate(app, request, rule).await?, request));
        }
    };
    Ok(Caller::new(grant, request))
}

/// Tells whether the client has sent a token, even in a form that the node cannot use, such as Elasticsearch's `ApiKey`.
fn has_token(headers: &HeaderMap) -> bool {
    let has_whole = |text: &[u8]| {
        let text = String::from_utf8_lossy(text);
        text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_').any(|word| !Token::from(word).id().is_empty())
    };
    let mut words = headers.get_all(AUTHORIZATION).iter().flat_map(|value| value.as_bytes().split(|it| *it == b' '));
    credentials(headers).any(|credential| Token::from(&*credential).is_ours())
        || words.any(|word| has_whole(word) || BASE64.decode(word).is_ok_and(|decoded| has_whole(&decoded)))
}

/// Returns the Unix user of the connection, unless that user only passes the request on.
fn local_client(request: &Parts) -> LocalClient {
    let is_mark = |name: &HeaderName| {
        [FORWARDED, VIA].contains(name) || name == "x-real-ip" || name.as_str().starts_with("x-forwarded-")
    };
    if request.headers.keys().any(is_mark) || request.headers.get(USER_AGENT).is_some_and(names_a_node) {
        return LocalClient::Deputy;
    }
    request.extensions.get::<UserId>().map_or(LocalClient::Unknown, |user| LocalClient::User(*user))
}

async fn authenticate(app: &App, request: &Parts, rule: Rule) -> Result<Grant, Refused> {
    let credential = credential(&request.headers)?;
    let granted = grant_of(app, &credential, rule, request).await;
    let granted = granted.and_then(|grant| app.check_validity(&grant).map(|()| grant));
    granted.map_err(|refused| on_failure(app, refused, request, (&credential, address_of(request))))
}

async fn grant_of(app: &App, credential: &str, rule: Rule, request: &Parts) -> Result<Grant, Refused> {
    let auth = &app.auth;
    let token = Token::from(credential);
    if let Some(grant) = auth.files.verify(&token) {
        return Ok(grant);
    }
    // The tokens of the mesh contain no dots.
    if let Some(oidc) = auth.oidc.as_ref().filter(|_| credential.contains('.')) {
        let named = named_tenants(request);
        let tenants = Vec::from_iter(named.iter().flat_map(|value| value.split('|')));
        return Ok(oidc.grant(credential, rule, &tenants).await?);
    }
    let row = app.policies.watch().borrow().get(&format!("{TOKEN_ROWS}{}", token.id())).map(StoredToken::from);
    // Every attempt costs one hash, whether or not its id exists.
    let grant = row.as_ref().unwrap_or(&auth.admin).verify(&token);
    if grant.is_none() && *app.join.borrow() == Join::Looking {
        // The token may be newer than this node's table. After a 401, shippers would drop their records.
        app.queries.refuse_while_looking()?;
    }
    grant.ok_or_else(|| {
        unauthorized(
            "this token is unknown, revoked or expired, or belongs to another node: admin.token and http.token_files \
             work only on their own node. `logmesh token create` makes a token for all nodes",
        )
    })
}

/// Counts and logs a bad credential. Valid tokens are never limited, because many clients can share an address.
pub(super) fn on_failure(
    app: &App,
    refused: Refused,
    request: &Parts,
    (credential, address): (&str, IpAddr),
) -> Refused {
    if refused.status() != StatusCode::UNAUTHORIZED {
        return refused;
    }
    app.metrics.auth.failures.inc();
    if !app.auth.failures.lock().admit(address, Instant::now()) {
        let sentence = format!("more than {FAILURES_MAX} bad tokens from this address in a minute: {refused}");
        return Refused::new(StatusCode::TOO_MANY_REQUESTS, sentence).retry_after(PERIOD);
    }
    warn!(%address, reason = %refused, "authentication failed");
    app.auth.audit.record(audit::failure(request, Token::from(credential).id(), address, &refused));
    refused
}

impl App {
    /// Refuses a grant that has expired, or whose token was revoked. Tails repeat this while they run.
    pub(super) fn check_validity(&self, grant: &Grant) -> Result<(), Refused> {
        if let Some(expires) = grant.expires.filter(|expires| *expires <= Clock::timestamp()) {
            return Err(unauthorized(format!("this token expired at {}; use a new one", rfc3339(expires))));
        }
        let is_revoked = |id: &String| {
            let is_shared = self.policies.watch().borrow().get(&format!("{TOKEN_ROWS}{id}")).is_some();
            !is_shared && !self.auth.files.has(id)
        };
        if grant.id.as_ref().is_some_and(is_revoked) { Err(unauthorized("this token was revoked")) } else { Ok(()) }
    }
}

/// Returns the address of the client.
pub(super) fn address_of(request: &Parts) -> IpAddr {
    let peer = request.extensions.get::<ConnectInfo<SocketAddr>>();
    peer.map_or(IpAddr::from([0; 4]), |peer| peer.ip().to_canonical())
}

/// Returns the credential of a request.
pub(super) fn credential(headers: &HeaderMap) -> Result<String, Refused> {
    if headers.get_all(AUTHORIZATION).iter().nth(1).is_some() {
        return Err(Refused::bad_request("the header Authorization must appear only once"));
    }
    credentials(headers).next().ok_or_else(|| {
        unauthorized(
            "this node needs a token: send it as `Authorization: Bearer TOKEN`, or as the password of basic \
             authentication (for logmesh commands: --token or LOGMESH_TOKEN)",
        )
    })
}

/// Returns the bearer tokens (RFC 6750), the passwords of basic authentication (RFC 7617), and the token of a WebSocket.
fn credentials(headers: &HeaderMap) -> impl Iterator<Item = String> {
    let authorizations = headers.get_all(AUTHORIZATION).iter().filter_map(|value| {
        let (scheme, rest) = value.to_str().ok()?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("basic") {
            let pair = String::from_utf8(BASE64.decode(rest.trim().as_bytes()).ok()?).ok()?;
            return Some(pair.split_once(':')?.1.trim().to_owned());
        }
        scheme.eq_ignore_ascii_case("bearer").then(|| rest.trim().to_owned())
    });
    authorizations.chain(websocket_credential(headers))
}

/// Returns the token in the subprotocol `bearer.TOKEN`. Browsers cannot set other headers of a WebSocket. A subprotocol
/// cannot contain characters such as `/` and `=`, so `bearer64.` takes the token in Base64 for URLs.
fn websocket_credential(headers: &HeaderMap) -> Option<String> {
    let mut protocols = headers.get(SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?.split(',');
    protocols.find_map(|protocol| match protocol.trim().split_once('.')? {
        ("bearer", token) => Some(token.to_owned()),
        ("bearer64", encoded) => String::from_utf8(BASE64URL_NOPAD.decode(encoded.as_bytes()).ok()?).ok(),
        _ => None,
    })
}

/// Names the accepted schemes, because some clients send their password only on request. Browsers are not offered basic
/// authentication, because they would open a dialog in front of the page.
fn challenge(refused: Refused, request: &HeaderMap) -> Response {
    let mut response = refused.into_response();
    if response.status() == StatusCode::UNAUTHORIZED {
        if !super::access::is_browser(request) {
            response.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"logmesh\""));
        }
        response.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"logmesh\""));
    }
    response
}

fn unauthorized(sentence: impl Into<String>) -> Refused {
    Refused::new(StatusCode::UNAUTHORIZED, sentence)
}

impl From<Denied> for Refused {
    fn from(denied: Denied) -> Self {
        let sentence = denied.to_string();
        match denied {
            Denied::Invalid(_) => unauthorized(sentence),
            Denied::Forbidden(_) => Self::new(StatusCode::FORBIDDEN, sentence),
            // After a 401, clients would drop their records or their session.
            Denied::Unavailable(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(RETRY_AFTER),
        }
    }
}

const RETRY_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_a_bearer_token_or_a_password() {
        let cases: &[(&[&str], Result<&str, u16>)] = &[
            (&["Bearer a"], Ok("a")),
            (&["bearer  a "], Ok("a")),
            (&["Basic dXNlcjphOmI="], Ok("a:b")),
            (&["Basic OmE="], Ok("a")),
            (&["Basic YQ=="], Err(401)),
            (&["Basic !"], Err(401)),
            (&["Digest a"], Err(401)),
            (&[], Err(401)),
            (&["Bearer a", "Bearer b"], Err(400)),
        ];
        for (values, expected) in cases {
            let headers = values.iter().map(|value| (AUTHORIZATION, value.parse().unwrap())).collect();
            let found = credential(&headers);
            assert_eq!(found.as_deref().map_err(|refused| refused.status().as_u16()), *expected, "{values:?}");
        }
    }
}
