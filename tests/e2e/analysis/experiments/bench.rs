//! Compares an experiment on one node with DuckDB on the exported files: the numbers, the time and the node's memory.

use std::fmt::Write;
use std::process::Command;
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{JSON, SEALS_SOON, start, wait_sealed};
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Weight, eventually, installed, run_logmesh, size_from_env};

/// A node with sealed lines, and their export.
pub(super) struct Bench {
    mesh: Mesh,
    client: Client,
}

/// The results of a question to both.
pub(super) struct Compared<R> {
    pub(super) answer: Value,
    /// The answer of DuckDB.
    pub(super) rows: R,
    /// The time of the node, divided by that of DuckDB.
    pub(super) ratio: f64,
    pub(super) growth_mebibytes: u64,
}

#[test]
#[ignore = "measures; make bench-experiment runs it"]
fn speed_and_memory() {
    let (_turn, units) = (Weight::Alone.turn(), size_from_env("LOGMESH_BENCH_UNITS", FULL_UNITS));
    let fields = "event:string,uid:string,model:string,price:float";
    let mut bench = Bench::new(ROUNDS * units, fields, |body, line| write_line(body, units, line));
    let mut is_within_targets = true;
    for (name, value, aggregate) in [("rate", "", "1"), ("mean", "price", "sum(price)")] {
        let (form, sql) = (format!("{EXPERIMENT}&value={value}"), SQL.replace("AGGREGATE", aggregate));
        let run = bench.compare::<[(String, u64, f64); 2]>(name, ("/logmesh/v1/experiment", &form), &sql);
        for (at, (variant, count, mean)) in run.rows.into_iter().enumerate() {
            let ours = &run.answer["data"]["variants"][at];
            let error = ours["outcomes"][0]["value"].as_f64().unwrap() / mean - 1.0;
            assert!(ours["name"] == variant && ours["units"] == count && error.abs() < 1e-9, "{ours} {count} {mean}");
        }
        is_within_targets &= run.growth_mebibytes <= MEMORY_MAX_MEBIBYTES && (run.ratio <= 2.0 || units < FULL_UNITS);
    }
    assert!(is_within_targets, "the experiment exceeds query.memory_max, or takes more than twice as long as DuckDB");
}

impl Bench {
    /// Stores and exports lines. `write` appends one to a push, with a comma after it.
    pub(super) fn new(lines: u64, fields: &str, write: impl Fn(&mut String, u64) -> std::fmt::Result + Sync) -> Self {
        let (mesh, began) = (Mesh::start(1, &[SEALS_SOON]), Instant::now());
        let client = Client::with_timeout(mesh.nodes[0].plan.http, Duration::from_secs(600));
        std::thread::scope(|threads| {
            for pod in 0..PODS {
                let (client, write) = (&client, &write);
                threads.spawn(move || push_batches(client, lines, pod, write));
            }
        });
        wait_sealed(&client);
        println!("{lines} lines are stored after {:.0?}", began.elapsed());
        let (out, url) = (mesh.directory().join("export").display().to_string(), client.url(""));
        let (status, _, errors) =
            run_logmesh(&["export", "{app=`shop`}", "--since", "1d", "--field", fields, "--out", &out, "--node", &url]);
        assert!(status.success(), "{errors}");
        println!("They are exported after {:.0?}. Times are the best of {RUNS} runs.", began.elapsed());
        println!(
            "| question | Logmesh, s | DuckDB, s | ratio | growth of the node's memory, MiB |\n|---|--:|--:|--:|--:|"
        );
        Self { mesh, client }
    }

    /// Asks the node and DuckDB, and prints a row of the table.
    pub(super) fn compare<R: DeserializeOwned>(
        &mut self,
        name: &str,
        (path, form): (&str, &str),
        sql: &str,
    ) -> Compared<R> {
        let (python, node) = (installed::pip("export-duckdb", &["duckdb==2.0.1"]), &mut self.mesh.nodes[0]);
        // The peak of the node must be that of this question.
        assert!(node.terminate().success());
        node.restart();
        let before = node.memory("VmRSS");
        let run = |_| (Instant::now(), self.client.post(path, &[], form.as_bytes()).unwrap(), Instant::now());
        let runs = Vec::from_iter((0..RUNS).map(run));
        assert!(runs.iter().all(|(_, reply, _)| reply.status == 200), "{}", runs[0].1.text());
        let seconds = runs.iter().map(|(began, _, ended)| *ended - *began).min().unwrap().as_secs_f64();
        let growth_mebibytes = (node.memory("VmHWM") - before) >> 20;
        let out = self.mesh.directory().join("export");
        let output =
            Command::new(python).args(["-c", DUCKDB, sql, &RUNS.to_string()]).current_dir(out).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let (theirs, rows): (f64, R) = serde_json::from_slice(&output.stdout).unwrap();
        println!("| {name} | {seconds:.2} | {theirs:.2} | {:.2} | {growth_mebibytes} |", seconds / theirs);
        Compared { answer: runs[0].1.json(), rows, ratio: seconds / theirs, growth_mebibytes }
    }
}

