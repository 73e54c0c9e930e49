//! Runs the same random series through a node and through `promtool test rules`.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::routes::{history, load, nanos};
use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos, promtool, size_from_env};

/// The node's history becomes the expectation of promtool: all states at each second, and the text of all templates.
#[test]
fn states_and_templates_are_those_of_prometheus() {
    let Some(mut promtool) = promtool() else { return };
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, seed) = (mesh.client(0), size_from_env("SEED", now_nanos()));
    let counts = random_counts(seed);
    let logql = |app: &str| format!("sum by (id) (count_over_time({{app=\"{app}\"}}[1s]))");
    let mut ours = rules(&logql("random"), &logql("text"));
    ours.push(json!({ "alert": "End", "expr": logql("end") }));
    load(&client, "test", &json!({ "name": "g", "interval": "1s", "query_offset": "0s", "rules": ours }));
    let start = now_nanos() + 2 * SECOND;
    push_counts(&client, start, &counts);
    let has_ended = || history(&client, "End").pop();
    eventually(2 * SHORT_TIMEOUT, "the last evaluation", has_ended);

    let step_of = |event: &Value| ((nanos(&event["time"]) - start) / SECOND) as usize;
    let events: Vec<Value> = (0..TIMES.len()).flat_map(|at| history(&client, &format!("Rule{at}"))).collect();
    for state in ["pending", "firing", "resolved", "inactive"] {
        assert!(events.iter().filter(|event| event["state"] == state).count() > 50, "too few {state} with SEED={seed}");
    }
    let states: Vec<_> =
        (0..STEPS).map(|step| expected_states(step, events.iter().filter(|event| step_of(event) <= step))).collect();
    let texts = history(&client, "Text").into_iter().filter(|event| event["state"] == "firing");
    let texts: Vec<_> =
        texts.map(|event| json!({ "exp_labels": event["labels"], "exp_annotations": event["annotations"] })).collect();
    let series =
        |name: &str, id: &str, values: String| json!({ "series": format!("{name}{{id=\"{id}\"}}"), "values": values });
    let random = counts.iter().enumerate().map(|(id, counts)| {
        series("random", &id.to_string(), counts.iter().map(u64::to_string).collect::<Vec<_>>().join(" "))
    });
    let test = json!({
        "interval": "1s",
        "input_series": Vec::from_iter(random.chain(IDS.map(|id| series("text", id, "3".to_owned())))),
        "promql_expr_test": states,
        "alert_rule_test": [{ "eval_time": "0s", "alertname": "Text", "exp_alerts": texts }],
    });
    let theirs = json!({ "groups": [{ "name": "g", "rules": rules("random", "sum by (id) (text)") }] });
    let tests = json!({ "rule_files": ["rules.json"], "evaluation_interval": "1s", "tests": [test] });
    for (name, file) in [("rules.json", theirs), ("tests.json", tests)] {
        std::fs::write(mesh.directory().join(name), file.to_string()).unwrap();
    }
    let output = promtool.args(["test", "rules", "tests.json"]).current_dir(mesh.directory()).output().unwrap();
    let [printed, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success() && printed.contains("SUCCESS"), "SEED={seed}: {printed}{errors}");
}

/// Returns the lines of each series in each second. The series differ in how often they change.
fn random_counts(seed: u64) -> Vec<Vec<u64>> {
    let mut random = StdRng::seed_from_u64(seed);
    let series = |id: u32| {
        let mut count = 0;
        let next = |step| {
            if step == 0 || random.random_ratio(1 + id % 4, 4) {
                count = random.random_range(0..5);
            }
            count
        };
        (0..STEPS).map(next).collect()
    };
    (0..SERIES).map(series).collect()
}

fn rules(random: &str, text: &str) -> Vec<Value> {
    let rule = |(at, (hold, keep)): (usize, &(&str, &str))| {
        // A label that depends on the value makes another alert when it changes.
        let size = if at % 3 == 2 { "{{ if gt $value 3.0 }}large{{ else }}small{{ end }}" } else { "any" };
        let (name, expr) = (format!("Rule{at}"), format!("{random} > 1"));
        json!({ "alert": name, "expr": expr, "for": hold, "keep_firing_for": keep, "labels": { "size": size } })
    };
    let annotations: BTreeMap<_, _> =
        TEMPLATES.iter().enumerate().map(|(at, text)| (format!("text{at}"), text)).collect();
    let labels = json!({ "empty": "{{ $labels.none }}", "alertname": "other", "copy": "{{ $labels.id }}" });
    let text =
        json!({ "alert": "Text", "expr": format!("{text} * 1000000.5"), "labels": labels, "annotations": annotations });
    TIMES.iter().enumerate().map(rule).chain([text]).collect()
}

