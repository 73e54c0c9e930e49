//! The ruler's routes as Grafana and lokitool call them, its commands, and the rights that they need.

use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, SHORT_TIMEOUT, Weight, eventually, now_nanos, run_logmesh};

#[test]
fn grafana_and_lokitool_get_the_answers_of_loki() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[]);
    let (client, other) = (mesh.client(0), mesh.client(1));
    assert_eq!(client.json("/prometheus/api/v1/rules"), json!({ "status": "success", "data": { "groups": [] } }));
    for prefix in ["/api/prom/rules", "/loki/api/v1/rules"] {
        let namespace = format!("{prefix}/a%2Fb%20100%25+%2541");
        let group = format!("{namespace}/x%2Fy%20%C3%A9%3F");
        let status = |method, path: &str| {
            let reply = send(&client, method, path, "fake", "");
            format!("{} {}", reply.status, reply.text().trim_end())
        };
        assert_eq!(status("GET", prefix), "200 {}");
        assert_eq!(status("GET", &format!("{prefix}/test/test")), "404 group does not exist");
        assert_eq!(status("GET", &namespace), "404 no rule groups found");
        let saved = send(&client, "POST", &namespace, "fake", GROUP);
        assert_eq!((saved.status, saved.json()["status"].as_str()), (202, Some("success")), "{}", saved.text());

        let reply =
            eventually(SHORT_TIMEOUT, "the group", || other.get(&group).ok().filter(|reply| reply.status == 200));
        assert_eq!((reply.header("content-type"), yaml(&reply.text())), (Some("application/yaml"), yaml(GROUP)));
        for path in [prefix, &namespace] {
            assert_eq!(yaml(&other.get(path).unwrap().text())["a/b 100%+%41"], Value::Array(vec![yaml(GROUP)]));
        }
        assert_eq!(send(&other, "GET", prefix, "shop", "").text(), "{}\n");
        assert_states(&[client.clone(), other.clone()]);
        assert!(status("DELETE", if prefix == "/api/prom/rules" { &group } else { &namespace }).starts_with("202 {"));
        assert_eq!(status("DELETE", &group), "404 group does not exist");
    }
    let has_ended = || history(&other, "Always").iter().any(|event| event["state"] == "resolved").then_some(());
    eventually(SHORT_TIMEOUT, "the end of a removed rule's alert", has_ended);
    push_line(&client, "fake", json!({ "app": "web" }), "a line");
    assert_eq!(send(&client, "POST", "/api/prom/rules/own", "fake", GROUP).status, 202);
    assert_eq!(client.get("/api/prom/rules").unwrap().text(), "{}\n", "a tenant fake with logs has its own rules");
}

/// Checks that every node shows the states of [`GROUP`], with the fields by which Grafana pairs them with the YAML.
fn assert_states(clients: &[Client]) {
    for client in clients {
        let is_evaluated =
            |group: &Value| group["rules"][2]["health"] == "ok" && group["rules"][0]["state"] == "firing";
        let ask = || Some(client.json("/prometheus/api/v1/rules")["data"]["groups"][0].take()).filter(is_evaluated);
        let mut group = eventually(SHORT_TIMEOUT, "an evaluation", ask);
        assert_eq!(
            [&group["file"], &group["name"], &group["interval"]],
            [&json!("a/b 100%+%41"), &json!("x/y é?"), &json!(1.0)]
        );
        let rule = &mut group["rules"][0];
        assert!(nanos(&rule["lastEvaluation"].take()) >= nanos(&rule["alerts"][0]["activeAt"].take()));
        assert!(rule["evaluationTime"].take().is_f64() && rule["matching"].take()["state"].is_string());
        let alert = json!({
            "labels": { "alertname": "Always", "team": "007", "tier": "1" }, "annotations": { "summary": "it's 15\n\u{2028}" },
            "state": "firing", "activeAt": null, "value": "1.5e+01",
        });
        let expected = json!({
            "type": "alerting", "name": "Always", "query": "vector(15)\n  > 1\n", "labels": { "tier": "1" },
            "annotations": { "summary": "it's {{ $value }}\n\u{2028}" }, "duration": 0.0, "keepFiringFor": 90.0,
            "health": "ok", "lastError": "", "state": "firing", "alerts": [alert], "lastEvaluation": null, "evaluationTime": null,
            "matching": null,
        });
        assert_eq!(*rule, expected);
        let failing = &group["rules"][1];
        assert!(
            failing["health"] == "err" && failing["lastError"].as_str().expect("a text").contains("several series"),
            "{failing}"
        );
        assert_eq!(client.json("/prometheus/api/v1/alerts")["data"]["alerts"][0]["labels"], alert["labels"]);
        for (filter, count) in
            [("type=record", 1), ("type=alert&rule_name[]=Always", 1), ("file=other", 0), ("rule_group=g", 0)]
        {
            let groups = client.json(&format!("/prometheus/api/v1/rules?{filter}"))["data"]["groups"].take();
            assert_eq!(groups[0]["rules"].as_array().map_or(0, Vec::len), count, "{filter}");
        }
    }
}

