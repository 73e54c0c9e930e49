//! An answer says what was stored, and what is sent again counts once.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, UdpSocket};

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::{SignedDuration, Timestamp};
use logmesh_store::damage::search;
use serde_json::{Value, json};

use super::refusals::{connect, start, with_full_disk};
use crate::harness::{Client, LONG_TIMEOUT, Reply, Weight, count, eventually, find_all};

#[test]
fn a_record_that_is_too_old_for_its_class_is_refused_or_stored() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["forward+tcp"], |plan| plan);
    let (client, old) = (&node.client(), Timestamp::now() - SignedDuration::from_hours(40 * 24));
    client.run("retention set long --keep 90d --yes");
    client.run("retention assign long --selector {index=`audit`} --yes");
    client.run("rules add noise --drop --regex noise --yes");
    let item = |(index, time, message): (&str, Timestamp, &str)| {
        format!(
            "{}\n{}\n",
            json!({"index": {"_index": index}}),
            json!({"@timestamp": time.to_string(), "message": message})
        )
    };
    let items = [("web", Timestamp::now(), "a"), ("web", old, "noise"), ("web", old, "b"), ("audit", old, "c")];
    let answer = post(client, BULK, ["{\"delete\":{}}\n".to_owned(), items.map(item).concat()].concat()).json();
    let shown = |item: &Value| format!("{} {}", item["index"]["_index"], item["index"]["status"]);
    let statuses = Vec::from_iter(answer["items"].as_array().unwrap()[1..].iter().map(shown));
    assert_eq!(statuses, [r#""web" 201"#, r#""web" 201"#, r#""web" 400"#, r#""audit" 201"#], "{answer}");
    assert_eq!(post(client, BULK, item(items[2])).json()["errors"], true);

    // Forward has no answer for a single record.
    for id in ["1", "2", "1"] {
        send(address, &packed(&event(old.as_second(), "old"), id), id);
    }
    assert_eq!(count(client, r#"{job="fluent"} | original_timestamp!="""#), 2);
}

#[test]
fn the_status_reports_a_message_that_a_socket_has_dropped() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["syslog+tcp"], |plan| plan.set("LOGMESH_COPIES", "1"));
    node.client().run("status --check");
    connect(address).write_all(b"99999999 <13>a message that is too large").unwrap();
    let said = eventually(LONG_TIMEOUT, "the check fails", || node.client().try_run("status --check").err());
    assert!(said.contains("syslog+tcp: malformed (1, "), "{said}");
    assert!(doubts(&node.client()).is_null());
}

#[test]
fn answers_warn_of_datagrams_that_the_node_has_dropped() {
    let _turn = Weight::Heavy.turn();
    let (_directory, node, address) = start(&["syslog+udp"], with_full_disk);
    let (client, socket) = (&node.client(), UdpSocket::bind("127.0.0.1:0").unwrap());
    assert!(doubts(client).is_null());
    (0..400).for_each(|_| _ = socket.send_to(&[b'x'; 60_000], address).unwrap());
    eventually(LONG_TIMEOUT, "answers warn", || (doubts(client)[0]["reason"] == "uncollected").then_some(()));
}

#[test]
fn a_document_or_an_event_that_is_sent_again_with_its_id_counts_once() {
    let _turn = Weight::Light.turn();
    let (_directory, mut node, address) = start(&["forward+tcp"], |plan| plan);
    let (client, now) = (&node.client(), Timestamp::now());
    let (time, equal) = (format!("{now:.0}"), event(now.as_second(), "equal"));
    let send_dated = |ids: &[&str]| {
        for id in ids {
            let document = json!({"@timestamp": time, "message": "equal"});
            post(client, BULK, format!("{}\n{document}\n", json!({"create": {"_id": id}})));
            post(client, &format!("/elasticsearch/single/_doc/{id}"), document.to_string());
            let headers = [("ce-id", *id), ("ce-type", "log"), ("ce-time", &time)];
            assert_eq!(client.post("/cloudevents", &headers, b"equal").unwrap().status, 200);
            send(address, &packed(&equal.repeat(2), id), id);
        }
    };
    let counts = |line: &str| {
        ["elasticsearch", "cloudevents", "fluent"].map(|job| count(client, &format!("{{job={job:?}}} |= {line:?}")))
    };
    send_dated(&["1", "2", "1"]);
    assert_eq!(counts("equal"), [4, 2, 4]);

    let send_undated = |id: &str| {
        post(client, BULK, format!("{}\n{}\n", json!({"index": {"_id": id}}), json!({"message": "other"})));
        send(address, &packed(&[event(0, "other"), event(1_000_000_000, "other")].concat(), id), id);
        send(address, &[b"\x94\xa1t", &event(now.as_second(), "other")[1..], &options(id)].concat(), id);
    };
    ["1", "2", "1"].into_iter().for_each(send_undated);
    assert_eq!(counts("other"), [2, 0, 6]);

    node.kill9();
    node.restart();
    send_dated(&["2", "3"]);
    assert_eq!(counts("equal"), [6, 3, 6]);
    ["3", "2"].into_iter().for_each(send_undated);
    assert_eq!(counts("other"), [3, 0, 9]);
}

#[test]
fn versions_of_a_document_with_one_length_count_once_across_a_restart() {
    let _turn = Weight::Light.turn();
    let (_directory, mut node, _) = start(&["forward+tcp"], |plan| plan);
    let version = |message| format!("{}\n{}\n", json!({"index": {"_id": "1"}}), json!({"message": message}));
    post(&node.client(), BULK, ["open", "done"].map(version).concat());
    node.kill9();
    node.restart();
    post(&node.client(), BULK, ["open", "done"].map(version).concat());
    assert_eq!(count(&node.client(), r#"{job="elasticsearch"}"#), 2);
}

#[test]
fn an_erasure_leaves_no_hash_of_an_id() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&["forward+tcp"], |plan| plan);
    let document = format!("{}\n{}\n", json!({"index": {"_id": "ann@example.org"}}), json!({"message": "left"}));
    post(&node.client(), BULK, document);
    assert!(!search(&node.plan.data, "given/0").is_empty());
    node.client().run("delete --text ann@example.org --now --yes");
    let is_erased = || node.client().run("delete --status").contains("  erased  ").then_some(());
    eventually(LONG_TIMEOUT, "the text is erased", is_erased);
    assert_eq!(search(&node.plan.data, "given/0").len(), 0);
}

#[test]
fn a_large_chunk_is_stored_in_parts_and_once() {
    let _turn = Weight::Heavy.turn();
    let (_directory, node, address) = start(&["forward+tcp"], |plan| plan);
    let (client, second) = (&node.client(), Timestamp::now().as_second());
    let plain = packed(&events(second, "plain", 20_000), "1");
    // A sender that loses its connection sends the whole chunk again.
    _ = connect(address).write_all(&plain[..plain.len() / 2]);
    send(address, &plain, "1");
    let array = [&b"\x93\xa1t\xdc"[..], &20_000_u16.to_be_bytes(), &events(second, "array", 20_000), &options("2")];
    send(address, &array.concat(), "2");
    for (name, level) in [("small", Compression::fast()), ("large", Compression::none())] {
        let gzip = compressed(&events(second, name, 20_000), level, "3");
        (0..2).for_each(|_| send(address, &gzip, "3"));
    }
    for name in ["plain", "array", "small", "large"] {
        assert_eq!(count(client, &format!(r#"{{job="fluent"}} |= "{name}""#)), 20_000, "{name}");
    }
}

#[test]
fn large_chunks_that_begin_alike_count_by_their_ids() {
    let _turn = Weight::Heavy.turn();
    let (_directory, mut node, address) = start(&["forward+tcp"], |plan| plan);
    let (client, second) = (&node.client(), Timestamp::now().as_second());
    let chunk = |id| packed(&[events(second, "equal", 1).repeat(5000), event(second, id)].concat(), id);
    ["1", "2"].into_iter().for_each(|id| send(address, &chunk(id), id));
    assert_eq!(count(client, r#"{job="fluent"}"#), 10_002);
    node.kill9();
    node.restart();
    send(address, &chunk("2"), "2");
    assert_eq!(count(client, r#"{job="fluent"}"#), 10_002);
}

#[test]
fn equal_events_with_fine_times_count_by_their_ids() {
    let _turn = Weight::Light.turn();
    let (_directory, mut node, address) = start(&["forward+tcp"], |plan| plan);
    let (client, second) = (&node.client(), Timestamp::now().as_second() as u32 - 1);
    let fine = |nanos: u32, line: &str| {
        [&b"\x92\xd7\0"[..], &second.to_be_bytes(), &nanos.to_be_bytes(), &event(0, line)[6..]].concat()
    };
    let events = [fine(123_456_789, "nanos").repeat(3), fine(234_567_000, "micros").repeat(1000), fine(7, "lone")];
    let send_all = |ids: &[&str]| {
        for id in ids {
            send(address, &packed(&events.concat(), id), id);
            send(address, &[b"\x94\xa1t", &fine(9, "single")[1..], &options(id)].concat(), id);
        }
        ["nanos", "micros", "lone", "single"].map(|line| count(client, &format!("{{job=`fluent`}} |= {line:?}")))
    };
    assert_eq!(send_all(&["A", "B", "A"]), [6, 2000, 2, 2]);
    node.kill9();
    node.restart();
    assert_eq!(send_all(&["C"]), [9, 3000, 3, 3]);
    assert_eq!(send_all(&["B", "A"]), [9, 3000, 3, 3]);
    let series = |query: &str| {
        let answer = client.get_with("/loki/api/v1/query", &[("query", query)]).unwrap().json();
        answer["data"]["result"].as_array().unwrap().len()
    };
    let all = "count_over_time({job=`fluent`}[1h])";
    assert_eq!([series(all), series(&format!("sum by (fluent_chunk) ({all})"))], [1, 3]);
}

#[test]
#[ignore = "sends 512 MB; make soak-senders runs it"]
fn the_largest_chunk_of_fluentd_stays_within_the_memory_budget() {
    let _turn = Weight::Alone.turn();
    let (_directory, node, address) = start(&["forward+tcp"], |plan| plan.set("LOGMESH_MEMORY", "256MiB"));
    let second = Timestamp::now().as_second();
    send(address, &packed(&events(second, "plain", 275_000), "1"), "1");
    send(address, &compressed(&events(second, "small", 275_000), Compression::fast(), "2"), "2");
    let peak = node.memory("VmHWM");
    println!("peak memory: {} MiB", peak >> 20);
    assert!(peak < 256 << 20);
    assert_eq!(count(&node.client(), r#"{job="fluent"}"#), 550_000);
}

#[test]
fn equal_lines_of_two_files_count_twice_and_a_file_that_is_pushed_again_adds_nothing() {
    let _turn = Weight::Light.turn();
    let (directory, node, _) = start(&[], |plan| plan);
    let time = Timestamp::now().strftime("%d/%b/%Y:%T +0000").to_string();
    let push = |name: &str, paths: &str| {
        let (file, line) =
            (directory.path().join(name), |path| format!("10.0.0.1 - - [{time}] \"GET /{path}\" 200 2\n"));
        fs::write(&file, String::from_iter(paths.split(' ').map(line))).unwrap();
        node.client().run(&["push", file.to_str().unwrap()]);
        count(&node.client(), r#"{job="push"} |= "health""#)
    };
    for (name, paths, expected) in [
        ("a.log", "a health", 1),
        ("b.log", "b health", 2),
        ("a.log", "a health", 2),
        ("a.log.1", "a health health", 3),
        ("c.log", "health c", 4),
        ("d.log", "health d", 5),
        ("e.log", "health", 6),
        ("f.log", "health", 7),
        ("e.log", "health", 7),
        ("g.log", "health health g health", 10),
        ("h.log", "health health h health", 11),
        ("h.log.1", "health health h health health", 12),
        ("g.log", "health health g health", 12),
    ] {
        assert_eq!(push(name, paths), expected, "{name}: {paths}");
    }
}

#[test]
fn each_protocol_announces_a_cut_where_its_clients_look() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&[], |plan| plan);
    let (client, line, cause) = (&node.client(), "x".repeat(1_100_000), "limits.line_bytes_max");
    let otlp = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": line}}]}]}]});
    let partial = &post(client, "/otlp/v1/logs", otlp.to_string()).json()["partialSuccess"];
    assert!(partial["rejectedLogRecords"] == "0" && partial["errorMessage"].to_string().contains(cause), "{partial}");
    let document = json!({ "message": line });
    for (path, body) in [(BULK, format!("{{\"index\":{{}}}}\n{document}\n")), ("/a/_doc", document.to_string())] {
        assert!(
            post(client, path, body).header("warning").is_some_and(|it| it.starts_with("299 ") && it.contains(cause))
        );
    }
    assert!(post(client, "/gelf", document.to_string()).text().contains(cause));
    assert_eq!(find_all(client, r#"{service_name=~".+"} | truncated="true""#).lines.into_values().sum::<u64>(), 4);
}

fn doubts(client: &Client) -> Value {
    let reply = client.get_with("/loki/api/v1/query_range", &[("query", "{job=`syslog`}")]);
    reply.expect("the node answers").json()["doubts"].take()
}

pub(super) fn post(client: &Client, path: &str, body: String) -> Reply {
    let reply = client.post(path, &[("content-type", "application/json")], body.as_bytes()).expect("the node answers");
    assert!(reply.status < 300, "{path}: {}", reply.text());
    reply
}

/// Sends a Forward message on a new connection, and waits for its acknowledgement.
pub(super) fn send(address: SocketAddr, message: &[u8], id: &str) {
    let (mut connection, expected) = (connect(address), [b"\x81\xa3ack", &text(id)[..]].concat());
    let mut acknowledgement = vec![0; expected.len()];
    connection.write_all(message).expect("the node reads the message");
    connection.read_exact(&mut acknowledgement).expect("the node acknowledges it");
    assert_eq!(acknowledgement, expected);
}

/// Returns events of about 930 bytes.
fn events(second: i64, name: &str, count: usize) -> Vec<u8> {
    Vec::from_iter((0..count).map(|number| event(second, &format!("{name} {number:905}")))).concat()
}

fn event(second: i64, line: &str) -> Vec<u8> {
    [&b"\x92\xce"[..], &(second as u32).to_be_bytes(), b"\x81\xa3log", &text(line)].concat()
}

fn packed(events: &[u8], id: &str) -> Vec<u8> {
    [&b"\x93\xa1t"[..], &text(events), &options(id)].concat()
}

fn compressed(events: &[u8], level: Compression, id: &str) -> Vec<u8> {
    let mut gzip = GzEncoder::new(Vec::new(), level);
    gzip.write_all(events).expect("writing to memory succeeds");
    let events = text(gzip.finish().expect("writing to memory succeeds"));
    [&b"\x93\xa1t"[..], &events, b"\x82\xaacompressed\xa4gzip", &options(id)[1..]].concat()
}

pub(super) fn options(id: &str) -> Vec<u8> {
    [&b"\x81\xa5chunk"[..], &text(id)].concat()
}

/// Returns a string of MessagePack.
pub(super) fn text(content: impl AsRef<[u8]>) -> Vec<u8> {
    [&[0xdb][..], &(content.as_ref().len() as u32).to_be_bytes(), content.as_ref()].concat()
}

const BULK: &str = "/elasticsearch/_bulk";
