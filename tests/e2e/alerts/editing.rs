//! The labels and receivers of a new rule, and changes of a saved one.

use std::thread;

use serde_json::{Value, json};

use super::receivers::succeed;
use crate::access::tokens::create;
use crate::harness::webhook::Webhook;
use crate::harness::{Client, Mesh, Weight};

#[test]
fn a_new_rule_has_its_labels_and_names_its_receivers() {
    let _turn = Weight::Light.turn();
    let (mesh, hook) = (Mesh::start(1, &[]), Webhook::start());
    let node = &mesh.nodes[0];
    for (name, matchers) in [("pager", "severity=critical"), ("web", "host=web1")] {
        succeed(
            node,
            &format!("alerts receiver add {name} --webhook {} --tenant default --match {matchers}", hook.url()),
        );
    }
    mesh.client(0).post("/logmesh/v1/lines?app=shop", &[], b"error").unwrap();
    for (flags, code, expected) in [
        ("A --severity warning", 0, "warning: no receiver gets its alerts"),
        ("B --by host", 0, "only alerts with matching labels go to web\n"),
        ("C --severity critical --label team={{.x}}=y --interval 1s", 0, "its alerts go to pager\n"),
        ("D --label team", 2, "write it like team=shop"),
        ("D --label a-b=c", 2, "a name has letters"),
        ("D --severity info --label severity=critical", 2, "already has the label severity"),
    ] {
        let (name, flags) = flags.split_once(' ').unwrap();
        let (found, output) =
            node.client().run_with_code(&format!("alerts add {name} {{app=`shop`}} --above 0 {flags}"));
        assert!(found == code && output.contains(expected), "{flags}: {found} {output}");
    }
    let labels = hook.wait_for(|_| true).json()["alerts"][0]["labels"].take();
    assert_eq!(labels, json!({ "alertname": "C", "severity": "critical", "team": "{{.x}}=y" }));
}

#[test]
fn of_concurrent_edits_one_is_saved_and_it_keeps_the_selector() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let client =
        |flags: &str| mesh.client(0).with_token(&create(&mesh.nodes[0], &format!("--right read,alert {flags}")));
    let [all, cart, other] = ["", " --selector {team=`cart`}", " --selector {team=`other`}"]
        .map(|selector| client(&format!("--tenant default{selector}")));
    let group = |at: usize| json!({ "name": "g", "rules": [{ "alert": "A", "expr": format!("vector({at})") }] });
    let save = |client: &Client, version: Option<&str>, at| {
        let headers = Vec::from_iter(version.map(|version| ("if-match", version)));
        client.post("/loki/api/v1/rules/n", &headers, group(at).to_string().as_bytes()).unwrap().status
    };
    assert_eq!([save(&cart, Some("*"), 0), save(&cart, None, 0)], [412, 202]);
    let read = || -> (String, Value) {
        let reply = cart.get("/loki/api/v1/rules/n/g?format=json").unwrap();
        (reply.header("etag").expect("the group is visible").to_owned(), reply.json())
    };
    let (version, _) = read();
    assert_eq!(save(&other, Some(&version), 9), 409);
    let statuses = thread::scope(|scope| {
        let (save, all, version) = (&save, &all, &version);
        [1, 2, 3, 4].map(|at| scope.spawn(move || save(all, Some(version), at))).map(|edit| edit.join().unwrap())
    });
    let winner = statuses.iter().position(|status| *status == 202).unwrap() + 1;
    assert_eq!((statuses.iter().filter(|status| **status == 412).count(), read().1), (3, group(winner)));
    assert_eq!(save(&all, Some(&format!("W/{}", read().0)), 5), 202);
}
