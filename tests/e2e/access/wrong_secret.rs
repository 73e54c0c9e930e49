//! A member that returns with a wrong secret accepts records, so the others must not call their answers complete.

use crate::harness::{
    LONG_TIMEOUT, Mesh, Protocol, Received, SHORT_TIMEOUT, Tail, Weight, eventually, find_all, records, run_logmesh,
    write_secret,
};

#[test]
fn answers_name_a_stopped_member_that_returns_with_a_wrong_secret_also_after_it_has_departed() {
    let _turn = Weight::Light.turn();
    let settings = [("LOGMESH_COPIES", "2"), ("LOGMESH_STANDIN_AFTER", "2s"), ("LOGMESH_DEPART_AFTER", "10s")];
    let mut mesh = Mesh::start(3, &settings);
    let (id, right) = (mesh.nodes[2].short_id(), mesh.nodes[2].plan.secret_file.clone());
    mesh.nodes[2].terminate();
    start_with_wrong_secret(&mut mesh, 2);
    mesh.nodes[2].wait_unready("mesh secret");
    Protocol::LokiJson.push_well(&mesh.client(2), "kept", &records(3));
    wait_named(&mesh, 0, &id);

    mesh.wait_member(1, "c", "departed");
    wait_named(&mesh, 1, &id);
    let (mut tail, mut received) = (Tail::open(&mesh.client(1), &[("query", KEPT)], &[]).unwrap(), Received::default());
    tail.read_until(&mut received, SHORT_TIMEOUT, "the warning", |received| received.frame["complete"] == false);

    mesh.nodes[2].terminate();
    mesh.nodes[2].plan.secret_file = right;
    mesh.nodes[2].restart();
    assert_eq!(wait_complete(&mesh, 0), 3);
}

#[test]
fn restarted_and_new_nodes_name_a_member_with_a_wrong_secret_until_it_is_forgotten() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let (id, short) = (mesh.nodes[1].id(), mesh.nodes[1].short_id());
    mesh.nodes[1].terminate();
    // Afterwards, only the store of the first node knows the address of the second, which never calls the third.
    mesh.nodes[0].terminate();
    mesh.nodes[0].start();
    let new = mesh.plan("new").start();
    mesh.nodes.push(new);
    [0, 2].into_iter().for_each(|at| mesh.nodes[at].wait_ready());
    wait_complete(&mesh, 2);
    let (mut tail, mut received) = (Tail::open(&mesh.client(2), &[("query", KEPT)], &[]).unwrap(), Received::default());

    start_with_wrong_secret(&mut mesh, 1);
    for at in [0, 2] {
        wait_named(&mesh, at, &short);
        let (status, shown, _) = run_logmesh(&["status", "--check", "--node", &mesh.client(at).url("")]);
        assert!(!status.success() && shown.matches("cannot be decrypted").count() == 1, "{shown}");
        // With one secret, two meshes would merge.
        assert!(shown.contains("If it belongs to another mesh"), "{shown}");
    }
    tail.read_until(&mut received, SHORT_TIMEOUT, "the warning", |received| received.frame["complete"] == false);

    mesh.nodes[2].terminate();
    mesh.nodes[2].restart();
    eventually(SHORT_TIMEOUT, "the restarted node names it", || {
        let found = find_all(&mesh.client(2), KEPT);
        assert!(!found.complete, "an answer just after a restart claims to be complete");
        found.warnings.iter().any(|warning| warning.contains("does not talk")).then_some(())
    });

    let reply = mesh.client(0).post(&format!("/logmesh/v1/forget?node={id}"), &[], b"").unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    wait_complete(&mesh, 0);
    wait_complete(&mesh, 2);
}

#[test]
fn gossip_of_another_mesh_is_shown_but_is_a_problem_only_if_it_comes_from_a_seed() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_COPIES", "2")]);
    let mut plan = mesh.plan("foreign");
    (plan.secret_file, plan.seeds) =
        (Some(write_secret(mesh.directory(), "other")), vec![mesh.nodes[0].plan.mesh.to_string()]);
    let foreign = plan.start();
    let (address, url) = (foreign.plan.mesh.to_string(), mesh.client(0).url(""));
    let wait_check = |passes: bool, beginning: &str| {
        eventually(SHORT_TIMEOUT, beginning, || {
            let (status, shown, _) = run_logmesh(&["status", "--check", "--node", &url]);
            (status.success() == passes && shown.contains(&format!("\n{beginning} gossip from {address} ")))
                .then_some(())
        });
    };
    wait_check(true, "outsiders");

    mesh.nodes[0].terminate();
    mesh.nodes[0].plan.seeds.push(address.clone());
    mesh.nodes[0].restart();
    wait_check(false, "-");
}

#[test]
fn a_departed_member_with_a_wrong_secret_and_a_new_address_is_no_outsider() {
    let _turn = Weight::Light.turn();
    let settings = [("LOGMESH_COPIES", "2"), ("LOGMESH_STANDIN_AFTER", "2s"), ("LOGMESH_DEPART_AFTER", "10s")];
    let mut mesh = Mesh::start(3, &settings);
    mesh.nodes[2].terminate();
    mesh.wait_member(0, "c", "departed");
    mesh.nodes[2].plan.mesh = mesh.plan("moved").mesh;
    start_with_wrong_secret(&mut mesh, 2);
    let source = format!("gossip from {} ", mesh.nodes[2].plan.mesh);
    let (status, shown, _) = eventually(SHORT_TIMEOUT, "the status names the source", || {
        Some(run_logmesh(&["status", "--check", "--node", &mesh.client(0).url("")])).filter(|it| it.1.contains(&source))
    });
    assert!(!status.success() && shown.contains(&format!("\n- {source}")), "{shown}");
}

fn start_with_wrong_secret(mesh: &mut Mesh, at: usize) {
    mesh.nodes[at].plan.secret_file = Some(write_secret(mesh.directory(), "wrong-secret"));
    mesh.nodes[at].start();
}

fn wait_named(mesh: &Mesh, at: usize, id: &str) {
    let expected = format!("({id}); `logmesh status` shows the reason");
    eventually(SHORT_TIMEOUT, "an answer names the node", || {
        let found = find_all(&mesh.client(at), KEPT);
        (!found.complete && found.warnings.iter().any(|warning| warning.contains(&expected))).then_some(())
    });
}

/// Returns the number of lines in the first complete answer.
fn wait_complete(mesh: &Mesh, at: usize) -> usize {
    let complete = || Some(find_all(&mesh.client(at), KEPT)).filter(|found| found.complete);
    eventually(LONG_TIMEOUT, "a complete answer", complete).lines.len()
}

const KEPT: &str = r#"{app="kept"}"#;
