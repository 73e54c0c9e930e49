//! Attacks on connections, TLS and HTTP. `deploy/manual/evidence/attacks.md` lists their results.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use flate2::write::GzEncoder;

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Protocol, Stream, Weight, count, raise_file_limit, records};

#[test]
fn smuggled_requests_and_headers_gain_nothing() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| ());
    let token = mesh.token("push");
    let line = "POST /logmesh/v1/lines?app=a HTTP/1.1\r\nHost: localhost\r\n";
    let (first, last) =
        (format!("{line}Authorization: Bearer {token}\r\n"), "Connection: close\r\nContent-Length: 1\r\n\r\nx");
    for (rest, expected) in [
        // The second request does not inherit the token of the first.
        ("Content-Length: 1\r\n\r\nx", "204 401"),
        ("Content-Length: 1\r\nContent-Length: 9\r\n\r\nx", "400"),
        ("Content-Length: +1\r\n\r\nx", "400"),
        ("Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n", "400"),
        ("Transfer-Encoding: chunked, identity\r\n\r\n0\r\n\r\n", "400"),
        ("Transfer-Encoding: chunked\r\n\r\n1;\nx\r\n0\r\n\r\n", "400"),
        // A proxy may disagree about the end of this body, so the connection ends (RFC 9112, section 6.1).
        ("Content-Length: 200\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n", "204"),
        ("X-Scope-OrgID: default\r\n |other\r\n\r\n", "400"),
        ("X-Scope-OrgID: default\r\nX-Scope-OrgID: other\r\n\r\n", "400 401"),
        ("Authorization: Bearer other\r\n\r\n", "400 401"),
        ("Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 1\r\n\r\nx", "204 401"),
    ] {
        let answers = send(mesh.client(0).connect(), format!("{first}{rest}{line}{last}").as_bytes());
        assert_eq!(statuses(&answers), expected, "{rest:?}: {}", String::from_utf8_lossy(&answers));
    }
}

#[test]
fn ten_thousand_idle_and_slow_connections_block_no_client() {
    let _turn = Weight::Alone.turn();
    let connections = raise_file_limit().saturating_sub(200).min(10_000);
    let mesh = Mesh::start_secure(|_| ());
    let open = |number: u64| {
        let (mut stream, begun): (Box<dyn Stream>, &[u8]) = match number % 20 {
            0 => (mesh.client(0).connect(), b"GET /ready HTTP/1.1\r\nHost: loc"),
            1 => (http2(&mesh), b""),
            2..10 => (Box::new(socket(&mesh)), HALF_A_HANDSHAKE),
            _ => (Box::new(socket(&mesh)), b""),
        };
        stream.write_all(begun).unwrap();
        stream
    };
    let mut idle: Vec<_> = (0..connections).map(open).collect();
    assert_serves(&mesh);
    // The oldest connection of each kind is closed.
    idle.drain(..20).for_each(|stream| drop(send(stream, b"")));
}

#[test]
fn stalled_requests_without_a_token_block_no_client() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|plan| *plan = plan.clone().set("LOGMESH_HTTP_CONNECTIONS_MAX", "16"));
    let stall = |headers| {
        let mut stream = http2(&mesh);
        stream.write_all(&stalled(headers)).unwrap();
        stream
    };
    let _open = [GET_READY, b"\x82\x87\x04\x08/metrics"].repeat(50).into_iter().map(stall).collect::<Vec<_>>();
    assert_serves(&mesh);
}

#[test]
fn giant_cookies_are_refused() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| ());
    for (bytes, expected) in [(30_000, "200"), (66_000, "431")] {
        let request = format!("GET /ready HTTP/1.1\r\nConnection: close\r\nCookie: a={}\r\n\r\n", "b".repeat(bytes));
        assert_eq!(statuses(&send(mesh.client(0).connect(), request.as_bytes())), expected);
    }
    // One cookie of 3,967 bytes enters the table of HPACK. Each further byte repeats it, to 13 GB in total.
    let cookie = [GET_READY, &[0x60, 0x7f, 0x80, 30], &[b'a'; 3967]].concat();
    let repeats = frame(CONTINUATION, 0, 1, &[0xbe; 16_384]).repeat(200);
    send(http2(&mesh), &[frame(HEADERS, END_STREAM, 1, &cookie), repeats].concat());
    assert_serves(&mesh);
}

#[test]
fn a_decompression_bomb_is_refused() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start_secure(|_| ());
    let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    (0..256).for_each(|_| gzip.write_all(&[b' '; 1 << 20]).unwrap());
    let (bomb, headers) = (gzip.finish().unwrap(), [("content-encoding", "gzip")]);
    let push = |client: Client| client.post("/logmesh/v1/lines?app=a", &headers, &bomb).unwrap().status;
    assert_eq!(push(mesh.client(0).without_token()), 401);
    assert_serves(&mesh);
    assert_eq!(push(mesh.client(0)), 413);
}

#[test]
fn a_rapid_reset_ends_the_connection() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start_secure(|_| ());
    let request = |id| [frame(HEADERS, END_STREAM | END_HEADERS, id, GET_READY), frame(RST_STREAM, 0, id, &CANCEL)];
    let flood: Vec<u8> = (1..200_000).step_by(2).flat_map(request).flatten().collect();
    send(http2(&mesh), &flood);
    assert_serves(&mesh);
}

