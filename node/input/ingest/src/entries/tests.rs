//! Tests of all protocols that decode into entries. A record is written as `LABELS TIME METADATA | LINE`, with the time
//! in nanoseconds after `NOW`, which is 2023-11-14T22:13:20Z.

use bytes::Bytes;
use jiff::tz::{TimeZone, offset};
use proptest::collection::vec;
use proptest::prelude::{any, proptest};

use crate::sample::{NOW, Row, SENDER, corrupt, gzip, plain_limits, rows};
use crate::{Accepted, Arrival, BodyError, Limits, Order, cloudevents, elasticsearch, forward, gelf, syslog};

type Decoder = fn(Arrival<'_>, &[u8]) -> Result<Accepted, BodyError>;

const SYSLOG: Decoder =
    |arrival, input| syslog::decode(arrival, [(SENDER, input)], &syslog::Clocks::in_zone(TimeZone::fixed(offset(1))));
const GELF: Decoder = |arrival, input| gelf::decode(arrival, [input]);
const BULK: Decoder = |arrival, input| Ok(elasticsearch::decode(arrival, input, "default")?.0);
const FORWARD: Decoder = |arrival, input| forward(arrival, input, 1 << 20);
const DOCUMENT: Decoder = |arrival, input| elasticsearch::decode_document(arrival, input, "", "");
const LOKI: Decoder = |arrival, input| crate::loki_push::decode_json(input, arrival.limits, NOW);
const EVENTS: Decoder = |arrival, input| cloudevents::decode(arrival, "application/cloudevents-batch+json", &[], input);
const LINES: Decoder = |arrival, input| crate::lines::decode(input, &[("a".into(), "b".into())], arrival.limits, NOW);
const OTLP: Decoder = |arrival, input| crate::otlp::decode_json(input, arrival.limits, NOW);
const BINARY_EVENT: Decoder = |arrival, input| {
    let attributes = [("id", "1"), ("type", "t"), ("inferenceservicename", "iris")];
    cloudevents::decode(arrival, "", &attributes.map(|(name, value)| (name.into(), value.into())), input)
};

fn forward(arrival: Arrival<'_>, input: &[u8], message_bytes_max: usize) -> Result<Accepted, BodyError> {
    let bounds = forward::Bounds { message_bytes_max, pieces_bytes_max: 0, now: std::time::Instant::now() };
    let message = forward::Message::parse(&Bytes::copy_from_slice(input))?;
    forward::decode(arrival, &[message], &mut forward::Pieces::default(), bounds)
}

fn with_arrival<T>(decode: impl FnOnce(Arrival<'_>) -> T) -> T {
    let limits = Limits { line_bytes_max: 99, metadata_entries_max: 9, metadata_bytes_max: 64 << 10, ..plain_limits() };
    decode(Arrival { limits: &limits, now: NOW, order: &Order::default() })
}

fn check(decoder: Decoder, input: &[u8], expected: &[&str]) {
    let accepted = with_arrival(|arrival| decoder(arrival, input)).unwrap();
    let show = |(labels, nanos, metadata, line): Row| {
        let metadata: String = metadata.iter().map(|(name, value)| format!(" {name}={value}")).collect();
        format!("{} {}{metadata} | {line}", labels.replace('"', ""), nanos - NOW.as_nanos())
    };
    let found: Vec<String> = rows(&accepted).into_iter().map(show).chain(accepted.rejected.first).collect();
    assert_eq!(found, expected, "{}", input.escape_ascii());
}

const CASES: &[(Decoder, &[u8], &[&str])] = &[
    (SYSLOG, br#"<163>1 2023-11-14T22:13:20.003Z h a 7 M [x@1 k="a\"\]\n"][y] text"#,
        &[r#"{app=a, host=h, job=syslog} 3000000 pid=7 msgid=M x_k=a"]\n y=true facility=local4 level=error severity=err | text"#]),
    (SYSLOG, b"<0>1 - - - - - - \xef\xbb\xbf[a]\n", &["{host=10.0.0.1, job=syslog} 0 facility=kern level=fatal severity=emerg | [a]"]),
    (SYSLOG, b"<6>1 - h - - - [open k", &["{host=h, job=syslog} 0 facility=kern level=info severity=info | [open k"]),
    (SYSLOG, b"<6>Nov 14 23:13:21 h su[7]: a: b", &["{app=su, host=h, job=syslog} 1000000000 pid=7 facility=kern level=info severity=info | a: b"]),
    (SYSLOG, b"<6>Nov  9 23:13:20 su: b", &["{app=su, host=10.0.0.1, job=syslog} -432000000000000 facility=kern level=info severity=info | b"]),
    (SYSLOG, b"<6>2023-11-15T22:13:20Z ::1 b", &["{host=::1, job=syslog} 0 facility=kern level=info severity=info original_timestamp=2023-11-15T22:13:20Z | b"]),
    (SYSLOG, b"<6>52: %LINK-3: up", &["{host=10.0.0.1, job=syslog} 0 facility=kern level=info severity=info | 52: %LINK-3: up"]),
    (SYSLOG, b"<192>\xff", &["{host=10.0.0.1, job=syslog} 0 | <192>\\xff"]),
    (SYSLOG, b"<6>1 - h - - - [a][b][c][d][e] m", &["{host=h, job=syslog} 0 | <6>1 - h - - - [a][b][c][d][e] m"]),
    (GELF, br#"{"version":"1.1","host":"h","short_message":"m","timestamp":1700000000.25,"level":4,"_user":9}"#,
        &["{host=h, job=gelf} 250000000 user=9 level=warn severity=warning | m"]),
    (GELF, br#"{"short_message":"m","time":"2023-11-15 07:13:21","_timezone":"Asia/Tokyo"}"#,
        &["{job=gelf} 1000000000 timezone=Asia/Tokyo | m"]),
    (GELF, b"no JSON", &["{job=gelf} 0 | no JSON"]),
    (gelf::decode_body, b"{\"short_message\":\"m\"}\n{\"short_message\":\"m\"}", &["{job=gelf} 0 | m", "{job=gelf} 1 | m"]),
    (BULK, br#"{"create":{"_index":"i"}}
            {"@timestamp":"2023-11-14T22:13:21Z","log":{"file.path":"/a"},"message":"m","host":{"name":"h"},"t":[1],"n":null}
            {"index":{}}
            {"no":"message"}
            {"index":{}}
            {"msg":"m","a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"app":"a"}"#,
        &["{host=h, index=i, job=elasticsearch} 1000000000 log_file_path=/a t=[1] | m",
          r#"{index=default, job=elasticsearch} 1 | {"no":"message"}"#,
          r#"{app=a, index=default, job=elasticsearch} 2 | {"msg":"m","a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"app":"a"}"#]),
    (FORWARD, b"\x93\xa1t\xce\x65\x53\xf1\x01\x82\xa3log\xa2m\n\xaecontainer_name\xa2/c", &["{container=c, job=fluent, tag=t} 1000000000 | m"]),
    (FORWARD, b"\x92\xa1t\x92\x01\x92\x92\xd7\0\x65\x53\xf1\0\0\0\0\x07\x81\xa1k\xc3\x81\x01\x92\xd0\xfe\xc0",
        &[r#"{job=fluent, tag=t} 7 fluent_metadata={"k":true} | {"1":[-2,null]}"#, "an event is not an array of a time and a record"]),
    (FORWARD, b"\x92\xa1t\xc4\x09\x92\0\x81\xa3log\xa1m", &["{job=fluent, tag=t} 0 | m"]),
    (FORWARD, b"\xc0", &[]),
    (LINES, b"{\"ts\":1700000000}\n{\"ts\":1700000000}", &[r#"{a=b} 0 | {"ts":1700000000}"#, r#"{a=b} 1 | {"ts":1700000000}"#]),
    (OTLP, br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[
            {},{},{"timeUnixNano":"1700000000001000000"},{"timeUnixNano":"1700000000001000000"}]}]}]}"#,
      &["{service_name=unknown_service} 0 | ","{service_name=unknown_service} 1 | ","{service_name=unknown_service} 1000000 | ","{service_name=unknown_service} 1000001 | "]),
    (EVENTS, br#"[{"id":"1","type":"t","time":"2023-11-14T22:13:21Z","data":{"a":1}},{"id":"2","type":"t","data_base64":"aGk="}]"#,
        &[r#"{job=cloudevents} 1000000000 ce_id=1 ce_type=t | {"a":1}"#, "{job=cloudevents} 1 ce_id=2 ce_type=t | hi"]),
    // Blank lines.
    (FORWARD, b"\x93\xa1t\0\x82\xa3log\xa0\xa6source\xa6stdout", &["{job=fluent, tag=t} 0 source=stdout | "]),
    (DOCUMENT, br#"{"message":"\r\n"}"#, &["{job=elasticsearch} 0 | "]),
    (DOCUMENT, br#"{"message":"","log":"m"}"#, &["{job=elasticsearch} 0 | m"]),
    (DOCUMENT, br#"{"message":null}"#, &[r#"{job=elasticsearch} 0 | {"message":null}"#]),
    (GELF, br#"{"_log":"l","short_message":""}"#, &["{job=gelf} 0 log=l | "]),
    // Fields that compete.
    (GELF, br#"{"_log":"l","_message":"x","_host":"db","message":"y","host":"h","short_message":"m"}"#,
        &["{host=h, job=gelf} 0 log=l _message=x host=db message=y | m"]),
    (GELF, br#"{"_level":"3","_version":"1.1","_timestamp":1700000009,"timestamp":1.700000001264E9,"level":6,"short_message":"m"}"#,
        &["{job=gelf} 1264000000 _level=3 version=1.1 timestamp=1700000009 level=info severity=info | m"]),
    (gelf::decode_body, br#"[{"short_message":"a","_x":NaN},{"short_message":"b","timestamp":1000000000}]"#,
        &["{job=gelf} 0 x=NaN | a", "{job=gelf} 1 original_timestamp=2001-09-09T01:46:40Z | b"]),
    (DOCUMENT, br#"{"log":"raw","hostname":"b","message":"m","host":"a"}"#, &["{host=a, job=elasticsearch} 0 log=raw hostname=b | m"]),
    // Times.
    (DOCUMENT, br#"{"timestamp":"2023-11-11T00:00:00Z","@timestamp":"2023-11-14T22:13:21Z","msg":"m"}"#,
        &["{job=elasticsearch} 1000000000 timestamp=2023-11-11T00:00:00Z | m"]),
    (DOCUMENT, br#"{"@timestamp":"2023-11-14T22:13:21.5","msg":"m"}"#, &["{job=elasticsearch} 1500000000 | m"]),
    (DOCUMENT, br#"{"@timestamp":"2023-11-15 00:13:20","msg":"m"}"#, &["{job=elasticsearch} 0 original_timestamp=2023-11-15T00:13:20Z | m"]),
    (DOCUMENT, br#"{"@timestamp":"soon","time":1700000001000,"msg":"m"}"#, &["{job=elasticsearch} 1000000000 _timestamp=soon | m"]),
    (DOCUMENT, br#"{"ts":1.700000001e+09,"msg":"m"}"#, &["{job=elasticsearch} 1000000000 ts=1.700000001e+09 | m"]),
    (DOCUMENT, br#"{"date":"1985-04-12T00:00:00Z","msg":"m"}"#, &["{job=elasticsearch} 0 date=1985-04-12T00:00:00Z | m"]),
    (EVENTS, br#"[{"id":"1","time":"2023-11-14T22:13:21"},{"data":"no event"}]"#,
        &["{job=cloudevents} 1000000000 ce_id=1 | ",
          "an event lacks its id and type; send the headers ce-id and ce-type, or both attributes as application/cloudevents+json"]),
    // Names that collide or repeat.
    (DOCUMENT, r#"{"message":"x","名前":"Sato","住所":"Kyoto"}"#.as_bytes(), &["{job=elasticsearch} 0 u540d_u524d=Sato u4f4f_u6240=Kyoto | x"]),
    (DOCUMENT, br#"{"msg":"m","a":{"b":1},"a.b":2,"a_b":3,"_id":4,"id":5}"#, &["{job=elasticsearch} 0 a_u002f_b=1 a_u002e_b=2 a_b=3 _id=4 id=5 | m"]),
    (DOCUMENT, br#"{"msg":"b","msg":"a","k":2,"k":1}"#, &["{job=elasticsearch} 0 msg=b repeat2_k=2 k=1 | a"]),
    (SYSLOG, br#"<6>1 - h - - - [o ip="1" ip="2"] m"#, &["{host=h, job=syslog} 0 o_ip=1 repeat2_o_ip=2 facility=kern level=info severity=info | m"]),
    (OTLP, br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"spanId":"0a","attributes":[{"key":"span_id","value":{"stringValue":"0a"}},
            {"key":"span.id","value":{"stringValue":"0"}},{"key":"a.b","value":{"intValue":1}},{"key":"a_b","value":{"intValue":2}}]}]}]}]}"#,
        &["{service_name=unknown_service} 0 span_id=0a span_u002e_id=0 a_u002e_b=1 a_b=2 | "]),
    (LOKI, br#"{"streams":[{"stream":{"a.b":"1","a_b":"2"},"values":[["1700000000000000000","m",{"k":"1","k":"2"}]]}]}"#,
        &["{a_b=2, a_u002e_b=1} 0 k=1 repeat2_k=2 | m"]),
    // Values of other types.
    (LOKI, br#"{"streams":[{"stream":{"id":42,"ok":false,"no":null,"l":[1]},"values":[
            ["1700000000000000000",{"a":1},{"n":1.5,"no":null,"o":{"p":true}}],["1700000000000000001",null,[]]]}]}"#,
        &[r#"{id=42, l=[1], ok=false} 0 n=1.5 o={"p":true} | {"a":1}"#, "{id=42, l=[1], ok=false} 1 | "]),
    (OTLP, br#"{"resource_logs":[{"scope_logs":[{"log_records":[{"severity_number":"SEVERITY_NUMBER_WARN2","body":"m","attributes":[
            {"key":"a","value":{"intValue":1.5}},{"key":"b","value":{"string_value":7}},{"key":"c","value":{"boolValue":"true"}}]}]}]}]}"#,
        &["{service_name=unknown_service} 0 severity_number=14 a=1.5 b=7 c=true | m"]),
    (BINARY_EVENT, b"\xff", &["{app=iris, job=cloudevents} 0 ce_id=1 ce_type=t ce_inferenceservicename=iris encoding=base64 | /w=="]),
];

#[test]
fn a_time_that_is_not_recognised_is_counted() {
    let message = br#"{"short_message":"m","timestamp":"14 dic 2023 22:13:20"}"#;
    let accepted = with_arrival(|arrival| GELF(arrival, message)).unwrap();
    assert_eq!(accepted.doubts.iter().collect::<Vec<_>>(), [(crate::timestamps::Doubt::Unrecognised, 1)]);
}

#[test]
fn messages_become_records() {
    for (decoder, input, expected) in CASES {
        check(*decoder, input, expected);
    }
}

#[test]
fn a_long_line_from_a_socket_is_cut_and_marked() {
    check(GELF, "ü".repeat(60).as_bytes(), &[&format!("{{job=gelf}} 0 truncated=true | {}", "ü".repeat(49))]);
}

#[test]
fn every_protocol_cuts_long_lines_and_long_fields() {
    let documents: [(Decoder, &str); 5] = [
        (DOCUMENT, r#"{"k":"v","stack":"FIELD","message":"LINE"}"#),
        (gelf::decode_body, r#"{"_k":"v","_stack":"FIELD","short_message":"LINE"}"#),
        (EVENTS, r#"[{"k":"v","stack":"FIELD","id":"1","data":"LINE"}]"#),
        (
            LOKI,
            r#"{"streams":[{"stream":{"a":"b"},"values":[["1700000000000000000","LINE",{"stack":"FIELD","k":"v"}]]}]}"#,
        ),
        (
            OTLP,
            r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"LINE"},"attributes":[
            {"key":"stack","value":{"stringValue":"FIELD"}},{"key":"k","value":{"stringValue":"v"}}]}]}]}]}"#,
        ),
    ];
    for (decoder, document) in documents {
        for (line_bytes, field_bytes) in [(100, 2), (2, 72_000), (300_000, 900_000)] {
            let input =
                document.replace("LINE", &"ü".repeat(line_bytes / 2)).replace("FIELD", &"s".repeat(field_bytes));
            let accepted = with_arrival(|arrival| decoder(arrival, input.as_bytes())).unwrap();
            let (_, _, metadata, line) = rows(&accepted).remove(0);
            let value = |wanted| &metadata.iter().find(|(name, _)| name.trim_start_matches("ce_") == wanted).unwrap().1;
            assert_eq!(
                (line.len(), &**value("truncated"), &**value("k")),
                (line_bytes.min(98), "true", "v"),
                "{document}"
            );
            assert!((field_bytes.min(65_000)..65_536).contains(&value("stack").len()), "{document}");
            assert_eq!((accepted.adapted.count, accepted.rejected.count), (1, 0));
        }
    }
}

