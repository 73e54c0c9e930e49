//! Erasure: the bytes of a deleted line leave every file of every node.

mod commands;
mod costs;
mod indexed;
mod places;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::damage::{Form, Target, flip, search};
use logmesh_store::{Settings, Store};
use serde_json::json;

use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Node, SHORT_TIMEOUT, Weight, binary, count, eventually, find_all, now_nanos,
};
use crate::storage::damage::wait_sealed;

#[test]
fn a_secret_leaves_every_file_although_a_node_is_away_and_is_killed_while_it_erases() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, &[("LOGMESH_HTTP_AUTH", "tokens"), ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")]);
    let client = mesh.client(0);
    (0..2 * HOURS).for_each(|at| push_logins(&mesh.client(at as usize % 2), at / 2));
    wait_sealed(&mesh.client(2));
    // From now on, node c leaves its own records unsealed.
    mesh.nodes[2].plan.settings.push(("LOGMESH_STORE_SEAL_AFTER_QUIET".to_owned(), "1h".to_owned()));
    mesh.nodes[2].kill9();
    mesh.nodes[2].restart();
    mesh.wait_met();
    fire_alerts(&client);
    let is_saved = || forms(&mesh.nodes[2].plan.data).contains(&Form::Setting).then_some(());
    eventually(SHORT_TIMEOUT, "node c has saved the alert", is_saved);
    (0..2).for_each(|_| push_logins(&mesh.client(2), HOURS + 1));
    mesh.nodes[2].kill9();
    assert!(forms(&mesh.nodes[2].plan.data).contains(&Form::LoggedBatch));
    pack_and_quarantine(&mesh.nodes[2].plan.data);
    let before = forms(&mesh.nodes[2].plan.data);
    let kinds = [Form::Batch, Form::Quarantined, Form::Setting, Form::Header, Form::Block, Form::PackedBlock];
    assert!(kinds.iter().all(|form| before.contains(form)), "{before:?}");
    mesh.wait_member(0, "c", "away");

    let said = delete(&mesh.nodes[0], "- --since 1d --now --secret --yes", &secret_query()).unwrap();
    assert!(said.contains(&format!("{PUSHES} entries")) && said.contains("Backups, exports"), "{said}");
    let status =
        wait_status(&mesh.nodes[1], |status| status.contains("  c: away") && !status.contains("has not finished"));
    assert!(status.contains("being erased") && status.contains("(secret)") && status.contains("Backups"), "{status}");
    mesh.nodes[..2].iter().for_each(|node| assert_eq!(search(&node.plan.data, MARKER), BTreeSet::new()));

    mesh.nodes[2].start();
    let began = Instant::now();
    // `eventually` would pause for longer than the erasure takes.
    while !mesh.nodes[2].log().contains("records erased") {
        assert!(began.elapsed() < LONG_TIMEOUT, "node c does not erase");
        std::thread::sleep(Duration::from_millis(2));
    }
    mesh.nodes[2].kill9();
    println!("after the kill, the marker is in {:?}", forms(&mesh.nodes[2].plan.data));
    mesh.nodes[2].restart();
    wait_status(&mesh.nodes[0], is_erased);
    assert_eq!(search(mesh.directory(), MARKER), BTreeSet::new());

    mesh.wait_converged(LONG_TIMEOUT);
    for at in 0..3 {
        let found = find_all(&mesh.client(at), "{app=\"shop\"}");
        assert_eq!((found.lines.len() as u64, found.complete), (PUSHES, true), "node {at}");
    }
    assert!(!history(&client, "Logins").contains(MARKER));
    assert!(history(&client, "Any").contains("firing"), "events that quote nothing stay");
    assert_eq!(client.json("/loki/api/v1/delete")[0]["query"], "(secret)");
    assert!(!search(mesh.directory(), "POST /logmesh/v1/deletions query=\"(secret)\"").is_empty(), "it is audited");
    assert_eq!(search(mesh.directory(), MARKER), BTreeSet::new(), "repair has brought nothing back");
}

#[test]
fn only_an_admin_erases_early_and_late_records_are_erased_after_a_restart() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let (client, token, file) = (mesh.client(0), mesh.token("read,delete"), tempfile::NamedTempFile::new().unwrap());
    push_logins(&client, 1);
    fs::write(file.path(), secret_query() + "\n").unwrap();
    let request = format!("--query-file {} --since 1d --secret --yes --token {token}", file.path().display());
    let node = &mesh.nodes[0];
    assert!(delete(node, &format!("{request} --now"), "").unwrap_err().contains("only an admin"));
    assert_eq!(count(&client, "{app=\"shop\"}"), 2);
    assert!(delete(node, &request, "").unwrap().contains("--undo"));
    let id = client.json("/loki/api/v1/delete")[0]["request_id"].as_str().unwrap().to_owned();
    assert!(delete(node, "--status", "").unwrap().contains("hidden; erased in"));
    assert!(count(&client, "{app=\"shop\"}") == 1 && !forms(&node.plan.data).is_empty());

    assert!(delete(node, &format!("--erase {id} --yes --token {token}"), "").unwrap_err().contains("admin"));
    assert!(delete(node, &format!("--erase {id}"), "").unwrap_err().contains("--yes"));
    delete(node, &format!("--erase {id} --yes"), "").unwrap();
    assert!(delete(node, &format!("--undo {id}"), "").unwrap_err().contains("cannot be cancelled"));
    wait_status(node, is_erased);
    assert_eq!(search(mesh.directory(), MARKER), BTreeSet::new());

    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    push_logins(&client, 2);
    assert_eq!(count(&client, "{app=\"shop\"}"), 2, "the late record is hidden");
    eventually(SHORT_TIMEOUT, "the late record is erased", || forms(mesh.directory()).is_empty().then_some(()));
    assert_eq!(client.json("/loki/api/v1/delete").as_array().map(Vec::len), Some(1));
}

