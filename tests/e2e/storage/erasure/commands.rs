//! `logmesh delete` erases what it shows, and names what it leaves.

use std::collections::BTreeSet;

use logmesh_store::damage::search;
use serde_json::json;

use super::{HOUR_NANOS, MARKER, is_erased, wait_status};
use crate::harness::{Mesh, Weight, count, find_all, now_nanos};

#[test]
fn the_default_hour_names_older_and_later_matches() {
    let _turn = Weight::Light.turn();
    let (mesh, now) = (Mesh::start(1, &[]), now_nanos());
    let (client, query) = (mesh.client(0), format!("{{app=`shop`}}|=`{MARKER}`"));
    client.push(
        &json!({ "app": "shop" }),
        [0, 2, 50].map(|hours| [(now - hours * HOUR_NANOS).to_string(), MARKER.into()]),
    );
    let older = "2 older entries match and stay";
    assert!(client.run(&format!("delete {query} --dry-run")).contains(older));
    let said = client.run_expecting(4, &format!("delete {query} --now --yes"));
    assert!(said.contains("1 entry from") && said.contains(older), "{said}");
    assert!(client.run_expecting(4, &format!("delete {query} --now --yes")).contains(older), "the hour is empty now");
    assert!(!client.run(&format!("delete {query} --since 3h --now --yes")).contains("older"));
    client.run(&format!("delete {query} --since 3600d --now --yes"));
    assert!(!client.run(&format!("delete {query} --now --yes")).contains("older"));
    client.push(&json!({ "app": "shop" }), [[(now_nanos() + HOUR_NANOS / 30).to_string(), MARKER.into()]]);
    assert!(client.run_expecting(4, &format!("delete {query} --since 1d --now --yes")).contains("ahead stay: 1"));
    assert!(client.run(&format!("delete {query} --dry-run")).contains("ahead stay: 1"));
}

#[test]
fn a_query_reaches_no_disk_unless_it_is_plain_and_the_status_says_so() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let client = mesh.client(0);
    client.push(
        &json!({ "app": "shop" }),
        [MARKER, "waited-for-a-day", "listed", "from 10.1.2.3"].map(|it| [now_nanos().to_string(), it.into()]),
    );
    client.run(&format!("delete {{app=`shop`}}|=`{MARKER}` --now --yes"));
    assert!(!client.run("delete --list").contains(MARKER));
    wait_status(&mesh.nodes[0], is_erased);
    assert_eq!(search(mesh.directory(), MARKER), BTreeSet::new());

    let id_of = |said: String| said.split("--undo ").nth(1).and_then(|rest| rest.split('`').next()).unwrap().to_owned();
    let id = id_of(client.run("delete {app=`shop`}|=`waited-for-a-day` --yes"));
    client.run(&format!("delete --erase {id} --yes"));
    wait_status(&mesh.nodes[0], |status| status.lines().filter(|row| is_erased(row)).count() == 2);
    assert_eq!(search(mesh.directory(), "waited-for-a-day"), BTreeSet::new());

    let id = id_of(client.run("delete {app=`shop`}|=`listed` --plain --yes"));
    assert!(client.run("delete --list").contains("listed"));
    client.run(&format!("delete --erase {id} --yes"));
    // This query cannot be secret.
    assert!(client.try_run("delete {app=`shop`}|=ip(`10.1.2.3`) --now --yes").unwrap_err().contains("--plain"));
    client.run("delete {app=`shop`}|=ip(`10.1.2.3`) --plain --now --yes");
    let status = wait_status(&mesh.nodes[0], |status| status.matches("erased, but its query stays").count() == 2);
    let shown = client.run("delete --list") + &status;
    assert!(!shown.contains("listed") && !shown.contains("10.1.2.3"), "{shown}");
    assert_eq!(count(&client, "{app=`shop`}"), 0);
}

#[test]
fn a_text_is_erased_in_any_case() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, spellings) =
        (mesh.client(0), ["Ann@example.org", "ann@example.org", "ANN@EXAMPLE.ORG", "ANN%40EXAMPLE.ORG"]);
    let lines = spellings.iter().chain(&["harmless"]).map(|line| [now_nanos().to_string(), format!("to={line}")]);
    client.push(&json!({ "app": "shop" }), Vec::from_iter(lines));
    let said = client.run("delete --text Ann@example.org --now --yes");
    wait_status(&mesh.nodes[0], is_erased);
    assert_eq!(Vec::from_iter(find_all(&client, "{app=`shop`}").lines.into_keys()), ["to=harmless"]);
    assert!(
        said.contains("3 entries") && spellings.iter().all(|text| search(mesh.directory(), text).is_empty()),
        "{said}"
    );
}

#[test]
fn a_text_is_erased_from_bytes_that_the_node_has_stored_in_base64() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    for (id, body) in [("1", &b"\xff\0\0user=ann password=hunter2 end"[..]), ("2", b"\xff\0\0harmless!")] {
        assert_eq!(client.post("/cloudevents", &[("ce-id", id), ("ce-type", "log")], body).unwrap().status, 200);
    }
    client.run("delete --text hunter2 --now --yes");
    wait_status(&mesh.nodes[0], is_erased);
    assert_eq!(Vec::from_iter(find_all(&client, "{service_name=~`.+`}").lines.into_keys()), ["/wAAaGFybWxlc3Mh"]);
    assert!(search(mesh.directory(), "aHVudGVyMiBl").is_empty());
}

#[test]
fn a_deletion_has_the_range_of_the_same_query() {
    let _turn = Weight::Light.turn();
    let (mesh, from) = (Mesh::start(1, &[]), now_nanos() - HOUR_NANOS);
    let (client, to) = (mesh.client(0), from + 1_000_000_000);
    let entries = [(from - 1, "before"), (from, "first"), (to - 1, "last"), (to, "after")];
    client.push(&json!({ "app": "shop" }), entries.map(|(at, line)| [at.to_string(), line.into()]));
    let selection = format!("{{app=`shop`}} --from {from} --to {to}");
    assert_eq!(client.output_of(&format!("query {selection} --output raw")).unwrap(), "last\nfirst\n");
    assert!(client.run(&format!("delete {selection} --now --yes")).contains("2 entries"));
    assert_eq!(Vec::from_iter(find_all(&client, "{app=`shop`}").lines.into_keys()), ["after", "before"]);
}

#[test]
fn the_preview_of_a_text_shows_it_in_labels_and_metadata() {
    let _turn = Weight::Light.turn();
    let (mesh, at) = (Mesh::start(1, &[]), now_nanos().to_string());
    let client = mesh.client(0);
    client.push(&json!({ "app": "shop", "account": MARKER }), json!([[at, "in a label"]]));
    let values =
        json!([[at, "in metadata", { "typed": MARKER }], [at, format!("in the line {MARKER}")], [at, "other"]]);
    client.push(&json!({ "app": "shop" }), values);
    let said = client.run(&format!("delete --text {MARKER} --dry-run"));
    let shown = Vec::from_iter(said.lines().filter(|line| line.contains(MARKER)));
    assert!(said.contains("3 entries") && shown.len() == 3 && !said.contains("logmesh_line"), "{said}");
    for end in ["} in a label", "} in metadata", &format!("}} in the line {MARKER}")] {
        assert!(shown.iter().any(|line| line.ends_with(end)), "{end}: {said}");
    }
}
