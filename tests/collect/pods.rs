//! The logs of pods that the API server does not report, against a mock of that server.

use serde_json::json;

use super::host::{Host, sources, wait_count};
use crate::harness::{ApiServer, LONG_TIMEOUT, Weight, count, eventually, run_logmesh};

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
