//! Measures the throughput that a tenant keeps while another sends ten times its limit, and the cost of rules.
//!
//! The quiet tenant sends a little less than a fifth of the measured capacity of the node. The limit of the loud tenant
//! is a fifth, so it sends twice the capacity. A last round without the limit shows the difference.

use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use serde_json::json;

use super::{command, read};
use crate::harness::{Client, Mesh, Node, Weight, now_nanos};

#[test]
#[ignore = "needs a quiet machine for 20 seconds; run it with make soak-tenants"]
fn a_quiet_tenant_keeps_its_pushes() {
    let (_alone, mesh, body) = (Weight::Alone.turn(), Mesh::start(1, &[]), body(0));
    compare(&mesh.nodes[0], ("records_per_second", RECORDS), &|client, tenant| push_is_accepted(client, tenant, &body));
}

#[test]
#[ignore = "needs a quiet machine for 20 seconds; run it with make soak-tenants"]
fn a_quiet_tenant_keeps_its_queries() {
    let (_alone, mesh) = (Weight::Alone.turn(), Mesh::start(1, &[]));
    for body in (0..20).map(body) {
        assert!(["quiet", "loud"].iter().all(|tenant| push_is_accepted(&mesh.client(0), tenant, &body)));
    }
    let form = r#"query=sum by (status) (count_over_time({app="web"} | logfmt [1h]))"#;
    let query = |client: &Client, tenant: &str| read(&client.uncached(), tenant, "query", form).status == 200;
    compare(&mesh.nodes[0], ("requests_per_second", 1), &query);
}

#[test]
#[ignore = "needs a quiet machine for 15 seconds; run it with make soak-tenants"]
fn limits_and_rules_refuse_nothing_at_full_speed() {
    let (_alone, body) = (Weight::Alone.turn(), body(0));
    let limits = ["bytes_per_second 1TiB", "stream_bytes_per_second 1TiB"].map(|limit| format!("limits set {limit}"));
    let rules =
        ["card", "email", "bearer", "password"].map(|name| format!("rules add {name} --redact --preset {name}"));
    for (name, commands) in [("no limits and rules", &[][..]), ("rates", &limits), ("all presets", &rules)] {
        let mesh = Mesh::start(1, &[]);
        commands.iter().for_each(|line| drop(command(&mesh.nodes[0], &line.split(' ').collect::<Vec<_>>())));
        let load =
            load(&mesh.nodes[0], "a", (8, f64::INFINITY), &|client, tenant| push_is_accepted(client, tenant, &body));
        println!("{name}: {:.0} records/s", load.served * RECORDS as f64);
        assert_eq!(load.served, load.sent);
    }
}

/// Sends one request for a tenant, and returns whether it succeeded.
type Request<'a> = dyn Fn(&Client, &str) -> bool + Sync + 'a;

/// Runs all rounds. One request counts as `cost` for `limit`.
fn compare(node: &Node, (limit, cost): (&str, u64), request: &Request<'_>) {
    let capacity = load(node, "quiet", (8, f64::INFINITY), request).served;
    let allowed = (capacity / 5.0).max(1.0).floor();
    let quiet = || load(node, "quiet", (4, capacity * 0.19), request);
    let alone = quiet();
    println!("{limit}: capacity {capacity:.0} requests/s, limit {allowed}\n  quiet alone: {alone}");
    let round = |value: &str| {
        command(node, &["limits", "set", limit, value, "--tenant", "loud"]);
        scope(|scope| {
            let loud = scope.spawn(|| load(node, "loud", (64, 10.0 * allowed), request));
            let (quiet, loud) = (quiet(), loud.join().expect("the node answers"));
            let kept = 100.0 * quiet.served / alone.served;
            println!("  limit {value}: quiet keeps {kept:.0} %\n    quiet: {quiet}\n    loud: {loud}");
            (kept, loud.sent / allowed)
        })
    };
    let (kept, times) = round(&(allowed as u64 * cost).to_string());
    round("none");
    assert!(times >= 9.0, "the loud tenant could send only {times:.1} times its limit");
    assert!(kept >= 90.0, "the quiet tenant kept only {kept:.0} %");
}

/// The requests of one tenant per second.
struct Load {
    sent: f64,
    served: f64,
    /// The sorted latencies of the served requests.
    latencies: Vec<Duration>,
}

/// Sends `rate` requests per second for one round. Each connection waits for its answer, so a slow node lowers the rate.
fn load(node: &Node, tenant: &str, (connections, rate): (usize, f64), request: &Request<'_>) -> Load {
    let began = Instant::now();
    let send = |first: usize| {
        let client = node.client();
        let times = (first..).step_by(connections).map(|number| Duration::from_secs_f64(number as f64 / rate));
        let answers = times.take_while(|due| began.elapsed().max(*due) < ROUND).map(|due| {
            sleep(due.saturating_sub(began.elapsed()));
            let sent = Instant::now();
            request(&client, tenant).then(|| sent.elapsed())
        });
        answers.collect::<Vec<_>>()
    };
    let answers: Vec<_> = scope(|scope| {
        let senders: Vec<_> = (0..connections).map(|first| scope.spawn(move || send(first))).collect();
        senders.into_iter().flat_map(|sender| sender.join().expect("the node answers")).collect()
    });
    let seconds = began.elapsed().max(ROUND).as_secs_f64();
    let mut latencies: Vec<_> = answers.iter().flatten().copied().collect();
    latencies.sort();
    Load { sent: answers.len() as f64 / seconds, served: latencies.len() as f64 / seconds, latencies }
}

impl std::fmt::Display for Load {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { sent, served, latencies } = self;
        let [p50, p99] = [50, 99].map(|rank| latencies.get(latencies.len() * rank / 100).copied().unwrap_or_default());
        write!(f, "sent {sent:.1}/s, served {served:.1}/s, median {p50:.1?}, 99th percentile {p99:.1?}")
    }
}

fn body(batch: u64) -> Vec<u8> {
    let values = (batch * RECORDS..).take(RECORDS as usize).map(|at| {
        let (status, id) = (200 + at % 5, at.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let line = format!("level=info method=GET path=/api/orders/{at} status={status} request={id:x} msg=\"served\"");
        json!([now_nanos().to_string(), line])
    });
    json!({"streams": [{"stream": {"app": "web"}, "values": values.collect::<Vec<_>>()}]}).to_string().into_bytes()
}

fn push_is_accepted(client: &Client, tenant: &str, body: &[u8]) -> bool {
    let headers = [("X-Scope-OrgID", tenant), ("Content-Type", "application/json")];
    client.post("/loki/api/v1/push", &headers, body).expect("an answer").status == 204
}

/// Records in a push. A served request must cost far more than sending it, or the loud tenant cannot exceed the capacity.
const RECORDS: u64 = 5000;
const ROUND: Duration = Duration::from_secs(4);
