//! Metric queries that take their older parts from the caches of the nodes.

use serde_json::Value;

use super::{SECOND, push_by_age};
use crate::access::tokens::create;
use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos, run_logmesh};
use crate::storage::damage::wait_sealed;
use crate::storage::erasure::delete;

#[test]
fn a_refresh_reads_only_what_is_new_and_counts_each_entry_once() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[SEAL_SOON]);
    let (client, now) = (mesh.client(0), now_nanos());
    fill(&mesh, now);
    let (first, blocks) = ask(&client, now);
    assert_eq!((first.as_str(), blocks), ("ann 40, bob 40", 20));
    assert_eq!(ask(&client, now + SECOND), (first.clone(), 0));
    assert_eq!(ask(&client.uncached(), now + SECOND), (first, 20), "the header reaches both nodes");
    assert!(mesh.client(1).metric("logmesh_query_cache_reused_seconds_total") > Some(11.0 * 3_600.0));

    // A late record, and an old one again, on its own node and on the other.
    push_by_age(&mesh.client(1), "default", &[(&[("team", "b")], &[(11 * 3_600, "user=cy")])], now);
    (0..2).for_each(|at| {
        push_by_age(&mesh.client(at), "default", &[(&[("team", "a")], &[(9 * 3_600, "user=ann")])], now)
    });
    assert_eq!(ask(&client, now + 2 * SECOND).0, "ann 40, bob 40, cy 1");

    let (_, _, told) = run_logmesh(&["query", QUERY, "--instant", "--explain", "--node", &client.url("")]);
    assert!(told.contains("from the cache:"), "{told}");
}

#[test]
fn the_cache_follows_selectors_deletions_erasures_and_limits() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[SEAL_SOON, ("LOGMESH_HTTP_AUTH", "tokens")]);
    let (admin, node, now) = (mesh.client(0), &mesh.nodes[0], now_nanos());
    fill(&mesh, now);
    let restricted = admin.with_token(&create(node, "--right read --selector {team=`b`}"));
    let check = |all: &str, of_team: &str| {
        for _ in 0..2 {
            assert_eq!([ask(&admin, now).0, ask(&restricted, now).0], [all, of_team]);
        }
    };
    check("ann 40, bob 40", "bob 40");

    delete(node, "- --since 1d --yes", r#"{team=~".+"} |= "bob""#).unwrap();
    check("ann 40", "");
    let id = admin.json("/loki/api/v1/delete")[0]["request_id"].as_str().unwrap().to_owned();
    delete(node, &format!("--undo {id}"), "").unwrap();
    let is_back = || (ask(&admin.uncached(), now).0 == "ann 40, bob 40").then_some(());
    eventually(SHORT_TIMEOUT, "both nodes know of the cancellation", is_back);
    check("ann 40, bob 40", "bob 40");

    let sizes = || [0, 1].map(|at| mesh.client(at).metric("logmesh_query_cache_bytes").unwrap());
    assert!(sizes().iter().all(|bytes| *bytes > 0.0));
    delete(node, "- --since 1d --now --yes", r#"{team="b"}"#).unwrap();
    eventually(SHORT_TIMEOUT, "the caches are empty", || (sizes() == [0.0; 2]).then_some(()));
    check("ann 40", "");

    let (url, token) = (admin.url(""), format!("{}/admin.token", node.plan.data.display()));
    let limit = ["limits", "set", "scanned_bytes_max", "100B", "--yes"];
    let (status, _, told) = run_logmesh(&[&limit[..], &["--node", &url, "--token-file", &token]].concat());
    assert!(status.success(), "{told}");
    let reply = admin.get_with("/loki/api/v1/query", &[("query", QUERY), ("time", &now.to_string())]).unwrap();
    assert!(reply.status == 400 && reply.text().contains("scanned_bytes_max"), "{}", reply.text());
}

/// Gives each node a stream with a block of four lines for each of ten hours.
fn fill(mesh: &Mesh, now: u64) {
    for (at, (team, line)) in [("a", "user=ann"), ("b", "user=bob")].into_iter().enumerate() {
        let records = Vec::from_iter((1..=10).map(|hours| (hours * 3_600, line)));
        for copy in 0..4 {
            push_by_age(&mesh.client(at), "default", &[(&[("team", team)], &records)], now - copy);
        }
    }
    mesh.wait_converged(SHORT_TIMEOUT);
    (0..2).for_each(|at| wait_sealed(&mesh.client(at)));
}

/// Returns the result of [`QUERY`], and the number of blocks that the nodes have read for it.
fn ask(client: &Client, time: u64) -> (String, u64) {
    let reply = client.get_with("/loki/api/v1/query", &[("query", QUERY), ("time", &time.to_string())]).unwrap();
    assert!(reply.status == 200 && reply.is_complete(), "{}", reply.text());
    let (data, text) = (&reply.json()["data"], |value: &Value| value.as_str().unwrap().to_owned());
    let samples = data["result"].as_array().unwrap().iter();
    let samples = samples.map(|sample| format!("{} {}", text(&sample["metric"]["user"]), text(&sample["value"][1])));
    let scans = data["stats"]["explain"]["nodes"].as_array().unwrap().iter();
    (Vec::from_iter(samples).join(", "), scans.filter_map(|scan| scan["report"]["blocks_read"].as_u64()).sum())
}

const QUERY: &str = r#"sum by (user) (count_over_time({team=~".+"} |= "user" | logfmt [12h]))"#;
const SEAL_SOON: (&str, &str) = ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s");
