//! Measures what a thousand rules cost three nodes that store 10 MB/s, and how much they slow down searches.

use std::fmt::Write;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::{Client, Mesh, Node, Weight, now_nanos, run_logmesh};

#[test]
#[ignore = "a benchmark: make bench-rules"]
fn a_thousand_rules_take_a_fifth_of_a_core() {
    let _turn = Weight::Alone.turn();
    let mesh = &Mesh::start(3, &[("LOGMESH_NICE", "10"), ("LOGMESH_REPLICATION_REPAIR_INTERVAL", "60s")]);
    let (_, text, _) = run_logmesh(&["generate", "--kind", "logfmt", "--size", "50MB"]);
    let lines = &Vec::from_iter(text.lines().map(|line| (line.len(), Value::from(line).to_string())));
    let (is_over, sent, client) = (&AtomicBool::new(false), &AtomicU64::new(0), mesh.client(0));
    let phases = scope(|scope| {
        for host in 0..3 {
            scope.spawn(move || send(&mesh.client(host), host, lines, (is_over, sent)));
        }
        let measured = scope.spawn(|| {
            // Rules read the minute that ended ten seconds ago.
            sleep(PERIOD + Duration::from_secs(12));
            let searched_until = now_nanos() - 10_000_000_000;
            let before = Phase::measure(mesh, sent, searched_until);
            load_rules(&client);
            // The first evaluations do not wait for their time.
            sleep(PERIOD / 2);
            let with_rules = Phase::measure(mesh, sent, searched_until);
            assert_evaluated(&client);
            let url = client.url("/loki/api/v1/rules/load");
            assert!(client.agent().delete(url).call().unwrap().status().is_success());
            sleep(Duration::from_secs(3));
            [before, with_rules, Phase::measure(mesh, sent, searched_until)]
        });
        let phases = measured.join();
        is_over.store(true, Ordering::Relaxed);
        phases.unwrap()
    });
    for (name, phase) in ["before", "with rules", "after"].iter().zip(&phases) {
        let Phase { cores, megabytes_per_second, search_millis } = phase;
        println!("{name:12}{megabytes_per_second:5.1} MB/s {cores:7.3} cores   searches {search_millis:7.1?} ms");
        assert!(*megabytes_per_second > 9.8, "the mesh stores the whole load");
    }
    let [before, with_rules, after] = &phases;
    let cores = with_rules.cores - f64::midpoint(before.cores, after.cores);
    let ratio =
        |at: usize| with_rules.search_millis[at] / f64::midpoint(before.search_millis[at], after.search_millis[at]);
    let ratios = Vec::from_iter((0..SEARCHES.len()).map(ratio));
    println!("{APPS} rules add {cores:.3} cores, and searches take {ratios:.2?} times as long");
    assert!(cores <= 0.2 && ratios.iter().all(|ratio| *ratio <= 1.2));
}

/// One minute of the load, in which each search runs [`ROUNDS`] times.
struct Phase {
    /// The CPU time of all nodes in each second.
    cores: f64,
    megabytes_per_second: f64,
    /// The median time of each search.
    search_millis: [f64; SEARCHES.len()],
}

impl Phase {
    fn measure(mesh: &Mesh, sent: &AtomicU64, searched_until: u64) -> Self {
        let cpu_seconds = || mesh.nodes.iter().map(Node::cpu_seconds).sum::<f64>();
        let (began, cpu_before, sent_before) = (Instant::now(), cpu_seconds(), sent.load(Ordering::Relaxed));
        let mut millis = SEARCHES.map(|_| Vec::new());
        for round in 1..=ROUNDS {
            for (query, millis) in SEARCHES.iter().zip(&mut millis) {
                let asked = Instant::now();
                search(&mesh.client(round as usize % 3), query, searched_until);
                millis.push(asked.elapsed().as_secs_f64() * 1e3);
            }
            sleep((PERIOD * round / ROUNDS).saturating_sub(began.elapsed()));
        }
        let seconds = began.elapsed().as_secs_f64();
        Self {
            cores: (cpu_seconds() - cpu_before) / seconds,
            megabytes_per_second: (sent.load(Ordering::Relaxed) - sent_before) as f64 / 1e6 / seconds,
            search_millis: millis
                .map(|mut millis| *millis.select_nth_unstable_by(ROUNDS as usize / 2, f64::total_cmp).1),
        }
    }
}

