//! Members with imitated forwarders, which speak the real protocol and can say anything.

mod answers;
mod attacks;
mod bench;
mod costs;

use bytes::Bytes;
use logmesh_api::forwarding::{self, Answer, BATCHES_PATH, ENROL_PATH, REPORT_PATH, Report};
use logmesh_api::hosts::KEYS_PATH;
use logmesh_base::segment::SegmentId;
use logmesh_base::time::Timestamp;
use logmesh_ingest::Limits;
use logmesh_ingest::records::Records;
use serde_json::{Value, json};

use crate::harness::{Client, Mesh, Reply, SHORT_TIMEOUT, eventually, now_nanos};

/// Starts members that take a forwarder for silent after 8 seconds.
fn members(count: usize, settings: &[(&str, &str)]) -> Mesh {
    Mesh::start(
        count,
        &[&[("LOGMESH_HTTP_AUTH", "tokens"), ("LOGMESH_FORWARD_REPORT_INTERVAL", "1s")], settings].concat(),
    )
}

/// Creates an enrolment key, and returns it without certificates.
fn create_key(admin: &Client, terms: &Value) -> String {
    let reply = admin.post(KEYS_PATH, &[], terms.to_string().as_bytes()).unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.json()["key"].as_str().unwrap().split('.').next().unwrap().to_owned()
}

fn try_enrol(member: &Client, key: &str, host: &str, nonce: &str) -> Reply {
    let body = json!({ "host": host, "nonce": format!("{nonce:>16}") }).to_string();
    member.with_token(key).post(ENROL_PATH, &[], body.as_bytes()).unwrap()
}

/// An enrolled forwarder.
struct Imitation {
    member: Client,
    credential: String,
    id: String,
    host: String,
}

impl Imitation {
    fn enrol(member: &Client, key: &str, host: &str) -> Self {
        let Answer { credential, terms, .. } =
            accepted(&try_enrol(member, key, host, &rand::random::<u64>().to_string()));
        let (credential, terms) = (credential.unwrap(), terms.unwrap());
        Self { member: member.with_token(&credential), credential, id: terms.id, host: terms.host }
    }

    fn try_report(&self, report: &Report) -> Reply {
        self.member.post(REPORT_PATH, &[], &forwarding::encode(report, [])).unwrap()
    }

    fn report(&self, report: &Report) -> Answer {
        accepted(&self.try_report(report))
    }

    fn send(&self, batches: &[Bytes]) -> Reply {
        self.member
            .post(BATCHES_PATH, &[], &forwarding::encode(&caught_up(), batches.iter().map(|it| &it[..])))
            .unwrap()
    }
}

fn accepted(reply: &Reply) -> Answer {
    assert_eq!(reply.status, 200, "{}", reply.text());
    serde_json::from_slice(&reply.body).unwrap()
}

fn now() -> Timestamp {
    Timestamp::from_nanos(now_nanos() as i64)
}

fn caught_up() -> Report {
    Report { version: "1.2.3".to_owned(), clock: now(), caught_up: Some(now()), ..Report::default() }
}

/// Returns an uncompressed batch. Its lines have consecutive timestamps from `start`.
fn plain_batch(tenant: &str, labels: &[(&str, &str)], start: Timestamp, lines: &[impl AsRef<str>]) -> Vec<u8> {
    let limits = Limits::default();
    let mut records = Records::new(&limits, now());
    let stream = records.stream(labels);
    for (at, line) in (start.as_nanos()..).zip(lines) {
        records.push::<&str, &str>(stream, Timestamp::from_nanos(at), &[], line.as_ref()).unwrap();
    }
    let chunks = Vec::from_iter(records.finish().groups.into_iter().flat_map(|group| group.chunks));
    logmesh_base::batch::encode(&SegmentId::from_bytes(&[0; SegmentId::BYTES]), 0, tenant, &chunks)
}

fn batch(tenant: &str, labels: &[(&str, &str)], lines: &[impl AsRef<str>]) -> Bytes {
    logmesh_store::pack(&plain_batch(tenant, labels, now(), lines))
}

/// Returns the row of a host in the list of hosts, or null.
fn listed(client: &Client, name: &str) -> Value {
    let hosts = client.json(logmesh_api::hosts::PATH);
    hosts.as_array().unwrap().iter().find(|host| host["name"] == name).cloned().unwrap_or_default()
}

fn delete(admin: &Client, path: &str) -> u16 {
    let request = admin.agent().delete(admin.url(path)).header("authorization", admin.authorization().unwrap());
    request.call().unwrap().status().as_u16()
}