#[test]
fn tls_is_neither_downgraded_nor_renegotiated() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| ());
    for (flags, input, expected) in [
        ("-tls1_2", "GET /ready HTTP/1.0\r\n\r\n", "200 OK"),
        ("-tls1 -cipher ALL:@SECLEVEL=0", "", "SSL alert number"),
        ("-tls1_1 -cipher ALL:@SECLEVEL=0", "", "SSL alert number"),
        ("-tls1_2 -cipher ALL:eNULL:!AESGCM:!CHACHA20:@SECLEVEL=0", "", "SSL alert number"),
        ("-tls1_2", "R\n", "RENEGOTIATING"),
    ] {
        // The alert that refuses a renegotiation can wait for the node's next write, so OpenSSL may get no answer.
        let mut openssl = Command::new("timeout");
        openssl
            .args(["10", "openssl", "s_client", "-state", "-connect", &mesh.nodes[0].plan.http.to_string()])
            .args(flags.split(' '));
        let mut child = openssl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // The input stays open, because OpenSSL would disconnect at its end.
        let mut stdin = child.stdin.take().unwrap();
        stdin.write_all(input.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(said.contains(expected), "{flags}: {said}");
        let handshakes = said.matches("read finished").count();
        assert_eq!(handshakes, usize::from(flags == "-tls1_2"), "{flags}: {said}");
    }
}

#[test]
#[ignore = "waits 77 seconds for the limits: make soak-tls"]
fn slow_handshakes_headers_and_readers_are_disconnected() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start_secure(|_| ());
    let ping = frame(PING, 0, 0, &[0; 8]);
    let bearer = format!("Bearer {}", mesh.token("read"));
    let whoami = [b"\x82\x87\x04\x12/logmesh/v1/whoami\x0f\x08", &[bearer.len() as u8][..], bearer.as_bytes()].concat();
    std::thread::scope(|scope| {
        for (name, mut stream, first, again, seconds) in [
            ("handshake", Box::new(socket(&mesh)) as Box<dyn Stream>, HALF_A_HANDSHAKE.to_vec(), &b"a"[..], 10),
            ("headers", mesh.client(0).connect(), b"GET / HTTP/1.1\r\na: ".to_vec(), b"a", 75),
            ("pings", http2(&mesh), Vec::new(), &ping, 75),
            ("reader", http2(&mesh), stalled(&whoami), &ping, 60),
        ] {
            scope.spawn(move || {
                stream.write_all(&first).unwrap();
                let closed = (0..LONG_TIMEOUT.as_secs()).find(|_| {
                    std::thread::sleep(Duration::from_secs(1));
                    stream.write_all(again).and_then(|()| stream.flush()).is_err()
                });
                assert!(closed.is_some_and(|after| after.abs_diff(seconds) < 7), "{name}: {closed:?} s");
            });
        }
    });
}

/// Checks that the node stores and finds records, and has never used much memory.
fn assert_serves(mesh: &Mesh) {
    Protocol::Lines.push_well(&mesh.client(0), "good", &records(3));
    assert_eq!(count(&mesh.client(0), r#"{app="good"}"#), 3);
    let high = mesh.nodes[0].memory("VmHWM") >> 20;
    eprintln!("the node has used at most {high} MiB");
    assert!(high < 256, "{high} MiB");
}

/// Sends `bytes`, and returns all answers. Fails unless the node closes the connection.
fn send(mut stream: Box<dyn Stream>, bytes: &[u8]) -> Vec<u8> {
    // The node can disconnect before it has read everything.
    let _ = stream.write_all(bytes);
    let mut answers = Vec::new();
    let end = stream.read_to_end(&mut answers).map_err(|error| error.kind());
    assert_ne!(end, Err(ErrorKind::WouldBlock), "the connection is still open");
    answers
}

fn statuses(answers: &[u8]) -> String {
    let text = String::from_utf8_lossy(answers);
    Vec::from_iter(text.lines().filter_map(|line| line.strip_prefix("HTTP/1.1 ")?.get(..3))).join(" ")
}

fn socket(mesh: &Mesh) -> TcpStream {
    let socket = TcpStream::connect(mesh.nodes[0].plan.http).expect("the node listens");
    socket.set_read_timeout(Some(super::SHORT_TIMEOUT)).expect("a time-out can be set");
    socket
}

/// Opens an HTTP/2 connection with TLS.
fn http2(mesh: &Mesh) -> Box<dyn Stream> {
    let mut stream = mesh.certificate().connect(socket(mesh), b"h2");
    let preface = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(SETTINGS, 0, 0, &[])];
    stream.write_all(&preface.concat()).expect("the handshake succeeds");
    Box::new(stream)
}

/// Returns a request whose answer cannot be sent, because the window of flow control is 0.
fn stalled(headers: &[u8]) -> Vec<u8> {
    [frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]), frame(HEADERS, END_STREAM | END_HEADERS, 1, headers)].concat()
}

/// Returns a frame of HTTP/2 (RFC 9113, section 4.1).
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const CANCEL: [u8; 4] = [0, 0, 0, 8];
/// `GET https://localhost/ready` in HPACK (RFC 7541).
const GET_READY: &[u8] = b"\x82\x87\x04\x06/ready\x01\x09localhost";
/// The start of a TLS record that announces 512 bytes.
const HALF_A_HANDSHAKE: &[u8] = &[22, 3, 1, 2, 0, 1];
