//! Records the directory of a release from its binary.
//!
//! The calls come from `policies.txt`, `buckets.txt`, `indexed.txt`, `questions.txt` and `calls.txt`. Extend them when a release gains
//! a feature. Calls that the release does not support are printed and left out. Commands and routes need no call there.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::call::{self, Outcome};
use super::session::{SEAL_SOON, Session};
use super::{answers, directory, facts, read_calls};

/// Creates the directory `release`.
pub(super) fn record(binary: &Path, release: &Path) {
    fs::create_dir(release).unwrap();
    fs::write(release.join("settings.toml"), all_settings(binary)).unwrap();
    let questions = write_sample(binary, release);
    fs::write(release.join("answers.txt"), ask(Session::open(binary, release), &questions)).unwrap();
    fs::write(release.join("interface.txt"), interface(Session::open(binary, release))).unwrap();
}

/// Returns the reference file without its comments, and with each setting in effect.
fn all_settings(binary: &Path) -> String {
    let reference = call::outcome_of(Command::new(binary).args(["config", "--reference"])).text;
    let lines = reference.lines().filter_map(|line| facts::setting(line).or(line.starts_with('[').then_some(line)));
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// Stores policies, and records in three runs: two are sealed, and the last is not. Returns the questions, with the
/// tokens of this sample filled in.
fn write_sample(binary: &Path, release: &Path) -> Vec<String> {
    let mut session = Session::new(binary, release);
    let has_buckets = session.has_section("archive");
    if has_buckets {
        write_large_backup(Session::new(binary, release), &session.directory().join("large"));
    }
    session.restart(&[SEAL_SOON]);
    fs::create_dir(session.directory().join("applied")).unwrap();
    fs::copy(directory().join("applied.yaml"), session.directory().join("applied/objects.yaml")).unwrap();
    script("policies.txt").iter().for_each(|call| _ = supported(&mut session, call));
    let admin = session.admin_token().unwrap_or_else(|| "$none".to_owned());
    let questions = script("questions.txt").into_iter().map(|call| call.replace("$admin", &admin));
    let questions = questions.map(|call| session.fill_in(&call).unwrap_or(call)).collect();
    push_all_streams(&mut session, 0);
    session.wait_sealed();
    session.restart(&[SEAL_SOON, ("store.compression", "lz4")]);
    push_all_streams(&mut session, 1);
    session.wait_sealed();
    if has_buckets {
        script("buckets.txt").iter().for_each(|call| succeed(&mut session, call));
        assert!(has_pack(&session.directory().join("a")), "the restore has written no pack");
    }
    write_indexes(&mut session);
    supported(&mut session, "FORWARD web $key");
    push_all_streams(&mut session, 2);
    let segments = &session.status()["segments"];
    assert_ne!(segments["batches"], segments["sealed_batches"]);
    session.save(release, &push_call("edge", "shop", (0..RECORDS).map(|nth| entry("shop", 3, nth)).collect()));
    questions
}

/// Stores enough streams for the indexes of a day and of an hour, and a chart of them. Afterwards, the node seals nothing.
fn write_indexes(session: &mut Session) {
    for second in INDEXED_SECONDS {
        let stream = |pod: u64| {
            let line = format!("level=info request={:.32}", blake3::hash(&(second + pod).to_be_bytes()).to_string());
            let labels = json!({ "app": format!("app{}", pod % 4), "pod": format!("pod-{pod}") });
            json!({ "stream": labels, "values": [[((second + pod) * 1_000_000_000).to_string(), line]] })
        };
        let body = json!({ "streams": Vec::from_iter((0..INDEXED_STREAMS).map(stream)) });
        succeed(session, &format!("POST /loki/api/v1/push X-Scope-OrgID:pods Content-Type:application/json '<{body}'"));
    }
    script("indexed.txt").iter().for_each(|call| succeed(session, call));
    // A stop saves the summaries, and a start indexes at once.
    session.restart(&[]);
    succeed(session, "AWAIT 'logmesh_store_unindexed_hours 0' GET /metrics");
}

/// Writes a backup that a restore stores as a pack, for which it needs 512 KiB of extents in one window. All extents have
/// the same lines and fit into the window of gzip, so the sample stays small.
fn write_large_backup(mut session: Session, location: &Path) {
    session.restart(&[SEAL_SOON, ("store.seal_bytes", "64KiB")]);
    for extent in 0..PACKED_EXTENTS {
        let entry = |nth: u64| {
            let ids = (0..12).map(|at| blake3::hash(&(nth * 12 + at).to_be_bytes()).to_string());
            let time = PACKED_SECOND * 1_000_000_000 + (extent * RECORDS + nth) * 1_000_000;
            json!([time.to_string(), format!("{} {}", Vec::from_iter(ids).join(" "), "-".repeat(1_000))])
        };
        push_stream(&mut session, "packed", "ids", (0..RECORDS).map(entry).collect());
        session.wait_sealed();
    }
    succeed(&mut session, &format!("logmesh backup --to '{}'", location.display()));
}

/// Returns whether a file of RocksDB begins with the key of a pack in the window of [`PACKED_SECOND`].
fn has_pack(path: &Path) -> bool {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().any(|entry| has_pack(&entry.path()));
    }
    let key = [[0xff; 4], u32::try_from(PACKED_SECOND / 3_600).unwrap().to_be_bytes()].concat();
    fs::read(path).is_ok_and(|bytes| bytes.windows(key.len()).take(8).any(|start| start == key))
}