#[test]
fn commands_check_load_list_and_remove_rules() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, file) = (mesh.client(0), mesh.directory().join("shop.yaml"));
    let (node, path) = (mesh.nodes[0].plan.http.to_string(), file.to_str().unwrap());
    let run = |words: &[&str]| {
        let target = if words.first() == Some(&"check") { &[][..] } else { &["--node", &node][..] };
        let (status, output, errors) = run_logmesh(&[&["alerts"], words, target].concat());
        (status.code().unwrap(), output + &errors)
    };
    let has = |words: &[&str], code, text: &str| {
        let (found, output) = run(words);
        assert!(found == code && output.contains(text), "{words:?} ended with {found}: {output}");
    };
    let wrong = GROUP.replace("> 1", "> 1 )");
    std::fs::write(&file, format!("name: fine\nrules: []\n---\n{wrong}")).unwrap();
    has(&["check", path], 1, "shop.yaml:12:13: rule \"Always\": expr: ");
    has(&["load", path], 1, "found 1 mistake; nothing was loaded");
    let refused = send(&client, "POST", "/loki/api/v1/rules/shop", "default", &wrong);
    assert!(refused.status == 400 && refused.text().starts_with("line 9, column 13: "), "{}", refused.text());
    has(&[], 0, "0 rules loaded");
    let manifest = |group: &str| {
        let head = "{apiVersion: v1, kind: Namespace}\n---\napiVersion: v1\nkind: ConfigMap\ndata:\n  a.yaml: |";
        format!("{head}\n    groups:\n    - {}\n---\n- {{name: b, rules: []}}", group.replace('\n', "\n      "))
    };
    std::fs::write(&file, manifest(GROUP)).unwrap();
    has(&["check", path], 0, "3 rules in 2 groups are valid");
    std::fs::write(&file, manifest(&wrong.replace("interval: 1s", "interval: 1"))).unwrap();
    has(&["check", path], 1, "shop.yaml:16:19: rule \"Always\": expr: ");
    has(&["check", path], 1, "found 2 mistakes");

    std::fs::write(&file, format!("name: fine\nrules: []\n---\n{GROUP}")).unwrap();
    has(&["check", path], 0, "3 rules in 2 groups are valid");
    has(&["load", path], 0, "no receiver gets these alerts");
    eventually(SHORT_TIMEOUT, "the states", || {
        run(&[]).1.contains("3 rules loaded, 2 evaluated, 1 failing").then_some(())
    });
    has(&["list"], 0, "1 alert firing, 0 pending\nno known failure at 0 of 0 receivers");
    has(&["silence", "add", "Always"], 0, "");
    has(&[], 0, "firing, silenced");
    has(&["remove", "Twins"], 1, "did you mean `logmesh alerts remove 'shop' 'x/y é?' 'Twins'`?");
    let exported = run(&["list", "--yaml"]).1;
    std::fs::write(&file, GROUP).unwrap();
    has(&["load", path], 0, "also has the group \"fine\"");
    has(&["load", path, "--prune"], 0, "removed the group \"fine\"");
    has(&["remove", "shop", "x/y é?", "Twins"], 0, "with 1 rule");
    has(&["remove", "shop", "--dry-run"], 0, "would remove \"shop\", with 2 rules");
    has(&["remove", "shop"], 0, "removed");
    has(&["remove", "shop"], 1, "nothing was removed for \"shop\"");
    std::fs::write(&file, &exported).unwrap();
    has(&["load", path], 0, "with 3 rules into the namespace \"shop\"");
    assert_eq!(run(&["list", "--yaml"]).1, exported);
}

