//! The events of the mesh, which clients can read but not change.

use std::net::UdpSocket;

use crate::harness::{Mesh, Weight, wait_event};

#[test]
fn the_mesh_records_what_happens_to_its_members() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(3, &[]);
    let client = mesh.client(0);
    assert!(mesh.nodes[0].log().contains(&format!("open {}", client.url("/"))));
    wait_event(&client, "joined", "c joined the mesh");
    wait_event(&client, "joined", "b joined the mesh");
    for path in ["/loki/api/v1/push", "/otlp/v1/logs", "/logmesh/v1/lines?a=b", "/loki/api/v1/delete"] {
        let headers = [("x-scope-orgid", "logmesh:events"), ("content-type", "application/json")];
        let reply = client.post(path, &headers, b"").unwrap();
        assert!(reply.status == 403 && reply.text().contains("reserved"), "{path}: {}", reply.text());
    }
    let stranger = UdpSocket::bind("127.0.0.1:0").unwrap();
    (0..100).for_each(|first| _ = stranger.send_to(&[first; 200], mesh.nodes[0].plan.mesh).unwrap());

    mesh.nodes[2].terminate();
    assert!(mesh.nodes[2].log().contains("answers stay complete"));
    wait_event(&client, "stopped", "c shut down cleanly");
    mesh.nodes[2].restart();
    wait_event(&client, "started", "c started");
    wait_event(&client, "back", "c is back");
    assert_eq!(mesh.client(1).post("/logmesh/v1/leave", &[], b"").unwrap().status, 200);
    wait_event(&client, "left", "b handed over all its data");

    assert_eq!(wait_event(&client, "joined", "b joined"), 1, "the events of a node outlive it");
    assert_eq!(wait_event(&client, "stopped", "c"), 1, "only one node records a change");
    assert_eq!(wait_event(&client, "refused", &stranger.local_addr().unwrap().to_string()), 1);
}
