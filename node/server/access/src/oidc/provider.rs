//! Sends requests to the provider. They block, and have limits for their duration and the size of the answer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use data_encoding::BASE64;
use logmesh_http::tls::Connector;
use logmesh_http::{Destination, is_loopback};
use logmesh_settings::config::OidcSettings;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use thiserror::Error;
use ureq::http::Response;
use ureq::{Agent, Body};

use super::OidcError;
use super::jwt::Key;

/// A client of the provider.
pub(super) struct Provider {
    agent: Agent,
    issuer: String,
    client_id: String,
    client_secret: Option<String>,
    /// Whether requests for tokens name the page's origin. The provider's refusals switch this.
    sends_origin: AtomicBool,
}

/// The documents that the provider publishes.
pub(super) struct Published {
    pub(super) endpoints: Endpoints,
    pub(super) keys: Vec<Key>,
}

/// The provider's metadata (OpenID Connect Discovery 1.0, section 3).
#[derive(Deserialize)]
pub(super) struct Endpoints {
    issuer: String,
    jwks_uri: String,
    authorization_endpoint: String,
    token_endpoint: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    /// Only Entra ID has this.
    cloud_instance_name: Option<String>,
}

/// A request for tokens.
pub struct Exchange {
    /// The parameters for the provider's token endpoint.
    pub form: Vec<(&'static str, String)>,
    /// The origin of the page, as the browser names it.
    pub origin: Option<String>,
    /// The nonce that the ID token must have. `None` for a refresh.
    pub nonce: Option<String>,
}

/// The answer of the token endpoint.
#[derive(Deserialize)]
pub(super) struct Tokens {
    /// The answer to a refresh may lack this (OpenID Connect Core 1.0, section 12.2).
    pub(super) id_token: Option<String>,
    pub(super) access_token: Option<String>,
    pub(super) refresh_token: Option<String>,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

/// A failed request.
#[derive(Debug, Error)]
pub(super) enum ProviderError {
    /// The provider does not accept the code, the refresh token or the client.
    #[error("the provider has refused: {0}")]
    Refused(String),
    /// There is no usable answer.
    #[error("{url}: {why}")]
    Failed { url: String, why: String },
}

impl Provider {
    /// Reads the files that the settings name.
    pub(super) fn new(settings: &OidcSettings) -> Result<Self, OidcError> {
        let invalid = |key, why: &dyn ToString| OidcError { key, why: why.to_string() };
        check_url(&settings.issuer).map_err(|error| invalid("oidc.issuer", &error))?;
        let tls = Connector::new(settings.ca.as_deref(), None).map_err(|error| invalid("oidc.ca", &error))?;
        let secret = settings.client_secret_file.as_deref().map(logmesh_ingest::text::read_file).transpose();
        let client_secret = secret.map_err(|error| invalid("oidc.client_secret_file", &error))?;
        let config =
            Destination::Service.client(Some(&tls)).max_idle_connections(0).timeout_global(Some(REQUEST_TIME_MAX));
        let (issuer, client_id) = (settings.issuer.clone(), settings.client_id.clone());
        Ok(Self {
            agent: config.build().into(),
            issuer,
            client_id,
            client_secret,
            sends_origin: AtomicBool::new(false),
        })
    }

    /// Fetches the metadata and the keys.
    pub(super) fn fetch(&self) -> Result<Published, ProviderError> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let endpoints: Endpoints = read(&url, self.agent.get(&url).call())?;
        let Endpoints { issuer, jwks_uri, authorization_endpoint, token_endpoint, .. } = &endpoints;
        if *issuer != self.issuer {
            return Err(failed(
                &url,
                format!("the provider calls itself {issuer:?}; oidc.issuer must be exactly that"),
            ));
        }
        [jwks_uri, authorization_endpoint, token_endpoint].into_iter().try_for_each(|url| check_url(url))?;
        let KeySet { keys } = read(jwks_uri, self.agent.get(jwks_uri).call())?;
        if keys.len() > KEYS_MAX {
            return Err(failed(jwks_uri, format!("there are more than {KEYS_MAX} keys")));
        }
        let keys: Vec<Key> = keys.iter().filter_map(Key::parse).collect();
        if keys.is_empty() {
            return Err(failed(jwks_uri, "there is no public key for signatures"));
        }
        Ok(Published { keys, endpoints })
    }

    /// Requests tokens. Entra ID requires the header `Origin` of a client that is registered as a single-page application,
    /// and refuses it from all others. If a refusal concerns the origin, this and later requests try the other way.
    pub(super) fn exchange(&self, endpoints: &Endpoints, exchange: &Exchange) -> Result<Tokens, ProviderError> {
        let origin = exchange.origin.as_deref().filter(|_| self.client_secret.is_none());
        let is_sent = self.sends_origin.load(Ordering::Relaxed);
        match self.request_tokens(endpoints, &exchange.form, origin.filter(|_| is_sent)) {
            Err(ProviderError::Refused(why)) if origin.is_some() && concerns_origin(&why) => {
                self.sends_origin.store(!is_sent, Ordering::Relaxed);
                self.request_tokens(endpoints, &exchange.form, origin.filter(|_| !is_sent))
            }
            outcome => outcome,
        }
    }

    /// Returns the claims of UserInfo, or `None` if the provider has no such endpoint.
    pub(super) fn user_info(
        &self,
        endpoints: &Endpoints,
        access_token: &str,
    ) -> Result<Option<Map<String, Value>>, ProviderError> {
        let Some(url) = &endpoints.userinfo_endpoint else { return Ok(None) };
        check_url(url)?;
        let request = self.agent.get(url).header("accept", "application/json");
        read(url, request.header("authorization", format!("Bearer {access_token}")).call())
    }

