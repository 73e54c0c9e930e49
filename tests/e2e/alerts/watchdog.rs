//! The alerts about the mesh itself, with one webhook and no rule.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::receivers::succeed;
use super::routes::{load, push_line};
use crate::harness::webhook::Webhook;
use crate::harness::{LONG_TIMEOUT, Mesh, NodePlan, Protocol, Weight, eventually, records, skip};
use crate::limits::bounds::SmallDisk;

#[test]
fn a_lost_node_is_reported_once_and_a_short_lived_one_never() {
    let _turn = Weight::Alone.turn();
    let (mut mesh, hook) = (Mesh::start(3, &[QUICK]), Webhook::start());
    Protocol::LokiJson.push_well(&mesh.client(2), "web", &records(10));
    assert!(!succeed(&mesh.nodes[0], "alerts").contains("LogmeshNodeAway"), "nothing runs without a receiver");
    succeed(&mesh.nodes[0], &format!("alerts receiver add hook --webhook {}", hook.url()));
    let mut passing = mesh.plan("passing").set(QUICK.0, QUICK.1).set("LOGMESH_WEIGHT", "0").start();
    passing.wait_ready();
    mesh.wait_member(0, "passing", "live");
    Protocol::LokiJson.push_well(&passing.client(), "web", &records(10));
    passing.terminate();

    let id = mesh.nodes[2].short_id();
    mesh.nodes[2].kill9();
    assert!(summary(&wait(&hook, "firing", "LogmeshNodeAway c")).contains(&format!("`logmesh forget {id}`")));
    wait(&hook, "firing", "LogmeshCopiesMissing");
    for node in &mesh.nodes[..2] {
        let listed = succeed(node, "alerts");
        assert!(listed.lines().any(|line| line.contains("LogmeshNodeAway") && line.contains("firing")), "{listed}");
    }
    mesh.nodes[2].restart();
    wait(&hook, "resolved", "LogmeshNodeAway c");
    wait(&hook, "resolved", "LogmeshCopiesMissing");
    assert_eq!(reported(&hook), ["LogmeshCopiesMissing", "LogmeshNodeAway c"]);
}

