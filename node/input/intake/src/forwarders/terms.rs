//! Checks the terms that an operator asks for in a new enrolment key, and fills in the defaults.

use std::time::Duration;

use logmesh_api::hosts::KeyTerms;
use logmesh_ingest::is_label_name;
use logmesh_logql::parse_timestamp;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::rfc3339;
use logmesh_settings::config::{check_node_name, check_tenant};
use serde_json::{Map, Value};

use super::key::OWN_LABELS;

/// Reads terms in JSON. Returns them with their expiry, or why they are refused.
pub fn read(json: &[u8], now: Timestamp) -> Result<(KeyTerms, Timestamp), String> {
    let unreadable = |error| format!("the body must be the terms of a key in JSON: {error}");
    let fields: Map<String, Value> = serde_json::from_slice(json).map_err(unreadable)?;
    // A misspelt limit would otherwise give a key without it.
    let known = serde_json::json!(KeyTerms::default());
    if let Some(name) = fields.keys().find(|name| known.get(name).is_none()) {
        return Err(format!("a key has no term {name:?}"));
    }
    let mut terms: KeyTerms = serde_json::from_value(fields.into()).map_err(unreadable)?;
    let expires = match terms.expires.as_str() {
        "" => Some(now.saturating_add(LIFETIME)),
        text => parse_timestamp(text).ok().filter(|time| (now..=now.saturating_add(LIFETIME_MAX)).contains(time)),
    };
    let expires = expires.ok_or("expires: it must be a time in RFC 3339 within the next ten years")?;
    terms.expires = rfc3339(expires);
    terms.tenants.extend(terms.tenants.is_empty().then(|| "default".to_owned()));
    for (limit, default) in [
        (&mut terms.hosts_max, HOSTS_MAX),
        (&mut terms.host_rate_bytes, HOST_RATE_BYTES),
        (&mut terms.host_daily_bytes, HOST_DAILY_BYTES),
        (&mut terms.daily_bytes, DAILY_BYTES),
    ] {
        *limit = if *limit == 0 { default } else { *limit };
    }
    terms.forget_after_seconds = terms.forget_after_seconds.filter(|seconds| *seconds > 0);
    check(&terms).map(|()| (terms, expires))
}

fn check(KeyTerms { name, tenants, labels, .. }: &KeyTerms) -> Result<(), String> {
    check_node_name(name).map_err(|why| format!("name: {why}"))?;
    tenants.iter().try_for_each(|tenant| check_tenant(tenant))?;
    if tenants.len() > TENANTS_MAX {
        return Err(format!("a key can name at most {TENANTS_MAX} tenants"));
    }
    for (name, value) in labels {
        if OWN_LABELS.contains(&name.as_str()) {
            return Err(format!("members stamp the label {name} by themselves, so a key cannot set it"));
        }
        if !is_label_name(name) || name.starts_with("__") || value.is_empty() {
            return Err(format!("the label {name:?} needs a value, and a name of letters, digits and _"));
        }
    }
    let bytes: usize = labels.iter().map(|(name, value)| name.len() + value.len()).sum();
    let fits = bytes <= LABELS_BYTES_MAX && labels.len() <= LABELS_MAX;
    if fits {
        Ok(())
    } else {
        Err(format!("a key can have at most {LABELS_MAX} labels, of {LABELS_BYTES_MAX} bytes in all"))
    }
}

const LIFETIME: Duration = Duration::from_hours(30 * 24);
const LIFETIME_MAX: Duration = Duration::from_hours(3660 * 24);
/// The default limits. They are guesses: far above an ordinary host, and far below the disks of three members.
const HOSTS_MAX: u64 = 20_000;
const HOST_RATE_BYTES: u64 = 10 << 20;
const HOST_DAILY_BYTES: u64 = 20 << 30;
const DAILY_BYTES: u64 = 1 << 40;
const TENANTS_MAX: usize = 16;
/// Maximum labels of a key, and their size. Every stream of its hosts gets them.
const LABELS_MAX: usize = 8;
const LABELS_BYTES_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_completed_or_refused_with_the_cause() {
        let now = parse_timestamp("2026-01-01T00:00:00Z").unwrap();
        let (terms, _) = read(br#"{"hosts_max": 1}"#, now).unwrap();
        assert_eq!((terms.hosts_max, terms.daily_bytes, &terms.tenants[0][..]), (1, DAILY_BYTES, "default"));
        for (json, cause) in [
            ("[]", "JSON"),
            (r#"{"host_max": 1}"#, "host_max"),
            (r#"{"hosts_max": -1}"#, "JSON"),
            (r#"{"expires": "2025-01-01T00:00:00Z"}"#, "expires"),
            (r#"{"name": "a b"}"#, "name"),
            (r#"{"tenants": ["a|b"]}"#, "a tenant"),
            (r#"{"labels": {"host": "db"}}"#, "by themselves"),
            (r#"{"labels": {"a-b": "c"}}"#, "a-b"),
            (r#"{"labels": {"env": ""}}"#, "needs a value"),
        ] {
            let refusal = read(json.as_bytes(), now).unwrap_err();
            assert!(refusal.contains(cause), "{json}: {refusal}");
        }
    }
}
