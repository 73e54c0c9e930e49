//! Limits of tenants and rules, on real nodes. Rates are far below the pushed amounts, so no test depends on speed.

mod fairness;
mod passwords;

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use crate::harness::{
    Client, Mesh, Node, NodePlan, Protocol, Reply, Tail, Weight, count, eventually, find_all, free_address, now_nanos,
    records, run_logmesh,
};
use serde_json::{Value, json};

#[test]
fn each_limit_of_pushes_is_named_and_counted() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, client) = (&mesh.nodes[0], &mesh.client(0));
    let times = [now_nanos() - 2 * HOUR_NANOS, now_nanos() + HOUR_NANOS / 7];
    let values: Vec<_> = (0..2000).map(|at| json!([times[at % 2].to_string(), "a line", {"key": "value"}])).collect();
    let streams = json!([{"stream": {"app": "web", "zone": "a"}, "values": values}, stream(json!({"app": "db"}), "x")]);
    for (name, value, statuses, cited) in [
        ("limits.bytes_per_second", "10B", [204, 429], " is 10B"),
        ("limits.records_per_second", "1", [204, 429], " is 1"),
        ("limits.stream_bytes_per_second", "10B", [204, 429], " is 10B"),
        ("limits.stream_records_per_second", "1", [204, 429], " is 1"),
        ("limits.active_streams_max", "1", [429; 2], " is 1"),
        ("limits.line_bytes_max", "3", [400; 2], " is 3B"),
        ("limits.label_names_max", "1", [400; 2], " is 1"),
        ("limits.label_name_bytes_max", "3", [400; 2], " is 3B"),
        ("limits.label_value_bytes_max", "2", [400; 2], " is 2B"),
        ("limits.metadata_bytes_max", "3", [400; 2], " is 3B"),
        ("limits.metadata_entries_max", "0", [400; 2], " is 0"),
        ("limits.past_max", "1h", [400; 2], " is 1h"),
        ("limits.future_max", "1s", [400; 2], " is 1s"),
    ] {
        // Each limit has a tenant of the same name.
        command(node, &["limits", "set", name, value, "--tenant", name]);
        assert_eq!(client.try_push(Some(name), &streams).status, statuses[0], "{name}");
        assert_refused(client, &client.try_push(Some(name), &streams), statuses[1], (name, cited));
        assert_eq!(client.try_push(Some("other"), &streams).status, 204, "{name}");
        command(node, &["limits", "unset", name, "--tenant", name]);
        assert_eq!(client.try_push(Some(name), &streams).status, 204, "{name}");
    }
}

#[test]
fn a_tenant_beyond_its_rate_gets_a_429_for_a_large_body_that_is_not_decoded() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    command(&mesh.nodes[0], &["limits", "set", "bytes_per_second", "1"]);
    let client = &mesh.client(0);
    assert_eq!(client.try_push(Some("default"), &json!([stream(json!({"app": "a"}), &"x".repeat(9000))])).status, 204);
    let reply = client.post("/loki/api/v1/push", &[("Content-Encoding", "gzip")], &vec![0; 20 << 20]).unwrap();
    assert_eq!(reply.status, 429, "{}", reply.text());
}

#[test]
fn limits_are_refused_for_an_invalid_tenant() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let url = mesh.client(0).url("");
    let (status, _, errors) =
        run_logmesh(&["limits", "set", "bytes_per_second", "1", "--tenant", "a/b", "--node", &url]);
    assert!(!status.success() && errors.contains("a tenant must have"), "{errors}");
}

#[test]
fn bodies_that_store_nothing_count_for_the_rate() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    command(&mesh.nodes[0], &["limits", "set", "bytes_per_second", "100"]);
    let padding = " ".repeat(100_000);
    let old = json!({"streams": [{"stream": {"a": "b"}, "values": [["1000", padding]]}]}).to_string();
    let padded = json!({"streams": [stream(json!({"a": "b"}), "x")]}).to_string() + &padding;
    for (tenant, encoding, body, status) in [
        ("old", "identity", &old, 400),
        ("no-json", "identity", &padding, 400),
        ("no-gzip", "gzip", &padding, 400),
        ("padded", "identity", &padded, 204),
    ] {
        let headers = [("X-Scope-OrgID", tenant), ("Content-Type", "application/json"), ("Content-Encoding", encoding)];
        let push = || mesh.client(0).post("/loki/api/v1/push", &headers, body.as_bytes()).unwrap().status;
        assert_eq!([push(), push()], [status, 429], "{tenant}");
    }
}

