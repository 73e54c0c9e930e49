//! Answers, verdicts and previews say when rules sample or drop their lines.

use serde_json::json;

use super::costs::at_once;
use crate::harness::{Mesh, Weight};

#[test]
fn an_answer_says_that_rules_have_discarded_its_lines() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    client.run("rules add orders --sample 10 --regex ord.r");
    client.run("rules add rare --sample 1000000 --words refund");
    client.run("rules add pings --drop --words ping");
    let orders = (0..300).map(|at| format!("order placed n={at}"));
    client.push(&json!({"app": "a"}), at_once(orders.chain(["refund", "ping", "login"].map(str::to_owned))));
    for rule in ["orders", "rare", "pings"] {
        for (word, expected) in [("placed", "sampled"), ("refund", "sampled"), ("ping", "dropped"), ("login", "")] {
            let log = format!("{{app=`a`}} |= `{word}`");
            for query in [format!("sum(count_over_time({log} [1h]))"), log] {
                for path in ["/loki/api/v1/query_range", "/logmesh/v1/search"] {
                    let params = [("query", query.as_str()), ("strict", "true"), ("interim", "true"), ("step", "60")];
                    let text = client.get_with(path, &params).unwrap().text();
                    let last: serde_json::Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
                    assert_eq!(last["doubts"][0]["reason"].as_str().unwrap_or_default(), expected, "{path} {query}");
                }
            }
        }
        client.run(&["rules", "remove", rule]);
    }
}

#[test]
fn a_canary_with_sampled_failures_gets_no_verdict() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    client.run("rules add noise --sample 20 --words deadline");
    for (side, failure, one_in) in [("control", "slow", 10), ("canary", "deadline", 3)] {
        let lines = |event: String, step| (0..3000).step_by(step).map(move |at| format!("{event} user={side}{at} n=1"));
        let all = lines("event=seen".to_owned(), 1).chain(lines(format!("event=timeout why={failure}"), one_in));
        let all = all.chain(lines("event=bought".to_owned(), one_in));
        client.push(&json!({"app": "a", "side": side}), at_once(all));
    }
    let experiment = "experiment --check --exposure event:seen --unit user --variant side --outcome";
    let compare = "compare --check --by side --of control,canary --fields n {app=`a`}";
    for command in [&format!("{experiment} event:timeout --better lower"), compare] {
        let said = client.run_expecting(6, command);
        assert!(said.contains("a rule has sampled") && !said.contains("better than"), "{said}");
    }
    assert!(client.try_run("baseline save usual {app=`a`}").unwrap_err().contains("a rule has sampled"));
    client.run(&format!("{experiment} event:bought"));
    client.run(&format!("{compare}|logmesh_sample_rate=``"));
}

#[test]
fn a_preview_names_the_alerts_and_panels_that_need_the_lines_of_a_rule() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    client.push(&json!({"app": "a"}), at_once(["level=info order placed", "level=error failed"]));
    for (name, query) in [("Placed", "{app=`a`}|=`placed`"), ("Panic", "{app=`a`}|=`panic`"), ("Other", "{app=`b`}")] {
        client.run(&format!("alerts add {name} {query} --above 5"));
    }
    let panels = json!([{"title": "Orders", "kind": "number", "query": "{app=~`$app`}", "words": "order"}]);
    let file = mesh.directory().join("shop.json");
    let dashboard = json!({"name": "Shop", "variables": [{"name": "app", "label": "app"}], "panels": panels});
    std::fs::write(&file, dashboard.to_string()).unwrap();
    client.run(&["dashboard", "apply", file.to_str().unwrap()]);
    for (flags, expected) in [
        ("--drop --level info", "Placed Orders"),
        ("--sample 10 --words panic", "Panic"),
        ("--drop --selector {service_name=`a`}", "Placed Panic Orders"),
        ("--drop --words failed", ""),
    ] {
        let said = client.run(&format!("rules add r --dry-run {flags}"));
        let named = ["Placed", "Panic", "Other", "Orders"].into_iter().filter(|name| said.contains(name));
        assert_eq!(Vec::from_iter(named).join(" "), expected, "{said}");
    }
}
