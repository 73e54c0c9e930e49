//! Members that accept forwarders, forwarders, and a proxy between them.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, thread};

use serde_json::Value;

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Node, NodePlan, Record, count, eventually, find_all, free_address};

/// Starts members that need tokens, and that tell forwarders their addresses.
pub(crate) fn members(count: usize) -> Mesh {
    Mesh::start_changed(count, &[], |_, plan| *plan = accepting(plan.clone()))
}

/// Makes the plan of a member accept forwarders, which report every second.
pub(crate) fn accepting(plan: NodePlan) -> NodePlan {
    let url = url_of(&plan);
    let plan = plan.set("LOGMESH_HTTP_AUTH", "tokens").set("LOGMESH_FORWARD_ADVERTISE", &url);
    plan.set("LOGMESH_FORWARD_REPORT_INTERVAL", "1s")
}

/// Returns the address of a node's HTTP API.
pub(crate) fn url_of(plan: &NodePlan) -> String {
    format!("{}://{}", if plan.tls.is_some() { "https" } else { "http" }, plan.http)
}

/// Creates an enrolment key on the first member. `terms` are its `KeyTerms`.
pub(crate) fn create_key(mesh: &Mesh, terms: &Value) -> String {
    let reply = mesh.client(0).post("/logmesh/v1/enrolment", &[], terms.to_string().as_bytes()).expect("it answers");
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.json()["key"].as_str().expect("the answer has the key").to_owned()
}

/// Returns the plan of a forwarder that enrols at the first member. Writes `key` into the file `NAME.key`.
pub(crate) fn forwarder_plan(mesh: &Mesh, name: &str, key: &str) -> NodePlan {
    let file = mesh.directory().join(format!("{name}.key"));
    fs::write(&file, key).expect("the key can be written");
    let plan = NodePlan::new(mesh.directory(), name).set("LOGMESH_FORWARD_TO", &url_of(&mesh.nodes[0].plan));
    plan.set("LOGMESH_FORWARD_KEY_FILE", &file.to_string_lossy())
}

/// Makes a node collect one file, and nothing else.
pub(crate) fn collecting(mut plan: NodePlan, file: &Path) -> NodePlan {
    plan.arguments.push("--collect".to_owned());
    plan.set("LOGMESH_COLLECT_PATHS", &file.to_string_lossy()).set("LOGMESH_COLLECT_SOURCES", "none")
}

/// Starts a forwarder, and waits until a member has answered its first report.
pub(crate) fn start_forwarder(plan: NodePlan) -> Node {
    let mut node = plan.start();
    node.wait_ready();
    wait_delivery(&node, "it has enrolled", |delivery| delivery["member"].is_string());
    node
}

/// Waits until the field `forwarding` of a forwarder's status fulfils a condition, and returns it.
pub(super) fn wait_delivery(forwarder: &Node, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    eventually(LONG_TIMEOUT, &format!("{}: {what}", forwarder.plan.name), || {
        Some(forwarder.client().try_json("/logmesh/v1/status")?["forwarding"].take()).filter(&holds)
    })
}

/// Waits until members have confirmed all batches that the forwarder knows of.
pub(super) fn wait_confirmed(forwarder: &Node) -> Value {
    wait_delivery(forwarder, "all is confirmed", |delivery| {
        delivery["unconfirmed_batches"] == 0 && delivery["is_outdated"] != true
    })
}

/// Waits until a forwarder reports a problem that contains `text`.
pub(crate) fn wait_problem(forwarder: &Node, text: &str) -> Value {
    wait_delivery(forwarder, text, |delivery| delivery["problems"].to_string().contains(text))
}

/// Waits until a member has `records`. Fails unless it shows and counts each of them once, and no others.
pub(crate) fn assert_arrive_once(member: &Client, selector: &str, records: &[Record]) {
    let what = format!("{} records of {selector} arrive", records.len());
    eventually(LONG_TIMEOUT, &what, || (count(member, selector) >= records.len() as u64).then_some(()));
    let (found, lines) = (find_all(member, selector), || records.iter().map(|record| record.line.as_str()));
    found.assert_has(lines());
    found.assert_nothing_else(lines());
    assert_eq!(count(member, selector), records.len() as u64, "{selector}");
}

/// A proxy for plain HTTP that passes every request on, but closes the connection instead of some answers.
pub(super) struct LossyProxy {
    pub(super) url: String,
    answers: Arc<Answers>,
}

#[derive(Default)]
struct Answers {
    /// The proxy drops every nth answer. Zero means that it drops none.
    one_in: AtomicU64,
    seen: AtomicU64,
    lost: AtomicU64,
}

impl LossyProxy {
    /// Starts a proxy that loses one in `one_in` answers of `member`. It runs until the test process ends.
    pub(super) fn start(member: SocketAddr, one_in: u64) -> Self {
        let address = free_address();
        let listener = TcpListener::bind(address).expect("the port is free");
        let answers = Arc::new(Answers { one_in: one_in.into(), ..Answers::default() });
        let shared = answers.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let answers = shared.clone();
                thread::spawn(move || {
                    _ = answers.pass(&client, member);
                    client.shutdown(Shutdown::Both)
                });
            }
        });
        Self { url: format!("http://{address}"), answers }
    }

    /// Changes how many answers are lost.
    pub(super) fn lose_one_in(&self, count: u64) {
        self.answers.one_in.store(count, Ordering::Relaxed);
    }

    /// Returns the number of lost answers.
    pub(super) fn lost(&self) -> u64 {
        self.answers.lost.load(Ordering::Relaxed)
    }
}

impl Answers {
    fn pass(&self, mut client: &TcpStream, member: SocketAddr) -> io::Result<()> {
        let mut member = TcpStream::connect(member)?;
        let (mut from, mut to) = (client.try_clone()?, member.try_clone()?);
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        let mut buffer = [0; 16 << 10];
        loop {
            let length = member.read(&mut buffer)?;
            if length == 0 || (buffer.starts_with(b"HTTP/1.1") && self.loses_next()) {
                return Ok(());
            }
            client.write_all(&buffer[..length])?;
        }
    }

    fn loses_next(&self) -> bool {
        let number = self.seen.fetch_add(1, Ordering::Relaxed);
        let is_lost = number.checked_rem(self.one_in.load(Ordering::Relaxed)) == Some(0);
        self.lost.fetch_add(is_lost.into(), Ordering::Relaxed);
        is_lost
    }
}
