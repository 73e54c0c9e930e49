//! The logs of applications with language models: long prompts on their whole path, and the recipe of the manual.

use std::fs;
use std::path::Path;
use std::process::Command;

use logmesh_store::damage::search;
use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Received, Tail, Weight, binary, count, eventually, now_nanos};
use crate::installed;
use crate::storage::damage::wait_sealed;

#[test]
fn a_value_of_one_mebibyte_is_whole_and_a_longer_one_keeps_its_ends() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, whole, long) = (mesh.client(0), prompt(1 << 20), prompt(5 << 20));
    let attribute = |text: &str| json!({ "attributes": [{ "key": "messages", "value": any_value(&messages(text)) }] });
    push_otlp(&client, "whole", attribute(&whole));
    assert_eq!(
        push_loki(&client, "whole", vec![entry(&whole, &json!({ "messages": messages(&whole).to_string() }))]),
        204
    );
    let found = entries(&mesh, "service_name:whole");
    assert!(found.len() == 2 && found.iter().all(|entry| parsed(&entry["labels"]["messages"]) == messages(&whole)));
    assert!(found.iter().any(|entry| entry["line"] == whole) && !output_of(&mesh, &["status"]).contains("\ncut "));

    push_otlp(&client, "cut", attribute(&long));
    push_otlp(&client, "cut", json!({ "body": any_value(&messages(&long)) }));
    assert_eq!(push_loki(&client, "cut", vec![entry("", &json!({ "messages": messages(&long).to_string() }))]), 400);
    let found = entries(&mesh, "xylophone truncated:true");
    assert_eq!(found.len(), 3);
    for entry in found {
        let kept = parsed(entry["labels"].get("messages").unwrap_or(&entry["line"]));
        let text = kept[1]["content"].as_str().unwrap();
        assert!(kept[0] == messages("")[0] && kept[1]["role"] == "user");
        assert!(text.starts_with("Rule 0:") && text.ends_with(QUESTION) && text.len() > 900_000);
        assert_eq!(text.matches("[…cut…]").count(), 1);
    }
    let status = output_of(&mesh, &["status"]);
    assert!(status.contains("limits.line_bytes_max, limits.metadata_bytes_max (records: 2,"), "{status}");
    let metrics = client.get("/metrics").unwrap().text();
    let cut = metrics.lines().filter(|line| line.starts_with("logmesh_records_cut_total"));
    assert_eq!(cut.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>(), 3);
}

