//! The route `compare` and the command `logmesh compare`.

use serde_json::json;

use super::{SECOND, data, push_by_age};
use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, eventually, now_nanos, run_logmesh};

const PATH: &str = "/logmesh/v1/compare";
const QUERY: &str = r#"{app="scorer"}"#;
const BY_VERSION: [(&str, &str); 3] = [("query", QUERY), ("by", "version"), ("of", "1.8,1.9")];

/// Pushes a third of the lines. Version 1.9 is newer and slower, and a quarter of its requests fail.
fn push_third(client: &Client, tenant: &str, third: u64, now: u64) {
    for (version, age, count) in [("1.8", 900, 10_500), ("1.9", 60, 600)] {
        let line = |n: u64| match version {
            "1.9" if n.is_multiple_of(4) => format!(r#"msg="no model" cache=cold request=r{n}"#),
            "1.9" => format!("msg=scored took={}ms request=r{n}", 100 + n % 21),
            _ => format!("msg=scored took={}ms request=r{n}", 10 + n % 21),
        };
        let lines: Vec<String> = (0..count).filter(|n| n % 3 == third).map(line).collect();
        let records: Vec<(u64, &str)> = lines.iter().map(|line| (age, line.as_str())).collect();
        push_by_age(client, tenant, &[(&[("app", "scorer"), ("version", version)], &records)], now);
    }
}

#[test]
fn comparisons_cover_the_whole_mesh_however_lines_are_spread() {
    let _turn = Weight::Heavy.turn();
    // With four nodes, a node that has all lines is scanned twice.
    let (mut mesh, now) = (Mesh::start(4, &[]), now_nanos());
    for at in 0..3 {
        push_third(&mesh.client(at), "default", at as u64, now);
        push_third(&mesh.client(1), "together", at as u64, now);
    }
    let end = now.to_string();
    let report = data(&mesh, PATH, &[&BY_VERSION[..], &[("end", &end)]].concat());
    assert_eq!(report["selection"], json!({ "lines": 600, "examined": 600 }));
    assert_eq!(report["baseline"], json!({ "lines": 10_500, "examined": 10_000 }));
    let client = mesh.client(0);
    let command = |more: &[&str]| run_logmesh(&[&["compare", QUERY, "--node", &client.url("")], more].concat());
    let (_, together, _) =
        command(&["--by", "version", "--of", "1.8,1.9", "--tenant", "together", "--to", &end, "--json"]);
    assert_eq!(serde_json::from_str::<serde_json::Value>(&together).unwrap()["data"], report);

    let (_, printed, _) = command(&["--since", "5m", "--offset", "12m", "--ignore", "version"]);
    assert!(printed.starts_with("Entries from ") && printed.contains("Z, and the baseline from "), "{printed}");
    let rows: Vec<String> =
        printed.lines().skip(4).map(|row| row[5..].split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(
        rows,
        ["20.0ms 110.0ms took, median", r#"0.0% 25.0% msg="no model""#, r#"0.0% 25.0% with cache="cold""#]
    );
    assert!(command(&["--tenant", "nobody"]).1.contains("Too few entries"));
    check_refusals(&client);

    let form = format!("query={QUERY} |= `cold`&start={}", now / SECOND - 3_600);
    assert_eq!(client.post("/loki/api/v1/delete", &[], form.as_bytes()).unwrap().status, 204);
    let selected = || client.get_with(PATH, &BY_VERSION).unwrap().json()["data"]["selection"]["lines"].clone();
    eventually(SHORT_TIMEOUT, "deleted lines are left out", || (selected() == 450).then_some(()));

    mesh.nodes[2].kill9();
    mesh.wait_member(0, "c", "away");
    assert_eq!(selected(), 450);
    assert!(command(&[]).2.contains("has been away"));
    assert_eq!(command(&["--strict"]).0.code(), Some(4));
}

#[test]
fn keys_that_share_a_name_are_told_apart_or_reported() {
    let _turn = Weight::Light.turn();
    let (mesh, now) = (Mesh::start(1, &[]), now_nanos());
    // The first key of each name is the same in both versions.
    let line = |app: &str, version: &str, n: u64| match app {
        "json" => format!(r#"{{"城市":"x","版本":"{version}","状态":"s{version}","seq":{n}}}"#),
        "logfmt" => format!("城市=x 版本={version} 状态=s{version} seq={n}"),
        _ => format!("版本={version} user.tier=a user_tier=t{version} seq={n}"),
    };
    for app in ["json", "logfmt", "dots"] {
        let lines = Vec::from_iter((0..800).map(|n| line(app, ["1", "2"][n as usize % 2], n)));
        let records = Vec::from_iter(lines.iter().map(|line| (60, line.as_str())));
        push_by_age(&mesh.client(0), "default", &[(&[("app", app)], &records)], now);
    }
    for (app, flags, code, expected) in [
        ("json", "--check", 6, "several keys have the name __"),
        ("json", "--check --fields 状态", 5, "u72b6_u6001"),
        ("logfmt", "--check --fields 状态", 5, "u72b6_u6001"),
        ("json", "--check --fields 城市", 0, "pass"),
        ("json", "--check --ignore 状态", 0, "pass"),
        ("json", "--check --ignore 城市", 5, "s2"),
        ("json", "--check --each 城市", 5, r#"For u57ce_u5e02="x""#),
        ("json", "--ignore 城市", 0, "s2"),
        ("dots", "--check", 6, "several keys have the name user_tier"),
        ("dots", "", 0, "several keys have the name user_tier"),
    ] {
        let words = format!("compare {{app=\"{app}\"}} --node {} --by 版本 --of 1,2 {flags}", mesh.client(0).url(""));
        let (status, output, errors) = run_logmesh(&Vec::from_iter(words.split_whitespace()));
        let said = output + &errors;
        assert!(status.code() == Some(code) && said.contains(expected), "{app} {flags}: {status} {said}");
    }
}

fn check_refusals(client: &Client) {
    let cases: [(&[(&str, &str)], &str); 8] = [
        (&[], "contains the whole baseline"),
        (&[("by", "version")], "parameter of is missing"),
        (&[("by", "a b"), ("of", "1")], "parameter by"),
        (&[("by", "version"), ("of", "1,2,3")], "parameter of"),
        (&[("by", "version"), ("of", "1"), ("threshold", "NaN")], "parameter threshold"),
        (&[("baseline_query", "vector(1)")], "parameter baseline_query"),
        (&[("baseline_end", "1")], "ends before it starts"),
        (&[("baseline_start", "1")], "query.range_max"),
    ];
    for (params, message) in cases {
        let reply = client.get_with(PATH, &[&[("query", QUERY)], params].concat()).unwrap();
        assert!(reply.status == 400 && reply.text().contains(message), "{params:?}: {}", reply.text());
    }
}
