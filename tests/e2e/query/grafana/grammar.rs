//! Grafana's own grammar accepts the forms that "Copy for Grafana" gives, and they have the results of their queries.

use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{Client, Mesh, Weight, now_nanos};
use crate::installed;

#[test]
fn grafana_accepts_the_form_of_a_query_and_it_finds_the_same() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, now) = (mesh.client(0), now_nanos());
    let stream = |app: &str, lines: &[&str]| {
        let values = (now - 100..).zip(lines).map(|(at, line)| json!([at.to_string(), line, { "user": "ann" }]));
        json!({ "stream": { "app": app }, "values": Value::from_iter(values) })
    };
    let body = json!({ "streams": [stream("a", &LINES), stream("web", &[ACCESS])] }).to_string();
    let pushed = client.post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes()).unwrap();
    assert_eq!(pushed.status, 204);
    let form = |query: &str| client.get_with("/logmesh/v1/grafana", &[("query", query)]).unwrap().json();
    let forms = QUERIES.map(|query| {
        let answer = form(query);
        assert_eq!(answer["notes"], json!([]), "{query}: {answer}");
        let form = answer["query"].as_str().unwrap().to_owned();
        let expected = result(&client, query, now);
        assert!(!expected.is_empty() && result(&client, &form, now) == expected, "{form}");
        form
    });
    assert_eq!(accepted(json!(forms)), [true; QUERIES.len()], "{forms:#?}");
    assert_eq!(accepted(json!(QUERIES)), [false; QUERIES.len()]);
    assert!(form(r#"{app="a"} |* "ann""#)["notes"][0].as_str().unwrap().contains("metadata"));
}

/// Returns the lines of a log query, or the series of a metric query.
fn result(client: &Client, query: &str, now: u64) -> Vec<String> {
    let (start, end) = ((now - 1_000).to_string(), now.to_string());
    let path = if query.starts_with('{') { "/loki/api/v1/query_range" } else { "/loki/api/v1/query" };
    let answer =
        client.get_with(path, &[("query", query), ("start", &start), ("end", &end), ("time", &end)]).unwrap().json();
    let items = |result: &Value| match result["values"].as_array() {
        Some(entries) => Vec::from_iter(entries.iter().map(|entry| entry[1].to_string())),
        None => vec![result.to_string()],
    };
    let mut all = Vec::from_iter(answer["data"]["result"].as_array().unwrap().iter().flat_map(items));
    all.sort();
    all
}

/// Returns for each query whether Grafana's grammar finds no mistake in it.
fn accepted(queries: Value) -> Vec<bool> {
    let script = r#"const { parser } = require("@grafana/lezer-logql");
        const accepts = query => !parser.parse(query).toString().includes("⚠");
        console.log(JSON.stringify(JSON.parse(process.argv[1]).map(accepts)));"#;
    let mut node = Command::new("node");
    let output = node.args(["-e", script, &queries.to_string()]).current_dir(installed::node()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

const LINES: [&str; 6] = [
    r#"{"status":503,"msg":"Timeout at /a/b","took":1.5}"#,
    r#"{"status":200,"msg":"health\ntimeout of \"db\""}"#,
    "status=504 msg=db_timeout took=2",
    "timeouts in München (c++)",
    "\x1b[31mERROR\x1b[0m health",
    "status=200 msg=runtime",
];
const ACCESS: &str = r#"192.0.2.1 - - [01/Nov/2026:10:00:00 +0000] "GET /a?b=c HTTP/1.1" 502 5 "-" "curl/8""#;
const QUERIES: [&str; 10] = [
    r#"{app="a"} |* "timeout" !* "health""#,
    r#"{app="a"} |* "time*" or "error""#,
    r#"{app="a"} |* "*time" or "MÜNCHEN (c++)" or "/a/b" or `of "db"`"#,
    r#"{app="a"} | fields | status >= 500"#,
    r#"{app="a"} | fields !* "timeout""#,
    r#"{app="a"} | fields | status="504" or |* "health""#,
    r#"{app="web"} | fields | status >= 500"#,
    r#"sum by (path) (count_over_time({app="web"} | fields [1h]))"#,
    r#"topk(3, sum by (status) (sum_over_time({app="a"} |* "timeout" | fields | unwrap took | __error__="" [1h])))"#,
    r#"sum(count_over_time({app="a"} |* "health" [1h])) / sum(count_over_time({app="a"} !* "absent" [1h]))"#,
];
