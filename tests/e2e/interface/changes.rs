//! Changes of rules, limits, classes and settings: their previews, their history, and undoing them.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::harness::{Client, Mesh, Node, SHORT_TIMEOUT, Weight, binary, eventually, now_nanos};

#[test]
fn a_dry_run_shows_the_effect_of_each_harmful_change_and_changes_nothing() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, client) = (&mesh.nodes[0], &mesh.client(0));
    for words in
        ["retention set short --keep 2h", "retention set long --keep 90d", "retention assign long --tenant shop"]
    {
        node.client().try_run(words).unwrap();
    }
    push_lines(client, "default", json!({"app": "web"}), 0, &["GET /healthz", "GET /cart", "login password=hunter2"]);
    push_lines(client, "default", json!({"job": "cron", "level": "debug"}), 0, &["tick"]);
    push_lines(client, "default", json!({"app": "web"}), 50, &["old", "older"]);
    push_lines(client, "shop", json!({"app": "cart"}), 0, &["paid"; 120]);
    push_lines(client, "shop", json!({"app": "cart"}), 100, &["old"]);
    let before = client.json(HISTORY);
    for (words, said) in [
        (
            "rules add r --drop --selector {app=~`.+`}",
            "default: 3 of 4 records of the last 1h (75 %) would have been dropped",
        ),
        ("rules add r --drop --selector {app=~`.+`}", "tenant shop: 120 of 120 records"),
        ("rules add r --drop --selector {app!=`web`}", "tenant default: 1 of 4"),
        ("rules add r --drop --selector {app=~`.*`} --tenant default", "tenant default: 4 of 4"),
        ("rules add r --drop --selector {app=`wbe`}", "0 of 124 records of the last 1h would"),
        ("rules add r --drop --regex .", "tenant default: 4 of 4"),
        (
            "rules add r --drop --regex healthz|tick --selector {level!=`debug`}",
            "(25 %) would have been dropped\n  GET /healthz",
        ),
        ("rules add r --drop --regex . --tenant new", "no records of the last 30d were found"),
        ("rules add r --redact --preset password", "would have been redacted\n  login password=[redacted]"),
        ("rules add r --redact --regex cron", "tenant default: 1 of 4"),
        ("limits set line_bytes_max 10", "tenant default: 2 of 4 records of the last 1h (50 %) exceed the limit"),
        ("limits set label_names_max 1", "tenant default: 1 of 4"),
        ("limits set label_value_bytes_max 3 --tenant shop", "tenant shop: 120 of 120"),
        ("limits set active_streams_max 1", "tenant default: 1 of 4"),
        ("limits set records_per_second 1", "tenant shop: 60 of 120"),
        ("limits set past_max 1m", "rejected and lost"),
        ("limits set range_max 1m", "Queries beyond the limit are refused"),
        ("retention set long --keep 2d", "tenant shop: 1 of 1 records from before"),
        ("retention set long --keep 2d", "this node would lose about"),
        ("retention set long --budget 1MiB", "% of a budget of 1MiB"),
        ("retention set default --budget 1GiB", "budget none -> budget 1GiB\nThe class takes"),
        ("retention assign short --selector {level=`debug`}", "tenant default: 1 of 4"),
        ("retention assign short --tenant shop", "keeps new records for 2h"),
        ("retention unassign --tenant shop", "tenant shop: 120 of 120"),
        ("set mesh.retention 1d", "tenant default: 2 of 2 records from before"),
        ("set mesh.retention 1d", "other tenants: 0 of 1"),
        ("set copies 1", "each keeps 1 instead of 3"),
        ("set mesh.retention 60d", "mesh.retention: 30d -> 60d\nnothing was changed"),
        ("undo", "class of tenant shop: long -> (none)\ntenant shop: 120 of 120"),
    ] {
        let output = node.client().try_run(&format!("{words} --dry-run")).unwrap();
        assert!(output.contains(said) && !output.contains("warning"), "{words}: {output}");
    }
    assert_eq!(client.json(HISTORY), before);
    assert_eq!(client.json("/logmesh/v1/rules"), json!([]));
    assert_eq!(client.json("/logmesh/v1/settings")["mesh.copies"]["changed"], false);

    let lines: Vec<String> = (0..12_000).map(|at| format!("status={}", at % 4)).collect();
    push_lines(client, "busy", json!({"app": "a"}), 0, &lines);
    let output = node.client().try_run("rules add r --drop --regex status=0 --tenant busy --dry-run").unwrap();
    assert!(output.contains("about 3,000 of 12,000") && output.contains("by the newest 10,000"), "{output}");
}

