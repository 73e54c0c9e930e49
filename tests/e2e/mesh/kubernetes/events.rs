//! The events of the cluster are stored once, with the labels of their objects.

use serde_json::{Value, json};

use crate::harness::{
    ApiServer, Condition, LONG_TIMEOUT, Mesh, SHORT_TIMEOUT, Weight, count, eventually, find_all, run_logmesh,
};

#[test]
fn events_have_the_labels_of_their_objects_and_pass_the_rules() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mesh = start(&api, 1, &[("LOGMESH_COLLECT_POD_WORKLOADS", "true"), ("LOGMESH_COLLECT_LABELS", "cluster=eu")]);
    logmesh(&mesh, "rules add cards --redact --regex card-1 --selector {service_name=`bank`}");
    api.put("pods", pod());
    let template = json!({ "metadata": { "labels": { "pod-template-hash": "5d9f" } } });
    let metadata = json!({ "namespace": "shop", "name": "checkout-5d9f" });
    api.put("replicasets", json!({ "metadata": metadata, "spec": { "template": template } }));
    let mut waiting = event("shop", ("Pod", POD), "FailedScheduling");
    api.put("events", waiting.clone());
    api.put("events", event("shop", ("ReplicaSet", "checkout-5d9f"), "FailedCreate"));
    api.put("events", event("shop", ("Pod", "gone"), "Killing"));
    api.put("events", event("", ("Node", "n4"), "NodeNotReady"));
    wait(&mesh, 0, r#"{namespace="shop", service_name="checkout", workload_kind="Deployment", cluster="eu"}"#, 2);
    wait(&mesh, 0, r#"{pod="gone", unknown_labels=~"app.*"} |= "[redacted]""#, 1);
    wait(&mesh, 0, r#"{kind="Node", host="n4", namespace=""} | detected_level="warn""#, 1);
    for count in [2, 3] {
        waiting["count"] = count.into();
        api.put("events", waiting.clone());
    }
    api.delete("events", waiting);
    wait(&mesh, 0, ALL, 6);
    let found = logmesh(&mesh, &format!("query {POD}"));
    assert!(found.contains(&format!("Pod {POD}: FailedScheduling: no card-1 (3 times)")), "{found}");
}

#[test]
fn events_are_stored_once_across_a_takeover_an_outage_and_an_expired_version() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mut mesh = start(&api, 3, &[]);
    let put = |reason| api.put("events", event("shop", ("Pod", POD), reason));
    api.put("pods", pod());
    put("First");
    let has_stored = |at: &usize| source(&mesh, *at)["records"] == 1;
    let leader = eventually(SHORT_TIMEOUT, "a member stores the event", || (0..3).find(has_stored));
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    mesh.nodes[leader].kill9();
    api.delete("pods", pod());
    put("Second");
    wait(&mesh, others[0], ALL, 2);

    api.set_condition(Condition::Down);
    let is_named = |at| source(&mesh, at)["problem"].to_string().contains("cannot reach the API server");
    eventually(SHORT_TIMEOUT, "all members name the outage", || others.into_iter().all(is_named).then_some(()));
    put("Third");
    api.compact();
    api.set_condition(Condition::Serving);
    let is_well = |at| source(&mesh, at)["problem"].is_null();
    eventually(SHORT_TIMEOUT, "the problem ends", || others.into_iter().all(is_well).then_some(()));
    put("Fourth");
    wait(&mesh, others[1], r#"{kind="Pod"} |= "Fourth""#, 1);
    assert_eq!(Vec::from_iter(find_all(&mesh.client(others[0]), ALL).lines.into_values()), [1; 4]);
}

#[test]
fn answers_warn_of_events_that_have_expired_during_a_break() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mesh = start(&api, 1, &[]);
    let put = |reason| api.put("events", event("", ("Node", "n4"), reason));
    let doubts =
        || mesh.client(0).get_with("/loki/api/v1/query_range", &[("query", ALL)]).unwrap().json()["doubts"].take();
    put("First");
    wait(&mesh, 0, ALL, 1);
    api.set_condition(Condition::Down);
    let is_long = || source(&mesh, 0)["lag_seconds"].as_u64() > Some(9);
    eventually(LONG_TIMEOUT, "the break lasts", || is_long().then_some(()));
    assert!(doubts().is_null());
    put("Second");
    api.compact();
    api.set_condition(Condition::Serving);
    wait(&mesh, 0, ALL, 2);
    assert_eq!(doubts()[0]["reason"], "uncollected");
}

#[test]
fn a_restored_api_server_repeats_no_event_although_its_object_is_gone() {
    let (_turn, api, restored) = (Weight::Light.turn(), ApiServer::start(), ApiServer::start());
    let first = event("shop", ("Pod", POD), "First");
    (0..5).for_each(|_| api.put("pods", pod()));
    api.put("events", first.clone());
    let mut mesh = start(&api, 1, &[]);
    wait(&mesh, 0, ALL, 1);
    mesh.nodes[0].terminate();
    restored.put("events", first);
    restored.put("events", event("shop", ("Pod", POD), "Second"));
    mesh.nodes[0].plan = restored.in_pod(mesh.nodes[0].plan.clone());
    mesh.nodes[0].start();
    mesh.wait_met();
    wait(&mesh, 0, r#"{kind="Pod"} |= "Second""#, 1);
    assert_eq!(count(&mesh.client(0), ALL), 2);
}

#[test]
fn the_events_of_a_tenant_at_its_limit_wait_while_others_pass() {
    let (_turn, api) = (Weight::Light.turn(), ApiServer::start());
    let mesh = start(&api, 1, &[("LOGMESH_COLLECT_NAMESPACE_TENANTS", "true")]);
    let wait = |tenant: &str, wanted: usize| {
        let query = format!("query {{job=`kubernetes-events`}} --tenant {tenant}");
        eventually(SHORT_TIMEOUT, &query, || (logmesh(&mesh, &query).matches("card").count() == wanted).then_some(()));
    };
    logmesh(&mesh, "limits set active_streams_max 1 --tenant shop --yes");
    ["a", "b"].into_iter().for_each(|name| api.put("events", event("shop", ("Pod", name), "Failed")));
    let is_named = || source(&mesh, 0)["problem"].to_string().contains("tenant shop");
    eventually(SHORT_TIMEOUT, "the tenant is named", || is_named().then_some(()));
    for namespace in ["shop", "bank", ""] {
        api.put("events", event(namespace, ("Thing", "c"), "Failed"));
    }
    ["bank", "default"].into_iter().for_each(|tenant| wait(tenant, 1));
    logmesh(&mesh, "limits set active_streams_max none --tenant shop --yes");
    eventually(SHORT_TIMEOUT, "the problem ends", || source(&mesh, 0)["problem"].is_null().then_some(()));
    wait("shop", 3);
    for (tenant, reason) in [("shop", json!("uncollected")), ("bank", Value::Null)] {
        let answer = logmesh(&mesh, &format!("query {{job=`kubernetes-events`}} --tenant {tenant} --json"));
        assert_eq!(serde_json::from_str::<Value>(&answer).unwrap()["doubts"][0]["reason"], reason, "{answer}");
    }
}

fn start(api: &ApiServer, members: usize, settings: &[(&str, &str)]) -> Mesh {
    Mesh::start_changed(members, settings, |_, plan| {
        *plan = api.in_pod(plan.clone()).set("LOGMESH_KUBERNETES_EVENTS", "true")
    })
}

fn pod() -> Value {
    let (labels, owners) =
        (json!({ "pod-template-hash": "5d9f" }), json!([{ "kind": "ReplicaSet", "name": "checkout-5d9f" }]));
    json!({ "metadata": { "namespace": "shop", "name": POD, "labels": labels, "ownerReferences": owners } })
}

fn event(namespace: &str, (kind, name): (&str, &str), reason: &str) -> Value {
    let home = if namespace.is_empty() { "default" } else { namespace };
    json!({
        "metadata": { "namespace": home, "name": format!("{name}.{reason}") },
        "involvedObject": { "kind": kind, "namespace": namespace, "name": name },
        "type": "Warning",
        "reason": reason,
        "message": "no card-1",
        "lastTimestamp": format!("{:.0}", jiff::Timestamp::now() - jiff::SignedDuration::from_secs(1)),
    })
}

fn wait(mesh: &Mesh, at: usize, query: &str, wanted: u64) {
    eventually(SHORT_TIMEOUT, query, || (count(&mesh.client(at), query) == wanted).then_some(()));
}

fn source(mesh: &Mesh, at: usize) -> Value {
    mesh.client(at).json("/logmesh/v1/status")["collect"]["sources"][0].clone()
}

fn logmesh(mesh: &Mesh, command: &str) -> String {
    let url = mesh.client(0).url("");
    let (status, shown, errors) = run_logmesh(&Vec::from_iter(command.split(' ').chain(["--node", &url])));
    assert!(status.success(), "{command}: {shown}{errors}");
    shown
}

const ALL: &str = r#"{job="kubernetes-events"}"#;
const POD: &str = "checkout-5d9f-x2x7k";
