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

/// The list `oidc.grants`. Commas separate its entries, but also occur in the names of groups.
pub(super) mod grants {
    use toml::Value;

    pub(in crate::config) use crate::config::kind::list::show;

    /// Marks the ends of the entries of an array, so that they outlast its conversion to text.
    pub(in crate::config) fn mark_ends(mut value: Value) -> Value {
        for item in value.as_array_mut().into_iter().flatten() {
            if let Value::String(entry) = item {
                entry.push(END);
            }
        }
        value
    }

    /// Reads the list. A comma ends no entry within a selector, a distinguished name, or the name in an entry of an array.
    pub(in crate::config) fn read(typed: &str) -> Result<Vec<String>, String> {
        let mut entries = Vec::new();
        for item in typed.split(END) {
            let mut parts = logmesh_collect::split_outside_braces(item).into_iter().peekable();
            while let Some(mut last) = parts.find(|part| !part.trim().is_empty()) {
                let (is_distinguished, mut entry) = (has_attribute(last), last.to_owned());
                let goes_on = |last: &str, next: &str| match last.matches('=').count() {
                    0 => is_distinguished || typed.contains(END),
                    1 => is_distinguished && !has_tenants(last) && (has_attribute(next) || last.ends_with('\\')),
                    _ => false,
                };
                while let Some(next) = parts.next_if(|next| goes_on(last, next)) {
                    entry.extend([",", next]);
                    last = next;
                }
                entries.push(entry.trim().to_owned());
            }
        }
        Ok(entries)
    }

    fn has_attribute(part: &str) -> bool {
        part.split_once('=').is_some_and(|(name, _)| ATTRIBUTES.contains(&name.trim().to_ascii_lowercase().as_str()))
    }

    /// Tells `dc=read:shop` from `cn=apps:logs`.
    fn has_tenants(part: &str) -> bool {
        let rights = part.split_once(':').and_then(|(start, _)| start.rsplit(['=', '+']).next());
        matches!(rights, Some("push" | "read" | "save" | "alert" | "delete" | "metrics"))
    }

    const END: char = '\0';
    /// The attributes of distinguished names (RFC 4514, section 3).
    const ATTRIBUTES: [&str; 9] = ["cn", "l", "st", "o", "ou", "c", "street", "dc", "uid"];
}

#[cfg(test)]
mod tests {
    use super::grants;

    #[test]
    fn the_name_of_a_group_can_have_commas() {
        for (typed, expected) in [
            ("CN=admin,OU=Groups,DC=a=read:b, cn=c:d, dc=a=admin", "CN=admin,OU=Groups,DC=a=read:b|cn=c:d, dc=a=admin"),
            (r"CN=Sales\, East,DC=a=admin,b=read:c{d=`e`,f=`g`}", r"CN=Sales\, East,DC=a=admin|b=read:c{d=`e`,f=`g`}"),
            ("typo, dc=read:a, cn=admin, ops=admin,", "typo|dc=read:a|cn=admin|ops=admin"),
            ("typo\0,Sales, East=admin\0,a=admin,b=admin\0", "typo|Sales, East=admin|a=admin|b=admin"),
        ] {
            assert_eq!(grants::read(typed).unwrap().join("|"), expected);
        }
    }
}
