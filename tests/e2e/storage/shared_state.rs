//! Takes every kind of shared state through a join, a restore, an erasure, a rewind and an undo.

use logmesh_api::transfer::SNAPSHOT_PATH;
use logmesh_protocol::codec;
use logmesh_protocol::policy::{PolicyRow, SHARDS};
use logmesh_runtime::policies::kinds::{Kind, Undo};
use logmesh_runtime::snapshot::Snapshot;
use logmesh_store::{Settings, Store};

use super::erasure::{delete, wait_status};
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Node, Weight, eventually};

#[test]
fn every_kind_has_its_answers_to_a_join_a_restore_an_erasure_and_an_undo() {
    let _turn = Weight::Heavy.turn();
    let check = |kinds: &[Kind]| {
        for kind in kinds {
            let (steps, expected) = case(*kind);
            assert_eq!(observe(*kind, steps), expected, "{kind:?}");
        }
    };
    std::thread::scope(|scope| Kind::ALL.chunks(6).for_each(|kinds| _ = scope.spawn(|| check(kinds))));
}

/// Returns the steps that create a row with [`MARKER`], and what must happen to it. A step is a command, a path with a body, or
/// the key of a row that only nodes write.
fn case(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::Token => ("token create --right read --name MARKER", "refused restored reported"),
        Kind::EnrolmentKey => ("enrolment create --name MARKER", "refused restored reported"),
        Kind::Revocation => ("forwarder/revoked/a", "restored reported"),
        Kind::Change => ("limits set burst 3s --tenant MARKER; undo --yes", "restored erased"),
        Kind::Limit => ("limits set burst 3s --tenant MARKER", "refused restored rewound undone reported"),
        Kind::Rule => ("rules add a --drop --regex MARKER", "refused restored rewound undone reported"),
        Kind::RuleMark => ("rule-matched/a", "reported"),
        Kind::RuleReach => ("rule-reach/a", "restored reported"),
        Kind::RuleGroup => (GROUP, "refused restored rewound undone reported"),
        Kind::Receiver => ("alerts receiver add MARKER --webhook OWN_URL", "refused restored rewound reported"),
        Kind::Silence => ("alerts silence add user=MARKER", "refused restored rewound erased"),
        Kind::View => (VIEW, "restored rewound undone erased"),
        Kind::Version => (VIEW, "restored rewound erased"),
        Kind::Dashboard => (DASHBOARD, "refused restored rewound undone erased"),
        Kind::Baseline => ("baseline save a {app=`shop`}!=`MARKER`", "refused restored rewound undone erased"),
        Kind::Table => (TABLE, "refused restored rewound undone erased"),
        Kind::Field => (FIELD, "refused restored rewound undone reported"),
        Kind::Owner => (OWNER, "refused restored rewound reported"),
        Kind::Assignment => (ASSIGNMENT, "refused restored rewound undone reported"),
        Kind::Eviction => ("retention/evicted/7", "refused restored reported"),
        Kind::Class => {
            ("retention set MARKER --keep 2d; retention set MARKER --keep 3d", "refused restored undone reported")
        }
        Kind::Expiry => ("expired/a", "restored reported"),
        Kind::Uncollected => ("uncollected/a", "restored reported"),
        Kind::Restoring => ("restoring/a", "reported"),
        Kind::Shed => ("placement/shed/a", "reported"),
        Kind::Deletions => ("deletions/a", "refused reported"),
        Kind::TextAhead => ("text-ahead/a", "reported"),
        Kind::Archive => ("archive/a", "reported"),
        Kind::Unknown => ("later/a", "refused restored reported"),
    }
}

#[test]
fn a_doubt_is_removed_only_without_its_deletion() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    delete(&mesh.nodes[0], "--text - --yes", "another text").unwrap();
    let state = Snapshot::decode(&mesh.client(0).get(SNAPSHOT_PATH).unwrap().body).unwrap();
    let request = state.deletions.rows().next().unwrap();
    // No erasure has the id of a request.
    let [needed, ended] = [request.erasure().id(), request.id()].map(|id| format!("text-ahead/{id}"));
    perform(&mut mesh.nodes[0], &needed);
    perform(&mut mesh.nodes[1], &ended);
    eventually(LONG_TIMEOUT, "only the doubt with a deletion stays", || {
        (rows(&mesh.client(1), Kind::TextAhead) == format!("{needed} {MARKER}\n")).then_some(())
    });
}

