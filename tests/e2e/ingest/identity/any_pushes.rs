//! The property: for any sequence of pushes over any protocol, queries return and count each record that differs from the
//! others in anything. The alphabets are tiny, so most records differ from another in only one thing, or in nothing.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::{Strategy, prop_oneof};
use proptest::sample::{select, subsequence};
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::Value;

use super::senders::{Protocol, Record, Sockets};
use super::{SECOND, get, list, seal, start, wait_sealed};
use crate::harness::{Client, Mesh, Weight, count, now_nanos, size_from_env};

/// One request.
#[derive(Clone, Debug)]
struct Push {
    protocol: Protocol,
    node: usize,
    records: Vec<Record>,
}

/// A record as a query shows it: its stream, its millisecond, its line, and its values of [`FIELDS`].
type Shown = (String, u64, String, Vec<Option<String>>);

/// `make soak` sets `LOGMESH_TEST_IDENTITY_CASES`.
#[test]
fn each_record_of_any_pushes_is_returned_and_counted() {
    let _turn = Weight::Heavy.turn();
    let sockets = Sockets::new();
    let mut mesh = start(|plan| plan.arguments.extend(sockets.arguments()));
    let (strategy, mut runner) = (pushes((now_nanos() / SECOND - 60) * 1000), TestRunner::default());
    let draw = |_| strategy.new_tree(&mut runner).unwrap().current();
    let cases: Vec<Vec<Push>> = (0..size_from_env("LOGMESH_TEST_IDENTITY_CASES", 2)).map(draw).collect();
    let half = |pushes: &[Push]| pushes.len() / 2;
    for (case, pushes) in cases.iter().enumerate() {
        send(&mesh, &sockets, case, &pushes[..half(pushes)]);
        check(&mesh.client(0), case, &pushes[..half(pushes)]);
    }
    seal(&mut mesh);
    for (case, pushes) in cases.iter().enumerate() {
        check(&mesh.client(1), case, &pushes[..half(pushes)]);
        send(&mesh, &sockets, case, &pushes[half(pushes)..]);
        check(&mesh.client(0), case, pushes);
    }
    wait_sealed(&mesh);
    cases.iter().enumerate().for_each(|(case, pushes)| check(&mesh.client(1), case, pushes));
}

/// Generates pushes over all protocols, with records at the millisecond `millis` and the next.
fn pushes(millis: u64) -> impl Strategy<Value = Vec<Push>> {
    let values = vec(select(vec!["a", "b"]), FIELDS.len());
    let fields = (subsequence(FIELDS.to_vec(), 0..=FIELDS.len()).prop_shuffle(), values);
    let record = (select(vec![0, 0, 0, 1]), select(vec![0, 0, 0, 1]), select(vec!["ok", "ok", "an error"]), fields);
    let record = record.prop_map(move |(stream, later, line, (names, values))| Record {
        stream,
        millis: millis + later,
        line,
        fields: names.into_iter().zip(values).collect(),
    });
    let loki = select(vec![Protocol::LokiJson, Protocol::LokiProtobuf]);
    let further = vec(prop_oneof![loki, select(Protocol::ALL.to_vec())], 0..16);
    let protocols = further.prop_map(|further| [&Protocol::ALL[..], &further].concat()).prop_shuffle();
    protocols.prop_flat_map(move |protocols| {
        let push = |protocol| {
            (0..2usize, vec(record.clone(), 1..16)).prop_map(move |(node, records)| Push { protocol, node, records })
        };
        protocols.into_iter().map(push).collect::<Vec<_>>()
    })
}

fn send(mesh: &Mesh, sockets: &Sockets, case: usize, pushes: &[Push]) {
    for Push { protocol, node, records } in pushes {
        protocol.send((&mesh.client(*node), sockets), &app(case, *protocol), records);
    }
}

fn check(client: &Client, case: usize, pushes: &[Push]) {
    let mut most: BTreeMap<Shown, usize> = BTreeMap::new();
    for Push { protocol, records, .. } in pushes {
        for record in records {
            let value =
                |name: &&str| record.fields.iter().find(|field| field.0 == *name).map(|field| field.1.to_owned());
            let stream = record.app(&app(case, *protocol));
            let shown = (stream, record.millis, record.line.to_owned(), FIELDS.iter().map(value).collect());
            let most = most.entry(shown).or_default();
            *most = if protocol.keeps_timestamps() { 1 } else { *most + 1 };
        }
    }
    let query = selector(case);
    let found = entries(client, &query, ALL);
    let tally = |entries: &[Shown]| {
        let mut tally = BTreeMap::<Shown, usize>::new();
        entries.iter().for_each(|shown| *tally.entry(shown.clone()).or_default() += 1);
        tally
    };
    let times = tally(&found);
    assert_eq!(Vec::from_iter(times.keys()), Vec::from_iter(most.keys()), "{pushes:?}");
    times.iter().for_each(|(shown, times)| assert!(*times <= most[shown], "{times} times {shown:?} after {pushes:?}"));

    assert_eq!(count(client, &query), found.len() as u64, "{pushes:?}");
    assert_eq!(count(client, &format!("{query} != `none`")), found.len() as u64, "{pushes:?}");
    let with_user = found.iter().filter(|shown| shown.3[0].as_deref() == Some("a")).count() as u64;
    let user = "| json | user=`a` or m_user=`a` or ce_user=`a` | drop __error__";
    assert_eq!(count(client, &format!("{query} {user}")), with_user, "{pushes:?}");
    assert_eq!(entries(client, &format!("{query} | keep service_name"), ALL).len(), found.len(), "{pushes:?}");
    let limit = found.len().div_ceil(2);
    let limited = entries(client, &query, limit);
    assert_eq!(limited.len(), limit, "{pushes:?}");
    assert!(tally(&limited).iter().all(|(shown, part)| *part <= times[shown]), "{pushes:?}");
}

fn entries(client: &Client, query: &str, limit: usize) -> Vec<Shown> {
    let params = [("query", query), ("since", "4h"), ("limit", &limit.to_string())];
    let (answer, mut entries) = (get(client, "/loki/api/v1/query_range", &params), Vec::new());
    for stream in list(&answer["data"]["result"]) {
        for value in list(&stream["values"]) {
            let (labels, line) = (&stream["stream"], value[1].as_str().unwrap());
            // Plain lines have no metadata, so their fields are in the text.
            let document: Value = serde_json::from_str(line).unwrap_or_default();
            let field = |name: &&str| {
                let named = ["", "m_", "ce_"].iter().find_map(|prefix| labels[format!("{prefix}{name}")].as_str());
                named.or(document[*name].as_str()).map(str::to_owned)
            };
            let millis = value[0].as_str().unwrap().parse::<u64>().unwrap() / 1_000_000;
            let (app, line) = (labels["service_name"].as_str().unwrap(), document["msg"].as_str().unwrap_or(line));
            entries.push((app.to_owned(), millis, line.to_owned(), FIELDS.iter().map(field).collect()));
        }
    }
    entries
}

/// Returns the name of the sender. Both encodings of Loki's protocol write to the same streams.
fn app(case: usize, protocol: Protocol) -> String {
    if protocol.keeps_timestamps() { format!("case{case}-Loki") } else { format!("case{case}-{protocol:?}") }
}

fn selector(case: usize) -> String {
    format!(r#"{{service_name=~"case{case}-.*"}}"#)
}

const FIELDS: [&str; 2] = ["user", "order"];
/// More than the records of a case.
const ALL: usize = 1_000;
