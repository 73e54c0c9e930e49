//! Dashboards: their files, their history, and the clients that may see and change them.

mod grafana;

use std::fs;

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::access::tokens::create;
use crate::harness::{Client, Mesh, Reply, SHORT_TIMEOUT, Weight, eventually};

#[test]
fn a_file_reaches_all_nodes_and_its_export_changes_nothing() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let (one, other) = (mesh.client(0), mesh.client(1));
    assert!(apply(&one, SHOP).unwrap().starts_with("Shop: created; http://"));
    let id =
        eventually(SHORT_TIMEOUT, "the other node has it", || other.json(LIST)[0]["id"].as_str().map(str::to_owned));
    let saved = other.json(&format!("{LIST}/{id}"));
    let panels = saved["dashboard"]["panels"].as_array().unwrap().iter();
    let places = Value::from_iter(panels.map(|it| json!([it["kind"], it["x"], it["y"], it["w"], it["h"]])));
    assert_eq!(
        places,
        json!([["top", 0, 0, 12, 8], ["number", 12, 0, 6, 4], ["chart", 12, 4, 12, 8], ["lines", 0, 12, 24, 10]])
    );
    assert_eq!(saved["dashboard"]["panels"][1]["title"], "404");
    let yaml = other.try_run("dashboard export Shop").unwrap();
    for field in
        ["by: - 'url_path'", "merge: - 'url_path'", "of: 'http_took'", "label: 'host_name'", "- 'x_request_id'"]
    {
        assert!(Vec::from_iter(yaml.split_whitespace()).join(" ").contains(field), "{yaml}");
    }
    let json = other.try_run("dashboard show Shop --json").unwrap();
    let utf16 = Vec::from_iter("\u{feff}".encode_utf16().chain(yaml.encode_utf16()).flat_map(u16::to_le_bytes));
    for file in [SHOP.as_bytes(), yaml.as_bytes(), json.replace("  ", "\t").as_bytes(), &utf16] {
        assert!(apply(&other, file).unwrap().starts_with("Shop: unchanged"));
    }
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    assert_eq!(mesh.client(0).json(&format!("{LIST}/{id}")), saved);
    assert_ne!(one.json("/logmesh/v1/status")["policy_count"], 0, "dashboards keep a node from joining another mesh");
}

#[test]
fn each_undo_goes_further_back_and_a_stale_change_is_refused() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let first = save(&client, json!({ "dashboard": { "name": "a" }, "version": "" })).json();
    let change = |dashboard: Value| {
        save(&client, json!({ "dashboard": dashboard, "id": first["id"], "version": first["version"] }))
    };
    assert_eq!(change(json!({ "name": "b", "panels": [{ "title": "New" }] })).json()["id"], first["id"]);
    let stale = change(json!({ "name": "c" }));
    assert!(stale.status == 409 && stale.text().contains("(renamed from a, added the panel New)"), "{}", stale.text());
    assert_eq!(save(&client, json!({ "dashboard": { "name": "b" }, "version": "" })).status, 409);
    assert_ne!(save(&client, json!({ "dashboard": { "name": "a" } })).json()["id"], first["id"]);
    client.try_run("dashboard remove b").unwrap();
    assert_eq!(names(&client), ["a"]);
    client.try_run("dashboard undo b").unwrap();
    assert!(client.try_run("dashboard show b").unwrap().contains("title: 'New'"));
    assert!(client.try_run("dashboard undo b").unwrap_err().contains("another dashboard has this name"));
    client.try_run("dashboard remove a --forever").unwrap();
    assert!(client.try_run("dashboard undo a").unwrap_err().contains("there is no dashboard"));
    client.try_run("dashboard undo b").unwrap();
    assert!(client.try_run("dashboard undo a").unwrap_err().contains("no earlier version"));
    let path = format!("{LIST}/{}/history", first["id"].as_str().unwrap());
    client.try_run(&format!("dashboard undo a --to {}", client.json(&path)[1]["version"].as_str().unwrap())).unwrap();
    assert_eq!(names(&client), ["b"]);
    (1..=20).for_each(|h| drop(save(&client, json!({ "dashboard": { "name": "b", "panels": [{ "h": h }] } }))));
    let history = client.try_run("dashboard history b").unwrap();
    assert!(history.lines().count() == 21 && history.lines().nth(1).unwrap().contains("moved panels"), "{history}");
}

