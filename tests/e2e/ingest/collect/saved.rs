//! Files as programs write them and as editors save them, given to a node and to its commands.

use std::fs;

use super::host::{Host, wait_count};
use crate::harness::{Weight, binary, count, run_logmesh};

#[test]
fn tables_have_fields_times_and_levels_whichever_way_they_arrive() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let time = (jiff::Timestamp::now() - jiff::SignedDuration::from_mins(2)).strftime("%F %T");
    host.append("in/iis.w3c", &format!("#Fields: date time c-ip cs-username sc-status\r\n{time} ::1 ann 503\r\n"));
    host.append("in/export.csv", &format!("user,status,time (UTC)\nann,503,{time}\nbob,200,{time}\n"));
    let plan = host.plan().set("LOGMESH_COLLECT_PATHS", &host.path("in/*.{w3c,csv}")).set("TZ", "Asia/Tokyo");
    let mut node = plan.start();
    node.wait_ready();
    for file in ["in/iis.w3c", "in/export.csv"].map(|name| host.path(name)) {
        let (status, _, errors) =
            run_logmesh(&["push", &file, "--time-zone", "Asia/Tokyo", "--to", &node.client().url("")]);
        assert!(status.success() && errors.is_empty(), "{errors}");
        node.client().post("/logmesh/v1/lines?job=http", &[], &fs::read(file).unwrap()).unwrap();
    }
    let query = r#"{job=~"files|push|http"} | status >= 500 | user="ann" | detected_level="error""#;
    wait_count(&node, query, 6);
    assert_eq!(count(&node.client(), query), 6);
    let (_, found, errors) = run_logmesh(&["query", "status:>=500", "--since", "1h", "--node", &node.client().url("")]);
    assert_eq!(found.lines().filter(|line| line.contains("ann")).count(), 6, "{found}{errors}");
}

#[test]
fn commands_read_their_files_in_each_encoding() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let mut node = host.plan().set("LOGMESH_HTTP_AUTH", "tokens").start();
    node.wait_ready();
    let token = crate::access::tokens::create(&node, "--right admin");
    let encodings: [fn(&str) -> Vec<u8>; 3] = [
        |text| format!("\u{feff}{text}\r\n").into_bytes(),
        |text| format!("\u{feff}{text}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for encode in encodings {
        for (name, text) in [("token", &*token), ("query", r#"{app="grün"}"#), ("lines", "a\r\npassword=grün")] {
            fs::write(host.path(name), encode(text)).unwrap();
        }
        let (logmesh, url) = (binary().display().to_string(), node.client().url(""));
        host.run(&format!("{logmesh} delete --query-file query --since 1h --yes --token-file token --node {url}"));
        host.run(&format!("test $({logmesh} rules test --redact --regex '^a$|grün' <lines | grep -c redacted) = 2"));
    }
}

#[test]
fn no_encoding_hides_a_secret_from_redaction() {
    let (_turn, host) = (Weight::Light.turn(), Host::new());
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let mut node = host.plan().set("LOGMESH_COLLECT_PATHS", &host.path("[ulr]*.log")).start();
    node.wait_ready();
    let url = node.client().url("");
    let run = |arguments: &[&str]| run_logmesh(&[arguments, &["--node", &url]].concat());
    let (status, _, errors) = run(&["rules", "add", "a", "--redact", "--regex", r"(pw|пароль)=\w+", "--yes"]);
    assert!(status.success(), "{errors}");
    for (name, bytes) in [
        ("unmarked.log", utf16("пароль=hunter2\r\n")),
        ("latin1.log", b"pw=gr\xfcnhunter2\n".to_vec()),
        ("later.log", [b"first\n".to_vec(), utf16("then pw=hunter2\r\n")].concat()),
        ("reverse.log", [utf16("\u{feff}first\r\n"), b"then pw=hunter22\r\n".to_vec(), utf16("\n")].concat()),
    ] {
        fs::write(host.path(name), &bytes).unwrap();
        let (status, _, errors) = run_logmesh(&["push", &host.path(name), "--to", &url]);
        assert!(status.success() != (name == "unmarked.log") && errors.contains("--encoding"), "{name}: {errors}");
        let reply = node.client().post("/logmesh/v1/lines?job=http", &[], &bytes).unwrap();
        let said =
            if name == "unmarked.log" { Some(reply.text()) } else { reply.header("logmesh-warning").map(Into::into) };
        assert!((reply.status == 400) == (name == "unmarked.log") && said.unwrap().contains("charset"), "{name}");
    }
    wait_count(&node, r#"{job=~"files|push|http"} |~ `^(then )?\[redacted\]$`"#, 9);
    assert_eq!(count(&node.client(), r#"{job=~"files|push|http"} != "first""#), 9);
    let (_, output, errors) = run(&["status"]);
    let shown = output + &errors;
    assert!(shown.contains("unmarked.log: it looks like UTF-16") && shown.contains(r"kept as \xNN"), "{shown}");
}
