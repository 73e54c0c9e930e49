//! Rules, fields and dashboards that belong to the tokens of one selector, and rules that keep their source.

use std::fs;

use serde_json::{Value, json};

use super::routes::history;
use crate::access::tokens::create;
use crate::harness::webhook::Webhook;
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, Weight, eventually, now_nanos, shifted_clock};

#[test]
fn a_team_sees_and_silences_only_the_rules_that_it_was_given() {
    let _turn = Weight::Light.turn();
    let ((mesh, [admin, cart, pay, all]), hook) = (start(), Webhook::start());
    let count = |selector: &str| format!("sum(count_over_time({selector} [1m]))");
    let own = count("{team=~`cart`, a=`b`}");
    for (client, rule, status) in [
        (&admin, json!({ "expr": count("{team=~`cart|pay`}") }), 400),
        (&admin, json!({ "expr": format!("{own} / {}", count("{a=`b`}")) }), 400),
        (&admin, json!({ "search": "error", "above": 0 }), 400),
        (&admin, json!({ "expr": own, "annotations": { "a": "{{ query `1` }}" } }), 400),
        (&all, json!({ "expr": own }), 403),
        (&pay, json!({ "expr": own }), 403),
        (&admin, json!({ "expr": own, "annotations": { "a": "{{ $labels.query }} query" } }), 202),
    ] {
        let reply = post(client, RULES, &json!({ "name": "g", "team": "{ team=`cart` }", "rules": [named(&rule)] }));
        assert!(
            reply.status == status && (status != 400 || reply.text().contains("beyond")),
            "{rule}: {}",
            reply.text()
        );
    }
    admin.run(&format!("alerts receiver add hook --webhook {} --tenant default", hook.url()));
    admin.run("alerts add Errors error --above 0 --interval 1s");
    let refusal = |name: &str| cart.try_run(&format!("alerts silence add {name}")).unwrap_err();
    assert_eq!(refusal("Errors"), refusal("Unknown"));
    admin.run("alerts add Errors error --above 0 --interval 1s --replace --team {team=`cart`}");
    assert_eq!(refusal("{severity=`page`}"), refusal("Unknown"));
    assert!(admin.try_run("alerts add Errors error --above 1 --replace").unwrap_err().contains("of the team"));
    cart.run("alerts silence add Errors");
    for team in ["pay", "cart"] {
        admin.post(&format!("/logmesh/v1/lines?app=a&team={team}"), &[], b"error").unwrap();
    }
    let alerts = |client: &Client| client.json("/prometheus/api/v1/alerts")["data"]["alerts"].take();
    let alert = eventually(LONG_TIMEOUT, "the team sees its alert", || alerts(&cart).get(0).cloned());
    assert_eq!(alert["annotations"]["summary"], "The number of lines in 5m is 1, above 0");
    assert_eq!((alerts(&pay), pay.run("alerts list --yaml")), (json!([]), "{}\n".to_owned()));
    pay.run("alerts add Later error --below 2 --interval 1s");
    hook.wait_for(|request| request.text().contains("is 1, below 2"));
    assert!(hook.alerts().iter().all(|alert| alert["labels"]["alertname"] != "Errors"));

    // Neither a file nor a client for Loki loses a team or a source.
    let (file, listed) = (mesh.directory().join("all.yaml"), admin.run("alerts list --yaml --source"));
    assert!(listed.contains(r#"selector: '{team="pay"}'"#) && listed.contains("above: '0'"), "{listed}");
    fs::write(&file, &listed).unwrap();
    admin.run("alerts remove quick");
    admin.run(&format!("alerts load {}", file.display()));
    let plain = admin.json(&format!("{RULES}/Errors?format=json"));
    assert!(plain["team"].is_null() && plain["rules"][0].as_object().unwrap().len() == 3, "{plain}");
    let of_token = admin.json(&format!("{RULES}/Later?format=json"));
    assert!(of_token["selector"].is_null(), "{of_token}");
    assert_eq!([&plain, &of_token].map(|group| post(&admin, RULES, group).status), [202; 2]);
    assert_eq!(admin.run("alerts list --yaml --source"), listed);
}

#[test]
fn a_team_has_its_matchers_in_any_order_and_only_its_own_fields() {
    let _turn = Weight::Light.turn();
    let (mesh, [admin, ..]) = start();
    let [team, other] = ["{b=`2`,a=`1`}", "{b=`1`,a=`2`}"]
        .map(|it| admin.with_token(&create(&mesh.nodes[0], &format!("--right read,save,alert --selector {it}"))));
    admin.post("/logmesh/v1/lines?app=a&a=1&b=2", &[], b"error for ann").unwrap();
    admin.run(r"field save user {} for.(?P<user>\w+)");
    let add = "alerts add A user:ann --above 0 --interval 1s --replace --team {a=`1`,b=`2`}";
    let warns = |client: &Client| client.run_expecting(0, &Vec::from_iter(add.split(' '))).contains("field user");
    assert!(warns(&admin));
    admin.run(r"field save user {} for.(?P<user>\w+) --team {a=`1`,b=`2`}");
    admin.post("/logmesh/v1/view", &[], b"name=a&parameters=a&team={a=`1`,b=`2`}").unwrap();
    assert!(!warns(&team));
    eventually(LONG_TIMEOUT, "the team has a history", || {
        team.json("/logmesh/v1/alerts/history")["events"].get(0).cloned()
    });
    for (client, is_own) in [(&team, true), (&other, false)] {
        assert_eq!(client.try_run("alerts silence add A").is_ok(), is_own);
        assert_eq!(
            ["views", "alerts/silences"].map(|it| client.json(&format!("/logmesh/v1/{it}")) != json!([])),
            [is_own; 2]
        );
    }
}

#[test]
fn a_rule_runs_as_its_source_says() {
    let _turn = Weight::Light.turn();
    let (_mesh, [admin, ..]) = start();
    admin.run(r"field save user {} for.(?P<user>\w+)");
    let save = |headers: &[(&str, &str)], fields: &str| {
        let group = format!("{{name: g, rules: [{{alert: A, {fields}}}]}}");
        let reply = admin.post(RULES, headers, group.as_bytes()).unwrap();
        if reply.status == 202 { admin.get(&format!("{RULES}/g")).unwrap().text() } else { reply.text() }
    };
    for (fields, expected) in [
        ("search: 404, below: 3, window: 1h", r#"|* "404" [1h])) or vector(0)) < 3"#),
        ("search: '{a=`b`}', above: 1, by: [c, d.e], skip_empty: true", r#"| c!="" | d_e!="" [5m])) > 1"#),
        ("search: a, above: 1.5, measure: p95, of: took, unit: duration", "quantile_over_time(0.95,"),
        ("search: a, above: 1, measure: distinct, of: b, by: c, merge_ids: c", "count by (c) (sum by (c, b) ("),
        ("search: 'sum(rate({a=`b`}[1m])) or vector(0)', below: -1", "The value is"),
        ("search: '{{ a }}', condition: silent", r#"{{"{{"}} a }}"#),
        ("search: a", "exactly one of"),
        ("search: a, above: NaN", "expected a number"),
        ("search: a, below: 1, by: host", "never fires"),
        ("search: '{a=', above: 1", "search: "),
        ("search: a, above: 1, annotations: {search: b}", "follows from the other fields"),
        ("expr: vector(1), above: 1", "both expr and above"),
        ("search: 'user:ann', above: 1", "(?P<user>"),
    ] {
        let found = save(&[], fields);
        assert!(found.contains(expected), "{fields}: {found}");
    }
    admin.run("field remove user");
    let edited = save(&[("if-match", "*")], "search: 'user:ann', above: 7");
    assert!(["(?P<user>", "> 7", "above 7"].iter().all(|part| edited.contains(part)), "{edited}");
}

#[test]
fn a_team_fills_only_its_own_quotas_and_histories() {
    let _turn = Weight::Light.turn();
    let (_mesh, [admin, cart, pay, all]) = start();
    let save = |client: &Client, name: usize, bytes: usize| {
        let dashboard = json!({ "name": name.to_string(), "description": "x".repeat(bytes) });
        post(client, "/logmesh/v1/dashboard", &json!({ "dashboard": dashboard }))
    };
    let [id, _] = [1, 2].map(|bytes| save(&pay, 0, bytes).json()["id"].take());
    assert_eq!((0..30).find(|name| save(&cart, *name, 48_000).status == 400), Some(21));
    (1..160).for_each(|at| assert_eq!(save(&cart, at % 21, 48_000 - at).status, 200));
    let history = pay.json(&format!("/logmesh/v1/dashboards/{}/history", id.as_str().unwrap()));
    assert_eq!(history.as_array().unwrap().len(), 2);

    let field = |client: &Client, at: usize| {
        let form = format!("name=f{at}&selector={{}}&expression=(?P<f{at}>.)");
        client.post("/logmesh/v1/field", &[], form.as_bytes()).unwrap().status
    };
    assert_eq!(((0..200).find(|at| field(&cart, *at) == 400), field(&all, 0)), (Some(100), 200));
    let give = "field save given {app=`a`} (?P<given>.) --team {team=`pay`}";
    assert_eq!([&all, &cart, &admin].map(|client| client.try_run(give).is_ok()), [false, false, true]);
    assert_eq!([&pay, &cart].map(|client| client.run("field list").contains("given")), [true, false]);
}

#[test]
fn the_node_marks_the_alerts_that_a_regular_expression_silences() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let admin = mesh.client(0);
    let rules = ["Disk", "Other"].map(|name| json!({ "alert": name, "expr": "vector(1)" }));
    assert_eq!(post(&admin, RULES, &json!({ "name": "g", "interval": "1s", "rules": rules })).status, 202);
    admin.run("alerts silence add {alertname=~\"D.+\"}");
    let alerts = eventually(LONG_TIMEOUT, "both alerts", || {
        Some(admin.json("/prometheus/api/v1/alerts")["data"]["alerts"].take()).filter(|all| all[1].is_object())
    });
    assert_eq!([0, 1].map(|at| alerts[at]["silenced"] == true), [true, false], "{alerts}");
}

#[test]
fn the_history_says_how_many_changes_it_leaves_out() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_QUERY_SERIES_MAX", "2000")]);
    let admin = mesh.client(0);
    let push = |first: usize, each: usize| {
        let lines = String::from_iter((0..600 * each).map(|at| format!("user={} n={at}\n", first + at % 600)));
        admin.post("/logmesh/v1/lines?app=a", &[], lines.as_bytes()).unwrap();
    };
    push(0, 1);
    let rule = named(&json!({ "expr": "topk(600, sum by (user) (count_over_time({app=`a`} | logfmt [5m])))" }));
    assert_eq!(post(&admin, RULES, &json!({ "name": "g", "interval": "1s", "rules": [rule] })).status, 202);
    let is_firing = || admin.json("/prometheus/api/v1/rules")["data"]["groups"][0]["rules"][0]["state"] == "firing";
    eventually(LONG_TIMEOUT, "the alerts fire", || is_firing().then_some(()));
    // All 600 alerts resolve, and as many others fire.
    push(600, 2);
    let line = eventually(LONG_TIMEOUT, "the warning", || {
        mesh.nodes[0].log().lines().find(|line| line.contains("leaves out changes")).map(str::to_owned)
    });
    assert!(line.contains("count=200"), "{line}");
    let is_gap = |event: &Value| event["state"] == "omitted";
    let gap = eventually(LONG_TIMEOUT, "the event", || history(&admin, "A").into_iter().find(is_gap));
    assert_eq!(gap["value"], "2e+02");
}

#[test]
fn the_history_says_how_many_evaluations_were_skipped() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let (admin, rule) = (mesh.client(0), named(&json!({ "expr": "vector(1)" })));
    assert_eq!(post(&admin, RULES, &json!({ "name": "g", "interval": "1s", "rules": [rule] })).status, 202);
    eventually(LONG_TIMEOUT, "the alert", || history(&admin, "A").pop());
    let node = &mut mesh.nodes[0];
    node.terminate();
    node.plan.settings.extend(shifted_clock((now_nanos() / 1_000_000_000) as i64 + 120));
    node.restart();
    let is_gap = |event: &Value| event["state"] == "skipped";
    let gap = eventually(LONG_TIMEOUT, "the event", || history(&admin, "A").into_iter().find(is_gap));
    assert!(gap["value"].as_str().unwrap().parse::<f64>().unwrap() >= 30.0, "{gap}");
}

/// Returns a mesh, its admin, two teams, and a client without a selector.
fn start() -> (Mesh, [Client; 4]) {
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let admin = mesh.client(0);
    let [cart, pay, all] = [" --selector {team=`cart`}", " --selector {team=`pay`}", ""]
        .map(|flags| admin.with_token(&create(&mesh.nodes[0], &format!("--right read,save,alert{flags}"))));
    (mesh, [admin, cart, pay, all])
}

fn named(rule: &Value) -> Value {
    let mut rule = rule.clone();
    rule["alert"] = json!("A");
    rule
}

fn post(client: &Client, path: &str, body: &Value) -> Reply {
    client.post(path, &[], body.to_string().as_bytes()).unwrap()
}

const RULES: &str = "/loki/api/v1/rules/quick";
