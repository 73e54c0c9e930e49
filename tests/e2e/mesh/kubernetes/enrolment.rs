//! Forwarders that enrol with the token of their pod.

use std::fs;

use serde_json::{Value, json};

use crate::harness::{
    ApiServer, Condition, LONG_TIMEOUT, Mesh, NodePlan, Protocol, Weight, count, eventually, records, run_logmesh,
};
use crate::ingest::collect::host::{Host, wait_count};
use crate::ingest::forwarders::harness::{
    accepting, assert_arrive_once, collecting, start_forwarder, url_of, wait_problem,
};

#[test]
fn only_the_pods_of_one_account_enrol_and_only_under_the_names_of_their_hosts() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mesh = members(&api, 2, "false");
    let enrol = |token: &str| {
        let body = json!({ "host": "db", "nonce": "0123456789abcdef" }).to_string();
        mesh.client(0).with_token(token).post("/logmesh/v1/forward/enrol", &[], body.as_bytes()).unwrap()
    };
    for (pointer, value, cause) in [
        ("/authenticated", json!(false), "must be current"),
        ("/audiences", json!(["https://kubernetes.default.svc"]), "audience logmesh"),
        ("/user/username", json!("system:serviceaccount:shop:forwarder"), "kubernetes.forwarder_account"),
        ("/user/extra", json!({}), "names no host"),
    ] {
        let mut review = review("n1", "1");
        *review["status"].pointer_mut(pointer).unwrap() = value;
        api.put("tokenreviews", review);
        let reply = enrol("eyJ.n1.1");
        assert!(reply.status == 401 && reply.text().contains(cause), "{pointer}: {}", reply.text());
    }

    api.set_condition(Condition::Down);
    let mut forwarder = pod(&api, &mesh, "n1", "1").start();
    forwarder.wait_ready();
    let sent = records(5);
    Protocol::LokiJson.push_well(&forwarder.client(), "a", &sent);
    wait_problem(&forwarder, "cannot reach the API server");
    api.set_condition(Condition::Serving);
    assert_arrive_once(&mesh.client(1), r#"{host="n1"}"#, &sent);
    assert_eq!(enrol("eyJ.n1.1").json()["terms"]["host"], "n1");

    assert_eq!(mesh.client(0).post("/logmesh/v1/hosts/revoke?host=n1", &[], b"").unwrap().status, 200);
    assert_eq!(enrol("eyJ.n1.1").status, 401, "a new nonce must not undo the revocation");
}

#[test]
fn a_replaced_host_takes_over_and_only_a_deleted_one_is_forgotten() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mesh = members(&api, 2, "true");
    let [mut first, mut deleted, mut silent] =
        ["n1", "n2", "n3"].map(|host| start_forwarder(pod(&api, &mesh, host, "1")));
    wait_hosts(&mesh, "n1 live, n2 live, n3 live");
    [&mut first, &mut deleted, &mut silent].into_iter().for_each(|node| node.kill9());
    let second = start_forwarder(pod(&api, &mesh, "n1", "2"));
    api.set_condition(Condition::Refusing(404));
    api.delete("nodes", json!({ "metadata": { "name": "n2" } }));
    wait_hosts(&mesh, "n1 live, n2 silent, n3 silent");
    api.set_condition(Condition::Serving);
    wait_hosts(&mesh, "n1 live, n3 silent");

    // With tenants for namespaces, the key has all tenants, and readers of each one are warned.
    let body = json!({ "streams": [{ "stream": { "app": "a" }, "values": [[crate::harness::now_nanos().to_string(), "paid"]] }] });
    let headers = [("x-scope-orgid", "shop"), ("content-type", "application/json")];
    assert_eq!(second.client().post("/loki/api/v1/push", &headers, body.to_string().as_bytes()).unwrap().status, 204);
    let member = &mesh.nodes[1];
    let (url, token) = (member.client().url(""), member.plan.data.join("admin.token").display().to_string());
    let ask = || run_logmesh(&["query", r#"{app="a"}"#, "--tenant", "shop", "--node", &url, "--token-file", &token]);
    // Queries learn of a change a moment after the list of hosts shows it.
    eventually(LONG_TIMEOUT, "the line arrives, and only n3 is missed", || {
        let (_, lines, warnings) = ask();
        let is_warned = warnings.contains("the forwarder n3 has been silent") && !warnings.contains("n2");
        (lines.contains("paid") && is_warned).then_some(())
    });
}

#[test]
fn a_stopped_forwarder_is_missed_until_its_host_is_deleted() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mesh = members(&api, 1, "false");
    let [mut stopped, mut killed] = ["n1", "n2"].map(|host| start_forwarder(pod(&api, &mesh, host, "1")));
    killed.kill9();
    api.delete("nodes", json!({ "metadata": { "name": "n2" } }));
    assert!(stopped.terminate().success());
    wait_hosts(&mesh, "n1 silent, n2 silent");
    api.delete("nodes", json!({ "metadata": { "name": "n1" } }));
    wait_hosts(&mesh, "n2 silent");
}

