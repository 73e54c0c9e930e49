//! The settings for OpenID Connect.

use std::path::PathBuf;

use super::check::Problem;
use super::{AuthMode, Own};

/// The provider whose tokens the node accepts, and the rights that they give.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OidcSettings {
    /// The URL of the provider. Empty if there is none.
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    pub(crate) client_secret_file: Option<PathBuf>,
    /// Accepted audiences besides `client_id`.
    pub(crate) audiences: Vec<String>,
    /// The scopes that the page requests besides `openid`.
    pub(crate) scopes: Vec<String>,
    /// The claim whose values select from `grants`.
    pub(crate) claim: String,
    /// Entries of the form `VALUE=RIGHTS:TENANTS`.
    pub(crate) grants: Vec<String>,
    /// The certificates to trust instead of those of the system.
    pub(crate) ca: Option<PathBuf>,
}

impl OidcSettings {
    /// Tells whether there is a provider.
    pub(crate) fn is_on(&self) -> bool {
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