fn push_all_streams(session: &mut Session, run: u64) {
    for (tenant, app) in
        [("default", "shop"), ("default", "api"), ("default", "mail"), ("acme", "shop"), ("kept", "api")]
    {
        push_stream(session, tenant, app, (0..RECORDS).map(|nth| entry(app, run, nth)).collect());
    }
}

fn push_stream(session: &mut Session, tenant: &str, app: &str, values: Vec<Value>) {
    assert_eq!(session.call(&push_call(tenant, app, values)).unwrap().status, 204);
}

fn push_call(tenant: &str, app: &str, values: Vec<Value>) -> String {
    let body = json!({ "streams": [{ "stream": { "app": app, "owner": tenant }, "values": values }] });
    format!("POST /loki/api/v1/push X-Scope-OrgID:{tenant} Content-Type:application/json '<{body}'")
}

/// Returns one record per second, in logfmt with metadata, in JSON, or in plain text.
fn entry(app: &str, run: u64, nth: u64) -> Value {
    let time = ((FIRST_SECOND + nth) * 1_000_000_000 + run * 1_000_123).to_string();
    let (level, status) = if nth.is_multiple_of(5) { ("error", 500) } else { ("info", 200) };
    let (order, took) = (run * 1_000 + nth, nth * 37 % 101);
    match app {
        "shop" => {
            let metadata = json!({ "region": if nth.is_multiple_of(2) { "east" } else { "west" } });
            json!([time, format!("level={level} order={order} status={status} took={took}ms"), metadata])
        }
        "api" => {
            json!([time, json!({ "level": level, "id": format!("{:08x}", order * 7_919), "size": took }).to_string()])
        }
        _ if nth == 7 => json!([time, ""]),
        _ => json!([time, format!("Grüße an kunde{order}@example.org\t✓ {}", "x".repeat(nth as usize % 4))]),
    }
}

fn ask(mut session: Session, questions: &[String]) -> String {
    let mut text = HEADING.to_owned();
    for call in questions {
        if let Some(outcome) = supported(&mut session, call) {
            writeln!(text, "{call}\n  {}", answers::of(&outcome)).unwrap();
        }
    }
    text
}

fn interface(mut session: Session) -> String {
    session.widen();
    let calls = [commands(&mut session, "logmesh"), routes(&mut session), script("calls.txt")].concat();
    let mut text = HEADING.to_owned();
    for call in calls {
        if let Some(outcome) = supported(&mut session, &call) {
            writeln!(text, "{call}").unwrap();
            facts::of(&call, &outcome).iter().for_each(|fact| writeln!(text, "  {fact}").unwrap());
        }
    }
    text
}

/// Returns calls for the help of `command` and of all commands below it.
fn commands(session: &mut Session, command: &str) -> Vec<String> {
    let mut calls = vec![format!("{command} --help")];
    for fact in facts::of(&calls[0], &session.call(&calls[0]).unwrap()) {
        if let Some(name) = fact.strip_prefix("command ").filter(|name| *name != "help") {
            calls.extend(commands(session, &format!("{command} {name}")));
        }
    }
    calls
}

/// Returns calls that ask each route for its methods.
fn routes(session: &mut Session) -> Vec<String> {
    let routes: Vec<Value> = serde_json::from_str(&session.call("GET /logmesh/v1/routes").unwrap().text).unwrap();
    routes.iter().map(|route| format!("TRACE {}", route["path"].as_str().unwrap().replace(['{', '}'], ""))).collect()
}

/// Performs a call. Returns `None` if the release lacks its command, flag, route or variable, or rejects a parameter.
fn supported(session: &mut Session, call: &str) -> Option<Outcome> {
    let outcome = session.call(call);
    let status = outcome.as_ref().map(|outcome| outcome.status);
    if matches!(status, None | Some(2 | 400 | 404)) {
        println!("left out, with status {status:?}: {call}");
        return None;
    }
    outcome
}

fn succeed(session: &mut Session, call: &str) {
    let outcome = session.call(call).unwrap();
    assert!(matches!(outcome.status, 0 | 200..300), "{call}: {} {}", outcome.status, outcome.text);
}

fn script(name: &str) -> Vec<String> {
    read_calls(&directory().join(name)).into_iter().map(|(call, _)| call).collect()
}

const HEADING: &str = "# Recorded by `make record-release`. tests/e2e/versions/releases.rs explains this file.\n";
/// Records of one stream in one run. Enough for shapes and tallies in both windows.
const RECORDS: u64 = 40;
/// 10:59:40 on the day of the samples, so that the records lie in two windows.
const FIRST_SECOND: u64 = 1_464_778_780;
/// 09:00 on the day of the samples, so that the pack has a window of its own.
const PACKED_SECOND: u64 = 1_464_771_600;
/// 07:00 and 08:00 two days before the samples, and 08:00 on their day.
const INDEXED_SECONDS: [u64; 3] = [1_464_591_600, 1_464_595_200, 1_464_768_000];
/// An index needs 256.
const INDEXED_STREAMS: u64 = 300;
/// Each has about 16 KiB.
const PACKED_EXTENTS: u64 = 36;
