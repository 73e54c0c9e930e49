//! A mesh of 0.3.0 without a secret gives up the public one while it runs, and the status lists its tokens.

use serde_json::{Value, json};

use super::{PREVIOUS, PUSH_RECORDS, check_shared_features, release_binary, restart_as, roll};
use crate::access::private_secret::{KEPT, as_nobody, check_locked_out, plan, start, wait_waiting};
use crate::harness::{
    Mesh, NodePlan, Protocol, SHORT_TIMEOUT, Weight, eventually, find_all, free_address, is_root, records, skip,
};

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn pushes_and_answers_stay_correct_during_a_rolling_upgrade_without_a_secret() {
    let _turn = Weight::Alone.turn();
    let old = release_binary(PREVIOUS);
    let (mesh, records) = roll(start(3, Some(&old)), &old);
    check_shared_features(&mesh, records);
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn the_public_secret_counts_only_for_members_and_only_until_all_have_upgraded() {
    let (old, _turn) = (release_binary(PREVIOUS), Weight::Light.turn());
    if !is_root() {
        return skip("a second user needs root");
    }
    let mut mesh = start(2, Some(&old));
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(PUSH_RECORDS));
    let stranger = |mesh: &Mesh, name, binary| {
        let seeds = vec![mesh.nodes[0].plan.mesh.to_string()];
        as_nobody(mesh, NodePlan { seeds, binary, ..plan(mesh, name) })
    };
    restart_as(&mut mesh, 0, None);
    wait_waiting(&mesh.nodes[0], &json!(["b"]));
    assert!(mesh.client(0).run("status").contains("may be able to join through b"));
    check_locked_out(&mesh, stranger(&mesh, "older", Some(old.clone())));
    check_locked_out(&mesh, stranger(&mesh, "newer", None));

    let heir = NodePlan { mesh: mesh.nodes[1].plan.mesh, ..stranger(&mesh, "heir", Some(old.clone())) };
    mesh.nodes[1].kill9();
    check_locked_out(&mesh, heir);
    mesh.nodes[1].plan.mesh = free_address();
    mesh.nodes[1].restart();
    mesh.wait_met();

    restart_as(&mut mesh, 1, None);
    mesh.nodes.iter().for_each(|node| wait_waiting(node, &json!([])));
    restart_as(&mut mesh, 0, None);
    check_locked_out(&mesh, stranger(&mesh, "late", Some(old.clone())));
    mesh.nodes[1].terminate();
    mesh.nodes[1].plan.binary = Some(old);
    mesh.nodes[1].start();
    mesh.nodes[1].wait_unready("mesh secret");
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn a_stranger_that_joins_through_an_older_member_gets_no_stream_to_an_upgraded_one() {
    let (old, _turn) = (release_binary(PREVIOUS), Weight::Light.turn());
    let mut mesh = start(2, Some(&old));
    restart_as(&mut mesh, 0, None);
    let stranger = NodePlan { binary: Some(old), ..plan(&mesh, "stranger") }.start();
    mesh.wait_member(1, "stranger", "live");
    eventually(SHORT_TIMEOUT, "the stranger hears of the upgraded node", || {
        let members = stranger.client().try_json("/logmesh/v1/members")?;
        members.as_array()?.iter().any(|member| member["name"] == "a" && member["state"] == "live").then_some(())
    });
    mesh.nodes[1].kill9();
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &records(PUSH_RECORDS));
    assert!(find_all(&stranger.client(), KEPT).lines.is_empty());
    wait_waiting(&mesh.nodes[0], &json!(["b"]));
    mesh.wait_member(0, "b", "away");
    assert_eq!(mesh.client(0).post("/logmesh/v1/forget?node=b", &[], b"").unwrap().status / 100, 2);
    eventually(SHORT_TIMEOUT, "no member needs the public secret", || {
        (mesh.client(0).json("/logmesh/v1/status")["members_without_secret"] == json!([])).then_some(())
    });
    assert!(find_all(&stranger.client(), KEPT).lines.is_empty());
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn members_of_two_users_stay_together_until_they_get_one_secret() {
    let (old, _turn) = (release_binary(PREVIOUS), Weight::Light.turn());
    if !is_root() {
        return skip("a second user needs root");
    }
    let mut mesh = start(1, Some(&old));
    let b = plan(&mesh, "b");
    mesh.nodes.push(as_nobody(&mesh, NodePlan { binary: Some(old), ..b.clone() }).start());
    mesh.wait_met();
    restart_as(&mut mesh, 0, None);
    let upgraded = as_nobody(&mesh, b).binary;
    restart_as(&mut mesh, 1, upgraded.clone());
    wait_waiting(&mesh.nodes[0], &json!(["b"]));
    wait_waiting(&mesh.nodes[1], &json!(["a"]));
    std::os::unix::fs::chown(&mesh.secret_file, Some(65_534), None).unwrap();
    for (at, binary) in [(0, None), (1, upgraded)] {
        mesh.nodes[at].plan.secret_file = Some(mesh.secret_file.clone());
        restart_as(&mut mesh, at, binary);
    }
    mesh.nodes.iter().for_each(|node| wait_waiting(node, &json!([])));
}

#[test]
#[ignore = "builds a release; run by `make soak`"]
fn the_status_lists_the_tokens_from_before_the_last_upgrade() {
    let (old, _turn) = (release_binary(PREVIOUS), Weight::Light.turn());
    for mut mesh in [start(2, Some(&old)), Mesh::start_release(2, &old, &[])] {
        let create = |mesh: &Mesh, name: &str| {
            let path = format!("/logmesh/v1/tokens?right=admin&name={name}");
            mesh.client(1).post(&path, &[], b"").unwrap().json()["id"].as_str().unwrap().to_owned()
        };
        let listed = |mesh: &Mesh, at: usize| {
            let tokens = mesh.client(at).json("/logmesh/v1/status")["older_tokens"].as_array().unwrap().clone();
            Vec::from_iter(tokens.iter().map(|token| token["id"].clone()))
        };
        let mut older = vec![create(&mesh, "before")];
        restart_as(&mut mesh, 0, None);
        older.push(create(&mesh, "during"));
        restart_as(&mut mesh, 1, None);
        mesh.nodes.iter().for_each(|node| wait_waiting(node, &json!([])));
        create(&mesh, "after");
        restart_as(&mut mesh, 0, None);
        older.sort();
        (0..2).for_each(|at| assert_eq!(Value::from(listed(&mesh, at)), json!(older)));
        let status = mesh.client(0).run("status");
        assert!(status.contains("logmesh token revoke") && older.iter().all(|id| status.contains(id)), "{status}");
        assert!(!status.contains("no problems"), "{status}");
        mesh.client(0).run(&format!("token revoke {}", older[0]));
        assert_eq!(listed(&mesh, 0), [json!(older[1])]);
    }
}
