//! Hosts that stay away depart. Answers are complete without them only if they stopped cleanly or were forgotten.

use crate::harness::{LONG_TIMEOUT, Mesh, Node, Protocol, Weight, eventually, find_all, records, run_logmesh};

#[test]
fn stopped_hosts_depart_and_a_killed_one_is_named_until_it_is_forgotten() {
    let _turn = Weight::Light.turn();
    let settings = [("LOGMESH_COPIES", "2"), ("LOGMESH_STANDIN_AFTER", "2s"), ("LOGMESH_DEPART_AFTER", "10s")];
    let mut mesh = Mesh::start(5, &settings);
    let (client, pushed) = (mesh.client(0), records(20));
    let wait_members = |count: usize| {
        eventually(LONG_TIMEOUT, &format!("{count} members remain"), || {
            let members = client.try_json("/logmesh/v1/members")?;
            (members.as_array()?.iter().filter(|member| member["state"] != "departed").count() == count).then_some(())
        });
    };
    let wait_complete = || {
        let found = eventually(LONG_TIMEOUT, "a complete answer", || {
            Some(find_all(&client, KEPT)).filter(|found| found.complete)
        });
        found.assert_has(pushed.iter().map(|record| record.line.as_str()));
    };
    Protocol::LokiJson.push_well(&mesh.client(4), "kept", &pushed);
    mesh.nodes[4].terminate();
    mesh.nodes[3].terminate();
    wait_members(3);
    wait_complete();
    mesh.wait_converged(LONG_TIMEOUT);

    let killed = mesh.nodes[2].short_id();
    mesh.nodes[2].kill9();
    wait_members(2);
    let (found, url, advice) = (find_all(&client, KEPT), client.url(""), format!("logmesh forget {killed}"));
    assert!(!found.complete && found.warnings.iter().any(|warning| warning.contains(&advice)), "{:?}", found.warnings);
    let (status, shown, _) = run_logmesh(&["status", "--check", "--node", &url]);
    assert!(!status.success() && shown.contains("was given up") && shown.contains(&advice), "{shown}");
    // The stopped hosts count as given up, too, if they were still in reserve when the third was killed.
    let members = client.json("/logmesh/v1/members");
    for member in members.as_array().unwrap().iter().filter(|member| member["given_up"] == true) {
        let id = member["node"].as_str().unwrap();
        let reply = client.post(&format!("/logmesh/v1/forget?node={id}"), &[], b"").expect("the node answers");
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    wait_complete();
}

#[test]
fn a_host_of_weight_0_leaves_at_sigterm_and_returns_unless_it_cannot_hand_over() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_COPIES", "2")]);
    let plan = mesh.plan("brief").set("LOGMESH_COPIES", "2").set("LOGMESH_WEIGHT", "0");
    mesh.nodes.push(plan.start());
    mesh.wait_met();
    let (brief, pushed) = (mesh.nodes[2].id(), records(30));
    Protocol::LokiJson.push_well(&mesh.client(0), "kept", &pushed[..10]);
    Protocol::LokiJson.push_well(&mesh.client(2), "kept", &pushed[10..20]);
    mesh.wait_converged(LONG_TIMEOUT);
    let segments = mesh.client(2).json("/logmesh/v1/segments");
    assert!(segments.as_array().unwrap().iter().all(|segment| segment["origin"] == *brief), "{segments}");
    let assert_complete = |mesh: &Mesh, count: usize| {
        let complete = || Some(find_all(&mesh.client(0), KEPT)).filter(|found| found.complete);
        let found = eventually(LONG_TIMEOUT, "a complete answer", complete);
        found.assert_has(pushed[..count].iter().map(|record| record.line.as_str()));
    };

    assert!(mesh.nodes[2].terminate().success());
    assert!(mesh.nodes[2].log().contains("left the mesh"));
    mesh.wait_member(0, "brief", "departed");
    assert_complete(&mesh, 20);
    let url = mesh.client(0).url("");
    eventually(LONG_TIMEOUT, "no problems", || {
        run_logmesh(&["status", "--check", "--node", &url]).0.success().then_some(())
    });

    mesh.nodes[2].restart();
    mesh.wait_member(0, "brief", "live");
    Protocol::LokiJson.push_well(&mesh.client(2), "kept", &pushed[20..25]);
    mesh.wait_converged(LONG_TIMEOUT);
    (0..2).for_each(|at| mesh.nodes[at].kill9());
    Protocol::LokiJson.push_well(&mesh.client(2), "kept", &pushed[25..]);
    mesh.nodes[2].terminate();
    assert_eq!(mesh.nodes[2].log().matches("left the mesh").count(), 1);
    (0..2).for_each(|at| mesh.nodes[at].start());
    mesh.wait_met();
    mesh.wait_member(0, "brief", "away");
    assert!(!find_all(&mesh.client(0), KEPT).complete);
    mesh.nodes[2].restart();
    assert_complete(&mesh, 30);
}

