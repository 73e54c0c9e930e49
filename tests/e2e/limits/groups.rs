//! Aggregations over more groups than fit into the memory of a query.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::{Client, Mesh, Protocol, Record, Weight, now_nanos, size_from_env};

#[test]
fn three_nodes_group_more_values_than_fit_into_memory() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(3, &[("LOGMESH_QUERY_MEMORY_MAX", "8MiB")]);
    let start = now_nanos() - 60 * SECOND;
    let record = |at: u64, user: u64| Record {
        at: start + at,
        line: format!("user=regular-customer-{user:05} size={}", user % 7),
    };
    for node in 0..3 {
        // Each node has 24,000 of 36,000 users once. User 5 leads only on all nodes together.
        let users = (0..36_000).filter(|user| user % 3 != node).chain([5; 3]).chain([30_000 + node; 6]);
        let records: Vec<Record> = users.zip(0..).map(|(user, at)| record(node * 100_000 + at, user)).collect();
        Protocol::LokiProtobuf.push_well(&mesh.client(node as usize), &format!("shop{node}"), &records);
        // All nodes receive this entry, which counts once.
        Protocol::LokiProtobuf.push_well(&mesh.client(node as usize), "shop", &[record(SECOND, 9)]);
    }
    let time = start + 10 * SECOND;
    let counts = r#"sum by (user) (count_over_time({app=~"shop.*"} | logfmt [1m]))"#;
    let sums = r#"sum by (user) (sum_over_time({app=~"shop.*"} | logfmt | unwrap size [1m]))"#;
    let cases = [
        (
            format!("sort_desc(topk(3, {counts}))"),
            json!([["regular-customer-00005", "11"], ["regular-customer-30000", "8"], ["regular-customer-30001", "8"]]),
        ),
        (format!("count({counts} == 2)"), json!([[null, "35995"]])),
        (format!("{counts} == 3"), json!([["regular-customer-00009", "3"]])),
        (format!("bottomk(2, {sums} > 0)"), json!([["regular-customer-00001", "2"], ["regular-customer-00008", "2"]])),
    ];
    for (at, (query, expected)) in cases.iter().enumerate() {
        assert_eq!(&instant(&mesh.client(at % 3), query, time).0, expected, "{query}");
    }
    let lines = instant(&mesh.client(0), &format!("count({counts})"), time).1;
    assert!(lines >= 2 * 72_000, "the query should need several passes, but has read {lines} lines");

    let (query, end) = (format!("topk(1, {counts})"), (time + 20 * SECOND).to_string());
    let params = [("query", &*query), ("start", &time.to_string()), ("end", &end), ("step", "10s")];
    let result = mesh.client(1).get_with("/loki/api/v1/query_range", &params).unwrap().json()["data"]["result"].take();
    let values: Vec<&Value> = result[0]["values"].as_array().unwrap().iter().map(|point| &point[1]).collect();
    assert_eq!(
        (&result[0]["metric"], json!(values)),
        (&json!({"user": "regular-customer-00005"}), json!(["11", "11", "11"]))
    );

    let refused =
        mesh.client(0).get_with("/loki/api/v1/query", &[("query", counts), ("time", &time.to_string())]).unwrap();
    assert!(refused.status == 400 && refused.text().contains("maximum number of series (500)"), "{}", refused.text());
}