/// Returns 32 bits that look random.
pub(super) fn mix(number: u64) -> u64 {
    let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ mixed >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 32
}

/// Sends the lines of a pod.
fn push_batches(client: &Client, lines: u64, pod: u64, write: impl Fn(&mut String, u64) -> std::fmt::Result) {
    for batch in (pod * BATCH_LINES..lines).step_by((PODS * BATCH_LINES) as usize) {
        let mut body = format!(r#"{{"streams":[{{"stream":{{"app":"shop","pod":"p{pod}"}},"values":["#);
        (batch..lines.min(batch + BATCH_LINES)).for_each(|line| write(&mut body, line).unwrap());
        body.replace_range(body.len() - 1.., "]}]}");
        eventually(LONG_TIMEOUT, "the node accepts a push", || {
            let reply = client.post("/loki/api/v1/push", &[JSON], body.as_bytes()).unwrap();
            assert!([204, 429, 503].contains(&reply.status), "{}", reply.text());
            (reply.status == 204).then_some(())
        });
    }
}

/// Writes a line. In each round of an hour, every unit has one, in a scattered order. About half of the lines are exposures,
/// and some outcomes come before the first one. One exposure in 4,096 has the wrong variant.
fn write_line(body: &mut String, units: u64, line: u64) -> std::fmt::Result {
    let (round, time) = (line / units, start() + line * (3_600_000_000_000 / units));
    let (unit, random) = ((line % units * 2_147_483_647 + round * 1_234_567) % units, mix(line));
    if round == 3 || random & 1 == 0 {
        let model = 1 + (unit + u64::from(random >> 20 == 0)) % 2;
        write!(body, r#"["{time}","{{\"event\":\"seen\",\"uid\":\"u{unit}\",\"model\":\"v{model}\"}}"],"#)
    } else {
        let (whole, cents) = (random / 2 % 90, 10 + random / 200 % 90);
        write!(body, r#"["{time}","{{\"event\":\"bought\",\"uid\":\"u{unit}\",\"price\":{whole}.{cents}}}"],"#)
    }
}

const EXPERIMENT: &str = "exposure={app=`shop`} | json | event=`seen`&outcome={app=`shop`} | json | event=`bought`\
                          &unit=uid&variant=model";
const SQL: &str = "
    WITH logs AS NOT MATERIALIZED (FROM read_parquet('**/*.parquet')),
    units AS (
        SELECT uid, min(time_unix_nano) AS began, min(model) AS variant FROM logs WHERE event = 'seen'
        GROUP BY uid HAVING min(model) = max(model)),
    outcomes AS (
        SELECT uid, AGGREGATE AS total FROM logs JOIN units USING (uid) WHERE event = 'bought' AND time_unix_nano >= began
        GROUP BY uid)
    SELECT variant, count(*), avg(coalesce(total, 0)) FROM units LEFT JOIN outcomes USING (uid) GROUP BY 1 ORDER BY 1";
/// Prints the least seconds of several runs of a query, and its rows.
const DUCKDB: &str = "
import json, sys, time, duckdb
duckdb.execute('SET enable_progress_bar = false')
def run():
    began = time.perf_counter()
    rows = duckdb.execute(sys.argv[1]).fetchall()
    return time.perf_counter() - began, rows
print(json.dumps(min(run() for _ in range(int(sys.argv[2])))))";
const FULL_UNITS: u64 = 5_000_000;
const ROUNDS: u64 = 10;
const PODS: u64 = 4;
const BATCH_LINES: u64 = 20_000;
const RUNS: u32 = 2;
/// The default of `query.memory_max`.
pub(super) const MEMORY_MAX_MEBIBYTES: u64 = 512;
