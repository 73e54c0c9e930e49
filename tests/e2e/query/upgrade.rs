//! Queries in a mesh with the previous release.

use serde_json::json;

use super::moved::{ask, push};
use crate::harness::{Mesh, Weight, count, now_nanos};
use crate::versions::upgrade::{PREVIOUS, release_binary};

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn both_releases_coordinate_each_kind_of_scan_and_moved_labels_get_a_warning() {
    let (old, _turn) = (release_binary(PREVIOUS), Weight::Light.turn());
    let mut mesh = Mesh::start_release(2, &old, &[]);
    mesh.nodes[0].terminate();
    mesh.nodes[0].plan.binary = None;
    mesh.nodes[0].restart();
    mesh.wait_met();
    let time = now_nanos() - 60_000_000_000;
    for at in 0..2 {
        let own =
            (1..=20).map(|took| json!([(time + took).to_string(), format!("level=warn took={}", took + 20 * at)]));
        let entries = Vec::from_iter(own.chain([json!([time.to_string(), "level=warn took=0"])]));
        mesh.client(at as usize).push(&json!({"app": "web"}), entries);
    }
    for client in [mesh.client(0), mesh.client(1), mesh.client(0).uncached(), mesh.client(1).uncached()] {
        assert_eq!(count(&client, "{app=`web`}"), 41);
        let median = "quantile_over_time(0.5, {app=`web`} | logfmt | unwrap took [1h]) by (app)";
        assert_eq!(ask(&client, "query", median)["result"][0]["value"][1], "20");
        assert_eq!(ask(&client, "label/app/values", "{app=~`.+`}"), json!(["web"]));
        assert_eq!(ask(&client, "index/volume", "{app=`web`}")["result"][0]["value"][1], "728");
        let patterns = client.get_with("/loki/api/v1/patterns", &[("query", "{app=`web`}")]).unwrap().json();
        assert_eq!(patterns["data"][0]["level"], "warn", "{patterns}");
    }
    let translated = mesh.client(0).json("/logmesh/v1/words?words=w*n");
    assert!(translated["notes"].to_string().contains("until the level of the mesh rises"), "{translated}");
    assert_eq!(count(&mesh.client(1), translated["query"].as_str().unwrap()), 41);
    let query = [("query", "{app=`web`} |* wildcard(`w*n`)")];
    let refusal = mesh.client(0).get_with("/loki/api/v1/query_range", &query).unwrap();
    assert!(refusal.status == 400 && refusal.text().contains("until the level"), "{}", refusal.text());
    push(&mesh.client(0), time);
    for (selector, is_complete) in [("{team=`a`}", false), ("{l0=`v`}", true), ("{app=`web`, team=``}", true)] {
        let reply = mesh.client(0).get_with("/loki/api/v1/query_range", &[("query", selector)]).unwrap();
        assert_eq!(reply.is_complete(), is_complete, "{selector}: {}", reply.text());
        assert_eq!(reply.text().contains("until the level of the mesh rises"), !is_complete, "{selector}");
    }
}
