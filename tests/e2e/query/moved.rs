//! Selectors match the labels that a limit has turned into metadata.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::selectors::index;
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Received, Tail, Weight, count, find_all, now_nanos};
use crate::storage::damage::wait_sealed;
use crate::storage::erasure::delete;

/// Selectors, and the lines that they find.
const CASES: [(&str, &str); 7] = [
    ("{team=`a`}", "a1 a2 plain"),
    ("{team=~`a|b`, l0=`v`}", "a1 a2 b"),
    ("{team=~`b.*`}", "b"),
    ("{l0=`v`, team!=`a`}", "b"),
    ("{service_name=~`.+`, team=``}", "other"),
    ("{logmesh_moved=`team`, team=`b`}", "b"),
    ("{team=`own`}", ""),
];

#[test]
fn all_queries_match_moved_labels_in_the_tail_in_extents_and_in_indexes() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "3s")]);
    let node = &mut mesh.nodes[0];
    push(&node.client(), now_nanos() - 2 * HOUR_NANOS);
    CASES.iter().for_each(|case| check(&node.client(), case));
    wait_sealed(&node.client());
    CASES.iter().for_each(|case| check(&node.client(), case));
    index(node);
    let client = &node.client();
    CASES.iter().for_each(|case| check(client, case));
    let (a, b) = ("sum(count_over_time({team=`a`}[1d]))", "sum(count_over_time({team=`b`}[1d]))");
    assert_eq!(ask(client, "query", &format!("10 * {a} + {b}"))["result"][0]["value"][1], "31");
    let volumes = ask(client, "index/volume", "{team=~`a|b`}");
    assert_eq!([&volumes["result"][0]["metric"]["team"], &volumes["result"][0]["value"][1]], ["a", "9"], "{volumes}");
    let out = node.plan.data.with_extension("export");
    client.run(&["export", "{team=`b`}", "--since", "1d", "--format", "jsonl", "--out", out.to_str().unwrap()]);
    let exported = glob::glob(&format!("{}/*/date=*/*", out.display())).unwrap().map(Result::unwrap);
    let exported = String::from_iter(exported.map(|file| std::fs::read_to_string(file).unwrap()));
    assert_eq!(Vec::from_iter(exported.lines().map(|row| row.contains(r#""body":"b""#))), [true], "{exported}");
    delete(node, "- --since 1d --yes", "{l0=`v`, team!=`a`}").expect("the request is accepted");
    check(client, &("{l0=`v`}", "a1 a2"));
    check(client, &("{team=`b`}", ""));
}

#[test]
fn an_entry_with_a_moved_label_counts_once_if_two_nodes_have_received_it() {
    let _turn = Weight::Light.turn();
    let (mesh, time) = (Mesh::start(2, &[]), now_nanos() - HOUR_NANOS / 60);
    (0..2).for_each(|at| push(&mesh.client(at), time));
    for _ in 0..2 {
        assert_eq!(["{team=`a`}", "{team=`b`}"].map(|selector| count(&mesh.client(0), selector)), [3, 1]);
    }
}

#[test]
fn a_tail_matches_moved_labels_but_the_selector_of_a_token_does_not() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| {});
    let admin = &mesh.client(0);
    let member = &admin.with_token(&mesh.token("read&selector=%7Bteam%3D%22a%22%7D"));
    let open = |client, query| (Tail::open(client, &[("query", query)], &[]).unwrap(), Received::default());
    let mut tails = [open(admin, "{team=`a`}"), open(member, "{service_name=~`.+`}")];
    push(admin, now_nanos());
    admin.push(&json!({"team": "a"}), [json!([(now_nanos() + 9).to_string(), "last"])]);
    for (tail, received) in &mut tails {
        tail.read_until(received, LONG_TIMEOUT, "the last line", |received| received.lines.contains_key("last"));
    }
    tails[0].1.assert_exactly(["a1", "a2", "plain", "last"]);
    tails[1].1.assert_exactly(["plain", "last"]);
    let (tail, received) = &mut tails[1];
    tail.read_until(received, LONG_TIMEOUT, "the warning", |received| {
        format!("{received:?}").contains("into metadata")
    });
    let found = find_all(member, "{team=~`a|b`}");
    assert!(!found.complete && Vec::from_iter(found.lines.into_keys()) == ["last", "plain"]);
    let values = member.get_with("/loki/api/v1/label/l0/values", &[("query", "{team=`a`}")]).unwrap();
    assert_eq!((values.json()["data"].as_array().map_or(0, Vec::len), values.is_complete()), (0, false));
    // Neither a query for other streams nor another team lacks anything.
    assert!(find_all(member, "{team=`a`, l0=``}").complete);
    let others = &admin.with_token(&mesh.token("read&selector=%7Bteam!~%22a%7Cb%7C%22%7D"));
    let found = find_all(others, "{service_name=~`.+`}");
    assert!(found.complete && Vec::from_iter(found.lines.into_keys()) == ["filler"]);
}

#[test]
fn the_preview_of_a_rule_counts_records_with_moved_labels() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = &mesh.client(0);
    push(client, now_nanos() - HOUR_NANOS / 60);
    for (flags, expected) in [
        ("--selector {team=`a`}", "3 of 305"),
        ("--selector {l0=`v`,team!=`a`}", "1 of 305"),
        ("--selector {team=`a`} --regex a[12]", "2 of 305"),
    ] {
        let said = client.run(&format!("rules add r --drop --dry-run {flags}"));
        assert!(said.contains(expected), "{flags}: {said}");
    }
}

