//! OpenID Connect: turns the signed tokens of a provider into grants. Nodes keep no sessions, so a token works on every
//! node with the same settings.

mod claims;
mod jwt;
mod keys;
mod provider;
mod roles;

use std::sync::Arc;

use logmesh_runtime::clock::Clock;
use logmesh_runtime::config::OidcSettings;
use logmesh_runtime::jobs::Jobs;
use serde_json::{Value, json};
use thiserror::Error;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use self::claims::Claims;
use self::jwt::Jwt;
use self::keys::Keys;
pub use self::provider::Exchange;
use self::provider::{Provider, ProviderError, Tokens};
use self::roles::Roles;
use super::grant::{Denied, Grant, Rule};

/// Verifies the tokens of one provider.
pub struct Oidc {
    settings: OidcSettings,
    roles: Roles,
    provider: Arc<Provider>,
    keys: Keys,
    exchanges: Arc<Semaphore>,
}

/// A setting that cannot be used.
#[derive(Debug, Error)]
#[error("{key}: {why}")]
pub struct OidcError {
    key: &'static str,
    why: String,
}

impl Oidc {
    /// Begins to fetch the provider's keys, but does not wait for them. Returns `None` if no provider is configured.
    pub fn start(settings: &OidcSettings, jobs: &Jobs) -> Result<Option<Self>, OidcError> {
        if !settings.is_on() {
            return Ok(None);
        }
        let roles = Roles::parse(&settings.grants).map_err(|why| OidcError { key: "oidc.grants", why })?;
        let provider = Arc::new(Provider::new(settings)?);
        let (keys, exchanges) = (Keys::start(provider.clone(), jobs), Arc::new(Semaphore::new(EXCHANGES_MAX)));
        Ok(Some(Self { settings: settings.clone(), roles, provider, keys, exchanges }))
    }

    /// Returns the rights of `token` on a route with `rule`, for a request that names `tenants`. The caller must check the
    /// grant's expiry, and whether it covers them.
    pub async fn grant(&self, token: &str, rule: Rule, tenants: &[&str]) -> Result<Grant, Denied> {
        let claims = self.verify(token).await?;
        let (name, claim) = (claims.name(), &self.settings.claim);
        let Some(grant) = self.roles.select(&claims.values(claim), rule, tenants) else {
            let sentence = format!("{name} has no rights here: no value of the claim {claim:?} is in oidc.grants");
            return Err(Denied::Forbidden(sentence));
        };
        Ok(Grant { name, expires: Some(claims.expires()), ..grant })
    }

    /// Returns the values that a browser needs for an authorization request.
    pub async fn describe(&self) -> Result<Value, Denied> {
        let published = self.keys.published(|_| true).await?;
        let scopes = self.settings.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
        let scope = Vec::from_iter(["openid"].into_iter().chain(scopes)).join(" ");
        Ok(
            json!({ "url": published.endpoints.authorization_endpoint, "client_id": self.settings.client_id, "scope": scope }),
        )
    }

    /// Exchanges a code or a refresh token for an ID token. If a refresh gives none, returns the access token, or no token
    /// if this node would not accept it.
    pub async fn exchange(&self, exchange: Exchange) -> Result<Value, Denied> {
        let nonce = exchange.nonce.clone();
        let Tokens { id_token, access_token, refresh_token } = self.request_tokens(exchange).await?;
        let (token, claims) = match (id_token, &nonce) {
            (Some(token), _) => self.verify(&token).await.map(|claims| (token, claims))?,
            (None, Some(_)) => {
                return Err(invalid("the provider has sent no ID token; it must allow the scope openid"));
            }
            (None, None) => {
                let token = access_token.unwrap_or_default();
                let claims = self.verify(&token).await.ok();
                let Some(claims) = claims.filter(|claims| !claims.values(&self.settings.claim).is_empty()) else {
                    return Ok(json!({ "refresh_token": refresh_token }));
                };
                (token, claims)
            }
        };
        if nonce.is_some_and(|nonce| claims.text("nonce") != Some(&nonce)) {
            return Err(invalid("the provider's answer belongs to another attempt; sign in again"));
        }
        let expires_in = claims.expires().as_nanos().saturating_sub(Clock::timestamp().as_nanos()) / 1_000_000_000;
        Ok(json!({ "token": token, "refresh_token": refresh_token, "expires_in": expires_in }))
    }

    async fn request_tokens(&self, exchange: Exchange) -> Result<Tokens, Denied> {
        let (published, provider) = (self.keys.published(|_| true).await?, self.provider.clone());
        let permit =
            self.exchanges.clone().try_acquire_owned().map_err(|_| unavailable("too many people are signing in"))?;
        let exchanged = spawn_blocking(move || {
            let _permit = permit;
            provider.exchange(&published.endpoints, &exchange)
        });
        exchanged.await.map_err(unavailable)?.map_err(|error| match error {
            ProviderError::Refused(_) => invalid(error.to_string()),
            ProviderError::Failed { .. } => unavailable(error),
        })
    }

    async fn verify(&self, token: &str) -> Result<Claims, Denied> {
        let jwt = Jwt::parse(token).map_err(invalid)?;
        // Check the claims first, so that the tokens of other services cause no requests to the provider.
        let claims = Claims::check(&jwt.payload, &self.settings, Clock::timestamp()).map_err(invalid)?;
        let published = self.keys.published(|keys| keys.iter().any(|key| jwt.names(key))).await?;
        if !published.keys.iter().any(|key| jwt.is_signed_by(key)) {
            return Err(invalid("this token is not signed with a current key of the provider"));
        }
        Ok(claims)
    }
}

fn invalid(sentence: impl Into<String>) -> Denied {
    Denied::Invalid(sentence.into())
}

fn unavailable(why: impl std::fmt::Display) -> Denied {
    Denied::Unavailable(format!("OpenID Connect is unavailable: {why}"))
}

/// Maximum concurrent requests to the provider's token endpoint, each of which takes a thread. Further ones get a 503.
const EXCHANGES_MAX: usize = 16;
