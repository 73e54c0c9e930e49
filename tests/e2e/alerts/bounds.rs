//! Small rules, queries and files that stand for much memory or work: each is refused, or costs what its size warrants.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::routes::load;
use crate::harness::{
    Client, Mesh, Node, Protocol, SHORT_TIMEOUT, Weight, eventually, now_nanos, records, run_logmesh,
};

#[test]
fn the_memory_of_a_group_follows_its_size() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, before) = (mesh.client(0), mesh.nodes[0].memory("VmHWM"));
    let rules = vec![json!({ "alert": "A", "expr": "vector(1) > 1" }); 600];
    load(&client, "n", &json!({ "name": "g", "labels": { "a": "{{1}}".repeat(800) }, "rules": rules }));
    let health = || client.json("/prometheus/api/v1/rules")["data"]["groups"][0]["rules"][599]["health"].take();
    eventually(SHORT_TIMEOUT, "an evaluation", || (health() == "ok").then_some(()));
    assert_small_growth(&mesh.nodes[0], before);
}

#[test]
fn aliases_and_regular_expressions_that_stand_for_much_are_refused() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, before) = (mesh.client(0), mesh.nodes[0].memory("VmHWM"));
    let aliases = |count| {
        let rule = format!("&r {{alert: A, expr: vector(1), labels: {{a: '{}'}}}}", "{{1}}".repeat(1000));
        format!("{{name: g, rules: [{rule}{}]}}", ", *r".repeat(count))
    };
    let filters: String = (0..64).map(|at| format!(" |~ `(?i)[{}]{at}`", r"\p{Ogham}".repeat(9))).collect();
    let query = format!("count_over_time({{a=`b`}}{filters} [1m])");
    let regexes = json!({ "name": "g", "rules": [{ "alert": "A", "expr": query }] }).to_string();
    for (body, why) in [(aliases(300), "the group takes"), (aliases(3000), "aliases stand for"), (regexes, COMPILED)] {
        for path in ["/logmesh/v1/alerts/test?since=1m", "/loki/api/v1/rules/n"] {
            let reply = client.post(path, &[], body.as_bytes()).unwrap();
            assert!(reply.status == 400 && reply.text().contains(why), "{path}: {}", reply.text());
            assert_small_growth(&mesh.nodes[0], before);
        }
    }
    let selectors = Vec::from_iter((0..64).map(|at| format!("{{a=~`(?i)[{}]{at}`}}", r"\p{Ogham}".repeat(9))));
    let matches = Vec::from_iter(selectors.iter().map(|selector| ("match[]", selector.as_str())));
    for (path, parameters) in [("/loki/api/v1/query", &[("query", &*query)][..]), ("/loki/api/v1/series", &matches)] {
        let reply = client.get_with(path, parameters).unwrap();
        assert!(reply.status == 400 && reply.text().contains(COMPILED), "{path}: {}", reply.text());
    }
}

#[test]
fn the_labels_that_a_query_computes_for_a_line_are_limited() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, before) = (mesh.client(0), mesh.nodes[0].memory("VmHWM"));
    Protocol::LokiJson.push_well(&client, "one", &records(1));
    let large = |at| format!("l{at}=`{{{{ repeat 900000 \"x\" }}}}`");
    let renames: String = (0..300).map(|at| format!(" | label_format l{}=l{at}", at + 1)).collect();
    for stages in [Vec::from_iter((0..300).map(large)).join(","), large(0) + &renames] {
        let query = format!("{{app=`one`}} | label_format {stages}");
        let reply = client.get_with("/loki/api/v1/query_range", &[("query", &query), ("since", "1h")]).unwrap();
        assert!(reply.text().contains("label_format has written more than"), "{:.200}", reply.text());
        assert_small_growth(&mesh.nodes[0], before);
    }
}

#[test]
fn a_rule_file_is_refused_if_its_aliases_repeat_large_regular_expressions() {
    let _turn = Weight::Light.turn();
    let file = tempfile::NamedTempFile::new().unwrap();
    let expr = format!("count_over_time({{a=~`(?i)[{}]`}}[1m])", r"\p{Ogham}".repeat(100));
    let groups: String = (0..20).map(|at| format!(", {{name: g{at}, rules: *r}}")).collect();
    std::fs::write(&file, format!("groups: [{{name: g, rules: &r [{{alert: A, expr: '{expr}'}}]}}{groups}]")).unwrap();
    let (status, output, errors) = run_logmesh(&["alerts", "check", file.path().to_str().unwrap()]);
    assert!(!status.success() && (output + &errors).contains("regular expressions of this file"), "{errors}");
}

