//! An import names everything that it leaves out or changes, and drops or reveals nothing because of it.

use super::super::host::Host;
use super::{collect, job};
use crate::harness::{Mesh, Weight, run_logmesh};

#[test]
fn a_stage_that_is_not_translated_is_named_and_harms_no_record() {
    let _turn = Weight::Light.turn();
    let (mut config, mut files) = ("scrape_configs:\n".to_owned(), Vec::new());
    for (at, (stages, ..)) in STAGES.iter().enumerate() {
        config += &job(&format!("j{at}"), &format!("{at}.log"), stages);
        files.push((format!("{at}.log"), "a=1"));
    }
    let outcome = collect(&config, &files);
    for (at, (stages, named, text)) in STAGES.iter().enumerate() {
        let warnings: Vec<_> = outcome.warnings.iter().filter(|line| line.contains(&format!("job j{at}: "))).collect();
        let are_named = named.iter().zip(&warnings).all(|(name, warning)| warning.contains(name));
        assert!(are_named && named.len() == warnings.len(), "{stages}: {warnings:#?}");
        assert_eq!(outcome.texts(&format!("j{at}")), [*text], "{stages}");
    }
}

#[test]
fn all_other_differences_are_named() {
    let _turn = Weight::Light.turn();
    let host = Host::new();
    host.append("promtail.yaml", CONFIG);
    let (status, settings, warnings) = run_logmesh(&["import", &host.path("promtail.yaml")]);
    assert!(status.success(), "{warnings}");
    assert!(NAMED.iter().zip(warnings.lines()).all(|(name, warning)| warning.contains(name)), "{warnings}");
    assert_eq!((warnings.lines().count(), settings.matches("# Warning").count()), (NAMED.len(), NAMED.len()));
    for part in ["does not need: clients.url, server.", "tenant = \"shop\"", "sites = \"a,b\"", "name = \"a-2-2\""] {
        assert!(settings.contains(part), "{part}: {settings}");
    }
}

#[test]
fn the_configuration_of_another_shipper_is_named() {
    let _turn = Weight::Light.turn();
    for (file, name) in [
        ("config.alloy", "Alloy"),
        ("vector.yaml", "Vector"),
        ("fluent-bit.yaml", "Fluent Bit"),
        ("opentelemetry-collector.yaml", "the OpenTelemetry Collector"),
    ] {
        let (status, _, said) =
            run_logmesh(&["import", &format!("{}/../deploy/examples/{file}", env!("CARGO_MANIFEST_DIR"))]);
        assert!(!status.success() && said.contains(&format!("To send from {name}, ")), "{said}");
    }
}

#[test]
fn a_pasted_or_empty_file_is_read_or_its_fault_is_named() {
    let _turn = Weight::Light.turn();
    let (host, mesh) = (Host::new(), Mesh::start(1, &[]));
    let labels = format!("labels --node {} --token-file", mesh.client(0).url(""));
    for (command, text, cause) in [
        ("import", "scrape_configs:\n  - job_name:\u{a0}a\n    journal: {}", "line 2 has a non-breaking space"),
        ("config --config", "[node]\nzone =\u{a0}\"a\"", "line 2 has a non-breaking space"),
        ("config --config", "```toml\n[node]\n```", "fence of Markdown"),
        ("dashboard import --dry-run", "// mine\n{\n  \"panels\": []\n}", "line 1 is a comment"),
        ("dashboard apply --dry-run", "name: A\nshared: True", ""),
        (&labels, "", "is empty"),
    ] {
        let path = host.path("file");
        std::fs::write(&path, text).expect("the directory is ours");
        let (status, _, said) = run_logmesh(&Vec::from_iter(command.split(' ').chain([&*path])));
        assert!(said.contains(cause) && (status.success() || !cause.is_empty()), "{command}: {said}");
    }
}

#[test]
fn marks_encodings_and_line_ends_change_nothing() {
    let _turn = Weight::Light.turn();
    let (host, clean) = (Host::new(), format!("scrape_configs:\n{}", job("grün", "a.log", "")));
    let import = |bytes: Vec<u8>| {
        std::fs::write(host.path("promtail.yaml"), bytes).expect("the directory is ours");
        run_logmesh(&["import", &host.path("promtail.yaml")])
    };
    let marked = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
    let expected = import(clean.into()).1;
    assert!(expected.contains("grün"), "{expected}");
    assert_eq!(import(marked.encode_utf16().flat_map(u16::to_le_bytes).collect()).1, expected);
    assert_eq!(import(marked.into()).1, expected);
}

