//! The users of the host, at a node that listens on loopback and requires no tokens. The clients run as other Unix users.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use crate::harness::{
    Client, Mesh, NodePlan, SHORT_TIMEOUT, Weight, count, eventually, free_address, installed, is_root,
    raise_file_limit, skip,
};

#[test]
fn other_users_only_push_and_a_named_group_reads() {
    let _turn = Weight::Light.turn();
    let Some(mesh) = start(&[("LOGMESH_HTTP_READ_GROUPS", "missing,daemon")]) else { return };
    let node = mesh.client(0);
    let status = |user, request: &str| curl(user, &node, request).0;
    assert_eq!(status(NOBODY, "/logmesh/v1/lines?app=a --data-binary private"), 204);
    for path in ["/ready", "/live", "/", "/manual/", "/elasticsearch"] {
        assert_eq!(status(NOBODY, path), 200, "{path}");
    }
    for route in node.json("/logmesh/v1/routes").as_array().unwrap() {
        let (path, right) = (route["path"].as_str().unwrap().replace(['{', '}', '*'], ""), &route["right"]);
        for (user, refusal, allowed) in [(NOBODY, 401, &[][..]), (DAEMON, 403, &["read", "metrics"])] {
            if ["open", "any", "forwarder", "push"].iter().chain(allowed).all(|name| right != name) {
                let found = ["GET", "POST", "DELETE"].map(|method| status(user, &format!("{path} -X {method}")));
                assert!(found.contains(&refusal), "{user} {right} {path}: {found:?}");
            }
        }
    }
    for request in [QUERY, MCP] {
        assert!(curl(DAEMON, &node, request).1.contains("private"), "{request}");
        let (status, text) = curl(NOBODY, &node, request);
        assert!(status == 401 && text.contains("nobody") && text.contains("missing, daemon"), "{status} {text}");
    }
    assert_eq!([NOBODY, DAEMON].map(|user| status(user, TAIL)), [401, 101]);
    assert_eq!([NOBODY, DAEMON].map(|user| status(user, "/metrics")), [401, 200]);
    assert_eq!([NOBODY, DAEMON, ROOT].map(|user| status(user, CREATE_TOKEN)), [401, 403, 200]);
    assert!(mesh.nodes[0].log().contains("http.open_metrics"), "the log explains what Prometheus does not show");

    let refusal = curl(NOBODY, &node, QUERY).1;
    let advice = refusal.split('`').find_map(|part| part.strip_prefix("logmesh ")).unwrap();
    let (_, token, _) = crate::harness::run_logmesh(&advice.split(' ').collect::<Vec<_>>());
    assert!(curl(NOBODY, &node, &format!("{QUERY} --user grafana:{}", token.trim())).1.contains("private"));
}

#[test]
fn no_user_gains_anything_where_tokens_are_required() {
    let _turn = Weight::Light.turn();
    let Some(mesh) = start(&[super::TOKENS[0], ("LOGMESH_HTTP_READ_GROUPS", "daemon")]) else { return };
    for request in [QUERY, CREATE_TOKEN, "/logmesh/v1/lines --data-binary line"] {
        assert_eq!([NOBODY, DAEMON, ROOT].map(|user| curl(user, &mesh.client(0), request).0), [401; 3], "{request}");
    }
}

#[test]
fn a_forwarder_hides_its_logs_from_other_users() {
    let _turn = Weight::Light.turn();
    let Some(mesh) = start(super::TOKENS) else { return };
    let key = mesh.directory().join("key");
    fs::write(&key, mesh.client(0).output_of("enrolment create").unwrap()).unwrap();
    let plan = NodePlan::new(mesh.directory(), "web").set("LOGMESH_FORWARD_TO", &mesh.client(0).url(""));
    let mut forwarder = plan.set("LOGMESH_FORWARD_KEY_FILE", key.to_str().unwrap()).start();
    forwarder.wait_ready();
    assert_eq!(curl(NOBODY, &forwarder.client(), "/logmesh/v1/lines?app=a --data-binary private").0, 204);
    assert_eq!([NOBODY, ROOT].map(|user| curl(user, &forwarder.client(), QUERY).0), [401, 200]);
}

#[test]
fn a_client_that_has_closed_its_socket_is_not_root() {
    let _turn = Weight::Light.turn();
    let Some(mesh) = start(&[]) else { return };
    let node = &mesh.nodes[0];
    // After `POST /gelf`, the node also serves the requests of a client that has closed.
    let requests = r"POST /gelf HTTP/1.1\r\n\r\nPOST /logmesh/v1/tokens?right=admin HTTP/1.1\r\n\r\n";
    let script = format!("printf '{requests}' >/dev/tcp/127.0.0.1/{}", node.plan.http.port());
    node.signal("STOP");
    assert!(as_user(NOBODY, "bash").args(["-ec", &script]).status().unwrap().success());
    node.signal("CONT");
    let tokens = || node.client().json("/logmesh/v1/tokens").as_array().unwrap().len();
    eventually(SHORT_TIMEOUT, "a refusal", || (node.log().contains("does not name") || tokens() > 0).then_some(()));
    assert_eq!(tokens(), 0);
}

