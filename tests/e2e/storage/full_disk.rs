//! An operator frees a full disk without waiting for the notice period.

use serde_json::{Value, json};

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, Weight, eventually, now_nanos};

#[test]
fn a_confirmed_retention_deletes_at_once_while_pushes_are_refused() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    for hours_ago in [100, 50, 0] {
        assert_eq!(push_old_line(&client, hours_ago).status, 204);
    }
    mesh.nodes[0].terminate();
    mesh.nodes[0].plan.settings.push(("LOGMESH_STORE_DISK_RESERVE".to_owned(), "1000000GiB".to_owned()));
    mesh.nodes[0].restart();
    let refused = push_old_line(&client, 0);
    assert!(refused.status == 507 && refused.text().contains("`logmesh retention apply`"), "{}", refused.text());

    assert!(client.output_of("retention apply --yes").unwrap_err().contains("logmesh set mesh.retention"));
    assert!(client.output_of("retention apply nope --yes").unwrap_err().contains("no class"));
    assert!(client.output_of("set mesh.retention 3d").unwrap().contains("logmesh retention apply"));
    assert!(client.output_of("retention list").unwrap().contains("default changes to keep 3d"));
    let preview = client.output_of("retention apply --dry-run").unwrap();
    assert!(preview.contains("1 of 1 records"));
    assert!(preview.contains("This node is new") && preview.contains("You also confirm that the time is 2"));
    assert!(client.output_of("retention apply").unwrap_err().contains("--yes"));
    let other_terms = client.post("/logmesh/v1/retention/apply?class=default&terms=keep+4d,+budget+none", &[], b"");
    assert_eq!(other_terms.unwrap().status, 409);
    assert!(!client.output_of("history").unwrap().contains("early deletion"));

    client.output_of("retention apply --yes").unwrap();
    eventually(LONG_TIMEOUT, "the oldest record is deleted", || (lines(&client) == "2").then_some(()));
    assert!(client.output_of("history").unwrap().contains("early deletion in class default"));
    assert!(client.output_of("undo").unwrap().contains("cannot bring back"));
    assert!(client.output_of("undo").unwrap().contains("that the change has deleted"));
    assert_eq!(client.json("/logmesh/v1/settings")["mesh.retention"]["value"], "30d");
}

fn push_old_line(client: &Client, hours_ago: u64) -> Reply {
    let at = (now_nanos() - hours_ago * 3_600_000_000_000).to_string();
    client.try_push(None, &json!([{ "stream": { "app": "a" }, "values": [[at, "line"]] }]))
}

fn lines(client: &Client) -> Value {
    let reply =
        client.get_with("/loki/api/v1/query", &[("query", r#"sum(count_over_time({app="a"}[200h]))"#)]).unwrap();
    reply.json()["data"]["result"][0]["value"][1].clone()
}
