//! Replays the requests of Grafana's data source for Loki and of Logs Drilldown, as their sources of August 2026 build
//! them. Grafana itself does not run.

mod cluster;
mod drilldown;
mod explore;
mod grammar;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::harness::{Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos, run_logmesh};

#[test]
fn explore_and_drilldown_read_a_mesh_that_is_set_up_for_kubernetes() {
    let _turn = Weight::Heavy.turn();
    let (mesh, grafana) = cluster::start();
    let now = now_nanos() / MILLISECOND * MILLISECOND;
    push_examples(&mesh, now);
    eventually(SHORT_TIMEOUT, "the pod is collected", || {
        (mesh.client(1).json("/loki/api/v1/label/pod/values")["data"] == json!(["web-0"])).then_some(())
    });
    eventually(SHORT_TIMEOUT, "the line of the service `old` is sealed", || {
        let segments = mesh.client(0).json("/logmesh/v1/segments");
        let oldest = list(&segments).iter().min_by_key(|segment| segment["window_start"].as_str())?;
        (oldest["sealed_batches"] == 1).then_some(())
    });
    assert_eq!(grafana.without_token().send_resource("labels", &[]).status, 401);
    assert_eq!(grafana.with(&[("origin", "https://evil.example")]).send_resource("labels", &[]).status, 403);
    explore::replay(&mesh, &grafana, now);
    drilldown::replay(&mesh, &grafana, now);
}

#[test]
fn other_clients_keep_their_points() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, &[]);
    let now = now_nanos() / SECOND;
    let points = |start: u64, end: u64, more: &[(&str, &str)], headers: &[(&str, &str)]| -> Vec<u64> {
        let (start, end) = (start.to_string(), end.to_string());
        let params = [&[("query", "vector(1)"), ("start", &start), ("end", &end)], more].concat();
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish();
        let answer = mesh.client(0).post("/loki/api/v1/query_range", headers, form.as_bytes()).unwrap().json();
        list(&answer["data"]["result"][0]["values"]).iter().map(|point| point[0].as_u64().unwrap()).collect()
    };
    let step = [("step", "100")];
    assert_eq!(points(1_007, 1_250, &step, &[]), [1_007, 1_107, 1_207], "a range in the past");
    assert_eq!(points(now - 200, now, &step, &[]), [now - 200, now - 100, now], "as `logmesh query` asks");
    assert_eq!(points(now - 150, now, &step, &[]), [now - 150, now - 50, now + 50], "the running step is added");
    assert_eq!(points(now - 3_600, now, &[], &[]).last(), Some(&(now - 2)), "as the page asks");
    assert_eq!(points(now - 150, now, &[step[0], ("align", "false")], &[]), [now - 150, now - 50]);
    assert_eq!(points(1_007, 1_150, &[step[0], ("align", "true")], &[]), [1_000, 1_100, 1_200]);
    let alert = [("user-agent", "Grafana/12.3.0"), ("fromalert", "true")];
    assert_eq!(points(now - 150, now, &step, &alert), [now - 150, now - 50]);
    // Grafana's shortest step is 1/11,000 of the range.
    for (headers, last) in [(&alert[..1], 22_002), (&alert[..], 22_001)] {
        let found = points(1, 22_001, &[("step", "2000ms")], headers);
        assert_eq!((found.len(), found.last()), (11_000, Some(&last)));
    }
}

