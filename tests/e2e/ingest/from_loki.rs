//! `logmesh import --from-loki` copies exactly, or says why not. The source is a mock of Loki's documented API, or a node.

mod mock;

use std::process::{Command, Stdio};

use serde_json::{Value, json};

use self::mock::{Entry, Fields, Loki};
use crate::harness::{Mesh, SHORT_TIMEOUT, Weight, binary, eventually, now_nanos, run_logmesh};

#[test]
fn all_entries_arrive_within_the_limits_of_loki() {
    let _turn = Weight::Light.turn();
    let (mesh, entries) = (Mesh::start(1, &[]), varied());
    let loki = Loki::start(entries.clone());
    let mut state = loki.state();
    (state.entries_max, state.length_max) = (20, 7 * HOUR);
    state.faults = [(3, 429), (6, 503), (7, 500), (12, 504)].into();
    drop(state);

    let (code, said) = code_and_text(&mut import(&mesh, &loki.url(), "--since 3d --dry-run"));
    assert!(code == 0 && said.contains(&format!("Loki has {} entries", entries.len())), "{said}");
    assert_eq!(stored(&mesh, "default"), []);
    let (code, said) = code_and_text(&mut import(&mesh, &loki.url(), "--since 3d"));
    assert!(
        code == 0 && said.contains(&format!("Copied {} entries", entries.len())) && said.contains("agree"),
        "{said}"
    );
    assert_eq!(stored(&mesh, "default"), entries);
    assert!(!loki.state().was_hurried);

    // The range includes its start, but not its end.
    let (from, to) = (entries[1].nanos, entries.last().unwrap().nanos);
    let mut part = import(&mesh, &loki.url(), &format!("--from {from} --to {to} --tenant part"));
    let (code, said) = code_and_text(part.args(["--query", r#"{app="web"} != "7""#]));
    let is_web = |entry: &Entry| entry.labels.get("app").is_some_and(|app| app == "web") && !entry.line.contains('7');
    let expected: Vec<Entry> =
        entries.into_iter().filter(|entry| is_web(entry) && (from..to).contains(&entry.nanos)).collect();
    assert!(code == 0 && said.contains("agree"), "{said}");
    assert_eq!(stored(&mesh, "part"), expected);
}

#[test]
fn a_node_can_be_the_source() {
    let _turn = Weight::Light.turn();
    let (source, mesh, entries) = (Mesh::start(1, &[]), Mesh::start(1, &[]), varied());
    let stream = |entry: &Entry| json!({"stream": entry.labels, "values": [[entry.nanos.to_string(), entry.line, entry.metadata]]});
    let body = json!({"streams": entries.iter().map(stream).collect::<Vec<_>>()}).to_string();
    let headers = [("content-type", "application/json"), ("x-scope-orgid", "old")];
    assert_eq!(source.client(0).post("/loki/api/v1/push", &headers, body.as_bytes()).unwrap().status, 204);
    admin(&source, "limits set query.entries_max 30 --yes");
    admin(&source, "limits set query.range_max 10h --yes");

    let url = source.client(0).url("/loki/api/v1/push");
    let (code, said) = code_and_text(&mut import(&mesh, &url, "--since 3d --loki-tenant old --tenant new"));
    assert!(code == 0 && said.contains("agree"), "{said}");
    assert_eq!(stored(&mesh, "new"), entries);
    let (code, said) = code_and_text(&mut import(&source, &url, "--since 3d"));
    assert!(code == 2 && said.contains("both the source and the target"), "{said}");
}

#[test]
fn a_killed_import_continues_and_counts_reveal_late_entries() {
    let _turn = Weight::Light.turn();
    let (mesh, start) = (Mesh::start(1, &[]), now_nanos() as i64 - HOUR);
    let entries: Vec<Entry> =
        (0..200).map(|at| entry(start + at / 3, "app=web", &format!("line {at:03}"), "")).collect();
    let loki = Loki::start(entries.clone());
    loki.state().faults = [(8, 0)].into();
    let command = || import(&mesh, &loki.url(), "--since 2h --page-entries 10");
    let mut child = command().stderr(Stdio::null()).spawn().unwrap();
    eventually(SHORT_TIMEOUT, "the import waits for a page", || (loki.state().starts.len() == 8).then_some(()));
    child.kill().unwrap();
    child.wait().unwrap();
    assert!((1..100).contains(&stored(&mesh, "default").len()));

    let (code, said) = code_and_text(&mut command());
    assert!(code == 0 && said.contains("Continuing") && said.contains("Copied 200 entries"), "{said}");
    assert!(loki.state().starts[8] > start);
    assert_eq!(stored(&mesh, "default"), entries);

    loki.state().late = vec![entry(start, "app=web", "late", "")];
    let (code, said) = code_and_text(&mut command());
    assert!(code == 1 && !said.contains("Continuing") && said.contains("Loki counts 201, and the mesh 200."), "{said}");
    let advice = said.lines().find(|line| line.starts_with("  --from")).unwrap().split('(').next().unwrap();
    let (code, said) = code_and_text(&mut import(&mesh, &loki.url(), advice));
    assert!(code == 0 && said.contains("the mesh 201: the counts agree"), "{said}");
}

#[test]
fn tenants_and_credentials_reach_loki_and_stay_out_of_messages() {
    let _turn = Weight::Light.turn();
    let (mesh, loki) = (Mesh::start(1, &[]), Loki::start(Vec::new()));
    let of = |tenant: &str| (tenant.to_owned(), vec![entry(now_nanos() as i64 - HOUR, "app=web", tenant, "")]);
    loki.state().entries = [of("a"), of("b")].into();
    let file = mesh.directory().join("secret-for-loki");
    std::fs::write(&file, "hunter2\n").unwrap();
    let (basic, bearer) = (Some("Basic YW5uOmh1bnRlcjI="), Some("Bearer hunter2"));
    let (user, path) = (("LOKI_USERNAME", "ann"), file.to_str().unwrap());
    for (required, flags, variables, expected) in [
        (basic, "--tenant a --tenant b".to_owned(), &[user, ("LOKI_PASSWORD", "hunter2")][..], (0, "of the tenant b")),
        (basic, format!("--tenant a --loki-password-file {path}"), &[user], (0, "agree")),
        (bearer, "--tenant a".into(), &[("LOKI_BEARER_TOKEN", "hunter2")], (0, "agree")),
        (bearer, format!("--loki-token-file {path}"), &[("LOKI_ORG_ID", "a")], (0, "agree")),
        (None, "--tenant a".into(), &[("LOGMESH_TOKEN", "")], (0, "agree")),
        (None, String::new(), &[], (1, "name the tenant with --tenant")),
        (basic, "--tenant a".into(), &[("LOKI_BEARER_TOKEN", "hunter2")], (1, "LOKI_PASSWORD")),
        (bearer, "--tenant a".into(), &[user, ("LOKI_PASSWORD", "hunter2")], (1, "LOKI_BEARER_TOKEN")),
        (basic, "--tenant a".into(), &[user], (2, "needs LOKI_PASSWORD")),
        (None, "--tenant a|b".into(), &[], (2, "repeat --tenant")),
        (None, "--query count_over_time({a=\"b\"}[1m])".into(), &[], (2, "takes a selector")),
    ] {
        loki.state().authorization = required;
        let (code, said) =
            code_and_text(import(&mesh, &loki.url(), &format!("--since 2h {flags}")).envs(variables.iter().copied()));
        assert!(code == expected.0 && said.contains(expected.1), "{flags}: {code} {said}");
        assert!(!said.contains("hunter2") && !said.contains("YW5u"), "{said}");
    }
    for tenant in ["a", "b"] {
        assert_eq!(stored(&mesh, tenant), loki.state().entries[tenant]);
    }
    let (code, said) = code_and_text(&mut import(&mesh, &loki.url().replace("//", "//ann:hunter2@"), "--since 2h"));
    assert!(code == 2 && said.contains("LOKI_PASSWORD") && !said.contains("hunter2"), "{said}");
}

#[test]
fn entries_that_the_mesh_would_lose_stop_the_import_with_a_remedy() {
    let _turn = Weight::Light.turn();
    let (mesh, now) = (Mesh::start(1, &[]), now_nanos() as i64);
    let entries = vec![
        entry(now - 40 * 24 * HOUR, "app=web", "old", ""),
        entry(now - HOUR, "app=web", &"x".repeat(1_100_000), ""),
    ];
    let loki = Loki::start(entries.clone());
    for (problem, count) in [("keeps logs for 30d", 0), ("limits.line_bytes_max is 1MiB", 1)] {
        let (code, said) = code_and_text(&mut import(&mesh, &loki.url(), "--since 45d"));
        assert!(code == 1 && said.contains(problem), "{said}");
        assert_eq!(stored(&mesh, "default"), entries[..count]);
        said.split('`').filter_map(|text| text.strip_prefix("logmesh ")).for_each(|remedy| admin(&mesh, remedy));
    }
    let (code, said) = code_and_text(&mut import(&mesh, &loki.url(), "--since 45d"));
    assert!(code == 0 && said.contains("Copied 2 entries"), "{said}");
    assert!(stored(&mesh, "default") == entries);

    admin(&mesh, "rules add quiet --drop --regex old --tenant ruled --yes");
    admin(&mesh, "limits set past_max 1d --tenant recent --yes");
    loki.state()
        .entries
        .insert(String::new(), vec![entry(now - 30 * HOUR, "app=web", "old", ""), entry(now, "app=web", "new", "")]);
    for (tenant, lookback, problem, (exit, result)) in [
        ("ruled", None, "the rule quiet drops", (0, "1 entries were dropped by rules")),
        ("recent", None, "limits.past_max is 1d", (1, "1 entries were rejected")),
        ("hidden", Some("1d"), "max_query_lookback", (0, "agree")),
    ] {
        loki.state().lookback = lookback;
        let (code, said) = code_and_text(&mut import(&mesh, &loki.url(), &format!("--since 2d --tenant {tenant}")));
        assert!(code == 1 && said.contains(problem) && stored(&mesh, tenant).is_empty(), "{said}");
        let (code, said) =
            code_and_text(&mut import(&mesh, &loki.url(), &format!("--since 2d --tenant {tenant} --allow-loss")));
        assert!(code == exit && said.contains(result), "{said}");
    }
}

#[test]
fn entries_may_be_as_old_as_the_term_of_the_archive() {
    let _turn = Weight::Light.turn();
    let archive = tempfile::tempdir().unwrap();
    let mesh = Mesh::start(1, &[("LOGMESH_ARCHIVE_LOCATION", archive.path().to_str().unwrap())]);
    admin(&mesh, "retention set default --archive 1y --yes");
    let entries = vec![entry(now_nanos() as i64 - 40 * 24 * HOUR, "app=web", "old", "")];
    let loki = Loki::start(entries.clone());
    let (code, said) = code_and_text(&mut import(&mesh, &loki.url(), "--since 45d"));
    assert!(code == 0 && said.contains("agree"), "{said}");
    assert_eq!(stored(&mesh, "default"), entries);
}

#[test]
fn without_the_right_admin_a_dropped_entry_stops_the_import() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start_secure(|_| ());
    let rule = "/logmesh/v1/rules?name=quiet&action=drop&regex=noise";
    assert_eq!(mesh.client(0).post(rule, &[], b"").unwrap().status, 204);
    // The mock refuses any token, so it also shows that the node's does not reach it.
    let loki = Loki::start(vec![entry(now_nanos() as i64 - HOUR, "app=web", "noise", "")]);
    for (rights, problem) in [("push,read", "a rule of the mesh drops"), ("push", "status 403")] {
        let mut command = import(&mesh, &loki.url(), &format!("--since 2h --ca {}", mesh.certificate().cert));
        let (code, said) = code_and_text(command.env("LOGMESH_TOKEN", mesh.token(rights)));
        assert!(code == 1 && said.contains(problem), "{said}");
    }
}

/// Returns sorted entries of two days, with ties at the ends of pages, and nanoseconds that have more entries than a page.
fn varied() -> Vec<Entry> {
    let midnight = (now_nanos() as i64 / (24 * HOUR) - 1) * 24 * HOUR;
    let mut entries = Vec::new();
    for at in 0..90 {
        let (labels, metadata) = (["app=web", "app=db,zone=\"ü\\", "host=h"][at % 3], ["", "trace=1,user=ü"][at % 2]);
        entries.push(entry(midnight - 3 + at as i64 / 7, labels, &format!("tie {at}\n\t\"€\""), metadata));
        entries.push(entry(midnight - 9 * HOUR + at as i64 * HOUR / 3, labels, &format!("spread {at}"), metadata));
        entries.push(entry(midnight + HOUR + 1, "app=web", &format!("crowd {at}"), ""));
    }
    for at in 0..45 {
        entries.push(entry(midnight + HOUR + 2, "app=web", "differs in metadata", &format!("id={at}")));
        entries.push(entry(midnight + HOUR + 3, &format!("app=web,pod=p{at}"), "differs in labels", ""));
    }
    entries.push(entry(midnight + 2 * HOUR + 1, "app=web", "", "app_extracted=other"));
    entries.sort();
    entries
}

fn entry(nanos: i64, labels: &str, line: &str, metadata: &str) -> Entry {
    let fields = |text: &str| {
        text.split(',').filter_map(|pair| pair.split_once('=')).map(|(a, b)| (a.into(), b.into())).collect()
    };
    Entry { nanos, labels: fields(labels), line: line.into(), metadata: fields(metadata) }
}

fn import(mesh: &Mesh, url: &str, flags: &str) -> Command {
    let mut command = Command::new(binary());
    command.env_clear().env("HOME", mesh.directory()).stdin(Stdio::null());
    command.args(["import", "--from-loki", url, "--node", &mesh.client(0).url("")]).args(flags.split_whitespace());
    command
}

/// Returns the exit code and all output.
fn code_and_text(command: &mut Command) -> (i32, String) {
    let output = command.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stderr, output.stdout].concat()).unwrap())
}