#[test]
fn a_harmful_change_asks_only_in_a_terminal() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let node = &mesh.nodes[0];
    for (words, typed, asks, is_made) in [
        ("rules add a --drop --regex a", "n\n", true, false),
        ("rules add a --drop --regex a", "\n", true, false),
        ("rules add a --drop --regex a", "y\n", true, true),
        ("rules add b --drop --regex b --yes", "", false, true),
        ("rules remove b", "", false, true),
        ("limits set line_bytes_max 10", "no\n", true, false),
        ("limits set line_bytes_max 1100KiB", "", false, true),
        ("limits unset line_bytes_max", "n\n", true, false),
        ("set mesh.retention 2d", "n\n", true, false),
        ("set mesh.retention 40d", "", false, true),
        ("undo", "n\n", true, false),
        ("undo", "yes\n", true, true),
    ] {
        let before = changes(node).len();
        let line = format!("{} {words} --node {}", binary().display(), node.client().url(""));
        let mut terminal = Command::new("script");
        terminal
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut terminal = terminal.spawn().unwrap();
        let mut keyboard = terminal.stdin.take().unwrap();
        keyboard.write_all(typed.as_bytes()).unwrap();
        eventually(SHORT_TIMEOUT, words, || terminal.try_wait().unwrap());
        let output = terminal.wait_with_output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        let found = (said.contains("[y/N]"), changes(node).len() > before, output.status.success());
        assert_eq!(found, (asks, is_made, is_made), "{words}: {said}");
    }
    let said = node.client().try_run("set mesh.copies 1").unwrap();
    assert!(said.contains("lost with one disk") && said.contains("mesh.copies is 1 now"), "{said}");
}

#[test]
fn any_node_undoes_the_changes_of_all_in_turn() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let mut states = Vec::new();
    for (at, (words, undo_says)) in [
        ("rules add oops --drop --selector {app=~`.+`}", "cannot bring back the records that the rule has dropped"),
        ("rules add pin --redact --regex hunter2", "cannot bring back the text"),
        ("rules remove pin", "stored without the rule stay"),
        ("limits set bytes_per_second 1MiB --tenant shop", "records that a limit has rejected"),
        ("limits set bytes_per_second 2MiB --tenant shop", "2MiB -> 1MiB"),
        ("limits unset bytes_per_second --tenant shop", "(none) -> 2MiB"),
        ("retention set debug --keep 3d", "keep 3d, budget none -> (none)"),
        ("retention set debug --budget 1GiB", "has not deleted anything yet"),
        ("retention set default --budget 1GiB", "budget 1GiB -> budget none"),
        ("retention assign default --selector {a=`b`}", "keep their class"),
        ("retention unassign --selector {a=`b`}", "(none) -> default"),
        ("set mesh.copies 1", "make the missing copies again"),
        ("set mesh.retention 60d", "nodes delete records that are older than 30d"),
    ]
    .into_iter()
    .enumerate()
    {
        states.push((agreed_state(&mesh), undo_says));
        mesh.nodes[at % 2].client().try_run(words).unwrap();
    }
    agreed_state(&mesh);
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    let history = mesh.nodes[0].client().try_run("history").unwrap();
    assert!(history.contains("mesh.copies: 3 -> 1") && !history.contains("hunter2"), "{history}");
    for (at, (state, undo_says)) in states.into_iter().enumerate().rev() {
        let said = mesh.nodes[(at + 1) % 2].client().try_run("undo").unwrap();
        assert!(said.contains(undo_says) && !said.contains("not in the history"), "{said}");
        assert_eq!(agreed_state(&mesh), state, "{said}");
    }
    assert!(mesh.nodes[0].client().try_run("undo").unwrap_err().contains("no change to undo"));

    // Settings travel slower than their records.
    let before = agreed_state(&mesh);
    for words in ["set copies 4", "set copies 5"] {
        mesh.nodes[0].client().try_run(words).unwrap();
    }
    for at in [1, 0] {
        eventually(SHORT_TIMEOUT, "the records arrive", || {
            (changes(&mesh.nodes[0]) == changes(&mesh.nodes[1])).then_some(())
        });
        mesh.nodes[at].client().try_run("undo").unwrap();
    }
    assert_eq!(agreed_state(&mesh), before);
}

