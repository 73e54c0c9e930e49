//! Alerts and recorded samples while the nodes of a mesh are killed in turn, with a real Alertmanager and Prometheus.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::receivers::succeed;
use super::routes::{load, nanos, push_line};
use crate::harness::webhook::Webhook;
use crate::harness::{
    Alertmanager, Client, LONG_TIMEOUT, Mesh, Prometheus, SHORT_TIMEOUT, Weight, eventually, now_nanos, size_from_env,
};

#[test]
fn alerts_and_samples_survive_while_nodes_are_killed_in_turn() {
    let (_turn, webhook) = (Weight::Light.turn(), Webhook::start());
    let (Some(alertmanager), Some(prometheus)) = (Alertmanager::forwarding_to(&webhook.url()), Prometheus::start())
    else {
        return;
    };
    let (mut mesh, kills) = (Mesh::start(NODES, &[]), size_from_env("LOGMESH_TEST_ALERT_KILLS", 6) as usize);
    succeed(&mesh.nodes[0], &format!("alerts receiver add manager --alertmanager {}", alertmanager.url()));
    succeed(&mesh.nodes[0], &format!("alerts receiver add metrics --remote-write {}", prometheus.write_url()));
    let pending_since = start_groups(&mesh);
    eventually(SHORT_TIMEOUT, "the first samples", || (prometheus.samples("lines").len() == GROUPS).then_some(()));

    println!("kill  node  groups on it  returns        all alerts after  samples lag");
    let mut taken_over = 0;
    for kill in 0..kills {
        let (victim, survivor, returns_at_once) = (kill % NODES, mesh.client((kill + 1) % NODES), kill % 4 == 3);
        let name = mesh.nodes[victim].plan.name.clone();
        let led = groups(&survivor).iter().filter(|group| group["node"] == *name).count();
        mesh.nodes[victim].kill9();
        let pushed_at = Instant::now();
        push_line(&survivor, "default", json!({ "app": "fresh", "kill": kill.to_string() }), "error");
        if returns_at_once {
            mesh.nodes[victim].start();
        }
        eventually(INTERVAL + DELAY_MAX, &format!("the alerts after kill {kill}"), || {
            let alerts = alertmanager.alerts();
            (alerts.iter().filter(|alert| alert["labels"]["kill"] == *kill.to_string()).count() == GROUPS).then_some(())
        });
        let returns = if returns_at_once { "at once" } else { "after alerts" };
        let (delay, lag) = (pushed_at.elapsed().as_secs_f64(), now_millis() - recorded_until(&prometheus));
        println!("{kill:>4}  {name:<4}  {led:>12}  {returns:<13}  {delay:>14.1} s  {:>9} s", lag / 1_000);
        assert_eq!(active_since(&survivor, "Pending"), pending_since, "`for` has restarted after kill {kill}");
        if !returns_at_once {
            mesh.nodes[victim].start();
        }
        mesh.wait_met();
        taken_over += led;
    }
    assert!(taken_over > 0, "no kill has hit a node that evaluates");

    check_samples(&prometheus);
    assert_eq!(active_since(&mesh.client(0), "Pending"), pending_since);
    check_notifications(&webhook, &pending_since, kills);
}

#[test]
fn pending_alerts_survive_stops_and_a_restart_of_all_nodes() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let pending_since = start_groups(&mesh);
    let check = |mesh: &Mesh| {
        let (client, since) = (mesh.client(1), now_nanos());
        let is_fresh = |group: &Value| nanos(&group["lastEvaluation"]) > since;
        eventually(SHORT_TIMEOUT, "new evaluations", || groups(&client).iter().all(is_fresh).then_some(()));
        assert_eq!(active_since(&client, "Pending"), pending_since);
    };
    mesh.nodes[0].terminate();
    check(&mesh);
    mesh.nodes[1].kill9();
    mesh.nodes.iter_mut().for_each(|node| node.start());
    mesh.wait_met();
    check(&mesh);
}

