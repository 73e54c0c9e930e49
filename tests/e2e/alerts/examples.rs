//! The rules for Prometheus and the dashboard for Grafana in `deploy/examples`, against a real Prometheus and a real node.

use std::collections::BTreeSet;
use std::fs;

use regex::Regex;
use serde_json::Value;

use super::receivers::succeed;
use crate::harness::webhook::Webhook;
use crate::harness::{
    LONG_TIMEOUT, Mesh, Prometheus, Protocol, SHORT_TIMEOUT, Weight, count, eventually, promtool, records,
};

#[test]
fn the_rules_for_prometheus_fire_in_their_cases() {
    let _turn = Weight::Light.turn();
    for arguments in [["check", "rules", RULES], ["test", "rules", CASES]] {
        let Some(mut promtool) = promtool() else { return };
        let output = promtool.args(arguments).output().unwrap();
        let said = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&said));
    }
    let cases = fs::read_to_string(CASES).unwrap();
    assert_eq!(matches(ALERT, &cases), matches(ALERT, &fs::read_to_string(RULES).unwrap()), "each rule has a case");
}

#[test]
fn the_rules_and_the_dashboard_use_what_a_node_serves() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("app.log");
    fs::write(&log, "collected\n").unwrap();
    let collect = [("ENABLED", "true"), ("SOURCES", "none"), ("PATHS", log.to_str().unwrap())];
    let collect = collect.map(|(name, value)| (format!("LOGMESH_COLLECT_{name}"), value));
    let (mesh, hook) =
        (Mesh::start(1, &collect.each_ref().map(|(name, value)| (name.as_str(), *value))), Webhook::start());
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    let scrape = format!("{{job_name: logmesh, static_configs: [{{targets: ['{}']}}]}}", node.plan.http);
    let every = "{scrape_interval: 1s, evaluation_interval: 1s}";
    let configuration = format!("{{global: {every}, rule_files: ['{RULES}'], scrape_configs: [{scrape}]}}");
    let Some(prometheus) = Prometheus::start_with(&configuration) else { return };

    let (rules, dashboard) = (fs::read_to_string(RULES).unwrap(), fs::read_to_string(DASHBOARD).unwrap());
    succeed(node, &format!("alerts receiver add hook --webhook {}", hook.url()));
    succeed(node, "limits set line_bytes_max 1KiB --yes");
    assert_eq!(client.post("/logmesh/v1/lines?app=a", &[], &[b'x'; 2000]).unwrap().status, 400);
    let own = eventually(SHORT_TIMEOUT, "the mesh watches itself", || {
        Some(matches(ALERT, &client.get("/prometheus/api/v1/rules?mesh=true").unwrap().text()))
            .filter(|own| !own.is_empty())
    });
    assert_eq!(
        matches(ALERT, &rules).symmetric_difference(&own).collect::<Vec<_>>(),
        ["LogmeshNotReady", "LogmeshRuleUnmatched"]
    );

    let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
    assert_eq!(dashboard["templating"]["list"][0]["type"], "datasource");
    let mut queries: Vec<String> = matches(r"logmesh_[a-z_]+", &format!("{rules}{dashboard}")).into_iter().collect();
    for panel in dashboard["panels"].as_array().unwrap() {
        assert_eq!(panel["datasource"]["uid"], "${datasource}");
        let exprs = panel["targets"].as_array().unwrap().iter().map(|target| target["expr"].as_str().unwrap());
        queries.extend(
            exprs.map(|expr| {
                expr.replace("$job", "logmesh").replace("$instance", ".+").replace("$__rate_interval", "1m")
            }),
        );
    }
    assert!(queries.len() > 40, "{queries:?}");
    for query in queries {
        eventually(LONG_TIMEOUT, &format!("a number for {query}"), || {
            Protocol::LokiJson.push_well(&client, "web", &records(1));
            count(&client, r#"{app="web"}"#);
            prometheus.query(&query).iter().any(|series| series["value"][1] != "NaN").then_some(())
        });
    }
    // Other programs can fill the disk of this host, and delay a scrape.
    let active = || prometheus.query(r#"ALERTS{alertname!~"LogmeshDiskFilling|LogmeshNotReady"}"#);
    let active =
        eventually(SHORT_TIMEOUT, "Prometheus evaluates the rules", || Some(active()).filter(|all| !all.is_empty()));
    let names: Vec<_> = active.iter().map(|alert| &alert["metric"]["alertname"]).collect();
    assert_eq!(names, ["LogmeshCopiesMissing"], "a single node cannot have three copies");
}

fn matches(pattern: &str, text: &str) -> BTreeSet<String> {
    Regex::new(pattern).unwrap().find_iter(text).map(|found| found.as_str().to_owned()).collect()
}

const ALERT: &str = r"Logmesh[A-Z]\w+";
const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/prometheus-rules.yaml");
const DASHBOARD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/grafana-dashboard.json");
const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/e2e/alerts/prometheus-rules.test.yaml");