/// Stages, a part of each warning, and the record for the line `a=1`.
#[rustfmt::skip]
const STAGES: &[(&str, &[&str], &str)] = &[
    ("sampling: { rate: 0.1 }, tenant: { value: b }, pack: { labels: [a] }", &["1 (sampling)", "2 (tenant)", "3 (pack)"], "|a=1"),
    ("regexp: { expression: a }, labels", &["1 (regexp)"], "|a=1"),
    ("regex: { expression: '(?P<a>.)', sorce: b }, labels: { a: }", &["sorce in stage 1"], "a=a |a=1"),
    ("{ regex: , expression: a }", &["missing field `expression`", "1 (expression)"], "|a=1"),
    ("labels: [a]", &["(a list) in stage 1"], "|a=1"),
    ("static_labels: { a-b: c }", &["not a label name"], "|a=1"),
    ("static_labels: { __tenant_id__: c }", &["__tenant_id__"], "|a=1"),
    ("drop: {}, drop: { expresion: b }", &["1 (drop)", "expresion", "2 (drop)"], "|a=1"),
    ("drop: { longer_than: much }, drop: { older_than: old }", &["longer_than", "older_than"], "|a=1"),
    (r#"match: { selector: '{a="b"} | json', action: drop }"#, &["only the line filters"], "|a=1"),
    (r#"match: { selector: '{job=~".+"}', action: keep, stages: [metrics: {}] }"#, &["stage 1.1 (metrics)"], "|a=1"),
    (r#"match: { selector: '{job=~".+"} |= "x"', stages: [multiline: { firstline: b }] }"#, &["1.1 (multiline)"], "|a=1"),
    (
        r#"regex: { expression: '(?P<b>a(?==))' }, labels: { c: b }, match: { selector: '{c=""}', action: drop }"#,
        &["1 (regex)", "3 (match); it depends"], "|a=1",
    ),
    (
        r#"json: { expressions: { a:, b: 'length(c)' } }, labels: { b: }, match: { selector: '{b!="1"}', stages: [drop: { expression: a }] }"#,
        &["the field b of stage 1", "may select other records", "3.1 (drop)"], "|a=1",
    ),
    (r#"replace: { expression: '=(.)', replace: '{{ .Value | Hash "salt" }}' }"#, &["it writes [redacted]"], "|a=[redacted]"),
    ("timestamp: { source: t, format: yyyy-MM-dd }", &["has no day"], "|a=1"),
    ("timestamp: { source: t, format: ISO8601, fallback_formats: [Unix] }", &["a format of stage 1"], "|a=1"),
    ("timestamp: { source: t, format: Unix, location: Mars/Olympus }", &["Mars/Olympus"], "|a=1"),
    ("timestamp: { source: t, format: Unix, action_on_failure: keep }", &["`fudge` or `skip`"], "|a=1"),
    ("drop: { expression: a }, multiline: { firstline: a }", &["1 (drop); a job joins lines first"], "|a=1"),
    ("regex: { expression: a }, multiline: { firstline: a }", &["2 (multiline); it runs first"], "|a=1"),
    (r#"match: { selector: '{a="b"}', action: keep }"#, &["it has no stages"], "|a=1"),
    ("cri: { max_partial_lines: 5 }", &["max_partial_lines"], "stream=stdout |a=1"),
];

const CONFIG: &str = r#"
# ${IN_A_COMMENT}
server: { http_listen_port: 9080 }
clients:
  - { url: "${URL}", tenant_id: shop, external_labels: { sites: "a,b" }, extra_labels: { a: b } }
  - { url: second }
limits_config: { readline_rate_enabled: true }
scrape_configs:
  - job_name: a
    pipline_stages: []
    static_configs:
      - labels: { __path__: /a.log, __tenant_id__: b, host: "${HOSTNAME}", nested: { a: b } }
        path: /b.log
      - labels: { __path__: logs/*.log }
      - labels: { __path__: "/c/[a.log" }
      - targets: [/d.log]
  - { job_name: a-2, static_configs: [labels: { __path__: /e.log }], decompression: { enabled: true, format: bz2 } }
  - { job_name: raw, static_configs: [labels: { __path__: /var/lib/docker/containers/*/*log }] }
  - { job_name: empty }
  - { job_name: files, file_sd_configs: [files: [targets.yaml]] }
  - { job_name: ssh, journal: { matches: _COMM=sshd }, pipeline_stages: [drop: { expression: closed }] }
  - { job_name: rest, journal: { json: true } }
  - job_name: docker
    docker_sd_configs: [{ host: "tcp://docker:2375", filters: [] }]
    relabel_configs:
      - { source_labels: [__meta_docker_container_label_tier], target_label: tier, replacement: "${1}" }
      - { source_labels: [tier], regex: web, action: keep }
---
scrape_configs: []
"#;
const NAMED: &[&str] = &[
    "further documents",
    "clients.extra_labels",
    "client 2",
    "limits_config",
    "job a: pipline_stages",
    "static_configs.path",
    "nested in labels",
    "the label __tenant_id__",
    "logs/*.log; it is not absolute",
    "/c/[a.log",
    "a target without __path__",
    "decompression",
    "job empty: the whole job",
    "file_sd_configs",
    "journal.matches",
    "job ssh: pipeline_stages",
    "journal.json",
    "docker_sd_configs.host",
    "docker_sd_configs.filters",
    "the relabel rule for the label tier",
    "the relabel rule keep [tier]",
    "docker_sd_configs, keep their wrapper and lack the label container",
    "the variables ${HOSTNAME};",
];
