//! Splits a mesh of five hosts into groups of two and three. Both groups accept pushes and answer truthfully. Once
//! connected again, they exchange little more than the missing data.
//!
//! `LOGMESH_CUT_SECONDS=60` makes the test longer. Needs root, `ip` and `nft`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::harness::{
    Client, LONG_TIMEOUT, Mesh, Namespaces, Protocol, Record, SHORT_TIMEOUT, Weight, eventually, find_all, records,
    size_from_env, skip,
};

#[test]
fn both_sides_of_a_partition_work_and_converge_afterwards() {
    let _turn = Weight::Alone.turn();
    let namespaces = match Namespaces::make(5) {
        Ok(namespaces) => namespaces,
        Err(why) => return skip(&why),
    };
    let mesh = Mesh::start_in_namespaces(&namespaces, &[]);
    let before = records(1_000);
    push_in_shares(&mesh, 0..5, &before);
    mesh.wait_converged(LONG_TIMEOUT);

    namespaces.cut(2);
    let sides = cut_for(&mesh, Duration::from_secs(size_from_env("LOGMESH_CUT_SECONDS", 10)));
    for (side, written) in sides.iter().enumerate() {
        for at in SIDES[side].clone() {
            let found = find_all(&mesh.client(at), KEPT);
            found.assert_has(lines(written));
            assert!(!found.complete, "one side cannot know the records of the other");
        }
    }

    let (held_before, frames_before) = (bytes_held(&mesh), frames_in(&mesh));
    namespaces.heal();
    let healed = Instant::now();
    wait_live(&mesh, 0..5, 5);
    let met = healed.elapsed();
    mesh.wait_converged(LONG_TIMEOUT);
    println!("nodes see each other after {met:?}, all copies are equal after {:?}", healed.elapsed());
    let (missing, frames) = (missing_bytes(&held_before, &bytes_held(&mesh)), frames_in(&mesh) - frames_before);
    println!(
        "{missing} bytes of batches were missing; all nodes received {frames} bytes of frames, {:.2} per missing byte",
        frames as f64 / missing as f64
    );
    let all = [before, sides.concat()].concat();
    for at in 0..5 {
        assert_whole(&mesh.client(at), &all);
    }
}

/// Pushes to all nodes until `time` has passed, and waits until each side sees only its own nodes as live. Returns the
/// records of each side.
fn cut_for(mesh: &Mesh, time: Duration) -> Vec<Vec<Record>> {
    let mut sides = vec![Vec::new(); SIDES.len()];
    let begun = Instant::now();
    while begun.elapsed() < time {
        for (side, written) in sides.iter_mut().enumerate() {
            let some = records(100);
            push_in_shares(mesh, SIDES[side].clone(), &some);
            written.extend(some);
        }
    }
    for side in SIDES {
        wait_live(mesh, side.clone(), side.len());
    }
    sides
}

fn push_in_shares(mesh: &Mesh, nodes: std::ops::Range<usize>, records: &[Record]) {
    let share = records.len().div_ceil(nodes.len());
    for (at, some) in nodes.zip(records.chunks(share)) {
        Protocol::LokiProtobuf.push_well(&mesh.client(at), "kept", some);
    }
}

fn wait_live(mesh: &Mesh, nodes: std::ops::Range<usize>, live: usize) {
    for at in nodes {
        eventually(SHORT_TIMEOUT, &format!("{at} sees {live} live members"), || {
            let members = mesh.client(at).try_json("/logmesh/v1/members")?;
            let seen = members.as_array()?.iter().filter(|member| member["state"] == "live").count();
            (seen == live).then_some(())
        });
    }
}

fn assert_whole(client: &Client, all: &[Record]) {
    // A connection that the cut has broken is replaced only after its next ping.
    let found = eventually(SHORT_TIMEOUT, "an answer is complete", || {
        Some(find_all(client, KEPT)).filter(|found| found.complete)
    });
    found.assert_has(lines(all));
    found.assert_nothing_else(lines(all));
    let query = format!("sum(count_over_time({KEPT}[1d]))");
    let counted = eventually(SHORT_TIMEOUT, "a count is complete", || {
        let reply = client.get_with("/loki/api/v1/query", &[("query", &query)]).ok()?;
        print!("{}", reply.warnings());
        reply.is_complete().then(|| reply.json())
    });
    assert_eq!(counted["data"]["result"][0]["value"][1], all.len().to_string());
}

fn lines(records: &[Record]) -> impl Iterator<Item = &str> {
    records.iter().map(|record| record.line.as_str())
}

/// Returns the compressed size of each segment on each node.
fn bytes_held(mesh: &Mesh) -> Vec<BTreeMap<String, u64>> {
    let of = |at| {
        let segments = mesh.client(at).json("/logmesh/v1/segments");
        let segments = segments.as_array().expect("a list").iter();
        let held =
            |segment: &serde_json::Value| Some((segment["segment"].as_str()?.to_owned(), segment["bytes"].as_u64()?));
        segments.filter_map(held).collect()
    };
    (0..5).map(of).collect()
}

/// Returns the compressed size of all data that nodes have received between the two measurements.
fn missing_bytes(before: &[BTreeMap<String, u64>], after: &[BTreeMap<String, u64>]) -> u64 {
    let grown = |(before, after): (&BTreeMap<String, u64>, &BTreeMap<String, u64>)| -> u64 {
        after.iter().map(|(segment, bytes)| bytes.saturating_sub(before.get(segment).copied().unwrap_or(0))).sum()
    };
    before.iter().zip(after).map(grown).sum()
}

/// Returns the bytes that members received from each other, for batches, extents and messages.
fn frames_in(mesh: &Mesh) -> u64 {
    (0..5).map(|at| mesh.client(at).metric("logmesh_frames_bytes_in_total").expect("the metric exists") as u64).sum()
}

const KEPT: &str = r#"{app="kept"}"#;
const SIDES: [std::ops::Range<usize>; 2] = [0..2, 2..5];
