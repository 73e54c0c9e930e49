//! The rights for saved baselines.

use super::{TOKENS, command, create};
use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, eventually};

#[test]
fn only_tokens_that_may_read_its_lines_see_a_baseline() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, TOKENS);
    let client =
        |flags: &str| mesh.client(0).with_token(&create(&mesh.nodes[0], &format!("--tenant shop --right {flags}")));
    let [owner, reader, blind, narrow] =
        ["push,read,alert", "read", "alert", "read,alert --selector {team=`a`}"].map(client);
    let lines: String = (0..20).map(|at| format!("age={at}\n")).collect();
    assert_eq!(owner.post("/logmesh/v1/lines?service_name=ranker", &[], lines.as_bytes()).unwrap().status, 204);
    let path = "/logmesh/v1/baseline?name=good&replace=true&query=%7Bservice_name%3D%22ranker%22%7D";
    assert_eq!(
        [&reader, &blind, &owner, &narrow].map(|it| it.post(path, &[], b"").unwrap().status),
        [403, 403, 200, 409]
    );
    let invalid = "/logmesh/v1/baseline?name=%2F&unknown=1&query=x";
    for (client, tenant, status) in [(&blind, "shop", 403), (&owner, "other", 403), (&owner, "shop", 400)] {
        assert_eq!(client.post(invalid, &[("x-scope-orgid", tenant)], b"").unwrap().status, status);
    }
    assert_eq!([&reader, &narrow].map(|it| it.json("/logmesh/v1/baselines").as_array().unwrap().len()), [1, 0]);
    let compare = |it: &Client| {
        it.get_with("/logmesh/v1/compare", &[("query", r#"{service_name="ranker"}"#), ("saved", "good")])
            .unwrap()
            .status
    };
    assert_eq!([&reader, &narrow].map(compare), [200, 400]);
    let audited = || {
        command(&mesh.nodes[0], r#"query --tenant logmesh:audit {service_name="logmesh"}|event="change"|status="200""#)
    };
    eventually(SHORT_TIMEOUT, "the audit trail has the change", || {
        audited().contains("/logmesh/v1/baseline").then_some(())
    });
}
