//! Tests how rule files are read, and what follows from a query.

use super::file::read_rule_file;
use super::*;

const FILE: &str = r#"# Rules of the shop
namespace: shop/eu
x-common: &common
  for: 5m
  labels: &labels {severity: page, tier: 007, on_call: yes}
groups:
  - name: errors
    interval: 30s
    limit: 10
    labels:
      team: cart
    rules:
      - <<: *common
        alert: Errors
        expr: |
          sum by (app) (rate({env="prod"} |= "error" [5m]))
            > 0.5
        annotations:
          summary: >-
            {{ $labels.app }} has
            {{ $value | humanize }} errors
      - record: app:lines:rate1m
        expr: sum by (app)
          (rate({env="prod"}[1m]))
        for: 0s
        labels:
          <<: *labels
          tier: 1.50
"#;

#[test]
fn a_file_is_read_as_it_is_written_in_any_encoding() {
    let groups = read_rule_file(FILE.as_bytes()).unwrap();
    let expected = serde_json::json!({
        "name": "errors", "interval": "30s", "limit": 10, "labels": {"team": "cart"},
        "rules": [
            {
                "alert": "Errors", "for": "5m",
                "expr": "sum by (app) (rate({env=\"prod\"} |= \"error\" [5m]))\n  > 0.5\n",
                "labels": {"severity": "page", "tier": "007", "on_call": "yes"},
                "annotations": {"summary": "{{ $labels.app }} has {{ $value | humanize }} errors"},
            },
            {
                "record": "app:lines:rate1m", "for": "0s", "expr": "sum by (app) (rate({env=\"prod\"}[1m]))",
                "labels": {"severity": "page", "tier": "1.50", "on_call": "yes"},
            },
        ],
    });
    assert_eq!(groups[0].namespace.as_deref(), Some("shop/eu"));
    assert_eq!(serde_json::to_value(&groups[0].group).unwrap(), expected);
    let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let listed = serde_json::json!({ "shop/eu": [expected] });
    let resource = serde_json::json!({ "metadata": {"name": "shop/eu"}, "spec": {"groups": [expected]} });
    for bytes in
        [windows.as_bytes(), &utf16, listed.to_string().as_bytes(), format!("---\n{resource:#}\n---").as_bytes()]
    {
        assert_eq!(read_rule_file(bytes).as_ref(), Ok(&groups));
    }
    let emoji = Group::parse(br#"{"name":"\ud83d\udd25","rules":[]}"#).unwrap();
    assert_eq!(emoji.spec.name, "🔥");
}

#[test]
fn a_written_group_is_read_back_equal() {
    let long = "long ".repeat(300);
    let texts = "007|1.50|no|null|~|<<|a: b #c|- a|'\"\\|{a}|*a|%a| a |a\n|\n a\n\n|\t\r\0\x1b\x7f|\u{85}|\u{a0}|\u{2028}|\u{feff}|\u{ffff}|🔥";
    for text in texts.split('|').chain([&*long]) {
        let rule =
            serde_json::json!({"alert": "A", "expr": "vector(1)", "annotations": {"y": text, "null": "", "on": text}});
        let group: GroupSpec = serde_json::from_value(serde_json::json!({"name": "1e3", "rules": [rule]})).unwrap();
        assert_eq!(Group::parse(group.to_yaml().as_bytes()).map(|it| it.spec), Ok(group.clone()), "{text:?}");
        let listed = logmesh_api::alerts::groups::to_yaml(&[("<<", vec![&group])].into());
        assert_eq!(read_rule_file(listed.as_bytes()).unwrap()[0].group, group, "{text:?}");
        for yaml in [logmesh_api::yaml::write(&[text]), format!("[{}]", logmesh_api::yaml::scalar(text))] {
            use logmesh_settings::yaml::{Reader, Value, decode};
            let read = Reader::new(1 << 20).load(&mut decode(yaml.as_bytes()).unwrap()).unwrap();
            assert!(matches!(&*read[0].value, Value::List(items) if items[0].text() == Some(text)), "{yaml:?}");
        }
    }
}

#[test]
fn each_mistake_has_its_position() {
    for (right, wrong, expected) in [
        ("> 0.5", "> 0.5 oops", r#"line 17, column 19: rule "Errors": expr: "#),
        (r#"|= "error""#, r#"|= "é" |~"#, r#"line 16, column 53: rule "Errors": expr: "#),
        ("[1m]))", "[1m])))", r#"line 24, column 35: rule "app:lines:rate1m": expr: "#),
        ("humanize", "humanise", r#"line 21, column 25: rule "Errors": annotations.summary: function "humanise" not"#),
        ("$labels.app", "$label.app", r#"line 20, column 16: rule "Errors": annotations.summary: undefined variable"#),
        ("for: 5m", "for: 5", r#"line 4, column 8: rule "Errors": for: "5" is not a duration"#),
        ("for: 5m", "for: '5s1m'", r#"line 4, column 9: rule "Errors": for: "5s1m" is not a duration"#),
        ("for: 0s", "for: 1s", r#"line 25, column 14: rule "app:lines:rate1m": for: a recording rule cannot"#),
        ("annotations", "anotations", r#"line 18, column 9: rule "Errors": unknown field "anotations"; did you mean"#),
        ("tier: 1.50", "tier: {{ $value }}", "line 28, column 18: a key must be text; put quotes"),
        ("team: cart", "team-a: cart", "line 11, column 15: labels.team-a: a name has letters"),
        ("interval: 30s", "interval: 1ms", "line 8, column 15: interval: the interval must be"),
        ("limit: 10", "limit: -1", "line 9, column 12: limit: expected a whole number"),
        ("limit: 10", "name: twice", r#"line 9, column 5: "name" appears twice"#),
        (
            "record: app:",
            "record: app-",
            r#"line 22, column 17: rule "app-lines:rate1m": record: the name of a metric"#,
        ),
        ("- record: app:lines:rate1m\n       ", "-", "line 22, column 9: a rule needs the field alert or record"),
        ("namespace", "namespaec", r#"line 2, column 1: unknown field "namespaec"; did you mean namespace?"#),
        ("groups:", "group:", "line 2, column 1: a rule file needs the field groups"),
        ("*labels", "*other", "line 27, column 15: invalid YAML"),
    ] {
        let errors = read_rule_file(FILE.replacen(right, wrong, 1).as_bytes()).unwrap_err().to_string();
        assert!(errors.starts_with(expected) && !errors.contains('\n'), "{wrong}: {errors}");
    }
    let both = FILE.replace("annotations", "notes").replace("[1m]", "[]");
    assert_eq!(read_rule_file(both.as_bytes()).unwrap_err().0.len(), 2, "each wrong rule is reported");
    let lines = Group::parse(br#"{name: g, rules: [{alert: A, expr: "{a=\"b\"} |= \"c\""}]}"#).unwrap_err();
    assert!(lines.to_string().contains("write sum(count_over_time("), "{lines}");
}

#[test]
fn white_space_that_only_go_accepts_is_read_and_hidden_causes_are_named() {
    let text =
        "name:\tg\nrules:\n- alert: 'A'# note\n  expr: \"vector(1)\n  > 0\"\n  annotations:\n    a: 'it''s\n\nlong'\n";
    let spec = Group::parse(text.as_bytes()).unwrap().spec;
    assert_eq!(
        [&spec.name, &spec.rules[0].expr, &spec.rules[0].annotations["a"]],
        ["g", "vector(1) > 0", "it's\nlong"]
    );
    for (wrong, expected) in [
        (text.replace("0\"", "0").replace("long", "\"long"), "line 4, column 9: invalid YAML"),
        (FILE.replace("limit: ", "limit:\u{a0}"), "line 9 has a non-breaking space"),
        (FILE.replace("    limit", "\tlimit"), "line 9 is indented with a tab"),
    ] {
        let error = read_rule_file(wrong.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_small_file_cannot_take_much_memory_or_stack() {
    let doubling: String = (1..40).map(|at| format!("a{at}: &a{at} [*a{0}, *a{0}]\n", at - 1)).collect();
    let embedded = format!("{{groups: [], rules: &r [&a {}{}]}}", "x".repeat(10_000), ", *a".repeat(1000));
    for (text, expected) in [
        (format!("a0: &a0 x\n{doubling}"), "aliases stand for more than"),
        ("- ".repeat(100_000), "nested deeper"),
        ("a: &a [*a]".to_owned(), "inside its anchor"),
        ("[a,".repeat(3 << 20), "more than 2097152 values"),
        // The embedded files share the limit.
        (
            format!("{{apiVersion: v1, kind: ConfigMap, data: {{a: &f '{embedded}', b: *f}}}}"),
            "aliases stand for more than",
        ),
    ] {
        let error = read_rule_file(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_stored_group_may_have_more_regular_expressions_than_a_new_one() {
    let rule = serde_json::json!({"alert": "A", "expr": r"count_over_time({a=`b`} |~ `(?i)[\W_]+` [1m])"});
    let group = serde_json::json!({"name": "g", "rules": vec![rule; 70]});
    let errors = Group::parse(group.to_string().as_bytes()).unwrap_err();
    assert!(errors.0.len() == 1 && errors.to_string().contains("more than 16 MiB together"), "{errors}");
    let spec = file::read_saved_rules(group.to_string().as_bytes()).unwrap().remove(0).group;
    let compile = || Group::compile(spec.clone(), &mut { logmesh_logql::RegexAllowance::UNLIMITED });
    let cancelled = logmesh_template::Interrupt::default();
    cancelled.raise();
    assert!(compile().is_ok() && cancelled.within(compile).is_err());
}

fn group(expr: &str) -> Group {
    let expr = expr.replace('N', r#"sum(count_over_time({a="b"}[1m]))"#).replace('S', r#"{a="b"}"#);
    Group::parse(serde_json::json!({"name": "g", "rules": [{"alert": "A", "expr": expr}]}).to_string().as_bytes())
        .unwrap()
}

#[test]
fn only_a_query_for_too_few_lines_reports_absence() {
    let reports = |expr| group(expr).rules[0].observation_of(Vec::new(), Completeness::default()).reports_absence;
    for expr in [
        "absent_over_time(S[1m])",
        "absent_over_time(S[1m]) == 1",
        "N < 30",
        "30 >= N * 60",
        "(N or vector(0)) == 0",
        "100 - N > 70",
        "N / sum(count_over_time(S[1m] offset 1d)) < 0.5",
        "count_over_time(S[1m] offset 1h) unless count_over_time(S[1m])",
    ] {
        assert!(reports(expr), "{expr}");
    }
    for expr in ["N", "N > 5", "5 < N", "N / N < 0.9", "N / N > 0.1", "N == 3", "vector(1)", "N > 1 or N > 2"] {
        assert!(!reports(expr), "{expr}");
    }
}

#[test]
fn a_query_looks_back_only_as_far_as_late_lines_require() {
    let seconds = |group: &Group| group.offset_of(&group.rules[0], Duration::from_secs(10)).as_secs();
    for (expr, expected) in [
        ("N > 0", 10),
        ("rate(S[64s]) / rate(S[5m])", 6),
        ("rate(S[5m])", 0),
        ("rate(S[1m] offset 30s)", 0),
        ("vector(1)", 0),
    ] {
        assert_eq!(seconds(&group(expr)), expected, "{expr}");
    }
    assert_eq!(seconds(&Group { query_offset: Some(Duration::ZERO), ..group("N > 0") }), 0);
}

/// A resource as `kubectl get -o yaml --show-managed-fields` prints it.
const RESOURCE: &str = r#"apiVersion: loki.grafana.com/v1
kind: AlertingRule
metadata:
  annotations:
    kubectl.kubernetes.io/last-applied-configuration: |
      {"kind":"AlertingRule","spec":{"groups":[{"name":"old","rules":[]}]}}
  creationTimestamp: "2026-11-01T10:00:00Z"
  managedFields:
  - fieldsV1:
      f:spec:
        .: {}
        k:{"name":"g"}: {}
  name: shop
  namespace: eu
  resourceVersion: "7"
spec:
  groups:
  - interval: 1m
    limit: 0
    name: g
    rules:
    - alert: A
      expr: sum(rate({app="a"} |= "error"
        [1m])) > 0
  tenantID: application
status:
  conditions: []
"#;

#[test]
fn rules_are_found_in_what_kubectl_and_helm_print() {
    use serde_json::json;
    let groups = json!({"groups": [{"name": "g", "rules": []}]});
    let bare = json!({"metadata": {"name": "shop", "resourceVersion": "7"}, "spec": groups});
    let files = json!({"a.yaml": groups.to_string(), "loki.yaml": "max_rule_groups: 5\nrules_directory: /a"});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": files});
    let bare_map = json!({"metadata": {"resourceVersion": "7"}, "data": files});
    let list = |kind: &str, items| format!("{:#}", json!({"apiVersion": "v1", "kind": kind, "items": items}));
    let (other, item) = (RESOURCE.replace("application", "audit"), RESOURCE.replace('\n', "\n  "));
    let (own, release) =
        ("application/shop/g", "NAME: a\nLAST DEPLOYED: Sun Nov  1 10:00:00 2026\nHOOKS:\nMANIFEST:\n");
    for (text, expected) in [
        (RESOURCE.to_owned(), own),
        (format!("apiVersion: v1\nitems:\n- {item}\nkind: List\nmetadata:\n  resourceVersion: \"\"\n"), own),
        (
            format!("---\n# Source: a.yaml\n---\n\n---\n{RESOURCE}--- # b\n{other}...\n"),
            "application/shop/g audit/shop/g",
        ),
        (format!("Pulled: example.org/a:1\nDigest: sha256:00\n---\n{RESOURCE}"), own),
        (format!("{release}---\n{RESOURCE}\nNOTES:\n1. Run: a: b\n  ***\n"), own),
        (list("List", json!([map, bare])), "/shop/g /a/g"),
        (list("List", json!([])), ""),
        (list("RecordingRuleList", json!([bare])), "/shop/g"),
        (list("ConfigMapList", json!([bare_map])), "/a/g"),
        (format!("{bare:#}\n{map:#}\n"), "/shop/g /a/g"),
        (json!([map, bare]).to_string(), "/shop/g /a/g"),
    ] {
        let place = |file::Namespaced { tenant, namespace, group }| {
            format!("{}/{}/{}", tenant.unwrap_or_default(), namespace.unwrap(), group.name)
        };
        let found = read_rule_file(text.as_bytes()).unwrap_or_else(|errors| panic!("{errors} in {text}"));
        assert_eq!(Vec::from_iter(found.into_iter().map(place)).join(" "), expected, "{text}");
    }
    for (text, expected) in [
        (format!("{RESOURCE}---\n{}", RESOURCE.replace(": eu", ": us")), "appears twice in resources of one name"),
        (RESOURCE.replace(": application", ": [a]"), "line 25, column 13: tenantID"),
    ] {
        let error = read_rule_file(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
