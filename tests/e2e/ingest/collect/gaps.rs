//! Lines that vanish unread are reported, and those that are read keep their times.

use std::fs;
use std::time::Duration;

use serde_json::json;

use super::host::{Host, sources, wait_count};
use crate::harness::{LONG_TIMEOUT, Node, Protocol, Reply, SHORT_TIMEOUT, Weight, eventually};
use crate::ingest::forwarders::delivery::bulky;
use crate::ingest::forwarders::harness::{collecting, create_key, forwarder_plan, members, start_forwarder};

#[test]
fn a_file_that_is_truncated_while_the_budget_of_its_forwarder_is_full_is_a_gap() {
    let (_turn, mut mesh, host) = (Weight::Light.turn(), members(1), Host::new());
    host.append("shop.log", &lines(0..50));
    let plan = collecting(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))), host.path("shop.log").as_ref());
    let web = start_forwarder(plan.set("LOGMESH_FORWARD_DISK_MAX", "1MiB"));
    wait_count(&mesh.nodes[0], SHOP, 50);
    mesh.nodes[0].terminate();
    eventually(SHORT_TIMEOUT, "the budget is full", || {
        (Protocol::LokiJson.push(&web.client(), "bulk", &bulky(100), "").unwrap().status == 507).then_some(())
    });
    truncate_unread(&host, &web);
    let end = jiff::Timestamp::now().as_nanosecond().to_string();
    mesh.nodes[0].restart();
    let reply = eventually(LONG_TIMEOUT, "the gap arrives", || {
        let reply = query(&mesh.nodes[0], &[("query", SHOP), ("end", &end)]);
        assert_ne!(reply.header("logmesh-forwarders"), Some("complete"));
        reply.warnings().contains("may have lost").then_some(reply)
    });
    assert_eq!(reply.header("logmesh-forwarders"), Some("late"));
    wait_count(&mesh.nodes[0], GAP, 1);
}

#[test]
fn answers_of_a_member_mention_the_lines_that_it_has_lost() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    host.append("shop.log", &lines(0..50));
    let mut node = host.plan().set("LOGMESH_COLLECT_PATHS", &host.path("shop.log")).start();
    node.wait_ready();
    wait_count(&node, SHOP, 50);
    node.terminate();
    node.plan = node.plan.clone().set("LOGMESH_STORE_DISK_RESERVE", "99%");
    node.restart();
    truncate_unread(&host, &node);
    eventually(SHORT_TIMEOUT, "it waits for the disk", || (sources(&node, "lag_seconds") > 0).then_some(()));
    node.terminate();
    node.plan.settings.pop();
    node.restart();
    wait_count(&node, r#"{filename=~".*shop.log"} | collect_gap!="""#, 1);
    let reply = query(&node, &[("query", SHOP)]).json();
    assert_eq!(reply["doubts"][0]["reason"], "uncollected", "{reply}");
}

#[test]
fn old_times_with_a_zone_stay_and_neighbours_decide_the_order_of_a_date() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let dates = "28/02/2025 10:00:00 a\n04/03/2025 10:00:00 b\n13/03/2025 10:00:00 c\n";
    ["dates.log", "pushed.txt"].iter().for_each(|name| host.append(name, dates));
    host.append("shop.log", "");
    let plan = host.plan().set("LOGMESH_COLLECT_PATHS", &host.path("*.log")).set("TZ", "UTC");
    let mut node = plan.set("LOGMESH_RETENTION", "36500d").start();
    node.wait_ready();
    node.client().run(&["push", &host.path("pushed.txt"), "--time-zone", "UTC"]);
    let day =
        [("query", r#"{service_name=~".+"}"#), ("start", "2025-03-04T00:00:00Z"), ("end", "2025-03-05T00:00:00Z")];
    eventually(SHORT_TIMEOUT, "both are of 4 March", || (entries(&query(&node, &day)) == 2).then_some(()));

    let written = jiff::Timestamp::now() - Duration::from_mins(20);
    host.append("shop.log", &format!("{written} late\n  its trace\n"));
    wait_count(&node, SHOP, 2);
    let end = (written + Duration::from_secs(1)).to_string();
    assert_eq!(entries(&query(&node, &[("query", SHOP), ("end", &end)])), 2);
}

/// Lets a node that can store nothing see 50 further lines, and then removes them.
fn truncate_unread(host: &Host, node: &Node) {
    host.append("shop.log", &lines(50..51));
    eventually(SHORT_TIMEOUT, "collection waits", || {
        node.client().json("/logmesh/v1/status")["collect"]["blocked"].is_string().then_some(())
    });
    host.append("shop.log", &lines(51..100));
    eventually(SHORT_TIMEOUT, "it sees them", || (sources(node, "lag_bytes") > 100).then_some(()));
    fs::write(host.path("shop.log"), "").unwrap();
}

fn lines(numbers: std::ops::Range<u32>) -> String {
    numbers.map(|at| format!("line {at}\n")).collect()
}

fn query(node: &Node, parameters: &[(&str, &str)]) -> Reply {
    node.client().get_with("/loki/api/v1/query_range", parameters).unwrap()
}

fn entries(reply: &Reply) -> usize {
    let streams = reply.json()["data"]["result"].take();
    streams.as_array().unwrap().iter().map(|stream| stream["values"].as_array().unwrap().len()).sum()
}

const SHOP: &str = r#"{filename=~".*shop.log"}"#;
const GAP: &str = r#"{filename=~".*shop.log"} | collect_gap="unread" |= "unread bytes are lost""#;