/// Pushes a line to each node, and loads the groups. Returns since when the alert `Pending` of each group is pending.
fn start_groups(mesh: &Mesh) -> BTreeMap<String, u64> {
    for (at, node) in mesh.nodes.iter().enumerate() {
        push_line(&mesh.client(at), "default", json!({ "app": "steady", "host": node.plan.name }), "error");
    }
    let (lines, client) = ("sum(count_over_time({app=`steady`}[1h]))", mesh.client(0));
    // The condition holds only with the lines of all nodes.
    let all_lines = format!("{lines} >= {}", mesh.nodes.len());
    for name in (0..GROUPS).map(|number| format!("g{number}")) {
        let labels = json!({ "group": name });
        let rules = json!([
            { "alert": "Pending", "expr": all_lines, "for": "1h", "labels": labels },
            { "alert": "Steady", "expr": all_lines, "for": format!("{}s", HOLD.as_secs()), "labels": labels },
            { "alert": "Fresh", "expr": "sum by (kill) (count_over_time({app=`fresh`}[1h]))", "labels": labels },
            { "record": "lines", "expr": all_lines, "labels": labels },
        ]);
        let interval = format!("{}s", INTERVAL.as_secs());
        load(&client, "kills", &json!({ "name": name, "interval": interval, "query_offset": "0s", "rules": rules }));
    }
    eventually(SHORT_TIMEOUT, "pending alerts", || {
        Some(active_since(&client, "Pending")).filter(|all| all.len() == GROUPS)
    })
}

/// Checks that each group has recorded the right value once for each interval until now.
fn check_samples(prometheus: &Prometheus) {
    let end = now_millis();
    eventually(LONG_TIMEOUT, "the samples up to the last kill", || (recorded_until(prometheus) >= end).then_some(()));
    let all = prometheus.samples("lines");
    assert_eq!(all.len(), GROUPS, "{all:?}");
    for (labels, samples) in &all {
        let is_next = |pair: &[(i64, f64)]| pair[1].0 - pair[0].0 == INTERVAL.as_millis() as i64;
        assert!(samples.windows(2).all(is_next), "{labels:?} lacks or repeats a time: {samples:?}");
        assert!(samples.iter().all(|(_, value)| *value == NODES as f64), "{labels:?}: {samples:?}");
    }
    println!("{} samples, none missing or doubled", all.iter().map(|(_, samples)| samples.len()).sum::<usize>());
}

/// Returns the time up to which all groups have recorded, in milliseconds.
fn recorded_until(prometheus: &Prometheus) -> i64 {
    prometheus.samples("lines").iter().filter_map(|(_, samples)| Some(samples.last()?.0)).min().unwrap_or(0)
}

fn now_millis() -> i64 {
    (now_nanos() / 1_000_000) as i64
}

/// Checks what Alertmanager has passed on: each alert with one start, and no end.
fn check_notifications(webhook: &Webhook, pending_since: &BTreeMap<String, u64>, kills: usize) {
    let alerts = eventually(HOLD + INTERVAL + DELAY_MAX, "all notifications", || {
        let alerts = webhook.alerts();
        let labels: BTreeSet<String> = alerts.iter().map(|alert| alert["labels"].to_string()).collect();
        (labels.len() >= GROUPS * (kills + 1)).then_some(alerts)
    });
    for alert in alerts {
        let [name, group] = ["alertname", "group"].map(|label| alert["labels"][label].as_str().unwrap());
        assert!(alert["status"] == "firing" && name != "Pending", "{alert}");
        if name == "Steady" {
            assert_eq!(nanos(&alert["startsAt"]), pending_since[group] + HOLD.as_nanos() as u64, "{alert}");
        }
    }
}

fn groups(client: &Client) -> Vec<Value> {
    client.json("/prometheus/api/v1/rules")["data"]["groups"].as_array().unwrap().clone()
}

/// Returns when the alert with this name became active in each group.
fn active_since(client: &Client, name: &str) -> BTreeMap<String, u64> {
    let answer = client.json("/prometheus/api/v1/alerts");
    let alerts =
        answer["data"]["alerts"].as_array().unwrap().iter().filter(|alert| alert["labels"]["alertname"] == name);
    alerts.map(|alert| (alert["labels"]["group"].as_str().unwrap().to_owned(), nanos(&alert["activeAt"]))).collect()
}

const NODES: usize = 3;
/// Enough groups that most kills hit one, and few enough for a debug build on a busy machine.
const GROUPS: usize = 4;
const INTERVAL: Duration = Duration::from_secs(4);
/// The `for` of the alert that begins to fire between the kills.
const HOLD: Duration = Duration::from_secs(16);
/// Maximum delay of an alert beyond its interval.
const DELAY_MAX: Duration = Duration::from_secs(30);