#[test]
fn a_new_host_with_the_name_of_a_dead_one_names_it_and_forgets_it() {
    let _turn = Weight::Light.turn();
    let (mut mesh, pushed) = (Mesh::start(4, &[("LOGMESH_STANDIN_AFTER", "2s")]), records(10));
    Protocol::LokiJson.push_well(&mesh.client(1), "kept", &pushed);
    let dead = format!("node d ({})", mesh.nodes[3].short_id());
    mesh.nodes[3].kill9();
    let run = |node: &Node, words: &[&str]| run_logmesh(&[words, &["--node", &node.client().url("")]].concat());
    mesh.wait_member(1, "d", "away");
    let (status, _, said) = run(&mesh.nodes[1], &["leave", "--wait"]);
    assert!(status.success(), "{said}");

    // After these restarts, gossip no longer knows the dead node.
    mesh.nodes[1].terminate();
    [0, 2].into_iter().for_each(|at| mesh.nodes[at].kill9());
    std::fs::remove_dir_all(&mesh.nodes[3].plan.data).unwrap();
    [0, 2, 3].into_iter().for_each(|at| mesh.nodes[at].start());
    mesh.wait_met();
    mesh.wait_member(3, "b", "departed");
    mesh.wait_member(3, "d", "away");
    assert!(find_all(&mesh.client(3), KEPT).warnings.iter().any(|warning| warning.contains(&dead)));
    assert!(run(&mesh.nodes[3], &["query", KEPT]).2.contains(&dead));
    let (status, _, said) = run(&mesh.nodes[3], &["forget", "d"]);
    assert!(status.success(), "{said}");
    let complete = || Some(find_all(&mesh.client(3), KEPT)).filter(|found| found.complete);
    eventually(LONG_TIMEOUT, "a complete answer", complete)
        .assert_has(pushed.iter().map(|record| record.line.as_str()));
}

#[test]
fn a_mistyped_replacement_does_not_join_although_its_seed_answers_late() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    mesh.nodes[0].kill9();
    let mut plan = mesh.plan("new");
    plan.arguments.extend(["--replace", "mistyped"].map(str::to_owned));
    let mut new = plan.start();
    eventually(LONG_TIMEOUT, "the new node warns", || new.log().contains("no other node answers").then_some(()));
    mesh.nodes[0].restart();
    assert!(!new.wait_exit(LONG_TIMEOUT).success() && new.log().contains("mistyped"), "{}", new.log());
    assert_eq!(mesh.client(0).json("/logmesh/v1/members").as_array().map(Vec::len), Some(1));
}

#[test]
fn a_limit_that_a_node_removed_while_it_was_alone_stays_in_the_mesh_that_it_joins() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let mut plan = mesh.plan("new");
    let seeds = std::mem::take(&mut plan.seeds);
    let mut new = plan.start();
    new.wait_ready();
    let limits = |node: &Node, arguments: &[&str]| {
        let url = node.client().url("");
        let (status, shown, log) = run_logmesh(&[&["limits"], arguments, &["--node", &url]].concat());
        assert!(status.success(), "{log}");
        shown
    };
    limits(&mesh.nodes[0], &["set", "records_per_second", "4321"]);
    limits(&new, &["set", "records_per_second", "1234"]);
    limits(&new, &["unset", "records_per_second"]);
    new.terminate();
    new.plan.seeds = seeds;
    new.restart();
    eventually(LONG_TIMEOUT, "the limit arrives", || limits(&new, &["show"]).contains("4321").then_some(()));
    assert!(limits(&mesh.nodes[0], &["show"]).contains("4321"));
}

const KEPT: &str = r#"{app="kept"}"#;
