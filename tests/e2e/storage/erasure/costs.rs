//! Bounds what queries read because of deletions.

use std::fs;

use serde_json::json;

use super::{HOUR_NANOS, delete, is_erased, wait_status};
use crate::harness::{Mesh, Node, Weight, now_nanos};
use crate::storage::damage::wait_sealed;

#[test]
fn erased_segments_cost_no_read_and_a_pending_deletion_reads_what_its_index_allows() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s")]);
    let node = &mut mesh.nodes[0];
    (0..HOURS).for_each(|hour| push_hour(node, hour));
    wait_sealed(&node.client());
    // No index can be asked for a secret.
    delete(node, "- --since 1d --now --secret --yes", &format!("{ALL} |= `{}`", user(0))).unwrap();
    wait_status(node, is_erased);
    for (pending, filter) in (0..).zip([None, Some("|= "), Some("| logfmt | user=")]) {
        if let Some(filter) = filter {
            delete(node, "- --since 1d --plain --yes", &format!("{ALL} {filter}`{}`", user(pending))).unwrap();
        }
        node.terminate();
        node.restart();
        let before = bytes_read(node);
        let (lines, blocks) = count(node);
        let values = node.client().json("/loki/api/v1/label/hour/values?since=24h")["data"].clone();
        let bytes = bytes_read(node) - before;
        let bytes_max = (1 + pending) * BLOCK_BYTES + pending.min(1) * HOURS * INDEX_BYTES;
        assert!(bytes < bytes_max, "{bytes} bytes with {pending} pending deletions");
        assert_eq!((lines, blocks), (HOURS * LINES - 1 - pending, pending));
        assert_eq!((values.as_array().unwrap().len() as u64, count(node)), (HOURS, (lines, 0)));
    }
}

/// Pushes the lines of an hour. The first one has its user.
fn push_hour(node: &Node, hour: u64) {
    let start = (now_nanos() / HOUR_NANOS - 1 - hour) * HOUR_NANOS;
    let entry = |row: u64| {
        // An index admits a few ids that a block lacks, so the traces must not depend on the clock.
        let trace = blake3::hash(format!("{hour} {row}").as_bytes());
        let user = user(if row == 0 { hour } else { HOURS });
        json!([(start + row).to_string(), format!("user={user} trace={trace}")])
    };
    let (labels, values) = (json!({ "app": "shop", "hour": hour.to_string() }), Vec::from_iter((0..LINES).map(entry)));
    node.client().push(&labels, values);
}

fn user(number: u64) -> String {
    blake3::hash(&number.to_le_bytes()).to_hex()[..32].to_owned()
}

/// Returns the number of lines, and the blocks that the answer has read according to its explanation.
fn count(node: &Node) -> (u64, u64) {
    let query = format!("sum(count_over_time({ALL}[24h]))");
    let answer = node.client().uncached().get_with("/loki/api/v1/query", &[("query", &query)]).unwrap().json();
    let blocks = answer["data"]["stats"]["explain"]["nodes"][0]["report"]["blocks_read"].as_u64().unwrap();
    (answer["data"]["result"][0]["value"][1].as_str().unwrap().parse().unwrap(), blocks)
}

fn bytes_read(node: &Node) -> u64 {
    let counters = fs::read_to_string(format!("/proc/{}/io", node.pid())).unwrap();
    counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

const ALL: &str = "{app=`shop`}";
const HOURS: u64 = 12;
const LINES: u64 = 5_000;
/// The size of the traces of an hour.
const BLOCK_BYTES: u64 = 32 * LINES;
/// The reads for the index of an hour: five pieces.
const INDEX_BYTES: u64 = 5 * (24 << 10);
