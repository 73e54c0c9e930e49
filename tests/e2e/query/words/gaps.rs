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
