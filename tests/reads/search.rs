//! Log queries that send their lines while they run.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::harness::{Client, one_at_a_time, run_logmesh};
use super::{SECOND, push, shop};

#[test]
fn a_search_sends_each_line_once_and_in_order() {
    let _turn = one_at_a_time();
    let (mut mesh, now) = shop();
    // One line each second, so that lines lie exactly on the borders of slices and of the range.
    let lines: Vec<String> = (0..=641).map(|age| age.to_string()).collect();
    for at in 0..3 {
        // All nodes receive the line of age 10.
        let own: Vec<_> =
            (0..).zip(lines.iter().map(String::as_str)).filter(|(age, _)| age % 3 == at || *age == 10).collect();
        push(&mesh.client(at as usize), "default", &[(&[("app", "api")], &own)], now);
    }
    let (client, url) = (mesh.client(0), mesh.client(0).url(""));
    // A search must not wait for the part that it has just sent.
    let (status, _, errors) = run_logmesh(&["limits", "set", "tenant_concurrency", "1", "--node", &url]);
    assert!(status.success(), "{errors}");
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

    mesh.nodes[2].kill9();
    mesh.wait_member(0, "c", "away");
    let last = parts(&client, "limit=1000").pop().unwrap();
    assert!(last["complete"] == false && last["missing"][0]["reason"] == "away", "{last}");
    assert_eq!(client.get_with(&format!("{PATH}?strict=true"), &[("query", API)]).unwrap().status, 503);
}

#[test]
fn the_command_prints_lines_at_once_and_fails_if_the_search_does_not_finish() {
    let streams = json!([{ "stream": { "app": "api" }, "values": [["1", "early"]] }]);
    let part = json!({ "data": { "resultType": "streams", "result": streams }, "done": false, "complete": true });
    for (end, message) in [("{\"error\":\"too slow\",\"status\":504}\n", "too slow (status 504"), ("", "no answer")] {
        let node = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_logmesh"));
        command.args(["query", API, "--output", "raw", "--node", &node.local_addr().unwrap().to_string()]);
        let mut command = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (mut socket, _) = node.accept().unwrap();
        BufReader::new(&socket).lines().find(|line| line.as_ref().unwrap().is_empty());
        writeln!(socket, "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{part}").unwrap();
        let printed = BufReader::new(command.stdout.as_mut().unwrap()).lines().next();
        assert_eq!(printed.unwrap().unwrap(), "early");
        socket.write_all(end.as_bytes()).unwrap();
        drop(socket);
        let output = command.wait_with_output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(message), "{errors}");
    }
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
