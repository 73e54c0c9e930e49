//! A mesh of several nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use super::node::write_secret;
use super::{Certificate, Client, Namespaces, Node, NodePlan, SHORT_TIMEOUT, eventually};

/// A mesh in a temporary directory. Its nodes are called `a`, `b`, `c` and so on. When it is dropped, the test fails if
/// a node has panicked.
pub struct Mesh {
    pub nodes: Vec<Node>,
    pub secret_file: PathBuf,
    // The directory is dropped last, because the nodes write into it.
    directory: TempDir,
}

impl Mesh {
    /// Starts `count` nodes with these settings and those of [`QUICK`], and waits until each node sees all others.
    pub fn start(count: usize, settings: &[(&str, &str)]) -> Self {
        Self::start_changed(count, settings, |_, _| ())
    }

    /// Starts one node that requires TLS and tokens. `change` can modify its plan.
    pub fn start_secure(change: impl Fn(&mut NodePlan)) -> Self {
        Self::start_changed(1, &[("LOGMESH_HTTP_AUTH", "tokens")], |_, plan| {
            *plan = plan.clone().with_tls();
            change(plan);
        })
    }

    /// Returns the certificate of the first node.
    pub fn certificate(&self) -> &Certificate {
        self.nodes[0].plan.tls.as_ref().expect("the node uses TLS")
    }

    /// Creates a token for the default tenant. Commas separate the `rights`.
    pub fn token(&self, rights: &str) -> String {
        let path = format!("/logmesh/v1/tokens?right={}", rights.replace(',', "&right="));
        let created = self.client(0).post(&path, &[], b"").expect("the node answers").json();
        created["token"].as_str().expect("the node creates a token").to_owned()
    }

    /// Starts nodes with another binary.
    pub fn start_release(count: usize, binary: &Path, settings: &[(&str, &str)]) -> Self {
        Self::start_changed(count, settings, |_, plan| plan.binary = Some(binary.to_owned()))
    }

    /// Starts one node in each network namespace.
    pub fn start_in_namespaces(namespaces: &Namespaces, settings: &[(&str, &str)]) -> Self {
        Self::start_changed(namespaces.count(), settings, |at, plan| {
            plan.namespace = Some(namespaces.name(at));
            plan.arguments.push("--insecure".to_owned());
            plan.http.set_ip(namespaces.address(at));
            plan.mesh.set_ip(namespaces.address(at));
        })
    }