/// Pushes three lines whose `team` is beyond the default limit of labels, and enough other streams for an index.
pub(super) fn push(client: &Client, time: u64) {
    let with = |team| Value::from_iter((0..15).map(|at| (format!("l{at}"), "v")).chain([("team".to_owned(), team)]));
    let mut streams = vec![
        (with("a"), "a1", json!({})),
        (with("b"), "b", json!({})),
        (with("a"), "a2", json!({"team": "own"})),
        (json!({"team": "a"}), "plain", json!({})),
        (json!({"app": "other"}), "other", json!({"team": "a"})),
    ];
    streams.extend((0..300).map(|pod| (json!({"team": "z", "pod": pod.to_string()}), "filler", json!({}))));
    let streams = streams.into_iter().zip(time..).map(
        |((labels, line, metadata), time)| json!({"stream": labels, "values": [[time.to_string(), line, metadata]]}),
    );
    let reply = client.try_push(None, &streams.collect());
    assert!(reply.text().contains("stored, but cut or adapted"), "{}", reply.text());
}

fn check(client: &Client, (selector, lines): &(&str, &str)) {
    let expected = BTreeSet::from_iter(lines.split_whitespace());
    let found = ask(client, "query_range", selector);
    let values = found["result"].as_array().unwrap().iter().flat_map(|stream| stream["values"].as_array().unwrap());
    assert_eq!(BTreeSet::from_iter(values.map(|value| value[1].as_str().unwrap())), expected, "{selector}");
    for stages in ["", " | logfmt | level=``"] {
        let count = ask(client, "query", &format!("sum(count_over_time({selector}{stages} [1d])) or vector(0)"));
        assert_eq!(count["result"][0]["value"][1], expected.len().to_string(), "{selector}{stages}");
    }
    let has_moved = ["a1", "a2", "b"].iter().any(|line| expected.contains(line));
    let series = ask(client, "series", selector).to_string();
    assert_eq!(series.contains("logmesh_moved"), has_moved, "{selector}: {series}");
    let values = ask(client, "label/l0/values", selector).to_string();
    assert_eq!(values.contains("\"v\""), has_moved, "{selector}: {values}");
}

pub(super) fn ask(client: &Client, path: &str, query: &str) -> Value {
    let parameters = [("query", query), ("match[]", query), ("since", "1d")];
    let reply = client.get_with(&format!("/loki/api/v1/{path}"), &parameters).expect("the node answers");
    assert_eq!((reply.status, reply.is_complete()), (200, true), "{path} {query}");
    reply.json()["data"].take()
}

const HOUR_NANOS: u64 = 3_600_000_000_000;
