//! An hour with many streams gives the same answers before and after it is coalesced and indexed, and an erasure reaches its index.

use std::collections::BTreeSet;
use std::ops::Range;

use logmesh_store::damage::{Form, search};
use serde_json::{Value, json};

use super::{HOUR_NANOS, MARKER, delete, is_erased, wait_status};
use crate::harness::{LONG_TIMEOUT, Mesh, Node, Weight, eventually, now_nanos};
use crate::storage::damage::wait_sealed;

#[test]
fn an_index_changes_no_answer_and_loses_an_erased_label() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")]);
    let start = (now_nanos() / HOUR_NANOS - 2) * HOUR_NANOS;
    // One push is sent again to the same node, and one to another.
    for (at, minutes) in [(0, 0..4), (0, 4..8), (0, 7..8), (1, 8..12), (1, 12..13), (0, 12..13)] {
        push_minutes(&mesh.nodes[at], start, minutes);
        wait_sealed(&mesh.client(at));
    }
    (0..2).for_each(|at| wait_sealed(&mesh.client(at)));
    let before = answers(&mesh.nodes[0], start);
    assert_eq!(before[0][0]["values"][0][1], (13 * PODS).to_string());
    // A stop saves the summaries, and a start indexes at once.
    for node in &mut mesh.nodes {
        node.terminate();
        node.restart();
        let is_coalesced = || node.client().metric(UNCOALESCED) == Some(0.0);
        eventually(LONG_TIMEOUT, "the extents are coalesced", || is_coalesced().then_some(()));
        let is_indexed = || search(&node.plan.data, MARKER).iter().any(|(form, _)| *form == Form::WindowIndex);
        eventually(LONG_TIMEOUT, "the hour is indexed", || is_indexed().then_some(()));
    }
    // A new member gets the extents that the running nodes have just coalesced.
    mesh.nodes.push(mesh.plan("c").start());
    mesh.wait_met();
    mesh.wait_converged(LONG_TIMEOUT);
    mesh.nodes.iter().for_each(|node| assert_eq!(answers(node, start), before));

    delete(&mesh.nodes[0], "- --since 1d --now --secret --yes", &format!("{{team=`{MARKER}`}}")).unwrap();
    let hidden = answers(&mesh.nodes[0], start);
    assert_eq!(hidden[0][0]["values"][0][1], (13 * (PODS - 1)).to_string());
    assert!(!json!(hidden).to_string().contains(MARKER));
    wait_status(&mesh.nodes[0], is_erased);
    assert_eq!(search(mesh.directory(), MARKER), BTreeSet::new());
}

/// Pushes a line of each pod in each of these minutes.
fn push_minutes(node: &Node, start: u64, minutes: Range<u64>) {
    let stream = |pod: u64| {
        let values = minutes.clone().map(|minute| {
            let (time, level) = (start + (60 * minute + pod % 59 + 1) * 1_000_000_000, (pod + minute) as usize % 3);
            json!([
                time.to_string(),
                format!("level={} trace={}", ["info", "warn", "error"][level], trace(pod, minute))
            ])
        });
        let team = if pod == 0 { MARKER.to_owned() } else { (pod % 3).to_string() };
        json!({ "stream": { "app": "shop", "team": team, "pod": pod.to_string() }, "values": Vec::from_iter(values) })
    };
    node.client().push_streams(None, Vec::from_iter((0..PODS).map(stream)));
}

fn answers(node: &Node, start: u64) -> Vec<Value> {
    let by_id = format!("{{app=`shop`}} |= `{}`", trace(7, 5));
    let questions = [
        ("query_range", "sum(count_over_time({app=`shop`}[1h]))", "3600"),
        ("query_range", "sum by (team) (rate({app=`shop`}[2m]))", "60"),
        ("query_range", "sum by (detected_level) (count_over_time({team=~`1|2`}[30s]))", "30"),
        ("query_range", "count_over_time({pod=`7`} | detected_level=`error` [100s])", "100"),
        ("query_range", "sum by (team) (bytes_over_time({app=`shop`} | detected_level!=`warn` [2m]))", "60"),
        ("query_range", "sum(count_over_time({app=`shop`, pod!~`1.*`}[1m]))", "60"),
        ("query_range", "sum(count_over_time({app=`shop`} | pod < 70 [1m]))", "60"),
        ("query_range", "max by (team) (bytes_rate({app=`shop`}[1m]))", "60"),
        ("index/volume_range", "{team=~`1|2`}", "120"),
        ("query_range", "{pod=`7`}", "60"),
        ("query_range", &by_id, "60"),
        ("label/team/values", "", "60"),
        ("label/pod/values", "{team=`1`}", "60"),
        ("labels", "", "60"),
    ];
    let [start, end] = [start, start + HOUR_NANOS].map(|time| time.to_string());
    let ask = |(route, query, step)| {
        let parameters = [("query", query), ("step", step), ("start", &*start), ("end", &*end)];
        let reply = eventually(LONG_TIMEOUT, "the answer is complete", || {
            let reply = node.client().uncached().get_with(&format!("/loki/api/v1/{route}"), &parameters).unwrap();
            assert_eq!(reply.status, 200, "{}", reply.text());
            reply.is_complete().then_some(reply)
        });
        let data = reply.json()["data"].take();
        let found = data.get("result").unwrap_or(&data).clone();
        assert!(!found.as_array().unwrap().is_empty(), "{query}");
        found
    };
    questions.map(ask).into()
}

fn trace(pod: u64, minute: u64) -> String {
    blake3::hash(&(minute * PODS + pod).to_le_bytes()).to_hex()[..32].to_owned()
}

const PODS: u64 = 300;
const UNCOALESCED: &str = "logmesh_store_uncoalesced_segments";
