//! Log queries that send their lines while they run.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use super::{SECOND, push_by_age, shop};
use crate::harness::{Client, SHORT_TIMEOUT, Weight, binary, run_logmesh};

#[test]
fn a_search_sends_each_line_once_and_in_order() {
    let _turn = Weight::Light.turn();
    let (mut mesh, now) = shop();
    // One line each second, so that lines lie exactly on the borders of slices and of the range.
    let lines: Vec<String> = (0..=641).map(|age| age.to_string()).collect();
    for at in 0..3 {
        // All nodes receive the line of age 10.
        let own: Vec<_> =
            (0..).zip(lines.iter().map(String::as_str)).filter(|(age, _)| age % 3 == at || *age == 10).collect();
        push_by_age(&mesh.client(at as usize), "default", &[(&[("app", "api")], &own)], now);
    }
    let (client, url) = (mesh.client(0), mesh.client(0).url(""));
    let set_limit = |name, value| assert!(run_logmesh(&["limits", "set", name, value, "--node", &url]).0.success());
    // A search must not wait for the part that it has just sent.
    set_limit("tenant_concurrency", "1");
    let (start, end) = ((now - 640 * SECOND).to_string(), now.to_string());
    let search = |more: &str| parts(&client, &format!("start={start}&end={end}&{more}"));
    let all = search("limit=1000");
    assert_eq!(ages(&all[..1]), Vec::from_iter(1..=10));
    assert_eq!(ages(&all), Vec::from_iter(1..=640));
    assert_eq!(ages(&search("limit=1000&direction=forward")), Vec::from_iter((1..=640).rev()));
    assert_eq!(ages(&search("limit=15")), Vec::from_iter(1..=15));
    assert_eq!(search("limit=10").len(), 1);
    assert_eq!(parts(&client, &format!("start={end}&end={end}")).len(), 1);
    for wrong in ["query=vector(1)", "query={a=`b`}&interval=1s", "query={a=`b`}&limit=5001"] {
        assert_eq!(client.post(PATH, &[], wrong.as_bytes()).unwrap().status, 400, "{wrong}");
    }

    let range = ["--from", &start, "--to", &end, "--limit", "12", "--output", "raw", "--node", &url];
    let (_, printed, warning) = run_logmesh(&[&["query", API][..], &range].concat());
    assert_eq!(printed, lines[1..=12].join("\n") + "\n");
    assert!(warning.contains("these are the newest 12"), "{warning}");

    // The lines have 1.8 kB. They are not sealed, so each slice would scan all of them.
    set_limit("scanned_bytes_max", "4KiB");
    assert_eq!(ages(&search("limit=1000")), Vec::from_iter(1..=640));

    mesh.nodes[2].kill9();
    mesh.wait_member(0, "c", "away");
    let last = parts(&client, "limit=1000").pop().unwrap();
    assert!(last["complete"] == false && last["missing"][0]["reason"] == "away", "{last}");
    assert_eq!(client.get_with(&format!("{PATH}?strict=true"), &[("query", API)]).unwrap().status, 503);
}

#[test]
fn the_command_prints_lines_at_once_and_fails_if_the_search_does_not_finish() {
    let _turn = Weight::Light.turn();
    for (end, message) in [("{\"error\":\"too slow\",\"status\":504}\n", "too slow (status 504"), ("", "no answer")] {
        let (mut command, mut socket) = query_fake_node();
        socket.write_all(part("early", false).as_bytes()).unwrap();
        let printed = BufReader::new(command.stdout.as_mut().unwrap()).lines().next();
        assert_eq!(printed.unwrap().unwrap(), "early");
        socket.write_all(end.as_bytes()).unwrap();
        drop(socket);
        let output = command.wait_with_output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(message), "{errors}");
    }
}

#[test]
fn the_command_reads_a_search_to_its_end_while_its_output_is_blocked() {
    let _turn = Weight::Light.turn();
    let (command, mut socket) = query_fake_node();
    // Together, the parts exceed the buffers of the pipe and the socket.
    let line = "x".repeat(4 << 20);
    (1..=10).for_each(|nth| socket.write_all(part(&line, nth == 10).as_bytes()).expect("the command reads on"));
    assert_eq!(command.wait_with_output().unwrap().stdout.len(), 10 * (line.len() + 1));
}

/// Starts `logmesh query`. Returns it and its connection, on which the head of a successful response was sent.
fn query_fake_node() -> (Child, TcpStream) {
    let node = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = Command::new(binary());
    command.args(["query", API, "--output", "raw", "--node", &node.local_addr().unwrap().to_string()]);
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut socket, _) = node.accept().unwrap();
    socket.set_write_timeout(Some(SHORT_TIMEOUT)).unwrap();
    BufReader::new(&socket).lines().find(|line| line.as_ref().unwrap().is_empty());
    socket.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n").unwrap();
    (command, socket)
}

/// Returns a part of a search with one line.
fn part(line: &str, done: bool) -> String {
    let streams = json!([{ "stream": { "app": "api" }, "values": [["1", line]] }]);
    format!("{}\n", json!({ "data": { "resultType": "streams", "result": streams }, "done": done, "complete": true }))
}

/// Returns the parts of a search, after checking that only the last one is `done`.
fn parts(client: &Client, parameters: &str) -> Vec<Value> {
    let text = client.get_with(&format!("{PATH}?{parameters}"), &[("query", API)]).unwrap().text();
    let parts: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(parts.iter().position(|part| part["done"] == true), Some(parts.len() - 1), "{text}");
    parts
}

/// Returns the lines, each of which is its age in seconds.
fn ages(parts: &[Value]) -> Vec<u64> {
    let streams = parts.iter().flat_map(|part| part["data"]["result"].as_array().unwrap());
    let entries = streams.flat_map(|stream| stream["values"].as_array().unwrap());
    entries.map(|entry| entry[1].as_str().unwrap().parse().unwrap()).collect()
}

const PATH: &str = "/logmesh/v1/search";
const API: &str = "{app=\"api\"}";
