//! Hosts that stay away depart. Answers are complete without them only if they stopped cleanly or were forgotten.

use crate::harness::{LONG_TIMEOUT, Mesh, Protocol, eventually, find_all, one_at_a_time, records, run_logmesh};

#[test]
fn stopped_hosts_depart_and_a_killed_one_is_named_until_it_is_forgotten() {
    let _turn = one_at_a_time();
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
    let reply = client.post(&format!("/logmesh/v1/forget?node={killed}"), &[], b"").expect("the node answers");
    assert_eq!(reply.status, 200, "{}", reply.text());
    wait_complete();
}

const KEPT: &str = r#"{app="kept"}"#;
