//! Debian's Prometheus and Alertmanager, each on loopback with a temporary directory.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use super::{Client, LONG_TIMEOUT, eventually, free_address, skip};

/// A Prometheus that accepts remote writes. Dropping this value kills it.
pub struct Prometheus(Server);

/// An Alertmanager without a cluster. Dropping this value kills it.
pub struct Alertmanager(Server);

/// The labels of a series, and its samples with their times in milliseconds.
pub type Series = (BTreeMap<String, String>, Vec<(i64, f64)>);

impl Prometheus {
    /// Starts a Prometheus that scrapes nothing. Returns `None` if the test must be skipped.
    pub fn start() -> Option<Self> {
        Self::start_with("{}")
    }

    /// Starts a Prometheus with this configuration in YAML.
    pub fn start_with(configuration: &str) -> Option<Self> {
        let arguments = &["--storage.tsdb.path=data", "--web.enable-remote-write-receiver"];
        Server::start("prometheus", arguments, configuration).map(Self)
    }

    /// Returns a client for its API.
    pub fn client(&self) -> Client {
        Client::new(self.0.address)
    }

    /// Returns the address for remote writes.
    pub fn write_url(&self) -> String {
        self.client().url("/api/v1/write")
    }

    /// Returns the result of an instant query.
    pub fn query(&self, query: &str) -> Vec<Value> {
        let reply = self.client().get_with("/api/v1/query", &[("query", query)]).expect("Prometheus answers");
        let result = reply.json()["data"]["result"].as_array().cloned();
        result.unwrap_or_else(|| panic!("{query}: {}", reply.text()))
    }

    /// Returns the stored samples of the last day, without stale markers.
    pub fn samples(&self, selector: &str) -> Vec<Series> {
        let sample = |pair: &Value| {
            let value = pair[1].as_str().and_then(|text| text.parse().ok()).expect("a sample has a value");
            ((pair[0].as_f64().expect("a sample has a time") * 1e3).round() as i64, value)
        };
        let series = |series: &Value| {
            let labels = serde_json::from_value(series["metric"].clone()).expect("labels are text");
            (labels, series["values"].as_array().expect("a range has samples").iter().map(sample).collect())
        };
        self.query(&format!("{selector}[1d]")).iter().map(series).collect()
    }

    /// Kills the process, and keeps its data.
    pub fn stop(&mut self) {
        self.0.stop();
    }

    /// Starts the process again at the same address.
    pub fn restart(&mut self) {
        self.0.run();
    }
}

impl Alertmanager {
    /// Starts an Alertmanager that notifies no receiver. Returns `None` if the test must be skipped.
    pub fn start() -> Option<Self> {
        Self::start_with("{route: {receiver: none}, receivers: [{name: none}]}")
    }

    /// Starts an Alertmanager that passes each change of each alert on to a webhook within a second.
    pub fn forwarding_to(webhook: &str) -> Option<Self> {
        let route = "{receiver: hook, group_by: ['...'], group_wait: 0s, group_interval: 1s}";
        let receiver = format!("{{name: hook, webhook_configs: [{{url: '{webhook}', send_resolved: true}}]}}");
        Self::start_with(&format!("{{route: {route}, receivers: [{receiver}]}}"))
    }

    /// Starts an Alertmanager with this configuration in YAML.
    pub fn start_with(configuration: &str) -> Option<Self> {
        let arguments = &["--storage.path=data", "--cluster.listen-address="];
        Server::start("prometheus-alertmanager", arguments, configuration).map(Self)
    }

    /// Returns its address, without a path.
    pub fn url(&self) -> String {
        Client::new(self.0.address).url("")
    }

    /// Returns the alerts that fire, as its API lists them.
    pub fn alerts(&self) -> Vec<Value> {
        Client::new(self.0.address).json("/api/v2/alerts").as_array().expect("alerts are a list").clone()
    }
}

/// Returns the command `promtool`, or `None` if the test must be skipped.
pub fn promtool() -> Option<Command> {
    is_installed("promtool").then(|| Command::new("promtool"))
}

struct Server {
    program: &'static str,
    arguments: &'static [&'static str],
    address: SocketAddr,
    child: Option<Child>,
    directory: TempDir,
}

impl Server {
    fn start(program: &'static str, arguments: &'static [&'static str], configuration: &str) -> Option<Self> {
        if !is_installed(program) {
            return None;
        }
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        fs::write(directory.path().join("config.yml"), configuration).expect("the configuration can be written");
        let mut server = Self { program, arguments, address: free_address(), child: None, directory };
        server.run();
        Some(server)
    }

    fn run(&mut self) {
        self.stop();
        let path = self.directory.path().join("log");
        let log = || OpenOptions::new().create(true).append(true).open(&path).expect("the log can be written");
        let mut command = Command::new(self.program);
        command.args(["--config.file=config.yml", &format!("--web.listen-address={}", self.address)]);
        command.args(self.arguments).current_dir(self.directory.path());
        command.stdin(Stdio::null()).stdout(log()).stderr(log());
        let child = self.child.insert(command.spawn().expect("an installed program starts"));
        let (client, program) = (Client::new(self.address), self.program);
        eventually(LONG_TIMEOUT, &format!("{program} is ready"), || {
            let has_exited = child.try_wait().expect("a child can be waited for").is_some();
            assert!(!has_exited, "{program} has exited:\n{}", fs::read_to_string(&path).unwrap_or_default());
            client.get("/-/ready").ok().filter(|reply| reply.status == 200).map(drop)
        });
    }

    fn stop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

fn is_installed(program: &str) -> bool {
    let is_there = Command::new(program).arg("--version").output().is_ok();
    if !is_there {
        skip(&format!("{program} is not installed"));
    }
    is_there
}
