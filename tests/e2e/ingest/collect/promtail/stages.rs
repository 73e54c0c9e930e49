//! Stages change and drop records as Promtail's documentation describes.

use super::{collect, job};
use crate::harness::Weight;

#[test]
fn stages_do_what_they_do_in_promtail() {
    let _turn = Weight::Light.turn();
    let (mut config, mut files) = ("scrape_configs:\n".to_owned(), Vec::new());
    for (at, (stages, lines, _)) in CASES.iter().enumerate() {
        config += &job(&format!("j{at}"), &format!("{at}.log"), &stages.replace("JOB", &format!("j{at}")));
        files.push((format!("{at}.log"), lines.join("\n")));
    }
    let outcome = collect(&config, &files);
    assert_eq!(outcome.warnings, [""; 0]);
    for (at, (stages, _, expected)) in CASES.iter().enumerate() {
        assert_eq!(outcome.texts(&format!("j{at}")), *expected, "{stages}");
    }
}

#[test]
fn rules_and_stages_apply_to_containers() {
    let _turn = Weight::Light.turn();
    let config = r#"
scrape_configs:
  - docker_sd_configs: [{ host: "unix:///var/run/docker.sock", refresh_interval: 5s }]
    relabel_configs:
      - { source_labels: [__meta_docker_container_label_com_docker_compose_project], regex: shop, action: keep }
      - { source_labels: [__meta_docker_container_name], regex: '/shop-(.*)-\d', target_label: service }
      - { target_label: job, replacement: containers }
    pipeline_stages:
      - docker: {}
      - multiline: { firstline: '^\S' }
      - match: { selector: '{service="web"}', stages: [logfmt: { mapping: { user: } }, structured_metadata: { user: }] }
      - labelallow: [job, service]
  - kubernetes_sd_configs: [role: pod]
    relabel_configs:
      - { source_labels: [__meta_kubernetes_namespace], regex: kube-.*, action: drop }
      - { source_labels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name], separator: _, target_label: job }
    pipeline_stages: [cri: {}, regex: { source: content, expression: '(?P<n>\d)' }, labels: { n: }, labelallow: [job, n]]