/// Waits until all members list these forwarders with these states.
fn wait_hosts(mesh: &Mesh, expected: &str) {
    for member in &mesh.nodes {
        eventually(LONG_TIMEOUT, expected, || {
            let hosts = member.client().json("/logmesh/v1/hosts");
            let forwarders = hosts.as_array()?.iter().filter(|host| host["role"] == "forwarder");
            let shown = Vec::from_iter(forwarders.map(|host| format!("{} {}", host["name"], host["state"])));
            (shown.join(", ").replace('"', "") == expected).then_some(())
        });
    }
}

#[test]
fn a_pod_with_an_emptied_directory_repeats_no_line() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let (mesh, host) = (members(&api, 1, "true"), Host::new());
    for lines in [1, 2] {
        host.append("a.log", "no time\n");
        let mut forwarder = start_forwarder(collecting(pod(&api, &mesh, "n1", "1"), host.path("a.log").as_ref()));
        wait_count(&forwarder, r#"{job="files"}"#, 1);
        assert!(forwarder.terminate().success());
        assert_eq!(count(&mesh.client(0), r#"{job="files"}"#), lines);
        fs::remove_dir_all(&forwarder.plan.data).unwrap();
    }
}

/// Starts members that accept the account `logmesh/forwarder`. `forgets` also gives each namespace a tenant.
fn members(api: &ApiServer, count: usize, forgets: &str) -> Mesh {
    let settings = [
        ("LOGMESH_KUBERNETES_FORWARDER_ACCOUNT", "logmesh/forwarder"),
        ("LOGMESH_KUBERNETES_FORGET_HOSTS", forgets),
        ("LOGMESH_COLLECT_NAMESPACE_TENANTS", forgets),
    ];
    Mesh::start_changed(count, &settings, |_, plan| *plan = api.in_pod(accepting(plan.clone())))
}

/// Creates a Node object, and returns the plan of the forwarder on it.
fn pod(api: &ApiServer, mesh: &Mesh, host: &str, uid: &str) -> NodePlan {
    api.put("nodes", json!({ "metadata": { "name": host } }));
    api.put("tokenreviews", review(host, uid));
    let file = mesh.directory().join(format!("{host}-{uid}.token"));
    fs::write(&file, format!("eyJ.{host}.{uid}")).expect("the directory exists");
    let plan = NodePlan::new(mesh.directory(), &format!("pod-{host}-{uid}"));
    plan.set("LOGMESH_FORWARD_TO", &url_of(&mesh.nodes[0].plan))
        .set("LOGMESH_FORWARD_POD_TOKEN_FILE", &file.to_string_lossy())
}

fn review(host: &str, uid: &str) -> Value {
    let extra =
        json!({ "authentication.kubernetes.io/node-name": [host], "authentication.kubernetes.io/node-uid": [uid] });
    let user = json!({ "username": "system:serviceaccount:logmesh:forwarder", "extra": extra });
    let status = json!({ "authenticated": true, "audiences": ["logmesh"], "user": user });
    json!({ "metadata": { "name": format!("eyJ.{host}.{uid}") }, "status": status })
}
