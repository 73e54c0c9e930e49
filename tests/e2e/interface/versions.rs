//! The versions of views, saved fields, groups of rules and tables, and the silences of rules that change.

use std::fs;

use serde_json::{Value, json};

use crate::access::tokens::create;
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Reply, Weight, eventually};

#[test]
fn each_user_undoes_only_their_own_changes_and_a_team_sees_only_its_versions() {
    let _turn = Weight::Light.turn();
    let (mesh, [admin, ann, cart]) = start();
    let expression = || admin.json("/logmesh/v1/fields")[0]["expression"].take();
    ann.run("field save user {} first(?P<user>.)");
    ann.run("field save user {} second(?P<user>.)");
    let refusal = admin.try_run("versions undo user").unwrap_err();
    assert!(refusal.contains("you have no change"), "{refusal}");
    assert!(cart.try_run("versions undo user").unwrap_err().contains("nothing with a history"));
    assert!(ann.run("versions undo user").contains("went back to version 1-"));
    assert_eq!(expression(), "first(?P<user>.)");
    ann.run("field remove user");
    admin.run("versions undo user");
    assert_eq!(expression(), "first(?P<user>.)");

    let file = mesh.directory().join("owners.csv");
    fs::write(&file, "a\n1\n").unwrap();
    ann.run(&format!("table save owners {}", file.display()));
    let stale = ann.json("/logmesh/v1/tables")[0]["version"].take();
    assert_eq!(admin.post("/logmesh/v1/table?name=owners", &[], b"a\n2\n").unwrap().status, 200);
    let path = format!("/logmesh/v1/table?name=owners&version={}", stale.as_str().unwrap());
    assert_eq!(ann.post(&path, &[], b"a\n3\n").unwrap().status, 409);
    assert!(ann.try_run("table undo owners").unwrap_err().contains("another user"));
    admin.run("table undo owners");
    assert!(!admin.run("table history").contains("lost"));

    admin.run("alerts add Secret hidden --above 0");
    admin.run("alerts add Secret error --above 0 --replace --team {team=`cart`}");
    cart.run("alerts add Secret error --above 5 --replace --team {team=`cart`}");
    let versions = cart.run("versions list Secret --json");
    assert!(versions.contains("error") && !versions.contains("hidden"), "{versions}");
    cart.run("versions undo Secret");
    let first = admin.json("/logmesh/v1/versions?kind=group")[3]["version"].take();
    let restore = format!("versions undo Secret --to {}", first.as_str().unwrap());
    assert!(cart.try_run(&restore).unwrap_err().contains("no such version"));
    assert!(ann.try_run(&restore).unwrap_err().contains("only an admin"));
    admin.run(&restore);
    assert!(cart.try_run("versions undo Secret").is_err());
}

#[test]
fn a_save_can_name_what_it_replaces_and_files_leave_a_version() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let save = |form: &str| client.post("/logmesh/v1/view", &[], format!("name=Slow&{form}").as_bytes()).unwrap();
    let first = save("parameters=words%3Done&version=").json()["saved"].take();
    let again = format!("parameters=words%3Dtwo&version={}", first.as_str().unwrap());
    assert_eq!([save("parameters=a&version="), save(&again), save(&again)].map(|it| it.status), [409, 200, 409]);
    let object =
        json!({ "key": { "kind": "view", "tenant": "default", "name": "Slow" }, "content": { "parameters": "a=b" } });
    assert_eq!(post(&client, "/logmesh/v1/objects/batch", &json!({ "objects": [object] })).status, 200);
    let old = client.json("/logmesh/v1/versions")[1].take();
    let stale = format!("id={}&version={1}&to={1}", old["id"].as_str().unwrap(), old["version"].as_str().unwrap());
    assert_eq!(client.post("/logmesh/v1/versions/undo", &[], stale.as_bytes()).unwrap().status, 409);
    client.run("versions undo Slow");
    assert_eq!(client.json("/logmesh/v1/views")[0]["parameters"], "words=two");
}

