//! The settings for OpenID Connect.

use std::path::PathBuf;

use super::check::Problem;
use super::{AuthMode, Own};

/// The provider whose tokens the node accepts, and the rights that they give.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcSettings {
    /// The URL of the provider. Empty if there is none.
    pub issuer: String,
    /// The id under which the provider knows Logmesh.
    pub client_id: String,
    /// The file with the client's secret, if it has one.
    pub client_secret_file: Option<PathBuf>,
    /// Accepted audiences besides `client_id`.
    pub audiences: Vec<String>,
    /// The scopes that the page requests besides `openid`.
    pub scopes: Vec<String>,
    /// The claim whose values select from `grants`.
    pub claim: String,
    /// Entries of the form `VALUE=RIGHTS:TENANTS`, perhaps followed by a selector.
    pub grants: Vec<String>,
    /// The certificates to trust instead of those of the system.
    pub ca: Option<PathBuf>,
}

impl OidcSettings {
    /// Tells whether there is a provider.
    pub fn is_on(&self) -> bool {
        !self.issuer.is_empty()
    }
}

impl Default for OidcSettings {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            client_id: "logmesh".to_owned(),
            client_secret_file: None,
            audiences: Vec::new(),
            scopes: vec!["profile".to_owned(), "email".to_owned()],
            claim: "groups".to_owned(),
            grants: Vec::new(),
            ca: None,
        }
    }
}

/// Checks that the settings are complete and have an effect.
pub(super) fn check(own: &Own) -> Result<(), Problem> {
    let (key, why) = match (own.oidc.is_on(), own.oidc.grants.is_empty()) {
        (true, true) => ("oidc.grants", "people need rights; add an entry such as \"developers=read:default\""),
        (false, false) => ("oidc.grants", "it needs oidc.issuer"),
        (true, false) if own.auth == AuthMode::None => ("oidc.issuer", "it has no effect while http.auth is none"),
        (true, false) | (false, true) => return Ok(()),
    };
    Err(Problem { key, why: why.to_owned() })
}
