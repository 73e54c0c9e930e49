//! The tools for AI assistants: the official clients over both transports, and what the answers promise.

mod answers;
mod rights;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::access::tokens::create;
use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, binary, eventually, installed, now_nanos};

#[test]
fn the_python_client_finds_the_cause_of_the_outage_over_both_transports() {
    let _turn = Weight::Heavy.turn();
    run_with_the_demo(
        Command::new(installed::mcp_python()).arg("-B").arg(repository("tests/e2e/query/assistants/incident.py")),
    );
}

#[test]
fn the_typescript_client_calls_all_tools_over_both_transports() {
    let _turn = Weight::Heavy.turn();
    // Node.js looks for packages next to a script.
    let script = installed::node().join("client.mjs");
    fs::copy(repository("tests/e2e/query/assistants/client.mjs"), &script).unwrap();
    run_with_the_demo(Command::new("node").arg(script));
}

/// Runs a script against a node that has the logs of the demo in the tenant `shop`.
fn run_with_the_demo(script: &mut Command) {
    let mesh = Mesh::start(1, TOKENS);
    let (now, program) = (format!("now={}", now_nanos() / SECOND), repository("deploy/demo/shop.awk"));
    let logs = Command::new("awk").args(["-v", &now, "-f"]).arg(program).output().unwrap().stdout;
    assert_eq!(mesh.client(0).post("/loki/api/v1/push", &[JSON, SHOP], &logs).unwrap().status, 204);
    script.arg(binary()).arg(mesh.client(0).url("")).arg(create(&mesh.nodes[0], "--right read --all-tenants"));
    let output = script.env("NO_PROXY", "*").env("no_proxy", "*").output().unwrap();
    eprint!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(!mesh.nodes[0].log().contains("rmcp"), "clients can fill the log of the node");
}

/// Calls a tool for the tenant `shop`. Returns its text, which is an error if the tool says so.
fn try_call(client: &Client, tool: &str, arguments: &Value) -> Result<String, String> {
    let parameters = json!({ "name": tool, "arguments": arguments });
    let message = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": parameters });
    let reply = client.post(PATH, &[JSON, ACCEPT, SHOP], message.to_string().as_bytes()).unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    let result = reply.json()["result"].take();
    let text = result["content"][0]["text"].as_str().unwrap_or_else(|| panic!("{}", reply.text())).to_owned();
    if result["isError"] == true { Err(text) } else { Ok(text) }
}

fn call(client: &Client, tool: &str, arguments: &Value) -> String {
    try_call(client, tool, arguments).unwrap_or_else(|error| panic!("{tool} {arguments}: {error}"))
}

/// Stores lines with their times in the tenant `shop`.
fn push_to_shop(client: &Client, labels: &Value, lines: impl IntoIterator<Item = (u64, String)>) {
    let values: Value = lines.into_iter().map(|(time, line)| json!([time.to_string(), line])).collect();
    client.push_as(SHOP.1, labels, values);
}

/// Saves a rule for the tenant `shop` that fires for each stream of a selector, and waits until it does.
fn fire(admin: &Client, selector: &str) {
    let rule = json!({ "alert": "Lines", "expr": format!("count_over_time({selector}[1h]) > 0") });
    let group = json!({ "name": "g", "interval": "1s", "rules": [rule] }).to_string();
    assert_eq!(admin.post("/loki/api/v1/rules/tools", &[SHOP], group.as_bytes()).unwrap().status, 202);
    eventually(SHORT_TIMEOUT, "the alert fires", || {
        call(admin, "alerts", &json!({})).contains(r#""Lines" "firing""#).then_some(())
    });
}

/// Returns a whole second of ten minutes ago.
fn recently() -> u64 {
    (now_nanos() / SECOND - 600) * SECOND
}

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

const PATH: &str = "/logmesh/v1/mcp";
const TOKENS: &[(&str, &str)] = &[("LOGMESH_HTTP_AUTH", "tokens")];
const JSON: (&str, &str) = ("content-type", "application/json");
const ACCEPT: (&str, &str) = ("accept", "application/json, text/event-stream");
const SHOP: (&str, &str) = ("x-scope-orgid", "shop");
const SECOND: u64 = 1_000_000_000;
/// The tools that take a query and a time range.
const SELECTING: [&str; 6] = ["overview", "search", "aggregate", "fields", "patterns", "compare"];
