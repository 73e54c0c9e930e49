//! Outsiders: nodes with another secret or other settings, and random bytes on all ports. They can neither read nor
//! change anything in the mesh. Also tests the messages of nodes that cannot start.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;

use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Node, NodePlan, Protocol, SHORT_TIMEOUT, Weight, count, eventually, find_all, records,
};

#[test]
fn a_node_with_another_secret_cannot_join() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[]);
    let kept = records(10);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &kept);
    let other = mesh.directory().join("other");
    fs::write(&other, format!("{}\n", "5a".repeat(32))).unwrap();
    for (name, secret_file) in [("other-secret", Some(other)), ("no-secret", None)] {
        let refused = || mesh.client(0).metric("logmesh_gossip_refused_total").unwrap();
        let before = refused();
        let mut plan = mesh.plan(name);
        plan.secret_file = secret_file;
        let outsider = plan.start();
        eventually(SHORT_TIMEOUT, "the mesh refuses datagrams", || (refused() > before + 3.0).then_some(()));
        outsider.wait_unready("mesh secret");
        Protocol::LokiJson.push_well(&outsider.client(), "outside", &records(1));

        assert_eq!(names(&outsider.client()), [name]);
        assert!(find_all(&outsider.client(), KEPT).lines.is_empty(), "{name} sees the mesh's records");
        for at in 0..2 {
            assert_eq!(names(&mesh.client(at)), ["a", "b"]);
            let found = find_all(&mesh.client(at), KEPT);
            assert!(found.complete && found.lines.len() == 10, "{:?}", found.warnings);
            assert!(find_all(&mesh.client(at), r#"{app="outside"}"#).lines.is_empty());
        }
        outsider.assert_no_panic();
    }
}

#[test]
fn a_node_with_different_mesh_settings_is_refused() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[]);
    let outsider = mesh.plan("different").set("LOGMESH_COPIES", "2").start();
    for node in [&mesh.nodes[0], &mesh.nodes[1], &outsider] {
        eventually(SHORT_TIMEOUT, "the log says that settings differ", || {
            node.log().lines().any(|line| line.contains("ERROR") && line.contains("settings")).then_some(())
        });
    }
    assert_eq!(mesh.client(0).metric("logmesh_peers_refused_settings"), Some(1.0));
    assert_eq!(names(&mesh.client(0)), ["a", "b"]);
    assert_eq!(names(&outsider.client()), ["different"]);
    outsider.assert_no_panic();
}

#[test]
fn a_node_with_a_copied_directory_exits_and_can_become_a_new_node() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let kept = records(10);
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &kept);
    mesh.nodes[1].terminate();
    let mut plan = mesh.plan("copy");
    let copied = Command::new("cp").arg("-a").args([&mesh.nodes[1].plan.data, &plan.data]).status().unwrap();
    assert!(copied.success());
    mesh.nodes[1].restart();
    mesh.wait_met();
    plan.seeds.truncate(1);
    let key = plan.data.join("node.key");
    let mut copy = plan.start();
    let runs_until_exit = |copy: &mut Node| {
        if copy.pid_if_running().is_none() {
            copy.start();
        }
        let (status, log) = (copy.wait_exit(LONG_TIMEOUT), copy.log());
        assert_eq!(status.code(), Some(1), "{log}");
        assert!(log.contains("copy") && log.contains(&key.display().to_string()), "{log}");
        log.matches("node started").count()
    };
    assert_eq!(runs_until_exit(&mut copy), 0, "the copy finds the original before it serves");
    mesh.nodes[1].terminate();
    assert_eq!(runs_until_exit(&mut copy), 0, "the copy does not take the place of a stopped original");
    mesh.nodes[1].restart();
    mesh.wait_met();

    // The directory of an older release has no address, so only gossip can tell.
    ["node.address", "node.copied"].iter().for_each(|name| fs::remove_file(copy.plan.data.join(name)).unwrap());
    assert_eq!(runs_until_exit(&mut copy), 1);
    assert_eq!(runs_until_exit(&mut copy), 1, "the copy remembers what gossip has shown");
    assert!(mesh.nodes[1].is_running());

    fs::remove_file(key).unwrap();
    copy.restart();
    for client in [mesh.client(0), mesh.client(1), copy.client()] {
        eventually(LONG_TIMEOUT, "three members and all records", || {
            let found = find_all(&client, KEPT);
            (names(&client) == ["a", "b", "copy"] && found.complete && found.lines.len() == 10).then_some(())
        });
    }
    copy.assert_no_panic();
}

