//! Queries end on all nodes when they take too long or the client disconnects.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::harness::{Client, Mesh, Protocol, Record, SHORT_TIMEOUT, Weight, eventually, now_nanos, records};

/// Returns a query that is slow on the records of [`fill`], because it parses each line many times.
fn slow_query() -> String {
    let parsers = "| json ".repeat(60);
    format!("count_over_time({{app=\"slow\"}} {parsers} | field_0=\"none\" [1h])")
}

/// Pushes about ten megabytes of lines with many fields to each node.
fn fill(mesh: &Mesh) {
    let fields: Vec<String> = (0..100).map(|field| format!("\"field_{field}\":\"value {field}\"")).collect();
    let line = format!("{{{}}}", fields.join(","));
    let base = now_nanos() - 60_000_000_000;
    for at in 0..mesh.nodes.len() {
        for batch in 0..5u64 {
            let at_nanos = base + (at as u64 * 100 + batch) * 1_000_000;
            let records: Vec<Record> =
                (0..1_000).map(|number| Record { at: at_nanos + number, line: line.clone() }).collect();
            Protocol::LokiProtobuf.push_well(&mesh.client(at), "slow", &records);
        }
    }
}

fn running(mesh: &Mesh) -> Vec<f64> {
    mesh.running().iter().map(|at| mesh.client(*at).metric("logmesh_scans_running").unwrap()).collect()
}

/// Returns queries that need minutes for a single block of [`fill_short`]: their templates use the maximum number of
/// steps on each line. Together, the queries cover all places where LogQL allows templates.
fn hostile_queries() -> Vec<String> {
    let loops = "{{__line__}}{{range $i := 1000}}{{range $j := 1000}}{{$i}}{{end}}{{end}}";
    let grows = "{{$x := .l}}{{range 1000}}{{$x = printf `%s%s` $x $x}}{{end}}{{$x}}";
    let replaces = "{{regexReplaceAll `([ab]?){900}c` (repeat 8000 .l) `x`}}";
    let mut queries: Vec<String> = [loops, grows, replaces]
        .map(|template| format!("{{app=\"short\"}} | regexp `(?P<l>.*)` | line_format \"{template}\" |= \"nothing\""))
        .into();
    queries.push(format!("{{app=\"short\"}} | label_format x=\"{loops}\" | x=\"nothing\""));
    queries.push(format!("sum(count_over_time({{app=\"short\"}} | label_format x=\"{loops}\" | x=\"nothing\" [1h]))"));
    queries
}

/// Pushes many short lines to a node, so that each block contains many of them. They differ, because a query evaluates
/// equal lines once.
fn fill_short(mesh: &Mesh) {
    let base = now_nanos() - 60_000_000_000;
    let line =
        |number: u64| format!("{}{}", "abba".repeat(9), format!("{number:014b}").replace('0', "a").replace('1', "b"));
    for batch in 0..4 {
        let at = base + batch * 1_000_000;
        let records = (0..10_000).map(|number| Record { at: at + number, line: line(number) });
        Protocol::LokiProtobuf.push_well(&mesh.client(0), "short", &records.collect::<Vec<_>>());
    }
}

#[test]
fn hostile_queries_time_out_without_blocking_others() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_QUERY_TIMEOUT", "1s"), ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")]);
    fill_short(&mesh);
    eventually(SHORT_TIMEOUT, "all records are in sealed blocks", || {
        let segments = mesh.client(0).json("/logmesh/v1/status")["segments"].clone();
        (segments["batches"] == segments["sealed_batches"] && segments["batches"].as_u64() > Some(0)).then_some(())
    });
    let queries = hostile_queries();
    let hostile = &|query: &str| {
        let client = Client::with_timeout(mesh.nodes[0].plan.http, SHORT_TIMEOUT);
        client.get_with("/loki/api/v1/query_range", &[("query", query)]).unwrap()
    };
    std::thread::scope(|scope| {
        let asked: Vec<_> = queries.iter().map(|query| scope.spawn(move || (query, hostile(query)))).collect();
        eventually(SHORT_TIMEOUT, "scans run", || (running(&mesh)[0] > 0.0).then_some(()));
        // Pushes and label queries must still work meanwhile.
        Protocol::LokiProtobuf.push_well(&mesh.client(0), "meanwhile", &records(10));
        assert_eq!(mesh.client(0).get("/loki/api/v1/labels").unwrap().status, 200);
        for (query, reply) in asked.into_iter().map(|asked| asked.join().unwrap()) {
            assert_eq!(reply.status, 504, "{query}: {}", reply.text());
            assert!(reply.text().contains("query.timeout"), "{query}: {}", reply.text());
        }
    });
    let begun = Instant::now();
    eventually(SHORT_TIMEOUT, "all scans have ended", || (running(&mesh)[0] == 0.0).then_some(()));
    println!("the last scan ended {:?} after the last answer", begun.elapsed());
    let cancelled = mesh.client(0).metric("logmesh_scans_cancelled_total");
    assert_eq!(cancelled, Some(queries.len() as f64), "every scan was cancelled");
}

