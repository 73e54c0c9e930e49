//! Rules, retention classes and deletions see a record as it was sent, whatever the node cuts, splits, moves or renames.

use serde_json::{Map, Value, json};

use super::acknowledged::{options, post, send, text};
use super::refusals::start;
use crate::harness::{Client, LONG_TIMEOUT, Weight, count, eventually, find_all, now_nanos};
use crate::ingest::collect::host::Host;
use crate::ingest::forwarders::harness::{create_key, forwarder_plan, members, start_forwarder};
use crate::storage::erasure::{delete, is_erased, wait_status};

#[test]
fn rules_select_by_labels_that_become_metadata() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&[], |plan| plan);
    let client = &node.client();
    client.run("rules add a --redact --preset password --selector {z=`pay`} --yes");
    client.run("rules add b --drop --selector {z=`noise`} --yes");
    client.run("rules add c --redact --preset password --selector {k8s_replicaset_name=`pay`} --yes");
    client.run("rules add d --redact --preset password --selector {long=~`x+`} --yes");
    for (last, line) in [("pay", "password=hunter2"), ("noise", "dropped"), ("other", "password=kept")] {
        push(client, sixteen_labels(last), json!([now_nanos().to_string(), line, {"z": "own"}]));
    }
    push(client, json!({"long": "x".repeat(3000)}), json!([now_nanos().to_string(), "password=hunter2"]));
    let names = "service.name service.namespace service.instance.id deployment.environment cloud.region container.name \
        cloud.availability_zone k8s.cluster.name k8s.namespace.name k8s.pod.name k8s.container.name k8s.deployment.name \
        k8s.statefulset.name k8s.daemonset.name k8s.job.name k8s.replicaset.name";
    let attributes = Vec::from_iter(names.split(' ').map(|name| json!({"key": name, "value": {"stringValue": "pay"}})));
    let scope = json!({"logRecords": [{"body": {"stringValue": "password=hunter2"}}]});
    let otlp = json!({"resourceLogs": [{"resource": {"attributes": attributes}, "scopeLogs": [scope]}]});
    post(client, "/otlp/v1/logs", otlp.to_string());
    assert_eq!(
        find_all(client, ALL).lines,
        [("password=[redacted]".to_owned(), 3), ("password=kept".to_owned(), 1)].into()
    );
}

#[test]
fn retention_classes_and_deletions_select_by_labels_that_become_metadata() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&[], |plan| plan);
    let (client, old) = (&node.client(), now_nanos() - 40 * 86_400_000_000_000);
    client.run("retention set long --keep 90d --yes");
    client.run("retention assign long --selector {z=`audit`} --yes");
    for (last, stored) in [("audit", "stored=1"), ("other", "stored=0")] {
        let reply =
            client.try_push(None, &json!([{"stream": sixteen_labels(last), "values": [[old.to_string(), "old"]]}]));
        assert!(reply.header("logmesh-records").unwrap().starts_with(stored), "{last}: {}", reply.text());
    }
    for last in ["hidden", "erased", "secret-value", "kept"] {
        push(client, sixteen_labels(last), json!([now_nanos().to_string(), last]));
    }
    client.push(&json!({"l0": "v"}), [json!([now_nanos().to_string(), "plain", {"z": "erased"}])]);
    let lines = || Vec::from_iter(find_all(client, ALL).lines.into_keys());
    for flags in ["--secret --dry-run", "--yes"] {
        let said = delete(&node, &format!("{{z=`hidden`}} --since 1h {flags}"), "").unwrap();
        assert!(said.starts_with("1 entry") && said.contains("} hidden"), "{said}");
    }
    assert_eq!(
        (lines(), count(client, ALL)),
        (["erased", "kept", "plain", "secret-value"].map(String::from).into(), 4)
    );
    delete(&node, "{l0=`v`,z=`erased`} --since 1h --now --yes", "").unwrap();
    delete(&node, "{z=`secret-value`} --since 1h --now --secret --yes", "").unwrap();
    wait_status(&node, |status| status.lines().filter(|row| is_erased(row)).count() == 2);
    assert_eq!(lines(), ["kept", "plain"]);
}

