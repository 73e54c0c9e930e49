//! Tests of the generated logs.

use std::collections::BTreeSet;

use regex::Regex;
use serde_json::Value as Json;

use super::*;

/// Returns the entries of one host from one hour, with their streams.
fn entries(kind: Kind, seed: u64, host: u16) -> Vec<(Stream, String)> {
    let mut generator = Generator::new(kind, seed, host);
    let next = |number: i64| {
        let mut line = String::new();
        (generator.next_entry(START + number * HOUR_NANOS / COUNT, &mut line), line)
    };
    (0..COUNT).map(next).collect()
}

#[test]
fn equal_arguments_give_equal_logs() {
    for kind in Kind::ALL {
        let first = entries(kind, 1, 1);
        assert!(first == entries(kind, 1, 1), "{kind:?}");
        assert!(first != entries(kind, 2, 1) && first != entries(kind, 1, 2), "{kind:?} ignores the seed or the host");
    }
}

#[test]
fn each_kind_has_its_format() {
    let time = r"2026-01-02T0[3-4]:\d\d:\d\d";
    for (kind, format) in [
        (
            Kind::Access,
            r#"10(\.\d{1,3}){3} - - \[02/Jan/2026:0[3-4]:\d\d:\d\d \+0000\] "[A-Z]+ /\S+ HTTP/1.1" \d{3} \d+ "[^"]+" "[^"]+""#,
        ),
        (Kind::Json, &format!(r#"\{{"time":"{time}\.\d{{6}}Z","level":"[a-z]+",.*,"trace_id":"[0-9a-f]{{32}}"\}}"#)),
        (Kind::Logfmt, &format!(r#"ts={time}\.\d{{3}}Z level=[a-z]+ msg="[^"]+"( [a-z_]+=[^ "]+)+"#)),
        (
            Kind::Java,
            r"2026-01-02 0[3-4]:\d\d:\d\d,\d{3} (INFO |WARN |ERROR) \[\S+\] \S+ - .*(\n[a-zA-Z.]+: .*(\n\tat \S+\(.*\))+\nCaused by: .*\n\tat .*\n\t\.\.\. \d+ more)?",
        ),
        (
            Kind::Kubernetes,
            r#"([IWE]0102 0[3-4]:\d\d:\d\d\.\d{6}       1 [a-z_]+\.go:\d+\] ".*|level=[a-z]+ msg="[^"]+"( [a-z_]+=[^ "]+)+)"#,
        ),
        (Kind::Syslog, r"Jan  2 0[3-4]:\d\d:\d\d host-1 [a-zA-Z/]+(\[\d+\])?: [^#@%&]+"),
    ] {
        let format = Regex::new(&format!("^{format}$")).unwrap();
        for (_, entry) in entries(kind, 1, 1) {
            assert!(format.is_match(&entry), "{kind:?}: {entry}");
        }
    }
}

#[test]
fn json_lines_are_valid_and_have_the_types_of_their_fields() {
    for (_, line) in entries(Kind::Json, 1, 1) {
        let json: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert!(json["status"].is_u64() && json["duration_ms"].is_f64() && json["route"].is_string(), "{line}");
    }
}

#[test]
fn errors_are_rare_and_java_explains_them_with_a_stack_trace() {
    for kind in [Kind::Json, Kind::Logfmt, Kind::Java, Kind::Syslog] {
        let entries = entries(kind, 1, 1);
        let errors = entries.iter().filter(|(stream, _)| stream.level == Some("error"));
        let count = errors.clone().count() as i64;
        assert!((COUNT / 2_000..COUNT / 50).contains(&count), "{kind:?}: {count} errors");
        if kind == Kind::Java {
            assert!(errors.clone().all(|(_, entry)| entry.contains("\nCaused by: ")));
            assert_eq!(entries.iter().filter(|(_, entry)| entry.contains('\n')).count() as i64, count);
        }
    }
}

#[test]
fn a_host_has_few_streams_with_known_labels() {
    for (kind, wanted) in [
        (Kind::Access, "service_name host"),
        (Kind::Json, "service_name host level"),
        (Kind::Kubernetes, "service_name host namespace pod container"),
        (Kind::Syslog, "service_name host level"),
    ] {
        let streams: BTreeSet<Stream> = entries(kind, 1, 1).into_iter().map(|(stream, _)| stream).collect();
        assert!(streams.len() <= 15, "{kind:?}: {} streams", streams.len());
        for stream in streams {
            let labels = stream.labels();
            assert_eq!(labels.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" "), wanted);
            assert!(labels.iter().all(|(_, value)| !value.is_empty()), "{labels:?}");
        }
    }
}

#[test]
fn applications_vary_their_keys_and_the_order() {
    let lines = entries(Kind::Application, 1, 1);
    let keys = |line: &str| parse(line).as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    let sets: BTreeSet<Vec<String>> = lines.iter().map(|(_, line)| keys(line)).collect();
    assert!(sets.len() > 300, "{} sets of keys", sets.len());
    let is_ordered = |line: &str| line.starts_with(r#"{"ts":"#) && line[33..].starts_with(r#""level":"#);
    let shuffled = lines.iter().filter(|(_, line)| !is_ordered(line)).count() as i64;
    assert!((COUNT / 5..COUNT * 3 / 10).contains(&shuffled), "{shuffled} lines in another order");
    assert!([r#"\""#, r"\n", r"\u00", r"\\"].iter().all(|escape| lines.iter().any(|(_, line)| line.contains(escape))));
}

#[test]
fn kinds_of_json_differ_in_their_number_of_paths() {
    fn add_paths(paths: &mut BTreeSet<String>, path: String, json: &Json) {
        match json.as_object() {
            Some(members) => members.iter().for_each(|(key, value)| add_paths(paths, format!("{path}.{key}"), value)),
            None => _ = paths.insert(path),
        }
    }
    for (kind, wanted) in [
        (Kind::Flat, 8..9),
        (Kind::Nested, 12..13),
        (Kind::Application, 23..24),
        (Kind::Audit, 400..1_000),
        (Kind::Ids, 80_000..200_000),
        (Kind::Docker, 3..4),
        (Kind::Events, 700..800),
    ] {
        let mut paths = BTreeSet::new();
        entries(kind, 1, 1).iter().for_each(|(_, line)| add_paths(&mut paths, String::new(), &parse(line)));
        assert!(wanted.contains(&paths.len()), "{kind:?}: {} paths", paths.len());
    }
}

#[test]
fn the_fields_of_an_otlp_entry_are_its_members() {
    let member = |(name, value): (&str, Value<'_>)| {
        let value: Json = match value {
            Value::Text(text) => text.into(),
            Value::Integer(number) => number.into(),
            Value::Float(number) => number.into(),
            Value::Boolean(boolean) => boolean.into(),
        };
        (name.to_owned(), value)
    };
    for (_, entry) in entries(Kind::Otlp, 1, 1).iter().take(2_000) {
        assert_eq!(Json::Object(otlp_fields(entry).map(member).collect()), parse(entry));
        assert!(otlp_fields(entry).count() >= 19, "{entry}");
    }
}

#[test]
fn sixteen_systems_write_lines_without_placeholders() {
    let entries = entries(Kind::Systems, 1, 1);
    assert_eq!(entries.iter().map(|(stream, _)| stream.service).collect::<BTreeSet<_>>().len(), 16);
    let time = Regex::new(r"0[34]:\d\d:\d\d").unwrap();
    for (_, line) in entries {
        assert!(time.is_match(&line) && !line.contains(['{', '}', '\n']), "{line}");
    }
}

#[test]
fn docker_wraps_text_with_its_own_structure() {
    let format = Regex::new(r"^0[34]:\d\d:\d\d\.\d{3} [A-Z]+ \S+ TraceID: [0-9a-f]{32} (\[.+\]){3}\n$").unwrap();
    let inner = |(_, line): (Stream, String)| parse(&line)["log"].as_str().unwrap().to_owned();
    let texts: Vec<String> = entries(Kind::Docker, 1, 1).into_iter().take(1_000).map(inner).collect();
    assert_eq!(texts.iter().find(|text| !format.is_match(text)), None);
    assert!(texts.iter().any(|text| text.len() > 2_000) && texts.iter().any(|text| text.contains('"')));
}

#[test]
fn events_have_arrays_of_objects_and_hundreds_of_fields() {
    let entries = entries(Kind::Events, 1, 1);
    let first = |event: &str| parse(&entries.iter().find(|(_, line)| line.contains(event)).unwrap().1);
    assert_eq!(first("EnvironmentUpdate")["Properties"].as_object().unwrap().len(), 648);
    assert_eq!(first("JobStart")["Properties"].as_object().unwrap().len(), 216);
    assert!(first("TaskEnd")["Counters"][4]["Update"].is_u64());
}

#[test]
fn builds_have_many_streams_and_lack_a_phrase_of_their_common_words() {
    let entries = [entries(Kind::Builds, 1, 1), entries(Kind::Builds, 1, 2)].concat();
    assert_eq!(entries.iter().map(|(stream, _)| stream).collect::<BTreeSet<_>>().len(), 400);
    let count = |text: &str| entries.iter().filter(|(_, line)| line.contains(text)).count();
    assert!(["error", " in ", "the", "file"].iter().all(|word| count(word) > 1_000));
    assert_eq!(count("error in the file"), 0);
}

#[test]
fn a_cluster_has_thousands_of_pods_of_61_services_and_replaces_some_each_hour() {
    let entries = entries(Kind::Cluster, 1, 1);
    let count = |key: fn(&Stream) -> String| BTreeSet::from_iter(entries.iter().map(|(stream, _)| key(stream))).len();
    assert_eq!((count(|it| it.service.to_owned()), count(|it| it.host.to_string())), (61, 50));
    let (places, pods) = (count(|it| format!("{} {}", it.service, it.host)), count(|it| it.labels()[3].1.clone()));
    assert!(places > 2_500 && (places + 20..places + 125).contains(&pods), "{places} {pods}");
    let mean_bytes = entries.iter().map(|(_, line)| line.len()).sum::<usize>() / entries.len();
    assert!((215..245).contains(&mean_bytes), "{mean_bytes}");
}

fn parse(line: &str) -> Json {
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))
}

/// 2026-01-02 03:04:05 UTC.
const START: i64 = 1_767_323_045_000_000_000;
const HOUR_NANOS: i64 = 3_600_000_000_000;
const COUNT: i64 = 20_000;
