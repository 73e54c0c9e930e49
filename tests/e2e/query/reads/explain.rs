//! Queries that explain themselves, in the statistics of an answer and with `logmesh query --explain`.

use serde_json::Value;

use super::push_by_age;
use crate::access::tokens::create;
use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos, run_logmesh};

#[test]
fn a_query_says_what_each_node_has_skipped_and_read() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[SEAL_SOON]);
    fill(&[mesh.client(0), mesh.client(1)]);
    let client = mesh.client(0);
    let of_user = explain(&client, r#"sum(count_over_time({team=~".+"} | json | user="u0x3" [9h]))"#);
    let mut nodes =
        Vec::from_iter(of_user["nodes"].as_array().unwrap().iter().map(|scan| scan["node"].as_str().unwrap()));
    nodes.sort_by_key(|node| *node != mesh.nodes[0].id());
    assert_eq!(nodes, [mesh.nodes[0].id(), mesh.nodes[1].id()], "{of_user}");
    assert_eq!(sum(&of_user, "/blocks_skipped/fields") + sum(&of_user, "/blocks_read"), 12, "{of_user}");
    assert!(
        (1..4).contains(&sum(&of_user, "/blocks_read")) && of_user["seconds"]["scan"].as_f64() > Some(0.0),
        "{of_user}"
    );
    let by_text = explain(&client, r#"sum(count_over_time({team="team0"} |= "quokka" [9h]))"#);
    assert_eq!([sum(&by_text, "/blocks_skipped/text"), sum(&by_text, "/blocks_skipped/streams")], [6, 6], "{by_text}");

    let command = |query| run_logmesh(&["query", query, "--since", "9h", "--explain", "--node", &client.url("")]);
    let (_, lines, told) = command(r#"{team=~".+"} | json | user="u0x3""#);
    assert_eq!(lines.lines().count(), 1, "{lines}");
    for expected in ["without the fields or values", "columns read:", "user", "\nb  "] {
        assert!(told.contains(expected) && !told.contains("hint"), "{expected}: {told}");
    }
    let (_, _, told) = command(r#"{team=~".+"} |= "u0x3""#);
    assert!(told.contains(r#"hint: `|= "u0x3"` skips few blocks"#), "{told}");
}

#[test]
fn only_a_reader_of_all_tenants_sees_the_reads_from_files() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[SEAL_SOON, ("LOGMESH_HTTP_AUTH", "tokens")]);
    fill(&[mesh.client(0)]);
    mesh.nodes[0].terminate();
    mesh.nodes[0].restart();
    let of_one = mesh.client(0).with_token(&create(&mesh.nodes[0], "--right read --tenant default"));
    let [explained, hidden] = [mesh.client(0), of_one]
        .map(|client| explain(&client.uncached(), r#"sum(count_over_time({team=~".+"} |= "checkout" [9h]))"#));
    assert_eq!(["/blocks_read", "/disk/reads", "/disk/bytes"].map(|it| sum(&hidden, it) > 0), [true, false, false]);
    assert!(sum(&explained, "/disk/reads") >= 6, "{explained}");
    assert!(sum(&explained, "/disk/bytes") > sum(&explained, "/block_bytes_read"), "{explained}");
}

#[test]
fn an_explanation_tells_nothing_about_hidden_streams() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[SEAL_SOON, ("LOGMESH_HTTP_AUTH", "tokens")]);
    fill(&[mesh.client(0), mesh.client(0)]);
    let client = mesh.client(0).with_token(&create(&mesh.nodes[0], "--right read --selector {team=`team0`}"));
    let [hidden, absent] = ["u1x3", "u9x3"]
        .map(|user| explain(&client, &format!(r#"sum(count_over_time({{team=~".+"}} | json | user="{user}" [9h]))"#)));
    assert_eq!(hidden, absent);
    assert!(hidden["restricted"] == true && hidden["nodes"].as_array().unwrap().is_empty(), "{hidden}");
}

/// Gives each client six blocks of a stream, one for each hour. The user `u0x3` has one line. The current hour is left
/// out, because the audit trail keeps its segment from becoming quiet.
fn fill(clients: &[Client]) {
    for (at, client) in clients.iter().enumerate() {
        let line = |number: u64| format!(r#"{{"user":"u{at}x{number}","msg":"checkout of {number} items"}}"#);
        let lines: Vec<String> = (0..120).map(|number| line(if number == 0 { 3 } else { 1_000 + number })).collect();
        let records: Vec<(u64, &str)> =
            (0..).zip(&lines).map(|(nth, line)| ((1 + nth / 20) * 3_600, line.as_str())).collect();
        push_by_age(client, "default", &[(&[("team", &format!("team{at}"))], &records)], now_nanos());
    }
    for client in clients {
        eventually(SHORT_TIMEOUT, "all records are sealed", || {
            let explained = explain(&client.uncached(), r#"sum(count_over_time({team=~".+"} |= "checkout" [9h]))"#);
            (sum(&explained, "/unsealed_bytes") == 0).then_some(())
        });
    }
}

fn explain(client: &Client, query: &str) -> Value {
    let reply = client.get_with("/loki/api/v1/query", &[("query", query)]).unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.json()["data"]["stats"]["explain"].clone()
}

/// Adds up a figure of all nodes.
fn sum(explanation: &Value, pointer: &str) -> u64 {
    let nodes = explanation["nodes"].as_array().unwrap();
    nodes.iter().map(|scan| scan["report"].pointer(pointer).and_then(Value::as_u64).unwrap()).sum()
}

const SEAL_SOON: (&str, &str) = ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s");
