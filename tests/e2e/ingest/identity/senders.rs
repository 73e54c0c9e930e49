//! Sends records with fields over each protocol, and waits until the node has stored them.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::{Value, json};

use crate::harness::{Client, SHORT_TIMEOUT, count, eventually, free_address, now_nanos};

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) stream: u8,
    /// Milliseconds since the epoch.
    pub(super) millis: u64,
    pub(super) line: &'static str,
    pub(super) fields: Vec<(&'static str, &'static str)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    LokiJson,
    LokiProtobuf,
    OtlpJson,
    OtlpProtobuf,
    Lines,
    Bulk,
    Gelf,
    CloudEvents,
    Forward,
    Syslog,
}

/// The addresses at which a node listens.
pub(super) struct Sockets {
    forward: SocketAddr,
    syslog: SocketAddr,
}

impl Sockets {
    pub(super) fn new() -> Self {
        Self { forward: free_address(), syslog: free_address() }
    }

    /// Returns the flags that open the sockets.
    pub(super) fn arguments(&self) -> [String; 2] {
        [format!("--listen=forward+tcp://{}", self.forward), format!("--listen=syslog+tcp://{}", self.syslog)]
    }
}

impl Protocol {
    pub(super) const ALL: [Self; 10] = [
        Self::LokiJson,
        Self::LokiProtobuf,
        Self::OtlpJson,
        Self::OtlpProtobuf,
        Self::Lines,
        Self::Bulk,
        Self::Gelf,
        Self::CloudEvents,
        Self::Forward,
        Self::Syslog,
    ];

    /// Whether a node stores timestamps as they are. With the other protocols, it may move equal records apart.
    pub(super) fn keeps_timestamps(self) -> bool {
        matches!(self, Self::LokiJson | Self::LokiProtobuf)
    }

