//! Runs the commands against a real node, as a new user would type them, including mistakes.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::harness::{LONG_TIMEOUT, Mesh, SHORT_TIMEOUT, Weight, binary, count, eventually, run_logmesh};

/// A node and a directory for files.
struct User {
    mesh: Mesh,
}

impl User {
    fn new() -> Self {
        Self { mesh: Mesh::start(1, &[]) }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> String {
        let path: PathBuf = self.mesh.directory().join(name);
        fs::write(&path, bytes).expect("the file can be written");
        path.to_string_lossy().into_owned()
    }

    /// Runs a command on the node. Returns its exit code, its output and its errors.
    fn run(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        let url = self.mesh.client(0).url("");
        let (status, output, errors) = run_logmesh(&[arguments, &["--node", &url]].concat());
        (status.code(), output, errors)
    }
}

/// Returns the UTC time `minutes_ago` minutes ago, in the format of syslog.
fn syslog_time(minutes_ago: i64) -> String {
    let time = jiff::Timestamp::now() - jiff::SignedDuration::from_mins(minutes_ago);
    time.strftime("%b %e %H:%M:%S").to_string()
}

#[test]
fn lines_keep_their_own_time_and_sending_them_again_adds_nothing() {
    let _turn = Weight::Light.turn();
    let user = User::new();
    let yesterday = format!("{} host sshd[1]: Connection closed\n", syslog_time(24 * 60));
    let file = user.write("old.log", format!("{yesterday}{yesterday}  at line 3\n").as_bytes());
    let push = ["push", &file, "--label", "app=old", "--time-zone", "UTC"];
    let (code, output, errors) = user.run(&push);
    assert_eq!(code, Some(0), "{errors}");
    assert!(output.starts_with("3 lines stored") && output.contains("syslog (Dec 17 11:51:57)"), "{output}");
    assert!(output.contains("--since 2d"), "{output}");
    assert_eq!(user.run(&push).0, Some(0));

    let (_, found, errors) = user.run(&["query", r#"{app="old"}"#, "--output", "raw"]);
    assert_eq!(found, "", "the lines are older than the default range");
    assert!(errors.contains("has older entries; --since 30d"), "{errors}");
    let (_, found, _) = user.run(&["query", r#"{app="old"}"#, "--output", "raw", "--since", "2d"]);
    assert_eq!(found, format!("  at line 3\n{yesterday}{yesterday}"));

    let ancient = user.write("ancient.log", b"2001-09-09 01:46:40 x\n2001-09-09 01:46:41 y\n");
    let (code, _, errors) = user.run(&["push", &ancient]);
    assert_eq!(code, Some(1));
    assert!(errors.contains("2 lines were not stored") && errors.contains("limits.past_max)"), "{errors}");
    assert_eq!(errors.matches("too old").count(), 1, "{errors}");
    assert!(errors.contains("--time-format none") && !errors.contains("were kept"), "{errors}");
}

#[test]
fn every_line_of_a_file_is_kept_once_although_it_is_sent_again_and_grows() {
    let _turn = Weight::Light.turn();
    let user = User::new();
    let (a, b) = (format!("{} host cron: é\n", syslog_time(9)), format!("{} host cron: b\n", syslog_time(8)));
    let utf16 = |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let (first, grown) = (format!("{a}{b}{a}"), format!("{a}{b}{a}{b}{a}"));
    for (bytes, count) in [(first.clone().into_bytes(), 3), (utf16(&first), 3), (grown.clone().into_bytes(), 5)] {
        let (code, _, errors) = user.run(&["push", &user.write("a.log", &bytes), "--time-zone", "UTC"]);
        assert_eq!((code, errors.as_str()), (Some(0), ""));
        assert_eq!(user.run(&["query", r#"{job="push"}"#, "--output", "raw"]).1.lines().count(), count);
    }
    let reply = user.mesh.client(0).post("/logmesh/v1/lines?job=push", &[("logmesh-time-zone", "UTC")], &utf16(&grown));
    assert_eq!(reply.unwrap().status, 204);
    assert_eq!(user.run(&["query", r#"{job="push"}"#, "--output", "raw"]).1, format!("{b}{b}{a}{a}{a}"));
}

#[test]
fn a_header_counts_the_stored_and_the_rejected_records() {
    let _turn = Weight::Light.turn();
    let user = User::new();
    let push = |times: &[i128]| {
        let values: Vec<_> = times.iter().map(|time| [time.to_string(), "a line".to_owned()]).collect();
        let body = serde_json::json!({ "streams": [{ "stream": { "app": "a" }, "values": values }] }).to_string();
        let headers = [("Content-Type", "application/json")];
        user.mesh.client(0).post("/loki/api/v1/push", &headers, body.as_bytes()).unwrap()
    };
    let now = jiff::Timestamp::now().as_nanosecond();
    let whole = push(&[now]);
    assert_eq!((whole.status, whole.header("logmesh-records")), (204, Some("stored=1, rejected=0")));
    let part = push(&[now, now + 1, 1_000_000_000_000_000_000]);
    assert_eq!(
        (part.status, part.header("logmesh-records")),
        (400, Some("stored=2, rejected=1, too-old, reasons-at=45"))
    );
    assert_eq!(&part.text()[..45], "1 record was rejected, all others were kept: ");
}

#[test]
fn compressed_logs_are_sent_as_text_and_binary_files_are_refused() {
    let _turn = Weight::Light.turn();
    let user = User::new();
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(b"{\"msg\":\"hello\"}\n").unwrap();
    let packed = user.write("app.json.gz", &encoder.finish().unwrap());
    let binary = user.write("program", b"\x7fELF\0\0\0");
    let (code, output, errors) = user.run(&["push", &packed, &binary, "--label", "app=packed"]);
    assert_eq!(code, Some(1));
    assert!(output.starts_with("1 line stored") && errors.contains("not a text file"), "{output}{errors}");
    assert_eq!(user.run(&["query", r#"{app="packed"}"#, "--output", "raw"]).1, "{\"msg\":\"hello\"}\n");
}

#[test]
fn a_query_that_finds_nothing_or_too_much_says_so() {
    let _turn = Weight::Light.turn();
    let user = User::new();
    let file = user.write("some.log", b"one\ntwo\nthree\n");
    assert_eq!(user.run(&["push", &file, "--label", "job=web"]).0, Some(0));
    for (query, wanted) in [
        (r#"{jbo="web"}"#, "no stream has the label jbo; did you mean job?"),
        (r#"{job="wbe"}"#, r#"no stream has job="wbe"; did you mean web?"#),
        (r#"{job="web"} |= "four""#, "none passes the rest of the query"),
    ] {
        let (code, found, errors) = user.run(&["query", query]);
        assert!(errors.contains(wanted) && found.is_empty() && code == Some(0), "{query}: {errors}");
    }
    let (_, found, errors) = user.run(&["query", r#"{job="web"}"#, "--limit", "2", "--output", "raw"]);
    assert!(found == "three\ntwo\n" && errors.contains("there are more entries"), "{found}{errors}");
    let (_, found, errors) = user.run(&["query", r#"{job="web"}"#, "--limit", "3", "--output", "raw"]);
    assert_eq!((found.lines().count(), errors.as_str()), (3, ""));
    // The largest limit that a node allows by default.
    assert_eq!(user.run(&["query", r#"{job="web"}"#, "--limit", "5000"]).0, Some(0));

    let counted = |query: &str| user.run(&["query", query, "--instant", "--output", "raw"]);
    assert_eq!(counted(r#"sum(count_over_time({job="web"}[1h]))"#).1, "3\n");
    assert_eq!(counted(r#"{job="web"}"#).0, Some(2), "a log query has no single value");
    let too_short = counted(r#"count_over_time({job="web"}[1ms])"#).2;
    assert!(too_short.contains("a longer range than [1ms] finds them"), "{too_short}");
    // The lines lie between two results.
    let (_, found, errors) = user.run(&["query", r#"count_over_time({job="web"}[1ms])"#, "--step", "10m"]);
    assert!(errors.contains("each result covers only [1ms]") && found.is_empty(), "{found}{errors}");

    let (code, _, errors) = user.run(&["query", "{job=web}"]);
    assert_eq!(code, Some(1));
    assert!(errors.contains("{job=web}\n       ^ put this in quotes: \"web\""), "{errors}");
}

#[test]
fn deletions_are_shown_first_and_can_be_undone() {
    let _turn = Weight::Light.turn();
    let user = User::new();
    let file = user.write("some.log", b"name=one\npassword=two\n");
    assert_eq!(user.run(&["push", &file, "--label", "job=web"]).0, Some(0));
    let lines = || user.run(&["query", r#"{job="web"}"#, "--output", "raw"]).1;
    let secrets = r#"{job="web"} |= "password""#;
    let (code, output, errors) = user.run(&["delete", secrets]);
    assert_eq!(code, Some(2), "without a terminal and --yes, nothing is deleted");
    assert!(output.starts_with("1 entry from ") && output.contains("password=two"), "{output}");
    assert!(errors.contains("--yes") && lines().contains("password"), "{errors}");

    let (code, output, errors) = user.run(&["delete", secrets, "--yes"]);
    assert_eq!((code, lines().as_str()), (Some(0), "name=one\n"), "{errors}");
    let id = output.split_once("--undo ").and_then(|(_, rest)| rest.split_once('`')).expect("the id is shown").0;
    assert!(user.run(&["delete", "--list"]).1.contains(id));
    assert_eq!(user.run(&["delete", "--undo", id]).0, Some(0));
    assert_eq!(lines().lines().count(), 2);
    assert!(user.run(&["delete", r#"{job="none"}"#, "--yes"]).2.contains("nothing was deleted"));
}

#[test]
fn generated_logs_are_stored_completely_and_found_by_their_labels() {
    let _turn = Weight::Heavy.turn();
    let user = User::new();
    for (kind, labels) in [
        ("access", r#"service_name="nginx""#),
        ("java", r#"level="error""#),
        ("kubernetes", r#"namespace="shop", container="cart""#),
    ] {
        // Each kind gets its own tenant, so that the lines can be counted separately.
        let (code, report, errors) =
            user.run(&["generate", "--kind", kind, "--size", "3MB", "--since", "1h", "--json", "--tenant", kind]);
        assert_eq!((code, errors.as_str()), (Some(0), ""), "{report}");
        let report: serde_json::Value = serde_json::from_str(&report).unwrap();
        let count = |selector: &str| {
            let query = format!("sum(count_over_time({selector}[2h]))");
            user.run(&["query", &query, "--instant", "--output", "raw", "--tenant", kind]).1.trim().to_owned()
        };
        assert_eq!(count(r#"{job="generate"}"#), report["lines"].to_string(), "{kind}");
        assert!(count(&format!("{{{labels}}}")).parse::<u64>().is_ok_and(|count| count > 0), "{kind}");
    }
}

#[test]
fn generating_ends_with_a_table_after_ctrl_c_and_quietly_if_the_pipe_is_closed() {
    let _turn = Weight::Light.turn();
    let user = User::new();
    let url = user.mesh.client(0).url("");
    let start = |arguments: &[&str]| {
        let mut command = Command::new(binary());
        command.arg("generate").args(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let endless = start(&["--to", &url, "--rate", "100lines", "--duration", "1h"]);
    eventually(SHORT_TIMEOUT, "lines arrive", || {
        (count(&user.mesh.client(0), r#"{job="generate"}"#) > 0).then_some(())
    });
    let process = rustix::process::Pid::from_child(&endless);
    rustix::process::kill_process(process, rustix::process::Signal::INT).unwrap();
    let ended = endless.wait_with_output().unwrap();
    let table = String::from_utf8(ended.stdout).unwrap();
    assert!(ended.status.success() && table.contains("\nlatency  p50 "), "{table}");

    let mut piped = start(&["--size", "1TB"]);
    let mut line = [0; 100];
    piped.stdout.take().unwrap().read_exact(&mut line).unwrap();
    let ended = piped.wait_with_output().unwrap();
    assert!(ended.status.success() && ended.stderr.is_empty(), "{}", String::from_utf8_lossy(&ended.stderr));
}

#[test]
fn urls_can_be_unencoded_and_every_refusal_has_a_text() {
    let _turn = Weight::Light.turn();
    let user = User::new();
    let ask = |request: &str| {
        let address = user.mesh.nodes[0].plan.http;
        let mut socket = TcpStream::connect(address).unwrap();
        let request = format!("{request}\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        // The node can refuse and close the connection before it has read everything.
        let _ = socket.write_all(request.as_bytes());
        let mut response = String::new();
        let _ = socket.read_to_string(&mut response);
        let (head, body) = response.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{request}: {response:?}"));
        (head.split(' ').nth(1).unwrap().to_owned(), body.to_owned())
    };
    // `curl -g` sends the query like this, without escapes.
    let (status, body) = ask(r#"GET /loki/api/v1/query_range?query={job="c"} HTTP/1.1"#);
    assert_eq!(status, "200", "{body}");
    let long = format!("GET /{} HTTP/1.1", "x".repeat(66_000));
    for (request, wanted) in [
        ("GET /loki/api/v1/push HTTP/1.1", "405"),
        ("GET /no/such/path HTTP/1.1", "404"),
        ("GET /\u{1} HTTP/1.1", "400"),
        (&long, "431"),
        ("nonsense", "400"),
    ] {
        let (status, body) = ask(request);
        assert!(
            status == wanted && body.trim().len() > 10,
            "{}: {status} {body:?}",
            request.get(..20).unwrap_or(request)
        );
    }
}

#[test]
fn status_lists_problems_if_and_only_if_the_check_fails() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[("LOGMESH_COPIES", "2")]);
    let url = mesh.client(0).url("");
    let check = || run_logmesh(&["status", "--check", "--node", &url]);
    eventually(LONG_TIMEOUT, "no problems", || check().0.success().then_some(()));
    let (_, output, _) = check();
    assert!(output.ends_with("\nno problems\n"), "{output}");
    let lost = mesh.nodes[1].id();
    mesh.nodes[1].kill9();
    let output = eventually(SHORT_TIMEOUT, "the dead node is a problem", || {
        let (status, output, _) = check();
        (status.code() == Some(1) && output.contains("has been away")).then_some(output)
    });
    assert!(output.contains(&format!("--replace {}", &lost[lost.len() - 8..])), "the flag is there to copy: {output}");
    // A node knows the names of the others even if it restarts while they are away.
    mesh.nodes[0].terminate();
    mesh.nodes[0].start();
    eventually(LONG_TIMEOUT, "the status names the dead node", || {
        let members = mesh.client(0).try_json("/logmesh/v1/members")?;
        let dead = members.as_array()?.iter().find(|member| member["node"] == lost.as_str())?.clone();
        (dead["name"] == mesh.nodes[1].plan.name.as_str()).then_some(())
    });
}