#[test]
fn readers_with_selectors_see_only_the_present_version_of_what_an_admin_shares() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let tokens = ["default --name anna", "default --selector {team=`cart`}", "bank"];
    let tokens = tokens.map(|flags| create(&mesh.nodes[0], &format!("--right read,save --tenant {flags}")));
    let (admin, [anna, cart, bank]) = (mesh.client(0), tokens.each_ref().map(|it| mesh.client(0).with_token(it)));
    let old = save(&anna, json!({ "dashboard": { "name": "all", "panels": [{ "title": "secret" }] } })).json();
    let path = format!("{LIST}/{}", old["id"].as_str().unwrap());
    save(&anna, json!({ "dashboard": { "name": "all" } }));
    save(&cart, json!({ "dashboard": { "name": "own" } }));
    assert_eq!([&anna, &cart, &bank].map(|client| names(client).len()), [2, 1, 0]);
    assert_eq!([&anna, &cart, &bank].map(|client| client.get(&path).unwrap().status), [200, 404, 404]);
    let undo = bank.post("/logmesh/v1/dashboard/undo", &[("x-scope-orgid", "default")], b"");
    assert_eq!(undo.unwrap().status, 403, "the tenant is checked before the parameters");
    assert!(anna.try_run("dashboard share all").unwrap_err().contains("only an admin"));
    assert!(cart.try_run("dashboard share own").unwrap_err().contains("only an admin"));

    save(&anna, json!({ "dashboard": { "name": "all", "panels": [{ "title": "secret" }] } }));
    save(&admin, json!({ "dashboard": { "name": "all", "shared": true } }));
    assert_eq!([&anna, &cart, &bank].map(|client| client.get(&path).unwrap().status), [200, 200, 404]);
    assert_eq!([&admin, &anna, &cart].map(|client| client.json(&path)["editable"].take()), [true, false, false]);
    for asked in
        [LIST.to_owned(), format!("{path}/history"), format!("{path}?version={}", old["version"].as_str().unwrap())]
    {
        let [all, restricted] = [&anna, &cart].map(|client| client.get(&asked).unwrap().text());
        assert!(all.contains("secret") && !restricted.contains("secret"), "{asked}: {restricted}");
    }
    for client in [&anna, &cart] {
        assert_eq!(save(client, json!({ "dashboard": { "name": "all" }, "id": old["id"] })).status, 403);
        for words in ["dashboard remove all", "dashboard undo all"] {
            assert!(client.try_run(words).unwrap_err().contains("only an admin"), "{words}");
        }
    }
    admin.try_run("dashboard share all --stop").unwrap();
    let shared = admin.json(&format!("{path}/history"))[1]["version"].take();
    let restore = format!("dashboard undo all --to {}", shared.as_str().unwrap());
    assert!(anna.try_run(&restore).unwrap_err().contains("only an admin"));
    assert_eq!(names(&cart), ["own"]);
}

#[test]
fn a_backup_restores_dashboards_and_a_rewind_takes_later_changes_back() {
    let _turn = Weight::Light.turn();
    let [old, new] = [(); 2].map(|()| Mesh::start(1, &[]));
    let backup = old.directory().join("backup").display().to_string();
    let (old, new) = (&old.client(0), &new.client(0));
    apply(old, "name: Shop").unwrap();
    apply(old, SHOP).unwrap();
    let state = |client: &Client| {
        ["dashboard show Shop", "dashboard history Shop", "dashboard list"].map(|it| client.try_run(it).unwrap())
    };
    let before = state(old);
    old.try_run(&format!("backup --to {backup}")).unwrap();
    apply(old, "name: Shop\n---\nname: Later").unwrap();
    old.try_run(&format!("restore --from {backup} --rewind --yes")).unwrap();
    new.try_run(&format!("restore --from {backup} --yes")).unwrap();
    assert_eq!([state(old), state(new)], [before.clone(), before]);
}