    pub(super) fn send(self, (client, sockets): (&Client, &Sockets), sender: &str, records: &[Record]) {
        let post = |path: &str, content_type: &str, body: &[u8]| {
            let reply = client.post(path, &[("content-type", content_type)], body).unwrap();
            assert!(reply.status < 300, "{self:?}: {}", reply.text());
        };
        let values = |encode: fn(&Record, &str) -> Value| Vec::from_iter(records.iter().map(|one| encode(one, sender)));
        let bytes =
            |encode: fn(&Record, &str) -> Vec<u8>| Vec::from_iter(records.iter().flat_map(|one| encode(one, sender)));
        let text = |value: Value| value.to_string().into_bytes();
        match self {
            Self::LokiJson => {
                let streams: Vec<String> = records.iter().map(|record| loki_json(record, sender)).collect();
                post(LOKI, JSON, format!(r#"{{"streams":[{}]}}"#, streams.join(",")).as_bytes());
            }
            Self::LokiProtobuf => {
                post(LOKI, PROTOBUF, &snap::raw::Encoder::new().compress_vec(&bytes(loki_protobuf)).unwrap());
            }
            Self::OtlpJson => post(OTLP, JSON, &text(json!({ "resourceLogs": values(otlp_json) }))),
            Self::OtlpProtobuf => post(OTLP, PROTOBUF, &bytes(otlp_protobuf)),
            Self::Lines => {
                for same in records.chunk_by(|one, other| one.stream == other.stream) {
                    let lines =
                        same.iter().map(|one| one.with_fields("", json!({ "time": one.time(), "msg": one.line })));
                    let body: String = lines.map(|line| line.to_string() + "\n").collect();
                    post(&format!("/logmesh/v1/lines?app={}", same[0].app(sender)), "text/plain", body.as_bytes());
                }
            }
            Self::Bulk => post("/elasticsearch/_bulk", "application/x-ndjson", &bytes(bulk)),
            Self::Gelf => post("/gelf", JSON, &bytes(gelf)),
            Self::CloudEvents => {
                post("/cloudevents", "application/cloudevents-batch+json", &text(values(cloud_event).into()));
            }
            Self::Forward => {
                let mut connection = TcpStream::connect(sockets.forward).unwrap();
                connection.set_read_timeout(Some(SHORT_TIMEOUT)).unwrap();
                let start = [&[0x93][..], &packed("tag"), &[0xdc, 0, records.len() as u8]].concat();
                let message = [start, bytes(forward_entry), vec![0x81], packed("chunk"), packed("1")].concat();
                connection.write_all(&message).unwrap();
                let mut acknowledgement = [0; 7];
                connection.read_exact(&mut acknowledgement).unwrap();
                assert_eq!(acknowledgement, *b"\x81\xa3ack\xa11");
            }
            Self::Syslog => {
                // Syslog has no acknowledgement, but the messages of a connection are stored in their order.
                let mark = format!("mark{}", now_nanos());
                let messages = [bytes(syslog), syslog(&records[0], &mark)].concat();
                TcpStream::connect(sockets.syslog).unwrap().write_all(&messages).unwrap();
                let marked = format!("{{app={:?}}}", records[0].app(&mark));
                eventually(SHORT_TIMEOUT, "the messages arrive", || (count(client, &marked) > 0).then_some(()));
            }
        }
    }
}

impl Record {
    /// Returns the name of the record's service.
    pub(super) fn app(&self, sender: &str) -> String {
        format!("{sender}-{}", self.stream)
    }

    fn nanos(&self) -> u64 {
        self.millis * 1_000_000
    }

    fn time(&self) -> String {
        format!("{:.3}", jiff::Timestamp::from_millisecond(self.millis as i64).unwrap())
    }

    fn with_fields(&self, prefix: &str, mut object: Value) -> Value {
        self.fields.iter().for_each(|(name, value)| object[format!("{prefix}{name}")] = json!(value));
        object
    }
}

/// Writes the text itself, because a map would sort the fields.
fn loki_json(record: &Record, sender: &str) -> String {
    let fields: Vec<String> = record.fields.iter().map(|(name, value)| format!("{name:?}:{value:?}")).collect();
    let value = format!(r#"["{}",{:?},{{{}}}]"#, record.nanos(), record.line, fields.join(","));
    format!(r#"{{"stream":{{"app":{:?}}},"values":[{value}]}}"#, record.app(sender))
}

fn loki_protobuf(record: &Record, sender: &str) -> Vec<u8> {
    let time = [vec![8], varint(record.millis / 1000), vec![16], varint(record.nanos() % 1_000_000_000)].concat();
    let pairs = record.fields.iter().flat_map(|(name, value)| field(3, [field(1, name), field(2, value)].concat()));
    let entry = [field(1, time), field(2, record.line), pairs.collect()].concat();
    field(1, [field(1, format!("{{app={:?}}}", record.app(sender))), field(2, entry)].concat())
}

fn otlp_json(record: &Record, sender: &str) -> Value {
    let pair = |name: &str, value: &str| json!({ "key": name, "value": { "stringValue": value } });
    let attributes: Vec<Value> = record.fields.iter().map(|(name, value)| pair(name, value)).collect();
    let (time, body) = (record.nanos().to_string(), json!({ "stringValue": record.line }));
    json!({
        "resource": { "attributes": [pair("service.name", &record.app(sender))] },
        "scopeLogs": [{ "logRecords": [{ "timeUnixNano": time, "body": body, "attributes": attributes }] }],
    })
}

fn otlp_protobuf(record: &Record, sender: &str) -> Vec<u8> {
    let pair = |name: &str, value: &str| [field(1, name), field(2, field(1, value))].concat();
    let attributes = record.fields.iter().flat_map(|(name, value)| field(6, pair(name, value))).collect();
    let log = [vec![9], record.nanos().to_le_bytes().to_vec(), field(5, field(1, record.line)), attributes].concat();
    field(1, [field(1, field(1, pair("service.name", &record.app(sender)))), field(2, field(2, log))].concat())
}

fn bulk(record: &Record, sender: &str) -> Vec<u8> {
    let document = json!({ "@timestamp": record.time(), "message": record.line, "app": record.app(sender) });
    format!("{}\n{}\n", json!({ "create": { "_index": "logs" } }), record.with_fields("", document)).into_bytes()
}

fn gelf(record: &Record, sender: &str) -> Vec<u8> {
    let message = json!({ "version": "1.1", "host": "web", "short_message": record.line, "_app": record.app(sender) });
    let (seconds, millis) = (record.millis / 1000, record.millis % 1000);
    let rest = record.with_fields("_", message).to_string();
    format!("{{\"timestamp\":{seconds}.{millis:03},{}\n", &rest[1..]).into_bytes()
}

fn cloud_event(record: &Record, sender: &str) -> Value {
    let event = json!({
        "specversion": "1.0", "id": "1", "source": "test", "type": "log",
        "time": record.time(), "inferenceservicename": record.app(sender), "data": record.line,
    });
    record.with_fields("", event)
}

fn syslog(record: &Record, sender: &str) -> Vec<u8> {
    let fields: String = record.fields.iter().map(|(name, value)| format!(" {name}={value:?}")).collect();
    let data = if fields.is_empty() { "-".to_owned() } else { format!("[m{fields}]") };
    format!("<14>1 {} web {} - - {data} {}\n", record.time(), record.app(sender), record.line).into_bytes()
}

/// Returns an array of MessagePack with an `EventTime` and a map.
fn forward_entry(record: &Record, sender: &str) -> Vec<u8> {
    let time = [record.millis / 1000, record.nanos() % 1_000_000_000].map(|part| (part as u32).to_be_bytes());
    let texts = [packed("app"), packed(&record.app(sender)), packed("log"), packed(record.line)].concat();
    let fields = record.fields.iter().flat_map(|(name, value)| [packed(name), packed(value)].concat()).collect();
    [vec![0x92, 0xd7, 0], time.concat(), vec![0x82 + record.fields.len() as u8], texts, fields].concat()
}

/// Returns a string of MessagePack with less than 32 bytes.
fn packed(text: &str) -> Vec<u8> {
    [&[0xa0 + text.len() as u8], text.as_bytes()].concat()
}

/// Returns a field of protobuf with a length.
fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    [&[number << 3 | 2][..], &varint(content.as_ref().len() as u64), content.as_ref()].concat()
}

fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(number, &mut bytes);
    bytes
}

const LOKI: &str = "/loki/api/v1/push";
const OTLP: &str = "/otlp/v1/logs";
const JSON: &str = "application/json";
const PROTOBUF: &str = "application/x-protobuf";
