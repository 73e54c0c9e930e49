//! Replays the requests of shippers that the tests cannot install, and checks what each protocol answers when it adapts
//! or refuses records. Fluent Bit's requests have the form that version 5.1.1 sent. Filebeat's follow its source.

use std::io::{Read, Write};

use serde_json::json;

use super::refusals::{connect, start, with_full_disk};
use crate::harness::{Client, Reply, Weight, count, find_all, now_nanos};

#[test]
fn fluent_bit_is_replayed_with_each_output() {
    let _turn = Weight::Light.turn();
    let (_directory, node, address) = start(&["forward+tcp"], |plan| plan);
    let (client, seconds) = (&node.client(), ((now_nanos() / 1_000_000_000) as u32).to_be_bytes());
    let event = |seconds: &[u8], rest: &[u8]| [b"\x92\x92\xd7\0", seconds, b"\0\0\0\0\xdf\0\0\0\0", rest].concat();
    let message = [
        b"\x93\xa7varlogs\x94".to_vec(),
        event(b"\xff\xff\xff\xff", b"\x81\xa8resource\x81\xaaattributes\x81\xacservice.name\xa4shop"),
        event(&seconds, b"\xdf\0\0\0\x02\xa3log\xa7Z\xc3\xbcrich\xa4host\xa3web"),
        event(&seconds, b"\xdf\0\0\0\x02\xa3log\xa0\xa4host\xa3web"),
        event(b"\xff\xff\xff\xfe", b"\x80"),
        b"\xdf\0\0\0\x03\xa5chunk\xa2id\xa4size\x04\xadfluent_signal\0".to_vec(),
    ];
    let (mut connection, mut acknowledgement) = (connect(address), [0; 8]);
    connection.write_all(&message.concat()).unwrap();
    connection.read_exact(&mut acknowledgement).unwrap();
    assert_eq!(&acknowledgement, b"\x81\xa3ack\xa2id");
    assert_eq!(lines(client, r#"{job="fluent"}"#), ["", "Zürich"]);
    assert_eq!(count(client, r#"{host="web"} | fluent_group=~".*shop.*""#), 2);

    let document = json!({"@timestamp": format!("{:.3}", jiff::Timestamp::now()), "log": "bulk", "host": "web"});
    let bulk = format!("{}\n{document}\n", json!({"create": {"_index": "fluent-bit", "_type": "_doc"}}));
    for path in ["/elasticsearch/_bulk", "/elasticsearch/_bulk/?pipeline=p"] {
        assert!(post(client, path, "application/x-ndjson", &bulk).text().contains(r#""errors":false"#), "{path}");
    }
    assert_eq!(count(client, r#"{index="fluent-bit", host="web"} |= "bulk""#), 2);
    let stream = json!({"stream": {"job": "fluent-bit"}, "values": [[now_nanos().to_string(), r#"{"log":"loki"}"#]]});
    assert_eq!(post(client, LOKI, JSON, json!({ "streams": [stream] }).to_string()).status, 204);
    let time = now_nanos().to_le_bytes();
    let otlp =
        [&b"\n\x2d\n\x18\n\x16\n\x0cservice.name\x12\x06\n\x04shop\x12\x11\n\0\x12\x0d\t"[..], &time, b"*\x02\n\0"];
    assert_eq!(post(client, OTLP, "application/x-protobuf", otlp.concat()).status, 200);
    assert_eq!(lines(client, r#"{service_name=~"fluent-bit|shop"}"#), ["", r#"{"log":"loki"}"#]);
}

#[test]
fn filebeat_and_other_clients_of_elasticsearch_are_replayed() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&[], |plan| plan);
    let client = &node.client();
    let setup =
        ["", "_license?human=false", "_ilm/policy/filebeat", "_index_template/filebeat", "_data_stream/filebeat"];
    for path in setup.into_iter().chain(["_ingest/pipeline/filebeat-nginx-access"]) {
        assert_eq!(client.get(&format!("/elasticsearch/{path}")).unwrap().status, 200, "{path}");
    }
    assert_eq!(client.json("/elasticsearch/_nodes/ingest"), json!({"nodes": {}}));
    let document = json!({
        "@timestamp": format!("{:.3}", jiff::Timestamp::now()), "message": "GET /", "host": {"name": "web"},
        "log": {"offset": 0, "file": {"path": "/var/log/a.log"}}, "名前": "Sato", "住所": "Kyoto",
    });
    let bulk =
        format!("{}\n{document}\n", json!({"create": {"_index": "filebeat", "pipeline": "filebeat-nginx-access"}}));
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(bulk.as_bytes()).unwrap();
    let snappy = snap::raw::Encoder::new().compress_vec(bulk.as_bytes()).unwrap();
    for (encoding, body) in [("gzip", gzip.finish().unwrap()), ("snappy", snappy)] {
        let kind = "application/vnd.elasticsearch+json; compatible-with=8";
        let path = "/elasticsearch/_bulk?filter_path=errors%2Citems.%2A.error%2Citems.%2A.status";
        let reply = client.post(path, &[("content-type", kind), ("content-encoding", encoding)], &body).unwrap();
        assert_eq!(reply.json()["items"][0]["create"]["status"], 201, "{encoding}");
    }
    for path in ["/elasticsearch/filebeat/_doc", "/elasticsearch/filebeat/_create/7", "/filebeat/_doc"] {
        let reply = post(client, path, JSON, format!("{document:#}"));
        assert_eq!((reply.status, &reply.json()["result"]), (201, &json!("created")), "{path}");
    }
    let fields = r#"log_file_path="/var/log/a.log" | u540d_u524d="Sato" | u4f4f_u6240="Kyoto""#;
    assert_eq!(count(client, &format!(r#"{{index="filebeat", host="web"}} | {fields}"#)), 5);
    let refused = post(client, "/elasticsearch/filebeat/_doc", JSON, "{");
    assert_eq!((refused.status, &refused.json()["status"]), (400, &json!(400)));
}

#[test]
fn each_protocol_stores_a_cut_line_and_says_so() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&[], |plan| plan.set("LOGMESH_LIMITS_LINE_BYTES_MAX", "4B"));
    let client = &node.client();
    for ((path, kind, body), status) in pushes().into_iter().zip([400, 400, 200, 200, 200, 202]) {
        let reply = post(client, path, kind, body);
        assert_eq!(reply.status, status, "{path}");
        assert!(reply.header("logmesh-records").unwrap().starts_with("stored=1, rejected=0, adapted=1"), "{path}");
        assert!(reply.header("logmesh-warning").unwrap().contains("limits.line_bytes_max (4)"), "{path}");
    }
    assert_eq!(find_all(client, r#"{service_name=~".+"} | truncated="true""#).lines, [("a li".to_owned(), 6)].into());
}

#[test]
fn each_protocol_reports_a_full_disk_so_that_its_senders_try_again() {
    let _turn = Weight::Light.turn();
    let (_directory, node, _) = start(&[], with_full_disk);
    let client = &node.client();
    for ((path, kind, body), status) in pushes().into_iter().zip([507, 507, 503, 503, 503, 507]) {
        let reply = post(client, path, kind, body);
        assert_eq!((reply.status, reply.header("retry-after")), (status, Some("30")), "{path}");
        assert!(reply.text().contains("disk is full"), "{path}");
    }
    assert_eq!(post(client, OTLP, JSON, &pushes()[2].2).json()["code"], 14);
    for (path, status, code) in [(OTLP, 400, 3), ("/otlp/v1/traces", 404, 12)] {
        let reply = post(client, path, "application/x-protobuf", b"\xff");
        let error: Status = prost::Message::decode(&reply.body[..]).unwrap();
        assert_eq!((reply.status, reply.header("content-type")), (status, Some("application/x-protobuf")));
        assert_eq!((error.code, error.message.is_empty()), (code, false));
    }
}

/// `google.rpc.Status`
#[derive(prost::Message)]
struct Status {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
}

/// Returns the path, the content type and the body of a push with one record, for each protocol.
fn pushes() -> [(&'static str, &'static str, String); 6] {
    let stream = json!({"stream": {"user_id": 42}, "values": [[now_nanos().to_string(), "a line"]]});
    let record = json!({"body": {"stringValue": "a line"}});
    [
        (LOKI, JSON, json!({ "streams": [stream] }).to_string()),
        ("/logmesh/v1/lines?app=a", "text/plain", "a line".to_owned()),
        (OTLP, JSON, json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]}).to_string()),
        ("/elasticsearch/_bulk", JSON, "{\"index\":{}}\n{\"message\":\"a line\"}\n".to_owned()),
        ("/cloudevents", "application/cloudevents+json", json!({"id": "1", "type": "t", "data": "a line"}).to_string()),
        ("/gelf", JSON, json!({"short_message": "a line"}).to_string()),
    ]
}

fn post(client: &Client, path: &str, kind: &str, body: impl AsRef<[u8]>) -> Reply {
    client.post(path, &[("content-type", kind)], body.as_ref()).expect("the node answers")
}

fn lines(client: &Client, query: &str) -> Vec<String> {
    find_all(client, query).lines.into_keys().collect()
}

const LOKI: &str = "/loki/api/v1/push";
const OTLP: &str = "/otlp/v1/logs";
const JSON: &str = "application/json";
