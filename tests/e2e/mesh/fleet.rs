//! Measures meshes of 10 and of 100 real nodes with default settings: the cost of an idle node, the time until a failure
//! shows, and the cost of a query.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::harness::{
    LONG_TIMEOUT, Node, NodePlan, Protocol, Weight, count, eventually, raise_file_limit, records, size_from_env,
    write_secret,
};

#[test]
#[ignore = "a benchmark of three minutes, for a quiet machine; run it with make bench-fleet"]
fn the_cost_of_a_node_does_not_grow_with_the_mesh() {
    let _turn = Weight::Alone.turn();
    raise_file_limit();
    let sizes = [10, size_from_env("LOGMESH_BENCH_NODES", 100) as usize];
    let [small, large] = sizes.map(measure);
    println!("| nodes | {} | {} |\n|---|--:|--:|", sizes[0], sizes[1]);
    for ((name, small), (_, large)) in small.rows().into_iter().zip(large.rows()) {
        println!("| {name} | {small:.2} | {large:.2} |");
    }
    let meshes = sizes[1].div_ceil(sizes[0]);
    let shared = query_cpu_of_neighbours(meshes, sizes[0]);
    println!(
        "\nCPU of a count for each node, with {meshes} meshes of {} on the host: {:.2} ms",
        sizes[0],
        shared * 1e3
    );
    // A coordinator sends no requests to itself, so a linear cost grows with the number of the other nodes.
    let others = sizes.map(|size| (size - 1) as f64 / size as f64);
    let targets = [
        ("CPU of an idle node", large.idle_cpu / IDLE_CPU_MAX.min(2.0 * small.idle_cpu)),
        ("traffic of an idle node", large.idle_bytes / IDLE_BYTES_MAX.min(2.0 * small.idle_bytes)),
        ("time until all show a killed node", large.killed.div_duration_f64(KILLED_MAX)),
        ("CPU of a count, against as many nodes in small meshes", large.query_cpu / (shared * others[1] / others[0])),
    ];
    for (name, share) in targets {
        println!("{name}: {share:.2} of its limit");
    }
    assert!(targets.iter().all(|(_, share)| *share <= 1.0), "a target is missed");
}

/// The figures of a mesh. Costs are those of its mean node.
struct Figures {
    joining: Duration,
    settling: Duration,
    /// The share of a core.
    idle_cpu: f64,
    /// The bytes sent in a second.
    idle_bytes: f64,
    memory_bytes: u64,
    /// The CPU seconds for one count.
    query_cpu: f64,
    killed: Duration,
    frozen: Duration,
}

