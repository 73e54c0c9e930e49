//! Alerts for PagerDuty, checked on a mock against the documentation of its Events API v2.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::delivery::save;
use super::receivers::succeed;
use crate::harness::webhook::{Answer, Request, Webhook};
use crate::harness::{Mesh, SHORT_TIMEOUT, Weight, eventually};

#[test]
fn each_alert_opens_one_incident_and_another_node_resolves_it() {
    let _turn = Weight::Light.turn();
    let (mut mesh, mock) = (Mesh::start(2, &[]), Webhook::start());
    mock.answer(Answer::WithHeader(429, "retry-after: 2".to_owned()));
    let add = format!("alerts receiver add pager --pagerduty {KEY} --pagerduty-url {} --match Errors", mock.url());
    succeed(&mesh.nodes[0], &add);
    for host in ["a", "b"] {
        mesh.client(0).post(&format!("/logmesh/v1/lines?app=shop&host={host}"), &[], b"card declined").unwrap();
    }
    let rule = |hosts: &str| {
        let expr = format!(r#"sum by (host) (rate({{app="shop", host=~"{hosts}"}}[5m]))"#);
        let annotations = json!({ "summary": "é".repeat(2000) });
        json!([{ "alert": "Errors", "expr": expr, "labels": { "severity": "warning" }, "annotations": annotations }])
    };
    save(&mesh.client(0), "default", rule("a|b"));
    mock.wait_for(|_| true);
    mock.answer(Answer::Status(202));
    let triggers = ["a", "b"].map(|host| mock.wait_for(|request| event(request)["payload"]["source"] == host).json());
    let requests = mock.requests();
    assert!(requests[1].at - requests[0].at >= Duration::from_millis(1900), "Retry-After is a minimum");
    assert_eq!(triggers[0]["payload"]["severity"], "warning");
    assert!(triggers[0]["payload"]["custom_details"]["alert"].as_str().unwrap().contains("| card declined"));
    assert!(triggers[0]["links"][0]["href"].as_str().unwrap().contains("query="));

    let groups = || mesh.client(0).json("/prometheus/api/v1/rules")["data"]["groups"].take();
    let leader = eventually(SHORT_TIMEOUT, "the node of the rule", || groups()[0]["node"].as_str().map(str::to_owned));
    let leader = usize::from(leader == "b");
    assert!(mesh.nodes[leader].terminate().success());
    save(&mesh.client(1 - leader), "default", rule("b"));
    let resolve = mock.wait_for(|request| event(request)["event_action"] == "resolve").json();
    assert_eq!(resolve["dedup_key"], triggers[0]["dedup_key"]);
    let keys = BTreeSet::from_iter(mock.requests().iter().map(|request| event(request)["dedup_key"].to_string()));
    assert_eq!(keys.len(), 2);
}

#[test]
fn a_trial_leaves_no_incident_open_and_the_key_is_never_shown() {
    let _turn = Weight::Light.turn();
    let (mesh, mock) = (Mesh::start(1, &[("LOGMESH_LOG", "trace")]), Webhook::start());
    let (node, add) =
        (&mesh.nodes[0], format!("alerts receiver add pager --pagerduty-url {} --match Never", mock.url()));
    let (code, mut shown) = node.client().run_with_code(&format!("{add} --pagerduty {KEY}0"));
    assert!(code == 2 && shown.contains("has 32 letters and digits"), "{shown}");
    mock.answer(Answer::Status(202));
    for words in [&format!("{add} --pagerduty {KEY}"), "alerts trial pager", "alerts receiver list", "history"] {
        shown += &succeed(node, words);
    }
    let [trigger, resolve] = <[Request; 2]>::try_from(mock.requests()).unwrap().each_ref().map(event);
    assert_eq!([&trigger["payload"]["severity"], &resolve["event_action"]], ["info", "resolve"]);
    assert_eq!(trigger["dedup_key"], resolve["dedup_key"]);
    mock.answer(Answer::Status(400));
    assert!(node.client().run_with_code("alerts trial pager").1.contains("it answered 400"));
    shown.extend([mesh.client(0).get("/logmesh/v1/alerts/receivers").unwrap().text(), node.log()]);
    assert!(!shown.contains(KEY), "{shown}");
}

/// Returns the event of a request, which must have the documented form.
fn event(request: &Request) -> Value {
    let event = request.json();
    let has = |text: &Value, most: usize| text.as_str().is_some_and(|text| (1..=most).contains(&text.chars().count()));
    assert_eq!([&request.path, &request.headers["content-type"]], ["/v2/enqueue", "application/json"]);
    assert!(request.body.len() <= 512_000 && event["routing_key"] == KEY && has(&event["dedup_key"], 255), "{event}");
    if event["event_action"] != "resolve" {
        let payload = &event["payload"];
        assert!(event["event_action"] == "trigger" && has(&payload["summary"], 1024), "{event}");
        assert!(has(&payload["source"], usize::MAX) && payload["custom_details"].is_object(), "{event}");
        assert!(["critical", "error", "warning", "info"].iter().any(|word| payload["severity"] == *word), "{event}");
        assert!(payload["timestamp"].as_str().unwrap().parse::<jiff::Timestamp>().is_ok(), "{event}");
    }
    event
}

const KEY: &str = "0123456789abcdef0123456789abcdef";
