//! Live tails: a client connects to any node, and receives the new entries of all nodes that match its query, each
//! once. Slow clients do not block others.

use std::time::{Duration, Instant};

use crate::harness::{
    LONG_TIMEOUT, Mesh, Protocol, Received, Record, SHORT_TIMEOUT, Tail, Weight, eventually, now_nanos, records,
    run_logmesh,
};

const QUERY: &str = "{app=\"followed\"}";

#[test]
fn a_tail_sends_recent_and_new_entries_once() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(3, &[]);
    let before = records(6);
    for (at, record) in before.iter().enumerate() {
        push_followed(&mesh, at % 3, std::slice::from_ref(record));
    }
    let mut tail = Tail::open(&mesh.client(1), &[("query", QUERY), ("limit", "4")], &[]).unwrap();
    let mut received = Received::default();
    tail.read_until(&mut received, SHORT_TIMEOUT, "the latest", |received| received.times.len() >= 4);
    received.assert_exactly(lines(&before[2..]));
    assert!(received.times.is_sorted(), "{:?}", received.times);

    let after = records(60);
    for (at, few) in after.chunks(2).enumerate() {
        push_followed(&mesh, at % 3, few);
    }
    tail.read_until(&mut received, SHORT_TIMEOUT, "new entries", |received| received.times.len() >= 64);
    received.assert_exactly(lines(&before[2..]).chain(lines(&after)));
    // The tail must not receive these entries, because they belong to another stream.
    push_other(&mesh);
    std::thread::sleep(Duration::from_millis(500));
    let last = records(1);
    push_followed(&mesh, 0, &last);
    tail.read_until(&mut received, SHORT_TIMEOUT, "the last", |received| received.times.len() >= 65);
    received.assert_exactly(lines(&before[2..]).chain(lines(&after)).chain(lines(&last)));
}

#[test]
fn entries_within_the_delay_are_sorted_by_time() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(2, &[]);
    let params = [("query", QUERY), ("delay_for", "2")];
    let mut tail = Tail::open(&mesh.client(0), &params, &[]).unwrap();
    let all = records(40);
    // Push the newer half to one node first, and then the older half to the other node.
    push_followed(&mesh, 0, &all[20..]);
    push_followed(&mesh, 1, &all[..20]);
    let mut received = Received::default();
    tail.read_until(&mut received, SHORT_TIMEOUT, "all", |received| received.times.len() >= 40);
    assert!(received.times.is_sorted(), "{:?}", received.times);
}

#[test]
fn a_tail_runs_the_whole_query_pipeline() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[]);
    let query = "{app=\"followed\"} |= \"keep\" | logfmt | level=\"warn\"";
    let flag = [("X-Loki-Response-Encoding-Flags", "categorize-labels")];
    let mut plain = Tail::open(&mesh.client(0), &[("query", query)], &[]).unwrap();
    let mut apart = Tail::open(&mesh.client(0), &[("query", query)], &flag).unwrap();
    let at = now_nanos();
    let wanted = "keep level=warn n=1";
    for (nanos, line) in [(at, "level=warn n=0"), (at + 1, "keep level=info"), (at + 2, wanted)] {
        push_followed(&mesh, 1, &[Record { at: nanos, line: line.to_owned() }]);
    }
    for (tail, labels) in [(&mut plain, "warn"), (&mut apart, "")] {
        let mut received = Received::default();
        tail.read_until(&mut received, SHORT_TIMEOUT, "the line", |received| !received.times.is_empty());
        received.assert_exactly([wanted]);
        let stream = &received.frame["streams"][0];
        assert_eq!(stream["stream"]["level"].as_str().unwrap_or(""), labels, "{stream}");
        if labels.is_empty() {
            assert_eq!(stream["values"][0][2]["parsed"]["level"], "warn", "{stream}");
            assert_eq!(received.frame["encodingFlags"][0], "categorize-labels");
        }
    }
}

