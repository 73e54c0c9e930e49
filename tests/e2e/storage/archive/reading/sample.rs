//! A mesh with the same records in hours of the last year, once on the nodes and once only in the archive.

use std::ops::Range;

use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Node, Reply, eventually, now_nanos, run_logmesh};

pub(super) struct Sample {
    pub(super) mesh: Mesh,
    /// The start of the hour to which all ages refer, in nanoseconds.
    pub(super) now: u64,
}

impl Sample {
    /// Starts a mesh without records, whose nodes drop those of [`COLD`] after a day. `settings` must name the archive.
    pub(super) fn empty(nodes: usize, settings: &[(&str, &str)]) -> Self {
        let own = [
            ("LOGMESH_RETENTION", "1d"),
            ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s"),
            ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s"),
        ];
        let mesh = Mesh::start(nodes, &[&own, settings].concat());
        for words in ["set default --archive 5y", "set hot --keep 2y", &format!("assign hot --tenant {HOT}")] {
            command(&mesh.nodes[0], &format!("retention {words}"));
        }
        for node in &mesh.nodes {
            eventually(LONG_TIMEOUT, "the classes arrive", || {
                let listed = node.client().try_json("/logmesh/v1/retention")?;
                (listed["assignments"].as_array()?.len() == 1 && listed["classes"].as_array()?.len() == 2).then_some(())
            });
        }
        Self { mesh, now: now_nanos() / HOUR * HOUR }
    }

    /// Like [`Sample::empty`], and gives each of the `tenants` records in all [`HOURS`]. Neighbouring nodes get some of the same.
    pub(super) fn start(nodes: usize, settings: &[(&str, &str)], tenants: &[&str]) -> Self {
        let sample = Self::empty(nodes, settings);
        for (tenant, hour) in tenants.iter().flat_map(|tenant| HOURS.map(|hour| (tenant, hour))) {
            for at in 0..nodes {
                let first = at as u64 * LINES;
                sample.push(at, tenant, hour, again(first.saturating_sub(5)..first).chain(first..first + LINES / 2));
                sample.push(at, tenant, hour, first + LINES / 2..first + LINES);
            }
        }
        sample.wait_dropped();
        sample
    }

    /// Waits until no node has records of [`COLD`].
    pub(super) fn wait_dropped(&self) {
        eventually(10 * LONG_TIMEOUT, "the nodes drop the archived hours", || {
            let window = |segment: &Value| segment["segment"].as_str()?.split('/').next()?.parse::<u64>().ok();
            let is_dropped = |node: &Node| {
                let listed = node.client().try_json("/logmesh/v1/segments")?;
                let is_old = |segment: &&Value| window(segment).unwrap() + 24 < self.now / HOUR;
                Some(
                    listed
                        .as_array()?
                        .iter()
                        .filter(is_old)
                        .all(|segment| segment["part"].as_u64().unwrap() >> 24 != 0),
                )
            };
            self.mesh.nodes.iter().all(|node| is_dropped(node) == Some(true)).then_some(())
        });
    }

    /// Returns the number of distinct entries of a tenant.
    pub(super) fn entries(&self) -> u64 {
        (self.mesh.nodes.len() * HOURS.len()) as u64 * LINES
    }

    /// Pushes the lines with these numbers into the hour of this age.
    pub(super) fn push(&self, at: usize, tenant: &str, hour: u64, numbers: impl Iterator<Item = u64>) {
        let stream = |n: u64| {
            let line =
                json!({ "user": format!("u{}", n % 7), "status": 200 + n % 4 * 100, "took": n, "id": id(hour, n) });
            let metadata = json!({ "region": format!("r{}", n % 2), "size": n.to_string() });
            let time = self.now - hour * HOUR + n * 1_000_000_000;
            let labels =
                json!({ "app": if n.is_multiple_of(3) { "cart" } else { "shop" }, "zone": format!("z{}", n % 2) });
            json!({ "stream": labels, "values": [[time.to_string(), line.to_string(), metadata]] })
        };
        let body = json!({ "streams": Vec::from_iter(numbers.map(stream)) }).to_string();
        let headers = [("content-type", "application/json"), ("x-scope-orgid", tenant)];
        let reply = self.mesh.client(at).post("/loki/api/v1/push", &headers, body.as_bytes()).unwrap();
        assert_eq!(reply.status, 204, "{}", reply.text());
    }