/// Pushes a record that has the marker in its line, its labels and its metadata, and one without it.
fn push_logins(client: &Client, hours_ago: u64) {
    let at = (now_nanos() - hours_ago * HOUR_NANOS).to_string();
    let stream = |user: &str| {
        let values = json!([[at, format!("login failed user={user} at={at}"), { "typed": user }]]);
        json!({ "stream": { "app": "shop", "account": user }, "values": values })
    };
    let body = json!({ "streams": [stream(MARKER), stream("someone")] }).to_string();
    let headers = [("content-type", "application/json")];
    let reply = client.post("/loki/api/v1/push?copies=3", &headers, body.as_bytes()).unwrap();
    assert_eq!(reply.status, 204, "{}", reply.text());
}

/// Fires one alert that quotes the marker, and one that quotes nothing.
fn fire_alerts(client: &Client) {
    let (by_user, any) =
        ("sum by (user) (count_over_time({app=`shop`} | logfmt [5m]))", "sum(rate({app=`shop`} [5m]))");
    let quoting = json!({ "alert": "Logins", "expr": by_user, "annotations": { "summary": "by {{ $labels.user }}" } });
    let group = json!({ "name": "g", "interval": "1s", "query_offset": "0s", "rules": [quoting, { "alert": "Any", "expr": any }] });
    let reply = client.post("/loki/api/v1/rules/n", &[], group.to_string().as_bytes()).unwrap();
    assert_eq!(reply.status, 202, "{}", reply.text());
    // A kill can lose the events of the last second.
    eventually(SHORT_TIMEOUT, "the history has both alerts", || {
        (history(client, "Logins").contains(MARKER) && history(client, "Any").contains("firing")).then_some(())
    });
}

fn history(client: &Client, rule: &str) -> String {
    client.json(&format!("/logmesh/v1/alerts/history?rule={rule}"))["events"].to_string()
}

/// Packs the extents, and damages and quarantines a batch of the oldest. The node must be down.
fn pack_and_quarantine(data: &Path) {
    let small = Settings { extent_file_bytes_min: 0, pack_after: Duration::ZERO, ..Settings::default() };
    let (store, found) = Store::open(&data.join("store"), Settings { disk_reserve_bytes: 0, ..small }).unwrap();
    let oldest = found.segments[0].segment;
    for found in &found.segments {
        found.extents.iter().for_each(|range| _ = store.seal(&found.segment, range.clone()).unwrap());
    }
    store.tidy().unwrap();
    flip(&store, Target::Tail(oldest, 0), 20).unwrap();
    assert_eq!(store.quarantine(&oldest, &SeqSet::from_range(0..1)).unwrap().len(), 1);
}

/// Runs `logmesh delete` as an admin, unless the arguments have a token. Returns its output, or its errors if it fails.
pub(crate) fn delete(node: &Node, arguments: &str, input: &str) -> Result<String, String> {
    let mut command = Command::new(binary());
    command.args(["delete", "--node", &node.client().url("")]).args(arguments.split(' '));
    if let (Ok(token), false) = (fs::read_to_string(node.plan.data.join("admin.token")), arguments.contains("--token"))
    {
        command.args(["--token", token.trim()]);
    }
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

pub(crate) fn wait_status(node: &Node, is_wanted: fn(&str) -> bool) -> String {
    eventually(LONG_TIMEOUT, "the status of the erasure", || {
        delete(node, "--status", "").ok().filter(|it| is_wanted(it))
    })
}

pub(crate) fn is_erased(status: &str) -> bool {
    status.contains("  erased  ")
}

fn forms(directory: &Path) -> BTreeSet<Form> {
    search(directory, MARKER).into_iter().map(|(form, _)| form).collect()
}

fn secret_query() -> String {
    format!("{{app=\"shop\"}} |= \"{MARKER}\"")
}

const MARKER: &str = "hunter2-Zq7xK";
/// The number of hours with sealed records.
const HOURS: u64 = 2;
const PUSHES: u64 = 2 * HOURS + 2;
const HOUR_NANOS: u64 = 3_600_000_000_000;
