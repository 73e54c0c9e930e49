//! The listeners and gRPC at their limits: unwanted senders, a full disk, and a node that stops.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use tempfile::TempDir;

use super::programs::python;
use crate::harness::{Client, LONG_TIMEOUT, Node, NodePlan, Weight, count, eventually, find_all, free_address};

#[test]
fn equal_lines_of_one_second_survive_a_stop_and_stay_apart() {
    let _turn = Weight::Light.turn();
    let (_directory, mut node, address) = start(&["syslog+tcp"], |plan| plan);
    let lines = format!("<13>1 {:.0} web shop - - - again\n", jiff::Timestamp::now()).repeat(100);
    let mut connections = [connect(address), connect(address)];
    wait_connections(&node, 2.0);
    connections.iter_mut().for_each(|connection| connection.write_all(lines.as_bytes()).unwrap());
    // Only the stop completes this line.
    connections[0].write_all(b"<13>shop: last").unwrap();
    assert!(node.terminate().success());
    node.restart();
    let found = find_all(&node.client(), r#"{job="syslog", app="shop"}"#).lines;
    assert_eq!(found, [("again".to_owned(), 200), ("last".to_owned(), 1)].into());
}

#[test]
fn a_restart_does_not_hide_a_drop_from_the_status() {
    let _turn = Weight::Light.turn();
    let (_directory, mut node, address) = start(&["forward+tcp"], |plan| plan.set("LOGMESH_COPIES", "1"));
    send_and_wait(address, b"\x01");
    eventually(LONG_TIMEOUT, "the message is dropped", || (dropped(&node.client(), "malformed") == 1).then_some(()));
    assert!(node.terminate().success());
    node.restart();
    let status = node.client().run_expecting(1, "status --check");
    assert!(status.contains("a socket has dropped messages: forward+tcp: malformed (1, "), "{status}");
}

#[test]
fn the_status_names_the_setting_for_times_in_doubt() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["syslog+tcp"], |plan| plan.set("LOGMESH_LISTEN_SYSLOG_TIMEZONE", "UTC"));
    let time = jiff::Timestamp::now().strftime("%b %e %T");
    let lines = format!("<13>{time} CST sw-9 a: 1\n<13>{time} CST sw-9 a: 2\n<13>dic 25 10:00:00 sw-9 a: 3\n");
    send_and_wait(address, lines.as_bytes());
    let rows = eventually(LONG_TIMEOUT, "both doubts are counted", || {
        let status: serde_json::Value =
            serde_json::from_str(&node.client().get("/logmesh/v1/status").ok()?.text()).ok()?;
        status["doubtful_times"].as_array().filter(|rows| rows.len() == 2).cloned()
    });
    let shown: Vec<_> =
        rows.iter().map(|row| format!("{} {} {}", row["records"], row["cause"], row["setting"])).collect();
    let expected = [
        r#"2 "the time zone CST is ambiguous" "listen.syslog_timezone""#,
        r#"1 "the format of the time is not recognised" "listen.syslog_time_format""#,
    ];
    assert_eq!(shown, expected);
}

#[test]
fn only_allowed_networks_can_write_and_only_to_the_tenant_of_the_endpoint() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["syslog+tcp", "syslog+udp"], |mut plan| {
        plan.arguments.iter_mut().for_each(|endpoint| endpoint.push_str("/routers"));
        plan.set("LOGMESH_LISTEN_ALLOWED_NETWORKS", "127.0.0.2/31")
    });
    send_and_wait(address, b"refused\n");
    UdpSocket::bind("127.0.0.1:0").unwrap().send_to(b"refused", address).unwrap();
    UdpSocket::bind("127.0.0.3:0").unwrap().send_to(b"allowed", address).unwrap();
    let found = eventually(LONG_TIMEOUT, "the allowed line is found", || {
        let reply =
            node.client().post("/loki/api/v1/query_range", &[("x-scope-orgid", "routers")], br#"query={job="syslog"}"#);
        Some(reply.unwrap().text()).filter(|text| text.contains("allowed"))
    });
    assert!(found.contains(r#""host":"127.0.0.3""#) && !found.contains("refused"), "{found}");
    assert_eq!((dropped(&node.client(), "forbidden"), count(&node.client(), SYSLOG)), (2, 0));
}

#[test]
fn a_sender_without_a_certificate_is_refused() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["syslog+tls"], |plan| {
        let plan = plan.with_tls();
        let authority = plan.tls.clone().unwrap().cert;
        plan.set("LOGMESH_LISTEN_TLS_CLIENT_CA", &authority)
    });
    let mut connection = node.plan.tls.as_ref().unwrap().connect(connect(address), b"syslog");
    _ = connection.write_all(b"refused\n");
    wait_dropped(&node, "forbidden", 1);
    assert_eq!(count(&node.client(), SYSLOG), 0);
}