#[test]
fn a_tail_follows_a_node_that_returns() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(3, &[]);
    let stored = records(3);
    push_followed(&mesh, 2, &stored);
    let mut tail = Tail::open(&mesh.client(0), &[("query", QUERY), ("limit", "1")], &[]).unwrap();
    let mut received = Received::default();
    tail.read_until(&mut received, SHORT_TIMEOUT, "the stored entry", |received| received.times.len() == 1);
    let first = records(1);
    push_followed(&mesh, 2, &first);
    tail.read_until(&mut received, SHORT_TIMEOUT, "before the kill", |received| received.times.len() == 2);
    mesh.nodes[2].kill9();
    mesh.nodes[2].start();
    mesh.nodes[2].wait_ready();
    // The node stores this record before the tail is connected to it again, so the tail must fetch it with a query.
    let second = records(1);
    push_followed(&mesh, 2, &second);
    tail.read_until(&mut received, LONG_TIMEOUT, "after the return", |received| received.times.len() >= 3);
    // The query must not return the two older entries that the limit has excluded.
    received.assert_exactly(lines(&stored[2..]).chain(lines(&first)).chain(lines(&second)));
    assert!(mesh.client(0).metric("logmesh_tail_losses_total") >= Some(1.0));
}

#[test]
fn a_tail_names_missing_nodes_until_they_return() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(3, &[]);
    let mut tail = Tail::open(&mesh.client(0), &[("query", QUERY)], &[]).unwrap();
    let mut received = Received::default();
    push_followed(&mesh, 1, &records(1));
    tail.read_until(&mut received, SHORT_TIMEOUT, "an entry", |received| received.times.len() == 1);
    assert!(received.frame["complete"] == true && received.frame["warnings"].is_null(), "{}", received.frame);

    let lost = mesh.nodes[2].short_id();
    mesh.nodes[2].kill9();
    tail.read_until(&mut received, SHORT_TIMEOUT, "the loss", |received| received.frame["complete"] == false);
    assert!(received.frame["warnings"][0].as_str().unwrap().contains(&lost), "{}", received.frame);
    // A new tail reports the missing node in its first frame.
    let mut late = Tail::open(&mesh.client(1), &[("query", QUERY)], &[]).unwrap();
    let mut received_late = Received::default();
    late.read_until(&mut received_late, SHORT_TIMEOUT, "the first frame", |received| !received.frame.is_null());
    assert_eq!(received_late.frame["complete"], false, "{}", received_late.frame);

    mesh.nodes[2].start();
    for (tail, received) in [(&mut tail, &mut received), (&mut late, &mut received_late)] {
        tail.read_until(received, LONG_TIMEOUT, "the return", |received| received.frame["complete"] == true);
    }
    // After a clean stop, none of the node's records can be missing, so the tail is complete without the node.
    let name = mesh.nodes[2].plan.name.clone();
    mesh.nodes[2].terminate();
    mesh.wait_member(0, &name, "away");
    let mut again = Tail::open(&mesh.client(0), &[("query", QUERY)], &[]).unwrap();
    let mut received_again = Received::default();
    again.read_until(&mut received_again, SHORT_TIMEOUT, "the first frame", |received| !received.frame.is_null());
    assert_eq!(received_again.frame["complete"], true, "{}", received_again.frame);
}

#[test]
fn a_slow_tail_blocks_nobody_and_reports_dropped_entries() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(2, &[]);
    let mut tail = Tail::open(&mesh.client(0), &[("query", QUERY), ("limit", "0")], &[]).unwrap();
    let filling = "x".repeat(4_000);
    let begun = Instant::now();
    // 80 MB, far more than sockets and queues can hold.
    for _ in 0..40 {
        let many: Vec<Record> = records(500)
            .into_iter()
            .map(|record| Record { line: format!("{} {filling}", record.line), ..record })
            .collect();
        push_followed(&mesh, 1, &many);
    }
    println!("80 MB pushed in {:?} while a tail did not read", begun.elapsed());
    let mut received = Received::default();
    tail.read_until(&mut received, LONG_TIMEOUT, "dropped entries", |received| received.dropped > 0);
    assert!(received.lines.values().all(|count| *count == 1), "no duplicates");
    let dropped = mesh.client(0).metric("logmesh_tail_entries_dropped_total").unwrap();
    println!("{} entries received, {dropped} dropped", received.times.len());
    // The tail continues.
    let last = records(1);
    push_followed(&mesh, 1, &last);
    tail.read_until(&mut received, LONG_TIMEOUT, "the last", |received| received.lines.contains_key(&last[0].line));
}

