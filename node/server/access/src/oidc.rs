//! OpenID Connect: turns the signed tokens of a provider into grants. Nodes keep no sessions, so a token works on every
//! node with the same settings.

mod claims;
mod jwt;
mod keys;
mod person;
mod provider;
mod roles;

use std::sync::Arc;

use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::Jobs;
use logmesh_settings::config::{Config, OidcSettings};
use serde_json::{Value, json};
use thiserror::Error;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use self::claims::Claims;
use self::jwt::Jwt;
use self::keys::Keys;
use self::person::{Person, Signer};
pub use self::provider::Exchange;
use self::provider::{Endpoints, Provider, ProviderError, Tokens};
use self::roles::Roles;
use super::grant::{Denied, Grant, Rule};

/// Verifies the tokens of one provider.
pub struct Oidc {
    settings: OidcSettings,
    roles: Roles,
    provider: Arc<Provider>,
    keys: Keys,
    signer: Signer,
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
    pub fn start(config: &Config, jobs: &Jobs) -> Result<Option<Self>, OidcError> {
        let settings = &config.own.oidc;
        if !settings.is_on() {
            return Ok(None);
        }
        let roles = Roles::parse(&settings.grants).map_err(|why| OidcError { key: "oidc.grants", why })?;
        let provider = Arc::new(Provider::new(settings)?);
        let (keys, exchanges) = (Keys::start(provider.clone(), jobs), Arc::new(Semaphore::new(EXCHANGES_MAX)));
        let signer = Signer::new(config.secrets.iter().map(|secret| secret.reveal()), &settings.claim);
        Ok(Some(Self { settings: settings.clone(), roles, provider, keys, signer, exchanges }))
    }

    /// Returns the rights of `token` on a route with `rule`, for a request that names `tenants`. The caller must check the
    /// grant's expiry, and whether it covers them.
    pub async fn grant(&self, token: &str, rule: Rule, tenants: &[&str]) -> Result<Grant, Denied> {
        let foreign = || invalid("this token has claims that this mesh has not signed; sign in again");
        let (token, person) = self.signer.split(token).ok_or_else(foreign)?;
        let claims = self.verify(token).await?;
        let Person { name, values, refusal } = person.unwrap_or_else(|| self.person(&claims));
        let values = Vec::from_iter(values.iter().map(String::as_str));
        let grant = self.roles.select(&values, rule, tenants).ok_or(Denied::Forbidden(refusal))?;
        Ok(Grant { name, expires: Some(claims.expires()), ..grant })
    }

    /// Returns the values that a browser needs for an authorization request.
    pub async fn describe(&self) -> Result<Value, Denied> {
        let published = self.keys.published(|_| true).await?;
        let (url, scope) = published.endpoints.authorization(&self.settings.scopes);
        Ok(json!({ "url": url, "client_id": self.settings.client_id, "scope": scope }))
    }

    /// Exchanges a code or a refresh token for an ID token. If a refresh gives none, returns the access token, or no token
    /// if this node would not accept it.
    pub async fn exchange(&self, exchange: Exchange) -> Result<Value, Denied> {
        let nonce = exchange.nonce.clone();
        let Tokens { id_token, access_token, refresh_token } =
            self.ask(move |provider, endpoints| provider.exchange(endpoints, &exchange)).await?;
        let (token, claims) = match (id_token, &nonce) {
            (Some(token), _) => self.verify(&token).await.map(|claims| (token, claims))?,
            (None, Some(_)) => {
                return Err(invalid("the provider has sent no ID token; it must allow the scope openid"));
            }
            (None, None) => {
                let token = access_token.clone().unwrap_or_default();
                let claims = self.verify(&token).await.ok();
                let Some(claims) = claims.filter(|claims| !claims.values(&self.settings.claim).is_empty()) else {
                    return Ok(json!({ "refresh_token": refresh_token }));
                };
                (token, claims)
            }
        };
        if nonce.as_deref().is_some_and(|nonce| claims.text("nonce") != Some(nonce)) {
            return Err(invalid("the provider's answer belongs to another attempt; sign in again"));
        }
        let expires_in = claims.expires().as_nanos().saturating_sub(Clock::timestamp().as_nanos()) / 1_000_000_000;
        match self.complete(token, claims, access_token).await {
            Ok(token) => Ok(json!({ "token": token, "refresh_token": refresh_token, "expires_in": expires_in })),
            // The old refresh token may be used up, so the page needs the new one for its next attempt.
            Err(_) if nonce.is_none() => Ok(json!({ "refresh_token": refresh_token })),
            Err(denied) => Err(denied),
        }
    }

    /// Returns `token`, with the claims of UserInfo if it has no value of `oidc.claim`.
    async fn complete(&self, token: String, mut claims: Claims, access: Option<String>) -> Result<String, Denied> {
        let claim = &self.settings.claim;
        let Some(access) = access.filter(|_| claims.values(claim).is_empty() && !claims.has_overage(claim)) else {
            return Ok(token);
        };
        let more = self.ask(move |provider, endpoints| provider.user_info(endpoints, &access)).await;
        let failed =
            |why| Denied::Unavailable(format!("UserInfo has failed: {why}. Without it, {}", claims.refusal(claim)));
        let Some(more) = more.map_err(failed)? else { return Ok(token) };
        claims.add(more).map_err(invalid)?;
        Ok(self.signer.append(&token, &self.person(&claims)))
    }

    /// Keeps only the values that give rights, so that a token with a thousand groups fits into a header.
    fn person(&self, claims: &Claims) -> Person {
        let claim = &self.settings.claim;
        let values =
            Vec::from_iter(claims.values(claim).into_iter().filter(|value| self.roles.has(value)).map(str::to_owned));
        let refusal =
            if values.is_empty() { claims.refusal(claim) } else { "oidc.grants has changed; sign in again".to_owned() };
        Person { name: claims.name(), values, refusal }
    }

    /// Sends a request to the provider on another thread.
    async fn ask<T: Send + 'static>(
        &self,
        request: impl FnOnce(&Provider, &Endpoints) -> Result<T, ProviderError> + Send + 'static,
    ) -> Result<T, Denied> {
        let (published, provider) = (self.keys.published(|_| true).await?, self.provider.clone());
        let permit =
            self.exchanges.clone().try_acquire_owned().map_err(|_| unavailable("too many people are signing in"))?;
        let exchanged = spawn_blocking(move || {
            let _permit = permit;
            request(&provider, &published.endpoints)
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

/// Maximum concurrent requests for tokens and UserInfo, each of which takes a thread. Further ones get a 503.
const EXCHANGES_MAX: usize = 16;
