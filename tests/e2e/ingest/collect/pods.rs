//! The labels, annotations and tenants of pods, against a mock of the API server.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::host::{Host, sources, wait_count};
use crate::harness::{
    ApiServer, Condition, LONG_TIMEOUT, Node, SHORT_TIMEOUT, Weight, count, eventually, find_all, run_logmesh,
};

#[test]
fn the_lines_of_an_unknown_pod_are_redacted_kept_and_counted() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let api = ApiServer::start();
    let mut node = api.in_pod(host.plan()).start();
    let add = |name, app| {
        api.put("pods", json!({ "metadata": { "namespace": "default", "name": name, "labels": { "app": app } } }));
    };
    node.wait_ready();
    let url = node.client().url("");
    for rule in [
        "rules add cards --redact --regex card-[0-9]+ --selector {app=`bank`}",
        "rules add names --redact --regex ann --selector {app=`bank`,namespace=`other`}",
        "rules add noise --drop --selector {app!=`bank`,pod=`late`}",
    ] {
        let (status, _, errors) = run_logmesh(&[rule.split(' ').collect(), vec!["--node", &url]].concat());
        assert!(status.success(), "{rule}: {errors}");
    }
    let write = |pod: &str| {
        let line = format!("{} stdout F ann card-1\n", jiff::Timestamp::now());
        host.append(&format!("var/log/pods/default_{pod}_1/web/0.log"), &line);
    };
    add("early", "shop");
    ["early", "late"].into_iter().for_each(write);
    wait_count(&node, r#"{pod="early", app="shop", unknown_labels=""} |= "ann card-1""#, 1);
    wait_count(&node, r#"{pod="late", unknown_labels="app"} |= "ann [redacted]""#, 1);
    eventually(LONG_TIMEOUT, "the line is counted", || (sources(&node, "unlabelled") == 1).then_some(()));
    let (_, shown, _) = run_logmesh(&["status", "--node", &url]);
    assert!(shown.contains("1 with unknown_labels"), "{shown}");

    add("late", "bank");
    eventually(LONG_TIMEOUT, "later lines have the label", || {
        write("late");
        (count(&node.client(), r#"{pod="late", app="bank", unknown_labels=""}"#) > 0).then_some(())
    });
    assert_eq!(count(&node.client(), r#"{pod="late"} |= "card-1""#), 0);
}

#[test]
fn owners_and_annotations_shape_the_logs_of_a_pod() {
    let (_turn, host, api) = (Weight::Light.turn(), Host::new(), ApiServer::start());
    let mut checkout = pod("checkout-5d9f-x", "1", json!({ "logmesh.io/exclude.noisy": "True" }));
    checkout["metadata"]["labels"] = json!({ "pod-template-hash": "5d9f" });
    checkout["metadata"]["ownerReferences"] = json!([{ "kind": "ReplicaSet", "name": "checkout-5d9f" }]);
    api.put("pods", checkout);
    api.put("pods", pod("db-0", "2", json!({ "logmesh.io/multiline": r"^\d", "logmesh.io/service.main": "orders" })));
    api.put("pods", pod("odd", "3", json!({ "logmesh.io/multiline": "(", "logmesh.io/exclude": "maybe" })));
    api.put("pods", pod("etcd-a", "mirror", json!({ "kubernetes.io/config.mirror": "4" })));
    let logs = ["checkout-5d9f-x_1/main", "checkout-5d9f-x_1/proxy", "checkout-5d9f-x_1/noisy", "db-0_2/main"];
    for log in logs.into_iter().chain(["odd_3/main", "etcd-a_4/main"]) {
        write(&host, &format!("default_{log}"), &["1 first", "more"]);
    }
    let mut node = api.in_pod(host.plan()).set("LOGMESH_COLLECT_POD_WORKLOADS", "true").start();
    node.wait_ready();
    wait_count(&node, r#"{service_name="checkout", workload="checkout", workload_kind="Deployment"}"#, 4);
    wait_count(&node, r#"{service_name="orders"} |= "first\nmore""#, 1);
    wait_count(&node, r#"{service_name=~"odd|etcd-a", workload_kind="Pod"}"#, 4);
    let shown = logmesh(&node, "status");
    assert_eq!(problems(&node), "");
    assert!(shown.contains("`logmesh.io/exclude` in that pod") && shown.contains("default_odd_3"), "{shown}");

    // A successor has its own annotations, a running pod can change them, and rules allow for a pod that is gone.
    logmesh(&node, "rules add cards --redact --regex card-1 --selector {service_name=`bank`}");
    api.put("pods", pod("db-0", "5", json!({ "logmesh.io/exclude": "yes" })));
    api.put("pods", pod("odd", "3", json!({ "logmesh.io/service": "even" })));
    for log in ["default_db-0_5/main", "default_db-0_2/main", "default_db-0_0/main"] {
        write(&host, log, &["2 card-1"]);
    }
    wait_count(&node, r#"{pod="db-0", unknown_labels="app,workload,workload_kind"} |= "[redacted]""#, 1);
    write(&host, "default_odd_3/main", &["renamed"]);
    wait_count(&node, r#"{service_name="even"}"#, 1);
    assert_eq!((count(&node.client(), r#"{pod="db-0"}"#), count(&node.client(), r#"{container="noisy"}"#)), (3, 0));
}

#[test]
fn an_outage_is_named_keeps_labels_and_lets_no_excluded_line_through() {
    let (_turn, host, api) = (Weight::Light.turn(), Host::new(), ApiServer::start());
    api.put("pods", pod("web", "1", json!({ "logmesh.io/service": "shop" })));
    write(&host, "default_web_1/main", &["before"]);
    let mut node = api.in_pod(host.plan()).start();
    node.wait_ready();
    wait_count(&node, r#"{service_name="shop"}"#, 1);
    for (condition, words) in [
        (Condition::Refusing(401), "does not accept the token"),
        (Condition::Refusing(403), "RBAC"),
        (Condition::Refusing(503), "answered with 503"),
        (Condition::Down, "cannot reach the API server"),
    ] {
        api.set_condition(condition);
        let problem = eventually(SHORT_TIMEOUT, words, || Some(problems(&node)).filter(|it| it.contains(words)));
        assert_eq!(problem.contains("RBAC"), words == "RBAC", "{problem}");
        if words == "RBAC" {
            api.put("pods", pod("secret", "2", json!({ "logmesh.io/exclude": "true" })));
            write(&host, "default_secret_2/main", &["hidden"]);
        }
    }
    write(&host, "default_web_1/proxy", &["during"]);
    wait_count(&node, r#"{service_name="shop"}"#, 2);
    let returned = Instant::now();
    api.set_condition(Condition::Serving);
    eventually(SHORT_TIMEOUT, "the watch works", || problems(&node).is_empty().then_some(()));
    assert!(returned.elapsed() < Duration::from_secs(10));
    eventually(SHORT_TIMEOUT, "the line is dropped", || (sources(&node, "dropped") == 1).then_some(()));
}

#[test]
fn the_logs_of_new_pods_wait_for_the_end_of_a_long_outage() {
    let (_turn, host, api) = (Weight::Light.turn(), Host::new(), ApiServer::start());
    api.put("pods", pod("web", "1", json!({})));
    write(&host, "default_web_1/main", &["before"]);
    let mut node = api.in_pod(host.plan()).start();
    node.wait_ready();
    wait_count(&node, r#"{pod="web"}"#, 1);
    node.kill9();
    api.set_condition(Condition::Down);
    api.put("pods", pod("secret", "2", json!({ "logmesh.io/exclude": "true" })));
    api.put("pods", pod("new", "3", json!({ "logmesh.io/service": "shop" })));
    for name in ["web_1/proxy", "secret_2/main", "new_3/main", "gone_4/main"] {
        write(&host, &format!("default_{name}"), &["during"]);
    }
    node.restart();
    // A pod that the last run has known waits only for its labels.
    wait_count(&node, r#"{pod="web"}"#, 2);
    let lag = || sources(&node, "lag_seconds");
    assert_eq!(count(&node.client(), r#"{pod=~"secret|new|gone"}"#), 0);
    assert!(lag() >= 30 && problems(&node).contains("their logs wait"));
    host.run("rm -r var/log/pods/default_new_3");
    api.set_condition(Condition::Serving);
    wait_count(&node, r#"{service_name="shop"} |= "during""#, 1);
    wait_count(&node, r#"{pod="gone"} | collect_gap="unknown_pod""#, 1);
    assert_eq!(count(&node.client(), r#"{pod=~"secret|gone"}"#), 1);
    eventually(SHORT_TIMEOUT, "nothing waits", || (lag() == 0).then_some(()));
}

#[test]
fn a_pod_that_is_deleted_during_a_restart_stays_excluded() {
    let (_turn, host, api) = (Weight::Light.turn(), Host::new(), ApiServer::start());
    let secret = pod("secret", "1", json!({ "logmesh.io/exclude": "true" }));
    api.put("pods", secret.clone());
    write(&host, "default_secret_1/main", &["hidden"]);
    let mut node = api.in_pod(host.plan()).start();
    node.wait_ready();
    eventually(SHORT_TIMEOUT, "the line is dropped", || (sources(&node, "dropped") == 1).then_some(()));
    node.kill9();
    api.delete("pods", secret);
    write(&host, "default_secret_1/main", &["hidden", "too"]);
    node.start();
    node.wait_ready();
    eventually(SHORT_TIMEOUT, "both are dropped", || (sources(&node, "dropped") == 2).then_some(()));
}

#[test]
fn a_tenant_at_its_limit_delays_only_its_namespace_and_loses_nothing_in_a_kill() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let mut node = host.plan().set("LOGMESH_COLLECT_NAMESPACE_TENANTS", "true").start();
    node.wait_ready();
    logmesh(&node, "rules add cards --redact --regex card --tenant bank");
    let round = |number: u32| {
        for log in ["shop_web_1/a", "shop_web_1/b", "bank_web_2/a"] {
            write(&host, log, &[&format!("card {number} of {log}")]);
        }
        ["a", "b"].iter().for_each(|name| host.append(&format!("var/log/{name}.log"), &format!("{name} {number}\n")));
    };
    let wait = |node: &Node, tenant: &str, word: &str, wanted: usize| {
        let query = format!("query {{host=`a`}} --tenant {tenant}");
        eventually(SHORT_TIMEOUT, &query, || (logmesh(node, &query).matches(word).count() == wanted).then_some(()));
    };
    let limit = |node: &Node, value: &str| {
        for tenant in ["shop", "default"] {
            logmesh(node, &format!("limits set active_streams_max {value} --tenant {tenant} --yes"));
        }
    };
    limit(&node, "1");
    for number in 1..=4 {
        round(number);
        wait(&node, "bank", "[redacted]", number as usize);
        if number == 2 {
            eventually(SHORT_TIMEOUT, "a tenant is named", || problems(&node).contains("in the tenant").then_some(()));
            node.kill9();
            node.start();
            node.wait_ready();
        }
    }
    limit(&node, "none");
    wait(&node, "shop", "card", 8);
    wait_count(&node, r#"{job="varlogs"}"#, 8);
    let found = find_all(&node.client(), r#"{host="a"} | collect_gap="""#);
    assert!(found.lines.len() == 8 && found.lines.values().all(|count| *count == 1), "{found:?}");
    eventually(SHORT_TIMEOUT, "nothing waits", || problems(&node).is_empty().then_some(()));
}

fn pod(name: &str, uid: &str, annotations: Value) -> Value {
    json!({ "metadata": { "namespace": "default", "name": name, "uid": uid, "annotations": annotations } })
}

/// Appends to the log in the directory `NAMESPACE_POD_UID/CONTAINER`.
fn write(host: &Host, directory: &str, lines: &[&str]) {
    let text = String::from_iter(lines.iter().map(|line| format!("{} stdout F {line}\n", jiff::Timestamp::now())));
    host.append(&format!("var/log/pods/{directory}/0.log"), &text);
}

fn logmesh(node: &Node, command: &str) -> String {
    let url = node.client().url("");
    let (status, shown, errors) = run_logmesh(&Vec::from_iter(command.split(' ').chain(["--node", &url])));
    assert!(status.success(), "{command}: {shown}{errors}");
    shown
}

fn problems(node: &Node) -> String {
    let status = &node.client().json("/logmesh/v1/status")["collect"];
    let of_sources = status["sources"].as_array().into_iter().flatten().map(|source| &source["problem"]);
    of_sources.chain([&status["blocked"]]).filter_map(Value::as_str).collect()
}
