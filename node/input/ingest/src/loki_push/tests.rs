//! Tests both formats of Loki's push with the same cases.

use std::time::Duration;

use logmesh_base::time::Timestamp;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};
use prost::Message;
use serde_json::{Value, json};

use super::*;
use crate::sample::logproto::{Entry, Pair, PushRequest, Stream, Time};
use crate::sample::{NOW, Row, corrupt, plain_limits, rows};
use crate::{Accepted, BodyError, Limits};

fn snappy(request: &PushRequest) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(&request.encode_to_vec()).unwrap()
}

/// Streams as labels and entries, independent of the format.
type Streams = Vec<(Vec<(String, String)>, Vec<(i64, Vec<(String, String)>, String)>)>;

fn as_protobuf(streams: &Streams) -> Vec<u8> {
    let pair = |(name, value): &(String, String)| Pair { name: name.clone(), value: value.clone() };
    let entry = |(nanos, metadata, line): &(i64, Vec<(String, String)>, String)| Entry {
        timestamp: Some(Time {
            seconds: nanos.div_euclid(1_000_000_000),
            nanos: nanos.rem_euclid(1_000_000_000) as i32,
        }),
        line: line.clone(),
        structured_metadata: metadata.iter().map(pair).collect(),
    };
    let stream = |(labels, entries): &(Vec<(String, String)>, Vec<_>)| {
        let labels: Vec<String> = labels.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
        let (labels, entries) = (format!("{{{}}}", labels.join(",")), entries.iter().map(entry).collect());
        Stream { labels, entries, hash: 7 }
    };
    snappy(&PushRequest { streams: streams.iter().map(stream).collect() })
}

fn as_json(streams: &Streams) -> Vec<u8> {
    let object = |pairs: &[(String, String)]| {
        let inner: Vec<String> =
            pairs.iter().map(|(name, value)| format!("{}:{}", json!(name), json!(value))).collect();
        format!("{{{}}}", inner.join(" , "))
    };
    let entry = |(nanos, metadata, line): &(i64, Vec<(String, String)>, String)| {
        let metadata = if metadata.is_empty() { String::new() } else { format!(",\n{}", object(metadata)) };
        format!("[\"{nanos}\", {}{metadata}]", json!(line))
    };
    let stream = |(labels, entries): &(Vec<(String, String)>, Vec<_>)| {
        let entries: Vec<String> = entries.iter().map(entry).collect();
        let (labels, values) =
            (format!("\"stream\":{}", object(labels)), format!("\"values\":[{}]", entries.join(",")));
        // Clients may send the labels before or after the entries.
        let (a, b) = if entries.len().is_multiple_of(2) { (labels, values) } else { (values, labels) };
        format!("{{{a},{b},\"other\":[{{}}]}}")
    };
    let streams: Vec<String> = streams.iter().map(stream).collect();
    format!("{{\"streams\":[{}]}}", streams.join(",")).into_bytes()
}

fn wanted(streams: &Streams) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for (labels, entries) in streams {
        let labels = logmesh_base::record::Labels::new(labels.clone()).to_string();
        for (nanos, metadata, line) in entries {
            rows.push((labels.clone(), *nanos, metadata.clone(), line.clone()));
        }
    }
    rows.sort_by_key(|row| row.1 / 3_600_000_000_000);
    rows
}

fn streams() -> impl Strategy<Value = Streams> {
    let nanos = (-7 * 86_400 * 1_000_000_000i64..=600 * 1_000_000_000).prop_map(|since| NOW.as_nanos() + since);
    let metadata = proptest::collection::btree_map("[a-z_][a-z0-9_]{0,3}", ".{0,4}", 0..3)
        .prop_map(|metadata| metadata.into_iter().collect());
    let entry = (nanos, metadata, ".{0,12}");
    let labels = proptest::collection::btree_map("[a-z_][a-z0-9_]{0,3}", "[ -~é]{1,6}", 1..4)
        .prop_map(|labels| labels.into_iter().collect());
    vec((labels, vec(entry, 0..6)), 1..4)
}