#[test]
fn rules_see_lines_and_fields_before_they_are_cut_joined_or_renamed() {
    let _turn = Weight::Heavy.turn();
    let (_directory, node, _) = start(&[], |plan| plan);
    let client = &node.client();
    add_rules(client, "a");
    client.run("rules add c --drop --regex noise --yes");
    client.run(&["rules", "add", "d", "--redact", "--regex", r#""api-key":"(?P<secret>[^"]+)""#, "--yes"]);
    let many = Map::from_iter((0..200).map(|at| (format!("field{at}"), json!("v"))));
    let mut surplus = many.clone();
    surplus.insert("password".to_owned(), json!("two hunter2"));
    for (line, metadata) in [
        (parted(1 << 20), json!({})),
        ("field".to_owned(), json!({"body": parted(2 << 20)})),
        ("surplus".to_owned(), surplus.into()),
        (format!("{0}noise{0}", "x ".repeat(400_000)), many.into()),
    ] {
        push(client, json!({"app": "a"}), json!([now_nanos().to_string(), line, metadata]));
    }
    post(client, "/a/_doc", json!({"message": "document", "headers": {"api-key": "hunter2"}}).to_string());
    let (stored, found) = (stored(client), find_all(client, ALL).lines);
    assert!(!stored.contains("hunter2") && stored.contains("[…cut…]") && stored.contains("surplus_fields"));
    assert!(found.len() == 4 && found.keys().all(|line| line.len() <= 1 << 20) && stored.len() < 7 << 19);
}

#[test]
fn rules_see_the_fields_of_a_document_however_it_is_stored() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["forward+tcp"], |plan| plan);
    let client = &node.client();
    client.run(&["rules", "add", "a", "--redact", "--regex", r"session=(?P<secret>\w+)", "--yes"]);
    let many = (0..300).map(|at| (format!("field{at}"), "v"));
    for document in [
        json!({"message": "a", "session": "LEAK"}),
        json!({"event": "login", "session": "LEAK"}),
        Value::from_iter(many.chain([("message".to_owned(), "b"), ("session".to_owned(), "LEAK")])),
        json!({"message": "c", "session": ["LEAK1", "LEAK2"], "users": [{"session": "LEAK"}]}),
    ] {
        post(client, "/elasticsearch/_bulk", format!("{{\"index\":{{}}}}\n{document}\n"));
        post(client, "/gelf", document.to_string());
        let headers = [("ce-id", "1"), ("ce-type", "log")];
        assert_eq!(client.post("/cloudevents", &headers, document.to_string().as_bytes()).unwrap().status, 200);
    }
    send(address, &[&b"\x94\xa1t\0\x81"[..], &text("session"), &text("LEAK"), &options("1")].concat(), "1");
    let body = json!({"kvlistValue": {"values": [{"key": "session", "value": {"stringValue": "LEAK"}}]}});
    post(
        client,
        "/otlp/v1/logs",
        json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": body}]}]}]}).to_string(),
    );
    let stored = stored(client);
    assert!(!stored.contains("LEAK") && count(client, ALL) == 14, "{stored}");
    assert_eq!(count(client, &format!("{ALL} | json | event=`login` | session=`[redacted]`")), 3);
}