"#;
    let entry = |text| format!(r#"{{"log":"{text}\n","stream":"stdout","time":"2024-03-05T14:07:09Z"}}"#);
    let mut files = Vec::new();
    for project in ["shop", "other"] {
        let labels = format!(r#"{{"Labels":{{"com.docker.compose.project":"{project}"}}}}"#);
        let directory = format!("var/lib/docker/containers/{project}");
        files.push((
            format!("{directory}/config.v2.json"),
            format!(r#"{{"Name":"/{project}-web-1","Config":{labels}}}"#),
        ));
        files.push((format!("{directory}/1-json.log"), ["user=ann", " at pay"].map(entry).join("\n")));
    }
    for namespace in ["shop", "kube-system"] {
        files.push((format!("var/log/pods/{namespace}_db_1/db/0.log"), "2024-03-05T14:07:09Z stdout F 7 rows".into()));
    }
    let outcome = collect(config, &files);
    assert_eq!((outcome.records.len(), outcome.warnings.len()), (2, 0), "{:?}", outcome.warnings);
    assert_eq!(outcome.texts("containers"), ["service=web +user=ann |user=ann\n at pay"]);
    assert_eq!(outcome.texts("shop_db"), ["n=7 |7 rows"]);
}

/// Stages, lines and records. `JOB` is the value of the label `job`.
#[rustfmt::skip]
const CASES: &[(&str, &[&str], &[&str])] = &[
    (r#"match: { selector: '{job="JOB"} |= "a" != "b"', action: drop }"#, &["a", "ab", "c"], &["|ab", "|c"]),
    (r#"match: { selector: '{job=~"j.*"} |~ "(?i)^x{2}" !~ `\d`', action: drop, drop_counter_reason: noise }"#, &["XX", "xx1"], &["|xx1"]),
    (r#"match: { selector: '{job!="JOB"}', action: drop }"#, &["a"], &["|a"]),
    (r#"match: { selector: '{filename=~".*\\d{1,2}.log"}', pipeline_name: p, stages: [static_labels: { a: 007 }] }"#, &["x"], &["a=007 |x"]),
    (
        r#"regex: { expression: '^(?P<level>[A-Z]+)? ' }, labels: { level: }, match: { selector: '{level!~".+"}', action: drop }"#,
        &["WARN a", " b", "c"], &["level=WARN |WARN a"],
    ),
    (
        r#"json: { expressions: { app:, msg: } }, labels: { app: }, match: { selector: '{app="a"}', stages: [
             match: { selector: '{} |= "ping"', action: drop }, output: { source: msg }] }"#,
        &[r#"{"app":"a","msg":"ping"}"#, r#"{"app":"a","msg":"hi"}"#, r#"{"app":"b","msg":"ping"}"#],
        &["app=a |hi", r#"app=b |{"app":"b","msg":"ping"}"#],
    ),
    (
        r#"match: { selector: '{job="other"}', stages: [multiline: { firstline: ^b }] },
           match: { selector: '{job="JOB"}', stages: [multiline: { firstline: ^a }] }"#,
        &["a", "b", "a"], &["|a\nb", "|a"],
    ),
    ("logfmt: { mapping: { l: level } }, drop: { source: l, value: debug }", &["level=debug", "level=debug2", "debug"], &["|level=debug2", "|debug"]),
    ("logfmt: { mapping: { s: } }, drop: { source: s, expression: '^[23]' }", &["s=200", "2 s=502"], &["|2 s=502"]),
    ("logfmt: { mapping: { a:, b: } }, drop: { source: [a, b], separator: '#', expression: '1#2' }", &["b=2 a=1", "a=1"], &["|a=1"]),
    ("json: { expressions: { trace: } }, drop: { source: trace }", &[r#"{"trace":0}"#, "{}"], &["|{}"]),
    ("drop: { expression: x, longer_than: 3B }, drop: { longer_than: 1kb }", &["xxx", "xxxx", "yyyy"], &["|xxx", "|yyyy"]),
    (
        r"regex: { expression: '(?P<t>\d+)' }, timestamp: { source: t, format: Unix, action_on_failure: skip }, drop: { older_than: 1h30m }",
        &["1709647629", "new"], &["|new"],
    ),
    (r"regex: { source: filename, expression: '\.(?P<kind>\w+)$' }, labels: { kind: }", &["x"], &["kind=log |x"]),
    (
        r"regex: { expression: '^\S+ (?P<rest>.*)' }, regex: { source: rest, expression: '^(?P<verb>\w+)' }, labels: { method: verb }",
        &["1 GET /", "2"], &["method=GET |1 GET /", "|2"],
    ),
    (
        "json: { expressions: { log:, attrs: } }, json: { source: attrs, expressions: { tag: } }, labels: { tag: }, output: { source: log }",
        &[r#"{"log":"hi\n","attrs":{"tag":"web"}}"#], &["tag=web |hi"],
    ),
    (
        r#"json: { expressions: { a: '"x.y"', b: x.y, c: 'l[-1].n', d: 'no || "@m"', e: f } }, labels: { a:, b:, c:, e: }, output: { source: d }"#,
        &[r#"{"x.y":1,"x":{"y":true},"l":[0,{"n":2.0}],"@m":"hi","f":null}"#], &["a=1 b=true c=2 |hi"],
    ),
    ("json: { expressions: { a: }, drop_malformed: yes }", &["{}", "{", "1"], &["|{}"]),
    (
        r#"json: { expressions: { m: } }, logfmt: { source: m, mapping: { u: user } }, output: { source: u }"#,
        &[r#"{"m":"x=\"user=no\" user=\"a \\\"b\\\"\""}"#], &[r#"|a "b""#],
    ),
    (r"replace: { expression: 'password=(\S+)', replace: '****' }", &["password=a password=b c"], &["|password=**** password=**** c"]),
    (r"replace: { expression: '(?P<a>\w+)-((\d)\d)', replace: '{{ .Value | ToUpper }}!' }, labels: { a: }", &["x-12"], &["a=X! |X!-12!"]),
    (r"logfmt: { mapping: { m: } }, replace: { source: m, expression: '(\d)' }, output: { source: m }", &["m=a1b2"], &["|ab"]),
    (
        "logfmt: { mapping: { l: } }, template: { source: l, template: '{{ if .Value }}{{ ToLower .Value }}{{ else }}info{{ end }}' }, labels: { l: }",
        &["l=WARN", "x"], &["l=warn |l=WARN", "l=info |x"],
    ),
    ("static_labels: { a: b }, template: { source: m, template: '{{ len .host }}: {{ .Entry }}' }, output: { source: m }, labeldrop: [a]", &["x"], &["|1: x"]),
    ("logfmt: { mapping: { id: } }, labels: { id:, __tmp: id }, structured_metadata: { trace: id }", &["id=1"], &["+trace=1 |id=1"]),
    ("decolorize: , drop: { expression: ^DEBUG }", &["\x1b[2mDEBUG\x1b[0m a", "\x1b[1;31mb\x1b[m"], &["|b"]),
    (
        r"docker: , regex: { source: output, expression: '^(?P<n>\d)' }, labels: { n: }",
        &[r#"{"log":"1 a\n","stream":"stderr","time":"2024-03-05T14:07:09Z"}"#], &["n=1 stream=stderr |1 a"],
    ),
];