proptest! {
    #[test]
    fn records_survive_a_round_trip(streams in streams(), chunk_bytes_max in 1usize..400) {
        let limits = Limits { chunk_bytes_max, ..plain_limits() };
        for accepted in [
            decode_json(&as_json(&streams), &limits, NOW).unwrap(),
            decode_protobuf(&as_protobuf(&streams), &limits, NOW).unwrap(),
        ] {
            prop_assert_eq!(rows(&accepted), wanted(&streams));
            prop_assert_eq!(&accepted.rejected, &crate::Rejected::default());
            let sizes = accepted.groups.iter().flat_map(|group| group.chunks.iter().map(|chunk| chunk.len()));
            let whole = sizes.filter(|size| *size > chunk_bytes_max.max(200)).count();
            prop_assert_eq!(whole, 0, "a chunk with several records exceeds the limit");
        }
    }

    #[test]
    fn corrupt_bodies_never_panic(streams in streams(), change: (usize, u8), cut: usize) {
        let limits = plain_limits();
        let json = corrupt(&as_json(&streams), change, cut);
        let raw = snap::raw::Decoder::new().decompress_vec(&as_protobuf(&streams)).unwrap();
        let whole = corrupt(&as_protobuf(&streams), change, cut);
        let inner = snap::raw::Encoder::new().compress_vec(&corrupt(&raw, change, cut)).unwrap();
        let read = [
            decode_json(&json, &limits, NOW),
            decode_protobuf(&whole, &limits, NOW),
            decode_protobuf(&inner, &limits, NOW),
        ];
        for accepted in read.iter().flatten() {
            rows(accepted);
        }
    }

    #[test]
    fn random_bytes_never_panic(bytes in vec(any::<u8>(), 0..64)) {
        let limits = plain_limits();
        let snapped = snap::raw::Encoder::new().compress_vec(&bytes).unwrap();
        for accepted in [
            decode_json(&bytes, &limits, NOW),
            decode_protobuf(&bytes, &limits, NOW),
            decode_protobuf(&snapped, &limits, NOW),
        ].iter().flatten() {
            rows(accepted);
        }
    }
}

fn decode(body: &Value) -> Result<Accepted, BodyError> {
    decode_json(body.to_string().as_bytes(), &plain_limits(), NOW)
}

#[test]
fn invalid_pushes_are_rejected_with_the_status_of_loki() {
    let entry = |entry: Value| json!({"streams": [{"stream": {"a": "b"}, "values": [entry]}]});
    let now = NOW.to_string();
    for (body, status) in [
        (json!({"streams": []}), 422),
        (json!({"streams": null}), 422),
        (json!({}), 422),
        (json!([]), 400),
        (json!({"streams": {}}), 400),
        (json!({"streams": [7]}), 400),
        (json!({"streams": [{"stream": "a"}]}), 400),
        (entry(json!([NOW.as_nanos(), "line"])), 400),
        (entry(json!([])), 400),
        (entry(json!([now])), 400),
        (entry(json!([now, "line", ["m"]])), 400),
        (entry(json!([now, "line", "m"])), 400),
        (entry(json!([now, "line", {}, {}])), 400),
    ] {
        assert_eq!(decode(&body).map_err(|error| error.status()), Err(status), "{body}");
    }
    for text in ["", "{", "{\"streams\":[]} x", "nonsense", "{\"streams\":[],}"] {
        assert_eq!(decode_json(text.as_bytes(), &plain_limits(), NOW).unwrap_err().status(), 400, "{text}");
    }
    let empty = snappy(&PushRequest::default());
    assert_eq!(decode_protobuf(&empty, &plain_limits(), NOW), Err(BodyError::NoStreams));
    assert_eq!(decode_protobuf(b"", &plain_limits(), NOW).unwrap_err().status(), 400);
}

#[test]
fn the_error_for_a_numeric_timestamp_explains_the_format() {
    let body = json!({"streams": [{"stream": {"a": "b"}, "values": [[1, "line"]]}]});
    let message = decode(&body).unwrap_err().to_string();
    assert!(message.contains("expected a string of nanoseconds"), "{message}");
}

#[test]
fn bodies_that_expand_too_much_are_rejected() {
    let limits = Limits { body_bytes_max: 1000, ..plain_limits() };
    assert_eq!(decode_json(&[b' '; 1001], &limits, NOW), Err(BodyError::too_large(&limits)));
    let large = snap::raw::Encoder::new().compress_vec(&[0; 1001]).unwrap();
    assert_eq!(decode_protobuf(&large, &limits, NOW), Err(BodyError::too_large(&limits)));
    // Ten bytes that announce 64 MiB.
    let claim = [0x80, 0x80, 0x80, 0x20, 0, 0, 0, 0, 0, 0];
    assert_eq!(decode_protobuf(&claim, &plain_limits(), NOW).unwrap_err().status(), 400);
    let small = Limits { chunks_bytes_max: 100, ..plain_limits() };
    let entries: Vec<Value> = (0..10).map(|_| json!([NOW.to_string(), "a line of some length"])).collect();
    let body = json!({"streams": [{"stream": {"a": "b"}, "values": entries}]}).to_string();
    assert_eq!(decode_json(body.as_bytes(), &small, NOW).unwrap_err().status(), 413);
}

