//! The tenant of a request.

use std::collections::BTreeSet;

use axum::http::{HeaderMap, StatusCode};

use super::refusal::Refused;
use crate::handles::recorder::RESERVED_TENANTS;

/// Like [`tenant`], for requests that add or delete records. Refuses the tenants that only nodes write to.
pub(super) fn writable_tenant(headers: &HeaderMap) -> Result<String, Refused> {
    let tenant = tenant(headers)?;
    if RESERVED_TENANTS.contains(&tenant.as_str()) {
        let message = format!("X-Scope-OrgID: the tenant {tenant} is reserved; clients can only read it");
        return Err(Refused::new(StatusCode::FORBIDDEN, message));
    }
    Ok(tenant)
}

/// Returns the tenant in `X-Scope-OrgID`, or `default` without that header. Refuses several tenants.
pub(super) fn tenant(headers: &HeaderMap) -> Result<String, Refused> {
    let mut tenants = tenants(headers)?;
    match tenants.pop() {
        Some(tenant) if tenants.is_empty() => Ok(tenant),
        _ => Err(Refused::bad_request("X-Scope-OrgID: several tenants are allowed only in queries, and not in tails")),
    }
}

/// Returns the tenants in `X-Scope-OrgID`, separated by `|`, without duplicates, or `default` without that header.
///
/// As in Loki, names have 1 to 150 letters, digits or `!-_.*'()`, and must not be `.` or `..` (Loki documentation,
/// "Manage tenant isolation").
pub(super) fn tenants(headers: &HeaderMap) -> Result<Vec<String>, Refused> {
    let Some(value) = headers.get("x-scope-orgid") else { return Ok(vec!["default".to_owned()]) };
    let names: BTreeSet<&str> = value.to_str().unwrap_or("").split('|').collect();
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!-_.*'()".contains(&byte);
    let good = |name: &str| (1..=150).contains(&name.len()) && name.bytes().all(allowed) && name != "." && name != "..";
    if !names.iter().all(|name| good(name) || RESERVED_TENANTS.contains(name)) {
        let message = "X-Scope-OrgID: a tenant must have 1 to 150 letters, digits or !-_.*'(), and must not be . or ..";
        return Err(Refused::bad_request(message));
    }
    if names.len() > TENANTS_MAX {
        return Err(Refused::bad_request(format!("X-Scope-OrgID: more than {TENANTS_MAX} tenants in one request")));
    }
    Ok(names.into_iter().map(str::to_owned).collect())
}

/// Maximum tenants per query, because each needs its own scan. A guess.
const TENANTS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert("x-scope-orgid", axum::http::HeaderValue::from_bytes(name.as_bytes()).unwrap());
        headers
    }

    fn check(name: &str) -> Option<String> {
        tenant(&headers(name)).ok()
    }

    #[test]
    fn tenant_names_follow_lokis_rules() {
        assert_eq!(tenant(&HeaderMap::new()).ok().as_deref(), Some("default"));
        assert_eq!(check("team-a_1.x"), Some("team-a_1.x".to_owned()));
        for bad in ["", "a|b", "a b", "é", ".", "..", "a/b", &"x".repeat(151)] {
            assert_eq!(check(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn queries_can_name_several_tenants() {
        assert_eq!(tenants(&headers("b|a|b")).unwrap(), ["a", "b"]);
        assert_eq!(check("a|a"), Some("a".to_owned()));
        let many: Vec<String> = (0..=TENANTS_MAX).map(|number| number.to_string()).collect();
        for bad in ["a|", "|", "a|b c", "a||b", "a|..", &many.join("|")] {
            assert!(tenants(&headers(bad)).is_err(), "{bad:?}");
        }
    }
}