#[test]
fn a_failing_rule_is_reported_until_it_is_corrected() {
    let _turn = Weight::Light.turn();
    let (mesh, hook) = (Mesh::start(1, &[QUICK, ("LOGMESH_COPIES", "1")]), Webhook::start());
    let client = mesh.client(0);
    succeed(&mesh.nodes[0], &format!("alerts receiver add hook --webhook {}", hook.url()));
    push_line(&client, "default", json!({ "app": "shop" }), "no JSON");
    let group = |stage: &str| {
        let expr = format!(r#"count_over_time({{app="shop"}} {stage} [1h]) > 5"#);
        json!({ "name": "g", "interval": "1s", "rules": [{ "alert": "Slow", "expr": expr }] })
    };
    load(&client, "n", &group("| json"));
    assert!(
        summary(&wait(&hook, "firing", "LogmeshRuleFailing a")).contains(r#"the rule "Slow" of the tenant "default""#)
    );
    assert_eq!(client.metric("logmesh_ruler_rules_failing"), Some(1.0));
    load(&client, "n", &group(""));
    wait(&hook, "resolved", "LogmeshRuleFailing a");
}

#[test]
fn a_rule_whose_lines_are_gone_is_reported_until_they_return() {
    let _turn = Weight::Light.turn();
    let (mesh, hook) = (Mesh::start(1, &[(QUICK.0, "1s"), ("LOGMESH_COPIES", "1")]), Webhook::start());
    let (node, client) = (&mesh.nodes[0], mesh.client(0));
    succeed(node, &format!("alerts receiver add hook --webhook {}", hook.url()));
    for app in ["shop", "web"] {
        push_line(&client, "default", json!({ "app": app }), "started");
        succeed(node, &format!("alerts add {app} {{app=`{app}`}} --above 100"));
    }
    let matching =
        || client.json("/prometheus/api/v1/rules?rule_name=shop")["data"]["groups"][0]["rules"][0]["matching"].take();
    eventually(LONG_TIMEOUT, "the node knows of the match", || (matching()["state"] == "matched").then_some(()));
    succeed(node, "delete {app=`shop`} --since 1h --yes");
    let alert = wait(&hook, "firing", "LogmeshRuleUnmatched shop");
    assert!(summary(&alert).starts_with(r#"the rule "shop" of the tenant "default" has no lines"#), "{alert}");
    push_line(&client, "default", json!({ "app": "shop" }), "started again");
    wait(&hook, "resolved", "LogmeshRuleUnmatched shop");
    assert!(!reported(&hook).contains(&"LogmeshRuleUnmatched web".to_owned()));
}

#[test]
fn what_only_one_node_knows_is_reported_until_it_is_over() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let disk = match SmallDisk::mount(directory.path()) {
        Ok(disk) => disk,
        Err(lacking) => return skip(&lacking),
    };
    let (log, ballast) = (directory.path().join("app.log"), disk.0.join("ballast"));
    symlink(&log, &log).unwrap();
    let settings = [
        QUICK,
        ("LOGMESH_COPIES", "1"),
        ("LOGMESH_HTTP_AUTH", "tokens"),
        ("LOGMESH_COLLECT_ENABLED", "true"),
        ("LOGMESH_COLLECT_SOURCES", "none"),
        ("LOGMESH_COLLECT_PATHS", log.to_str().unwrap()),
    ];
    let mesh = Mesh::start(1, &settings);
    let plan = settings.iter().fold(mesh.plan("b").with_tls(), |plan, (name, value)| plan.set(name, value));
    let mut other = NodePlan { data: disk.0.join("b"), ..plan }.set("LOGMESH_STORE_DISK_RESERVE", "64MiB").start();
    other.wait_ready();
    let (node, hook, certificate) = (&mesh.nodes[0], Webhook::start(), other.plan.tls.clone().unwrap());
    let good = [&certificate.cert, &certificate.key].map(|path| (path, fs::read(path).unwrap()));
    expire_soon(&certificate.cert, &certificate.key);
    for flags in ["--name shipper --expires 2d", "--name lasting --expires 30d", "--name silenced --expires 1d"] {
        succeed(node, &format!("token create --right push {flags}"));
    }
    succeed(node, "alerts silence add {token=\"silenced\"}");
    succeed(node, &format!("alerts receiver add hook --webhook {}", hook.url()));

    while_filling(&ballast, || wait(&hook, "firing", "LogmeshDiskFilling b"));
    disk.fill_but(&disk.0.join("rest"), 32 << 20);
    let expected = [
        ("LogmeshCertificateExpiring b", certificate.cert.as_str()),
        ("LogmeshCollectionFailing a", "app.log"),
        ("LogmeshCollectionFailing b", "app.log"),
        ("LogmeshDiskFilling b", "the disk is full in"),
        ("LogmeshDiskRefusesRecords b", "is full, so it refuses pushes"),
        ("LogmeshTokenExpiring shipper", "logmesh token revoke"),
    ];
    for (alert, words) in expected {
        let summary = summary(&wait(&hook, "firing", alert));
        assert!(summary.contains(words), "{alert}: {summary}");
    }
    let reader = mesh.client(0).with_token(&mesh.token("read"));
    assert!(
        !reader.get("/prometheus/api/v1/alerts?mesh=true").unwrap().text().contains("Logmesh"),
        "only admins see them"
    );
    assert!(mesh.client(0).metric("logmesh_token_expiry_seconds").unwrap() > 0.0);

    good.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    [&log, &ballast, &disk.0.join("rest")].iter().for_each(|path| fs::remove_file(path).unwrap());
    fs::write(log, "").unwrap();
    succeed(node, "token create --right push --name shipper --expires 90d");
    for (alert, _) in expected {
        wait(&hook, "resolved", alert);
    }
    assert_eq!(
        reported(&hook),
        expected.map(|(alert, _)| alert).into_iter().filter(|alert| !alert.contains("Filling")).collect::<Vec<_>>()
    );
}

/// Replaces a certificate by one that expires within two days.
fn expire_soon(cert: &str, key: &str) {
    let (pair, mut params) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
    let day = jiff::ZonedDateTime::now().date().tomorrow().unwrap().tomorrow().unwrap();
    params.not_after = rcgen::date_time_ymd(day.year().into(), day.month() as u8, day.day() as u8);
    fs::write(cert, params.self_signed(&pair).unwrap().pem()).unwrap();
    fs::write(key, pair.serialize_pem()).unwrap();
}

/// Lets a file grow by 200 KiB each second until `work` has ended.
fn while_filling<T>(file: &Path, work: impl FnOnce() -> T + Send) {
    let mut file = OpenOptions::new().create(true).append(true).open(file).unwrap();
    std::thread::scope(|scope| {
        let working = scope.spawn(|| _ = work());
        while !working.is_finished() {
            file.write_all(&[1; 20 << 10]).unwrap();
            std::thread::sleep(Duration::from_millis(100));
        }
    });
}

/// Waits for an alert, which is given as [`name`] returns it.
fn wait(hook: &Webhook, status: &str, alert: &str) -> Value {
    let is_wanted = |found: &Value| found["status"] == status && name(found) == alert;
    eventually(LONG_TIMEOUT, &format!("{alert} is {status}"), || hook.alerts().into_iter().find(is_wanted))
}

/// Returns the names of all alerts so far, in order. Leaves out filling disks, because other programs use that of this host.
fn reported(hook: &Webhook) -> Vec<String> {
    let names: BTreeSet<String> = hook.alerts().iter().map(name).collect();
    names.into_iter().filter(|name| !name.contains("Filling")).collect()
}

/// Returns the name of an alert, and its node, token or rule.
fn name(alert: &Value) -> String {
    ["alertname", "node", "token", "rule"]
        .iter()
        .filter_map(|label| alert["labels"][label].as_str())
        .collect::<Vec<_>>()
        .join(" ")
}

fn summary(alert: &Value) -> String {
    alert["annotations"]["summary"].as_str().unwrap_or_default().to_owned()
}

const QUICK: (&str, &str) = ("LOGMESH_ALERTS_WATCH_AFTER", "2s");
