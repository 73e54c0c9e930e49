//! Receivers as an admin sets them up: addresses, secrets, TLS, failures and the trial.

use std::fs;

use serde_json::{Value, json};

use crate::access::tokens::create;
use crate::harness::webhook::{Answer, Webhook};
use crate::harness::{Certificate, Mesh, Node, SHORT_TIMEOUT, Weight, eventually};

#[test]
fn secrets_reach_their_receiver_and_nothing_else() {
    let _turn = Weight::Light.turn();
    let (mesh, hook) = (Mesh::start(2, &[TOKENS, ("LOGMESH_LOG", "trace")]), Webhook::start());
    let (node, url, file) = (&mesh.nodes[0], hook.url(), mesh.directory().join("url.txt"));
    let from_windows = format!("\u{feff}\"{url}/services/s3cret\" \r\n");
    fs::write(&file, Vec::from_iter(from_windows.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    let with_password = url.replace("://", "://me:s3cret%2F@");
    let mut shown = String::new();
    for flags in [
        format!("manager --alertmanager {with_password}/s3cret/"),
        format!("hook --webhook {url}/?key=s3cret --bearer-token s3cret --header X-Key:s3cret"),
        format!("slack --slack @{}", file.display()),
        format!("phone --ntfy {url}/s3cret"),
        format!("metrics --remote-write {url}/s3cret"),
    ] {
        shown += &succeed(node, &format!("alerts receiver add {flags}"));
    }
    shown += &succeed(node, "alerts trial");
    let sent = |path: &str, header: &str| hook.wait_for(|request| request.path == path).headers[header].clone();
    assert_eq!(sent("/s3cret/api/v2/alerts", "authorization"), "Basic bWU6czNjcmV0Lw==");
    assert_eq!([sent("/?key=s3cret", "authorization"), sent("/?key=s3cret", "x-key")], ["Bearer s3cret", "s3cret"]);
    assert_eq!(sent("/services/s3cret", "content-type"), "application/json");
    assert_eq!(sent("/s3cret", "title"), "[FIRING:1] logmesh:mesh / LogmeshTrial");
    assert_eq!(sent("/s3cret/api/v1/write", "content-encoding"), "snappy");

    hook.answer(Answer::Status(404));
    for (words, code, expected) in [
        ("alerts trial".to_owned(), 1, "it answered 404 Not Found: POST /***/api/v2/alerts"),
        (format!("alerts receiver add hook --webhook {url}/s3cret"), 1, "--replace"),
        (format!("alerts receiver add {url}/s3cret --webhook {url}"), 2, "name: "),
        (format!("alerts receiver remove {url}/s3cret"), 2, "name: "),
        ("alerts receiver add a --webhook ftp://s3cret".to_owned(), 2, "url: "),
        (format!("alerts receiver add a --webhook {url} --header s3cret"), 2, "headers: "),
        (format!("alerts receiver add a --webhook {with_password} --bearer-token s3cret"), 2, "only one"),
        ("alerts receiver list".to_owned(), 0, "fails: it answered 404"),
        ("status --check".to_owned(), 1, "the receiver phone fails"),
        ("history".to_owned(), 0, ""),
        ("alerts receiver remove hook".to_owned(), 0, "removed"),
    ] {
        let (found, output) = node.client().run_with_code(&words);
        assert!(found == code && output.contains(expected), "{words}: {found} {output}");
        shown += &output;
    }
    let (admin, body) = (mesh.client(0), br#"{"name":"a","headers":"s3cret"}"#);
    shown += &admin.post(&format!("{RECEIVERS}?url=s3cret"), &[], body).unwrap().text();
    let other = admin.with_token(&create(node, "--right push,read,save,alert,delete --all-tenants"));
    assert_eq!(other.post(RECEIVERS, &[], body).unwrap().status, 403);
    let records = |tenant| {
        let form = br#"query={service_name="logmesh"}&limit=1000"#;
        admin.post("/loki/api/v1/query_range", &[("x-scope-orgid", tenant)], form).unwrap().text()
    };
    let audit = eventually(SHORT_TIMEOUT, "the audit trail", || {
        Some(records("logmesh:audit")).filter(|all| all.contains(": 403 POST"))
    });
    assert!(audit.contains(r#"200 POST /logmesh/v1/alerts/receivers name=\"slack\" kind=\"slack\""#), "{audit}");
    shown.extend([audit, records("logmesh:events")]);
    for node in &mesh.nodes {
        let paths = [RECEIVERS, DELIVERY, "/logmesh/v1/status", "/logmesh/v1/history", "/metrics", "/config"];
        shown.extend(paths.map(|path| node.client().get(path).unwrap().text()).into_iter().chain([node.log()]));
    }
    let leaks: Vec<_> = shown.lines().filter(|line| line.contains("s3cret") || line.contains("bWU6czNj")).collect();
    assert_eq!(leaks, [""; 0]);
}

#[test]
fn a_receiver_is_verified_and_its_redirects_are_not_followed() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, certificate) = (&mesh.nodes[0], Certificate::generate(&mesh.directory().join("receiver")));
    let (secure, elsewhere) = (Webhook::start_secure(&certificate), Webhook::start());
    let add = format!("alerts receiver add hook --webhook {}", secure.url());
    succeed(node, &add);
    succeed(node, &add);
    assert!(node.client().run_with_code("alerts trial hook").1.contains("its certificate is unknown"));
    assert!(secure.requests().is_empty());
    succeed(node, &format!("{add} --replace --receiver-ca {}", certificate.cert));
    assert!(succeed(node, "alerts trial hook").contains("it answered 200 OK"));
    secure.answer(Answer::WithHeader(307, format!("location: {}", elsewhere.url())));
    assert!(node.client().run_with_code("alerts trial hook").1.contains("redirects are not followed"));
    assert!(elsewhere.requests().is_empty());
}

#[test]
fn teams_and_mattermost_get_a_body_that_they_show() {
    let _turn = Weight::Light.turn();
    let (mesh, hook) = (Mesh::start(1, &[]), Webhook::start());
    let (workflow, card) = ("/workflows/1/triggers/manual/paths/invoke?sig=a", "/attachments/0/content/body");
    for (kind, path, field) in [
        ("slack", "/chat/hooks/abcdefghijklmnopqrstuvwxyz", "/text"),
        ("slack", "/webhookb2/a@b/IncomingWebhook/c/d", card),
        ("slack", workflow, card),
        ("webhook", workflow, card),
        ("webhook", workflow, "/alerts"),
    ] {
        succeed(&mesh.nodes[0], &format!("alerts receiver add chat --replace --{kind} {}{path}", hook.url()));
        assert_eq!(mesh.client(0).run("alerts trial").contains("delivered"), path != workflow);
        let body = hook.requests().pop().unwrap().json();
        let shown = body.pointer(field).map(Value::to_string).unwrap_or_default();
        assert!(["Nothing is wrong", "their lines", "/alerts"].iter().all(|part| shown.contains(part)), "{body}");
    }
}

#[test]
fn the_proxy_for_https_is_used_except_for_the_networks_of_no_proxy() {
    let _turn = Weight::Light.turn();
    let (proxy, other) = (Webhook::start(), Webhook::start());
    let mesh =
        Mesh::start(1, &[("HTTPS_PROXY", &proxy.url()), ("ALL_PROXY", &other.url()), ("NO_PROXY", "a, 0.0.0.0/8")]);
    let inner = Webhook::start_secure(&Certificate::generate(&mesh.directory().join("receiver")));
    // This address leads to the same server, but is no loopback address.
    for (name, url) in [("inner", &*inner.url().replace("127.0.0.1", "0.0.0.0")), ("outer", "https://hook.test")] {
        succeed(&mesh.nodes[0], &format!("alerts receiver add {name} --webhook {url}"));
    }
    let (_, output) = mesh.client(0).run_with_code("alerts trial");
    assert!(output.contains("its certificate is unknown") && other.requests().is_empty(), "{output}");
    assert_eq!(Vec::from_iter(proxy.requests().into_iter().map(|request| request.path)), ["hook.test:443"]);
}

#[test]
fn s3_has_the_same_exceptions_from_the_proxy() {
    let _turn = Weight::Light.turn();
    let (proxy, bucket) = (Webhook::start(), Webhook::start());
    let url = bucket.url().replace("127.0.0.1", "0.0.0.0");
    let mesh = Mesh::start(
        1,
        &[
            ("HTTP_PROXY", &proxy.url()),
            ("NO_PROXY", url.trim_start_matches("http://")),
            ("LOGMESH_ARCHIVE_LOCATION", "s3://logs"),
            ("LOGMESH_ARCHIVE_ENDPOINT", &url),
            ("AWS_ACCESS_KEY_ID", "a"),
            ("AWS_SECRET_ACCESS_KEY", "b"),
        ],
    );
    let (_, output) = mesh.client(0).run_with_code("retention set default --archive 400d");
    assert!(proxy.requests().is_empty() && !bucket.requests().is_empty(), "{output}");
}

#[test]
fn silences_belong_to_their_tenant_and_need_the_right() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[TOKENS]);
    let node = &mesh.nodes[0];
    let client = |flags| mesh.client(0).with_token(&create(node, flags));
    let [shop, reader, bank, cart] = [
        "--right read,alert --tenant shop --name anna",
        "--right read --tenant shop",
        "--right read,alert --tenant bank",
        "--right read,alert --tenant shop --selector {team=`cart`}",
    ]
    .map(client);
    let body = json!({ "matchers": "Errors", "duration": "1h", "comment": "known" }).to_string();
    assert_eq!(reader.post(SILENCES, &[], body.as_bytes()).unwrap().status, 403);
    let added = shop.post(SILENCES, &[], body.as_bytes()).unwrap().json();
    assert_eq!([&added["matchers"], &added["author"]], [r#"{alertname="Errors"}"#, "anna"]);
    assert_eq!([&reader, &bank, &cart].map(|client| client.json(SILENCES)), [json!([added]), json!([]), json!([])]);
    let id = added["id"].as_str().unwrap();
    for (words, code, expected) in [
        ("list --tenant shop", 0, id),
        ("add {} --tenant shop", 2, "there is no matcher"),
        ("add Typo", 0, "no rule is named Typo"),
        ("add Errors --for 5", 2, "is not a duration"),
        (&format!("remove {id} --tenant bank"), 1, "there is no silence"),
        (&format!("remove {id} --tenant shop"), 0, "has ended"),
    ] {
        let (found, output) = node.client().run_with_code(&format!("alerts silence {words}"));
        assert!(found == code && output.contains(expected), "{words}: {found} {output}");
    }
    assert_eq!(shop.json(SILENCES), json!([]));

    succeed(node, &format!("alerts receiver add banks --webhook {} --tenant bank", Webhook::start().url()));
    let names = |delivery: Value| delivery["receivers"].as_array().unwrap().len();
    assert_eq!([&shop, &bank].map(|client| names(client.json(DELIVERY))), [0, 1]);
    assert_eq!([&shop, &bank].map(|client| names(client.json("/logmesh/v1/status")["alerts"].take())), [0, 1]);
}

/// Like [`run`], for a command that must succeed.
pub(super) fn succeed(node: &Node, words: &str) -> String {
    node.client().run(words)
}

const TOKENS: (&str, &str) = ("LOGMESH_HTTP_AUTH", "tokens");
const RECEIVERS: &str = "/logmesh/v1/alerts/receivers";
const DELIVERY: &str = "/logmesh/v1/alerts/delivery";
const SILENCES: &str = "/logmesh/v1/alerts/silences";
