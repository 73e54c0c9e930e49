//! Clients with a valid token that try to escape their limits or the audit trail, or to block other clients.

use std::io::{Read, Write};
use std::time::Duration;

use super::{TOKENS, command, create};
use crate::harness::{Client, LONG_TIMEOUT, Mesh, SHORT_TIMEOUT, Tail, Weight, eventually};

#[test]
fn reading_events_counts_for_the_tenants_of_the_token() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, TOKENS);
    let [web, shop] = ["web", "shop"].map(|tenant| reader(&mesh, &format!("--tenant {tenant}")));
    command(&mesh.nodes[0], "limits set tenant_tails_max 1 --tenant web");
    let open = |client| Tail::open(client, &[("query", "{a=`b`}"), ("tenant", "logmesh:events")], &[]);
    let _first = open(&web).unwrap();
    assert_eq!(open(&web).err().map(|refusal| refusal.0), Some(429));
    assert!(open(&shop).is_ok());
    command(&mesh.nodes[0], "limits set requests_per_second 1 --tenant web");
    let list = || web.post("/loki/api/v1/labels", &[("x-scope-orgid", "logmesh:events")], b"").unwrap().status;
    eventually(SHORT_TIMEOUT, "a refusal", || (list() == 429).then_some(()));
}

#[test]
fn a_selector_does_not_lift_the_limit_of_scanned_bytes() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, TOKENS);
    let client = reader(&mesh, "--selector {a=`b`}");
    for at in 0..2 {
        mesh.client(at).post(&format!("/logmesh/v1/lines?a=b&node={at}"), &[], &[b'x'; 60_000]).unwrap();
    }
    command(&mesh.nodes[0], "limits set scanned_bytes_max 100KiB");
    for path in ["/loki/api/v1/query_range", "/logmesh/v1/counts/levels", "/logmesh/v1/search"] {
        let answer = client.post(path, &[], b"query={a=`b`}|~`x.`").unwrap().text();
        assert!(answer.contains("scans too many bytes"), "{answer:.200}");
    }
}

#[test]
fn the_limit_of_scanned_bytes_reveals_no_hidden_word() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[TOKENS[0], ("LOGMESH_STORE_SEAL_AFTER_QUIET", "2s")]);
    let (admin, client) = (mesh.client(0), reader(&mesh, "--selector {a=`b`}"));
    command(&mesh.nodes[0], "limits set scanned_bytes_max 10KiB");
    admin.post("/logmesh/v1/lines?a=b", &[], &[b'x'; 60_000]).unwrap();
    admin.post("/logmesh/v1/lines?a=hidden", &[], b"zebra").unwrap();
    eventually(LONG_TIMEOUT, "the lines are sealed", || {
        (admin.json("/logmesh/v1/status")["store"]["sealed_raw_bytes"].as_u64() > Some(60_000)).then_some(())
    });
    let status = |word| {
        let query = format!("query={{a=`b`}}|=`{word}`");
        client.post("/loki/api/v1/query_range", &[], query.as_bytes()).unwrap().status
    };
    assert_eq!(status("zebra"), status("otter"));
}

#[test]
fn bodies_that_do_not_arrive_block_no_client() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[TOKENS[0], ("LOGMESH_HTTP_CONNECTIONS_MAX", "16")]);
    let token = create(&mesh.nodes[0], "--right read");
    let stall = |_| {
        let mut stream = mesh.client(0).connect();
        let headers = format!("Authorization: Bearer {token}\r\nContent-Length: 9\r\nExpect: 100-continue");
        write!(stream, "POST /loki/api/v1/labels HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        // The node answers `Expect` when it begins to read the body.
        stream.read_exact(&mut [0]).unwrap();
        stream
    };
    let _stalled: Vec<_> = (0..16).map(stall).collect();
    // The forms time out after 30 seconds.
    let client = Client::with_timeout(mesh.nodes[0].plan.http, Duration::from_secs(20));
    assert_eq!(client.get("/ready").unwrap().status, 200);
}

#[test]
fn padding_hides_no_query_from_the_audit_trail() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, TOKENS);
    let (client, padding) = (reader(&mesh, "--name anna"), " ".repeat(100_000));
    for (path, form, status) in [
        ("/loki/api/v1/query_range", "query={_a=`first`}", 200),
        ("/loki/api/v1/series", "match[]={_a=`b`}&match[]={_a=`second`}", 200),
        ("/logmesh/v1/compare", "query={_a=`b`}&baseline%5Fquery={_a=`third`}", 200),
        ("/logmesh/v1/experiment", "exposure={_a=`b`}&outcome={_a=`fourth`}&unit=u&variant=v", 200),
        ("/loki/api/v1/series", "match={_a=`b`}&match={_a=`b`}&match={_a=`b`}", 400),
    ] {
        assert_eq!(client.post(path, &[], form.replace('_', &padding).as_bytes()).unwrap().status, status, "{form}");
    }
    let trail = trail_until(&mesh, ": 400 POST");
    assert!(["`first`", "`second`", "`third`", "`fourth`"].iter().all(|end| trail.contains(end)));
}

#[test]
fn refused_requests_do_not_flood_the_audit_trail() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, TOKENS);
    let [loud, quiet] = ["loud", "quiet"].map(|name| reader(&mesh, &format!("--name {name}")));
    (0..100).for_each(|_| assert_eq!(loud.get("/config").unwrap().status, 403));
    // The error of a query that has run can contain data.
    loud.post("/loki/api/v1/query", &[], b"query=broken").unwrap();
    quiet.get("/config").unwrap();
    let trail = trail_until(&mesh, "quiet from");
    // A new period can begin during the flood.
    assert!((22..=44).contains(&trail.matches("loud from 127.0.0.1: 403").count()));
    assert!(trail.contains(r#""refusals":"32""#) && trail.contains("broken"));
}

fn reader(mesh: &Mesh, flags: &str) -> Client {
    mesh.client(0).with_token(&create(&mesh.nodes[0], &format!("--right read {flags}")))
}

/// Returns the audit trail once it contains `last`.
fn trail_until(mesh: &Mesh, last: &str) -> String {
    let form = b"limit=1000&query={service_name=`logmesh`}|user!=`admin.token`";
    eventually(SHORT_TIMEOUT, last, || {
        let reply = mesh.client(0).post("/loki/api/v1/query_range", &[("x-scope-orgid", "logmesh:audit")], form);
        Some(reply.ok()?.text()).filter(|trail| trail.contains(last))
    })
}