/// Searches the minute before `until`.
fn search(client: &Client, query: &str, until: u64) {
    let (start, end) = ((until - PERIOD.as_nanos() as u64).to_string(), until.to_string());
    let reply = match query.starts_with('{') {
        true => client.get_with("/loki/api/v1/query_range", &[("query", query), ("start", &start), ("end", &end)]),
        false => client.get_with("/loki/api/v1/query", &[("query", query), ("time", &end)]),
    };
    let reply = reply.unwrap();
    assert!(reply.status == 200 && reply.is_complete(), "{}", reply.text());
    assert!(reply.json()["data"]["result"][0].is_object(), "{query} finds something");
}

/// Sends a third of the load. Each application runs on each host, and sends once a second.
fn send(client: &Client, host: usize, lines: &[(usize, String)], (is_over, sent): (&AtomicBool, &AtomicU64)) {
    let mut lines = lines.iter().cycle().skip(host * lines.len() / 3);
    let (began, mut owed) = (Instant::now(), 0);
    for push in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let (mut body, mut time) = (String::from(r#"{"streams":["#), now_nanos());
        for app in (push % PUSHES_PER_SECOND..APPS).step_by(PUSHES_PER_SECOND as usize) {
            write!(body, r#"{{"stream":{{"app":"app-{app}","host":"host-{host}"}},"values":["#).unwrap();
            owed += BYTES_PER_SECOND / 3 / i64::from(APPS);
            while owed > 0 {
                let (bytes, line) = lines.next().unwrap();
                write!(body, r#"["{time}",{line}],"#).unwrap();
                (owed, time) = (owed - *bytes as i64, time + 1_000);
                sent.fetch_add(*bytes as u64, Ordering::Relaxed);
            }
            body.pop();
            body.push_str("]},");
        }
        body.pop();
        body.push_str("]}");
        let reply = client.post("/loki/api/v1/push", &[("Content-Type", "application/json")], body.as_bytes()).unwrap();
        assert_eq!(reply.status, 204, "{}", reply.text());
        sleep((Duration::from_secs(1) * (push + 1) / PUSHES_PER_SECOND).saturating_sub(began.elapsed()));
    }
}

/// Loads one rule for each application, in groups with one rule of each kind. One in a hundred fires.
fn load_rules(client: &Client) {
    for first in (0..APPS).step_by(RULES.len()) {
        let mut group = format!("name: group-{first}\nrules:\n");
        for (app, rule) in (first..).zip(RULES) {
            let query = rule.replace("APP", &format!(r#"{{app="app-{app}"}}"#));
            let threshold = if app % 100 == 0 { 0 } else { 1_000_000 };
            writeln!(group, "- alert: Rule{app}\n  expr: '{query} > {threshold}'").unwrap();
        }
        let reply = client.post("/loki/api/v1/rules/load", &[], group.as_bytes()).unwrap();
        assert_eq!(reply.status, 202, "{}", reply.text());
    }
}

fn assert_evaluated(client: &Client) {
    let answer = client.json("/prometheus/api/v1/rules");
    let groups = answer["data"]["groups"].as_array().unwrap();
    let rules = Vec::from_iter(groups.iter().flat_map(|group| group["rules"].as_array().unwrap()));
    for rule in &rules {
        let time: jiff::Timestamp = rule["lastEvaluation"].as_str().unwrap().parse().unwrap();
        let age = jiff::Timestamp::now().duration_since(time).unsigned_abs();
        assert!(rule["health"] == "ok" && age < PERIOD + Duration::from_secs(5), "{rule}");
    }
    let firing = rules.iter().filter(|rule| rule["state"] == "firing").count();
    assert_eq!((rules.len(), firing), (APPS as usize, APPS as usize / 100));
}

/// All lines, a common word, a rare word, a regular expression and a field.
const RULES: [&str; 5] = [
    "sum(count_over_time(APP [1m]))",
    r#"sum(count_over_time(APP |= "error" [1m]))"#,
    r#"sum(count_over_time(APP |= "panic:" [1m]))"#,
    r#"sum(rate(APP |~ "(?i)timeout|refused" [1m]))"#,
    r#"sum by (host) (rate(APP | logfmt | status >= 500 [1m]))"#,
];
const SEARCHES: [&str; 2] = [
    r#"{host=~".+"} |= "error""#,
    r#"sum by (status) (count_over_time({host="host-0"} | logfmt | status != "" [1m]))"#,
];
const APPS: u32 = 1_000;
const BYTES_PER_SECOND: i64 = 10_000_000;
const PUSHES_PER_SECOND: u32 = 4;
const PERIOD: Duration = Duration::from_secs(60);
const ROUNDS: u32 = 41;
