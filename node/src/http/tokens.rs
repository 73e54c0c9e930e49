//! `/logmesh/v1/tokens` creates, lists and revokes tokens. `/logmesh/v1/whoami` shows a client its own rights.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use logmesh_access::{Grant, Right, StoredToken, TOKEN_ROWS, Tenants, Token, read_selector};
use logmesh_api::tokens::{self, Identity, NewToken};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_settings::config::{check_tenant, show_duration};

use super::caller::{Caller, TENANTS_MAX};
use super::params::Params;
use super::refusal::Refused;
use super::sorted_json::SortedJson;
use crate::app::SharedApp;

/// `GET /logmesh/v1/whoami`
pub(super) async fn whoami(State(app): State<SharedApp>, caller: Caller) -> SortedJson<Identity> {
    let trace_url =
        Some(app.config.own.trace_url.clone()).filter(|url| !url.is_empty() && caller.grant().has(Right::Read));
    let (own, authenticated) = (&app.config.own, app.auth.requires_tokens());
    let shown = |path: &Path| std::path::absolute(path).as_deref().unwrap_or(path).display().to_string();
    let host = (authenticated && caller.grant().has(Right::Admin)).then(|| tokens::HostAccess {
        url: app.config.url(),
        token_file: shown(&own.data.join(logmesh_access::TOKEN_FILE)),
        cert_file: own.tls.cert.as_deref().map(shown),
    });
    SortedJson(Identity { authenticated, trace_url, host, grant: show(caller.grant()) })
}

/// `GET /logmesh/v1/tokens`
pub(super) async fn list(State(app): State<SharedApp>) -> SortedJson<Vec<tokens::Grant>> {
    let table = app.policies.watch().borrow().clone();
    let mut grants: Vec<_> =
        table.with_prefix(TOKEN_ROWS).filter_map(|(_, row)| StoredToken::from(row).grant()).collect();
    grants.sort_by_key(|grant| grant.expires);
    SortedJson(grants.iter().map(show).collect())
}

/// `POST /logmesh/v1/tokens`. The answer is the only place where the token appears.
pub(super) async fn create(
    State(app): State<SharedApp>,
    caller: Caller,
    uri: Uri,
) -> Result<SortedJson<NewToken>, Refused> {
    let (params, token) = (Params::read(&uri, &Bytes::new()), Token::generate());
    let grant = read_grant(&params, token.id(), Clock::timestamp())?;
    caller.audit(&params.with("id", token.id()));
    let forgotten = grant.expires.map(|expires| expires.saturating_add(LISTED_AFTER_EXPIRY));
    app.policies.put(&format!("{TOKEN_ROWS}{}", token.id()), StoredToken::new(&token, &grant).0, forgotten).await?;
    Ok(SortedJson(NewToken { token: token.reveal().to_owned(), grant: show(&grant) }))
}

