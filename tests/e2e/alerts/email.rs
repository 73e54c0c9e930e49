//! Alerts by e-mail, to a real SMTP server on loopback.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use super::delivery::save;
use super::receivers::succeed;
use crate::harness::{Certificate, Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos};
use crate::installed;

#[test]
fn an_alert_and_its_end_reach_a_mailbox_and_log_text_sets_no_header() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, client, server) = (&mesh.nodes[0], mesh.client(0), Server::start(mesh.directory()));
    let (url, ca) = (server.url("smtp://LOGIN@", "starttls"), &server.certificate.cert);
    for (name, to) in [("team", "ops@shop.test,gone@shop.test"), ("late", "dev@shop.test,grey@shop.test")] {
        succeed(
            node,
            &format!("alerts receiver add {name} --email {to} --smtp {url} --receiver-ca {ca} --match Errors"),
        );
    }
    let text = "café\r\nBcc: other@shop.test\r\n\r\n.\r\nRCPT TO:<other@shop.test>";
    let stream = json!({ "stream": { "app": text }, "values": [[now_nanos().to_string(), text]] });
    let body = json!({ "streams": [stream] }).to_string();
    let pushed = client.post("/loki/api/v1/push", &[("content-type", "application/json")], body.as_bytes());
    assert_eq!(pushed.unwrap().status, 204);
    let (expr, annotations) =
        (r#"sum by (app) (rate({app=~"(?s).+"}[5m]))"#, json!({ "summary": "{{ $labels.app }}" }));
    save(&client, "default", json!([{ "alert": "Errors", "expr": expr, "annotations": annotations }]));

    let mail = server.wait_for("ops@shop.test", "[FIRING:1] default / Errors");
    assert_eq!([&mail["to"], &mail["tls"], &mail["login"]], [&json!(["ops@shop.test"]), &json!(true), &json!(true)]);
    let mut names = Vec::from_iter(mail["headers"].as_object().unwrap().keys().map(String::as_str));
    names.sort_unstable();
    let expected = "auto-submitted content-transfer-encoding content-type date from message-id mime-version subject to";
    assert_eq!((names.join(" ").as_str(), &mail["headers"]["from"]), (expected, &json!("alerts@shop.test")));
    let shown = mail["text"].as_str().unwrap();
    assert!(shown.contains(r"| café\r\nBcc: other") && shown.contains("Show in Logmesh: http://"), "{shown}");
    server.wait_for("grey@shop.test", "[FIRING:1] default / Errors");
    eventually(SHORT_TIMEOUT, "the closed mailbox in the status", || {
        node.client()
            .run_with_code("status")
            .1
            .contains("it answered 550 to recipient 2, but took it for others")
            .then_some(())
    });

    save(&client, "default", json!([{ "alert": "Never", "expr": "vector(1) > 2" }]));
    for to in ["ops@shop.test", "dev@shop.test", "grey@shop.test"] {
        server.wait_for(to, "[RESOLVED:1] default / Errors");
    }
    let received: usize = server.printed()[1..].iter().map(|mail| mail["to"].as_array().unwrap().len()).sum();
    assert_eq!(received, 6, "each mailbox gets each e-mail once");
}

