//! Searches, redaction and erasure agree about a line in all combinations of escapes, colours, headers and wrappers.

use serde_json::{Value, json};

use super::{ALL, SEAL_SOON, push_recent, sealed, translate};
use crate::harness::{Client, Mesh, Weight, count, run_logmesh};

#[test]
fn a_search_finds_a_line_in_every_wrapping() {
    let _turn = Weight::Heavy.turn();
    let filled = |mesh: Mesh| {
        LINES.iter().enumerate().for_each(|(at, (line, _))| push(&mesh.client(0), &format!("s{at}"), line));
        mesh
    };
    let mut wrong = Vec::new();
    for (mesh, state) in
        [(filled(Mesh::start(1, &[])), "new"), (sealed(filled(Mesh::start(1, &[SEAL_SOON]))), "sealed")]
    {
        for (at, (line, searches)) in LINES.iter().enumerate() {
            for typed in *searches {
                let query = translate(&mesh.client(0), &format!("service_name:s{at} {typed}"));
                let (found, all) = (count(&mesh.client(0), &query) as usize, wrappings(line).len());
                wrong.extend((found != all).then(|| format!("{state}: {query} finds {found} of {all}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_wrapping_keeps_a_redacted_or_deleted_text() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, url) = (mesh.client(0), mesh.client(0).url(""));
    let run = |arguments: &[&str]| run_logmesh(&[arguments, &["--yes", "--node", &url]].concat());
    for preset in ["password", "card", "email", "bearer"] {
        run(&["rules", "add", preset, "--redact", "--preset", preset]);
    }
    let escapes: [fn(&str) -> String; 4] = [
        str::to_owned,
        |line| line.replace('"', r"\x22").replace('@', r"\x40"),
        |line| json!(line).to_string().replace('=', r"\u003d"),
        |line| form_urlencoded::byte_serialize(line.as_bytes()).collect(),
    ];
    let secrets = [r#"{"password":"Xq7s"}"#, "u[password]=Xq7s", "Xq7s@b.de", "Bearer Xq7sabcd", "4111 1111 1111 1111"];
    for line in secrets.into_iter().chain(["key=Zr9t b"]) {
        escapes.iter().for_each(|escape| push(&client, "shop", &escape(line)));
    }
    let left = |text: &str| count(&client, &format!("{ALL} |~ `{text}`")) as usize;
    assert_eq!([left("Xq7s|1111"), left("Zr9t")], [0, escapes.len() * wrappings("").len()]);
    let said = run(&["delete", "--text", "key=Zr9t b"]);
    assert_eq!(left("Zr9t"), 0, "{said:?}");
}

#[test]
fn a_name_is_read_in_the_case_and_the_place_that_its_streams_have() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    push_recent(&client, "api", &[json!([r#"{"status":500,"code":7}"#]), json!([r#"{"status":200,"bytes":500}"#])]);
    push_recent(&client, "csv", &[json!(["a,503", { "Status": "503" }])]);
    push_recent(&client, "net", &[json!([r#"{"Code":7}"#]), json!([r#"{"message":"{\"order\":12}"}"#])]);
    for (typed, lines) in [
        ("service:csv status:>=500", 1),
        ("status:>=500", 2),
        ("service_name:net code:7", 1),
        ("order:>10", 1),
        ("status: 500", 1),
    ] {
        let query = translate(&client, typed);
        assert_eq!(count(&client, &query), lines, "{query}");
    }
}

fn push(client: &Client, service: &str, line: &str) {
    let numbered = wrappings(line).into_iter().enumerate().map(|(at, line)| json!([line, { "form": at.to_string() }]));
    push_recent(client, service, &numbered.collect::<Vec<Value>>());
}

/// Returns a line in each combination of a colouring, a header and a wrapper.
fn wrappings(line: &str) -> Vec<String> {
    let coloured = format!("\x1b[1;32m{}\x1b[0m", line.replace('=', "\x1b[2m=\x1b[0m"));
    let lines = [line.to_owned(), coloured.replace('\x1b', "#033"), coloured];
    let lines = lines.iter().flat_map(|line| HEADERS.map(|header| format!("{header}{line}")));
    let wrap = |line: String| {
        let docker = json!({ "log": format!("{line}\n"), "stream": "stdout" }).to_string();
        let journal = json!({ "PRIORITY": "6", "MESSAGE": line }).to_string().replace('=', r"\u003d");
        [format!("{}{docker}", HEADERS[1]), docker, journal, line]
    };
    lines.flat_map(wrap).collect()
}

const HEADERS: [&str; 5] = [
    "",
    "Jul  1 10:00:00 web-1 api[12]: ",
    "<30>1 2026-07-01T10:00:00Z web api 12 - - ",
    "2026-07-01T10:00:00.1Z stdout F ",
    "web-1  | ",
];
/// Lines, and searches that find them.
const LINES: [(&str, &[&str]); 5] = [
    ("done, status=503, took=1200ms, id=1234567.", &["status:503 took:>1s", "id:>1000", r#""id=1234567""#]),
    (
        "WARN [user=bo] path=/s?q=shoes event='call done'",
        &[r#"user:bo path:="/s?q=shoes" event:"call done""#, "level:warn"],
    ),
    (
        r#"{"level":"error","n":503,"a":{"b":"x \"y\""},"m":"İzmir"}"#,
        &[r#"n:>=500 a.b:"x \"y\"""#, "izmir level:error"],
    ),
    (r#"192.0.2.3,192.0.2.4 - Ann Lee [t] "GET /a" 502 1"#, &[r#"client:192.0.2.3 user:"Ann Lee" status:5xx"#]),
    (
        r#"h - - [t] "GET /" 200 1 "-" "-" 8 9.0 [s] [] a:80 : b:80 0 : 0 5.0 : 0.1 504 : 200 7f1c"#,
        &["upstream_status:504 upstream_time:>1 request_id:7f1c", "upstream_status:5xx upstream:b:80"],
    ),
];
