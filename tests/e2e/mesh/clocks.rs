//! Nodes with wrong clocks delete nothing. If a record may have been rejected only because of the clock, the client is
//! told to send it again. `libfaketime` sets the clocks.

use crate::harness::{
    Client, Mesh, Node, Protocol, Record, SHORT_TIMEOUT, Weight, eventually, find_all, now_nanos, records,
};

#[test]
fn a_start_with_a_clock_a_month_ahead_deletes_nothing() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let pushed = records(3);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &pushed);
    restart_with_clock(&mut mesh.nodes[0], "+32d");
    wait_for_doubt(&mesh.client(0));
    restart_with_clock(&mut mesh.nodes[0], "+0");
    find_all(&mesh.client(0), KEPT).assert_has(lines(&pushed));
}

#[test]
fn records_that_a_wrong_clock_would_reject_get_a_503() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let good = records(1);
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &good);
    for (offset, days) in [("+32d", 32), ("-3000d", -3000)] {
        restart_with_clock(&mut mesh.nodes[0], offset);
        let shown = now_nanos().checked_add_signed(days * DAY_NANOS).unwrap();
        let timely = Record { at: shown, line: format!("timely by a clock at {offset}") };
        for protocol in [Protocol::LokiJson, Protocol::OtlpJson] {
            let both = [timely.clone(), Record { at: now_nanos(), line: "untimely".to_owned() }];
            let reply = protocol.push(&mesh.client(0), "kept", &both, "").unwrap();
            assert_eq!(reply.status, 503, "{offset} {protocol:?}: {}", reply.text());
            assert!(reply.header("retry-after").is_some(), "{}", reply.text());
            assert!(
                reply.text().contains("clock") && reply.text().contains("all others were kept"),
                "{}",
                reply.text()
            );
        }
    }
    // This record is too old whatever the correct time is, so the node rejects it with a 400, and shippers do not send
    // it again.
    let ancient = Record { at: 1, line: "ancient".to_owned() };
    restart_with_clock(&mut mesh.nodes[0], "+32d");
    assert_eq!(Protocol::LokiJson.push(&mesh.client(0), "kept", &[ancient], "").unwrap().status, 400);
    restart_with_clock(&mut mesh.nodes[0], "+0");
    find_all(&mesh.client(0), KEPT).assert_has(lines(&good));
}

#[test]
fn queries_are_audited_while_the_clock_is_in_doubt() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    restart_with_clock(&mut mesh.nodes[0], "+20m");
    let (client, path) = (mesh.client(0), "/loki/api/v1/query_range");
    wait_for_doubt(&client);
    client.post(path, &[], b"query={app=`in-doubt`}").unwrap();
    eventually(SHORT_TIMEOUT, "the query is audited", || {
        let trail = client.post(path, &[("x-scope-orgid", "logmesh:audit")], b"query={service_name=`logmesh`}").ok()?;
        trail.text().contains("in-doubt").then_some(())
    });
}

pub(crate) fn restart_with_clock(node: &mut Node, offset: &str) {
    node.terminate();
    let settings = faketime(offset);
    node.plan.settings.retain(|(name, _)| settings.iter().all(|(other, _)| name != other));
    node.plan.settings.extend(settings);
    node.restart();
}

/// Waits until the node has checked for expired segments and reports that its clock is in doubt.
fn wait_for_doubt(client: &Client) {
    eventually(SHORT_TIMEOUT, "the clock is in doubt", || {
        client.metric("logmesh_clock_in_doubt").filter(|value| *value == 1.0)
    });
}

/// Returns the variables that change the clock of a process by an offset.
pub(crate) fn faketime(offset: &str) -> [(String, String); 4] {
    let folders = std::fs::read_dir("/usr/lib").unwrap().map(|entry| entry.unwrap().path());
    let mut libraries = folders.map(|folder| folder.join("faketime/libfaketimeMT.so.1"));
    let library = libraries.find(|library| library.exists()).expect("faketime is installed: run deploy/setup.sh tests");
    let variables = [
        ("LD_PRELOAD", library.to_str().unwrap()),
        ("FAKETIME", offset),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        // Otherwise, timed waits return at once, and the threads of the allocator keep all cores busy.
        ("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
    ];
    variables.map(|(name, value)| (name.to_owned(), value.to_owned()))
}

fn lines(records: &[Record]) -> impl Iterator<Item = &str> {
    records.iter().map(|record| record.line.as_str())
}

const KEPT: &str = r#"{app="kept"}"#;
const DAY_NANOS: i64 = 86_400 * 1_000_000_000;