#[test]
fn garbage_on_every_port_changes_nothing() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(2, &[]);
    let kept = records(10);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &kept);
    let mut noise = Noise(0x9e37_79b9_7f4a_7c15);
    let node = &mesh.nodes[0];
    let refused = |name| mesh.client(0).metric(name).unwrap();
    let refused_before = refused("logmesh_gossip_refused_total");
    // The first rounds fill caches. Memory must not grow after them.
    (0..GARBAGE_ROUNDS).for_each(|_| send_garbage(node.plan.http, node.plan.mesh, &mut noise));
    let resident = node.memory("VmRSS");
    (0..3 * GARBAGE_ROUNDS).for_each(|_| send_garbage(node.plan.http, node.plan.mesh, &mut noise));
    let grown = node.memory("VmRSS").saturating_sub(resident);
    println!("memory has grown by {} KiB from {} KiB", grown >> 10, resident >> 10);
    assert!(grown < GROWTH_BYTES_MAX, "memory has grown by {} KiB", grown >> 10);
    assert!(refused("logmesh_gossip_refused_total") > refused_before, "datagrams are counted");
    assert!(refused("logmesh_net_refused_total") > 0.0, "connections are counted");
    for at in 0..2 {
        assert_eq!(names(&mesh.client(at)), ["a", "b"]);
        let found = find_all(&mesh.client(at), KEPT);
        assert!(found.complete && found.lines.len() == 10, "{:?}", found.warnings);
        assert_eq!(count(&mesh.client(at), KEPT), 10);
    }
}

#[test]
fn malformed_pushes_get_a_helpful_message() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let mut noise = Noise(42);
    for protocol in Protocol::ALL.into_iter().filter(|protocol| *protocol != Protocol::Lines) {
        let whole = protocol.encode("broken", &records(20));
        for at in [1, whole.len() / 2, whole.len() - 1] {
            check_refused(&mesh.client(0), protocol, &whole[..at]);
        }
        check_refused(&mesh.client(0), protocol, &noise.bytes(4_000));
    }
    let gzip = [("content-encoding", "gzip"), ("content-type", "application/json")];
    let reply = mesh.client(0).post("/loki/api/v1/push", &gzip, &noise.bytes(4_000)).unwrap();
    assert_eq!(reply.status, 400, "{}", reply.text());
    for (query, status) in [("{app=", 400), (r#"{app="x"} | nonsense("#, 400), ("", 400), (r#"{app=~"("}"#, 400)] {
        let reply = mesh.client(0).get_with("/loki/api/v1/query_range", &[("query", query)]).unwrap();
        assert_eq!(reply.status, status, "{query:?}: {}", reply.text());
        assert!(reply.text().len() > 10, "{query:?}: {}", reply.text());
    }
}

#[test]
fn a_node_that_cannot_start_says_why() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let taken_tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let taken_udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let (tcp, udp) = (taken_tcp.local_addr().unwrap(), taken_udp.local_addr().unwrap());
    let with = |name: &str, change: &dyn Fn(&mut NodePlan)| {
        let mut plan = mesh.plan(name);
        change(&mut plan);
        plan
    };
    let file = |name: &str, text: &str| {
        let path = mesh.directory().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let short = file("short-secret", "abc\n");
    let in_use = mesh.nodes[0].plan.data.clone();
    let cases = [
        (with("http-taken", &|plan| plan.http = tcp), tcp.to_string(), "--http"),
        (with("mesh-tcp-taken", &|plan| plan.mesh = tcp), tcp.to_string(), "--mesh"),
        (with("mesh-udp-taken", &|plan| plan.mesh = udp), udp.to_string(), "--mesh"),
        (with("data-in-use", &|plan| plan.data = in_use.clone()), in_use.display().to_string(), "use"),
        (with("data-a-file", &|plan| plan.data = short.clone()), short.display().to_string(), "director"),
        (with("short", &|plan| plan.secret_file = Some(short.clone())), short.display().to_string(), "keygen"),
        (with("gone", &|plan| plan.secret_file = Some("/nonexistent/s".into())), "/nonexistent/s".to_owned(), "keygen"),
        (with("open", &|plan| open_without_secret(plan)), "0.0.0.0".to_owned(), "keygen"),
        (
            with("setting", &|plan| plan.settings.push(("LOGMESH_COPIES".into(), "many".into()))),
            "many".to_owned(),
            "LOGMESH_COPIES",
        ),
    ];
    for (plan, subject, advice) in cases {
        let name = plan.name.clone();
        let mut node = plan.start();
        let status = node.wait_exit(SHORT_TIMEOUT);
        let log = node.log();
        assert!(!status.success(), "{name}: {log}");
        assert!(log.contains(&subject) && log.contains(advice), "{name}: neither {subject:?} nor {advice:?} in: {log}");
        node.assert_no_panic();
    }
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(1));
}