#[test]
fn import_refuses_files_that_stand_for_much_and_reads_ordinary_anchors() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("promtail.yaml");
    let job = |path: &str| format!("{{static_configs: [labels: {{__path__: '{path}'}}]}}");
    let doubling: String = (1..20).map(|at| format!("a{at}: &a{at} [*a{0}, *a{0}]\n", at - 1)).collect();
    let shared = "x: &x {pipeline_stages: [{static_labels: &l {a: b}}, {static_labels: {<<: *l, c: d}}]}";
    let jobs: String = (0..200).map(|at| format!("- {{<<: [*x, {}]}}\n", job(&format!("/log/{at}/*")))).collect();
    let (stars, name) = (job(&format!("/{}b", "*a".repeat(30))), job(&format!("/{}/x", "a".repeat(99))));
    for (text, is_read, said) in [
        (format!("a0: &a0 x\n{doubling}"), false, "aliases stand for more than"),
        ("- ".repeat(100_000), false, "nested deeper"),
        (" ".repeat(5 << 20), false, "has more than 4194304 bytes"),
        (format!("scrape_configs: [&j {}{}]", job("/a"), ", *j".repeat(5000)), false, "more than 4000 jobs or globs"),
        (format!("scrape_configs: [{}, {}]", job(&"{a,b}".repeat(999)), job("/a")), true, "more than 4096 bytes"),
        (
            format!(
                r"scrape_configs: [{{pipeline_stages: [&s {{drop: {{expression: '\pL{{200}}'}}}}{}]}}]",
                ", *s".repeat(9)
            ),
            false,
            "64 MiB",
        ),
        (format!("scrape_configs: [&j {}{}]", job(&"{a,b}x".repeat(600)), ", *j".repeat(99)), false, "4000 jobs"),
        (format!("scrape_configs: [{stars}, {name}]"), true, "promtail-2"),
        (format!("{shared}\nscrape_configs:\n{jobs}"), true, r#"{ static_labels = { a = "b", c = "d" } }"#),
    ] {
        std::fs::write(&file, text).unwrap();
        let (status, output, errors) = run_logmesh(&["import", file.to_str().unwrap()]);
        assert!(status.success() == is_read && (output + &errors).contains(said), "{said}: {status}, {errors}");
    }
}

#[test]
fn templates_that_loop_end_with_their_request_their_rule_and_the_node() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(1, &[("LOGMESH_QUERY_TIMEOUT", "1s")]);
    let (client, node) = (mesh.client(0), &mut mesh.nodes[0]);
    let stream = |at: u32| json!({ "stream": { "a": at.to_string() }, "values": [[now_nanos().to_string(), "x"]] });
    let push = json!({ "streams": Vec::from_iter((0..200).map(stream)) }).to_string();
    let reply = client.post("/loki/api/v1/push", &[("content-type", "application/json")], push.as_bytes()).unwrap();
    assert_eq!(reply.status, 204);
    let group = |call: &str| {
        let template = format!("{{{{ range 9999 }}}}{{{{ $n := {call} (repeat 30000 `x`) }}}}{{{{ end }}}}");
        let labels = Map::from_iter((0..60).map(|at| (format!("l{at}"), Value::from(&*template))));
        let rule = json!({ "alert": "A", "expr": "count_over_time({a=~`.+`}[1h])", "labels": labels });
        json!({ "name": "g", "interval": "1s", "rules": [rule] })
    };
    let impatient = Client::with_timeout(node.plan.http, Duration::from_secs(5));
    let reply = impatient.post("/logmesh/v1/alerts/test?since=1m", &[], group("title").to_string().as_bytes());
    assert!(reply.is_err() || reply.is_ok_and(|reply| reply.text().contains(r#""truncated":true"#)));
    wait_until_busy(node, false);

    // Each search reads the whole text, so the limit of steps does not end this work in time.
    let group = group("count `x*y|x`");
    load(&client, "n", &group);
    wait_until_busy(node, true);
    remove(&client, "n");
    wait_until_busy(node, false);

    load(&client, "n", &group);
    wait_until_busy(node, true);
    let began = Instant::now();
    assert!(node.terminate().success() && began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
}

#[test]
fn a_namespace_is_removed_far_faster_than_its_groups_were_saved() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[]);
    let (client, began) = (mesh.client(0), Instant::now());
    (0..300).for_each(|at| load(&client, "n", &json!({ "name": at.to_string(), "rules": [] })));
    load(&client, "other", &json!({ "name": "kept", "rules": [] }));
    let (saving, began) = (began.elapsed(), Instant::now());
    remove(&client, "n");
    assert!(began.elapsed() < saving / 3, "{:?} after {saving:?}", began.elapsed());
    let has_one = |at| mesh.client(at).get("/loki/api/v1/rules").unwrap().text().matches("name:").count() == 1;
    eventually(SHORT_TIMEOUT, "the removal on all nodes", || (has_one(0) && has_one(1)).then_some(()));
}

fn remove(client: &Client, namespace: &str) {
    let url = client.url(&format!("/loki/api/v1/rules/{namespace}"));
    assert_eq!(client.agent().delete(url).call().unwrap().status(), 202);
}

fn assert_small_growth(node: &Node, before: u64) {
    let growth = node.memory("VmHWM") - before;
    assert!(growth < 100 << 20, "{} MiB more", growth >> 20);
}

/// Waits for half a second in which the node computes, or in which it does not.
fn wait_until_busy(node: &Node, is_busy: bool) {
    eventually(SHORT_TIMEOUT, if is_busy { "work" } else { "the end of the work" }, || {
        let before = node.cpu_seconds();
        sleep(Duration::from_millis(500));
        (is_busy == (node.cpu_seconds() - before > 0.025)).then_some(())
    });
}

const COMPILED: &str = "when they are compiled";