/// `DELETE /logmesh/v1/tokens?id=…`
pub(super) async fn revoke(State(app): State<SharedApp>, uri: Uri) -> Result<StatusCode, Refused> {
    let key = format!("{TOKEN_ROWS}{}", Params::read(&uri, &Bytes::new()).required("id")?);
    if app.policies.watch().borrow().get(&key).is_none() {
        let sentence = "this node knows no token with this id; `logmesh token list` shows the ids";
        return Err(Refused::new(StatusCode::NOT_FOUND, sentence));
    }
    app.policies.remove(&key).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn show(grant: &Grant) -> tokens::Grant {
    tokens::Grant {
        id: grant.id.clone(),
        name: grant.name.clone(),
        tenants: match &grant.tenants {
            Tenants::All => None,
            Tenants::Only(tenants) => Some(tenants.iter().cloned().collect()),
        },
        rights: grant.rights.iter().map(|right| right.name().to_owned()).collect(),
        selector: grant.streams().cloned(),
        expires: grant.expires.map(rfc3339),
    }
}

fn read_grant(params: &Params, id: &str, now: Timestamp) -> Result<Grant, Refused> {
    // A misspelt or empty selector would otherwise give a token that reads everything.
    if params.iter().any(|(name, value)| !PARAMS.contains(&name) || value.is_empty()) {
        return Err(Refused::bad_request(format!("parameters must have a value, and be one of {}", PARAMS.join(", "))));
    }
    params.required("right")?;
    let rights =
        params.all("right").map(str::parse).collect::<Result<BTreeSet<_>, _>>().map_err(Refused::bad_request)?;
    let lifetime = params.duration("expires")?.unwrap_or(LIFETIME);
    if lifetime.is_zero() || lifetime > LIFETIME_MAX {
        let sentence = format!("a token must expire in the future, after at most {}", show_duration(LIFETIME_MAX));
        return Err(Refused::bad_request(sentence));
    }
    let name = params.first("name").unwrap_or(id);
    if name.len() > NAME_BYTES_MAX || !name.chars().all(|letter| letter.is_alphanumeric() || "-_.@".contains(letter)) {
        return Err(Refused::bad_request(format!("a name can have up to {NAME_BYTES_MAX} letters, digits or -_.@")));
    }
    let selector = params.first("selector").map(|selector| read_selector(selector, &rights)).transpose();
    Ok(Grant {
        name: name.to_owned(),
        id: Some(id.to_owned()),
        joined: None,
        tenants: read_tenants(params, &rights)?,
        selector: selector.map_err(Refused::bad_request)?,
        rights,
        expires: Some(now.saturating_add(lifetime)),
    })
}

fn read_tenants(params: &Params, rights: &BTreeSet<Right>) -> Result<Tenants, Refused> {
    params.all("tenant").try_for_each(check_tenant).map_err(Refused::bad_request)?;
    let named: BTreeSet<String> = params.all("tenant").map(str::to_owned).collect();
    match (params.flag("all_tenants")? || rights.contains(&Right::Admin), named.len()) {
        (true, 0) => Ok(Tenants::All),
        (true, _) => Err(Refused::bad_request("admin tokens and tokens for all tenants cannot name a tenant")),
        (false, 0) => Ok(Tenants::Only(["default".to_owned()].into())),
        (false, 1..=TENANTS_MAX) => Ok(Tenants::Only(named)),
        (false, _) => Err(Refused::bad_request(format!("a token can name at most {TENANTS_MAX} tenants"))),
    }
}

const PARAMS: [&str; 6] = ["name", "tenant", "all_tenants", "right", "selector", "expires"];
/// The default lifetime. It is short, because a node that is cut off accepts a revoked token until it expires.
const LIFETIME: Duration = Duration::from_secs(30 * 86_400);
const LIFETIME_MAX: Duration = Duration::from_secs(3650 * 86_400);
/// Time for which an expired token is still listed, so that operators can find out why a client stopped working.
const LISTED_AFTER_EXPIRY: Duration = Duration::from_secs(7 * 86_400);
const NAME_BYTES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn read(form: &'static str) -> Result<Grant, Refused> {
        read_grant(&Params::read(&Uri::from_static("/"), &form.into()), "1", Timestamp::from_nanos(0))
    }

    #[test]
    fn a_token_never_allows_more_than_was_asked_for() {
        let expected = serde_json::json!({
            "id": "1", "name": "1", "tenants": ["default"], "rights": ["push"], "selector": null,
            "expires": "1970-01-31T00:00:00Z",
        });
        assert_eq!(serde_json::json!(show(&read("right=push").unwrap())), expected);
        assert!(read("right=read&selector={c!=`d`,c!=``}").is_ok());
        for bad in [
            "tenant=a",
            "right=write",
            "right=admin&tenant=a",
            "right=read&tenant=logmesh:audit",
            "right=read&selector=",
            "right=read&selectr={a=`b`}",
            "right=read&selector={a=`b`} |= `c`",
            "right=read&right=delete&selector={a=`b`}",
            "right=read&selector={a=`b`,c!=`d`}",
            "right=read&expires=0",
            "right=read&expires=9999d",
            "right=read&name=a%0Ab",
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
