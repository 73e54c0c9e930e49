//! Measures one real forwarder: idle, with a large file, and against a single node and rsyslog with the same file.

use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use super::*;
use crate::harness::{Node, NodePlan, Weight, binary, count, cpu_seconds_of, installed, size_from_env};

#[test]
#[ignore = "a benchmark of five minutes, for a quiet machine; run it with make bench-forwarders"]
fn a_forwarder_costs_less_than_a_node() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start_secure(|_| ());
    let (admin, directory) = (mesh.client(0), mesh.directory());
    let (key, file) =
        (admin.post(KEYS_PATH, &[], br#"{"host_rate_bytes":1000000000}"#).unwrap().json(), directory.join("large"));
    let size = size_from_env("LOGMESH_BENCH_BYTES", 300_000_000).to_string();
    let mut generate = Command::new(binary());
    assert!(
        generate
            .args(["generate", "--size", &size])
            .stdout(fs::File::create(&file).unwrap())
            .status()
            .unwrap()
            .success()
    );
    let text = fs::read(&file).unwrap();
    let (lines, gigabytes) = (text.iter().filter(|byte| **byte == b'\n').count() as f64, text.len() as f64 / 1e9);

    let wire = Wire::open(Some(mesh.nodes[0].plan.http));
    fs::write(directory.join("key"), key["key"].as_str().unwrap()).unwrap();
    let plan = collecting(directory, "forwarder").set("LOGMESH_FORWARD_TO", &format!("https://{}", wire.address));
    let plan = plan.set("LOGMESH_FORWARD_KEY_FILE", directory.join("key").to_str().unwrap());
    let mut forwarder = plan.set("LOGMESH_FORWARD_DISCOVER", "false").start();
    forwarder.wait_ready();
    sleep(SETTLING);
    let (before, sent) = (forwarder.cpu_seconds(), wire.bytes());
    sleep(IDLE);
    let (idle_cpu, memory) =
        ((forwarder.cpu_seconds() - before) / IDLE.as_secs_f64(), forwarder.memory("VmRSS") as f64 / 1e6);
    println!(
        "idle: {:.2} % of a core, {memory:.0} MB, {} bytes a second",
        idle_cpu * 100.0,
        (wire.bytes() - sent) / IDLE.as_secs()
    );
    let delays = delays(&admin, &directory.join("forwarder-small.txt"));
    println!(
        "a line is found after {:.2} s, and at most after {:.2} s",
        delays[delays.len() / 2],
        delays[delays.len() - 1]
    );

    let sent = wire.bytes();
    let forwarding = cpu_for(&forwarder, &file, || admin.metric("logmesh_records_total") >= Some(lines));
    println!("| for each GB | CPU seconds | MB on the wire |\n|---|--:|--:|");
    println!("| forwarder | {:.1} | {:.0} |", forwarding / gigabytes, (wire.bytes() - sent) as f64 / 1e6 / gigabytes);
    forwarder.kill9();
    let mut single = collecting(directory, "single").start();
    single.wait_ready();
    let storing = cpu_for(&single, &file, || single.client().metric("logmesh_records_total") >= Some(lines));
    println!("| single node | {:.1} | |", storing / gigabytes);
    for (name, queue) in [("a disk queue", "Disk"), ("a queue in memory", "LinkedList")] {
        let (cpu, bytes) = rsyslog(&directory.join(queue), &file, queue, lines as u64);
        println!("| rsyslog with {name} | {:.1} | {:.0} |", cpu / gigabytes, bytes as f64 / 1e6 / gigabytes);
    }
    assert!(idle_cpu <= 0.003 && memory <= 50.0, "an idle forwarder costs too much");
    assert!(delays[delays.len() - 1] <= 2.0 && forwarding <= storing, "a forwarder is too slow");
}

/// Returns a node that collects the files whose names begin with its own.
fn collecting(directory: &Path, name: &str) -> NodePlan {
    let plan =
        NodePlan::new(directory, name).set("LOGMESH_COLLECT_ENABLED", "true").set("LOGMESH_COLLECT_SOURCES", "none");
    plan.set("LOGMESH_COLLECT_PATHS", &format!("{}/{name}-*.txt", directory.display()))
}

/// Returns the sorted seconds from writing a line until a member finds it. The first line creates the file, and does not count.
fn delays(member: &Client, file: &Path) -> Vec<f64> {
    let mut file = OpenOptions::new().create(true).append(true).open(file).unwrap();
    let delay = |lines| {
        sleep(Duration::from_secs(1).mul_f64(rand::random()));
        let began = Instant::now();
        file.write_all(format!("line {lines}\n").as_bytes()).unwrap();
        eventually(SHORT_TIMEOUT, "the line arrives", || {
            (count(member, r#"{host="forwarder"}"#) == lines).then_some(())
        });
        began.elapsed().as_secs_f64()
    };
    let mut delays = Vec::from_iter((1..=21).map(delay)).split_off(1);
    delays.sort_by(f64::total_cmp);
    delays
}

/// Returns the CPU seconds that a node takes for a file, including the work that follows.
fn cpu_for(node: &Node, file: &Path, is_done: impl Fn() -> bool) -> f64 {
    let before = node.cpu_seconds();
    fs::hard_link(file, file.with_file_name(format!("{}-large.txt", node.plan.name))).unwrap();
    wait(is_done);
    sleep(SETTLING);
    node.cpu_seconds() - before
}

/// Returns the CPU seconds and the bytes with which rsyslog sends a file over TCP, without TLS, fsync and acknowledgements.
fn rsyslog(directory: &Path, file: &Path, queue: &str, lines: u64) -> (f64, u64) {
    let (root, wire, conf) = (installed::rsyslog(), Wire::open(None), directory.join("conf"));
    let text = format!(
        r#"global(workDirectory={directory:?} maxMessageSize="64k") module(load="imfile") input(type="imfile" file={file:?} tag="app")
        action(type="omfwd" target="127.0.0.1" port="{}" protocol="tcp" queue.type="{queue}" queue.filename="queue")"#,
        wire.address.port()
    );
    fs::create_dir(directory).and_then(|()| fs::write(&conf, text)).unwrap();
    let libraries = root.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    let mut command = Command::new(root.join("usr/sbin/rsyslogd"));
    command
        .args(["-n", "-iNONE", "-f"])
        .arg(conf)
        .arg("-M")
        .arg(libraries.join("rsyslog"))
        .env("LD_LIBRARY_PATH", libraries);
    let mut child = command.stdin(Stdio::null()).spawn().unwrap();
    wait(|| wire.counts[1].load(Ordering::Relaxed) >= lines);
    let cpu = cpu_seconds_of(child.id());
    child.kill().and_then(|()| child.wait()).unwrap();
    (cpu, wire.bytes())
}

fn wait(is_done: impl Fn() -> bool) {
    eventually(Duration::from_mins(10), "all lines arrive", || {
        sleep(Duration::from_millis(500));
        is_done().then_some(())
    });
}

/// A port that counts the bytes and the line feeds in both directions. It passes connections on to an address, or discards them.
struct Wire {
    address: SocketAddr,
    counts: Arc<[AtomicU64; 2]>,
}

impl Wire {
    fn open(target: Option<SocketAddr>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let wire = Self { address: listener.local_addr().unwrap(), counts: Arc::default() };
        let counts = wire.counts.clone();
        let pump = move |mut from: TcpStream, to: Option<TcpStream>| {
            let (counts, mut buffer) = (counts.clone(), vec![0; 64 << 10]);
            spawn(move || {
                while let Ok(length @ 1..) = from.read(&mut buffer) {
                    counts[0].fetch_add(length as u64, Ordering::Relaxed);
                    counts[1].fetch_add(
                        buffer[..length].iter().filter(|byte| **byte == b'\n').count() as u64,
                        Ordering::Relaxed,
                    );
                    to.iter().for_each(|mut to| _ = to.write_all(&buffer[..length]));
                }
                to.iter().for_each(|to| _ = to.shutdown(Shutdown::Both));
            });
        };
        spawn(move || {
            for client in listener.incoming().flatten() {
                let server = target.map(|target| TcpStream::connect(target).unwrap());
                server.iter().chain([&client]).for_each(|socket| socket.set_nodelay(true).unwrap());
                server.iter().for_each(|server| pump(server.try_clone().unwrap(), client.try_clone().ok()));
                pump(client, server);
            }
        });
        wire
    }

    fn bytes(&self) -> u64 {
        self.counts[0].load(Ordering::Relaxed)
    }
}

const SETTLING: Duration = Duration::from_secs(15);
const IDLE: Duration = Duration::from_secs(60);
