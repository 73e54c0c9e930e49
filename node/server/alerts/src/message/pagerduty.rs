//! The format of PagerDuty's Events API v2 ("Send an Alert Event" in its documentation). Each alert has an incident of
//! its own, which a trigger opens and a resolve closes.

use logmesh_runtime::clock::rfc3339;
use serde_json::{Value, json};

use super::text::{cut, describe, labels, one_line, rule_name};
use super::{Message, json_request};
use crate::alert::{Alert, Notice};
use crate::receivers::client::Request;
use crate::receivers::short_hash;

/// Returns a trigger for each alert that the message shows, and then a resolve for each incident that it ends.
pub(super) fn requests(message: &Message, routing_key: &str, external_url: &str) -> Vec<Request> {
    let notice = &message.notice;
    let event = |action: &str, incident: u32| json!({ "routing_key": routing_key, "event_action": action, "dedup_key": dedup_key(notice, incident) });
    let triggers = message.alerts().map(|alert| {
        let mut event = event("trigger", incident_of(alert));
        event["payload"] = payload(notice, alert);
        (event["client"], event["client_url"]) = ("Logmesh".into(), format!("{external_url}/alerts").into());
        let links = alert.link.iter().filter(|link| link.len() <= LINK_BYTES_MAX);
        event["links"] = links.map(|link| json!({ "href": link, "text": "Show in Logmesh" })).collect();
        event
    });
    let resolves = message.ended.iter().map(|incident| event("resolve", *incident));
    triggers.chain(resolves).map(|event| json_request(&event)).collect()
}

/// Returns the number that tells the incident of an alert from the others of its rule.
pub(crate) fn incident_of(alert: &Alert) -> u32 {
    short_hash(&alert.labels)
}

/// Returns a key that is equal on all nodes and in all releases. Otherwise, a resolve would not find its incident.
fn dedup_key(notice: &Notice, incident: u32) -> String {
    let Notice { group, rule, namesake, .. } = notice;
    let rule = json!([group.tenant, group.namespace, group.name, rule, namesake]).to_string();
    format!("logmesh-{}-{incident:08x}", &blake3::hash(rule.as_bytes()).to_hex()[..RULE_DIGITS])
}

fn payload(notice: &Notice, alert: &Alert) -> Value {
    let field = |text: &str| cut(&one_line(text), FIELD_BYTES_MAX);
    let source = SOURCE_LABELS.iter().find_map(|name| alert.labels.get(*name));
    let details = [alert.annotations.get("summary").map(|text| one_line(text.trim())), labels(alert)];
    let summary = Vec::from_iter([rule_name(notice)].into_iter().chain(details.into_iter().flatten())).join(" | ");
    let shown = alert.labels.iter().take(LABELS_MAX).map(|(name, value)| (field(name), Value::from(field(value))));
    json!({
        "summary": cut(&summary, SUMMARY_BYTES_MAX),
        "source": source.map_or("logmesh".to_owned(), |source| field(source)),
        "severity": severity(alert.labels.get("severity").map_or("", String::as_str)),
        "timestamp": rfc3339(alert.fired_at.unwrap_or(alert.active_at)),
        "group": field(&notice.group.name),
        "class": field(&notice.rule),
        "custom_details": { "alert": describe(alert, DETAILS_BYTES_MAX), "labels": Value::from_iter(shown) },
    })
}

/// Returns one of the four words that PagerDuty accepts. An unknown severity is urgent, so that it reaches a person.
fn severity(label: &str) -> &'static str {
    match label.to_ascii_lowercase().as_str() {
        "critical" | "crit" | "fatal" | "emergency" | "page" => "critical",
        "warning" | "warn" => "warning",
        "info" | "notice" | "debug" => "info",
        _ => "error",
    }
}

/// The labels that can name the affected system, the best first.
const SOURCE_LABELS: [&str; 8] = ["host", "hostname", "instance", "node", "pod", "service_name", "app", "job"];
/// PagerDuty accepts 1,024 characters.
const SUMMARY_BYTES_MAX: usize = 1024;
/// With this and the next three limits, an event stays far below the 512 KB that PagerDuty accepts.
const DETAILS_BYTES_MAX: usize = 32 << 10;
const FIELD_BYTES_MAX: usize = 255;
const LABELS_MAX: usize = 64;
const LINK_BYTES_MAX: usize = 16 << 10;
/// PagerDuty accepts keys of 255 characters.
const RULE_DIGITS: usize = 32;
