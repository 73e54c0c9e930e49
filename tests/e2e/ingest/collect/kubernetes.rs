//! The watch for pods, against a real API server. There is no kubelet, so the test writes the logs of the pods.

use serde_json::json;

use super::host::{Host, wait_count};
use crate::harness::{Certificate, Client, LONG_TIMEOUT, Weight, eventually, free_address};

#[test]
#[ignore = "needs kube-apiserver and etcd, for example from conda-forge; run it with make soak-collect"]
fn one_watch_provides_the_labels_of_all_pods() {
    let _turn = Weight::Alone.turn();
    let Some(host) = Host::with_tools(&["kube-apiserver", "etcd"]) else { return };
    let (store, peers, address) = (free_address(), free_address(), free_address());
    let tls = Certificate::generate(host.path("tls").as_ref());
    host.append("tokens", "secret,node,1,system:masters\n");
    host.append("audit.yaml", "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata, users: [node]}]");
    host.run(&format!("cp {} ca.crt; echo expired > token", tls.cert));
    let _etcd = host.spawn(&format!(
        "etcd --listen-client-urls http://{store} --advertise-client-urls http://{store} --listen-peer-urls http://{peers} 2> etcd.log"
    ));
    let (cert, key, port) = (&tls.cert, &tls.key, address.port());
    let _server = host.spawn(&format!(
        "kube-apiserver --etcd-servers http://{store} --bind-address 127.0.0.1 --advertise-address 192.0.2.1 --secure-port {port} \
         --tls-cert-file {cert} --tls-private-key-file {key} --token-auth-file tokens --service-account-issuer test \
         --service-account-key-file {cert} --service-account-signing-key-file {key} --disable-admission-plugins ServiceAccount \
         --audit-policy-file audit.yaml --audit-log-path audit.log 2> server.log"
    ));
    let api = Client::new(address).with_tls(&tls).with_token("secret");
    let create = |at: u32| {
        let metadata =
            json!({ "name": format!("web-{at}"), "labels": { "app.kubernetes.io/name": "shop", "a.b/team": "red" } });
        let pod = json!({ "metadata": metadata, "spec": { "nodeName": "a", "containers": [{ "name": "web", "image": "web" }] } });
        let created = eventually(LONG_TIMEOUT, "a pod is created", || {
            let reply = api.post(
                "/api/v1/namespaces/default/pods",
                &[("content-type", "application/json")],
                pod.to_string().as_bytes(),
            );
            reply.ok().filter(|reply| reply.status == 201)
        });
        created.json()["metadata"]["uid"].as_str().expect("the server gives a uid").to_owned()
    };
    let write = |(at, uid): (usize, &String)| {
        host.append(
            &format!("var/log/pods/default_web-{at}_{uid}/web/0.log"),
            &format!("{} stdout F hello\n", jiff::Timestamp::now()),
        )
    };
    let mut uids = Vec::from_iter((0..10).map(create));
    write((0, &uids[0]));
    let plan =
        host.plan().set("KUBERNETES_SERVICE_HOST", "127.0.0.1").set("KUBERNETES_SERVICE_PORT", &port.to_string());
    let mut node = plan
        .set("LOGMESH_COLLECT_KUBERNETES_ACCOUNT", &host.path(""))
        .set("LOGMESH_COLLECT_POD_LABELS", "a.b/team")
        .start();
    node.wait_ready();

    let problem = || node.client().json("/logmesh/v1/status")["collect"]["sources"][0]["problem"].clone();
    wait_count(&node, r#"{pod="web-0", app=""}"#, 1);
    assert!(problem().to_string().contains("401"), "{}", problem());
    host.run("echo secret > token");
    eventually(LONG_TIMEOUT, "the new token is used", || problem().is_null().then_some(()));
    uids.extend((10..20).map(create));
    uids.iter().enumerate().for_each(write);
    wait_count(&node, r#"{namespace="default", app="shop", a_b_team="red"}"#, 20);
    host.run(r#"test "$(grep RequestReceived audit.log | grep -vc '"verb":"create"')" = 1"#);
}