#[test]
fn an_email_needs_the_tls_of_its_address_and_its_password_is_never_shown() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens"), ("LOGMESH_LOG", "trace")]);
    let (node, server) = (&mesh.nodes[0], Server::start(mesh.directory()));
    let (ca, mut shown) = (format!(" --receiver-ca {}", server.certificate.cert), String::new());
    for (start, port, ca, code, expected) in [
        ("smtps://LOGIN@", "implicit", &*ca, 0, "it answered 250"),
        ("smtp+plain://", "plain", "", 0, "it answered 250"),
        ("smtp://LOGIN@", "plain", &ca, 1, "it offers no STARTTLS"),
        ("smtp://LOGIN@", "starttls", "", 1, "its certificate is unknown"),
        ("smtps://LOGIN@", "implicit", "", 1, "its certificate is unknown"),
        ("smtps://LOGIN@", "starttls", &ca, 1, "it may need smtp://"),
        ("smtp://", "starttls", &ca, 1, "it answered 530 to the sender"),
        ("smtp://LOGINx@", "starttls", &ca, 1, "it answered 535 to the login: ***/*** is not accepted"),
    ] {
        let (add, url) = ("alerts receiver add mail --replace --match Never", server.url(start, port));
        shown += &succeed(node, &format!("{add} --email ops@shop.test --from me@shop.test --smtp {url}{ca}"));
        let (found, output) = node.client().run_with_code("alerts trial mail");
        assert!(found == code && output.contains(expected), "{start} {port}: {found} {output}");
        shown += &output;
    }
    let security = |mail: &Value| (mail["tls"] == true, mail["login"] == true);
    assert_eq!(Vec::from_iter(server.printed()[1..].iter().map(security)), [(true, true), (false, false)]);
    let (plain, add) = (server.url("smtp+plain://LOGIN@", "plain"), "alerts receiver add other");
    for (words, code, expected) in [
        (format!("{add} --email ops@shop.test --smtp {plain}"), 2, "a password and certificates need TLS"),
        (format!("{add} --email ops@shop.test"), 2, "--smtp"),
        ("alerts receiver list".to_owned(), 0, " to ops@shop.test"),
        ("history".to_owned(), 0, ""),
    ] {
        let (found, output) = node.client().run_with_code(&words);
        assert!(found == code && output.contains(expected), "{words}: {found} {output}");
        shown += &output;
    }
    shown += &eventually(SHORT_TIMEOUT, "the audit trail", || {
        let trail = succeed(node, "query --tenant logmesh:audit --limit 1000 {service_name=`logmesh`}");
        Some(trail).filter(|trail| trail.contains("400 POST /logmesh/v1/alerts/receivers"))
    });
    let paths = ["/logmesh/v1/alerts/receivers", "/logmesh/v1/status", "/metrics"];
    shown.extend(paths.map(|path| mesh.client(0).get(path).unwrap().text()).into_iter().chain([node.log()]));
    assert_eq!(Vec::from_iter(shown.lines().filter(|line| line.contains("s3cret"))), [""; 0]);
}

/// The process of `smtp_server.py`.
struct Server {
    child: Child,
    certificate: Certificate,
    output: PathBuf,
}

impl Server {
    fn start(directory: &Path) -> Self {
        let (certificate, output) = (Certificate::generate(&directory.join("smtp")), directory.join("mails.jsonl"));
        let mut python = Command::new(installed::smtp());
        python.args(["-c", include_str!("smtp_server.py"), &certificate.cert, &certificate.key, "s3cret/s3cret"]);
        python.stdin(Stdio::piped()).stderr(File::create(directory.join("smtp.log")).unwrap());
        let server =
            Self { child: python.stdout(File::create(&output).unwrap()).spawn().unwrap(), certificate, output };
        eventually(SHORT_TIMEOUT, "the SMTP server listens", || server.printed().pop());
        server
    }

    /// Returns the address of a port. In `start`, `LOGIN` stands for the right user and password.
    fn url(&self, start: &str, port: &str) -> String {
        format!("{}127.0.0.1:{}", start.replace("LOGIN", "alerts@shop.test:s3cret%2Fs3cret"), self.printed()[0][port])
    }

    /// Returns the ports, and then the e-mails.
    fn printed(&self) -> Vec<Value> {
        fs::read_to_string(&self.output).unwrap().lines().map_while(|line| serde_json::from_str(line).ok()).collect()
    }

    fn wait_for(&self, to: &str, subject: &str) -> Value {
        let is_wanted = |mail: &Value| mail["to"].to_string().contains(to) && mail["headers"]["subject"] == subject;
        eventually(SHORT_TIMEOUT, &format!("{subject} for {to}"), || self.printed().into_iter().find(is_wanted))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
