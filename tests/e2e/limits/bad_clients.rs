//! Clients that harm others, intentionally or not: foreign web pages, idle connections, slow uploads, clients that
//! disconnect. The node refuses or tolerates them and still serves all other clients.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use crate::harness::{
    Mesh, Protocol, Record, Reply, SHORT_TIMEOUT, Tail, Weight, count, eventually, raise_file_limit, records,
};

#[test]
fn a_web_page_of_another_site_cannot_delete_logs() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    Protocol::LokiJson.push_well(&client, "kept", &records(3));
    let delete = |origin: &[&str]| {
        let output = Command::new("curl")
            .args(["--silent", "--include", "-X", "POST", "--get"])
            .args(["--data-urlencode", r#"query={service_name=~".+"}"#, "--data-urlencode", "start=0"])
            .args(origin)
            .arg(client.url("/loki/api/v1/delete"))
            .output()
            .expect("curl is installed (deploy/setup.sh)");
        String::from_utf8(output.stdout).unwrap()
    };
    let answer = delete(&["-H", "Origin: https://evil.example"]);
    assert!(answer.starts_with("HTTP/1.1 403") && answer.contains("http.allowed_hosts"), "{answer}");
    assert_eq!(count(&client, KEPT), 3);
    // Without the header `Origin`, the node accepts the same request.
    let answer = delete(&[]);
    assert!(answer.starts_with("HTTP/1.1 204"), "{answer}");
    assert_eq!(count(&client, KEPT), 0);
}

#[test]
fn every_route_refuses_foreign_pages_and_foreign_hosts() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_ALLOWED_HOSTS", "logs.example.com")]);
    let address = mesh.nodes[0].plan.http;
    for path in
        ["/loki/api/v1/push", "/loki/api/v1/labels", "/loki/api/v1/tail", "/logmesh/v1/leave", "/metrics", "/none"]
    {
        for (headers, is_answered) in [
            (format!("Host: {address}"), true),
            ("Host: logs.example.com\r\nOrigin: https://logs.example.com".to_owned(), true),
            (format!("Host: {address}\r\nOrigin: https://evil.example"), false),
            (format!("Host: {address}\r\nSec-Fetch-Site: cross-site"), false),
            (format!("Host: evil.example:{}", address.port()), false),
        ] {
            // No route supports PATCH, so a request that passes the check of its headers gets a 405 or 404.
            let answer = ask(address, &format!("PATCH {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n"));
            assert_eq!(!answer.starts_with("HTTP/1.1 403"), is_answered, "{path} {headers}: {answer}");
        }
    }
    // HTTP/1.0 requests need no header `Host`.
    assert!(ask(address, "GET /ready HTTP/1.0\r\n\r\n").starts_with("HTTP/1.0 200"));
}

#[test]
fn a_web_page_of_another_site_cannot_follow_logs() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let query = [("query", KEPT)];
    let (status, answer) = Tail::open(&client, &query, &[("origin", "https://evil.example")]).err().unwrap();
    assert!(status == 403 && answer.contains("http.allowed_hosts"), "{status} {answer}");
    let own = client.url("");
    assert!(Tail::open(&client, &query, &[("origin", &own)]).is_ok());
}

#[test]
fn idle_connections_block_neither_clients_nor_the_store() {
    let _turn = Weight::Alone.turn();
    raise_file_limit();
    let mesh = Mesh::start(0, &[]);
    let mut plan = mesh.plan("a").set("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s");
    plan.open_files = Some(1024);
    let mut node = plan.start();
    node.wait_ready();
    let idle: Vec<TcpStream> = (0..IDLE_CONNECTIONS)
        .map(|number| {
            let mut stream = TcpStream::connect_timeout(&node.plan.http, SHORT_TIMEOUT).unwrap();
            // The node may have closed the connection.
            let _ = stream.write_all(["", "POST /loki/api/v1/push HTTP/1.1\r\n"][number % 2].as_bytes());
            stream
        })
        .collect();
    Protocol::LokiJson.push_well(&node.client(), "kept", &records(100));
    eventually(SHORT_TIMEOUT, "the store writes its files", || {
        let status = node.client().json("/logmesh/v1/status");
        (status["segments"]["sealed_batches"] == status["segments"]["batches"]).then_some(())
    });
    assert_eq!(count(&node.client(), KEPT), 100);
    assert!(node.client().metric("logmesh_http_connections_closed_total").unwrap() > 1_000.0);
    drop(idle);
    node.assert_no_panic();
}

#[test]
fn a_node_recovers_when_descriptors_are_free_again() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let node = &mesh.nodes[0];
    let pid = node.pid().to_string();
    let open = std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count();
    let limit = |files: usize| {
        let set = Command::new("prlimit").args(["--pid", &pid, &format!("--nofile={files}:")]).status().unwrap();
        assert!(set.success());
    };
    limit(open + 5);
    let idle: Vec<TcpStream> = (0..20).map(|_| TcpStream::connect(node.plan.http).unwrap()).collect();
    // The node cannot accept new connections until it has closed idle ones.
    eventually(SHORT_TIMEOUT, "the node answers", || {
        node.client().get("/ready").ok().filter(|reply| reply.status == 200)
    });
    drop(idle);
    limit(4096);
    Protocol::LokiJson.push_well(&node.client(), "kept", &records(1));
}

#[test]
fn a_node_exits_if_the_limit_of_open_files_is_too_low() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(0, &[]);
    let mut plan = mesh.plan("a");
    plan.open_files = Some(200);
    let mut node = plan.start();
    assert!(!node.wait_exit(SHORT_TIMEOUT).success());
    assert!(node.log().contains("ulimit -n"), "{}", node.log());
}