#[test]
fn the_default_limit_of_ranges_covers_the_retention() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, node) = (mesh.client(0), mesh.client(0).url(""));
    let status = |tenant: &str, agent: &str, since: &str| {
        let headers = [("x-scope-orgid", tenant), ("user-agent", agent)];
        client.post("/loki/api/v1/series", &headers, format!("since={since}").as_bytes()).unwrap().status
    };
    for path in ["retention?class=long&keep=4000d", "retention/assignments?class=long&tenant=audit"] {
        let reply = client.post(&format!("/logmesh/v1/{path}"), &[], b"").unwrap();
        assert!(reply.status < 300, "{}", reply.text());
    }
    let (exit, _, log) = run_logmesh(&["limits", "set", "query.range_max", "32d", "--tenant", "set", "--node", &node]);
    assert!(exit.success(), "{log}");
    for (tenant, agent, since, expected) in [
        ("default", "curl", "10y", 200),
        ("default", "curl", "4000d", 400),
        ("audit", "curl", "4000d", 200),
        ("audit|default", "curl", "4000d", 200),
        ("audit", "curl", "4100d", 400),
        ("default", "Grafana/12.3.0", "50y", 200),
        ("set", "Grafana/12.3.0", "33d", 400),
    ] {
        assert_eq!(status(tenant, agent, since), expected, "{tenant} {agent} {since}");
    }
    let limits = client.agent().get(client.url("/loki/api/v1/drilldown-limits")).header("x-scope-orgid", "audit");
    let limits: Value = limits.call().unwrap().body_mut().read_json().unwrap();
    assert_eq!(limits["limits"]["retention_period"], format!("{}s", 4000 * 86_400));

    let limited = Mesh::start(1, &[("LOGMESH_QUERY_RANGE_MAX", "1d")]);
    let reply = limited.client(0).post("/loki/api/v1/labels", &[("user-agent", "Grafana/12.3.0")], b"since=2d");
    assert_eq!(reply.unwrap().status, 400, "a setting holds for Grafana, too");
}

/// Pushes the services `shop` (JSON with metadata, on both nodes), `mail` (logfmt), `ids` and `old`.
fn push_examples(mesh: &Mesh, now: u64) {
    let order = |age: u64, level: &str| {
        let line = json!({ "level": level, "msg": format!("order {age} done by <none>"), "app": "cart", "http": { "took": "2s" } });
        json!([(now - age * SECOND).to_string(), line.to_string(), { "trace_id": format!("t{age}") }])
    };
    mesh.client(0).push(&json!({ "app": "shop", "env": "prod" }), &[order(30, "info"), order(1, "error")]);
    mesh.client(1).push(&json!({ "app": "shop", "env": "test" }), &[order(20, "info")]);
    let mail = json!([(now - 10 * SECOND).to_string(), "level=debug size=3KB to=anna"]);
    mesh.client(0).push(&json!({ "app": "mail", "level": "info" }), &[mail]);
    // The group 7 has the most lines.
    let id = |id: u64| {
        json!([(now - SECOND - id).to_string(), format!("id={id} group={}", if id < 20_400 { id % 1_200 } else { 7 })])
    };
    mesh.client(0).push(&json!({ "app": "ids" }), (0..21_000).map(id).collect::<Vec<_>>());
    // The only line of its block. Its time has more digits than Grafana sends.
    mesh.client(0).push(&json!({ "app": "old", "rack": "r1" }), &[json!([(now - OLD + 456).to_string(), "alone"])]);
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is not a list"))
}

/// Returns the sum of the points of each series, by the value of `label`.
fn sums(answer: &Value, label: &str) -> BTreeMap<String, f64> {
    let sum = |series: &Value| {
        let points = series.get("values").map_or(std::slice::from_ref(&series["value"]), list);
        let name = series["metric"][label].as_str().unwrap_or_default().to_owned();
        (name, points.iter().map(|point| point[1].as_str().unwrap().parse::<f64>().unwrap()).sum())
    };
    list(&answer["data"]["result"]).iter().map(sum).collect()
}

#[track_caller]
fn assert_sums(answer: &Value, label: &str, expected: &[(&str, f64)]) {
    let expected: BTreeMap<String, f64> = expected.iter().map(|&(name, sum)| (name.to_owned(), sum)).collect();
    assert_eq!(sums(answer, label), expected, "{}", answer["data"]["result"]);
}

/// Returns the entries of all streams.
fn entries(answer: &Value) -> Vec<&Value> {
    list(&answer["data"]["result"]).iter().flat_map(|stream| list(&stream["values"])).collect()
}

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;
const HOUR: u64 = 3_600 * SECOND;
/// The age of the line of the service `old`.
const OLD: u64 = 30 * HOUR;
