//! Tests of rules and of their effect on records.

use serde_json::{Value, json};

use super::*;

fn rule(definition: Value) -> Result<Arc<Rule>, String> {
    Rule::new("r", serde_json::from_value(definition).map_err(|error| error.to_string())?).map(Arc::new)
}

fn content(line: &str) -> Content<'_> {
    Content { timestamp: Timestamp::default(), metadata: Cow::default(), line: line.into() }
}

#[test]
fn invalid_rules_are_refused() {
    for (definition, why) in [
        (json!({"action": "drop"}), "all records"),
        (json!({"action": "drop", "selector": "{}"}), "selector"),
        (json!({"action": "drop", "regex": "debug|"}), "empty text"),
        (json!({"action": "drop", "regex": "a", "unless": "b"}), "unknown field"),
        (json!({"action": "drop", "words": " "}), "there are none"),
        (json!({"action": "drop", "words": "{a=`b`}"}), "this is LogQL"),
        (json!({"action": "drop", "filter": ""}), "tests nothing"),
        (json!({"action": "drop", "filter": "| json |= ``"}), "tests nothing"),
        (json!({"action": "drop", "filter": "| a="}), "line 1"),
        (json!({"action": "drop", "filter": "level:debug"}), "expected stages"),
        (json!({"action": "drop", "filter": "| line_format `{{now}}` |= `1`"}), "cannot read a time"),
        (json!({"action": "drop", "words": "a", "one_in": 2}), "only a rule that samples"),
        (json!({"action": "sample", "words": "a"}), "one in 2 to"),
        (json!({"action": "sample", "words": "a", "one_in": 1}), "one in 2 to"),
        (json!({"action": "sample", "one_in": 2}), "all records"),
        (json!({"action": "redact", "regex": "a", "words": "b"}), "neither words"),
        (json!({"action": "redact"}), "needs a regex"),
        (json!({"action": "redact", "regex": "("}), "unclosed"),
        (json!({"action": "redact", "regex": r"\w{900}"}), "size limit"),
        (json!({"action": "redact", "regex": "a", "replacement": ""}), "1 to 64"),
    ] {
        let error = rule(definition).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_filter_drops_a_record_only_if_it_is_certain() {
    let (forwarded, unknown) = ((ID_LABEL, "1"), ("unknown_labels", "namespace"));
    for (field, text, (name, value), line, is_dropped) in [
        ("words", "status:<400", ("a", "b"), r#"{"status":200}"#, true),
        ("words", "status:<400", ("a", "b"), "status=200", true),
        ("words", "status:<400", ("a", "b"), "status=unknown", false),
        ("words", "status:<400", ("a", "b"), "no field", false),
        ("words", "service:shop cache", ("service_name", "shop"), "Cache hit", true),
        ("words", "service:shop cache", ("service_name", "shop"), "cached", false),
        ("words", "-namespace:prod", ("a", "b"), "line", true),
        ("words", "-namespace:prod", unknown, "line", false),
        ("words", "login -ann", forwarded, "login of bob", true),
        ("words", "login -ann", forwarded, "login of [redacted]", false),
        ("filter", "| json | level!=`error`", ("a", "b"), "{}", true),
        ("filter", "| json | level!=`error`", ("a", "b"), "panic: no JSON", false),
        ("filter", "| logfmt | status < 400", ("a", "b"), "status=unknown", false),
    ] {
        let rules = [json!({"action": "drop", field: text}), json!({"action": "redact", "regex": "ann"})];
        let (rules, limits) = (rules.map(|definition| rule(definition).unwrap()), Limits::default());
        let mut filter = Filter::new(&rules, "t", &limits).unwrap();
        let (_, stream) = filter.stream(&Labels::new([(name.to_owned(), value.to_owned())]));
        assert_eq!(filter.record(&stream, content(line)).is_none(), is_dropped, "{text}: {line}");
    }
}

#[test]
fn the_smallest_sample_applies_once_and_no_rule_changes_its_rate() {
    let sample = |one_in: u32| json!({"action": "sample", "words": "hit", "one_in": one_in});
    let rules = [sample(2), sample(10), json!({"action": "redact", "regex": "[0-9]+"})];
    let (rules, limits) = (rules.map(|definition| rule(definition).unwrap()), Limits::default());
    let mut filter = Filter::new(&rules, "t", &limits).unwrap();
    let ((_, stream), lines) =
        (filter.stream(&Labels::default()), Vec::from_iter((0..2000).map(|at| format!("hit {at}"))));
    let kept = Vec::from_iter(lines.iter().filter_map(|line| filter.record(&stream, content(line))));
    assert!((150..250).contains(&kept.len()), "{}", kept.len());
    for once in kept {
        let twice = filter.record(&stream, once).unwrap();
        assert_eq!(metadata_pairs(&twice.metadata), [("logmesh_sample_rate", "10")]);
    }
}

#[test]
fn a_rule_becomes_a_query_unless_logql_lacks_its_pattern() {
    for (definition, query) in [
        (json!({"action": "drop", "selector": "{a=`b`}"}), Some(r#"{a="b"}"#)),
        (json!({"action": "drop", "selector": "{a!=`b`}"}), Some(r#"{service_name=~".+", a!="b"}"#)),
        (json!({"action": "redact", "regex": r"a\S"}), Some(r#"{service_name=~".+"} |~ `a\S` != `[redacted]`"#)),
        (json!({"action": "redact", "regex": "(?x) a"}), None),
        (json!({"action": "redact", "preset": "card"}), None),
    ] {
        assert_eq!(rule(definition).unwrap().queries(), query.map(|query| vec![query.to_owned()]));
    }
}

#[test]
fn a_wildcard_is_a_regex_that_a_rule_cannot_exclude() {
    assert!(Definition::filter_for("a*b", &[]).unwrap().starts_with("|~ "));
    for words in ["-a*b", "c OR -a*b"] {
        assert!(Definition::filter_for(words, &[]).unwrap_err().contains("cannot exclude"), "{words}");
    }
}

#[test]
fn the_preset_for_passwords_is_stored_as_a_regex() {
    let rule = rule(json!({"action": "redact", "preset": "password"})).unwrap();
    assert_eq!(rule.definition.to_json(), json!({"action": "redact", "regex": *PASSWORD}).to_string());
    assert_eq!(rule.definition.clone().abbreviated().preset, Some(Preset::Password));
    assert!(rule.queries().unwrap().iter().all(|query| query.len() <= logmesh_protocol::deletion::QUERY_BYTES_MAX));
    let former = self::rule(json!({"action": "redact", "regex": *FORMER_PASSWORD})).unwrap();
    assert_eq!(former.definition, rule.definition);
}

#[test]
fn a_cell_is_redacted_in_its_line_and_in_its_field() {
    for pattern in [json!({"preset": "password"}), json!({"regex": "^ann,(?P<secret>[^,]+)"})] {
        let mut definition = pattern;
        definition["action"] = "redact".into();
        let (rules, limits) = ([rule(definition).unwrap()], Limits::default());
        let mut filter = Filter::new(&rules, "t", &limits).unwrap();
        let (stream, mut metadata) = (filter.stream(&Labels::default()).1, Vec::new());
        [("password", "hunter2"), ("n", "2")].iter().for_each(|(name, it)| put_metadata(&mut metadata, name, it));
        let kept = filter.record(&stream, Content { metadata: metadata.into(), ..content("ann,hunter2,") }).unwrap();
        assert_eq!(kept.line, "ann,[redacted],");
        assert_eq!(metadata_pairs(&kept.metadata)[..], [("password", "[redacted]"), ("n", "2")]);
    }
}

#[test]
fn a_redacted_line_stays_within_the_limit() {
    let limits = Limits { line_bytes_max: 12, ..Limits::default() };
    let rules = [rule(json!({"action": "redact", "regex": "x"})).unwrap()];
    let mut filter = Filter::new(&rules, "t", &limits).unwrap();
    let (_, stream) = filter.stream(&Labels::default());
    for (line, expected) in [("a x", "a [redacted]"), ("x x", "* *")] {
        assert_eq!(filter.record(&stream, content(line)).unwrap().line, expected);
    }
}

#[test]
fn the_text_next_to_an_unknown_piece_is_replaced_once_for_all_rules() {
    let redact = |regex: &str| rule(json!({"action": "redact", "regex": regex})).unwrap();
    let (rules, limits) = (["#", "pw=(?P<secret>[0-9]{4})", "none"].map(redact), Limits::default());
    let [start, end] = ["~".repeat(252), "~".repeat(256)];
    // The first 256 bytes grow, and end with the name of a secret.
    let line = format!("#{start}pw=1234 kept #, ~{end}");
    let mut filter = Filter::new(&rules, "t", &limits).unwrap();
    filter.set_seams(HashMap::from([(1, Seam { before: None, after: None })]));
    let (_, stream) = filter.stream(&Labels::default());
    let kept = filter.record(&stream, content(&line)).unwrap().line;
    assert_eq!(kept, "[redacted][redacted] kept [redacted], ~[redacted]");
}

#[test]
fn a_stored_rule_keeps_its_reading() {
    let (limits, labels, mut metadata) = (Limits::default(), Labels::new([]), Vec::new());
    for (name, value) in [("level", "info"), ("severity", "info"), (DETECTED_LEVEL, "debug")] {
        put_metadata(&mut metadata, name, value);
    }
    for (words, line, was_dropped) in [
        ("status:200", "done, status=200, took=1ms", false),
        ("status:200", r#"api[12]: {"status":200}"#, false),
        ("status:200", r#"{"log":"status=200"}"#, false),
        ("status:200", r#"192.0.2.1,192.0.2.2 - - [t] "GET /" 200 1"#, false),
        ("user:Lee", r#"192.0.2.3 - Ann Lee [t] "GET /" 200 1"#, true),
        ("health", "a#012health", false),
        ("level:debug", "level=debug", false),
        ("level:info", "level=debug", true),
    ] {
        let stored = rule(json!({"action": "drop", "words": words})).unwrap();
        let new = rule(json!(stored.definition.clone().with_present_reading())).unwrap();
        assert!(new.definition.repeats(&stored.definition.to_json()));
        let drops = [stored, new].map(|rule| {
            let mut filter = Filter::new(&[rule], "t", &limits).unwrap();
            let (_, rules) = filter.stream(&labels);
            filter.record(&rules, Content { metadata: metadata.clone().into(), ..content(line) }).is_none()
        });
        assert_eq!(drops, [was_dropped, !was_dropped], "{words} in {line}");
    }
}
