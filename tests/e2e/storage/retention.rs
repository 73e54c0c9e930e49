//! Retention classes and other policies in a mesh of real processes.

use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, Weight, eventually, now_nanos};

#[test]
fn a_budget_deletes_only_the_oldest_hours_of_its_class() {
    let _turn = Weight::Light.turn();
    check_budget(1);
}

#[test]
#[ignore = "a new mesh deletes nothing in its first minute; run it with make soak-retention"]
fn an_eviction_reaches_all_nodes_and_repair_does_not_undo_it() {
    let _turn = Weight::Light.turn();
    check_budget(3);
}

/// With several nodes, the last one is away during the eviction.
fn check_budget(nodes: usize) {
    let mut mesh = Mesh::start(nodes, &[("LOGMESH_RETENTION", "1d"), ("LOGMESH_STORE_SEAL_BYTES", "256KiB")]);
    let (a, b, c) = (mesh.client(0), mesh.client(nodes / 2), mesh.client(nodes - 1));
    retention(&a, "set long --keep 30d").unwrap();
    retention(&a, "set noisy --keep 7d --budget 1MiB").unwrap();
    retention(&a, "assign long --tenant default").unwrap();
    retention(&a, r#"assign noisy --selector {app="noisy"}"#).unwrap();
    wait_assignments(&b, 2);
    wait_assignments(&c, 2);
    assert_eq!(push_noisy_and_quiet(&b, 100).status, 204);
    mesh.wait_converged(LONG_TIMEOUT);
    assert_eq!(counts(&c, 200), (json!({ "noisy": "100", "quiet": "1" }), false));
    let place = mesh.directory().join("backup");
    a.output_of(&format!("backup --to {}", place.display())).unwrap();

    if nodes > 1 {
        mesh.nodes[nodes - 1].kill9();
    }
    assert_eq!(push_noisy_and_quiet(&b, 50).status, 204);
    let evicted = (json!({ "noisy": "100", "quiet": "2" }), true);
    eventually(LONG_TIMEOUT, "the oldest hour is evicted", || (counts(&a, 200) == evicted).then_some(()));
    assert!(!counts(&a, 60).1, "later hours need no warning");
    assert!(a.metric("logmesh_retention_evicted_before_seconds") > Some(0.0));
    let late = push_noisy_and_quiet(&b, 110);
    assert!(late.status == 400 && late.text().contains("disk budget of the class noisy"), "{}", late.text());

    // The returning node still has the evicted hour and the removed assignment.
    retention(&a, r#"unassign --selector {app="noisy"}"#).unwrap();
    if nodes > 1 {
        mesh.nodes[nodes - 1].restart();
    }
    wait_assignments(&c, 1);
    mesh.wait_converged(LONG_TIMEOUT);
    assert_eq!(counts(&c, 200), (json!({ "noisy": "100", "quiet": "3" }), true));
    eventually(LONG_TIMEOUT, "the answer is complete", || query(&c, 200).is_complete().then_some(()));

    retention(&a, "set noisy --budget 1GiB").unwrap();
    assert!(counts(&a, 200).1, "a larger budget brings nothing back");
    a.output_of(&format!("restore --from {} --rewind --yes", place.display())).unwrap();
    assert_eq!(counts(&c, 200), (json!({ "noisy": "200", "quiet": "3" }), false));
}

#[test]
fn changes_survive_a_kill_and_mistakes_delete_nothing() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[("LOGMESH_RETENTION", "1d")]);
    let client = mesh.client(0);
    assert_eq!(push_noisy_and_quiet(&client, 100).status, 400);
    retention(&client, "set long --keep 30d").unwrap();
    retention(&client, "assign long --tenant default").unwrap();
    assert_eq!(push_noisy_and_quiet(&client, 100).status, 204);
    for (mistake, said) in [
        ("set lung --budget 1GiB", "add --keep"),
        ("set long --budget 50", "at least 1MiB"),
        ("set long --keep 6m", "between 1h and"),
        ("set default --keep 1h", "mesh.retention"),
        ("assign lung --tenant shop", "no class"),
        ("assign long --selector=", "unknown or empty"),
        ("unassign --tenant shop", "no such assignment"),
    ] {
        let error = retention(&client, mistake).unwrap_err();
        assert!(error.contains(said), "{mistake}: {error}");
    }
    assert!(!retention(&client, "set long --keep 30h").unwrap().contains("delete 0 B"));
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    assert!(retention(&client, "list").unwrap().contains("long changes to keep 30h"));
    let all = json!({ "noisy": "100", "quiet": "1" });
    eventually(LONG_TIMEOUT, "all records are found", || (counts(&client, 200).0 == all).then_some(()));
    assert!(!retention(&client, "set long --keep 30d").unwrap().contains("changes"));
}

fn retention(client: &Client, words: &str) -> Result<String, String> {
    client.output_of(&format!("retention {words}"))
}

fn wait_assignments(client: &Client, count: usize) {
    eventually(LONG_TIMEOUT, "the assignments and classes arrive", || {
        let listed = client.try_json("/logmesh/v1/retention")?;
        (listed["assignments"].as_array()?.len() == count && listed["classes"].as_array()?.len() == 3).then_some(())
    });
}

/// Pushes one quiet line, and noisy lines that take about 700 kB on disk.
fn push_noisy_and_quiet(client: &Client, hours_ago: u64) -> Reply {
    let at = (now_nanos() - hours_ago * 3_600_000_000_000).to_string();
    let line = || (0..400).map(|_| format!("{:032x}", rand::random::<u128>())).collect::<String>();
    let noisy: Vec<Value> = (0..100).map(|_| json!([at, line()])).collect();
    let streams = [("noisy", noisy), ("quiet", vec![json!([at, "quiet"])])];
    let streams = streams.map(|(app, values)| json!({ "stream": { "app": app }, "values": values }));
    client.try_push(None, &json!(streams))
}

fn query(client: &Client, hours: u64) -> Reply {
    let query = format!(r#"sum by (app) (count_over_time({{app=~".+"}}[{hours}h]))"#);
    client.get_with("/loki/api/v1/query", &[("query", &query)]).unwrap()
}

/// Returns the number of lines of each app, and whether the answer warns of an eviction.
fn counts(client: &Client, hours: u64) -> (Value, bool) {
    let reply = query(client, hours);
    let answer: Value = serde_json::from_str(&reply.text()).unwrap_or_default();
    let series = answer["data"]["result"].as_array().into_iter().flatten();
    let counts = series.map(|one| (one["metric"]["app"].as_str().unwrap(), one["value"][1].clone())).collect();
    (counts, answer["warnings"].to_string().contains("retention class noisy"))
}
