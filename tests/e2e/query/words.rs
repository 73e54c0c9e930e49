//! Searches in plain words and the stage `fields`, on real nodes, before and after the lines are sealed.

mod around;
mod cases;
mod gaps;
mod habits;
mod lasting;
mod patterns;
mod saved;
mod terminal;
mod wrapped;
mod wrappings;

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::access::tokens::create;
use crate::harness::{Client, Mesh, SHORT_TIMEOUT, Weight, count, eventually, now_nanos, run_logmesh};
use cases::{LINES, SEARCHES};

#[test]
fn typed_searches_find_their_lines() {
    let _turn = Weight::Heavy.turn();
    let mut wrong = Vec::new();
    for (mesh, state) in [(filled(&[]), "unsealed"), (sealed(filled(&[SEAL_SOON])), "sealed")] {
        for (at, (typed, expected)) in SEARCHES.iter().enumerate() {
            let client = mesh.client(at % 2);
            let query = translate(&client, typed);
            let (found, counted) = (names(&client, &query), count(&client, &query));
            let expected: BTreeSet<&str> = expected.split_whitespace().collect();
            if found != expected || counted != COPIES * expected.len() as u64 {
                wrong.push(format!("{state}: {typed} became {query}, found {found:?} and counted {counted}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn an_empty_answer_is_explained() {
    let _turn = Weight::Light.turn();
    let mesh = filled(&[]);
    let cases = [
        ("timeout refusd", r#"no line has "refusd""#, json!([["timeout", 2 * COPIES]])),
        ("NullPointer", r#"no line has "NullPointer""#, json!([["*NullPointer*", COPIES]])),
        ("stauts:502", "no line has the field stauts of stauts:502", json!([])),
        ("msg:declined", "no line has msg:declined", json!([["msg:*declined*", 2 * COPIES]])),
        ("proxy", &format!(r#"no line has "proxy" {IN_LABEL}"#), json!([["service_name:\"proxy\"", 5 * COPIES]])),
        ("Prox", &format!(r#"no line has "Prox" {IN_LABEL}"#), json!([["service_name:*prox*", 5 * COPIES]])),
        ("refused -connect", "each term finds lines, but -connect removes all that the others find", Value::Null),
        ("status:warn", "no line has status:warn", json!([["level:warn", COPIES]])),
        ("timeout", "", json!([])),
    ];
    for (typed, message, hints) in cases {
        let why = ask(&mesh.client(0), "/logmesh/v1/words/why", &[("words", typed)]);
        assert_eq!(why["message"], message);
        let found = why["hints"].as_array().unwrap().iter().filter(|hint| hint["words"] != "");
        let found: Value = found.map(|hint| json!([hint["words"], hint["lines"]])).collect();
        assert!(hints.is_null() || found == hints, "{typed}: {found}");
    }
    let words = |typed| mesh.client(0).get_with("/logmesh/v1/words", &[("words", typed)]).unwrap();
    assert_eq!(words("{app=web}").json()["is_logql"], true);
    assert_eq!(words("service_name:SHOP Card*").json()["query"], r#"{service_name=~"(?i)SHOP"} |* "Card*""#);
    assert_eq!(words("at:[a TO b]").status, 400);
}

/// Sealed lines are read from columns, and the others by the plain parsers.
#[test]
fn fields_of_mixed_formats_count_alike_in_columns_and_in_lines() {
    let _turn = Weight::Heavy.turn();
    let meshes = [filled(&[]), filled(&[SEAL_SOON])];
    for kind in ["access", "application", "logfmt", "java", "systems"] {
        let (_, lines, _) = run_logmesh(&["generate", "--kind", kind, "--size", "60kB"]);
        let lines: Vec<Value> = lines.lines().map(|line| json!([line])).collect();
        meshes.iter().for_each(|mesh| push_recent(&mesh.client(0), "generated", &lines));
    }
    let [plain, columns] = meshes;
    let columns = sealed(columns);
    let fields = "client status method,path user_agent bytes,duration_ms upstream,vhost level took trace_id missing";
    let counts = fields.split(' ').map(|by| format!("sum by ({by}) (count_over_time({ALL} | fields [1h]))"));
    let others = [
        format!(r#"sum by (path) (count_over_time({ALL} | fields | status>=500 | __error__="" [1h]))"#),
        format!(r#"sum by (method) (sum_over_time({ALL} | fields | unwrap bytes | __error__="" [1h]))"#),
        format!(r#"sum by (status) (count_over_time({ALL} |* "get" !* "mozilla" | fields | query="" [1h]))"#),
    ];
    for query in counts.chain(others) {
        let [expected, found] = [&plain, &columns].map(|mesh| {
            let result = ask(&mesh.client(1), "/loki/api/v1/query", &[("query", &query)])["data"]["result"].take();
            Vec::from_iter(result.as_array().unwrap().iter().map(|one| json!([one["metric"], one["value"][1]])))
        });
        assert!(expected.len() > 1 || query.contains("missing"), "{query}");
        assert_eq!(found, expected, "{query}");
    }
}

#[test]
fn typed_text_does_not_escape_the_selector_of_a_token() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let admin = mesh.client(0);
    push_recent(&admin, "cart", &[json!(["open n=1"])]);
    let reader = admin.with_token(&create(&mesh.nodes[0], "--right read --selector {service_name=`cart`}"));
    let texts = [
        "open",
        "secret",
        "-open",
        "pin:7",
        "db:5432",
        "hidden",
        "secret -x y",
        "service_name:HIDDEN",
        "service_name:* OR secret",
        r#"service_name:"cart\"} or {service_name=\"hidden""#,
        r#"open" or "secret"#,
        "`} or {service_name=`hidden` #",
    ];
    let answers = |client: &Client| {
        texts.map(|typed| {
            let params = [("words", typed), ("force", "true")];
            let query = ask(client, "/logmesh/v1/words", &params)["query"].take();
            let lines = count(client, query.as_str().unwrap());
            (query, lines, ask(client, "/logmesh/v1/words/why", &params))
        })
    };
    let before = answers(&reader);
    push_recent(&admin, "hidden", &[json!(["secret -x y at db:5432 pin=7"])]);
    assert_eq!(answers(&reader), before);
    let changed = answers(&admin).into_iter().zip(&before).filter(|(all, before)| all != *before).count();
    assert!(changed >= 9, "the hidden stream changes only {changed} answers for an admin");
}

/// Returns two nodes with [`COPIES`] of each of [`LINES`]. Fewer would not be stored in columns.
fn filled(settings: &[(&str, &str)]) -> Mesh {
    let mesh = Mesh::start(2, &[settings, &[("LOGMESH_QUERY_SERIES_MAX", "5000")]].concat());
    let services: BTreeSet<&str> = LINES.iter().map(|line| line.1).collect();
    for (at, service) in services.into_iter().enumerate() {
        let lines = LINES.iter().filter(|line| line.1 == service).flat_map(|(_, _, text, metadata)| {
            (0..COPIES).map(move |copy| {
                let pairs =
                    metadata.split_once('=').map(|(name, value)| json!({ name: value, "copy": format!("c{copy}") }));
                json!([text, pairs.unwrap_or_else(|| json!({}))])
            })
        });
        push_recent(&mesh.client(at % 2), service, &Vec::from_iter(lines));
    }
    mesh
}

fn sealed(mesh: Mesh) -> Mesh {
    let query = format!(r#"sum(count_over_time({ALL} |~ "." [1h]))"#);
    eventually(SHORT_TIMEOUT, "all records are sealed", || {
        let answer = ask(&mesh.client(0).uncached(), "/loki/api/v1/query", &[("query", &query)]);
        let scans = answer["data"]["stats"]["explain"]["nodes"].as_array()?;
        scans.iter().all(|scan| scan["report"]["unsealed_bytes"] == 0).then_some(())
    });
    mesh
}

/// Pushes lines with consecutive times. Each is a list of its text and, optionally, its metadata.
fn push_recent(client: &Client, service: &str, lines: &[Value]) {
    let entry = |(line, time): (&Value, u64)| -> Value {
        [json!(time.to_string())].into_iter().chain(line.as_array().unwrap().iter().cloned()).collect()
    };
    push_entries(client, service, lines.iter().zip(now_nanos() - 1_000_000_000..).map(entry).collect());
}

fn push_entries(client: &Client, service: &str, values: Vec<Value>) {
    client.push(&json!({ "service_name": service }), values);
}

fn translate(client: &Client, typed: &str) -> String {
    let answer = ask(client, "/logmesh/v1/words", &[("words", typed)]);
    assert_eq!(answer["is_logql"], false, "{typed}");
    answer["query"].as_str().unwrap().to_owned()
}

/// Returns the names of the [`LINES`] that a query finds.
fn names(client: &Client, query: &str) -> BTreeSet<&'static str> {
    let answer = ask(client, "/loki/api/v1/query_range", &[("query", query), ("limit", "1000")]);
    let streams = answer["data"]["result"].as_array().unwrap();
    let entries = streams.iter().flat_map(|stream| stream["values"].as_array().unwrap());
    let plain = |text: &str| -> String {
        let mut parts = text.split('\u{1b}');
        parts.next().into_iter().chain(parts.map(|part| part.split_once('m').unwrap().1)).collect()
    };
    entries
        .map(|entry| LINES.iter().find(|line| plain(entry[1].as_str().unwrap()) == plain(line.2)).unwrap().0)
        .collect()
}

fn ask(client: &Client, path: &str, params: &[(&str, &str)]) -> Value {
    let reply = client.get_with(path, params).unwrap();
    assert!(reply.status == 200 && reply.is_complete(), "{params:?}: {}", reply.text());
    reply.json()
}

const ALL: &str = r#"{service_name=~".+"}"#;
const IN_LABEL: &str = "(the label service_name has it, but words do not search labels)";
const COPIES: u64 = 12;
const SEAL_SOON: (&str, &str) = ("LOGMESH_STORE_SEAL_AFTER_QUIET", "1s");
