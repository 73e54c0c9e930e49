//! TLS and HTTP/2 with real clients, attacks on both, and their cost. `clients.rs` has the log shippers, and `page.rs` has
//! the browser and OpenID Connect.

mod attacks;
mod cost;

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::harness::{Certificate, Mesh, SHORT_TIMEOUT, Weight, binary, eventually, run_logmesh};

#[test]
fn commands_use_tls_and_tokens() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| ());
    let (node, ca) = (mesh.nodes[0].plan.http.to_string(), &mesh.certificate().cert);
    let token = mesh.nodes[0].plan.data.join("admin.token");
    let flags = ["--node", &node, "--ca", ca, "--token-file", token.to_str().unwrap()];
    check(&["push", ca], &flags, (0, "stored"));
    check(&["generate", "--size", "10kB"], &flags, (0, ""));
    check(&["query", r#"{job="push"}"#], &flags, (0, "BEGIN CERTIFICATE"));
    check(&["delete", "--list"], &flags, (0, ""));
    check(&["status", "--token", "wrong"], &flags, (1, "401"));

    let mut tail = Command::new(binary());
    tail.args(["tail", r#"{job="push"} |= "BEGIN""#]).stdout(Stdio::piped());
    tail.env("LOGMESH_URL", &node).env("LOGMESH_CA", ca).env("LOGMESH_TOKEN", mesh.token("read"));
    let mut tail = tail.spawn().unwrap();
    let line = BufReader::new(tail.stdout.take().unwrap()).lines().next();
    tail.kill().and_then(|()| tail.wait()).unwrap();
    assert!(line.unwrap().unwrap().contains("BEGIN CERTIFICATE"));
}

#[test]
fn commands_say_why_there_is_no_secure_connection() {
    let _turn = Weight::Light.turn();
    let (mesh, plain) = (Mesh::start_secure(|_| ()), Mesh::start(1, &[]));

    let mut plan = mesh.plan("misnamed").with_tls();
    plan.http.set_ip([127, 0, 0, 9].into());
    let (elsewhere, other, node) = (plan.http.to_string(), plan.tls.clone().unwrap(), plan.start());
    eventually(SHORT_TIMEOUT, "the node listens", || node.log().contains("node started").then_some(()));
    let (url, ca) = (mesh.client(0).url(""), &mesh.certificate().cert);
    for command in [["query", r#"{a="b"}"#], ["tail", r#"{a="b"}"#]] {
        check(&command, &["--node", &url], (1, "name the file with --ca"));
        check(&command, &["--node", &url, "--ca", &other.cert], (1, "certificate is unknown"));
        check(&command, &["--node", &url, "--ca", &other.key], (2, "no valid certificate"));
        check(&command, &["--node", &url, "--ca", ca], (1, "--token"));
        check(&command, &["--node", &url.replace("https", "http")], (1, "https:// instead of http://"));
        check(&command, &["--node", &plain.nodes[0].plan.http.to_string(), "--ca", ca], (1, "does not use TLS"));
        check(&command, &["--node", &elsewhere, "--ca", &other.cert], (1, "--name 127.0.0.9"));
    }
    let run = ["run", "--data", "/dev/null/data", "--tls-cert", ca];
    check(&run, &[], (2, "--tls-key"));
    check(&run, &["--tls-key", &other.key], (1, "cannot be used with"));
}

#[test]
fn curl_uses_both_versions_of_tls_and_of_http() {
    let _turn = Weight::Light.turn();
    let (mesh, plain) = (Mesh::start_secure(|_| ()), Mesh::start(1, &[]));
    // The body and the answer are larger than the windows of HTTP/2.
    let file = mesh.directory().join("body");
    fs::write(&file, String::from_iter((0..1500).map(|number| format!("{number:01000}\n")))).unwrap();
    let (user, body) = (format!("any:{}", mesh.token("push,read")), format!("@{}", file.display()));
    for (app, mesh_used, flags, version) in [
        ("a", &mesh, &["--http2", "--tlsv1.3"][..], "HTTP/2"),
        ("b", &mesh, &["--http1.1", "--tls-max", "1.2"], "HTTP/1.1"),
        ("c", &plain, &["--http2-prior-knowledge"], "HTTP/2"),
    ] {
        let user = if mesh_used.nodes[0].plan.tls.is_some() { user.as_str() } else { "any:leftover" };
        let send = |path: &str, data: &str| {
            curl(&mesh, &[flags, &["-u", user, "--data-binary", data, &mesh_used.client(0).url(path)]].concat())
        };
        let pushed = send(&format!("/logmesh/v1/lines?app={app}"), &body);
        assert!(pushed.contains(&format!("{version} 204")), "{pushed}");
        let found = send("/loki/api/v1/query_range", &format!("query={{app={app:?}}}&limit=5000"));
        assert_eq!(found.matches(&"0".repeat(990)).count(), 1500, "{flags:?}");
    }
    // Refusals reach a client that is still sending.
    let url = mesh.client(0).url("/logmesh/v1/lines?app=d");
    assert!(curl(&mesh, &["--data-binary", &body, &url]).contains("HTTP/2 401"));
    assert!(curl(&mesh, &["--data-binary", &body, &url.replace("https", "http")]).contains("HTTP/1.1 503"));
}

#[test]
fn a_new_certificate_is_used_without_a_restart() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| ());
    let (old, new) = (mesh.certificate(), Certificate::generate(&mesh.directory().join("new")));
    let works = |certificate| mesh.client(0).with_tls(certificate).get("/ready").is_ok();
    fs::rename(&new.cert, &old.cert).unwrap();
    eventually(SHORT_TIMEOUT, "the key is missed", || mesh.nodes[0].log().contains("cannot reload").then_some(()));
    assert!(works(old) && !works(&new));
    fs::rename(&new.key, &old.key).unwrap();
    eventually(SHORT_TIMEOUT, "the new certificate is used", || works(&new).then_some(()));
    assert!(!works(old));
}

#[test]
fn only_known_client_certificates_are_accepted() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(0, &[]);
    let [known, unknown] = ["known", "unknown"].map(|name| Certificate::generate(&mesh.directory().join(name)));
    let mut node = mesh.plan("a").with_tls().set("LOGMESH_HTTP_TLS_CLIENT_CA", &known.cert).start();
    // The probe needs no certificate.
    node.wait_ready();
    let url = node.client().url("");
    let query = ["query", r#"{a="b"}"#, "--node", &url, "--ca", &node.plan.tls.as_ref().unwrap().cert];
    check(&query, &["--client-cert", &known.cert, "--client-key", &known.key], (0, ""));
    check(&query, &[], (1, "requires a client certificate"));
    check(
        &query,
        &["--client-cert", &unknown.cert, "--client-key", &unknown.key],
        (1, "refuses the client certificate"),
    );
    check(&query, &["--client-cert", &known.cert, "--client-key", &unknown.key], (2, "cannot be used with"));
}

/// Runs a command, and checks its exit code and a part of its output.
fn check(command: &[&str], flags: &[&str], (code, text): (i32, &str)) {
    let (status, out, log) = run_logmesh(&[command, flags].concat());
    let output = out + &log;
    assert!(status.code() == Some(code) && output.contains(text), "{command:?} {flags:?}: {status}: {output}");
}

/// Runs curl, which trusts the certificate of `mesh`. Returns the headers, the body and any error.
fn curl(mesh: &Mesh, arguments: &[&str]) -> String {
    let output = Command::new("curl").args(["-sSi", "--cacert", &mesh.certificate().cert]).args(arguments).output();
    let output = output.expect("curl is installed");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}
