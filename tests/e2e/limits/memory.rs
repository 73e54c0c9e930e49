//! One budget of memory: a small request gets its answer or a short refusal, whatever it would expand to.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::harness::{Client, Mesh, Node, Protocol, Record, Reply, Weight, now_nanos, run_logmesh};

#[test]
fn limits_follow_the_budget_unless_they_are_set() {
    let _turn = Weight::Light.turn();
    let file = tempfile::NamedTempFile::new().unwrap();
    for (settings, expected) in [
        ("node.memory = '2GiB'", ["512MiB", "128MiB"]),
        ("node.memory = '1GB'", ["192MiB", "32MiB"]),
        ("node.memory = '1GB'\nquery.memory_max = '512MiB'", ["512MiB", "32MiB"]),
    ] {
        fs::write(&file, settings).unwrap();
        let (_, printed, told) = run_logmesh(&["config", "--json", "--config", file.path().to_str().unwrap()]);
        let all: Value = serde_json::from_str(&printed).expect(&told);
        assert_eq!(["query.memory_max", "query.cache_max"].map(|key| all[key]["value"].clone()), expected);
    }
}

#[test]
fn labels_that_dwarf_their_lines_are_refused() {
    let _turn = Weight::Light.turn();
    let node = &Mesh::start(1, BUDGET).nodes[0];
    push_lines(node, (0..4800).map(|number| format!("id={number:09}")));
    let lines = |filter: &str| format!("{APP} | logfmt {filter} | label_format long=`{{{{ repeat 100000 .id }}}}`");
    let groups = |filter| format!("sum by (long) (count_over_time({} [1h]))", lines(filter));
    let repeated = format!(r#"label_replace({}, "more", "{}", "long", "(.*)")"#, groups("| id < 1"), "$1".repeat(1000));
    for query in [groups("| id < 480"), groups(""), format!("count({})", groups("")), repeated] {
        assert_refused(&cheaply(node, QUERY, &[("query", &query)]), "shorter labels");
    }
    let counted = cheaply(node, "/logmesh/v1/counts/values", &[("query", &lines("")), ("field", "long")]);
    assert!(counted.text().contains("shorter labels"));
    let question = [("prediction", &*lines("")), ("outcome", APP), ("id", "long"), ("score", "id"), ("label", "id")];
    assert_refused(&cheaply(node, "/logmesh/v1/quality", &question), "shorter labels");
    let few = cheaply(node, QUERY, &[("query", &format!("count({})", groups("| id < 5")))]);
    assert_eq!(few.json()["data"]["result"][0]["value"][1], "5");
}

#[test]
fn an_answer_is_charged_before_it_is_written() {
    let _turn = Weight::Light.turn();
    let node = &Mesh::start(1, BUDGET).nodes[0];
    push_lines(node, (0..100).map(|number| format!("id={number}")));
    // Each of a million points has 300 digits.
    let query = format!("sum by (id) (count_over_time({APP} | logfmt [1d])) * 1e300");
    let [start, end] = [0, 10_000].map(|seconds| (now_nanos() + seconds * 1_000_000_000).to_string());
    let reply = cheaply(node, RANGE, &[("query", &query), ("start", &start), ("end", &end), ("step", "1")]);
    assert_refused(&reply, "query.memory_max");
}

#[test]
fn large_lines_have_fields_but_name_no_group() {
    let _turn = Weight::Heavy.turn();
    let node = &Mesh::start(1, BUDGET).nodes[0];
    push_lines(node, (0..70).map(|id| format!(r#"{{"id":{id},"class":1,"prompt":"{id}{}"}}"#, "x".repeat(500_000))));
    let question =
        [("id", "id"), ("predicted", "class"), ("by", "prompt"), ("each_group", "true"), ("min", "accuracy=0.5")];
    let question = [&question[..], &[("prediction", APP), ("outcome", APP), ("label", "class")]].concat();
    assert_refused(&cheaply(node, "/logmesh/v1/quality", &question), "shorter values");

    let call =
        json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": { "name": "fields", "arguments": {} } });
    let headers = [JSON, ("accept", "application/json, text/event-stream")];
    // Without optimisation, reading these lines while they are sealed takes almost a second.
    let fields =
        within(node, 3.0, |client| client.post("/logmesh/v1/mcp", &headers, call.to_string().as_bytes()).unwrap())
            .text();
    assert!(fields.contains(r#"\"prompt\" \"string\" 13"#) && fields.contains("only the newest 13"), "{fields}");
    let completed = cheaply(node, "/logmesh/v1/complete", &[("query", &format!("{APP} | json | prom"))]).text();
    assert!(completed.contains("prompt"), "{completed}");
}

#[test]
fn large_results_take_turns_when_memory_is_short() {
    let _turn = Weight::Heavy.turn();
    let node = &Mesh::start(1, &[("LOGMESH_QUERY_MEMORY_MAX", "48MiB")]).nodes[0];
    push_lines(node, (0..9).map(|number| format!("{number}........")));
    let query = format!("{APP} | line_format `{{{{ repeat 100000 __line__ }}}}`");
    std::thread::scope(|scope| {
        for (client, query) in (0..16).map(|_| (node.client(), &query)) {
            scope.spawn(move || {
                let reply = client.get_with(RANGE, &[("query", query)]).unwrap();
                assert!(reply.status == 200 && reply.body.len() > 8_100_000, "{}", reply.text());
            });
        }
    });
    println!("peak: {} MiB", node.memory("VmHWM") >> 20);
    assert!(node.memory("VmHWM") < 256 << 20);
}

#[test]
fn a_dashboard_cannot_multiply_a_variable() {
    let _turn = Weight::Light.turn();
    let node = &Mesh::start(1, BUDGET).nodes[0];
    let save = |length: usize, uses: usize, panels: usize| {
        let panel = json!({ "query": format!("{APP} | keep {}", "$v".repeat(uses)) });
        let variables = [json!({ "name": "v", "values": ["x".repeat(length)] })];
        let body = json!({ "dashboard": { "name": "a", "variables": variables, "panels": vec![panel; panels] } });
        bounded(node, |client| client.post("/logmesh/v1/dashboard", &[JSON], body.to_string().as_bytes()).unwrap())
    };
    assert_refused(&save(24_000, 12_000, 1), "$v makes the queries too long");
    assert_refused(&save(24_000, 5, 100), "$v makes the queries too long");
    assert_refused(&save(96_000, 48_000, 1), "split it");
    assert_eq!(save(240_000, 120_000, 1).status, 413);
    assert_eq!(save(24_000, 5, 1).status, 200);
}

#[test]
fn a_search_does_not_compile_the_selectors_of_other_saved_fields() {
    let _turn = Weight::Heavy.turn();
    let node = &Mesh::start(1, BUDGET).nodes[0];
    let save = |number: usize, selector: &str| {
        let (name, expression) = (format!("f{number}"), format!("(?P<f{number}>a)"));
        let pairs = [("name", &*name), ("selector", selector), ("expression", &expression)];
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        node.client()
            .post("/logmesh/v1/field", &[("content-type", "application/x-www-form-urlencoded")], form.as_bytes())
            .unwrap()
    };
    let before = node.cpu_seconds();
    (0..20).for_each(|number| assert_eq!(save(number, &heavy_selector(number..number + 1)).status, 200));
    let saved = node.cpu_seconds();
    assert_eq!(cheaply(node, "/logmesh/v1/words", &[("words", "timeout")]).status, 200);
    assert_eq!(cheaply(node, "/logmesh/v1/fields", &[]).json().as_array().unwrap().len(), 20);
    assert!(node.cpu_seconds() - saved < (saved - before) / 3.0);
    assert_refused(&save(20, &heavy_selector(0..50)), "must be simple");
}

#[test]
fn the_threads_that_serve_http_compile_no_query() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(2, BUDGET);
    push_lines(&mesh.nodes[1], ["a line".to_owned()].into_iter());
    let threads = Vec::from_iter(mesh.nodes.iter().map(serving_threads));
    let user_seconds = |task: &PathBuf| {
        fs::read_to_string(task.join("stat")).unwrap().split(' ').nth(13).unwrap().parse::<f64>().unwrap() / 100.0
    };
    let of_node = |at: usize| [threads[at].iter().map(user_seconds).sum(), mesh.nodes[at].cpu_seconds()];
    let seconds = || [0, 1].map(of_node);
    let before = seconds();
    assert_eq!(
        mesh.client(0).get_with("/logmesh/v1/search", &[("query", &heavy_selector(0..10))]).unwrap().status,
        200
    );
    for (before, after) in before.into_iter().zip(seconds()) {
        assert!(after[0] - before[0] < (after[1] - before[1]) / 2.0, "from {before:?} to {after:?}");
    }
}

#[test]
fn an_error_quotes_little_of_a_line() {
    let _turn = Weight::Light.turn();
    let node = &Mesh::start(1, BUDGET).nodes[0];
    // Each nested field repeats the name of its object.
    let fields = Value::from_iter((0..2000).map(|number| (format!("f{number}"), 1)));
    for length in [8000, 250_000] {
        push_lines(
            node,
            [json!({ "size": format!("long{length}"), "x".repeat(length): fields }).to_string()].into_iter(),
        );
        let query = format!("sum_over_time({APP} |= `long{length}` | json | unwrap size [1h])");
        assert_refused(&cheaply(node, QUERY, &[("query", &query)]), "Use a label filter");
    }
}

#[test]
fn many_values_are_listed() {
    let _turn = Weight::Heavy.turn();
    let node = &Mesh::start(1, BUDGET).nodes[0];
    (0..16).for_each(|part| push_pods(node, part * 10_000..(part + 1) * 10_000, 6));
    let reply = node.client().get_with(PODS, &[("strict", "true")]).unwrap();
    assert!(reply.status == 200 && reply.is_complete(), "{}", reply.text());
    assert_eq!(reply.json()["data"].as_array().unwrap().len(), 160_000);
}

#[test]
fn a_cut_list_is_incomplete_on_every_node() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[("LOGMESH_QUERY_MEMORY_MAX", "8MiB")]);
    push_pods(&mesh.nodes[0], 0..1600, 1000);
    for client in [mesh.client(0), mesh.client(1)] {
        for path in [PODS, "/api/prom/label/pod/values", "/loki/api/v1/series", "/loki/api/v1/detected_labels"] {
            let reply = client.get(path).unwrap();
            assert!(reply.status == 200 && !reply.is_complete() && reply.warnings().contains("is cut"), "{path}");
            assert_eq!(client.get_with(path, &[("strict", "true")]).unwrap().status, 503);
        }
        assert_eq!(client.json(PODS)["data"][0], "0".repeat(1000));
        assert!(client.get("/loki/api/v1/labels").unwrap().is_complete());
    }
}

/// Returns the threads that requests wake. Threads for blocking work have the same name, and can swap roles with them.
fn serving_threads(node: &Node) -> Vec<PathBuf> {
    let wakes = |task: &PathBuf| {
        let status = fs::read_to_string(task.join("status")).unwrap_or_default();
        status.lines().filter_map(|line| line.split_once("ctxt_switches:")?.1.trim().parse::<u64>().ok()).sum::<u64>()
    };
    let tasks = fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten().map(|task| task.path());
    let (mut tasks, client) = (BTreeMap::from_iter(tasks.map(|task| (task.clone(), wakes(&task)))), node.client());
    (0..300).for_each(|_| assert_eq!(client.get("/live").unwrap().status, 200));
    tasks.retain(|task, before| wakes(task) > *before + 30);
    assert!(!tasks.is_empty());
    tasks.into_keys().collect()
}

/// Sends a GET request within the bounds of [`bounded`].
#[track_caller]
fn cheaply(node: &Node, path: &str, params: &[(&str, &str)]) -> Reply {
    bounded(node, |client| client.get_with(path, params).unwrap())
}

/// Allows a request one second.
#[track_caller]
fn bounded(node: &Node, send: impl FnOnce(Client) -> Reply) -> Reply {
    within(node, 1.0, send)
}

/// Checks the CPU time of a request, and the peak memory of the node.
#[track_caller]
fn within(node: &Node, seconds_max: f64, send: impl FnOnce(Client) -> Reply) -> Reply {
    let (before, reply) = (node.cpu_seconds(), send(node.client()));
    let (seconds, mebibytes) = (node.cpu_seconds() - before, node.memory("VmHWM") >> 20);
    println!("{}: {seconds:.2} s, {mebibytes} MiB", std::panic::Location::caller());
    assert!(seconds < seconds_max && mebibytes < 320, "{seconds} s, {mebibytes} MiB");
    reply
}

#[track_caller]
fn assert_refused(reply: &Reply, advice: &str) {
    let text = reply.text();
    assert!(reply.status == 400 && text.len() <= 4096 && text.contains(advice), "{} {text:.500}", reply.status);
}

fn push_lines(node: &Node, lines: impl Iterator<Item = String>) {
    let records = Vec::from_iter(lines.zip(now_nanos() - 1_000_000..).map(|(line, at)| Record { at, line }));
    Protocol::LokiProtobuf.push_well(&node.client(), "a", &records);
}

fn push_pods(node: &Node, numbers: Range<usize>, length: usize) {
    let now = now_nanos();
    let stream = |number| format!(r#"{{"stream":{{"pod":"{number:0length$}"}},"values":[["{now}","a"]]}}"#);
    let body = format!(r#"{{"streams":[{}]}}"#, Vec::from_iter(numbers.map(stream)).join(","));
    assert_eq!(node.client().post("/loki/api/v1/push", &[JSON], body.as_bytes()).unwrap().status, 204);
}

/// Returns a selector whose expressions take about 400 KiB each when they are compiled.
fn heavy_selector(numbers: Range<usize>) -> String {
    format!("{{{}}}", Vec::from_iter(numbers.map(|number| format!(r"a=~`\pL{{25}}{number}`"))).join(","))
}

const BUDGET: &[(&str, &str)] = &[("LOGMESH_MEMORY", "1GB")];
const APP: &str = r#"{app="a"}"#;
const JSON: (&str, &str) = ("content-type", "application/json");
const QUERY: &str = "/loki/api/v1/query";
const RANGE: &str = "/loki/api/v1/query_range";
const PODS: &str = "/loki/api/v1/label/pod/values";
