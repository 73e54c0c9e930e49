//! Starts and asks the systems that the benchmark compares.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use logmesh_tests::{Client, Mesh, NodePlan, SHORT_TIMEOUT, binary, cpu_seconds_of, eventually, free_address};

/// A binary to measure.
pub(crate) enum Program {
    Tested,
    Baseline(PathBuf),
    VictoriaLogs(PathBuf),
}

impl Program {
    /// Returns the programs that can run as this number of nodes.
    pub(crate) fn all(nodes: usize) -> Vec<Self> {
        let path = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        let peer = path("LOGMESH_BENCH_VICTORIALOGS").filter(|_| nodes == 1).map(Self::VictoriaLogs);
        [Some(Self::Tested), path("LOGMESH_BENCH_BASELINE").map(Self::Baseline), peer].into_iter().flatten().collect()
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Tested => "Logmesh",
            Self::Baseline(_) => "baseline",
            Self::VictoriaLogs(_) => "VictoriaLogs",
        }
    }

    /// Starts nodes without a cache of results. `change` can modify the plan of each.
    pub(crate) fn start(&self, nodes: usize, change: impl Fn(usize, &mut NodePlan)) -> System {
        let path = match self {
            Self::Tested => binary(),
            Self::Baseline(path) => path.clone(),
            Self::VictoriaLogs(path) => return System::VictoriaLogs(Peer::start(path)),
        };
        System::Logmesh(Mesh::start_changed(nodes, &SETTINGS, |at, plan| {
            plan.binary = Some(path.clone());
            plan.settings.extend(matches!(self, Self::Tested).then(|| (CACHE.to_owned(), "0".to_owned())));
            change(at, plan);
        }))
    }
}

/// Running processes. Dropping this value kills them.
pub(crate) enum System {
    Logmesh(Mesh),
    VictoriaLogs(Peer),
}

/// A question in LogQL and in LogsQL.
pub(crate) struct Question {
    pub(crate) name: &'static str,
    /// A metric query ends its range with `[RANGE]`.
    pub(crate) logql: &'static str,
    pub(crate) logsql: &'static str,
}

impl System {
    pub(crate) fn mesh(&self) -> &Mesh {
        let Self::Logmesh(mesh) = self else { panic!("only Logmesh runs as several nodes") };
        mesh
    }

    /// Returns the address of each node, and the route for Loki's pushes.
    pub(crate) fn targets(&self) -> (Vec<SocketAddr>, &'static str) {
        match self {
            Self::Logmesh(mesh) => (mesh.nodes.iter().map(|node| node.plan.http).collect(), "/loki/api/v1/push"),
            Self::VictoriaLogs(peer) => (vec![peer.address], "/insert/loki/api/v1/push?_msg_field=msg"),
        }
    }

    /// Returns the CPU time of all processes so far.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        match self {
            Self::Logmesh(mesh) => mesh.nodes.iter().map(|node| node.cpu_seconds()).sum(),
            Self::VictoriaLogs(peer) => cpu_seconds_of(peer.child.id()),
        }
    }

    /// Waits until queries see all acknowledged records.
    pub(crate) fn wait_searchable(&self) {
        if let Self::VictoriaLogs(peer) = self {
            Client::new(peer.address).get("/internal/force_flush").expect("VictoriaLogs answers");
        }
    }

    /// Waits until all records are in their final form on disk.
    pub(crate) fn wait_sealed(&self) {
        // VictoriaLogs writes the parts in its memory after five seconds.
        let Self::Logmesh(mesh) = self else { return std::thread::sleep(Duration::from_secs(6)) };
        for node in &mesh.nodes {
            eventually(SEAL_TIMEOUT, "all records are sealed", || {
                std::thread::sleep(Duration::from_millis(400));
                let segments = node.client().json("/logmesh/v1/status")["segments"].clone();
                (segments["batches"] == segments["sealed_batches"]).then_some(())
            });
        }
    }

    /// Asks the first node about the last `seconds`. Returns the milliseconds until the answer, and the sum of its numbers
    /// or the number of its lines.
    pub(crate) fn ask(&self, question: &Question, seconds: u64) -> (f64, u64) {
        let range = format!("{seconds}s");
        let (logql, logsql) = (question.logql.replace("RANGE", &range), format!("_time:{range} {}", question.logsql));
        let (path, query) = match self {
            Self::VictoriaLogs(_) => ("/select/logsql/query?".to_owned(), logsql),
            Self::Logmesh(_) if logql.starts_with('{') => (format!("/loki/api/v1/query_range?since={range}&"), logql),
            Self::Logmesh(_) => ("/loki/api/v1/query?".to_owned(), logql),
        };
        let query = String::from_iter(form_urlencoded::byte_serialize(query.as_bytes()));
        let (millis, body) = get(self.targets().0[0], &format!("{path}query={query}"));
        let number = |value: &Value| value.as_str().and_then(|text| text.parse::<u64>().ok());
        if let Self::VictoriaLogs(_) = self {
            let row = |row| serde_json::from_str::<Value>(row).ok().and_then(|row| number(&row["n"])).unwrap_or(1);
            return (millis, body.lines().map(row).sum());
        }
        let size = |one: &Value| number(&one["value"][1]).or(one["values"].as_array().map(|all| all.len() as u64));
        let answer: Value = serde_json::from_str(&body).expect("the answer is JSON");
        (millis, answer["data"]["result"].as_array().into_iter().flatten().filter_map(size).sum())
    }
}

/// Returns the milliseconds until the answer, and its body. The client of the harness would add several milliseconds.
fn get(address: SocketAddr, target: &str) -> (f64, String) {
    let (began, mut answer) = (Instant::now(), String::new());
    let mut stream = TcpStream::connect(address).expect("the system listens");
    stream.write_all(format!("GET {target} HTTP/1.0\r\nhost: {address}\r\n\r\n").as_bytes()).expect("the system reads");
    stream.read_to_string(&mut answer).expect("the system answers");
    let millis = began.elapsed().as_secs_f64() * 1e3;
    let (head, body) = answer.split_once("\r\n\r\n").expect("the answer has a head");
    assert!(head.contains(" 200 "), "{target}: {answer}");
    (millis, body.to_owned())
}

/// VictoriaLogs with its default settings. It answers pushes before an fsync.
pub(crate) struct Peer {
    child: Child,
    address: SocketAddr,
    _directory: TempDir,
}

impl Peer {
    fn start(binary: &Path) -> Self {
        let (directory, address) = (tempfile::tempdir().expect("a temporary directory can be created"), free_address());
        let flags = [format!("-storageDataPath={}", directory.path().display()), format!("-httpListenAddr={address}")];
        let child = Command::new(binary).args(flags).arg("-loggerLevel=ERROR").spawn().expect("VictoriaLogs starts");
        eventually(SHORT_TIMEOUT, "VictoriaLogs is ready", || Client::new(address).get("/health").ok());
        Self { child, address, _directory: directory }
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// The setting that limits the cache of results.
pub(crate) const CACHE: &str = "LOGMESH_QUERY_CACHE_MAX";
/// The default settings, except that the last records are sealed soon after they have been searched.
const SETTINGS: [(&str, &str); 3] =
    [("LOGMESH_REPLICATION_REPAIR_INTERVAL", "10s"), ("LOGMESH_STORE_SEAL_AFTER_QUIET", "5s"), ("LOGMESH_LOG", "warn")];
const SEAL_TIMEOUT: Duration = Duration::from_secs(600);