#[test]
fn the_history_names_the_token_of_a_change_over_http_and_keeps_a_class_with_records() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let post =
        |client: &Client, path: &str| client.post(&format!("/logmesh/v1/{path}"), &[("logmesh-user", "eve")], b"");
    let token = post(&mesh.client(0), "tokens?right=admin&name=deploy").unwrap().json()["token"].take();
    let client = &mesh.client(0).with_token(token.as_str().unwrap());
    for path in ["retention?class=c&keep=1d", "retention?class=c&keep=24h", "retention/assignments?class=c&tenant=t"] {
        assert_eq!(post(client, path).unwrap().status, 200);
    }
    assert_eq!(post(client, "settings?name=copies&value=0").unwrap().status, 400);
    let [last, first] = <[Value; 2]>::try_from(changes(&mesh.nodes[0])).unwrap();
    let fields = ["user", "address", "node", "subject", "before", "after"].map(|field| first[field].clone());
    assert_eq!(json!(fields), json!(["deploy", "127.0.0.1", "a", "class c", null, "keep 1d, budget none"]));
    let undo = |change: &Value| post(client, &format!("undo?id={}", change["id"].as_str().unwrap())).unwrap().status;
    assert_eq!([undo(&first), undo(&last), undo(&last)], [409, 200, 409]);
    assert!(post(client, "preview/undo").unwrap().text().contains("The class c stays"));
    assert_eq!(undo(&first), 200);
    assert_eq!(client.json("/logmesh/v1/retention")["classes"][1]["keep"], "1d");
}

fn changes(node: &Node) -> Vec<Value> {
    node.client().json(HISTORY)["changes"].as_array().unwrap().clone()
}

/// Returns the rules, limits, classes and settings.
fn state(client: &Client) -> Value {
    let [rules, limits, retention, settings] =
        ["rules", "limits", "retention", "settings"].map(|route| client.json(&format!("/logmesh/v1/{route}")));
    // Narrower terms are pending, and the retention of the default class is a setting.
    let terms = |class: &Value| {
        let wanted = if class["pending"].is_null() { class } else { &class["pending"] };
        json!([class["name"], wanted["budget"], (class["name"] != "default").then_some(&wanted["keep"])])
    };
    let classes: Vec<_> = retention["classes"].as_array().unwrap().iter().map(terms).collect();
    let settings: Vec<_> = settings.as_object().unwrap().values().map(|setting| &setting["value"]).collect();
    json!([rules, limits, classes, retention["assignments"], settings])
}

/// Waits until both nodes have the same state and the same history.
fn agreed_state(mesh: &Mesh) -> Value {
    eventually(SHORT_TIMEOUT, "the nodes agree", || {
        let [one, other] = [0, 1].map(|at| (state(&mesh.client(at)), changes(&mesh.nodes[at])));
        (one == other).then_some(one.0)
    })
}

fn push_lines(client: &Client, tenant: &str, labels: Value, hours_ago: u64, lines: &[impl AsRef<str>]) {
    let first = now_nanos() - hours_ago * 3_600_000_000_000;
    let values: Value = (first..).zip(lines).map(|(time, line)| json!([time.to_string(), line.as_ref()])).collect();
    client.push_as(tenant, &labels, values);
}

const HISTORY: &str = "/logmesh/v1/history";
