//! Prints the table of `make bench BENCH=summary`: how fast nodes store and search the logs of `logmesh generate`.
//!
//! `LOGMESH_BENCH_BYTES` sets the size of each kind of log (default 1 GB), and `LOGMESH_BENCH_NODES` the number of nodes
//! (default 1).

use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::harness::{Mesh, Protocol, Record, count, now_nanos, run_logmesh, size_from_env};
use super::process::file_sizes;
use super::queries::{INSTANT, RANGE, SEARCH, median, timed, timed_first_line};
use super::{processes, push, sealed_bytes, wait_sealed};

/// A kind of log, and what to search for in it. Empty texts stand for things that it does not have.
struct Logs {
    kind: &'static str,
    rare: &'static str,
    common: &'static str,
    regex: &'static str,
    address: &'static str,
    /// The labels of one stream.
    stream: &'static str,
    parser: &'static str,
    /// A field with few different values, and one with a number.
    fields: (&'static str, &'static str),
}

/// The stored logs, and the cost of storing them.
pub(super) struct Stored {
    bytes: u64,
    cpu_seconds: f64,
    /// Size of the sealed records on each node.
    sealed_bytes: u64,
}

/// The names of the rows, and the values for one kind of log.
type Column = Vec<(&'static str, String)>;

/// Measures the kinds of logs whose name contains `wanted`, each on new nodes, and prints the table.
pub(super) fn print(wanted: &str) {
    let bytes = size_from_env("LOGMESH_BENCH_BYTES", 1_000_000_000);
    let nodes = size_from_env("LOGMESH_BENCH_NODES", 1);
    let kinds = LOGS.iter().filter(|logs| logs.kind.contains(wanted));
    let measured: Vec<_> = kinds.map(|logs| measure(logs, bytes, nodes)).collect();
    let columns: Vec<Column> = measured.into_iter().map(|column| column.join().expect("files can be listed")).collect();
    let cores = thread::available_parallelism().map_or(1, usize::from);
    println!("\nsize of each kind of log: {} MB, nodes: {nodes}, cores: {cores}\n", bytes / 1_000_000);
    for (row, (name, _)) in columns.iter().take(1).flatten().enumerate() {
        let cells: String = columns.iter().map(|column| format!("{:>11}", column[row].1)).collect();
        println!("{name:<40}{cells}");
    }
    println!("{EXPLANATION}");
}

/// Measures one column of the table. The returned thread completes it a minute after the last push.
fn measure(logs: &Logs, bytes: u64, nodes: u64) -> JoinHandle<Column> {
    eprintln!("measuring {} logs …", logs.kind);
    let mesh = Mesh::start(nodes as usize, SETTINGS);
    let end = now_nanos() / HOUR * HOUR;
    let Stored { bytes, cpu_seconds, sealed_bytes } = thread::scope(|scope| {
        scope.spawn(|| push_rare_lines(&mesh, end));
        store(&mesh, logs.kind, bytes, &end.to_string())
    });
    let (stored, memory) = (Instant::now(), mesh.nodes[0].memory("VmHWM"));
    let mut column = vec![("", logs.kind.to_owned())];
    let (start, end) = ((end - HOUR).to_string(), end.to_string());
    for (name, path, query) in searches(logs, &trace_id(&mesh)) {
        let time = |query: String| {
            let params = [("query", &*query), ("time", &end), ("start", &start), ("end", &end), ("step", "60")];
            let run = if path == SEARCH { timed_first_line } else { timed };
            median(|| run(&mesh, path, &params)).shown()
        };
        column.push((name, query.map(time).unwrap_or_default()));
    }
    thread::spawn(move || {
        thread::sleep(Duration::from_secs(60).saturating_sub(stored.elapsed()));
        let files = file_sizes(&mesh.nodes[0].plan.data);
        drop(mesh);
        column.extend([
            ("store, per core", format!("{:.0} MB/s", bytes as f64 / 1e6 / cpu_seconds)),
            ("peak memory while storing", megabytes(memory)),
            ("size of sealed records", megabytes(sealed_bytes)),
            ("data directory after a minute", megabytes(files.iter().sum())),
        ]);
        column
    })
}

/// Returns the name, route and query of each search. The query is `None` if the logs lack something that it needs.
fn searches(logs: &Logs, id: &str) -> Vec<(&'static str, &'static str, Option<String>)> {
    let Logs { rare, common, regex, address, stream, parser, fields: (field, number), .. } = logs;
    let find = |text: &str| (!text.is_empty()).then(|| format!("{ALL} |= `{text}`"));
    let count = |by: &str, stages: &str| format!("sum by ({by}) (count_over_time({ALL} {stages} [1h]))");
    let parsed = |query: String| (!parser.is_empty()).then_some(query);
    let quantile =
        format!("quantile_over_time(0.99, {ALL} | {parser} | unwrap {number} | __error__=`` [1h]) by ({field})");
    vec![
        ("find a word in 5 lines", RANGE, Some("{job=~`.+`} |= `quokka`".to_owned())),
        ("find a word in 1 of 200,000 lines", RANGE, find(rare)),
        ("find a trace id", RANGE, find(id)),
        ("find a part of an id", RANGE, find(id.get(3..14).unwrap_or_default())),
        ("first line with a part of a recent id", SEARCH, find(id.get(3..14).unwrap_or_default())),
        ("find an IP address", RANGE, find(address)),
        ("latest 100 lines of a stream", RANGE, Some(format!("{{host=`host-1`, {stream}}}"))),
        ("latest 100 lines with a common word", RANGE, find(common)),
        ("latest 100 lines by regular expression", RANGE, Some(format!("{ALL} |~ `{regex}`"))),
        ("latest 100 lines with status >= 500", RANGE, parsed(format!("{ALL} | {parser} | status >= 500"))),
        ("count a common word", INSTANT, Some(count("", &format!("|= `{common}`")))),
        ("count by regular expression", INSTANT, Some(count("", &format!("|~ `{regex}`")))),
        ("count by stream label", INSTANT, Some(count("host", ""))),
        ("count by level and minute", RANGE, Some(count("detected_level", "").replace("[1h]", "[1m]"))),
        ("count status >= 500", INSTANT, parsed(count("", &format!("| {parser} | status >= 500")))),
        ("count by field", INSTANT, parsed(count(field, &format!("| {parser}")))),
        ("count by two fields", INSTANT, parsed(count(&format!("{field}, status"), &format!("| {parser}")))),
        ("99 % quantile by field", INSTANT, parsed(quantile)),
    ]
}

/// Pushes five lines while the other logs arrive, so that they are sealed in different extents.
fn push_rare_lines(mesh: &Mesh, end: u64) {
    for nth in 0..5 {
        thread::sleep(Duration::from_secs(1));
        let record = Record { at: end - 30 * MINUTE + nth, line: "a quokka has entered the data centre".to_owned() };
        push(&mesh.client(0), Protocol::LokiProtobuf, "zoo", &[record]);
    }
}

/// Returns the trace id of a stored line, or an empty text if the lines have none.
fn trace_id(mesh: &Mesh) -> String {
    let reply = mesh.client(0).get_with(RANGE, &[("query", ALL), ("since", "3h")]).expect("the node answers").text();
    let mut words = reply.split(|letter: char| !letter.is_ascii_hexdigit());
    words
        .find(|word| [16, 32].contains(&word.len()) && word.contains(char::is_alphabetic))
        .unwrap_or_default()
        .to_owned()
}

pub(super) fn megabytes(bytes: u64) -> String {
    format!("{:.0} MB", bytes as f64 / 1e6)
}

/// Sends the logs of one hour to all nodes at the same time, and waits until they are sealed. Each node gets the logs of
/// other hosts. Panics if any are lost.
pub(super) fn store(mesh: &Mesh, kind: &str, bytes: u64, end: &str) -> Stored {
    let before = processes(mesh);
    let size = (bytes / mesh.nodes.len() as u64).to_string();
    let send = |at: usize| {
        let (url, seed) = (mesh.client(at).url(""), at.to_string());
        let what = ["generate", "--kind", kind, "--size", &size, "--seed", &seed, "--since", "1h", "--until", end];
        let (status, report, errors) = run_logmesh(&[&what[..], &["--to", &url, "--json"]].concat());
        assert!(status.success(), "{errors}");
        let report: serde_json::Value = serde_json::from_str(&report).expect("the results are JSON");
        ["lines", "bytes"].map(|name| report[name].as_u64().expect("a number"))
    };
    let sent: Vec<[u64; 2]> = thread::scope(|scope| {
        let clients: Vec<_> = (0..mesh.nodes.len()).map(|at| scope.spawn(move || send(at))).collect();
        clients.into_iter().map(|client| client.join().expect("the logs are accepted")).collect()
    });
    wait_sealed(mesh);
    let cpu_seconds = processes(mesh).cpu_seconds - before.cpu_seconds;
    let lines: u64 = sent.iter().map(|[lines, _]| lines).sum();
    assert_eq!(count(&mesh.client(0), ALL), lines, "records are missing");
    let sealed: u64 = (0..mesh.nodes.len()).map(|at| sealed_bytes(&mesh.client(at))).sum();
    let bytes = sent.iter().map(|[_, bytes]| bytes).sum();
    Stored { bytes, cpu_seconds, sealed_bytes: sealed / mesh.nodes.len() as u64 }
}

pub(super) const SETTINGS: &[(&str, &str)] = &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "2s"), ("LOGMESH_LOG", "warn")];
pub(super) const ALL: &str = r#"{job="generate"}"#;
pub(super) const MINUTE: u64 = 60_000_000_000;
pub(super) const HOUR: u64 = 60 * MINUTE;
const SERVICE: Logs = Logs {
    kind: "",
    rare: "failover",
    common: "cache",
    regex: "bytes=[0-9]+7 ",
    address: "",
    stream: "service_name=`account`, level=`info`",
    parser: "",
    fields: ("", ""),
};
const LOGS: [Logs; 6] = [
    Logs {
        kind: "access",
        rare: "Nikto",
        common: "Chrome",
        regex: "/products/[0-9]+7 ",
        address: "10.3.201.117",
        stream: "service_name=`nginx`",
        ..SERVICE
    },
    Logs { kind: "json", regex: r#"user_id":[0-9]+7,"#, parser: "json", fields: ("route", "duration_ms"), ..SERVICE },
    Logs { kind: "logfmt", parser: "logfmt", fields: ("method", "bytes"), ..SERVICE },
    Logs { kind: "java", regex: "in [0-9]+7 ms", ..SERVICE },
    Logs { kind: "kubernetes", address: "192.0.2.254", stream: "service_name=`account`", ..SERVICE },
    Logs {
        kind: "syslog",
        rare: "",
        common: "session",
        regex: "port [0-9]+7 ssh2",
        address: "192.0.2.254",
        stream: "service_name=`sshd`, level=`info`",
        ..SERVICE
    },
];
const EXPLANATION: &str = "
searches: median time until the answer
store: logs per second of CPU time of all nodes, until all copies are sealed
memory and sizes: those of one node";