#[test]
fn labels_count_towards_the_limit_in_every_window() {
    let limits = Limits { chunks_bytes_max: 100_000, ..plain_limits() };
    let push = |windows: i64| {
        let values: Vec<Value> =
            (0..windows).map(|hours| json!([(NOW.as_nanos() - hours * 3_600_000_000_000).to_string(), "x"])).collect();
        let body = json!({"streams": [{"stream": {"a": "b".repeat(2000)}, "values": values}]}).to_string();
        decode_json(body.as_bytes(), &limits, NOW).map(|accepted| rows(&accepted).len()).map_err(|error| error.status())
    };
    assert_eq!([push(40), push(60)], [Ok(40), Err(413)]);
}

#[test]
fn invalid_records_are_reported_and_the_others_accepted() {
    let limits = Limits { line_bytes_max: 8, ..plain_limits() };
    let at = |seconds: i64| (NOW.as_nanos() + seconds * 1_000_000_000).to_string();
    let values = json!([
        [at(0), "good"], [at(0), "much too long"], [at(-8 * 86_400), "old"], [at(601), "new"], ["1.5", "odd"],
        [at(-7 * 86_400), "oldest"], [at(600), "newest"], [at(1), "nameless", {"": "x"}], ["99999999999999999999", "big"],
    ]);
    let body = json!({"streams": [
        {"stream": {"a-b": "c"}, "values": [[at(0), "x"], [at(0), "y"]]},
        {"stream": {"a": "b"}, "values": values},
        {"stream": {}, "values": [[at(0), "z"]]},
        {"values": [[at(0), "z"]]},
        {"stream": {"a-b": "c"}, "values": [[at(0), "again"]]},
    ]});
    let accepted = decode_json(body.to_string().as_bytes(), &limits, NOW).unwrap();
    let kept: Vec<String> = rows(&accepted).into_iter().map(|row| row.3).collect();
    assert_eq!(kept, ["oldest", "x", "y", "good", "much too", "newest", "nameless", "z", "z", "again"]);
    assert_eq!((accepted.rejected.count, accepted.adapted.count), (4, 6));
    let adapted = accepted.adapted.to_string();
    assert!(adapted.starts_with("6 records were stored, but cut or adapted: in a stream, \"a-b\" is not a label name"));
    assert!(adapted.ends_with("a line has 13 bytes, more than limits.line_bytes_max (8)"), "{adapted}");
    let wanted = [("too old", 0), ("too far in the future", 1), ("\"1.5\" is not an integer", 2)];
    for (sentence, at) in wanted {
        assert!(accepted.rejected.first[at].contains(sentence), "{at}: {:?}", accepted.rejected.first);
    }
    assert_eq!(accepted.rejected.first.len(), wanted.len());
    // Records with rejected timestamps are also summarised, because the node's clock may be wrong.
    let latest_old = Some(NOW.saturating_sub(Duration::from_secs(8 * 86_400)));
    assert_eq!(accepted.rejected.untimely, crate::Untimely { latest_old, has_future: true });
}

