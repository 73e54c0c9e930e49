//! Shared views: they reach all nodes, and only the clients that may see them.

use serde_json::Value;

use crate::access::tokens::create;
use crate::harness::{Client, Mesh, Reply, SHORT_TIMEOUT, Weight, eventually};

#[test]
fn a_view_reaches_a_node_that_was_away_and_survives_restarts() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let old = save(&mesh.client(0), "old", "since=1h").json();
    let shows = |client: Client, expected: &[&str]| {
        eventually(SHORT_TIMEOUT, "the views are known", || (names(&client) == expected).then_some(()));
    };
    shows(mesh.client(1), &["old"]);
    mesh.nodes[1].terminate();
    assert_eq!(remove(&mesh.client(0), "", &old), 204);
    save(&mesh.client(0), "new", "since=1h");
    save(&mesh.client(0), " new ", "since=2h");
    mesh.nodes[0].kill9();
    mesh.nodes.iter_mut().for_each(|node| node.start());
    mesh.wait_met();
    shows(mesh.client(1), &["new"]);
    assert_eq!(mesh.client(1).json(LIST)[0]["parameters"], "since=2h");
    assert_eq!(mesh.client(1).json("/logmesh/v1/status")["policy_count"], 0, "views do not keep a node from joining");
}

#[test]
fn views_stay_within_the_tenant_and_the_selector_of_a_token() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let tokens = [
        "--right read,save --tenant shop --name anna",
        "--right read --tenant shop",
        "--right read,save --tenant bank",
        "--right read,save --tenant shop --selector {team=`cart`}",
        "--right read --tenant shop --selector {team=`web`}",
    ]
    .map(|flags| create(&mesh.nodes[0], flags));
    let [anna, reader, bank, cart, web] = tokens.each_ref().map(|token| mesh.client(0).with_token(token));
    let view = save(&anna, "errors", "query=secret").json();
    assert_eq!(view["author"], "anna");
    assert_eq!(save(&reader, "errors", "query=other").status, 403);
    assert_eq!([&bank, &cart, &web].map(|client| names(client).len()), [0; 3]);
    assert_eq!([1, 2, 3].map(|at| remove(&reader, &tokens[at], &view)), [403, 404, 404]);
    let own = save(&cart, "errors", "query=cart").json();
    assert_eq!([&anna, &reader, &bank, &cart, &web].map(|client| names(client).len()), [2, 2, 0, 1, 0]);
    assert_eq!(cart.json(LIST)[0], own);
    assert_eq!(remove(&anna, &tokens[0], &own), 204);
    assert_eq!(reader.json(LIST)[0], view);
    // All tokens can read the events, so a view there would reach other tenants.
    let events = anna.post(ONE, &[("x-scope-orgid", "logmesh:events")], b"name=a&parameters=a");
    assert_eq!(events.unwrap().status, 403);
}

#[test]
fn a_view_has_only_parameters_of_the_page_and_bounded_sizes() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    for (sent, stored) in [
        ("?query=a+b&tenant=bank&%74enant=bank", "query=a+b"),
        ("//elsewhere.example/#a", "%2F%2Felsewhere.example%2F%23a="),
        ("javascript:a()", "javascript%3Aa%28%29="),
    ] {
        assert_eq!(save(&client, "<b>a</b>", sent).json()["parameters"], stored);
    }
    for (name, parameters) in [(" ", "a"), ("a\nb", "a"), (&"é".repeat(101), "a"), ("a", &"a".repeat(5000))] {
        assert_eq!(save(&client, name, parameters).status, 400, "{name}");
    }
    assert_eq!(names(&client), ["<b>a</b>"]);
}

fn save(client: &Client, name: &str, parameters: &str) -> Reply {
    let mut form = form_urlencoded::Serializer::new(String::new());
    let form = form.append_pair("name", name).append_pair("parameters", parameters).finish();
    client.post(ONE, &[], form.as_bytes()).unwrap()
}

fn remove(client: &Client, token: &str, view: &Value) -> u16 {
    let request = client.agent().delete(client.url(&format!("{ONE}?id={}", view["id"].as_str().unwrap())));
    request.header("authorization", format!("Bearer {token}")).call().unwrap().status().as_u16()
}

fn names(client: &Client) -> Vec<String> {
    client.json(LIST).as_array().unwrap().iter().map(|view| view["name"].as_str().unwrap().to_owned()).collect()
}

const LIST: &str = "/logmesh/v1/views";
const ONE: &str = "/logmesh/v1/view";