fn open_without_secret(plan: &mut NodePlan) {
    plan.secret_file = None;
    plan.mesh.set_ip(Ipv4Addr::UNSPECIFIED.into());
    plan.arguments.extend(["--advertise".to_owned(), "10.1.2.3:7946".to_owned()]);
}

fn check_refused(client: &Client, protocol: Protocol, body: &[u8]) {
    let reply = client.post(&protocol.path("broken"), &[("content-type", protocol.content_type())], body).unwrap();
    assert_eq!(reply.status, 400, "{protocol:?}, {} bytes: {}", body.len(), reply.text());
    assert!(reply.text().len() > 10, "{protocol:?}: {:?}", reply.text());
}

/// Sends one round of garbage to all ports.
fn send_garbage(http: SocketAddr, mesh: SocketAddr, noise: &mut Noise) {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    for length in [0, 1, 12, 24, 40, 41, 100, 1_200, 9_000, 65_507] {
        // The receiver may drop datagrams when its buffer is full.
        let _ = socket.send_to(&noise.bytes(length), mesh);
    }
    for port in [http, mesh] {
        for head in GARBAGE_HEADS {
            let garbage = [head.as_bytes(), &noise.bytes(3_000)].concat();
            say(port, &garbage);
            say(port, head.as_bytes());
        }
    }
}

/// Sends bytes, then reads until the other side closes the connection or is silent.
fn say(address: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    // The other side may close the connection early.
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(Shutdown::Write);
    let _ = stream.take(64 << 10).read_to_end(&mut Vec::new());
}

fn names(client: &Client) -> Vec<String> {
    let members = client.json("/logmesh/v1/members");
    let members = members.as_array().unwrap().iter();
    let mut names: Vec<String> = members.map(|member| member["name"].as_str().unwrap().to_owned()).collect();
    names.sort();
    names
}

/// A random number generator (xorshift64*, Vigna 2016). Every run generates the same bytes.
struct Noise(u64);

impl Noise {
    fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.byte()).collect()
    }

    fn byte(&mut self) -> u8 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 56) as u8
    }
}

const KEPT: &str = r#"{app="kept"}"#;
/// Beginnings of requests, for HTTP and for libp2p's multistream-select and Noise. Random bytes follow them.
const GARBAGE_HEADS: [&str; 9] = [
    "",
    "GET / HTTP/9.9\r\n\r\n",
    "POST /loki/api/v1/push HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999999999999999\r\n\r\n",
    "POST /loki/api/v1/push HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nfffffffffffffffff\r\n",
    "POST /otlp/v1/logs HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-protobuf\r\nContent-Length: 4000000\r\n\r\n",
    "GET /loki/api/v1/query_range?query=%ff%00%zz HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "\u{13}/multistream/1.0.0\n",
    "\u{13}/multistream/1.0.0\n\u{7}/noise\n",
    "\u{13}/multistream/1.0.0\n\u{7}/noise\n\u{ff}\u{ff}",
];
const GARBAGE_ROUNDS: usize = 4;
/// Normal fluctuation of the memory of an idle node.
const GROWTH_BYTES_MAX: u64 = 24 << 20;