#[test]
fn changes_on_nodes_that_never_ran_together_are_merged_or_named() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let change = |client: &Client, [a, b]: [u8; 2]| {
        let rules = [("A", a), ("B", b)].map(|(alert, n)| json!({ "alert": alert, "expr": format!("vector({n})") }));
        assert_eq!(post(client, RULES, &json!({ "name": "g", "rules": rules })).status, 202);
        client.run(&format!("field save user {{}} {a}{b}(?P<user>.)"));
        client.run(&format!("rules add {} --drop --regex {a}{b} --yes", if a == b { "first" } else { "noise" }));
    };
    change(&mesh.client(0), [1, 1]);
    eventually(LONG_TIMEOUT, "both have all", || mesh.client(1).json("/logmesh/v1/history")["changes"].get(0).cloned());
    mesh.nodes[1].terminate();
    change(&mesh.client(0), [2, 1]);
    mesh.nodes[0].terminate();
    mesh.nodes[1].restart();
    change(&mesh.client(1), [1, 3]);
    mesh.nodes[0].restart();
    let client = mesh.client(0);
    eventually(LONG_TIMEOUT, "the group has both changes", || {
        let group = client.get(&format!("{RULES}/g")).ok()?.text();
        (group.contains("vector(2)") && group.contains("vector(3)")).then_some(())
    });
    let lost = eventually(LONG_TIMEOUT, "the field has a lost version", || {
        client.json("/logmesh/v1/versions?kind=field")[0]["lost"][0].as_str().map(str::to_owned)
    });
    assert!(client.run("versions list").contains("changed (lost)") && client.run("history").contains(" lost "));
    client.run(&format!("versions undo user --to {lost}"));
    assert_eq!(client.json("/logmesh/v1/fields")[0]["expression"], "21(?P<user>.)");
}

#[test]
fn a_silence_follows_its_rule_and_a_team_learns_only_that_it_applies() {
    let _turn = Weight::Light.turn();
    let (_mesh, [admin, _, cart]) = start();
    let matchers = |client: &Client| {
        let all = client.json("/logmesh/v1/alerts/silences");
        Vec::from_iter(all.as_array().unwrap().iter().map(|it| it["matchers"].as_str().unwrap().to_owned()))
    };
    let rename = |name: &str| {
        let group = json!({ "name": "Old", "rules": [{ "alert": name, "search": "error", "above": 0 }] });
        assert_eq!(post(&cart, RULES, &group).status, 202);
    };
    rename("Old");
    admin.run("alerts add Other error --above 0");
    admin.run("alerts silence add Other");
    assert_eq!(matchers(&cart), [""; 0]);
    admin.run("alerts silence add {alertname=`Old`,host!=`private`} --comment private");
    let seen = cart.json("/logmesh/v1/alerts/silences");
    assert!(seen[0]["matchers"] == r#"{alertname="Old"}"# && !seen.to_string().contains("private"), "{seen}");
    let refusal = cart.try_run(&format!("alerts silence remove {}", seen[0]["id"].as_str().unwrap())).unwrap_err();
    assert!(refusal.contains("outside your team"), "{refusal}");

    rename("New");
    assert_eq!(matchers(&admin), [r#"{alertname="New", host!="private"}"#, r#"{alertname="Other"}"#]);
    cart.run("alerts add Old warning --above 0 --replace");
    assert!(cart.get(&format!("{RULES}/Old")).unwrap().text().contains("New"), "the old name was free");
    assert!(cart.try_run("alerts add New error --above 1").unwrap_err().contains("exists"));
}

/// Returns a mesh, its admin, a user without a selector, and a team.
fn start() -> (Mesh, [Client; 3]) {
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let admin = mesh.client(0);
    let [ann, cart] = ["ann", "cart --selector {team=`cart`}"]
        .map(|flags| admin.with_token(&create(&mesh.nodes[0], &format!("--right read,save,alert --name {flags}"))));
    (mesh, [admin, ann, cart])
}

fn post(client: &Client, path: &str, body: &Value) -> Reply {
    client.post(path, &[], body.to_string().as_bytes()).unwrap()
}

const RULES: &str = "/loki/api/v1/rules/quick";
