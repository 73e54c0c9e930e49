//! A node that is missing while words are translated, and is back for their query.

use std::io::{BufRead, BufReader, Write, copy};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;

use serde_json::{Value, json};

use super::lasting::send;
use crate::harness::{Client, Mesh, Weight};

#[test]
fn no_command_calls_an_answer_complete_whose_translation_had_a_gap() {
    let _turn = Weight::Light.turn();
    let (mut partial, whole) = (Mesh::start(2, &[]), Mesh::start(1, &[]));
    [&partial, &whole].iter().for_each(|mesh| send(&mesh.client(0), json!({ "app": "a" }), 0, json!(["user=ann"])));
    partial.nodes[1].kill9();
    partial.wait_member(0, &partial.nodes[1].plan.name, "away");
    let client = Client::new(relay(partial.nodes[0].plan.http, whole.nodes[0].plan.http));
    let said = client.run(&["query", "user:ann"]);
    assert!(said.contains("user=ann") && said.contains(GAP), "{said}");
    let printed: Value = client.output_of(&["query", "user:ann", "--json"]).unwrap().parse().unwrap();
    assert!(printed["complete"] != true && printed["warnings"].to_string().contains(GAP), "{printed}");
    for command in [&["query", "user:ann"][..], &["top", "app", "user:ann"], &["patterns", "user:ann"]] {
        let (code, output, errors) = client.run_with_streams(&[command, &["--strict"]].concat());
        assert!(code == Some(4) && output.is_empty() && errors.contains(GAP), "{command:?}: {output}{errors}");
    }
    // A plain word has one reading.
    assert!(!client.run(&["query", "ann", "--strict"]).contains(GAP));
    let out = whole.directory().join("export");
    let export = ["export", "user:ann", "--since", "1h", "--out", out.to_str().unwrap()];
    assert!(client.run_expecting(4, &export).contains(GAP));
    whole.client(0).run(&export);
}

#[test]
fn a_rule_that_is_saved_while_a_node_is_missing_finds_the_spellings_that_only_this_node_has() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let client = mesh.client(0);
    send(&client, json!({ "app": "a" }), 0, json!(["user=bob"]));
    let saved = |name: &str, words: &str| {
        client.run(&["alerts", "add", name, words, "--above", "0"]);
        let rules = client.json(&format!("/prometheus/api/v1/rules?rule_name={name}"));
        rules["data"]["groups"][0]["rules"][0]["query"].as_str().unwrap().to_owned()
    };
    let whole = saved("Whole", "user:ann");
    mesh.nodes[1].kill9();
    mesh.wait_member(0, &mesh.nodes[1].plan.name, "away");
    let rules = [whole, saved("Unseen", "user:ann"), saved("Seen", "user:bob")];
    let unseen = [json!(["user=ann"]), json!(["USER=ann"]), json!([r#"{"msg":"user=ann"}"#]), json!(["by user:ann"])];
    for entry in unseen.into_iter().chain([json!([r#"{"@user":"ann"}"#]), json!(["paid", { "User": "bob" }])]) {
        send(&client, json!({ "app": "b" }), 0, entry);
    }
    let value = |query: String| {
        client.get_with("/loki/api/v1/query", &[("query", &query)]).unwrap().json()["data"]["result"][0]["value"][1]
            .take()
    };
    assert_eq!(rules.map(value), ["1", "5", "2"]);
}

/// Sends the translations to one node, and all other requests to another.
fn relay(translating: SocketAddr, answering: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move |mut client: TcpStream| {
        let (mut request, mut line) = (BufReader::new(client.try_clone()?), String::new());
        request.read_line(&mut line)?;
        let mut node = TcpStream::connect(if line.contains("/v1/words") { translating } else { answering })?;
        write!(node, "{line}connection: close\r\n")?;
        let mut sending = node.try_clone()?;
        thread::spawn(move || copy(&mut request, &mut sending));
        copy(&mut node, &mut client).and_then(|_| client.shutdown(std::net::Shutdown::Both))
    };
    thread::spawn(move || listener.incoming().flatten().for_each(|client| _ = thread::spawn(move || serve(client))));
    address
}

const GAP: &str = "a node was missing while the words were translated";