    pub(super) fn delete(&self, tenant: &str, query: &str) {
        let form = format!("query={query}&start={}", (self.now - YEAR) / 1_000_000_000);
        let reply =
            self.mesh.client(0).post("/loki/api/v1/delete", &[("x-scope-orgid", tenant)], form.as_bytes()).unwrap();
        assert_eq!(reply.status, 204, "{}", reply.text());
    }

    /// Asks node `at` about the last year. A relative `path` is one of Loki's.
    pub(super) fn ask(&self, at: usize, tenant: &str, path: &str, params: &[(&str, &str)]) -> Reply {
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/loki/api/v1/{path}") };
        self.get(&self.mesh.client(at), tenant, &path, params)
    }

    pub(super) fn get(&self, client: &Client, tenant: &str, path: &str, params: &[(&str, &str)]) -> Reply {
        let mut request = client.agent().get(client.url(path)).header("x-scope-orgid", tenant);
        if let Some(value) = client.authorization() {
            request = request.header("authorization", value);
        }
        let range = [("start", self.now - YEAR), ("end", self.now)].map(|(name, time)| (name, time.to_string()));
        Reply::read(request.query_pairs(range).query_pairs(params.iter().copied()).call().unwrap()).unwrap()
    }

    /// Returns the number of entries of a tenant, and the answer.
    pub(super) fn count(&self, at: usize, tenant: &str) -> (u64, Reply) {
        let reply = self.ask(at, tenant, "query", &[("query", &format!("sum(count_over_time({ALL} [365d]))"))]);
        assert_eq!(reply.status, 200, "{}", reply.text());
        (reply.json()["data"]["result"][0]["value"][1].as_str().map_or(0, |count| count.parse().unwrap()), reply)
    }
}

/// Returns the numbers of the lines to send again. Those of `cart` are left out, because patterns, volumes and percentiles
/// count an entry once for each scan that has it.
pub(super) fn again(numbers: Range<u64>) -> impl Iterator<Item = u64> {
    numbers.filter(|n| !n.is_multiple_of(3))
}

/// Returns the id in a line.
pub(super) fn id(hour: u64, number: u64) -> String {
    blake3::hash(&(hour << 40 | number).to_be_bytes()).to_hex()[..32].to_owned()
}

/// Returns the requests to the archive and their bytes, as an answer explains them.
pub(super) fn archive_traffic(reply: &Reply) -> (u64, u64) {
    let answer = reply.json();
    let scans = answer["data"]["stats"]["explain"]["nodes"].as_array().unwrap();
    let sum = |name: &str| scans.iter().map(|scan| scan["report"]["archive"][name].as_u64().unwrap()).sum();
    (sum("requests"), sum("bytes"))
}

/// Runs `logmesh` as the admin of `node`. Returns its output and its standard error.
pub(super) fn command(node: &Node, words: &str) -> (String, String) {
    let token = node.plan.data.join("admin.token");
    let token = if token.exists() { format!(" --token-file {}", token.display()) } else { String::new() };
    let words = format!("{words} --node {}{token}", node.plan.http);
    let (status, output, log) = run_logmesh(&Vec::from_iter(words.split(' ')));
    assert!(status.success(), "logmesh {words}: {log}");
    (output, log)
}

/// The tenant whose records stay on the nodes.
pub(super) const HOT: &str = "hot";
/// The tenant whose records the nodes drop.
pub(super) const COLD: &str = "cold";
pub(super) const ALL: &str = r#"{app=~".+"}"#;
/// The ages of the hours with records. Each of three nodes has its turn for two of them.
pub(super) const HOURS: [u64; 6] = [100, 101, 102, 1000, 4001, 8001];
pub(super) const HOUR: u64 = 3_600_000_000_000;
const YEAR: u64 = 364 * 24 * HOUR;
/// The distinct lines of each node in each hour.
const LINES: u64 = 30;
