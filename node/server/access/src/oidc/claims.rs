//! Checks and reads the claims of a token (RFC 7519, and OpenID Connect Core 1.0, section 3.1.3.7).

use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use logmesh_settings::config::OidcSettings;
use serde_json::{Map, Value};

/// The claims of a token that is meant for this node.
pub(super) struct Claims(Value);

impl Claims {
    /// Checks the issuer, the audience and the start of the validity.
    pub(super) fn check(payload: &[u8], settings: &OidcSettings, now: Timestamp) -> Result<Self, &'static str> {
        let claims = Self(serde_json::from_slice(payload).unwrap_or_default());
        if claims.text("iss") != Some(&settings.issuer) {
            return Err("this token's issuer is not oidc.issuer");
        }
        let audiences = claims.values("aud");
        if !settings.audiences.iter().chain([&settings.client_id]).any(|ours| audiences.contains(&ours.as_str())) {
            return Err("this token's audience is neither oidc.client_id nor in oidc.audiences");
        }
        // Providers also sign notices, such as that of a logout. They have the claim `events` (RFC 8417).
        if claims.text("sub").is_none() || claims.time("exp").is_none() || claims.0.get("events").is_some() {
            return Err("this token is not an ID token or an access token with a subject and an expiry");
        }
        if claims.time("nbf").is_some_and(|begins| begins > now.saturating_add(SKEW_MAX)) {
            return Err("this token is not valid yet; check the clocks of the node and the provider");
        }
        Ok(claims)
    }

    /// Adds the claims of UserInfo that the token lacks (OpenID Connect Core 1.0, section 5.3.2).
    pub(super) fn add(&mut self, mut more: Map<String, Value>) -> Result<(), &'static str> {
        if more.get("sub") != self.0.get("sub") {
            return Err("the provider's UserInfo describes another subject than its ID token");
        }
        // An address and its verification must come from one source.
        let verified = more.remove("email_verified");
        if let Some(email) = more.remove("email") {
            self.0["email"] = email;
            self.0["email_verified"] = verified.unwrap_or_default();
        }
        for (name, value) in more {
            fill(&mut self.0[name], value);
        }
        Ok(())
    }

    /// Tells whether the provider has left out a claim because of its size, as Entra ID does beyond 200 groups.
    pub(super) fn has_overage(&self, claim: &str) -> bool {
        self.0["_claim_names"].get(claim).is_some() || (claim == "groups" && self.0.get("hasgroups").is_some())
    }

    /// Says what has arrived, for a person to whom `claim` gives no right.
    pub(super) fn refusal(&self, claim: &str) -> String {
        let values = self.values(claim);
        let names = Vec::from_iter(self.0.as_object().into_iter().flatten().map(|(name, _)| name.as_str()));
        let why = if !values.is_empty() {
            format!("no value of the claim {claim:?} is in oidc.grants. Its values: {}", list(&values))
        } else if self.has_overage(claim) {
            format!(
                "the provider has left out the claim {claim:?}, as Entra ID does beyond 200 groups. Let it send only the \
                 groups that are assigned to the application, or use app roles with oidc.claim = \"roles\""
            )
        } else if claim == "email" && self.text(claim).is_some() {
            "the provider has not verified the address (email_verified)".to_owned()
        } else {
            format!("the provider has sent no value of the claim {claim:?}; check oidc.claim and oidc.scopes")
        };
        format!("{} has no rights here: {why}. Claims that arrived: {}", self.name(), list(&names))
    }

    /// Returns the end of the validity.
    pub(super) fn expires(&self) -> Timestamp {
        self.time("exp").expect("`check` has found the claim")
    }

    /// Returns the name for the audit trail. It includes the subject, because people can often change their other names.
    pub(super) fn name(&self) -> String {
        let printable = |text: &str| text.chars().filter(|letter| !letter.is_control()).take(NAME_CHARS_MAX).collect();
        let subject: String = printable(self.text("sub").unwrap_or_default());
        let known_as = self.text("email").or(self.text("preferred_username")).map(printable);
        known_as.map(|name| format!("{name} ({subject})")).unwrap_or(subject)
    }

    /// Returns the texts in a claim. If no claim has this exact name, dots separate the names of nested claims. An e-mail
    /// address counts only if the provider has verified it.
    pub(super) fn values(&self, name: &str) -> Vec<&str> {
        // Some providers write the flag as a text.
        if name == "email" && self.0["email_verified"] != true && self.0["email_verified"] != "true" {
            return Vec::new();
        }
        match self.0.get(name).unwrap_or_else(|| name.split('.').fold(&self.0, |outer, name| &outer[name])) {
            Value::Array(values) => values.iter().filter_map(Value::as_str).collect(),
            other => other.as_str().into_iter().collect(),
        }
    }

    /// Returns a claim that is a single text.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0[name].as_str()
    }

    fn time(&self, name: &str) -> Option<Timestamp> {
        self.0[name].as_f64().map(|seconds| Timestamp::from_nanos((seconds as i64).saturating_mul(1_000_000_000)))
    }
}

/// Fills the parts of a claim that are absent or empty.
fn fill(own: &mut Value, other: Value) {
    match other {
        Value::Object(more) if own.is_object() => {
            more.into_iter().for_each(|(name, value)| fill(&mut own[name], value))
        }
        _ if own.is_null() || own.as_array().is_some_and(Vec::is_empty) => *own = other,
        _ => {}
    }
}

fn list(texts: &[&str]) -> String {
    let all = Vec::from_iter(texts.iter().map(|text| format!("{text:?}"))).join(", ");
    if all.len() <= LIST_BYTES_MAX {
        return all;
    }
    format!("{}… ({} in all)", &all[..all.floor_char_boundary(LIST_BYTES_MAX)], texts.len())
}

/// Maximum size of a list in a refusal. The rest is cut off.
const LIST_BYTES_MAX: usize = 800;
/// Maximum time by which the provider's clock may be ahead.
const SKEW_MAX: Duration = Duration::from_secs(60);
/// Maximum length of each part of a name. The rest is cut off.
const NAME_CHARS_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_claim_is_a_text_or_a_list_and_can_be_nested() {
        for (claims, name, expected) in [
            (json!({ "groups": ["a", 1, "b c"] }), "groups", "a|b c"),
            (json!({ "realm_access": { "roles": ["a"] } }), "realm_access.roles", "a"),
            (json!({ "https://example.com/role": "a" }), "https://example.com/role", "a"),
            (json!({ "groups": ["a"] }), "groups.a.b", ""),
            (json!({ "email": "a@b", "email_verified": true }), "email", "a@b"),
            (json!({ "email": "a@b" }), "email", ""),
        ] {
            assert_eq!(Claims(claims).values(name).join("|"), expected, "{name}");
        }
    }
}
