//! The reference of metrics, from `/metrics` of a node in which every metric has a value.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::UdpSocket;
use std::path::Path;

use regex::Regex;

use super::assert_current;
use crate::harness::{Client, Mesh, Node, SHORT_TIMEOUT, Weight, eventually, free_address};

#[test]
fn the_reference_of_metrics_is_current() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let always = scrape(&mesh.client(0));
    let node = start_busy_node(&mesh);
    let all = eventually(SHORT_TIMEOUT, "values of collection, replication and the socket", || {
        let all = scrape(&node.client());
        AWAITED.iter().all(|name| all.get(*name).is_some_and(|metric| !metric.labels.is_empty())).then_some(all)
    });
    let absent: Vec<_> = names_in_source().into_iter().filter(|name| !is_served(name, &all)).collect();
    assert!(absent.is_empty(), "the node serves none of {absent:?}; add their conditions to start_busy_node");
    let table = |is_always: bool| -> String {
        let metrics = all.iter().filter(|(name, _)| always.contains_key(*name) == is_always);
        TABLE_HEAD.to_owned() + &metrics.map(|(name, metric)| metric.row(name)).collect::<String>()
    };
    assert_current("metrics.md", &format!("{HEAD}{}{CONDITIONAL}{}", table(true), table(false)));
}

struct Metric {
    help: String,
    kind: String,
    labels: BTreeSet<String>,
}

impl Metric {
    fn row(&self, name: &str) -> String {
        let suffix = if self.kind == "counter" { "_total" } else { "" };
        let labels: Vec<_> = self.labels.iter().map(|label| format!("`{label}`")).collect();
        format!("| `{name}{suffix}` | {} | {} | {} |\n", self.kind, labels.join(", "), self.help)
    }
}

/// Starts a second node, and causes the conditions under which further metrics appear.
fn start_busy_node(mesh: &Mesh) -> Node {
    let (socket, log) = (free_address(), mesh.directory().join("collected.txt"));
    fs::write(&log, "collected\n").expect("the file can be written");
    let mut node = mesh
        .plan("b")
        .set("LOGMESH_LISTEN_ENDPOINTS", &format!("gelf+udp://{socket}"))
        .set("LOGMESH_COLLECT_ENABLED", "true")
        .set("LOGMESH_COLLECT_SOURCES", "none")
        .set("LOGMESH_COLLECT_PATHS", &log.to_string_lossy())
        .start();
    node.wait_ready();
    UdpSocket::bind("127.0.0.1:0")
        .and_then(|sender| sender.send_to(BROKEN_GELF_CHUNK, socket))
        .expect("loopback works");
    let post = |target: &str, body: &str| {
        node.client().post(&format!("/logmesh/v1/{target}"), &[], body.as_bytes()).expect("an answer")
    };
    for (target, body) in [
        ("rules?name=noise&action=drop&regex=noise", ""),
        ("lines?app=a", r#"{"time":"25 dic 2026 10:00:00"}"#),
        ("limits?name=label_values_max&value=1", ""),
        ("limits?name=line_bytes_max&value=16B", ""),
        ("alerts/receivers", &format!(r#"{{"name":"a","kind":"remote_write","url":"{}"}}"#, free_address())),
        ("lines?app=a&id=1", "noise\nfirst value"),
        ("lines?app=a&id=2", "second value"),
    ] {
        let reply = post(target, body);
        assert!((200..300).contains(&reply.status), "{target}: {}", reply.text());
    }
    assert_eq!(post("lines?app=a&id=1", "longer than the limit").status, 400);
    node
}

/// Returns the metrics of a node by the name of their family.
fn scrape(client: &Client) -> BTreeMap<String, Metric> {
    let text = client.get("/metrics").expect("an answer").text();
    let label = Regex::new(r#"[{,](\w+)=""#).expect("the pattern is valid");
    let mut metrics = BTreeMap::new();
    for family in text.split("# HELP ").skip(1) {
        let mut lines = family.lines();
        let (name, help) = lines.next().and_then(|line| line.split_once(' ')).expect("a family has a help text");
        let kind = lines.next().and_then(|line| line.rsplit(' ').next()).expect("a family has a type");
        let labels = lines.flat_map(|sample| label.captures_iter(sample)).map(|groups| groups[1].to_owned());
        let labels = labels.filter(|label| label != BUCKET_LABEL).collect();
        let help = help.trim_end_matches('.').to_owned();
        metrics.insert(name.to_owned(), Metric { help, kind: kind.to_owned(), labels });
    }
    metrics
}

/// Returns the names of metrics and labels in the source: the texts that begin a call or a tuple. A node omits a metric
/// that has no value, so only the source shows that one is missing.
fn names_in_source() -> BTreeSet<String> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/mesh/runtime/src");
    let modules = fs::read_dir(source.join("metrics")).expect("the directory exists");
    let files =
        modules.map(|entry| entry.expect("a directory can be listed").path()).chain([source.join("metrics.rs")]);
    let name = Regex::new(r#"\(\s*"([a-z_]+)","#).expect("the pattern is valid");
    let mut names = BTreeSet::new();
    for file in files.filter(|file| file.is_file()) {
        let text = fs::read_to_string(file).expect("the source can be read");
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        names.extend(name.captures_iter(code).map(|groups| groups[1].to_owned()));
    }
    assert!(names.len() > 50, "only {} names were found", names.len());
    names
}

/// Returns whether `name` is a label, or a metric without its prefix.
fn is_served(name: &str, metrics: &BTreeMap<String, Metric>) -> bool {
    metrics.iter().any(|(family, metric)| family.ends_with(&format!("_{name}")) || metric.labels.contains(name))
}

/// The metrics whose conditions occur some time after [`start_busy_node`] has returned.
const AWAITED: [&str; 3] = ["logmesh_collect_files", "logmesh_frames_bytes", "logmesh_listener_dropped"];
/// The first bytes of a chunk, without its header.
const BROKEN_GELF_CHUNK: &[u8] = b"\x1e\x0f";
const BUCKET_LABEL: &str = "le";
const HEAD: &str = "# Metrics

`GET /metrics` returns these metrics in the OpenMetrics format. Each node reports its own, so scrape all nodes.
[Prometheus and Grafana](../guides/watching.md#prometheus-and-grafana) has alerts and a dashboard. A histogram has the series `_bucket`, `_sum` and
`_count`. `tests/e2e/interface/references/metrics.rs` generates this page from running nodes.

## Always present

";
const CONDITIONAL: &str = "
## Present with their first value

A node omits these metrics until it has something to count. Those of collection need `collect.enabled`.

";
const TABLE_HEAD: &str = "| metric | type | labels | meaning |\n|---|---|---|---|\n";