impl Figures {
    fn rows(&self) -> [(&'static str, f64); 8] {
        [
            ("seconds until all have joined", self.joining.as_secs_f64()),
            ("seconds until repair has compared them", self.settling.as_secs_f64()),
            ("CPU of an idle node, % of a core", self.idle_cpu * 100.0),
            ("traffic that an idle node sends, kB/s", self.idle_bytes / 1e3),
            ("memory of a node, MB", self.memory_bytes as f64 / 1e6),
            ("CPU of a count for each node, ms", self.query_cpu * 1e3),
            ("seconds until all show a killed node", self.killed.as_secs_f64()),
            ("seconds until all show a frozen node", self.frozen.as_secs_f64()),
        ]
    }
}

/// Returns the CPU time of a count for each node, if several meshes share the host and are asked at once. Any work takes
/// longer when more processes take turns on a core, so only this figure has the conditions of the large mesh.
fn query_cpu_of_neighbours(meshes: usize, size: usize) -> f64 {
    let directories: Vec<_> = (0..meshes).map(|_| tempfile::tempdir().unwrap()).collect();
    let nodes: Vec<Node> = directories.iter().flat_map(|directory| start(directory.path(), size)).collect();
    fill(&nodes);
    query_cpu_seconds(&nodes, size, idle_cost(&nodes).0) / size as f64
}

fn measure(size: usize) -> Figures {
    let directory = tempfile::tempdir().unwrap();
    let (began, mut nodes) = (Instant::now(), start(directory.path(), size));
    let joining = began.elapsed();
    fill(&nodes);
    let settling = began.elapsed();
    let (idle_cpu, idle_bytes) = idle_cost(&nodes);
    let memory_bytes = nodes.iter().map(|node| node.memory("VmRSS")).sum::<u64>() / size as u64;
    let query_cpu = query_cpu_seconds(&nodes, size, idle_cpu) / size as f64;
    let [killed, frozen] = fail_two(&mut nodes);
    Figures { joining, settling, idle_cpu, idle_bytes, memory_bytes, query_cpu, killed, frozen }
}

/// Starts nodes with the first as their seed, and waits until each sees all.
fn start(directory: &Path, size: usize) -> Vec<Node> {
    let secret_file = Some(write_secret(directory, "secret"));
    let plans: Vec<NodePlan> = (0..size).map(|at| NodePlan::new(directory, &format!("n{at}"))).collect();
    let seeds = vec![plans[0].mesh.to_string()];
    let start = |plan| NodePlan { seeds: seeds.clone(), secret_file: secret_file.clone(), ..plan }.start();
    let mut nodes: Vec<Node> = plans.into_iter().map(start).collect();
    for node in &mut nodes {
        eventually(LONG_TIMEOUT, "all nodes are live", || (members(node, "live").len() == size).then_some(()));
        node.wait_ready();
    }
    nodes
}

/// Sends records to each node, and waits until only regular repair rounds remain. After a join, each node compares its
/// segments with all others.
fn fill(nodes: &[Node]) {
    for node in nodes {
        Protocol::LokiJson.push_well(&node.client(), "fleet", &records(RECORDS));
    }
    let rounds = |node: &Node| node.client().metric("logmesh_repair_rounds_total").unwrap_or_default();
    eventually(LONG_TIMEOUT, "the repair rounds after the joins end", || {
        let before: Vec<f64> = nodes.iter().map(rounds).collect();
        sleep(QUIET);
        nodes.iter().zip(before).all(|(node, before)| rounds(node) <= before + 2.0).then_some(())
    });
}

/// Returns the share of a core that an idle node takes, and the bytes that it sends in a second.
fn idle_cost(nodes: &[Node]) -> (f64, f64) {
    let (cpu, bytes, began) = (cpu_seconds(nodes), loopback_bytes(), Instant::now());
    sleep(IDLE);
    let node_seconds = began.elapsed().as_secs_f64() * nodes.len() as f64;
    ((cpu_seconds(nodes) - cpu) / node_seconds, (loopback_bytes() - bytes) as f64 / node_seconds)
}

/// Returns the CPU time of one count, summed over the nodes of its mesh, without their cost when idle. `nodes` has one or more
/// meshes of `size` nodes.
fn query_cpu_seconds(nodes: &[Node], size: usize, idle_cpu: f64) -> f64 {
    let clients: Vec<_> = nodes.chunks(size).map(|mesh| mesh[1].client().uncached()).collect();
    let selector = Protocol::LokiJson.selector("fleet");
    let ask = || {
        std::thread::scope(|scope| {
            for client in &clients {
                scope.spawn(|| assert_eq!(count(client, &selector), (RECORDS * size) as u64));
            }
        });
    };
    // The first query opens connections.
    ask();
    let (before, began) = (cpu_seconds(nodes), Instant::now());
    (0..QUERIES).for_each(|_| ask());
    let idle = idle_cpu * nodes.len() as f64 * began.elapsed().as_secs_f64();
    (cpu_seconds(nodes) - before - idle) / f64::from(QUERIES) / clients.len() as f64
}

/// Kills one node and freezes another. Returns for each the time until all others show it as away. Fails if a healthy node
/// is shown as away.
fn fail_two(nodes: &mut Vec<Node>) -> [Duration; 2] {
    let (mut killed, frozen) = (nodes.pop().unwrap(), nodes.pop().unwrap());
    let began = Instant::now();
    assert!(Command::new("kill").args(["-STOP", &frozen.pid().to_string()]).status().unwrap().success());
    killed.kill9();
    let names = [&killed.plan.name, &frozen.plan.name];
    // For each of the two: the number of nodes, from the first, that have shown it as away, and when the last did.
    let mut shown = [(0, Duration::ZERO); 2];
    eventually(LONG_TIMEOUT, "all nodes show both as away", || {
        for (name, (count, took)) in names.iter().zip(&mut shown) {
            while let Some(node) = nodes.get(*count) {
                let away = members(node, "away");
                assert!(away.iter().all(|other| names.contains(&other)), "a false alarm: {away:?}");
                if !away.contains(name) {
                    break;
                }
                (*count, *took) = (*count + 1, began.elapsed());
            }
        }
        shown.iter().all(|(count, _)| *count == nodes.len()).then_some(())
    });
    shown.map(|(_, took)| took)
}

/// Returns the names of the members that a node shows in `state`.
fn members(node: &Node, state: &str) -> Vec<String> {
    let members = node.client().try_json("/logmesh/v1/members").unwrap_or_default();
    let found = members.as_array().into_iter().flatten().filter(|member| member["state"] == state);
    found.map(|member| member["name"].as_str().unwrap_or_default().to_owned()).collect()
}

/// Returns the CPU time of all nodes, including that of threads that have ended.
fn cpu_seconds(nodes: &[Node]) -> f64 {
    nodes.iter().map(Node::cpu_seconds).sum()
}

/// Returns the bytes that all processes have sent over the loopback interface, including the headers of IP.
fn loopback_bytes() -> u64 {
    let devices = fs::read_to_string("/proc/net/dev").unwrap();
    let counters = devices.lines().find_map(|line| line.trim().strip_prefix("lo:")).unwrap();
    counters.split_whitespace().next().unwrap().parse().unwrap()
}

/// The share of a core, and the bytes in a second, that an idle node of the large mesh may take.
const IDLE_CPU_MAX: f64 = 0.005;
const IDLE_BYTES_MAX: f64 = 20e3;
const KILLED_MAX: Duration = Duration::from_secs(15);
/// Records that each node accepts.
const RECORDS: usize = 100;
const QUERIES: u32 = 100;
/// Time in which a node has at most two regular repair rounds.
const QUIET: Duration = Duration::from_secs(5);
/// Time over which the cost of idle nodes is averaged. Each node announces its clock once in it.
const IDLE: Duration = Duration::from_secs(20);
