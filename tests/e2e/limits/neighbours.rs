//! A node shares its host: searches and seals yield the cores, and overload stays within the memory that the README states.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::harness::{Client, Mesh, Node, Protocol, SHORT_TIMEOUT, Weight, count, records};
use crate::harness::{run_logmesh, size_from_env};

#[test]
fn only_searches_and_seals_have_a_low_priority() {
    let _turn = Weight::Alone.turn();
    let settings = [("LOGMESH_NICE", "3"), ("LOGMESH_CORES", "1"), ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")];
    let mesh = Mesh::start(1, &settings);
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    Protocol::LokiProtobuf.push_well(&client, "shop", &records(20_000));
    assert_eq!(count(&client, r#"{app="shop"} != "no such text""#), 20_000);
    let normal = threads(node)[&node.pid()].1;
    let (begun, mut lowered) = (Instant::now(), BTreeSet::new());
    // A seal is too short for a pause between the looks.
    while !lowered.contains("seal") {
        assert!(begun.elapsed() < SHORT_TIMEOUT, "no seal has a low priority");
        let others = threads(node).into_values().filter(|(_, nice)| *nice != normal);
        lowered.extend(others.inspect(|(name, nice)| assert_eq!(*nice, normal + 3, "{name}")).map(|(name, _)| name));
    }
    assert_eq!(Vec::from_iter(lowered), ["seal", "search"]);
    assert_eq!(count(&client, r#"{app="shop"} != "no such text""#), 20_000);
}

#[test]
#[ignore = "overloads a node for a minute; `make soak-neighbours` runs it"]
fn heavy_queries_and_a_burst_stay_within_the_memory_of_the_readme() {
    let _turn = Weight::Alone.turn();
    let (megabytes, seconds) =
        (size_from_env("LOGMESH_TEST_LOAD_MB", 600), size_from_env("LOGMESH_TEST_LOAD_SECONDS", 45));
    let cap = Cap::create(MEMORY_BYTES_MAX);
    let mut mesh = Mesh::start(1, &[("LOGMESH_NICE", "10"), ("LOGMESH_MEMORY", "1GB")]);
    match &cap {
        Some(cap) => cap.add(&mesh.nodes[0]),
        None => println!("this user cannot create a cgroup for memory; only the peak resident size is checked"),
    }
    let (node, url) = (&mesh.nodes[0], mesh.client(0).url(""));
    generate(&format!("--kind flat --size {megabytes}MB --since 1h --to {url}"));
    let (client, is_over) = (&Client::with_timeout(node.plan.http, Duration::from_secs(600)), &AtomicBool::new(false));
    let (burst, outcomes) = std::thread::scope(|scope| {
        let ask = |query: &'static str| scope.spawn(move || (query, repeat(client, query, is_over)));
        let clients = Vec::from_iter(HEAVY.into_iter().cycle().take(16).map(ask));
        // Ten times the usual number of clients, each as fast as it can.
        let burst =
            scope.spawn(|| generate(&format!("--clients 40 --duration {seconds}s --tenant burst --to {url}"))).join();
        is_over.store(true, Ordering::Relaxed);
        (burst, Vec::from_iter(clients.into_iter().map(|client| client.join().unwrap())))
    });
    println!("{}", burst.unwrap());
    outcomes.iter().for_each(|(query, statuses)| println!("{statuses:?} {query}"));
    assert!(mesh.nodes[0].is_running(), "the node was killed");
    let peak = mesh.nodes[0].memory("VmHWM");
    println!("peak resident size: {} MB", peak / 1_000_000);
    assert!(peak <= MEMORY_BYTES_MAX);
    let statuses = BTreeSet::from_iter(outcomes.iter().flat_map(|(_, statuses)| statuses.keys().copied()));
    assert!(statuses.contains(&200) && statuses.is_subset(&[200, 429, 504].into()), "{statuses:?}");
    for query in HEAVY {
        assert_eq!(repeat(client, query, is_over), [(200, 1)].into(), "alone: {query}");
    }
}

/// Returns the name and the nice value of each thread of a node.
fn threads(node: &Node) -> BTreeMap<u32, (String, i32)> {
    let tasks = fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
    let read = |task: fs::DirEntry| {
        let text = fs::read_to_string(task.path().join("stat")).ok()?;
        let (id, rest) = text.split_once(" (")?;
        let (name, fields) = rest.rsplit_once(") ")?;
        Some((id.parse().ok()?, (name.to_owned(), fields.split(' ').nth(16)?.parse().ok()?)))
    };
    tasks.filter_map(read).collect()
}

fn generate(arguments: &str) -> String {
    let (status, results, told) = run_logmesh(&Vec::from_iter(["generate"].into_iter().chain(arguments.split(' '))));
    assert!(status.success(), "{results}{told}");
    results
}

/// Runs a query until `is_over`, at least once. Returns how often each status was the answer; 0 stands for none.
fn repeat(client: &Client, query: &str, is_over: &AtomicBool) -> BTreeMap<u16, u32> {
    let mut statuses = BTreeMap::new();
    while statuses.is_empty() || !is_over.load(Ordering::Relaxed) {
        let reply = match query.starts_with('{') {
            true => {
                client.get_with("/loki/api/v1/query_range", &[("query", query), ("since", "2h"), ("limit", "5000")])
            }
            false => client.get_with("/loki/api/v1/query", &[("query", query)]),
        };
        let status = reply.map_or(0, |reply| reply.status);
        *statuses.entry(status).or_default() += 1;
        if status == 0 {
            break;
        }
    }
    statuses
}

/// A cgroup with a limit for memory. It is within the cgroup of this process, whose limits therefore still apply.
struct Cap(PathBuf);

impl Cap {
    fn create(bytes: u64) -> Option<Self> {
        let own = fs::read_to_string("/proc/self/cgroup").ok()?;
        let find = |prefix| own.lines().find_map(|line| Some(line.split_once(prefix)?.1));
        let (root, parent, limit) = match find(":memory:/") {
            Some(parent) => ("/sys/fs/cgroup/memory", parent, "memory.limit_in_bytes"),
            None => ("/sys/fs/cgroup", find("0::/")?, "memory.max"),
        };
        let path = Path::new(root).join(parent).join(format!("logmesh-test-{}", std::process::id()));
        fs::create_dir(&path).ok()?;
        let cap = Self(path);
        fs::write(cap.0.join(limit), bytes.to_string()).ok()?;
        Some(cap)
    }

    fn add(&self, node: &Node) {
        fs::write(self.0.join("cgroup.procs"), node.pid().to_string()).unwrap();
    }
}

impl Drop for Cap {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

/// Many groups, quantiles, and large results.
const HEAVY: [&str; 8] = [
    r#"count(sum by (id) (count_over_time({job="generate"} | json [2h])))"#,
    r#"topk(10, sum by (ip, user) (sum_over_time({job="generate"} | json | unwrap ms [2h])))"#,
    r#"topk(10, quantile_over_time(0.99, {job="generate"} | json | unwrap ms [2h]) by (user))"#,
    r#"max(quantile_over_time(0.5, {job="generate"} | json | unwrap ms [2h]) by (ip))"#,
    r#"stddev(sum by (id) (bytes_over_time({job="generate"} | json [2h])))"#,
    r#"{job="generate"} | json | line_format "{{ repeat 25 __line__ }}""#,
    r#"{job="generate"} | json | line_format "{{.user}} {{.id}}" |~ "u1.* 000""#,
    r#"sum(count_over_time({job="generate"} | json | line_format "{{.id}}{{.ip}}" |~ "ff1" [2h]))"#,
];
const MEMORY_BYTES_MAX: u64 = 1_000_000_000;
