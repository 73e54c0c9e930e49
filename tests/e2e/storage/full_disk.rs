//! An operator frees a full disk without waiting for the notice period.

#![expect(clippy::unwrap_used, reason = "this file contains only tests")]

use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, Weight, eventually, now_nanos, run_logmesh};

#[test]
fn a_confirmed_retention_deletes_at_once_while_pushes_are_refused() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    for hours_ago in [100, 50, 0] {
        assert_eq!(push(&client, hours_ago).status, 204);
    }
    mesh.nodes[0].terminate();
    mesh.nodes[0].plan.settings.push(("LOGMESH_STORE_DISK_RESERVE".to_owned(), "1000000GiB".to_owned()));
    mesh.nodes[0].restart();
    let refused = push(&client, 0);
    assert!(refused.status == 507 && refused.text().contains("`logmesh retention apply`"), "{}", refused.text());

    assert!(run(&client, "retention apply --yes").unwrap_err().contains("logmesh set mesh.retention"));
    assert!(run(&client, "retention apply nope --yes").unwrap_err().contains("no class"));
    assert!(run(&client, "set mesh.retention 3d").unwrap().contains("logmesh retention apply"));
    assert!(run(&client, "retention list").unwrap().contains("default changes to keep 3d"));
    let preview = run(&client, "retention apply --dry-run").unwrap();
    assert!(preview.contains("1 of 1 records"));
    assert!(preview.contains("This node is new") && preview.contains("You also confirm that the time is 2"));
    assert!(run(&client, "retention apply").unwrap_err().contains("--yes"));
    let other_terms = client.post("/logmesh/v1/retention/apply?class=default&terms=keep+4d,+budget+none", &[], b"");
    assert_eq!(other_terms.unwrap().status, 409);
    assert!(!run(&client, "history").unwrap().contains("early deletion"));

    run(&client, "retention apply --yes").unwrap();
    eventually(LONG_TIMEOUT, "the oldest record is deleted", || (lines(&client) == "2").then_some(()));
    assert!(run(&client, "history").unwrap().contains("early deletion in class default"));
    assert!(run(&client, "undo").unwrap().contains("cannot bring back"));
    assert!(run(&client, "undo").unwrap().contains("that the change has deleted"));
    assert_eq!(client.json("/logmesh/v1/settings")["mesh.retention"]["value"], "30d");
}

/// Returns the output of a command, or its error.
fn run(client: &Client, words: &str) -> Result<String, String> {
    let url = client.url("");
    let (status, out, error) = run_logmesh(&words.split(' ').chain(["--node", &url]).collect::<Vec<_>>());
    println!("$ logmesh {words}\n{out}{error}");
    if status.success() { Ok(out) } else { Err(error) }
}

fn push(client: &Client, hours_ago: u64) -> Reply {
    let at = (now_nanos() - hours_ago * 3_600_000_000_000).to_string();
    let body = json!({ "streams": [{ "stream": { "app": "a" }, "values": [[at, "line"]] }] }).to_string();
    client.post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes()).unwrap()
}

fn lines(client: &Client) -> Value {
    let reply =
        client.get_with("/loki/api/v1/query", &[("query", r#"sum(count_over_time({app="a"}[200h]))"#)]).unwrap();
    reply.json()["data"]["result"][0]["value"][1].clone()
}