/// Puts the lines of a second at its beginning, so that each window has those of one second.
fn push_counts(client: &Client, start: u64, counts: &[Vec<u64>]) {
    let stream = |app: &str, id: &str, counts: &[u64]| {
        let lines = (0..).zip(counts).flat_map(|(step, count)| (0..*count).map(move |at| (start + step * SECOND, at)));
        let values: Value = lines.map(|(time, at)| json!([time.to_string(), format!("line {at}")])).collect();
        json!({ "stream": { "app": app, "id": id }, "values": values })
    };
    let random = counts.iter().enumerate().map(|(id, counts)| stream("random", &id.to_string(), counts));
    let end = stream("end", "0", &[vec![0; STEPS], vec![1]].concat());
    let streams: Value = random.chain(IDS.map(|id| stream("text", id, &[3]))).chain([end]).collect();
    client.push_streams(None, streams);
}

/// Returns the series `ALERTS` after these events, which are in the order of time for each rule.
fn expected_states<'a>(step: usize, events: impl Iterator<Item = &'a Value>) -> Value {
    let labels = |event: &Value| -> String {
        event["labels"].as_object().expect("an object").iter().map(|(name, value)| format!("{name}={value},")).collect()
    };
    let mut states: BTreeMap<_, _> = events.map(|event| (labels(event), &event["state"])).collect();
    states.retain(|_, state| *state == "pending" || *state == "firing");
    let sample = |(labels, state)| json!({ "labels": format!("ALERTS{{{labels}alertstate={state}}}"), "value": 1 });
    let samples: Value = states.into_iter().map(sample).collect();
    json!({ "expr": "ALERTS{alertname=~'Rule.*'}", "eval_time": format!("{step}s"), "exp_samples": samples })
}

const SECOND: u64 = 1_000_000_000;
const SERIES: u32 = 60;
const STEPS: usize = 12;
/// The fields `for` and `keep_firing_for` of the rules.
const TIMES: [(&str, &str); 6] =
    [("0s", "0s"), ("2s", "0s"), ("1500ms", "0s"), ("0s", "1s"), ("3s", "2500ms"), ("1s", "3s")];
/// Labels for the templates.
const IDS: [&str; 18] = [
    "0",
    "1",
    "-1",
    "0.5",
    "-0.000123456",
    "59.9999",
    "60",
    "999.95",
    "1023",
    "1024",
    "3661.5",
    "-90061",
    "1234567",
    "1435065584.128",
    "1e-30",
    "NaN",
    "+Inf",
    "-Inf",
];
const TEMPLATES: [&str; 15] = [
    "{{ $value }} {{ .Value }} {{ $labels }} {{ .Labels.id }}{{ $labels.none }}{{ $externalLabels.none }}",
    "{{ humanize $labels.id }} {{ humanize $value }} {{ humanize 1e30 }}",
    "{{ humanize1024 $labels.id }} {{ humanize1024 $value }}",
    "{{ humanizeDuration $labels.id }}",
    "{{ humanizePercentage $labels.id }}",
    "{{ humanizeTimestamp $labels.id }} {{ (toTime $value).Format \"2006-01-02 15:04\" }}",
    "{{ with toTime $value }}{{ .Add -36e11 }} {{ .AddDate 1 -2 30 }} {{ .Truncate 60000000000 }} {{ .Location }}{{ end }}",
    "{{ with (toTime $value).Sub (toTime 0) }}{{ . }} {{ .Hours }} {{ .Round 1e9 }} {{ printf \"%d\" . }}{{ end }}",
    "{{ printf \"%.2f %v %q\" $value $value $labels.id }} {{ range $name, $text := $labels }}{{ $name }}{{ end }}",
    "{{ \"aa bB\" | title }} {{ toUpper $labels.id }} {{ toLower $labels.id }} {{ safeHtml \"<b>\" }}",
    "{{ match \"^[0-9]+$\" $labels.id }} {{ reReplaceAll \"([0-9])\\\\.(.*)\" \"$2,$1\" $labels.id }}",
    "{{ stripPort \"a.b:80\" }} {{ stripPort \"[::1]:80\" }} {{ stripPort \"::1\" }} {{ stripPort \"a\" }}",
    "{{ stripDomain \"a.b.c:80\" }} {{ stripDomain \"a.b\" }} {{ stripDomain \"192.0.2.1:80\" }}",
    "{{ parseDuration \"1h2m10ms\" }} {{ with args 1 \"b\" }}{{ .arg0 }}{{ .arg1 }}{{ end }}",
    "{{ with query \"vector(2)\" }}{{ . | first | value }} {{ (index . 0).Value }}{{ first . | label \"a\" }}{{ end }}",
];