#[test]
fn labels_beyond_the_limits_become_metadata_in_any_order() {
    let limits = Limits { label_names_max: 2, label_name_bytes_max: 9, label_value_bytes_max: 4, ..plain_limits() };
    let pairs = |text: &str| -> Vec<(String, String)> {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(name, value)| (name.into(), value.into()))
            .collect()
    };
    for (sent, labels, metadata) in [
        ("z=1 b=2 job=3 y=", r#"{b="2", job="3", logmesh_moved="z"}"#, "k=v z=1"),
        ("a=1 b=2 k=3", r#"{a="1", b="2", logmesh_moved="k"}"#, "k=v label_k=3"),
        (
            "a=1 url=12345 much_too_long=2",
            r#"{a="1", logmesh_moved="much_too_long,url"}"#,
            "k=v much_too_long=2 url=12345",
        ),
        ("k8s.io/a=1 9=2", r#"{k8s_io_a="1", key_9="2"}"#, "k=v"),
        ("a=2 a=1", r#"{a="1", repeat2_a="2"}"#, "k=v"),
        ("a=", r#"{service_name="unknown_service"}"#, "k=v"),
    ] {
        for sent in [pairs(sent), pairs(sent).into_iter().rev().collect()] {
            let streams = vec![(sent, vec![(NOW.as_nanos(), pairs("k=v"), "x".to_owned())])];
            let plain = snap::raw::Decoder::new().decompress_vec(&as_protobuf(&streams)).unwrap();
            for accepted in [decode_json(&as_json(&streams), &limits, NOW), decode_protobuf(&plain, &limits, NOW)] {
                let accepted = accepted.unwrap();
                assert_eq!(rows(&accepted), [(labels.to_owned(), NOW.as_nanos(), pairs(metadata), "x".to_owned())]);
                assert_eq!(accepted.adapted.count, 1);
            }
        }
    }
}

#[test]
fn timestamps_in_other_units_are_recognised() {
    let nanos = NOW.as_nanos();
    for (timestamp, unit) in
        [(nanos / 1_000_000_000, "seconds"), (nanos / 1_000_000, "milliseconds"), (nanos / 1000, "microseconds")]
    {
        let body = json!({"streams": [{"stream": {"a": "b"}, "values": [[timestamp.to_string(), "x"]]}]});
        let said = decode(&body).unwrap().rejected.to_string();
        assert!(said.contains(&format!("looks like {unit}; nanoseconds since 1970 are expected")), "{said}");
    }
    let old = json!({"streams": [{"stream": {"a": "b"}, "values": [[(nanos - 8 * 86_400 * 1_000_000_000).to_string(), "x"]]}]});
    let said = decode(&old).unwrap().rejected.to_string();
    assert!(said.contains("(2023-11-06T22:13:20Z) is too old") && said.contains("limits.past_max)"), "{said}");
}

#[test]
fn messages_are_bounded_but_all_rejections_are_counted() {
    let old: Vec<Value> = (0..50).map(|_| json!(["1", "x"])).collect();
    let stream = |number: usize| json!({"stream": {"a": "b".repeat(2000), "n": number.to_string()}, "values": old});
    let one = decode(&json!({"streams": [stream(0)]})).unwrap().rejected;
    assert_eq!((one.count, one.first.len()), (50, 1), "equal reasons are given once");
    let rejected = decode(&json!({"streams": (0..20).map(stream).collect::<Vec<_>>()})).unwrap().rejected;
    assert_eq!((rejected.count, rejected.first.len()), (1000, crate::Rejected::SENTENCES_MAX));
    assert!(rejected.to_string().len() < 5000);
}

#[test]
fn excess_streams_and_windows_are_reported() {
    let limits = Limits { streams_max: 3, windows_max: 2, ..plain_limits() };
    let streams: Vec<Value> = (0..5)
        .map(|stream| {
            let at = |hours: i64| (NOW.as_nanos() - hours * 3_600_000_000_000).to_string();
            json!({"stream": {"s": stream.to_string()}, "values": [[at(0), "a"], [at(1), "b"], [at(2), "c"]]})
        })
        .collect();
    let body = json!({ "streams": streams }).to_string();
    let accepted = decode_json(body.as_bytes(), &limits, NOW).unwrap();
    assert_eq!((rows(&accepted).len(), accepted.rejected.count), (6, 9));
    let sentences = accepted.rejected.first;
    assert!(sentences[0].contains("windows_max (2)") && sentences[3].contains("streams_max (3)"), "{sentences:?}");
}

#[test]
fn protobuf_labels_may_come_last_and_use_any_quoting() {
    let entry =
        Entry { timestamp: Some(Time { seconds: NOW.as_nanos() / 1_000_000_000, nanos: 5 }), ..Entry::default() };
    let stream = |labels: &str| Stream { labels: labels.to_owned(), entries: vec![entry.clone()], hash: 0 };
    let request = PushRequest { streams: vec![stream("{a=\"1\",b=\"2\"}"), stream("{ b=`2`, a=\"1\", }")] };
    let mut reversed = Vec::new();
    for stream in &request.streams {
        let fields = Stream { labels: String::new(), ..stream.clone() }.encode_to_vec();
        let labels = Stream { labels: stream.labels.clone(), ..Stream::default() }.encode_to_vec();
        let message = [fields, labels].concat();
        reversed.extend([&[0x0a, u8::try_from(message.len()).unwrap()], &message[..]].concat());
    }
    let body = snap::raw::Encoder::new().compress_vec(&reversed).unwrap();
    for body in [snappy(&request), body] {
        let rows = rows(&decode_protobuf(&body, &plain_limits(), NOW).unwrap());
        let labels: Vec<&str> = rows.iter().map(|row| row.0.as_str()).collect();
        assert_eq!(labels, [r#"{a="1", b="2"}"#; 2]);
        assert!(rows.iter().all(|row| row.1 == NOW.as_nanos() + 5));
    }
}

#[test]
fn unusual_protobuf_timestamps_and_labels_are_handled() {
    let at = |seconds, nanos| Some(Time { seconds, nanos });
    let entry = |timestamp| Entry { timestamp, line: "x".into(), ..Entry::default() };
    let entries = vec![entry(None), entry(at(i64::MAX, 0)), entry(at(i64::MIN, -1)), entry(at(1_700_000_000, -1))];
    let streams = vec![
        Stream { labels: "{a=\"b\"}".into(), entries, hash: 0 },
        Stream { labels: "{a=~\"b\"}".into(), entries: vec![entry(at(1_700_000_000, 0))], hash: 0 },
    ];
    let accepted = decode_protobuf(&snappy(&PushRequest { streams }), &plain_limits(), NOW).unwrap();
    assert_eq!(rows(&accepted).iter().map(|row| row.1 - NOW.as_nanos()).collect::<Vec<_>>(), [-1, 0]);
    assert_eq!(accepted.rejected.count, 3);
    assert_eq!(rows(&accepted)[1].2, [("labels".to_owned(), "{a=~\"b\"}".to_owned())]);
    assert!(accepted.adapted.to_string().contains("its labels are not a selector"));
}

#[test]
fn invalid_utf8_in_a_line_is_kept_as_an_escape() {
    let request = PushRequest {
        streams: vec![Stream {
            labels: "{a=\"b\"}".into(),
            entries: vec![Entry {
                timestamp: Some(Time { seconds: 1_700_000_000, nanos: 0 }),
                line: "caf@".into(),
                structured_metadata: Vec::new(),
            }],
            hash: 0,
        }],
    };
    for (invalid, expected) in [(0xe9, r"caf\xe9"), (0xc3, r"caf\xc3")] {
        let raw = request.encode_to_vec().into_iter().map(|byte| if byte == b'@' { invalid } else { byte });
        let body = snap::raw::Encoder::new().compress_vec(&raw.collect::<Vec<u8>>()).unwrap();
        assert_eq!(rows(&decode_protobuf(&body, &plain_limits(), NOW).unwrap())[0].3, expected);
    }
}

#[test]
fn records_before_1970_are_rejected() {
    let limits = Limits { past_max: std::time::Duration::MAX, ..plain_limits() };
    let body = json!({"streams": [{"stream": {"a": "b"}, "values": [["-1", "before"], ["0", "at once"]]}]}).to_string();
    let accepted = decode_json(body.as_bytes(), &limits, Timestamp::from_nanos(0)).unwrap();
    assert_eq!((accepted.record_count, accepted.rejected.count), (1, 1));
}

#[test]
fn levels_are_detected_unless_the_sender_did_it() {
    let body = json!({"streams": [
        {"stream": {"a": "b"}, "values": [
            ["1700000000000000000", "level=warn x"],
            ["1700000000000000000", "an error", {"severity": "DEBUG"}],
            ["1700000000000000000", "an error", {"severity": "odd"}],
            ["1700000000000000000", "an error", {"detected_level": "mine"}],
            ["1700000000000000000", "plain"],
        ]},
        {"stream": {"level": "Critical"}, "values": [["1700000000000000000", "an error"]]},
        {"stream": {"detected_level": "own"}, "values": [["1700000000000000000", "an error"]]},
    ]})
    .to_string();
    let levels = |limits: &Limits| {
        let levels = crate::sample::levels(&decode_json(body.as_bytes(), limits, NOW).unwrap());
        levels.into_iter().map(|level| level.unwrap_or_default()).collect::<Vec<_>>()
    };
    let expected = ["warn", "debug", "error", "mine", "unknown", "critical", ""];
    assert_eq!(levels(&plain_limits()), expected);
    let without = Limits { detect_levels: false, ..plain_limits() };
    assert_eq!(levels(&without), ["", "", "", "mine", "", "", ""]);
}

#[test]
fn the_old_json_format_is_accepted() {
    let time = "2023-11-14T22:13:20.000000007Z";
    let body = json!({"streams": [
        {"labels": "{a=\"b\"}", "entries": [{"ts": time, "line": "x"}, {"line": "y", "ts": "2023-11-14T23:13:20+01:00"}]},
        {"entries": [{"ts": time, "line": "early", "other": []}], "labels": "{c=\"d\"}"},
        {"labels": "{e=\"f\"}", "entries": [{"ts": "soon", "line": "z"}, {"line": "timeless"}, {"ts": time}]},
        {"labels": "nonsense", "entries": [{"ts": time, "line": "z"}]},
        {"labels": "{g=\"h\"}", "entries": null},
    ]});
    let accepted = decode(&body).unwrap();
    let read: Vec<(String, i64, String)> =
        rows(&accepted).into_iter().map(|row| (row.0, row.1 - NOW.as_nanos(), row.3)).collect();
    let wanted = [
        ("{a=\"b\"}", 7, "x"),
        ("{a=\"b\"}", 0, "y"),
        ("{c=\"d\"}", 7, "early"),
        ("{e=\"f\"}", 7, ""),
        ("{logmesh_moved=\"*\", service_name=\"unknown_service\"}", 7, "z"),
    ];
    assert_eq!(read, wanted.map(|(labels, since, line)| (labels.to_owned(), since, line.to_owned())));
    assert_eq!(accepted.rejected.count, 2);
    assert!(accepted.rejected.first[0].contains("ts \"soon\" is not an RFC 3339 time"), "{:?}", accepted.rejected);
    assert!(accepted.adapted.to_string().contains("not a selector"), "{:?}", accepted.adapted);
    for bad in [json!([7]), json!([{"ts": 7}]), json!({})] {
        let body = json!({"streams": [{"labels": "{a=\"b\"}", "entries": bad}]});
        assert_eq!(decode(&body).map_err(|error| error.status()), Err(400), "{body}");
    }
}

#[test]
fn every_list_before_the_labels_is_read() {
    let body = format!(
        r#"{{"streams":[{{"values":[["{NOW}","a"]],"entries":[],"values":[["{NOW}","b"]],"stream":{{"x":"y"}}}}]}}"#
    );
    let accepted = decode_json(body.as_bytes(), &plain_limits(), NOW).unwrap();
    assert_eq!(rows(&accepted).into_iter().map(|row| row.3).collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn both_formats_add_a_service_name() {
    let streams = vec![(vec![("job".to_owned(), "j".to_owned())], vec![(NOW.as_nanos(), vec![], "x".to_owned())])];
    let limits = Limits::default();
    for accepted in
        [decode_json(&as_json(&streams), &limits, NOW), decode_protobuf(&as_protobuf(&streams), &limits, NOW)]
    {
        assert_eq!(rows(&accepted.unwrap())[0].0, r#"{job="j", service_name="j"}"#);
    }
}

/// Returns the stored metadata of a record with the line "an error".
fn stored_metadata(labels: Value, metadata: Value) -> String {
    let body = json!({"streams": [{"stream": labels, "values": [["1700000000000000000", "an error", metadata]]}]});
    let accepted = decode(&body).unwrap();
    assert_eq!(accepted.adapted, Default::default());
    let (_, _, pairs, _) = crate::sample::rows_with_levels(&accepted).remove(0);
    pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_level_that_only_the_sender_detects_is_stored_twice() {
    let stored = |level: &str| stored_metadata(json!({"a": "b"}), json!({"detected_level": level}));
    assert_eq!(stored("error"), "detected_level=error");
    assert_eq!(stored("info"), "detected_level=info detected_level=info");
    assert_eq!(stored("audit"), "detected_level=audit");
}

#[test]
fn metadata_that_queries_would_hide_is_renamed() {
    for (labels, metadata, wanted) in [
        (json!({"job": "a"}), json!({"job": "b", "job_extracted": "c"}), "job=b repeat2_job_extracted=c"),
        (json!({"job": "a", "job_extracted": "c"}), json!({"job": "b"}), "repeat2_job=b"),
        (json!({"app": "a"}), json!({"job": "b", "job_extracted": "c"}), "job=b job_extracted=c"),
        (json!({"job": "a"}), json!({"job": "b"}), "job=b"),
    ] {
        assert_eq!(stored_metadata(labels, metadata), format!("{wanted} detected_level=error"));
    }
}