#[test]
fn a_mistake_is_named_and_nothing_is_saved() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    for (fields, expected) in [
        ("panels: [{titel: a}]", "panel 1: there is no field \"titel\""),
        ("panels: [{title: A, kind: pie}]", "panel 1 (A): kind must be one of chart, top"),
        ("panels:\n- query: {a=\"b\"}", "line 5, column 10: panels: query: expected a text; put quotes"),
        ("panels: [{query: '{a=\"b\"'}]", "parse error"),
        ("panels: [{query: 'rate({a=\"b\"} [$w])'}]", "there is no variable $w"),
        ("variables: [{name: f}]\npanels: [{query: '{a=\"b\"} $f'}]", "$f must be in quotes"),
        ("variables: [{name: f, values: ['| json']}]\npanels: [{query: '{a=\"b\"} $f'}]", "$f must be in quotes"),
        ("variables: [{name: a, label: b, all: '('}]", "variable \"a\": all:"),
        ("panels: [{query: 'rate({a=\"b\"} [1m])', words: a}]", "need a log query"),
        ("panels: [{measure: p95}]", "goes with of"),
        ("panels: [{by: 'a) or (b'}]", "is not the name of a field"),
        ("panels: [{x: 20, w: 5}]", "x + w at most 24"),
        ("since: soon", "since must be like"),
        (&format!("description: {}", "a".repeat(50_000)), "at most 49152"),
        ("schemaVersion: 39", "use `logmesh dashboard import`"),
        ("---\nname: good", "two dashboards have the name"),
    ] {
        let said = apply(&client, format!("name: good\n---\nname: bad\n{fields}")).unwrap_err();
        assert!(said.contains(expected), "{said}");
    }
    for body in [json!({ "name": "a" }), json!({ "dashboard": { "name": "a", "panels": [{ "x": u32::MAX, "w": 2 }] } })]
    {
        assert_eq!(save(&client, body).status, 400);
    }
    assert_eq!(client.json(LIST), json!([]));
}

fn save(client: &Client, body: Value) -> Reply {
    client.post("/logmesh/v1/dashboard", &[], body.to_string().as_bytes()).unwrap()
}

fn names(client: &Client) -> Vec<String> {
    client.json(LIST).as_array().unwrap().iter().map(|one| one["name"].as_str().unwrap().to_owned()).collect()
}

fn apply(client: &Client, content: impl AsRef<[u8]>) -> Result<String, String> {
    with_file(client, "dashboard apply", content)
}

fn with_file(client: &Client, words: &str, content: impl AsRef<[u8]>) -> Result<String, String> {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    client.try_run(&format!("{words} {}", file.path().display()))
}

const LIST: &str = "/logmesh/v1/dashboards";
const SHOP: &str = r#"
name: Shop
description: "It's \"quoted\": #1,\nin two lines 🛒"
since: 6h
variables:
  - {name: host, label: host.name, multiple: true}
  - {name: window, values: [auto, 5m, "null"], default: 5m}
panels:
  - {title: Slow, words: 'status:5xx', by: url.path, merge: url.path, measure: p95, of: http.took, unit: duration, top: -5}
  - {title: 404, kind: number, words: 'status:404'}
  - query: |
      sum by (host) (rate({host="$host"} [$window])) # in $unit
  - query: '{host=~"${host}"} | line_format "{{ $a := .b }}{{ $a }}"'
    columns: [x-request-id]
"#;