#[test]
fn rules_read_across_the_pieces_of_a_line_from_docker() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["forward+tcp"], |plan| plan);
    add_rules(&node.client(), "a");
    let pieces = ["one password: ", "hunter2 two pin=12", "34 three"];
    for (ordinal, log) in (1..).zip(pieces) {
        let (is_last, ordinal) = ((ordinal == pieces.len()).to_string(), ordinal.to_string());
        let fields = [
            "partial_id",
            "a",
            "partial_last",
            &is_last,
            "partial_ordinal",
            &ordinal,
            "partial_message",
            "true",
            "log",
            log,
        ];
        send(address, &[b"\x94\xa1t\0\x85", &fields.map(text).concat()[..], &options(&ordinal)].concat(), &ordinal);
    }
    let found = Vec::from_iter(find_all(&node.client(), ALL).lines.into_keys());
    assert_eq!(found, ["[redacted] three", "[redacted] two [redacted]", "one password: "]);
}

#[test]
fn rules_see_a_collected_line_before_it_is_split() {
    let (_turn, host) = (Weight::Heavy.turn(), Host::new());
    let mut node = host.plan().set("LOGMESH_COLLECT_PATHS", &host.path("in/*.log")).start();
    node.wait_ready();
    let client = &node.client();
    add_rules(client, "a");
    client.run("rules add c --drop --regex noise --yes");
    // The second line is longer than collection joins.
    let line = |bytes: usize| format!("{} password: hunter2 end\n", "x".repeat(bytes - " password: ".len()));
    let noise = format!("noise {}\n", "y".repeat(1_500_000));
    host.append("in/a.log", &[line(1 << 20), line(4 << 20), noise, "last\n".to_owned()].concat());
    eventually(LONG_TIMEOUT, "the last line", || (count(client, r#"{job="files"} |= "last""#) == 1).then_some(()));
    let found = find_all(client, r#"{job="files"}"#).lines;
    let total = |text: &str| found.iter().map(|(line, times)| line.matches(text).count() as u64 * times).sum::<u64>();
    assert_eq!([total("hunter2"), total("[redacted] end"), total("y")], [0, 2, 0]);
    assert!(total("x") > (5 << 20) - 300 && found.keys().all(|line| line.len() <= 1 << 20));
}

#[test]
fn rules_read_across_the_parts_of_a_pushed_record() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let (_directory, node, _) = start(&[], |plan| plan);
    let client = &node.client();
    client.run(&["rules", "add", "key", "--redact", "--regex", KEY, "--yes"]);
    // A key spans most cuts, and the file needs several requests.
    host.append(
        "a.log",
        &format!("first\n{}last\n", " BEGIN\n LEAK one\n LEAK two\n LEAK three\n END kept\n".repeat(30_000)),
    );
    client.run(&["push", &host.path("a.log"), "--label", "app=a", "--multiline", "^[a-z]"]);
    let stored = stored(client);
    assert!(!stored.contains("LEAK") && stored.matches("kept").count() > 29_500, "{}", stored.matches("LEAK").count());
}

#[test]
fn rules_read_across_a_restart_within_a_collected_record() {
    let _turn = Weight::Light.turn();
    let joined = format!("first{}\n BEGIN\n{}", "\n x".repeat(43_000), " LEAK LEAK\n".repeat(400));
    let long = format!("first{} password: LEAK", "y".repeat((4 << 20) - "first password: ".len()));
    for (multiline, before, after) in [("^[a-z]", joined, " END"), ("none", long, &*" z".repeat(200))] {
        let host = Host::new();
        let job = format!("name = 'a'\npaths = ['{}']\nmultiline = '{multiline}'", host.path("in/*.log"));
        host.append("logmesh.toml", &format!("[[collect.jobs]]\n{job}\nmultiline_timeout = '1m'\n"));
        let mut node = host.plan().set("LOGMESH_CONFIG", &host.path("logmesh.toml")).start();
        node.wait_ready();
        let client = &node.client();
        add_rules(client, "a");
        client.run(&["rules", "add", "key", "--redact", "--regex", KEY, "--yes"]);
        let wait_for = |text| eventually(LONG_TIMEOUT, text, || stored(client).contains(text).then_some(()));
        host.append("in/a.log", &before);
        wait_for("first");
        node.kill9();
        host.append("in/a.log", &format!("{after} last words\nnext\n"));
        node.restart();
        wait_for("last words");
        assert_eq!(stored(client).matches("LEAK").count(), 0, "{multiline}");
    }
}

#[test]
fn rules_see_the_text_in_bytes_that_the_node_stores_in_base64() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&[], |plan| plan);
    let client = &node.client();
    add_rules(client, "a");
    // "user=ann password=hunter2 end", and "1234".
    let [text, pin] =
        ["dXNlcj1hbm4gcGFzc3dvcmQ9aHVudGVyMiBlbmQ=", "MTIzNA=="].map(|bytes| json!({"bytesValue": bytes}));
    let attributes =
        json!([{"key": "pin", "value": pin}, {"key": "list", "value": {"arrayValue": {"values": [text]}}}]);
    let scope = json!({"logRecords": [{"body": text, "attributes": attributes}]});
    post(client, "/otlp/v1/logs", json!({"resourceLogs": [{"scopeLogs": [scope]}]}).to_string());
    let event =
        client.post("/cloudevents", &[("ce-id", "1"), ("ce-type", "log")], b"\xff\0\0user=ann password=hunter2 end");
    assert_eq!(event.unwrap().status, 200);
    let stored = stored(client);
    assert!(!stored.contains("aHVudGVy") && !stored.contains("MTIzNA"), "{stored}");
    assert_eq!(stored.matches("cGFzc3dvcmQ9[redacted]bmQ=").count(), 3, "{stored}");
}

#[test]
fn a_forwarder_hides_nothing_from_its_own_rules_or_from_the_secret_ones_of_a_member() {
    let _turn = Weight::Heavy.turn();
    let mesh = members(1);
    let member = &mesh.client(0);
    member.run("rules add open --redact --preset password --selector {z=`open`} --yes");
    member.run("rules add secret --redact --preset password --selector {z=`closed`} --yes");
    let web = start_forwarder(forwarder_plan(&mesh, "web", &create_key(&mesh, &json!({}))));
    for last in ["open", "closed"] {
        for line in ["password=hunter2".to_owned(), parted(1 << 20)] {
            push(&web.client(), sixteen_labels(last), json!([now_nanos().to_string(), line]));
        }
    }
    eventually(LONG_TIMEOUT, "all lines arrive", || (count(member, ALL) == 4).then_some(()));
    assert!(!stored(member).contains("hunter2"));
    assert_eq!(count(member, r#"{l14="v", logmesh_moved="z"}"#), 4);
}

fn add_rules(client: &Client, prefix: &str) {
    client.run(&format!("rules add {prefix}1 --redact --preset password --yes"));
    client.run(&format!("rules add {prefix}2 --redact --regex pin=[0-9]{{4}} --yes"));
}

/// Returns a text of which a cut to `bytes_max` removes the name of a password, but not its value.
fn parted(bytes_max: usize) -> String {
    let filler = "x ".repeat(bytes_max / 4 - 1000);
    format!("{} password=\"{}hunter2\" {filler}", "x ".repeat(bytes_max / 2), "y ".repeat(2000))
}

/// Returns labels of which the last, `z`, is beyond the default limit.
fn sixteen_labels(last: &str) -> Value {
    Value::from_iter((0..15).map(|at| (format!("l{at}"), "v")).chain([("z".to_owned(), last)]))
}

/// Pushes an entry that the node adapts.
fn push(client: &Client, labels: Value, entry: Value) {
    let reply = client.try_push(None, &json!([{"stream": labels, "values": [entry]}]));
    assert!(reply.text().contains("stored, but cut or adapted"), "{}", reply.text());
}

/// Returns all lines, labels and metadata.
fn stored(client: &Client) -> String {
    client.get_with("/loki/api/v1/query_range", &[("query", ALL)]).expect("the node answers").json().to_string()
}

const KEY: &str = "(?s)BEGIN.*?END";
const ALL: &str = r#"{service_name=~".+"}"#;