#[test]
fn a_group_that_is_removed_right_after_a_restart_resolves_its_alerts() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    load(&client, "n", &json!({ "name": "g", "interval": "1d", "rules": [{ "alert": "A", "expr": "vector(1)" }] }));
    eventually(SHORT_TIMEOUT, "the alert", || history(&client, "A").pop());
    mesh.nodes[0].terminate();
    mesh.nodes[0].start();
    mesh.nodes[0].wait_ready();
    let is_firing = || client.json("/prometheus/api/v1/alerts")["data"]["alerts"][0]["state"] == "firing";
    eventually(SHORT_TIMEOUT, "the saved state", || is_firing().then_some(()));
    assert_eq!(send(&client, "DELETE", "/api/prom/rules/n", "default", "").status, 202);
    eventually(SHORT_TIMEOUT, "its end", || history(&client, "A").pop().filter(|event| event["state"] == "resolved"));
}

#[test]
fn a_token_with_a_selector_has_its_own_rules_and_changes_are_audited() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let admin = mesh.client(0);
    let client = |form: &str| {
        let created = admin.post(&format!("/logmesh/v1/tokens?name=anna&right=read&{form}"), &[], b"").unwrap().json();
        admin.with_token(created["token"].as_str().unwrap())
    };
    let [reader, all, cart] = ["", "right=alert", "right=alert&selector=%7Bteam%3D%22cart%22%7D"].map(client);
    for team in ["cart", "bank"] {
        push_line(&admin, "default", json!({ "team": team }), "a line");
    }
    let rules = json!([{ "alert": "Lines", "expr": "sum by (team) (count_over_time({team=~`.+`}[5m]))" }]);
    let group = |name: &str| json!({ "name": name, "interval": "1s", "rules": rules });
    let post = |client, name| send(client, "POST", "/api/prom/rules/n", "default", &group(name).to_string()).status;
    assert_eq!([post(&reader, "all"), post(&all, "all"), post(&cart, "all"), post(&cart, "own")], [403, 202, 409, 202]);
    assert_eq!(send(&cart, "DELETE", "/api/prom/rules/n/all", "default", "").status, 404);
    eventually(SHORT_TIMEOUT, "three alerts", || (history(&reader, "Lines").len() == 3).then_some(()));
    let alerts = cart.json("/prometheus/api/v1/alerts")["data"]["alerts"].take();
    for visible in [alerts.as_array().unwrap(), &history(&cart, "Lines")] {
        assert_eq!(Vec::from_iter(visible.iter().map(|alert| &alert["labels"]["team"])), ["cart"]);
    }
    let query = "/loki/api/v1/query_range?query=%7Bservice_name%3D%22logmesh%22%7D&limit=1000";
    assert_eq!(send(&client("all_tenants=true"), "GET", query, "logmesh:alerts", "").status, 403);
    let read_trail = || Some(send(&admin, "GET", query, "logmesh:audit", "").text());
    let trail =
        eventually(SHORT_TIMEOUT, "the audit trail", || read_trail().filter(|trail| trail.contains("404 DELETE")));
    assert!(trail.contains("202 POST /api/prom/rules/n query=\\\"sum by (team)"), "{trail}");
    assert_eq!(trail.matches("sum by (team)").count(), 3, "evaluations are not recorded: {trail}");
}

