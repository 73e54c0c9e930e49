//! The way from rules to receivers: real ones, and mocks that hang or fail.

use std::time::Duration;

use serde_json::{Value, json};

use super::receivers::succeed;
use crate::harness::webhook::{Answer, Webhook};
use crate::harness::{Alertmanager, Client, Mesh, Node, Prometheus, SHORT_TIMEOUT, Weight, eventually};

#[test]
fn receivers_that_hang_or_fail_delay_no_other_and_every_node_names_them() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    let expr = r#"sum by (app) (count_over_time({app="shop"}[5m]))"#;
    save(&client, "default", json!([{ "alert": "Errors", "expr": expr }, { "record": "errors", "expr": expr }]));
    let status = node.client().run_with_code("status").1;
    assert!(status.contains("rules but no receiver") && status.contains("rules but no remote write"), "{status}");

    let [hangs, busy, slack] = [(); 3].map(|()| Webhook::start());
    hangs.answer(Answer::Hang);
    busy.answer(Answer::WithHeader(429, "retry-after: 4".to_owned()));
    for (flags, hook) in [("a-hangs --webhook", &hangs), ("busy --webhook", &busy), ("chat --slack", &slack)] {
        succeed(node, &format!("alerts receiver add {flags} {} --match Errors", hook.url()));
    }
    client.post("/logmesh/v1/lines?app=shop", &[], b"error <!channel>").unwrap();
    let message = slack.wait_for(|_| true).text();
    assert!(message.contains("[FIRING:1] default / Errors") && message.contains("error &lt;!channel&gt;"), "{message}");
    assert!(!node.client().run_with_code("status").1.contains("a-hangs fails"), "the first request has not ended yet");
    for node in &mesh.nodes {
        wait_status(node, |text| text.contains("busy fails") && text.contains("answered 429"));
        assert!(node.client().get("/metrics").unwrap().text().contains("logmesh_receiver_up{receiver=\"busy\"} 0"));
    }

    busy.answer(Answer::Status(200));
    for node in &mesh.nodes {
        let is_expected = |text: &str| text.contains("a-hangs fails") && !text.contains("busy fails");
        wait_status(node, is_expected);
    }
    let attempts = busy.requests();
    assert!(attempts[1].at - attempts[0].at >= Duration::from_secs(4), "Retry-After is a minimum");
    assert_eq!(busy.alerts().last().unwrap()["annotations"]["logmesh_lines"], "error <!channel>");
    assert_eq!(slack.requests().len(), 1, "an alert that keeps firing is sent once");

    save(&client, "default", json!([{ "record": "errors", "expr": expr }]));
    slack.wait_for(|request| request.text().contains("[RESOLVED:1]"));
    for node in &mut mesh.nodes {
        assert!(node.terminate().success());
    }
}

#[test]
fn equal_rules_of_two_tenants_stay_apart_in_alertmanager_and_prometheus() {
    let _turn = Weight::Light.turn();
    let (Some(manager), Some(prometheus)) = (Alertmanager::start(), Prometheus::start()) else { return };
    let (mesh, hook) = (Mesh::start(1, &[]), Webhook::start());
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    succeed(node, &format!("alerts receiver add manager --alertmanager {}/#/alerts", manager.url()));
    succeed(node, &format!("alerts receiver add metrics --remote-write {}", prometheus.client().url("")));
    succeed(node, "alerts trial");
    assert_eq!(manager.alerts()[0]["labels"]["alertname"], "LogmeshTrial");
    assert_eq!(prometheus.query("logmesh_trial").len(), 1);

    succeed(node, &format!("alerts receiver add hook --webhook {} --tenant shop,bank", hook.url()));
    let silence = succeed(node, "alerts silence add Same --tenant bank");
    assert!(silence.contains("the Alertmanager manager still gets these alerts"), "{silence}");
    let labels = json!({ "logmesh_tenant": "bank" });
    let rules = ["alert", "record"].map(|kind| json!({ kind: "Same", "expr": "vector(1)", "labels": labels }));
    ["default", "shop", "bank"].into_iter().for_each(|tenant| save(&client, tenant, json!(rules)));
    let wait_tenants = |expected: &[&str]| {
        eventually(SHORT_TIMEOUT, &format!("alerts and series of {expected:?}"), || {
            let alerts = manager.alerts().into_iter().map(|mut alert| alert["labels"].take());
            let series = prometheus.query("Same").into_iter().map(|mut series| series["metric"].take());
            (tenants(alerts) == expected && tenants(series) == expected).then_some(())
        });
    };
    wait_tenants(&["", "bank", "shop"]);
    hook.wait_for(|_| true);
    assert_eq!(tenants(hook.alerts().into_iter().map(|mut alert| alert["labels"].take())), ["shop"]);
    succeed(node, &format!("alerts silence remove {} --tenant bank", silence.split(' ').nth(1).unwrap()));
    hook.wait_for(|request| request.json()["groupLabels"]["logmesh_tenant"] == "bank");

    // Without a resolved alert and a stale marker, both would stay for minutes.
    save(&client, "shop", json!([{ "alert": "Never", "expr": "vector(1) > 2" }]));
    wait_tenants(&["", "bank"]);
    assert!(!node.client().run_with_code("status").1.contains("fails"));
}

pub(super) fn save(client: &Client, tenant: &str, rules: Value) {
    let group = json!({ "name": "group", "interval": "1s", "query_offset": "0s", "rules": rules }).to_string();
    let reply = client.post("/loki/api/v1/rules/test", &[("x-scope-orgid", tenant)], group.as_bytes()).unwrap();
    assert_eq!(reply.status, 202, "{}", reply.text());
}

/// Returns the tenants of the label sets that the rules of the test have made.
fn tenants(all: impl Iterator<Item = Value>) -> Vec<String> {
    let own = all.filter(|labels| labels["exported_logmesh_tenant"] == "bank");
    let mut tenants = Vec::from_iter(own.map(|labels| labels["logmesh_tenant"].as_str().unwrap_or("").to_owned()));
    tenants.sort();
    tenants
}

fn wait_status(node: &Node, is_expected: impl Fn(&str) -> bool) {
    eventually(SHORT_TIMEOUT, "the receivers in the status", || {
        is_expected(&node.client().run_with_code("status").1).then_some(())
    });
}
