//! Alerts on a mesh that has lost a node, and the lines in their notifications.

use serde_json::{Value, json};

use super::routes::{history, load, nanos, push_line};
use crate::harness::webhook::Webhook;
use crate::harness::{Mesh, SHORT_TIMEOUT, Weight, eventually, run_logmesh};

#[test]
fn a_gap_delays_resolving_and_absence_and_is_then_named() {
    let _turn = Weight::Alone.turn();
    let mut mesh = Mesh::start(3, &[("LOGMESH_ALERTS_GAP_MAX", "3s"), ("LOGMESH_ALERTS_WAIT_MAX", "0s")]);
    let (client, webhook, node) = (mesh.client(0), Webhook::start(), mesh.nodes[0].plan.http.to_string());
    let (receiver, redaction) =
        (format!("alerts receiver add hook --webhook {}", webhook.url()), "rules add pin --redact --regex 4711");
    for words in [&receiver, redaction] {
        let (status, _, errors) = run_logmesh(&format!("{words} --node {node}").split(' ').collect::<Vec<_>>());
        assert!(status.success(), "{errors}");
    }
    let fail = || push_line(&client, "default", json!({ "app": "web", "host": "h1" }), "error: pin 4711 {{ $value }}");
    push_line(&client, "default", json!({ "app": "web", "host": "h2" }), "error: only once");
    (0..2).for_each(|_| _ = fail());
    let rules = json!([
        { "alert": "Errors", "expr": "sum by (host) (count_over_time({app=`web`} |= `error` [3s])) > 1" },
        { "alert": "Silence", "expr": "absent_over_time({app=`web`}[3s])" },
    ]);
    load(&client, "web", &json!({ "name": "g", "interval": "1s", "query_offset": "0s", "rules": rules }));
    let sent = |name: &str, status: &str| {
        webhook.alerts().into_iter().rfind(|alert| alert["labels"]["alertname"] == name && alert["status"] == status)
    };
    let firing = eventually(SHORT_TIMEOUT, "the alert", || (fail(), sent("Errors", "firing")).1);
    let [lines, link] = ["logmesh_lines", "logmesh_link"].map(|name| firing["annotations"][name].as_str().unwrap());
    assert!(
        lines.lines().count() > 1 && lines.lines().all(|line| line == "error: pin [redacted] {{ $value }}"),
        "{lines}"
    );
    let (page, parameters) = link.split_once("/?").unwrap();
    assert!(mesh.nodes.iter().any(|node| page == format!("http://{}", node.plan.http)), "{link}");
    let found = client.json(&format!("/loki/api/v1/query_range?{parameters}"))["data"]["result"].take();
    assert_eq!(Vec::from_iter(found.as_array().unwrap().iter().map(|found| &found["stream"]["host"])), ["h1"]);

    let lost = format!("node {} (", mesh.nodes[2].plan.name);
    let names_it =
        |alert: &Value| alert["annotations"]["logmesh_incomplete"].as_str().is_some_and(|text| text.contains(&lost));
    mesh.nodes[2].kill9();
    let last_line = eventually(SHORT_TIMEOUT, "the annotation", || {
        let (time, alerts) = (fail(), client.json("/prometheus/api/v1/alerts"));
        names_it(&alerts["data"]["alerts"][0]).then(|| (time, fail()).0)
    });
    for (rule, state) in [("Errors", "resolved"), ("Silence", "firing")] {
        let is_after = |event: &Value| event["state"] == state && nanos(&event["time"]) > last_line;
        let event = eventually(SHORT_TIMEOUT, "the decision", || history(&client, rule).into_iter().find(is_after));
        assert!(nanos(&event["time"]) >= last_line + 6_000_000_000, "it waits for the window and the gap: {event}");
        assert!(names_it(&event), "{event}");
        eventually(SHORT_TIMEOUT, "its message", || sent(rule, state).filter(names_it));
    }
}
