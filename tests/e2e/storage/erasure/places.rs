//! The places besides the lines that can have an erased text: each loses it, or the status names it.

use std::fs;
use std::path::Path;
use std::process::Command;

use logmesh_runtime::snapshot::{self, Snapshot};
use logmesh_store::damage::{Form, search};
use logmesh_store::object::Name;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{HOUR_NANOS, MARKER, delete, forms, is_erased, secret_query, wait_status};
use crate::harness::s3::Fault;
use crate::harness::webhook::Webhook;
use crate::harness::{Client, LONG_TIMEOUT, Mesh, S3, SHORT_TIMEOUT, Weight, count, eventually, now_nanos};
use crate::mesh::clocks::restart_with_clock;

#[test]
fn a_text_leaves_all_streams_the_audit_trail_the_alerts_the_policies_and_the_archive() {
    let (_turn, archive) = (Weight::Light.turn(), TempDir::new().unwrap());
    let mesh = start_with_archive(2, archive.path(), &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    let escaped = MARKER.replace('-', "%2D");
    push_entries(&client, 100, json!({ "filename": "/a.log" }), &[json!([format!("pw={MARKER}")]), json!([escaped])]);
    push_entries(&client, 1, json!({ "job": "a" }), &[json!(["one", { "typed": MARKER }]), json!(["harmless"])]);
    push_entries(&client, 0, json!({ "app": "shop", "user": MARKER }), &[json!(["two"])]);
    push_entries(&client, 0, json!({ "app": "shop" }), &vec![json!(["user=someone"]); 200]);
    fire(&client);
    let find = || client.get_with("/loki/api/v1/query_range", &[("query", &secret_query())]).unwrap();
    find();
    let view = form_urlencoded::Serializer::new(String::new()).append_pair("query", &secret_query()).finish();
    let view = format!("name=leak&parameters={}", String::from_iter(form_urlencoded::byte_serialize(view.as_bytes())));
    assert_eq!(client.post("/logmesh/v1/view", &[], view.as_bytes()).unwrap().status, 200);
    for title in [MARKER, "a later version"] {
        let board = json!({ "dashboard": { "name": "leak", "panels": [{ "title": title, "query": secret_query() }] } });
        assert_eq!(client.post("/logmesh/v1/dashboard", &[], board.to_string().as_bytes()).unwrap().status, 200);
    }
    node.client().run(&format!("alerts silence add user={MARKER}"));
    node.client().run(&format!("baseline save good {{app=\"shop\"}}!=\"{MARKER}\""));
    node.client().run(&format!("rules add leak --redact --regex {MARKER}"));
    eventually(LONG_TIMEOUT, "the archive has the text in records and in a state", || {
        let has_rule = states(archive.path()).iter().any(|state| state.policies.get("rule/leak").is_some());
        (has_rule && forms(archive.path()).contains(&Form::Object)).then_some(())
    });

    let token = mesh.token("read,delete");
    assert!(delete(node, &format!("--text - --yes --token {token}"), MARKER).unwrap_err().contains("only an admin"));
    assert!(delete(node, "--text short --yes", "").unwrap_err().contains("at least 6 bytes"));
    let said = delete(node, "--text - --now --yes", MARKER).unwrap();
    assert!(said.contains("3 entries"), "{said}");
    let status = wait_status(node, |status| status.contains("erased; see below"));
    assert!(status.contains("An erased text is in a rule of `logmesh rules`"), "{status}");
    find();
    node.client().run("rules remove leak --yes");
    wait_status(&mesh.nodes[1], is_erased);
    let trail = eventually(SHORT_TIMEOUT, "both searches are recorded", || {
        Some(audit_trail(&client)).filter(|trail| trail.matches(r#"|= \\\"******\\\""#).count() >= 2)
    });
    assert!(
        trail.contains("admin.token from 127.0.0.1: 200 GET /loki/api/v1/query_range") && !trail.contains(MARKER),
        "{trail}"
    );
    assert!(trail.contains(r#"text=\"(secret)\" now=\"true\""#), "{trail}");
    let board = format!("dashboards/{}", client.json("/logmesh/v1/dashboards")[0]["id"].as_str().unwrap());
    for path in ["views", &board, "alerts/silences", "baselines"] {
        assert!(client.json(&format!("/logmesh/v1/{path}")).to_string().contains("******"), "{path}");
    }
    assert!(alerts(&client).contains("******") && !alerts(&client).contains(MARKER));
    assert_eq!([count(&client, "{job=\"a\"}"), count(&client, "{app=\"shop\"}")], [1, 200]);
    let places = || [mesh.directory(), archive.path()].map(|it| [search(it, MARKER), search(it, &escaped)]);
    eventually(LONG_TIMEOUT, "the removed rule leaves all files", || {
        places().as_flattened().iter().all(|found| found.is_empty()).then_some(())
    });
}

#[test]
fn a_text_leaves_in_the_spellings_that_a_search_finds() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    let spellings =
        ["j%C3%BCrgen+shop%40example.org", "j%FCrgen%252Bshop%2540example.org", r"j\xC3\xBCrgen+shop@example.org"];
    let lines = Vec::from_iter(spellings.iter().chain(&["harmless"]).map(|line| json!([line])));
    push_entries(&client, 0, json!({ "app": "shop" }), &lines);
    assert_eq!(count(&client, r#"{app="shop"} |* "jürgen+shop@example.org""#), 3);
    delete(node, "--text - --now --yes", "jürgen+shop@example.org").unwrap();
    wait_status(node, is_erased);
    assert_eq!(count(&client, r#"{app="shop"}"#), 1);
    assert!(spellings.iter().all(|line| search(mesh.directory(), line).is_empty()));
}

#[test]
fn an_alert_that_quotes_erased_lines_is_neither_shown_nor_sent() {
    let _turn = Weight::Light.turn();
    let (mesh, webhook) = (Mesh::start(1, &[]), Webhook::start());
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    push_entries(&client, 0, json!({ "app": "shop" }), &[json!([format!("user={MARKER}")]), json!(["user=someone"])]);
    fire(&client);
    delete(node, "- --now --secret --yes", &secret_query()).unwrap();
    let status = wait_status(node, is_erased);
    assert!(!alerts(&client).contains(MARKER), "{}", alerts(&client));
    node.client().run(&format!("alerts receiver add hook --webhook {}", webhook.url()));
    webhook.wait_for(|request| request.text().contains("someone"));
    assert!(webhook.requests().iter().all(|request| !request.text().contains(MARKER)));
    assert!(status.contains("A query leaves its text in the audit trail"), "{status}");
}

#[test]
fn older_states_in_the_archive_lose_the_values_of_a_baseline() {
    let (_turn, archive) = (Weight::Light.turn(), TempDir::new().unwrap());
    let mesh = start_with_archive(1, archive.path(), &[]);
    let node = &mesh.nodes[0];
    push_entries(&node.client(), 0, json!({ "app": "shop" }), &vec![json!([format!("user={MARKER}")]); 200]);
    node.client().run("baseline save good {app=\"shop\"}");
    let has = |mark: &str| {
        let has_mark = |state: &Snapshot| state.policies.with_prefix("baseline/").any(|(_, it)| it.contains(mark));
        states(archive.path()).iter().any(has_mark)
    };
    eventually(LONG_TIMEOUT, "a state has the baseline", || has(r#""is_concealed":false"#).then_some(()));
    delete(node, "- --now --secret --yes", &secret_query()).unwrap();
    wait_status(node, is_erased);
    assert!(!has(r#""is_concealed":false"#) && has(r#""is_concealed":true"#));
}

#[test]
fn a_forgotten_node_erases_its_late_uploads_when_it_returns() {
    let (_turn, archive) = (Weight::Heavy.turn(), TempDir::new().unwrap());
    let mut mesh = start_with_archive(2, archive.path(), &[]);
    let leak =
        |client: &Client| push_entries(client, 3, json!({ "app": "shop" }), &[json!([format!("user={MARKER}")])]);
    eventually(SHORT_TIMEOUT, "node b knows the archive", || {
        (mesh.client(1).json("/logmesh/v1/status")["archive"]["used"] == true).then_some(())
    });
    mesh.nodes[1].kill9();
    mesh.wait_member(0, "b", "away");
    mesh.nodes[0].client().run("forget b");
    leak(&mesh.client(0));
    delete(&mesh.nodes[0], "- --since 1d --now --secret --yes", &secret_query()).unwrap();
    wait_status(&mesh.nodes[0], is_erased);
    mesh.nodes[0].kill9();

    // The saved states would tell node b of the erasure.
    fs::remove_dir_all(archive.path().join(snapshot::PREFIX)).unwrap();
    mesh.nodes[1].restart();
    leak(&mesh.client(1));
    eventually(LONG_TIMEOUT, "node b uploads", || (!forms(archive.path()).is_empty()).then_some(()));
    mesh.nodes[0].restart();
    eventually(SHORT_TIMEOUT, "the upload is erased", || forms(archive.path()).is_empty().then_some(()));
    wait_status(&mesh.nodes[0], is_erased);
}

#[test]
fn the_status_names_the_old_versions_in_a_bucket() {
    let (_turn, s3) = (Weight::Light.turn(), S3::start());
    let [(_, id), (_, secret), _] = s3.variables();
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--noproxy", "*", "--request", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
    curl.args(["--user", &format!("{id}:{secret}"), "--header", "content-type: application/xml", "--data", VERSIONING]);
    let bucket = s3.location("").replace("s3:/", s3.endpoint());
    assert!(curl.arg(format!("{}?versioning=", bucket.trim_end_matches('/'))).status().unwrap().success());
    let mesh = start_with_archive(1, Path::new(&s3.location("logs")), &s3.variables());
    let node = &mesh.nodes[0];
    push_entries(&node.client(), 100, json!({ "app": "shop" }), &[json!([MARKER]), json!(["harmless"])]);
    let object = eventually(LONG_TIMEOUT, "the upload", || {
        let is_old = |name: Name| u64::from(name.window.0) + 9 < now_nanos() / HOUR_NANOS;
        let mut names = s3.keys("logs").into_iter().map(|key| key.replacen("logs/", "", 1));
        names.find(|name| Name::parse(name).is_some_and(is_old))
    });
    delete(node, "- --since 30d --now --secret --yes", &secret_query()).unwrap();
    let status = wait_status(node, |status| !status.contains("being erased"));
    assert!(status.contains("erased; see below") && status.contains(&format!("\n  {object} ")), "{status}");
}

#[test]
fn the_status_names_soft_delete_and_replicas() {
    let (_turn, s3) = (Weight::Light.turn(), S3::start());
    let mesh = start_with_archive(1, Path::new(&s3.location("logs")), &s3.variables());
    delete(&mesh.nodes[0], "--text - --now --yes", MARKER).unwrap();
    wait_status(&mesh.nodes[0], is_erased);
    s3.set_fault(Fault::DeniedAt("?replication"));
    assert!(delete(&mesh.nodes[0], "--status", "").unwrap().contains("whether it is replicated"));
    s3.set_fault(Fault::None);
    s3.hide_copies();
    let status = delete(&mesh.nodes[0], "--status", "").unwrap();
    assert!(["erased; see below", "soft delete", "is replicated"].iter().all(|it| status.contains(it)), "{status}");
    s3.set_fault(Fault::HangAt("GET", "?replication"));
    let status = delete(&mesh.nodes[0], "--status", "").unwrap();
    let expected = ["erased; see below", "soft delete", "whether it is replicated"];
    assert!(expected.iter().all(|it| status.contains(it)), "{status}");
}

#[test]
fn a_text_leaves_the_entries_that_are_dated_ahead() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[("LOGMESH_LIMITS_FUTURE_MAX", "1d")]);
    let ahead = |minutes: u64| (now_nanos() + minutes * HOUR_NANOS / 60).to_string();
    let push =
        |minutes, line: &str| mesh.client(1).push(&json!({ "app": "shop" }), vec![json!([ahead(minutes), line])]);
    push(2, MARKER);
    push(3, "harmless");
    push(300, &MARKER.replace('-', "%2D"));
    let said = delete(&mesh.nodes[0], "--text - --now --yes", MARKER).unwrap();
    let parameters = [("query", "{app=`shop`}"), ("start", &ahead(0)), ("end", &ahead(600))];
    let find = || mesh.client(1).get_with("/loki/api/v1/query_range", &parameters).unwrap().text();
    assert!(said.contains("1 entry") && find().contains("harmless") && !find().contains("hunter2"), "{said}{}", find());
    wait_status(&mesh.nodes[0], is_erased);
    assert!(mesh.nodes.iter().all(|node| forms(&node.plan.data).is_empty()));
    push(400, MARKER);
    assert!(find().contains(MARKER), "the request ends with the newest entry that was stored");
}

#[test]
fn the_status_names_entries_so_far_ahead_that_they_may_keep_a_text() {
    let _turn = Weight::Light.turn();
    let mut mesh = delete_a_text_that_is_days_ahead();
    let status = wait_status(&mesh.nodes[0], |status| is_erased(status) || status.contains("erased; see below"));
    assert!(!is_erased(&status) && status.contains("more than a day ahead"), "{status}");

    restart_with_clock(&mut mesh.nodes[0], "+60h");
    let has_ended = |status: &str| !status.contains("being erased");
    let status = wait_status(&mesh.nodes[0], has_ended);
    assert!(!is_erased(&status) && status.contains("When a text was deleted"), "{status}");
    delete(&mesh.nodes[0], "--text - --now --yes", "another text").unwrap();
    assert!(!is_erased(&wait_status(&mesh.nodes[0], has_ended)));
    delete(&mesh.nodes[0], "--text - --now --yes", MARKER).unwrap();
    wait_status(&mesh.nodes[0], is_erased);
}

#[test]
fn later_entries_without_the_text_do_not_keep_a_deletion_in_doubt() {
    let _turn = Weight::Light.turn();
    let mesh = delete_without_the_holder_of("harmless");
    wait_status(&mesh.nodes[0], is_erased);
}

#[test]
fn a_text_that_an_absent_node_has_dated_ahead_keeps_its_deletion_in_doubt() {
    let _turn = Weight::Light.turn();
    let mesh = delete_without_the_holder_of(&MARKER.replace('-', "%2D"));
    let status = wait_status(&mesh.nodes[0], |status| !status.contains("being erased"));
    assert!(!is_erased(&status) && status.contains("When a text was deleted"), "{status}");
    delete(&mesh.nodes[0], "--text - --now --yes", MARKER).unwrap();
    wait_status(&mesh.nodes[0], |status| is_erased(status) && !status.contains("being erased"));
    assert!(search(mesh.directory(), &MARKER.replace('-', "%2D")).is_empty());
}

#[test]
fn a_deletion_stays_in_doubt_between_the_parts_of_a_restore() {
    let _turn = Weight::Light.turn();
    let mesh = delete_a_text_that_is_days_ahead();
    wait_status(&mesh.nodes[0], |status| status.contains("erased; see below"));
    let backup = mesh.directory().join("backup").display().to_string();
    mesh.client(0).run(&format!("backup --to {backup}"));
    let are_doubted = ["--no-records", "--records-only"].map(|part| {
        let mut other = Mesh::start(1, &[]);
        restart_with_clock(&mut other.nodes[0], "+60h");
        other.client(0).run(&format!("restore --from {backup} {part} --yes"));
        let status = wait_status(&other.nodes[0], |status| !status.contains("being erased"));
        delete(&other.nodes[0], "--text - --now --yes", MARKER).unwrap();
        wait_status(&other.nodes[0], is_erased);
        status.contains("When a text was deleted")
    });
    assert_eq!(are_doubted, [true; 2]);
}

/// Deletes the marker while the only node with `line` is away, and lets it return. Its clock has dated the line five hours ahead,
/// before more entries than one read returns.
fn delete_without_the_holder_of(line: &str) -> Mesh {
    let (mut mesh, ahead) = (Mesh::start(2, &[]), now_nanos() + 5 * HOUR_NANOS);
    mesh.nodes[0].terminate();
    restart_with_clock(&mut mesh.nodes[1], "+5h");
    let lines = (ahead..).zip([line].into_iter().chain(std::iter::repeat_n("later", 20_001)));
    mesh.client(1).push(&json!({ "app": "shop" }), Vec::from_iter(lines.map(|(at, it)| json!([at.to_string(), it]))));
    restart_with_clock(&mut mesh.nodes[1], "+0");
    mesh.nodes[1].kill9();
    mesh.nodes[0].restart();
    delete(&mesh.nodes[0], "--text - --now --yes", MARKER).unwrap();
    wait_status(&mesh.nodes[0], |status| status.contains("When a text was deleted"));
    mesh.nodes[1].restart();
    let (start, end) = (ahead.to_string(), (ahead + 1).to_string());
    let parameters = [("query", "{app=`shop`}"), ("start", &start), ("end", &end)];
    eventually(LONG_TIMEOUT, "a complete answer has the line", || {
        let reply = mesh.client(0).get_with("/loki/api/v1/query_range", &parameters).ok()?;
        (reply.header("logmesh-complete") == Some("true") && reply.text().contains(line)).then_some(())
    });
    mesh
}

fn delete_a_text_that_is_days_ahead() -> Mesh {
    let mut mesh = Mesh::start(1, &[]);
    restart_with_clock(&mut mesh.nodes[0], "+3d");
    let entry = json!([(now_nanos() + 72 * HOUR_NANOS).to_string(), MARKER.replace('-', "%2D")]);
    mesh.client(0).push(&json!({ "app": "shop" }), vec![entry]);
    restart_with_clock(&mut mesh.nodes[0], "+0");
    delete(&mesh.nodes[0], "--text - --now --yes", MARKER).unwrap();
    mesh
}

/// Starts nodes that keep records for a day, and upload at once.
fn start_with_archive(nodes: usize, location: &Path, more: &[(&str, &str)]) -> Mesh {
    let usual = [
        ("LOGMESH_RETENTION", "1d"),
        ("LOGMESH_ARCHIVE_UPLOAD_AFTER", "1s"),
        ("LOGMESH_ARCHIVE_LOCATION", location.to_str().unwrap()),
    ];
    let mesh = Mesh::start(nodes, &[&usual[..], more].concat());
    mesh.nodes[0].client().run("retention set default --archive 1y");
    mesh
}

/// Pushes entries, each of which is a line and perhaps its metadata.
fn push_entries(client: &Client, hours_ago: u64, labels: Value, entries: &[Value]) {
    let timed = (now_nanos() - hours_ago * HOUR_NANOS - 1_000..).zip(entries);
    let values = timed.map(|(at, entry)| [&[json!(at.to_string())], &entry.as_array().unwrap()[..]].concat());
    client.push(&labels, Vec::from_iter(values));
}

/// Fires an alert for each user, which outlasts the lines.
fn fire(client: &Client) {
    let expr = "sum by (user) (count_over_time({app=`shop`} | logfmt [5m]))";
    let rules = json!([{ "alert": "Logins", "expr": expr, "keep_firing_for": "1h" }]);
    let group = json!({ "name": "g", "interval": "1s", "query_offset": "0s", "rules": rules });
    assert_eq!(client.post("/loki/api/v1/rules/n", &[], group.to_string().as_bytes()).unwrap().status, 202);
    eventually(SHORT_TIMEOUT, "the alert has the text", || alerts(client).contains(MARKER).then_some(()));
}

fn alerts(client: &Client) -> String {
    client.json("/prometheus/api/v1/alerts").to_string()
}

fn audit_trail(client: &Client) -> String {
    let request = client.agent().get(client.url("/loki/api/v1/query_range")).header("X-Scope-OrgID", "logmesh:audit");
    let request = request.header("Authorization", client.authorization().unwrap()).query("limit", "5000");
    request.query("query", "{service_name=\"logmesh\"}").call().unwrap().body_mut().read_to_string().unwrap()
}

fn states(archive: &Path) -> Vec<Snapshot> {
    let files = fs::read_dir(archive.join(snapshot::PREFIX)).into_iter().flatten().flatten();
    files.filter_map(|file| Snapshot::decode(&fs::read(file.path()).ok()?).ok()).collect()
}

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