#[test]
fn a_token_with_a_selector_inherits_nothing_from_a_removed_group() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let token = crate::access::tokens::create(&mesh.nodes[0], "--right read,alert --selector {team=`cart`}");
    let (admin, cart) = (mesh.client(0), mesh.client(0).with_token(&token));
    for team in ["cart", "bank"] {
        push_line(&admin, "default", json!({ "team": team }), "a line");
    }
    let rules = json!([{ "alert": "Lines", "expr": "sum by (team) (count_over_time({team=~`.+`}[5m]))" }]);
    let load_all = |client: &Client| {
        (0..6)
            .for_each(|name| load(client, "n", &json!({ "name": name.to_string(), "interval": "1s", "rules": rules })));
    };
    load_all(&admin);
    eventually(SHORT_TIMEOUT, "all alerts", || (history(&admin, "Lines").len() >= 12).then_some(()));
    mesh.nodes[1].terminate();
    assert_eq!(send(&admin, "DELETE", "/api/prom/rules/n", "default", "").status, 202);
    load_all(&cart);
    mesh.nodes[1].restart();
    mesh.wait_met();
    // The old states are those of a stopped node. They reach the leaders as rivals, and their alerts would end there.
    let met = now_nanos();
    eventually(LONG_TIMEOUT, "each group has had further turns", || {
        let states = cart.json("/prometheus/api/v1/rules");
        assert!(!states.to_string().contains("bank"), "{states}");
        let is_later = |group: &Value| {
            group["rules"][0]["state"] == "firing" && nanos(&group["lastEvaluation"]) > met + 4_000_000_000
        };
        states["data"]["groups"].as_array()?.iter().all(is_later).then_some(())
    });
    let events = json!(history(&cart, "Lines")).to_string();
    assert!(events.contains("cart") && !events.contains("bank"), "{events}");
}

/// Saves a group.
pub(super) fn load(client: &Client, namespace: &str, group: &Value) {
    let reply =
        client.post(&format!("/loki/api/v1/rules/{namespace}"), &[], group.to_string().as_bytes()).expect("an answer");
    assert_eq!(reply.status, 202, "{}", reply.text());
}

/// Returns the events of a rule, the oldest first.
pub(super) fn history(client: &Client, rule: &str) -> Vec<Value> {
    let answer = client.json(&format!("/logmesh/v1/alerts/history?limit=5000&rule={rule}"));
    answer["events"].as_array().expect("a list").iter().rev().cloned().collect()
}

/// Parses a time in RFC 3339.
pub(super) fn nanos(time: &Value) -> u64 {
    time.as_str().expect("a text").parse::<jiff::Timestamp>().expect("a time").as_nanosecond() as u64
}

/// Pushes a line, and returns its time.
pub(super) fn push_line(client: &Client, tenant: &str, labels: Value, line: &str) -> u64 {
    let time = now_nanos();
    client.push_as(tenant, &labels, json!([[time.to_string(), line]]));
    time
}

/// Sends a request without `Content-Type`, as lokitool does.
fn send(client: &Client, method: &str, path: &str, tenant: &str, body: &str) -> Reply {
    let mut request =
        ureq::http::Request::builder().method(method).uri(client.url(path)).header("x-scope-orgid", tenant);
    if let Some(authorization) = client.authorization() {
        request = request.header("authorization", authorization);
    }
    let response = if body.is_empty() {
        client.agent().run(request.body(()).expect("a request"))
    } else {
        client.agent().run(request.body(body).expect("a request"))
    };
    Reply::read(response.expect("an answer")).expect("a body")
}

fn yaml(text: &str) -> Value {
    serde_saphyr::from_str(text).expect("valid YAML")
}

const GROUP: &str = r#"name: x/y é?
interval: 1s
labels:
  team: "007"
rules:
  - alert: Always
    expr: |
      vector(15)
        > 1
    for: 0m
    keep_firing_for: 1m30s
    labels: {tier: "1"}
    annotations: {summary: "it's {{ $value }}\n\u2028"}
  - alert: Twins
    expr: label_replace(vector(1), "a", "b", "c", "") or vector(1)
    labels: {a: same}
  - record: shop:one
    expr: vector(1)
"#;