    /// Starts nodes. `change` can modify the plan of each.
    pub fn start_changed(count: usize, settings: &[(&str, &str)], change: impl Fn(usize, &mut NodePlan)) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let secret_file = write_secret(directory.path(), "secret");
        let mut plans: Vec<NodePlan> = (0..count).map(|at| NodePlan::new(directory.path(), &name(at))).collect();
        plans.iter_mut().enumerate().for_each(|(at, plan)| change(at, plan));
        let seeds: Vec<String> = plans.iter().map(|plan| plan.mesh.to_string()).collect();
        let start = |mut plan: NodePlan| {
            plan.seeds.clone_from(&seeds);
            plan.secret_file = Some(secret_file.clone());
            QUICK.iter().chain(settings).fold(plan, |plan, (name, value)| plan.set(name, value)).start()
        };
        let is_new = plans.iter().all(|plan| plan.binary.is_none() && !plan.data.exists());
        let nodes = plans.into_iter().map(start).collect();
        let mut mesh = Self { nodes, secret_file, directory };
        mesh.wait_met();
        if is_new {
            mesh.wait_risen();
        }
        mesh
    }

    /// Waits until all running nodes are at the newest level that they know.
    pub fn wait_risen(&self) {
        for at in self.running() {
            eventually(SHORT_TIMEOUT, &format!("{} is at the newest level", self.nodes[at].plan.name), || {
                self.client(at).try_json("/logmesh/v1/status")?["level"]["next"].is_null().then_some(())
            });
        }
    }

    /// Returns the directory that contains all files of this mesh.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns a client for node `at`.
    pub fn client(&self, at: usize) -> Client {
        self.nodes[at].client()
    }

    /// Returns a plan for an additional node, which is not started.
    pub fn plan(&self, name: &str) -> NodePlan {
        let mut plan = NodePlan::new(self.directory(), name);
        plan.seeds = self.nodes.iter().map(|node| node.plan.mesh.to_string()).collect();
        plan.secret_file = Some(self.secret_file.clone());
        QUICK.iter().fold(plan, |plan, (name, value)| plan.set(name, value))
    }

    /// Waits until all running nodes are ready and see each other as live.
    pub fn wait_met(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.pid_if_running().is_some()) {
            node.wait_ready();
        }
        let running = self.running();
        for at in &running {
            let what = format!("{} sees {} live members", self.nodes[*at].plan.name, running.len());
            eventually(SHORT_TIMEOUT, &what, || (self.live(*at) == running.len()).then_some(()));
        }
    }

    /// Waits until node `at` sees the member `name` in `state`.
    pub fn wait_member(&self, at: usize, name: &str, state: &str) {
        let what = format!("{} sees {name} {state}", self.nodes[at].plan.name);
        eventually(SHORT_TIMEOUT, &what, || {
            let members = self.client(at).try_json("/logmesh/v1/members")?;
            let members = members.as_array()?.clone();
            members.iter().any(|member| member["name"] == name && member["state"] == state).then_some(())
        });
    }

    /// Waits until all running holders of each segment have the same batches. Returns the time that this took.
    pub fn wait_converged(&self, deadline: Duration) -> Duration {
        let begun = Instant::now();
        let mut why = String::new();
        let what = "all holders have the same batches";
        let ask = || match self.difference() {
            None => Some(()),
            Some(difference) => {
                why = difference;
                (begun.elapsed() >= deadline).then(|| panic!("not within {deadline:?}: {what}: {why}"))
            }
        };
        eventually(deadline + SHORT_TIMEOUT, what, ask);
        begun.elapsed()
    }

    /// Returns the indexes of the running nodes.
    pub fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].pid_if_running().is_some()).collect()
    }

    /// Describes a difference between two nodes that should have the same data, if there is one.
    fn difference(&self) -> Option<String> {
        let mut held: BTreeMap<String, BTreeMap<String, Row>> = BTreeMap::new();
        let mut ids = BTreeSet::new();
        for at in self.running() {
            let client = self.client(at);
            let Some(status) = client.try_json("/logmesh/v1/status") else {
                return Some(format!("node {at} does not answer"));
            };
            let id = status["node"].as_str().expect("a node has an id").to_owned();
            let Some(rows) = client.try_json("/logmesh/v1/segments") else {
                return Some(format!("node {at} does not answer"));
            };
            for row in rows.as_array().expect("segments are a list") {
                let segment = row["segment"].as_str().expect("a segment has an id").to_owned();
                held.entry(segment).or_default().insert(id.clone(), Row::read(row));
            }
            ids.insert(id);
        }
        held.iter().find_map(|(segment, rows)| differ(rows, &ids).map(|why| format!("segment {segment}: {why}")))
    }

    fn live(&self, at: usize) -> usize {
        let Some(members) = self.client(at).try_json("/logmesh/v1/members") else { return 0 };
        let members = members.as_array().expect("members are a list");
        members.iter().filter(|member| member["state"] == "live" || member["self"] == true).count()
    }
}

impl Drop for Mesh {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.nodes.iter().for_each(Node::assert_no_panic);
        }
    }
}

/// What one node reports about a segment.
#[derive(Debug)]
struct Row {
    held: u64,
    head: u64,
    root: Option<String>,
    holders: BTreeSet<String>,
}

impl Row {
    fn read(json: &Value) -> Self {
        let holders = json["holders"].as_array().expect("holders are a list");
        Self {
            held: json["held_batches"].as_u64().expect("a number"),
            head: json["head_batches"].as_u64().unwrap_or(0),
            root: json["root"].as_str().map(str::to_owned),
            holders: holders.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        }
    }
}

fn differ(rows: &BTreeMap<String, Row>, running: &BTreeSet<String>) -> Option<String> {
    let most = rows.values().map(|row| row.held.max(row.head)).max().unwrap_or(0);
    let holders: BTreeSet<&String> =
        rows.values().flat_map(|row| &row.holders).filter(|id| running.contains(*id)).collect();
    let mut root: Option<&String> = None;
    for id in holders {
        let Some(row) = rows.get(id) else { return Some(format!("{id} does not have it")) };
        if row.held != most {
            return Some(format!("{id} holds {} of {most}", row.held));
        }
        let Some(other) = &row.root else { return Some(format!("{id} has no root")) };
        if root.is_some_and(|root| root != other) {
            return Some(format!("{id} has a different root"));
        }
        root = Some(other);
    }
    None
}

fn name(at: usize) -> String {
    char::from(b'a' + u8::try_from(at).expect("few nodes")).to_string()
}

/// Shortens the repair interval from 10 seconds, because tests wait for repair.
const QUICK: &[(&str, &str)] = &[("LOGMESH_REPLICATION_REPAIR_INTERVAL", "1s")];