#[test]
fn oversized_headers_are_refused() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let mut stream = TcpStream::connect(mesh.nodes[0].plan.http).unwrap();
    stream.set_read_timeout(Some(SHORT_TIMEOUT)).unwrap();
    stream.write_all(b"GET /ready HTTP/1.1\r\nHost: localhost\r\n").unwrap();
    // The node may close the connection early.
    let _ = (0..70).try_for_each(|number| write!(stream, "x-{number}: {}\r\n", "x".repeat(1 << 10)));
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"HTTP/1.1 431");
    assert_eq!(mesh.client(0).get("/ready").unwrap().status, 200);
}

#[test]
fn slow_uploads_do_not_block_others() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let address = mesh.nodes[0].plan.http;
    let slow: Vec<TcpStream> = (0..8)
        .map(|_| {
            let mut stream = TcpStream::connect(address).unwrap();
            let head = "POST /loki/api/v1/push HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n";
            write!(stream, "{head}Content-Length: {}\r\n\r\n{{", 90 << 20).unwrap();
            stream
        })
        .collect();
    // When this request is answered, the node has read the headers of all uploads.
    eventually(SHORT_TIMEOUT, "the node answers", || mesh.client(0).get("/ready").ok());
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(10));
    for mut stream in slow {
        stream.set_read_timeout(Some(SHORT_TIMEOUT)).unwrap();
        let mut answer = [0; 12];
        stream.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, b"HTTP/1.1 503");
    }
}

#[test]
fn excess_queries_wait_and_then_get_a_429() {
    let _turn = Weight::Alone.turn();
    let settings = [("LOGMESH_QUERY_CONCURRENCY", "1"), ("LOGMESH_QUERY_TIMEOUT", "2s")];
    let mesh = Mesh::start(1, &settings);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(1_000));
    // Each line takes the maximum number of template steps.
    let query =
        r#"{app="kept"} | line_format "{{range $i := 1000}}{{range $j := 1000}}{{$i}}{{end}}{{end}}" |= "none""#;
    let ask = || mesh.client(0).get_with("/loki/api/v1/query_range", &[("query", query)]).unwrap();
    let replies: Vec<Reply> = std::thread::scope(|scope| {
        let asked: Vec<_> = (0..4).map(|_| scope.spawn(ask)).collect();
        asked.into_iter().map(|asked| asked.join().unwrap()).collect()
    });
    let refused: Vec<&Reply> = replies.iter().filter(|reply| reply.status == 429).collect();
    assert!(!refused.is_empty(), "{:?}", replies.iter().map(|reply| reply.status).collect::<Vec<_>>());
    assert!(refused.iter().all(|reply| reply.header("retry-after").is_some()));
    assert!(refused[0].text().contains("query.concurrency"), "{}", refused[0].text());
    assert_eq!(count(&mesh.client(0), KEPT), 1_000);
}

#[test]
fn results_beyond_the_memory_limit_are_refused() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(2, &[("LOGMESH_QUERY_MEMORY_MAX", "8MiB"), ("LOGMESH_QUERY_CONCURRENCY", "1")]);
    let large: Vec<Record> =
        records(2_000).into_iter().map(|record| Record { line: record.line.repeat(100), ..record }).collect();
    Protocol::LokiProtobuf.push_well(&mesh.client(0), "large", &large);
    for at in 0..2 {
        let ask = |limit: &str| {
            let params = [("query", r#"{app="large"}"#), ("limit", limit)];
            mesh.client(at).get_with("/loki/api/v1/query_range", &params).unwrap()
        };
        let reply = ask("2000");
        assert!(reply.status == 400 && reply.text().contains("query.memory_max"), "{} {}", reply.status, reply.text());
        assert_eq!(ask("10").status, 200);
    }
}

#[test]
fn nodes_that_query_each_other_do_not_deadlock() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[("LOGMESH_QUERY_CONCURRENCY", "1")]);
    for at in 0..2 {
        Protocol::LokiJson.push_well(&mesh.client(at), "kept", &records(10));
    }
    std::thread::scope(|scope| {
        for at in [0, 1, 0, 1, 0, 1] {
            let client = mesh.client(at);
            scope.spawn(move || (0..20).for_each(|_| assert_eq!(count(&client, KEPT), 20)));
        }
    });
}

#[test]
fn a_client_that_does_not_read_does_not_block_queries() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_QUERY_CONCURRENCY", "1")]);
    let large: Vec<Record> =
        records(4_000).into_iter().map(|record| Record { line: record.line.repeat(100), ..record }).collect();
    Protocol::LokiProtobuf.push_well(&mesh.client(0), "large", &large);
    let query = form_urlencoded::Serializer::new(String::new()).append_pair("query", r#"{app="large"}"#).finish();
    let mut stalled = TcpStream::connect(mesh.nodes[0].plan.http).unwrap();
    stalled.set_read_timeout(Some(SHORT_TIMEOUT)).unwrap();
    let request = format!("GET /loki/api/v1/query_range?limit=4000&{query} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    stalled.write_all(request.as_bytes()).unwrap();
    let mut first = [0; 12];
    stalled.read_exact(&mut first).unwrap();
    assert_eq!(&first, b"HTTP/1.1 200");
    assert_eq!(count(&mesh.client(0), r#"{app="large"}"#), 4_000);
}

/// Sends a raw request and returns the response. The request must contain `Connection: close`.
fn ask(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(SHORT_TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

/// Several times the node's limit of open files.
const IDLE_CONNECTIONS: usize = 3_000;
const KEPT: &str = r#"{app="kept"}"#;
