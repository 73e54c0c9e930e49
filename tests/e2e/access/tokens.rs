//! Access control: safe defaults, tokens and their revocation, tenants, and the audit trail.

mod abuse;
mod baselines;
mod files;
mod providers;
mod routes;
mod users;

use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::harness::{
    Client, Mesh, Node, NodePlan, Protocol, Received, SHORT_TIMEOUT, Tail, Weight, binary, count, eventually, records,
    run_logmesh,
};

#[test]
fn a_network_needs_tls_and_tokens_whatever_the_directory_has_served() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let mut plan = NodePlan::new(directory.path(), "a");
    let local = Client::new(plan.http);
    plan.http.set_ip(Ipv4Addr::UNSPECIFIED.into());
    let is_refused = || {
        let mut node = plan.clone().start();
        assert!(!node.wait_exit(SHORT_TIMEOUT).success() && node.log().contains("logmesh keygen --tls"));
    };
    let status = |client: &Client| eventually(SHORT_TIMEOUT, "an answer", || client.get(WHOAMI).ok()).status;
    is_refused();
    let node = plan.clone().with_tls().start();
    assert_eq!(status(&local.with_tls(node.plan.tls.as_ref().unwrap())), 401);
    assert_eq!(plan.data.join("admin.token").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    drop(node);
    is_refused();
    let node = NodePlan { arguments: vec!["--insecure".to_owned()], ..plan.clone() }.start();
    assert_eq!(status(&local), 200);
    drop(node);
    // The first release has left no such file.
    _ = std::fs::remove_file(plan.data.join("safe-defaults"));
    is_refused();
}

#[test]
fn a_script_can_wait_for_the_first_token_of_a_starting_node() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let plan = NodePlan::new(directory.path(), "a").set(TOKENS[0].0, TOKENS[0].1);
    let create = format!("token create --right read --wait 1m --link http://page/ --node {}", plan.http);
    let mut command = Command::new(crate::harness::binary());
    command.args(create.split(' ')).arg("--token-file").arg(plan.data.join("admin.token"));
    let waiting = command.stdout(Stdio::piped()).spawn().unwrap();
    let node = plan.start();
    let link = String::from_utf8(waiting.wait_with_output().unwrap().stdout).unwrap();
    let token = link.strip_prefix("http://page/#token=").expect(&link);
    assert_eq!(node.client().with_token(token).json(WHOAMI)["rights"][0], "read");
}

#[test]
fn a_token_cannot_leave_its_tenant() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, TOKENS);
    let [shop, bank] =
        ["shop", "bank"].map(|name| create(&mesh.nodes[0], &format!("--right push,read --tenant {name}")));
    let [shop, bank] = [shop, bank].map(|token| mesh.client(0).with_token(&token));
    assert_eq!(bank.post("/logmesh/v1/lines?app=a", &[], b"money").unwrap().status, 204);
    shop.post("/logmesh/v1/lines?app=a&tenant=bank", &[], b"forged").unwrap();
    shop.post("/logmesh/v1/lines?app=a&__tenant_id__=bank", &[], b"forged").unwrap();
    let ask = |client: &Client, tenants: &[&str], form: &str| {
        let headers: Vec<_> = tenants.iter().map(|tenant| ("x-scope-orgid", *tenant)).collect();
        let reply = client.post("/loki/api/v1/query_range?tenant=bank", &headers, form.as_bytes()).unwrap();
        (reply.status, reply.text().contains("money"), reply.text().contains("forged"))
    };
    let all = "query={app=`a`}";
    assert_eq!(ask(&bank, &[], all), (200, true, false));
    assert_eq!(ask(&shop, &[], all), (200, false, true));
    assert!(!ask(&shop, &[], "query={__tenant_id__=`bank`}").1);
    assert_eq!(ask(&shop, &["shop|bank"], all).0, 403);
    assert_eq!(ask(&shop, &["shop", "bank"], all).0, 400);
    assert_eq!(ask(&shop, &["shop/../bank"], all).0, 400);
    assert_eq!(Tail::open(&shop, &[("query", "{app=`a`}"), ("tenant", "bank")], &[]).err().unwrap().0, 403);
}