fn observe(kind: Kind, steps: &str) -> String {
    let (mut first, second) = (Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]), Mesh::start(1, &[]));
    let (client, other, mut seen) = (first.client(0), second.client(0), Vec::new());
    let [before, after] = ["before", "after"].map(|name| first.directory().join(name).display().to_string());
    assert_eq!(client.post("/logmesh/v1/lines?app=shop", &[], "a=1\n".repeat(200).as_bytes()).unwrap().status, 204);
    client.run(&["backup", "--to", &before]);
    steps.replace("MARKER", MARKER).split("; ").for_each(|step| perform(&mut first.nodes[0], step));
    let created = rows(&client, kind);
    assert!(created.contains(MARKER), "{kind:?}: {created}");
    seen.extend((client.json("/logmesh/v1/status")["policy_count"] != 0).then_some("refused"));

    client.run(&["backup", "--to", &after]);
    other.run(&["restore", "--from", &after, "--yes"]);
    let is_restored = rows(&other, kind).contains(MARKER);
    seen.extend(is_restored.then_some("restored"));
    let own = match kind {
        Kind::Table => "table undo a",
        Kind::Dashboard => "dashboard undo a",
        _ => "versions undo a",
    };
    let undo = if kind.declared().undo == Undo::Versions { own } else { "undo --yes" };
    let is_undone = other.try_run(undo).is_ok() && rows(&other, kind) != created;
    assert_eq!(is_undone, kind.declared().undo != Undo::Never, "{kind:?}");
    other.run(&["restore", "--from", &after, "--rewind", "--yes"]);
    assert_eq!(rows(&other, kind).contains(MARKER), is_restored, "{kind:?}");
    other.run(&["restore", "--from", &before, "--rewind", "--yes"]);
    seen.extend((is_restored && rows(&other, kind).is_empty()).then_some("rewound"));
    seen.extend(is_undone.then_some("undone"));

    delete(&first.nodes[0], "--text - --now --yes", MARKER).unwrap();
    let status = wait_status(&first.nodes[0], |status| status.contains("  erased"));
    let stays = rows(&client, kind).contains(MARKER);
    assert_eq!(status.contains(kind.declared().one), stays, "{kind:?}: {status}");
    seen.push(if stays { "reported" } else { "erased" });
    seen.join(" ")
}

fn perform(node: &mut Node, step: &str) {
    let client = node.client();
    match step.split_once(' ') {
        Some((path, body)) if path.starts_with('/') => {
            assert!(matches!(client.post(path, &[], body.as_bytes()).unwrap().status, 200 | 204), "{step}");
        }
        Some(_) => _ = client.run(&step.replace("OWN_URL", &client.url("/live"))),
        None => plant(node, step, MARKER),
    }
}

/// Restarts a node with this row in place of its whole shard.
pub(crate) fn plant(node: &mut Node, key: &str, value: &str) {
    node.terminate();
    let (store, _) = Store::open(&node.plan.data.join("store"), Settings::default()).unwrap();
    let shard = format!("policies-{}", codec::digest(key.as_bytes())[0] % SHARDS);
    store.put_setting(&shard, &codec::encode(1, &vec![PolicyRow::new(key, value)])).unwrap();
    drop(store);
    node.restart();
}

/// Returns the keys and values of a kind.
fn rows(client: &Client, kind: Kind) -> String {
    let state = Snapshot::decode(&client.get(SNAPSHOT_PATH).unwrap().body).unwrap();
    let own = state.policies.with_prefix("").filter(|(key, _)| Kind::of(key) == kind);
    own.flat_map(|(key, value)| [key, " ", value, "\n"]).collect()
}

const MARKER: &str = "hunter2zq7xk";
const ASSIGNMENT: &str = "retention set short --keep 2d; retention assign short --tenant MARKER";
const DASHBOARD: &str = r#"/logmesh/v1/dashboard {"dashboard":{"name":"a","panels":[{"title":"MARKER","query":"{a=`b`}"}]}}; dashboard remove a"#;
const TABLE: &str = "/logmesh/v1/table?name=MARKER key; /logmesh/v1/table?name=a key; table remove a";
const VIEW: &str = r#"/logmesh/v1/view name=b&parameters=words%3DMARKER; /logmesh/v1/view name=a&parameters=a; /logmesh/v1/objects/batch {"remove":true,"objects":[{"key":{"kind":"view","tenant":"default","name":"a"}}]}"#;
const FIELD: &str = "field save b {app=`shop`} MARKER(?P<b>.); field save a {} (?P<a>.); field remove a";
const GROUP: &str = "alerts add b {app=`MARKER`} --above 0; alerts add a {app=`b`} --above 0; alerts remove quick a";
const OWNER: &str = r#"/logmesh/v1/objects/owners {"owner":"MARKER","objects":[{"kind":"rule","name":"a"}]}"#;