    /// Sends `form` to the token endpoint, with the client's id and secret (RFC 6749, section 2.3.1).
    fn request_tokens(
        &self,
        endpoints: &Endpoints,
        form: &[(&str, String)],
        origin: Option<&str>,
    ) -> Result<Tokens, ProviderError> {
        let (mut request, mut form) = (self.agent.post(&endpoints.token_endpoint), form.to_vec());
        if let Some(origin) = origin {
            request = request.header("origin", origin);
        }
        if let Some(secret) = self.client_secret.as_ref().filter(|_| !endpoints.needs_secret_in_form()) {
            let encode = |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
            let pair = format!("{}:{}", encode(&self.client_id), encode(secret.trim()));
            request = request.header("authorization", format!("Basic {}", BASE64.encode(pair.as_bytes())));
        } else {
            form.push(("client_id", self.client_id.clone()));
            form.extend(self.client_secret.iter().map(|secret| ("client_secret", secret.trim().to_owned())));
        }
        read(&endpoints.token_endpoint, request.send_form(form))
    }
}

impl Endpoints {
    /// Returns the URL and the scope of an authorization request.
    ///
    /// `offline_access` needs `prompt=consent` (OpenID Connect Core 1.0, section 11). Google has a parameter instead of this
    /// scope. Entra ID needs no prompt, and with one it stops people for whom only an admin may consent.
    pub(super) fn authorization(&self, scopes: &[String]) -> (String, String) {
        let (is_google, mut url) = (self.issuer == GOOGLE, self.authorization_endpoint.clone());
        let scopes = scopes.iter().flat_map(|scope| scope.split_whitespace());
        if scopes.clone().any(|scope| scope == OFFLINE) && self.cloud_instance_name.is_none() {
            url.push(if url.contains('?') { '&' } else { '?' });
            url.push_str(if is_google { "prompt=consent&access_type=offline" } else { "prompt=consent" });
        }
        let is_left_out = |scope: &str| scope == "openid" || (is_google && scope == OFFLINE);
        let scopes = scopes.filter(|scope| !is_left_out(scope));
        (url, Vec::from_iter(["openid"].into_iter().chain(scopes)).join(" "))
    }

    fn needs_secret_in_form(&self) -> bool {
        let has = |method: &str| self.token_endpoint_auth_methods_supported.iter().flatten().any(|own| own == method);
        has("client_secret_post") && !has("client_secret_basic")
    }
}

fn read<T: DeserializeOwned>(url: &str, outcome: Result<Response<Body>, ureq::Error>) -> Result<T, ProviderError> {
    let mut response = outcome.map_err(|error| failed(url, error))?;
    let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
    let body = body.map_err(|error| failed(url, error))?;
    match response.status().as_u16() {
        200 => serde_json::from_slice(&body).map_err(|error| failed(url, error)),
        400 | 401 | 403 => {
            let said: Value = serde_json::from_slice(&body).unwrap_or_default();
            let why = said["error_description"].as_str().or(said["error"].as_str());
            Err(ProviderError::Refused(why.unwrap_or("it gives no reason").to_owned()))
        }
        status => Err(failed(url, format!("status {status}"))),
    }
}

fn concerns_origin(refusal: &str) -> bool {
    refusal.to_lowercase().split(|letter: char| !letter.is_alphanumeric()).any(|word| ORIGIN_WORDS.contains(&word))
}

fn check_url(url: &str) -> Result<(), ProviderError> {
    let is_loopback = is_loopback(&url.parse().unwrap_or_default());
    let is_safe = url.starts_with("https://") || (url.starts_with("http://") && is_loopback);
    if is_safe { Ok(()) } else { Err(failed(url, "the URL must begin with https://, except on loopback")) }
}

fn failed(url: &str, why: impl ToString) -> ProviderError {
    ProviderError::Failed { url: url.to_owned(), why: why.to_string() }
}

const GOOGLE: &str = "https://accounts.google.com";
const OFFLINE: &str = "offline_access";
/// Words in refusals that concern the header `Origin`. The last two are the codes of Entra ID.
const ORIGIN_WORDS: [&str; 3] = ["origin", "aadsts9002326", "aadsts9002327"];
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// Maximum keys of a provider, because a token without a key id is checked against each.
const KEYS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_provider_is_asked_for_a_refresh_token_in_its_own_way() {
        for (issuer, cloud, scope, expected) in [
            ("a", None, "email", "u?p openid email"),
            ("a", None, OFFLINE, "u?p&prompt=consent openid offline_access"),
            ("a", Some("b"), OFFLINE, "u?p openid offline_access"),
            (GOOGLE, None, "email offline_access", "u?p&prompt=consent&access_type=offline openid email"),
        ] {
            let metadata = serde_json::json!({
                "issuer": issuer, "cloud_instance_name": cloud,
                "jwks_uri": "", "token_endpoint": "", "authorization_endpoint": "u?p",
            });
            let (url, scope) = Endpoints::deserialize(metadata).unwrap().authorization(&[scope.to_owned()]);
            assert_eq!(format!("{url} {scope}"), expected);
        }
    }

    #[test]
    fn only_a_provider_on_loopback_may_lack_tls() {
        for url in ["https://example.com", "http://localhost:1/a", "http://[::1]:1", "http://127.0.0.1"] {
            assert!(check_url(url).is_ok(), "{url}");
        }
        for url in ["http://example.com", "http://localhost@example.com", "javascript://localhost/", "localhost", ""] {
            assert!(check_url(url).is_err(), "{url}");
        }
    }
}