#[test]
fn quantiles_of_more_values_than_fit_into_memory_are_exact() {
    let _turn = Weight::Heavy.turn();
    let settings = [("LOGMESH_QUERY_MEMORY_MAX", "8MiB"), ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")];
    let (mesh, start) = (Mesh::start(2, &settings), (now_nanos() / SECOND - 700) * SECOND);
    let push = |node: u64, numbers: std::ops::Range<u64>| {
        let records = numbers.map(|n| Record { at: start + n * 1_000_000 + 1, line: format!("took={n}") });
        Protocol::LokiProtobuf.push_well(&mesh.client(node as usize), "shop", &Vec::from_iter(records));
    };
    (0..12).for_each(|part| push(part / 6, part * 50_000..(part + 1) * 50_000));
    // Both nodes have these.
    push(1, 200_001..200_101);
    let median = |window| format!("quantile_over_time(0.5, {{app=`shop`}} | logfmt | unwrap took [{window}]) by (app)");
    let (found, lines) = instant(&mesh.client(0), &median("10m"), start + 600 * SECOND);
    assert_eq!((found, lines / 600_000), (json!([["shop", "299999.5"]]), 2));

    let [first, last] = [120, 600].map(|seconds| (start + seconds * SECOND).to_string());
    let params = [("query", &*median("2m")), ("start", &first), ("end", &last), ("step", "2m"), ("align", "false")];
    let reply = mesh.client(1).get_with("/loki/api/v1/query_range", &params).unwrap();
    assert!(reply.status == 200 && reply.is_complete(), "{}", reply.text());
    let points = reply.json()["data"]["result"][0]["values"].take();
    let values = Vec::from_iter(points.as_array().unwrap().iter().map(|point| point[1].as_str().unwrap()));
    assert_eq!(values, ["59999.5", "179999.5", "299999.5", "419999.5", "539999.5"]);
}

#[test]
#[ignore = "pushes five million lines; `make soak-groups` runs it"]
fn five_million_groups_stay_within_the_memory_limit() {
    let _turn = Weight::Alone.turn();
    let (values, memory_max) =
        (size_from_env("LOGMESH_TEST_GROUPS", 5_000_000), size_from_env("LOGMESH_TEST_GROUPS_MIB", 512));
    let mut mesh =
        Mesh::start(1, &[("LOGMESH_QUERY_MEMORY_MAX", &format!("{memory_max}MiB")), ("LOGMESH_QUERY_TIMEOUT", "5m")]);
    let start = now_nanos() - 60 * SECOND;
    let id =
        |number: u64| format!("{:032x}", u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835));
    let record =
        |at: u64| Record { at: start + at, line: format!(r#"{{"id":"{}","size":{}}}"#, id(at % values), at % 1_000) };
    for first in (0..=values).step_by(20_000) {
        Protocol::LokiProtobuf.push_well(
            &mesh.client(0),
            "ids",
            &Vec::from_iter((first..(values + 1).min(first + 20_000)).map(record)),
        );
    }
    let counts = r#"sum by (id) (count_over_time({app="ids"} | json [1m]))"#;
    let cases = [
        (format!("count({counts})"), json!([[null, values.to_string()]])),
        (format!("topk(1, {counts})"), json!([[id(0), "2"]])),
        (r#"max(avg_over_time({app="ids"} | json | unwrap size [1m]) by (id))"#.to_owned(), json!([[null, "999"]])),
        (format!("count(count by (id) ({counts}))"), json!([[null, values.to_string()]])),
    ];
    for (query, expected) in cases {
        // A new process has no peak from storing or from the previous query.
        mesh.nodes[0].terminate();
        mesh.nodes[0].start();
        mesh.nodes[0].wait_ready();
        let (node, begun) = (&mesh.nodes[0], std::time::Instant::now());
        let (before, client) = (node.memory("VmRSS"), Client::with_timeout(node.plan.http, Duration::from_secs(300)));
        let (result, lines) = instant(&client.uncached(), &query, start + 10 * SECOND);
        let more = node.memory("VmHWM").saturating_sub(before) >> 20;
        println!("{query}: {:?}, {} passes, {more} MiB more at the peak", begun.elapsed(), lines / values);
        assert_eq!(result, expected, "{query}");
        assert!(more <= memory_max, "{query}: {more} MiB");
    }
}

/// Returns the first label and the value of each series of a complete answer, and the number of lines that were read.
fn instant(client: &Client, query: &str, time: u64) -> (Value, u64) {
    let reply = client.get_with("/loki/api/v1/query", &[("query", query), ("time", &time.to_string())]).unwrap();
    assert!(reply.status == 200 && reply.is_complete(), "{query}: {}", reply.text());
    let data = &reply.json()["data"];
    let short = |one: &Value| json!([one["metric"].as_object().unwrap().values().next(), one["value"][1]]);
    let lines = data["stats"]["summary"]["totalLinesProcessed"].as_u64().unwrap();
    (data["result"].as_array().unwrap().iter().map(short).collect(), lines)
}

const SECOND: u64 = 1_000_000_000;
