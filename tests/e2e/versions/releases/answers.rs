//! Compares an answer with the one that a release gave. A later release may add fields, but no entries or labels.

use logmesh_protocol::query::Doubt;
use serde_json::{Value, json};

use super::call::Outcome;
use crate::harness::Weight;

/// Returns the part of an outcome that depends only on the stored data.
pub(super) fn of(outcome: &Outcome) -> Value {
    let mut body = outcome.text.parse().unwrap_or_else(|_| Value::from(outcome.text.as_str()));
    remove_measurements(&mut body);
    // The words of an error can change.
    let body = if outcome.status < 400 { body } else { Value::Null };
    json!({ "status": outcome.status, "complete": outcome.headers.get("logmesh-complete"), "body": body })
}

/// Describes the first place where `found` lacks something of `expected`. A null in `expected` matches everything.
pub(super) fn difference(expected: &Value, found: &Value) -> Option<String> {
    match (expected, found) {
        (Value::Null, _) => None,
        (Value::Object(expected), Value::Object(found)) => expected.iter().find_map(|(name, expected)| {
            let found = found.get(name).unwrap_or(&Value::Null);
            let is_labels = LABELS.contains(&name.as_str());
            let difference = if is_labels { inequality(expected, found) } else { difference(expected, found) };
            difference.map(|difference| format!(".{name}{difference}"))
        }),
        (Value::Array(expected), Value::Array(found)) if expected.len() == found.len() => {
            let mut pairs = expected.iter().zip(found).enumerate();
            pairs.find_map(|(at, (one, other))| difference(one, other).map(|difference| format!("[{at}]{difference}")))
        }
        _ if mapping(expected).is_some_and(|expected| Some(expected) == mapping(found)) => None,
        _ => inequality(expected, found),
    }
}

/// Reads a text of several lines as a mapping of YAML, in which quotes do not matter.
fn mapping(text: &Value) -> Option<Value> {
    serde_saphyr::from_str(text.as_str().filter(|text| text.contains('\n'))?).ok().filter(Value::is_object)
}

fn inequality(expected: &Value, found: &Value) -> Option<String> {
    (expected != found).then(|| format!(": expected {:.400}, found {:.400}", expected.to_string(), found.to_string()))
}

fn remove_measurements(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            // This doubt lasts only until the next report of a forwarder.
            if let Some(Value::Array(doubts)) = fields.get_mut("doubts") {
                doubts.retain(|doubt| doubt["reason"] != Doubt::RecentForwarder.word());
            }
            fields.retain(|name, value| match name.as_str() {
                "doubts" => *value != json!([]),
                "forwarders" => value != "recent",
                name => !MEASUREMENTS.contains(&name),
            });
            fields.values_mut().for_each(remove_measurements);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_measurements),
        _ => {}
    }
}

/// Fields that contain labels.
const LABELS: [&str; 2] = ["stream", "metric"];
/// Fields whose values depend on speed, compression or rounding, or are sentences for people.
const MEASUREMENTS: [&str; 5] = ["stats", "used_bytes", "score", "summary", "reason"];

#[test]
fn only_added_fields_make_no_difference() {
    let _turn = Weight::Light.turn();
    let expected = json!({ "stream": { "a": "1" }, "values": [1, 2] });
    for (found, differs) in [
        (json!({ "stream": { "a": "1" }, "values": [1, 2], "new": 3 }), false),
        (json!({ "stream": { "a": "1", "b": "2" }, "values": [1, 2] }), true),
        (json!({ "stream": { "a": "1" }, "values": [1, 2, 2] }), true),
        (json!({ "stream": { "a": "1" }, "values": [2, 1] }), true),
        (json!({ "stream": { "a": "1" } }), true),
    ] {
        assert_eq!(difference(&expected, &found).is_some(), differs, "{found}");
    }
}

#[test]
fn a_gap_is_recorded_but_the_passing_doubt_about_forwarders_is_not() {
    let _turn = Weight::Light.turn();
    let passing = json!({ "reason": Doubt::RecentForwarder.word(), "gap": false });
    let gap = json!({ "reason": Doubt::Member.word(), "gap": true });
    let mut found = json!([{ "doubts": [passing], "forwarders": "recent" }, { "doubts": [passing, gap] }]);
    remove_measurements(&mut found);
    assert_eq!(found, json!([{}, { "doubts": [{ "gap": true }] }]));
}
