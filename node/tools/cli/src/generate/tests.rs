//! Tests `logmesh generate` with a fake node that gives prepared answers.

use std::net::TcpListener;
use std::thread;
use std::time::Instant;

use clap::Parser;

use super::super::fake_node::{Seen, serve};
use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    generate: Generate,
}

fn parse(arguments: &[&str]) -> Generate {
    Line::try_parse_from([&["generate"], arguments].concat()).unwrap().generate
}

fn printed(arguments: &[&str]) -> String {
    let mut out = Vec::new();
    parse(arguments).print(&mut out).unwrap();
    String::from_utf8(out).unwrap()
}

/// Sends one small push to a fake node that gives `answers` in order. Returns the outcome, the output, and the requests.
fn send(arguments: &[&str], answers: &'static [&'static str]) -> (Result<Exit, Failure>, String, Vec<Seen>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/loki/api/v1/push", listener.local_addr().unwrap());
    let node = thread::spawn(move || answers.iter().map(|answer| serve(&listener, answer)).collect());
    let mut out = Vec::new();
    let generate = parse(&[&["--size", "1000", "--clients", "1", "--to", &url], arguments].concat());
    let outcome = generate.send(&url, &mut out);
    (outcome, String::from_utf8(out).unwrap(), node.join().unwrap())
}

#[test]
fn the_same_seed_and_end_give_the_same_output() {
    let arguments = ["--size", "3MB", "--until", "2026-01-02T03:04:05Z", "--seed"];
    let first = printed(&[&arguments[..], &["7"]].concat());
    assert!((3_000_000..3_001_000).contains(&first.len()) && first.ends_with("}\n"), "{} bytes", first.len());
    assert!(first == printed(&[&arguments[..], &["7"]].concat()));
    assert!(first != printed(&[&arguments[..], &["8"]].concat()));
    let times: Vec<&str> = first.lines().map(|line| &line[9..35]).collect();
    assert!(times.is_sorted() && times[0] == "2026-01-02T02:04:05.000000", "{}", times[0]);
    assert!(times.last().unwrap().starts_with("2026-01-02T03:04:0"), "{:?}", times.last());
}

#[test]
fn the_two_files_of_a_push_have_the_same_records() {
    for kind in ["java", "application", "otlp"] {
        let directory = tempfile::tempdir().unwrap();
        let write = || parse(&["--kind", kind, "--size", "50000"]).write_pushes(directory.path());
        assert!(matches!(write(), Ok(Exit::Done)));
        assert!(write().unwrap_err().to_string().contains("not empty"));
        let read = |extension: &str| std::fs::read(directory.path().join(format!("00000000.{extension}"))).unwrap();
        let (limits, now) = (logmesh_ingest::Limits::default(), now());
        let decode = if kind == "otlp" {
            logmesh_ingest::otlp::decode_protobuf
        } else {
            logmesh_ingest::loki_push::decode_protobuf
        };
        let accepted = decode(&read("push"), &limits, now).unwrap().record_count;
        let records = String::from_utf8(read("ndjson")).unwrap();
        let records: Vec<serde_json::Value> = records.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(accepted, records.len() as u64, "{kind}");
        let hosts =
            records.iter().map(|record| record["labels"][if kind == "otlp" { "host.name" } else { "host" }].as_str());
        assert_eq!(hosts.collect::<std::collections::BTreeSet<_>>().len(), 4, "{kind}");
        assert!(records.iter().all(|record| record["log"].is_object() == (kind != "java")), "{kind}");
    }
}

#[test]
fn runs_with_different_seeds_send_different_streams() {
    let hosts = |seed: &str| {
        let generate = parse(&["--seed", seed, "--to", "x"]);
        let stream = |client| generate.generator(client).next_entry(0, &mut String::new()).labels()[1].clone();
        (0..4).map(stream).collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(hosts("1").union(&hosts("2")).count(), 8);
}

#[test]
fn a_push_is_sent_again_after_the_pause_that_the_node_asks_for() {
    let begun = Instant::now();
    let (outcome, report, seen) =
        send(&["--json"], &["503 Busy;retry-after: 1|wait", "429 Slow;retry-after: 0", "204 Ok"]);
    assert!(matches!(outcome, Ok(Exit::Done)), "{outcome:?}");
    assert!(begun.elapsed() >= Duration::from_secs(1));
    assert!(seen.len() == 3 && seen.iter().all(|request| *request == seen[0]), "the same push was sent three times");
    assert_eq!(seen[0].0, "POST /loki/api/v1/push HTTP/1.1");
    assert!(seen[0].1.contains(r#"host="host-1", level="info", job="generate"}"#), "{}", seen[0].1);
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_eq!((&report["errors"], &report["retries"]), (&0.into(), &2.into()), "{report}");
    assert!(report["lines"].as_u64() > Some(1) && report["bytes"].as_u64() >= Some(1_000), "{report}");
}

#[test]
fn a_refusal_ends_the_run_and_says_what_to_do() {
    for (answer, wanted) in [
        ("404 Not Found|404 page not found", "such as http://127.0.0.1:3100"),
        ("401 Unauthorized|no org id", "--tenant"),
        ("400 Bad|timestamp too old", "--since"),
    ] {
        let (outcome, report, _) = send(&[], Box::leak(Box::new([answer])));
        let error = outcome.expect_err("the node refused").to_string();
        let (status, reason) = answer.split_once('|').unwrap();
        assert!(error.contains(wanted) && error.contains(reason) && error.contains(&status[..3]), "{error}");
        assert!(report.contains("errors   1\n"), "{report}");
    }
}

#[test]
fn other_failures_are_counted() {
    for answer in ["500 Error|a bug", "400 Bad;logmesh-records: stored=1, rejected=1|line 2: too old"] {
        let (outcome, report, _) = send(&[], Box::leak(Box::new([answer])));
        assert!(matches!(outcome, Ok(Exit::Failed)), "{outcome:?}");
        assert!(report.contains("errors   1\n"), "{report}");
    }
}

#[test]
fn the_rate_is_an_upper_limit_and_the_duration_an_end() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        loop {
            serve(&listener, "204 Ok");
        }
    });
    let mut out = Vec::new();
    let arguments = ["--rate", "100lines", "--duration", "500ms", "--json", "--to", &url];
    assert!(matches!(parse(&arguments).send(&url, &mut out), Ok(Exit::Done)));
    let report: serde_json::Value = serde_json::from_slice(&out).unwrap();
    // Five pushes with ten lines each, and one at the start.
    assert!((10..=60).contains(&report["lines"].as_u64().unwrap()), "{report}");
}

#[test]
fn wrong_values_are_explained() {
    for (arguments, wanted) in [
        (["--kind", "xml"], "possible values: access, json"),
        (["--size", "much"], "write it like"),
        (["--rate", "5"], "200lines"),
        (["--duration", "10s"], "--to <URL>"),
    ] {
        let error = Line::try_parse_from([&["generate"], &arguments[..]].concat()).unwrap_err().to_string();
        assert!(error.contains(wanted), "{error}");
    }
}