/// Returns queries with regular expressions for which a match can begin at every byte of a line, but is never complete.
/// They contain no literal text that a faster search could look for first.
fn hostile_expressions() -> Vec<String> {
    let expression = "[xy]*x[xy]{1000}[a-c]";
    let whole = "regexp `(?P<l>.*)`";
    [
        format!("|~ `{expression}`"),
        format!("| {whole} | l=~`.*{expression}`"),
        format!("| regexp `(?P<part>{expression})`"),
        format!("| label_format n=`{{{{ __line__ | count \"{expression}\" }}}}`"),
    ]
    .map(|stages| format!("{{app=\"long\"}} {stages}"))
    .into()
}

#[test]
fn a_regular_expression_on_a_long_line_times_out() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_QUERY_TIMEOUT", "1s")]);
    // A long random line.
    let mut noise = 1u32;
    let line: String = (0..256 << 10)
        .map(|_| {
            noise = noise.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            if noise >> 31 == 0 { 'x' } else { 'y' }
        })
        .collect();
    Protocol::LokiProtobuf.push_well(&mesh.client(0), "long", &[Record { at: now_nanos() - 1_000_000_000, line }]);
    for query in hostile_expressions() {
        let client = Client::with_timeout(mesh.nodes[0].plan.http, SHORT_TIMEOUT);
        let reply = client.get_with("/loki/api/v1/query_range", &[("query", &query)]).unwrap();
        assert_eq!(reply.status, 504, "{query}: {}", reply.text());
        let begun = Instant::now();
        eventually(SHORT_TIMEOUT, "all scans have ended", || (running(&mesh)[0] == 0.0).then_some(()));
        assert!(begun.elapsed() < Duration::from_secs(2), "{query}: its scan continued for {:?}", begun.elapsed());
    }
}

#[test]
fn a_query_waits_for_slow_scans_on_other_nodes() {
    let _turn = Weight::Alone.turn();
    // The scan takes several times as long as `LOGMESH_QUERY_SILENT_AFTER`.
    let mesh = Mesh::start(2, &[("LOGMESH_QUERY_TIMEOUT", "10m"), ("LOGMESH_QUERY_SILENT_AFTER", "1s")]);
    fill(&mesh);
    let client = Client::with_timeout(mesh.nodes[0].plan.http, Duration::from_secs(600));
    let parsers = "| json last=\"field_99\" ".repeat(150);
    let query = format!("sum(count_over_time({{app=\"slow\"}} {parsers} | last=\"value 99\" [1h]))");
    let begun = Instant::now();
    let reply = client.get_with("/loki/api/v1/query", &[("query", &query)]).unwrap();
    let took = begun.elapsed();
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert!(reply.is_complete(), "{}", reply.text());
    assert_eq!(reply.json()["data"]["result"][0]["value"][1], "10000", "{}", reply.text());
    assert!(took > Duration::from_secs(2), "too fast for this test: {took:?}");
}

#[test]
fn scans_on_all_nodes_end_when_the_client_disconnects() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(2, &[("LOGMESH_QUERY_TIMEOUT", "10m")]);
    fill(&mesh);
    let query = form_urlencoded::Serializer::new(String::new()).append_pair("query", &slow_query()).finish();
    let mut client = TcpStream::connect(mesh.nodes[0].plan.http).unwrap();
    write!(client, "GET /loki/api/v1/query?{query} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    // Wait until both nodes have been scanning for a while, because a metric query begins with short scans for
    // duplicates.
    let mut looks = 0;
    eventually(SHORT_TIMEOUT, "both nodes scan for a while", || {
        looks = if running(&mesh).iter().all(|running| *running > 0.0) { looks + 1 } else { 0 };
        (looks == 5).then_some(())
    });
    drop(client);
    eventually(SHORT_TIMEOUT, "all scans have ended", || {
        running(&mesh).iter().all(|running| *running == 0.0).then_some(())
    });
    for at in mesh.running() {
        let cancelled = mesh.client(at).metric("logmesh_scans_cancelled_total");
        assert_eq!(cancelled, Some(1.0), "the scan on node {at} was cancelled");
    }
}

#[test]
fn a_query_that_takes_too_long_gets_a_504() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_QUERY_TIMEOUT", "700ms")]);
    fill(&mesh);
    let reply = mesh.client(0).get_with("/loki/api/v1/query", &[("query", &slow_query())]).unwrap();
    assert_eq!(reply.status, 504, "{}", reply.text());
    assert!(reply.text().contains("query.timeout"), "{}", reply.text());
    eventually(SHORT_TIMEOUT, "all scans have ended", || {
        running(&mesh).iter().all(|running| *running == 0.0).then_some(())
    });
    // The scan could also have ended by itself, so check that it was cancelled.
    assert_eq!(mesh.client(0).metric("logmesh_scans_cancelled_total"), Some(1.0), "the scan was cancelled");
    let quick = mesh.client(0).get_with("/loki/api/v1/query", &[("query", "vector(1) + vector(1)")]).unwrap();
    assert_ne!(quick.status, 504, "other queries are answered: {}", quick.text());
    let labels = Client::with_timeout(mesh.nodes[0].plan.http, Duration::from_secs(10));
    assert_eq!(labels.get("/loki/api/v1/labels").unwrap().status, 200);
}