fn admin(mesh: &Mesh, command: &str) {
    let node = mesh.client(0).url("");
    let (status, _, log) = run_logmesh(&[command.split(' ').collect(), vec!["--node", &node]].concat());
    assert!(status.success(), "{command}: {log}");
}

/// Returns the sorted entries of a tenant, without the fields that a node adds.
fn stored(mesh: &Mesh, tenant: &str) -> Vec<Entry> {
    let query = [("query", r#"{service_name=~".+"}"#), ("since", "50d"), ("limit", "5000")];
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
    let form = ("content-type", "application/x-www-form-urlencoded");
    let headers = [form, ("x-scope-orgid", tenant), ("x-loki-response-encoding-flags", "categorize-labels")];
    let answer = mesh.client(0).post("/loki/api/v1/query_range", &headers, body.as_bytes()).unwrap().json();
    let fields = |json: &Value| {
        let mut fields: Fields = serde_json::from_value(json.clone()).unwrap_or_default();
        fields.retain(|name, _| !["service_name", "detected_level"].contains(&name.as_str()));
        fields
    };
    let mut entries = Vec::new();
    for stream in answer["data"]["result"].as_array().unwrap() {
        entries.extend(stream["values"].as_array().unwrap().iter().map(|value| Entry {
            nanos: value[0].as_str().unwrap().parse().unwrap(),
            labels: fields(&stream["stream"]),
            line: value[1].as_str().unwrap().into(),
            metadata: fields(&value[2]["structuredMetadata"]),
        }));
    }
    entries.sort();
    entries
}

const HOUR: i64 = 3_600_000_000_000;