#[test]
fn connections_and_messages_are_limited() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["syslog+tcp"], |plan| {
        plan.set("LOGMESH_LISTEN_CONNECTIONS_MAX", "1")
            .set("LOGMESH_LISTEN_MESSAGE_BYTES_MAX", "1MiB")
            .set("LOGMESH_LIMITS_LINE_BYTES_MAX", "256KiB")
    });
    let idle = connect(address);
    send_and_wait(address, b"one too many\n");
    wait_dropped(&node, "connections", 1);
    wait_connections(&node, 1.0);
    drop(idle);
    let long = format!("{}\n", "x".repeat(300_000)).repeat(10);
    for bytes in [&long, "kept\n1048577 <13>", &"x".repeat(2 << 20), "POST / HTTP/1.1\r\n\r\nforged\n"] {
        wait_connections(&node, 0.0);
        send_and_wait(address, bytes.as_bytes());
    }
    wait_dropped(&node, "malformed", 3);
    assert_eq!(count(&node.client(), r#"{job="syslog"} | truncated="true""#), 10);
    assert_eq!(count(&node.client(), SYSLOG), 11);
}

#[test]
fn with_a_full_disk_tcp_waits_without_acknowledgements_and_udp_counts_its_drops() {
    let _turn = Weight::Heavy.turn();
    let (_directory, node, address) = start(&["forward+tcp", "syslog+udp"], with_full_disk);
    let mut connection = connect(address);
    connection.set_write_timeout(Some(Duration::from_millis(500))).unwrap();
    let messages = b"\x94\xa1t\0\x81\xa3log\xa1m\x81\xa5chunk\xa2id".repeat(10_000);
    let blocked = (0..1000).find_map(|_| connection.write_all(&messages).err());
    assert_eq!(blocked.map(|error| error.kind()), Some(ErrorKind::WouldBlock));

    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    (0..1000).for_each(|_| _ = socket.send_to(&[b'x'; 60_000], address).unwrap());
    // The queue of 16 MiB holds 279 of them.
    wait_dropped(&node, "overflow", 1000 - 279);

    connection.set_nonblocking(true).unwrap();
    assert_eq!(connection.read(&mut [0]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
}

#[test]
fn grpc_refusals_have_the_status_that_clients_expect() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&[], |plan| {
        with_full_disk(plan).set("LOGMESH_HTTP_AUTH", "tokens").set("LOGMESH_LIMITS_BODY_BYTES_MAX", "1MiB")
    });
    let token = std::fs::read_to_string(node.plan.data.join("admin.token")).unwrap();
    let output = python("grpc_status.py", &[&node.plan.http.to_string(), token.trim()]).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    for expected in [
        "old: 1 rejected",
        "good: UNAVAILABLE [30] this node's disk is full",
        "malformed: INVALID_ARGUMENT []",
        "large: RESOURCE_EXHAUSTED []",
        "wrong token: UNAUTHENTICATED []",
        "reserved: PERMISSION_DENIED []",
        "traces: UNIMPLEMENTED []",
    ] {
        assert!(printed.contains(expected), "{expected:?} is not in:\n{printed}");
    }
}

/// Returns the number of drops with this reason, over all protocols.
pub(crate) fn dropped(client: &Client, reason: &str) -> u64 {
    let (metrics, label) =
        (client.get("/metrics").expect("the node answers").text(), format!("reason=\"{reason}\"}} "));
    let rows = metrics.lines().filter(|row| row.starts_with("logmesh_listener_dropped_total"));
    rows.filter_map(|row| row.split_once(&label)?.1.parse::<u64>().ok()).sum()
}

/// Starts a node whose endpoints share one address.
pub(super) fn start(schemes: &[&str], adjust: impl FnOnce(NodePlan) -> NodePlan) -> (TempDir, Node, SocketAddr) {
    let (directory, address) = (tempfile::tempdir().expect("a directory can be made"), free_address());
    let arguments = schemes.iter().map(|scheme| format!("--listen={scheme}://{address}")).collect();
    let mut node = adjust(NodePlan { arguments, ..NodePlan::new(directory.path(), "a") }).start();
    node.wait_ready();
    (directory, node, address)
}

pub(super) fn with_full_disk(plan: NodePlan) -> NodePlan {
    plan.set("LOGMESH_STORE_DISK_RESERVE", "1000TiB")
}

pub(super) fn connect(address: SocketAddr) -> TcpStream {
    let connection = TcpStream::connect(address).expect("the node listens");
    connection.set_read_timeout(Some(LONG_TIMEOUT)).expect("the timeout is valid");
    connection
}

/// Sends bytes on a new connection, and waits until the node closes it.
fn send_and_wait(address: SocketAddr, bytes: &[u8]) {
    let mut connection = connect(address);
    _ = connection.write_all(bytes).and_then(|()| connection.shutdown(Shutdown::Write));
    _ = connection.read(&mut [0]);
}

fn wait_dropped(node: &Node, reason: &str, count: u64) {
    eventually(LONG_TIMEOUT, reason, || (dropped(&node.client(), reason) >= count).then_some(()));
}

fn wait_connections(node: &Node, count: f64) {
    let open = || node.client().metric("logmesh_listener_connections");
    eventually(LONG_TIMEOUT, &format!("{count} connections are open"), || open().filter(|open| *open == count));
}

const SYSLOG: &str = r#"{job="syslog"}"#;