#[test]
fn nginx_as_root_gives_its_clients_no_rights() {
    let _turn = Weight::Light.turn();
    let Some(mesh) = start(&[]) else { return };
    let (address, directory) = (free_address(), mesh.directory());
    let settings = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; client_body_temp_path .;
         proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .; server {{ listen {address};
         location / {{ proxy_pass {}; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; }} }} }}",
        mesh.client(0).url("")
    );
    fs::write(directory.join("nginx.conf"), settings).unwrap();
    let mut nginx = Command::new(installed::gateways().join("usr/sbin/nginx"));
    let _nginx = Gateway::start(nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(directory), address);
    let proxied = Client::new(address);
    assert_eq!(curl(NOBODY, &proxied, "/logmesh/v1/lines?app=a --data-binary private").0, 204);
    let (status, text) = curl(NOBODY, &proxied, QUERY);
    assert!(status == 401 && text.contains("proxy"), "{status} {text}");
    let token = mesh.client(0).output_of("token create --right read").unwrap();
    assert!(curl(NOBODY, &proxied, &format!("{QUERY} --oauth2-bearer {}", token.trim())).1.contains("private"));
}

#[test]
fn a_tunnel_of_ssh_has_the_rights_of_the_user_who_has_signed_in() {
    let _turn = Weight::Light.turn();
    let Some(mesh) = start(&[]) else { return };
    // The server runs as root, with a user and a directory that exist only for it.
    let script = r#"[ -e key ] || ssh-keygen -q -N '' -t ed25519 -f key
        { cat /etc/passwd; echo 'sshd:x:65533:65534::/run/sshd:/bin/false'; } >passwd
        mount --bind passwd /etc/passwd && mount -t tmpfs -o mode=755 none /run && mkdir -m 755 /run/sshd && cp key.pub /run
        server="$0/usr/sbin/sshd -i -f /dev/null -h $PWD/key -o AuthorizedKeysFile=/run/key.pub -o StrictModes=no"
        exec ssh -F /dev/null -i key -o "ProxyCommand=$server" -o StrictHostKeyChecking=no -o UserKnownHostsFile=known \
            -o BatchMode=yes -N -L "$1" "$2@localhost""#;
    let (programs, node) = (installed::gateways(), mesh.nodes[0].plan.http);
    let path = format!("{}/usr/bin:{}", programs.display(), std::env::var("PATH").unwrap());
    for (user, expected) in [("nobody", 401), ("root", 200)] {
        let (address, mut ssh) = (free_address(), Command::new("unshare"));
        ssh.args(["--mount", "sh", "-ec", script]).arg(&programs).args([&format!("{address}:{node}"), user]);
        ssh.env("PATH", &path).env("LD_LIBRARY_PATH", installed::libraries(&programs)).current_dir(mesh.directory());
        let _ssh = Gateway::start(&mut ssh, address);
        let (status, text) = curl(ROOT, &Client::new(address), QUERY);
        assert!(status == expected && (status == 200 || text.contains(user)), "{user}: {status} {text}");
    }
}

#[test]
fn the_requests_of_a_node_may_only_push() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, url) = (mesh.client(0), mesh.client(0).url("/logmesh/v1/tokens?right=admin"));
    for (name, header) in [("plain", "X-Team: shop"), ("disguised", "User-Agent: curl/8")] {
        node.run(&["alerts", "receiver", "add", name, "--webhook", &url, "--header", header]);
        let (_, said) = node.run_with_code(&["alerts", "trial", name]);
        assert!(said.contains("401"), "{name}: {said}");
    }
    assert_eq!(node.json("/logmesh/v1/tokens").as_array().unwrap().len(), 0);
}

#[test]
fn a_token_counts_where_none_is_required_and_other_credentials_do_not() {
    let _turn = Weight::Light.turn();
    for mode in ["auto", "none"] {
        let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", mode)]);
        let node = mesh.client(0);
        let token = node.output_of("token create --right push --tenant shop").unwrap();
        let push = |client: &Client, headers: &[(&str, &str)]| {
            client.post("/logmesh/v1/lines?app=a", headers, b"x").unwrap().status
        };
        assert_eq!(push(&node.with_token(&token), &[]), 204);
        assert_eq!(push(&node.with_token(&token[..40]), &[]), 401);
        assert_eq!(node.with_token(&token).get(QUERY).unwrap().status, 403);
        let (token, encoded) = (token.trim(), |text: String| data_encoding::BASE64.encode(text.as_bytes()));
        let basic = format!("Basic {}", encoded(format!("{token}:")));
        let key = format!("ApiKey {}", encoded(format!("id:{token}")));
        for unusable in [token, &format!("Token {token}"), &format!("Bearer {token:?}"), &basic, &key] {
            assert_eq!(push(&node, &[("authorization", unusable)]), 401, "{unusable}");
        }
        assert_eq!(count(&node, "{app=`a`}"), 0);
        assert!(node.run("query --tenant shop {app=`a`}").contains("} x"));
        for leftover in ["Basic dXNlcjpwYXNzd29yZA==", "Bearer glc_eyJvIjoi.x", "ApiKey aWQ6a2V5", "Token helm_1"] {
            assert_eq!(push(&node, &[("authorization", leftover)]), 204, "{leftover}");
        }
        assert_eq!(count(&node, "{app=`a`}"), 4);
    }
}

