//! Saved fields, and paths with merged ids.

use serde_json::{Value, json};

use super::{SEAL_SOON, ask, push_recent, sealed, translate};
use crate::access::tokens::create;
use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, count, eventually};

#[test]
fn a_saved_field_works_on_old_lines_of_its_streams_on_every_node() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[SEAL_SOON]);
    let [one, other] = [0, 1].map(|at| mesh.client(at));
    let logins =
        (0..30).map(|at| json!([format!("Failed password for {} after {at}ms", ["root", "root", "ann"][at % 3])]));
    push_recent(&one, "sshd", &Vec::from_iter(logins));
    push_recent(
        &one,
        "mail",
        &[json!(["Failed password for bob"]), json!([r#"{"user":"ann"}"#]), json!(["login <eve>"])],
    );
    let _mesh = sealed(mesh);
    let save = |name, selector, expression| one.run(&["field", "save", name, selector, expression]);
    assert!(!save("user", r#"{service_name="sshd"}"#, r"for (?P<user>\S+)").contains("warning"));
    save("user", r#"{service_name=~"m.+", a!="\"}}", b!~"c"}"#, "<(?<user>[a-z]+)>");
    save("took", "{}", r"after (?P<took>\S+)");
    assert!(save("pid", "{}", r"pid (?P<pid>\d+)").contains("has the field pid"));
    eventually(SHORT_TIMEOUT, "the other node has the fields", || {
        (names(&other) == "pid took user user").then_some(())
    });
    assert_eq!(one.json("/logmesh/v1/status")["policy_count"], 4, "they keep a node from joining another mesh");
    let cases = [
        ("user:root", 20),
        ("user:ANN", 11),
        ("user:bob", 0),
        ("user:eve", 1),
        ("-user:*", 1),
        ("user:ro* took:>=20ms", 6),
        ("user:ann OR bob", 12),
    ];
    assert_eq!(cases.map(|(typed, _)| (typed, count(&other, &translate(&other, typed)))), cases);
    assert_eq!(top(&other, &["user"]), json!([["root", 20], ["ann", 11], ["eve", 1]]));
    assert_eq!(top(&other, &["user", "took:<3ms"]), json!([["root", 2], ["ann", 1]]));
    let with_field = ask(&other, "/logmesh/v1/words", &[("words", "failed"), ("fields", "user")]);
    assert_eq!(count(&other, &format!(r#"{} | user="root""#, with_field["query"].as_str().unwrap())), 20);
    let tried = other.run(&["alerts", "add", "A", "failed", "--above", "15", "--by", "user", "--test"]);
    assert!(tried.contains(r#"user="root""#) && !tried.contains("ann"), "{tried}");
    other.run(&["field", "remove", "took"]);
    eventually(SHORT_TIMEOUT, "the first node has lost it", || (names(&one) == "pid user user").then_some(()));
    assert_eq!(count(&one, &translate(&one, "took:*")), 0);
}

#[test]
fn a_field_is_checked_and_stays_within_the_rights_of_a_token() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let admin = mesh.client(0);
    let [reader, cart] = ["--right read", "--right read,save --selector {team=`cart`}"]
        .map(|flags| admin.with_token(&create(&mesh.nodes[0], flags)));
    let save = |client: &Client, [name, selector, expression]: [&str; 3]| {
        let pairs = [("name", name), ("selector", selector), ("expression", expression)];
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        client.post(&format!("/logmesh/v1/field?{form}"), &[], &[]).unwrap()
    };
    for (field, words) in [
        (["a b", "{}", "(?P<a>.)"], "a name has"),
        (["json", "{}", "(?P<json>.)"], "reserved"),
        (["a", "app=web", "(?P<a>.)"], "selector:"),
        (["a", "{}", "(?P<a>"], "expression:"),
        (["a", "{}", "(?P<a>.)(?P<b>.)"], "exactly one named group"),
        (["a", "{}", &format!("(?P<a>.){}", "x".repeat(1024))], "at most 1024 bytes"),
    ] {
        let reply = save(&admin, field);
        assert!(reply.status == 400 && reply.text().contains(words), "{field:?}: {}", reply.text());
    }
    assert_eq!(save(&reader, ["a", "{}", "(?P<a>.)"]).status, 403);
    assert_eq!(save(&admin, ["pin", r#"{team="bank"}"#, "secret (?P<pin>.)"]).status, 200);
    assert_eq!(save(&admin, ["item", r#"{app="a", team="cart"}"#, "item (?P<item>.)"]).status, 200);
    assert_eq!(save(&cart, ["own", "{}", "(?P<own>.)"]).json()["selector"], r#"{team="cart"}"#);
    assert_eq!([names(&reader), names(&cart)], ["item own pin", "item own"]);
    assert!(translate(&reader, "pin:7").contains("secret") && !translate(&cart, "pin:7").contains("secret"));
    let statuses = (0..8).map(|at| save(&admin, ["pin", &format!(r#"{{app="{at}"}}"#), "(?P<pin>.)"]).status);
    assert_eq!(Vec::from_iter(statuses), [200, 200, 200, 200, 200, 200, 200, 400]);
}

#[test]
fn merged_ids_have_exact_counts() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[SEAL_SOON]);
    for node in 0..2 {
        let path = |at: usize| if at.is_multiple_of(10) { "/health".to_owned() } else { format!("/orders/{node}{at}") };
        let lines = (0..3000).map(|at| json!([json!({ "path": path(at) }).to_string()]));
        push_recent(&mesh.client(node), &format!("web{node}"), &Vec::from_iter(lines));
    }
    let merged = json!([["/orders/:id", 5400], ["/health", 600]]);
    assert_eq!(top(&mesh.client(0), &["path", "--merge-ids"]), merged);
    assert_eq!(top(&sealed(mesh).client(1), &["path", "--merge-ids"]), merged);
}

fn names(client: &Client) -> String {
    let fields = client.json("/logmesh/v1/fields");
    Vec::from_iter(fields.as_array().unwrap().iter().map(|field| field["name"].as_str().unwrap())).join(" ")
}

fn top(client: &Client, arguments: &[&str]) -> Value {
    let printed = client.run(&[&["top", "--json"], arguments].concat());
    serde_json::from_str::<Value>(&printed).map_or(json!(printed), |counts| counts["values"].clone())
}