#[test]
fn a_tail_follows_the_selector_of_its_token_and_ends_with_the_token() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, TOKENS);
    let token = create(&mesh.nodes[0], "--right read --selector {team=`cart`}");
    let push = |at: usize, when: &str| {
        for team in ["hidden", "cart"] {
            let (path, line) = (format!("/logmesh/v1/lines?team={team}"), format!("{team} {when}"));
            assert_eq!(mesh.client(at).post(&path, &[], line.as_bytes()).unwrap().status, 204);
        }
    };
    push(1, "stored");
    let query = [("query", "{team=~`.+`} | label_format team=`cart` # }")];
    let mut tail = Tail::open(&mesh.client(0).with_token(&token), &query, &[]).unwrap();
    let mut received = Received::default();
    for (at, when) in [(0, "local"), (1, "remote")] {
        push(at, when);
        tail.read_until(&mut received, SHORT_TIMEOUT, when, |got| got.lines.contains_key(&format!("cart {when}")));
    }
    received.assert_exactly(["cart stored", "cart local", "cart remote"]);
    command(&mesh.nodes[0], &format!("token revoke {token}"));
    eventually(SHORT_TIMEOUT, "the tail ends", || (mesh.client(0).metric("logmesh_tails") == Some(0.0)).then_some(()));
}

#[test]
fn a_revocation_reaches_a_node_that_was_away() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, TOKENS);
    let token = create(&mesh.nodes[0], "--right push --name vector");
    let is_listed = |node: &Node| command(node, "token list").contains("vector");
    eventually(SHORT_TIMEOUT, "b knows the token", || is_listed(&mesh.nodes[1]).then_some(()));
    let [a, b] = [0, 1].map(|at| mesh.client(at).with_token(&token));
    Protocol::Lines.push_well(&b, "app", &records(1));
    mesh.nodes[1].terminate();
    command(&mesh.nodes[0], &format!("token revoke {token}"));
    assert_eq!(a.get(WHOAMI).unwrap().status, 401);
    mesh.nodes[0].kill9();
    mesh.nodes[1].start();
    assert_eq!(eventually(SHORT_TIMEOUT, "b answers", || b.get(WHOAMI).ok()).status, 200, "b is alone");
    mesh.nodes[0].start();
    mesh.wait_met();
    eventually(SHORT_TIMEOUT, "b refuses the token", || (b.get(WHOAMI).unwrap().status == 401).then_some(()));
    assert_eq!(a.get(WHOAMI).unwrap().status, 401, "b does not bring the token back");
    let found = Command::new("grep").args(["-rl", &token[20..]]).arg(mesh.directory()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&found.stdout), "", "files that contain the secret");
}

#[test]
fn the_audit_trail_says_who_did_what_and_survives_a_stop() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, TOKENS);
    let token = create(&mesh.nodes[0], "--right read,delete --all-tenants --name anna");
    let (admin, anna, audit) =
        (mesh.client(0), mesh.client(0).with_token(&token), [("x-scope-orgid", "logmesh:audit")]);
    anna.post("/loki/api/v1/query_range", &[], b"query={a=`read`}").unwrap();
    anna.post("/loki/api/v1/delete", &[], b"query={a=`gone`}&start=1").unwrap();
    drop(Tail::open(&anna, &[("query", "{a=`live`}")], &[]).unwrap());
    assert_eq!(anna.post("/loki/api/v1/labels", &audit, b"").unwrap().status, 403);
    for path in ["/loki/api/v1/delete", "/logmesh/v1/lines"] {
        assert_eq!(admin.post(path, &audit, b"").unwrap().status, 403);
    }
    admin.post("/logmesh/v1/forget?node=z", &[], b"").unwrap();
    command(&mesh.nodes[0], &format!("token revoke {token}"));
    anna.get(WHOAMI).unwrap();
    mesh.nodes[0].terminate();
    mesh.nodes[0].restart();
    let trail = command(&mesh.nodes[0], "query --tenant logmesh:audit {service_name=`logmesh`}|address=`127.0.0.1`");
    let id = &token[3..19];
    for expected in [
        &format!(r#"right="read" right="delete" name="anna" id="{id}""#),
        r#"anna from 127.0.0.1: 200 POST /loki/api/v1/query_range query="{a=`read`}""#,
        r#"anna from 127.0.0.1: 204 POST /loki/api/v1/delete query="{a=`gone`}" start="1""#,
        r#"anna from 127.0.0.1: 101 GET /loki/api/v1/tail query="{a=`live`}""#,
        "anna from 127.0.0.1: 403 POST /loki/api/v1/labels",
        r#"admin.token from 127.0.0.1: 404 POST /logmesh/v1/forget node="z""#,
        &format!(r#"admin.token from 127.0.0.1: 204 DELETE /logmesh/v1/tokens id="{id}""#),
        &format!("token {id} from 127.0.0.1: 401 GET /logmesh/v1/whoami"),
    ] {
        assert!(trail.contains(expected), "{expected} is not in\n{trail}");
    }
    assert!(!trail.contains(&token[20..]));
}

#[test]
fn a_token_that_cannot_read_deletes_without_a_preview() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, TOKENS);
    let (token, node) = (create(&mesh.nodes[0], "--right delete"), mesh.client(0).url(""));
    mesh.client(0).post("/logmesh/v1/lines?a=b", &[], b"line").unwrap();
    for (flags, left) in [(&[][..], 1), (&["--yes"], 0)] {
        let (.., log) = run_logmesh(&[&["delete", "{a=`b`}", "--node", &node, "--token", &token], flags].concat());
        assert_eq!(count(&mesh.client(0), "{a=`b`}"), left, "{log}");
    }
}