#[test]
fn each_limit_of_queries_is_named_and_counted() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, client) = (&mesh.nodes[0], &mesh.client(0));
    let streams = json!([stream(json!({"app": "a"}), "one line"), stream(json!({"app": "b"}), "another line")]);
    client.try_push(Some("other"), &streams);
    for (name, value, route, form) in [
        ("query.range_max", "1h", "query_range", r#"query={app="a"}&since=2h"#),
        ("query.range_max", "1h", "query", r#"query=rate({app="a"}[2h])"#),
        ("query.entries_max", "5", "query_range", r#"query={app="a"}&limit=6"#),
        ("query.series_max", "1", "query", r#"query=rate({app=~"a|b"}[1h])"#),
        ("query.series_max", "1", "series", r#"match[]={app=~"a|b"}"#),
        ("query.series_max", "1", "index/volume", r#"query={app=~"a|b"}&limit=9"#),
        ("query.scanned_bytes_max", "5B", "query_range", r#"query={app="a"} |= "absent""#),
    ] {
        client.try_push(Some(name), &streams);
        command(node, &["limits", "set", name, value, "--tenant", name]);
        for tenants in [name, &format!("other|{name}")] {
            assert_refused(client, &read(client, tenants, route, form), 400, (name, &format!(" is {value}")));
        }
        assert_eq!(read(client, "other", route, form).status, 200);
    }
    assert_eq!(read(client, "query.range_max", "query_range", r#"query=rate({app="a"}[1h])&since=1h"#).status, 200);
    assert_eq!(read(client, "query.range_max", "labels", "").status, 200, "a default range fits the limit");
    let name = "query.requests_per_second";
    command(node, &["limits", "set", name, "1", "--tenant", name]);
    let refused = || Some(read(client, name, "labels", "")).filter(|reply| reply.status != 200);
    assert_refused(client, &eventually(DEADLINE, "a refusal", refused), 429, (name, " is 1"));
}

#[test]
fn tails_that_are_already_open_count_for_a_new_limit() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let open = |tenant| Tail::open(&mesh.client(0), &[("query", r#"{app="a"}"#), ("tenant", tenant)], &[]);
    let first = open("a").unwrap();
    command(&mesh.nodes[0], &["limits", "set", "tenant_tails_max", "1"]);
    assert_eq!(open("a").err().unwrap().0, 429);
    assert!(open("b").is_ok());
    drop(first);
    eventually(DEADLINE, "a free slot", || open("a").ok());
}

#[test]
fn a_label_with_too_many_values_becomes_metadata() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = &mesh.client(0);
    command(&mesh.nodes[0], &["limits", "set", "label_values_max", "10"]);
    let streams = (0..500).map(|id| stream(json!({"app": "a", "trace_id": format!("t{id}")}), &format!("line {id}")));
    let reply = client.try_push(Some("default"), &streams.collect());
    assert_eq!(reply.status, 204);
    assert!(reply.header("logmesh-warning").unwrap().starts_with("label trace_id has too many values"));
    assert_eq!(read(client, "default", "series", r#"match[]={app="a"}"#).json()["data"].as_array().unwrap().len(), 11);
    assert_eq!(count(client, r#"{app="a"}"#), 500);
    assert_eq!(count(client, r#"{app="a"} | trace_id=~"t1|t499""#), 2);
    assert_eq!(counter(client, r#"label_moved_records_total{tenant="default",label="trace_id"}"#), 490);
}

#[test]
fn limits_and_rules_reach_other_nodes_and_survive_a_restart() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    command(&mesh.nodes[0], &["limits", "set", "line_bytes_max", "77", "--tenant", "shop"]);
    command(&mesh.nodes[0], &["rules", "add", "mail", "--redact", "--preset", "email"]);
    eventually(DEADLINE, "the rows on the other node", || {
        let known = command(&mesh.nodes[1], &["limits"]) + &command(&mesh.nodes[1], &["rules", "list"]);
        (known.contains("77") && known.contains("email")).then_some(())
    });
    mesh.nodes[0].kill9();
    mesh.nodes[0].restart();
    for client in [&mesh.client(0), &mesh.client(1)] {
        let streams = ["x".repeat(78), "to a@b.org".to_owned()].map(|line| stream(json!({"app": "a"}), &line));
        assert_eq!(client.try_push(Some("shop"), &json!(streams)).status, 400);
        let stored = read(client, "shop", "query_range", r#"query={app="a"}"#).text();
        assert!(stored.contains("to [redacted]") && !stored.contains('@'), "{stored}");
    }
}

#[test]
fn a_new_node_applies_rules_to_its_first_push() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    command(&mesh.nodes[0], &["rules", "add", "mail", "--redact", "--preset", "email"]);
    let mut new = mesh.plan("new").start();
    let client = new.client();
    let reply = eventually(DEADLINE, "an open port", || client.post("/logmesh/v1/lines?app=a", &[], b"a@b.org").ok());
    assert_eq!(reply.status, 204);
    new.wait_ready();
    find_all(&client, r#"{app="a"}"#).assert_has(["[redacted]"]);
}

#[test]
fn rules_drop_and_redact_lines_metadata_and_labels() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (node, client) = (&mesh.nodes[0], &mesh.client(0));
    command(node, &["rules", "add", "cards", "--redact", "--preset", "card", "--replacement", "CARD"]);
    command(node, &["rules", "add", "probes", "--drop", "--regex", "^GET /healthz"]);
    command(node, &["rules", "add", "debug", "--drop", "--selector", r#"{level="debug"}"#, "--tenant", "shop"]);
    let lines = [&format!("paid with {CARD}"), "GET /healthz", "order 4111111111111112"];
    let kept = ["paid with CARD", lines[2]];
    assert_eq!(command(node, &[&["rules", "test"], &lines[..]].concat()), kept.join("\n") + "\n");
    for (at, protocol) in Protocol::ALL.into_iter().enumerate() {
        let (app, mut records) = (format!("app{at}"), records(3));
        records.iter_mut().zip(lines).for_each(|(record, line)| record.line = line.to_owned());
        protocol.push_well(client, &app, &records);
        let found = find_all(client, &protocol.selector(&app));
        found.assert_has(kept);
        found.assert_nothing_else(kept);
    }
    for rule in [r#"rule="cards",action="redact""#, r#"rule="probes",action="drop""#] {
        assert_eq!(counter(client, &format!("rule_records_total{{{rule}}}")), Protocol::ALL.len());
    }
    let values = json!([[now_nanos().to_string(), "a line", {"card": CARD}]]);
    let streams = json!([{"stream": {"level": "debug", "app": CARD}, "values": values}]);
    let [dropped, redacted] = ["shop", "other"].map(|tenant| {
        assert_eq!(client.try_push(Some(tenant), &streams).status, 204);
        read(client, tenant, "query_range", r#"query={level="debug"}"#).json()["data"]["result"].to_string()
    });
    assert_eq!(dropped, "[]");
    assert!(redacted.contains(r#""card":"CARD""#) && !redacted.contains(CARD), "{redacted}");
    command(node, &["rules", "remove", "debug"]);
    client.try_push(Some("shop"), &streams);
    assert!(read(client, "shop", "query_range", r#"query={app="CARD"}"#).text().contains("a line"));
}

#[test]
fn push_and_status_say_what_rules_drop() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(2, &[("LOGMESH_COPIES", "2")]);
    let (node, file) = (&mesh.nodes[0], mesh.directory().join("lines"));
    std::fs::write(&file, "GET /healthz\nGET /cart\nGET /pay\n").unwrap();
    let push = || command(node, &["push", file.to_str().unwrap(), "--label", "app=web"]);
    command(node, &["rules", "add", "probes", "--drop", "--regex", "healthz"]);
    let (pushed, status) = (push(), command(node, &["status"]));
    assert!(pushed.starts_with("2 lines stored") && pushed.contains("1 discarded by rules"), "{pushed}");
    assert!(status.contains("probes drops records") && status.contains("1 of 3 recent records"), "{status}");
    assert!(!status.contains("nearly all"), "{status}");

    command(node, &["rules", "add", "oops", "--drop", "--selector", r#"{app=~".+"}"#]);
    let (pushed, status) = (push(), command(node, &["status"]));
    assert!(pushed.starts_with("0 lines stored, 3 discarded by rules"), "{pushed}");
    assert!(status.contains("nearly all") && status.contains("(oops: 3)"), "{status}");
    let other = || command(&mesh.nodes[1], &["status"]);
    eventually(DEADLINE, "the other node reports it", || other().contains("nearly all").then_some(()));
    command(node, &["rules", "remove", "oops"]);
    assert!(!command(node, &["status"]).contains("nearly all"));
}

#[test]
fn rules_find_fields_by_name() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    command(&mesh.nodes[0], &["rules", "add", "r", "--redact", "--regex", r"password=(?P<secret>\S+)"]);
    let values = json!([[now_nanos().to_string(), "a line", {"password": "hunter2"}]]);
    mesh.client(0).try_push(Some("t"), &json!([{"stream": {"a": "b", "db_password": "hunter2"}, "values": values}]));
    let stored = read(&mesh.client(0), "t", "query_range", "query={a=`b`}").text();
    assert!(stored.contains(r#""password":"[redacted]""#) && !stored.contains("hunter2"), "{stored}");
}

#[test]
fn the_log_does_not_quote_rejected_records_that_rules_would_redact() {
    let _turn = Weight::Light.turn();
    let (directory, address) = (tempfile::tempdir().unwrap(), free_address());
    let arguments = vec!["--listen".to_owned(), format!("syslog+tcp://{address}")];
    let mut node =
        NodePlan { arguments, ..NodePlan::new(directory.path(), "a") }.set("LOGMESH_LIMITS_WINDOWS_MAX", "1").start();
    node.wait_ready();
    command(&node, &["rules", "add", "mail", "--redact", "--preset", "email"]);
    let times = [0, 2].map(|hours| jiff::Timestamp::now() - Duration::from_secs(hours * 3600));
    let lines = times.map(|time| format!("<13>1 {time} host bob@example.org - - - a line\n")).concat();
    TcpStream::connect(address).unwrap().write_all(lines.as_bytes()).unwrap();
    let log = eventually(DEADLINE, "a warning", || Some(node.log()).filter(|log| log.contains("was rejected")));
    assert!(log.contains("limits.windows_max") && !log.contains("bob@"), "{log}");
}

#[test]
fn a_misspelt_parameter_changes_nothing() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    for path in ["limits?name=burst&value=1s", "rules?name=r&action=drop&regex=a", "retention?class=c&keep=1h"] {
        let reply = mesh.client(0).post(&format!("/logmesh/v1/{path}&tennant=web"), &[], b"").unwrap();
        assert!(reply.status == 400 && reply.text().contains("tennant"), "{path}");
    }
}

#[test]
fn invalid_changes_are_explained() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    command(&mesh.nodes[0], &["rules", "add", "r", "--drop", "--regex", "a"]);
    for (arguments, why) in [
        ("limits set bytes_per_secnd 1", "did you mean limits.bytes_per_second"),
        ("limits set bytes_per_second 0", "at least 1"),
        ("limits set bytes_per_second 1 --tenant=", "unknown or empty"),
        ("limits set line_bytes_max 4MiB", "half a batch"),
        ("rules add r --drop --regex b", "another rule is named r"),
        ("rules add all --drop", "would drop all records"),
        ("rules remove absent", "no rule with this name"),
    ] {
        let arguments = format!("{arguments} --node {}", mesh.client(0).url(""));
        let (status, _, errors) = run_logmesh(&arguments.split(' ').collect::<Vec<_>>());
        assert!(!status.success() && errors.contains(why), "{arguments}: {errors}");
    }
}

fn command(node: &Node, arguments: &[&str]) -> String {
    let (status, output, errors) = run_logmesh(&[arguments, &["--node", &node.client().url("")]].concat());
    assert!(status.success(), "{arguments:?}: {errors}");
    output
}

fn stream(labels: Value, line: &str) -> Value {
    json!({"stream": labels, "values": [[now_nanos().to_string(), line]]})
}

fn read(client: &Client, tenant: &str, route: &str, form: &str) -> Reply {
    let headers = [("X-Scope-OrgID", tenant), ("Content-Type", "application/x-www-form-urlencoded")];
    client.post(&format!("/loki/api/v1/{route}"), &headers, form.as_bytes()).expect("an answer")
}

/// Checks the refusal of the tenant `name` because of the limit `name`.
fn assert_refused(client: &Client, reply: &Reply, status: u16, (name, cited): (&str, &str)) {
    let text = reply.text();
    assert_eq!((reply.status, reply.header("retry-after").is_some()), (status, status == 429), "{name}: {text}");
    assert!(text.contains(&format!("{name}{cited} for tenant {name}; `logmesh limits set`")), "{text}");
    assert!(counter(client, &format!(r#"limit_refusals_total{{tenant="{name}",limit="{name}"}}"#)) > 0, "{name}");
}

fn counter(client: &Client, series: &str) -> usize {
    let (metrics, prefix) = (client.get("/metrics").expect("an answer").text(), format!("logmesh_{series} "));
    metrics.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).unwrap_or(0)
}

const CARD: &str = "4111 1111 1111 1111";
const HOUR_NANOS: u64 = 3_600_000_000_000;
const DEADLINE: Duration = Duration::from_secs(60);