#[test]
fn a_compressed_forward_message_keeps_equal_events_apart_and_is_acknowledged() {
    let packed = gzip(&b"\x92\xce\x65\x53\xf1\0\x81\xa3log\xa1m".repeat(2));
    let options = b"\x82\xaacompressed\xa4gzip\xa5chunk\xa2id";
    let frame = [&b"\x93\xa1t\xc4"[..], &[packed.len() as u8], &packed, options].concat();
    check(FORWARD, &frame, &["{job=fluent, tag=t} 0 fluent_chunk=id | m", "{job=fluent, tag=t} 1 fluent_chunk=id | m"]);
    let message = forward::Message::parse(&frame.clone().into()).unwrap();
    assert_eq!((message.unpacked_bytes(99), message.unpacked_bytes(25)), (26, 25));
    assert_eq!(message.acknowledgement().unwrap(), b"\x81\xa3ack\xa2id");
    let error = with_arrival(|arrival| forward(arrival, &frame, 25)).unwrap_err();
    assert!(error.to_string().ends_with("raise listen.message_bytes_max"), "{error}");
}

#[test]
fn each_bulk_action_gets_its_own_status() {
    let body = r#"{"delete":{}} {"create":{}} {} {"update":{}} {} {"index":{}} {"time":"2001-01-01T00:00:00Z"} {"index":{}} {"#;
    let body = body.replace(' ', "\n");
    let (accepted, items) = with_arrival(|arrival| elasticsearch::decode(arrival, body.as_bytes(), "")).unwrap();
    let response: serde_json::Value = serde_json::from_str(&items.response(&accepted)).unwrap();
    let expected = [("delete", 400), ("create", 201), ("update", 400), ("index", 400), ("index", 400)];
    for (at, (verb, status)) in expected.into_iter().enumerate() {
        assert_eq!(response["items"][at][verb]["status"], status, "{response}");
    }
    assert_eq!((accepted.record_count, accepted.rejected.count, &response["errors"]), (1, 4, &true.into()));
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    let packed = [&b"\x93\xa1t\0"[..], &b"\x81\xa1k".repeat(100_000), b"\0"].concat();
    let json = format!("{}1{}", r#"{"k":"#.repeat(100_000), "}".repeat(100_000));
    for (decoder, input) in [(FORWARD, packed), (GELF, json.into_bytes())] {
        assert_eq!(with_arrival(|arrival| decoder(arrival, &input)).unwrap().record_count, 1);
    }
}

proptest! {
    #[test]
    fn no_input_causes_a_panic(change: (usize, u8), cut: usize, noise in vec(any::<u8>(), 0..40)) {
        for (decoder, input, _) in CASES {
            let (before, after) = input.split_at(cut % input.len());
            for input in [corrupt(input, change, cut), [before, &noise, after].concat()] {
                _ = with_arrival(|arrival| decoder(arrival, &input)).map(|accepted| rows(&accepted));
            }
        }
    }

    #[test]
    fn syslog_keeps_every_message(message in r#"<[0-9]{1,3}>(1 |Nov 14 23:13:21 )?(- |[a:ü@ \[\]\\"]|="){0,80}"#) {
        assert_eq!(with_arrival(|arrival| SYSLOG(arrival, message.as_bytes())).unwrap().record_count, 1);
    }
}

#[test]
fn the_level_of_the_protocol_wins() {
    let message = br#"{"short_message":"m","_level":"debug","_log_level":"info","level":3}"#;
    let accepted = with_arrival(|arrival| GELF(arrival, message)).unwrap();
    assert_eq!(crate::sample::levels(&accepted), [Some("error".to_owned())]);
}
