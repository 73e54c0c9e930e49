//! Checks and reads the claims of a token (RFC 7519, and OpenID Connect Core 1.0, section 3.1.3.7).

use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use logmesh_runtime::config::OidcSettings;
use serde_json::Value;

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
        if name == "email" && self.0["email_verified"] != true {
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