#[test]
#[ignore = "a measurement: make soak-tokens"]
fn the_check_of_users_is_cheap_for_any_number_of_sockets() {
    let _turn = Weight::Alone.turn();
    let meshes = ["none", "auto"].map(|mode| Mesh::start(1, &[("LOGMESH_HTTP_AUTH", mode)]));
    let medians = |what: &str, request: &str, keeps: bool| {
        let (mut sockets, mut times) = (meshes.each_ref().map(|mesh| mesh.client(0).connect()), [vec![], vec![]]);
        for _ in 0..20_000 {
            let (at, begun) = (rand::random_range(0..2), Instant::now());
            if !keeps {
                sockets[at] = meshes[at].client(0).connect();
            }
            sockets[at].write_all(request.as_bytes()).unwrap();
            assert!(sockets[at].read(&mut [0; 1024]).unwrap() > 0);
            times[at].push(begun.elapsed());
        }
        times.iter_mut().for_each(|times| times.sort_unstable());
        let [without, with] = times.map(|times| times[times.len() / 2]);
        println!("{what}: a median of {without:?} without the check, and of {with:?} with it");
        (without, with)
    };
    let (without, with) = medians("pushes", "POST /logmesh/v1/lines HTTP/1.1\r\ncontent-length: 4\r\n\r\nline", true);
    assert!(with < without + without / 50);
    let probe = "HEAD /live HTTP/1.1\r\nconnection: close\r\n\r\n";
    let few = medians("new connections", probe, false);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let connect = |_| (TcpStream::connect(listener.local_addr().unwrap()).unwrap(), listener.accept().unwrap());
    let others = Vec::from_iter((0..(raise_file_limit() / 3).min(10_000)).map(connect));
    let many = medians(&format!("new connections beside {} sockets", 2 * others.len()), probe, false);
    assert!(many.1.saturating_sub(many.0) < few.1.saturating_sub(few.0) * 2 + Duration::from_micros(20));
}

/// A program that passes connections on to the node. Dropping it kills the program.
struct Gateway(Child);

impl Gateway {
    fn start(command: &mut Command, address: SocketAddr) -> Self {
        let gateway = Self(command.spawn().unwrap());
        eventually(SHORT_TIMEOUT, "the gateway listens", || TcpStream::connect(address).ok());
        gateway
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

fn start(settings: &[(&str, &str)]) -> Option<Mesh> {
    if !is_root() {
        skip("clients can run as other users only with root");
        return None;
    }
    Some(Mesh::start(1, settings))
}

fn as_user(user: u32, program: &str) -> Command {
    let mut command = Command::new(program);
    command.uid(user).gid(user).current_dir("/");
    command
}

/// Sends a request, which is a path and further arguments of curl. Returns the status and the body.
fn curl(user: u32, to: &Client, request: &str) -> (u16, String) {
    let mut words = request.split(' ');
    let mut curl = as_user(user, "curl");
    curl.args(["-qsg", "--noproxy", "*", "--max-time", "30", "-w", "\n%{http_code}", &to.url(words.next().unwrap())]);
    let output = String::from_utf8_lossy(&curl.args(words).output().unwrap().stdout).into_owned();
    let (body, status) = output.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}

const ROOT: u32 = 0;
/// Its group has the same number and name.
const DAEMON: u32 = 1;
const NOBODY: u32 = 65_534;
const QUERY: &str = "/loki/api/v1/query_range?query=%7Bapp=%22a%22%7D";
const CREATE_TOKEN: &str = "/logmesh/v1/tokens?right=admin -X POST";
const TAIL: &str = "/loki/api/v1/tail?query=%7Bapp=%22a%22%7D --max-time 3 -H Connection:Upgrade -H Upgrade:websocket \
                    -H Sec-WebSocket-Version:13 -H Sec-WebSocket-Key:dGhlIHNhbXBsZSBub25jZQ==";
const MCP: &str = r#"/logmesh/v1/mcp -H Accept:application/json,text/event-stream -H Content-Type:application/json -d {"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"search","arguments":{"query":"app:a"}}}"#;
