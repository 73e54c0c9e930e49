//! Streams get the right classes, and only affected queries get warnings.

use logmesh_ingest::{Limits, loki_push};
use serde_json::json;

use super::*;

fn retention() -> Arc<Retention> {
    let mut table = PolicyTable::from_iter([
        ("retention/class/short", "1 7200/ 7200/"),
        ("retention/class/long", "2 360000/9 360000/9"),
        ("retention/assigned/shop/", "2"),
        (r#"retention/assigned/shop/{app=~"debug|both"}"#, "1"),
        (r#"retention/assigned/shop/{app="both"}"#, "0"),
        ("retention/assigned/early/", "3"),
        ("retention/used/shop/2", ""),
    ]);
    table.merge(Definitions::of(&table).named("long").unwrap().eviction(Window(NOW - 50)));
    Arc::new(Retention::of(Arc::new(table)))
}

/// Pushes a line for each of three streams. `kept` lists classes and lines.
fn check(tenant: &str, hours_ago: u32, kept: &[&str], said: &str) {
    let (classifier, now) = (retention().classifier(tenant, Duration::from_hours(10)), Window(NOW).start());
    let at = Window(NOW - hours_ago).start().to_string();
    let streams = ["web", "debug", "both"].map(|app| json!({ "stream": { "app": app }, "values": [[at, app]] }));
    let limits = Limits { past_max: classifier.longest(), ..Limits::default() };
    let mut accepted =
        loki_push::decode_json(json!({ "streams": streams }).to_string().as_bytes(), &limits, now).unwrap();
    let mut found = Vec::new();
    for ((class, _), chunks) in classifier.divide(&mut accepted, now) {
        let chunk = Chunk::decode(&chunks[0]).unwrap();
        for record in chunk.records().map(Result::unwrap) {
            let labels = Labels::from_bytes(chunk.streams[record.stream as usize]).unwrap();
            assert_eq!(labels.value("app").map(str::as_bytes), Some(record.line));
            found.push(format!("{} {}", class.0, labels.value("app").unwrap()));
        }
    }
    assert_eq!(found, kept);
    assert_eq!((accepted.record_count, accepted.rejected.count), (kept.len() as u64, 3 - kept.len() as u64));
    assert!(accepted.rejected.to_string().contains(said), "{}", accepted.rejected);
}

#[test]
fn each_record_gets_its_class_or_is_rejected() {
    check("other", 0, &["0 web", "0 debug", "0 both"], "");
    check("other", 11, &[], "mesh.retention");
    check("shop", 0, &["0 both", "1 debug", "2 web"], "");
    check("shop", 3, &["0 both", "2 web"], "retention of the class short");
    check("shop", 50, &["2 web"], "retention of the class default");
    check("shop", 51, &[], "disk budget of the class long");
    check("early", 900, &["3 web", "3 debug", "3 both"], "");
}

#[test]
fn selectors_match_labels_that_a_limit_has_moved() {
    let now = Window(NOW).start();
    for (moved, class) in [("app", 1), ("trace", 2)] {
        let (stream, values) = (json!({ MOVED_LABELS: moved }), json!([[now.to_string(), "", { "app": "debug" }]]));
        let body = json!({ "streams": [{ "stream": stream, "values": values }] });
        let mut accepted = loki_push::decode_json(body.to_string().as_bytes(), &Limits::default(), now).unwrap();
        let classifier = retention().classifier("shop", Window::LENGTH);
        assert!(classifier.divide(&mut accepted, now).into_keys().eq([(Class(class), Window(NOW))]));
    }
}

#[test]
fn a_stream_with_unknown_labels_gets_the_longest_retention_that_it_may_have() {
    let table = PolicyTable::from_iter([
        ("retention/class/short", "1 7200/ 7200/"),
        ("retention/class/long", "2 360000/ 360000/"),
        (r#"retention/assigned/shop/{app="audit", namespace="bank"}"#, "2"),
        (r#"retention/assigned/shop/{app!="web"}"#, "1"),
    ]);
    let classifier = Arc::new(Retention::of(Arc::new(table))).classifier("shop", Duration::from_hours(10));
    for (namespace, unknown, class) in [("bank", "team,app", 2), ("other", "app", 0), ("bank", "team", 1)] {
        let (now, stream) = (Window(NOW).start(), json!({ "namespace": namespace, "unknown_labels": unknown }));
        let body = json!({ "streams": [{ "stream": stream, "values": [[now.to_string(), ""]] }] });
        let mut accepted = loki_push::decode_json(body.to_string().as_bytes(), &Limits::default(), now).unwrap();
        assert!(classifier.divide(&mut accepted, now).into_keys().eq([(Class(class), Window(NOW))]), "{stream}");
    }
}

#[test]
fn only_queries_that_may_lack_evicted_records_get_a_warning() {
    for (tenant, hours_ago, count) in [("shop", 51, 1), ("shop", 50, 0), ("other", 51, 0)] {
        let range = TimeRange { start: Window(NOW - hours_ago).start(), end: Timestamp::MAX };
        assert_eq!(retention().warnings(&[tenant.to_owned()], range).len(), count, "{tenant} {hours_ago}");
    }
}

const NOW: u32 = 500_000;