#[test]
fn other_users_cannot_read_a_credential_that_is_printed_to_a_file() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    for words in ["token create --right read", "keygen"] {
        let path = mesh.directory().join(words);
        let file = std::fs::File::create(&path).unwrap();
        file.set_permissions(PermissionsExt::from_mode(0o644)).unwrap();
        let mut command = Command::new(binary());
        command.args(words.split(' ')).env("LOGMESH_URL", mesh.client(0).url("")).stdout(file);
        assert!(command.status().unwrap().success());
        let written = path.metadata().unwrap();
        assert!(written.len() > 20 && written.permissions().mode() & 0o777 == 0o640, "{words}");
    }
}

#[test]
fn bad_tokens_are_limited_per_address() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, TOKENS);
    let statuses: Vec<u16> = (0..30).map(|_| mesh.client(0).with_token("guess").get(WHOAMI).unwrap().status).collect();
    assert_eq!(statuses, [vec![401; 20], vec![429; 10]].concat());
    assert_eq!(mesh.client(0).metric("logmesh_auth_failures_total"), Some(30.0));
    assert_eq!(mesh.nodes[0].log().matches("authentication failed").count(), 20);
    let large = mesh.client(0).without_token().post("/logmesh/v1/lines", &[], &vec![b'x'; 8 << 20]);
    assert_eq!(large.unwrap().status, 401, "the sender of a large push can read the refusal");
}

#[test]
fn browsers_cannot_be_used_by_other_sites() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, TOKENS);
    let status = |headers: &[_]| mesh.client(0).post("/logmesh/v1/tokens?right=admin", headers, b"").unwrap().status;
    assert_eq!(status(&[]), 200);
    assert_eq!(status(&[("origin", "https://evil.example")]), 403);
    assert_eq!(status(&[("sec-fetch-site", "cross-site")]), 403);
    assert_eq!(status(&[("origin", "http://evil.example"), ("host", "evil.example")]), 403);
}

#[test]
#[ignore = "a measurement: make soak-tokens"]
fn the_time_of_a_check_does_not_show_how_much_is_right() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, TOKENS);
    let token = create(&mesh.nodes[0], "--right read");
    let request = |at: usize| {
        format!("HEAD {WHOAMI} HTTP/1.1\r\nauthorization: Bearer {}x{}\r\n\r\n", &token[..at], &token[at + 1..])
    };
    let (requests, mut socket, mut times) = ([20, 59].map(request), mesh.client(0).connect(), [vec![], vec![]]);
    for _ in 0..200_000 {
        let (kind, begun) = (rand::random_range(0..2), Instant::now());
        socket.write_all(requests[kind].as_bytes()).unwrap();
        assert!(socket.read(&mut [0; 1024]).unwrap() > 0);
        times[kind].push(begun.elapsed());
    }
    times.iter_mut().for_each(|times| times.sort_unstable());
    let [first, last] = times.map(|times| times[times.len() / 2]);
    println!("median time with a wrong first character: {first:?}; with a wrong last one: {last:?}");
    assert!(first.abs_diff(last) < first / 100);
}

/// Returns a new token.
pub(crate) fn create(node: &Node, flags: &str) -> String {
    command(node, &format!("token create {flags}")).trim().to_owned()
}

/// Runs `logmesh` as the admin of `node`, and returns its output.
fn command(node: &Node, words: &str) -> String {
    let words = format!("{words} --node {} --token-file {}/admin.token", node.plan.http, node.plan.data.display());
    let (status, output, log) = run_logmesh(&words.split(' ').collect::<Vec<_>>());
    assert!(status.success(), "logmesh {words}: {log}");
    output
}

const TOKENS: &[(&str, &str)] = &[("LOGMESH_HTTP_AUTH", "tokens")];
const WHOAMI: &str = "/logmesh/v1/whoami";