#[test]
fn invalid_tails_get_a_helpful_message() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_QUERY_TAILS_MAX", "1")]);
    let client = mesh.client(0);
    let refused = |params: &[(&str, &str)], status: u16, word: &str| {
        let (got, message) =
            Tail::open(&client, params, &[]).err().unwrap_or_else(|| panic!("{params:?} was accepted"));
        assert!(got == status && message.contains(word), "{params:?}: {got} {message}");
    };
    refused(&[], 400, "query");
    refused(&[("query", "{app=")], 400, "parse");
    refused(&[("query", "rate({app=\"a\"}[5m])")], 400, "metric");
    refused(&[("query", QUERY), ("delay_for", "6")], 400, "delay_for");
    refused(&[("query", QUERY), ("delay_for", "x")], 400, "delay_for");
    refused(&[("query", QUERY), ("limit", "100000")], 400, "limit");
    refused(&[("query", QUERY), ("start", "x")], 400, "start");
    let plain = client.get_with("/loki/api/v1/tail", &[("query", QUERY)]).unwrap();
    assert!(plain.status == 400 && plain.text().contains("WebSocket"), "{} {}", plain.status, plain.text());
    let first = Tail::open(&client, &[("query", QUERY)], &[]).unwrap();
    refused(&[("query", QUERY)], 429, "tails_max");
    drop(first);
    eventually(SHORT_TIMEOUT, "a new tail is accepted", || Tail::open(&client, &[("query", QUERY)], &[]).ok());
}

#[test]
fn closing_a_tail_frees_all_nodes() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(3, &[]);
    let tails: Vec<Tail> =
        (0..5).map(|at| Tail::open(&mesh.client(at % 3), &[("query", QUERY)], &[]).unwrap()).collect();
    let followers = |at: usize| mesh.client(at).metric("logmesh_tail_followers").unwrap();
    eventually(SHORT_TIMEOUT, "all nodes are followed", || (0..3).all(|at| followers(at) == 5.0).then_some(()));
    drop(tails);
    eventually(SHORT_TIMEOUT, "no node is followed", || (0..3).all(|at| followers(at) == 0.0).then_some(()));
    eventually(SHORT_TIMEOUT, "no tail is left", || {
        (0..3).all(|at| mesh.client(at).metric("logmesh_tails") == Some(0.0)).then_some(())
    });
}

#[test]
fn the_tail_command_explains_failures() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let node = mesh.client(0).url("");
    let (status, _, log) = run_logmesh(&["tail", "{app=", "--node", &node]);
    assert_eq!(status.code(), Some(1), "{log}");
    let (status, _, log) = run_logmesh(&["tail", QUERY, "--node", "http://127.0.0.1:1"]);
    assert_eq!(status.code(), Some(3), "{log}");
    let (status, _, log) = run_logmesh(&["tail", QUERY, "--delay-for", "9s", "--node", &node]);
    assert_eq!(status.code(), Some(2), "{log}");
}

fn push_followed(mesh: &Mesh, at: usize, records: &[Record]) {
    Protocol::LokiJson.push_well(&mesh.client(at), "followed", records);
}

fn push_other(mesh: &Mesh) {
    Protocol::LokiJson.push_well(&mesh.client(1), "other", &records(1));
}

fn lines(records: &[Record]) -> impl Iterator<Item = &str> {
    records.iter().map(|record| record.line.as_str())
}