#[test]
fn a_long_prompt_is_redacted_followed_copied_sealed_restored_and_erased() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")]);
    output_of(&mesh, &["rules", "add", "pin", "--redact", "--regex", "PIN[0-9]+", "--yes"]);
    assert_eq!(push_loki(&mesh.client(0), "chat", vec![entry("started", &json!({}))]), 204);
    let mut tail = Tail::open(&mesh.client(1), &[("query", r#"{service_name="chat"}"#)], &[]).unwrap();
    let (text, mut received) = (format!("{} PIN4711", prompt(1 << 20)), Received::default());
    tail.read_until(&mut received, LONG_TIMEOUT, "the tail is running", |received| received.times.len() == 1);
    assert_eq!(push_loki(&mesh.client(0), "chat", vec![entry("asked", &json!({ "prompt": text }))]), 204);
    let stored = text.replace("PIN4711", "[redacted]");
    tail.read_until(&mut received, LONG_TIMEOUT, "the entry arrives", |received| received.times.len() == 2);
    assert!(received.frame["streams"][0]["stream"]["prompt"] == stored);
    mesh.wait_converged(LONG_TIMEOUT);
    (0..2).for_each(|at| wait_sealed(&mesh.client(at)));
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup").display().to_string();
    output_of(&mesh, &["backup", "--to", &backup]);
    mesh.nodes.swap(0, 1);
    mesh.nodes[1].kill9();
    assert!(entries(&mesh, "xylophone")[0]["labels"]["prompt"] == stored);

    let mesh = Mesh::start(1, &[]);
    output_of(&mesh, &["restore", "--from", &backup]);
    assert!(entries(&mesh, "xylophone")[0]["labels"]["prompt"] == stored);
    assert!(!search(&mesh.nodes[0].plan.data, "xylophone").is_empty());
    output_of(&mesh, &["delete", "--text", "xylophone", "--now", "--yes"]);
    assert_eq!(count(&mesh.client(0), r#"{service_name="chat"}"#), 1);
    let is_erased = || output_of(&mesh, &["delete", "--status"]).contains("  erased  ");
    let is_gone = || (is_erased() && search(&mesh.nodes[0].plan.data, "xylophone").is_empty()).then_some(());
    eventually(LONG_TIMEOUT, "no file has the prompt", is_gone);
}

#[test]
fn a_terminal_gets_the_ends_of_long_values_and_a_pipe_gets_all() {
    let _turn = Weight::Light.turn();
    let (mesh, text) = (Mesh::start(1, &[]), prompt(10_000));
    let values = (0..100).map(|at| entry(&format!("request {at}"), &json!({ "prompt": text }))).collect();
    assert_eq!(push_loki(&mesh.client(0), "chat", values), 204);
    let shown = on_terminal(&mesh, "query xylophone");
    assert!(shown.len() < 100_000 && shown.contains("--whole"), "{}", shown.len());
    assert_eq!([shown.matches("Rule 0:").count(), shown.matches(QUESTION).count()], [100; 2]);
    for flags in ["--whole", "--output jsonl"] {
        assert!(on_terminal(&mesh, &format!("query xylophone --limit 1 {flags}")).contains("Rule 100:"), "{flags}");
    }
    for words in ["top prompt", "query --instant 'sum by (prompt) (count_over_time({service_name=`chat`}[1h]))'"] {
        let shown = on_terminal(&mesh, words);
        assert!(shown.contains(QUESTION) && !shown.contains("Rule 100:"), "{shown}");
    }
    assert_eq!(output_of(&mesh, &["query", "xylophone"]).matches("Rule 100:").count(), 100);
}

#[test]
fn the_recipe_totals_tokens_and_cost_by_model_and_user() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let calls = [
        ("gpt-4o", "ann", 300_000),
        ("gpt-4o", "ann", 100_000),
        ("gpt-4o-mini", "bob", 1_000_000),
        ("other", "bob", 7),
    ];
    let calls = calls.map(|(model, user, input)| {
        let usage = json!({ "input_tokens": input.to_string(), "output_tokens": "50000" });
        let all = json!({ "gen_ai": { "request.model": model, "usage": usage }, "user.id": user });
        json!({ "attributes": any_value(&all)["kvlistValue"]["values"] })
    });
    calls.into_iter().for_each(|call| push_otlp(&mesh.client(0), "shop", call));
    let wanted = [
        &["gpt-4o ann 400000", "gpt-4o-mini bob 1000000", "other bob 7"][..],
        &["gpt-4o ann 100000", "gpt-4o-mini bob 50000", "other bob 50000"],
        &["gpt-4o ann 2", "gpt-4o-mini bob 0.18"],
    ];
    assert_eq!(run_recipe(&mesh), wanted.concat());
}

#[test]
#[ignore = "installs OpenAI's client: make soak-llms"]
fn the_last_message_of_the_official_instrumentation_is_found_and_shown() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, &[]);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/e2e/ingest/clients/scripts/openai_chat.py");
    for (service, conventions, content) in
        [("events", "", "true"), ("shop", "gen_ai_latest_experimental", "event_only")]
    {
        let mut python = Command::new(installed::pip("clients-openai", OPENAI));
        python.arg(&script).arg(mesh.client(0).url("/otlp/v1/logs")).arg(service).env("no_proxy", "*");
        python.env("OTEL_SEMCONV_STABILITY_OPT_IN", conventions);
        assert!(python.env("OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT", content).status().unwrap().success());
        let found = entries(&mesh, &format!("xylophone service_name:{service}"));
        assert!(found.len() == 1 && found[0].to_string().matches("Rule ").count() == 10_500, "{service}");
        let shown = on_terminal(&mesh, &format!("query 'xylophone service_name:{service}'"));
        assert!(shown.contains(QUESTION) && shown.len() < 6_000, "{shown}");
    }
    assert_eq!(run_recipe(&mesh), ["gpt-4o-mini ann 125000", "gpt-4o-mini ann 6", "gpt-4o-mini ann 0.0187536"]);
}

/// Runs the recipe in the manual, and returns the rows of its tables without their times.
fn run_recipe(mesh: &Mesh) -> Vec<String> {
    let manual =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/manual/guides/llms.md")).unwrap();
    let recipe = manual.split("```").find_map(|block| block.strip_prefix("sh\ncalls=")).unwrap();
    let script = format!("logmesh() {{ \"$PROGRAM\" \"$@\" --node \"$NODE\"; }}\ncalls={recipe}");
    let mut shell = Command::new("sh");
    let output = shell.args(["-ec", &script]).env("PROGRAM", binary()).env("NODE", mesh.client(0).url("")).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tables = String::from_utf8(output.stdout).unwrap();
    let rows = tables.lines().filter(|row| !row.starts_with("time"));
    rows.map(|row| Vec::from_iter(row.split_whitespace().skip(1)).join(" ")).collect()
}

/// Returns a text of exactly this size that ends with [`QUESTION`].
fn prompt(bytes: usize) -> String {
    let mut text = String::new();
    for number in 0.. {
        let rule = format!("Rule {number}: a \"parcel\" to Zürich needs a label.\n");
        if text.len() + rule.len() + QUESTION.len() > bytes {
            break;
        }
        text.push_str(&rule);
    }
    format!("{text}{}{QUESTION}", " ".repeat(bytes - text.len() - QUESTION.len()))
}

fn messages(text: &str) -> Value {
    json!([{ "content": "Answer from the handbook.", "role": "system" }, { "content": text, "role": "user" }])
}

/// Converts strings, arrays and objects to OTLP's `AnyValue`.
fn any_value(value: &Value) -> Value {
    match value {
        Value::Array(values) => json!({ "arrayValue": { "values": Vec::from_iter(values.iter().map(any_value)) } }),
        Value::Object(pairs) => {
            let pairs = pairs.iter().map(|(key, value)| json!({ "key": key, "value": any_value(value) }));
            json!({ "kvlistValue": { "values": Vec::from_iter(pairs) } })
        }
        text => json!({ "stringValue": text }),
    }
}

fn push_otlp(client: &Client, service: &str, mut record: Value) {
    record["timeUnixNano"] = past().into();
    let resource = json!({ "attributes": [{ "key": "service.name", "value": { "stringValue": service } }] });
    let body = json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": [{ "logRecords": [record] }] }] });
    assert_eq!(client.post("/otlp/v1/logs", &[JSON], body.to_string().as_bytes()).unwrap().status, 200);
}

fn entry(line: &str, metadata: &Value) -> Value {
    json!([past(), line, metadata])
}

fn past() -> String {
    (now_nanos() - 10_000_000_000).to_string()
}

/// Returns the status of the answer.
fn push_loki(client: &Client, service: &str, values: Vec<Value>) -> u16 {
    let body = json!({ "streams": [{ "stream": { "service_name": service }, "values": values }] });
    client.post("/loki/api/v1/push", &[JSON], body.to_string().as_bytes()).unwrap().status
}

fn entries(mesh: &Mesh, words: &str) -> Vec<Value> {
    output_of(mesh, &["query", words, "--output", "jsonl"])
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn parsed(text: &Value) -> Value {
    serde_json::from_str(text.as_str().unwrap()).expect("the value is JSON")
}

/// Runs a command on the first node, and returns its output.
fn output_of(mesh: &Mesh, arguments: &[&str]) -> String {
    mesh.client(0).output_of(arguments).unwrap()
}

fn on_terminal(mesh: &Mesh, words: &str) -> String {
    let command = format!("{} {words} --node {}", binary().display(), mesh.client(0).url(""));
    // With a terminal for its errors, a slow query would also show a preview.
    let command = format!("{command} 2>\"$ERRORS\"; cat \"$ERRORS\"");
    let mut script = Command::new("script");
    script.args(["--quiet", "--command", &command, "/dev/null"]).env("ERRORS", mesh.directory().join("errors"));
    String::from_utf8(script.output().unwrap().stdout).unwrap()
}

const QUESTION: &str = "Where is my xylophone?";
const JSON: (&str, &str) = ("content-type", "application/json");
/// The instrumentation needs `httpx`, which the client no longer brings, and fails with later versions of its utilities.
const OPENAI: &[&str] = &[
    "httpx==0.29.0",
    "openai==3.79.0",
    "opentelemetry-exporter-otlp-proto-http==1.46.2",
    "opentelemetry-instrumentation-openai-v2==2.4b0",
    "opentelemetry-sdk==1.46.2",
    "opentelemetry-util-genai==0.4b0",
];
