//! The two formats of Alertmanager: that of its API, and that which it sends to webhooks.

use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::rfc3339;
use serde_json::{Value, json};

use super::outgoing::{self, tenant_name};
use super::{Message, json_request};
use crate::alert::{Alert, Pairs};
use crate::receivers::RESEND_PAUSE;
use crate::receivers::client::Request;

/// Returns the requests for `/api/v2/alerts`. As in Prometheus, a firing alert ends unless it is sent again in time.
pub(super) fn for_api(message: &Message, now: Timestamp) -> Vec<Request> {
    let notice = &message.notice;
    let valid_until = now.max(notice.at).saturating_add(notice.interval.max(RESEND_PAUSE).saturating_mul(4));
    let alerts: Vec<_> = message.alerts().map(|alert| to_json(alert, rfc3339(valid_until))).collect();
    let (mut requests, mut rest) = (Vec::new(), &alerts[..]);
    while !rest.is_empty() {
        let (first, others) = rest.split_at(fitting(&rest[..rest.len().min(REQUEST_ALERTS_MAX)]));
        requests.push(json_request(&first.into()));
        rest = others;
    }
    requests
}

/// Returns the request of version 4.
pub(super) fn for_webhook(message: &Message, receiver: &str, external_url: &str) -> Value {
    let (notice, group) = (&message.notice, &message.notice.group);
    let status = |is_firing| if is_firing { "firing" } else { "resolved" };
    let convert = |alert: &Alert| {
        let mut json = to_json(alert, NO_TIME.to_owned());
        json["status"] = status(alert.resolved_at.is_none()).into();
        json["generatorURL"] = alert.link.clone().unwrap_or_default().into();
        json["fingerprint"] = blake3::hash(json["labels"].to_string().as_bytes()).to_hex()[..16].into();
        json
    };
    let mut alerts: Vec<_> = message.alerts().map(convert).collect();
    alerts.truncate(fitting(&alerts));
    let name = Pairs::from([("alertname".to_owned(), notice.rule.clone())]);
    json!({
        "version": "4",
        "groupKey": json!([tenant_name(&group.tenant), group.namespace, group.name, notice.rule, notice.namesake]).to_string(),
        "truncatedAlerts": message.shown.len() - alerts.len(),
        "status": status(message.firing_count() > 0),
        "receiver": receiver,
        "groupLabels": outgoing::labels(name, &group.tenant),
        "commonLabels": common(message.alerts().map(|alert| alert.labels.clone())),
        "commonAnnotations": common(message.alerts().map(annotations)),
        "externalURL": external_url,
        "alerts": alerts,
    })
}

fn to_json(alert: &Alert, firing_end: String) -> Value {
    let start = alert.fired_at.unwrap_or(alert.active_at);
    let end = alert.resolved_at.map_or(firing_end, |end| rfc3339(end.max(start)));
    let mut json =
        json!({ "labels": alert.labels, "annotations": annotations(alert), "startsAt": rfc3339(start), "endsAt": end });
    if let Some(link) = &alert.link {
        json["generatorURL"] = link.as_str().into();
    }
    json
}

fn annotations(alert: &Alert) -> Pairs {
    let mut annotations = alert.annotations.clone();
    annotations.extend((!alert.lines.is_empty()).then(|| ("logmesh_lines".to_owned(), alert.lines.join("\n"))));
    annotations.extend(alert.link.clone().map(|link| ("logmesh_link".to_owned(), link)));
    annotations
}

fn common(all: impl Iterator<Item = Pairs>) -> Pairs {
    let intersect = |mut common: Pairs, other: Pairs| {
        common.retain(|name, value| other.get(name) == Some(value));
        common
    };
    all.reduce(intersect).unwrap_or_default()
}

/// Returns how many of the first alerts fit into one request. The first always does.
fn fitting(alerts: &[Value]) -> usize {
    let mut bytes = 0;
    let fits = |alert: &&Value| {
        bytes += alert.to_string().len();
        bytes <= REQUEST_BYTES_MAX
    };
    alerts.iter().take_while(fits).count().max(1)
}

/// Maximum alerts of a request to the API.
const REQUEST_ALERTS_MAX: usize = 256;
/// Maximum size of the alerts of a request. With its other fields, it usually stays below the 1 MiB that nginx accepts.
const REQUEST_BYTES_MAX: usize = 900 << 10;
/// The end of a firing alert in a webhook.
const NO_TIME: &str = "0001-01-01T00:00:00Z";
